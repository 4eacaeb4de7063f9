//! The state machine at the centre of a run: it decides which steps may start, are withheld, or are
//! done.
//!
//! Pure: no async, no I/O, no clock. The `driver` performs the commands and reports what happens as
//! the next event. The schedule decides only the order, the retries and the outcomes of steps. The
//! driver decides what surrounds the steps, such as hooks, the prune and the passes of a rollback.
//!
//! A step has one *unit* per target. A target's *lane* is its bound of writes in flight, with the
//! units that wait for a place. Declared dependencies apply between steps, because a step that
//! fails on one cluster has failed. So does the use of an object by a workload, but the workload
//! waits only until the object is written, not until it is ready. Other undeclared order applies
//! between units, so that clusters do not wait for one another. Among the units that may start, the
//! one with the longest chain behind it goes first, because that chain determines the length of the
//! run.
//!
//! A unit that needs something first, such as a chart, is *prepared* before it is ready.
//! Preparation begins once nothing else holds the unit back, and counts neither towards the lane's
//! bound nor towards the step's time. The unit is attempted even if its preparation has failed.
//!
//! A dry run withholds nothing: it also tries the steps that come after a failing one, and reports
//! what the failure would have held back.
//!
//! A schedule can stop at the first step that holds others back. To roll a run back, a second
//! schedule goes through the same nodes in the inverse order, on each cluster by itself: a unit
//! starts once everything that comes after it has been dealt with, and stays as it is if something
//! that depends on it or uses it could not be reverted.

mod build;
mod passing;
mod phases;

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    mem,
    time::{Duration, Instant},
};

use self::phases::Phases;
use crate::plan::{
    PredecessorState, RetryPolicy, RunMode, StepIx, Steps, Target, Targets, UnitOutcome,
    removal::DeletionPhase,
};

/// Something that happened in the run.
#[derive(Clone)]
pub(crate) enum ScheduleEvent {
    /// A unit ended under an earlier owner of the run. These events are sent before `Begin`, in the
    /// order in which the units ended.
    Recorded { step: StepIx, target: Target, outcome: UnitOutcome },
    /// The run begins, or continues. Sent once; only `Recorded` and `Cancel` may come before it.
    Begin,
    /// A preparation ended, successfully or not.
    Prepared { step: StepIx, target: Target },
    /// An attempt gave up its place among the writes in flight, but continues because it waits for
    /// something.
    Written { step: StepIx, target: Target },
    /// An attempt cannot succeed before these later steps, which therefore stop waiting for it.
    LetsPass { step: StepIx, target: Target, passing: Vec<StepIx> },
    /// An attempt ended.
    Ended { step: StepIx, target: Target, end: AttemptOutcome },
    /// A pause is over.
    Woken { step: StepIx, target: Target },
    /// The bound of writes in flight on a target changed. At least one is always permitted.
    Limit { target: Target, limit: usize },
    /// No new attempt may start. Attempts in flight end and count; preparations are cut short.
    Cancel,
}

/// Result of an attempt.
#[derive(Clone)]
pub(crate) enum AttemptOutcome {
    Succeeded,
    /// Applied, but not ready in time although the plan requires that.
    NotReady,
    Failed,
    /// It is unknown whether the attempt succeeded.
    Indeterminate,
    /// Not done, and worth retrying.
    Again {
        /// Delay that the server asked for. Without it, the pause grows with the attempts.
        after: Option<Duration>,
        retry_policy: RetryPolicy,
        /// Whether this attempt may have taken effect although its response was lost.
        lost: bool,
    },
}

