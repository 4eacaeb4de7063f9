//! The periods in the log of a rollout, which are the spans of its trace. Every executor finds the
//! same ones, with the same keys, and each ends in exactly one row.

use std::{collections::BTreeMap, time::SystemTime};

use switchyard_proto::v1::{CheckResult, RolloutClusterState, StageState};

use super::{
    Machine, Purpose, RolloutLogEntry,
    state::{ClusterTask, RolloutClusterEntry, RolloutPart, RolloutPhase},
};

/// Something that has ended.
#[derive(Clone)]
pub(crate) struct Period {
    pub(crate) key: PeriodKey,
    /// `None` for the rollout.
    pub(crate) parent: Option<PeriodKey>,
    pub(crate) start: SystemTime,
    pub(crate) end: SystemTime,
    pub(crate) subject: PeriodSubject,
}

/// Tells the periods of one rollout apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PeriodKey {
    Rollout,
    /// Known to whoever has claimed the task, without the log.
    Task {
        cluster: u32,
        number: u32,
    },
    /// Counts all other periods, as they begin.
    Other(u32),
}

#[derive(Clone, PartialEq)]
pub(crate) enum PeriodSubject {
    Rollout,
    Section(RolloutSection),
    /// The wait of the stage at this position.
    Approval(usize),
    Pause {
        because: String,
    },
    Task {
        cluster: usize,
        purpose: Purpose,
        /// Empty if it had no run.
        run_id: String,
        failure: Option<String>,
    },
    /// The first result of a check in a task, or one with a new state or a new failure.
    Check {
        cluster: usize,
        purpose: Purpose,
        result: CheckResult,
    },
}

/// A rollout is in at most one of these at a time. A stage can have several turns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RolloutSection {
    DryRuns,
    Stage(usize),
    Prune,
    Rollback,
    /// An abort that keeps the version waits for the runs in progress.
    Stop,
}

/// Reads a log from its beginning.
#[derive(Clone, Default)]
pub(crate) struct Timeline {
    rollout: Option<OpenPeriod>,
    section: Option<OpenPeriod>,
    approval: Option<OpenPeriod>,
    pause: Option<OpenPeriod>,
    /// By the position of their cluster.
    tasks: BTreeMap<u32, OpenTask>,
    others: u32,
}

#[derive(Clone)]
struct OpenPeriod {
    key: PeriodKey,
    parent: Option<PeriodKey>,
    start: SystemTime,
    subject: PeriodSubject,
}

#[derive(Clone)]
struct OpenTask {
    task: ClusterTask,
    parent: PeriodKey,
    start: SystemTime,
    /// What its cluster had from earlier tasks.
    former_run_id: String,
    former_checks: Vec<CheckResult>,
    had_failed: bool,
    /// The last result of each check that has a period in this task.
    shown_checks: Vec<CheckResult>,
}

impl Timeline {
    /// Takes the next row of the log, which has led to `machine`. Returns what has ended with it.
    pub(crate) fn take(&mut self, entries: &[RolloutLogEntry], machine: &Machine) -> Vec<Period> {
        let Some(now) = entries.last().and_then(|entry| entry.time.try_into().ok()) else {
            return Vec::new();
        };
        let clusters = entries.iter().filter_map(|entry| match &entry.part {
            Some(RolloutPart::Cluster(cluster)) => Some((entry.position, cluster)),
            _ => None,
        });

        let mut ended = Vec::new();
        for (position, cluster) in clusters.clone() {
            ended.extend(self.new_checks(position, cluster, now));
            ended.extend(self.end_task(position, cluster, now));
        }
        ended.extend(self.follow_head(machine, now));

        // A task that has begun and ended within the row was never worked on.
        let parent = self.innermost();
        for (position, _) in clusters {
            let cluster = &machine.clusters[position as usize];
            if let Some(task) = cluster.task() {
                self.tasks
                    .entry(position)
                    .or_insert_with(|| OpenTask::new(task, cluster, parent, now));
            }
        }
        ended
    }

    /// Returns the parent of a task or a wait that begins now.
    fn innermost(&self) -> PeriodKey {
        self.section.as_ref().map_or(PeriodKey::Rollout, |section| section.key)
    }

    fn new_checks(
        &mut self,
        position: u32,
        cluster: &RolloutClusterEntry,
        now: SystemTime,
    ) -> Vec<Period> {
        let Some(open) = self.tasks.get_mut(&position) else { return Vec::new() };
        let ClusterTask { number, purpose } = open.task;

        let mut periods = Vec::new();
        for result in checks_of(cluster, purpose) {
            if !open.take_check(result) {
                continue;
            }
            let time = result.time.and_then(|time| time.try_into().ok()).unwrap_or(now);
            self.others += 1;
            periods.push(Period {
                key: PeriodKey::Other(self.others),
                parent: Some(PeriodKey::Task { cluster: position, number }),
                start: time,
                end: time,
                subject: PeriodSubject::Check {
                    cluster: position as usize,
                    purpose,
                    result: result.clone(),
                },
            });
        }
        periods
    }

    fn end_task(
        &mut self,
        position: u32,
        cluster: &RolloutClusterEntry,
        now: SystemTime,
    ) -> Option<Period> {
        if cluster.task() == Some(self.tasks.get(&position)?.task) {
            return None;
        }

        let open = self.tasks.remove(&position)?;
        let run_id = Some(last_run_id(cluster)).filter(|id| *id != open.former_run_id);
        let subject = PeriodSubject::Task {
            cluster: position as usize,
            purpose: open.task.purpose,
            run_id: run_id.unwrap_or_default().to_owned(),
            failure: open.has_failed(cluster).then(|| cluster.shown.cause.clone()),
        };
        let key = PeriodKey::Task { cluster: position, number: open.task.number };
        Some(OpenPeriod { key, parent: Some(open.parent), start: open.start, subject }.end(now))
    }

