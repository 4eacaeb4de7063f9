//! Reads a document as a [`Design`]. Each format generation has its own reader. All problems are
//! collected, with positions.
//!
//! References `$(#ref.…)` are looked up first, by their position in the whole document. Everything
//! that a design carries under `model.registrant.metadata`, which includes whole kubeconfigs, is
//! dropped here and goes no further.

mod current;
mod fields;
pub(crate) mod foreign;
pub(crate) mod identity;
mod keys;
pub(crate) mod kinds;
mod legacy;
pub(crate) mod manifests;
mod reference;
pub(crate) mod same;
mod typos;

use std::{borrow::Cow, fmt, iter::Enumerate, vec};

pub(crate) use self::fields::{Field, Keys, Location, wrong_type};
use switchyard_service::message::UserMessage;

use self::typos::ComponentFormat;
pub(crate) use self::typos::{Typo, TypoImpact, resembles};

use crate::{
    budget::Budget,
    document::{At, Entry, Limits, Map, Node, Path, Text, Value},
    problem::{Problem, ProblemCode, Problems, Subject},
};

/// A design.
pub(crate) struct Design<'t> {
    /// The id as given; empty if there is none.
    pub id: Cow<'t, str>,
    /// The name; may be empty.
    pub name: Cow<'t, str>,
    /// The version; may be empty.
    pub version: Cow<'t, str>,
    /// The components in document order.
    pub components: Components<'t>,
    /// The components that are ignored, if the document lists some in both formats.
    pub ignored: Option<Ignored>,
}

/// Components in a format that does not match the document's generation.
pub(crate) struct Ignored {
    /// The ignored key.
    pub field: &'static str,
    /// Number of components under it.
    pub count: usize,
}

/// The components of a design in document order. Each is read only when it is requested, so that
/// its unused parts are freed before the next one is read.
pub(crate) struct Components<'t> {
    listed: Unread<'t>,
    context: fields::Context<'t>,
    /// The typos in the component that was read last; before the first, those at the top of the
    /// design.
    typos: Vec<Typo>,
}

enum Unread<'t> {
    Current(Enumerate<vec::IntoIter<Node<'t>>>),
    Legacy(vec::IntoIter<Entry<'t>>),
    Manifests(vec::IntoIter<Component<'t>>),
}

/// A component of a design.
#[derive(Clone)]
pub(crate) struct Component<'t> {
    /// Its place in the document, and the generation.
    pub position: Position<'t>,
    /// The position where it starts.
    pub at: At,
    /// The id, given or derived from the position.
    pub id: Field<'t>,
    /// `displayName`; may be empty.
    pub name: Field<'t>,
    /// The kind; may be empty.
    pub kind: Field<'t>,
    /// The Kubernetes apiVersion; may be empty.
    pub api_version: Field<'t>,
    /// The model's name; may be empty.
    pub model: Field<'t>,
    /// The version of the software that the model describes; may be empty.
    pub model_version: Cow<'t, str>,
    /// Whether the design marks it as a drawing.
    pub annotation: bool,
    /// Its declared dependencies in order, duplicates included.
    pub depends_on: Vec<Dependency<'t>>,
    /// The user's settings.
    pub configuration: Map<'t>,
    /// The rest of the entry, for adapters. Legacy: the traits that are no drawing.
    pub rest: Map<'t>,
    /// Configuration keys whose spaces were removed.
    pub renamed: Renamed,
}

/// Keys whose spaces were removed: the first few, and the total number.
#[derive(Clone, Default)]
pub(crate) struct Renamed {
    /// The new paths of the first few, and the keys as they were written.
    pub first: Vec<(Path, String)>,
    /// The total number.
    pub count: usize,
}

impl Renamed {
    const FEW: usize = 3;

    fn add(&mut self, key: impl FnOnce() -> (Path, String)) {
        self.count += 1;
        if self.first.len() < Self::FEW {
            self.first.push(key());
        }
    }
}

/// One entry of a `dependsOn`.
#[derive(Clone)]
pub(crate) struct Dependency<'t> {
    /// The name of the component that it refers to.
    pub name: Cow<'t, str>,
    /// Its index in the list.
    pub index: usize,
    /// Its position in the document.
    pub at: At,
}

/// Place of a component in its document. It includes the generation, because each has its fields
/// under different keys.
#[derive(Clone, PartialEq)]
pub(crate) enum Position<'t> {
    /// Index in `components`.
    Current(usize),
    /// Key in `services`.
    Legacy(Cow<'t, str>),
    /// A Kubernetes manifest, whose paths start at the object.
    Manifest,
}

