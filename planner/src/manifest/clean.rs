//! Removes fields from a configuration that do not belong in an object, and finds likely mistakes
//! in it.
//!
//! Messages contain names of fields and keys, never values.

use std::{borrow::Cow, collections::HashMap};

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{
    exported,
    marks::{COMPONENT_ID, DESIGN_ID, DESIGN_VERSION},
    values,
};
use crate::{
    document::{At, Entry, Map, Node, Path, Value},
    problem::quoted,
};

/// Annotations that record what kubectl or the executor has applied. Copied into a design, they
/// would describe an earlier apply and not this one.
const OF_APPLIERS: [&str; 4] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    "switchyard.dev/applied",
    "switchyard.dev/depends-on",
    "switchyard.dev/tracking-id",
];
const SERVER_OWNED: [&str; 8] = [
    "managedFields",
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "selfLink",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
];

/// Result of [`clean`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Cleaned {
    /// Removed fields that the API server sets, as paths relative to the configuration.
    pub(crate) server_fields: Vec<String>,
    /// Whether `generateName` was removed.
    pub(crate) generate_name: bool,
    /// Likely mistakes.
    pub(crate) suspicious: Vec<Suspicion>,
    /// Number of likely mistakes that are not listed.
    pub more: usize,
}

/// A likely mistake.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Suspicion {
    /// Path relative to the configuration.
    pub path: Path,
    /// Position in the document.
    pub at: At,
    /// What is wrong, and what to do.
    pub message: String,
    /// What happens if the object is deployed like this.
    pub effect: Effect,
}

/// The consequence of a likely mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The object is deployed as the rest of its component describes it.
    Harmless,
    /// The API server refuses the object.
    Refused,
    /// The object is deployed, but not as it was meant.
    Wrong,
}

impl Cleaned {
    /// Maximum number of mistakes listed for one component: a map can have hundreds of thousands of
    /// keys.
    const MOST: usize = 1_000;

    fn suspect(
        &mut self,
        effect: Effect,
        at: At,
        path: impl FnOnce() -> Path,
        message: impl FnOnce() -> String,
    ) {
        match self.suspicious.len() {
            Self::MOST => self.more += 1,
            _ => self.suspicious.push(Suspicion { path: path(), at, message: message(), effect }),
        }
    }

    /// Reports a space in the key of a label, an annotation or a data entry.
    fn check_key(&mut self, Entry { key, node }: &Entry<'_>, path: impl FnOnce() -> Path) {
        if key.contains(' ') {
            self.suspect(Effect::Refused, node.at, path, || {
                format!("the key {} contains a space, which Kubernetes rejects", quoted(key))
            });
        }
    }
}

/// Removes fields that the API server sets, and fields that repeat what the component states
/// elsewhere.
pub(crate) fn clean(configuration: &mut Map<'_>, api_version: &str, kind: &str) -> Cleaned {
    let mut cleaned = Cleaned::default();
    if configuration.remove("status").is_some() {
        cleaned.server_fields.push("status".into());
    }
    if let Some(metadata) = configuration.get_map_mut("metadata") {
        cleaned.generate_name =
            metadata.remove("generateName").is_some_and(|node| node.as_str() != Some(""));
        metadata_fields(metadata, &mut cleaned);
    }

    for (key, expected) in [("apiVersion", api_version), ("kind", kind)] {
        if let Some(node) = configuration.remove(key).filter(|node| node.as_str() != Some(expected))
        {
            let given = node.as_str().map_or(String::new(), |given| format!(" {}", quoted(given)));
            let message = format!(
                "`{key}`{given} in the configuration is ignored; the component has {}",
                quoted(expected)
            );
            cleaned.suspect(Effect::Harmless, node.at, || Path::root().key(key), || message);
        }
    }

    // Meshery reads the namespace of a chart here. Objects have no such field.
    let namespace = configuration.find(&["metadata", "namespace"]);
    let same = match (configuration.get("namespace"), namespace) {
        (Some(top), Some(inner)) => top.value == inner.value,
        (top, _) => top.is_none_or(Node::is_null),
    };
    if let Some(node) = configuration.remove("namespace")
        && !same
    {
        let message = "`namespace` at the top of the configuration has no effect; move it to \
                       `metadata.namespace`";
        cleaned.suspect(
            Effect::Wrong,
            node.at,
            || Path::root().key("namespace"),
            || message.into(),
        );
    }

    content(configuration, api_version, kind, &mut cleaned);
    cleaned
}

