//! Paths of members, and what they lead to in an object.

use itertools::Itertools as _;
use serde_json::Value;

use super::member::{self, Item};

/// Returns the position of the item that a member stands for.
fn position(items: &[Value], member: &str) -> Option<usize> {
    let wanted = Item::read(member)?;
    items.iter().enumerate().position(|(ix, item)| wanted.stands_for(item, ix))
}

pub(crate) fn child<'a>(value: &'a Value, member: &str) -> Option<&'a Value> {
    match member::key(member) {
        Some(key) => value.get(key),
        None => value.get(position(value.as_array()?, member)?),
    }
}

pub(crate) fn value<'a>(object: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(object, |value, member| child(value, member))
}

/// Returns a name for people, such as `spec.containers[name=app].env[name=DEBUG]`.
pub(crate) fn name(path: &[String]) -> String {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let parts = path.iter().map(|member| match Item::read(member) {
        Some(Item::Key(key)) => {
            let mut pairs = key.iter().map(|(name, value)| format!("{name}={}", plain(value)));
            format!("[{}]", pairs.join(","))
        }
        Some(Item::Value(value)) => format!("[{}]", plain(&value)),
        Some(Item::Position(ix)) => format!("[{ix}]"),
        None => format!(".{}", member::key(member).unwrap_or(member)),
    });
    parts.collect::<String>().trim_start_matches('.').to_owned()
}

/// Reports whether a path is, or lies below, this field at the top of an object.
pub(crate) fn is_in(path: &[String], key: &str) -> bool {
    path.first().and_then(|first| member::key(first)) == Some(key)
}

/// Replaces or removes the value at a path, if the object has one.
pub(crate) fn replace(object: &mut Value, path: &[String], value: Option<Value>) {
    let Some(value) = value else { return drop(remove(object, path)) };
    let place = path.iter().try_fold(object, |parent, member| match member::key(member) {
        Some(key) => parent.get_mut(key),
        None => position(parent.as_array()?, member).and_then(|position| parent.get_mut(position)),
    });
    if let Some(place) = place {
        *place = value;
    }
}

/// Removes the value at a path from an object.
pub(crate) fn remove(value: &mut Value, path: &[String]) -> Option<Value> {
    let (member, rest) = path.split_first()?;
    match value {
        Value::Object(map) if rest.is_empty() => map.shift_remove(member::key(member)?),
        Value::Object(map) => remove(map.get_mut(member::key(member)?)?, rest),
        Value::Array(items) => {
            let ix = position(items, member)?;
            if rest.is_empty() { Some(items.remove(ix)) } else { remove(&mut items[ix], rest) }
        }
        _ => None,
    }
}

/// Sets or removes the value at a path of keys and positions. Maps are created on the way to a
/// value, and go with their last entry.
pub(crate) fn put(target: &mut Value, path: &[String], value: Option<Value>) {
    let Some((first, rest)) = path.split_first() else { return };
    if target.is_null() && value.is_some() {
        *target = Value::Object(serde_json::Map::new());
    }
    let is_empty = |value: &Value| value.as_object().is_some_and(serde_json::Map::is_empty);
    match (target, value) {
        (Value::Array(items), value) => {
            match (first.parse().ok().filter(|ix: &usize| *ix < items.len()), value) {
                (None, _) => {}
                (Some(ix), value) if !rest.is_empty() => put(&mut items[ix], rest, value),
                (Some(ix), Some(value)) => items[ix] = value,
                (Some(ix), None) => _ = items.remove(ix),
            }
        }
        (Value::Object(map), Some(value)) if rest.is_empty() => {
            _ = map.insert(first.clone(), value)
        }
        (Value::Object(map), Some(value)) => {
            put(map.entry(first).or_insert(Value::Null), rest, Some(value))
        }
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
