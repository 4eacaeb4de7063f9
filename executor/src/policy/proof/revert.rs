//! Reverts an object to what it was before a run, as far as the run has changed it (L9). Pure.
//!
//! The object as it was, seen through our managed-fields entry of that time, is the manifest that was applied then.
//! Applying it restores our values and removes what has come since. Two kinds of fields need more:
//!
//! - Fields that the run took from others, or set for the first time where a default was. Only we own them now, so leaving
//!   them out would remove them. They are applied too, with the values that they had.
//! - As a result, and where we owned a map or list as an empty one, we may own more than before. [`owners`] returns the
//!   managed fields as they were, which the caller sets without changing a value.
//!
//! The recursion is bounded: serde_json parses at most 128 levels.

mod target;

use std::collections::HashMap;

use serde_json::{Map, Value, json};

pub(crate) use self::target::target;
use super::{
    member::Item,
    walk::{Fields, ITSELF},
};

/// The field manager of client-side `kubectl apply`. If the run took over its fields, its whole entry is gone.
const KUBECTL: &str = "kubectl-client-side-apply";
/// The field manager that the API server names for fields without an owner, when an object is applied for the first time.
const NOBODY: &str = "before-first-apply";

/// Returns the version in which the manager has applied the object; `None` if it has not.
pub fn applied_in<'a>(object: &'a Value, manager: &str) -> Option<&'a str> {
    entries(object).iter().find(|entry| is_applier(entry, manager))?["apiVersion"].as_str()
}

/// Returns the manifest that gives the manager's fields the values from before. `before` and `now` are the object then and
/// now, in the same version.
pub fn manifest(before: &Value, now: &Value, manager: &str) -> Value {
    manifest_with(before, now, manager, &[])
}

/// Does the same for a run that may have taken over the fields of these managers.
pub(crate) fn manifest_with(before: &Value, now: &Value, manager: &str, taken_over: &[String]) -> Value {
    let then = fields_of(before, manager);
    let empty = Fields::new();
    let mut ours = then.cloned().unwrap_or_default();
    let others_now = || entries(now).iter().filter(|entry| !is_applier(entry, manager)).filter_map(fields);
    let known: Vec<_> = then.into_iter().chain(others_now()).collect();
    unite(&mut ours, &sole(fields_of(now, manager).unwrap_or(&empty), &known));
    for name in taken_over.iter().map(String::as_str).chain([KUBECTL]).filter(|name| of(now, name).next().is_none()) {
        of(before, name).for_each(|taken| unite(&mut ours, &sole(taken, &known)));
    }
    let others: Vec<_> =
        entries(before).iter().filter(|entry| !is_applier(entry, manager)).filter_map(fields).collect();
    // At the root, an empty set means that nothing is ours.
    let manifest = if ours.is_empty() { None } else { part(&ours, &others, before) };
    let mut manifest = manifest.unwrap_or_else(|| json!({}));
    for key in ["apiVersion", "kind"] {
        manifest[key] = before[key].clone();
    }
    for key in ["name", "namespace"] {
        if let Some(value) = before["metadata"].get(key) {
            manifest["metadata"][key] = value.clone();
        }
    }
    manifest
}

