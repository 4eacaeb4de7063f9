//! Takes a rollout as far as it can go without a further result or a person.

use std::{collections::BTreeMap, ops::Range, time::SystemTime};

use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{self, OnStageFailure, RolloutClusterState, RolloutState, StageState};
use switchyard_service::text::some_of;

use super::{
    state::{Machine, RolloutClusterEntry, RolloutLogEntry, RolloutPhase, Snapshot, only},
    verdict::StageStop,
};

/// Number of clusters that a message names.
const NAMED: usize = 5;

/// How far a rollout has got.
#[derive(PartialEq, Eq)]
struct RolloutPosition {
    phase: RolloutPhase,
    stage: usize,
    state_of_stage: StageState,
}

/// Whether a stage has clusters that work, or that wait for their turn.
#[derive(PartialEq, Eq)]
enum StageActivity {
    Busy,
    Finished,
}

impl Machine {
    /// Returns a new rollout, and the first entries of its log. The settings of `stages` name their
    /// clusters.
    pub(crate) fn begin(
        info: v1::RolloutInfo,
        stages: Vec<v1::RolloutStage>,
        unplanned: &BTreeMap<String, String>,
        starts_paused: bool,
        now: SystemTime,
    ) -> (Self, Vec<RolloutLogEntry>) {
        let info = v1::RolloutInfo { started: Some(now.into()), ..info };
        let mut machine = Self::new(info, stages, unplanned, starts_paused);
        let entries = machine.advance(&Snapshot::default(), now);
        (machine, entries)
    }

    /// Returns the entries for all that has changed since `before`, and all that follows from it.
    pub(super) fn advance(&mut self, before: &Snapshot, now: SystemTime) -> Vec<RolloutLogEntry> {
        self.require_verification();

        // One result can end a stage and begin the next, so step until nothing moves.
        loop {
            let position = self.position();
            self.step(now);
            if self.position() == position {
                break;
            }
        }

        self.head.info.state = self.state().into();
        self.head.info.interrupted &= self.head.info.state() == RolloutState::Paused;
        self.head.info.busy = self.is_busy();
        self.head.info.stage = self.settings(self.current()).name;
        self.entries(before, now.into())
    }

    /// Has the clusters that got the version without their stage's soak and tests pass these now,
    /// unless the rollout changes no cluster. Only all first dry runs together show that.
    fn require_verification(&mut self) {
        if (self.head.is_checking() && self.is_busy()) || self.changes_nothing() {
            return;
        }

        let unverified = self.find(self.all_stages(), |cluster| {
            let has_begun = !matches!(
                cluster.state(),
                RolloutClusterState::Waiting | RolloutClusterState::Checking
            );
            cluster.shown.unchanged && cluster.lacks_verification && !has_begun
        });
        for ix in unverified {
            self.cluster_mut(ix).shown.unchanged = false;
        }
    }

    fn position(&self) -> RolloutPosition {
        let stage = self.current();
        RolloutPosition {
            phase: self.head.phase(),
            stage,
            state_of_stage: self.stages[stage].state(),
        }
    }

    fn step(&mut self, now: SystemTime) {
        match self.head.phase() {
            RolloutPhase::Checking => self.judge_dry_runs(),
            RolloutPhase::Stages => self.step_in_stage(),
            RolloutPhase::Pruning => self.prune(),
            RolloutPhase::GoingBack => self.roll_back(),
            RolloutPhase::Ended => {
                self.head.info.finished.get_or_insert(now.into());
            }
        }
    }

    /// Returns the state that callers see.
    fn state(&self) -> RolloutState {
        let awaits_approval = self.current_stage().state() == StageState::AwaitingApproval;
        match self.head.phase() {
            RolloutPhase::Ended => self.head.info.state(),
            _ if self.head.is_paused => RolloutState::Paused,
            RolloutPhase::Checking => RolloutState::Checking,
            RolloutPhase::Stages if awaits_approval => RolloutState::AwaitingApproval,
            RolloutPhase::Stages => RolloutState::Running,
            RolloutPhase::Pruning => RolloutState::Pruning,
            RolloutPhase::GoingBack => RolloutState::RollingBack,
        }
    }

    fn is_busy(&self) -> bool {
        self.has_tasks_in(self.all_stages())
    }

    /// Refuses the rollout or begins its first stage, once every cluster has had its dry run.
    fn judge_dry_runs(&mut self) {
        if self.is_busy() {
            return;
        }

        for stage in self.all_stages() {
            let stop =
                self.stop_of(stage, RolloutClusterEntry::counts_as_failed).map(|stop| stop.why);
            if let Some(why) = self.refusal_of_checks(stage).or(stop) {
                self.stages[stage].set_state(StageState::Failed);
                self.end(
                    RolloutState::Refused,
                    format!("in the dry run, {why}; nothing was changed"),
                );
                return;
            }
        }

        if self.head.info.dry_run {
            self.complete();
            return;
        }

        self.head.set_phase(RolloutPhase::Stages);
        if self.head.starts_paused {
            self.pause("the dry runs have ended, and nothing has been changed".into());
        }
    }