/// The keys of those fields of a component that hold no text, in one generation of the format.
pub(crate) struct Layout {
    /// Its dependencies.
    pub depends_on: Keys,
    /// The user's settings.
    pub configuration: Keys,
    /// The object's namespace.
    pub namespace: Keys,
    /// The object's labels.
    pub labels: Keys,
    /// The object's annotations.
    pub annotations: Keys,
}

impl<'t> Design<'t> {
    /// Creates a design without a version and without ignored components. The nil UUID counts as no
    /// id.
    fn new(
        id: Cow<'t, str>,
        name: Cow<'t, str>,
        listed: Unread<'t>,
        references: reference::References,
        source: Option<Text<'t>>,
    ) -> Self {
        let id = if is_no_id(&id) { Cow::Borrowed("") } else { id };
        let design = if id.is_empty() { name.clone() } else { id.clone() };
        let context = fields::Context { design, references, source };
        let components = Components { listed, context, typos: Vec::new() };
        Self { id, name, version: Cow::Borrowed(""), components, ignored: None }
    }
}

impl<'t> Components<'t> {
    /// Returns the manifests that have not been taken yet.
    pub(crate) fn manifests(&self) -> &[Component<'t>] {
        if let Unread::Manifests(objects) = &self.listed { objects.as_slice() } else { &[] }
    }

    /// Takes the typos in the component that was read last, with paths relative to it; before the
    /// first, those of the design.
    pub(crate) fn typos(&mut self) -> Vec<Typo> {
        std::mem::take(&mut self.typos)
    }

    /// Returns the next component and reports its problems. Entries that are not components are
    /// reported and skipped.
    pub(crate) fn next(&mut self, problems: &mut Problems) -> Option<Component<'t>> {
        let Self { listed, context, typos } = self;
        let mut check = |map: Option<&Map<'t>>, format| {
            *typos =
                map.map(|map| typos::of_component(map, format, context.source)).unwrap_or_default();
        };
        match listed {
            Unread::Current(nodes) => nodes.find_map(|(index, node)| {
                check(node.as_map(), ComponentFormat::Current);
                current::component(node, index, context, problems)
            }),
            Unread::Legacy(services) => services.find_map(|service| {
                check(service.node.as_map(), ComponentFormat::Legacy);
                legacy::component(service, context, problems)
            }),
            Unread::Manifests(objects) => objects.next().inspect(|component| {
                check(Some(&component.configuration), ComponentFormat::Manifest)
            }),
        }
    }

    /// Returns the number of entries left.
    pub(crate) fn left(&self) -> usize {
        match &self.listed {
            Unread::Current(nodes) => nodes.len(),
            Unread::Legacy(services) => services.len(),
            Unread::Manifests(objects) => objects.len(),
        }
    }
}

impl Position<'_> {
    /// Returns the path of the component.
    pub(crate) fn path(&self) -> Path {
        match self {
            Self::Manifest => Path::root(),
            Self::Current(index) => Path::root().key("components").index(*index),
            Self::Legacy(key) => Path::root().key("services").key(key),
        }
    }

    /// Returns the path of one of its fields.
    fn field(&self, keys: Keys) -> Path {
        self.path().keys(keys)
    }

    /// Returns the component's key in a legacy file. Dependencies there refer to keys first, then
    /// to names.
    pub(crate) fn key(&self) -> Option<&str> {
        match self {
            Self::Current(_) | Self::Manifest => None,
            Self::Legacy(key) => Some(key),
        }
    }
}

impl Component<'_> {
    /// Reports whether it was written as a Kubernetes manifest.
    pub(crate) fn is_manifest(&self) -> bool {
        self.position == Position::Manifest
    }

    /// Returns the API group, which is empty for the core group.
    pub(crate) fn group(&self) -> &str {
        identity::group(&self.api_version)
    }

    /// Returns the component as problems refer to it.
    pub(crate) fn subject(&self) -> Subject {
        Subject::new(&self.id, &self.name)
    }

    /// Returns the position of a field, or that of the component if the field is missing.
    pub(crate) fn at(&self, field: impl Into<Location>) -> At {
        field.into().at.unwrap_or(self.at)
    }

    /// Returns the path of a field.
    pub(crate) fn path(&self, field: impl Into<Location>) -> Path {
        self.position.field(field.into().keys)
    }

    /// Returns the position of a value. A value that was added while reading has none, and takes
    /// that of the component.
    pub(crate) fn at_value(&self, at: At) -> At {
        if at == At::START { self.at } else { at }
    }

    /// Returns the path in the document for a path that is relative to the configuration.
    pub(crate) fn path_in_configuration(&self, below: &Path) -> Path {
        self.path(self.layout().configuration).join(&below.to_string())
    }

    /// Returns where the component has its fields.
    pub(crate) fn layout(&self) -> &'static Layout {
        match self.position {
            Position::Manifest => &manifests::LAYOUT,
            Position::Current(_) => &current::LAYOUT,
            Position::Legacy(_) => &legacy::LAYOUT,
        }
    }

    /// Creates a problem with one of its fields.
    pub(crate) fn problem(
        &self,
        code: ProblemCode,
        field: impl Into<Location>,
        message: impl Into<UserMessage>,
    ) -> Problem {
        let field = field.into();
        self.problem_at(code, self.path(field), self.at(field), message)
    }

    /// Creates a problem with the value at a path of the document.
    pub(crate) fn problem_at(
        &self,
        code: ProblemCode,
        path: impl Into<String>,
        at: At,
        message: impl Into<UserMessage>,
    ) -> Problem {
        Problem::new(code, path, at, message).of(self.subject())
    }
}

