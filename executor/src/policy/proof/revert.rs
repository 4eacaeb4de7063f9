//! Reverts an object to what it was before a run, as far as the run has changed it. Pure.
//!
//! The object as it was, seen through our managed-fields entry of that time, is the manifest that
//! was applied then. Applying it restores our values and removes what has come since. Two kinds of
//! fields need more:
//!
//! - Fields that the run took from others, or set for the first time where a default was. Only we
//!   own them now, so leaving them out would remove them. They are applied too, with the values
//!   that they had.
//! - As a result, and where we owned a map or list as an empty one, we may own more than before.
//!   [`owners`] returns the managed fields as they were, which the caller sets without changing a
//!   value.

mod others;
mod string_data;
mod target;

use serde_json::{Value, json};

pub(crate) use self::{
    others::with_changes_of_others, string_data::overwritten_keys, target::target,
};
use crate::policy::managed_fields::{
    BEFORE_FIRST_APPLY, CLIENT_SIDE, Entries, Fields, ManagedFieldsEntry, applied_by,
    applied_fields, entries, member, path,
    set::{below, common, part, sole, unite},
};

/// Returns the version in which the manager has applied the object; `None` if it has not.
pub(crate) fn applied_in<'a>(object: &'a Value, manager: &str) -> Option<&'a str> {
    applied_by(object, manager)?.api_version()
}

/// Returns the manifest that gives the manager's fields the values from before. `before` and `now`
/// are the object then and now, in the same version.
pub(crate) fn manifest(before: &Value, now: &Value, manager: &str) -> Value {
    manifest_with(before, now, manager, &[])
}

/// Does the same for a run that may have taken over the fields of these managers.
pub(crate) fn manifest_with(
    before: &Value,
    now: &Value,
    manager: &str,
    taken_over: &[String],
) -> Value {
    let then = applied_fields(before, manager);
    let mut ours = then.cloned().unwrap_or_default();
    let others_now: Vec<_> = others(now, manager).filter_map(ManagedFieldsEntry::fields).collect();
    let known: Vec<_> = then.into_iter().chain(others_now.iter().copied()).collect();
    unite(
        &mut ours,
        &applied_fields(now, manager).map(|fields| sole(fields, &known)).unwrap_or_default(),
    );
    // If the run took over the fields of a manager, its whole entry is gone.
    let taken_over = taken_over.iter().map(String::as_str).chain([CLIENT_SIDE]);
    for name in taken_over.filter(|name| of(now, name).next().is_none()) {
        of(before, name).for_each(|taken| unite(&mut ours, &sole(taken, &known)));
    }

    leave_out_emptied(&mut ours, &others_now, now);

    let others: Vec<_> = others(before, manager).filter_map(ManagedFieldsEntry::fields).collect();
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

/// Removes from `ours` the maps and lists that are missing `now`, and that others have applied as
/// empty ones.
///
/// The API server does not store an empty map, but keeps its manager. An apply that adds the first
/// key then conflicts with that manager, although it has set no value. [`target`] brings such keys
/// back instead.
fn leave_out_emptied(ours: &mut Fields, others: &[&Fields], now: &Value) {
    ours.retain(|name, fields| {
        let theirs = below(others, name);
        let Some(fields) = fields.as_object_mut() else { return true };
        if theirs.is_empty() || member::is_leaf(fields) {
            return true;
        }

        let Some(now) = path::child(now, name) else { return false };
        leave_out_emptied(fields, &theirs, now);

        // An empty set would stand for the whole value.
        !fields.is_empty()
    });
}

/// Returns the managed fields that the object should have after the manifest was applied: ours as
/// they were, and those of others with what the run took from them. `written` is the object as the
/// run left it. `None` if they are so already.
pub(crate) fn owners(before: &Value, written: &Value, now: &Value, manager: &str) -> Option<Value> {
    let had_none = entries(before).next().is_none();
    // The entry of a repair, whose fields go back to their former owners or to none.
    let is_repair = |entry: &ManagedFieldsEntry<'_>| entry.manager == manager && entry.is_update();
    let mut owners = Entries::of(now, |entry| {
        !(is_repair(&entry) || had_none && entry.manager == BEFORE_FIRST_APPLY)
    });
    // Fields without a value have an owner too, but are not in the manifest.
    let mut ours = applied_fields(now, manager).cloned().unwrap_or_default();
    let repaired = entries(now).find(is_repair).and_then(ManagedFieldsEntry::fields);
    applied_fields(written, manager)
        .into_iter()
        .chain(repaired)
        .for_each(|more| unite(&mut ours, more));
    for entry in others(before, manager) {
        let theirs = entry.fields()?;
        let mut taken = common(theirs, &ours);
        unite(&mut taken, &brought_back(theirs, before, Some(written), now));

        if !taken.is_empty() {
            owners.give(entry, taken)?;
        }
    }
    owners
        .restore_apply(manager, applied_by(before, manager).filter(|then| then.fields().is_some()));
    (!owners.are_those_of(now)).then(|| owners.into_json())
}

/// Returns those of `fields` that were missing in `written`, and have their former value `now`.
///
/// A run that removes an item of a list also removes the fields of others in it. If such a field
/// had its default value, it returns with the item, and no entry of ours shows that it was taken.
fn brought_back(fields: &Fields, before: &Value, written: Option<&Value>, now: &Value) -> Fields {
    let mut returned = Fields::new();
    if written == Some(now) {
        return returned;
    }

    for (name, below) in member::with_fields(fields) {
        let Some(before) = path::child(before, name) else { continue };
        let Some(now) = path::child(now, name) else { continue };
        let written = written.and_then(|written| path::child(written, name));

        if member::is_leaf(below) {
            if written.is_none() && before == now {
                returned.insert(name.clone(), below.clone().into());
            }
            continue;
        }

        let mut returned_below = brought_back(below, before, written, now);
        if written.is_none() && member::has_itself(below) {
            returned_below.insert(member::ITSELF.to_owned(), json!({}));
        }
        if !returned_below.is_empty() {
            returned.insert(name.clone(), returned_below.into());
        }
    }
    returned
}

/// Returns all entries but that of the manager's apply.
fn others<'a>(object: &'a Value, manager: &str) -> impl Iterator<Item = ManagedFieldsEntry<'a>> {
    entries(object).filter(move |entry| !entry.is_applied_by(manager))
}

