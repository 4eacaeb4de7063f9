//! The result of a dry run or a comparison as a diff.

use std::collections::HashSet;

use anstyle::Style;
use itertools::Itertools as _;
use switchyard_proto::v1::{ExecuteResponse, FieldDiff, Operation, PlanHeader, PlanStep};

use super::{findings::data_line, summary::warnings};
use crate::{
    output::style::{
        ALARM, BAD, CLUSTERS, FAINT, GOOD, PLAIN, STRONG, WARY, escape, paint, paragraph, some_of,
    },
    view::{
        changes::{Action, ChangeEntry, ContentLines, MergedChanges, Shown},
        contents::{self, ContentRoom},
        data::DataLoss,
        lines::{self, Sign},
        names::deployment_name,
        run::Run,
    },
};

/// Returns what a dry run or a comparison has found. What is equal on several clusters is shown
/// once.
pub fn changes(steps: &[PlanStep], events: &[ExecuteResponse]) -> String {
    changes_of(&Run::read(steps, events))
}

pub(crate) fn changes_of(run: &Run<'_>) -> String {
    changes_within(run, ContentRoom::TEXT) + &data_line(&DataLoss::of(run))
}

/// Does the same for one of several runs in an output.
pub(crate) fn changes_within(run: &Run<'_>, room: ContentRoom) -> String {
    listed(&MergedChanges::of(run), warnings(run), room)
}

/// The dry runs of a rollout. A rollout has one dry run for each cluster.
#[derive(Default)]
pub(crate) struct RolloutDryRuns {
    groups: Vec<(Vec<String>, MergedChanges)>,
    warnings: Vec<String>,
    loss: DataLoss,
}

impl RolloutDryRuns {
    /// Adds a dry run that stands for all these clusters.
    pub(crate) fn add(&mut self, clusters: Vec<String>, dry_run: &Run<'_>) {
        self.loss.add_on(dry_run, Some(&clusters));
        self.groups.push((clusters, MergedChanges::of(dry_run)));
        self.warnings.extend(warnings(dry_run));
    }

    /// Returns one diff for all clusters, which are named in the order of `order`; nothing if no
    /// dry run was added.
    pub(crate) fn diff<'a>(mut self, order: impl Iterator<Item = &'a String>) -> String {
        let added: HashSet<_> = self.groups.iter().flat_map(|(clusters, _)| clusters).collect();
        let clusters: Vec<_> = order.filter(|cluster| added.contains(cluster)).cloned().collect();
        match &mut self.groups[..] {
            [] => return String::new(),
            // The heading names the clusters, and the counts are those of one cluster.
            [(group, _)] => *group = vec![String::new()],
            _ => {}
        }

        let warnings = self.warnings.into_iter().unique().collect();

        let heading = paint(STRONG, &format!("On {}:", some_of(&clusters, CLUSTERS)));
        format!(
            "{heading}\n{}{}\n\n",
            listed(&MergedChanges::of_groups(&clusters, self.groups), warnings, ContentRoom::TEXT),
            data_line(&self.loss)
        )
    }
}

fn listed(changes: &MergedChanges, warnings: Vec<String>, mut room: ContentRoom) -> String {
    let mut lines = warnings;
    let mut without_content = 0;
    for Shown { common, parts } in changes.shown() {
        entry(&common, &mut lines);

        let contents = common.contents(&mut room);
        without_content += usize::from(contents.is_any_left_out);
        for ContentLines { clusters, lines: content } in contents.shown {
            if clusters.len() < common.clusters.len() {
                lines.push(paint(FAINT, &format!("  on {}:", some_of(clusters, CLUSTERS))));
            }
            lines.extend(content.iter().map(|(sign, text)| line("    ", *sign, text)));
        }

        for part in parts {
            lines.push(paint(FAINT, &format!("  on {}:", some_of(&part.clusters, CLUSTERS))));
            lines.extend(fields(&part.fields, 0));
        }
    }

    if !lines.is_empty() {
        lines.push(String::new());
    }
    lines.extend(contents::not_shown(without_content).map(|note| paint(FAINT, &note)));
    lines.push(counts(changes));
    lines.join("\n")
}

/// Returns the number of objects for each action, as a sentence.
pub(super) fn counts_by_action(changes: &MergedChanges) -> Vec<String> {
    let counts = changes.counts().into_iter().map(|(action, count)| {
        let (style, _) = look(action);
        paint(style, &format!("{count} {}", action.words()))
    });
    counts.collect()
}

pub(crate) fn counts(changes: &MergedChanges) -> String {
    let mut counts = counts_by_action(changes);
    if !changes.needs_approval() {
        counts.insert(0, "nothing to change".into());
    }
    counts.join(", ")
}

pub(crate) fn question(header: &PlanHeader) -> String {
    let (verb, to) = if header.operation() == Operation::Undeploy {
        ("Undeploy", "from")
    } else {
        ("Deploy", "to")
    };
    let name = deployment_name(header.design.as_ref(), &header.instance);
    paint(STRONG, &format!("{verb} {name} {to} {}?", some_of(&header.clusters, CLUSTERS)))
}

/// Returns the style of an action, and the start of its line.
pub(crate) fn look(action: Action) -> (Style, &'static str) {
    match action {
        Action::Unchanged => (PLAIN, ""),
        Action::Create => (GOOD, "+ create"),
        Action::Change => (WARY, "~ change"),
        Action::Run => (WARY, "> run"),
        Action::LeftOver => (PLAIN, "  left over"),
        Action::Keep => (PLAIN, "  keep"),
        Action::Disown => (WARY, "~ disown"),
        Action::Unknown => (WARY, "? unknown"),
        Action::Fail => (BAD, "! would fail"),
        Action::Recreate => (ALARM, "± RECREATE"),
        Action::Delete => (ALARM, "- DELETE"),
    }
}

