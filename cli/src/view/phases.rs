//! The history of each cluster of a rollout: its phases, such as a deployment or a soak, and the
//! results of its checks.
//!
//! An event of a rollout has the whole current state of one cluster, and does not say what has
//! changed. So each event is compared with the cluster's previous event: a new state ends one phase
//! and may begin the next, a new entry in the list of runs gives a phase its run, and a new result
//! of a check is added to the results.

use std::{collections::HashMap, time::Duration};

use switchyard_proto::v1::{
    self, CheckResult, RolloutCluster, RolloutClusterState, watch_rollout_response::Event,
};
use switchyard_service::rollout::purpose_name;

use super::{names::since_1970, run::Run};

/// The history of each cluster, by its name.
#[derive(Default)]
pub(crate) struct ClusterHistories(HashMap<String, ClusterHistory>);

/// The phases of one cluster and the results of its checks.
#[derive(Default)]
pub(crate) struct ClusterHistory {
    /// The phases, oldest first. Only the last phase can still be in progress.
    pub(crate) phases: Vec<ClusterPhase>,
    /// The results of all checks, oldest first.
    pub(crate) results: Vec<(CheckTrigger, CheckResult)>,
    /// The cluster as its latest event shows it.
    latest: RolloutCluster,
    /// The time of that event, since 1970.
    latest_time: Duration,
}

/// A period in which a cluster has one run, or soaks.
pub(crate) struct ClusterPhase {
    /// The state of the cluster during the phase, which says what the phase is for.
    pub(crate) purpose: RolloutClusterState,
    /// The start of the phase, since 1970.
    pub(crate) began: Duration,
    /// The length of the phase; `None` while the phase is in progress.
    pub(crate) took: Option<Duration>,
    /// The part of a soak that did not count, because the cluster was waiting, such as for a
    /// check's data.
    pub(crate) stood_still: Duration,
    /// The id of the phase's run. It is empty for a soak, and until an event lists the run.
    pub(crate) run_id: String,
}

/// When a check was evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckTrigger {
    /// With the dry run, before the change.
    DryRun,
    /// During a soak. Holds the position in [`ClusterHistory::phases`] of the deployment that the
    /// soak follows.
    Soak(usize),
    /// After the cluster has passed, before a later stage.
    Recheck,
}

impl ClusterHistories {
    /// Adds the next event of the rollout. The caller passes all events, from the first on.
    pub(crate) fn take(&mut self, event: &v1::WatchRolloutResponse) {
        if let Some(Event::Cluster(cluster)) = &event.event {
            let time = since_1970(event.time).unwrap_or_default();
            self.0.entry(cluster.name.clone()).or_default().take(cluster, time);
        }
    }

    /// Replaces the times of a run's phase by the times of the run itself. The times from the
    /// rollout's events also include the wait for a place in an executor.
    pub(crate) fn take_run(&mut self, cluster: &str, run: &Run<'_>) {
        let mut phases =
            self.0.get_mut(cluster).into_iter().flat_map(|history| &mut history.phases);
        if let Some(phase) = phases.find(|phase| phase.run_id == run.started.run_id)
            && let Some(began) = run.began
        {
            phase.began = began;
            phase.took = Some(run.length);
        }
    }

    pub(crate) fn of(&self, cluster: &RolloutCluster) -> Option<&ClusterHistory> {
        self.0.get(&cluster.name)
    }
}

impl ClusterHistory {
    /// Records what has changed since the cluster's previous event.
    fn take(&mut self, cluster: &RolloutCluster, time: Duration) {
        self.take_results(cluster);
        let before = std::mem::replace(&mut self.latest, cluster.clone());
        let since_last_event = time.saturating_sub(std::mem::replace(&mut self.latest_time, time));

        // The clock of a soak stands still while the cluster waits for something.
        if before.state() == RolloutClusterState::Soaking
            && !before.waits_for.is_empty()
            && let Some(soak) = self.open_phase()
        {
            soak.stood_still += since_last_event;
        }

        // The event that first lists a run can already have the cluster's next state. The run is
        // recorded before the change of state, since `end_phase` would drop a phase without a run.
        if let Some(run) = cluster.runs.last()
            && before.runs.last() != Some(run)
        {
            self.record_run(run, time);
        }

        if cluster.state != before.state {
            self.end_phase(time);
            self.begin_phase(cluster.state(), time);
        }
    }

    /// Adds the results of checks that the previous event did not have. Must be called before
    /// `latest` is replaced.
    fn take_results(&mut self, cluster: &RolloutCluster) {
        let deployment =
            self.phases.iter().rposition(|phase| phase.purpose == RolloutClusterState::Deploying);
        let trigger = match deployment {
            Some(position) if self.latest.state() != RolloutClusterState::Passed => {
                CheckTrigger::Soak(position)
            }
            Some(_) | None => CheckTrigger::Recheck,
        };

        for (trigger, results, previous) in [
            (CheckTrigger::DryRun, &cluster.checks_before, &self.latest.checks_before),
            (trigger, &cluster.checks, &self.latest.checks),
        ] {
            let new = results.iter().filter(|result| !previous.contains(result));
            self.results.extend(new.map(|result| (trigger, result.clone())));
        }
    }

