//! Removes the spaces that Meshery's editor inserts into keys (`image Pull Policy`).
//!
//! No Kubernetes field has a space in its name. Keys that users choose are never changed: those in
//! `data`, `stringData` and `binaryData` of ConfigMaps and Secrets, in `metadata.labels` and
//! `metadata.annotations` at any depth, in `matchLabels` and in `nodeSelector`. Under `properties`
//! these words are field names of a schema, and the keys below them are changed like all others.

use std::borrow::Cow;

use crate::document::{At, Entry, LazyPath, Map, Node, Path, Value};

/// A change to a key.
pub(super) enum KeyFinding<'a> {
    /// Its spaces were removed.
    Renamed {
        /// Its new path, relative to the configuration.
        below: LazyPath<'a>,
        /// The key with its spaces.
        key: &'a str,
    },
    /// It was removed, because it equals an earlier key that has a different value.
    Clash {
        /// Path that the second key would have, relative to the configuration.
        below: LazyPath<'a>,
        /// The key without spaces.
        key: &'a str,
        /// Position of the second value.
        at: At,
        /// Position of the first value.
        earlier: At,
    },
}

/// Receives the findings.
type FindingCallback<'a> = &'a mut dyn FnMut(KeyFinding<'_>);

/// Removes spaces from the keys of a configuration and reports each change. Of keys that become
/// equal, the first is kept.
pub(super) fn tidy(configuration: &mut Map<'_>, kind: &str, report: FindingCallback<'_>) {
    tidy_map(configuration, matches!(kind, "ConfigMap" | "Secret"), None, &Path::root, report);
}

/// `parent` is the key of the map, unless the map is the configuration or an item of a list.
fn tidy_map(
    map: &mut Map<'_>,
    holds_data: bool,
    parent: Option<&str>,
    here: LazyPath<'_>,
    report: FindingCallback<'_>,
) {
    if map.iter().any(|entry| entry.key.contains(' ')) {
        join_keys(map, here, report);
    }
    for Entry { key, node } in &mut map.0 {
        let key: &str = key;
        let is_collection = matches!(node.value, Value::Map(_) | Value::List(_));
        if is_collection && !users_own(parent, key, holds_data) {
            tidy_node(node, Some(key), &|| here().key(key), report);
        }
    }
}

fn tidy_node(
    node: &mut Node<'_>,
    key: Option<&str>,
    here: LazyPath<'_>,
    report: FindingCallback<'_>,
) {
    match &mut node.value {
        Value::Map(map) => tidy_map(map, false, key, here, report),
        Value::List(list) => {
            for (index, item) in list.iter_mut().enumerate() {
                tidy_node(item, None, &|| here().index(index), report);
            }
        }
        _ => {}
    }
}

fn join_keys(map: &mut Map<'_>, here: LazyPath<'_>, report: FindingCallback<'_>) {
    let entries = std::mem::take(&mut map.0);
    let mut seen = std::collections::HashMap::<_, usize>::with_capacity(entries.len());
    for mut entry in entries {
        if entry.key.contains(' ') {
            let key = joined(&entry.key);
            let below = || here().key(&key);
            report(KeyFinding::Renamed { below: &below, key: &entry.key });
            entry.key = key;
        }
        match seen.get(&entry.key).map(|&index| &map.0[index].node) {
            Some(earlier) if earlier.same_as(&entry.node) => {}
            Some(&Node { at: earlier, .. }) => {
                let below = || here().key(&entry.key);
                report(KeyFinding::Clash {
                    below: &below,
                    key: &entry.key,
                    at: entry.node.at,
                    earlier,
                });
            }
            None => {
                seen.insert(entry.key.clone(), map.0.len());
                map.0.push(entry);
            }
        }
    }
}

fn joined<'t>(key: &str) -> Cow<'t, str> {
    // The only word in which the editor changes more than spaces.
    if key == "CA Bundle" {
        return Cow::Borrowed("caBundle");
    }
    Cow::Owned(key.chars().filter(|&c| c != ' ').collect())
}

/// Reports whether the user chose the keys of the map under `key`.
fn users_own(parent: Option<&str>, key: &str, holds_data: bool) -> bool {
    match key {
        "data" | "stringData" | "binaryData" => holds_data,
        "labels" | "annotations" => parent == Some("metadata"),
        "matchLabels" | "nodeSelector" => parent != Some("properties"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{Limits, Text, map_to_json, read};

    fn tidied(kind: &str, json: &str) -> (String, Vec<String>) {
        let (node, _) = read(Text::new(json), &Limits::default());
        let Some(Node { value: Value::Map(mut map), .. }) = node else { panic!("a map") };
        let mut clashes = Vec::new();
        tidy(&mut map, kind, &mut |finding| {
            if let KeyFinding::Clash { below, .. } = finding {
                clashes.push(below().to_string());
            }
        });
        (map_to_json(&map), clashes)
    }

    #[test]
    fn fields_are_put_together_at_any_depth() {
        let (json, clashes) = tidied(
            "Deployment",
            r#"{"spec":{"a b":[{"image Pull Policy":"Always X"},[{"c d":1}]]},"CA Bundle":""}"#,
        );
        assert_eq!(
            json,
            r#"{"spec":{"ab":[{"imagePullPolicy":"Always X"},[{"cd":1}]]},"caBundle":""}"#
        );
        assert!(clashes.is_empty());
    }

    #[test]
    fn names_that_the_user_chose_are_left_alone() {
        let mine =
            r#"{"metadata":{"labels":{"a b":"1"},"annotations":{"c d":"2"}},"data":{"e f":"3"}}"#;
        assert_eq!(tidied("ConfigMap", mine).0, mine);
        let (json, _) = tidied(
            "Deployment",
            r#"{"data":{"e f":"3"},"spec":{"selector":{"match Labels":{"g h":"4"}}}}"#,
        );
        assert_eq!(json, r#"{"data":{"ef":"3"},"spec":{"selector":{"matchLabels":{"g h":"4"}}}}"#);
    }

    #[test]
    fn in_a_schema_the_same_words_are_fields() {
        let (json, _) = tidied(
            "CustomResourceDefinition",
            r#"{"properties":{"nodeSelector":{"additional Properties":{}}}}"#,
        );
        assert_eq!(json, r#"{"properties":{"nodeSelector":{"additionalProperties":{}}}}"#);
    }

    #[test]
    fn two_keys_that_become_one_are_reported() {
        let (json, clashes) = tidied("Pod", r#"{"spec":{"a b":1,"ab":2}}"#);
        assert_eq!(json, r#"{"spec":{"ab":1}}"#);
        assert_eq!(clashes, ["spec.ab"]);
        assert_eq!(tidied("Pod", r#"{"spec":{"a b":1,"ab":1}}"#), (json, Vec::new()));
    }
}
