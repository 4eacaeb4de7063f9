//! Kubernetes objects as JSON.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// The kind of CRDs.
pub const CRD: &str = "CustomResourceDefinition";
/// The API path of all CRDs.
pub const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
/// The kind of PVCs.
pub const PVC: &str = "PersistentVolumeClaim";
/// The API group of roles and their bindings.
pub const RBAC: &str = "rbac.authorization.k8s.io";
/// A finalizer that no controller removes.
pub const FINALIZER: &str = "example.com/cleanup";

/// Returns a string, or the empty string for any other value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the API path of an object. The plural of its kind must be regular.
pub fn path(object: &Value) -> String {
    let version = text(&object["apiVersion"]);
    let metadata = &object["metadata"];
    let root = if version.contains('/') { "apis" } else { "api" };
    let namespace = metadata["namespace"]
        .as_str()
        .map(|namespace| format!("/namespaces/{namespace}"))
        .unwrap_or_default();
    let kind = text(&object["kind"]).to_lowercase();
    let plural = if kind.ends_with('s') { "es" } else { "s" };
    format!("/{root}/{version}{namespace}/{kind}{plural}/{}", text(&metadata["name"]))
}

/// Returns a valid object without a namespace. Widgets are in `group`, and the CRD defines them.
pub fn object(kind: &str, name: &str, group: &str) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let pod = json!({
        "metadata": {"labels": {"app": name}},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    });
    let mut object = match kind {
        "PersistentVolumeClaim" => {
            json!({
                "spec": {
                    "accessModes": ["ReadWriteOnce"],
                    "resources": {"requests": {"storage": "1Gi"}},
                },
            })
        }
        "Deployment" => {
            json!({
                "apiVersion": "apps/v1",
                "spec": {
                    "replicas": 0,
                    "selector": {"matchLabels": {"app": name}},
                    "template": pod,
                },
            })
        }
        "ClusterRole" => json!({"apiVersion": "rbac.authorization.k8s.io/v1"}),
        "Widget" => json!({"apiVersion": format!("{group}.example/v1")}),
        "CustomResourceDefinition" => json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "spec": {
                "group": format!("{group}.example"),
                "scope": "Namespaced",
                "names": {"plural": "widgets", "kind": "Widget"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        }),
        _ => json!({}),
    };
    object.as_object_mut().unwrap().entry("apiVersion").or_insert("v1".into());
    let name =
        if kind == "CustomResourceDefinition" { &format!("widgets.{group}.example") } else { name };
    object["kind"] = kind.into();
    object["metadata"] = json!({"name": name});
    object
}

/// Returns kind, namespace and name of the Lease of a design.
pub fn lease(design: &str) -> Value {
    let name = format!("switchyard-{}", &hex::encode(Sha256::digest(design))[..16]);
    json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"namespace": "kube-system", "name": name},
    })
}

/// Returns a copy with a value set at a path of keys, separated by spaces.
pub fn with(object: &Value, keys: &str, value: impl Into<Value>) -> Value {
    let mut object = object.clone();
    *keys.split(' ').fold(&mut object, |parent, key| &mut parent[key]) = value.into();
    object
}

/// Returns an object in the namespace of a testbed in memory.
pub fn in_shop(kind: &str, name: &str) -> Value {
    with(&object(kind, name, "shop"), "metadata namespace", "shop")
}

/// Returns the objects as a YAML file.
pub fn documents<'a>(objects: impl Iterator<Item = &'a Value>) -> String {
    objects.map(|object| format!("---\n{object}\n")).collect()
}

/// Returns a Deployment with one pod that mounts these objects. With the image `never`, the pod
/// finds no node.
pub fn workload(deployment: &Value, image: &str, mounted: &[&Value]) -> Value {
    let volume = |(ix, object): (usize, &&Value)| match (
        object["kind"].as_str(),
        &object["metadata"]["name"],
    ) {
        (Some("ConfigMap"), name) => json!({"name": format!("v{ix}"), "configMap": {"name": name}}),
        (Some("Secret"), name) => json!({"name": format!("v{ix}"), "secret": {"secretName": name}}),
        (_, name) => {
            json!({"name": format!("v{ix}"), "persistentVolumeClaim": {"claimName": name}})
        }
    };
    let volumes: Value = mounted.iter().enumerate().map(volume).collect();
    let pod = json!({"containers": [{"name": "c", "image": image}], "volumes": volumes});
    // The scheduler would wait for the claims' volumes.
    let pod = match image {
        "never" => with(&pod, "nodeSelector has", "nothing"),
        _ => with(&pod, "nodeName", "pretended"),
    };
    with(&with(deployment, "spec replicas", 1), "spec template spec", pod)
}

/// Returns the image of a workload's first container.
pub fn image(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["containers"][0]["image"]
}

/// Returns a copy of `object` with an owner reference to the live object `owner`.
pub fn owned_by(owner: &Value, object: &Value) -> Value {
    let reference = json!({
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
    });
    with(object, "metadata ownerReferences", json!([reference]))
}

/// Returns a PVC that counts as bound on a scripted cluster.
pub fn bound(claim: &Value) -> Value {
    with(claim, "spec volumeName", "disk")
}

/// Returns a pod of the Deployment `web`.
pub fn pod() -> Value {
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-5d", "uid": "1"});
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "web-5d-a",
            "namespace": "shop",
            "labels": {"pod-template-hash": "5d"},
            "ownerReferences": [owner],
        },
    })
}

/// Returns a ConfigMap with one entry.
pub fn config_map(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": {"key": "value"},
    })
}

/// Returns a copy with these annotations instead of its own.
pub fn annotated(object: &Value, annotations: Value) -> Value {
    with(object, "metadata annotations", annotations)
}

/// Returns a ConfigMap with this data and without a namespace.
pub fn config_map_with(name: &str, data: Value) -> Value {
    with(&object("ConfigMap", name, ""), "data", data)
}
