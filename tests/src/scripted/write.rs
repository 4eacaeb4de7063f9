//! Writes to a scripted cluster. An object is stored as it is sent, with the metadata that an API
//! server adds.

use http::{Method, header};
use serde_json::{Value, json};

use super::{
    discovery::{CRDS, Resource, items, text},
    objects::{ObjectKey, Objects, Write},
    request::ObjectRequest,
    status::{self, Refusal},
};
use crate::fault::{Canned, Seen};

/// Metadata that only the API server sets.
const SERVER_METADATA: [&str; 6] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "managedFields",
];

/// Carries out a request that is not a GET. `now` is the cluster's time as a timestamp.
pub(super) fn write(
    objects: &mut Objects,
    request: &ObjectRequest,
    seen: &Seen,
    now: &str,
) -> Result<Canned, Refusal> {
    let body = if seen.body.is_empty() { Value::Null } else { serde_json::from_slice(&seen.body)? };
    if body.get("stringData").is_some() {
        return Err(Refusal::Unsupported("`stringData` is not converted"));
    }

    // If a DELETE has options in its body, API servers ignore those in the query.
    let is_dry_run = if seen.method == Method::DELETE && !body.is_null() {
        body["dryRun"] == json!(["All"])
    } else {
        request.parameter("dryRun") == "All"
    };

    let writer = Writer { objects, request, now, is_dry_run };
    match (&seen.method, seen.header(&header::CONTENT_TYPE)) {
        (&Method::POST, _) => writer.create(body),
        (&Method::DELETE, _) => writer.delete(&body["preconditions"]),
        (&Method::PATCH, "application/apply-patch+yaml") => writer.apply(body),
        (&Method::PATCH, "application/merge-patch+json") => {
            let mut object = writer.existing()?;
            json_patch::merge(&mut object, &body);
            writer.update(object)
        }
        (&Method::PATCH, "application/json-patch+json") => {
            let operations: json_patch::Patch = serde_json::from_value(body)?;
            let mut object = writer.existing()?;
            json_patch::patch(&mut object, &operations).map_err(|_| Refusal::PatchRejected)?;
            writer.update(object)
        }
        _ => Err(Refusal::Unsupported("this kind of write is not known")),
    }
}

/// Stores a new object without any check, and returns it.
pub(super) fn insert(
    objects: &mut Objects,
    resource: &Resource,
    mut object: Value,
    now: &str,
) -> Value {
    set_server_metadata(&mut object, resource, now);

    let metadata = &object["metadata"];
    let key = ObjectKey {
        resource: resource.full_name(),
        namespace: text(&metadata["namespace"]).to_owned(),
        name: text(&metadata["name"]).to_owned(),
    };
    let created = store(objects, key.clone(), object);

    // As on a real server, the response to the write does not show the CRD as established yet.
    if key.resource == CRDS {
        store(objects, key, established(created.clone()));
    }
    created
}

/// Stores an object and returns it. One that is being deleted goes with its last finalizer.
pub(super) fn store(objects: &mut Objects, key: ObjectKey, object: Value) -> Value {
    let metadata = &object["metadata"];
    let is_deletion =
        metadata["deletionTimestamp"].is_string() && items(&metadata["finalizers"]).count() == 0;
    objects.append(Write { key, object, is_deletion })
}

struct Writer<'a> {
    objects: &'a mut Objects,
    request: &'a ObjectRequest,
    now: &'a str,
    is_dry_run: bool,
}

