//! The change of a field as lines, for the terminal, Markdown and the report.

use similar::{ChangeTag, DiffTag, TextDiff};
use switchyard_proto::v1::FieldDiff;

/// Stands for two values that are equal once they are masked.
pub(crate) const SECRET: &str = "a secret value differs";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Sign {
    Same,
    Removed,
    Added,
    /// A remark, which is not a line of the value.
    Note,
}

/// Returns the path of a field, and which item of a list it is in.
pub(crate) fn title(diff: &FieldDiff) -> String {
    if diff.item.is_empty() { diff.path.clone() } else { format!("{} ({})", diff.path, diff.item) }
}

/// Reports whether the change can be shown as its two values: both are complete and have one line.
pub(crate) fn is_short(diff: &FieldDiff) -> bool {
    diff.unified_diff.is_empty()
        && !diff.before_cut
        && !diff.after_cut
        && !has_several_lines(&diff.before)
        && !has_several_lines(&diff.after)
}

fn has_several_lines(json: &str) -> bool {
    json.starts_with('"') && json.contains("\\n")
}

pub(crate) fn of(diff: &FieldDiff) -> Vec<(Sign, String)> {
    if diff.unified_diff.is_empty() {
        return of_values(diff);
    }

    let mut lines: Vec<_> = diff.unified_diff.split_terminator('\n').map(parse_line).collect();
    if diff.lines_left_out > 0 {
        lines.push((
            Sign::Note,
            format!("{} more changed lines are not shown.", diff.lines_left_out),
        ));
    }
    lines
}

/// Reads a line of a unified diff.
pub(crate) fn parse_line(line: &str) -> (Sign, String) {
    match line.split_at_checked(1) {
        Some((" ", text)) => (Sign::Same, text.to_owned()),
        Some(("-", text)) => (Sign::Removed, text.to_owned()),
        Some(("+", text)) => (Sign::Added, text.to_owned()),
        _ => (Sign::Note, line.to_owned()),
    }
}

/// Returns the lines for a field without a unified diff. The executor sends no such diff if the
/// value is short, if there was no room left, or if the executor is of an earlier version.
fn of_values(diff: &FieldDiff) -> Vec<(Sign, String)> {
    let is_cut = diff.before_cut || diff.after_cut;
    let mut lines = match (text(&diff.before, diff.before_cut), text(&diff.after, diff.after_cut)) {
        _ if diff.before == diff.after && !is_cut => vec![(Sign::Note, SECRET.into())],
        (Some(before), Some(after))
            if before != after && (before.contains('\n') || after.contains('\n')) =>
        {
            line_diff(&before, &after, diff)
        }
        _ => {
            let values = [(Sign::Removed, &diff.before), (Sign::Added, &diff.after)].into_iter();
            values
                .filter(|(_, value)| !value.is_empty())
                .map(|(sign, value)| (sign, value.clone()))
                .collect()
        }
    };

    if is_cut {
        lines.push((
            Sign::Note,
            "Only the beginning of the value is known. The rest may differ.".into(),
        ));
    }
    lines
}

/// Returns the text of a JSON string, an empty one for an absent value, and `None` for other
/// values.
fn text(json: &str, is_cut: bool) -> Option<String> {
    if json.is_empty() {
        return Some(String::new());
    }
    if !is_cut {
        return serde_json::from_str(json).ok();
    }

    // The cut may be within an escape sequence, which has at most 12 bytes.
    let json = json.strip_suffix('…')?;
    (0..12).find_map(|less| {
        serde_json::from_str(&format!("{}\"", json.get(..json.len().checked_sub(less)?)?)).ok()
    })
}

fn line_diff(before: &str, after: &str, field: &FieldDiff) -> Vec<(Sign, String)> {
    let diff = TextDiff::from_lines(before, after);
    let last = diff.ops().last().filter(|op| op.tag() != DiffTag::Equal && diff.ops().len() > 1);
    let endings_differ =
        !before.is_empty() && !after.is_empty() && before.ends_with('\n') != after.ends_with('\n');

    let mut lines = Vec::new();
    for (ix, group) in diff.grouped_ops(3).iter().enumerate() {
        if ix > 0 {
            lines.push((Sign::Note, "⋯".into()));
        }
        for (op, change) in
            group.iter().flat_map(|op| diff.iter_changes(op).map(move |change| (op, change)))
        {
            let (sign, is_other_cut) = match change.tag() {
                ChangeTag::Equal => (Sign::Same, false),
                ChangeTag::Delete => (Sign::Removed, field.after_cut),
                ChangeTag::Insert => (Sign::Added, field.before_cut),
            };
            // The last lines of one value may be in the part of the other that was cut off.
            if is_other_cut && Some(op) == last {
                continue;
            }

            let line: &str = change.value();
            lines.push((sign, line.strip_suffix('\n').unwrap_or(line).into()));
            if endings_differ && !line.ends_with('\n') && !field.before_cut && !field.after_cut {
                lines.push((Sign::Note, "No newline at the end.".into()));
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(before: &str, after: &str) -> Vec<String> {
        let before_cut = before.ends_with('…');
        let after_cut = after.ends_with('…');
        let diff = FieldDiff {
            before: before.into(),
            after: after.into(),
            before_cut,
            after_cut,
            ..Default::default()
        };
        of(&diff).iter().map(|(sign, text)| format!("{sign:?} {text}")).collect()
    }

    #[test]
    fn values_of_one_line_keep_their_type() {
        assert_eq!(lines("1", r#""1""#), ["Removed 1", r#"Added "1""#]);
        assert_eq!(lines("", r#""""#), [r#"Added """#]);
    }

    #[test]
    fn values_of_several_lines_are_compared_by_line() {
        assert_eq!(
            lines(r#""a\nb\nc\n""#, r#""a\nx\nc\n""#),
            ["Same a", "Removed b", "Added x", "Same c"]
        );
        assert_eq!(
            lines(r#""a\n""#, r#""a""#),
            ["Removed a", "Added a", "Note No newline at the end."]
        );
    }

    #[test]
    fn lines_that_were_cut_off_are_not_shown_as_removed() {
        let shown = lines(r#""a\nb\nc\nd\…"#, r#""new\na\nb\n…"#);
        assert_eq!(shown[..3], ["Added new", "Same a", "Same b"]);
        assert!(shown.len() == 4 && shown[3].starts_with("Note Only the beginning"), "{shown:?}");
    }
}
