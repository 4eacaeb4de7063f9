//! What the result of a task means for its cluster.

use std::time::SystemTime;

use switchyard_proto::v1::{self, RolloutClusterState as State, StageState};
use switchyard_service::status::capped;

use super::{
    outcome::{Left, MAX_CAUSE, Outcome, Preview},
    state::{Entry, Machine, Phase},
};

/// Number of runs that a cluster lists.
const MOST_RUNS: usize = 20;
/// Number of runs on one cluster that may lose their executor and be repeated. Without a limit, a plan could end all executors in turn.
const MOST_LOSSES: u32 = 5;

/// What a task says of its work. It can be repeated, and has no effect once the task has ended.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) cluster: usize,
    pub(crate) task: u32,
    /// Empty if the task has no run.
    pub(crate) run_id: String,
    pub(crate) outcome: Outcome,
}

impl Machine {
    pub(crate) fn report(&mut self, report: &Report, now: SystemTime) -> Vec<Entry> {
        let Report { cluster: ix, task, run_id, mut outcome } = report.clone();
        if self.clusters.get(ix).is_none_or(|it| it.task() != Some(task)) {
            return Vec::new();
        }
        let before = (self.head.clone(), self.stages.clone());
        let cluster = self.cluster(ix);
        let (task, runs) = (cluster.state(), &mut cluster.shown.runs);
        if !run_id.is_empty() && runs.last().is_none_or(|it| it.run_id != run_id) {
            runs.push(v1::RolloutRun { run_id: run_id.clone(), purpose: task.into() });
            // Dry runs go first: the cluster's record may name any of the others.
            if runs.len() > MOST_RUNS {
                runs.remove(runs[..MOST_RUNS].iter().position(|it| it.purpose() == State::Checking).unwrap_or(0));
            }
        }
        if let Outcome::Interrupted(left) = outcome {
            cluster.losses += u32::from(!run_id.is_empty());
            if cluster.losses > MOST_LOSSES {
                outcome = Outcome::Failed(format!("its runs have lost their executor {} times", cluster.losses), left);
            }
        }
        let has_changes =
            matches!(outcome, Outcome::Done | Outcome::Failed(_, Left::Changed) | Outcome::Interrupted(Left::Changed));
        if task == State::Deploying && has_changes {
            (cluster.deployed_by, cluster.shown.soaked, cluster.counters) = (run_id.clone(), None, None);
        }
        self.take(ix, task, run_id, outcome);
        // A watcher has to see that a cluster has passed before it sees the next one start.
        let mut entries = self.cluster_entries(now.into());
        entries.extend(self.advance(before, now));
        entries
    }

    fn take(&mut self, ix: usize, task: State, run_id: String, outcome: Outcome) {
        let (phase, name) = (self.head.phase(), self.names(&[ix]));
        let cluster = self.cluster(ix);
        match (task, outcome) {
            (_, Outcome::Started) => {}
            (_, Outcome::Checked(preview)) => self.checked(ix, run_id, preview),
            (_, Outcome::Watched { soaked, counters, warning }) => {
                (cluster.shown.soaked, cluster.counters) = (soaked.try_into().ok(), Some(counters));
                cluster.shown.warning = capped(&warning, MAX_CAUSE);
                self.verify(ix);
            }
            (State::Deploying, Outcome::Done) => self.verify(ix),
            (State::RollingBack, Outcome::Done) => self.restored(ix, Left::RolledBack),
            (_, Outcome::Done) => cluster.enter(State::Passed),
            (_, Outcome::Superseded(why)) => {
                cluster.deployed_by.clear();
                cluster.enter(State::Superseded);
                self.blame(ix, &why);
            }
            (_, Outcome::Outdated) => {
                // Whatever the next dry run shows has to count as new.
                cluster.digest = "outdated".into();
                cluster.enter(State::Checking);
                self.withdraw_approval(ix);
                if phase == Phase::Stages && !self.settings(self.current()).approval {
                    self.pause(format!("an object on {name} has changed since its dry run"));
                }
            }
            // A missing right says nothing about the version, and going back would lack it too.
            (_, Outcome::Denied(why))
                if task != State::RollingBack && matches!(phase, Phase::Stages | Phase::Pruning) =>
            {
                self.pause(capped(&format!("{name} cannot go on: {why}"), MAX_CAUSE));
                match task {
                    // It is being retried, and has no dry run to go by.
                    State::Checking if self.clusters[ix].digest.is_empty() => {
                        self.failed(ix, task, &why, Left::Untouched)
                    }
                    State::Checking => self.cluster(ix).enter(State::Waiting),
                    _ => self.interrupted(ix, task, Left::Untouched),
                }
            }
            (_, Outcome::Denied(why)) if task == State::RollingBack => self.failed(ix, task, &why, Left::Changed),
            (_, Outcome::Denied(why)) => self.failed(ix, task, &why, Left::Untouched),
            (_, Outcome::Failed(why, left)) => self.failed(ix, task, &why, left),
            (_, Outcome::Interrupted(left)) => self.interrupted(ix, task, left),
        }
    }

