//! Asks for approval of a preview, and holds the run to what was approved.

use std::{
    collections::{BTreeSet, HashSet},
    fs::File,
    io::{self, BufRead as _, BufReader, IsTerminal as _},
    os::fd::AsFd as _,
};

use switchyard_proto::v1::{Change, Expectation, Prune, Route, RunOptions};

use crate::{
    error::Error,
    model::{
        names::{object_label, target_name},
        run::Run,
    },
    render::Screen,
};

/// What standard input is used for.
#[derive(Clone, Copy)]
pub(crate) enum Stdin {
    Free,
    /// It carries manifests or values, as with `-f -`.
    HasInput,
}

/// Where the user's answer is read.
pub(crate) struct Terminal(File);

impl Terminal {
    /// Returns the terminal, also if standard input carries the files.
    pub(crate) fn open(stdin: Stdin) -> Result<Self, Error> {
        let file = match stdin {
            Stdin::HasInput => File::open("/dev/tty"),
            Stdin::Free => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        };
        let none = "there is no terminal to ask for approval; add --yes to go on without it, or \
                    --dry-run for the preview";
        let file = file.ok().filter(|file| file.is_terminal() && io::stderr().is_terminal());
        file.map(Self).ok_or_else(|| Error::Usage(none.into()))
    }

    pub(crate) async fn ask(self, question: &str, screen: &Screen) -> Result<(), Error> {
        screen.prompt(&format!("{question} [y/N] "));
        let answer = tokio::task::spawn_blocking(|| BufReader::new(self.0).lines().next()).await;
        match answer
            .ok()
            .flatten()
            .and_then(Result::ok)
            .map(|line| line.trim().to_lowercase())
            .as_deref()
        {
            Some("y" | "yes") => Ok(()),
            _ => Err(Error::Declined),
        }
    }
}

/// Returns the states that the preview is based on. The executor refuses the run if an object has
/// left its state.
pub(crate) fn expectations(preview: &Run<'_>) -> Vec<Expectation> {
    let direct = preview.steps.iter().filter(|step| step.route() == Route::Direct);
    let direct: HashSet<_> = direct.map(|step| &step.step_id).collect();
    let observed = preview
        .targets
        .iter()
        .filter(|result| !result.observed.is_empty() && direct.contains(&result.step_id));
    let expectations = observed.map(|result| Expectation {
        step_id: result.step_id.clone(),
        cluster: target_name(result).to_owned(),
        observed: result.observed.clone(),
    });
    expectations.collect()
}

/// Returns cluster, name and uid of what a preview deletes. Expectations do not cover deletions, so
/// the preview is repeated after the answer, and these are compared.
pub(crate) fn deletions(preview: &Run<'_>) -> BTreeSet<[String; 3]> {
    let steps = preview
        .targets
        .iter()
        .map(|result| (result.change(), target_name(result), result.object.as_ref()));
    let left_overs = preview.left_overs.iter().map(|left_over| {
        (left_over.change(), left_over.cluster.as_str(), left_over.object.as_ref())
    });
    let removed = steps.chain(left_overs).filter(|(change, ..)| *change == Change::Removed);
    let named = removed.map(|(_, cluster, object)| {
        [
            cluster.to_owned(),
            object_label(object),
            object.map(|object| object.uid.clone()).unwrap_or_default(),
        ]
    });
    named.collect()
}

/// Keeps the run from pruning more than the preview has shown. Returns whether that withholds a
/// prune which the preview could not carry out.
pub(crate) fn limit_prune(options: &mut RunOptions, preview: &Run<'_>) -> bool {
    if options.prune() != Prune::Delete || options.keep_objects {
        return false;
    }
    let removed = preview
        .left_overs
        .iter()
        .filter(|left_over| matches!(left_over.change(), Change::Removed | Change::Absent))
        .count();
    let failed = preview.left_overs.iter().filter(|left_over| left_over.error.is_some()).count();
    // Without a prune, an undeploy by name runs no hook either.
    if removed == 0 && preview.recorded_hooks.is_empty() {
        options.set_prune(Prune::Report);
        return failed > 0;
    }
    // The executor also counts a Namespace that it then keeps for its contents.
    let shown = u32::try_from((removed + failed).max(1)).unwrap_or(u32::MAX);
    options.prune_at_most =
        if options.prune_at_most == 0 { shown } else { options.prune_at_most.min(shown) };
    false
}
