//! Finds causes of YAML syntax errors that the parser's message does not reveal.

use crate::problem::{Kind, Problem};
use crate::text::At;

/// Reports whether a character looks like a space, or like nothing, but is ordinary text to YAML.
/// Web pages and word processors put them into copied text.
pub(crate) fn is_false_space(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{205f}' | '\u{3000}')
}

/// Returns what to say of such a character.
pub(crate) fn false_space(c: char) -> String {
    let what =
        if matches!(c, '\u{a0}' | '\u{202f}') { "a no-break space" } else { "a special space" };
    format!(
        "{what} (U+{:04X}) is not a space to YAML; replace it with an ordinary one",
        u32::from(c)
    )
}

/// Corrects the message and position of a syntax error whose cause is on its line, or on the last
/// line with content before it.
pub(super) fn explain(source: &str, problem: &mut Problem) {
    let Some((before, after)) = source.split_at_checked(problem.at.offset()) else { return };
    if problem.kind != Kind::Syntax {
        return;
    }
    let line_start = |text: &str| text.rfind('\n').map_or(0, |at| at + 1);
    let start = line_start(source[..line_start(before)].trim_ascii_end());
    let lines = &source[start..before.len() + after.find('\n').unwrap_or(after.len())];
    let separates = |at: usize| {
        let line = &lines[line_start(&lines[..at])..at];
        let is_indent = line.bytes().all(|byte| matches!(byte, b' ' | b'-'));
        is_indent
            || line.strip_suffix(':').is_some_and(|key| !key.contains(": ") && !key.contains('#'))
    };
    // A few, because each looks at its whole line.
    let mut spaces = lines.char_indices().filter(|(_, c)| is_false_space(*c)).take(20);
    if let Some((at, space)) = spaces.find(|(at, _)| separates(*at)) {
        problem.at = At::new(start + at);
        problem.message = format!("cannot be read as YAML: {}", false_space(space));
    } else if ["{{ ", "{{-", "{{."].iter().any(|action| lines.contains(action)) {
        problem.message +=
            ". If this is a template of a Helm chart, render the chart with `helm template` first";
    }
}
