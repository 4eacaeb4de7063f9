//! The document tree.

use std::borrow::Cow;

use itertools::Itertools as _;

use crate::text::At;

/// A value with its position.
#[derive(Clone, PartialEq, derive_more::Debug)]
// Prints only the type, because the tree contains secrets.
#[debug("{}", value.type_name())]
pub struct Node<'t> {
    /// The position where the value starts.
    pub at: At,
    /// The value.
    pub value: Value<'t>,
}

/// A JSON value. Numbers are kept as they were written, so that nothing is lost on the way to a
/// manifest.
#[derive(Clone, PartialEq)]
pub enum Value<'t> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number in JSON notation.
    Number(Cow<'t, str>),
    /// A string.
    String(Cow<'t, str>),
    /// A list.
    List(Vec<Node<'t>>),
    /// A map.
    Map(Map<'t>),
}

/// A key and its value.
#[derive(Clone, PartialEq)]
pub struct Entry<'t> {
    /// The key.
    pub key: Cow<'t, str>,
    /// The value.
    pub node: Node<'t>,
}

/// A map that keeps the order of its entries. Keys are unique.
#[derive(Clone, PartialEq, Default)]
pub struct Map<'t>(pub Vec<Entry<'t>>);

impl<'t> Node<'t> {
    /// Returns a copy that does not borrow from its text, with each position `moved`.
    pub(crate) fn owned(&self, moved: &dyn Fn(At) -> At) -> Node<'static> {
        let entry = |entry: &Entry<'_>| Entry {
            key: entry.key.to_string().into(),
            node: entry.node.owned(moved),
        };
        let value = match &self.value {
            Value::Null => Value::Null,
            Value::Bool(boolean) => Value::Bool(*boolean),
            Value::Number(number) => Value::Number(number.to_string().into()),
            Value::String(text) => Value::String(text.to_string().into()),
            Value::List(list) => Value::List(list.iter().map(|node| node.owned(moved)).collect()),
            Value::Map(map) => Value::Map(Map(map.iter().map(entry).collect())),
        };
        Node { at: moved(self.at), value }
    }

    /// Creates a value with its position.
    pub fn new(at: At, value: Value<'t>) -> Self {
        Self { at, value }
    }

    /// Creates a string.
    pub fn string(at: At, text: impl Into<Cow<'t, str>>) -> Self {
        Self::new(at, Value::String(text.into()))
    }

    /// Creates a map node.
    pub(crate) fn map(at: At, map: Map<'t>) -> Self {
        Self::new(at, Value::Map(map))
    }

    /// Returns the map, if it is one.
    pub fn as_map(&self) -> Option<&Map<'t>> {
        match &self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the map for modification, if it is one.
    pub(crate) fn as_map_mut(&mut self) -> Option<&mut Map<'t>> {
        match &mut self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the list, if it is one.
    pub fn as_list(&self) -> Option<&[Self]> {
        match &self.value {
            Value::List(list) => Some(list),
            _ => None,
        }
    }

    /// Returns the string, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match &self.value {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns a string's text without borrowing the node. Copies only text that the node owns.
    pub(crate) fn to_text(&self) -> Option<Cow<'t, str>> {
        match &self.value {
            Value::String(text) => Some(text.clone()),
            _ => None,
        }
    }

    /// Returns the text of a string or a number.
    pub(crate) fn as_scalar(&self) -> Option<&str> {
        match &self.value {
            Value::String(text) | Value::Number(text) => Some(text),
            _ => None,
        }
    }

    /// Reports whether it is `null`.
    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Reports whether the value is the boolean `true`.
    pub(crate) fn is_true(&self) -> bool {
        self.value == Value::Bool(true)
    }

    /// Reports whether the value is neither a string nor null. Null counts as an absent value.
    pub(crate) fn is_other_than_string(&self) -> bool {
        !matches!(self.value, Value::String(_) | Value::Null)
    }

    /// Reports whether the value is neither a map nor null. Null counts as an absent value.
    pub(crate) fn is_other_than_map(&self) -> bool {
        !matches!(self.value, Value::Map(_) | Value::Null)
    }

    /// Reports whether two values are equal, regardless of their positions.
    pub(crate) fn same_as(&self, other: &Node<'_>) -> bool {
        match (&self.value, &other.value) {
            (Value::List(one), Value::List(other)) => {
                one.len() == other.len()
                    && one.iter().zip(other).all(|(one, other)| one.same_as(other))
            }
            (Value::Map(one), Value::Map(other)) => one.same_as(other),
            (one, other) => one == other,
        }
    }

    /// Returns the value under nested `keys`.
    pub fn get(&self, keys: &[&str]) -> Option<&Self> {
        keys.iter().try_fold(self, |node, key| node.as_map()?.get(key))
    }

    /// Returns the string under nested `keys`.
    pub(crate) fn str_at(&self, keys: &[&str]) -> Option<&str> {
        self.get(keys)?.as_str()
    }

    /// Reports whether a value exists at the path `keys`, even if it is null.
    pub(crate) fn has(&self, keys: &[&str]) -> bool {
        self.get(keys).is_some()
    }
}

