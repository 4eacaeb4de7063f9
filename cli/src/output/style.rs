//! Styles, and text that is safe on a terminal.

use std::{os::fd::AsFd, sync::LazyLock, time::Duration};

use anstyle::{AnsiColor, Style};
use itertools::Itertools as _;
pub(super) use switchyard_service::text::is_unsafe;

pub(super) use crate::view::names::some_of;

/// Number of clusters that are named in a line.
pub(super) const CLUSTERS: usize = 8;

pub(super) const PLAIN: Style = Style::new();
pub(super) const STRONG: Style = Style::new().bold();
pub(super) const FAINT: Style = Style::new().dimmed();
pub(super) const GOOD: Style = AnsiColor::Green.on_default();
pub(super) const WARY: Style = AnsiColor::Yellow.on_default();
pub(super) const BAD: Style = AnsiColor::Red.on_default();
pub(super) const ALARM: Style = BAD.bold();

/// Without a terminal, lines up to this length stay whole, so that a log can be searched for them.
const LONGEST_LINE: usize = 400;
/// Without a terminal, lines longer than [`LONGEST_LINE`] are wrapped at this width.
const WIDE: usize = 160;

/// The width of the terminal, or else the value of the environment variable `COLUMNS`.
static COLUMNS: LazyLock<Option<usize>> = LazyLock::new(|| columns_of(std::io::stderr()));

/// The same for results. The terminal counts only if they go there, since a program that reads them
/// expects one line for each.
pub(super) static RESULT_COLUMNS: LazyLock<Option<usize>> =
    LazyLock::new(|| columns_of(std::io::stdout()));

fn columns_of(stream: impl AsFd) -> Option<usize> {
    let of_terminal =
        terminal_size::terminal_size_of(stream).map(|(width, _)| usize::from(width.0));
    of_terminal
        .or_else(|| std::env::var("COLUMNS").ok()?.parse().ok())
        .filter(|columns| *columns >= 40)
}

/// Returns a line of the results, which must be safe on a terminal already, wrapped between its
/// words. `indent` is the number of spaces before each further line.
pub(super) fn result_line(line: &str, indent: usize) -> String {
    match *RESULT_COLUMNS {
        Some(columns) => wrap_line(line, "", &" ".repeat(indent), Some(columns)),
        None => line.to_owned(),
    }
}

/// Returns an escaped message between `start` and `end`, which must be safe on a terminal already.
/// The lines fit the terminal, and all but the first are indented, so that no line of the message
/// can pass for a line of the command.
pub(super) fn paragraph(start: &str, message: &str, end: &str) -> String {
    wrapped(start, message, end, *COLUMNS)
}

fn wrapped(start: &str, message: &str, end: &str, columns: Option<usize>) -> String {
    let text = start.trim_start_matches(' ');
    let first = &start[..start.len() - text.len()];
    let further = format!("{first}  ");
    let mut lines = message.trim_end().split('\n').map(|line| escape(&line.replace('\t', "  ")));
    let text = format!("{text}{}{end}", lines.join("\n"));

    let mut lines = text.split('\n').enumerate().map(|(ix, line)| {
        wrap_line(line, if ix == 0 { first } else { &further }, &further, columns)
    });
    lines.join("\n")
}

pub(super) fn wrap_line(
    line: &str,
    first_indent: &str,
    further_indent: &str,
    columns: Option<usize>,
) -> String {
    let width = columns.unwrap_or(if line.len() > LONGEST_LINE { WIDE } else { usize::MAX });
    let options = textwrap::Options::new(width)
        .initial_indent(first_indent)
        .subsequent_indent(further_indent);
    // A flag or a name has to stay in one piece, to be copied.
    textwrap::fill(
        line,
        options.break_words(false).word_splitter(textwrap::WordSplitter::NoHyphenation),
    )
}

/// Returns the text as one line in which every character is visible.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unsafe(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// Escapes the text and gives it a style.
pub(super) fn paint(style: Style, text: &str) -> String {
    format!("{style}{}{style:#}", escape(text))
}

/// Returns a warning of the command itself.
pub(crate) fn caution(text: &str) -> String {
    paragraph(&format!("{}: ", paint(WARY, "warning")), text, "")
}

/// Removes the styles from a text.
pub(super) fn plain(styled: &str) -> String {
    anstream::adapter::strip_str(styled).to_string()
}

/// Turns the name of a protobuf enum value, such as `OUTCOME_ROLLED_BACK`, into words.
pub(super) fn words(name: &str) -> String {
    name.split_once('_').map_or(name, |(_, rest)| rest).to_lowercase().replace('_', " ")
}

/// Reports whether a code may be shown with its message. Codes never change, so some speak of
/// designs although the message is about manifests.
pub(super) fn is_code_shown(code: &str, message: &str) -> bool {
    let message = message.to_uppercase();
    ["DESIGN", "COMPONENT"].iter().all(|noun| !code.contains(noun) || message.contains(noun))
}

/// Returns a number with its noun, such as `1 warning` or `2 warnings`.
pub(super) fn pluralize(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(super) fn elapsed(duration: Option<prost_types::Duration>) -> String {
    let duration: Duration =
        duration.and_then(|duration| duration.try_into().ok()).unwrap_or_default();
    match duration.as_millis() {
        ..1000 => format!("{} ms", duration.as_millis()),
        _ => format!("{:.1} s", duration.as_secs_f64()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn control_characters_become_visible() {
        assert_eq!(escape("a\x1b[2J\r\n\u{9b}\u{202e}é"), r"a\u{1b}[2J\r\n\u{9b}\u{202e}é");
    }

    #[test]
    fn message_is_wrapped_and_its_lines_are_indented() {
        let message = "two conflicts:\n- .data.a\u{1b}\nadd --force-conflicts to take them over";
        let wanted = "failed: two conflicts:\n  - .data.a\\u{1b}\n  add --force-conflicts\n  \
                      to take them over [X]";
        assert_eq!(wrapped("failed: ", message, " [X]", Some(24)), wanted);
        let lines = |words: usize| wrapped("  ", &"word ".repeat(words), "", None).lines().count();
        assert_eq!((lines(70), lines(100)), (1, 4));
    }

    proptest! {
        #[test]
        fn escaped_text_has_no_control_character(
            text in prop::collection::vec(any::<char>(), 0..40)
        ) {
            prop_assert!(!escape(&String::from_iter(text)).contains(char::is_control));
        }
    }
}