/// Returns the managed fields that the object should have after the manifest was applied: ours as they were, and those of
/// others with what the run took from them. `written` is the object as the run left it. `None` if they are so already.
pub fn owners(before: &Value, written: &Value, now: &Value, manager: &str) -> Option<Value> {
    let mut owners = entries(now).to_vec();
    if entries(before).is_empty() {
        owners.retain(|entry| entry["manager"] != NOBODY);
    }
    // The entry of a repair, whose fields go back to their former owners or to none.
    let is_repair = |entry: &Value| entry["manager"] == manager && entry["operation"] == "Update";
    let repaired = owners.iter().find(|entry| is_repair(entry)).and_then(fields).cloned().unwrap_or_default();
    owners.retain(|entry| !is_repair(entry));
    // Fields without a value have an owner too, but are not in the manifest.
    let mut ours = fields_of(now, manager).cloned().unwrap_or_default();
    unite(&mut ours, fields_of(written, manager).unwrap_or(&Fields::new()));
    unite(&mut ours, &repaired);
    for entry in entries(before).iter().filter(|entry| !is_applier(entry, manager)) {
        let taken = common(fields(entry)?, &ours);
        if taken.is_empty() {
            continue;
        }
        let is_same = |other: &&mut Value| {
            ["manager", "operation", "apiVersion", "subresource"].iter().all(|key| other.get(key) == entry.get(key))
        };
        match owners.iter_mut().find(is_same).map(|entry| &mut entry["fieldsV1"]) {
            Some(Value::Object(fields)) => unite(fields, &taken),
            Some(_) => return None,
            None => {
                let mut entry = entry.clone();
                entry["fieldsV1"] = taken.into();
                owners.push(entry);
            }
        }
    }
    match fields_of(before, manager) {
        Some(_) => {
            let then = entries(before).iter().find(|entry| is_applier(entry, manager))?;
            match owners.iter_mut().find(|entry| is_applier(entry, manager)) {
                Some(ours) => {
                    ours["fieldsV1"] = then["fieldsV1"].clone();
                    ours["apiVersion"] = then["apiVersion"].clone();
                }
                None => owners.push(then.clone()),
            }
        }
        None => owners.retain(|entry| !is_applier(entry, manager)),
    }
    (owners != entries(now)).then(|| owners.into())
}

fn entries(object: &Value) -> &[Value] {
    object["metadata"]["managedFields"].as_array().map_or(&[], Vec::as_slice)
}

fn is_applier(entry: &Value, manager: &str) -> bool {
    entry["manager"] == manager && entry["operation"] == "Apply" && entry["subresource"].is_null()
}

fn fields(entry: &Value) -> Option<&Fields> {
    entry["fieldsV1"].as_object()
}

fn fields_of<'a>(object: &'a Value, manager: &str) -> Option<&'a Fields> {
    entries(object).iter().find(|entry| is_applier(entry, manager)).and_then(fields)
}

/// Returns the fields that a manager has in the object itself, by any operation.
fn of<'a>(object: &'a Value, manager: &'a str) -> impl Iterator<Item = &'a Fields> {
    entries(object)
        .iter()
        .filter(move |entry| entry["manager"] == manager && entry["subresource"].is_null())
        .filter_map(fields)
}

/// Returns the fields of each below a member.
fn below<'a>(all: &[&'a Fields], member: &str) -> Vec<&'a Fields> {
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

/// Returns the leaves of `ours` that none of the others have.
fn sole(ours: &Fields, others: &[&Fields]) -> Fields {
    let mut sole = Fields::new();
    for (member, below) in ours.iter().filter(|(member, _)| *member != ITSELF) {
        let Some(below) = below.as_object() else { continue };
        let others = self::below(others, member);
        let rest = self::sole(below, &others);
        if !rest.is_empty() || (below.is_empty() && others.is_empty()) {
            sole.insert(member.clone(), rest.into());
        }
    }
    sole
}

/// Returns the members that are in both.
fn common(theirs: &Fields, ours: &Fields) -> Fields {
    let mut common = Fields::new();
    for (member, below) in theirs {
        let (Some(theirs), Some(ours)) = (below.as_object(), ours.get(member).and_then(Value::as_object)) else {
            continue;
        };
        let both = self::common(theirs, ours);
        if theirs.is_empty() || !both.is_empty() {
            common.insert(member.clone(), both.into());
        }
    }
    common
}

