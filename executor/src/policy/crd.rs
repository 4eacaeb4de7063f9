//! Finds what the stored objects of a kind would lose if its CRD were replaced. Pure.
//!
//! An API server drops the fields that a schema lacks whenever it reads an object, and stores the
//! object without them at its next write.

use std::collections::BTreeSet;

use serde_json::Value;

use super::managed_fields::entries;

const PRESERVES: &str = "x-kubernetes-preserve-unknown-fields";

/// A CRD as the cluster has it, and the one that is to replace it.
#[derive(Clone, Copy)]
pub(crate) struct Replacement<'a> {
    pub(crate) live: &'a Value,
    pub(crate) target: &'a Value,
}

impl<'a> Replacement<'a> {
    /// Returns a version in which objects have been stored, and that the target lacks.
    pub(crate) fn stored_version(self) -> Option<&'a str> {
        let stored = self.live["status"]["storedVersions"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        stored.into_iter().find(|name| version(self.target, name).is_null())
    }

    /// Returns the served versions in which objects could show a loss. There are none if the target
    /// only adds.
    pub(crate) fn versions_to_check(self) -> Vec<&'a str> {
        let served = versions(self.live)
            .filter(|version| version["served"] == true)
            .filter_map(|version| version["name"].as_str());
        let is_narrowed = |name: &&str| {
            version(self.target, name).is_null()
                || narrows(schema(self.live, name), schema(self.target, name))
        };
        served.filter(is_narrowed).collect()
    }

    /// Returns what an object would lose that was read in `name`: paths of fields, and versions in
    /// which it was written.
    pub(crate) fn lost(self, name: &str, object: &Value) -> BTreeSet<String> {
        let written =
            entries(object).filter_map(|entry| Some(entry.api_version()?.rsplit_once('/')?.1));
        let dropped = written.filter(|version_name| {
            version(self.target, version_name).is_null()
                && !version(self.live, version_name).is_null()
        });
        let mut lost = dropped.map(|name| format!("version {name}")).collect();
        if !version(self.target, name).is_null() {
            collect(object, (schema(self.live, name), schema(self.target, name)), "", &mut lost);
        }
        lost
    }
}

fn versions(crd: &Value) -> impl Iterator<Item = &Value> {
    crd["spec"]["versions"].as_array().into_iter().flatten()
}

fn version<'a>(crd: &'a Value, name: &str) -> &'a Value {
    versions(crd).find(|version| version["name"] == name).unwrap_or(&Value::Null)
}

fn schema<'a>(crd: &'a Value, name: &str) -> &'a Value {
    &version(crd, name)["schema"]["openAPIV3Schema"]
}

/// Returns the schema of a member of a map, if it has one.
fn member<'a>(schema: &'a Value, key: &str) -> Option<&'a Value> {
    schema["properties"]
        .get(key)
        .or(schema.get("additionalProperties").filter(|additional| **additional != false))
}

