//! The state of a rollout, and its log. The messages are a stored format, so fields may only be
//! added.

use std::{
    collections::BTreeMap,
    ops::Range,
    time::{Duration, SystemTime},
};

use prost::{Enumeration, Message, Oneof};
use prost_types::Timestamp;
use switchyard_proto::v1::{self, RolloutClusterState, StageState, watch_rollout_response::Event};

use super::{purpose::Purpose, soak::Counters};

/// The new state of one part of a rollout.
#[derive(Clone, Message)]
pub(crate) struct RolloutLogEntry {
    #[prost(message, required, tag = "1")]
    pub(crate) time: Timestamp,
    /// Position of the part among the stages, or among the clusters.
    #[prost(uint32, tag = "2")]
    pub(crate) position: u32,
    #[prost(oneof = "RolloutPart", tags = "3, 4, 5, 6")]
    pub(crate) part: Option<RolloutPart>,
    /// Set on the last entry of the row that an approval or a resume has caused. Releases up to
    /// 406ff50 have not stored it.
    #[prost(message, optional, tag = "7")]
    pub(crate) consent: Option<RolloutConsent>,
}

/// Somebody has let the rollout go on.
#[derive(Clone, Message)]
pub(crate) struct RolloutConsent {
    /// Whether it is an approval. Otherwise it is a resume.
    #[prost(bool, tag = "1")]
    pub(super) is_approval: bool,
    /// Empty without authentication.
    #[prost(string, tag = "2")]
    pub(super) by: String,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum RolloutPart {
    #[prost(message, tag = "3")]
    Head(RolloutHead),
    #[prost(message, tag = "4")]
    Stage(v1::RolloutStage),
    #[prost(message, tag = "5")]
    Cluster(RolloutClusterEntry),
    /// Only read: 406ff50 and 8315666e stored a stage that has checks under this tag.
    #[prost(message, tag = "6")]
    StageWithChecks(v1::RolloutStage),
}

/// The state of the rollout as a whole.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RolloutHead {
    #[prost(message, required, tag = "1")]
    pub(crate) info: v1::RolloutInfo,
    #[prost(enumeration = "RolloutPhase", tag = "2")]
    pub(super) phase: i32,
    /// The last stage whose turn has come.
    #[prost(uint32, tag = "3")]
    pub(super) current: u32,
    #[prost(bool, tag = "4")]
    pub(super) is_paused: bool,
    #[prost(bool, tag = "5")]
    pub(super) starts_paused: bool,
    #[prost(bool, tag = "6")]
    pub(super) is_aborted: bool,
    /// The first stage that is rolled back.
    #[prost(uint32, tag = "7")]
    pub(super) back_to: u32,
    /// Why the rollout goes back.
    #[prost(string, tag = "8")]
    pub(crate) because: String,
    /// Whether the current stage, which is about to run, has had the clusters of earlier stages
    /// begin their recheck.
    #[prost(bool, tag = "9")]
    pub(super) has_begun_rechecks: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum RolloutPhase {
    Checking = 0,
    Stages = 1,
    Pruning = 2,
    GoingBack = 3,
    Ended = 4,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RolloutClusterEntry {
    /// What callers see of the cluster.
    #[prost(message, required, tag = "1")]
    pub(crate) shown: v1::RolloutCluster,
    #[prost(uint32, tag = "2")]
    pub(crate) stage: u32,
    /// Number of tasks that the cluster has had, the current one included; 0 if the cluster has no
    /// plan.
    #[prost(uint32, tag = "3")]
    pub(crate) tasks: u32,
    /// Id of the first dry run that could read the cluster. It has saved the deployment's record,
    /// which a rollback restores.
    #[prost(string, tag = "4")]
    pub(crate) first_dry_run: String,
    /// Id of the run that this record named: the last one before the rollout. If the record later
    /// names a run that is neither this one nor one of the rollout, somebody else has deployed, and
    /// the rollout must not overwrite that.
    #[prost(string, tag = "5")]
    pub(crate) run_before_rollout: String,
    /// Id of the last dry run that has a result.
    #[prost(string, tag = "6")]
    pub(crate) last_dry_run: String,
    /// Digest of that dry run's diff and of the objects that it has read. An approval holds only
    /// while this stays the same.
    #[prost(string, tag = "7")]
    pub(super) digest: String,
    /// Number of left-overs that the dry run would delete. The prune may not delete more.
    #[prost(uint32, tag = "8")]
    pub(crate) removals: u32,
    /// Id of the run whose changes the cluster has; empty if there is nothing to roll back.
    #[prost(string, tag = "9")]
    pub(crate) deployed_by: String,
    /// Absent until the cluster's soak has begun.
    #[prost(message, optional, tag = "10")]
    pub(crate) counters: Option<Counters>,
    /// Whether the cluster is still to be pruned or rolled back in the current phase.
    #[prost(bool, tag = "11")]
    pub(super) is_due: bool,
    /// Number of the cluster's runs that have lost their executor and were not continued.
    #[prost(uint32, tag = "12")]
    pub(super) losses: u32,
    /// Whether the last dry run has found every object as planned. Going back then leaves the
    /// cluster with the rollout's version.
    #[prost(bool, tag = "13")]
    pub(super) had_version: bool,
    /// Whether its task is a recheck. Its state stays `Passed` meanwhile.
    #[prost(bool, tag = "14")]
    pub(super) is_rechecked: bool,
    /// Since when its task has waited. It is stored, since another executor may make the next
    /// attempt.
    #[prost(message, optional, tag = "15")]
    pub(super) waits_since: Option<Timestamp>,
    /// Whether it has failed in a dry run.
    #[prost(bool, tag = "16")]
    pub(super) is_refused: bool,
    /// Whether its only failure is that of a rollback, so that it has none once a repeated rollback
    /// succeeds.
    #[prost(bool, tag = "17")]
    pub(super) has_failed_only_to_go_back: bool,
    /// The cause of the first failure, while the cause that is shown also has that of a later one.
    #[prost(string, tag = "18")]
    first_cause: String,
    /// Whether the last dry run has found no proof that the version has passed the soak and the
    /// tests of the stage there.
    #[prost(bool, tag = "19")]
    pub(crate) lacks_verification: bool,
}

/// The work that a cluster has now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClusterTask {
    /// Counts the tasks of the cluster, so that a late report is not taken for that of a later
    /// task.
    pub(crate) number: u32,
    pub(crate) purpose: Purpose,
}

impl RolloutClusterEntry {
    pub(crate) fn state(&self) -> RolloutClusterState {
        self.shown.state()
    }

