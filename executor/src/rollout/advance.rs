//! Takes a rollout as far as it can go without a further result or a person.

use std::{collections::BTreeMap, time::SystemTime};

use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{self, OnStageFailure, RolloutClusterState as State, RolloutState, StageState};

use super::state::{Cluster, Entry, Head, Machine, Phase};

/// Number of clusters that a message names.
const NAMED: usize = 5;

impl Machine {
    /// Returns a new rollout, and the first entries of its log. The settings of `stages` name their clusters.
    pub(crate) fn begin(
        info: v1::RolloutInfo,
        stages: Vec<v1::RolloutStage>,
        unplanned: &BTreeMap<String, String>,
        starts_paused: bool,
        now: SystemTime,
    ) -> (Self, Vec<Entry>) {
        let mut machine =
            Self::new(v1::RolloutInfo { started: Some(now.into()), ..info }, stages, unplanned, starts_paused);
        let entries = machine.advance(Default::default(), now);
        (machine, entries)
    }

    /// Returns the entries for all that has changed since `before`, and all that follows from it.
    pub(super) fn advance(&mut self, before: (Head, Vec<v1::RolloutStage>), now: SystemTime) -> Vec<Entry> {
        let position = |it: &Self| (it.head.phase, it.head.current, it.stages[it.current()].state);
        let mut reached = None;
        while reached.replace(position(self)) != Some(position(self)) {
            match self.head.phase() {
                Phase::Checking => self.check(),
                Phase::Stages => self.take_turn(),
                Phase::Pruning => self.prune(),
                Phase::GoingBack => self.roll_back(),
                Phase::Ended => _ = self.head.info.finished.get_or_insert(now.into()),
            }
        }
        let state = match self.head.phase() {
            Phase::Ended => self.head.info.state(),
            _ if self.head.is_paused => RolloutState::Paused,
            Phase::Checking => RolloutState::Checking,
            Phase::Stages if self.stages[self.current()].state() == StageState::AwaitingApproval => {
                RolloutState::AwaitingApproval
            }
            Phase::Stages => RolloutState::Running,
            Phase::Pruning => RolloutState::Pruning,
            Phase::GoingBack => RolloutState::RollingBack,
        };
        (self.head.info.state, self.head.info.busy) = (state.into(), self.is_busy());
        self.head.info.stage = self.settings(self.current()).name;
        self.entries(before, now.into())
    }

    fn is_busy(&self) -> bool {
        self.clusters.iter().any(|it| it.task().is_some())
    }

    fn check(&mut self) {
        if self.is_busy() {
            return;
        }
        if let Some((stage, why)) = self.all().find_map(|it| Some((it, self.excess(it, Cluster::counts_as_failed)?))) {
            self.stages[stage].set_state(StageState::Failed);
            return self.end(RolloutState::Refused, format!("in the dry run, {why}; nothing was changed"));
        }
        if self.head.info.dry_run {
            return self.complete();
        }
        self.head.set_phase(Phase::Stages);
        if self.head.starts_paused {
            self.pause("the dry runs have ended, and nothing has been changed".into());
        }
    }

    /// Says that a stage has more failures than it allows, if it has.
    pub(super) fn excess(&self, stage: usize, has_failed: impl Fn(&Cluster) -> bool) -> Option<String> {
        let (failed, v1::PlannedStage { name, max_failures, .. }) =
            (self.find(stage..stage + 1, has_failed), self.settings(stage));
        let allowed = if max_failures == 0 { "no failure".into() } else { format!("only {max_failures}") };
        (failed.len() > max_failures as usize)
            .then(|| format!("{} failed, and stage {name} allows {allowed}", self.names(&failed)))
    }

