//! Seeded rollouts in virtual time, against a model of what their clusters have.

mod metrics;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use proptest::{
    prelude::Rng as _,
    test_runner::{RngAlgorithm, TestRng},
};
use prost::Message as _;
use switchyard_proto::v1::{self, FailedClusters, RolloutClusterState, RolloutState, StageState};

use self::metrics::MetricsWorld;
use super::{
    Machine, Purpose, RolloutCommand, RolloutLogEntry, TaskReport,
    notice::{Notice, NoticeReader, may_have_notice},
    outcome::{ClusterChangeState, Preview, TaskOutcome},
    soak::SoakFailure,
    state::{RolloutClusterEntry, RolloutPart, RolloutPhase},
    timeline::{Period, PeriodKey, PeriodSubject, Timeline},
};

const INTERRUPT: &str = "the job was cancelled";

/// What is true of a cluster, whatever the machine believes.
#[derive(Clone, Default)]
struct Truth {
    has_changes: bool,
    /// Whether it had the rollout's version before, so that no run changes it.
    had_version: bool,
    /// Whether a run of that version had succeeded there, and any soak after it.
    was_good: bool,
    /// Whether it had also passed the soak and the tests of the stage, which a plain run has not.
    had_passed: bool,
    is_ready: bool,
    /// Whether the version has ceased to run after the cluster had passed.
    is_broken: bool,
    /// Whether a task has found a regression there, or that somebody has undone the version.
    has_shown_regression: bool,
    watched: u64,
    is_tested: bool,
    is_foreign: bool,
    /// Whether its deployment, its soak or its tests have failed since its last dry run.
    has_failed_with_it: bool,
    /// Number of changes by hand: now, in its last dry run, and in the dry run that was approved.
    edits: u32,
    checked: Option<u32>,
    approved: Option<u32>,
    /// The task whose run has started.
    running: Option<u32>,
}

