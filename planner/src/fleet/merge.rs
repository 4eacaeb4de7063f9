//! Merges a patch into an object, as `kubectl patch` does for the lists of a pod. A JSON merge patch would replace `containers`, and so
//! drop everything but the image that its author meant to change.

use std::collections::HashMap;

use crate::document::{At, Entry, Map, Node, Value};

const DIRECTIVE: &str = "$patch";

/// Returns the key that identifies the items of a list; `None` if the list is replaced.
fn key_of(parent: &str, list: &str) -> Option<&'static str> {
    Some(match (parent, list) {
        (_, "containers" | "initContainers" | "env" | "volumes") | ("spec", "imagePullSecrets") | ("", "webhooks") => {
            "name"
        }
        (_, "volumeMounts") => "mountPath",
        ("containers" | "initContainers", "ports") => "containerPort",
        ("spec", "ports") => "port",
        _ => return None,
    })
}

fn directive<'n>(item: &'n Node<'_>) -> Option<&'n str> {
    item.get(&[DIRECTIVE])?.as_str()
}

fn identity<'n>(item: &'n Node<'_>, key: &str) -> Option<&'n str> {
    match &item.get(&[key])?.value {
        Value::String(text) | Value::Number(text) => Some(text),
        _ => None,
    }
}

/// `name` is the key under which the map lies. The error says what is wrong with the patch, and where.
pub(super) fn merge(object: &mut Map<'_>, patch: &Map<'static>, name: &str) -> Result<(), (At, String)> {
    let positions: HashMap<_, _> = object.iter().map(|it| it.key.clone()).zip(0..).collect();
    let mut removed = vec![false; object.0.len()];
    for Entry { key, node } in patch.iter() {
        if key == DIRECTIVE {
            return Err((
                node.at,
                format!("`{DIRECTIVE}` is only for the items of a list that is merged, as `delete` or `replace`"),
            ));
        }
        let position = match (positions.get(key.as_ref()).copied(), node.is_null()) {
            (position, true) => {
                position.into_iter().for_each(|it: usize| removed[it] = true);
                continue;
            }
            (Some(position), false) => position,
            (None, false) => {
                object.0.push(Entry { key: key.clone(), node: Node::new(node.at, Value::Null) });
                object.0.len() - 1
            }
        };
        merge_value(&mut object.0[position].node, node, name, key)?;
    }
    let mut removed = removed.into_iter();
    object.0.retain(|_| removed.next() != Some(true));
    Ok(())
}

fn merge_value(value: &mut Node<'_>, patch: &Node<'static>, parent: &str, name: &str) -> Result<(), (At, String)> {
    let empty = match (&mut value.value, &patch.value) {
        (Value::Map(map), Value::Map(patch)) => return merge(map, patch, name),
        (Value::List(list), Value::List(patch)) => return merge_list(list, patch, key_of(parent, name), name),
        (_, Value::Map(_)) => Value::Map(Map::default()),
        (_, Value::List(_)) => Value::List(Vec::new()),
        _ => {
            *value = patch.clone();
            return Ok(());
        }
    };
    *value = Node::new(patch.at, empty);
    merge_value(value, patch, parent, name)
}

