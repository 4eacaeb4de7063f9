//! What the result of a task means for its cluster.

use std::time::SystemTime;

use switchyard_proto::v1::{self, RolloutClusterState, StageState};
use switchyard_service::status::capped;

use super::{
    notes::{self, Notes},
    outcome::{ClusterChangeState, MAX_CAUSE, Preview, TaskOutcome, add_warning},
    purpose::Purpose,
    state::{ClusterTask, Machine, RolloutClusterEntry, RolloutLogEntry, RolloutPhase},
};

/// Number of runs that a cluster lists.
const MOST_RUNS: usize = 20;
/// Number of runs on one cluster that may lose their executor and be repeated. Without a limit, a
/// plan that crashes its executor would crash all executors in turn.
const MOST_LOSSES: u32 = 5;
const HAS_CHANGED: &str = "has changed since its diff was shown";
const NOTHING_TO_REVERT: &str = "nothing was rolled back, because the cluster had the objects of \
                                 this version before the rollout; to change them, roll back to an \
                                 earlier revision once the rollout has ended";

/// What a task says of its work. A report can be repeated, and has no effect once the task has
/// ended.
#[derive(Clone)]
pub(crate) struct TaskReport {
    pub(crate) cluster: usize,
    /// Number of the task.
    pub(crate) task: u32,
    /// Empty if the task has no run.
    pub(crate) run_id: String,
    pub(crate) outcome: TaskOutcome,
    /// Present once the task's run has ended.
    pub(crate) notes: Option<Notes>,
    /// The options that the outcome and the notes may name.
    pub(crate) named_options: Vec<v1::NamedOption>,
    /// The latest results of the cluster's checks; empty if the task has evaluated none.
    pub(crate) checks: Vec<v1::CheckResult>,
}

impl Machine {
    pub(crate) fn report(&mut self, report: &TaskReport, now: SystemTime) -> Vec<RolloutLogEntry> {
        let TaskReport { cluster: ix, task, run_id, mut outcome, notes, checks, .. } =
            report.clone();
        let Some(ClusterTask { purpose, .. }) =
            self.clusters.get(ix).and_then(|cluster| cluster.task_with_number(task))
        else {
            return Vec::new();
        };
        let before = self.snapshot();
        let cluster = self.cluster_mut(ix);
        if !run_id.is_empty() {
            list_run(cluster, &run_id);
        }
        if let TaskOutcome::Interrupted(left) = outcome {
            if !run_id.is_empty() {
                cluster.losses += 1;
            }
            if cluster.losses > MOST_LOSSES {
                outcome = TaskOutcome::Unknown(
                    format!("its runs were cut off {} times", cluster.losses),
                    left,
                );
            }
        }
        v1::NamedOption::add_new(&mut cluster.shown.named_options, &report.named_options);
        if let Some(notes) = notes {
            take_notes(&mut cluster.shown, purpose, notes);
        }
        if purpose == Purpose::DryRun {
            cluster.shown.checks_before = checks;
        } else if !checks.is_empty() {
            cluster.shown.checks = checks;
        }
        if purpose == Purpose::Deploy && outcome.leaves_version() {
            cluster.deployed_by = run_id.clone();
            cluster.shown.soaked = None;
            cluster.shown.checks.clear();
            cluster.counters = None;
        }
        self.take(ix, purpose, run_id, outcome, now);
        // A watcher has to see that a cluster has passed before it sees the next one start.
        let mut entries = self.cluster_entries(now.into());
        entries.extend(self.advance(&before, now));
        entries
    }

