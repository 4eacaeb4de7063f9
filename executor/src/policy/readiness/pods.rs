//! Explains why a workload is not ready, from its pods and events.

use serde_json::Value;

use super::status::{self, condition, describe, list, text};

/// Returns the label selector for the pods of a workload; `None` for other objects.
pub(crate) fn selector(workload: &Value) -> Option<String> {
    let selector = &workload["spec"]["selector"];
    let labels = match (text(&workload["apiVersion"]), text(&workload["kind"])) {
        ("apps/v1", "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet") | ("batch/v1", "Job") => {
            &selector["matchLabels"]
        }
        ("v1", "ReplicationController") => selector,
        _ => return None,
    };
    // The pods are told by their owners, so the expressions of the selector are not needed.
    let labels = labels.as_object().or(workload["spec"]["template"]["metadata"]["labels"].as_object())?;
    Some(labels.iter().map(|(name, value)| format!("{name}={}", text(value))).collect::<Vec<_>>().join(","))
}

/// Returns what is wrong with the newest pod of the workload that has trouble.
pub(crate) fn explain(workload: &Value, pods: &[Value]) -> Option<String> {
    let is_late = |pod: &&Value| {
        let is_ready = condition(pod, "Ready").is_some_and(|it| it["status"] == "True");
        !is_ready && pod["status"]["phase"] != "Succeeded" && pod["metadata"]["deletionTimestamp"].is_null()
    };
    let late = pods.iter().filter(|pod| is_owned(pod, workload)).filter(is_late);
    let explained = late.filter_map(|pod| {
        let name = text(&pod["metadata"]["name"]);
        let trouble = trouble(pod);
        let is_stuck = is_on_unwanted_revision(pod, workload);
        let why = match is_stuck {
            true => format!(
                "pod {name} is on a revision that is no longer wanted, and a StatefulSet does not replace a pod that is not \
                 ready; delete the pod (kubectl delete pod -n {} {name}){}",
                text(&pod["metadata"]["namespace"]),
                trouble.map(|why| format!("; its state: {why}")).unwrap_or_default()
            ),
            false => format!("pod {name}: {}", trouble?),
        };
        Some((is_stuck, text(&pod["metadata"]["creationTimestamp"]), why))
    });
    explained.max().map(|(_, _, why)| why)
}

/// The container whose log tells most about a workload.
pub(crate) struct Blamed<'p> {
    pub(crate) pod: &'p Value,
    pub(crate) container: &'p str,
    /// False if it runs, and has not failed before.
    pub(crate) has_failed: bool,
    /// Whether it runs again, so that the log of its failure is the previous one.
    pub(crate) has_restarted: bool,
}

/// Returns the newest container of a workload or Pod that has failed and is not ready since, or else the newest that runs.
pub(crate) fn to_blame<'p>(workload: &Value, pods: &'p [Value]) -> Option<Blamed<'p>> {
    let is_meant = |pod: &&Value| pod["metadata"]["uid"] == workload["metadata"]["uid"] || is_owned(pod, workload);
    let containers = pods.iter().filter(is_meant).flat_map(|pod| {
        let all = list(&pod["status"]["initContainerStatuses"]).iter().chain(list(&pod["status"]["containerStatuses"]));
        all.map(move |container| (pod, container))
    });
    let has_failed = |container: &Value| {
        let has_error = |state: &&str| container[state]["terminated"]["exitCode"].as_i64().is_some_and(|it| it != 0);
        ["state", "lastState"].iter().any(has_error) && (container["ready"] != true || workload["kind"] == "Job")
    };
    let runs = |container: &Value| container["state"]["running"].is_object();
    let started = containers.filter(|(_, it)| has_failed(it) || runs(it));
    let (pod, it) = started.max_by_key(|(pod, it)| (has_failed(it), text(&pod["metadata"]["creationTimestamp"])))?;
    Some(Blamed {
        pod,
        container: text(&it["name"]),
        has_failed: has_failed(it),
        has_restarted: has_failed(it) && runs(it),
    })
}

/// Reports whether only events tell why the pods of a workload cannot be created. The others have a condition for that.
pub(crate) fn needs_events(workload: &Value) -> bool {
    matches!(text(&workload["kind"]), "StatefulSet" | "DaemonSet" | "Job")
}

/// Returns the message of the latest of the events `FailedCreate`, unless a pod has been created since.
pub(crate) fn refusal(workload: &Value, pods: &[Value], events: &[Value]) -> Option<String> {
    let (time, message) = events.iter().map(|it| (text(&it["lastTimestamp"]), text(&it["message"]))).max()?;
    let is_later = |pod: &Value| is_owned(pod, workload) && text(&pod["metadata"]["creationTimestamp"]) > time;
    (!pods.iter().any(is_later)).then(|| format!("FailedCreate: {message}"))
}

