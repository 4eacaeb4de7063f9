//! Reads the fields of a component from untyped maps, and reports values of the wrong type.

use std::{borrow::Cow, fmt, ops::Deref};

use switchyard_proto::derived;

use super::{
    Dependency, MOST_ID, Position, Renamed, is_no_id,
    keys::{self, KeyFinding},
    reference::References,
};
use crate::{
    document::{At, LazyPath, Map, Node, Path, Text, Value, written},
    problem::{Problem, ProblemCode, Problems, Subject, quoted},
};

/// The keys that lead from a component to one of its fields.
pub(crate) type Keys = &'static [&'static str];

/// Where a field is: its keys, and its position in the document.
#[derive(Clone, Copy)]
pub(crate) struct Location {
    /// Its keys in the component.
    pub keys: Keys,
    /// The position of its value; `None` if there is none.
    pub at: Option<At>,
}

impl From<Keys> for Location {
    fn from(keys: Keys) -> Self {
        Self { keys, at: None }
    }
}

/// A field that holds a text. It knows where it is, for problems that are found later.
///
/// Dereferences to its text, which is empty if there is none.
#[derive(Clone)]
pub(crate) struct Field<'t> {
    /// Where it is.
    pub location: Location,
    text: FieldText<'t>,
}

/// The text of a field, as it was read.
#[derive(Clone)]
enum FieldText<'t> {
    /// Never empty.
    Given(Cow<'t, str>),
    Missing,
    /// The value cannot be used, and that was reported.
    Reported,
}

impl<'t> Field<'t> {
    /// Creates a field.
    pub(super) fn new(location: Location, text: Cow<'t, str>) -> Self {
        Self { location, text: text.into() }
    }

    /// Creates a field whose value cannot be used, which is reported elsewhere.
    pub(super) fn reported(location: Location) -> Self {
        Self { location, text: FieldText::Reported }
    }

    /// Reports whether it has no text, and no problem that explains why.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self.text, FieldText::Missing)
    }

    /// Returns its text.
    pub(crate) fn text(&self) -> Cow<'t, str> {
        match &self.text {
            FieldText::Given(text) => text.clone(),
            FieldText::Missing | FieldText::Reported => Cow::Borrowed(""),
        }
    }

    /// Returns its text.
    pub(crate) fn into_text(self) -> Cow<'t, str> {
        match self.text {
            FieldText::Given(text) => text,
            FieldText::Missing | FieldText::Reported => Cow::Borrowed(""),
        }
    }

    /// Replaces its text.
    pub(crate) fn set(&mut self, text: Cow<'t, str>) {
        self.text = text.into();
    }

    /// Converts its text.
    pub(super) fn map(self, change: impl FnOnce(Cow<'t, str>) -> Cow<'t, str>) -> Self {
        match self.text {
            FieldText::Given(text) => Self { text: change(text).into(), ..self },
            FieldText::Missing | FieldText::Reported => self,
        }
    }

    /// Makes problems refer to the map that contains the field.
    pub(super) fn of_its_map(mut self) -> Self {
        self.location.keys = self.location.keys.split_last().map_or(&[], |(_, keys)| keys);
        self
    }
}

impl Deref for Field<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match &self.text {
            FieldText::Given(text) => text,
            FieldText::Missing | FieldText::Reported => "",
        }
    }
}

impl fmt::Display for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl<'t> From<Cow<'t, str>> for FieldText<'t> {
    fn from(text: Cow<'t, str>) -> Self {
        if text.is_empty() { Self::Missing } else { Self::Given(text) }
    }
}

/// What the components of a document have in common.
pub(super) struct Context<'t> {
    /// The design's id, or its name if it has none. Component ids are derived from it.
    pub(super) design: Cow<'t, str>,
    pub(super) references: References,
    /// The text that the design was read from, if any.
    pub(super) source: Option<Text<'t>>,
}

impl<'t> Context<'t> {
    /// Returns a scalar as it was written; empty if there is none.
    pub(super) fn plain(&self, node: Option<&Node<'t>>) -> Cow<'t, str> {
        node.and_then(|node| scalar(node, self.source)).unwrap_or_default()
    }

    /// Returns the id of a component: the given one if it can be used, else one derived from the
    /// component's position.
    pub(super) fn id(&self, given: &Cow<'t, str>, position: &Position<'_>) -> Cow<'t, str> {
        if is_no_id(given) || given.len() > MOST_ID {
            return Cow::Owned(derived::id(&self.design, &position.path().to_string()));
        }
        given.clone()
    }
}

/// Reads the fields of one component.
pub(super) struct ComponentReader<'r, 't> {
    pub(super) context: &'r Context<'t>,
    pub(super) position: &'r Position<'t>,
    /// The component's id. It becomes a [`Subject`], with the name, only when there is a problem.
    pub(super) id: Cow<'t, str>,
    pub(super) name: Cow<'t, str>,
    pub(super) problems: &'r mut Problems,
    /// Set for drawings: they are never sent anywhere, so most mistakes in them do no harm and are
    /// not reported.
    pub(super) is_lenient: bool,
}

