//! Finds causes of YAML syntax errors that the parser's message does not reveal.

use crate::{
    problem::{Problem, ProblemCode},
    text::At,
};

/// Reports whether a character looks like a space, or like nothing, but is ordinary text to YAML.
/// Web pages and word processors put such characters into copied text.
pub(crate) fn is_false_space(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{205f}' | '\u{3000}')
}

/// Returns the error message for a character that [`is_false_space`] recognises.
pub(crate) fn false_space(c: char) -> String {
    let what =
        if matches!(c, '\u{a0}' | '\u{202f}') { "a no-break space" } else { "a special space" };
    format!(
        "{what} (U+{:04X}) is not a space to YAML; replace it with an ordinary one",
        u32::from(c)
    )
}

/// Improves a syntax error that has one of two common causes. If a special space stands in the
/// indentation or after a key's colon, the error is moved there and names the character. If the
/// text looks like a Helm template, the error advises to render the chart. Only the line of the
/// error and the last line with content before it are searched.
pub(super) fn explain(source: &str, problem: &mut Problem) {
    let Some((before, after)) = source.split_at_checked(problem.at.offset()) else { return };
    if problem.code != ProblemCode::Syntax {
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
    // Only the first 20 special spaces are checked: each check scans its line, so checking all of
    // them could take quadratic time.
    let mut spaces = lines.char_indices().filter(|(_, c)| is_false_space(*c)).take(20);
    if let Some((at, space)) = spaces.find(|(at, _)| separates(*at)) {
        problem.at = At::new(start + at);
        problem.message = format!("cannot be read as YAML: {}", false_space(space)).into();
    } else if has_action_of_template(lines) {
        problem.message.text += ". If this is a template of a Helm chart, name the chart with \
                                 --chart, or use the output of `helm template`";
    }
}

/// Braces after a dollar sign are a variable of a project file or of a workflow.
fn has_action_of_template(lines: &str) -> bool {
    let mut actions =
        ["{{ ", "{{-", "{{."].into_iter().flat_map(|start| lines.match_indices(start));
    actions.any(|(at, _)| !lines[..at].ends_with('$'))
}
