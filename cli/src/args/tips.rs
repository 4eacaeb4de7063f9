//! Tips for flags that helm or kubectl have and this command does not.

use clap::error::{ContextKind, ContextValue, ErrorKind};

const TIPS: [(&[&str], &str); 11] = [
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
];

/// Replaces the tips of an error about an unknown flag. A similar name often has another meaning,
/// and `--` before a flag would make it the name of a deployment.
pub(super) fn with_own_tips(mut error: clap::Error) -> clap::Error {
    let (ErrorKind::UnknownArgument, Some(ContextValue::String(flag))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    else {
        return error;
    };

    let tip = match TIPS.iter().find(|(flags, _)| flags.contains(&flag.as_str())) {
        Some((_, tip)) => Some(*tip),
        None if !flag.starts_with('-') => {
            Some("put -f before each file or folder, and --chart before a chart")
        }
        None => None,
    };

    error.remove(ContextKind::Suggested);
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}