    fn take_turn(&mut self) {
        let stage = self.current();
        if let Some(why) = self.excess(stage, Cluster::counts_as_failed) {
            self.stages[stage].set_state(StageState::Failed);
            match self.head.info.on_failure() {
                OnStageFailure::RollBackAll => return self.go_back(0, why),
                OnStageFailure::RollBackStage => return self.go_back(stage, why),
                OnStageFailure::Pause | OnStageFailure::Unspecified => self.pause(why),
            }
        }
        if self.head.is_paused {
            return self.move_all(State::Soaking, State::Deployed);
        }
        let of = |it: &Self, states: &[State]| it.find(stage..stage + 1, |it| states.contains(&it.state()));
        for ix in of(self, &[State::Deployed]) {
            self.verify(ix);
        }
        let needs_approval = self.settings(stage).approval && self.stages[stage].approved.is_none();
        let (waiting, is_checked) = (of(self, &[State::Waiting]), of(self, &[State::Checking]).is_empty());
        let next = match self.stages[stage].state() {
            StageState::Pending | StageState::Failed => {
                // The first dry runs may be days old by now.
                if needs_approval && stage > 0 {
                    self.move_all(State::Waiting, State::Checking);
                }
                StageState::Checking
            }
            StageState::Checking if !is_checked => return,
            // These may come back to wait, and the approval has to cover them.
            StageState::Checking if needs_approval && !of(self, &[State::Deploying, State::RollingBack]).is_empty() => {
                return;
            }
            StageState::Checking if needs_approval && !waiting.is_empty() => {
                let parts = waiting.iter().flat_map(|ix| [&self.clusters[*ix].shown.name, &self.clusters[*ix].digest]);
                let digest =
                    Sha256::digest(serde_json::json!([self.head.info.rollout_id, Vec::from_iter(parts)]).to_string());
                self.stages[stage].digest = hex::encode(&digest[..16]);
                StageState::AwaitingApproval
            }
            StageState::Checking => StageState::Running,
            StageState::Running if self.start(stage, |it| it.state() == State::Waiting, State::Deploying) => {
                StageState::Passed
            }
            StageState::Passed if stage + 1 < self.stages.len() => return self.head.current += 1,
            StageState::Passed => {
                self.mark_due(|it| it.state() == State::Passed && it.removals > 0);
                return self.head.set_phase(Phase::Pruning);
            }
            _ => return,
        };
        self.stages[stage].set_state(next);
    }

    /// Takes a cluster that has the new version to the next check that it lacks.
    pub(super) fn verify(&mut self, ix: usize) {
        let (cluster, settings) = (&self.clusters[ix], self.settings(self.clusters[ix].stage as usize));
        let [soaked, soak] =
            [cluster.shown.soaked, settings.soak].map(|it| it.map_or((0, 0), |it| (it.seconds, it.nanos)));
        let state = match (soaked < soak, settings.run_tests) {
            (false, false) => State::Passed,
            _ if self.head.is_paused || self.head.phase() != Phase::Stages => State::Deployed,
            (true, _) => State::Soaking,
            (false, true) => State::Testing,
        };
        if cluster.state() != state {
            self.cluster(ix).enter(state);
        }
    }

    /// Gives a task to as many of the `wanted` clusters as the stage allows. Reports whether the stage has no work left.
    fn start(&mut self, stage: usize, wanted: impl Fn(&Cluster) -> bool, task: State) -> bool {
        let active = self.find(stage..stage + 1, |it| it.task().is_some()).len();
        let wanted = self.find(stage..stage + 1, |it| it.task().is_none() && wanted(it));
        let at_once = Some(self.settings(stage).at_once as usize).filter(|it| *it > 0).unwrap_or(usize::MAX);
        for ix in wanted.iter().take(at_once.saturating_sub(active)) {
            self.cluster(*ix).is_due = false;
            self.cluster(*ix).enter(task);
        }
        active == 0 && wanted.is_empty()
    }

    fn prune(&mut self) {
        if !self.head.is_paused && self.all().all(|stage| self.start(stage, |it| it.is_due, State::Pruning)) {
            self.complete();
        }
    }

