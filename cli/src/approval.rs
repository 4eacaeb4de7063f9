//! Asks for approval of a preview, and tells the executor what was approved.

use std::{
    collections::HashSet,
    fs::File,
    io::{self, BufRead as _, BufReader, IsTerminal as _},
    os::fd::AsFd as _,
};

use switchyard_proto::v1::{self, Expectation, Route, execute_request::Part};

use crate::{
    error::Error,
    model::{names::target_name, run::Run},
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

/// What a run tells the executor of its preview. The executor refuses the run if it would do
/// anything else.
#[derive(Clone, Default)]
pub(crate) enum Hold {
    #[default]
    Nothing,
    Digest(String),
    /// For a preview that has no digest, or after which the command itself changes something.
    Tokens(Vec<Expectation>),
}

impl Hold {
    pub(crate) fn to(preview: &Run<'_>) -> Self {
        preview
            .digest()
            .map_or_else(|| Self::to_tokens(preview), |digest| Self::Digest(digest.into()))
    }

    pub(crate) fn to_tokens(preview: &Run<'_>) -> Self {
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
        Self::Tokens(expectations.collect())
    }

    pub(crate) fn parts(self) -> Vec<Part> {
        match self {
            Self::Nothing => Vec::new(),
            Self::Digest(digest) => vec![Part::Approval(v1::Approval { digest })],
            Self::Tokens(expectations) => expectations.into_iter().map(Part::Expect).collect(),
        }
    }
}
