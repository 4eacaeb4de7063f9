//! Judges the kinds of Kubernetes itself.

use serde_json::Value;

use super::{
    ReadinessState,
    cause::PodProblem,
    containers::Container,
    pods::{Culprit, PodRole},
    status::{condition, describe, is_behind, is_job, is_true, list, text, true_condition},
};
use crate::plan::kind::group;

pub(super) fn judge(object: &Value, generation: i64) -> ReadinessState {
    match (group(text(&object["apiVersion"])), text(&object["kind"])) {
        ("apps", "Deployment") => once_observed(object, deployment),
        ("apps", "StatefulSet") => once_observed(object, stateful_set),
        ("apps", "DaemonSet") => once_observed(object, daemon_set),
        ("apps", "ReplicaSet") | ("", "ReplicationController") => once_observed(object, replicas),
        ("batch", "Job") => job(object),
        ("", "Pod") => pod(object),
        ("", "PersistentVolumeClaim") => phase(object, &["Bound"], &["Lost"]),
        ("", "PersistentVolume") => phase(object, &["Available", "Bound", "Released"], &["Failed"]),
        ("", "Namespace") => phase(object, &["Active"], &[]),
        ("", "Service") => service(object),
        ("apiextensions.k8s.io", "CustomResourceDefinition") => crd(object),
        ("apiregistration.k8s.io", "APIService") => {
            by_condition(object, "Available", generation).unwrap_or(ReadinessState::Silent)
        }
        // The other kinds work once they are stored.
        _ => by_condition(object, "Ready", generation).unwrap_or(ReadinessState::Ready),
    }
}

/// Reports whether Kubernetes deletes the object after it has ended.
pub(crate) fn expires(object: &Value) -> bool {
    is_job(object) && object["spec"]["ttlSecondsAfterFinished"].is_i64()
}

/// Returns how many pods of a workload are in each stage. Counts that the workload has not had
/// before mean progress.
pub(crate) fn pod_counts(workload: &Value) -> [i64; 7] {
    const FIELDS: [&str; 7] = [
        "replicas",
        "updatedReplicas",
        "readyReplicas",
        "availableReplicas",
        "updatedNumberScheduled",
        "numberAvailable",
        "succeeded",
    ];
    FIELDS.map(|field| status_count(workload, field))
}

/// Why a workload that is ready has no pod of its present version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Idle {
    ScaledToZero,
    /// The workload's update strategy leaves the pods of the former version in place.
    NotUpdated,
}

/// Returns `None` if the object has a pod of its present version, or is not meant to have any.
pub(crate) fn idleness(object: &Value) -> Option<Idle> {
    let is_of_pods = object["spec"]["template"]["spec"].is_object();
    if is_of_pods && object["spec"]["replicas"] == 0 {
        return Some(Idle::ScaledToZero);
    }

    let is_not_updated = match (text(&object["apiVersion"]), text(&object["kind"])) {
        ("apps/v1", "StatefulSet") => status_count(object, "updatedReplicas") == 0,
        ("apps/v1", "DaemonSet") => {
            status_count(object, "updatedNumberScheduled") == 0
                && status_count(object, "desiredNumberScheduled") != 0
        }
        _ => false,
    };
    if is_not_updated { Some(Idle::NotUpdated) } else { None }
}

fn by_condition(object: &Value, kind: &str, generation: i64) -> Option<ReadinessState> {
    let condition = condition(object, kind)?;
    Some(if condition["status"] == "True" && !is_behind(condition, generation) {
        ReadinessState::Ready
    } else {
        ReadinessState::Progressing(describe(condition))
    })
}

fn deployment(object: &Value) -> ReadinessState {
    let wanted = wanted_replicas(object);
    let updated = status_count(object, "updatedReplicas");
    let all = status_count(object, "replicas");
    let available = status_count(object, "availableReplicas");

    let waits = if updated < wanted {
        format!("{updated} of {wanted} replicas are updated")
    } else if all > updated {
        format!("{} old replicas have not terminated yet", all - updated)
    } else if available < wanted {
        format!("{available} of {wanted} replicas are available")
    } else if let Some(surplus) = surplus(object) {
        surplus
    } else {
        return ReadinessState::Ready;
    };

    let waits =
        if object["spec"]["paused"] == true { format!("{waits}; it is paused") } else { waits };
    match condition(object, "Progressing")
        .filter(|progressing| progressing["reason"] == "ProgressDeadlineExceeded")
    {
        Some(given_up) => ReadinessState::Stalled(with_replica_failure(object, describe(given_up))),
        None => ReadinessState::Progressing(with_replica_failure(object, waits)),
    }
}

