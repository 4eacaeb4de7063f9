//! What a run changed or would change, field by field.

use std::collections::BTreeSet;

use similar::{ChangeTag, DiffTag, TextDiff};
use switchyard_proto::v1::{Change, FieldDiff, Outcome, Standing, TargetResult};

use super::run::{Component, Run, State, Tone};
use crate::events::target_name;

pub(super) struct Changed {
    pub(super) component: usize,
    pub(super) diff: Diff,
    pub(super) targets: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Diff {
    pub(super) change: State,
    /// What became of the change, if it is not known to be in the cluster.
    pub(super) fate: Option<State>,
    pub(super) fields: Vec<Field>,
    pub(super) fields_left_out: u32,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Field {
    pub(super) path: String,
    /// The field manager that changed the field last, if that is known.
    pub(super) changed_by: String,
    /// CSS class and text.
    pub(super) lines: Vec<(&'static str, String)>,
}

/// Returns the word for a change.
pub(super) fn change(run: &Run, change: Change) -> Option<State> {
    let (done, planned, tone) = match change {
        Change::Removed => ("removed", "would be removed", Tone::Bad),
        Change::Configured => ("configured", "would be configured", Tone::Info),
        Change::Created => ("created", "would be created", Tone::Good),
        Change::Acknowledged => ("acknowledged", "acknowledged", Tone::Good),
        Change::Unchanged => ("unchanged", "unchanged", Tone::Idle),
        Change::Absent => ("absent", "absent", Tone::Idle),
        Change::Unspecified => return None,
    };
    Some(State::new(if run.changes_nothing() { planned } else { done }, tone))
}

/// Returns the changes: removals first, then those with fields.
pub(super) fn of(run: &Run, preview: &Run) -> Vec<Changed> {
    let mut changes = Vec::new();
    for (ix, component) in run.components.iter().enumerate() {
        let previewed = preview.position(component.id).map(|ix| &preview.components[ix].units);
        let targets: BTreeSet<_> = component.units.keys().chain(previewed.iter().flat_map(|it| it.keys())).collect();
        let diffs = targets.into_iter().filter_map(|&target| {
            let previewed = previewed.and_then(|it| it.get(target)).map(|unit| unit.result);
            Some((diff(run, preview, component, target, previewed)?, target))
        });
        changes.extend(run.merged(diffs).into_iter().map(|(diff, targets)| Changed { component: ix, diff, targets }));
    }
    changes.sort_by_key(|it| (it.diff.change.tone != Tone::Bad, it.diff.fields.is_empty()));
    changes
}

fn diff(run: &Run, preview: &Run, component: &Component, on: &str, previewed: Option<&TargetResult>) -> Option<Diff> {
    let own = component.units.get(on).map(|unit| unit.result);
    let (change, fate, source) = match own {
        Some(own) if run.started.comparison => (standing(own)?, None, own),
        Some(own) if own.outcome() == Outcome::Succeeded || own.change() != Change::Unspecified => {
            let reverted = component.result.and_then(|it| it.rolled_back.iter().find(|it| target_name(it) == on));
            let is_reverted = reverted.is_some_and(|it| it.outcome() == Outcome::Succeeded && it.kept.is_none());
            let outcome = if is_reverted { Outcome::RolledBack } else { own.outcome() };
            // The preview's fields describe another change if the object came or went in between.
            let source = previewed.filter(|it| own.diff.is_empty() && it.change() == own.change()).unwrap_or(own);
            (change(run, own.change())?, (outcome != Outcome::Succeeded).then(|| State::of(outcome)), source)
        }
        _ => {
            let attempted = own.map(|it| State::of(it.outcome()));
            let fate = attempted.or(Some(component.state).filter(|it| it.tone == Tone::Idle));
            // An adapter's work has no result of its own on a cluster that could not be checked.
            (change(preview, previewed?.change())?, Some(fate.unwrap_or(State::NO_RESULT)), previewed?)
        }
    };
    let fields = source.diff.iter().map(field).collect();
    (change.tone != Tone::Idle).then_some(Diff { change, fate, fields, fields_left_out: source.diff_left_out })
}

fn standing(result: &TargetResult) -> Option<State> {
    let text = match result.standing() {
        Standing::Differs => State::DIFFERS.text,
        Standing::Absent => "absent",
        Standing::OfAnotherDesign => "of another design",
        Standing::BeingDeleted => "being deleted",
        Standing::Unspecified | Standing::AsAsked | Standing::Unknown => return None,
    };
    Some(State::new(text, Tone::Warn))
}

fn field(diff: &FieldDiff) -> Field {
    let mut lines = match (text(&diff.before, diff.before_cut), text(&diff.after, diff.after_cut)) {
        (Some(before), Some(after)) if before != after && (before.contains('\n') || after.contains('\n')) => {
            line_diff(&before, &after, diff)
        }
        _ => {
            let values = [("del", &diff.before), ("add", &diff.after)].into_iter();
            values.filter(|(_, value)| !value.is_empty()).map(|(class, value)| (class, value.clone())).collect()
        }
    };
    if diff.before_cut || diff.after_cut {
        lines.push(("note", "Only the beginning of the value is known. The rest may differ.".into()));
    }
    let changed_by = diff.changed_by.as_ref().map(|it| it.manager.clone()).unwrap_or_default();
    Field { path: diff.path.clone(), changed_by, lines }
}

/// Returns the text of a JSON string, an empty one for an absent value, and `None` for other values.
fn text(json: &str, is_cut: bool) -> Option<String> {
    if json.is_empty() {
        return Some(String::new());
    }
    if !is_cut {
        return serde_json::from_str(json).ok();
    }
    // The cut may be within an escape sequence, which has at most 12 bytes.
    let json = json.strip_suffix('…')?;
    (0..12).find_map(|less| serde_json::from_str(&format!("{}\"", json.get(..json.len().checked_sub(less)?)?)).ok())
}

fn line_diff(before: &str, after: &str, field: &FieldDiff) -> Vec<(&'static str, String)> {
    let diff = TextDiff::from_lines(before, after);
    let last = diff.ops().last().filter(|op| op.tag() != DiffTag::Equal && diff.ops().len() > 1);
    let endings_differ = !before.is_empty() && !after.is_empty() && before.ends_with('\n') != after.ends_with('\n');
    let mut lines = Vec::new();
    for (ix, group) in diff.grouped_ops(3).iter().enumerate() {
        if ix > 0 {
            lines.push(("note", "⋯".into()));
        }
        for (op, change) in group.iter().flat_map(|op| diff.iter_changes(op).map(move |change| (op, change))) {
            let (class, is_other_cut) = match change.tag() {
                ChangeTag::Equal => ("same", false),
                ChangeTag::Delete => ("del", field.after_cut),
                ChangeTag::Insert => ("add", field.before_cut),
            };
            // The last lines of one value may be in the part of the other that was cut off.
            if is_other_cut && Some(op) == last {
                continue;
            }
            let line: &str = change.value();
            lines.push((class, line.strip_suffix('\n').unwrap_or(line).into()));
            if endings_differ && !line.ends_with('\n') && !field.before_cut && !field.after_cut {
                lines.push(("note", "No newline at the end.".into()));
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(before: &str, after: &str) -> Vec<String> {
        let (before_cut, after_cut) = (before.ends_with('…'), after.ends_with('…'));
        let diff =
            FieldDiff { before: before.into(), after: after.into(), before_cut, after_cut, ..Default::default() };
        field(&diff).lines.iter().map(|(class, text)| format!("{class} {text}")).collect()
    }

    #[test]
    fn values_of_one_line_keep_their_type() {
        assert_eq!(lines("1", r#""1""#), ["del 1", r#"add "1""#]);
        assert_eq!(lines("", r#""""#), [r#"add """#]);
    }

    #[test]
    fn values_of_several_lines_are_compared_by_line() {
        assert_eq!(lines(r#""a\nb\nc\n""#, r#""a\nx\nc\n""#), ["same a", "del b", "add x", "same c"]);
        assert_eq!(lines(r#""a\n""#, r#""a""#), ["del a", "add a", "note No newline at the end."]);
    }

    #[test]
    fn lines_that_were_cut_off_are_not_shown_as_removed() {
        let shown = lines(r#""a\nb\nc\nd\…"#, r#""new\na\nb\n…"#);
        assert_eq!(shown[..3], ["add new", "same a", "same b"]);
        assert!(shown.len() == 4 && shown[3].starts_with("note Only the beginning"), "{shown:?}");
    }
}
