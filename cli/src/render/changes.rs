//! The result of a dry run or a comparison as a diff.

use anstyle::Style;
use similar::{ChangeTag, TextDiff};
use switchyard_proto::v1::{ExecuteResponse, FieldDiff, Operation, PlanHeader, PlanStep};

use super::{
    summary::warnings,
    text::{ALARM, BAD, FAINT, GOOD, PLAIN, STRONG, WARY, escape, paint, some_of},
};
use crate::{
    changes::{Action, Changes, Entry},
    events::{Events, Labels},
};

/// Number of clusters that are named in a line.
const CLUSTERS: usize = 8;

/// Returns what a dry run or a comparison has found. What is equal on several clusters is shown once.
pub fn changes(steps: &[PlanStep], events: &[ExecuteResponse]) -> String {
    let events = Events(events);
    let changes = Changes::new(steps, events);
    let mut lines = warnings(events, &Labels::new(steps).with(events));
    changes.0.iter().filter(|entry| entry.action != Action::Unchanged).for_each(|it| entry(it, &mut lines));
    let counts = changes.counts().into_iter().map(|(action, count)| {
        let (style, _, counted) = look(action);
        paint(style, &format!("{count} {counted}"))
    });
    let mut counts: Vec<_> = counts.collect();
    if !changes.needs_approval() {
        counts.insert(0, "nothing to change".into());
    }
    lines.extend((!lines.is_empty()).then(String::new));
    lines.push(counts.join(", "));
    lines.join("\n")
}

pub(crate) fn question(header: &PlanHeader) -> String {
    let (verb, to) = if header.operation() == Operation::Undeploy { ("Undeploy", "from") } else { ("Deploy", "to") };
    let design = header.design.clone().unwrap_or_default();
    let name = if design.name.is_empty() { design.id } else { design.name };
    let instance = if header.instance.is_empty() { String::new() } else { format!(" ({})", header.instance) };
    paint(STRONG, &format!("{verb} {name}{instance} {to} {}?", some_of(&header.clusters, CLUSTERS)))
}

/// Returns the style of an action, the start of its line, and its words after a number.
fn look(action: Action) -> (Style, &'static str, &'static str) {
    match action {
        Action::Unchanged => (PLAIN, "", "unchanged"),
        Action::Create => (GOOD, "+ create", "to create"),
        Action::Change => (WARY, "~ change", "to change"),
        Action::Run => (WARY, "> run", "to run"),
        Action::LeftOver => (PLAIN, "  left over", "left over (--prune deletes them)"),
        Action::Keep => (PLAIN, "  keep", "kept"),
        Action::Unknown => (WARY, "? unknown", "unknown"),
        Action::Fail => (BAD, "! would fail", "would fail"),
        Action::Recreate => (ALARM, "± RECREATE", "to RECREATE"),
        Action::Delete => (ALARM, "- DELETE", "to DELETE"),
    }
}

fn entry(entry: &Entry, lines: &mut Vec<String>) {
    let (style, start, _) = look(entry.action);
    let label = paint(if entry.action >= Action::Recreate { ALARM } else { STRONG }, &entry.label);
    lines.push(format!("{} {label}  {}", paint(style, start), paint(FAINT, &some_of(&entry.clusters, CLUSTERS))));
    if !entry.note.is_empty() {
        lines.push(format!("    {}", escape(&entry.note)));
    }
    entry.fields.iter().for_each(|it| field(it, lines));
    if entry.fields_left_out > 0 {
        lines.push(format!("    and {} more fields", entry.fields_left_out));
    }
}

fn field(field: &FieldDiff, lines: &mut Vec<String>) {
    let FieldDiff { path, before, after, before_cut, after_cut, changed_by } = field;
    let by = changed_by.iter().filter(|by| !by.manager.starts_with("switchyard"));
    let by: String = by.map(|by| paint(FAINT, &format!("  (written by {})", by.manager))).collect();
    let mut line = |text: String| lines.push(format!("    {}: {text}{by}", escape(path)));
    match (several_lines(before, *before_cut), several_lines(after, *after_cut)) {
        _ if before == after && *before_cut => line("differs after the first KiB".into()),
        _ if before == after => line(paint(WARY, "a secret value differs")),
        (Some(old), Some(new)) => {
            line(if *before_cut || *after_cut { "(the first KiB only)".into() } else { String::new() });
            let diff = TextDiff::from_lines(&old, &new);
            for (ix, hunk) in diff.grouped_ops(2).iter().enumerate() {
                lines.extend((ix > 0).then(|| paint(FAINT, "      …")));
                for change in hunk.iter().flat_map(|op| diff.iter_changes(op)) {
                    let (style, sign) = match change.tag() {
                        ChangeTag::Delete => (BAD, '-'),
                        ChangeTag::Insert => (GOOD, '+'),
                        ChangeTag::Equal => (FAINT, ' '),
                    };
                    lines.push(paint(style, &format!("      {sign} {}", change.value().trim_end_matches('\n'))));
                }
            }
        }
        _ if before.is_empty() => line(paint(GOOD, &format!("+ {after}"))),
        _ if after.is_empty() => line(paint(BAD, &format!("- {before}"))),
        _ => line(format!("{} → {}", paint(BAD, before), paint(GOOD, after))),
    }
}

/// Returns the text of a JSON string that has several lines; of one that was cut, its complete lines.
fn several_lines(json: &str, is_cut: bool) -> Option<String> {
    let whole = if is_cut { format!("{}\\n\"", json.rsplit_once("\\n")?.0) } else { json.to_owned() };
    serde_json::from_str::<String>(&whole).ok().filter(|text| text.contains('\n'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(before: &str, after: &str) -> String {
        let mut lines = Vec::new();
        field(
            &FieldDiff { path: "p".into(), before: before.into(), after: after.into(), ..FieldDiff::default() },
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
        assert_eq!(shown(r#""a\nb\n""#, r#""a\n\u001bc\n""#), "    p: \n        a\n      - b\n      + \\u{1b}c");
    }
}
