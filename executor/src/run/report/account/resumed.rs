//! Brings the account of a run to where its earlier owners have left it, and ends a run that is not continued.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use switchyard_proto::v1::{self, execute_response::Event};
use tokio::time::Instant;

use super::{Account, Counts, Finished, Identity, Open, duration, failure, standing_name, telemetry};
use crate::{
    actions::{Need, Ready},
    plan::{
        Plan,
        outcome::UnitOutcome,
        target::{StepIx, Target, Targets},
    },
    policy::{
        responses::failure::{Failure, Reason},
        resume::{Earlier, Ended, Recorder, checkpoint::Sink},
    },
    run::{
        journal::{Journal, fit::listed},
        schedule::{self, Command, Schedule},
    },
};

impl Sink for Journal {
    fn note(&self, checkpoint: Bytes) {
        Journal::note(self, checkpoint);
    }

    fn commit(&self, checkpoint: Bytes) -> BoxFuture<'_, bool> {
        self.checkpoint(checkpoint).map(|result| result.is_ok()).boxed()
    }
}

/// Returns the recorder for the checkpoints of the run with this journal.
pub(crate) fn recorder(journal: &Arc<Journal>) -> Recorder {
    Recorder(journal.is_stored().then(|| journal.clone() as Arc<dyn Sink>))
}

/// Ends a run without contacting clusters. `plan` is `None` if it cannot be read. If the run `gives_up`, the verdict is FAILED
/// whatever was done.
pub(crate) fn conclude(
    plan: Option<Arc<Plan>>,
    identity: Identity,
    journal: Arc<Journal>,
    earlier: &Earlier,
    reason: &str,
    gives_up: bool,
) -> Finished {
    let Some(plan) = plan.filter(|_| earlier.is_resumed) else {
        return without_rows(identity, &journal, reason, gives_up);
    };
    let recorder = recorder(&journal);
    let earlier = Arc::new(Earlier { in_flight: Vec::new(), ..earlier.clone() });
    let mut account = Account::new(plan.clone(), identity, journal, earlier.clone(), recorder);
    // The time until somebody noticed the loss is no part of the run.
    account.before = earlier.times.map(|(_, last)| earlier.age(last)).unwrap_or_default();
    account.lost = Some(reason.to_owned());
    let lane = |_: &String| (1, Duration::ZERO);
    let lanes = Targets {
        clusters: plan.clusters.iter().map(lane).collect(),
        adapters: plan.adapters.iter().map(lane).collect(),
    };
    let schedule = Schedule::new(plan.mode(), &plan.nodes(), &lanes).stopping_on_failure(plan.stops_on_failure());
    let mut schedule = account.resume(schedule);
    let mut is_complete = account.ended.iter().all(Option::is_some) && !account.has_doubted;
    if let Some(searched) = &earlier.searched {
        (account.is_searched, account.left_overs.warnings) = (searched.is_done, searched.warnings.clone());
    }
    account.left_overs.warnings.insert(0, reason.to_owned());
    let names: Vec<_> = earlier.with_charts_in_doubt(&plan).map(|it| plan.steps[it].component.name.clone()).collect();
    if !names.is_empty() {
        let names = listed(&names, 10).join(", ");
        let warning = format!("helm may have been working on the charts of {names}; check them with `helm list --all`");
        account.left_overs.warnings.insert(1, warning);
    }
    let rollback = earlier.rolling_back.or_else(|| earlier.failed().filter(|_| plan.rolls_back()));
    is_complete &= rollback.is_some() || !plan.prunes() || earlier.searched.is_some();
    if !is_complete {
        account.stopped(v1::CancelledBy::ExecutorLost, reason.to_owned());
        account.follow(&mut schedule, schedule::Event::Cancel);
    }
    if let Some(failed) = rollback {
        is_complete &= account.end_rollback(failed, reason);
    }
    if let Some(stopped) = account.stopped.as_mut().filter(|_| !is_complete) {
        stopped.by = v1::CancelledBy::ExecutorLost;
    }
    account.gives_up = gives_up;
    account.run_ended(false)
}

