//! Says what is wrong with a pod, from what `kubectl describe` shows: its status and its events.

use std::{collections::BTreeMap, time::SystemTime};

use itertools::Itertools as _;
use serde_json::Value;
use switchyard_service::status::capped;

use super::{
    containers::{Container, ContainerState},
    pods::{Culprit, PodRole},
    status::{condition, describe, text},
};
use crate::mask::Secrets;

/// Longest text of one event or of one container in a cause, in bytes.
const LONGEST_QUOTE: usize = 600;
/// Number of events in a cause.
const MOST_EVENTS: usize = 3;
/// Length from which the kubelet may have cut off the start of a termination message. A secret
/// value that has lost its start cannot be masked.
const MAY_BE_CUT: usize = 2000;
/// Reasons to wait whose messages may quote a container's command, with the values of its
/// variables.
const QUOTING_REASONS: [&str; 3] =
    ["CreateContainerError", "PostStartHookError", "RunContainerError"];
/// Events with which Cluster Autoscaler and Karpenter say that a node is on its way.
const NODE_IS_COMING: [&str; 2] = ["TriggeredScaleUp", "Nominated"];

/// What is wrong with a pod.
#[derive(Default)]
pub(crate) struct PodProblem(Vec<CausePart>);

struct CausePart {
    /// What Kubernetes says.
    fact: String,
    /// What a container has written. It may hold the value of any Secret that the pod uses.
    output: Option<String>,
}

impl CausePart {
    /// Returns the fact, followed by the masked output if there are `secrets` to mask it with.
    fn render(&self, secrets: Option<&Secrets>) -> String {
        let Self { fact, output } = self;
        match output.as_ref().zip(secrets) {
            Some((output, secrets)) => {
                let masked = secrets.mask_within(output, LONGEST_QUOTE);
                format!("{fact}: {}", masked.split_whitespace().join(" "))
            }
            None => fact.clone(),
        }
    }
}

impl PodProblem {
    /// Finds the problem of a pod. `container` is the container to blame, and `events` are the
    /// pod's events.
    pub(crate) fn of(
        Culprit { pod, role }: Culprit<'_>,
        container: Option<Container<'_>>,
        events: &[Value],
    ) -> Self {
        let mut cause = Self::default();
        if role == PodRole::ShuttingDown {
            let end = text(&pod["metadata"]["deletionTimestamp"]);
            cause.add(format!("it is still Terminating, and its grace period ends at {end}"), None);
        } else if let Some(unscheduled) =
            condition(pod, "PodScheduled").filter(|scheduled| scheduled["status"] == "False")
        {
            cause.add(describe(unscheduled), None);
        } else if pod["status"]["reason"].is_string() {
            // The kubelet has evicted or refused the pod, and how its containers have ended only
            // follows from that.
            cause.add(describe(&pod["status"]), None);
        } else {
            if let Some(container) = container {
                cause.add_container(container);
            }
            cause.add_events(container, events);
        }

        // A pod's containers may all be ready while a readiness gate is not.
        let gate = condition(pod, "Ready")
            .filter(|ready| ready["status"] == "False" && ready["message"].is_string());
        if cause.0.is_empty()
            && let Some(gate) = gate
        {
            cause.add(describe(gate), None);
        }
        cause
    }

    pub(crate) fn has_output(&self) -> bool {
        self.0.iter().any(|part| part.output.is_some())
    }

    /// Returns the cause as a text, if there is one. Without the `secrets` of the pod, the text
    /// leaves out what containers have written.
    pub(crate) fn text(&self, secrets: Option<&Secrets>) -> Option<String> {
        let mut parts = self.0.iter().map(|part| part.render(secrets));
        (!self.0.is_empty()).then(|| parts.join("; "))
    }