/// Returns the reason to wait while a workload is being scaled down.
fn surplus(object: &Value) -> Option<String> {
    let all = status_count(object, "replicas");
    let wanted = wanted_replicas(object);
    (all > wanted).then(|| format!("it is being scaled down from {all} to {wanted} replicas"))
}

/// Adds why pods cannot be created, such as a quota.
fn with_replica_failure(object: &Value, text: String) -> String {
    match true_condition(object, "ReplicaFailure") {
        Some(why) => format!("{text}; {}", describe(why)),
        None => text,
    }
}

fn stateful_set(object: &Value) -> ReadinessState {
    let wanted = wanted_replicas(object);
    let ready = status_count(object, "readyReplicas");
    if ready < wanted {
        return ReadinessState::Progressing(format!("{ready} of {wanted} replicas are ready"));
    }

    // A pod is available once it has been ready for `minReadySeconds`.
    let available = status_count(object, "availableReplicas");
    if available < wanted {
        return ReadinessState::Progressing(format!(
            "{available} of {wanted} replicas are available"
        ));
    }

    if let Some(surplus) = surplus(object) {
        return ReadinessState::Progressing(surplus);
    }

    let strategy = &object["spec"]["updateStrategy"];
    // With `OnDelete`, pods are updated only when somebody deletes them.
    if strategy["type"] == "OnDelete" {
        return ReadinessState::Ready;
    }

    let kept = strategy["rollingUpdate"]["partition"].as_i64().unwrap_or_default();
    let updated = status_count(object, "updatedReplicas");
    let due = (wanted - kept).max(0);
    // The pods are counted, because after a rollback the current revision is already the wanted
    // revision, while pods may still be on another.
    if updated < due {
        return ReadinessState::Progressing(format!("{updated} of {due} replicas are updated"));
    }
    ReadinessState::Ready
}

fn daemon_set(object: &Value) -> ReadinessState {
    let wanted = status_count(object, "desiredNumberScheduled");
    let updated = status_count(object, "updatedNumberScheduled");
    let available = status_count(object, "numberAvailable");
    if object["spec"]["updateStrategy"]["type"] != "OnDelete" && updated < wanted {
        ReadinessState::Progressing(format!("its pods are updated on {updated} of {wanted} nodes"))
    } else if available < wanted {
        ReadinessState::Progressing(format!(
            "its pods are available on {available} of {wanted} nodes"
        ))
    } else {
        ReadinessState::Ready
    }
}

fn replicas(object: &Value) -> ReadinessState {
    let wanted = wanted_replicas(object);
    let available = status_count(object, "availableReplicas");
    if available < wanted {
        ReadinessState::Progressing(with_replica_failure(
            object,
            format!("{available} of {wanted} replicas are available"),
        ))
    } else {
        surplus(object).map_or(ReadinessState::Ready, ReadinessState::Progressing)
    }
}

/// Judges a job, which is ready once it has completed: its dependents need its result.
fn job(object: &Value) -> ReadinessState {
    if is_true(object, "Complete")
        || is_true(object, "Suspended") && object["spec"]["suspend"] == true
    {
        return ReadinessState::Ready;
    }
    if let Some(why) =
        true_condition(object, "Failed").or_else(|| true_condition(object, "FailureTarget"))
    {
        return ReadinessState::Stalled(describe(why));
    }

    let wanted = object["spec"]["completions"].as_i64().unwrap_or(1);
    let done = status_count(object, "succeeded");
    let failed = status_count(object, "failed");
    ReadinessState::Progressing(format!(
        "{done} of {wanted} pods have succeeded, {failed} have failed"
    ))
}

