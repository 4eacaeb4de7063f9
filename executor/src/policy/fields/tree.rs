//! Paths in the notation of `fieldsV1`, and what they lead to in an object and in the entries of its managed fields
//! (<https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>).

use serde_json::Value;

use crate::policy::proof::Item;

/// Member that stands for the field itself.
pub(super) const ITSELF: &str = ".";

pub(super) fn entries(object: &Value) -> &[Value] {
    object["metadata"]["managedFields"].as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn manager(entry: &Value) -> &str {
    entry["manager"].as_str().unwrap_or_default()
}

pub(super) fn is_applier(entry: &Value, name: &str) -> bool {
    entry["manager"] == name && entry["operation"] == "Apply" && entry["subresource"].is_null()
}

/// Returns the fields that an entry has at a path.
pub(super) fn node<'a>(entry: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(&entry["fieldsV1"], |node, member| node.get(member))
}

/// Returns the members below a node. A node without any owns its value as a whole.
pub(super) fn members(node: &Value) -> impl Iterator<Item = (&String, &Value)> {
    node.as_object().into_iter().flatten().filter(|(member, _)| *member != ITSELF)
}

pub(super) fn is_leaf(node: &Value) -> bool {
    members(node).next().is_none()
}

/// Returns the position of the item that a member stands for.
fn position(items: &[Value], member: &str) -> Option<usize> {
    match Item::read(member)? {
        Item::Key(key) => items.iter().position(|item| key.iter().all(|(name, value)| item[name] == *value)),
        Item::Value(value) => items.iter().position(|item| *item == value),
        Item::Position(ix) => Some(ix).filter(|ix| *ix < items.len()),
    }
}

pub(super) fn child<'a>(value: &'a Value, member: &str) -> Option<&'a Value> {
    match member.strip_prefix("f:") {
        Some(key) => value.get(key),
        None => value.get(position(value.as_array()?, member)?),
    }
}

pub(super) fn value<'a>(object: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(object, |value, member| child(value, member))
}

/// Removes the value at a path from an object.
pub(super) fn remove(value: &mut Value, path: &[String]) -> Option<Value> {
    let (member, rest) = path.split_first()?;
    match value {
        Value::Object(map) if rest.is_empty() => map.shift_remove(member.strip_prefix("f:")?),
        Value::Object(map) => remove(map.get_mut(member.strip_prefix("f:")?)?, rest),
        Value::Array(items) => {
            let ix = position(items, member)?;
            if rest.is_empty() { Some(items.remove(ix)) } else { remove(&mut items[ix], rest) }
        }
        _ => None,
    }
}

/// Sets or removes the value at a path of keys and positions. Maps are created on the way to a value, and go with their last entry.
pub(super) fn put(target: &mut Value, path: &[String], value: Option<Value>) {
    let Some((first, rest)) = path.split_first() else { return };
    if target.is_null() && value.is_some() {
        *target = Value::Object(serde_json::Map::new());
    }
    let is_empty = |value: &Value| value.as_object().is_some_and(serde_json::Map::is_empty);
    match (target, value) {
        (Value::Array(items), value) => match (first.parse().ok().filter(|ix: &usize| *ix < items.len()), value) {
            (None, _) => {}
            (Some(ix), value) if !rest.is_empty() => put(&mut items[ix], rest, value),
            (Some(ix), Some(value)) => items[ix] = value,
            (Some(ix), None) => _ = items.remove(ix),
        },
        (Value::Object(map), Some(value)) if rest.is_empty() => _ = map.insert(first.clone(), value),
        (Value::Object(map), Some(value)) => put(map.entry(first).or_insert(Value::Null), rest, Some(value)),
        (Value::Object(map), None) if rest.is_empty() => _ = map.shift_remove(first),
        (Value::Object(map), None) => {
            if let Some(below) = map.get_mut(first).filter(|below| !is_empty(below)) {
                put(below, rest, None);
                if is_empty(below) {
                    map.shift_remove(first);
                }
            }
        }
        _ => {}
    }
}
