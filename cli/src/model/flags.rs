//! The flag for each field of a request.

/// Options whose flags have other words.
const RENAMED: [(&str, &str); 7] = [
    ("delete_data_of", "--delete-data"),
    ("default_namespace", "--namespace"),
    ("step_timeout", "--timeout"),
    ("create_namespaces", "--create-namespace"),
    ("without_waiting", "--wait=false"),
    ("require_ready", "--wait"),
    ("roll_back_on_cancel", "--rollback-on-cancel"),
];

/// Fields whose names are plain words too.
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
const OPTIONS: [&str; 21] = [
    "allow_prune_all",
    "app_version",
    "delete_data",
    "delete_foreign",
    "force_conflicts",
    "history_max",
    "include_dependencies",
    "keep_crds_in_use",
    "keep_objects",
    "leave_fleet",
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

/// Returns the options whose names are no plain words, with their flags.
pub(crate) fn of_options() -> impl Iterator<Item = (&'static str, String)> {
    let renamed = RENAMED.into_iter().map(|(option, flag)| (option, flag.to_owned()));
    renamed.chain(OPTIONS.into_iter().map(|option| (option, same_words(option))))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use switchyard_service::wording::phrases;

    use super::*;

    fn exists(flag: &str) -> bool {
        let name = flag.split_once('=').map_or(flag, |(name, _value)| name);
        let command = crate::args::Args::command();
        let mut arguments = command.get_subcommands().flat_map(clap::Command::get_arguments);
        arguments.any(|argument| argument.get_long() == name.strip_prefix("--"))
    }

    #[test]
    fn every_option_has_a_flag_that_exists() {
        let pool =
            prost_reflect::DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap();
        let options = pool.get_message_by_name("switchyard.v1.RunOptions").unwrap();
        // The command sets these by itself, and no message names them.
        for option in options.fields().filter(|field| {
            field.name().contains('_')
                && !["is_rollback", "is_repair", "report_diff", "fleet_name"]
                    .contains(&field.name())
        }) {
            let flag = flag_of_field(option.name());
            assert!(flag.is_some_and(|flag| exists(&flag)), "{}", option.name());
        }
        for (_, flag) in FIELDS {
            assert!(exists(flag), "{flag}");
        }
    }

    #[test]
    fn servers_name_only_flags_that_exist() {
        for phrase in phrases::OPTIONS {
            let words = phrase.for_command.split([' ', ',']);
            let flags: Vec<_> = words.filter(|word| word.starts_with("--")).collect();

            assert!(!flags.is_empty(), "{phrase:?}");
            assert!(flags.into_iter().all(exists), "{phrase:?}");
        }
    }
}