    fn take(
        &mut self,
        ix: usize,
        purpose: Purpose,
        run_id: String,
        outcome: TaskOutcome,
        now: SystemTime,
    ) {
        match outcome {
            TaskOutcome::Running { waits_for } => {
                // A run has its own timeouts, so its waiting does not use up the timeout of the
                // task.
                let cluster = self.cluster_mut(ix);
                cluster.stop_waiting();
                cluster.shown.waits_for = capped(&waits_for, MAX_CAUSE);
            }
            TaskOutcome::Waits(why) => {
                let cluster = self.cluster_mut(ix);
                cluster.shown.waits_for = capped(&why, MAX_CAUSE);
                cluster.waits_since.get_or_insert(now.into());
            }
            TaskOutcome::Checked(preview) => self.checked(ix, run_id, preview),
            TaskOutcome::Watched { soaked, counters, warning } => {
                let cluster = self.cluster_mut(ix);
                cluster.shown.soaked = soaked.try_into().ok();
                cluster.shown.warning = capped(&warning, MAX_CAUSE);
                cluster.counters = Some(counters);
                cluster.stop_waiting();
                self.verify(ix);
            }
            TaskOutcome::Warned(warning) => {
                add_warning(&mut self.cluster_mut(ix).shown.warning, &capped(&warning, MAX_CAUSE))
            }
            TaskOutcome::Unchanged if self.clusters[ix].shown.unchanged => {
                self.cluster_mut(ix).enter(RolloutClusterState::Passed)
            }
            TaskOutcome::Done | TaskOutcome::Unchanged => self.done(ix, purpose),
            TaskOutcome::NothingToRevert => self.gone_back(ix, ClusterChangeState::Untouched),
            TaskOutcome::Superseded(why) => self.superseded(ix, &why),
            TaskOutcome::UnknownOwnRun(why) => {
                // If this counted as a regression, a repeated CI job with an old store would roll
                // back the canary of a rollout that has succeeded.
                let shown = &mut self.cluster_mut(ix).shown;
                shown.unknown |= !shown.failed;
                self.superseded(ix, &why);
            }
            TaskOutcome::Outdated => self.outdated(ix),
            TaskOutcome::Denied(why) => self.denied(ix, purpose, &why),
            TaskOutcome::Failed(why, left) => self.failed(ix, purpose, &why, left),
            TaskOutcome::Unknown(why, left) => self.unknown(ix, purpose, &why, left),
            TaskOutcome::Interrupted(left) => self.interrupted(ix, purpose, left),
        }
    }

    fn done(&mut self, ix: usize, purpose: Purpose) {
        match purpose {
            // Neither a dry run nor a soak ends like this: they have outcomes of their own.
            Purpose::DryRun | Purpose::Soak => {
                self.interrupted(ix, purpose, ClusterChangeState::Untouched)
            }
            Purpose::Deploy => {
                self.cluster_mut(ix).shown.unchanged = false;
                self.verify(ix);
            }
            Purpose::Test | Purpose::Recheck | Purpose::Prune => {
                self.cluster_mut(ix).enter(RolloutClusterState::Passed)
            }
            Purpose::RollBack => self.gone_back(ix, ClusterChangeState::RolledBack),
        }
    }

    fn superseded(&mut self, ix: usize, why: &str) {
        let cluster = self.cluster_mut(ix);
        cluster.deployed_by.clear();
        cluster.enter(RolloutClusterState::Superseded);
        self.blame(ix, why);
    }

    /// Handles a deployment that was refused because an object has changed since the dry run.
    fn outdated(&mut self, ix: usize) {
        let cluster = self.cluster_mut(ix);
        // No dry run has this digest, so whatever the next one shows counts as new.
        cluster.digest = "outdated".into();
        cluster.shown.unchanged = false;
        cluster.enter(RolloutClusterState::Checking);
        self.withdraw_approval(ix, HAS_CHANGED);
        if self.head.phase() == RolloutPhase::Stages && !self.settings(self.current()).approval {
            self.pause(format!("an object on {} has changed since its dry run", self.names(&[ix])));
        }
    }

    /// Handles a task that may not begin, as when the rollout's author lacks a permission.
    fn denied(&mut self, ix: usize, purpose: Purpose, why: &str) {
        if purpose == Purpose::RollBack {
            return self.failed(ix, purpose, why, ClusterChangeState::Changed);
        }
        match self.head.phase() {
            RolloutPhase::Checking | RolloutPhase::GoingBack | RolloutPhase::Ended => {
                self.unknown(ix, purpose, why, ClusterChangeState::Untouched)
            }
            // A missing permission says nothing about the version, and a rollback would lack the
            // permission too.
            RolloutPhase::Stages | RolloutPhase::Pruning => {
                self.pause(capped(
                    &format!("{} cannot go on: {why}", self.names(&[ix])),
                    MAX_CAUSE,
                ));
                if purpose != Purpose::DryRun {
                    self.interrupted(ix, purpose, ClusterChangeState::Untouched);
                } else if self.clusters[ix].digest.is_empty() {
                    // The cluster is being retried, and would otherwise be deployed without any dry
                    // run.
                    self.unknown(ix, purpose, why, ClusterChangeState::Untouched);
                } else {
                    self.cluster_mut(ix).enter(RolloutClusterState::Waiting);
                }
            }
        }
    }

