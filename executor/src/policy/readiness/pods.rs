//! Which pods belong to a workload and to its present version, and which of them tells most about
//! why it is not ready.

use std::time::SystemTime;

use itertools::Itertools as _;
use serde_json::Value;

use super::{
    containers::{Container, ContainerState},
    status::{self, condition, has_ended, is_deleted, is_job, is_true, list, text, time},
};

/// The pods of one workload. A Pod is its own workload.
pub(crate) struct WorkloadPods<'a> {
    workload: &'a Value,
    /// The pods that the workload owns.
    owned: Vec<&'a Value>,
    /// The ReplicaSet of a Deployment's present version, if that is known.
    replica_set: Option<&'a str>,
}

/// The pod that keeps a workload from being ready.
#[derive(Clone, Copy)]
pub(crate) struct Culprit<'a> {
    pub(crate) pod: &'a Value,
    pub(crate) role: PodRole,
}

/// Ordered by how much such a pod tells about its workload.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PodRole {
    /// The workload waits until the pod is gone.
    ShuttingDown,
    /// The pod is of the present version, and is not ready or has not completed.
    Late,
    /// The pod is of another version and not ready, and its StatefulSet will never replace it.
    Stuck,
}

/// Reports whether objects of a built-in kind keep pods running.
pub(crate) fn keeps_pods(api_version: &str, kind: &str) -> bool {
    matches!(
        (api_version, kind),
        ("apps/v1", "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet")
            | ("v1", "ReplicationController")
    )
}

/// Returns the label selector for the pods of a workload; `None` for other objects.
pub(crate) fn selector(workload: &Value) -> Option<String> {
    let selector = &workload["spec"]["selector"];
    let labels = match (text(&workload["apiVersion"]), text(&workload["kind"])) {
        ("v1", "ReplicationController") => selector,
        ("batch/v1", "Job") => &selector["matchLabels"],
        (api_version, kind) if keeps_pods(api_version, kind) => &selector["matchLabels"],
        _ => return None,
    };

    // The pods are recognized by their owner references, so the expressions of the selector are not
    // needed.
    let labels =
        labels.as_object().or(workload["spec"]["template"]["metadata"]["labels"].as_object())?;
    Some(labels.iter().map(|(name, value)| format!("{name}={}", text(value))).join(","))
}

pub(crate) fn is_pod(object: &Value) -> bool {
    object["apiVersion"] == "v1" && object["kind"] == "Pod"
}

/// Returns the node of a pod. That of a DaemonSet names its node before it is scheduled.
pub(crate) fn node_of(pod: &Value) -> Option<&str> {
    const AFFINITY: &str = "/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution\
                            /nodeSelectorTerms/0/matchFields/0/values/0";
    let spec = &pod["spec"];
    spec["nodeName"].as_str().or_else(|| spec.pointer(AFFINITY)?.as_str())
}

/// Reports whether an object is a Pod, or a Job that has not ended. The output of a Job that has
/// ended is that of an earlier run.
pub(crate) fn has_output_to_come(object: &Value) -> bool {
    is_pod(object) || (is_job(object) && !has_ended(object))
}

/// Reports whether only its ReplicaSets tell which pods of a workload are of its present version.
pub(crate) fn needs_replica_sets(workload: &Value) -> bool {
    workload["kind"] == "Deployment" && !is_updated(workload)
}

/// Reports whether only events tell why the pods of a workload cannot be created. Other workloads
/// have a condition for that.
pub(crate) fn needs_events(workload: &Value) -> bool {
    matches!(text(&workload["kind"]), "StatefulSet" | "DaemonSet" | "Job")
}

impl<'a> WorkloadPods<'a> {
    /// `pods` and `replica_sets` may include those of other workloads.
    pub(crate) fn new(
        workload: &'a Value,
        pods: impl IntoIterator<Item = &'a Value>,
        replica_sets: &'a [Value],
    ) -> Self {
        let owned = pods.into_iter().filter(|pod| is_owned(pod, workload)).collect();
        Self { workload, owned, replica_set: newest_replica_set(workload, replica_sets) }
    }