fn is_owned(pod: &Value, workload: &Value) -> bool {
    let metadata = &workload["metadata"];
    // A Deployment names its ReplicaSets by itself and the hash of the template.
    let replica_set = format!("{}-{}", text(&metadata["name"]), text(&pod["metadata"]["labels"]["pod-template-hash"]));
    list(&pod["metadata"]["ownerReferences"]).iter().any(|owner| match workload["kind"] == "Deployment" {
        true => owner["kind"] == "ReplicaSet" && owner["name"] == replica_set,
        false => owner["uid"] == metadata["uid"],
    })
}

fn is_on_unwanted_revision(pod: &Value, set: &Value) -> bool {
    let ordinal = text(&pod["metadata"]["name"]).rsplit('-').next().and_then(|it| it.parse::<i64>().ok());
    let partition = set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_i64().unwrap_or_default();
    let wanted = &set["status"]["updateRevision"];
    set["kind"] == "StatefulSet"
        && wanted.is_string()
        && !status::is_behind(&set["status"], status::generation(set))
        && pod["metadata"]["labels"]["controller-revision-hash"] != *wanted
        && ordinal >= Some(partition)
}

/// Returns what keeps a pod from being ready, if its status tells.
pub(super) fn trouble(pod: &Value) -> Option<String> {
    if let Some(unscheduled) = condition(pod, "PodScheduled").filter(|it| it["status"] == "False") {
        return Some(describe(unscheduled));
    }
    let status = &pod["status"];
    let containers = || list(&status["initContainerStatuses"]).iter().chain(list(&status["containerStatuses"]));
    let of_pod = || status["reason"].is_string().then(|| describe(status));
    // Its containers may all be ready while a readiness gate is not.
    let of_gate =
        || condition(pod, "Ready").filter(|it| it["status"] == "False" && it["message"].is_string()).map(describe);
    containers().find_map(failure).or_else(of_pod).or_else(|| containers().find_map(delay)).or_else(of_gate)
}

fn failure(container: &Value) -> Option<String> {
    let name = text(&container["name"]);
    let state = &container["state"];
    let exit = |ended: &Value| {
        let reason = ended["reason"].as_str().map(|reason| format!(" ({reason})")).unwrap_or_default();
        Some(format!("exit code {}{reason}", ended["exitCode"].as_i64()?))
    };
    match state["waiting"]["reason"].as_str() {
        Some("ContainerCreating" | "PodInitializing") => None,
        Some(reason) => {
            Some(match exit(&container["lastState"]["terminated"]).filter(|_| reason == "CrashLoopBackOff") {
                Some(exit) => format!("container {name} is waiting: {reason}, after {exit}"),
                None => format!("container {name} is waiting: {}", describe(&state["waiting"])),
            })
        }
        None if state["terminated"]["exitCode"] == 0 => None,
        None => exit(&state["terminated"]).map(|exit| format!("container {name} ended with {exit}")),
    }
}

fn delay(container: &Value) -> Option<String> {
    let name = text(&container["name"]);
    let state = &container["state"];
    match state["waiting"]["reason"].as_str() {
        Some(reason) => Some(format!("container {name} is waiting: {reason}")),
        None => (state["running"].is_object() && container["ready"] == false)
            .then(|| format!("container {name} is running and not ready")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(owner: &str, container: Value) -> Value {
        json!({"metadata": {"name": "p", "labels": {"pod-template-hash": "h"},
            "ownerReferences": [{"kind": "ReplicaSet", "name": owner}]}, "status": {"containerStatuses": [container]}})
    }

    #[test]
    fn only_the_workloads_own_pods_explain_it() {
        let web = json!({"kind": "Deployment", "metadata": {"name": "web"}});
        let crashing = json!({"name": "app", "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}});
        assert_eq!(explain(&web, &[pod("web-admin-h", crashing.clone())]), None);
        let wanted = "pod p: container app is waiting: CrashLoopBackOff, after exit code 137 (OOMKilled)";
        assert_eq!(explain(&web, &[pod("web-h", crashing)]).unwrap(), wanted);
        let pulling =
            json!({"name": "app", "state": {"waiting": {"reason": "ImagePullBackOff", "message": "no such tag"}}});
        let wanted = "pod p: container app is waiting: ImagePullBackOff: no such tag";
        assert_eq!(explain(&web, &[pod("web-h", pulling)]).unwrap(), wanted);
    }

    #[test]
    fn pod_below_the_partition_may_stay_on_its_revision() {
        let set = |partition: i64| {
            json!({"kind": "StatefulSet", "spec": {"updateStrategy": {"rollingUpdate": {"partition": partition}}},
                "status": {"updateRevision": "new"}})
        };
        let pod = json!({"metadata": {"name": "db-1", "labels": {"controller-revision-hash": "old"}}});
        assert!(is_on_unwanted_revision(&pod, &set(1)) && !is_on_unwanted_revision(&pod, &set(2)));
    }
}
