//! Reads and writes `metadata.managedFields`, the API server's record of which field manager owns
//! which fields of an object
//! (<https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>). No other
//! module knows its format.
//!
//! A [`ManagedFieldsEntry`] borrows from its object, because entries are read for every object
//! that a run finds unchanged. [`Entries`] is a copy to edit. The [`Fields`] of an entry are a
//! tree: [`member`] has the names of its nodes, [`path`] follows them into an object, and [`set`]
//! combines trees.

pub(crate) mod member;
pub(crate) mod path;
pub(crate) mod set;

use std::{borrow::Cow, ops::Deref};

use serde_json::{Map, Value, json};

use crate::wire::ManagedFields;

/// Key of the managed fields in an object's metadata.
pub(crate) const KEY: &str = "managedFields";
/// Key of the fields in an entry, and the name of their format.
const FIELDS: &str = "fieldsV1";
const FORMAT: &str = "FieldsV1";
const APPLY: &str = "Apply";
/// The field manager of client-side `kubectl apply`.
pub(crate) const CLIENT_SIDE: &str = "kubectl-client-side-apply";
/// The field manager that the API server names for fields without an owner, when an object is
/// applied for the first time.
pub(crate) const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// The members that a manager owns below some field. Without any, it owns the field's value as a
/// whole.
pub(crate) type Fields = Map<String, Value>;

/// What one manager owns through one operation.
#[derive(Clone, Copy, PartialEq, derive_more::Deref)]
pub(crate) struct ManagedFieldsEntry<'a> {
    #[deref]
    header: ManagedFields<&'a str>,
    json: &'a Value,
}

/// A copy of entries, from which the new managed fields of an object are made.
pub(crate) struct Entries(Vec<Value>);

pub(crate) fn entries(object: &Value) -> impl Iterator<Item = ManagedFieldsEntry<'_>> {
    object["metadata"][KEY].as_array().into_iter().flatten().map(ManagedFieldsEntry::new)
}

/// Returns the entry of the manager's server-side apply.
pub(crate) fn applied_by<'a>(object: &'a Value, manager: &str) -> Option<ManagedFieldsEntry<'a>> {
    entries(object).find(|entry| entry.is_applied_by(manager))
}

/// Returns the fields that a manager owns through server-side apply.
pub(crate) fn applied_fields<'a>(object: &'a Value, manager: &str) -> Option<&'a Fields> {
    applied_by(object, manager)?.fields()
}

/// Reports whether a value is `{}` or `[]`.
pub(crate) fn is_empty_collection(value: &Value) -> bool {
    value.as_object().is_some_and(Map::is_empty) || value.as_array().is_some_and(Vec::is_empty)
}

/// Returns the fields of a manager under the names that the object has for them. Who applies the
/// `stringData` of a Secret owns that, and nobody owns the keys of `data` that the API server makes
/// of it.
pub(crate) fn as_stored<'a>(fields: &'a Fields, object: &Value) -> Cow<'a, Fields> {
    let Some(keys) = fields.get("f:stringData") else { return Cow::Borrowed(fields) };
    if object["kind"] != "Secret" {
        return Cow::Borrowed(fields);
    }

    let mut stored = fields.clone();
    stored.remove("f:stringData");
    set::unite(&mut stored, &Fields::from_iter([("f:data".to_owned(), keys.clone())]));
    Cow::Owned(stored)
}

/// Returns the object with other managed fields.
pub(crate) fn replaced(object: &Value, entries: Value) -> Value {
    let mut object = object.clone();
    object["metadata"][KEY] = entries;
    object
}

/// Returns the operation of a JSON patch that sets the managed fields.
pub(crate) fn patch(entries: &Value) -> Value {
    json!({"op": "replace", "path": format!("/metadata/{KEY}"), "value": to_send(entries)})
}

/// Returns managed fields as a request has to have them. An API server ignores an empty list.
pub(crate) fn to_send(entries: &Value) -> Value {
    if entries.as_array().is_some_and(Vec::is_empty) { json!([{}]) } else { entries.clone() }
}