    /// Ends and begins the periods of the rollout as a whole.
    fn follow_head(&mut self, machine: &Machine, now: SystemTime) -> Vec<Period> {
        self.rollout.get_or_insert(OpenPeriod {
            key: PeriodKey::Rollout,
            parent: None,
            start: now,
            subject: PeriodSubject::Rollout,
        });

        let mut ended = Vec::new();
        let section = section_of(machine).map(PeriodSubject::Section);
        let former = self.section.take();
        self.section = self.follow(former, section, PeriodKey::Rollout, now, &mut ended);

        let stage = machine.current();
        let awaits_approval = machine.stages[stage].state() == StageState::AwaitingApproval;
        let approval = awaits_approval.then_some(PeriodSubject::Approval(stage));
        let former = self.approval.take();
        self.approval = self.follow(former, approval, self.innermost(), now, &mut ended);

        // A pause keeps its first reason: each run that ends in it may change the message.
        let former = self.pause.take();
        let pause = (machine.head.is_paused && !machine.has_ended()).then(|| match &former {
            Some(former) => former.subject.clone(),
            None => PeriodSubject::Pause { because: machine.head.info.message.clone() },
        });
        self.pause = self.follow(former, pause, self.innermost(), now, &mut ended);

        if machine.has_ended() {
            ended.extend(self.rollout.take().map(|rollout| rollout.end(now)));
        }
        ended
    }

    /// Returns the open period that has this subject, and ends a `former` one with another.
    fn follow(
        &mut self,
        former: Option<OpenPeriod>,
        subject: Option<PeriodSubject>,
        parent: PeriodKey,
        now: SystemTime,
        ended: &mut Vec<Period>,
    ) -> Option<OpenPeriod> {
        if former.as_ref().map(|former| &former.subject) == subject.as_ref() {
            return former;
        }
        ended.extend(former.map(|former| former.end(now)));

        let subject = subject?;
        self.others += 1;
        let key = PeriodKey::Other(self.others);
        Some(OpenPeriod { key, parent: Some(parent), start: now, subject })
    }
}

impl OpenPeriod {
    fn end(self, now: SystemTime) -> Period {
        let Self { key, parent, start, subject } = self;

        // The start is by the clock of another executor, which may be ahead.
        Period { key, parent, start, end: now.max(start), subject }
    }
}

impl OpenTask {
    fn new(
        task: ClusterTask,
        cluster: &RolloutClusterEntry,
        parent: PeriodKey,
        start: SystemTime,
    ) -> Self {
        Self {
            task,
            parent,
            start,
            former_run_id: last_run_id(cluster).to_owned(),
            former_checks: checks_of(cluster, task.purpose).to_vec(),
            had_failed: cluster.shown.failed,
            shown_checks: Vec::new(),
        }
    }

    /// Reports whether the result gets a period.
    fn take_check(&mut self, result: &CheckResult) -> bool {
        let is_shown = self.shown_checks.iter().any(|shown| {
            shown.name == result.name
                && shown.state == result.state
                && shown.failures == result.failures
        });
        if is_shown || self.former_checks.contains(result) {
            return false;
        }

        self.shown_checks.retain(|shown| shown.name != result.name);
        self.shown_checks.push(result.clone());
        true
    }

    /// `cluster` is as the task has left it.
    fn has_failed(&self, cluster: &RolloutClusterEntry) -> bool {
        let is_newly_failed = cluster.shown.failed && !self.had_failed;
        match self.task.purpose {
            Purpose::RollBack => {
                matches!(
                    cluster.state(),
                    RolloutClusterState::NotRolledBack | RolloutClusterState::Superseded
                ) || is_newly_failed
            }
            // A cluster that was not pruned has a cause, and has passed all the same.
            Purpose::Prune => !cluster.shown.cause.is_empty(),
            Purpose::DryRun
            | Purpose::Deploy
            | Purpose::Soak
            | Purpose::Test
            | Purpose::Recheck => is_newly_failed,
        }
    }
}

fn section_of(machine: &Machine) -> Option<RolloutSection> {
    let stage = machine.current();
    match machine.head.phase() {
        RolloutPhase::Checking => Some(RolloutSection::DryRuns),
        RolloutPhase::Stages if machine.stages[stage].state() == StageState::Pending => None,
        RolloutPhase::Stages => Some(RolloutSection::Stage(stage)),
        RolloutPhase::Pruning => Some(RolloutSection::Prune),
        RolloutPhase::GoingBack if machine.head.back_to as usize == machine.stages.len() => {
            Some(RolloutSection::Stop)
        }
        RolloutPhase::GoingBack => Some(RolloutSection::Rollback),
        RolloutPhase::Ended => None,
    }
}

fn checks_of(cluster: &RolloutClusterEntry, purpose: Purpose) -> &[CheckResult] {
    if purpose == Purpose::DryRun { &cluster.shown.checks_before } else { &cluster.shown.checks }
}

fn last_run_id(cluster: &RolloutClusterEntry) -> &str {
    cluster.shown.runs.last().map_or("", |run| &run.run_id)
}