/// Prints only the id and the name, because configurations contain secrets.
impl fmt::Debug for Component<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Component")
            .field("id", &self.id.text())
            .field("name", &self.name.text())
            .finish_non_exhaustive()
    }
}

/// Reads a design of any generation, except for its components. Returns `None` if the document is
/// not a design; `problems` then has the reason.
///
/// The structure determines the generation: a list of `components` is current, a map of `services`
/// is legacy. `schemaVersion` matters only if both or neither are present. (Meshery uses
/// `schemaVersion` alone, and reads a current design without one as an empty legacy design.)
///
/// `text` is the text that the tree was read from, if any. It is faster to search for references
/// than the tree.
pub(crate) fn read<'t>(
    root: Node<'t>,
    text: Option<Text<'t>>,
    limits: &Limits,
    budget: &Budget,
    problems: &mut Problems,
) -> Option<Design<'t>> {
    let Value::Map(map) = &root.value else {
        problems.push(not_a_design(&root));
        return None;
    };
    let stated =
        map.str_at(&["schemaVersion"]).is_some_and(|v| v.starts_with("designs.meshery.io/"));
    let components = map.get("components");
    let services = map.get("services").filter(|services| !services.is_null());
    let listed = components.is_some_and(|components| components.as_list().is_some());
    let typos = typos::of_design(map, text);
    let current = match (components, services) {
        (None, Some(_)) if foreign::is_compose(&root) => {
            problems.push(Problem::new(ProblemCode::NotADesign, "", root.at, foreign::COMPOSE));
            return None;
        }
        (Some(_), None) => true,
        (Some(_), Some(_)) => stated || listed,
        (None, Some(_)) => false,
        (None, None) if stated => true,
        (None, None) => {
            problems.push(
                match typos.into_iter().find(|typo| typo.impact == TypoImpact::Empties) {
                    Some(Typo { field, at, message, .. }) => {
                        Problem::new(ProblemCode::UnknownKey, field, at, message)
                    }
                    None => not_a_design(&root),
                },
            );
            return None;
        }
    };
    let references = if text.is_some_and(reference::is_without) {
        reference::References::default()
    } else {
        reference::References::collect(&root, !current, limits, budget)
    };
    let Value::Map(map) = root.value else { return None };
    let mut design = if current {
        current::read(map, text, references, problems)
    } else {
        legacy::read(map, root.at, text, references, problems)
    };
    design.components.typos = typos;
    Some(design)
}

/// Reports whether a component is the frame that Kanvas puts around grouped shapes. It is a
/// drawing, but not marked as one.
fn is_group(api_version: &str, kind: &str) -> bool {
    kind == "Group" && api_version.starts_with("core.meshery.io/")
}

fn not_a_design(root: &Node<'_>) -> Problem {
    if let Some(designs) = foreign::search_results(root).filter(|designs| designs.len() != 1) {
        let message = format!(
            "the document is a search result of Meshery with {} designs; narrow the search to \
             one, or fetch it by its id",
            designs.len()
        );
        return Problem::new(ProblemCode::NotADesign, "", root.at, message);
    }
    if !foreign::is_design(root)
        && let Some(message) = foreign::among_manifests(root, "")
    {
        return Problem::new(ProblemCode::NotADesign, "", root.at, message);
    }

    let found = if foreign::is_manifest(root) {
        "the document is a Kubernetes manifest"
    } else {
        "the document has neither `components` nor `services`"
    };
    let message = format!(
        "{found}; a design is a map with a list of `components` (or, before 2024, a map of \
         `services`)"
    );
    Problem::new(ProblemCode::NotADesign, "", root.at, message)
}

/// Length of the longest component id in bytes. Every step that depends on the component repeats
/// its id. This is also the length of the longest object name.
const MOST_ID: usize = 253;

/// Reports whether an id is missing. Meshery writes the nil UUID for "none".
pub(crate) fn is_no_id(id: &str) -> bool {
    id.is_empty() || id == "00000000-0000-0000-0000-000000000000"
}
