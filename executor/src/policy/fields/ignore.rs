//! Fields that are left to others once the object exists.
//!
//! Leaving a field out of an apply is not enough: the API server removes it if nobody else owns it,
//! or if it is part of a list or map that is owned as a whole. Such a field is sent with the value
//! that it has.

use serde_json::Value;

use super::Pointer;
use crate::policy::managed_fields::{
    self, entries,
    member::{self, Item},
    path, set,
};

/// Adjusts a manifest so that applying it as `manager` changes none of the ignored fields. Reports
/// whether the result holds values of `live`, which a forced apply would restore if somebody
/// changes them in between.
pub(crate) fn adjust(
    manifest: &mut Value,
    live: &Value,
    ignored: &[Pointer],
    manager: &str,
) -> bool {
    let mut holds_values = false;
    for (pointer, path) in places(manifest, live, ignored) {
        let of = |is_ours: bool| {
            let entries = entries(live).filter(|entry| entry.is_applied_by(manager) == is_ours);
            entries.filter_map(|entry| entry.at(&path)).collect::<Vec<_>>()
        };
        let ours = of(true);
        let theirs = of(false);
        let is_in_whole = whole(live, &path).is_some();
        let is_declared = pointer.iter().try_fold(&*manifest, step).is_some();
        let value = path::value(live, &path).and_then(|value| match ours.first() {
            Some(ours) => set::part(ours, &theirs, value),
            None => (theirs.is_empty() && (is_in_whole || is_declared)).then(|| value.clone()),
        });
        holds_values |= value.is_some() || is_in_whole;
        path::put(manifest, pointer, value);
    }
    holds_values
}

/// Gives the ignored fields of a manifest the values that they have, so that a comparison finds no
/// difference in them.
pub(crate) fn overlay(manifest: &mut Value, live: &Value, ignored: &[Pointer]) {
    for (pointer, path) in places(manifest, live, ignored) {
        path::put(manifest, pointer, path::value(live, &path).cloned());
    }
}

/// Returns the object with managed fields that do not show who owns the ignored fields.
pub(crate) fn without_owners(manifest: &Value, live: &Value, ignored: &[Pointer]) -> Value {
    let mut object = live.clone();
    for path in paths(manifest, live, ignored) {
        managed_fields::disown(&mut object, whole(live, &path).unwrap_or(&path));
    }
    object
}

/// Returns the paths of the ignored fields in the managed fields.
pub(crate) fn paths(manifest: &Value, live: &Value, ignored: &[Pointer]) -> Vec<Vec<String>> {
    places(manifest, live, ignored).into_iter().map(|(_, path)| path).collect()
}

/// Returns the pointers with their paths, in an order in which removing an item moves none of those
/// that follow.
fn places<'a>(
    manifest: &Value,
    live: &Value,
    ignored: &'a [Pointer],
) -> Vec<(&'a Pointer, Vec<String>)> {
    let mut places: Vec<_> = ignored
        .iter()
        .filter_map(|pointer| Some((pointer, path(pointer, manifest, live)?)))
        .collect();
    places.sort_by_cached_key(|&(pointer, _)| {
        std::cmp::Reverse(
            pointer.iter().map(|token| (token.parse::<usize>().ok(), token)).collect::<Vec<_>>(),
        )
    });
    places.dedup();
    places
}

/// Translates a pointer into the manifest to a path in the live object, whose lists may have other
/// items in another order. `None` for a field of an item that does not exist yet, and for one that
/// identifies its item: these are applied as declared.
fn path(pointer: &[String], mut declared: &Value, live: &Value) -> Option<Vec<String>> {
    let mut path = Vec::<String>::new();
    for token in pointer {
        if let Some(Item::Key(key)) = path.last().and_then(|member| Item::read(member))
            && key.contains_key(token)
        {
            return None;
        }
        let found = path::value(live, &path).unwrap_or(&Value::Null);
        if !declared.is_array() && !found.is_array() {
            declared = &declared[token];
            path.push(member::of_key(token));
            continue;
        }
        declared = step(declared, token)?;
        let nodes = entries(live).filter_map(|entry| entry.at(&path));
        let members: Vec<_> = nodes.flat_map(member::all).map(|(member, _)| member).collect();
        let stands_for_it = |member: &&&String| match Item::read(member) {
            // The API server fills in key fields such as the protocol of a port.
            Some(Item::Key(key)) => key.iter().all(|(name, value)| {
                declared.get(name).is_none_or(|declared_value| declared_value == value)
            }),
            Some(Item::Value(value)) => value == *declared,
            Some(Item::Position(_)) | None => false,
        };
        let member = if members.is_empty() {
            member::of_position(token)
        } else {
            members.iter().find(stands_for_it)?.to_string()
        };
        path::child(found, &member)?;
        path.push(member);
    }
    Some(path)
}

fn step<'a>(value: &'a Value, token: &String) -> Option<&'a Value> {
    match value {
        Value::Array(items) => items.get(token.parse::<usize>().ok()?),
        _ => value.get(token),
    }
}

/// Returns the path of a list or map above the field that is owned as a whole.
fn whole<'a>(live: &Value, path: &'a [String]) -> Option<&'a [String]> {
    (1..path.len()).map(|length| &path[..length]).find(|above| {
        let mut nodes = entries(live).filter_map(|entry| entry.at(above)).peekable();
        nodes.peek().is_some() && nodes.all(member::is_leaf)
    })
}
