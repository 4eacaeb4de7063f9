//! The notation of `fieldsV1` for the items of a list
//! (<https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>).

use serde_json::{Map, Value};

/// The item that a member of a list's fields stands for.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// `k:`, the item with these key fields.
    Key(Map<String, Value>),
    /// `v:`, the item with this value.
    Value(Value),
    /// `i:`, the item at this position.
    Position(usize),
}

impl Item {
    /// Reads the name of a member. `None` if it stands for no item.
    pub fn read(member: &str) -> Option<Self> {
        let (kind, item) = member.split_once(':')?;
        match kind {
            "k" => serde_json::from_str(item).ok().map(Self::Key),
            "v" => serde_json::from_str(item).ok().map(Self::Value),
            "i" => item.parse().ok().map(Self::Position),
            _ => None,
        }
    }
}