/// Returns the part of a value that lies in `fields`. `others` are the fields of others at the same place.
pub(crate) fn part(fields: &Fields, others: &[&Fields], value: &Value) -> Option<Value> {
    if fields.is_empty() {
        // The value is ours as a whole, unless others own members of it: then we own it as an empty one.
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
                let key = member.strip_prefix("f:")?;
                Some((key.to_owned(), part(fields.as_object()?, &below(others, member), map.get(key)?)?))
            });
            members.collect::<Map<_, _>>().into()
        }
        Value::Array(items) => {
            let members = Members::read(fields);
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
    let is_empty = part.as_object().is_some_and(Map::is_empty) || part.as_array().is_some_and(Vec::is_empty);
    (!is_empty || fields.contains_key(ITSELF)).then_some(part)
}

/// The members of a list whose items are owned one by one.
struct Members<'a> {
    /// Names of the fields that identify an item; empty if the items are scalars.
    names: Vec<String>,
    by_key: HashMap<String, (&'a str, &'a Fields)>,
}

impl<'a> Members<'a> {
    fn read(fields: &'a Fields) -> Self {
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

    /// Returns a text that is the same for items with the same key.
    fn key_of(&self, item: &Value) -> String {
        if self.names.is_empty() {
            return item.to_string();
        }
        self.names.iter().map(|name| item[name].clone()).collect::<Value>().to_string()
    }

    fn find(&self, item: &Value) -> Option<(&'a str, &'a Fields)> {
        self.by_key.get(&self.key_of(item)).copied()
    }

    /// Adds the fields that identify the item if the part has none of them. A key field that only the API server filled in
    /// is left out, as it was when the item was applied.
    fn identify(&self, part: &mut Value, item: &Value) {
        let Some(part) = part.as_object_mut() else { return };
        if !self.names.iter().any(|name| part.contains_key(name)) {
            part.extend(self.names.iter().map(|name| (name.clone(), item[name].clone())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: &str = "switchyard/a";

    fn entry(manager: &str, operation: &str, fields: Value) -> Value {
        json!({"manager": manager, "operation": operation, "apiVersion": "apps/v1", "fieldsType": "FieldsV1",
            "fieldsV1": fields})
    }

    fn object(rest: Value, entries: &[Value]) -> Value {
        let mut object =
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": "shop"}});
        object["spec"] = rest;
        object["metadata"]["managedFields"] = json!(entries);
        object
    }

    #[test]
    fn former_manifest_is_what_we_owned_with_the_values_of_then() {
        let ours = json!({"f:spec": {
            "f:replicas": {}, "f:strategy": {}, "f:gone": {},
            "f:args": {},
            "f:finalizers": {"v:\"b\"": {}, "v:\"a\"": {}},
            "f:ports": {
                "k:{\"port\":80,\"protocol\":\"TCP\"}": {".": {}, "f:port": {}, "f:name": {}},
                "k:{\"port\":53,\"protocol\":\"UDP\"}": {".": {}, "f:port": {}, "f:protocol": {}},
            },
            "f:labels": {"f:a/b": {}},
        }});
        let theirs = json!({"f:spec": {"f:labels": {"f:theirs": {}}, "f:strategy": {"f:type": {}}}});
        let before = object(
            json!({
                "replicas": 2, "strategy": {"type": "Recreate"}, "args": ["b", "a"], "finalizers": ["a", "x", "b"],
                "ports": [
                    {"port": 53, "protocol": "UDP", "targetPort": 53},
                    {"port": 81, "protocol": "TCP"},
                    {"port": 80, "protocol": "TCP", "name": "web"},
                ],
                "labels": {"a/b": "1", "theirs": "2"}, "paused": true,
            }),
            &[entry("kubectl", "Update", theirs), entry(US, "Apply", ours)],
        );
        let wanted = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": "shop"},
            "spec": {
                "replicas": 2, "strategy": {}, "args": ["b", "a"], "finalizers": ["a", "b"],
                "ports": [{"port": 53, "protocol": "UDP"}, {"port": 80, "name": "web"}],
                "labels": {"a/b": "1"},
            },
        });
        assert_eq!(manifest(&before, &before, US), wanted);
        assert_eq!(owners(&before, &before, &before, US), None);
        assert_eq!((applied_in(&before, US), applied_in(&before, "kubectl")), (Some("apps/v1"), None));
    }

    /// A run with `force_conflicts` has set `replicas`, which an autoscaler owned, and `paused`, which nobody did.
    #[test]
    fn what_was_taken_from_others_gets_its_value_and_its_owner_back() {
        let scaler = |fields| {
            let mut entry = entry("scaler", "Update", fields);
            entry["subresource"] = json!("scale");
            entry
        };
        let ours_then = json!({"f:spec": {"f:image": {}}});
        let before = object(
            json!({"image": "1", "replicas": 5, "paused": false}),
            &[scaler(json!({"f:spec": {"f:replicas": {}}})), entry(US, "Apply", ours_then.clone())],
        );
        let ours = json!({"f:spec": {"f:image": {}, "f:replicas": {}, "f:paused": {}, "f:new": {}}});
        let now = object(json!({"image": "2", "replicas": 1, "paused": true, "new": 1}), &[entry(US, "Apply", ours)]);
        assert_eq!(manifest(&before, &now, US)["spec"], json!({"image": "1", "replicas": 5, "paused": false}));

        let ours = json!({"f:spec": {"f:image": {}, "f:replicas": {}, "f:paused": {}}});
        let applied = object(before["spec"].clone(), &[entry(US, "Apply", ours)]);
        let owners = owners(&before, &now, &applied, US).unwrap();
        let wanted = [entry(US, "Apply", ours_then), scaler(json!({"f:spec": {"f:replicas": {}}}))];
        assert_eq!(owners, json!(wanted));
    }

    #[test]
    fn adopted_object_is_no_longer_ours() {
        let theirs = json!({"f:spec": {"f:image": {}, "f:replicas": {}}});
        let before = object(json!({"image": "1", "replicas": 1}), &[entry("kubectl", "Update", theirs.clone())]);
        let ours = json!({"f:spec": {"f:image": {}, "f:new": {}}});
        let now = object(
            json!({"image": "1", "replicas": 1, "new": 1}),
            &[entry("kubectl", "Update", theirs), entry(US, "Apply", ours)],
        );
        assert_eq!(manifest(&before, &now, US).get("spec"), None);
        // With the last of its fields goes the entry.
        let mut applied = now.clone();
        applied["metadata"]["managedFields"].as_array_mut().unwrap().pop();
        assert_eq!(owners(&before, &now, &applied, US), None);
        let without_entry = applied["metadata"]["managedFields"].clone();
        assert_eq!(owners(&before, &now, &now, US), Some(without_entry));
    }

    #[test]
    fn object_without_any_owner_has_none_again() {
        let before = object(json!({"image": "1"}), &[]);
        let nobody = entry("before-first-apply", "Update", json!({"f:spec": {"f:image": {}}}));
        let now = object(json!({"image": "1"}), std::slice::from_ref(&nobody));
        assert_eq!(owners(&before, &now, &now, US), Some(json!([])));
        assert_eq!(owners(&object(json!({"image": "1"}), &[nobody]), &now, &now, US), None);
    }

    #[test]
    fn fields_that_kubectl_lost_come_back() {
        let theirs = json!({"f:spec": {"f:image": {}, "f:old": {}}});
        let before = object(json!({"image": "1", "old": 1}), &[entry(KUBECTL, "Update", theirs.clone())]);
        let now = object(json!({"image": "2"}), &[entry(US, "Apply", json!({"f:spec": {"f:image": {}}}))]);
        assert_eq!(manifest(&before, &now, US)["spec"], json!({"image": "1", "old": 1}));
        let applied = object(json!({"image": "1", "old": 1}), &[entry(US, "Apply", theirs.clone())]);
        assert_eq!(owners(&before, &now, &applied, US), Some(json!([entry(KUBECTL, "Update", theirs)])));
    }
}