    pub(crate) fn task(&self) -> Option<ClusterTask> {
        let purpose = if self.is_rechecked { Purpose::Recheck } else { Purpose::of(self.state())? };
        Some(ClusterTask { number: self.tasks, purpose })
    }

    /// Returns the current task if it has this number.
    pub(crate) fn task_with_number(&self, number: u32) -> Option<ClusterTask> {
        self.task().filter(|task| task.number == number)
    }

    pub(super) fn has_task(&self) -> bool {
        self.task().is_some()
    }

    /// Ends the current task, and begins a new one if the state has one.
    pub(super) fn enter(&mut self, state: RolloutClusterState) {
        // Earlier releases have not stored `has_passed`, so the former state counts too.
        self.shown.has_passed |=
            state == RolloutClusterState::Passed || self.state() == RolloutClusterState::Passed;
        self.shown.set_state(state);
        self.is_rechecked = false;
        self.stop_waiting();
        if self.has_task() {
            self.tasks += 1;
        }
    }

    pub(super) fn begin_recheck(&mut self) {
        self.is_rechecked = true;
        self.tasks += 1;
    }

    pub(super) fn stop_waiting(&mut self) {
        self.shown.waits_for.clear();
        self.waits_since = None;
    }

    /// Reports whether its task has begun to wait, so that [`waited`](Self::waited) grows.
    pub(crate) fn has_begun_to_wait(&self) -> bool {
        self.waits_since.is_some()
    }

    /// Returns for how long its task has waited.
    pub(crate) fn waited(&self, now: SystemTime) -> Duration {
        let since = self.waits_since.and_then(|since| SystemTime::try_from(since).ok());
        since.and_then(|since| now.duration_since(since).ok()).unwrap_or_default()
    }

    /// Reports whether the cluster has the rollout's version from an earlier run, and no changes of
    /// the rollout.
    pub(super) fn has_version_from_before(&self) -> bool {
        self.had_version
            && matches!(self.state(), RolloutClusterState::Waiting | RolloutClusterState::Untouched)
    }

    pub(super) fn counts_as_failed(&self) -> bool {
        self.shown.failed && !self.shown.skipped
    }

    /// Replaces all that was shown as the cause.
    pub(super) fn set_cause(&mut self, cause: String) {
        self.shown.cause = cause;
        self.first_cause.clear();
    }

