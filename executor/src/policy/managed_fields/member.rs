//! Names of the members in a tree of fields: `f:` and the key for a field of a map, `k:`, `v:` or
//! `i:` for an item of a list, and `.` for the map or list itself.

use serde_json::{Map, Value};

use super::Fields;

const FIELD: &str = "f:";
pub(crate) const ITSELF: &str = ".";

/// The item that a member of a list's fields stands for.
pub(crate) enum Item {
    /// `k:`, the item with these key fields.
    Key(Map<String, Value>),
    /// `v:`, the item with this value.
    Value(Value),
    /// `i:`, the item at this position.
    Position(usize),
}

impl Item {
    /// Reads the name of a member. `None` if it stands for no item.
    pub(crate) fn read(member: &str) -> Option<Self> {
        let (kind, item) = member.split_once(':')?;
        match kind {
            "k" => serde_json::from_str(item).ok().map(Self::Key),
            "v" => serde_json::from_str(item).ok().map(Self::Value),
            "i" => item.parse().ok().map(Self::Position),
            _ => None,
        }
    }

    /// Reports whether this stands for `item`, which is at `position` in its list.
    pub(crate) fn stands_for(&self, item: &Value, position: usize) -> bool {
        match self {
            Self::Key(key) => key.iter().all(|(name, value)| item[name] == *value),
            Self::Value(value) => value == item,
            Self::Position(own) => *own == position,
        }
    }
}

/// Returns the member for a key of a map.
pub(crate) fn of_key(key: &str) -> String {
    [FIELD, key].concat()
}

/// Does the same in a buffer, so that a walk over a map needs no allocation for each key.
pub(crate) fn of_key_in<'b>(buffer: &'b mut String, key: &str) -> &'b str {
    buffer.clear();
    buffer.extend([FIELD, key]);
    buffer
}

/// Returns the member for a position in a list. `position` is a number.
pub(crate) fn of_position(position: &str) -> String {
    format!("i:{position}")
}

/// Returns the key that a member stands for, if it is of a map.
pub(crate) fn key(member: &str) -> Option<&str> {
    member.strip_prefix(FIELD)
}

/// Reports whether a member is of a list that is a set, without parsing its value.
pub(crate) fn is_of_set(member: &str) -> bool {
    member.starts_with("v:")
}

/// Returns the fields below a key of a map. It searches, which for single keys is cheaper than
/// allocating their member.
pub(crate) fn get<'a>(fields: &'a Fields, wanted: &str) -> Option<&'a Fields> {
    fields.iter().find(|(member, _)| key(member) == Some(wanted))?.1.as_object()
}

/// Returns the members that stand for fields and items.
pub(crate) fn all(fields: &Fields) -> impl Iterator<Item = (&String, &Value)> {
    fields.iter().filter(|(member, _)| *member != ITSELF)
}

/// Like [`all`], with the fields below each member. Members in an unknown format are skipped.
pub(crate) fn with_fields(fields: &Fields) -> impl Iterator<Item = (&String, &Fields)> {
    all(fields).filter_map(|(member, below)| Some((member, below.as_object()?)))
}

/// Reports whether the value is owned as a whole, and not by its fields or items.
pub(crate) fn is_leaf(fields: &Fields) -> bool {
    all(fields).next().is_none()
}

/// Reports whether the map or list itself is owned, beside what is in it.
pub(crate) fn has_itself(fields: &Fields) -> bool {
    fields.contains_key(ITSELF)
}