/// An instruction to the driver.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Prepare the unit. Sent once per unit, before its first attempt.
    Prepare { step: StepIx, target: Target },
    /// Start an attempt. Its response is due by `response_deadline`, which leaves time, if there is
    /// any, to check the result of a write whose response was lost. `deadline` is the end of the
    /// step's time on this target.
    Start {
        step: StepIx,
        target: Target,
        attempt: u32,
        response_deadline: Instant,
        deadline: Instant,
    },
    /// Wake the unit at `until`.
    Pause { step: StepIx, target: Target, until: Instant },
    /// In the inverse order: the unit is not attempted, because `by` needs it as it is. `Conclude`
    /// follows.
    Keep { step: StepIx, target: Target, by: StepIx },
    /// The unit has ended: report it.
    Conclude { step: StepIx, target: Target, outcome: UnitOutcome },
    /// The step has ended: report it. Sent once per step. In a dry run, `would_be_withheld` says
    /// what would have held the step back.
    Settle { step: StepIx, ending: StepOutcome, would_be_withheld: Option<Hold> },
    /// The run stops because this step did not succeed: preparations and waits are cut short.
    /// Sent at most once, before the steps are settled that are cancelled for this reason.
    Stop { failed: StepIx },
    /// Every step has been settled. Sent once, last.
    Finish,
}

/// Outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    Succeeded,
    /// Applied, but it holds back its dependents, because it is not ready.
    NotReady,
    Failed,
    Indeterminate,
    /// Not attempted, because a step that it needs did not succeed.
    Withheld(Hold),
    Cancelled,
}

/// Reason why a step is withheld.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    /// The direct dependency that did not succeed.
    pub(crate) by: StepIx,
    /// The failed step at the start of the chain.
    pub(crate) root: StepIx,
}