    fn add(&mut self, fact: String, output: Option<&str>) {
        self.0.push(CausePart {
            fact,
            output: output.map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned),
        });
    }

    fn add_container(&mut self, container: Container<'_>) {
        let name = container.name();
        let state = &container.status["state"];
        let waiting = state["waiting"]["reason"].as_str();
        let restarts = container.restarts();
        let end = container.last_end();
        let end_message = end.and_then(termination_message);

        match (waiting, end.map(exit)) {
            (Some("CrashLoopBackOff"), Some(exit)) => {
                self.add(
                    format!("container {name} is waiting: CrashLoopBackOff, after {exit}"),
                    end_message,
                );
            }
            (Some(reason), _) if QUOTING_REASONS.contains(&reason) => {
                self.add(
                    format!("container {name} is waiting: {reason}"),
                    state["waiting"]["message"].as_str(),
                );
            }
            (Some(_), _) => self
                .add(format!("container {name} is waiting: {}", describe(&state["waiting"])), None),
            (None, Some(exit)) if state["terminated"].is_object() => {
                self.add(format!("container {name} ended with {exit}"), end_message);
            }
            (None, Some(exit)) => {
                let times =
                    if restarts == 1 { "once".into() } else { format!("{restarts} times, last") };
                self.add(
                    format!("container {name} has restarted {times} after {exit}"),
                    end_message,
                );
            }
            (None, None) if restarts > 0 => {
                self.add(format!("container {name} has restarted"), None)
            }
            (None, None) if container.trouble() == ContainerState::NotReady => {
                self.add(format!("container {name} is running and not ready"), None);
            }
            (None, None) => {}
        }
    }

    /// Adds the latest warning of each sort, unless the cause says the same already.
    fn add_events(&mut self, container: Option<Container<'_>>, events: &[Value]) {
        let mut latest = BTreeMap::new();
        let relevant = events.iter().filter(|event| is_relevant(event, container));
        for event in relevant.sorted_by_key(|event| text(&event["lastTimestamp"])) {
            // The failures of all probes have one reason, and differ in their first word.
            latest
                .insert((text(&event["reason"]), text(&event["message"]).split(' ').next()), event);
        }

        let room = self.0.len() + MOST_EVENTS;
        for event in latest.into_values() {
            let reason = text(&event["reason"]);
            let message = text(&event["message"]);
            let (summary, details) = message.split_once(": ").unwrap_or((message, ""));
            if self.0.len() == room
                || self.repeats(if details.is_empty() { message } else { details })
            {
                continue;
            }

            match reason {
                "Unhealthy" if container.is_some_and(has_exec_probe) => {
                    self.add(summary.into(), Some(details))
                }
                "Unhealthy" => self.add(message.into(), None),
                "Failed" | "FailedPostStartHook" if container.is_some_and(Container::has_run) => {
                    self.add(reason.into(), Some(message));
                }
                _ => self.add(format!("{reason}: {}", capped(message, LONGEST_QUOTE)), None),
            }
        }
    }

    fn repeats(&self, words: &str) -> bool {
        self.0
            .iter()
            .flat_map(|part| part.output.iter().chain([&part.fact]))
            .any(|said| said.contains(words))
    }
}

/// Reports whether a pod is on its way: nothing has gone wrong, and what it does now may take long.
pub(crate) fn is_on_its_way(culprit: Culprit<'_>, events: &[Value], now: SystemTime) -> bool {
    let container = Container::to_blame(culprit.pod);
    match (culprit.role, container.map(Container::trouble)) {
        (PodRole::Stuck, _) => false,
        (PodRole::ShuttingDown, _) => culprit.is_in_grace_period(now),
        (PodRole::Late, None) => {
            events.iter().any(|event| NODE_IS_COMING.contains(&text(&event["reason"])))
        }
        (PodRole::Late, Some(ContainerState::NotStarted)) => {
            !events.iter().any(|event| is_relevant(event, container))
        }
        (PodRole::Late, Some(ContainerState::NotReady)) => {
            container.is_some_and(|container| container.may_still_start(now))
        }
        // A pod that restarts its containers never completes, so it waits for a readiness gate.
        (PodRole::Late, Some(ContainerState::Running)) => {
            culprit.pod["spec"]["restartPolicy"] != "Always"
        }
        (
            PodRole::Late,
            Some(ContainerState::Done | ContainerState::CannotStart | ContainerState::Failed),
        ) => false,
    }
}

/// Reports whether an event is a warning about the present trouble of a pod. `container` is the
/// container to blame for that trouble.
fn is_relevant(event: &Value, container: Option<Container<'_>>) -> bool {
    // The pod's status explains these reasons better than their events do.
    let is_in_status = matches!(text(&event["reason"]), "BackOff" | "FailedScheduling");
    let is_about_it = match event["involvedObject"]["fieldPath"].as_str() {
        Some(path) => {
            container.is_some_and(|container| path.ends_with(&format!("{{{}}}", container.name())))
        }
        // Volumes and the network are set up before any container starts.
        None => container.is_none_or(|container| container.trouble() == ContainerState::NotStarted),
    };
    event["type"] == "Warning" && !is_in_status && is_about_it
}

fn has_exec_probe(container: Container<'_>) -> bool {
    ["startupProbe", "livenessProbe", "readinessProbe"]
        .iter()
        .any(|probe| container.spec[probe]["exec"].is_object())
}

