//! Puts the command's flags in place of the API's options in the messages of planner and executor.

use switchyard_proto::v1::{
    Failure, KeptObject, PrerequisiteResult, TargetResult, execute_response::Event,
};

/// Phrases of the servers and their replacements. They are replaced before the single words that
/// they contain.
const PHRASES: [(&str, &str); 20] = [
    (
        "remove the component from one of the two designs",
        "remove it from one of the two deployments",
    ),
    ("undeploy that design", "undeploy the other one"),
    (
        "the design has no id, and no object in common with the deployment that left it, which \
         may be another design of the same name",
        "the files have no object in common with the deployment that left it, which may be \
         another one of the same name",
    ),
    ("give the design an id", "check the files and the name"),
    (
        "set `existing` to `EXISTING_TAKE_OVER` or `EXISTING_SHARE`",
        "add --take-ownership or --existing share",
    ),
    ("start the executor with --adapter-allow", "add --adapter-allow"),
    (
        "start the planner with `--default-registrant kubernetes`",
        "add --default-registrant kubernetes",
    ),
    ("set `existing` to EXISTING_TAKE_OVER", "add --take-ownership"),
    ("set `existing` to EXISTING_REFUSE", "leave out --existing"),
    ("set `hooks` to HOOKS_NEVER", "add --no-hooks"),
    ("set `prune` to PRUNE_DELETE", "add --prune"),
    ("PRUNE_DELETE searches", "--prune searches"),
    ("on_failure is ON_FAILURE_ROLL_BACK", "--on-failure is roll-back"),
    ("prune has no effect", "--prune has no effect"),
    ("its own `instance`", "its own --instance"),
    ("set `instance`", "add --instance"),
    ("unless `only` is set", "without --only"),
    ("set `name` in the request (`--name` on the command line)", "give one with --name"),
    ("name the deployment's namespace", "name the deployment's namespace with --namespace"),
    ("is not in `clusters`", "is not among those of --context"),
];

/// Advice that only a caller of the API can follow.
const ONLY_FOR_THE_API: [&str; 1] = [", or send a kubeconfig with the request"];

/// Options whose flags have other words.
const RENAMED: [(&str, &str); 5] = [
    ("default_namespace", "--namespace"),
    ("step_timeout", "--timeout"),
    ("create_namespaces", "--create-namespace"),
    ("require_ready", "--wait"),
    ("roll_back_on_cancel", "--rollback-on-cancel"),
];

/// Fields whose names are plain words too. Such a name is replaced by its flag only where a message
/// names it as the field with the mistake.
const FIELDS: [(&str, &str); 15] = [
    ("approval.digest", "--digest"),
    ("clusters", "--context"),
    ("default_registrant", "--default-registrant"),
    ("except", "--except"),
    ("existing", "--existing"),
    ("hooks", "--hooks"),
    ("images", "--image"),
    ("instance", "--instance"),
    ("labels", "--labels"),
    ("logs", "--logs"),
    ("name", "--name"),
    ("only", "--only"),
    ("patches", "--patch"),
    ("placements", "--placement"),
    ("prune", "--prune"),
];

/// The messages of the API whose fields are flags.
const PARENTS: [&str; 6] =
    ["header.options.", "options.", "start.", "stored.", "filter.", "registry."];

/// Options whose flags have the same words.
const OPTIONS: [&str; 19] = [
    "allow_prune_all",
    "app_version",
    "delete_foreign",
    "force_conflicts",
    "history_max",
    "include_dependencies",
    "keep_crds_in_use",
    "keep_objects",
    "max_in_flight",
    "on_disconnect",
    "on_failure",
    "prune_at_most",
    "recreate_immutable",
    "remove_dependencies",
    "report_altered",
    "take_over_managers",
    "upgrade_dependencies",
    "wait_until_ready",
    "write_always",
];

/// Returns the flag for a field of a request, such as `--timeout` for `options.step_timeout` and
/// `--only` for `only[0]`.
pub(crate) fn flag_of_field(field: &str) -> Option<String> {
    let field = PARENTS.iter().find_map(|parent| field.strip_prefix(parent)).unwrap_or(field);
    let name = field.split('[').next()?;
    let listed = RENAMED.iter().chain(&FIELDS).find(|(listed_name, _)| *listed_name == name);
    listed
        .map(|(_, flag)| (*flag).to_owned())
        .or_else(|| OPTIONS.contains(&name).then(|| same_words(name)))
}

fn same_words(option: &str) -> String {
    format!("--{}", option.replace('_', "-"))
}

/// Rewrites a refusal, which names the field before each mistake, as in
/// `invalid request: instance: …`.
pub(crate) fn refusal_with_flags(message: &str) -> String {
    let mistakes = message.strip_prefix("invalid request: ").unwrap_or(message);
    with_flags(&mistakes.lines().map(replace_field).collect::<Vec<_>>().join("\n"))
}

/// Replaces the field at the start of a line by its flag, if it has one.
fn replace_field(line: &str) -> String {
    match line.split_once(": ") {
        Some((field, what)) if let Some(flag) = flag_of_field(field) => format!("{flag}: {what}"),
        _ => line.to_owned(),
    }
}

pub(crate) fn with_flags(message: &str) -> String {
    let mut text = message.to_owned();
    for advice in ONLY_FOR_THE_API {
        if message.contains(advice) {
            text = text.replace(advice, "");
        }
    }

    for (phrase, replacement) in PHRASES.into_iter().chain(RENAMED) {
        if message.contains(phrase) {
            text = replaced(&text, phrase, replacement);
        }
    }

    for option in OPTIONS {
        if message.contains(option) {
            text = replaced(&text, option, &same_words(option));
        }
    }
    text
}

