//! How the help is arranged: `--help` has all flags in groups, in the order in which people need
//! them, and `-h` only the usual ones.

use std::fmt::Write as _;

use clap::{Arg, Command, builder::StyledStr};

use super::examples;
use crate::error::Exit;

/// The group of the flags that name a chart and its values.
pub(super) const CHARTS: &str = "Charts";
/// The group of the flags that say how a chart is fetched.
pub(super) const DOWNLOADS: &str = "Downloads";
pub(super) const DELETION: &str = "Deletion";
pub(super) const OWNERSHIP: &str = "Ownership";
pub(super) const WRITES: &str = "Hooks and writes";

/// The groups in their order, each with its flags. A flag can also name its group in
/// `help_heading`, and then follows the listed flags. A flag of no group belongs to its subcommand
/// alone, and comes first.
pub(crate) const FLAGS: [(&str, &str); 15] = [
    ("Input", "filename kustomize image patch strict"),
    (
        "Target",
        "namespace create-namespace context all-contexts fleet leave-fleet kubeconfig name instance",
    ),
    ("Preview", "dry-run yes"),
    (
        "Waiting and failure",
        "wait atomic timeout on-failure wait-until-ready rollback-on-cancel rollback-on-failure \
         health-rules",
    ),
    (DELETION, "prune delete-data"),
    (
        CHARTS,
        "chart version values set set-string set-file set-json set-literal reuse-values \
         reset-values skip-crds post-renderer post-renderer-args from-helm offline kube-version \
         api-versions helm",
    ),
    (
        DOWNLOADS,
        "repo devel dependency-update verify keyring username password-file password-stdin \
         pass-credentials plain-http ca-file cert-file key-file insecure-skip-tls-verify",
    ),
    (
        "Projects and parts",
        "environment var project concurrency only except with-dependencies with-dependents \
         placement",
    ),
    ("Output", "output report show-diff logs show-secrets"),
    (OWNERSHIP, "force-conflicts take-over-managers"),
    (WRITES, "hooks"),
    ("Rollouts", "prometheus-config webhooks"),
    (
        "Revisions, locks and the store",
        "app-version history-max labels lock-namespace run-lock store store-key-file retention",
    ),
    (
        "Meshery",
        "registry default-registrant adapter-allow adapter-ca include-dependencies \
         upgrade-dependencies remove-dependencies",
    ),
    ("Remote services", "executor planner token-file tls-ca tls-cert tls-key on-disconnect"),
];

/// The flags of groups that `-h` shows.
const USUAL: &str = "filename kustomize chart values set environment namespace context fleet \
                     dry-run yes wait atomic timeout prune all-contexts output";

/// The subcommands of each group.
pub(crate) const SUBCOMMANDS: [(&str, &str); 5] = [
    ("Deploy", "diff deploy rollout rollback test undeploy"),
    ("Look at clusters", "list status history get console"),
    ("Look at files", "validate plan render"),
    ("Look at runs", "runs watch report cancel"),
    ("Other", "serve registry completion"),
];

/// Returns the group of a flag, such as `Input` for `--filename`.
pub(super) fn group_of(argument: &Arg) -> Option<&str> {
    let flag = argument.get_long()?;
    let listed = FLAGS.iter().find(|(_, flags)| position(flags, flag).is_some());
    listed.map(|(group, _)| *group).or(argument.get_help_heading())
}

/// Returns the flags of a group in their order, given all flags that may belong to it.
pub fn flags_of_group<'a>(group: &str, all: impl Iterator<Item = &'a Arg>) -> Vec<&'a Arg> {
    let listed = FLAGS.iter().find(|(name, _)| *name == group).map_or("", |(_, flags)| flags);

    let mut flags: Vec<_> = all.filter(|flag| group_of(flag) == Some(group)).collect();
    flags.sort_by_key(|flag| {
        position(listed, flag.get_long().unwrap_or_default()).unwrap_or(usize::MAX)
    });
    flags
}

fn position(list: &str, word: &str) -> Option<usize> {
    list.split(' ').position(|listed| listed == word)
}

/// Returns the command with the help of `--help`.
pub(crate) fn full(command: Command) -> Command {
    let codes =
        Exit::MEANINGS.map(|(exit, meaning)| format!("  {:<4} {meaning}", exit as u8)).join("\n");
    let ending = format!("{}\n\nExit codes:\n{codes}\n\n{}", examples::ALL, examples::MANUAL);
    with_grouped_subcommands(command).after_help(ending).mut_subcommands(with_grouped_flags)
}

/// Returns the command with the help of `-h`.
pub(super) fn short(command: Command) -> Command {
    let ending = "`switchyard --help` adds examples and exit codes.";
    with_grouped_subcommands(command).after_help(ending).mut_subcommands(with_usual_flags)
}

