//! The page of the command. A flag that several subcommands share is described once, in its group.

use clap::{Arg, Command};
use switchyard_cli::reference::{self, SUBCOMMANDS};

use super::{
    flags,
    markdown::{anchor, code, table, text},
};

/// Variables that are not those of a flag.
const VARIABLES: [[&str; 2]; 5] = [
    ["`KUBECONFIG`", "The kubeconfig files, as for kubectl."],
    [
        "`HTTPS_PROXY`, `HTTP_PROXY`, `NO_PROXY`",
        "The proxy for clusters whose kubeconfig names none.",
    ],
    ["`XDG_STATE_HOME`", "The folder below which the store is, in place of `~/.local/state`."],
    ["`NO_COLOR`, `COLUMNS`", "No colours; the width at which text wraps if there is no terminal."],
    ["`OTEL_*`", "Export the command as one [trace](../services/running.md)."],
];

/// A subcommand, with all its words, as in `rollout approve`.
type Named = (String, Command);

pub(super) fn page() -> String {
    let mut root = reference::command();
    root.build();
    let names = SUBCOMMANDS.iter().flat_map(|(_, names)| names.split(' '));
    let all: Vec<Named> =
        names.flat_map(|name| leaves(name, root.find_subcommand(name).unwrap())).collect();

    let mut page = "# Commands and flags\n\n`switchyard COMMAND -h` shows the usual flags of a \
                    command, and `--help` all of them. This page has the [commands](#commands), \
                    the [flags](#flags) that they share, [variables](#variables) and [exit \
                    codes](#exit-codes).\n\n## Commands\n\n"
        .to_owned();
    page.extend(all.iter().map(subcommand));
    page += "## Flags\n\n";
    page.extend(reference::groups().map(|title| group(title, &all)));
    page += "## Variables\n\nA flag takes precedence over the variable that its description names. \
             These variables have no flag:\n\n";
    page += &table(["variable", "meaning"], VARIABLES.map(|row| row.map(String::from)));
    page += "## Exit codes\n\n[The exact rules](../internals/command.md#exit-codes) have the \
             cases of each command, and say which code counts if there are several results.\n\n";
    let codes = reference::exit_codes()
        .into_iter()
        .map(|(code, meaning)| [code.to_string(), meaning.to_owned()]);
    page + &table(["code", "meaning"], codes)
}

fn leaves(name: &str, command: &Command) -> Vec<Named> {
    if !command.has_subcommands() {
        return vec![(name.to_owned(), command.clone())];
    }
    let below = command.get_subcommands().filter(|below| below.get_name() != "help");
    below.flat_map(|below| leaves(&format!("{name} {}", below.get_name()), below)).collect()
}

fn subcommand((name, command): &Named) -> String {
    let usage = command.clone().render_usage().to_string().replace("Usage:", "");
    let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let lines: Vec<&str> = usage.lines().chain(examples.lines()).map(str::trim).collect();
    let lines = lines.join("\n").replace("Examples:", "\nExamples:");
    let mut section = format!(
        "### switchyard {name}\n\n{}.\n\n",
        text(&command.get_about().unwrap().to_string())
    );
    section += &format!("```text\n{lines}\n```\n\n");
    let own = flags::shown(command).filter(|flag| flag.get_help_heading().is_none());
    section += &table(
        ["argument or flag", "meaning"],
        own.map(|flag| [flags::name(flag), flags::meaning(flag)]),
    );
    let is_used =
        |title: &&str| flags::shown(command).any(|flag| flag.get_help_heading() == Some(title));
    let groups = reference::groups().filter(is_used);
    let links: Vec<String> = groups.map(|title| format!("[{title}](#{})", anchor(title))).collect();
    if !links.is_empty() {
        section += &format!("Shared flags: {}.\n\n", links.join(" · "));
    }
    section
}

/// A flag has a row for each of its meanings.
fn group(title: &str, all: &[Named]) -> String {
    let shown = all.iter().flat_map(|(_, command)| flags::shown(command));
    let mut names = Vec::new();
    for name in reference::flags_of_group(title, shown).into_iter().filter_map(Arg::get_long) {
        if !names.contains(&name) {
            names.push(name);
        }
    }

    let mut rows: Vec<[String; 3]> = Vec::new();
    for long in names {
        for (name, command) in all {
            let Some(flag) =
                flags::shown(command).find(|flag: &&Arg| flag.get_long() == Some(long))
            else {
                continue;
            };
            let described = [flags::name(flag), flags::meaning(flag)];
            match rows.iter_mut().find(|row| row[..2] == described) {
                Some([_, _, commands]) => *commands += &format!(", {}", code(name)),
                None => rows.push([described[0].clone(), described[1].clone(), code(name)]),
            }
        }
    }
    format!("### {title}\n\n{}", table(["flag", "meaning", "commands"], rows))
}
