//! Completion in shells. The script of each shell calls the command again with the words that were
//! typed, and so gets the names that a kubeconfig, a project or a cluster has at that moment.

mod names;
mod typed;

use std::ffi::OsStr;

use clap::{Arg, Command, CommandFactory as _};
use clap_complete::{ArgValueCompleter, CompleteEnv, CompletionCandidate, Shell, env::Shells};

use self::{names::NameKind, typed::Typed};
use super::Args;

const PROGRAM: &str = "switchyard";
/// The variable with which a script asks for completions. Its value is the name of the shell.
const VARIABLE: &str = "SWITCHYARD_COMPLETE";

/// Returns the script that a shell has to load.
pub(crate) fn script(shell: Shell) -> String {
    // The library's script would not complete `--context=east`, or a context with a colon.
    if shell == Shell::Bash {
        return include_str!("completion/bash.sh").into();
    }

    let shells = Shells::builtins();
    let completer = shells.completer(&shell.to_string()).expect("the library knows its shells");
    let mut script = Vec::new();
    completer
        .write_registration(VARIABLE, PROGRAM, PROGRAM, PROGRAM, &mut script)
        .expect("writing to memory cannot fail");
    String::from_utf8_lossy(&script).into_owned()
}

/// If a script has started this process, prints the completions and exits. Call this before any
/// thread is started, since it changes the environment.
pub(crate) fn answer_if_asked() {
    CompleteEnv::with_factory(|| with_completers(Args::command())).var(VARIABLE).complete();
}

fn with_completers(command: Command) -> Command {
    command.mut_args(with_completer).mut_subcommands(with_completers)
}

fn with_completer(argument: Arg) -> Arg {
    let kind = match (argument.get_long(), argument.get_id().as_str()) {
        (Some("context"), _) => NameKind::Context,
        (Some("namespace" | "lock-namespace"), _) => NameKind::Namespace,
        (Some("environment"), _) => NameKind::Environment,
        (Some("name"), _) | (None, "deployment" | "run" | "rollout") => NameKind::Deployment,
        _ => return argument,
    };
    argument.add(ArgValueCompleter::new(move |start: &OsStr| candidates(kind, start)))
}

fn candidates(kind: NameKind, start: &OsStr) -> Vec<CompletionCandidate> {
    let start = start.to_string_lossy();
    let typed = Typed::of(std::env::args_os().map(|word| word.to_string_lossy().into_owned()));

    let names = names::find(kind, &typed).into_iter();
    let matching = names.filter(|name| name.starts_with(&*start) && is_one_word(name));
    matching.map(CompletionCandidate::new).collect()
}

/// Reports whether a shell takes a name as it is. Whoever may write a Lease chooses the name of a
/// deployment, and must not get anything else onto another user's command line or terminal.
fn is_one_word(name: &str) -> bool {
    !name.starts_with('-')
        && name.chars().all(|letter| letter.is_alphanumeric() || "-_.:/@+".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_that_a_shell_would_read_as_more_is_not_offered() {
        for name in ["web", "admin@east", "arn:aws:eks:eu-west-1:1:cluster/east"] {
            assert!(is_one_word(name), "{name}");
        }
        for name in ["web --prune", "--prune", "$(date)", "a;b", "a\nb", "a\u{1b}[2J"] {
            assert!(!is_one_word(name), "{name}");
        }
    }
}