fn exit(end: &Value) -> String {
    let reason = end["reason"].as_str().map(|reason| format!(" ({reason})")).unwrap_or_default();
    format!("exit code {}{reason}", end["exitCode"].as_i64().unwrap_or_default())
}

fn termination_message(end: &Value) -> Option<&str> {
    let message = end["message"].as_str()?;
    if message.len() < MAY_BE_CUT {
        Some(message)
    } else {
        message.split_once('\n').map(|(_, rest)| rest)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    fn pod(spec: Value, status: Value) -> Value {
        json!({
            "spec": {"restartPolicy": "Always", "containers": [spec]},
            "status": {"containerStatuses": [status]},
        })
    }

    fn cause(pod: &Value, events: &[Value]) -> PodProblem {
        PodProblem::of(Culprit { pod, role: PodRole::Late }, Container::to_blame(pod), events)
    }

    fn warning(reason: &str, container: Option<&str>, message: &str) -> Value {
        let path = container.map(|name| format!("spec.containers{{{name}}}"));
        json!({
            "type": "Warning",
            "reason": reason,
            "message": message,
            "involvedObject": {"fieldPath": path},
        })
    }

    fn running(started: &str) -> Value {
        json!({
            "name": "app",
            "ready": false,
            "started": false,
            "state": {"running": {"startedAt": started}},
        })
    }

    #[test]
    fn what_a_container_wrote_is_shown_only_with_the_secrets_of_its_pod() {
        let end =
            json!({"exitCode": 137, "reason": "OOMKilled", "message": "no login with\nhunter2"});
        let status = json!({
            "name": "app",
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": end},
        });
        let pod = pod(json!({"name": "app", "livenessProbe": {"exec": {}}}), status);
        let cause = cause(
            &pod,
            &[warning("Unhealthy", Some("app"), "Liveness probe failed: tried hunter2")],
        );

        let crash = "container app is waiting: CrashLoopBackOff, after exit code 137 (OOMKilled)";
        assert_eq!(cause.text(None).unwrap(), format!("{crash}; Liveness probe failed"));
        let masked =
            format!("{crash}: no login with [redacted]; Liveness probe failed: tried [redacted]");
        assert_eq!(cause.text(Some(&Secrets::of_values(["hunter2"]))).unwrap(), masked);
    }

    #[test]
    fn only_warnings_about_the_present_trouble_are_named() {
        let events = [
            warning("FailedMount", None, "secret not found"),
            warning("Unhealthy", Some("other"), "Readiness probe failed: 500"),
            warning("Unhealthy", Some("app"), "Readiness probe failed: 404"),
        ];
        let said = |status| cause(&pod(json!({}), status), &events).text(None).unwrap();
        assert_eq!(
            said(running("")),
            "container app is running and not ready; Readiness probe failed: 404"
        );
        let creating =
            said(json!({"name": "new", "state": {"waiting": {"reason": "ContainerCreating"}}}));
        assert_eq!(
            creating,
            "container new is waiting: ContainerCreating; FailedMount: secret not found"
        );
    }

    #[test]
    fn job_is_blamed_on_the_container_that_ended_before_its_sidecar() {
        let ended = |name, code| {
            json!({
                "name": name,
                "state": {"terminated": {"exitCode": code, "finishedAt": "t"}},
            })
        };
        let pod = json!({
            "spec": {"initContainers": [{"name": "proxy", "restartPolicy": "Always"}]},
            "status": {
                "initContainerStatuses": [ended("proxy", 137)],
                "containerStatuses": [ended("app", 3)],
            },
        });
        assert_eq!(cause(&pod, &[]).text(None).unwrap(), "container app ended with exit code 3");
    }

    #[test]
    fn pod_is_on_its_way_for_as_long_as_its_spec_allows() {
        let is_on_way = |spec: Value, status: Value, events: &[Value], seconds: u64| {
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            is_on_its_way(Culprit { pod: &pod(spec, status), role: PodRole::Late }, events, now)
        };
        let started = || running("1970-01-01T00:01:00Z");
        let delayed = || json!({"name": "app", "readinessProbe": {"initialDelaySeconds": 90}});
        assert!(
            is_on_way(delayed(), started(), &[], 150) && !is_on_way(delayed(), started(), &[], 151)
        );
        assert!(is_on_way(json!({"name": "app", "startupProbe": {}}), started(), &[], 500));
        let creating =
            || json!({"name": "app", "state": {"waiting": {"reason": "ContainerCreating"}}});
        assert!(is_on_way(json!({}), creating(), &[], 0));
        assert!(!is_on_way(json!({}), creating(), &[warning("FailedMount", None, "no secret")], 0));
    }
}
