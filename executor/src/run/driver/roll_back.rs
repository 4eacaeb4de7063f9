//! Reverts what a run has changed, in three passes.
//!
//! Restoring is a deployment: a workload must not start again before its former settings are back.
//! But a workload that cannot be restored has to keep its present settings. So the first pass finds
//! out what will stay, the second restores in the order of the plan, and the third deletes in the
//! inverse order and reports.

use std::collections::{HashMap, HashSet};

use futures::future::ready;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Driver, RunningUnit, Stage, UnitWorkKind, Worked, lanes};
use crate::{
    actions::{Actions, AttemptResult, Reversal},
    plan::{Node, RunMode, StepIx, Steps, Target, UnitOutcome},
    policy::responses::{Failure, Reason, classify::Verdict},
    run::{
        report::UnitEnd,
        resume,
        schedule::{Schedule, ScheduleEvent, StepOutcome},
    },
};

/// What the passes of a rollback have found so far.
#[derive(Default)]
pub(super) struct Passes {
    /// The order of the first and the last pass.
    nodes: Vec<Node>,
    /// Whether each step needs an object that is restored. If such a step stays, that object must
    /// stay too, which has to be known before restoring begins.
    needs_restored: Steps<bool>,
    /// Units that are not restored, because something stays that needs them.
    held: HashSet<(StepIx, Target)>,
    /// Units whose result an earlier pass has recorded, each with its failure.
    ended: HashMap<(StepIx, Target), Option<Failure>>,
}

/// What a unit does in the present pass.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Errand {
    Attempt,
    Check,
    Revert,
    AwaitRestored,
}

impl<F: Actions> Driver<F> {
    /// Records that the run is rolled back because of a step. No cancel stops it from now on.
    pub(super) fn turn_back(&mut self, failed: StepIx) {
        self.account.rolls_back(failed);
        self.stage = Stage::Checking;
        self.stop = CancellationToken::new();
    }

    /// Begins to find out which objects will stay as the run has left them.
    pub(super) async fn begin_checking(&mut self) {
        let own_rights = self.actions.clone().own_rights().await;
        let nodes = self.plan.nodes_to_revert(&own_rights, |step| self.actions.has_created(step));

        let mut needs_restored = Steps::<bool>::new();
        for node in &nodes {
            let mut needed = node.depends_on.iter().chain(&node.uses);
            let needs = needed.any(|&step| {
                needs_restored[step] || self.is_restored(step, &nodes[usize::from(step)].targets)
            });
            needs_restored.push(needs);
        }

        let schedule = Schedule::inverse(&nodes, &lanes(&self.plan, &self.limits));
        self.passes = Passes { nodes, needs_restored, ..Passes::default() };
        self.begin(Stage::Checking, schedule);
    }

    /// Reports whether the rollback restores a step's object on any of these targets.
    fn is_restored(&self, step: StepIx, targets: &[Target]) -> bool {
        targets.iter().any(|&target| self.reversal(step, target) == Some(Reversal::Restore))
    }

    /// Begins to restore the objects that the run has changed. A failure holds nothing back, and no
    /// cluster waits for another.
    pub(super) fn begin_restoring(&mut self) {
        let nodes: Vec<_> = self
            .plan
            .steps
            .iter()
            .map(|step| Node {
                targets: self.plan.targets(step),
                runs_after: step.before().collect(),
                is_ordered_by_cluster: self.plan.clusters_differ,
                ..Node::default()
            })
            .collect();
        self.begin(
            Stage::Restoring,
            Schedule::new(RunMode::Execute, &nodes, &lanes(&self.plan, &self.limits)),
        );
    }

    /// Begins to revert the rest, which is mostly to delete what the run has created.
    pub(super) fn begin_deleting(&mut self) {
        self.begin(
            Stage::Deleting,
            Schedule::inverse(&self.passes.nodes, &lanes(&self.plan, &self.limits)),
        );
    }

    /// Begins to wait until the restored objects are ready, if the plan requires readiness. Returns
    /// whether the wait has begun.
    pub(super) fn begin_awaiting_restored(&mut self) -> bool {
        if !self.plan.options.require_ready {
            return false;
        }

        let unordered = self
            .plan
            .steps
            .iter()
            .map(|step| Node { targets: self.plan.targets(step), ..Node::default() });
        let mut schedule =
            Schedule::inverse(&unordered.collect::<Vec<_>>(), &lanes(&self.plan, &self.limits));
        resume::keep_deadlines(
            &mut schedule,
            &self.account.earlier,
            &self.account.earlier.awaiting_restored,
        );

        self.begin(Stage::AwaitingRestored, schedule);
        true
    }

    fn begin(&mut self, stage: Stage, schedule: Schedule) {
        self.schedule = schedule;
        self.stage = stage;
        self.finished = false;
        self.stop = CancellationToken::new();
        self.timers.clear();

        self.feed(if self.abandoned.is_cancelled() {
            ScheduleEvent::Cancel
        } else {
            ScheduleEvent::Begin
        });
    }

