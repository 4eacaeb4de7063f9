//! Reads the settings in the files that users write for Switchyard itself: fleets, projects and
//! registries. The caller reports a mistake at the value's position.

use std::{fmt::Display, ops::RangeInclusive, time::Duration};

use super::tree::{Node, Value};
use crate::problem::quoted;

/// The problem at the second document of a file.
pub const ONE_DOCUMENT: &str = "there must be one document; remove the `---` before this one";
/// The problem if [`is_unquoted_selector`].
pub const NEEDS_QUOTES: &str = "YAML takes a `!` or `*` at the start of a selector for its own; \
                                put the selector in quotes, as in `select: \"!canary\"`";

/// Number of bytes before a value in which its key is looked for. A file of JSON may be one line.
const NEAR: usize = 4_096;

/// A mistake in a setting.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SettingMistake {
    #[error("{subject} is {found}; it must be {wanted}")]
    Type { subject: String, found: &'static str, wanted: String },
    #[error("`{name}` has no value; give it one, or remove it")]
    NoValue { name: String },
    #[error(
        "`{name}` must be a duration with its unit, such as 90s or 5m, of at most {}",
        in_words(*longest)
    )]
    Duration { name: String, longest: Duration },
    #[error("`{name}` is {given}; write {listed}")]
    Choice { name: String, given: String, listed: String },
}

/// A value, with the key or the path by which messages call it.
pub struct Setting<'n, Name> {
    name: Name,
    node: &'n Node<'n>,
}

impl<'n, Name: Display> Setting<'n, Name> {
    /// Returns the setting with this name and this value.
    pub fn new(name: Name, node: &'n Node<'n>) -> Self {
        Self { name, node }
    }

    /// Returns the mistake of a value that has another type than the `wanted` one.
    pub fn wrong(&self, wanted: &str) -> SettingMistake {
        wrong_type(&format!("`{}`", self.name), self.node, wanted)
    }

    /// Returns the mistake of a key without a value, as in a file that was cut short.
    pub fn without_value(&self) -> SettingMistake {
        SettingMistake::NoValue { name: self.name.to_string() }
    }

    /// Reads a string.
    pub fn text(&self) -> Result<&'n str, SettingMistake> {
        match &self.node.value {
            Value::String(text) => Ok(text),
            Value::Bool(_) | Value::Number(_) => Err(self.wrong("a string; put it in quotes")),
            Value::Null | Value::List(_) | Value::Map(_) => Err(self.wrong("a string")),
        }
    }

    /// Reads a boolean.
    pub fn flag(&self) -> Result<bool, SettingMistake> {
        match self.node.value {
            Value::Bool(flag) => Ok(flag),
            _ => Err(self.wrong("true or false")),
        }
    }

    /// Reads a duration such as `90s`.
    pub fn duration(&self, allowed: RangeInclusive<Duration>) -> Result<Duration, SettingMistake> {
        let parsed = humantime::parse_duration(scalar(self.node)).ok();
        parsed.filter(|duration| allowed.contains(duration)).ok_or_else(|| {
            SettingMistake::Duration { name: self.name.to_string(), longest: *allowed.end() }
        })
    }

    /// Reads one of some words, and returns what it stands for.
    pub fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, SettingMistake> {
        let text = self.text()?;
        let chosen = choices.iter().find(|(word, _)| *word == text);

        chosen.map(|(_, choice)| *choice).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            let listed = match words.split_last() {
                Some((last, others @ [_, ..])) => format!("{} or {last}", others.join(", ")),
                _ => words.concat(),
            };
            SettingMistake::Choice { name: self.name.to_string(), given: quoted(text), listed }
        })
    }
}

/// Returns the mistake of a value that has another type than the `wanted` one. `subject` begins the
/// sentence.
pub fn wrong_type(subject: &str, node: &Node<'_>, wanted: &str) -> SettingMistake {
    SettingMistake::Type {
        subject: subject.to_owned(),
        found: node.value.type_name(),
        wanted: wanted.to_owned(),
    }
}

/// Returns a string or a number as text, and nothing for other values.
pub fn scalar<'n>(node: &'n Node<'_>) -> &'n str {
    node.as_scalar().unwrap_or_default()
}

/// Returns how many bytes before its value a key begins. `before` is the text up to the value. Only
/// values have a position, and one that is a block begins on a later line than its key.
pub fn distance_of_key(before: &str, key: &str) -> usize {
    let near = near_end(before);
    near.rfind(key).map_or(0, |offset| near.len() - offset)
}

/// Reports whether the value at an offset is a selector whose start YAML has taken for a tag or an
/// alias: `! canary` would be read as `canary`, its opposite.
pub fn is_unquoted_selector(text: &str, offset: usize) -> bool {
    let Some(before) = text.get(..offset) else { return false };
    let line = near_end(before).rsplit('\n').next().unwrap_or_default();
    let Some((key, value)) = line.rsplit_once(": ") else { return false };

    let whole_value = text[offset - value.len()..].trim_start();
    let is_alias =
        whole_value.strip_prefix('*').is_some_and(|rest| rest.starts_with(char::is_alphanumeric));
    ["select", "labelSelector"].iter().any(|name| key.ends_with(name))
        && whole_value.starts_with(['!', '*'])
        && !whole_value.starts_with("!!")
        && !is_alias
}

/// humantime would write 30 days without a space.
fn in_words(duration: Duration) -> String {
    humantime::format_duration(duration).to_string().replace("day", " day")
}

fn near_end(text: &str) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(NEAR))..]
}