fn pod(object: &Value) -> ReadinessState {
    let status = &object["status"];
    match text(&status["phase"]) {
        "Succeeded" => ReadinessState::Ready,
        "Failed" => ReadinessState::Stalled(match status["message"].as_str() {
            Some(message) => format!("the pod failed: {message}"),
            None => "the pod failed".into(),
        }),
        "Running" if is_true(object, "Ready") => ReadinessState::Ready,
        phase => {
            // A pod may recover from a failed image pull or a crash, so such problems are reported
            // but not final.
            let phase = if phase.is_empty() { "Pending" } else { phase };
            let cause = PodProblem::of(
                Culprit { pod: object, role: PodRole::Late },
                Container::to_blame(object),
                &[],
            );
            ReadinessState::Progressing(
                cause.text(None).unwrap_or_else(|| format!("the pod is {phase}")),
            )
        }
    }
}

fn service(object: &Value) -> ReadinessState {
    if object["spec"]["type"] == "LoadBalancer" { balanced(object) } else { ReadinessState::Ready }
}

fn balanced(object: &Value) -> ReadinessState {
    if list(&object["status"]["loadBalancer"]["ingress"]).is_empty() {
        ReadinessState::Progressing("no load balancer has assigned it an address".into())
    } else {
        ReadinessState::Ready
    }
}

fn crd(object: &Value) -> ReadinessState {
    match condition(object, "NamesAccepted").filter(|accepted| accepted["status"] == "False") {
        Some(refused) => ReadinessState::Stalled(describe(refused)),
        None => by_condition(object, "Established", 0)
            .unwrap_or_else(|| ReadinessState::Progressing("not established".into())),
    }
}

fn phase(object: &Value, ready: &[&str], lost: &[&str]) -> ReadinessState {
    let phase = text(&object["status"]["phase"]);
    if ready.contains(&phase) {
        ReadinessState::Ready
    } else if lost.contains(&phase) {
        ReadinessState::Stalled(format!("it is {phase}"))
    } else if phase.is_empty() {
        ReadinessState::Progressing("it has no phase yet".into())
    } else {
        ReadinessState::Progressing(format!("it is {phase}"))
    }
}

/// Judges a workload once its controller has observed it. The controllers of the built-in workloads
/// always set `observedGeneration`.
fn once_observed(object: &Value, judge: fn(&Value) -> ReadinessState) -> ReadinessState {
    if object["status"]["observedGeneration"].is_i64() {
        judge(object)
    } else {
        ReadinessState::Progressing("its controller has not observed it yet".into())
    }
}

/// Returns a count in the status, which omits the counts that are zero.
fn status_count(object: &Value, field: &str) -> i64 {
    object["status"][field].as_i64().unwrap_or(0)
}