    /// Reports whether the run may have changed a unit, and no earlier owner has recorded its
    /// rollback.
    fn is_to_revert(&self, step: StepIx, target: Target) -> bool {
        self.changed.contains(&(step, target)) && !self.account.earlier.reverted.contains_key(&step)
    }

    /// Returns how a unit is reverted; `None` if there is nothing left to do for it.
    fn reversal(&self, step: StepIx, target: Target) -> Option<Reversal> {
        let is_open =
            self.is_to_revert(step, target) && !self.passes.ended.contains_key(&(step, target));
        is_open.then(|| self.actions.reversal(step, target))
    }

    /// Returns `None` if the present pass has nothing to do for a unit.
    pub(super) fn errand(&self, step: StepIx, target: Target) -> Option<Errand> {
        match self.stage {
            Stage::Forward => Some(Errand::Attempt),
            Stage::Checking => match self.reversal(step, target)? {
                Reversal::First => Some(Errand::Revert),
                Reversal::Restore | Reversal::Last => {
                    self.passes.needs_restored[step].then_some(Errand::Check)
                }
            },
            Stage::Restoring => {
                let is_free = !self.passes.held.contains(&(step, target));
                (is_free && self.reversal(step, target)? == Reversal::Restore)
                    .then_some(Errand::Revert)
            }
            Stage::Deleting => self.reversal(step, target).map(|_| Errand::Revert),
            Stage::AwaitingRestored => {
                self.is_to_revert(step, target).then_some(Errand::AwaitRestored)
            }
        }
    }

    /// Ends a unit that has nothing to do in the present pass. If its rollback has failed earlier,
    /// it fails again here, so that the objects that it needs stay.
    pub(super) fn pass_over(&mut self, step: StepIx, target: Target) {
        let now = Instant::now();
        self.units.entry((step, target)).or_insert_with(|| RunningUnit::new(now));

        let recorded = self
            .account
            .earlier
            .reverted
            .get(&step)
            .and_then(|results| results.get(&target)?.error.as_ref());
        let failure = recorded
            .map(Failure::recorded)
            .or_else(|| self.passes.ended.get(&(step, target))?.clone());
        let attempt = failure.map_or_else(AttemptResult::nothing_to_revert, |why| {
            AttemptResult::ended(Verdict::Refused(why))
        });

        let nothing = Worked { attempt: Some(attempt), began: now, needs: Vec::new(), call: None };
        self.work(step, target, UnitWorkKind::Attempt, ready(nothing));
    }

    /// Notes that a unit is not reverted, because `by` stays and needs it.
    pub(super) fn keep(&mut self, step: StepIx, target: Target, by: StepIx) {
        if self.stage == Stage::Checking {
            self.passes.held.insert((step, target));
        } else if self.stage == Stage::Deleting && self.reversal(step, target).is_some() {
            self.account.rollback.unit_kept(step, target, by);
        }
    }

    /// Records the end of a unit in any pass of a rollback. `unit` is `None` if it was not
    /// attempted.
    pub(super) fn unit_reverted(
        &mut self,
        step: StepIx,
        target: Target,
        outcome: UnitOutcome,
        unit: Option<UnitEnd>,
    ) {
        let Some(errand) = self.errand(step, target) else { return };
        if errand == Errand::AwaitRestored {
            return self.account.rollback.unit_awaited(step, target, unit);
        }

        if self.stage != Stage::Deleting {
            let Some(last) = unit.as_ref().and_then(|unit| unit.last.as_ref()) else { return };
            let failure = last.as_ref().err();
            let is_final = match errand {
                // An object that is to be deleted is tried again in the last pass, which gives a
                // better reason why it stays.
                Errand::Check => {
                    failure.is_some() && self.actions.reversal(step, target) == Reversal::Restore
                }
                // An invalid object is tried again in the last pass: an object that the run has
                // created may still hold a port that the restored object had.
                _ => failure.is_none_or(|failure| failure.reason != Reason::Invalid),
            };
            if !is_final || (errand == Errand::Check && self.abandoned.is_cancelled()) {
                return;
            }
            self.passes.ended.insert((step, target), failure.cloned());
        }

        self.account.rollback.unit_reverted(step, target, outcome, unit);
    }

    pub(super) fn step_reverted(&mut self, step: StepIx, ending: StepOutcome) {
        match self.stage {
            Stage::Forward | Stage::Checking | Stage::Restoring => {}
            Stage::Deleting if self.plan.options.require_ready => {
                _ = self.reverted.insert(step, ending)
            }
            Stage::Deleting | Stage::AwaitingRestored => {
                let ending = self.reverted.remove(&step).unwrap_or(ending);
                let mut changed = self.plan.targets(&self.plan.steps[step]);
                changed.retain(|target| self.changed.contains(&(step, *target)));
                self.account.step_reverted(step, ending, &changed);
            }
        }
    }
}