/// Reports whether `live` allows a field that `target` would drop.
fn narrows(live: &Value, target: &Value) -> bool {
    let drops = |inner: &Value, other: Option<&Value>| {
        other.map_or(target[PRESERVES] != true, |target_schema| narrows(inner, target_schema))
    };
    (live[PRESERVES] == true && target[PRESERVES] != true)
        || live["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .any(|(key, inner)| drops(inner, member(target, key)))
        || ["additionalProperties", "items"]
            .iter()
            .any(|key| live.get(key).is_some_and(|live_schema| drops(live_schema, target.get(key))))
}

fn collect(
    value: &Value,
    (live, target): (&Value, &Value),
    path: &str,
    lost: &mut BTreeSet<String>,
) {
    if let (Some(items), Some(of_items)) = (value.as_array(), target.get("items")) {
        for item in items {
            collect(item, (&live["items"], of_items), &format!("{path}[]"), lost);
        }
    }
    let is_resource = path.is_empty() || target["x-kubernetes-embedded-resource"] == true;
    for (key, inner) in value.as_object().into_iter().flatten() {
        if is_resource && ["apiVersion", "kind", "metadata"].contains(&key.as_str()) {
            continue;
        }
        // Keys that no schema names are the object's own data, and may be secret.
        let shown = if live["properties"].get(key).is_some() { key } else { "*" };
        let path = if path.is_empty() { shown.to_owned() } else { format!("{path}.{shown}") };
        let of_live = member(live, key).unwrap_or(&Value::Null);
        match member(target, key) {
            Some(of_target) => collect(inner, (of_live, of_target), &path, lost),
            None if target[PRESERVES] == true || is_default(inner, of_live) => {}
            None => _ = lost.insert(path),
        }
    }
}

/// Reports whether a value is what the API server fills in when it reads an object without it, so
/// that nothing is lost with it.
fn is_default(value: &Value, schema: &Value) -> bool {
    let Some(default) = schema.get("default") else { return false };
    let is_filled_in = |(key, inner): (&String, &Value)| match default.get(key) {
        Some(given) => given == inner,
        None => is_default(inner, &schema["properties"][key]),
    };
    default == value || value.as_object().is_some_and(|map| map.iter().all(is_filled_in))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn crd(versions: &[&str], spec: &Value) -> Value {
        let schema = json!({"openAPIV3Schema": {"properties": {"spec": spec}}});
        let all: Value = versions
            .iter()
            .map(|name| json!({"name": name, "served": true, "schema": schema}))
            .collect();
        json!({"spec": {"versions": all}, "status": {"storedVersions": [versions[0]]}})
    }

    #[test]
    fn field_is_lost_only_if_the_target_drops_it_and_it_is_no_default() {
        let fields = |fields: Value| json!({"properties": fields});
        let filled = json!({"default": {}, "properties": {"keep": {"default": 7}}});
        let list = |inner| fields(json!({"l": {"items": fields(inner)}}));
        for (live, target, spec, is_checked, lost) in [
            (
                fields(json!({"a": {}})),
                fields(json!({"a": {}, "b": {}})),
                json!({"a": 1}),
                false,
                "",
            ),
            (
                fields(json!({"a": {}, "b": {}})),
                fields(json!({"a": {}})),
                json!({"a": 1}),
                true,
                "",
            ),
            (
                fields(json!({"a": {}, "b": {}})),
                fields(json!({"a": {}})),
                json!({"a": 1, "b": 2}),
                true,
                "spec.b",
            ),
            (fields(json!({"b": {}})), json!({PRESERVES: true}), json!({"b": 2}), false, ""),
            (
                json!({PRESERVES: true}),
                fields(json!({"a": {}})),
                json!({"a": 1, "token": 2}),
                true,
                "spec.*",
            ),
            (fields(json!({"b": filled})), fields(json!({})), json!({"b": {"keep": 7}}), true, ""),
            (
                fields(json!({"b": filled})),
                fields(json!({})),
                json!({"b": {"keep": 8}}),
                true,
                "spec.b",
            ),
            (
                list(json!({"a": {}, "b": {}})),
                list(json!({"a": {}})),
                json!({"l": [{"a": 1}, {"b": 2}]}),
                true,
                "spec.l[].b",
            ),
        ] {
            let change = Replacement { live: &crd(&["v1"], &live), target: &crd(&["v1"], &target) };
            let found = Vec::from_iter(
                change.lost("v1", &json!({"kind": "A", "metadata": {"name": "a"}, "spec": spec})),
            );
            assert_eq!(
                (change.versions_to_check() == ["v1"], found.join(" ").as_str()),
                (is_checked, lost),
                "{spec}"
            );
        }
    }

    #[test]
    fn version_is_lost_if_objects_are_stored_or_were_written_in_it() {
        let target = &crd(&["v1"], &json!({}));
        assert_eq!(
            Replacement { live: &crd(&["v2", "v1"], &json!({})), target }.stored_version(),
            Some("v2")
        );
        let served = Replacement { live: &crd(&["v1", "v2"], &json!({})), target };
        assert_eq!((served.stored_version(), served.versions_to_check()), (None, vec!["v2"]));
        let written = |version| {
            json!({
                "metadata": {"managedFields": [{"manager": "a", "apiVersion": version}]},
            })
        };
        assert_eq!(Vec::from_iter(served.lost("v2", &written("a.example/v2"))), ["version v2"]);
        assert!(served.lost("v2", &written("a.example/v1")).is_empty());
    }
}
