//! `diff` and `deploy` without files, which take the current revision of a deployment.

use clap::{ArgMatches, Args as _};

use super::{Command, FlagError, Rollback, given_flags, pair};

/// The ids of the flags that name files or a chart.
const INPUT: [&str; 3] = ["files", "kustomize", "reference"];

/// The flags that mean something for the current revision, besides those of `rollback`, which runs
/// a revision too. Any other flag would be ignored, and suggests that the user forgot the files.
const FOR_THE_CURRENT_REVISION: [&str; 4] = ["all", "all-contexts", "selector", "planner"];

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
    let rollback = Rollback::augment_args(clap::Command::new("rollback"));
    for flag in given.iter().filter_map(clap::Arg::get_long) {
        let has_meaning = rollback.get_arguments().any(|other| other.get_long() == Some(flag))
            || FOR_THE_CURRENT_REVISION.contains(&flag)
            || (takes_fleet && flag == "fleet");
        if !has_meaning {
            return Err(FlagError::NeedsInput { flag: flag.to_owned(), verb: verb.to_owned() });
        }
    }
    Ok(())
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
            "deploy a --digest 1",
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
        for flag in FOR_THE_CURRENT_REVISION {
            assert!(arguments().any(|argument| argument.get_long() == Some(flag)), "{flag}");
        }
    }
}