/// Removes from a Kubernetes manifest what a cluster or an earlier deployment has set. Generators
/// and `kubectl get` write these fields as a matter of course, so the result lists only the fields
/// that a person might have chosen.
pub(crate) fn clean_manifest(object: &mut Map<'_>, api_version: &str, kind: &str) -> Cleaned {
    let mut cleaned = Cleaned::default();
    let is_exported = object.str_at(&["metadata", "uid"]).is_some_and(|uid| !uid.is_empty());

    object.remove("status");
    for (within, ownership_key) in
        [("labels", DESIGN_ID), ("annotations", DESIGN_VERSION), ("annotations", COMPONENT_ID)]
    {
        exported::remove(object, &["metadata", within], ownership_key);
    }
    if let Some(metadata) = object.get_map_mut("metadata") {
        metadata_fields(metadata, &mut cleaned);
    }
    cleaned.server_fields =
        if is_exported { exported::clean(object, api_version, kind) } else { Vec::new() };

    content(object, api_version, kind, &mut cleaned);
    cleaned
}

fn content(configuration: &mut Map<'_>, api_version: &str, kind: &str, cleaned: &mut Cleaned) {
    if api_version == "v1" && matches!(kind, "Secret" | "ConfigMap") {
        data(configuration, kind, cleaned);
    }
    for values::Wrong { path, at, message } in values::wrong(configuration, api_version, kind) {
        cleaned.suspect(Effect::Refused, at, || path, || message);
    }
}

fn metadata_fields(metadata: &mut Map<'_>, cleaned: &mut Cleaned) {
    for field in SERVER_OWNED {
        if metadata.remove(field).is_some() {
            cleaned.server_fields.push(format!("metadata.{field}"));
        }
    }

    if let Some(annotations) = metadata.get_map_mut("annotations") {
        for key in OF_APPLIERS {
            if annotations.remove(key).is_some() {
                cleaned
                    .server_fields
                    .push(Path::root().keys(&["metadata", "annotations", key]).into());
            }
        }
    }

    for field in ["labels", "annotations"] {
        let Some(map) = metadata.get_map(field) else { continue };
        for entry in map.iter() {
            let path = || Path::root().keys(&["metadata", field, &entry.key]);
            let is_ownership_key =
                matches!(entry.key.as_ref(), DESIGN_ID | DESIGN_VERSION | COMPONENT_ID);
            if !is_ownership_key && entry.node.is_other_than_string() {
                let type_name = entry.node.value.type_name();
                cleaned.suspect(Effect::Refused, entry.node.at, path, || {
                    format!(
                        "{} is {type_name} and must be a string; put it in quotes",
                        quoted(&entry.key)
                    )
                });
            }
            cleaned.check_key(entry, path);
        }
    }
}

/// Reports whether the entries of a field are bytes, which JSON contains as base64.
fn is_base64_wanted(kind: &str, field: &str) -> bool {
    matches!((kind, field), ("Secret", "data") | ("ConfigMap", "binaryData"))
}

/// Returns the hint for a value that is not base64.
fn way_out(kind: &str) -> &'static str {
    match kind {
        "Secret" => "put plain text in `stringData`",
        _ => "put plain text in `data`",
    }
}

