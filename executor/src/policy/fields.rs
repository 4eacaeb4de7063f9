//! Decides which fields of an object the design writes, and which it leaves to others. Pure.
//!
//! Deploy, dry run, comparison and the proof of "unchanged" all ask here, so they agree.

pub(crate) mod filled;
pub(crate) mod ignore;
pub(crate) mod others;
pub(crate) mod refused;

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use memchr::memmem;
use serde_json::Value;

use crate::{
    plan::ManifestHead,
    policy::{
        managed_fields::{self, entries},
        ownership::{OWNERSHIP_ANNOTATIONS, is_of_a_design},
        proof::revert,
    },
};

/// Annotation that keeps an existing object from being written, in the design or on the live
/// object: `create-only` or `paused`.
pub(crate) const APPLY: &str = "switchyard.dev/apply";
const IGNORE_FIELDS: &str = "switchyard.dev/ignore-fields";
const ON_IMMUTABLE: &str = "switchyard.dev/on-immutable";
/// Keys and values that have an object created and never updated: ours, that of Flux, and that of
/// cli-utils.
const CREATE_ONLY: [(&str, &str); 3] = [
    (APPLY, "create-only"),
    ("kustomize.toolkit.fluxcd.io/ssa", "IfNotPresent"),
    ("client.lifecycle.config.k8s.io/mutation", "ignore"),
];
/// Values of a `caBundle` that only hold the place for an injector. The second is a line break in
/// base64.
const NO_BUNDLE: [&str; 2] = ["", "Cg=="];

/// The tokens of a JSON pointer (RFC 6901).
pub(crate) type Pointer = Vec<String>;

/// What a manifest asks for, beside its values.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// Fields that are set at creation, and then left to others.
    pub(crate) ignored: Vec<Pointer>,
    /// Also true if it is paused.
    pub(crate) is_create_only: bool,
    pub(crate) is_paused: bool,
    recreates: bool,
}

const CLAIM: &str = "PersistentVolumeClaim";
/// Fields that the cluster assigns to a PVC whose manifest lacks them. They can never be removed.
const ASSIGNED_TO_CLAIMS: [&str; 2] = ["storageClassName", "volumeName"];

impl Policy {
    pub(crate) fn of(manifest: &[u8]) -> Self {
        // Few manifests ask for anything, and the others need not be parsed.
        let signs =
            ["switchyard.dev/", "fluxcd.io/ssa", "k8s.io/mutation", "aggregationRule", CLAIM];
        if !signs.iter().any(|sign| memmem::find(manifest, sign.as_bytes()).is_some()) {
            return Self::default();
        }
        let Ok(manifest) = serde_json::from_slice::<Value>(manifest) else {
            return Self::default();
        };

        let metadata = &manifest["metadata"];
        let has = |(key, wanted): (&str, &str)| {
            ["annotations", "labels"].iter().any(|map| is(metadata[map][key].as_str(), wanted))
        };
        let listed = metadata["annotations"][IGNORE_FIELDS].as_str().unwrap_or_default();
        let mut ignored: Vec<_> =
            listed.split([',', '\n']).filter_map(|text| pointer(text.trim())).collect();
        if manifest["kind"] == "Secret" {
            // The API server moves `stringData` into `data`, so both name the same values.
            let of_values =
                ignored.iter().filter(|pointer| pointer[0] == "data" || pointer[0] == "stringData");
            let both = of_values.flat_map(|pointer| {
                ["data", "stringData"].map(|map| [&[map.to_owned()], &pointer[1..]].concat())
            });
            ignored.extend(both.collect::<Vec<_>>());
        }
        if is_aggregated(&manifest) && !manifest["rules"].is_null() {
            ignored.push(vec!["rules".into()]);
        }
        if manifest["kind"] == CLAIM && manifest["apiVersion"] == "v1" {
            let unset =
                ASSIGNED_TO_CLAIMS.into_iter().filter(|key| manifest["spec"][key].is_null());
            ignored.extend(unset.map(|key| vec!["spec".into(), key.into()]));
        }
        let is_paused = is_paused(&manifest);
        let recreates = has((ON_IMMUTABLE, "recreate"));
        Self {
            ignored,
            is_create_only: is_paused || CREATE_ONLY.into_iter().any(has),
            is_paused,
            recreates,
        }
    }