/// Removes the field at a path from all entries of an object.
pub(crate) fn disown(object: &mut Value, path: &[String]) {
    let entries =
        object.get_mut("metadata").and_then(|metadata| metadata.get_mut(KEY)?.as_array_mut());
    entries.into_iter().flatten().for_each(|entry| remove(entry, path));
}

fn remove(entry: &mut Value, path: &[String]) {
    if let Some(fields) = entry.get_mut(FIELDS) {
        path::put(fields, path, None);
    }
}

impl<S: Deref<Target = str>> ManagedFields<S> {
    pub(crate) fn is_apply(&self) -> bool {
        *self.operation == *APPLY
    }

    pub(crate) fn is_update(&self) -> bool {
        *self.operation == *"Update"
    }

    /// Reports whether the write went to the object itself, and not to a subresource.
    pub(crate) fn is_of_object(&self) -> bool {
        self.subresource.is_empty()
    }

    pub(crate) fn is_of_status(&self) -> bool {
        *self.subresource == *"status"
    }

    /// Reports whether this is the entry of the manager's server-side apply.
    pub(crate) fn is_applied_by(&self, manager: &str) -> bool {
        *self.manager == *manager && self.is_apply() && self.is_of_object()
    }
}

impl<'a> ManagedFieldsEntry<'a> {
    fn new(json: &'a Value) -> Self {
        let [manager, operation, subresource, time] =
            ["manager", "operation", "subresource", "time"]
                .map(|key| json[key].as_str().unwrap_or_default());
        Self { header: ManagedFields { manager, operation, subresource, time }, json }
    }

    /// Returns the version of the kind to which the paths of the fields refer.
    pub(crate) fn api_version(self) -> Option<&'a str> {
        self.json["apiVersion"].as_str()
    }

    /// Returns an owned copy of the entry, without its fields.
    pub(crate) fn to_header(self) -> ManagedFields {
        ManagedFields {
            manager: self.manager.into(),
            operation: self.operation.into(),
            subresource: self.subresource.into(),
            time: self.time.into(),
        }
    }

    pub(crate) fn has_known_format(self) -> bool {
        self.json["fieldsType"] == FORMAT
    }

    /// Returns the fields as JSON; null if there are none.
    pub(crate) fn tree(self) -> &'a Value {
        &self.json[FIELDS]
    }

    pub(crate) fn fields(self) -> Option<&'a Fields> {
        self.tree().as_object()
    }

    /// Returns the fields below a path of members.
    pub(crate) fn at(self, path: &[String]) -> Option<&'a Fields> {
        path.iter().try_fold(self.tree(), |node, member| node.get(member))?.as_object()
    }

    /// Reports whether the entry has the field at these keys of nested maps, or a part of it.
    pub(crate) fn has(self, keys: &[&str]) -> bool {
        self.fields()
            .and_then(|root| keys.iter().try_fold(root, |fields, key| member::get(fields, key)))
            .is_some()
    }
}

