//! A snapshot: the application's objects on the clusters at one moment.

use std::{collections::BTreeMap, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use derive_more::Deref;
use serde_json::{Map, Value, json};
use switchyard_tests::harness::objects::{CRD, PVC, text};

use crate::history::objects::{self, KEEP_ANNOTATIONS};

/// The kinds that histories use, by the resource name in their paths.
const KINDS: [(&str, &str); 11] = [
    ("configmaps", "ConfigMap"),
    ("secrets", "Secret"),
    ("persistentvolumeclaims", PVC),
    ("services", "Service"),
    ("deployments", "Deployment"),
    ("statefulsets", "StatefulSet"),
    ("jobs", "Job"),
    ("widgets", "Widget"),
    ("gadgets", "Gadget"),
    ("namespaces", "Namespace"),
    ("customresourcedefinitions", CRD),
];

/// The prefix of the names of Switchyard's own Leases and Secrets.
pub(crate) const RECORD_PREFIX: &str = "switchyard-";

/// The place of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) cluster: String,
    pub(crate) kind: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

#[derive(Clone, Debug, Default, Deref)]
pub(crate) struct Snapshot(pub(crate) BTreeMap<Key, Value>);

impl Key {
    pub(crate) fn of(cluster: &str, object: &Value) -> Self {
        Self {
            cluster: cluster.to_owned(),
            kind: objects::kind(object).to_owned(),
            namespace: text(&object["metadata"]["namespace"]).to_owned(),
            name: objects::name(object).to_owned(),
        }
    }

    /// Returns the key of an object of the application, and `None` for any other object.
    pub(crate) fn of_resource(
        cluster: &str,
        resource: &str,
        namespace: &str,
        name: &str,
    ) -> Option<Self> {
        let (_, kind) = KINDS.iter().find(|(known, _)| *known == resource)?;
        if name.starts_with(RECORD_PREFIX) || name == "kube-root-ca.crt" {
            return None;
        }

        Some(Self {
            cluster: cluster.to_owned(),
            kind: (*kind).to_owned(),
            namespace: if objects::is_cluster_scoped(kind) { "" } else { namespace }.to_owned(),
            name: name.to_owned(),
        })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, kind, namespace, name } = self;
        let slash = if namespace.is_empty() { "" } else { "/" };
        write!(formatter, "{kind} {namespace}{slash}{name} on {cluster}")
    }
}

impl Snapshot {
    /// Returns the object at this place, if it is the same one and not a successor.
    pub(crate) fn same(&self, key: &Key, object: &Value) -> Option<&Value> {
        self.get(key).filter(|found| uid(found) == uid(object))
    }

    /// Returns a workload whose pods use the object at this place.
    pub(crate) fn user_of(&self, used: &Key) -> Option<&Key> {
        let uses = |key: &Key, workload: &Value| {
            key.cluster == used.cluster
                && key.namespace == used.namespace
                && objects::mounted(workload) == Some((&used.kind, &used.name))
        };
        self.iter().find(|(key, workload)| uses(key, workload)).map(|(key, _)| key)
    }

    /// Returns an object on which a controller still has work to do.
    pub(crate) fn unsettled(&self) -> Option<&Key> {
        self.iter().find(|(_, object)| !self.is_settled(object)).map(|(key, _)| key)
    }

    fn is_settled(&self, object: &Value) -> bool {
        let is_orphan = owner(object)
            .is_some_and(|owner| !self.values().any(|other| uid(other) == text(&owner["uid"])));
        if is_orphan || !object["metadata"]["deletionTimestamp"].is_null() {
            return false;
        }

        let status = &object["status"];
        let is_observed = status["observedGeneration"] == object["metadata"]["generation"];
        match objects::kind(object) {
            "Deployment" if objects::is_broken(object) => is_observed,
            "Deployment" | "StatefulSet" => is_observed && is_rolled_out(object),
            "Widget" => is_observed,
            "Job" => !status["succeeded"].is_null() || !status["failed"].is_null(),
            PVC => status["capacity"] == object["spec"]["resources"]["requests"],
            CRD => status["conditions"].to_string().contains("InitialNamesAccepted"),
            _ => true,
        }
    }
}