    fn step_in_stage(&mut self) {
        let stage = self.current();
        if let Some(StageStop { why, is_regression, .. }) =
            self.stop_of(stage, RolloutClusterEntry::counts_as_failed)
        {
            self.stages[stage].set_state(StageState::Failed);
            let on_failure =
                if is_regression { self.head.info.on_failure() } else { OnStageFailure::Pause };
            match on_failure {
                OnStageFailure::RollBackAll => return self.go_back(0, why),
                OnStageFailure::RollBackStage => return self.go_back(stage, why),
                OnStageFailure::Pause
                | OnStageFailure::Unspecified
                | OnStageFailure::WithChecks => self.pause(why),
            }
        }

        if self.head.is_paused {
            self.stop_watching();
            return;
        }

        match self.stages[stage].state() {
            StageState::Pending | StageState::Failed => self.begin_stage(stage),
            StageState::Checking => self.ask_for_approval_or_run(stage),
            StageState::Running => {
                self.verify_deployed(stage);
                let activity = self.start_tasks(
                    stage,
                    |cluster| cluster.state() == RolloutClusterState::Waiting,
                    RolloutClusterState::Deploying,
                );
                if activity == StageActivity::Finished {
                    self.stages[stage].set_state(StageState::Passed);
                }
            }
            StageState::Passed if stage + 1 < self.stages.len() => self.head.current += 1,
            StageState::Passed => {
                self.mark_due(|cluster| {
                    cluster.state() == RolloutClusterState::Passed && cluster.removals > 0
                });
                self.head.set_phase(RolloutPhase::Pruning);
            }
            StageState::AwaitingApproval | StageState::Stopped | StageState::Unspecified => {}
        }
    }

    fn needs_approval(&self, stage: usize) -> bool {
        self.settings(stage).approval
            && self.stages[stage].approved.is_none()
            && !self.changes_nothing()
    }

    pub(crate) fn changes_nothing(&self) -> bool {
        self.clusters.iter().all(|cluster| cluster.shown.unchanged)
    }

    fn begin_stage(&mut self, stage: usize) {
        // The first dry runs may be days old by now, and a person must not approve an outdated
        // diff.
        if self.needs_approval(stage) && stage > 0 {
            self.move_all(RolloutClusterState::Waiting, RolloutClusterState::Checking);
        }
        self.stages[stage].set_state(StageState::Checking);
    }

    fn ask_for_approval_or_run(&mut self, stage: usize) {
        // The stage must have no tasks left: a cluster whose run is interrupted waits again, and
        // the approval has to cover its diff too. Also, a recheck may make an earlier stage the
        // current one again.
        self.move_all(RolloutClusterState::Soaking, RolloutClusterState::Deployed);
        if self.has_tasks_in(only(stage)) {
            return;
        }

        if self.needs_approval(stage)
            && !self.in_states(only(stage), &[RolloutClusterState::Waiting]).is_empty()
        {
            self.stages[stage].digest = self.digest_of_diffs(stage);
            self.stages[stage].set_state(StageState::AwaitingApproval);
        } else {
            self.recheck_and_run(stage);
        }
    }

    /// Lets a stage run if the earlier stages still pass. Their soaks may have ended days ago.
    fn recheck_and_run(&mut self, stage: usize) {
        if !self.head.has_begun_rechecks {
            self.head.has_begun_rechecks = true;
            for ix in self.in_states(0..stage, &[RolloutClusterState::Passed]) {
                self.cluster_mut(ix).begin_recheck();
            }
        }
        if self.has_tasks_in(0..stage) {
            return;
        }

        self.head.has_begun_rechecks = false;
        match self.stop_of_earlier_stage() {
            Some(stop) => {
                self.stages[stage].set_state(StageState::Pending);
                self.head.current = stop.stage as u32;
            }
            None => self.stages[stage].set_state(StageState::Running),
        }
    }

    fn has_tasks_in(&self, stages: Range<usize>) -> bool {
        self.clusters[self.members(stages)].iter().any(RolloutClusterEntry::has_task)
    }

    fn is_stage_running(&self) -> bool {
        let is_running = self.current_stage().state() == StageState::Running;
        is_running && self.head.phase() == RolloutPhase::Stages && !self.head.is_paused
    }

