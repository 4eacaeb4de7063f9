//! The objects that histories deploy.

use serde_json::{Value, json};
use switchyard_tests::harness::objects::{CRD, PVC, text};

/// The API version of Widgets, which have an operator.
pub(crate) const WIDGETS: &str = "operator.hunt.example/v1";

/// The API group of Gadgets, whose CRD is a part of the deployment.
const GADGET_GROUP: &str = "TAG.hunt.example";

/// The key that other people and controllers add to objects. No manifest contains it.
pub(crate) const THEIR_KEY: &str = "theirs";

/// The name of the object that an adapter applies.
pub(crate) const ADAPTER_OBJECT: &str = "routes";

/// The annotations that protect an object from deletion.
pub(crate) const KEEP_ANNOTATIONS: [(&str, &str); 4] = [
    ("switchyard.dev/keep", "true"),
    ("helm.sh/resource-policy", "keep"),
    ("helm.sh/resource-policy", "retain"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];

pub(crate) const DEPENDS_ON: &str = "config.kubernetes.io/depends-on";

/// Matches the passwords that [`password`] returns.
pub(crate) const PASSWORDS: &str = r"Qz\d{4}x(-tangerine)?";

/// The tag of images whose pods never start.
const BROKEN_TAG: &str = ":fails";

/// Returns a password of 7 or of 17 bytes.
pub(crate) fn password(number: u32, is_short: bool) -> String {
    let suffix = if is_short { "" } else { "-tangerine" };
    format!("Qz{number:04}x{suffix}")
}

fn object(api_version: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}})
}

pub(crate) fn config_map(name: &str) -> Value {
    let mut config_map = object("v1", "ConfigMap", name);
    config_map["data"] = json!({"version": "0"});
    config_map
}

pub(crate) fn secret(name: &str, password: &str) -> Value {
    let mut secret = object("v1", "Secret", name);
    secret["stringData"] = json!({"password": password});
    secret
}

/// Returns a Secret in which the password is a part of a file.
pub(crate) fn secret_file(name: &str, password: &str) -> Value {
    let mut secret = object("v1", "Secret", name);
    secret["stringData"] = json!({"app.conf": format!("user=app\nlogin={password}\n")});
    secret
}

pub(crate) fn volume_claim(name: &str) -> Value {
    let mut claim = object("v1", PVC, name);
    claim["spec"] = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    });
    claim
}

pub(crate) fn service(name: &str) -> Value {
    let mut service = object("v1", "Service", name);
    service["spec"] =
        json!({"clusterIP": "None", "selector": {"app": name}, "ports": [{"port": 80}]});
    service
}

pub(crate) fn namespace(name: &str) -> Value {
    object("v1", "Namespace", name)
}

pub(crate) fn deployment(name: &str) -> Value {
    let container = json!({
        "name": "app",
        "image": "nginx:1.29",
        "readinessProbe": {"tcpSocket": {"port": 80}},
    });

    let mut deployment = object("apps/v1", "Deployment", name);
    deployment["spec"] = json!({
        "replicas": 1,
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}},
    });
    deployment
}

/// Returns a StatefulSet whose PVCs have these retention policies.
pub(crate) fn stateful_set(name: &str, when_deleted: &str, when_scaled: &str) -> Value {
    let mut stateful_set = deployment(name);
    stateful_set["kind"] = json!("StatefulSet");

    let spec = &mut stateful_set["spec"];
    spec["serviceName"] = json!(name);
    spec["volumeClaimTemplates"] = json!([volume_claim("disk")]);
    spec["persistentVolumeClaimRetentionPolicy"] =
        json!({"whenDeleted": when_deleted, "whenScaled": when_scaled});
    stateful_set
}

pub(crate) fn hook(name: &str, events: &str) -> Value {
    let container = json!({"name": "app", "image": "busybox:1.37"});

    let mut job = object("batch/v1", "Job", name);
    job["metadata"]["annotations"] = json!({"helm.sh/hook": events});
    job["spec"] = json!({
        "backoffLimit": 0,
        "template": {"spec": {"restartPolicy": "Never", "containers": [container]}},
    });
    job
}

/// Returns a Widget. Its operator creates or adopts the Secret, and can create a PVC.
pub(crate) fn widget(name: &str, secret: &str, has_volume: bool) -> Value {
    let mut widget = object(WIDGETS, "Widget", name);
    widget["spec"] = json!({"secret": secret, "volume": has_volume, "memory": "1024Mi"});
    widget
}

