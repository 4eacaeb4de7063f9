//! Describes a flag or an argument.

use clap::{Arg, ArgAction, Command, builder::PossibleValue};

use super::markdown::{code, text};

/// Returns the flags and arguments that the help shows, except those for the help itself.
pub(crate) fn shown(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_about_the_program =
        |flag: &Arg| matches!(flag.get_action(), ArgAction::Help | ArgAction::Version);
    command.get_arguments().filter(move |flag| !flag.is_hide_set() && !is_about_the_program(flag))
}

/// Returns how it is written, as in `-n, --namespace NAME`.
pub(super) fn name(flag: &Arg) -> String {
    let short = flag.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    let value = flag
        .get_value_names()
        .and_then(|names| names.first())
        .map(ToString::to_string)
        .unwrap_or_default();
    code(&match flag.get_long() {
        None => value,
        Some(long) if flag.is_require_equals_set() => format!("--{long}[={value}]"),
        Some(long) if flag.get_action().takes_values() => format!("{short}--{long} {value}"),
        Some(long) => format!("{short}--{long}"),
    })
}

/// Returns its help, with its values, default, aliases and variable.
pub(super) fn meaning(flag: &Arg) -> String {
    let help = flag.get_long_help().or(flag.get_help()).expect("every flag has a help").to_string();
    let mut sentences = vec![text(help.trim_end_matches('.'))];
    let mut add = |label: &str, items: Vec<String>| {
        if !items.is_empty() {
            sentences.push(format!("{label}: {}", items.join(", ")));
        }
    };
    if flag.get_action().takes_values() {
        add("Values", flag.get_possible_values().iter().map(value).collect());
        add(
            "Default",
            flag.get_default_values().iter().map(|value| code(&value.to_string_lossy())).collect(),
        );
    }
    add(
        "Alias",
        flag.get_visible_aliases()
            .into_iter()
            .flatten()
            .map(|alias| format!("`--{alias}`"))
            .collect(),
    );
    add(
        "Variable",
        flag.get_env().iter().map(|variable| code(&variable.to_string_lossy())).collect(),
    );
    sentences.join(". ") + "."
}

fn value(value: &PossibleValue) -> String {
    match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), text(&help.to_string())),
        None => code(value.get_name()),
    }
}