impl Value<'_> {
    /// Returns the memory of a copy that owns its texts, in bytes.
    pub fn bytes(&self) -> usize {
        let content = match self {
            Self::Null | Self::Bool(_) => 0,
            Self::Number(text) | Self::String(text) => text.len(),
            Self::List(items) => items.iter().map(|item| item.value.bytes()).sum(),
            Self::Map(map) => {
                map.iter().map(|entry| entry.key.len() + entry.node.value.bytes()).sum()
            }
        };
        size_of::<Entry<'_>>() + content
    }

    /// Returns the name of the type for messages.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::String(_) => "a string",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
        }
    }
}

impl<'t> Map<'t> {
    /// Creates an empty map with room for `entries` entries.
    pub fn with_capacity(entries: usize) -> Self {
        Self(Vec::with_capacity(entries))
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &str) -> Option<&Node<'t>> {
        self.0.iter().find(|entry| entry.key == key).map(|entry| &entry.node)
    }

    /// Reports whether the map contains `key`, even if its value is null.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns the value of `key` if it is a map.
    pub(crate) fn get_map(&self, key: &str) -> Option<&Self> {
        self.get(key)?.as_map()
    }

    /// Returns the value of `key` if it is a map. Unlike [`Self::map_mut`], this never creates one.
    pub(crate) fn get_map_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.get_mut(key)?.as_map_mut()
    }

    /// Returns the value under nested `keys`.
    pub(crate) fn find(&self, keys: &[&str]) -> Option<&Node<'t>> {
        let (first, below) = keys.split_first()?;
        self.get(first)?.get(below)
    }

    /// Returns the string under nested `keys`.
    pub(crate) fn str_at(&self, keys: &[&str]) -> Option<&str> {
        self.find(keys)?.as_str()
    }

    /// Returns the value of `key` for modification.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut Node<'t>> {
        self.0.iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.node)
    }

    /// Removes `key` and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<Node<'t>> {
        let index = self.0.iter().position(|entry| entry.key == key)?;
        Some(self.0.remove(index).node)
    }

    /// Sets the value of `key`. A new key is added at the end.
    pub fn set(&mut self, key: impl Into<Cow<'t, str>>, node: Node<'t>) {
        let key = key.into();
        match self.get_mut(&key) {
            Some(old) => *old = node,
            None => self.0.push(Entry { key, node }),
        }
    }

    /// Returns the map under `key`. Any other value there, or none, is replaced by an empty map.
    pub(crate) fn map_mut(&mut self, key: &'t str) -> &mut Self {
        let index = match self.0.iter().position(|entry| entry.key == key) {
            Some(index) => index,
            None => {
                self.0.push(Entry { key: key.into(), node: Node::map(At::START, Map::default()) });
                self.0.len() - 1
            }
        };
        let value = &mut self.0[index].node.value;
        if !matches!(value, Value::Map(_)) {
            *value = Value::Map(Map::default());
        }
        match value {
            Value::Map(map) => map,
            _ => unreachable!("it was made a map just above"),
        }
    }

    /// Reports whether two maps have the same entries in the same order, regardless of their
    /// positions.
    pub(crate) fn same_as(&self, other: &Map<'_>) -> bool {
        self.same_except(other, &[])
    }

    /// Does the same as [`Self::same_as`], but ignores some keys.
    pub(crate) fn same_except(&self, other: &Map<'_>, keys: &[&str]) -> bool {
        let counts = |entry: &&Entry<'_>| !keys.contains(&entry.key.as_ref());
        let ours = self.0.iter().filter(counts);
        let theirs = other.0.iter().filter(counts);
        ours.zip_longest(theirs).all(|pair| {
            pair.both()
                .is_some_and(|(one, other)| one.key == other.key && one.node.same_as(&other.node))
        })
    }

    /// Returns the entries in order.
    pub fn iter(&self) -> impl Iterator<Item = &Entry<'t>> + Clone {
        self.0.iter()
    }

    /// Returns the keys in order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.iter().map(|entry| entry.key.as_ref())
    }

    /// Reports whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