/// Returns the fields that a manager has in the object itself, by any operation.
fn of<'a>(object: &'a Value, manager: &str) -> impl Iterator<Item = &'a Fields> {
    entries(object)
        .filter(move |entry| entry.manager == manager && entry.is_of_object())
        .filter_map(ManagedFieldsEntry::fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: &str = "switchyard/a";

    fn entry(manager: &str, operation: &str, fields: Value) -> Value {
        json!({
            "manager": manager,
            "operation": operation,
            "apiVersion": "apps/v1",
            "fieldsType": "FieldsV1",
            "fieldsV1": fields,
        })
    }

    fn object(rest: Value, entries: &[Value]) -> Value {
        let mut object = json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "shop"},
        });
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
        let theirs =
            json!({"f:spec": {"f:labels": {"f:theirs": {}}, "f:strategy": {"f:type": {}}}});
        let before = object(
            json!({
                "replicas": 2,
                "strategy": {"type": "Recreate"},
                "args": ["b", "a"],
                "finalizers": ["a", "x", "b"],
                "ports": [
                    {"port": 53, "protocol": "UDP", "targetPort": 53},
                    {"port": 81, "protocol": "TCP"},
                    {"port": 80, "protocol": "TCP", "name": "web"},
                ],
                "labels": {"a/b": "1", "theirs": "2"},
                "paused": true,
            }),
            &[entry("kubectl", "Update", theirs), entry(US, "Apply", ours)],
        );
        let wanted = json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "shop"},
            "spec": {
                "replicas": 2,
                "strategy": {},
                "args": ["b", "a"],
                "finalizers": ["a", "b"],
                "ports": [{"port": 53, "protocol": "UDP"}, {"port": 80, "name": "web"}],
                "labels": {"a/b": "1"},
            },
        });
        assert_eq!(manifest(&before, &before, US), wanted);
        assert_eq!(owners(&before, &before, &before, US), None);
        assert_eq!(
            (applied_in(&before, US), applied_in(&before, "kubectl")),
            (Some("apps/v1"), None)
        );
    }

    /// A run with `force_conflicts` has set `replicas`, which an autoscaler owned, and `paused`,
    /// which nobody did.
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
        let ours =
            json!({"f:spec": {"f:image": {}, "f:replicas": {}, "f:paused": {}, "f:new": {}}});
        let now = object(
            json!({"image": "2", "replicas": 1, "paused": true, "new": 1}),
            &[entry(US, "Apply", ours)],
        );
        assert_eq!(
            manifest(&before, &now, US)["spec"],
            json!({"image": "1", "replicas": 5, "paused": false})
        );

        let ours = json!({"f:spec": {"f:image": {}, "f:replicas": {}, "f:paused": {}}});
        let applied = object(before["spec"].clone(), &[entry(US, "Apply", ours)]);
        let owners = owners(&before, &now, &applied, US).unwrap();
        let wanted = [entry(US, "Apply", ours_then), scaler(json!({"f:spec": {"f:replicas": {}}}))];
        assert_eq!(owners, json!(wanted));
    }

    /// The run has changed the protocol of a port, which replaces the item. Somebody else had set
    /// its `targetPort` to the default.
    #[test]
    fn default_in_an_item_that_the_run_removed_gets_its_owner_back() {
        let in_port = |protocol: &str, fields: Value| {
            let key = format!(r#"k:{{"port":82,"protocol":"{protocol}"}}"#);
            json!({"f:spec": {"f:ports": {key: fields}}})
        };
        let ours = |protocol| entry(US, "Apply", in_port(protocol, json!({".": {}, "f:port": {}})));
        let theirs = entry("kubectl-edit", "Update", in_port("UDP", json!({"f:targetPort": {}})));
        let spec = |protocol: &str, target: u16| json!({"ports": [{"port": 82, "protocol": protocol, "targetPort": target}]});
        let before = object(spec("UDP", 82), &[theirs.clone(), ours("UDP")]);
        let written = object(spec("TCP", 82), &[ours("TCP")]);
        let applied = object(spec("UDP", 82), &[ours("UDP")]);

        assert_eq!(owners(&before, &written, &applied, US), Some(json!([ours("UDP"), theirs])));

        // The item has stayed, so it was not the run that took the field from its manager.
        let released = object(spec("UDP", 9), &[ours("UDP")]);
        assert_eq!(owners(&before, &released, &applied, US), None);

        // The manager has never set this value.
        let with_other_value = object(spec("UDP", 9), &[ours("UDP")]);
        assert_eq!(owners(&before, &written, &with_other_value, US), None);
    }

    #[test]
    fn map_that_the_run_removed_gets_its_owner_back() {
        let theirs = entry("editor", "Update", json!({"f:spec": {"f:env": {".": {}, "f:a": {}}}}));
        let ours = entry(US, "Apply", json!({"f:spec": {"f:image": {}}}));
        let spec = json!({"image": "1", "env": {"a": "1"}});
        let before = object(spec.clone(), &[theirs.clone(), ours.clone()]);
        let written = object(json!({"image": "2"}), std::slice::from_ref(&ours));
        let applied = object(spec, std::slice::from_ref(&ours));

        assert_eq!(owners(&before, &written, &applied, US), Some(json!([ours, theirs])));
    }

    #[test]
    fn map_that_the_run_emptied_is_not_applied_if_others_have_applied_it_as_an_empty_one() {
        let ours = json!({"f:spec": {"f:image": {}, "f:pod": {"f:labels": {"f:a": {}}}}});
        let theirs = entry("other", "Apply", json!({"f:spec": {"f:pod": {"f:labels": {}}}}));
        let before = object(
            json!({"image": "1", "pod": {"labels": {"a": "1"}, "name": "theirs"}}),
            &[theirs.clone(), entry(US, "Apply", ours)],
        );
        let ours_now = entry(US, "Apply", json!({"f:spec": {"f:image": {}}}));
        let spec_now = json!({"image": "2", "pod": {"name": "theirs"}});

        let now = object(spec_now.clone(), &[theirs, ours_now.clone()]);
        assert_eq!(manifest(&before, &now, US)["spec"], json!({"image": "1"}));

        let released = object(spec_now, &[ours_now]);
        assert_eq!(manifest(&before, &released, US)["spec"]["pod"], json!({"labels": {"a": "1"}}));
    }

    #[test]
    fn adopted_object_is_no_longer_ours() {
        let theirs = json!({"f:spec": {"f:image": {}, "f:replicas": {}}});
        let before = object(
            json!({"image": "1", "replicas": 1}),
            &[entry("kubectl", "Update", theirs.clone())],
        );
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
        let before = object(
            json!({"image": "1", "old": 1}),
            &[entry(CLIENT_SIDE, "Update", theirs.clone())],
        );
        let now = object(
            json!({"image": "2"}),
            &[entry(US, "Apply", json!({"f:spec": {"f:image": {}}}))],
        );
        assert_eq!(manifest(&before, &now, US)["spec"], json!({"image": "1", "old": 1}));
        let applied =
            object(json!({"image": "1", "old": 1}), &[entry(US, "Apply", theirs.clone())]);
        assert_eq!(
            owners(&before, &now, &applied, US),
            Some(json!([entry(CLIENT_SIDE, "Update", theirs)]))
        );
    }
}
