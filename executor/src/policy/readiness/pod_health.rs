//! Tells a pod's own trouble from the trouble that its node causes.

use serde_json::Value;

use super::{
    containers::{Container, ContainerState},
    status::{is_deleted, is_true, text},
};

/// The state of a pod that is meant to keep running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum PodHealth {
    #[default]
    Ready,
    /// The pod is starting, or a probe fails.
    NotReady,
    /// The pod is being deleted or drained, or its node does not report or has restarted.
    Disrupted,
    CrashLoop,
    /// The kubelet has ended the pod for exceeding its own limits, with this message.
    Evicted(String),
}

impl PodHealth {
    /// Returns `None` for a pod that is meant to end, and for a pod that has ended without a fault
    /// of its own.
    pub(crate) fn of(pod: &Value) -> Option<Self> {
        if pod["spec"]["restartPolicy"] != "Always" {
            return None;
        }
        let status = &pod["status"];
        if has_ended(pod) {
            return eviction_for_own_limits(status).map(Self::Evicted);
        }

        // When a node stops reporting, Kubernetes marks its pods as not ready, and leaves the
        // states of their containers.
        let statuses =
            status["containerStatuses"].as_array().filter(|statuses| !statuses.is_empty());
        let are_containers_ready =
            statuses.is_some_and(|all| all.iter().all(|container| container["ready"] == true));
        let is_leaving = is_deleted(pod) || is_true(pod, "DisruptionTarget");

        Some(if is_leaving {
            Self::Disrupted
        } else if is_true(pod, "Ready") {
            Self::Ready
        } else if are_containers_ready || was_restarted_by_node(pod) {
            Self::Disrupted
        } else if Container::all(pod).any(is_in_backoff) {
            Self::CrashLoop
        } else {
            Self::NotReady
        })
    }
}

fn is_in_backoff(container: Container<'_>) -> bool {
    container.status["state"]["waiting"]["reason"] == "CrashLoopBackOff"
}

pub(crate) fn has_ended(pod: &Value) -> bool {
    matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
}

/// Reports whether the containers of a pod have last ended because the node or its runtime was
/// restarted.
pub(crate) fn was_restarted_by_node(pod: &Value) -> bool {
    // An init container runs again after a reboot, and completes.
    let long_running = Container::all(pod)
        .filter(|container| container.trouble() != ContainerState::Done || container.is_running());
    let reasons: Vec<_> =
        long_running.filter_map(Container::last_end).map(|end| text(&end["reason"])).collect();
    !reasons.is_empty()
        && reasons.iter().all(|reason| matches!(*reason, "Unknown" | "ContainerStatusUnknown"))
}

/// Returns the message of a pod's status or event, if it tells of an eviction for the pod's own
/// limits. The kubelet uses the same reason when the node is short of a resource, and then begins
/// with "The node".
pub(crate) fn eviction_for_own_limits(status_or_event: &Value) -> Option<String> {
    let message = text(&status_or_event["message"]).trim();
    let is_own = status_or_event["reason"] == "Evicted"
        && message.contains("limit")
        && !message.starts_with("The node");
    if is_own { Some(message.to_owned()) } else { None }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn health(status: Value) -> Option<PodHealth> {
        PodHealth::of(&json!({"spec": {"restartPolicy": "Always"}, "status": status}))
    }

    #[test]
    fn only_an_eviction_for_the_pods_own_limits_is_its_fault() {
        let evicted = |message: &str| {
            health(json!({"phase": "Failed", "reason": "Evicted", "message": message}))
        };
        let own = "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi.";
        assert_eq!(evicted(own), Some(PodHealth::Evicted(own.into())));
        assert_eq!(
            evicted(
                "The node was low on resource: memory. Container app was using more than its \
                 limit."
            ),
            None
        );
    }

    #[test]
    fn reboot_does_not_excuse_a_container_that_ends_by_itself() {
        let after = |reason: &str| {
            json!({
                "restartCount": 1,
                "state": {"running": {}},
                "lastState": {"terminated": {"reason": reason}},
            })
        };
        let completed = json!({
            "restartCount": 1,
            "state": {"terminated": {"exitCode": 0, "reason": "Completed"}},
        });
        let with = |second: Value| {
            was_restarted_by_node(&json!({
                "status": {
                    "initContainerStatuses": [completed],
                    "containerStatuses": [after("Unknown"), second],
                },
            }))
        };
        assert!(with(after("Unknown")));
        assert!(!with(after("Completed")));
    }

    #[test]
    fn trouble_of_the_node_is_not_that_of_the_pod() {
        let of = |container: Value| {
            health(json!({"phase": "Running", "containerStatuses": [container]})).unwrap()
        };
        let after = |reason: &str| {
            of(json!({
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": {"reason": reason}},
            }))
        };
        assert_eq!(of(json!({"ready": true})), PodHealth::Disrupted);
        assert_eq!(of(json!({"ready": false})), PodHealth::NotReady);
        assert_eq!(
            [after("Unknown"), after("OOMKilled")],
            [PodHealth::Disrupted, PodHealth::CrashLoop]
        );
        let drained = json!({
            "conditions": [
                {"type": "DisruptionTarget", "status": "True"},
                {"type": "Ready", "status": "True"},
            ],
        });
        assert_eq!(health(drained), Some(PodHealth::Disrupted));
    }
}