impl Entries {
    /// Copies those entries of an object that are to be kept.
    pub(crate) fn of(object: &Value, keep: impl Fn(ManagedFieldsEntry<'_>) -> bool) -> Self {
        Self(entries(object).filter(|entry| keep(*entry)).map(|entry| entry.json.clone()).collect())
    }

    /// Adds the entry of the manager's apply with these fields. The rest of it comes from `like`,
    /// or is new for `object`.
    pub(crate) fn add_apply(
        &mut self,
        manager: &str,
        fields: Fields,
        like: Option<ManagedFieldsEntry<'_>>,
        object: &Value,
    ) {
        let new = || {
            json!({
                "manager": manager,
                "operation": APPLY,
                "apiVersion": object["apiVersion"],
                "fieldsType": FORMAT,
            })
        };
        let mut entry = like.map_or_else(new, |like| like.json.clone());
        entry["manager"] = manager.into();
        entry["operation"] = APPLY.into();
        entry[FIELDS] = fields.into();
        self.0.push(entry);
    }

    /// Gives the manager's apply the fields that it had `then`; without that, removes it.
    pub(crate) fn restore_apply(&mut self, manager: &str, then: Option<ManagedFieldsEntry<'_>>) {
        let is_its = |entry: &Value| ManagedFieldsEntry::new(entry).is_applied_by(manager);
        let Some(ManagedFieldsEntry { json: then, .. }) = then else {
            return self.0.retain(|entry| !is_its(entry));
        };
        match self.0.iter_mut().find(|entry| is_its(entry)) {
            Some(now) => {
                now[FIELDS] = then[FIELDS].clone();
                now["apiVersion"] = then["apiVersion"].clone();
            }
            None => self.0.push(then.clone()),
        }
    }

    /// Adds fields to the entry that the API server takes for the same as `owner`, which is created
    /// if there is none. Returns `None` if that entry has an unknown format.
    pub(crate) fn give(&mut self, owner: ManagedFieldsEntry<'_>, fields: Fields) -> Option<()> {
        let keys = ["manager", "operation", "apiVersion", "subresource"];
        match self
            .0
            .iter_mut()
            .find(|entry| keys.iter().all(|key| entry.get(key) == owner.json.get(key)))
        {
            Some(entry) => set::unite(entry[FIELDS].as_object_mut()?, &fields),
            None => {
                let mut entry = owner.json.clone();
                entry[FIELDS] = fields.into();
                self.0.push(entry);
            }
        }
        Some(())
    }

    /// Removes from all entries the map that [`set::of_map`] has described.
    pub(crate) fn disown_map(&mut self, mut map: &Fields) {
        let mut path = Vec::new();
        while let Some((member, Value::Object(below))) = map.iter().next()
            && !member::has_itself(map)
        {
            path.push(member.clone());
            map = below;
        }
        self.disown(&path);
    }

    /// Removes the field at a path from all entries.
    pub(crate) fn disown(&mut self, path: &[String]) {
        self.0.iter_mut().for_each(|entry| remove(entry, path));
    }

    /// Reports whether the object has exactly these entries.
    pub(crate) fn are_those_of(&self, object: &Value) -> bool {
        entries(object).map(|entry| entry.json).eq(&self.0)
    }

    pub(crate) fn into_json(self) -> Value {
        self.0.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(entries: Value) -> Value {
        json!({"apiVersion": "v1", "metadata": {"managedFields": entries}})
    }

    #[test]
    fn only_an_apply_of_the_object_itself_is_a_managers_apply() {
        let object = object(json!([
            {"manager": "a", "operation": "Update", "time": "1"},
            {"manager": "a", "operation": "Apply", "subresource": "status", "time": "2"},
            {"manager": "b", "operation": "Apply", "time": "3"},
            {"manager": "a", "operation": "Apply", "time": "4"},
        ]));
        assert_eq!(
            ["a", "b", "c"].map(|manager| applied_by(&object, manager).map(|entry| entry.time)),
            [Some("4"), Some("3"), None]
        );
    }

    #[test]
    fn map_passes_from_its_owners_to_a_new_apply() {
        let map = set::of_map(&["spec", "limits"], json!({"cpu": 1}).as_object().unwrap());
        assert_eq!(map, json!({"f:spec": {"f:limits": {"f:cpu": {}, ".": {}}}}));
        let object = object(json!([{
            "manager": "b",
            "fieldsV1": {"f:spec": {"f:limits": {"f:cpu": {}}, "f:other": {}}},
        }]));

        let mut entries = Entries::of(&object, |_| true);
        assert!(entries.are_those_of(&object));
        entries.disown_map(map.as_object().unwrap());
        entries.add_apply("a", map.as_object().unwrap().clone(), None, &object);

        let expected = json!([
            {"manager": "b", "fieldsV1": {"f:spec": {"f:other": {}}}},
            {
                "manager": "a",
                "operation": "Apply",
                "apiVersion": "v1",
                "fieldsType": "FieldsV1",
                "fieldsV1": map,
            },
        ]);
        assert_eq!(entries.into_json(), expected);
    }

    #[test]
    fn no_entries_are_sent_as_one_empty_entry() {
        assert_eq!(
            patch(&json!([])),
            json!({"op": "replace", "path": "/metadata/managedFields", "value": [{}]})
        );
    }
}