    /// Goes on with the clusters whose soak or tests were stopped, as far as the stage has room for
    /// them.
    fn verify_deployed(&mut self, stage: usize) {
        let mut active = self.find(only(stage), RolloutClusterEntry::has_task).len();
        for ix in self.find(only(stage), |cluster| {
            cluster.state() == RolloutClusterState::Deployed && !cluster.shown.failed
        }) {
            if active >= self.at_once(stage) {
                return;
            }
            self.verify(ix);
            if self.clusters[ix].has_task() {
                active += 1;
            }
        }
    }

    /// Returns the digest that an approval of the stage has to name.
    fn digest_of_diffs(&self, stage: usize) -> String {
        let mut names_and_digests = Vec::new();
        for ix in self.in_states(only(stage), &[RolloutClusterState::Waiting]) {
            names_and_digests.push(&self.clusters[ix].shown.name);
            names_and_digests.push(&self.clusters[ix].digest);
        }
        let text = serde_json::json!([self.head.info.rollout_id, names_and_digests]).to_string();
        hex::encode(&Sha256::digest(text)[..16])
    }

    /// Takes a cluster that has the new version to its soak or its tests, or lets it pass if it
    /// needs neither.
    pub(super) fn verify(&mut self, ix: usize) {
        let cluster = &self.clusters[ix];
        let settings = self.settings(cluster.stage as usize);
        let needs_soak = seconds_and_nanos(cluster.shown.soaked.unwrap_or_default())
            < seconds_and_nanos(settings.soak.unwrap_or_default());

        let state = if !needs_soak && !settings.run_tests {
            RolloutClusterState::Passed
        } else if !self.is_stage_running() {
            RolloutClusterState::Deployed
        } else if needs_soak {
            RolloutClusterState::Soaking
        } else {
            RolloutClusterState::Testing
        };

        if cluster.state() != state {
            self.cluster_mut(ix).enter(state);
        }
    }

    /// Moves the `wanted` clusters to a state that has a task, as many as the stage allows at once.
    fn start_tasks(
        &mut self,
        stage: usize,
        wanted: impl Fn(&RolloutClusterEntry) -> bool,
        state: RolloutClusterState,
    ) -> StageActivity {
        let active = self.find(only(stage), RolloutClusterEntry::has_task).len();
        let candidates = self.find(only(stage), |cluster| !cluster.has_task() && wanted(cluster));
        for ix in candidates.iter().take(self.at_once(stage).saturating_sub(active)) {
            let cluster = self.cluster_mut(*ix);
            cluster.is_due = false;
            cluster.enter(state);
        }

        if active == 0 && candidates.is_empty() {
            StageActivity::Finished
        } else {
            StageActivity::Busy
        }
    }

    fn at_once(&self, stage: usize) -> usize {
        match self.settings(stage).at_once {
            0 => usize::MAX,
            limit => limit as usize,
        }
    }

    /// Prunes one stage after the other.
    fn prune(&mut self) {
        if self.head.is_paused {
            return;
        }
        for stage in self.all_stages() {
            if self.start_tasks(stage, |cluster| cluster.is_due, RolloutClusterState::Pruning)
                == StageActivity::Busy
            {
                return;
            }
        }
        self.complete();
    }

    fn complete(&mut self) {
        let failed = self.find(self.all_stages(), |cluster| cluster.shown.failed);
        let unpruned = self.find(self.all_stages(), |cluster| {
            cluster.state() == RolloutClusterState::Passed && !cluster.shown.cause.is_empty()
        });
        let flaws =
            [self.failures(failed), self.sentences([(unpruned, "could not be pruned")])].concat();

        if !flaws.is_empty() {
            self.end(RolloutState::Partial, flaws.join("; "));
        } else if self.changes_nothing() {
            self.end(RolloutState::Succeeded, "every cluster has this version already".into());
        } else {
            self.end(RolloutState::Succeeded, String::new());
        }
    }

    /// Stops the rollout, and has the stages from `first` on rolled back.
    pub(super) fn go_back(&mut self, first: usize, because: String) {
        self.stop_watching();
        self.mark_due(|cluster| {
            let may_have_changes = !cluster.deployed_by.is_empty()
                || cluster.state() == RolloutClusterState::Deploying;
            cluster.stage as usize >= first && may_have_changes
        });
        // A cluster that was skipped so that the rollout could go on is rolled back all the same.
        for ix in self.find(self.all_stages(), |cluster| cluster.is_due && cluster.shown.skipped) {
            self.cluster_mut(ix).shown.skipped = false;
        }

        self.head.back_to = first as u32;
        self.head.is_paused = false;
        self.head.info.message = because.clone();
        self.head.because = because;
        self.head.set_phase(RolloutPhase::GoingBack);
    }