/// Checks the data of a Secret or ConfigMap, and converts `stringData` to `data`. If `stringData`
/// were applied as it is, a key that is later removed from the design would stay in the cluster,
/// because the API server owns the `data` it made from it.
fn data(configuration: &mut Map<'_>, kind: &str, cleaned: &mut Cleaned) {
    for field in ["data", "stringData", "binaryData"] {
        let Some(map) = configuration.get_map(field) else {
            continue;
        };
        for entry in map.iter() {
            let path = || Path::root().keys(&[field, &entry.key]);
            if entry.node.is_other_than_string() {
                let type_name = entry.node.value.type_name();
                cleaned.suspect(Effect::Refused, entry.node.at, path, || {
                    let key = quoted(&entry.key);
                    format!("the entry {key} is {type_name} and must be a string; put it in quotes")
                });
            }
            if is_base64_wanted(kind, field)
                && entry.node.as_str().is_some_and(|text| !values::is_base64(text))
            {
                cleaned.suspect(Effect::Refused, entry.node.at, path, || {
                    format!("the entry {} is not base64; {}", quoted(&entry.key), way_out(kind))
                });
            }
            cleaned.check_key(entry, path);
        }
    }

    if kind != "Secret" {
        return;
    }
    let has_only_strings = configuration
        .get_map("stringData")
        .is_some_and(|map| map.iter().all(|entry| entry.node.as_str().is_some()));
    let can_add_to_data =
        configuration.get("data").is_none_or(|data| data.is_null() || data.as_map().is_some());
    if !has_only_strings || !can_add_to_data {
        // `stringData` is missing or cannot be converted. The API server will report any mistake.
        return;
    }

    if let Some(Node { value: Value::Map(strings), .. }) = configuration.remove("stringData") {
        let data = configuration.map_mut("data");
        let places: HashMap<Cow<'_, str>, usize> =
            data.iter().enumerate().map(|(index, entry)| (entry.key.clone(), index)).collect();
        for Entry { key, node } in strings.0 {
            let encoded = Node::string(node.at, STANDARD.encode(node.as_str().unwrap_or_default()));
            match places.get(&key) {
                Some(&index) => data.0[index].node = encoded,
                // Keys of `strings` are unique, so `places` need not be updated.
                None => data.0.push(Entry { key, node: encoded }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{Limits, Text, map_to_json, read};

    fn cleaned(api_version: &str, kind: &str, json: &str) -> (String, Cleaned) {
        let (node, _) = read(Text::new(json), &Limits::default());
        let Some(Node { value: Value::Map(mut map), .. }) = node else { panic!("a map") };
        let cleaned = clean(&mut map, api_version, kind);
        (map_to_json(&map), cleaned)
    }

    #[test]
    fn what_the_server_owns_is_dropped() {
        let (json, cleaned) = cleaned(
            "apps/v1",
            "Deployment",
            r#"{"metadata":{"uid":"u","resourceVersion":"1","generation":1,"creationTimestamp":null,"selfLink":"",
            "managedFields":[],"generateName":"x-","finalizers":["a"],"annotations":
            {"kubectl.kubernetes.io/last-applied-configuration":"canary","switchyard.dev/applied":"x","b":"c"}},"status":{"x":1},"spec":{"a":null}}"#,
        );
        assert_eq!(
            json,
            r#"{"metadata":{"finalizers":["a"],"annotations":{"b":"c"}},"spec":{"a":null}}"#
        );
        assert_eq!(cleaned.server_fields.len(), 9);
        assert!(cleaned.generate_name);
        assert_eq!(cleaned.suspicious, []);
    }

    #[test]
    fn what_the_component_says_elsewhere_is_dropped() {
        let (json, cleaned) = cleaned(
            "v1",
            "Pod",
            r#"{"apiVersion":"v1","kind":"Node","namespace":"a","metadata":{"namespace":"b"}}"#,
        );
        assert_eq!(json, r#"{"metadata":{"namespace":"b"}}"#);
        let fields: Vec<_> =
            cleaned.suspicious.iter().map(|suspicion| suspicion.path.to_string()).collect();
        assert_eq!(fields, ["kind", "namespace"]);
    }

    #[test]
    fn string_data_becomes_data_and_wins() {
        let (json, cleaned) = cleaned(
            "v1",
            "Secret",
            r#"{"data":{"a":"eA==","b":"eQ=="},"stringData":{"a":"canary","c":""}}"#,
        );
        assert_eq!(json, r#"{"data":{"a":"Y2FuYXJ5","b":"eQ==","c":""}}"#);
        assert_eq!(cleaned, Cleaned::default());
    }

    #[test]
    fn values_that_must_be_text_are_noticed_and_not_shown() {
        let (json, cleaned) = cleaned(
            "v1",
            "Secret",
            r#"{"metadata":{"labels":{"v":1.10}},"data":{"port":5432},"stringData":{"n":17}}"#,
        );
        assert!(json.contains("1.10") && json.contains("5432") && json.contains("17"));
        let fields: Vec<_> =
            cleaned.suspicious.iter().map(|suspicion| suspicion.path.to_string()).collect();
        assert_eq!(fields, ["metadata.labels.v", "data.port", "stringData.n"]);
        assert!(
            cleaned.suspicious.iter().all(|suspicion| !suspicion.message.contains("5432")
                && !suspicion.message.contains("17"))
        );
    }
}
