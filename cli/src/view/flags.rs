//! The flag for each field of a request.

use switchyard_proto::{
    options::{self, DECLARATIONS},
    v1::NamedOption,
};
use switchyard_service::message::UserMessage;

/// The fields that have a flag and are not run options.
const FIELDS: [(&str, &str); 15] = [
    ("approval.digest", "--digest"),
    ("clusters", "--context"),
    ("default_registrant", "--default-registrant"),
    ("except", "--except"),
    ("fleet", "--fleet"),
    ("images", "--image"),
    ("include_dependencies", "--include-dependencies"),
    ("instance", "--instance"),
    ("labels", "--labels"),
    ("name", "--name"),
    ("only", "--only"),
    ("patches", "--patch"),
    ("placements", "--placement"),
    ("with_dependencies", "--with-dependencies"),
    ("with_dependents", "--with-dependents"),
];

/// The messages of the API whose fields are flags.
const PARENTS: [&str; 6] =
    ["header.options.", "options.", "start.", "stored.", "filter.", "registry."];

/// Returns the flag for a field of a request, such as `--timeout` for `options.step_timeout` and
/// `--only` for `only[0]`.
pub(crate) fn flag_of_field(field: &str) -> Option<String> {
    let field = PARENTS.iter().find_map(|parent| field.strip_prefix(parent)).unwrap_or(field);
    let name = field.split('[').next()?;
    let listed = FIELDS.iter().find(|(listed_name, _)| *listed_name == name);
    listed.map(|(_, flag)| *flag).or_else(|| options::flag_of(name)).map(str::to_owned)
}

/// Returns the words for an option that a server's message names, such as `--existing adopt`.
pub(crate) fn flag_of_option(option: &NamedOption) -> Option<String> {
    let words = match (option.name.as_str(), option.value.as_str()) {
        ("delete_data_of", object) => return Some(format!("--delete-data={object}")),
        ("existing", "EXISTING_ADOPT") => "--existing adopt",
        ("existing", "EXISTING_TAKE_OVER") => "--take-ownership",
        ("from_helm", _) => "--from-helm",
        ("hooks", "HOOKS_NEVER") => "--no-hooks",
        ("name", _) => {
            "a name after the subcommand, as in `switchyard deploy shop --filename web.yaml`"
        }
        ("on_failure", "ON_FAILURE_ROLL_BACK") => "--on-failure roll-back",
        ("reset_values", _) => "--reset-values",
        ("revision", _) => "--to",
        ("values", _) => "--values",
        ("without_revisions", _) => "--history-max 0",
        (name, "" | "true") | (name @ "prune", "PRUNE_DELETE") => return flag_of_field(name),
        _ => return None,
    };
    Some(words.into())
}

/// Returns the text of a message with flags.
pub(crate) fn text_with_flags(UserMessage { mut text, options }: UserMessage) -> String {
    replace_options(&mut text, &options);
    text
}

/// Puts flags in place of the options that a text names.
pub(crate) fn replace_options(text: &mut String, options: &[NamedOption]) {
    for option in options {
        if let Some(flag) = flag_of_option(option) {
            *text = text.replace(&option.spelling(), &flag);
        }
    }
}

/// Returns the fields whose names are no plain words, with their flags.
pub(crate) fn of_options() -> impl Iterator<Item = (&'static str, &'static str)> {
    let options = DECLARATIONS.iter().filter_map(|option| Some((option.name, option.flag?)));
    options.chain(FIELDS).filter(|(name, _)| name.contains('_'))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn exists(flag: &str) -> bool {
        let name = flag.split_once('=').map_or(flag, |(name, _value)| name);
        let command = crate::args::Args::command();
        let mut arguments = command.get_subcommands().flat_map(clap::Command::get_arguments);
        arguments.any(|argument| argument.get_long() == name.strip_prefix("--"))
    }

    #[test]
    fn every_option_has_a_flag_that_exists() {
        let of_options = DECLARATIONS.iter().filter_map(|option| option.flag);
        for flag in of_options.chain(FIELDS.map(|(_, flag)| flag)) {
            assert!(exists(flag), "{flag}");
        }
    }

    #[test]
    fn every_option_in_a_message_has_a_flag_that_exists() {
        for option in switchyard_service::message::options::ALL {
            let words = flag_of_option(&(*option).into()).unwrap_or_default();
            let flags: Vec<_> = words.split(' ').filter(|word| word.starts_with("--")).collect();

            assert!(!flags.is_empty(), "{option:?}");
            assert!(flags.into_iter().all(exists), "{option:?}");
        }
    }
}