    /// Rolls back one stage after the other, the last one first.
    fn roll_back(&mut self) {
        if self.head.is_paused {
            return;
        }

        for stage in self.all_stages().rev() {
            if self.start_tasks(stage, is_due_for_rollback, RolloutClusterState::RollingBack)
                == StageActivity::Busy
            {
                return;
            }
        }

        let remains = self.sentences([
            (
                self.clusters_in(&[RolloutClusterState::NotRolledBack]),
                "could not be fully rolled back",
            ),
            (
                self.clusters_in(&[RolloutClusterState::Superseded]),
                "had a run from outside, which stays",
            ),
            (
                self.clusters_in(&[RolloutClusterState::Passed, RolloutClusterState::Deployed]),
                "kept the new version",
            ),
        ]);

        let unchanged = self.find(
            self.head.back_to as usize..self.stages.len(),
            RolloutClusterEntry::has_version_from_before,
        );
        // Many clusters have no changes if a version differs only in an override. Leaving such a
        // cluster as it is does not fail the rollback, unless the cluster shows a regression.
        let keeps_failed_version = unchanged.iter().any(|ix| self.clusters[*ix].shows_regression());
        let unchanged = self.sentences([(
            unchanged,
            "had the objects of this version before the rollout, so they stay",
        )]);

        let message = [std::slice::from_ref(&self.head.because), &remains[..], &unchanged[..]]
            .concat()
            .join("; ");
        if !self.stuck().is_empty() {
            // The end of a rollout erases the former states of its objects, so only a person may
            // give up on a cluster.
            self.pause(message);
        } else if self.head.is_aborted {
            self.end(RolloutState::Aborted, message);
        } else if remains.is_empty() && !keeps_failed_version {
            self.end(RolloutState::RolledBack, message);
        } else {
            self.end(RolloutState::Failed, message);
        }
    }

    fn clusters_in(&self, states: &[RolloutClusterState]) -> Vec<usize> {
        self.in_states(self.all_stages(), states)
    }

    /// Returns the clusters whose rollback has failed, and that nobody has skipped.
    pub(super) fn stuck(&self) -> Vec<usize> {
        let stages = self.head.back_to as usize..self.stages.len();
        self.find(stages, |cluster| {
            cluster.state() == RolloutClusterState::NotRolledBack && !cluster.shown.skipped
        })
    }

    pub(super) fn pause(&mut self, why: String) {
        self.head.is_paused = true;
        self.head.info.interrupted = false;
        self.head.info.message = why;
    }

    fn end(&mut self, state: RolloutState, message: String) {
        for ix in self.clusters_in(&[RolloutClusterState::Waiting]) {
            self.cluster_mut(ix).enter(RolloutClusterState::Untouched);
        }
        self.head.info.set_state(state);
        self.head.info.message = message;
        self.head.set_phase(RolloutPhase::Ended);
    }

    /// Ends the soaks and the rechecks. They begin again when the rollout goes on.
    fn stop_watching(&mut self) {
        self.move_all(RolloutClusterState::Soaking, RolloutClusterState::Deployed);
        for ix in self.find(self.all_stages(), |cluster| cluster.is_rechecked) {
            self.cluster_mut(ix).enter(RolloutClusterState::Passed);
        }
        self.head.has_begun_rechecks = false;
    }

    /// Changes the state of clusters of the current stage.
    pub(super) fn move_all(&mut self, from: RolloutClusterState, to: RolloutClusterState) {
        for ix in self.in_states(only(self.current()), &[from]) {
            self.cluster_mut(ix).enter(to);
        }
    }

    /// Makes exactly the clusters for which `is_due` holds due for the prune or the rollback.
    fn mark_due(&mut self, is_due: impl Fn(&RolloutClusterEntry) -> bool) {
        for ix in self.find(self.all_stages(), |cluster| cluster.is_due != is_due(cluster)) {
            let cluster = self.cluster_mut(ix);
            cluster.is_due = !cluster.is_due;
        }
    }

    /// Returns a sentence for each group that has clusters: their names, and what is said of them.
    pub(super) fn sentences<const N: usize>(&self, groups: [(Vec<usize>, &str); N]) -> Vec<String> {
        let with_clusters = groups.iter().filter(|(clusters, _)| !clusters.is_empty());
        with_clusters.map(|(clusters, what)| format!("{} {what}", self.names(clusters))).collect()
    }

    pub(super) fn names(&self, clusters: &[usize]) -> String {
        let named = some_of(clusters.iter().map(|ix| &self.clusters[*ix].shown.name), NAMED);
        if clusters.len() == 1 { format!("cluster {named}") } else { format!("clusters {named}") }
    }
}

fn is_due_for_rollback(cluster: &RolloutClusterEntry) -> bool {
    cluster.is_due && !cluster.deployed_by.is_empty()
}

/// Returns a value by which durations can be compared.
fn seconds_and_nanos(duration: prost_types::Duration) -> (i64, i32) {
    (duration.seconds, duration.nanos)
}