/// Replaces an option by its flag where the option is a word of the sentence. Within a name, a path
/// or quotes, the same letters are the user's text and stay.
fn replaced(text: &str, option: &str, flag: &str) -> String {
    let text = text.replace(&format!("`{option}`"), option);
    let mut rewritten = String::new();
    let mut copied = 0;
    for (start, _) in text.match_indices(option) {
        let end = start + option.len();
        let begins_word = text[..start].chars().next_back().is_none_or(|c| c == ' ');
        let rest = &text[end..];
        let ends_word =
            matches!(rest, "" | ".") || rest.starts_with([' ', ',', ';']) || rest.starts_with(". ");
        if !begins_word || !ends_word {
            continue;
        }

        let before = &text[copied..start];
        // An option is set, and a flag is added.
        match before.strip_suffix("set ") {
            Some(before) if flag.starts_with("--") => rewritten += &format!("{before}add "),
            _ => rewritten += before,
        }
        rewritten += flag;
        copied = end;
    }
    rewritten + &text[copied..]
}

/// Rewrites the messages of an event. Values in diffs, and logs, stay as they are.
pub(crate) fn reword(event: &mut Event) {
    match event {
        Event::RunStarted(started) => started.warnings.iter_mut().for_each(text),
        Event::RunResumed(resumed) => resumed.warnings.iter_mut().for_each(text),
        Event::TargetResult(result)
        | Event::RecordedHook(result)
        | Event::NoLongerReady(result) => target(result),
        Event::StepResult(result) => {
            result.targets.iter_mut().chain(&mut result.rolled_back).for_each(target);
            result.prerequisites.iter_mut().for_each(chart);
            failure(&mut result.error);
        }
        Event::LeftOver(left_over) => {
            failure(&mut left_over.error);
            kept(&mut left_over.kept);
        }
        Event::StepProgress(progress) => text(&mut progress.waiting_for),
        Event::Summary(summary) => summary
            .warnings
            .iter_mut()
            .chain(summary.rows.iter_mut().map(|row| &mut row.because))
            .for_each(text),
        Event::StepStarted(_) | Event::ContainerOutput(_) => {}
    }
}

fn text(message: &mut String) {
    if !message.is_empty() {
        *message = with_flags(message);
    }
}

fn failure(failure: &mut Option<Failure>) {
    if let Some(failure) = failure {
        text(&mut failure.message);
    }
}

fn kept(kept: &mut Option<KeptObject>) {
    if let Some(kept) = kept {
        text(&mut kept.message);
    }
}

fn chart(result: &mut PrerequisiteResult) {
    failure(&mut result.error);
    text(&mut result.note);
}

fn target(result: &mut TargetResult) {
    failure(&mut result.error);
    failure(&mut result.would_fail);
    kept(&mut result.kept);
    result.warnings.iter_mut().for_each(text);
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn options_become_flags_and_names_stay() {
        for (message, wanted) in [
            ("create it, or set create_namespaces", "create it, or add --create-namespace"),
            (
                "set force_conflicts, or name it in take_over_managers; or",
                "add --force-conflicts, or name it in --take-over-managers; or",
            ),
            (
                "delete it, or set `existing` to EXISTING_TAKE_OVER",
                "delete it, or add --take-ownership",
            ),
            (
                "3 would be removed, and `prune_at_most` is 2",
                "3 would be removed, and --prune-at-most is 2",
            ),
            (
                "`data.on_failure` and \"step_timeout\" in my_on_failure",
                "`data.on_failure` and \"step_timeout\" in my_on_failure",
            ),
        ] {
            assert_eq!(with_flags(message), wanted);
        }
    }

    #[test]
    fn refusal_names_the_flag_with_the_mistake() {
        for (message, wanted) in [
            (
                "invalid request: options.step_timeout: must be more than 0",
                "--timeout: must be more than 0",
            ),
            ("start.labels[team]: the value is too long", "--labels: the value is too long"),
            (
                "invalid request: 2 are wrong\ninstance: a\nclusters[1]: b",
                "2 are wrong\n--instance: a\n--context: b",
            ),
            (
                "placements[0].clusters[0]: west is not in `clusters`",
                "--placement: west is not among those of --context",
            ),
            (
                "unusable clusters: east\ncluster east: gone",
                "unusable clusters: east\ncluster east: gone",
            ),
        ] {
            assert_eq!(refusal_with_flags(message), wanted);
        }
    }

    #[test]
    fn every_option_becomes_a_flag_that_exists() {
        let command = crate::args::Args::command();
        let flags: Vec<_> = command
            .get_subcommands()
            .flat_map(|subcommand| subcommand.get_arguments())
            .filter_map(|argument| argument.get_long())
            .collect();
        let pool =
            prost_reflect::DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap();
        let options = pool.get_message_by_name("switchyard.v1.RunOptions").unwrap();
        // The command sets these by itself, and no message names them.
        for option in options.fields().filter(|field| {
            field.name().contains('_')
                && !["is_rollback", "is_repair", "report_diff", "fleet_name"]
                    .contains(&field.name())
        }) {
            let flag = with_flags(option.name());
            assert!(flag.strip_prefix("--").is_some_and(|flag| flags.contains(&flag)), "{flag}");
        }
        for (_, flag) in FIELDS {
            assert!(flags.contains(&&flag[2..]), "{flag}");
        }
    }
}