impl Writer<'_> {
    fn create(self, object: Value) -> Result<Canned, Refusal> {
        let name = text(&object["metadata"]["name"]).to_owned();
        let key = ObjectKey { name, ..self.request.key() };
        if self.objects.get(&key).is_some() {
            return Err(Refusal::AlreadyExists(key));
        }

        self.add(object, "Update")
    }

    fn add(self, mut object: Value, operation: &str) -> Result<Canned, Refusal> {
        let ObjectRequest { resource, namespace, .. } = self.request;
        let namespace_key = ObjectKey {
            resource: "namespaces".into(),
            namespace: String::new(),
            name: namespace.clone(),
        };
        if resource.namespaced && self.objects.get(&namespace_key).is_none() {
            return Err(Refusal::NotFound(namespace_key));
        }
        if object["metadata"]["uid"].is_string() {
            return Err(Refusal::Unsupported("the object to create has a UID"));
        }

        object["metadata"]["managedFields"] = json!([self.entry(operation, &object)]);
        self.place(&mut object);

        if self.is_dry_run {
            set_server_metadata(&mut object, resource, self.now);
        } else {
            object = insert(self.objects, resource, object, self.now);
        }
        Ok(Canned::status(201).json(&self.request.shown(&object)))
    }

    /// Replaces what the field manager has applied before. That is all of the object but its status
    /// and the API server's metadata, since an object with another manager is refused.
    fn apply(self, manifest: Value) -> Result<Canned, Refusal> {
        let Ok(before) = self.existing() else { return self.add(manifest, "Apply") };
        let entry = self.entry("Apply", &manifest);
        let entry_before = match before["metadata"]["managedFields"].as_array().map(Vec::as_slice) {
            Some([only]) if is_same_manager(only, &entry) => only,
            // A namespace that the test has added has no fields to merge.
            None if self.request.resource.kind == "Namespace" => &Value::Null,
            _ => return Err(Refusal::Unsupported("the fields of two managers are not merged")),
        };
        let uid = &manifest["metadata"]["uid"];
        if uid.is_string() && *uid != before["metadata"]["uid"] {
            return Err(Refusal::Unsupported("the manifest has the UID of another object"));
        }
        self.check_version(&manifest, &before)?;

        let mut object = manifest;
        self.place(&mut object);
        for name in SERVER_METADATA {
            copy_field(&before["metadata"], &mut object["metadata"], name);
        }
        if self.request.resource.has_status {
            copy_field(&before, &mut object, "status");
        }
        if entry_before["fieldsV1"]["f:metadata"].get("f:finalizers").is_none() {
            copy_field(&before["metadata"], &mut object["metadata"], "finalizers");
        }

        if object != before {
            object["metadata"]["managedFields"] = json!([entry]);
        }
        Ok(self.replace(&before, object))
    }

    /// Stores the result of a JSON patch or a merge patch.
    fn update(self, mut object: Value) -> Result<Canned, Refusal> {
        let before = self.existing()?;
        self.check_version(&object, &before)?;

        // Who owns which field would have to be worked out. Only the time of a manager's last write
        // is kept, by which a Lease expires.
        if items(&before["metadata"]["managedFields"]).any(|entry| entry["operation"] == "Apply") {
            return Err(Refusal::Unsupported("the fields of two managers are not merged"));
        }
        if object != before {
            object["metadata"]["managedFields"] = json!([self.entry("Update", &object)]);
        }
        Ok(self.replace(&before, object))
    }

    fn replace(self, before: &Value, mut object: Value) -> Canned {
        if let Some(generation) = before["metadata"]["generation"].as_u64()
            && object["spec"] != before["spec"]
        {
            object["metadata"]["generation"] = (generation + 1).into();
        }

        if object != *before && !self.is_dry_run {
            object = store(self.objects, self.request.key(), object);
        }
        Canned::status(200).json(&self.request.shown(&object))
    }

    fn delete(self, preconditions: &Value) -> Result<Canned, Refusal> {
        let key = self.request.key();
        if key.name.is_empty() || key.resource == "namespaces" || key.resource == CRDS {
            return Err(Refusal::Unsupported("nothing is deleted along with an object"));
        }
        let mut object = self.existing()?;
        self.check_preconditions(preconditions, &object)?;

        let metadata = &mut object["metadata"];
        if items(&metadata["finalizers"]).count() > 0 {
            if metadata["deletionTimestamp"].is_null() {
                metadata["deletionTimestamp"] = self.now.into();
                metadata["deletionGracePeriodSeconds"] = 0.into();
            }
            let before = self.existing()?;
            return Ok(self.replace(&before, object));
        }

        let mut details = status::details(&key);
        details["uid"] = metadata["uid"].clone();
        if !self.is_dry_run {
            self.objects.append(Write { key, object, is_deletion: true });
        }
        Ok(Canned::status(200).json(&json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
            "details": details,
        })))
    }

    fn check_preconditions(&self, preconditions: &Value, object: &Value) -> Result<(), Refusal> {
        for (field, label, guess) in [
            ("uid", "UID", "deleted and then recreated"),
            ("resourceVersion", "ResourceVersion", "modified"),
        ] {
            let Some(expected) = preconditions[field].as_str() else { continue };
            let actual = text(&object["metadata"][field]);
            if expected == actual {
                continue;
            }

            // API servers name the kind here, and not the resource.
            let resource = match self.request.resource.group() {
                "" => self.request.resource.kind.clone(),
                group => format!("{}.{group}", self.request.resource.kind),
            };
            let why = format!(
                "the {label} in the precondition ({expected}) does not match the {label} in record \
                 ({actual}). The object might have been {guess}"
            );
            return Err(Refusal::Conflict(ObjectKey { resource, ..self.request.key() }, why));
        }
        Ok(())
    }

    fn check_version(&self, sent: &Value, before: &Value) -> Result<(), Refusal> {
        let version = &sent["metadata"]["resourceVersion"];
        if version.is_null() || *version == before["metadata"]["resourceVersion"] {
            return Ok(());
        }

        let why = "the object has been modified; please apply your changes to the latest version \
                   and try again";
        Err(Refusal::Conflict(self.request.key(), why.to_owned()))
    }

    fn existing(&self) -> Result<Value, Refusal> {
        let key = self.request.key();
        self.objects.get(&key).cloned().ok_or(Refusal::NotFound(key))
    }

    /// Gives an object the namespace of the path, or none if its kind has none.
    fn place(&self, object: &mut Value) {
        if self.request.resource.namespaced {
            object["metadata"]["namespace"] = self.request.namespace.as_str().into();
        } else if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.remove("namespace");
        }
    }

    /// Returns the managed-fields entry of this request for all fields of an object.
    fn entry(&self, operation: &str, object: &Value) -> Value {
        let mut owned = object.clone();
        if let Some(fields) = owned.as_object_mut() {
            fields.retain(|name, _| !matches!(name.as_str(), "apiVersion" | "kind" | "status"));
        }
        if let Some(metadata) = owned["metadata"].as_object_mut() {
            metadata.retain(|name, _| {
                !matches!(name.as_str(), "name" | "namespace")
                    && !SERVER_METADATA.contains(&name.as_str())
            });
        }

        let mut fields = field_set(&owned);
        if let Some(fields) = fields.as_object_mut() {
            fields.retain(|name, set| name != "f:metadata" || *set != json!({}));
        }
        json!({
            "manager": self.request.parameter("fieldManager"),
            "operation": operation,
            "apiVersion": self.request.resource.api_version,
            "time": self.now,
            "fieldsType": "FieldsV1",
            "fieldsV1": fields,
        })
    }
}