/// Returns what a help text says before its details.
fn summary(text: Option<&StyledStr>) -> String {
    let text = text.map(StyledStr::to_string).unwrap_or_default();
    let end = ["; ", ": ", " ["].iter().filter_map(|separator| text.find(separator)).min();
    text[..end.unwrap_or(text.len())].to_owned()
}

fn with_grouped_subcommands(command: Command) -> Command {
    let heading = *command.get_styles().get_header();
    let literal = *command.get_styles().get_literal();
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n\n");

    for (group, names) in SUBCOMMANDS {
        _ = writeln!(template, "{heading}{group}:{heading:#}");
        for subcommand in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let name = subcommand.get_name();
            _ = writeln!(
                template,
                "  {literal}{name:<10}{literal:#}  {}",
                summary(subcommand.get_about())
            );
        }
    }

    _ = write!(template, "{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

fn with_grouped_flags(mut command: Command) -> Command {
    let mut arranged = Vec::new();
    for (group, _) in FLAGS {
        let flags = flags_of_group(group, command.get_arguments());
        arranged.extend(flags.into_iter().map(|flag| (group, flag.get_id().clone())));
    }

    for (order, (group, id)) in arranged.into_iter().enumerate() {
        // This also moves the flag to the end, and clap shows the groups in the order of their
        // first flags.
        command = command.mut_arg(id, |argument| argument.help_heading(group).display_order(order));
    }
    command.mut_subcommands(with_grouped_flags)
}

fn with_usual_flags(command: Command) -> Command {
    let example = command
        .get_after_help()
        .and_then(|examples| Some(examples.to_string().lines().nth(1)?.trim().to_owned()));
    let example = example.map(|line| format!("Example: {line}\n")).unwrap_or_default();

    let about = summary(command.get_about());
    let command = command.about(about).after_help(format!("{example}--help shows all flags."));
    command.mut_args(shorten_help).mut_subcommands(with_usual_flags)
}

/// Reduces the help of a flag to its summary, and hides the flag if `-h` does not show it.
fn shorten_help(argument: Arg) -> Arg {
    let flag = argument.get_long().unwrap_or_default();
    let is_ungrouped = group_of(&argument).is_none();
    let order = position(USUAL, flag);
    let help = summary(argument.get_help());
    let is_hidden = argument.is_hide_set() || (!is_ungrouped && order.is_none());

    let argument = argument.help(help).help_heading(None).hide(is_hidden);
    argument.display_order(order.map_or(0, |order| order + 1))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Args;

    /// Returns a command and all commands below it.
    fn with_subcommands(command: Command) -> Vec<Command> {
        let below = command.get_subcommands().cloned().flat_map(with_subcommands);
        [command.clone()].into_iter().chain(below).collect()
    }

    #[test]
    fn every_subcommand_is_in_one_group() {
        let mut listed: Vec<&str> =
            SUBCOMMANDS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let command = Args::command();
        let mut existing: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        existing.sort_unstable();
        assert_eq!(listed, existing);
    }

    #[test]
    fn every_listed_flag_exists_and_has_one_group() {
        let commands = with_subcommands(Args::command());
        let existing: Vec<&str> =
            commands.iter().flat_map(Command::get_arguments).filter_map(Arg::get_long).collect();
        let grouped: Vec<&str> = FLAGS.iter().flat_map(|(_, flags)| flags.split(' ')).collect();
        for flag in grouped.iter().copied().chain(USUAL.split(' ')) {
            assert!(existing.contains(&flag), "{flag}");
            assert_eq!(grouped.iter().filter(|other| **other == flag).count(), 1, "{flag}");
        }
    }

    #[test]
    fn short_help_fits_a_screen() {
        let mut root = short(Args::command()).term_width(80);
        root.build();
        for mut command in
            with_subcommands(root).into_iter().filter(|command| command.get_name() != "help")
        {
            let help = command.render_help().to_string();
            assert!(
                help.lines().count() <= 36 && help.lines().all(|line| line.chars().count() <= 80),
                "{help}"
            );
        }
    }

    #[test]
    fn full_help_has_every_flag_and_its_groups_in_order() {
        let mut root = full(Args::command());
        root.build();
        let deploy = root.find_subcommand_mut("deploy").unwrap();
        let help = deploy.render_long_help().to_string();
        for flag in deploy.get_arguments().filter_map(Arg::get_long) {
            assert!(help.contains(&format!("--{flag}")), "{flag}");
        }
        let headings = help
            .lines()
            .filter(|line| !line.starts_with(' '))
            .filter_map(|line| line.strip_suffix(':'));
        let groups = ["Arguments", "Options"]
            .into_iter()
            .chain(FLAGS.map(|(group, _)| group))
            .chain(["Examples"]);
        assert_eq!(headings.collect::<Vec<_>>(), groups.collect::<Vec<_>>());
    }
}