#[derive(Clone)]
struct World {
    seed: u64,
    dice: TestRng,
    /// One in this many results is bad.
    luck: u32,
    now: SystemTime,
    machine: Machine,
    /// Knows only the log, as another executor does.
    replica: Machine,
    reader: NoticeReader,
    notices: Vec<Notice>,
    timeline: Timeline,
    periods: BTreeMap<PeriodKey, Period>,
    truths: Vec<Truth>,
    /// Whether the rollout has had another state since the last notice.
    has_gone_on: bool,
    has_pruned: bool,
    is_aborted: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut dice = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut below = |limit: u32| dice.next_u32() % limit;
        let stages = (0..1 + below(3)).map(|stage| v1::RolloutStage {
            settings: Some(v1::PlannedStage {
                name: stage.to_string(),
                clusters: (0..1 + below(4)).map(|number| format!("{stage}-{number}")).collect(),
                at_once: below(3),
                max_failures: below(4).saturating_sub(1),
                soak: Duration::from_secs((below(3) * 10).into()).try_into().ok(),
                run_tests: below(3) == 0,
                approval: below(3) == 0,
                separate_approver: below(2) == 0,
                checks: vec![v1::PlannedCheck::default(); (seed % 2) as usize],
            }),
            ..Default::default()
        });
        let stages = stages.collect();
        let info = v1::RolloutInfo {
            caller: "author".into(),
            on_failure: 1 + below(3) as i32,
            ..Default::default()
        };
        let unplanned =
            BTreeMap::from_iter((below(20) == 0).then(|| ("1-0".to_owned(), "down".to_owned())));
        let now = SystemTime::UNIX_EPOCH;
        let luck = [4, 10, 40][below(3) as usize];
        let (machine, entries) = Machine::begin(info, stages, &unplanned, below(4) == 0, now);
        let is_repeated = below(16) == 0;
        let truth = |_| {
            let had_version = is_repeated || below(8) == 0;
            let was_good = had_version && below(4) > 0;
            let had_passed = was_good && below(2) == 0;
            Truth { had_version, was_good, had_passed, ..Truth::default() }
        };
        let truths = machine.clusters.iter().map(truth).collect();
        let replica = Machine::default();
        let mut world = Self {
            seed,
            dice,
            luck,
            now,
            machine,
            replica,
            reader: NoticeReader::default(),
            notices: Vec::new(),
            timeline: Timeline::default(),
            periods: BTreeMap::new(),
            truths,
            has_gone_on: false,
            has_pruned: false,
            is_aborted: false,
        };
        world.logged(&entries);
        world
    }

    fn below(&mut self, limit: usize) -> usize {
        self.dice.next_u32() as usize % limit
    }

    #[track_caller]
    fn check(&self, holds: bool, what: &str) {
        assert!(holds, "seed {}: {what}\n{:#?}", self.seed, self.machine);
    }

    fn has_passed(&self, ix: usize) -> bool {
        let truth = &self.truths[ix];
        let settings = self.machine.settings(self.machine.clusters[ix].stage as usize);
        let is_verified = truth.watched as i64 >= settings.soak.unwrap().seconds
            && (truth.is_tested || !settings.run_tests);
        truth.is_ready && (is_verified || truth.had_passed || self.changes_nothing())
    }

    fn changes_nothing(&self) -> bool {
        self.truths.iter().all(|truth| truth.was_good)
    }

    /// Reports whether a cluster of the stage runs the version, or a person has gone on without all
    /// of them.
    fn still_runs_version(&self, stage: usize) -> bool {
        let members = || self.machine.members(stage..stage + 1);
        members().any(|ix| {
            self.has_passed(ix) && !self.truths[ix].is_broken && !self.truths[ix].is_foreign
        }) || members().all(|ix| self.machine.clusters[ix].shown.skipped)
    }

    fn has_stage_passed(&self, stage: usize) -> bool {
        let lacks = |ix: &usize| !self.has_passed(*ix) && !self.machine.clusters[*ix].shown.skipped;
        let short: Vec<_> = self.machine.members(stage..stage + 1).filter(lacks).collect();
        short.len() <= self.machine.settings(stage).max_failures as usize
            && short.iter().all(|ix| self.machine.clusters[*ix].shown.failed)
    }

    fn logged(&mut self, entries: &[RolloutLogEntry]) {
        for entry in entries {
            if let Some(RolloutPart::Stage(stage) | RolloutPart::StageWithChecks(stage)) =
                &entry.part
                && stage.state() == StageState::Running
                && self
                    .replica
                    .stages
                    .get(entry.position as usize)
                    .is_some_and(|before| before.state != stage.state)
            {
                let is_allowed =
                    (0..entry.position as usize).all(|earlier| self.still_runs_version(earlier));
                self.check(
                    is_allowed,
                    "no stage begins while an earlier one has no cluster that still runs the \
                     version",
                );
            }
            self.replica.apply(&RolloutLogEntry::decode(&*entry.encode_to_vec()).unwrap());
            let is_active = |cluster: &&RolloutClusterEntry| {
                matches!(
                    cluster.state(),
                    RolloutClusterState::Deploying
                        | RolloutClusterState::Soaking
                        | RolloutClusterState::Testing
                        | RolloutClusterState::Pruning
                )
            };
            let active: Vec<_> = self
                .replica
                .clusters
                .iter()
                .filter(is_active)
                .map(|cluster| cluster.stage as usize)
                .collect();
            self.check(active.first() == active.last(), "after each event, one stage is at work");
            let at_once =
                active.first().map_or(0, |stage| self.replica.settings(*stage).at_once as usize);
            self.check(at_once == 0 || active.len() <= at_once, "after each event, atOnce is kept");
        }
        self.check(self.replica == self.machine, "the log has the whole state");
        if !entries.is_empty() {
            self.told(entries);
            self.traced(entries);
        }
        let machine = &self.machine;
        let info = &self.machine.head.info;
        let waits = matches!(info.state(), RolloutState::Paused | RolloutState::AwaitingApproval);
        self.check(
            info.busy == machine.clusters.iter().any(|cluster| cluster.task().is_some()),
            "busy means that there is a task",
        );
        self.check(
            if machine.has_ended() { !info.busy } else { info.busy || waits },
            "it works, waits for a person, or has ended",
        );
        let has_reason =
            self.is_aborted || self.truths.iter().any(|truth| truth.has_shown_regression);
        self.check(
            machine.head.phase() != RolloutPhase::GoingBack || has_reason,
            "only harm or a person takes the rollout back",
        );
        self.check(
            info.interrupted == info.message.ends_with(INTERRUPT),
            "it is interrupted while that is its only reason to wait",
        );
        self.check(machine.has_ended() == info.finished.is_some(), "its end has a time");
        for (ix, (cluster, truth)) in machine.clusters.iter().zip(&self.truths).enumerate() {
            let is_true = match cluster.state() {
                RolloutClusterState::Passed | RolloutClusterState::Pruning => self.has_passed(ix),
                RolloutClusterState::Waiting
                | RolloutClusterState::Checking
                | RolloutClusterState::Untouched => !truth.has_changes,
                RolloutClusterState::RolledBack => !truth.has_changes && !truth.had_version,
                _ => true,
            };
            self.check(
                is_true && truth.is_foreign == (cluster.state() == RolloutClusterState::Superseded),
                "the state of a cluster is true",
            );
        }
        let is_true = match info.state() {
            RolloutState::Succeeded => (0..self.truths.len()).all(|ix| self.has_passed(ix)),
            RolloutState::Partial => machine.all_stages().all(|stage| self.has_stage_passed(stage)),
            RolloutState::Refused | RolloutState::RolledBack => {
                self.truths.iter().all(|truth| !truth.has_changes)
            }
            _ => true,
        };
        self.check(is_true, "the result is true");
        let keeps_failed_version =
            machine.clusters.iter().zip(&self.truths).any(|(cluster, truth)| {
                let is_in_reach = cluster.stage >= machine.head.back_to;
                is_in_reach && truth.had_version && truth.has_failed_with_it
            });
        self.check(
            info.state() != RolloutState::RolledBack || !keeps_failed_version,
            "a version that has failed and stays is not rolled back",
        );
    }

    /// Checks the periods that end with a row of the log.
    fn traced(&mut self, entries: &[RolloutLogEntry]) {
        for period in self.timeline.take(entries, &self.replica) {
            let is_new = self.periods.insert(period.key, period).is_none();
            self.check(is_new, "a period ends once");
        }
        let has_ended = self.machine.has_ended();
        self.check(self.periods.contains_key(&PeriodKey::Rollout) == has_ended, "the root is last");
        if !has_ended {
            return;
        }

        let mut failed = BTreeSet::new();
        for period in self.periods.values() {
            let has_parent = period.parent.is_none_or(|key| {
                self.periods.get(&key).is_some_and(|parent| parent.start <= period.start)
            });
            self.check(has_parent, "a period begins in its parent");
            if let PeriodSubject::Task { cluster, failure: Some(_), .. } = period.subject {
                failed.insert(cluster);
            }
        }
        let is_explained = self.machine.clusters.iter().enumerate().all(|(ix, cluster)| {
            !cluster.shown.failed || cluster.tasks == 0 || failed.contains(&ix)
        });
        self.check(is_explained, "a cluster that has failed has a task that has failed");
    }

    /// Checks what webhooks are told of a row of the log.
    fn told(&mut self, entries: &[RolloutLogEntry]) {
        let info = &self.machine.head.info;
        let stage = &self.machine.stages[self.machine.current()];
        let notice = self.reader.take(entries);
        self.check(
            notice.is_none() || entries.iter().any(may_have_notice),
            "a row with a notice is not skipped",
        );
        let knows_of_wait = !self.has_gone_on;
        let has_consent = entries.iter().any(|entry| entry.consent.is_some());
        self.check(
            notice.is_some() || !has_consent || !knows_of_wait,
            "webhooks that know of a wait are told of the approval or the resume",
        );
        if let Some(notice) = notice.filter(|notice| notice.consent.is_none()) {
            self.check(
                self.notices.iter().all(|earlier| earlier.id != notice.id),
                "a notice has its own id",
            );
            let is_repeated = self
                .notices
                .last()
                .is_some_and(|last| last.info.state == info.state && !self.has_gone_on);
            self.check(
                !is_repeated || !info.busy || stage.state() == StageState::AwaitingApproval,
                "clusters cause no flood",
            );
            self.notices.push(notice);
            self.has_gone_on = false;
        }
        self.has_gone_on |= self.notices.last().is_none_or(|last| last.info.state != info.state);
        let is_unconfirmed = self.machine.head.starts_paused
            && self.machine.stages[0].state() == StageState::Pending;
        let goes_back = info.state() == RolloutState::RollingBack
            && (self.machine.head.back_to as usize) < self.machine.stages.len();
        let waits = matches!(info.state(), RolloutState::Paused | RolloutState::AwaitingApproval);
        if is_unconfirmed && info.state() != RolloutState::Refused {
            self.check(
                self.notices.is_empty(),
                "nobody is told of a rollout that its author has not confirmed",
            );
        } else if waits || goes_back || self.machine.has_ended() {
            self.check(
                !self.has_gone_on,
                "webhooks know that the rollout waits, goes back or has ended",
            );
            let last = self.notices.last().unwrap();
            self.check(
                info.busy || last.info.message == info.message,
                "they know why it has come to rest",
            );
            let is_awaited = info.state() == RolloutState::AwaitingApproval;
            self.check(
                !is_awaited || last.digest == stage.digest,
                "they know the digest to approve",
            );
        }
    }

    fn order(&mut self, order: &RolloutCommand, by: &str) -> bool {
        let result = self.machine.order(order, by, self.now);
        self.logged(result.as_deref().unwrap_or_default());
        result.is_ok()
    }

    fn approve(&mut self) {
        let stage = self.machine.current();
        let by = ["author", "other"][self.below(2)];
        let is_stale = self.below(5) == 0;
        let digest =
            if is_stale { "stale".into() } else { self.machine.stages[stage].digest.clone() };
        let shown = self
            .machine
            .find(stage..stage + 1, |cluster| cluster.state() == RolloutClusterState::Waiting);
        if self.order(&RolloutCommand::Approve { digest }, by) {
            self.check(
                !is_stale && (by != "author" || !self.machine.settings(stage).separate_approver),
                "the approval is valid",
            );
            for ix in shown {
                self.truths[ix].approved = self.truths[ix].checked;
            }
        }
    }

    /// Pauses as a person does, interrupts a command, or repeats one.
    fn pause_or_repeat(&mut self) {
        let before = self.machine.clone();
        let was_paused = before.head.info.state() == RolloutState::Paused;
        match self.below(4) {
            0 => {
                self.order(&RolloutCommand::Pause { reason: String::new() }, "");
                self.check(
                    !self.machine.head.info.interrupted,
                    "the pause of a person is no interrupt",
                );
            }
            1 => {
                self.order(&RolloutCommand::Interrupt { reason: INTERRUPT.into() }, "");
                self.check(
                    !was_paused || self.machine == before,
                    "an interrupt hides no other pause",
                );
            }
            _ => {
                let is_accepted = self.order(&RolloutCommand::ResumeIfInterrupted, "");
                let has_gone_on = !self.machine.head.info.message.ends_with(INTERRUPT);
                self.check(
                    is_accepted && has_gone_on,
                    "a repeated command goes on after an interrupt",
                );
                let was_interrupted = before.head.info.message.ends_with(INTERRUPT);
                self.check(
                    was_interrupted || self.machine == before,
                    "a repeated command ends no other pause",
                );
            }
        }
    }

    /// Checks that the run of a task may start.
    fn starts(&mut self, ix: usize) {
        let machine = &self.machine;
        let cluster = &self.machine.clusters[ix];
        let truth = &self.truths[ix];
        let stage = cluster.stage as usize;
        let settings = machine.settings(cluster.stage as usize);
        match cluster.state() {
            RolloutClusterState::Deploying => {
                self.check(
                    (0..stage).all(|earlier| self.has_stage_passed(earlier)),
                    "earlier stages have passed",
                );
                let is_approved = !settings.approval
                    || truth.approved == Some(truth.edits)
                    || self.changes_nothing();
                self.check(is_approved, "what is deployed was approved");
                let failed = machine.find(stage..stage + 1, |cluster| {
                    cluster.shown.failed && !cluster.shown.skipped
                });
                self.check(failed.len() <= settings.max_failures as usize, "the budget is kept");
                self.check(
                    machine.head.info.state() == RolloutState::Running && truth.checked.is_some(),
                    "it is checked and runs",
                );
            }
            RolloutClusterState::Pruning => {
                self.check(
                    machine.all_stages().all(|earlier| self.has_stage_passed(earlier)),
                    "pruning comes last",
                );
                self.has_pruned = true;
            }
            RolloutClusterState::RollingBack => {
                let later = machine.find(stage + 1..machine.stages.len(), |cluster| {
                    matches!(
                        cluster.state(),
                        RolloutClusterState::Passed | RolloutClusterState::Deployed
                    )
                });
                let is_in_order = later.is_empty() || truth.has_shown_regression || !truth.is_ready;
                self.check(
                    is_in_order && !self.has_pruned,
                    "later stages have gone back, and nothing is pruned",
                );
                self.check(
                    !truth.is_ready
                        || truth.has_shown_regression
                        || machine.head.phase() == RolloutPhase::GoingBack,
                    "a cluster that has the version goes back by itself only for its own harm",
                );
            }
            _ => {}
        }
    }

    /// In some rollouts with checks, takes a cluster through the rest of its soak look by look.
    /// That takes too long for all of them.
    fn watch_metrics(&mut self, ix: usize) -> Option<TaskOutcome> {
        if self.seed % 16 != 1 {
            return None;
        }

        let settings = self.machine.settings(self.machine.clusters[ix].stage as usize);
        let length = Duration::try_from(settings.soak?).ok()?;
        let left = ClusterChangeState::Changed;
        Some(match MetricsWorld::new(self.dice.next_u64()).soak(length) {
            Ok(()) => {
                self.truths[ix].watched = length.as_secs();
                let warning = String::new();
                TaskOutcome::Watched { soaked: length, counters: Default::default(), warning }
            }
            Err(SoakFailure::Regression(why)) => TaskOutcome::Failed(why, left),
            Err(SoakFailure::Unknown(why)) => TaskOutcome::Unknown(why, left),
        })
    }

    /// Lets one task start its run, or end.
    fn work(&mut self) {
        let busy = self.machine.find(self.machine.all_stages(), |cluster| cluster.task().is_some());
        let ix = busy[self.below(busy.len())];
        let state = self.machine.clusters[ix].state();
        let task = self.machine.clusters[ix].tasks;
        let purpose = self.machine.clusters[ix].task().unwrap().purpose;
        let is_reviewed = self.machine.is_reviewed(self.machine.clusters[ix].stage as usize);
        let trouble = (self.below(self.luck as usize) == 0).then(|| self.below(6));
        let seconds = self.below(15) as u64;
        let mut left = [
            ClusterChangeState::Untouched,
            ClusterChangeState::RolledBack,
            ClusterChangeState::Changed,
        ][self.below(3)];
        let is_watching = purpose == Purpose::Soak && self.truths[ix].running == Some(task);
        let of_metrics =
            if is_watching && trouble.is_none() { self.watch_metrics(ix) } else { None };
        let truth = &mut self.truths[ix];
        if truth.had_version && left == ClusterChangeState::RolledBack {
            left = ClusterChangeState::Untouched;
        }
        let outcome = if let Some(outcome) = of_metrics {
            outcome
        } else if truth.running != Some(task) {
            match trouble {
                _ if !self.machine.may_start(purpose) => {
                    TaskOutcome::Interrupted(ClusterChangeState::Untouched)
                }
                Some(0) => TaskOutcome::Denied("denied".into()),
                Some(1) if seconds.is_multiple_of(3) => {
                    TaskOutcome::UnknownOwnRun("old store".into())
                }
                Some(1) => TaskOutcome::Superseded("foreign".into()),
                _ if state == RolloutClusterState::Deploying
                    && is_reviewed
                    && truth.checked != Some(truth.edits) =>
                {
                    TaskOutcome::Outdated
                }
                _ => {
                    truth.running = Some(task);
                    self.starts(ix);
                    TaskOutcome::Running { waits_for: "a pod".into() }
                }
            }
        } else {
            match (state, trouble) {
                (RolloutClusterState::Deploying, _) => {
                    truth.is_ready = trouble.is_none();
                    truth.has_changes = !truth.had_version
                        && (trouble.is_none() || left == ClusterChangeState::Changed);
                    truth.watched = 0;
                    truth.is_tested = false;
                    truth.is_broken = false;
                }
                (RolloutClusterState::RollingBack, _) => {
                    truth.is_ready = false;
                    truth.has_changes = !truth.had_version && trouble.is_some();
                    left = ClusterChangeState::Changed;
                }
                (RolloutClusterState::Soaking, None) => truth.watched += seconds,
                (RolloutClusterState::Testing, None) => truth.is_tested = true,
                (RolloutClusterState::Checking, None | Some(5)) => {
                    truth.checked = Some(truth.edits);
                    truth.has_failed_with_it = false;
                }
                _ => left = ClusterChangeState::Untouched,
            }
            match (state, trouble) {
                (RolloutClusterState::Checking, None | Some(5)) => TaskOutcome::Checked(Preview {
                    digest: truth.edits.to_string(),
                    removals: ix as u32 % 2,
                    has_version: truth.had_version && trouble.is_none(),
                    is_unchanged: truth.was_good && trouble.is_none(),
                    lacks_verification: !truth.had_passed,
                    refusal: trouble.map(|_| "refused".into()),
                    is_unknown: trouble.is_some() && seconds.is_multiple_of(2),
                    ..Preview::default()
                }),
                (RolloutClusterState::Soaking, None) => TaskOutcome::Watched {
                    soaked: Duration::from_secs(truth.watched),
                    counters: Default::default(),
                    warning: String::new(),
                },
                (RolloutClusterState::RollingBack, None) if truth.had_version => {
                    TaskOutcome::NothingToRevert
                }
                (RolloutClusterState::Deploying, None) if truth.had_version => {
                    TaskOutcome::Unchanged
                }
                (RolloutClusterState::Passed, None)
                    if truth.is_broken && seconds.is_multiple_of(2) =>
                {
                    TaskOutcome::Failed("crashed".into(), left)
                }
                (RolloutClusterState::Passed, None) if truth.is_broken => {
                    TaskOutcome::Unknown("scaled to zero".into(), left)
                }
                (_, None) => TaskOutcome::Done,
                (_, Some(0 | 1)) => TaskOutcome::Interrupted(left),
                (RolloutClusterState::Checking, _) | (_, Some(2)) => {
                    TaskOutcome::Unknown("down".into(), left)
                }
                _ => TaskOutcome::Failed("failed".into(), left),
            }
        };
        self.truths[ix].is_foreign |=
            matches!(outcome, TaskOutcome::Superseded(_) | TaskOutcome::UnknownOwnRun(_));
        let judges_version =
            matches!(purpose, Purpose::Deploy | Purpose::Soak | Purpose::Test | Purpose::Recheck);
        let is_regression = judges_version && matches!(outcome, TaskOutcome::Failed(..));
        self.truths[ix].has_failed_with_it |= is_regression;
        self.truths[ix].has_shown_regression |=
            is_regression || matches!(outcome, TaskOutcome::Superseded(_));
        self.now += Duration::from_secs(seconds);
        let run_id =
            if self.truths[ix].running == Some(task) { task.to_string() } else { String::new() };
        let report = TaskReport {
            cluster: ix,
            task,
            run_id,
            outcome,
            notes: None,
            named_options: Vec::new(),
            checks: Vec::new(),
        };
        let entries = self.machine.report(&report, self.now);
        let repeated =
            if seconds == 1 { self.machine.report(&report, self.now) } else { Vec::new() };
        self.check(repeated.is_empty(), "a repeated report changes nothing");
        self.logged(&entries);
    }

    fn step(&mut self) {
        let failed = [FailedClusters::Unspecified, FailedClusters::Retry, FailedClusters::Skip]
            [self.below(3)];
        match self.below(if self.machine.head.info.busy { 60 } else { 7 }) {
            0 => self.pause_or_repeat(),
            1 => {
                let ix = self.below(self.truths.len());
                self.truths[ix].edits += 1;
                // Nothing can notice what breaks between its recheck and the beginning of the
                // stage.
                let can_break = self.machine.clusters[ix].state() == RolloutClusterState::Passed
                    && !self.machine.head.has_begun_rechecks;
                self.truths[ix].is_broken |= can_break && self.below(2) == 0;
            }
            2 | 3 => _ = self.order(&RolloutCommand::Resume(failed), ""),
            4..7 => self.approve(),
            _ => self.work(),
        }
    }

    fn abort(mut self) {
        let keeps = self.below(4) == 0;
        let stays = keeps || self.machine.head.phase() == RolloutPhase::Pruning;
        self.is_aborted = true;
        let is_accepted = self.order(&RolloutCommand::Abort { reason: String::new(), keeps }, "");
        for _ in 0..1_000 {
            if self.machine.head.info.busy {
                self.work();
            }
        }
        if self.machine.head.info.state() == RolloutState::Paused {
            self.check(
                !self.machine.stuck().is_empty(),
                "an abort pauses only for a cluster that has not gone back",
            );
            self.order(&RolloutCommand::Resume(FailedClusters::Skip), "");
        }
        self.check(
            is_accepted && self.machine.head.info.state() == RolloutState::Aborted,
            "an abort ends it",
        );
        let is_named = |cluster: &RolloutClusterEntry| {
            matches!(
                cluster.state(),
                RolloutClusterState::NotRolledBack | RolloutClusterState::Superseded
            )
        };
        let mut all = self.truths.iter().zip(&self.machine.clusters);
        self.check(
            stays || all.all(|(truth, cluster)| !truth.has_changes || is_named(cluster)),
            "an abort rolls back",
        );
    }
}

