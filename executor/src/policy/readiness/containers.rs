//! The containers of a pod, and which of them is to blame if the pod is not ready.

use std::{
    cmp::Reverse,
    time::{Duration, SystemTime},
};

use serde_json::Value;

use super::status::{list, text, time};

/// A container of a pod that a kubelet has reported on.
#[derive(Clone, Copy)]
pub(crate) struct Container<'a> {
    pub(super) status: &'a Value,
    /// Null if the pod's spec lacks it.
    pub(super) spec: &'a Value,
    is_init: bool,
}

/// The state of a container, ordered by how much it tells about a pod that is not ready.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ContainerState {
    /// The container has done its work, or is a sidecar that is ready.
    Done,
    /// The container runs and is ready, as in a Job that has not completed.
    Running,
    /// The container waits for its image, its volumes or an init container.
    NotStarted,
    NotReady,
    CannotStart,
    Failed,
}

impl<'a> Container<'a> {
    /// Returns the containers of a pod in the order in which they start.
    pub(crate) fn all(pod: &'a Value) -> impl Iterator<Item = Self> {
        let lists = [
            ("initContainerStatuses", "initContainers", true),
            ("containerStatuses", "containers", false),
        ];
        lists.into_iter().flat_map(move |(statuses, specs, is_init)| {
            list(&pod["status"][statuses]).iter().map(move |status| {
                let spec =
                    list(&pod["spec"][specs]).iter().find(|spec| spec["name"] == status["name"]);
                Self { status, spec: spec.unwrap_or(&Value::Null), is_init }
            })
        })
    }

    /// Returns the container with the worst trouble. Among failed containers, the first to end is
    /// to blame. In a tie a sidecar comes last: the kubelet stops a sidecar because another
    /// container has ended, often within the same second.
    pub(crate) fn to_blame(pod: &'a Value) -> Option<Self> {
        Self::all(pod)
            .filter(|container| container.trouble() != ContainerState::Done)
            .min_by_key(|container| container.rank())
    }

    /// Returns the key by which the container to blame sorts first.
    fn rank(self) -> (Reverse<ContainerState>, Option<&'a str>, bool) {
        let trouble = self.trouble();
        let has_failed = trouble == ContainerState::Failed;
        let ended =
            if has_failed { self.last_end().map(|end| text(&end["finishedAt"])) } else { None };
        (Reverse(trouble), ended, has_failed && self.is_sidecar())
    }

    pub(crate) fn name(self) -> &'a str {
        text(&self.status["name"])
    }

    pub(crate) fn restarts(self) -> u64 {
        self.status["restartCount"].as_u64().unwrap_or_default()
    }

    pub(super) fn trouble(self) -> ContainerState {
        let state = &self.status["state"];
        let has_ended_well =
            state["terminated"]["exitCode"] == 0 && (self.restarts() == 0 || self.is_init);
        if has_ended_well || (self.is_init && self.status["ready"] == true) {
            ContainerState::Done
        } else if self.status["ready"] == true {
            ContainerState::Running
        } else if self.last_end().is_some() {
            // Any exit code can be a crash loop, since the pods of most workloads restart a
            // container that ends.
            ContainerState::Failed
        } else {
            match state["waiting"]["reason"].as_str() {
                Some("ContainerCreating" | "PodInitializing") => ContainerState::NotStarted,
                Some(_) => ContainerState::CannotStart,
                None => ContainerState::NotReady,
            }
        }
    }

    /// Returns the state in which the container has last ended, if it ever has.
    pub(super) fn last_end(self) -> Option<&'a Value> {
        ["state", "lastState"]
            .into_iter()
            .map(|state| &self.status[state]["terminated"])
            .find(|end| end.is_object())
    }

    /// Reports whether a log line of this time was written after the container's last end, and so
    /// by a later run of the container.
    pub(crate) fn had_ended_at(self, written: SystemTime) -> bool {
        let finished = self.last_end().and_then(|end| time(&end["finishedAt"]));
        // The status has whole seconds.
        finished.is_some_and(|finished| written >= finished + Duration::from_secs(1))
    }

    pub(super) fn running_since(self) -> Option<SystemTime> {
        time(&self.status["state"]["running"]["startedAt"])
    }

    pub(crate) fn is_running(self) -> bool {
        self.status["state"]["running"].is_object()
    }

    /// Reports whether the container has ever run, so that it can have a log.
    pub(crate) fn has_run(self) -> bool {
        self.is_running() || self.last_end().is_some()
    }

    /// Reports whether `kubectl logs --previous` shows the log of the container's failure.
    pub(crate) fn has_failed_before(self) -> bool {
        self.status["state"]["terminated"].is_null() && self.last_end().is_some()
    }

    /// Returns the start of the container's run whose output explains its trouble: the last run
    /// that has ended, or else the present run.
    pub(crate) fn output_since(self) -> Option<SystemTime> {
        self.last_end().map_or(self.running_since(), |end| {
            // A container that could not start has the start time 0.
            let started = time(&end["startedAt"]).filter(|start| *start > SystemTime::UNIX_EPOCH);
            started.or(time(&end["finishedAt"]))
        })
    }

    /// Reports whether the container runs for the first time, and nothing says that it should be
    /// ready by now.
    pub(super) fn may_still_start(self, now: SystemTime) -> bool {
        let delay = Duration::from_secs(
            self.spec["readinessProbe"]["initialDelaySeconds"].as_u64().unwrap_or_default(),
        );
        // The kubelet restarts the container when the time of its startup probe is over.
        let is_in_startup =
            self.spec["startupProbe"].is_object() && self.status["started"] == false;
        let is_delayed = self
            .running_since()
            .and_then(|start| start.checked_add(delay))
            .is_some_and(|due| now <= due);
        (self.is_init && !self.is_sidecar()) || is_in_startup || is_delayed
    }

    fn is_sidecar(self) -> bool {
        self.is_init && self.spec["restartPolicy"] == "Always"
    }
}