fn merge_list(
    list: &mut Vec<Node<'_>>,
    patch: &[Node<'static>],
    key: Option<&str>,
    name: &str,
) -> Result<(), (At, String)> {
    let is_marker = |it: &Node<'_>| directive(it) == Some("replace") && it.as_map().is_some_and(|it| it.0.len() == 1);
    // A custom resource may have a list of this name with other items.
    let key = key.filter(|key| {
        !patch.iter().any(is_marker) && !list.is_empty() && list.iter().all(|it| identity(it, key).is_some())
    });
    if key.is_none() || patch.is_empty() {
        list.clear();
    }
    let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
    for (position, item) in list.iter().enumerate() {
        positions.entry(key.and_then(|key| identity(item, key)).unwrap_or_default().into()).or_default().push(position);
    }
    for item in patch.iter().filter(|it| !is_marker(it)) {
        let wanted = key.map(|key| {
            identity(item, key)
                .ok_or_else(|| (item.at, format!("each item of `{name}` needs its `{key}`, by which it is merged")))
        });
        // One port can be listed for each of the three protocols.
        let protocol = |it: &Node<'_>| identity(it, "protocol").unwrap_or("TCP").to_owned();
        let same = wanted.transpose()?.and_then(|it| positions.get(it)).into_iter().flatten().take(3).copied();
        let position = same.filter(|&it| !list[it].is_null()).min_by_key(|&it| protocol(&list[it]) != protocol(item));
        let position = position.filter(|&it| identity(item, "protocol").is_none_or(|own| own == protocol(&list[it])));
        match (position, directive(item) == Some("delete")) {
            (Some(position), true) => list[position].value = Value::Null,
            (None, true) => {
                return Err((
                    item.at,
                    format!("`{name}` has no such item to delete, or is a list that is replaced as a whole"),
                ));
            }
            (Some(position), false) => merge_value(&mut list[position], item, "", name)?,
            (None, false) => merge_value(list.push_mut(Node::new(item.at, Value::Null)), item, "", name)?,
        }
    }
    list.retain(|it| key.is_none() || !it.is_null());
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::document::{self, Limits, Text};

    fn merged(object: &str, patch: &str) -> Result<Json, String> {
        let [mut object, patch] = [object, patch].map(|text| {
            let node = document::read(Text::new(text), &Limits::default()).0.unwrap();
            node.owned(&|at| at).as_map().unwrap().clone()
        });
        merge(&mut object, &patch, "").map_err(|(_, why)| why)?;
        Ok(serde_json::from_str(&document::map_to_json(&object)).unwrap())
    }

    #[test]
    fn lists_that_kubectl_would_get_wrong_or_does_not_know() {
        let dns = "spec: {ports: [{port: 53, protocol: UDP}, {port: 53}]}";
        for (object, patch, wanted) in [
            (
                dns,
                "spec: {ports: [{port: 53, name: t}]}",
                "spec: {ports: [{port: 53, protocol: UDP}, {port: 53, name: t}]}",
            ),
            (dns, "spec: {ports: [{port: 53, protocol: UDP, $patch: delete}]}", "spec: {ports: [{port: 53}]}"),
            (dns, "spec: {ports: []}", "spec: {ports: []}"),
            ("env: [A=1]", "env: [B=2]", "env: [B=2]"),
            ("env: [{name: A}]", "env: [{name: B, value: $(A)}]", "env: [{name: A}, {name: B, value: $(A)}]"),
        ] {
            assert_eq!(merged(object, patch), merged(wanted, "{}"), "{patch}");
        }
        for (patch, part) in [
            ("env: [{value: x}]", "needs its `name`"),
            ("env: [{name: B, $patch: delete}]", "no such item"),
            ("a: {$patch: delete}", "only for"),
        ] {
            assert!(merged("env: [{name: A}]", patch).unwrap_err().contains(part), "{patch}");
        }
    }

    fn maps() -> impl Strategy<Value = Json> {
        let leaf = prop::sample::select(vec![json!(null), json!(1), json!("a"), json!([1, 2]), json!([3])]);
        let value = leaf.prop_recursive(3, 20, 3, |inner| {
            prop::collection::btree_map("[abc]", inner, 0..3).prop_map(|it| json!(it))
        });
        prop::collection::btree_map("[abc]", value, 0..3).prop_map(|it| json!(it))
    }

    fn holds(result: &Json, object: &Json, patch: &Json) -> bool {
        ["a", "b", "c"].into_iter().all(|key| match patch.get(key) {
            None => result.get(key) == object.get(key),
            Some(Json::Null) => result.get(key).is_none(),
            Some(inner @ Json::Object(_)) => result[key].is_object() && holds(&result[key], &object[key], inner),
            Some(value) => result[key] == *value,
        })
    }

    proptest! {
        #![proptest_config(Config { cases: 1_000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

        #[test]
        fn what_a_patch_names_is_set_or_gone_and_all_else_stays(object in maps(), patch in maps()) {
            prop_assert!(holds(&merged(&object.to_string(), &patch.to_string()).unwrap(), &object, &patch));
        }
    }
}