/// Writes the summary of a run whose plan or record cannot be read.
fn without_rows(Identity { run_id, trace_id }: Identity, journal: &Journal, reason: &str, gives_up: bool) -> Finished {
    let verdict = if gives_up { v1::Verdict::Failed } else { v1::Verdict::Cancelled };
    let cancelled_by = v1::CancelledBy::ExecutorLost;
    let unknown = "this summary has no rows; a component without a result among the events may have been changed";
    journal.append(Event::Summary(v1::RunSummary {
        run_id,
        trace_id,
        verdict: verdict.into(),
        cancelled_by: cancelled_by.into(),
        warnings: vec![reason.to_owned(), unknown.to_owned()],
        elapsed: duration(Duration::ZERO),
        complete: true,
        ..Default::default()
    }));
    Finished { verdict, counts: Counts::default(), cancelled_by, elapsed: Duration::ZERO }
}

impl Account {
    /// Takes over what earlier owners have recorded, and replays it to a schedule that has not begun. Events that follow from
    /// the record and are not in it are written.
    pub(crate) fn resume(&mut self, schedule: Schedule) -> Schedule {
        let earlier = self.earlier.clone();
        if !earlier.is_resumed {
            return schedule;
        }
        let mut schedule = schedule.resuming(earlier.units.iter().map(|unit| unit.at), &earlier.in_flight);
        for (&step, &since) in &earlier.begun {
            let began = Instant::now().checked_sub(self.before.saturating_sub(since)).unwrap_or_else(Instant::now);
            let span = match earlier.steps.contains_key(&step) {
                true => tracing::Span::none(),
                false => telemetry::span_of(&self.plan.steps[step]),
            };
            self.open.insert(step, Open { began, span, targets: Vec::new(), needs: Vec::new(), diff_bytes: 0 });
        }
        for (&(step, _), results) in &earlier.charts {
            let needs: Vec<_> = results.iter().filter_map(|it| Need::recorded(&self.plan, it)).collect();
            self.began(step);
            self.opened(step).needs.extend(needs);
        }
        for position in 0..=earlier.units.len() {
            if let Some((stopped, _)) = earlier.stopped.as_ref().filter(|(_, before)| *before == position) {
                self.stop(stopped.by(), stopped.reason.clone());
                self.follow(&mut schedule, schedule::Event::Cancel);
            }
            if let Some(unit) = earlier.units.get(position) {
                self.unit_recorded(unit);
                let ((step, target), outcome) = (unit.at, unit.outcome);
                self.follow(&mut schedule, schedule::Event::Recorded { step, target, outcome });
            }
        }
        earlier.left_overs.iter().for_each(|left_over| self.left_over_recorded(left_over));
        schedule
    }

    /// Passes an event to a schedule that starts nothing, and records what it decides.
    fn follow(&mut self, schedule: &mut Schedule, event: schedule::Event) {
        for command in schedule.handle(event, Instant::now().into_std()) {
            match command {
                Command::Conclude { step, target, outcome } => self.unit_ended(step, target, outcome, None),
                Command::Settle { step, ending, would_be_withheld } => self.step_ended(step, ending, would_be_withheld),
                Command::Stop { failed } => self.stopped_by(failed),
                Command::Prepare { .. } | Command::Start { .. } | Command::Pause { .. } | Command::Finish => {}
            }
        }
    }

    fn unit_recorded(&mut self, unit: &Ended) {
        let ((step, target), own) = (unit.at, unit.own());
        self.began(step);
        if unit.outcome == UnitOutcome::NotReady {
            let ready = Ready { readiness: own.readiness(), note: own.warnings.last().cloned() };
            let ready = Some(&ready).filter(|it| it.readiness != v1::Readiness::Unspecified);
            let checked = unit.results[1..].iter().filter_map(|(at, result)| Some(((*at)?, result.clone())));
            let why = self.not_ready(target, ready, &checked.collect::<Vec<_>>());
            self.failures.entry(step).or_insert(why);
        }
        let is_doubted = unit.outcome == UnitOutcome::Cancelled && own.outcome() == v1::Outcome::Indeterminate;
        self.has_doubted |= is_doubted;
        if let Some(error) = own.error.as_ref().filter(|_| unit.outcome != UnitOutcome::Cancelled || is_doubted) {
            self.failed(step, Failure::recorded(error));
        }
        if let Some(object) = own.object.as_ref().filter(|it| own.error.is_none() && !it.uid.is_empty()) {
            self.met.entry((target, object.uid.clone())).or_insert(step);
        }
        if own.standing() != v1::Standing::Unspecified {
            *self.standings.entry(standing_name(own.standing())).or_default() += 1;
        }
        for (position, (at, result)) in unit.results.iter().enumerate() {
            if let Some(kept) = &result.kept {
                self.kept_recorded(kept, !own.shared_with.is_empty());
            }
            self.opened(step).keep(*at, result);
            if position >= unit.sent {
                self.journal.append(Event::TargetResult(result.clone()));
            }
        }
    }

