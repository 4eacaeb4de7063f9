//! Problems of a design, each with its component, its field and, for text, its line and column.
//!
//! Messages quote names, kinds and `dependsOn` entries, because a person needs them to find the
//! mistake. They never quote values from `configuration`.

mod found;

use std::fmt;

pub use found::Problems;

use switchyard_service::wording::{by_client, by_input, phrases::COMPONENT};

use crate::text::{At, Place, Text};

/// Kind of a problem, for programs and tables. The message is for people.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The text is neither JSON nor YAML.
    Syntax,
    /// A map contains the same key twice.
    DuplicateKey,
    /// The document is larger, deeper or denser than the planner accepts.
    LimitExceeded,
    /// The document can be read but is not a design.
    NotADesign,
    /// A field has a value of the wrong type.
    WrongType,
    /// `$(#ref.…)` does not point to a string, or `$(#use …)` is used.
    UnresolvedReference,
    /// A component has no name.
    NameMissing,
    /// A component has no kind.
    KindMissing,
    /// A component on the direct path has no apiVersion.
    ApiVersionMissing,
    /// An apiVersion is not `version` or `group/version`.
    ApiVersionInvalid,
    /// A component is a `List` of objects.
    ListKind,
    /// Two components share an id.
    DuplicateId,
    /// Two components describe the same Kubernetes object.
    DuplicateObject,
    /// `dependsOn` is not a list of names.
    InvalidDependency,
    /// `dependsOn` names a component that the design does not contain.
    UnknownDependency,
    /// `dependsOn` contains a name that several components share.
    AmbiguousDependency,
    /// Declared dependencies form a cycle.
    DependencyCycle,
    /// The component's model has no registrant.
    NoRegistrant,
    /// The request selects a component that does not exist, or one of several with the same name.
    SelectionInvalid,
}

impl Kind {
    /// All kinds, in the order of the enum.
    pub const ALL: [Self; 19] = [
        Self::Syntax,
        Self::DuplicateKey,
        Self::LimitExceeded,
        Self::NotADesign,
        Self::WrongType,
        Self::UnresolvedReference,
        Self::NameMissing,
        Self::KindMissing,
        Self::ApiVersionMissing,
        Self::ApiVersionInvalid,
        Self::ListKind,
        Self::DuplicateId,
        Self::DuplicateObject,
        Self::InvalidDependency,
        Self::UnknownDependency,
        Self::AmbiguousDependency,
        Self::DependencyCycle,
        Self::NoRegistrant,
        Self::SelectionInvalid,
    ];

    /// Returns the name of the kind as it appears in responses, in UPPER_SNAKE_CASE.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Syntax => "SYNTAX",
            Self::DuplicateKey => "DUPLICATE_KEY",
            Self::LimitExceeded => "LIMIT_EXCEEDED",
            Self::NotADesign => "NOT_A_DESIGN",
            Self::WrongType => "WRONG_TYPE",
            Self::UnresolvedReference => "UNRESOLVED_REFERENCE",
            Self::NameMissing => "NAME_MISSING",
            Self::KindMissing => "KIND_MISSING",
            Self::ApiVersionMissing => "API_VERSION_MISSING",
            Self::ApiVersionInvalid => "API_VERSION_INVALID",
            Self::ListKind => "LIST_KIND",
            Self::DuplicateId => "DUPLICATE_ID",
            Self::DuplicateObject => "DUPLICATE_OBJECT",
            Self::InvalidDependency => "INVALID_DEPENDENCY",
            Self::UnknownDependency => "UNKNOWN_DEPENDENCY",
            Self::AmbiguousDependency => "AMBIGUOUS_DEPENDENCY",
            Self::DependencyCycle => "DEPENDENCY_CYCLE",
            Self::NoRegistrant => "NO_REGISTRANT",
            Self::SelectionInvalid => "SELECTION_INVALID",
        }
    }
}