impl From<UnitOutcome> for StepOutcome {
    /// Converts the worst outcome among a step's units.
    fn from(worst: UnitOutcome) -> Self {
        match worst {
            UnitOutcome::Succeeded => Self::Succeeded,
            UnitOutcome::NotReady => Self::NotReady,
            UnitOutcome::Cancelled => Self::Cancelled,
            UnitOutcome::Indeterminate => Self::Indeterminate,
            UnitOutcome::Failed => Self::Failed,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum UnitState {
    Blocked,
    Preparing,
    Ready,
    Running {
        in_flight: bool,
    },
    Pausing,
    /// `None` if the step was not attempted.
    Ended(Option<UnitOutcome>),
}

struct ScheduledUnit {
    step: StepIx,
    target: Target,
    state: UnitState,
    /// Number of units, and of phases, that this unit waits for.
    waits: u32,
    /// How many of the awaited units only have to write their objects.
    waits_for_writes: u32,
    /// Whether the unit has written its object, or has ended.
    is_past_write: bool,
    /// The step that was not reverted, and needs this unit as it is.
    kept_by: Option<StepIx>,
    attempts: u32,
    first_started: Option<Instant>,
    last_started: Option<Instant>,
    /// The latest attempts that ended the same way.
    streak: Option<RetryStreak>,
    /// Whether an attempt may have taken effect although its response was lost.
    lost: bool,
    /// Whether an earlier owner of the run had the unit in flight. Such a unit gets one attempt
    /// even after a stop.
    is_inherited: bool,
    /// Units that wait for this one.
    followers: Vec<(u32, Edge)>,
}

/// What a unit waits for in an earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edge {
    /// The earlier unit has written its object, or has ended.
    Write,
    /// The earlier unit has ended, whatever its outcome.
    End,
    /// The earlier unit has ended. Unless it has succeeded, the later unit is not attempted.
    Success,
}

/// Consecutive attempts that ended the same way.
#[derive(Clone, Copy)]
struct RetryStreak {
    retry_policy: RetryPolicy,
    /// Start of the first attempt.
    since: Instant,
    tries: u32,
}

struct ScheduledStep {
    units: std::ops::Range<u32>,
    /// Number of dependencies that have not succeeded yet, and of used steps that are not written
    /// yet. Zero in a dry run.
    waits: u32,
    /// Dependencies in the plan's order, and how many of them have not been settled. Used in
    /// dry runs only: what would have held the step back is known once all are settled.
    depends_on: Box<[StepIx]>,
    unsettled: u32,
    would_be_withheld: Option<Hold>,
    /// Number of units that have not ended yet.
    open: u32,
    /// Number of units that are not past their write yet.
    unwritten: u32,
    phase: Option<DeletionPhase>,
    is_prepared: bool,
    worst: UnitOutcome,
    ending: Option<StepOutcome>,
    /// Steps that depend on this one.
    dependents: Vec<StepIx>,
    /// Steps that use this step's object, and still wait for it to be written.
    users: Vec<StepIx>,
    /// Length of the longest chain behind this step.
    height: u32,
}

struct Lane {
    limit: usize,
    /// Time a unit may take from its first start to its end.
    timeout: Duration,
    in_flight: usize,
    /// Whether the target is in [`Schedule::open`].
    is_open: bool,
    /// Units that wait for a place. Retries come first, so that none runs out of time behind
    /// others; then come the units with the longest chain behind them.
    ready: BinaryHeap<(bool, u32, Reverse<u32>)>,
    phases: Phases,
}

/// Order and outcomes of a run.
pub(crate) struct Schedule {
    mode: RunMode,
    steps: Steps<ScheduledStep>,
    units: Vec<ScheduledUnit>,
    lanes: Targets<Lane>,
    /// Targets where a unit may be able to start, because of a new place or a new unit. A run may
    /// have a thousand targets, and an event concerns few of them.
    open: Vec<Target>,
    unsettled: usize,
    /// Whether the run stops once a step holds others back.
    stops_on_failure: bool,
    /// The first step that held others back, and not merely because of a cancel.
    failed: Option<StepIx>,
    /// Whether the record of earlier owners is being replayed. Nothing starts meanwhile.
    is_replaying: bool,
    /// The time that units have used under earlier owners.
    spent: std::collections::BTreeMap<u32, Duration>,
    cancelled: bool,
    finished: bool,
}

impl Schedule {
    /// Makes the run stop at the first step that holds others back, if `stops` is true.
    #[must_use]
    pub(crate) fn stopping_on_failure(self, stops: bool) -> Self {
        Self { stops_on_failure: stops, ..self }
    }

    /// Prepares the schedule to continue a run. The units that have `ended` follow as
    /// [`ScheduleEvent::Recorded`]. The units `in_flight` are attempted again even if a failure
    /// stops the run. A cancel ends these units too, except for calls of adapters, whose effect is
    /// only checked.
    #[must_use]
    pub(crate) fn resuming(
        mut self,
        ended: impl Iterator<Item = (StepIx, Target)>,
        in_flight: &[(StepIx, Target)],
    ) -> Self {
        for (step, target) in ended {
            let unit = self.unit(step, target) as usize;
            self.units[unit].state = UnitState::Running { in_flight: false };
            self.units[unit].attempts = 1;
        }
        for &(step, target) in in_flight {
            let unit = self.unit(step, target) as usize;
            self.units[unit].is_inherited = true;
        }

        Self { is_replaying: true, ..self }
    }

    /// Lets the time of a unit count from an earlier owner's first attempt, which was `spent` ago.
    /// The unit keeps enough time to find out what has happened meanwhile.
    pub(crate) fn began_earlier(&mut self, step: StepIx, target: Target, spent: Duration) {
        const LEFT: Duration = Duration::from_secs(10);
        let unit = self.unit(step, target);
        self.spent.insert(unit, spent.min(self.lanes[target].timeout.saturating_sub(LEFT)));
    }

    /// Handles an event that happened at `now` and returns the resulting commands.
    #[must_use]
    pub(crate) fn handle(&mut self, event: ScheduleEvent, now: Instant) -> Vec<Command> {
        let mut commands = Vec::new();
        match event {
            ScheduleEvent::Recorded { step, target, outcome } => {
                if outcome == UnitOutcome::Failed {
                    self.failed.get_or_insert(step);
                }
                self.conclude(self.unit(step, target), outcome, &mut commands);
                // The first command would report the unit, which the earlier owner has done.
                commands.remove(0);
            }
            ScheduleEvent::Begin => {
                self.is_replaying = false;
                for unit in 0..self.units.len() as u32 {
                    self.make_ready(unit, &mut commands);
                }
            }
            ScheduleEvent::Prepared { step, target } => {
                let unit = self.unit(step, target);
                self.prepared(unit, &mut commands);
            }
            ScheduleEvent::Written { step, target } => {
                let unit = self.unit(step, target);
                self.leave_flight(unit);
                // The report may arrive after the end of its attempt, which has then failed.
                if matches!(self.units[unit as usize].state, UnitState::Running { .. }) {
                    self.pass_write(unit, &mut commands);
                }
            }
            ScheduleEvent::LetsPass { step, target, passing } => {
                let unit = self.unit(step, target);
                if matches!(self.units[unit as usize].state, UnitState::Running { .. }) {
                    self.let_pass(unit, &passing, &mut commands);
                }
            }
            ScheduleEvent::Ended { step, target, end } => {
                let unit = self.unit(step, target);
                self.ended(unit, end, now, &mut commands);
            }
            ScheduleEvent::Woken { step, target } => {
                let unit = self.unit(step, target);
                if self.units[unit as usize].state == UnitState::Pausing {
                    self.enqueue(unit);
                }
            }
            ScheduleEvent::Limit { target, limit } => {
                self.lanes[target].limit = limit.max(1);
                self.reopen(target);
            }
            ScheduleEvent::Cancel => self.cancel(&mut commands),
        }

        self.dispatch(now, &mut commands);
        if self.unsettled == 0 && !self.finished && !self.is_replaying {
            self.finished = true;
            commands.push(Command::Finish);
        }
        commands
    }

    /// Returns the bound of writes in flight on the target.
    pub(crate) fn limit(&self, target: Target) -> usize {
        self.lanes[target].limit
    }

    /// Reports whether anything is in flight on the target. If not, nothing waits for a place
    /// there.
    pub(crate) fn is_busy(&self, target: Target) -> bool {
        self.lanes[target].in_flight > 0
    }

    /// Reports whether the target's bound is reached.
    pub(crate) fn is_full(&self, target: Target) -> bool {
        let lane = &self.lanes[target];
        lane.in_flight >= lane.limit
    }

    /// Returns the first step that failed, has an unknown outcome or is not ready, and not merely
    /// because of a cancel.
    pub(crate) fn failed(&self) -> Option<StepIx> {
        self.failed
    }

    /// Reports whether a cancel or a failure has stopped the run.
    pub(crate) fn is_stopped(&self) -> bool {
        self.cancelled
    }

    pub(crate) fn is_withheld(&self, step: StepIx) -> bool {
        matches!(self.steps[step].ending, Some(StepOutcome::Withheld(_)))
    }

    /// Returns the state of an earlier step on a target, as a later step's unit there sees it.
    pub(crate) fn predecessor_state(&self, step: StepIx, target: Target) -> PredecessorState {
        let ScheduledStep { units, ending, .. } = &self.steps[step];
        let outcome = find(&self.units, units, target).and_then(|unit| {
            match self.units[unit as usize].state {
                UnitState::Ended(outcome) => outcome,
                _ => None,
            }
        });

        match (outcome, ending) {
            (Some(UnitOutcome::Succeeded | UnitOutcome::NotReady), _) => PredecessorState::Sound,
            (Some(UnitOutcome::Failed), _) => PredecessorState::Failed,
            (Some(UnitOutcome::Indeterminate | UnitOutcome::Cancelled), _) => {
                PredecessorState::Missing
            }
            (None, Some(StepOutcome::Withheld(_) | StepOutcome::Cancelled)) => {
                PredecessorState::Missing
            }
            (None, _) => PredecessorState::Sound,
        }
    }

    fn unit(&self, step: StepIx, target: Target) -> u32 {
        find(&self.units, &self.steps[step].units, target)
            .expect("the driver names only units that were started")
    }

    fn make_ready(&mut self, unit: u32, commands: &mut Vec<Command>) {
        let state = &mut self.units[unit as usize];
        let step = &self.steps[state.step];
        if state.state != UnitState::Blocked
            || state.waits > 0
            || step.waits > 0
            || step.ending.is_some()
        {
            return;
        }
        if self.is_replaying {
            return;
        }

        if step.is_prepared && !self.cancelled {
            state.state = UnitState::Preparing;
            commands.push(Command::Prepare { step: state.step, target: state.target });
        } else {
            self.enqueue(unit);
        }
    }

    fn prepared(&mut self, unit: u32, commands: &mut Vec<Command>) {
        if self.units[unit as usize].state != UnitState::Preparing {
            return;
        }
        if self.cancelled && !self.units[unit as usize].is_inherited {
            self.conclude(unit, UnitOutcome::Cancelled, commands);
        } else {
            self.enqueue(unit);
        }
    }

    fn enqueue(&mut self, unit: u32) {
        let state = &mut self.units[unit as usize];
        state.state = UnitState::Ready;
        let height = self.steps[state.step].height;
        let target = state.target;
        self.lanes[target].ready.push((state.attempts > 0, height, Reverse(unit)));
        self.reopen(target);
    }

    /// Records that a unit may be able to start on the target.
    fn reopen(&mut self, target: Target) {
        let lane = &mut self.lanes[target];
        if !lane.is_open {
            lane.is_open = true;
            self.open.push(target);
        }
    }

    fn dispatch(&mut self, now: Instant, commands: &mut Vec<Command>) {
        if self.open.len() > 1 {
            // Descending, so that popping from the end visits the targets in their order.
            self.open.sort_unstable_by(|one, other| other.cmp(one));
        }

        // Giving up a unit may make others ready, also on targets that were visited before.
        while let Some(target) = self.open.pop() {
            self.lanes[target].is_open = false;
            self.start_what_may(target, now, commands);
        }
    }

    /// Starts the units that may start on the target.
    fn start_what_may(&mut self, target: Target, now: Instant, commands: &mut Vec<Command>) {
        loop {
            let lane = &mut self.lanes[target];
            if lane.in_flight >= lane.limit {
                break;
            }
            let Some((_, _, Reverse(unit))) = lane.ready.pop() else { break };

            let state = &mut self.units[unit as usize];
            if state.state != UnitState::Ready || (self.cancelled && !state.is_inherited) {
                continue;
            }
            if let Some(by) = state.kept_by {
                commands.push(Command::Keep { step: state.step, target, by });
                self.conclude(unit, UnitOutcome::Failed, commands);
                continue;
            }

            state.is_inherited = false;
            let began =
                self.spent.get(&unit).and_then(|spent| now.checked_sub(*spent)).unwrap_or(now);
            let deadline = *state.first_started.get_or_insert(began) + lane.timeout;
            let left = deadline.saturating_duration_since(now);
            let shortest = shortest_attempt(lane.timeout);
            if state.attempts > 0 && left < shortest {
                // The unit's time ran out while it waited for a place.
                let outcome = state.given_up();
                self.conclude(unit, outcome, commands);
                continue;
            }

            state.state = UnitState::Running { in_flight: true };
            state.attempts += 1;
            state.last_started = Some(now);
            lane.in_flight += 1;
            commands.push(Command::Start {
                step: state.step,
                target,
                attempt: state.attempts,
                response_deadline: now + if left / 2 < shortest { left } else { left / 2 },
                deadline,
            });
        }
    }

    fn leave_flight(&mut self, unit: u32) {
        let state = &mut self.units[unit as usize];
        if state.state == (UnitState::Running { in_flight: true }) {
            state.state = UnitState::Running { in_flight: false };
            let target = state.target;
            self.lanes[target].in_flight -= 1;
            self.reopen(target);
        }
    }

    fn ended(&mut self, unit: u32, end: AttemptOutcome, now: Instant, commands: &mut Vec<Command>) {
        self.leave_flight(unit);
        let state = &mut self.units[unit as usize];
        if !matches!(state.state, UnitState::Running { .. }) {
            return;
        }

        let outcome = match end {
            AttemptOutcome::Succeeded => UnitOutcome::Succeeded,
            AttemptOutcome::NotReady => UnitOutcome::NotReady,
            AttemptOutcome::Failed => {
                // After a cancel only a refusal counts as a failure: other attempts may have been
                // cut short.
                self.failed.get_or_insert(state.step);
                UnitOutcome::Failed
            }
            AttemptOutcome::Indeterminate => UnitOutcome::Indeterminate,
            AttemptOutcome::Again { after, retry_policy, lost } => {
                state.lost |= lost;
                let timeout = self.lanes[state.target].timeout;
                let first = state.first_started.expect("a unit that ran has started");
                let streak = state.count(retry_policy);
                let latest = (streak.since + retry_policy.budget)
                    .min(first + timeout - shortest_attempt(timeout));

                let until = match after {
                    Some(asked) => Some(now + asked),
                    // If the next pause would exceed the time for retries, it is shortened, so that
                    // the last attempt comes when that time ends.
                    None => (now < latest)
                        .then(|| (now + backoff(state.step, state.attempts)).min(latest)),
                };
                let until =
                    until.filter(|until| *until <= latest && streak.tries < retry_policy.tries);

                if let Some(until) = until
                    && !self.cancelled
                {
                    state.state = UnitState::Pausing;
                    commands.push(Command::Pause { step: state.step, target: state.target, until });
                    return;
                }
                state.given_up()
            }
        };

        self.conclude(unit, outcome, commands);
    }

    fn conclude(&mut self, unit: u32, outcome: UnitOutcome, commands: &mut Vec<Command>) {
        let state = &mut self.units[unit as usize];
        state.state = UnitState::Ended(Some(outcome));
        let ix = state.step;
        commands.push(Command::Conclude { step: ix, target: state.target, outcome });

        let step = &mut self.steps[ix];
        step.worst = step.worst.max(outcome);
        step.open -= 1;
        let open = step.open;
        if open == 0 && step.unsettled == 0 {
            let ending = step.worst.into();
            self.settle(ix, ending, commands);
        }

        if outcome.holds_back() && !self.cancelled {
            self.failed.get_or_insert(ix);
            // The stop comes first, or the units that are released below would still start.
            self.stop(ix, commands);
        }

        let withholds = self.mode == RunMode::Execute;
        if withholds && outcome.holds_back() {
            // The step has not succeeded, whatever happens on the other clusters, so its dependents
            // are withheld at once.
            self.withhold_dependents(ix, commands);
        }

        self.release(unit, commands);
        if withholds && open == 0 && self.steps[ix].ending == Some(StepOutcome::Succeeded) {
            for dependent in mem::take(&mut self.steps[ix].dependents) {
                self.unblock(dependent, commands);
            }
        }
    }

    /// Ends one of the waits of a step for other steps.
    fn unblock(&mut self, ix: StepIx, commands: &mut Vec<Command>) {
        let step = &mut self.steps[ix];
        step.waits -= 1;
        if step.waits == 0 {
            for unit in step.units.clone() {
                self.make_ready(unit, commands);
            }
        }
    }

    fn settle(&mut self, ix: StepIx, ending: StepOutcome, commands: &mut Vec<Command>) {
        if self.mode == RunMode::DryRun {
            return self.settle_dry_run(ix, ending, commands);
        }
        self.steps[ix].ending = Some(ending);
        self.unsettled -= 1;
        commands.push(Command::Settle { step: ix, ending, would_be_withheld: None });
    }

    /// Settles a step of a dry run and reports what would have held it back. Then settles the
    /// dependents that have ended and only waited for this step to be settled.
    fn settle_dry_run(&mut self, ix: StepIx, ending: StepOutcome, commands: &mut Vec<Command>) {
        let mut settling = vec![(ix, ending)];
        while let Some((ix, ending)) = settling.pop() {
            let would_be_withheld = self.would_be_withheld(ix);
            let step = &mut self.steps[ix];
            step.ending = Some(ending);
            step.would_be_withheld = would_be_withheld;
            self.unsettled -= 1;
            commands.push(Command::Settle { step: ix, ending, would_be_withheld });

            for dependent in mem::take(&mut step.dependents) {
                let step = &mut self.steps[dependent];
                step.unsettled -= 1;
                if step.unsettled == 0 && step.open == 0 && step.ending.is_none() {
                    settling.push((dependent, step.worst.into()));
                }
            }
        }
    }

    /// Returns the dependency, and the failure at the root, that would have held back a step if
    /// this were not a dry run.
    fn would_be_withheld(&self, ix: StepIx) -> Option<Hold> {
        self.steps[ix].depends_on.iter().find_map(|&by| {
            let ScheduledStep { would_be_withheld, worst, .. } = &self.steps[by];
            let root = would_be_withheld.map(|hold| hold.root);
            root.or((*worst == UnitOutcome::Failed).then_some(by)).map(|root| Hold { by, root })
        })
    }

    /// Releases the units and steps that wait only for the write of a unit.
    fn pass_write(&mut self, unit: u32, commands: &mut Vec<Command>) {
        let state = &mut self.units[unit as usize];
        if mem::replace(&mut state.is_past_write, true) {
            return;
        }

        let ix = state.step;
        for (follower, _) in
            state.followers.extract_if(.., |(_, edge)| *edge == Edge::Write).collect::<Vec<_>>()
        {
            self.units[follower as usize].waits_for_writes -= 1;
            self.unblock_unit(follower, commands);
        }

        self.steps[ix].unwritten -= 1;
        if self.steps[ix].unwritten == 0 {
            for user in mem::take(&mut self.steps[ix].users) {
                self.unblock(user, commands);
            }
        }
    }

    /// Releases everything that waits for a unit that has ended.
    fn release(&mut self, unit: u32, commands: &mut Vec<Command>) {
        self.pass_write(unit, commands);

        let ScheduledUnit { step, target, state, .. } = self.units[unit as usize];
        for (follower, edge) in mem::take(&mut self.units[unit as usize].followers) {
            if edge == Edge::Success && state != UnitState::Ended(Some(UnitOutcome::Succeeded)) {
                self.units[follower as usize].kept_by.get_or_insert(step);
            }
            self.unblock_unit(follower, commands);
        }

        let Some(phase) = self.steps[step].phase else { return };
        for next in self.lanes[target].phases.ended(phase) {
            self.unblock_unit(next, commands);
        }
    }

    fn unblock_unit(&mut self, unit: u32, commands: &mut Vec<Command>) {
        self.units[unit as usize].waits -= 1;
        self.make_ready(unit, commands);
    }

    fn withhold_dependents(&mut self, failed: StepIx, commands: &mut Vec<Command>) {
        let mut chain = vec![failed];
        let mut withheld = Vec::new();
        while let Some(by) = chain.pop() {
            let ScheduledStep { ending, worst, .. } = self.steps[by];
            let root =
                if let Some(StepOutcome::Withheld(Hold { root, .. })) = ending { root } else { by };

            let mut held = mem::take(&mut self.steps[by].dependents);
            // An object that is merely not ready has been written. A user that has begun did so
            // under an earlier owner of the run.
            if by != failed || worst >= UnitOutcome::Indeterminate {
                let users = mem::take(&mut self.steps[by].users);
                let (begun, waiting): (Vec<_>, Vec<_>) =
                    users.into_iter().partition(|user| self.has_begun(*user));
                self.steps[by].users = begun;
                held.extend(waiting);
            }

            for dependent in held {
                if self.steps[dependent].ending.is_none() {
                    self.settle(dependent, StepOutcome::Withheld(Hold { by, root }), commands);
                    chain.push(dependent);
                    withheld.push(dependent);
                }
            }
        }

        // The units end only after the whole chain is withheld. Otherwise the end of a withheld
        // step would release the steps that use its object.
        for step in withheld {
            self.end_units(step, commands);
        }
    }

    fn has_begun(&self, step: StepIx) -> bool {
        self.steps[step].units.clone().any(|unit| self.units[unit as usize].has_begun())
    }

    /// Ends the units of a step that is not attempted. Steps that merely run after it may start.
    fn end_units(&mut self, ix: StepIx, commands: &mut Vec<Command>) {
        for unit in self.steps[ix].units.clone() {
            self.units[unit as usize].state = UnitState::Ended(None);
            self.release(unit, commands);
        }
    }

    /// Stops the run because of a step that did not succeed, if the run stops on failure. The
    /// step's dependents are withheld, not cancelled.
    fn stop(&mut self, failed: StepIx, commands: &mut Vec<Command>) {
        if !self.stops_on_failure || self.mode == RunMode::DryRun {
            return;
        }
        self.cancelled = true;
        commands.push(Command::Stop { failed });

        // A unit that still waits for the end of another cannot have been in flight.
        self.units
            .iter_mut()
            .for_each(|unit| unit.is_inherited &= unit.waits == unit.waits_for_writes);

        self.withhold_dependents(failed, commands);
        self.cancel_the_rest(commands);
    }

    fn cancel(&mut self, commands: &mut Vec<Command>) {
        let writes = self
            .units
            .iter_mut()
            .filter(|unit| unit.is_inherited && matches!(unit.target, Target::Cluster(_)));
        let inherited = writes.fold(false, |_, unit| mem::take(&mut unit.is_inherited));
        if !mem::replace(&mut self.cancelled, true) || inherited {
            self.cancel_the_rest(commands);
        }
    }

    /// Ends the units that have not begun, or that wait for their next attempt.
    fn cancel_the_rest(&mut self, commands: &mut Vec<Command>) {
        for ix in self.steps.keys() {
            if self.steps[ix].ending.is_some() {
                continue;
            }

            let units = self.steps[ix].units.clone();
            if !self.has_begun(ix) {
                self.settle(ix, StepOutcome::Cancelled, commands);
                self.end_units(ix, commands);
                continue;
            }

            for unit in units {
                match self.units[unit as usize].state {
                    _ if self.units[unit as usize].is_inherited => {}
                    UnitState::Blocked | UnitState::Ready
                        if self.units[unit as usize].attempts == 0 =>
                    {
                        self.conclude(unit, UnitOutcome::Cancelled, commands);
                    }
                    UnitState::Pausing | UnitState::Ready => {
                        let outcome = self.units[unit as usize].given_up();
                        self.conclude(unit, outcome, commands);
                    }
                    // The driver cuts the preparation short; the unit ends when that is done.
                    UnitState::Blocked
                    | UnitState::Preparing
                    | UnitState::Running { .. }
                    | UnitState::Ended(_) => {}
                }
            }
        }
    }
}

impl ScheduledUnit {
    fn has_begun(&self) -> bool {
        self.attempts > 0 || self.is_inherited || self.state == UnitState::Preparing
    }

    /// Counts an attempt that is to be repeated under this retry policy, and returns the current
    /// streak.
    fn count(&mut self, retry_policy: RetryPolicy) -> RetryStreak {
        let since = self.last_started.expect("a unit that ran has started");
        let streak = match self.streak {
            Some(streak) if streak.retry_policy == retry_policy => {
                RetryStreak { tries: streak.tries + 1, ..streak }
            }
            _ => RetryStreak { retry_policy, since, tries: 1 },
        };
        *self.streak.insert(streak)
    }

    /// Returns the outcome of a unit that is not retried. An attempt whose response was lost may
    /// have taken effect.
    fn given_up(&self) -> UnitOutcome {
        if self.lost { UnitOutcome::Indeterminate } else { UnitOutcome::Failed }
    }
}

/// Returns the unit with this target among the units of a step.
fn find(units: &[ScheduledUnit], of_step: &std::ops::Range<u32>, target: Target) -> Option<u32> {
    // Most steps are carried out on all clusters.
    if let Target::Cluster(cluster) = target {
        let usual = of_step.start + u32::from(cluster.0);
        if usual < of_step.end && units[usual as usize].target == target {
            return Some(usual);
        }
    }

    let of_step_units = &units[of_step.start as usize..of_step.end as usize];
    let at = of_step_units.binary_search_by_key(&target, |unit| unit.target).ok()?;
    Some(of_step.start + at as u32)
}

/// Returns the least time that an attempt needs, given the step's time on a target. A shorter
/// attempt would be cut off, which turns a known failure into an unknown outcome.
fn shortest_attempt(timeout: Duration) -> Duration {
    timeout / 8
}

/// Returns the pause before the next attempt: 100 ms, doubling up to 5 s, plus up to
/// a quarter, so that steps which were refused together do not come back together.
/// The addition is computed from step and attempt, so that a run can be reproduced.
fn backoff(step: StepIx, attempts: u32) -> Duration {
    let factor = 2_u32.saturating_pow(attempts.saturating_sub(1));
    let base = (Duration::from_millis(100) * factor).min(Duration::from_secs(5));
    let spread = (usize::from(step) as u32)
        .wrapping_mul(2_654_435_761)
        .wrapping_add(attempts.wrapping_mul(40_503))
        >> 24;
    base + base * spread / 1024
}

#[cfg(test)]
mod load;
#[cfg(test)]
mod tests;