    fn complete(&mut self) {
        let failed = self.find(self.all(), |it| it.shown.failed);
        let unpruned = self.find(self.all(), |it| it.state() == State::Passed && !it.shown.cause.is_empty());
        let flaws = self.sentences([(failed, "failed"), (unpruned, "could not be pruned")]);
        self.end(if flaws.is_empty() { RolloutState::Succeeded } else { RolloutState::Partial }, flaws.join("; "));
    }

    /// Stops the rollout, and has the stages from `first` on rolled back.
    pub(super) fn go_back(&mut self, first: usize, because: String) {
        self.move_all(State::Soaking, State::Deployed);
        self.mark_due(|it| {
            it.stage as usize >= first && (!it.deployed_by.is_empty() || it.state() == State::Deploying)
        });
        let head = &mut self.head;
        (head.back_to, head.is_paused, head.info.message, head.because) =
            (first as u32, false, because.clone(), because);
        head.set_phase(Phase::GoingBack);
    }

    fn roll_back(&mut self) {
        let is_due = |it: &Cluster| it.is_due && !it.deployed_by.is_empty();
        if self.head.is_paused || !self.all().rev().all(|stage| self.start(stage, is_due, State::RollingBack)) {
            return;
        }
        let of = |states: &[State]| self.find(self.all(), |it| states.contains(&it.state()));
        let rest = self.sentences([
            (of(&[State::NotRolledBack]), "could not be fully rolled back"),
            (of(&[State::Superseded]), "had a run from outside, which stays"),
            (of(&[State::Passed, State::Deployed]), "kept the new version"),
        ]);
        let message = [std::slice::from_ref(&self.head.because), &rest[..]].concat().join("; ");
        match self.head.is_aborted {
            true => self.end(RolloutState::Aborted, message),
            // The former states are erased at the end, so only a person may give up on a cluster.
            false if !self.stuck().is_empty() => self.pause(message),
            false => self.end(if rest.is_empty() { RolloutState::RolledBack } else { RolloutState::Failed }, message),
        }
    }

    /// Returns the clusters that should have gone back, and have not.
    pub(super) fn stuck(&self) -> Vec<usize> {
        self.find(self.head.back_to as usize..self.stages.len(), |it| {
            it.state() == State::NotRolledBack && !it.shown.skipped
        })
    }

    pub(super) fn pause(&mut self, why: String) {
        (self.head.is_paused, self.head.info.message) = (true, why);
    }

    fn end(&mut self, state: RolloutState, message: String) {
        for ix in self.find(self.all(), |it| it.state() == State::Waiting) {
            self.cluster(ix).enter(State::Untouched);
        }
        (self.head.info.state, self.head.info.message) = (state.into(), message);
        self.head.set_phase(Phase::Ended);
    }

    /// Changes the state of clusters of the current stage.
    pub(super) fn move_all(&mut self, from: State, to: State) {
        for ix in self.find(self.current()..self.current() + 1, |it| it.state() == from) {
            self.cluster(ix).enter(to);
        }
    }

    fn mark_due(&mut self, is_due: impl Fn(&Cluster) -> bool) {
        for ix in self.find(self.all(), |it| it.is_due != is_due(it)) {
            self.cluster(ix).is_due ^= true;
        }
    }

    fn sentences<const N: usize>(&self, groups: [(Vec<usize>, &str); N]) -> Vec<String> {
        groups
            .iter()
            .filter(|(all, _)| !all.is_empty())
            .map(|(all, what)| format!("{} {what}", self.names(all)))
            .collect()
    }

    pub(super) fn names(&self, clusters: &[usize]) -> String {
        let named =
            clusters.iter().take(NAMED).map(|ix| &*self.clusters[*ix].shown.name).collect::<Vec<_>>().join(", ");
        match clusters.len() {
            1 => format!("cluster {named}"),
            ..=NAMED => format!("clusters {named}"),
            all => format!("clusters {named} and {} more", all - NAMED),
        }
    }
}