impl Kind {
    /// Returns a hint on how to fix problems of this kind.
    pub fn hint(self) -> &'static str {
        match self {
            Self::Syntax => {
                "Fix the syntax here. In YAML, put text that contains special characters in quotes."
            }
            Self::DuplicateKey => "Remove one of the two entries.",
            Self::LimitExceeded => {
                "Shorten or split the design. YAML aliases and references count with everything \
                 they add."
            }
            Self::NotADesign => {
                "Send Kubernetes manifests, or one Meshery design: a document with `components`, \
                 or with `services` in the format until 2024."
            }
            Self::WrongType => "Correct the value.",
            Self::UnresolvedReference => {
                "Use the path of a string in this document, such as \
                 `$(#ref.components.0.displayName)`."
            }
            Self::NameMissing => {
                "Set the component's `displayName`, or `metadata.name` in a manifest."
            }
            Self::KindMissing => "Set the component's kind, such as `Deployment`.",
            Self::ApiVersionMissing => "Set the component's apiVersion, such as `v1` or `apps/v1`.",
            Self::ApiVersionInvalid => {
                "Write it as `version` or `group/version`, such as `v1` or `apps/v1`."
            }
            Self::ListKind => "Make each object in the list a component of its own.",
            Self::DuplicateId => "Give one of the two components a different id.",
            Self::DuplicateObject => {
                "Give one of the two a different name or namespace, or remove it."
            }
            Self::InvalidDependency => {
                "Write `dependsOn` as a list of component names, such as `[db, cache]`. In a \
                 manifest, name objects like `apps/namespaces/shop/Deployment/db`."
            }
            Self::UnknownDependency => {
                "Name a component of this design, spelled exactly the same, or remove the entry. \
                 `dependsOn` uses the `displayName`."
            }
            Self::AmbiguousDependency => {
                "Give the components that share this name different names."
            }
            Self::DependencyCycle => "Remove one of the dependencies that form the cycle.",
            Self::NoRegistrant => by_client(
                "Correct the model's name, add the model to the registry, or start the planner \
                 with `--default-registrant kubernetes` to apply unlisted models directly.",
                "Correct the model's name, add the model to the registry, or add \
                 --default-registrant kubernetes to apply unlisted models directly.",
            ),
            Self::SelectionInvalid => {
                "Select each component by its id, or by a name that no other component has."
            }
        }
    }

    /// Returns the hint for a user who has written manifests.
    fn hint_for_manifests(self) -> &'static str {
        match self {
            Self::LimitExceeded => {
                "Shorten or split the input. YAML aliases count with everything they add."
            }
            Self::NotADesign => "Give Kubernetes objects, and nothing else.",
            Self::NameMissing => "Set `metadata.name`.",
            Self::KindMissing => "Set `kind`, such as `Deployment`.",
            Self::ApiVersionMissing => "Set `apiVersion`, such as `v1` or `apps/v1`.",
            Self::ListKind => "Put the objects under `items`, or each into a document of its own.",
            Self::SelectionInvalid => {
                "Select each object as KIND/NAME, or by a name that no other object has."
            }
            _ => self.hint(),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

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
pub(crate) fn cut(text: &str, most: usize) -> &str {
    let mut end = most.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Returns the name, shortened if it is too long to be read.
pub fn shortened(name: &str) -> String {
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
    pub kind: Kind,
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
    pub message: String,
}

/// A code of responses that is more precise than a [`Kind`] or a warning's code.
///
/// Released programs match those enums exhaustively and build problems and warnings by literals, so
/// none of them can get a variant or a field. A subcode therefore travels as the fixed opening of
/// the message, which only this type writes and reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subcode {
    /// A key is misspelled or misplaced.
    UnknownKey,
    /// One of Switchyard's annotations has a wrong value.
    InvalidAnnotation,
    /// The request has manifests and no name.
    NameMissing,
    /// The registry has no single entry for exactly what a component names.
    ModelChosen,
    /// An object has the mask of a secret value.
    ValueMasked,
    /// An object has a value that SOPS has encrypted.
    ValueEncrypted,
}

impl Subcode {
    fn opening(self) -> &'static str {
        match self {
            Self::UnknownKey => "unknown key ",
            Self::ModelChosen => "the registry lists ",
            Self::InvalidAnnotation => "invalid annotation ",
            Self::ValueMasked => "the mask ",
            Self::ValueEncrypted => "a value that SOPS has encrypted ",
            Self::NameMissing => {
                "Kubernetes manifests need a name, by which their objects are found again; "
            }
        }
    }

    pub(crate) fn message(self, rest: impl fmt::Display) -> String {
        format!("{}{rest}", self.opening())
    }

    pub(crate) fn of(message: &str) -> Option<Self> {
        [
            Self::UnknownKey,
            Self::InvalidAnnotation,
            Self::NameMissing,
            Self::ModelChosen,
            Self::ValueMasked,
            Self::ValueEncrypted,
        ]
        .into_iter()
        .find(|subcode| message.starts_with(subcode.opening()))
    }
}