    fn kept_recorded(&mut self, kept: &v1::KeptObject, is_shared: bool) {
        self.left_overs.kept += 1;
        self.left_overs.left += usize::from(!is_shared && kept.reason != "PROTECTED");
    }

    fn left_over_recorded(&mut self, left_over: &v1::LeftOver) {
        self.reported.insert(key(left_over));
        self.left_overs.total += 1;
        match &left_over.kept {
            Some(kept) => self.kept_recorded(kept, false),
            None => self.left_overs.left += usize::from(left_over.outcome() != v1::Outcome::Succeeded),
        }
        self.left_overs.failed += usize::from(left_over.error.is_some());
    }

    /// Reports the left-overs that an earlier owner was about to delete, and that no search has found since.
    pub(super) fn report_pruned(&mut self, is_proven: bool) {
        for left_over in &self.earlier.clone().pruning {
            if self.reported.contains(&key(left_over)) {
                continue;
            }
            let mut left_over = left_over.clone();
            if is_proven {
                left_over.set_outcome(v1::Outcome::Succeeded);
                left_over.set_change(v1::Change::Removed);
            } else {
                left_over.set_outcome(v1::Outcome::Indeterminate);
                left_over.error = Some(failure(&self.doubt("deleted")));
            }
            self.left_over_recorded(&left_over);
            self.journal.append(Event::LeftOver(left_over));
        }
    }

    /// Returns the failure for a unit that this owner has not attempted, if an earlier one may have written it.
    pub(super) fn doubt_about(&self, step: StepIx, target: Target) -> Option<Failure> {
        let did = if self.plan.undeploys() { "removed" } else { "applied" };
        self.earlier.in_doubt.contains(&(step, target)).then(|| self.doubt(did))
    }

    fn doubt(&self, did: &str) -> Failure {
        let why = self.lost.as_ref().or(self.stopped.as_ref().map(|it| &it.reason));
        let why = why.map(|why| format!("; {why}")).unwrap_or_default();
        Failure::new(Reason::AnswerLost, format!("an executor that recorded no result for it may have {did} it{why}"))
    }

    /// Ends the units of a cancelled step that have no result yet, if one of them may have been written.
    pub(super) fn end_units_in_doubt(&mut self, step: StepIx) {
        if !self.is_in_doubt(step) {
            return;
        }
        self.began(step);
        let ended: HashSet<_> = self.opened(step).targets.iter().map(|(at, _)| *at).collect();
        for target in self.plan.targets(&self.plan.steps[step]) {
            if !ended.contains(&super::own_cluster(target)) {
                self.unit_ended(step, target, UnitOutcome::Cancelled, None);
            }
        }
    }

    pub(super) fn is_in_doubt(&self, step: StepIx) -> bool {
        let in_doubt = &self.earlier.in_doubt;
        !in_doubt.is_empty()
            && self.plan.targets(&self.plan.steps[step]).iter().any(|it| in_doubt.contains(&(step, *it)))
    }
}

/// Returns how long the run has lasted under its earlier owners, and since.
pub(super) fn age(earlier: &Earlier) -> Duration {
    earlier.age(SystemTime::now())
}

/// Returns cluster and uid of a left-over.
fn key(left_over: &v1::LeftOver) -> (String, String) {
    (left_over.cluster.clone(), left_over.object.as_ref().map(|it| it.uid.clone()).unwrap_or_default())
}
