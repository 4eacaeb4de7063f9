//! `diff` and `deploy` without files, which take the current revision of a deployment.

use clap::ArgMatches;
use switchyard_proto::v1;

use super::FlagError;
use super::{Apply, Command, OnFailureArg, RunArgs, given_flags, pair, step_timeout};

/// The ids of the flags that name files or a chart.
const INPUT: [&str; 3] = ["files", "kustomize", "reference"];

/// The flags that mean something for a revision. Any other flag would be ignored, and whoever gives
/// one has probably forgotten the files.
const FOR_A_REVISION: &str = "name instance namespace context kubeconfig all all-contexts selector \
                              executor planner token-file tls-ca tls-cert tls-key lock-namespace \
                              run-lock helm health-rules adapter-allow adapter-ca store \
                              store-key-file retention history-max labels prune prune-at-most \
                              force-conflicts take-over-managers recreate-immutable hooks no-hooks \
                              wait timeout on-failure on-disconnect yes dry-run show-diff logs \
                              report output delete-data";

/// Which deployments `diff` compares with their revisions.
#[derive(Debug, clap::Args)]
pub(crate) struct Drift {
    /// Look for drift in every deployment; -n and -l narrow that down
    #[arg(long, conflicts_with_all = INPUT, conflicts_with_all = ["deployment-name", "report"])]
    pub(crate) all: bool,
    /// All contexts of the kubeconfig; only without files
    #[arg(long, conflicts_with_all = INPUT, conflicts_with_all = ["contexts", "fleet"])]
    pub(crate) all_contexts: bool,
    /// Labels that the last run must have; only with --all
    #[arg(short = 'l', long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = pair)]
    #[arg(requires = "all", conflicts_with_all = INPUT, conflicts_with = "deployment-name")]
    pub(crate) selector: Vec<(String, String)>,
}

/// Refuses a flag that needs files or a chart, if the command takes a revision.
pub(super) fn check_flags_without_files(
    command: &Command,
    matches: &ArgMatches,
) -> Result<(), FlagError> {
    let takes_fleet = match command {
        Command::Diff { run, drift, .. } if drift.all || run.input.is_only_a_name() => true,
        Command::Deploy { run, .. } if run.input.is_only_a_name() => false,
        _ => return Ok(()),
    };

    let (verb, given) = given_flags(matches);
    for flag in given.iter().filter_map(clap::Arg::get_long) {
        let has_meaning = FOR_A_REVISION.split(' ').any(|listed| listed == flag)
            || (takes_fleet && flag == "fleet");
        if !has_meaning {
            return Err(FlagError::NeedsInput { flag: flag.to_owned(), verb: verb.to_owned() });
        }
    }
    Ok(())
}

/// Returns the options for a run of a revision without any flag. `is_repair` says that the revision
/// has been deployed in full. Otherwise the run continues where the last run failed, and runs the
/// hooks.
pub(crate) fn for_current_revision(is_repair: bool) -> v1::StoredPlan {
    v1::StoredPlan {
        is_repair,
        is_rollback: Some(false),
        hooks: if is_repair { v1::Hooks::Never } else { v1::Hooks::OnChange }.into(),
        force_conflicts: Some(false),
        recreate_immutable: Some(false),
        prune: v1::Prune::Report.into(),
        prune_at_most: Some(0),
        wait: Some(false),
        on_failure: OnFailureArg::option(OnFailureArg::default()).into(),
        keep_crds_in_use: Some(true),
        report_diff: Some(false),
        ..v1::StoredPlan::default()
    }
}

impl RunArgs {
    /// Returns the options of [`for_current_revision`] with these flags.
    pub(crate) fn for_current_revision(&self, apply: &Apply, is_repair: bool) -> v1::StoredPlan {
        let defaults = for_current_revision(is_repair);
        v1::StoredPlan {
            hooks: self.hooks.option().unwrap_or(defaults.hooks()).into(),
            delete_data: self.data.covers_all_volumes(),
            delete_data_of: self.data.named(),
            force_conflicts: Some(apply.force_conflicts),
            recreate_immutable: Some(apply.recreate_immutable),
            take_over_managers: apply.take_over_managers.clone(),
            prune: if self.prune { v1::Prune::Delete } else { defaults.prune() }.into(),
            prune_at_most: Some(self.prune_at_most.unwrap_or_default()),
            wait: Some(apply.wait == Some(true)),
            without_waiting: apply.wait == Some(false),
            on_failure: OnFailureArg::option(self.on_failure.unwrap_or_default()).into(),
            on_disconnect: self.on_disconnect.option(&self.executor).into(),
            step_timeout: self.timeout.map(step_timeout),
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, FromArgMatches as _};

    use super::*;
    use crate::args::Args;

    fn check(line: &str) -> Result<(), String> {
        let matches = Args::command()
            .try_get_matches_from(line.split(' '))
            .map_err(|error| error.to_string())?;
        check_flags_without_files(&Args::from_arg_matches(&matches).unwrap().command, &matches)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn flags_for_files_are_refused_without_them() {
        for line in [
            "deploy a --yes --force-conflicts",
            "diff --all --fleet f -l a=b",
            "deploy a --chart c --set a=b",
        ] {
            assert_eq!(check(&format!("switchyard {line}")), Ok(()));
        }
        for (line, flag) in [
            ("deploy a --set a=b", "--set"),
            ("deploy --name a --image web:2", "--image"),
            ("deploy a --fleet f", "--fleet"),
            ("diff --all --only web", "--only"),
            ("diff --all -f a", "--all"),
            ("diff a --all", "--all"),
            ("diff a -l a=b", "--selector"),
        ] {
            assert!(check(&format!("switchyard {line}")).unwrap_err().contains(flag), "{line}");
        }
    }

    #[test]
    fn flags_for_a_revision_exist() {
        let all = Args::command();
        let arguments = || {
            ["diff", "deploy"]
                .into_iter()
                .flat_map(|verb| all.find_subcommand(verb).unwrap().get_arguments())
        };
        for flag in FOR_A_REVISION.split(' ') {
            assert!(arguments().any(|argument| argument.get_long() == Some(flag)), "{flag}");
        }
    }
}