    fn checked(
        &mut self,
        ix: usize,
        run_id: String,
        Preview { diff_id, digest, removals, found_run, refusal }: Preview,
    ) {
        let was_shown =
            !self.stages[self.clusters[ix].stage as usize].digest.is_empty() && !self.clusters[ix].digest.is_empty();
        let cluster = self.cluster(ix);
        if cluster.first_check.is_empty() {
            (cluster.first_check, cluster.found_run) = (run_id.clone(), found_run);
        }
        let differs = cluster.digest != digest;
        (cluster.last_check, cluster.shown.diff_id, cluster.digest, cluster.removals) =
            (run_id, diff_id, digest, removals);
        cluster.shown.cause = capped(refusal.as_deref().unwrap_or_default(), MAX_CAUSE);
        // A change by hand is often a conflict. The person who has just approved gets to see that before it fails the stage.
        cluster.shown.failed = refusal.is_some() && !(differs && was_shown);
        cluster.enter(if cluster.shown.failed { State::Untouched } else { State::Waiting });
        if differs && !cluster.shown.failed {
            self.withdraw_approval(ix);
        }
    }

    fn withdraw_approval(&mut self, ix: usize) {
        let (position, name) = (self.clusters[ix].stage as usize, self.names(&[ix]));
        if self.head.phase() != Phase::Stages || !self.settings(position).approval {
            return;
        }
        let stage = &mut self.stages[position];
        if stage.approved.take().is_some() && !self.head.is_paused {
            self.head.info.message =
                format!("the approval is void, because {name} has changed since its diff was shown");
        }
        stage.approved_by.clear();
        if matches!(stage.state(), StageState::Running | StageState::AwaitingApproval) {
            stage.set_state(StageState::Checking);
        }
    }

    fn failed(&mut self, ix: usize, task: State, why: &str, left: Left) {
        if task == State::Pruning {
            self.cluster(ix).shown.cause = capped(&format!("it was not pruned: {why}"), MAX_CAUSE);
            return self.cluster(ix).enter(State::Passed);
        }
        self.blame(ix, why);
        let cluster = self.cluster(ix);
        match task {
            State::RollingBack if left == Left::RolledBack => self.restored(ix, left),
            State::RollingBack => cluster.enter(State::NotRolledBack),
            _ if !cluster.deployed_by.is_empty() => cluster.enter(State::RollingBack),
            _ => self.restored(ix, left),
        }
    }

    /// Handles a task that has ended without a verdict on the cluster.
    fn interrupted(&mut self, ix: usize, task: State, left: Left) {
        let goes_back = self.head.phase() == Phase::GoingBack;
        let cluster = self.cluster(ix);
        match (task, left) {
            (State::Deploying, Left::Changed) | (State::RollingBack, _) => cluster.enter(State::RollingBack),
            (State::Deploying, Left::RolledBack) => self.restored(ix, left),
            (State::Checking, _) if !goes_back => cluster.enter(State::Checking),
            (State::Checking | State::Deploying, _) => cluster.enter(State::Waiting),
            (State::Pruning, _) => {
                cluster.is_due = !goes_back;
                cluster.enter(State::Passed);
            }
            _ => cluster.enter(State::Deployed),
        }
    }

    /// Notes that a cluster has nothing of the rollout. One that has not failed begins again, unless the rollout goes back.
    fn restored(&mut self, ix: usize, left: Left) {
        let goes_on = self.head.phase() == Phase::Stages;
        let cluster = self.cluster(ix);
        cluster.deployed_by.clear();
        cluster.enter(match left {
            _ if goes_on && !cluster.shown.failed => State::Checking,
            Left::RolledBack => State::RolledBack,
            Left::Untouched | Left::Changed => State::Untouched,
        });
    }

    fn blame(&mut self, ix: usize, why: &str) {
        let shown = &mut self.cluster(ix).shown;
        // The first cause stays, since it says why there is a rollback.
        let first = shown.cause.split("; then: ").next().filter(|it| shown.failed && !it.is_empty());
        let why = capped(why, MAX_CAUSE);
        (shown.cause, shown.failed) = (first.map(|first| format!("{first}; then: {why}")).unwrap_or(why), true);
    }
}
