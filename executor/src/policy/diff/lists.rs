//! Matches the items of a list with those of its next version: by their keys, or else by the
//! longest common subsequence. Pure.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use similar::{Algorithm, DiffTag, capture_diff_slices};

/// Lists of maps that Kubernetes merges by key
/// (<https://kubernetes.io/docs/reference/using-api/server-side-apply/#merge-strategy>). Others may
/// add items to them.
const KEYED: [(&str, &[&str]); 21] = [
    ("containers", &["name"]),
    ("initContainers", &["name"]),
    ("ephemeralContainers", &["name"]),
    ("volumes", &["name"]),
    ("env", &["name"]),
    ("imagePullSecrets", &["name"]),
    ("webhooks", &["name"]),
    ("matchConditions", &["name"]),
    ("resourceClaims", &["name"]),
    ("schedulingGates", &["name"]),
    ("versions", &["name"]),
    ("secrets", &["name"]),
    ("volumeMounts", &["mountPath"]),
    ("volumeDevices", &["devicePath"]),
    ("hostAliases", &["ip"]),
    ("topologySpreadConstraints", &["topologyKey", "whenUnsatisfiable"]),
    ("ports", &["containerPort", "protocol"]),
    ("ports", &["port", "protocol"]),
    ("conditions", &["type"]),
    ("ownerReferences", &["uid"]),
    ("resources", &["resourceName"]),
];

/// Maximum number of pairs of changed items whose likeness is computed. Beyond it, they are matched
/// in their order.
const MAX_PAIRS: usize = 10_000;

/// The fields that tell the items of a list apart.
pub(super) type ListKeyFields = &'static [&'static str];

/// Positions of an item in the old and the new list. One is `None` if it is added or removed.
pub(super) type IndexPair = (Option<usize>, Option<usize>);

/// Returns every item of both lists once, and the key by which they were matched, if any.
pub(super) fn matched(
    field: &str,
    old: &[Value],
    new: &[Value],
) -> (Vec<IndexPair>, Option<ListKeyFields>) {
    // Most lists of custom resources have names, and so do ports, whose numbers change more often.
    let has_names = old.iter().all(|item| item.get("name").is_some());
    let by_name = if has_names { positions(&["name"], new, old) } else { None };
    let Some((key, before)) = by_name.or_else(|| by_key(field, new, old)) else {
        return (by_subsequence(old, new), None);
    };
    let mut removed: HashSet<_> = (0..old.len()).collect();
    before.iter().flatten().for_each(|ix| _ = removed.remove(ix));
    // Another port or path in the same place is a change of that item, and so is a new name for the
    // same content.
    let is_changed = |ix: usize| {
        let others = |item: &Value| {
            leaves(item).into_iter().filter(|(path, _)| path != "/name").collect::<HashSet<_>>()
        };
        old.get(ix).is_some_and(|item| key != ["name"] || others(item) == others(&new[ix]))
    };
    let pair = |(ix, before): (usize, Option<usize>)| {
        (
            before.or_else(|| {
                (removed.contains(&ix) && is_changed(ix) && removed.remove(&ix)).then_some(ix)
            }),
            Some(ix),
        )
    };
    let kept: Vec<IndexPair> = before.into_iter().enumerate().map(pair).collect();
    (
        (0..old.len())
            .filter(|ix| removed.contains(ix))
            .map(|ix| (Some(ix), None))
            .chain(kept)
            .collect(),
        Some(key),
    )
}

/// Returns for each item the position of the other one with the same key. `None` if the list is not
/// known to have a key, or if not every item has a key of its own.
pub(super) fn by_key(
    field: &str,
    items: &[Value],
    others: &[Value],
) -> Option<(ListKeyFields, Vec<Option<usize>>)> {
    KEYED
        .iter()
        .filter(|(list, _)| *list == field)
        .find_map(|(_, key)| positions(key, items, others))
}