    /// Returns the pods of the present version that are not being deleted.
    pub(crate) fn current(&self) -> impl Iterator<Item = &'a Value> {
        self.owned.iter().copied().filter(|pod| !is_deleted(pod) && self.is_current(pod))
    }

    /// Returns the pod with the worst trouble. Among equals, it returns the newest pod.
    pub(crate) fn culprit(&self) -> Option<Culprit<'a>> {
        let culprits =
            self.owned.iter().filter_map(|&pod| Some(Culprit { pod, role: self.role_of(pod)? }));
        culprits.max_by_key(|Culprit { pod, role }| (*role, self.trouble_of(pod), created(pod)))
    }

    /// Returns the message of the latest of the events `FailedCreate`, unless a pod has been
    /// created since.
    pub(crate) fn refusal(&self, events: &[Value]) -> Option<String> {
        let (time, message) = events
            .iter()
            .map(|event| (text(&event["lastTimestamp"]), text(&event["message"])))
            .max()?;
        (!self.owned.iter().any(|pod| created(pod) > time))
            .then(|| format!("FailedCreate: {message}"))
    }

    fn role_of(&self, pod: &Value) -> Option<PodRole> {
        let is_ready = is_true(pod, "Ready");
        let has_to_complete = self.workload["kind"] == "Job" || is_pod(self.workload);
        if is_deleted(pod) {
            Some(PodRole::ShuttingDown)
        } else if pod["status"]["phase"] == "Succeeded" || (is_ready && !has_to_complete) {
            None
        } else if self.is_current(pod) {
            Some(PodRole::Late)
        } else {
            (self.workload["kind"] == "StatefulSet").then_some(PodRole::Stuck)
        }
    }

    fn trouble_of(&self, pod: &Value) -> Option<ContainerState> {
        // An evicted pod stays for a long time after it was replaced, and must not hide what is
        // wrong with a newer pod.
        if pod["status"]["phase"] == "Failed" && self.workload["kind"] != "Job" {
            return Some(ContainerState::NotReady);
        }
        Container::to_blame(pod).map(Container::trouble)
    }

    fn is_current(&self, pod: &Value) -> bool {
        let workload = self.workload;
        let labels = &pod["metadata"]["labels"];
        match text(&workload["kind"]) {
            "StatefulSet" => !is_on_unwanted_revision(pod, workload),
            _ if is_updated(workload) => true,
            "Deployment" => self
                .replica_set
                .is_none_or(|name| owners(pod).iter().any(|owner| owner["name"] == name)),
            "DaemonSet" => {
                let annotations = &workload["metadata"]["annotations"];
                let wanted = &annotations["deprecated.daemonset.template.generation"];
                wanted.is_null() || labels["pod-template-generation"] == *wanted
            }
            _ => true,
        }
    }
}

impl Culprit<'_> {
    /// Reports whether the pod is shutting down, and its grace period is not over.
    pub(super) fn is_in_grace_period(self, now: SystemTime) -> bool {
        time(&self.pod["metadata"]["deletionTimestamp"]).is_some_and(|end| now <= end)
    }
}

fn created(pod: &Value) -> &str {
    text(&pod["metadata"]["creationTimestamp"])
}

fn owners(object: &Value) -> &[Value] {
    list(&object["metadata"]["ownerReferences"])
}

pub(crate) fn is_owned(pod: &Value, workload: &Value) -> bool {
    let metadata = &workload["metadata"];
    if workload["kind"] == "Deployment" {
        // The name of a ReplicaSet is the name of its Deployment and the hash of the template.
        let name = format!(
            "{}-{}",
            text(&metadata["name"]),
            text(&pod["metadata"]["labels"]["pod-template-hash"])
        );
        return owners(pod)
            .iter()
            .any(|owner| owner["kind"] == "ReplicaSet" && owner["name"] == name);
    }

    pod["metadata"]["uid"] == metadata["uid"]
        || owners(pod).iter().any(|owner| owner["uid"] == metadata["uid"])
}

/// Reports whether the status of a Deployment or DaemonSet says that all its pods are of the
/// present version.
fn is_updated(workload: &Value) -> bool {
    let status = &workload["status"];
    !status::is_behind(status, status::generation(workload))
        && (has_equal_counts(status, "replicas", "updatedReplicas")
            || has_equal_counts(status, "currentNumberScheduled", "updatedNumberScheduled"))
}

fn has_equal_counts(status: &Value, all: &str, updated: &str) -> bool {
    status[all].is_i64() && status[all] == status[updated]
}