/// Returns the fields of a value in the format of `fieldsV1`. Without a schema, every list counts
/// as atomic.
fn field_set(value: &Value) -> Value {
    let fields = value.as_object().into_iter().flatten();
    Value::Object(fields.map(|(name, value)| (format!("f:{name}"), field_set(value))).collect())
}

fn is_same_manager(one: &Value, other: &Value) -> bool {
    one["manager"] == other["manager"] && one["operation"] == other["operation"]
}

fn copy_field(from: &Value, to: &mut Value, name: &str) {
    if let Some(value) = from.get(name) {
        to[name] = value.clone();
    }
}

fn set_server_metadata(object: &mut Value, resource: &Resource, now: &str) {
    let metadata = &mut object["metadata"];
    metadata["uid"] = uuid::Uuid::new_v4().to_string().into();
    metadata["creationTimestamp"] = now.into();

    // Of the core group, the kinds that tests use have no generation.
    if resource.is_custom || resource.has_status && !resource.group().is_empty() {
        metadata["generation"] = 1.into();
    }
    if resource.has_status && !resource.is_custom && object["status"].is_null() {
        let is_namespace = resource.full_name() == "namespaces";
        object["status"] = if is_namespace { json!({"phase": "Active"}) } else { json!({}) };
    }
}

fn established(mut crd: Value) -> Value {
    crd["status"] = json!({
        "conditions": [
            {"type": "NamesAccepted", "status": "True", "reason": "NoConflicts"},
            {"type": "Established", "status": "True", "reason": "InitialNamesAccepted"},
        ],
        "acceptedNames": crd["spec"]["names"],
    });
    crd
}
