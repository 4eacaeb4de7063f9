//! Finds a text among the values of an object, and tells where it is.

use crate::{
    design::Component,
    document::{At, LazyPath, Map, Node, Path, Value},
    problem::{Problem, ProblemCode},
};

/// Where a text is in an object.
pub(super) struct TextPlace {
    /// Path relative to the configuration.
    pub(super) path: Path,
    pub(super) at: At,
}

impl TextPlace {
    /// Creates a problem with the text, given the component that has the object.
    pub(super) fn problem(
        &self,
        component: &Component<'_>,
        code: ProblemCode,
        message: String,
    ) -> Problem {
        let path = component.path_in_configuration(&self.path);
        component.problem_at(code, path, component.at_value(self.at), message)
    }
}

/// Returns the place of the first text that is wanted. `here` is the path of the map.
pub(super) fn in_map(
    map: &Map<'_>,
    here: LazyPath<'_>,
    is_wanted: fn(&str) -> bool,
) -> Option<TextPlace> {
    map.iter().find_map(|entry| in_value(&entry.node, &|| here().key(&entry.key), is_wanted))
}

fn in_value(node: &Node<'_>, here: LazyPath<'_>, is_wanted: fn(&str) -> bool) -> Option<TextPlace> {
    match &node.value {
        Value::String(text) if is_wanted(text) => Some(TextPlace { path: here(), at: node.at }),
        Value::List(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| in_value(item, &|| here().index(index), is_wanted)),
        Value::Map(map) => in_map(map, here, is_wanted),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}