    /// Reports whether the manifest itself asks for the object to be recreated if an immutable
    /// field changes.
    pub(crate) fn asks_to_recreate(&self) -> bool {
        self.recreates
    }
}

/// Reads a JSON pointer. The whole object, its identity and its ownership metadata cannot be left
/// to others.
fn pointer(text: &str) -> Option<Pointer> {
    let tokens =
        text.strip_prefix('/')?.split('/').map(|token| token.replace("~1", "/").replace("~0", "~"));
    let tokens: Pointer = tokens.collect();
    match tokens.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["apiVersion" | "kind" | "metadata"]
        | ["metadata", "name" | "namespace" | "labels" | "annotations"] => None,
        _ => Some(tokens),
    }
}

fn is(value: Option<&str>, wanted: &str) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case(wanted))
}

/// Reports whether this value of [`APPLY`] pauses a live object.
pub(crate) fn pauses(annotation: Option<&str>) -> bool {
    is(annotation, "paused")
}

pub(crate) fn is_paused(live: &Value) -> bool {
    pauses(live["metadata"]["annotations"][APPLY].as_str())
}

/// Returns the annotation or label with which somebody has made a live object create-only, as
/// `key: value`. One that a design has applied does not count, or removing it from the design could
/// never take effect.
pub(crate) fn create_only_marker(live: &Value) -> Option<String> {
    let has = |map: &str, key: &str, wanted: &str| {
        is(live["metadata"][map][key].as_str(), wanted)
            && !entries(live)
                .any(|entry| is_of_a_design(entry.manager) && entry.has(&["metadata", map, key]))
    };
    let marker = CREATE_ONLY
        .into_iter()
        .find(|(key, wanted)| has("annotations", key, wanted) || has("labels", key, wanted));
    marker.map(|(key, value)| format!("{key}: {value}"))
}

/// Reports whether the annotations of a live object keep it from being written.
pub(crate) fn is_held(live: &Value) -> bool {
    is_paused(live) || create_only_marker(live).is_some()
}

fn is_aggregated(manifest: &Value) -> bool {
    manifest["kind"] == "ClusterRole" && manifest["aggregationRule"].is_object()
}

/// Removes the values that only hold the place for a controller: empty rules of an aggregated
/// ClusterRole, and a `caBundle` without a certificate. Applying them would conflict with that
/// controller, and a CRD with such a bundle is not served.
pub(crate) fn without_placeholders(head: &ManifestHead, manifest: Bytes) -> Bytes {
    let sign = match head.group() {
        "rbac.authorization.k8s.io" => "aggregationRule",
        "admissionregistration.k8s.io" | "apiextensions.k8s.io" | "apiregistration.k8s.io" => {
            "caBundle"
        }
        _ => return manifest,
    };
    let text = str::from_utf8(&manifest).ok().filter(|text| text.contains(sign));
    let Some(mut object) = text.and_then(|text| serde_json::from_str::<Value>(text).ok()) else {
        return manifest;
    };
    let webhooks = object["webhooks"].as_array().map_or(0, Vec::len);
    let parents = (0..webhooks).map(|ix| format!("/webhooks/{ix}/clientConfig"));
    let parents =
        parents.chain(["/spec/conversion/webhook/clientConfig", "/spec"].map(String::from));
    let places = parents.map(|holder| (holder, "caBundle"));
    let mut has_changed = false;
    for (holder, key) in places.chain(is_aggregated(&object).then(|| (String::new(), "rules"))) {
        let is_placeholder = |value: &Value| {
            value.is_null()
                || value.as_array().is_some_and(Vec::is_empty)
                || NO_BUNDLE.iter().any(|placeholder| value == placeholder)
        };
        if let Some(Value::Object(holder)) = object.pointer_mut(&holder)
            && holder.get(key).is_some_and(is_placeholder)
        {
            holder.shift_remove(key);
            has_changed = true;
        }
    }
    if has_changed { object.to_string().into() } else { manifest }
}

