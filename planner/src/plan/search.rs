//! Finds a text among the values of an object, and tells where it is.

use crate::design::Component;
use crate::document::{At, Map, Node, Path, Value};

/// One step from a value to a value within it.
enum Descent<'a> {
    Key(&'a str),
    Index(usize),
}

/// Where a text is in an object.
pub(super) struct TextPlace<'a> {
    /// The way to it, with the last step first.
    way_back: Vec<Descent<'a>>,
    at: At,
}

impl<'a> TextPlace<'a> {
    pub(super) fn of(node: &Node<'_>) -> Self {
        Self { way_back: Vec::new(), at: node.at }
    }

    pub(super) fn below_key(self, key: &'a str) -> Self {
        self.below(Descent::Key(key))
    }

    fn below(mut self, descent: Descent<'a>) -> Self {
        self.way_back.push(descent);
        self
    }

    /// Returns the path in the document, given the component that has the object.
    pub(super) fn field(&self, component: &Component<'_>) -> Path {
        let position = &component.position;
        let start = position.field(position.layout().configuration);

        self.way_back.iter().rev().fold(start, |path, descent| match descent {
            Descent::Key(key) => path.key(key),
            Descent::Index(index) => path.index(*index),
        })
    }

    /// Returns the position in the document. A value that was added while reading has none, and
    /// takes that of its component.
    pub(super) fn at(&self, component: &Component<'_>) -> At {
        if self.at == At::START { component.at } else { self.at }
    }
}

/// Returns the place of the first text that is wanted.
pub(super) fn in_map<'a>(map: &'a Map<'_>, is_wanted: fn(&str) -> bool) -> Option<TextPlace<'a>> {
    map.iter().find_map(|entry| Some(in_value(&entry.node, is_wanted)?.below_key(&entry.key)))
}

fn in_value<'a>(node: &'a Node<'_>, is_wanted: fn(&str) -> bool) -> Option<TextPlace<'a>> {
    match &node.value {
        Value::String(text) if is_wanted(text) => Some(TextPlace::of(node)),
        Value::List(items) => items.iter().enumerate().find_map(|(index, item)| {
            Some(in_value(item, is_wanted)?.below(Descent::Index(index)))
        }),
        Value::Map(map) => in_map(map, is_wanted),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}
