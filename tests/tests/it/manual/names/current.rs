//! Collects the names that today's manual shows. They come from the definitions in the code where
//! the manual is generated from those, and otherwise from the manual's pages.

use std::collections::BTreeSet;

use clap::{Arg, Command, CommandFactory as _};
use regex::Regex;
use serde_json::Value;
use switchyard_service::instruments;
use switchyard_tests::harness::repository::read;

use super::{DEFAULT_PREFIX, SEPARATOR, section};
use crate::manual::{
    layout::pages_in,
    reference::{
        contract::{PACKAGE, POOL},
        flags,
    },
};

#[derive(Default)]
struct Names(BTreeSet<String>);

pub(super) fn names() -> BTreeSet<String> {
    let mut names = Names::default();

    names.add_command("switchyard", switchyard_cli::reference::command());
    names.add_command("switchyard serve", switchyard_cli::reference::serve_command());
    names.add_command("switchyard-planner", switchyard_planner::Flags::command());
    names.add_command("switchyard-executor", switchyard_executor::Flags::command());
    for (code, _) in switchyard_cli::reference::exit_codes() {
        names.add("exit codes", &code.to_string());
    }

    names.add_api();
    names.add_metrics();

    names.add_schema("project file", "docs/schemas/project.json");
    names.add_schema("fleet file", "docs/schemas/fleet.json");
    names.add_schema("chart values", "k8s/chart/values.schema.json");
    names.add_action();

    names.add_written_pages();
    names.0
}

impl Names {
    /// Adds a name below its parent, and returns its whole path.
    fn add(&mut self, parent: &str, name: &str) -> String {
        let path = format!("{parent}{SEPARATOR}{name}");
        self.0.insert(path.clone());
        path
    }

    fn add_command(&mut self, name: &str, mut command: Command) {
        command.build();
        self.0.insert(name.to_owned());

        for flag in flags::shown(&command) {
            self.add_flag(name, flag);
        }
        for alias in command.get_visible_aliases() {
            self.add(name, alias);
        }

        for subcommand in command.get_subcommands() {
            if !subcommand.is_hide_set() && subcommand.get_name() != "help" {
                self.add_command(&format!("{name} {}", subcommand.get_name()), subcommand.clone());
            }
        }
    }

    fn add_flag(&mut self, command: &str, flag: &Arg) {
        // Users never type the name of a positional argument.
        let Some(long) = flag.get_long() else { return };
        let path = self.add(command, &format!("--{long}"));

        if let Some(letter) = flag.get_short() {
            self.add(&path, &format!("-{letter}"));
        }
        for alias in flag.get_visible_aliases().unwrap_or_default() {
            self.add(&path, &format!("--{alias}"));
        }
        if let Some(variable) = flag.get_env() {
            self.add(&path, variable.to_str().unwrap());
        }

        if flag.get_action().takes_values() {
            for value in flag.get_possible_values().iter().filter(|value| !value.is_hide_set()) {
                self.add(&path, value.get_name());
            }
            for value in flag.get_default_values() {
                self.add(&path, &format!("{DEFAULT_PREFIX}{}", value.to_str().unwrap()));
            }
        }
    }

    /// `buf breaking` checks types and numbers, but allows the removal of an RPC, of a message and
    /// of a field that is reserved afterwards.
    fn add_api(&mut self) {
        for service in POOL.services().filter(|service| service.package_name() == PACKAGE) {
            let path = self.add("API", service.name());
            for method in service.methods() {
                self.add(&path, method.name());
            }
        }

        for message in POOL.all_messages() {
            if message.package_name() == PACKAGE && !message.is_map_entry() {
                let path = self.add("API", &message.full_name()[PACKAGE.len() + 1..]);
                for field in message.fields() {
                    self.add(&path, field.name());
                }
            }
        }

        for enumeration in POOL.all_enums().filter(|found| found.package_name() == PACKAGE) {
            let path = self.add("API", &enumeration.full_name()[PACKAGE.len() + 1..]);
            // Responses and the manual show the codes without the prefix of their enum.
            let is_code = enumeration.parent_file().name().ends_with("codes.proto");
            let unspecified = enumeration.default_value();
            let prefix =
                if is_code { unspecified.name().trim_end_matches("UNSPECIFIED") } else { "" };
            for value in enumeration.values() {
                self.add(&path, value.name().strip_prefix(prefix).unwrap());
            }
        }
    }