/// Returns the CRD of Gadgets, with these fields in their spec.
pub(crate) fn gadget_crd(fields: &[&str]) -> Value {
    let properties: Value =
        fields.iter().map(|field| (*field, json!({"type": "string"}))).collect();
    let spec = json!({"type": "object", "properties": properties});
    crd(GADGET_GROUP, "Gadget", &json!({"type": "object", "properties": {"spec": spec}}))
}

pub(crate) fn gadget(name: &str) -> Value {
    let mut gadget = object(&format!("{GADGET_GROUP}/v1"), "Gadget", name);
    gadget["spec"] = json!({"size": "1", "backup": "daily"});
    gadget
}

pub(crate) fn crd(group: &str, kind: &str, schema: &Value) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    let version = json!({
        "name": "v1",
        "served": true,
        "storage": true,
        "schema": {"openAPIV3Schema": schema},
    });

    let mut crd = object("apiextensions.k8s.io/v1", CRD, &format!("{plural}.{group}"));
    crd["spec"] = json!({
        "group": group,
        "scope": "Namespaced",
        "names": {"plural": plural, "kind": kind},
        "versions": [version],
    });
    crd
}

pub(crate) fn kind(object: &Value) -> &str {
    text(&object["kind"])
}

pub(crate) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// Returns only the fields that identify an object.
pub(crate) fn identity(object: &Value) -> Value {
    let mut identity = self::object(text(&object["apiVersion"]), kind(object), name(object));
    if let Some(namespace) = object["metadata"].get("namespace") {
        identity["metadata"]["namespace"] = namespace.clone();
    }
    identity
}

/// Returns the object with this namespace, unless it names one or its kind has none.
pub(crate) fn placed(object: &Value, namespace: &str) -> Value {
    let mut object = object.clone();
    if !is_cluster_scoped(kind(&object)) && object["metadata"]["namespace"].is_null() {
        object["metadata"]["namespace"] = json!(namespace);
    }
    object
}

pub(crate) fn is_cluster_scoped(kind: &str) -> bool {
    matches!(kind, "Namespace" | CRD)
}

pub(crate) fn is_workload(object: &Value) -> bool {
    matches!(kind(object), "Deployment" | "StatefulSet")
}

/// Reports whether the object is a hook. All Jobs of a history are hooks.
pub(crate) fn is_hook(object: &Value) -> bool {
    kind(object) == "Job"
}

pub(crate) fn is_broken(object: &Value) -> bool {
    text(&object["spec"]["template"]["spec"]["containers"][0]["image"]).ends_with(BROKEN_TAG)
}

/// Gives a workload or a hook an image that does not work.
pub(crate) fn break_image(object: &mut Value) {
    container(object)["image"] = json!(format!("nginx{BROKEN_TAG}"));
}

pub(crate) fn container(workload: &mut Value) -> &mut Value {
    &mut workload["spec"]["template"]["spec"]["containers"][0]
}

/// Makes the pods of a workload use a ConfigMap, a Secret or a PVC, and nothing else.
pub(crate) fn mount(workload: &mut Value, used: &Value) {
    let used_name = name(used);
    let volume = match kind(used) {
        "ConfigMap" => json!({"name": "files", "configMap": {"name": used_name}}),
        "Secret" => json!({"name": "login", "secret": {"secretName": used_name}}),
        _ => json!({"name": "store", "persistentVolumeClaim": {"claimName": used_name}}),
    };
    workload["spec"]["template"]["spec"]["volumes"] = json!([volume]);
}

pub(crate) fn is_mountable(object: &Value) -> bool {
    matches!(kind(object), "ConfigMap" | "Secret" | PVC)
}

/// Returns the kind and the name of the object that the pods of a workload use.
pub(crate) fn mounted(workload: &Value) -> Option<(&'static str, &str)> {
    let volume = &workload["spec"]["template"]["spec"]["volumes"][0];
    let references = [
        ("ConfigMap", &volume["configMap"]["name"]),
        ("Secret", &volume["secret"]["secretName"]),
        (PVC, &volume["persistentVolumeClaim"]["claimName"]),
    ];
    references.into_iter().find_map(|(kind, name)| Some((kind, name.as_str()?)))
}