impl<'t> ComponentReader<'_, 't> {
    /// Reports a problem of the component. The closure is called only if the problem is stored.
    fn report(&mut self, problem: impl FnOnce() -> Problem) {
        self.problems.add(|| problem().of(Subject::new(&self.id, &self.name)));
    }

    /// Checks the id as it was given. Returns the one that is used.
    pub(super) fn id(&mut self, map: &Map<'t>, given: &str) -> Field<'t> {
        let Field { location, .. } = self.text(map, &["id"]);
        if given.len() > MOST_ID {
            let message =
                format!("the id has {} bytes; the limit for an id is {MOST_ID}", given.len());
            let path = self.position.field(location.keys);
            let at = location.at.unwrap_or(At::START);
            self.report(|| Problem::new(ProblemCode::LimitExceeded, path, at, message));
        }
        Field::new(location, self.id.clone())
    }

    /// Reads a string and resolves references. A number or boolean is read as its text, as
    /// Meshery's YAML reader does.
    pub(super) fn text(&mut self, map: &Map<'t>, keys: Keys) -> Field<'t> {
        self.text_of(map.find(keys), keys)
    }

    fn text_of(&mut self, node: Option<&Node<'t>>, keys: Keys) -> Field<'t> {
        let Some(node) = node else {
            return Field { location: keys.into(), text: FieldText::Missing };
        };
        let position = self.position;
        let text = match scalar(node, self.context.source) {
            Some(text) if self.is_lenient => text.into(),
            Some(text) => self
                .resolved(text, node.at, || position.field(keys))
                .map_or(FieldText::Reported, FieldText::from),
            None if self.is_lenient => FieldText::Missing,
            None => {
                self.wrong_type(node, keys, "a string");
                FieldText::Reported
            }
        };
        Field { location: Location { keys, at: Some(node.at) }, text }
    }

    /// Reads the first of two fields that is not empty.
    pub(super) fn first(&mut self, map: &Map<'t>, [one, other]: [Keys; 2]) -> Field<'t> {
        let given =
            |keys| map.find(keys).filter(|node| !node.is_null() && node.as_str() != Some(""));
        if let Some(node) = given(one) {
            return self.text_of(Some(node), one);
        }
        if let Some(node) = given(other) {
            return self.text_of(Some(node), other);
        }
        // Problems refer to the one whose map is there.
        let is_there = |keys: Keys| map.get_map(keys[0]).is_some();
        let keys = if !is_there(one) && is_there(other) { other } else { one };
        Field { location: keys.into(), text: FieldText::Missing }
    }

    /// Returns the text that `text` refers to, or `text` itself if it is not a reference. `None` if
    /// the reference is invalid, which is reported.
    fn resolved(
        &mut self,
        text: Cow<'t, str>,
        at: At,
        path: impl FnOnce() -> Path,
    ) -> Option<Cow<'t, str>> {
        match self.context.references.get(&text) {
            None => Some(text),
            Some(Ok(resolved)) => Some(Cow::Owned(resolved.to_owned())),
            Some(Err(why)) => {
                self.report(|| Problem::new(why.code(), path(), at, why.to_string()));
                None
            }
        }
    }

    /// Reads a boolean. Missing and `null` mean false.
    pub(super) fn flag(&mut self, map: &Map<'t>, keys: Keys) -> bool {
        match map.find(keys).map(|node| (&node.value, node)) {
            None | Some((Value::Null, _)) => false,
            Some((Value::Bool(value), _)) => *value,
            Some((_, node)) => {
                let wanted = match node.as_str() {
                    Some("true" | "false") => "true or false, without quotes",
                    Some(
                        "yes" | "no" | "on" | "off" | "Yes" | "No" | "On" | "Off" | "YES" | "NO"
                        | "ON" | "OFF",
                    ) => "true or false; yes, no, on and off are strings here",
                    _ => "true or false",
                };
                self.wrong_type(node, keys, wanted);
                false
            }
        }
    }

    /// Reports a value that is neither a map nor `null`.
    pub(super) fn check_map(&mut self, map: &Map<'t>, keys: Keys) {
        let node = map.find(keys).filter(|node| node.is_other_than_map());
        if let Some(node) = node.filter(|_| !self.is_lenient) {
            self.wrong_type(node, keys, "a map");
        }
    }

    /// Takes a map. Missing and `null` mean empty.
    pub(super) fn map(&mut self, node: Option<Node<'t>>, keys: Keys) -> Map<'t> {
        match node {
            None => Map::default(),
            Some(Node { value: Value::Null, .. }) => Map::default(),
            Some(Node { value: Value::Map(map), .. }) => map,
            Some(node) => {
                self.wrong_type(&node, keys, "a map");
                Map::default()
            }
        }
    }

    /// Takes the configuration of a component of this kind, resolves its references, and removes
    /// spaces from its keys.
    pub(super) fn configuration(
        &mut self,
        node: Option<Node<'t>>,
        keys: Keys,
        kind: &str,
    ) -> (Map<'t>, Renamed) {
        let mut configuration = self.map(node, keys);
        self.resolve(&mut configuration, keys);
        let renamed = self.tidy(&mut configuration, kind, keys);
        (configuration, renamed)
    }

    /// Removes spaces from keys, and reports keys that become equal. Returns the renamed keys.
    fn tidy(&mut self, configuration: &mut Map<'_>, kind: &str, keys: Keys) -> Renamed {
        let position = self.position;
        let path = |below: &Path| position.field(keys).join(&below.to_string());
        let mut renamed = Renamed::default();
        keys::tidy(configuration, kind, &mut |finding| match finding {
            KeyFinding::Renamed { below, key } => renamed.add(|| (path(&below()), key.into())),
            KeyFinding::Clash { below, key, at, earlier } => self.report(|| {
                let message = format!(
                    "the key {} appears twice once spaces are removed from keys; remove one of \
                     the two",
                    quoted(key)
                );
                Problem::new(ProblemCode::DuplicateKey, path(&below()), at, message)
                    .repeats(earlier)
            }),
        });
        renamed
    }

    /// Resolves the references in a map, at any depth.
    pub(super) fn resolve(&mut self, map: &mut Map<'t>, keys: Keys) {
        if self.context.references.is_empty() {
            return;
        }
        let position = self.position;
        self.resolve_map(map, &|| position.field(keys));
    }

    fn resolve_map(&mut self, map: &mut Map<'t>, path: LazyPath<'_>) {
        for entry in &mut map.0 {
            self.resolve_node(&mut entry.node, &|| path().key(&entry.key));
        }
    }

    fn resolve_node(&mut self, node: &mut Node<'t>, path: LazyPath<'_>) {
        let at: At = node.at;
        match &mut node.value {
            Value::String(text) if text.contains("$(#") => {
                *text = self.resolved(std::mem::take(text), at, path).unwrap_or_default();
            }
            Value::List(list) => {
                for (index, item) in list.iter_mut().enumerate() {
                    self.resolve_node(item, &|| path().index(index));
                }
            }
            Value::Map(map) => self.resolve_map(map, path),
            _ => {}
        }
    }

    /// Reports a value of the wrong type.
    fn wrong_type(&mut self, node: &Node<'_>, keys: Keys, wanted: &str) {
        let path = self.position.field(keys);
        self.report(|| wrong_type(node, path, wanted));
    }

    /// Reads `dependsOn`, which is missing, `null` or a list of names. Anything else is refused.
    pub(super) fn depends_on(
        &mut self,
        node: Option<&Node<'t>>,
        keys: Keys,
    ) -> Vec<Dependency<'t>> {
        let position = self.position;
        let path = || position.field(keys);
        let list = match node.map(|node| (&node.value, node)) {
            None | Some((Value::Null, _)) => return Vec::new(),
            Some((Value::List(list), _)) => list,
            Some((value, node)) => {
                let hint = match value {
                    Value::String(name) => format!("; write [{}]", quoted(name)),
                    _ => String::new(),
                };
                let message = format!(
                    "`dependsOn` is {}; it must be a list of component names{hint}",
                    value.type_name()
                );
                self.report(|| {
                    Problem::new(ProblemCode::InvalidDependency, path(), node.at, message)
                });
                return Vec::new();
            }
        };
        let mut names = Vec::with_capacity(list.len());
        for (index, item) in list.iter().enumerate() {
            match &item.value {
                Value::String(text) if !text.is_empty() => {
                    let name = self.resolved(text.clone(), item.at, || path().index(index));
                    names.extend(name.map(|name| Dependency { name, index, at: item.at }));
                }
                value => {
                    let found = match value {
                        Value::String(_) => "an empty name",
                        Value::Number(number) => &*format!("the number {}", quoted(number)),
                        value => value.type_name(),
                    };
                    self.report(|| {
                        let message = format!(
                            "`dependsOn` contains {found}; every entry must be the name of a \
                             component"
                        );
                        Problem::new(
                            ProblemCode::InvalidDependency,
                            path().index(index),
                            item.at,
                            message,
                        )
                    });
                }
            }
        }
        names
    }
}

/// Returns the problem of a value with the wrong type. The message does not contain the value.
pub(crate) fn wrong_type(node: &Node<'_>, path: impl fmt::Display, wanted: &str) -> Problem {
    let message = format!("`{path}` is {}; it must be {wanted}", node.value.type_name());
    Problem::new(ProblemCode::WrongType, path.to_string(), node.at, message)
}

/// Returns a scalar as text; `null` is empty. Where a string is expected, `0777` and `True` keep
/// their spelling and are not converted from their value as a number or boolean.
pub(super) fn scalar<'t>(node: &Node<'t>, source: Option<Text<'t>>) -> Option<Cow<'t, str>> {
    let as_written = || source.and_then(|source| written(source, node)).map(Cow::Borrowed);
    match &node.value {
        Value::Null => Some(Cow::Borrowed("")),
        Value::Bool(value) => {
            Some(as_written().unwrap_or(Cow::Borrowed(if *value { "true" } else { "false" })))
        }
        Value::Number(text) => Some(as_written().unwrap_or_else(|| text.clone())),
        Value::String(text) => Some(text.clone()),
        Value::List(_) | Value::Map(_) => None,
    }
}