fn wanted_replicas(object: &Value) -> i64 {
    object["spec"]["replicas"].as_i64().unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::policy::readiness::tests::judge;

    fn object(api_version: &str, kind: &str, spec: Value, status: Value) -> Value {
        json!({
            "apiVersion": api_version,
            "kind": kind,
            "metadata": {"generation": 2},
            "spec": spec,
            "status": status,
        })
    }

    fn progressing(text: &str) -> ReadinessState {
        ReadinessState::Progressing(text.into())
    }

    fn stalled(text: &str) -> ReadinessState {
        ReadinessState::Stalled(text.into())
    }

    fn deployment(status: Value) -> ReadinessState {
        judge(&object("apps/v1", "Deployment", json!({"replicas": 3}), status))
    }

    #[test]
    fn deployment_is_ready_when_every_replica_is_new_and_available() {
        let status = |updated, all, available| {
            json!({
                "observedGeneration": 2,
                "updatedReplicas": updated,
                "replicas": all,
                "availableReplicas": available,
            })
        };
        assert_eq!(deployment(json!({})), progressing("its controller has not observed it yet"));
        let old = json!({
            "observedGeneration": 1,
            "updatedReplicas": 3,
            "replicas": 3,
            "availableReplicas": 3,
        });
        assert_eq!(
            deployment(old),
            progressing("its controller has not observed generation 2 yet")
        );
        assert_eq!(deployment(status(1, 3, 3)), progressing("1 of 3 replicas are updated"));
        assert_eq!(
            deployment(status(3, 4, 4)),
            progressing("1 old replicas have not terminated yet")
        );
        assert_eq!(deployment(status(3, 3, 2)), progressing("2 of 3 replicas are available"));
        assert_eq!(deployment(status(3, 3, 3)), ReadinessState::Ready);
    }

    /// The wait ends when the controller reports that it has given up.
    #[test]
    fn rollout_that_its_controller_gave_up_is_stalled() {
        let given_up = json!({
            "type": "Progressing",
            "status": "False",
            "reason": "ProgressDeadlineExceeded",
            "message": "late",
        });
        let status = json!({"observedGeneration": 2, "conditions": [given_up]});
        assert_eq!(deployment(status), stalled("ProgressDeadlineExceeded: late"));
        let failed = json!({
            "conditions": [{"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}],
        });
        assert_eq!(
            judge(&object("batch/v1", "Job", json!({}), failed)),
            stalled("BackoffLimitExceeded")
        );
    }

    #[test]
    fn quota_that_keeps_replicas_out_is_shown() {
        let failing =
            json!({"type": "ReplicaFailure", "status": "True", "message": "exceeded quota"});
        let status = json!({"observedGeneration": 2, "conditions": [failing]});
        assert_eq!(deployment(status), progressing("0 of 3 replicas are updated; exceeded quota"));
    }

    #[test]
    fn stateful_set_respects_its_partition() {
        let judge = |spec: Value, ready: i64, updated: i64| {
            let status = json!({
                "observedGeneration": 2,
                "readyReplicas": ready,
                "availableReplicas": ready,
                "updatedReplicas": updated,
                "currentRevision": "a",
                "updateRevision": "b",
            });
            judge(&object("apps/v1", "StatefulSet", spec, status))
        };
        let partition =
            json!({"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}});
        assert_eq!(judge(json!({"replicas": 3}), 2, 3), progressing("2 of 3 replicas are ready"));
        assert_eq!(judge(json!({"replicas": 3}), 3, 1), progressing("1 of 3 replicas are updated"));
        assert_eq!(judge(partition.clone(), 3, 0), progressing("0 of 1 replicas are updated"));
        assert_eq!(judge(partition, 3, 1), ReadinessState::Ready);
        assert_eq!(
            judge(json!({"replicas": 3, "updateStrategy": {"type": "OnDelete"}}), 3, 0),
            ReadinessState::Ready
        );
    }

    #[test]
    fn workload_is_not_ready_before_its_pods_are_available_or_while_it_has_too_many() {
        for (api_version, kind) in [
            ("apps/v1", "Deployment"),
            ("apps/v1", "StatefulSet"),
            ("apps/v1", "ReplicaSet"),
            ("v1", "ReplicationController"),
        ] {
            let judge = |all: i64, available: i64| {
                let status = json!({
                    "observedGeneration": 2,
                    "replicas": all,
                    "updatedReplicas": all,
                    "readyReplicas": all,
                    "availableReplicas": available,
                });
                let spec = json!({"replicas": 1, "updateStrategy": {"type": "OnDelete"}});
                judge(&object(api_version, kind, spec, status))
            };
            assert_eq!(judge(1, 0), progressing("0 of 1 replicas are available"), "{kind}");
            assert_eq!(
                judge(3, 3),
                progressing("it is being scaled down from 3 to 1 replicas"),
                "{kind}"
            );
            assert_eq!(judge(1, 1), ReadinessState::Ready, "{kind}");
        }
    }

    #[test]
    fn daemon_set_is_ready_when_it_is_on_every_node() {
        let judge = |updated: i64, available: i64| {
            let status = json!({"observedGeneration": 2, "desiredNumberScheduled": 2,
                "updatedNumberScheduled": updated, "numberAvailable": available});
            judge(&object("apps/v1", "DaemonSet", json!({}), status))
        };
        assert_eq!(judge(1, 2), progressing("its pods are updated on 1 of 2 nodes"));
        assert_eq!(judge(2, 1), progressing("its pods are available on 1 of 2 nodes"));
        assert_eq!(judge(2, 2), ReadinessState::Ready);
    }

    #[test]
    fn workload_without_a_pod_of_its_version_is_idle() {
        let of = |kind: &str, replicas: i64, status: Value| {
            idleness(&object(
                "apps/v1",
                kind,
                json!({"replicas": replicas, "template": {"spec": {}}}),
                status,
            ))
        };
        assert_eq!(of("Deployment", 0, json!({})), Some(Idle::ScaledToZero));
        assert_eq!(of("StatefulSet", 3, json!({"readyReplicas": 3})), Some(Idle::NotUpdated));
        assert_eq!(of("StatefulSet", 3, json!({"updatedReplicas": 1})), None);
        assert_eq!(
            of("DaemonSet", 1, json!({"desiredNumberScheduled": 2})),
            Some(Idle::NotUpdated)
        );
        assert_eq!(of("DaemonSet", 1, json!({"desiredNumberScheduled": 0})), None);
    }

    #[test]
    fn job_is_ready_when_its_work_is_done() {
        let judge =
            |status: Value| judge(&object("batch/v1", "Job", json!({"completions": 2}), status));
        let running = json!({"active": 1, "succeeded": 1, "failed": 3});
        assert_eq!(judge(running), progressing("1 of 2 pods have succeeded, 3 have failed"));
        assert_eq!(
            judge(json!({"conditions": [{"type": "Complete", "status": "True"}]})),
            ReadinessState::Ready
        );
        let suspended = json!({"conditions": [{"type": "Suspended", "status": "True"}]});
        assert!(
            matches!(judge(suspended.clone()), ReadinessState::Progressing(_)),
            "it has been resumed"
        );
        assert_eq!(
            super::job(&object("batch/v1", "Job", json!({"suspend": true}), suspended)),
            ReadinessState::Ready
        );
    }

    #[test]
    fn result_of_a_job_outlasts_its_deletion() {
        let deleted = |condition: &str| {
            let status =
                json!({"conditions": [{"type": condition, "status": "True", "reason": "Why"}]});
            let mut job = object("batch/v1", "Job", json!({"suspend": true}), status);
            job["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
            judge(&job)
        };
        let wanted = [ReadinessState::Ready, stalled("Why"), progressing("it is being deleted")];
        assert_eq!(["Complete", "Failed", "Suspended"].map(deleted), wanted);
    }

    /// A state from which the pod may recover is reported but not final.
    #[test]
    fn pod_that_cannot_pull_its_image_is_still_on_its_way() {
        let judge = |status: Value| judge(&object("v1", "Pod", json!({}), status));
        let waiting = json!({"phase": "Pending", "containerStatuses":
            [{"name": "app", "state": {"waiting": {"reason": "ImagePullBackOff"}}}]});
        assert_eq!(judge(waiting), progressing("container app is waiting: ImagePullBackOff"));
        assert_eq!(judge(json!({"phase": "Running"})), progressing("the pod is Running"));
        assert_eq!(
            judge(json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]})),
            ReadinessState::Ready
        );
        assert_eq!(judge(json!({"phase": "Succeeded"})), ReadinessState::Ready);
        assert_eq!(
            judge(json!({"phase": "Failed", "message": "evicted"})),
            stalled("the pod failed: evicted")
        );
    }

    #[test]
    fn kinds_with_phases_and_addresses() {
        let judge =
            |kind: &str, spec: Value, status: Value| judge(&object("v1", kind, spec, status));
        assert_eq!(
            judge("PersistentVolumeClaim", json!({}), json!({"phase": "Pending"})),
            progressing("it is Pending")
        );
        assert_eq!(
            judge("PersistentVolumeClaim", json!({}), json!({"phase": "Lost"})),
            stalled("it is Lost")
        );
        assert_eq!(
            judge("PersistentVolumeClaim", json!({}), json!({"phase": "Bound"})),
            ReadinessState::Ready
        );
        assert_eq!(
            judge("Namespace", json!({}), json!({"phase": "Active"})),
            ReadinessState::Ready
        );
        let balanced = json!({"type": "LoadBalancer"});
        let waits = progressing("no load balancer has assigned it an address");
        assert_eq!(judge("Service", balanced.clone(), json!({"loadBalancer": {}})), waits);
        let given = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
        assert_eq!(judge("Service", balanced, given), ReadinessState::Ready);
        assert_eq!(
            judge("Service", json!({"type": "ClusterIP"}), json!({"loadBalancer": {}})),
            ReadinessState::Ready
        );
    }

    /// An Ingress works without an address, which its controller need not assign.
    #[test]
    fn ingress_without_an_address_is_ready() {
        let status = json!({"loadBalancer": {}});
        assert_eq!(
            judge(&object("networking.k8s.io/v1", "Ingress", json!({}), status)),
            ReadinessState::Ready
        );
    }

    #[test]
    fn autoscaler_without_a_status_is_ready() {
        assert_eq!(
            judge(&object("autoscaling/v2", "HorizontalPodAutoscaler", json!({}), json!(null))),
            ReadinessState::Ready
        );
    }
}
