//! The lines of files that problems and warnings point into, without values that may be secret.

use std::{cell::OnceCell, collections::HashMap};

use switchyard_proto::v1::File;

use crate::output::style::is_unsafe;

/// Longest line that is shown, in bytes. A file of JSON may be one line of many megabytes.
const LONGEST_LINE: usize = 10_000;
/// How the lines begin that start an object or name its kind.
const HEADS: [&str; 3] = ["---", "apiVersion:", "kind:"];
/// Number of lines that are searched for the kind of an object.
const FARTHEST_HEAD: usize = 500;

/// Files by their names. Each is split into lines once, however many findings it has.
pub(crate) struct Excerpts<'a>(HashMap<&'a str, Lines<'a>>);

struct Lines<'a> {
    content: &'a [u8],
    /// Empty if the content is not UTF-8.
    lines: OnceCell<Vec<&'a str>>,
}

impl<'a> Excerpts<'a> {
    /// Of several files with one name, the first counts.
    pub(crate) fn of(files: &'a [File]) -> Self {
        let entry = |file: &'a File| {
            (file.name.as_str(), Lines { content: &file.content, lines: OnceCell::new() })
        };
        Self(files.iter().rev().map(entry).collect())
    }

    /// Returns a line for display. `field` is the path of its value, if that is known.
    pub(super) fn line(&self, name: &str, number: usize, field: &str) -> Option<String> {
        let file = self.0.get(name)?;
        let lines = file.lines.get_or_init(|| {
            let text = str::from_utf8(file.content).unwrap_or_default();
            text.trim_start_matches('\u{feff}').lines().collect()
        });

        let up_to_line = lines.get(..number)?;
        let line = up_to_line.last().filter(|line| line.len() <= LONGEST_LINE)?;
        let line = line.replace(|letter| is_unsafe(letter) && letter != '\t', "\u{fffd}");
        if !may_hold_a_secret(up_to_line, field) {
            return Some(line);
        }

        let key = line.split_once(": ").map(|(key, _)| key).filter(|key| is_plain_key(key));
        let shown = key.map_or(measure_indent(&line), |key| key.len() + 2);
        Some(format!("{}***", &line[..shown]))
    }
}

fn is_plain_key(text: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || " \t-_./\"".contains(c))
}

/// Reports whether the last of these lines may hold a secret, judging by its words, by the keys
/// that it is nested in, and by the path in `field`. The file may not parse, so nesting is taken
/// from indentation, and a doubtful line counts as secret.
fn may_hold_a_secret(lines: &[&str], field: &str) -> bool {
    // The key `data` tells of secrets only in a Secret.
    let harmless = if is_in_config_map(lines) { "data" } else { "metadata" };
    let suggests_secret =
        |text: &str| has_word_of_secrets(&text.to_lowercase().replace(harmless, ""));

    let mut outward = lines.iter().rev().filter(|line| !line.trim().is_empty());
    let Some(last) = outward.next() else { return false };

    // A wrong indentation is a common cause of the problem, so the line before counts too.
    let is_near = suggests_secret(last)
        || (field.is_empty() && outward.clone().next().is_some_and(|line| suggests_secret(line)));

    if is_near || suggests_secret(field) {
        return true;
    }

    let mut depth = if field.is_empty() { usize::MAX } else { measure_indent(last) };
    for line in outward {
        if depth == 0 {
            break;
        }
        if measure_indent(line) < depth && suggests_secret(line) {
            return true;
        }
        depth = depth.min(measure_indent(line));
    }
    false
}

/// Reports whether the last of these lines comes after the `kind` of a ConfigMap, with no beginning
/// of another object in between.
fn is_in_config_map(lines: &[&str]) -> bool {
    let is_head = |line: &&&str| HEADS.iter().any(|head| line.starts_with(head));
    let nearest_head = lines.iter().rev().take(FARTHEST_HEAD).find(is_head);
    nearest_head.is_some_and(|line| line.trim_end() == "kind: ConfigMap")
}

fn has_word_of_secrets(text: &str) -> bool {
    // In a template, `.Values.NAME` only names a value.
    let text = text.replace(".values.", "");
    ["data", "secret", "passw", "token", "credential", "private", "key", "value", "://"]
        .iter()
        .any(|word| text.contains(word))
}

fn measure_indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}
