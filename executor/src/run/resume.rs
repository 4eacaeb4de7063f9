//! Replays the record of a run that has lost its executor to the schedule, to continue the run or
//! to end it.
//!
//! Only the schedule knows which steps a result withholds and when a result stops the run, so this
//! module asks the schedule and derives neither itself.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use switchyard_proto::{Kept, v1};
use tokio::time::Instant;

use super::{
    journal::Journal,
    report::{self, Finished, RunIds, RunReport},
    schedule::{Command, Schedule, ScheduleEvent},
    verdict::{self, VerdictFacts},
};
use crate::{
    plan::{Plan, RunMode, Target, Targets, UnitOutcome, removal::OwnRights},
    policy::{
        deletion::DeletionState,
        responses::{Failure, Reason},
        resume::{Error, Recorder, ResumeState, UnitKey},
    },
};

/// The bound of writes in flight on each target, and the time that a step may take there.
pub(super) type Lanes = Targets<(usize, Duration)>;

/// Reads the committed events and checkpoints of a run, and finds out what its earlier owners may
/// have done beyond them.
pub(crate) fn load(
    plan: &Plan,
    events: &[Kept<v1::ExecuteResponse>],
    checkpoints: &[Bytes],
) -> Result<ResumeState, Error> {
    let mut earlier = ResumeState::read(plan, events, checkpoints)?;
    let mut schedule = schedule(plan, &earlier, &unused_lanes(plan), &[], &OwnRights::default());
    let now = Instant::now().into_std();

    for position in 0..=earlier.units.len() {
        if position == earlier.of_first_owner && plan.mode() == RunMode::Execute {
            find_indeterminate_units(plan, &schedule, &mut earlier);
        }
        if earlier.cancel_before(position).is_some() {
            _ = schedule.handle(ScheduleEvent::Cancel, now);
        }

        let Some(unit) = earlier.units.get_mut(position) else { break };
        // If a stop has ended the wait, the object might still have become ready in time.
        if unit.outcome == UnitOutcome::NotReady && schedule.is_stopped() {
            unit.outcome = UnitOutcome::Succeeded;
        }

        let (step, target) = unit.at;
        let had_failed = schedule.failed().is_some();
        let was_stopped = schedule.is_stopped();
        _ = schedule.handle(ScheduleEvent::Recorded { step, target, outcome: unit.outcome }, now);

        // Before a stop, `Reason::Cancelled` means that the lock was lost, which is a failure.
        let was_cut_short = was_stopped
            && unit
                .own()
                .error
                .as_ref()
                .is_some_and(|failure| Failure::recorded(failure).reason == Reason::Cancelled);
        if !had_failed && !was_cut_short {
            earlier.failed = schedule.failed();
        }
    }

    if plan.options.require_ready && earlier.stopped.is_none() {
        earlier.failed =
            earlier.readiness_losses.first().map(|((step, _), _)| *step).or(earlier.failed);
    }
    Ok(earlier)
}

/// Finds the units that may have been written although they have no result. `schedule` must be in
/// the state in which the first owner has left it. Only that state can rule a write out: the first
/// owner may have got further than a successor that then failed or was stopped.
fn find_indeterminate_units(plan: &Plan, schedule: &Schedule, earlier: &mut ResumeState) {
    let has_failed = plan.stops_on_failure() && schedule.failed().is_some();
    // Every step that began before a stop is recorded before the stop.
    let is_stopped =
        has_failed || earlier.stopped.as_ref().is_some_and(|(stopped, _)| stopped.by_first_owner);
    let was_attempted: HashMap<_, _> =
        earlier.units.iter().map(|unit| (unit.at, unit.was_attempted())).collect();

    for (ix, step) in plan.steps.iter_enumerated().filter(|(ix, _)| !schedule.is_withheld(*ix)) {
        let has_begun = earlier.begun.contains_key(&ix);
        for at in plan.units(ix) {
            let is_announced = earlier.formers.contains_key(&at) || earlier.calls.contains_key(&ix);
            if plan.rolls_back() && is_announced && was_attempted.get(&at) != Some(&true) {
                earlier.changed.insert(at);
            }

            let needs_checkpoint =
                (plan.rolls_back() && !step.is_hook()) || matches!(at.1, Target::Adapter(_));
            let may_be_written =
                if needs_checkpoint { is_announced } else { has_begun || !is_stopped };
            if !may_be_written || was_attempted.contains_key(&at) || earlier.steps.contains_key(&ix)
            {
                continue;
            }

            earlier.indeterminate.insert(at);
            let is_prepared = !plan.is_prepared(step) || earlier.charts.contains_key(&at);
            if has_begun
                && earlier.reverts.is_none()
                && (is_announced || (has_failed && is_prepared))
            {
                earlier.in_flight.push(at);
            }
        }
    }
}