    /// Handles the result of a dry run.
    fn checked(&mut self, ix: usize, run_id: String, preview: Preview) {
        let Preview {
            diff_id,
            digest,
            removals,
            has_version,
            is_unchanged,
            lacks_verification,
            recorded_run,
            refusal,
            is_unknown,
        } = preview;
        let stage = &self.stages[self.clusters[ix].stage as usize];
        let begins_again = self.clusters[ix].digest.is_empty();
        let was_shown = !stage.digest.is_empty() && !begins_again;
        let cluster = self.cluster_mut(ix);
        if cluster.first_dry_run.is_empty() {
            cluster.first_dry_run = run_id.clone();
            cluster.run_before_rollout = recorded_run;
        }
        let differs = cluster.digest != digest;
        cluster.last_dry_run = run_id;
        cluster.digest = digest;
        cluster.removals = removals;
        cluster.had_version = has_version;
        cluster.shown.unchanged = is_unchanged;
        cluster.lacks_verification = lacks_verification;
        cluster.shown.diff_id = diff_id;
        cluster.set_cause(capped(refusal.as_deref().unwrap_or_default(), MAX_CAUSE));
        // A change by hand often makes the dry run report a conflict. The person who has just
        // approved gets to see the new diff before the conflict fails the stage.
        cluster.shown.failed = refusal.is_some() && (is_unknown || !(differs && was_shown));
        if cluster.shown.failed {
            cluster.shown.unknown = is_unknown;
            cluster.is_refused = true;
            cluster.enter(RolloutClusterState::Untouched);
            return;
        }
        cluster.enter(RolloutClusterState::Waiting);
        if differs {
            self.withdraw_approval(ix, if begins_again { "is tried again" } else { HAS_CHANGED });
        }
    }

    /// `because` follows the name of the cluster.
    fn withdraw_approval(&mut self, ix: usize, because: &str) {
        let position = self.clusters[ix].stage as usize;
        if self.head.phase() != RolloutPhase::Stages || !self.settings(position).approval {
            return;
        }
        let name = self.names(&[ix]);
        let stage = &mut self.stages[position];
        let was_approved = stage.approved.take().is_some();
        if was_approved && !self.head.is_paused {
            self.head.info.message = format!("the approval is void, because {name} {because}");
        }
        stage.approved_by.clear();
        if matches!(stage.state(), StageState::Running | StageState::AwaitingApproval) {
            stage.set_state(StageState::Checking);
        }
    }

    fn failed(&mut self, ix: usize, purpose: Purpose, why: &str, left: ClusterChangeState) {
        match purpose {
            // The cluster has the new version and has passed its checks. Only left-overs remain.
            Purpose::Prune => {
                let cluster = self.cluster_mut(ix);
                cluster.set_cause(capped(&format!("it was not pruned: {why}"), MAX_CAUSE));
                cluster.enter(RolloutClusterState::Passed);
            }
            Purpose::RollBack => {
                if !self.clusters[ix].shown.failed {
                    self.cluster_mut(ix).has_failed_only_to_go_back = true;
                }
                self.blame(ix, why);
                match left {
                    ClusterChangeState::RolledBack => self.restored(ix, left),
                    ClusterChangeState::Untouched | ClusterChangeState::Changed => {
                        self.cluster_mut(ix).enter(RolloutClusterState::NotRolledBack)
                    }
                }
            }
            Purpose::DryRun
            | Purpose::Deploy
            | Purpose::Soak
            | Purpose::Test
            | Purpose::Recheck => {
                self.blame(ix, why);
                let cluster = self.cluster_mut(ix);
                cluster.is_refused = purpose == Purpose::DryRun;
                if !cluster.deployed_by.is_empty() {
                    cluster.enter(RolloutClusterState::RollingBack);
                } else if purpose == Purpose::Deploy && left == ClusterChangeState::Changed {
                    // Its run cannot be found, so nothing says what to restore.
                    cluster.enter(RolloutClusterState::NotRolledBack);
                } else {
                    self.restored(ix, left);
                }
            }
        }
    }

    /// Handles a failure that says nothing about the version. A cluster that has the whole version
    /// keeps it.
    fn unknown(&mut self, ix: usize, purpose: Purpose, why: &str, left: ClusterChangeState) {
        match purpose {
            Purpose::Prune | Purpose::RollBack => self.failed(ix, purpose, why, left),
            Purpose::DryRun | Purpose::Deploy => {
                self.cluster_mut(ix).shown.unknown = true;
                self.failed(ix, purpose, why, left);
            }
            Purpose::Soak | Purpose::Test | Purpose::Recheck => {
                self.blame(ix, why);
                let cluster = self.cluster_mut(ix);
                cluster.shown.unknown = true;
                cluster.enter(RolloutClusterState::Deployed);
            }
        }
    }