    /// Assigns a newly listed run to the phase in progress, or begins a phase for the run.
    fn record_run(&mut self, run: &v1::RolloutRun, time: Duration) {
        // A run that has lost its executor is repeated without a change of state. The phase in
        // progress then has a run already, and the repetition gets a phase of its own.
        if self.open_phase().is_none_or(|phase| !phase.run_id.is_empty()) {
            self.end_phase(time);
            self.begin_phase(run.purpose(), time);
        }

        if let Some(phase) = self.open_phase() {
            phase.run_id.clone_from(&run.run_id);
        }
    }

    /// Returns the phase that is in progress, if there is one.
    fn open_phase(&mut self) -> Option<&mut ClusterPhase> {
        self.phases.last_mut().filter(|phase| phase.took.is_none())
    }

    /// Begins a phase if the state stands for a run or a soak. Other states, such as waiting, have
    /// no phase.
    fn begin_phase(&mut self, purpose: RolloutClusterState, began: Duration) {
        if !purpose_name(purpose).is_empty() {
            self.phases.push(ClusterPhase {
                purpose,
                began,
                took: None,
                stood_still: Duration::ZERO,
                run_id: String::new(),
            });
        }
    }

    fn end_phase(&mut self, time: Duration) {
        let Some(phase) = self.open_phase() else { return };
        phase.took = Some(time.saturating_sub(phase.began));

        // A pause or a failure can end a phase before its run has started. Nothing has happened on
        // the cluster then, so the phase is dropped.
        if phase.purpose != RolloutClusterState::Soaking && phase.run_id.is_empty() {
            self.phases.pop();
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A cluster whose events a test makes up.
    #[derive(Default)]
    pub(crate) struct Story {
        pub(crate) cluster: RolloutCluster,
        pub(crate) history: ClusterHistory,
    }

    impl Story {
        pub(crate) fn enters(&mut self, second: u64, state: RolloutClusterState) -> &mut Self {
            self.cluster.set_state(state);
            self.history.take(&self.cluster, Duration::from_secs(second));
            self
        }

        pub(crate) fn lists(&mut self, run_id: &str) -> &mut Self {
            self.cluster
                .runs
                .push(v1::RolloutRun { run_id: run_id.into(), purpose: self.cluster.state });
            self
        }

        /// Adds a result of the check `errors`, whose max is 1.
        pub(crate) fn measures(&mut self, second: u64, value: Option<f64>) -> &mut Self {
            let state = match value {
                Some(..=1.0) => v1::CheckState::Passed,
                Some(_) => v1::CheckState::Failed,
                None => v1::CheckState::NoData,
            };
            let time = Some(prost_types::Timestamp { seconds: second.cast_signed(), nanos: 0 });
            let result = CheckResult {
                name: "errors".into(),
                state: state.into(),
                value,
                time,
                ..Default::default()
            };
            if self.cluster.state() == RolloutClusterState::Checking {
                self.cluster.checks_before = vec![result];
            } else {
                self.cluster.checks = vec![result];
            }
            self.enters(second, self.cluster.state())
        }
    }

    #[test]
    fn each_run_and_soak_is_a_phase_and_a_run_that_never_started_is_none() {
        let mut story = Story::default();
        story
            .enters(0, RolloutClusterState::Checking)
            .lists("dry")
            .enters(1, RolloutClusterState::Waiting);
        story.enters(2, RolloutClusterState::Deploying).enters(3, RolloutClusterState::Waiting);
        story
            .enters(10, RolloutClusterState::Deploying)
            .lists("deploy")
            .enters(12, RolloutClusterState::Deploying)
            .enters(15, RolloutClusterState::Soaking);
        story.cluster.waits_for = "no data".into();
        story.enters(20, RolloutClusterState::Soaking);
        story.cluster.waits_for.clear();
        story.enters(27, RolloutClusterState::Soaking).enters(40, RolloutClusterState::RollingBack);
        story
            .lists("lost")
            .enters(42, RolloutClusterState::RollingBack)
            .lists("again")
            .enters(50, RolloutClusterState::RollingBack);

        let shown = |phase: &ClusterPhase| {
            let ClusterPhase { purpose, began, took, stood_still, run_id } = phase;
            format!("{} {run_id}: {began:?} {took:?} {stood_still:?}", purpose_name(*purpose))
        };
        let wanted = [
            "dry run dry: 0ns Some(1s) 0ns",
            "deploy deploy: 10s Some(5s) 0ns",
            "soak : 15s Some(25s) 7s",
            "rollback lost: 40s Some(10s) 0ns",
            "rollback again: 50s None 0ns",
        ];
        assert_eq!(Vec::from_iter(story.history.phases.iter().map(shown)), wanted);
    }

    #[test]
    fn each_result_is_kept_once_with_its_trigger() {
        let mut story = Story::default();
        story
            .enters(0, RolloutClusterState::Checking)
            .measures(1, Some(0.1))
            .lists("dry")
            .enters(1, RolloutClusterState::Deploying);
        story
            .lists("deploy")
            .enters(5, RolloutClusterState::Soaking)
            .measures(6, Some(0.2))
            .enters(7, RolloutClusterState::Passed);
        story.measures(900, Some(2.0)).enters(901, RolloutClusterState::RollingBack);

        let results: Vec<_> = story
            .history
            .results
            .iter()
            .map(|(trigger, result)| (*trigger, result.value()))
            .collect();
        assert_eq!(
            results,
            [
                (CheckTrigger::DryRun, 0.1),
                (CheckTrigger::Soak(1), 0.2),
                (CheckTrigger::Recheck, 2.0)
            ]
        );
    }
}
