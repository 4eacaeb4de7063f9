//! Trees of fields as sets: their union and intersection, and the part of an object that one
//! covers.
//!
//! The recursion is bounded: serde_json parses at most 128 levels.

use std::collections::HashMap;

use serde_json::{Map, Value, json};

use super::{
    Fields, is_empty_collection,
    member::{self, ITSELF, Item},
};

/// Returns the tree that has the map at these keys and all of its fields.
pub(crate) fn of_map(keys: &[&str], map: &Map<String, Value>) -> Value {
    let members = map.keys().map(|key| member::of_key(key)).chain([ITSELF.into()]);
    let fields = members.map(|member| (member, json!({}))).collect();
    keys.iter().rev().fold(fields, |below: Value, key| json!({member::of_key(key): below}))
}

/// Returns the fields of each below a member.
pub(crate) fn below<'a>(all: &[&'a Fields], member: &str) -> Vec<&'a Fields> {
    all.iter().filter_map(|fields| fields.get(member)?.as_object()).collect()
}

/// Adds the members of `more` to `fields`.
pub(crate) fn unite(fields: &mut Fields, more: &Fields) {
    for (member, below) in more {
        match (fields.get_mut(member).and_then(Value::as_object_mut), below.as_object()) {
            (Some(fields), Some(more)) => {
                // An empty map stands for the member itself.
                if fields.is_empty() != more.is_empty() {
                    fields.insert(ITSELF.into(), json!({}));
                }
                unite(fields, more);
            }
            _ => _ = fields.insert(member.clone(), below.clone()),
        }
    }
}

/// Keeps what is owned in the map at these keys, but no longer the map itself.
pub(crate) fn release_map(fields: &mut Fields, keys: &[&str]) {
    let map = keys
        .iter()
        .try_fold(fields, |fields, key| fields.get_mut(&member::of_key(key))?.as_object_mut());
    map.and_then(|map| map.shift_remove(ITSELF));
}

/// Returns the leaves of `ours` that none of the others have.
pub(crate) fn sole(ours: &Fields, others: &[&Fields]) -> Fields {
    let mut sole = Fields::new();
    for (member, below) in member::with_fields(ours) {
        let others = self::below(others, member);
        let rest = self::sole(below, &others);
        if !rest.is_empty() || (below.is_empty() && others.is_empty()) {
            sole.insert(member.clone(), rest.into());
        }
    }
    sole
}

/// Returns the members that are in both.
pub(crate) fn common(theirs: &Fields, ours: &Fields) -> Fields {
    let mut common = Fields::new();
    for (member, below) in theirs {
        let (Some(theirs), Some(ours)) =
            (below.as_object(), ours.get(member).and_then(Value::as_object))
        else {
            continue;
        };
        let both = self::common(theirs, ours);
        if theirs.is_empty() || !both.is_empty() {
            common.insert(member.clone(), both.into());
        }
    }
    common
}

/// Returns the part of a value that lies in `fields`. `others` are the fields of others at the same
/// place.
pub(crate) fn part(fields: &Fields, others: &[&Fields], value: &Value) -> Option<Value> {
    if fields.is_empty() {
        // The value is ours as a whole, unless others own members of it: then we own it as an empty
        // one.
        let is_shared = others.iter().any(|other| !other.is_empty());
        return Some(match value {
            Value::Object(_) if is_shared => json!({}),
            Value::Array(_) if is_shared => json!([]),
            _ => value.clone(),
        });
    }
    let part: Value = match value {
        Value::Object(map) => {
            let members = fields.iter().filter_map(|(member, fields)| {
                let key = member::key(member)?;
                Some((
                    key.to_owned(),
                    part(fields.as_object()?, &below(others, member), map.get(key)?)?,
                ))
            });
            members.collect::<Map<_, _>>().into()
        }
        Value::Array(items) => {
            let members = ListMembers::read(fields);
            let items = items.iter().filter_map(|item| {
                let (member, fields) = members.find(item)?;
                let mut part = part(fields, &below(others, member), item)?;
                members.identify(&mut part, item);
                Some(part)
            });
            items.collect()
        }
        _ => return None,
    };
    (!is_empty_collection(&part) || member::has_itself(fields)).then_some(part)
}

/// The members of a list whose items are owned one by one.
pub(crate) struct ListMembers<'a> {
    /// Names of the fields that identify an item; empty if the items are scalars.
    names: Vec<String>,
    by_key: HashMap<String, (&'a str, &'a Fields)>,
}

impl<'a> ListMembers<'a> {
    pub(crate) fn read(fields: &'a Fields) -> Self {
        let mut members = Self { names: Vec::new(), by_key: HashMap::new() };
        for (member, below) in fields {
            let Some(below) = below.as_object() else { continue };
            let key = match Item::read(member) {
                Some(Item::Key(key)) => {
                    if members.names.is_empty() {
                        members.names = key.keys().cloned().collect();
                    }
                    key.into()
                }
                Some(Item::Value(value)) => value,
                Some(Item::Position(_)) | None => continue,
            };
            members.by_key.insert(members.key_of(&key), (member, below));
        }
        members
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Returns a text that is the same for items with the same key.
    pub(crate) fn key_of(&self, item: &Value) -> String {
        if self.names.is_empty() {
            return item.to_string();
        }
        self.names.iter().map(|name| item[name].clone()).collect::<Value>().to_string()
    }

    pub(crate) fn find(&self, item: &Value) -> Option<(&'a str, &'a Fields)> {
        self.by_key.get(&self.key_of(item)).copied()
    }

    /// Adds the fields that identify the item if the part has none of them. A key field that only
    /// the API server filled in is left out, as it was when the item was applied.
    fn identify(&self, part: &mut Value, item: &Value) {
        let Some(part) = part.as_object_mut() else { return };
        if !self.names.iter().any(|name| part.contains_key(name)) {
            part.extend(self.names.iter().map(|name| (name.clone(), item[name].clone())));
        }
    }
}
