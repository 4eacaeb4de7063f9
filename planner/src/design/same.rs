//! Compares two configurations of one object.

use crate::document::{Entry, Map, Node, Value};

/// Reports whether two configurations with the same identity give the same object. The order of
/// keys plays no part, nor does whether name and namespace are written out, or whether `metadata`,
/// labels and annotations are empty or missing.
pub(crate) fn is_same_object(one: &Map<'_>, other: &Map<'_>) -> bool {
    let of_metadata = |entry: &Entry<'_>| match entry.key.as_ref() {
        "name" | "namespace" => false,
        "labels" | "annotations" => {
            !entry.node.is_null() && !entry.node.as_map().is_some_and(Map::is_empty)
        }
        _ => true,
    };
    let none = Map::default();
    let ours = one.get_map("metadata");
    let theirs = other.get_map("metadata");
    same_entries(one, other, |entry| entry.key != "metadata")
        && same_entries(ours.unwrap_or(&none), theirs.unwrap_or(&none), of_metadata)
}

fn same_entries(one: &Map<'_>, other: &Map<'_>, counts: fn(&Entry<'_>) -> bool) -> bool {
    fn sorted<'m, 't>(map: &'m Map<'t>, counts: fn(&Entry<'_>) -> bool) -> Vec<&'m Entry<'t>> {
        let mut entries: Vec<_> = map.iter().filter(|entry| counts(entry)).collect();
        entries.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        entries
    }
    // Checked first, so that many small components are not each compared at the cost of sorting a
    // large one.
    if one.0.len().abs_diff(other.0.len()) > 4 {
        return false;
    }
    let one = sorted(one, counts);
    let other = sorted(other, counts);
    one.len() == other.len()
        && one.iter().zip(other).all(|(a, b)| a.key == b.key && same(&a.node, &b.node))
}

fn same(one: &Node<'_>, other: &Node<'_>) -> bool {
    match (&one.value, &other.value) {
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| same(one, other))
        }
        (Value::Map(one), Value::Map(other)) => same_entries(one, other, |_| true),
        (one, other) => one == other,
    }
}
