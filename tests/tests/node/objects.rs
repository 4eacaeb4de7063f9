//! Manifests whose containers run shell scripts.

use serde_json::{Value, json};
use switchyard_tests::sandbox::Node;

/// A script that runs until its pod is deleted.
pub(crate) const IDLE: &str = "trap exit TERM; while :; do sleep 1000 & wait; done";
/// A script that answers on the port of [`probed`].
pub(crate) const SERVE: &str = "exec httpd -f -p 8080";

/// A script that waits for `NodeTeam::release`.
pub(crate) const HOLD: &str = "until [ -e /tmp/go ]; do sleep 0.2; done";

/// Returns `base` with the members of `more` added.
pub(crate) fn with(mut base: Value, more: Value) -> Value {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}

pub(crate) fn container(script: &str) -> Value {
    json!({"name": "app", "image": Node::BUSYBOX, "command": ["sh", "-c", script]})
}

/// Returns a container that is ready while it listens on port 8080, but not before `delay` seconds.
pub(crate) fn probed(script: &str, delay: u32) -> Value {
    let probe =
        json!({"tcpSocket": {"port": 8080}, "periodSeconds": 1, "initialDelaySeconds": delay});
    with(container(script), json!({"readinessProbe": probe}))
}

/// Returns the spec of a pod.
pub(crate) fn pod(container: Value) -> Value {
    json!({"containers": [container], "terminationGracePeriodSeconds": 1})
}

/// Returns the spec of a pod that has this volume at `/v`.
pub(crate) fn pod_with_volume(container: Value, volume: Value) -> Value {
    let container = with(container, json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}));
    with(pod(container), json!({"volumes": [with(volume, json!({"name": "v"}))]}))
}

/// Returns the spec of a pod whose container runs one script at its first start, and another after
/// each restart.
pub(crate) fn pod_that_first(first: &str, then: &str, container: impl Fn(&str) -> Value) -> Value {
    let script = format!("if [ -e /v/ran ]; then {then}; else touch /v/ran; {first}; fi");
    pod_with_volume(container(&script), json!({"emptyDir": {}}))
}

pub(crate) fn workload(kind: &str, name: &str, pod: Value) -> Value {
    let labels = json!({"app": name});
    let spec = json!({
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    });
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

pub(crate) fn web(pod: Value) -> Value {
    workload("Deployment", "web", pod)
}

/// Returns a Deployment that is ready only after some seconds.
pub(crate) fn slow(seconds: u32) -> Value {
    workload("Deployment", "slow", pod(probed(SERVE, seconds)))
}

pub(crate) fn job(pod: Value) -> Value {
    let spec = json!({
        "backoffLimit": 0,
        "template": {"spec": with(pod, json!({"restartPolicy": "Never"}))},
    });
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "task"}, "spec": spec})
}

pub(crate) fn bare_pod(pod: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "single"}, "spec": pod})
}

/// Returns the object with more members in its spec.
pub(crate) fn with_spec(mut object: Value, more: Value) -> Value {
    object["spec"] = with(object["spec"].take(), more);
    object
}

pub(crate) fn annotated(mut object: Value, annotations: Value) -> Value {
    object["metadata"]["annotations"] = annotations;
    object
}

pub(crate) fn manifests(objects: &[Value]) -> String {
    objects.iter().map(|object| format!("---\n{object}\n")).collect()
}