fn positions(
    key: ListKeyFields,
    items: &[Value],
    others: &[Value],
) -> Option<(ListKeyFields, Vec<Option<usize>>)> {
    if !items.iter().all(|item| item.get(key[0]).is_some()) {
        return None;
    }
    let of = |item: &Value| key.iter().map(|part| key_part(item, part)).collect::<Vec<_>>();
    let declared: HashSet<_> = items.iter().map(of).collect();
    let positions: HashMap<_, _> =
        others.iter().enumerate().map(|(ix, other)| (of(other), ix)).collect();
    let unique = declared.len() == items.len() && positions.len() == others.len();
    unique.then(|| (key, items.iter().map(|item| positions.get(&of(item)).copied()).collect()))
}

pub(super) fn key_part(item: &Value, part: &str) -> String {
    match item.get(part) {
        Some(Value::String(text)) => text.clone(),
        Some(value) if !value.is_null() => value.to_string(),
        _ if part == "protocol" => "TCP".into(),
        _ => String::new(),
    }
}

fn by_subsequence(old: &[Value], new: &[Value]) -> Vec<IndexPair> {
    let mut pairs = Vec::new();
    for op in capture_diff_slices(Algorithm::Myers, old, new) {
        let (tag, from, to) = op.as_tag_tuple();
        let within = match tag {
            DiffTag::Replace if from.len() * to.len() <= MAX_PAIRS => {
                by_likeness(&old[from.clone()], &new[to.clone()])
            }
            _ => {
                let some = |ix: usize, count: usize| (ix < count).then_some(ix);
                (0..from.len().max(to.len()))
                    .map(|ix| (some(ix, from.len()), some(ix, to.len())))
                    .collect()
            }
        };
        pairs.extend(
            within.into_iter().map(|(a, b)| (a.map(|a| from.start + a), b.map(|b| to.start + b))),
        );
    }
    pairs
}

/// Matches changed items in their order, so that the pairs have as many values in common as
/// possible.
fn by_likeness(old: &[Value], new: &[Value]) -> Vec<IndexPair> {
    let [old, new] = [old, new].map(|items| items.iter().map(leaves).collect::<Vec<_>>());
    let likeness = |a: usize, b: usize| 1 + 2 * old[a].intersection(&new[b]).count();
    // The best sum for the items from these positions on.
    let mut best = vec![vec![0; new.len() + 1]; old.len() + 1];
    for a in (0..old.len()).rev() {
        for b in (0..new.len()).rev() {
            best[a][b] =
                (likeness(a, b) + best[a + 1][b + 1]).max(best[a + 1][b]).max(best[a][b + 1]);
        }
    }
    let mut a = 0;
    let mut b = 0;
    let mut pairs = Vec::new();
    while a < old.len() || b < new.len() {
        let pair = if a < old.len()
            && b < new.len()
            && best[a][b] == likeness(a, b) + best[a + 1][b + 1]
        {
            (Some(a), Some(b))
        } else if a < old.len() && best[a][b] == best[a + 1][b] {
            (Some(a), None)
        } else {
            (None, Some(b))
        };
        a += usize::from(pair.0.is_some());
        b += usize::from(pair.1.is_some());
        pairs.push(pair);
    }
    pairs
}

/// Returns the scalars in a value, each with the keys that lead to it. Of a text such as
/// `--level=debug`, the part before `=` counts as one too.
fn leaves(value: &Value) -> HashSet<(String, String)> {
    let mut leaves = HashSet::new();
    let mut open = vec![(String::new(), value)];
    while let Some((path, value)) = open.pop() {
        match value {
            Value::Object(map) => {
                open.extend(map.iter().map(|(key, value)| (format!("{path}/{key}"), value)))
            }
            Value::Array(items) => open.extend(items.iter().map(|item| (path.clone(), item))),
            _ => {
                let flag = value.as_str().and_then(|text| text.split_once('='));
                leaves.extend(flag.map(|(flag, _)| (path.clone(), flag.to_owned())));
                leaves.insert((path, value.to_string()));
            }
        }
    }
    leaves
}
