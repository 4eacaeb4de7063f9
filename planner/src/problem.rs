//! Problems of a design, each with its component, its field and, for text, its line and column.
//!
//! Messages quote names, kinds and `dependsOn` entries, because a person needs them to find the
//! mistake. They never quote values from `configuration`.

mod found;
mod hint;

use std::fmt;

pub use found::Problems;
pub use switchyard_proto::v1::ProblemCode;

use switchyard_service::message::UserMessage;

use crate::text::{At, Place, Text};

/// Component that a problem or a warning is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// The component's id, given or derived.
    pub id: String,
    /// The component's name; may be empty.
    pub name: String,
}

impl Subject {
    /// Creates a subject. Ids and names longer than Kubernetes accepts are shortened.
    pub fn new(id: &str, name: &str) -> Self {
        Self { id: cut(id, MOST_NAME).into(), name: cut(name, MOST_NAME).into() }
    }
}

/// Length of the longest object name in bytes.
const MOST_NAME: usize = 253;

/// Returns the first `most` bytes of a text, or a little less so that no character is cut.
fn cut(text: &str, most: usize) -> &str {
    &text[..text.floor_char_boundary(most)]
}

/// Returns the name, shortened if it is too long to be read.
pub(crate) fn shortened(name: &str) -> String {
    let short = cut(name, MOST_NAME);
    if short.len() == name.len() { name.into() } else { format!("{short}…") }
}

/// Position of the first of two conflicting entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Earlier {
    /// Position in the document.
    pub at: At,
    /// Line and column, for text.
    pub place: Option<Place>,
}

/// A mistake in a design.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The kind of mistake.
    pub code: ProblemCode,
    /// The component that it is about, or `None` if it is about the document.
    pub component: Option<Subject>,
    /// Path in the document, such as `components[3].metadata.dependsOn[0]`; empty for the whole
    /// document.
    pub field: String,
    /// Position in the document. Problems are sorted by it.
    pub at: At,
    /// Line and column, for text.
    pub place: Option<Place>,
    /// Position of the first occurrence, if this is a duplicate.
    pub earlier: Option<Earlier>,
    /// What is wrong, and what to do.
    pub message: UserMessage,
    /// Whether the mistake is a patch or an image that matches no object.
    pub hits_nothing: bool,
}

impl Problem {
    /// Reports whether the problem is one of the request, and so lies in none of its files.
    pub(crate) fn is_of_request(&self) -> bool {
        matches!(self.code, ProblemCode::SelectionInvalid | ProblemCode::DesignNameMissing)
    }

    /// Creates a problem of the whole document, or of a part that belongs to no component.
    pub fn new(
        code: ProblemCode,
        field: impl Into<String>,
        at: At,
        message: impl Into<UserMessage>,
    ) -> Self {
        Self {
            code,
            component: None,
            field: field.into(),
            at,
            place: None,
            earlier: None,
            message: message.into(),
            hits_nothing: false,
        }
    }

    /// Marks the problem as a duplicate of the entry at `at`.
    #[must_use]
    pub fn repeats(mut self, at: At) -> Self {
        self.earlier = Some(Earlier { at, place: None });
        self
    }

    /// Sets the component that the problem is about.
    #[must_use]
    pub fn of(mut self, component: Subject) -> Self {
        self.component = Some(component);
        self
    }
}

/// Writes the message for a person: component, what is wrong, what to do, position.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Subject { id, name }) = &self.component {
            if name.is_empty() {
                write!(f, "unnamed object ({id}): ")?;
            } else {
                write!(f, "object {} ({id}): ", quoted(name))?;
            }
        }
        f.write_str(&self.message)?;
        match (self.place, self.earlier.and_then(|earlier| earlier.place)) {
            (Some(place), Some(first)) => write!(f, " (first at {first}; again at {place})"),
            (Some(place), None) => write!(f, " ({place})"),
            (None, _) => Ok(()),
        }
    }
}

/// Sorts problems by position and, if the document is text, looks up their lines and columns.
pub(crate) fn settle(problems: &mut [Problem], text: Option<Text<'_>>) {
    problems.sort_by_key(|problem| problem.at);
    let Some(text) = text else { return };
    let mut asked: Vec<(At, &mut Option<Place>)> = Vec::with_capacity(problems.len());
    for Problem { at, place, earlier, .. } in problems {
        asked.push((*at, place));
        asked.extend(earlier.as_mut().map(|Earlier { at, place }| (*at, place)));
    }
    asked.sort_by_key(|(at, _)| *at);
    let mut places = text.places();
    for (at, place) in asked {
        *place = Some(places.find(at));
    }
}

/// Returns the name in quotes. Long names are shortened and control characters escaped.
pub fn quoted(name: &str) -> String {
    const LONGEST: usize = 80;
    let mut text = String::with_capacity(name.len().min(LONGEST) + 2);
    text.push('"');
    for (count, c) in name.chars().enumerate() {
        if count == LONGEST {
            text.push('…');
            break;
        }
        match c {
            '"' | '\\' => text.extend(['\\', c]),
            c if c.is_control() => text.extend(c.escape_default()),
            c => text.push(c),
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_names_component_and_place() {
        let problem = Problem {
            place: Some(Place { line: 12, column: 9 }),
            ..Problem::new(
                ProblemCode::UnknownDependency,
                "components[0].metadata.dependsOn[0]",
                At::START,
                "depends on \"DB\"",
            )
        }
        .of(Subject { id: "u2".into(), name: "api".into() });
        assert_eq!(
            problem.to_string(),
            "object \"api\" (u2): depends on \"DB\" (line 12, column 9)"
        );
    }

    #[test]
    fn quoting_shows_blanks_and_shortens() {
        assert_eq!(quoted(" db\t"), "\" db\\t\"");
        assert_eq!(quoted(&"x".repeat(500)).chars().count(), 83);
    }
}
