//! Reports what the units of a run wait for.

use switchyard_proto::v1;
use tokio::time::{Duration, Instant, Interval, MissedTickBehavior, interval_at};

use super::{Driver, RunningUnit};
use crate::{
    actions::{Actions, Ready},
    plan::{Plan, StepIx, Target, Work},
    run::report::Waiting,
};

/// Interval between two checks for waits to report.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Duration of a wait before it is reported, and between two reports of it.
pub(super) const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Maximum number of waits reported per check.
const AT_ONCE: usize = 20;

/// Returns the timer for the checks.
pub(super) fn checks() -> Interval {
    let mut checks = interval_at(Instant::now() + CHECK_EVERY, CHECK_EVERY);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    checks
}

/// Current activity of a unit.
pub(super) enum UnitActivity {
    /// Waits for the response to an attempt.
    Asked,
    /// Waits for the effect of a write.
    Written,
    /// Waits for the effect of a write, and has reported how far the object is.
    Waiting(Ready),
    /// Waits until the next attempt.
    Paused,
}

/// The current wait of a unit.
pub(super) struct UnitWait {
    phase: UnitActivity,
    attempts: u32,
    /// Time of the last report, or the start.
    reported: Instant,
}

impl UnitWait {
    pub(super) fn new(began: Instant) -> Self {
        Self { phase: UnitActivity::Asked, attempts: 0, reported: began }
    }

    /// Notes that an attempt begins.
    pub(super) fn attempt(&mut self, number: u32) {
        self.phase = UnitActivity::Asked;
        self.attempts = number;
    }
}

/// A wait to report, sorted by the time of its last report.
type ProgressQueueKey = (Instant, StepIx, Target);

impl<F: Actions> Driver<F> {
    /// Sets the phase of a unit, unless it has ended.
    pub(super) fn enter(&mut self, step: StepIx, target: Target, phase: UnitActivity) {
        if let Some(unit) = self.units.get_mut(&(step, target)) {
            unit.wait.phase = phase;
        }
    }

    /// Reports the waits that are due.
    pub(super) fn report_waits(&mut self) {
        let now = Instant::now();
        let waits = self.units.iter().map(|(at, unit)| (at, &unit.wait)).chain(&self.preparing);
        let due = waits.filter(|(_, wait)| wait.reported + REPORT_EVERY <= now);
        let mut due: Vec<ProgressQueueKey> =
            due.map(|(&(step, target), wait)| (wait.reported, step, target)).collect();
        due.sort_unstable();
        due.truncate(AT_ONCE);

        for (_, step, target) in due {
            let waiting = if let Some(unit) = self.units.get_mut(&(step, target)) {
                unit.wait.reported = now;
                let (text, readiness) = waiting_for(&self.plan, step, target, unit);
                Waiting { text, readiness, attempts: unit.wait.attempts }
            } else if let Some(wait) = self.preparing.get_mut(&(step, target)) {
                wait.reported = now;
                let chart = self.plan.steps[step].chart.as_ref();
                let url = chart
                    .map(|chart| switchyard_proto::presentable(&chart.url))
                    .unwrap_or_default();
                let text = format!("its chart {url}");
                Waiting { text, readiness: v1::Readiness::Unspecified, attempts: 0 }
            } else {
                continue;
            };
            self.account.waits(step, target, &waiting);
        }
    }
}

/// Describes what a unit waits for.
fn waiting_for(
    plan: &Plan,
    step: StepIx,
    target: Target,
    unit: &RunningUnit,
) -> (String, v1::Readiness) {
    let unknown = v1::Readiness::Unspecified;
    match &unit.wait.phase {
        UnitActivity::Asked => (format!("an answer from {}", plan.describe(target)), unknown),
        UnitActivity::Paused => {
            let why = unit
                .end
                .last
                .as_ref()
                .and_then(|last| last.as_ref().err())
                .map(|failure| failure.message.text.as_str());
            (format!("the next attempt: {}", why.unwrap_or_default()), unknown)
        }
        UnitActivity::Waiting(Ready { readiness, note, .. }) => {
            (note.clone().unwrap_or_default(), *readiness)
        }
        UnitActivity::Written if plan.steps[step].is_hook() => {
            ("the hook to complete".into(), unknown)
        }
        UnitActivity::Written if plan.undeploys() => ("the object to be deleted".into(), unknown),
        UnitActivity::Written => match plan.steps[step].first() {
            Work::Direct(direct) if direct.head.is_crd() => {
                ("the kind to be served".into(), unknown)
            }
            Work::Direct(_) | Work::Adapter(_) | Work::Hook(_) => {
                ("the object to be ready".into(), v1::Readiness::Progressing)
            }
        },
    }
}