pub(crate) fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

/// Returns the first owner reference of an object.
pub(crate) fn owner(object: &Value) -> Option<&Value> {
    object["metadata"]["ownerReferences"].get(0)
}

pub(crate) fn is_kept(object: &Value) -> bool {
    let annotations = &object["metadata"]["annotations"];
    KEEP_ANNOTATIONS.iter().any(|(key, value)| annotations[key] == *value)
}

pub(crate) fn holds_data(object: &Value) -> bool {
    objects::kind(object) == PVC && object["status"]["phase"] == "Bound"
}

/// Reports whether a workload has pods, and all of them are ready and of its current version.
pub(crate) fn is_running(workload: &Value) -> bool {
    workload["spec"]["replicas"] != 0 && !objects::is_broken(workload) && is_rolled_out(workload)
}

fn is_rolled_out(workload: &Value) -> bool {
    let wanted = workload["spec"]["replicas"].as_u64().unwrap_or(1);
    let counts = ["replicas", "updatedReplicas", "readyReplicas"];
    counts.iter().all(|count| workload["status"][count].as_u64().unwrap_or(0) == wanted)
}

/// Returns the fields of an object that its users can declare, in the form of a manifest.
pub(crate) fn content(object: &Value) -> Value {
    if objects::is_hook(object) {
        return Value::Null;
    }

    let mut content = json!({
        "spec": object["spec"],
        "data": object["data"],
        "labels": without_bookkeeping(&object["metadata"]["labels"]),
        "annotations": without_bookkeeping(&object["metadata"]["annotations"]),
    });
    if let Some(spec) = content["spec"].as_object_mut() {
        spec.remove("volumeName");
    }
    for (key, value) in object["stringData"].as_object().into_iter().flatten() {
        content["data"][key] = json!(value.as_str().map(|value| BASE64_STANDARD.encode(value)));
    }
    content
}

/// Leaves out the labels or annotations that Switchyard and Kubernetes add.
fn without_bookkeeping(entries: &Value) -> Map<String, Value> {
    let is_bookkeeping = |key: &str| {
        let is_declarable = key == objects::DEPENDS_ON
            || KEEP_ANNOTATIONS.iter().any(|(annotation, _)| *annotation == key);
        key.contains('/') && !is_declarable
    };

    let mut entries = entries.as_object().cloned().unwrap_or_default();
    entries.retain(|key, _| !is_bookkeeping(key));
    entries
}

/// Returns the path of a field that a manifest declares, and that the live object lacks or has with
/// another value.
pub(crate) fn unmet_field(declared: &Value, live: &Value) -> Option<String> {
    difference(&content(declared), &content(live))
}

/// Returns the path of a field in which two objects differ.
pub(crate) fn changed_field(one: &Value, other: &Value) -> Option<String> {
    unmet_field(one, other).or_else(|| unmet_field(other, one))
}

fn difference(declared: &Value, live: &Value) -> Option<String> {
    match declared {
        Value::Null => None,
        Value::Object(fields) => fields
            .iter()
            .find_map(|(key, value)| Some(format!(".{key}{}", difference(value, &live[key])?))),
        Value::Array(items) if live.as_array().map(Vec::len) == Some(items.len()) => {
            items.iter().enumerate().find_map(|(index, item)| {
                Some(format!("[{index}]{}", difference(item, &live[index])?))
            })
        }
        _ if declared == live || is_same_quantity(declared, live) => None,
        _ => Some(String::new()),
    }
}

fn is_same_quantity(one: &Value, other: &Value) -> bool {
    let mebibytes = |quantity: &Value| -> Option<u64> {
        match text(quantity).strip_suffix("Gi") {
            Some(gibibytes) => Some(gibibytes.parse::<u64>().ok()? * 1024),
            None => text(quantity).strip_suffix("Mi")?.parse().ok(),
        }
    };
    mebibytes(one).is_some_and(|amount| Some(amount) == mebibytes(other))
}