fn newest_replica_set<'a>(deployment: &'a Value, replica_sets: &'a [Value]) -> Option<&'a str> {
    let owned = replica_sets.iter().filter(|set| {
        owners(set).iter().any(|owner| owner["uid"] == deployment["metadata"]["uid"])
    });
    match owned.max_by_key(|set| read_revision(set)) {
        Some(newest) => newest["metadata"]["name"].as_str(),
        // The credentials may not be allowed to list ReplicaSets. The controller also names the
        // newest ReplicaSet in a message such as `ReplicaSet "web-5d" is progressing.`
        None => text(&condition(deployment, "Progressing")?["message"]).split('"').nth(1),
    }
}

fn read_revision(replica_set: &Value) -> Option<u64> {
    text(&replica_set["metadata"]["annotations"]["deployment.kubernetes.io/revision"]).parse().ok()
}

fn is_on_unwanted_revision(pod: &Value, set: &Value) -> bool {
    let ordinal = text(&pod["metadata"]["name"])
        .rsplit('-')
        .next()
        .and_then(|number| number.parse::<i64>().ok());
    let partition =
        set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_i64().unwrap_or_default();
    let wanted = &set["status"]["updateRevision"];
    wanted.is_string()
        && !status::is_behind(&set["status"], status::generation(set))
        && pod["metadata"]["labels"]["controller-revision-hash"] != *wanted
        && ordinal >= Some(partition)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a pod of a ReplicaSet such as `web-old`, whose container is in this state.
    fn pod(replica_set: &str, state: &str) -> Value {
        let hash = replica_set.rsplit('-').next();
        let container = json!({"name": "app", "state": {"waiting": {"reason": state}}});
        json!({
            "metadata": {
                "name": replica_set,
                "labels": {"pod-template-hash": hash},
                "ownerReferences": [{"kind": "ReplicaSet", "name": replica_set}],
            },
            "status": {"containerStatuses": [container]},
        })
    }

    fn replica_set(name: &str, revision: &str) -> Value {
        json!({"metadata": {"name": name, "ownerReferences": [{"uid": "w"}],
            "annotations": {"deployment.kubernetes.io/revision": revision}}})
    }

    fn culprit(web: &Value, pods: &[Value], replica_sets: &[Value]) -> Option<String> {
        WorkloadPods::new(web, pods, replica_sets)
            .culprit()
            .map(|culprit| text(&culprit.pod["metadata"]["name"]).to_owned())
    }

    #[test]
    fn only_the_workloads_own_pods_of_its_present_version_explain_it() {
        let mut web = json!({"kind": "Deployment", "metadata": {"name": "web", "uid": "w"}});
        let pods = [pod("web-old", "CrashLoopBackOff"), pod("web-new", "ContainerCreating")];
        let sets = [replica_set("web-old", "9"), replica_set("web-new", "10")];

        assert_eq!(culprit(&web, &[pod("web-admin-h", "CrashLoopBackOff")], &[]), None);
        assert_eq!(culprit(&web, &pods, &sets).unwrap(), "web-new");
        assert_eq!(culprit(&web, &pods, &[]).unwrap(), "web-old", "nothing tells the version");
        web["status"]["conditions"] =
            json!([{"type": "Progressing", "message": r#"ReplicaSet "web-new" is progressing."#}]);
        assert_eq!(culprit(&web, &pods, &[]).unwrap(), "web-new");
    }

    #[test]
    fn evicted_pod_does_not_hide_a_crash() {
        let web = json!({"kind": "Deployment", "metadata": {"name": "web"}});
        let mut evicted = pod("web-b", "Error");
        evicted["status"]["phase"] = "Failed".into();
        assert_eq!(
            culprit(&web, &[pod("web-a", "CrashLoopBackOff"), evicted], &[]).unwrap(),
            "web-a"
        );
    }

    #[test]
    fn pod_below_the_partition_may_stay_on_its_revision() {
        let set = |partition: i64| {
            json!({
                "kind": "StatefulSet",
                "spec": {"updateStrategy": {"rollingUpdate": {"partition": partition}}},
                "status": {"updateRevision": "new"},
            })
        };
        let pod =
            json!({"metadata": {"name": "db-1", "labels": {"controller-revision-hash": "old"}}});
        assert!(is_on_unwanted_revision(&pod, &set(1)) && !is_on_unwanted_revision(&pod, &set(2)));
    }
}