/// Returns the node ports and addresses of a Service, which no other one can have.
pub(crate) fn allocated(service: &Value) -> Vec<Value> {
    let spec = &service["spec"];
    let listed = |key: &str| spec[key].as_array().into_iter().flatten();
    let all = listed("ports").map(|port| &port["nodePort"]).chain(listed("clusterIPs"));
    let all = all.chain([&spec["clusterIP"], &spec["healthCheckNodePort"]]);
    all.filter(|allocation| {
        !allocation.is_null() && **allocation != 0 && **allocation != "" && **allocation != "None"
    })
    .cloned()
    .collect()
}

/// Removes these node ports and addresses from a Service, so that the API server chooses others.
pub(crate) fn release(service: &mut Value, taken: &[Value]) {
    let Some(spec) = service.get_mut("spec").and_then(Value::as_object_mut) else { return };
    let is_taken = |value: &Value| taken.contains(value) || taken.contains(&value[0]);
    spec.retain(|key, value| {
        !(["clusterIP", "clusterIPs", "healthCheckNodePort"].contains(&key.as_str())
            && is_taken(value))
    });
    for port in spec
        .get_mut("ports")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        port.retain(|key, value| key != "nodePort" || !is_taken(value));
    }
}

/// Returns kind and name of what an autoscaler scales.
pub(crate) fn scale_target(autoscaler: &Value) -> Option<(&str, &str)> {
    let target = &autoscaler["spec"]["scaleTargetRef"];
    // KEDA has a default for the kind.
    Some((target["kind"].as_str().unwrap_or("Deployment"), target["name"].as_str()?))
}

/// Reports whether objects of this kind are autoscalers.
pub(crate) fn is_autoscaler(head: &ManifestHead) -> bool {
    matches!(
        (head.group(), head.kind.as_str()),
        ("autoscaling", "HorizontalPodAutoscaler") | ("keda.sh", "ScaledObject")
    )
}

pub(crate) fn replicas() -> Pointer {
    vec!["spec".into(), "replicas".into()]
}

/// Reports whether a manifest lacks the number of replicas that one of these managers has set.
/// Without an owner it goes back to 1.
pub(crate) fn drops_replicas(
    declared: &Value,
    live: &Value,
    is_meant: impl Fn(&str) -> bool,
) -> bool {
    declared["spec"]["replicas"].is_null()
        && entries(live).any(|entry| is_meant(entry.manager) && entry.has(&["spec", "replicas"]))
}

/// Reports whether the manifest cannot be applied as it is, because it drops a field that needs
/// more than that.
pub(crate) fn needs_adjusting(manifest: &[u8], live: &Value) -> bool {
    ["replicas", "template", "jobTemplate"].iter().any(|key| !live["spec"][key].is_null())
        && serde_json::from_slice(manifest).is_ok_and(|declared: Value| {
            drops_replicas(&declared, live, is_of_a_design)
                || filled::stale_account(&declared, live).is_some()
        })
}

/// Returns a hash of an object without what the API server maintains, and without the annotations
/// that every design adds.
pub(crate) fn content(object: &Value) -> u64 {
    fn add(map: &Value, left_out: &[&str], hasher: &mut DefaultHasher) {
        let mut entries: Vec<_> = map.as_object().into_iter().flatten().collect();
        entries.retain(|(key, _)| !left_out.contains(&key.as_str()));
        entries.sort_unstable_by_key(|(key, _)| *key);
        entries.hash(hasher);
    }
    let mut hasher = DefaultHasher::new();
    add(object, &["apiVersion", "kind", "metadata", "status"], &mut hasher);
    add(
        &object["metadata"],
        &["annotations", "generation", managed_fields::KEY, "resourceVersion"],
        &mut hasher,
    );
    add(&object["metadata"]["annotations"], &OWNERSHIP_ANNOTATIONS, &mut hasher);
    hasher.finish()
}

/// Returns the same hash of the fields that a manager has applied.
pub(crate) fn applied_content(object: &Value, manager: &str) -> u64 {
    content(&revert::manifest(object, object, manager))
}

#[cfg(test)]
mod tests;