    /// Shows a later cause after the first, in place of any other.
    pub(super) fn add_cause(&mut self, later: &str) {
        if self.first_cause.is_empty() {
            self.first_cause.clone_from(&self.shown.cause);
        }
        self.shown.cause = format!("{}; then: {later}", self.first_cause);
    }

    pub(super) fn forget_later_cause(&mut self) {
        if !self.first_cause.is_empty() {
            self.shown.cause = std::mem::take(&mut self.first_cause);
        }
    }

    pub(super) fn forget_failure(&mut self) {
        self.shown.failed = false;
        self.shown.unknown = false;
        self.set_cause(String::new());
        self.is_refused = false;
        self.has_failed_only_to_go_back = false;
    }

    /// Reports whether the version has caused a regression on the cluster. Neither a dry run nor a
    /// rollback can show that.
    pub(super) fn shows_regression(&self) -> bool {
        self.shown.failed
            && !self.shown.unknown
            && !self.is_refused
            && !self.has_failed_only_to_go_back
    }
}

impl RolloutLogEntry {
    fn new(time: Timestamp, position: usize, part: RolloutPart) -> Self {
        Self { time, position: position as u32, part: Some(part), consent: None }
    }

    pub(crate) fn event(&self, sequence: u64) -> v1::WatchRolloutResponse {
        let event = self.part.as_ref().map(|part| match part {
            RolloutPart::Head(head) => Event::Rollout(head.info.clone()),
            RolloutPart::Stage(stage) | RolloutPart::StageWithChecks(stage) => {
                Event::Stage(stage.clone())
            }
            RolloutPart::Cluster(cluster) => Event::Cluster(cluster.shown.clone()),
        });
        v1::WatchRolloutResponse { sequence, time: Some(self.time), event }
    }
}

/// A rollout as its log has left it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Machine {
    pub(crate) head: RolloutHead,
    pub(crate) stages: Vec<v1::RolloutStage>,
    /// In the order of their stages.
    pub(crate) clusters: Vec<RolloutClusterEntry>,
    /// The clusters that the current order or report has touched, as they were before. Comparing
    /// all clusters for each report would take quadratic time.
    touched: BTreeMap<usize, RolloutClusterEntry>,
}

/// The head and the stages before an order or a report, to find out which of them belong into the
/// log.
#[derive(Default)]
pub(super) struct Snapshot {
    head: RolloutHead,
    stages: Vec<v1::RolloutStage>,
}

impl Machine {
    /// Returns a rollout before its first step. `unplanned` has a cause for each cluster without a
    /// plan.
    pub(super) fn new(
        info: v1::RolloutInfo,
        mut stages: Vec<v1::RolloutStage>,
        unplanned: &BTreeMap<String, String>,
        starts_paused: bool,
    ) -> Self {
        let mut clusters = Vec::new();
        for (stage, position) in stages.iter_mut().zip(0..) {
            stage.set_state(StageState::Pending);
            let settings = stage.settings.get_or_insert_default();
            for name in std::mem::take(&mut settings.clusters) {
                let failed = unplanned.contains_key(&name);
                let cause = unplanned.get(&name).cloned().unwrap_or_default();
                let stage = settings.name.clone();
                let shown = v1::RolloutCluster {
                    name,
                    stage,
                    failed,
                    unknown: failed,
                    cause,
                    ..Default::default()
                };
                let mut cluster = RolloutClusterEntry {
                    shown,
                    stage: position,
                    ..RolloutClusterEntry::default()
                };
                cluster.enter(if failed {
                    RolloutClusterState::Untouched
                } else {
                    RolloutClusterState::Checking
                });
                clusters.push(cluster);
            }
        }
        let touched = (0..clusters.len()).map(|ix| (ix, RolloutClusterEntry::default())).collect();
        Self {
            head: RolloutHead { info, starts_paused, ..RolloutHead::default() },
            stages,
            clusters,
            touched,
        }
    }

    /// Takes the next entry of the log.
    pub(crate) fn apply(&mut self, entry: &RolloutLogEntry) {
        fn put<T>(all: &mut Vec<T>, position: u32, new: T) {
            match all.get_mut(position as usize) {
                Some(known) => *known = new,
                None => all.push(new),
            }
        }
        match entry.part.clone() {
            Some(RolloutPart::Head(head)) => self.head = head,
            Some(RolloutPart::Stage(stage) | RolloutPart::StageWithChecks(stage)) => {
                put(&mut self.stages, entry.position, stage)
            }
            Some(RolloutPart::Cluster(cluster)) => put(&mut self.clusters, entry.position, cluster),
            None => {}
        }
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        Snapshot { head: self.head.clone(), stages: self.stages.clone() }
    }