/// Returns a schedule that has not begun, after bringing it and the account to where earlier owners
/// have left the run. Writes the events that follow from the record but are missing in it. The
/// units `in_flight` are attempted even after a failure.
pub(super) fn replay(
    account: &mut RunReport,
    lanes: &Lanes,
    in_flight: &[UnitKey],
    own_rights: &OwnRights,
) -> Schedule {
    let earlier = account.earlier.clone();
    let mut schedule = schedule(&account.plan, &earlier, lanes, in_flight, own_rights);
    keep_deadlines(&mut schedule, &earlier, &earlier.waiting);

    account.steps_recorded();
    for position in 0..=earlier.units.len() {
        if let Some(stopped) = earlier.cancel_before(position) {
            account.cancel_recorded(stopped);
            follow(account, &mut schedule, ScheduleEvent::Cancel);
        }
        if let Some(unit) = earlier.units.get(position) {
            account.unit_recorded(unit);
            let (step, target) = unit.at;
            let outcome = unit.outcome;
            follow(account, &mut schedule, ScheduleEvent::Recorded { step, target, outcome });
        }
    }

    earlier
        .readiness_losses
        .iter()
        .for_each(|(unit, result)| account.take_lost_readiness(*unit, result));
    schedule
}

/// Keeps the timeouts of `waits` from starting again. Each wait comes with the age that the run had
/// when the wait began.
pub(super) fn keep_deadlines(
    schedule: &mut Schedule,
    earlier: &ResumeState,
    waits: &HashMap<UnitKey, Duration>,
) {
    let age = earlier.age(SystemTime::now());
    for (&(step, target), began) in waits {
        schedule.began_earlier(step, target, age.saturating_sub(*began));
    }
}

/// Ends a run without contacting its clusters. `record` is `None` if the run cannot be read. If
/// `gives_up` is set, the run has failed whatever it has done.
pub(crate) fn conclude(
    record: Option<(Arc<Plan>, Arc<ResumeState>)>,
    ids: RunIds,
    journal: Arc<Journal>,
    reason: &str,
    gives_up: bool,
) -> Finished {
    let Some((plan, earlier)) = record else {
        let verdict = verdict::decide(VerdictFacts {
            cancelled_indeterminate: true,
            gives_up,
            ..VerdictFacts::default()
        });
        return report::without_rows(ids, &journal, reason, verdict);
    };

    let mut account = RunReport::new(plan.clone(), ids, journal, earlier.clone());
    account.not_continued(reason);
    let mut schedule = replay(&mut account, &unused_lanes(&plan), &[], &OwnRights::default());

    let rollback = earlier.rolling_back.or(if plan.rolls_back() { earlier.failed } else { None });
    let lacks_prune = plan.prunes() && rollback.is_none() && earlier.searched.is_none();
    // Only the cluster knows which tests there are.
    let lacks_tests = plan.tests() && plan.steps.is_empty();
    let is_complete = account.has_all_results() && !lacks_prune && !lacks_tests;
    if !is_complete {
        account.stopped(v1::CancelledBy::ExecutorLost, reason.to_owned());
        follow(&mut account, &mut schedule, ScheduleEvent::Cancel);
    }

    let is_rolled_back = rollback.is_none_or(|failed| account.end_rollback(failed, reason));
    if !is_complete || !is_rolled_back {
        account.stopped_by_loss();
    }

    account.pruned_earlier(false);
    let deletions = DeletionState::new(plan);
    deletions.resume(&earlier, Recorder::default());
    let deleted_data = deletions.deleted_data();
    let facts = account.facts();
    let verdict = verdict::decide(VerdictFacts {
        gives_up,
        cancelled_indeterminate: facts.cancelled_indeterminate || lacks_tests,
        ..facts
    });
    account.run_ended(verdict, false, Vec::new(), deleted_data)
}

fn schedule(
    plan: &Plan,
    earlier: &ResumeState,
    lanes: &Lanes,
    in_flight: &[UnitKey],
    own_rights: &OwnRights,
) -> Schedule {
    let schedule = Schedule::new(plan.mode(), &plan.nodes(own_rights), lanes)
        .stopping_on_failure(plan.stops_on_failure());
    if earlier.is_resumed {
        schedule.resuming(earlier.units.iter().map(|unit| unit.at), in_flight)
    } else {
        schedule
    }
}

/// Returns lanes for a schedule that never begins.
fn unused_lanes(plan: &Plan) -> Lanes {
    const LANE: (usize, Duration) = (1, Duration::ZERO);
    Targets {
        clusters: plan.clusters.iter().map(|_| LANE).collect(),
        adapters: plan.adapters.iter().map(|_| LANE).collect(),
    }
}

/// Passes an event to a schedule that has not begun, and reports what it decides.
fn follow(account: &mut RunReport, schedule: &mut Schedule, event: ScheduleEvent) {
    for command in schedule.handle(event, Instant::now().into_std()) {
        match command {
            Command::Conclude { step, target, outcome } => {
                account.unit_ended(step, target, outcome, None)
            }
            Command::Settle { step, ending, would_be_withheld } => {
                account.step_ended(step, ending, would_be_withheld)
            }
            Command::Stop { failed } => account.stopped_by(failed),
            Command::Prepare { .. }
            | Command::Start { .. }
            | Command::Pause { .. }
            | Command::Keep { .. }
            | Command::Finish => {}
        }
    }
}
