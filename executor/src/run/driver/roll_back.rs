//! Reverts what a run has changed (L9).

use futures::future::ready;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Driver, Stage, Unit, Work, Worked, lanes};
use crate::{
    actions::{Actions, Attempt},
    plan::{
        Node,
        target::{StepIx, Target},
    },
    policy::responses::{classify::Verdict, failure::Failure},
    run::{
        resume,
        schedule::{Ending, Event, Schedule},
    },
};

impl<F: Actions> Driver<F> {
    /// Records that the run goes back because of a step. No cancel stops it from now on.
    pub(super) fn turn_back(&mut self, failed: StepIx) {
        self.account.rolls_back(failed);
        self.stage = Stage::Reverting;
        self.stop = CancellationToken::new();
    }

    /// Begins to revert what the run has changed.
    pub(super) async fn begin_rollback(&mut self) {
        let own = self.actions.clone().own_rights().await;
        let nodes = self.plan.nodes_to_revert(&own, |step| self.actions.has_created(step));
        self.begin(Stage::Reverting, &nodes);
    }

    /// Reports whether the run may have changed a unit, and no earlier owner has recorded its rollback.
    pub(super) fn is_to_revert(&self, step: StepIx, target: Target) -> bool {
        self.changed.contains(&(step, target)) && !self.account.earlier.reverted.contains_key(&step)
    }

    /// Begins to wait for what was restored, if the plan requires readiness. That is a stage of its own, because a workload is
    /// reverted before the configuration that it needs. Returns whether it does.
    pub(super) fn begin_awaiting_restored(&mut self) -> bool {
        if !self.plan.options.require_ready {
            return false;
        }
        let unordered = self.plan.steps.iter().map(|step| Node { targets: self.plan.targets(step), ..Node::default() });
        self.begin(Stage::AwaitingRestored, &unordered.collect::<Vec<_>>());
        true
    }

    fn begin(&mut self, stage: Stage, nodes: &[Node]) {
        self.schedule = Schedule::inverse(nodes, &lanes(&self.plan, &self.limits));
        if stage == Stage::AwaitingRestored {
            resume::keep_deadlines(&mut self.schedule, &self.account.earlier, &self.account.earlier.awaiting_restored);
        }
        self.stage = stage;
        self.finished = false;
        self.stop = CancellationToken::new();
        self.timers.clear();
        self.feed(if self.abandoned.is_cancelled() { Event::Cancel } else { Event::Begin });
    }

    /// Ends a unit that the run has not changed, or whose rollback is recorded. Unless that has failed, the steps that come before
    /// it may follow.
    pub(super) fn nothing_to_revert(&mut self, step: StepIx, target: Target) {
        let now = Instant::now();
        self.units.entry((step, target)).or_insert_with(|| Unit::new(now));
        let recorded =
            self.account.earlier.reverted.get(&step).and_then(|results| results.get(&target)?.error.as_ref());
        let failed = recorded.map(|error| Attempt::ended(Verdict::Refused(Failure::recorded(error))));
        let nothing = Worked {
            attempt: Some(failed.unwrap_or_else(Attempt::nothing_to_revert)),
            began: now,
            needs: Vec::new(),
            call: None,
        };
        self.work(step, target, Work::Attempt, ready(nothing));
    }

    pub(super) fn step_reverted(&mut self, step: StepIx, ending: Ending) {
        if self.stage == Stage::Reverting && self.plan.options.require_ready {
            self.reverted.insert(step, ending);
            return;
        }
        let ending = self.reverted.remove(&step).unwrap_or(ending);
        let mut changed = self.plan.targets(&self.plan.steps[step]);
        changed.retain(|target| self.changed.contains(&(step, *target)));
        self.account.step_reverted(step, ending, &changed);
    }
}