    /// Returns an entry for each part that has changed since the snapshot.
    pub(super) fn entries(&mut self, before: &Snapshot, time: Timestamp) -> Vec<RolloutLogEntry> {
        let mut entries = Vec::new();
        for (ix, stage) in self.stages.iter().enumerate() {
            if before.stages.get(ix) != Some(stage) {
                entries.push(RolloutLogEntry::new(time, ix, RolloutPart::Stage(stage.clone())));
            }
        }
        entries.extend(self.cluster_entries(time));
        if self.head != before.head {
            entries.push(RolloutLogEntry::new(time, 0, RolloutPart::Head(self.head.clone())));
        }
        entries
    }

    /// Returns an entry for each cluster that has changed since the last call.
    pub(super) fn cluster_entries(&mut self, time: Timestamp) -> Vec<RolloutLogEntry> {
        let mut entries = Vec::new();
        for (ix, before) in std::mem::take(&mut self.touched) {
            let cluster = &self.clusters[ix];
            if *cluster != before {
                entries.push(RolloutLogEntry::new(time, ix, RolloutPart::Cluster(cluster.clone())));
            }
        }
        entries
    }

    /// Every change of a cluster goes through this, so that the change gets into the log.
    pub(super) fn cluster_mut(&mut self, ix: usize) -> &mut RolloutClusterEntry {
        self.touched.entry(ix).or_insert_with(|| self.clusters[ix].clone());
        &mut self.clusters[ix]
    }

    /// Returns the positions of the clusters of some stages.
    pub(crate) fn members(&self, stages: Range<usize>) -> Range<usize> {
        let first_of = |stage: usize| {
            self.clusters.partition_point(|cluster| (cluster.stage as usize) < stage)
        };
        first_of(stages.start)..first_of(stages.end)
    }

    /// Returns the positions of those clusters of some stages that are `wanted`.
    pub(super) fn find(
        &self,
        stages: Range<usize>,
        wanted: impl Fn(&RolloutClusterEntry) -> bool,
    ) -> Vec<usize> {
        self.members(stages).filter(|ix| wanted(&self.clusters[*ix])).collect()
    }

    /// Returns the positions of those clusters of some stages that are in one of these states.
    pub(super) fn in_states(
        &self,
        stages: Range<usize>,
        states: &[RolloutClusterState],
    ) -> Vec<usize> {
        self.find(stages, |cluster| states.contains(&cluster.state()))
    }

    pub(super) fn all_stages(&self) -> Range<usize> {
        0..self.stages.len()
    }

    /// Returns the position of the last stage whose turn has come.
    pub(crate) fn current(&self) -> usize {
        self.head.current as usize
    }

    pub(super) fn current_stage(&self) -> &v1::RolloutStage {
        &self.stages[self.current()]
    }

    pub(crate) fn settings(&self, stage: usize) -> v1::PlannedStage {
        self.stages[stage].settings.clone().unwrap_or_default()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.head.phase() == RolloutPhase::Ended
    }

    /// Reports whether a run for this purpose has to be cancelled.
    pub(crate) fn cancels(&self, purpose: Purpose) -> bool {
        self.head.phase() == RolloutPhase::GoingBack && purpose != Purpose::RollBack
    }

    /// Reports whether the run of a task may still start. The rollout can pause or fail while a
    /// task waits for an executor.
    pub(crate) fn may_start(&self, purpose: Purpose) -> bool {
        if self.cancels(purpose) {
            return false;
        }
        match purpose {
            Purpose::Deploy => {
                !self.head.is_paused && self.current_stage().state() == StageState::Running
            }
            Purpose::Prune => !self.head.is_paused,
            Purpose::DryRun
            | Purpose::Soak
            | Purpose::Test
            | Purpose::Recheck
            | Purpose::RollBack => true,
        }
    }

    /// Reports whether a person has agreed to the diffs of a stage, so that its runs are held to
    /// them.
    pub(crate) fn is_reviewed(&self, stage: usize) -> bool {
        self.settings(stage).approval || (stage == 0 && self.head.starts_paused)
    }
}

impl RolloutHead {
    /// Reports whether the first dry runs are in progress, so that no cluster has been changed.
    pub(crate) fn is_checking(&self) -> bool {
        self.phase() == RolloutPhase::Checking
    }
}

/// Returns the range of stages that has only this one.
pub(crate) fn only(stage: usize) -> Range<usize> {
    stage..stage + 1
}