impl Problem {
    fn subcode(&self) -> Option<Subcode> {
        Subcode::of(&self.message)
    }

    /// Reports whether the problem is one of the request, and so lies in none of its files.
    pub(crate) fn is_of_request(&self) -> bool {
        self.kind == Kind::SelectionInvalid || self.subcode() == Some(Subcode::NameMissing)
    }

    /// Reports whether the problem is a patch or an image that has matched no object.
    pub(crate) fn hits_nothing(&self) -> bool {
        self.kind == Kind::UnresolvedReference && self.at >= At::FLEET
    }

    /// Returns the kind by which the problem gets its code and is counted.
    pub(crate) fn reported_kind(&self) -> Kind {
        if self.hits_nothing() { Kind::NotADesign } else { self.kind }
    }

    /// Returns the code and the hint as they appear in responses.
    pub(crate) fn code_and_hint(&self) -> (&'static str, &'static str) {
        match (self.reported_kind(), self.subcode()) {
            (Kind::NotADesign, Some(Subcode::UnknownKey)) => {
                ("UNKNOWN_KEY", "Correct, move or remove the key.")
            }
            (Kind::NotADesign, None) if self.at >= At::PATCHES => {
                ("PATCH_INVALID", "Correct the patch or the image.")
            }
            (Kind::NotADesign, None) if self.at >= At::FLEET => {
                ("FLEET_INVALID", "Correct the fleet file.")
            }
            (Kind::NotADesign, Some(Subcode::NameMissing)) => (
                "DESIGN_NAME_MISSING",
                "Choose a name, and use the same one for every later deploy and undeploy.",
            ),
            (Kind::WrongType, Some(Subcode::InvalidAnnotation)) => {
                ("ANNOTATION_INVALID", "Correct or remove the annotation.")
            }
            (Kind::WrongType, Some(Subcode::ValueMasked)) => (
                "VALUE_MASKED",
                by_client(
                    "Put in the real value. GetRevision returns it with `show_secrets`.",
                    "Put in the real value. `get` and `render` print it with --show-secrets.",
                ),
            ),
            (Kind::WrongType, Some(Subcode::ValueEncrypted)) => (
                "VALUE_ENCRYPTED",
                by_client(
                    "Decrypt the file with `sops --decrypt`, and send the plain text.",
                    "Give the encrypted file itself to -f or --values, with its `sops` section, \
                     so that it is decrypted.",
                ),
            ),
            // The usual hint is about `dependsOn`, and the message has the one for manifests.
            (kind @ (Kind::UnknownDependency | Kind::InvalidDependency), _)
                if self.field.contains("kubernetes.io/depends-on") =>
            {
                (
                    kind.as_str(),
                    "Each entry of the annotation names one object among the manifests.",
                )
            }
            (kind, _) => (kind.as_str(), by_input(kind.hint(), kind.hint_for_manifests())),
        }
    }

    /// Creates a problem of the whole document, or of a part that belongs to no component.
    pub fn new(kind: Kind, field: impl Into<String>, at: At, message: impl Into<String>) -> Self {
        Self {
            kind,
            component: None,
            field: field.into(),
            at,
            place: None,
            earlier: None,
            message: message.into(),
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
                write!(f, "unnamed {COMPONENT} ({id}): ")?;
            } else {
                write!(f, "{COMPONENT} {} ({id}): ", quoted(name))?;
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
pub fn settle(problems: &mut [Problem], text: Option<&Text<'_>>) {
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
                Kind::UnknownDependency,
                "components[0].metadata.dependsOn[0]",
                At::START,
                "depends on \"DB\"",
            )
        }
        .of(Subject { id: "u2".into(), name: "api".into() });
        assert_eq!(
            problem.to_string(),
            "component \"api\" (u2): depends on \"DB\" (line 12, column 9)"
        );
    }

    #[test]
    fn quoting_shows_blanks_and_shortens() {
        assert_eq!(quoted(" db\t"), "\" db\\t\"");
        assert_eq!(quoted(&"x".repeat(500)).chars().count(), 83);
    }
}
