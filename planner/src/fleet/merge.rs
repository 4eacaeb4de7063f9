//! Merges a patch into an object, as `kubectl patch` does. A JSON merge patch would replace
//! `containers`, and so drop everything but the image that its author meant to change.

mod list;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use crate::{
    document::{At, Entry, Map, Node, Value},
    manifest::schema::BuiltIn,
    problem::quoted,
};

pub(super) const DIRECTIVE: &str = "$patch";
pub(super) const RETAIN_KEYS: &str = "$retainKeys";
/// These stand before the name of a list.
const SET_ORDER: &str = "$setElementOrder/";
const DELETE_VALUES: &str = "$deleteFromPrimitiveList/";

/// What is wrong with a patch, and where. The message has no value of a field, which may be a
/// secret.
pub(super) struct PatchError {
    pub(super) at: At,
    pub(super) message: String,
}

/// What kubectl accepts, and is most likely not meant.
pub(super) enum MergeSlip {
    NothingDeleted(PatchError),
    /// A container is added where another one was to be changed.
    Container(PatchError),
}

impl MergeSlip {
    /// Returns the mistake, unless the patch is for many objects, of which only some may have the
    /// item to delete.
    pub(super) fn mistake(self, is_for_many: bool) -> Option<PatchError> {
        match self {
            Self::NothingDeleted(_) if is_for_many => None,
            Self::NothingDeleted(mistake) | Self::Container(mistake) => Some(mistake),
        }
    }
}

/// Where a value lies in its object.
#[derive(Clone, Copy)]
struct SchemaPosition<'p> {
    /// `None` in a custom resource, and for a field that the planner does not know.
    schema: Option<BuiltIn>,
    /// Its key, and that of the map that has it.
    name: &'p str,
    parent: &'p str,
}

#[derive(Default)]
struct Merging {
    warnings: Vec<MergeSlip>,
}

pub(super) fn merge(
    object: &mut Map<'_>,
    patch: &Map<'static>,
    schema: Option<BuiltIn>,
) -> Result<Vec<MergeSlip>, PatchError> {
    let mut merging = Merging::default();
    merging.map(object, patch, SchemaPosition { schema, name: "", parent: "" })?;
    Ok(merging.warnings)
}

fn mistake<T>(at: At, message: impl Into<String>) -> Result<T, PatchError> {
    Err(PatchError { at, message: message.into() })
}

fn is_directive(key: &str) -> bool {
    [DIRECTIVE, RETAIN_KEYS].contains(&key)
        || key.starts_with(SET_ORDER)
        || key.starts_with(DELETE_VALUES)
}

fn deletes(patch: &Node<'_>) -> bool {
    patch.str_at(&[DIRECTIVE]) == Some("delete")
}

fn items_of<'n>(
    Entry { key, node }: &'n Entry<'static>,
) -> Result<&'n [Node<'static>], PatchError> {
    node.as_list().map_or_else(|| mistake(node.at, format!("{} must be a list", quoted(key))), Ok)
}

impl<'p> SchemaPosition<'p> {
    fn field(self, name: &'p str) -> Self {
        Self { schema: self.schema.and_then(|schema| schema.field(name)), name, parent: self.name }
    }

    fn item(self) -> Self {
        Self { schema: self.schema.and_then(BuiltIn::item), ..self }
    }
}

impl Merging {
    fn map(
        &mut self,
        object: &mut Map<'_>,
        patch: &Map<'static>,
        place: SchemaPosition<'_>,
    ) -> Result<(), PatchError> {
        match patch.get(DIRECTIVE).map(|directive| (directive.at, directive.as_str())) {
            Some((_, Some("delete"))) => {
                object.0.clear();
                return Ok(());
            }
            Some((_, Some("replace"))) => object.0.clear(),
            Some((at, _)) => {
                return mistake(at, format!("`{DIRECTIVE}` is only for `delete` and `replace`"));
            }
            None if place.schema.is_some_and(|schema| schema.has_strategy("replace")) => {
                object.0.clear()
            }
            None => retain_keys(object, patch)?,
        }
        let mut orders = HashMap::new();
        for entry in patch.iter() {
            if let Some(name) = entry.key.strip_prefix(SET_ORDER) {
                orders.insert(name, items_of(entry)?);
            }
        }
        let mut positions: HashMap<_, _> =
            object.iter().map(|entry| entry.key.clone()).zip(0..).collect();
        let mut removed = HashSet::new();
        for Entry { key, node } in patch.iter().filter(|entry| !is_directive(&entry.key)) {
            let known = positions.get(key.as_ref()).copied();
            if node.is_null() || (known.is_none() && deletes(node)) {
                removed.insert(key.as_ref());
                continue;
            }
            let position: usize = *positions.entry(key.clone()).or_insert(object.0.len());
            if known.is_none() {
                object.0.push(Entry { key: key.clone(), node: Node::new(node.at, Value::Null) });
            }
            self.value(
                &mut object.0[position].node,
                node,
                orders.remove(key.as_ref()),
                place.field(key),
            )?;
        }
        for entry in patch.iter().filter(|entry| is_directive(&entry.key)) {
            let name = entry.key.split_once('/').map_or("", |(_, name)| name);
            let Some(Value::List(list)) =
                positions.get(name).map(|&position| &mut object.0[position].node.value)
            else {
                continue;
            };
            if entry.key.starts_with(DELETE_VALUES) {
                list::delete_values(list, items_of(entry)?);
            } else if let Some(order) = orders.remove(name) {
                list::reorder(list, order, place.field(name))?;
            }
        }
        object.0.retain(|entry| !removed.contains(entry.key.as_ref()));
        Ok(())
    }

    /// `order` is that which the patch sets for a list.
    fn value(
        &mut self,
        value: &mut Node<'_>,
        patch: &Node<'static>,
        order: Option<&[Node<'static>]>,
        place: SchemaPosition<'_>,
    ) -> Result<(), PatchError> {
        let empty = match (&mut value.value, &patch.value) {
            (Value::Map(map), Value::Map(patch)) => return self.map(map, patch, place),
            (Value::List(list), Value::List(patch)) => return self.list(list, patch, order, place),
            (_, Value::Map(_)) => Value::Map(Map::default()),
            (_, Value::List(_)) => Value::List(Vec::new()),
            _ => {
                *value = patch.clone();
                return Ok(());
            }
        };
        *value = Node::new(patch.at, empty);
        self.value(value, patch, order, place)
    }
}

fn retain_keys(object: &mut Map<'_>, patch: &Map<'static>) -> Result<(), PatchError> {
    let Some(directive) = patch.iter().find(|entry| entry.key == RETAIN_KEYS) else {
        return Ok(());
    };
    let kept: HashSet<_> = items_of(directive)?.iter().filter_map(Node::as_str).collect();
    let mut set = patch.iter().filter(|entry| !is_directive(&entry.key) && !entry.node.is_null());
    if let Some(Entry { key, node }) = set.find(|entry| !kept.contains(entry.key.as_ref())) {
        return mistake(
            node.at,
            format!("the patch sets {}, which is not in its `{RETAIN_KEYS}`; add it", quoted(key)),
        );
    }
    object.0.retain(|entry| kept.contains(entry.key.as_ref()));
    Ok(())
}