#[test]
fn rollouts_keep_their_rules_and_can_be_aborted_in_every_state() {
    let mut ends = BTreeMap::<_, u32>::new();
    let mut aborted = BTreeSet::new();
    let seeds = crate::exhaustive::cases(2_000, 10_000);
    for seed in 0..seeds.into() {
        let mut world = World::new(seed);
        for step in 0.. {
            world.check(step < 5_000, "it ends");
            let machine = &world.machine;
            if machine.has_ended() {
                break;
            }
            let is_new = aborted.insert((
                machine.head.info.state(),
                machine.stages[machine.current()].state(),
                machine.head.info.busy,
            ));
            if is_new || step == seed % 100 {
                world.clone().abort();
            }
            world.step();
        }
        *ends.entry(world.machine.head.info.state()).or_default() += 1;
    }
    assert!(ends.len() == 5 && ends.values().all(|count| *count > seeds / 100), "{ends:?}");
    assert_eq!(
        aborted.iter().map(|combination| combination.0).collect::<BTreeSet<_>>().len(),
        6,
        "{aborted:?}"
    );
    assert!(aborted.contains(&(RolloutState::Paused, StageState::Failed, false)));
}

#[test]
fn stage_with_checks_in_a_log_of_8315666e_is_read() {
    #[derive(prost::Message)]
    struct EntryOfRelease {
        #[prost(message, optional, tag = "6")]
        stage: Option<v1::RolloutStage>,
    }
    let settings = v1::PlannedStage { checks: vec![Default::default()], ..Default::default() };
    let stage = v1::RolloutStage { settings: Some(settings), ..Default::default() };
    let stored = EntryOfRelease { stage: Some(stage.clone()) }.encode_to_vec();

    let mut machine = Machine::default();
    machine.apply(&RolloutLogEntry::decode(&*stored).unwrap());
    assert_eq!(machine.stages, [stage]);
}
