//! The state of a rollout, and its log. The messages are a stored format, so fields may only be added.

use std::{collections::BTreeMap, ops::Range};

use prost::{Enumeration, Message, Oneof};
use prost_types::Timestamp;
use switchyard_proto::v1::{self, RolloutClusterState as State, StageState, watch_rollout_response::Event};

use super::soak::Counters;

/// The new state of one part of a rollout.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(message, required, tag = "1")]
    pub(crate) time: Timestamp,
    /// Among the stages, or among the clusters.
    #[prost(uint32, tag = "2")]
    pub(crate) position: u32,
    #[prost(oneof = "Part", tags = "3, 4, 5")]
    pub(crate) part: Option<Part>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Part {
    #[prost(message, tag = "3")]
    Head(Head),
    #[prost(message, tag = "4")]
    Stage(v1::RolloutStage),
    #[prost(message, tag = "5")]
    Cluster(Cluster),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Head {
    #[prost(message, required, tag = "1")]
    pub(crate) info: v1::RolloutInfo,
    #[prost(enumeration = "Phase", tag = "2")]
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
    /// Why it goes back.
    #[prost(string, tag = "8")]
    pub(crate) because: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum Phase {
    Checking = 0,
    Stages = 1,
    Pruning = 2,
    GoingBack = 3,
    Ended = 4,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cluster {
    #[prost(message, required, tag = "1")]
    pub(crate) shown: v1::RolloutCluster,
    #[prost(uint32, tag = "2")]
    pub(crate) stage: u32,
    /// Number of its tasks so far; 0 if it has no plan.
    #[prost(uint32, tag = "3")]
    pub(crate) tasks: u32,
    /// Its first dry run that has reached it, and the run that its record has named then.
    #[prost(string, tag = "4")]
    pub(crate) first_check: String,
    #[prost(string, tag = "5")]
    pub(crate) found_run: String,
    /// Its last dry run with a result, the digest of all that an approval is bound to, and the number of left-overs that it deletes.
    #[prost(string, tag = "6")]
    pub(crate) last_check: String,
    #[prost(string, tag = "7")]
    pub(super) digest: String,
    #[prost(uint32, tag = "8")]
    pub(crate) removals: u32,
    /// The run whose changes it has; empty if there is nothing to roll back.
    #[prost(string, tag = "9")]
    pub(crate) deployed_by: String,
    /// Absent until its soak has begun.
    #[prost(message, optional, tag = "10")]
    pub(crate) counters: Option<Counters>,
    /// Whether it is still to be pruned or rolled back in the current phase.
    #[prost(bool, tag = "11")]
    pub(super) is_due: bool,
    /// Number of its runs that have lost their executor and were not continued.
    #[prost(uint32, tag = "12")]
    pub(super) losses: u32,
}

impl Cluster {
    pub(crate) fn state(&self) -> State {
        self.shown.state()
    }

    /// Returns the number of its task, if it has one.
    pub(crate) fn task(&self) -> Option<u32> {
        use State::{Checking, Deploying, Pruning, RollingBack, Soaking, Testing};
        matches!(self.state(), Checking | Deploying | Soaking | Testing | Pruning | RollingBack).then_some(self.tasks)
    }

    /// Ends its task, and begins a new one if the state has one.
    pub(super) fn enter(&mut self, state: State) {
        self.shown.set_state(state);
        self.tasks += u32::from(self.task().is_some());
    }

    pub(super) fn counts_as_failed(&self) -> bool {
        self.shown.failed && !self.shown.skipped
    }
}

impl Entry {
    pub(crate) fn event(&self, sequence: u64) -> v1::WatchRolloutResponse {
        let event = self.part.as_ref().map(|part| match part {
            Part::Head(head) => Event::Rollout(head.info.clone()),
            Part::Stage(stage) => Event::Stage(stage.clone()),
            Part::Cluster(cluster) => Event::Cluster(cluster.shown.clone()),
        });
        v1::WatchRolloutResponse { sequence, time: Some(self.time), event }
    }
}

/// A rollout as its log has left it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Machine {
    pub(crate) head: Head,
    pub(crate) stages: Vec<v1::RolloutStage>,
    /// In the order of their stages.
    pub(crate) clusters: Vec<Cluster>,
    /// The clusters that the current input has touched, as they were before it.
    touched: BTreeMap<usize, Cluster>,
}

impl Machine {
    /// Returns a rollout before its first step. `unplanned` has a cause for each cluster without a plan.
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
                let (failed, cause) =
                    (unplanned.contains_key(&name), unplanned.get(&name).cloned().unwrap_or_default());
                let shown =
                    v1::RolloutCluster { name, stage: settings.name.clone(), failed, cause, ..Default::default() };
                let mut cluster = Cluster { shown, stage: position, ..Cluster::default() };
                cluster.enter(if failed { State::Untouched } else { State::Checking });
                clusters.push(cluster);
            }
        }
        let touched = (0..clusters.len()).map(|ix| (ix, Cluster::default())).collect();
        Self { head: Head { info, starts_paused, ..Head::default() }, stages, clusters, touched }
    }

    /// Takes the next entry of the log.
    pub(crate) fn apply(&mut self, entry: &Entry) {
        fn put<T>(all: &mut Vec<T>, position: u32, new: T) {
            match all.get_mut(position as usize) {
                Some(known) => *known = new,
                None => all.push(new),
            }
        }
        match entry.part.clone() {
            Some(Part::Head(head)) => self.head = head,
            Some(Part::Stage(stage)) => put(&mut self.stages, entry.position, stage),
            Some(Part::Cluster(cluster)) => put(&mut self.clusters, entry.position, cluster),
            None => {}
        }
    }

    /// Returns an entry for each part that has changed since the rollout had this head and these stages.
    pub(super) fn entries(&mut self, (head, stages): (Head, Vec<v1::RolloutStage>), time: Timestamp) -> Vec<Entry> {
        let entry = |position: usize, part| Entry { time, position: position as u32, part: Some(part) };
        let clusters = self.cluster_entries(time);
        let changed = self.stages.iter().enumerate().filter(|(ix, it)| stages.get(*ix) != Some(it));
        let head = (self.head != head).then(|| entry(0, Part::Head(self.head.clone())));
        changed.map(|(ix, it)| entry(ix, Part::Stage(it.clone()))).chain(clusters).chain(head).collect()
    }

    /// Returns an entry for each cluster that has changed since the last call.
    pub(super) fn cluster_entries(&mut self, time: Timestamp) -> Vec<Entry> {
        let changed =
            std::mem::take(&mut self.touched).into_iter().filter(|(ix, before)| self.clusters[*ix] != *before);
        changed
            .map(|(ix, _)| Entry { time, position: ix as u32, part: Some(Part::Cluster(self.clusters[ix].clone())) })
            .collect()
    }

    /// Every change of a cluster goes through this, so that it gets into the log.
    pub(super) fn cluster(&mut self, ix: usize) -> &mut Cluster {
        self.touched.entry(ix).or_insert_with(|| self.clusters[ix].clone());
        &mut self.clusters[ix]
    }

    /// Returns the positions of the clusters of some stages.
    pub(crate) fn members(&self, stages: Range<usize>) -> Range<usize> {
        let first = |stage: usize| self.clusters.partition_point(|it| (it.stage as usize) < stage);
        first(stages.start)..first(stages.end)
    }

    /// Returns the positions of those clusters of some stages that are `wanted`.
    pub(super) fn find(&self, stages: Range<usize>, wanted: impl Fn(&Cluster) -> bool) -> Vec<usize> {
        self.members(stages).filter(|ix| wanted(&self.clusters[*ix])).collect()
    }

    pub(super) fn all(&self) -> Range<usize> {
        0..self.stages.len()
    }

    pub(crate) fn current(&self) -> usize {
        self.head.current as usize
    }

    pub(crate) fn settings(&self, stage: usize) -> v1::PlannedStage {
        self.stages[stage].settings.clone().unwrap_or_default()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.head.phase() == Phase::Ended
    }

    /// Reports whether the run of a task in this state has to be cancelled.
    pub(crate) fn cancels(&self, task: State) -> bool {
        self.head.phase() == Phase::GoingBack && task != State::RollingBack
    }

    /// Reports whether the run of a task may still start. A task can wait long for a place, and much can happen meanwhile.
    pub(crate) fn may_start(&self, task: State) -> bool {
        !self.cancels(task)
            && match task {
                State::Deploying => !self.head.is_paused && self.stages[self.current()].state() == StageState::Running,
                State::Pruning => !self.head.is_paused,
                _ => true,
            }
    }

    /// Reports whether a person has agreed to the diffs of a stage, so that its runs are held to them.
    pub(crate) fn is_reviewed(&self, stage: usize) -> bool {
        self.settings(stage).approval || (stage == 0 && self.head.starts_paused)
    }
}