    /// Handles a task that has ended without a verdict on the cluster.
    fn interrupted(&mut self, ix: usize, purpose: Purpose, left: ClusterChangeState) {
        let goes_back = self.head.phase() == RolloutPhase::GoingBack;
        let cluster = self.cluster_mut(ix);
        match purpose {
            Purpose::DryRun if goes_back => cluster.enter(RolloutClusterState::Waiting),
            Purpose::DryRun => cluster.enter(RolloutClusterState::Checking),
            Purpose::Deploy => match left {
                ClusterChangeState::Untouched => cluster.enter(RolloutClusterState::Waiting),
                ClusterChangeState::RolledBack => self.restored(ix, left),
                ClusterChangeState::Changed => cluster.enter(RolloutClusterState::RollingBack),
            },
            Purpose::Soak | Purpose::Test => cluster.enter(RolloutClusterState::Deployed),
            Purpose::Recheck => cluster.begin_recheck(),
            Purpose::Prune => {
                cluster.is_due = !goes_back;
                cluster.enter(RolloutClusterState::Passed);
            }
            Purpose::RollBack => cluster.enter(RolloutClusterState::RollingBack),
        }
    }

    /// Handles a rollback that has succeeded. What was said of an earlier attempt is no longer
    /// true.
    fn gone_back(&mut self, ix: usize, left: ClusterChangeState) {
        let cluster = self.cluster_mut(ix);
        if cluster.has_failed_only_to_go_back {
            cluster.forget_failure();
        } else {
            cluster.forget_later_cause();
        }
        self.restored(ix, left);
    }

    /// Notes that a cluster has no changes of the rollout. A cluster that has not failed begins
    /// again, unless the rollout goes back.
    fn restored(&mut self, ix: usize, left: ClusterChangeState) {
        let goes_on = self.head.phase() == RolloutPhase::Stages;
        let cluster = self.cluster_mut(ix);
        cluster.deployed_by.clear();
        if goes_on && !cluster.shown.failed {
            cluster.digest.clear();
            cluster.enter(RolloutClusterState::Checking);
            return;
        }
        cluster.enter(match left {
            ClusterChangeState::RolledBack => RolloutClusterState::RolledBack,
            ClusterChangeState::Untouched | ClusterChangeState::Changed => {
                RolloutClusterState::Untouched
            }
        });
        if cluster.shows_regression() && cluster.has_version_from_before() {
            self.blame(ix, NOTHING_TO_REVERT);
        }
    }

    /// Marks a cluster as failed. Its first cause stays before the new one, since the first says
    /// why there is a rollback.
    fn blame(&mut self, ix: usize, why: &str) {
        let cluster = self.cluster_mut(ix);
        let why = capped(why, MAX_CAUSE);
        if cluster.shown.failed && !cluster.shown.cause.is_empty() {
            cluster.add_cause(&why);
        } else {
            cluster.set_cause(why);
        }
        cluster.shown.failed = true;
    }
}

fn take_notes(shown: &mut v1::RolloutCluster, purpose: Purpose, Notes { warnings, kept }: Notes) {
    // What was said of the version is no longer true once it has been replaced.
    if matches!(purpose, Purpose::Deploy | Purpose::RollBack) {
        shown.notes.clear();
    }
    notes::add(&mut shown.notes, warnings);
    notes::add(&mut shown.kept, kept);
}

/// Adds the run of the current task to those that the cluster lists, unless it is there.
fn list_run(cluster: &mut RolloutClusterEntry, run_id: &str) {
    let purpose = cluster.shown.state;
    let runs = &mut cluster.shown.runs;
    if runs.last().is_some_and(|last| last.run_id == run_id) {
        return;
    }
    runs.push(v1::RolloutRun { run_id: run_id.to_owned(), purpose });
    if runs.len() > MOST_RUNS {
        // The cluster's record may name any run but a dry run, and a run that is not listed would
        // look like one from outside.
        let oldest_dry_run =
            runs[..MOST_RUNS].iter().position(|run| run.purpose() == RolloutClusterState::Checking);
        runs.remove(oldest_dry_run.unwrap_or(0));
    }
}
