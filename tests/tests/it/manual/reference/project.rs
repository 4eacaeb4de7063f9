//! The lines of the project file's reference and schema that follow from the run options.

use switchyard_cli::reference;
use switchyard_proto::options::{DECLARATIONS, Declaration};

use super::markdown::code;

/// The options that the reference describes in rows of their own.
const DESCRIBED_BY_HAND: [&str; 2] = ["namespace", "wait"];
/// The end of the row with the other options.
const AS_THE_FLAGS: &str = " | As the [flags](commands.md#switchyard-deploy) with these names. |";
/// The end of the schema's line for a boolean option.
const SWITCH: &str = r##", "allOf": [{"$ref": "#/definitions/switch"}]},"##;

fn options() -> impl Iterator<Item = (&'static str, &'static Declaration)> {
    let with_keys = DECLARATIONS.iter().filter_map(|option| Some((option.project_key?, option)));
    with_keys.filter(|(key, _)| !DESCRIBED_BY_HAND.contains(key))
}

pub(super) fn with_current_keys(page: &str) -> String {
    let keys: Vec<String> = options().map(|(key, _)| code(key)).collect();
    replace_lines(page, AS_THE_FLAGS, &format!("| {}{AS_THE_FLAGS}\n", keys.join(", ")))
}

pub(super) fn with_current_switches(schema: &str) -> String {
    let command = reference::command();
    let deploy = command.find_subcommand("deploy").unwrap();

    let mut lines = String::new();
    for (key, option) in options().filter(|(_, option)| option.is_switch()) {
        let name = option.flag.unwrap().strip_prefix("--");
        let flag = deploy.get_arguments().find(|flag| flag.get_long() == name).unwrap();
        let description = serde_json::Value::from(format!("{}.", flag.get_help().unwrap()));
        lines += &format!("        \"{key}\": {{\"description\": {description}{SWITCH}\n");
    }
    replace_lines(schema, SWITCH, &lines)
}

/// Replaces each run of consecutive lines that have this ending.
fn replace_lines(text: &str, ending: &str, replacement: &str) -> String {
    assert!(text.contains(ending), "no line ends with {ending}");

    let lines: Vec<&str> = text.lines().collect();
    let runs = lines.chunk_by(|one, next| one.ends_with(ending) && next.ends_with(ending));
    runs.map(|run| match run[0] {
        line if line.ends_with(ending) => replacement.to_owned(),
        line => format!("{line}\n"),
    })
    .collect()
}
