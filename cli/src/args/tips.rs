//! Answers to what users of helm or kubectl type, and this command does not have.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};

const FOR_SUBCOMMANDS: [(&[&str], &str); 9] = [
    (
        &["install", "upgrade"],
        "`switchyard deploy NAME --chart CHART` installs or upgrades as needed",
    ),
    (&["apply", "create"], "`switchyard deploy NAME -f PATH` creates or changes as needed"),
    (&["uninstall", "delete", "remove", "destroy"], "`switchyard undeploy NAME` deletes it"),
    (&["template", "build"], "`switchyard render NAME --chart CHART` prints the objects"),
    (&["lint"], "`switchyard validate --chart CHART` checks a chart, and -f PATH manifests"),
    (
        &["describe", "logs"],
        "`switchyard status NAME` shows each object's health, and the log of a crashed container",
    ),
    (&["undo"], "`switchyard rollback NAME` goes back to the last good revision"),
    (&["restart"], "use `kubectl rollout restart` for that"),
    (
        &["repo", "pull", "push", "package", "search", "show", "dependency"],
        "use helm for that; --chart knows the repositories that helm knows",
    ),
];

const FOR_FLAGS: [(&[&str], &str); 12] = [
    (&["--install", "-i"], "`deploy` installs or upgrades as needed; leave it out"),
    (
        &["--force", "--force-replace"],
        "--force-conflicts takes over the fields of other managers, and --recreate-immutable \
         replaces objects that cannot be changed",
    ),
    (
        &["--password"],
        "other users of the machine would see it; use --password-stdin or --password-file",
    ),
    (&["--wait-for-jobs"], "--wait also waits for Jobs"),
    (
        &["--cleanup-on-fail"],
        "--atomic removes what a failed deployment has created, and reverts the rest",
    ),
    (
        &["--server-side", "--validate"],
        "objects are always applied and validated by the API server; leave it out",
    ),
    (&["--recursive", "-R"], "folders are always read recursively; leave it out"),
    (&["--all-namespaces", "-A"], "`list` shows all namespaces unless --namespace names one"),
    (&["--debug"], "`switchyard render` prints the objects, and --dry-run shows what would change"),
    (&["--include-crds"], "the `crds` folders are included unless --skip-crds is given"),
    (&["--description"], "--labels KEY=VALUE records facts about a run"),
    (&["--selector", "-l"], "--only KIND/NAME selects objects, and --labels labels the run"),
];

/// Returns the arguments with the spellings of helm and kubectl replaced.
pub(super) fn with_own_spellings(line: &[OsString]) -> Vec<OsString> {
    let own_spelling = |(position, word): (usize, &OsString)| match word.to_str() {
        Some("version") if position == 1 => "--version".into(),
        Some("--dry-run=server") => "--dry-run".into(),
        _ => word.clone(),
    };
    line.iter().enumerate().map(own_spelling).collect()
}

/// Replaces the tips of an error. A similar name often has another meaning, and `--` before a flag
/// would make it the name of a deployment.
pub(super) fn with_own_tips(mut error: clap::Error, line: &[OsString]) -> clap::Error {
    let tip = tip_for(&error, line);
    if error.kind() == ErrorKind::UnknownArgument {
        error.remove(ContextKind::Suggested);
    }

    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn tip_for(error: &clap::Error, line: &[OsString]) -> Option<&'static str> {
    let text_of = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.as_str(),
        _ => "",
    };
    let argument = text_of(ContextKind::InvalidArg);

    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            listed(&FOR_SUBCOMMANDS, text_of(ContextKind::InvalidSubcommand))
        }
        ErrorKind::UnknownArgument => for_unknown_argument(argument, line),
        ErrorKind::TooManyValues if argument == "--dry-run" => Some(
            "--dry-run always asks the cluster; `switchyard validate` and `switchyard render \
             --offline` do not",
        ),
        ErrorKind::InvalidValue if argument == "<WHAT>" => Some(
            "`switchyard get manifests NAME` prints what was deployed, and `switchyard status \
             NAME` shows its health",
        ),
        _ => None,
    }
}

fn for_unknown_argument(argument: &str, line: &[OsString]) -> Option<&'static str> {
    let is_before_subcommand = line.get(1).is_some_and(|first| first == argument);
    if is_before_subcommand && line.len() > 2 {
        Some("put flags after the subcommand, as in `switchyard status web -n shop`")
    } else if matches!(argument, "true" | "false") {
        Some("flags such as --wait take no value; give the flag alone, or leave it out")
    } else if argument.starts_with('-') {
        listed(&FOR_FLAGS, argument)
    } else {
        Some("put -f before each file or folder, and --chart before a chart")
    }
}

fn listed(tips: &[(&[&str], &'static str)], word: &str) -> Option<&'static str> {
    tips.iter().find(|(words, _)| words.contains(&word)).map(|(_, tip)| *tip)
}