    fn add_metrics(&mut self) {
        let groups =
            [instruments::OF_BOTH, instruments::OF_THE_EXECUTOR, instruments::OF_THE_STORE];
        for metric in groups.into_iter().flatten() {
            let path = self.add("metrics", &metric.exported_name());
            for label in metric.labels.split_whitespace() {
                self.add(&path, label);
            }
        }
    }

    fn add_schema(&mut self, title: &str, file: &str) {
        let schema: Value = read(file).parse().unwrap();
        self.add_keys(title, &schema, &schema);
    }

    /// Adds the keys and the enum values that a part of a JSON Schema allows.
    fn add_keys(&mut self, parent: &str, part: &Value, schema: &Value) {
        for (key, described) in part["properties"].as_object().into_iter().flatten() {
            let path = self.add(parent, key);
            self.add_keys(&path, described, schema);
        }
        for value in part["enum"].as_array().into_iter().flatten() {
            self.add(parent, value.as_str().unwrap());
        }

        if let Some(reference) = part["$ref"].as_str() {
            let pointer = reference.strip_prefix('#').unwrap();
            self.add_keys(parent, schema.pointer(pointer).unwrap(), schema);
        }
        for keyword in ["items", "additionalProperties", "allOf", "anyOf", "oneOf"] {
            let Some(nested) = part.get(keyword) else { continue };
            let alternatives =
                nested.as_array().map_or(std::slice::from_ref(nested), Vec::as_slice);
            for alternative in alternatives {
                self.add_keys(parent, alternative, schema);
            }
        }
    }

    fn add_action(&mut self) {
        let action: Value = serde_saphyr::from_str(&read("action.yml")).unwrap();
        for side in ["inputs", "outputs"] {
            for name in action[side].as_object().unwrap().keys() {
                self.add(&format!("{side} of the GitHub Action"), name);
            }
        }
    }

    fn add_written_pages(&mut self) {
        let mut pages =
            pages_in(&["start", "guides", "concepts", "reference", "meshery", "services"]);
        pages.extend(["docs/security.md", "docs/troubleshooting.md"].map(String::from));
        let manual: String = pages.iter().map(|page| read(page)).collect();
        self.add_matches("annotations and labels", &manual, r"`(switchyard\.dev/[a-z-]+)[`:]");
        self.add_matches("variables", &manual, r"`(SWITCHYARD_[A-Z_]+)`");
        self.add_matches("webhook events", &manual, r"`(rollout\.[a-z_]+)`");

        let fleet_file = read("docs/reference/fleet-file.md");
        let webhook_keys = column(section(&fleet_file, "## Webhooks"), 0);
        self.add_matches("webhooks file", &webhook_keys, r"`(\w+)`");

        let registry_keys = column(&read("docs/meshery/registries.md"), 0);
        self.add_matches("model registry", &registry_keys, r"[`.]([a-z]\w*)");

        let manifests = read("docs/reference/manifests.md");
        self.add_matches(
            "health rules",
            section(&manifests, "## Health rules"),
            r"(?m)^[- ] (\w+):",
        );

        let clients = read("docs/services/clients.md");
        let in_examples = r"\b(?:switchyard|client)\.(\w+)[(),]";
        self.add_matches("Go package", section(&clients, "## Go"), in_examples);
        self.add_matches("Python package", section(&clients, "## Python"), in_examples);
        let in_tables: String = [1, 2, 0].map(|number| column(&clients, number)).concat();
        self.add_matches("Go and Python packages", &in_tables, r"`\*?(?:client\.)?(\w+)[`(=]");

        let running = read("docs/services/running.md");
        let embedding = section(&running, "## Inside a Rust program");
        self.add_matches(
            "Rust items",
            embedding,
            r"(?i)\b(?:embedded|settings|executor)(?:::|\.)(\w+)",
        );
    }

    /// Adds the first group of each match.
    fn add_matches(&mut self, title: &str, text: &str, pattern: &str) {
        let pattern = Regex::new(pattern).unwrap();
        assert!(pattern.is_match(text), "the manual has moved its names of {title}");

        for groups in pattern.captures_iter(text) {
            self.add(title, &groups[1]);
        }
    }
}

/// Returns the cells of one column of all tables in a Markdown text.
fn column(markdown: &str, number: usize) -> String {
    let rows = markdown.lines().filter_map(|line| line.strip_prefix('|'));
    rows.filter_map(|row| row.split('|').nth(number)).collect()
}