fn entry(entry: &ChangeEntry, lines: &mut Vec<String>) {
    let (style, start) = look(entry.action);
    let label = paint(if entry.action >= Action::Recreate { ALARM } else { STRONG }, &entry.label);
    let mut line = format!("{} {label}", paint(style, start));
    let clusters = some_of(&entry.clusters, CLUSTERS);
    if !clusters.is_empty() {
        line += &format!("  {}", paint(FAINT, &clusters));
    }
    lines.push(line);

    if !entry.note.is_empty() {
        lines.push(paragraph("    ", &entry.note, ""));
    }
    lines.extend(fields(&entry.fields, entry.fields_left_out));
}

/// Returns the lines for the fields of an object, and for the number of those that are left out.
pub(crate) fn fields(fields: &[FieldDiff], left_out: u32) -> Vec<String> {
    let mut lines = Vec::new();
    for diff in fields {
        field(diff, &mut lines);
    }
    if left_out > 0 {
        lines.push(format!("    {left_out} more changed fields are not shown"));
    }
    lines
}

/// Returns who has written a field, unless the writer was a run of Switchyard.
pub(crate) fn written_by(field: &FieldDiff) -> Option<String> {
    let by = field.changed_by.as_ref().filter(|by| !by.manager.starts_with("switchyard"))?;
    Some(format!("written by {}", by.manager))
}

fn field(field: &FieldDiff, shown: &mut Vec<String>) {
    let FieldDiff { path, before, after, item, .. } = field;
    let remarks =
        Some(item.clone()).filter(|item| !item.is_empty()).into_iter().chain(written_by(field));
    let remarks: String = remarks.map(|remark| paint(FAINT, &format!("  ({remark})"))).collect();
    let values = if !lines::is_short(field) {
        String::new()
    } else if before == after {
        paint(WARY, &format!(" {}", lines::SECRET))
    } else if before.is_empty() {
        paint(GOOD, &format!(" + {after}"))
    } else if after.is_empty() {
        paint(BAD, &format!(" - {before}"))
    } else {
        format!(" {} → {}", paint(BAD, before), paint(GOOD, after))
    };
    shown.push(format!("    {}:{values}{remarks}", escape(path)));

    if lines::is_short(field) {
        return;
    }
    shown.extend(lines::of(field).iter().map(|(sign, text)| line("      ", *sign, text)));
}

fn line(indent: &str, sign: Sign, text: &str) -> String {
    let (style, start) = match sign {
        Sign::Removed => (BAD, "- "),
        Sign::Added => (GOOD, "+ "),
        Sign::Same => (FAINT, "  "),
        Sign::Note => (FAINT, ""),
    };
    paint(style, &format!("{indent}{start}{}", text.replace('\t', "    ")))
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{
        Change, Outcome, TargetResult, execute_response::Event, target_result::Target,
    };

    use super::*;
    use crate::view::run::tests::response;

    #[test]
    fn dry_runs_of_a_rollout_show_a_common_field_once() {
        let names = |names: &str| names.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let field = |path: &str, after: &str| FieldDiff {
            path: path.into(),
            after: after.into(),
            ..FieldDiff::default()
        };
        let mut dry_runs = RolloutDryRuns::default();
        for (clusters, replicas) in [("a c", "2"), ("b", "3")] {
            let result = |step_id: &str, diff| TargetResult {
                step_id: step_id.into(),
                target: Some(Target::Cluster(clusters[..1].into())),
                outcome: Outcome::Succeeded.into(),
                change: Change::Configured.into(),
                diff,
                ..TargetResult::default()
            };
            let results = [
                result("db", vec![field("image", "8"), field("replicas", replicas)]),
                result("web", vec![field("image", "9")]),
            ];
            let events = results.map(|result| response(Event::TargetResult(result)));
            dry_runs.add(names(clusters), &Run::read(&[], &events));
        }

        let diff = dry_runs.diff(names("a b c d").iter());

        let wanted = [
            "On a, b, c:",
            "~ change db  a, b, c",
            "    image: + 8",
            "  on a, c:",
            "    replicas: + 2",
            "  on b:",
            "    replicas: + 3",
            "~ change web  a, b, c",
            "    image: + 9",
            "",
            "6 to change",
        ];
        assert_eq!(anstream::adapter::strip_str(diff.trim_end()).to_string(), wanted.join("\n"));
    }

    fn shown(before: &str, after: &str) -> String {
        let mut lines = Vec::new();
        field(
            &FieldDiff {
                path: "p".into(),
                before: before.into(),
                after: after.into(),
                ..FieldDiff::default()
            },
            &mut lines,
        );
        anstream::adapter::strip_str(&lines.join("\n")).to_string()
    }

    #[test]
    fn fields_are_shown_by_their_kind_of_change() {
        assert_eq!(shown("1", "2"), "    p: 1 → 2");
        assert_eq!(shown("", "2"), "    p: + 2");
        assert_eq!(shown("1", ""), "    p: - 1");
        assert_eq!(shown(r#""***""#, r#""***""#), "    p: a secret value differs");
        assert_eq!(
            shown(r#""a\nb\n""#, r#""a\n\u001bc\n""#),
            "    p:\n        a\n      - b\n      + \\u{1b}c"
        );
    }
}
