//! Results of reverting what a run has changed (L9).

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use switchyard_proto::v1::{self, execute_response::Event};
use tracing::Span;

use super::{Account, UnitEnd, did_not, duration, failure, named, object, repeated, set_readiness, telemetry};
use crate::{
    plan::{
        outcome::UnitOutcome,
        target::{StepIx, Target},
    },
    policy::responses::failure::{Failure, Reason},
    run::{
        report::{outcome_name, summary::is_not_ready},
        schedule::{Ending, Hold},
    },
    telemetry::{attributes, metrics},
};

/// Reason why the rest is not reverted.
const SHUTTING_DOWN: &str = "the executor is shutting down";

/// State of a rollback.
#[derive(Default)]
pub(super) struct RolledBack {
    /// The component because of which the run is rolled back, and what happened to it.
    because: String,
    /// The first result of each step.
    first: HashMap<StepIx, v1::StepResult>,
    /// Results of reverting the steps that are not settled yet.
    targets: HashMap<StepIx, BTreeMap<Target, v1::TargetResult>>,
}

impl RolledBack {
    /// Keeps the result of a step, which is sent again with the result of its rollback.
    pub(super) fn keep(&mut self, step: StepIx, result: &v1::StepResult) {
        // Steps that were never attempted have nothing to revert.
        if !result.targets.is_empty() {
            self.first.insert(step, result.clone());
        }
    }
}

impl Account {
    /// Records that the run is rolled back because of a step.
    pub(crate) fn rolls_back(&mut self, failed: StepIx) {
        let component = repeated(&self.plan.steps[failed].component.name);
        self.rolled_back.because = format!("{component} {}", did_not(self.failures.get(&failed)));
        tracing::info!({ attributes::RUN_ID } = self.identity.run_id, component, "rolling the run back");
        self.rolled_back.targets.clone_from(&self.earlier.reverted);
    }

    /// Reports the rollback of a run that is not continued, for `reason`. Returns whether the rollback was finished.
    pub(super) fn end_rollback(&mut self, failed: StepIx, reason: &str) -> bool {
        self.rolls_back(failed);
        let (plan, earlier, mut is_finished) = (self.plan.clone(), self.earlier.clone(), true);
        for (step, of_plan) in plan.steps.iter_enumerated().rev() {
            let is_open = |it: &Target| earlier.changed.contains(&(step, *it)) && !earlier.reverted.contains_key(&step);
            for target in plan.targets(of_plan).into_iter().filter(is_open) {
                let mut result = self.not_reverted(step, target, reason);
                if earlier.rolling_back.is_some() {
                    let text = format!("it is unknown whether it was rolled back: {reason}");
                    result.error = Some(failure(&Failure::new(Reason::AnswerLost, text)));
                    (result.outcome, result.elapsed) = (v1::Outcome::Indeterminate.into(), None);
                }
                self.rolled_back.targets.entry(step).or_default().insert(target, result);
                is_finished = false;
            }
            self.step_reverted(step, Ending::Succeeded, &[]);
        }
        if !is_finished {
            self.left_overs.warnings.push("the rollback was not finished, so changes of the run may remain".into());
        }
        is_finished
    }

    /// Reports whether a step failed only because the run was stopped or has lost its lock.
    pub(crate) fn was_cut_short(&self, step: StepIx) -> bool {
        self.failures.get(&step).is_some_and(|why| why.reason == Reason::Cancelled)
    }

    /// Returns the span for reverting a step on a target.
    pub(crate) fn reverts(&self, step: StepIx) -> Span {
        telemetry::span_of_rollback(&self.plan.steps[step])
    }

    /// Records the result of reverting a unit that the run may have changed. `unit` is `None` if that was not attempted.
    pub(crate) fn unit_reverted(&mut self, step: StepIx, target: Target, outcome: UnitOutcome, unit: Option<UnitEnd>) {
        let Some(UnitEnd { sent, elapsed, warnings, last, kept, .. }) = unit else {
            let result = self.not_reverted(step, target, SHUTTING_DOWN);
            self.rolled_back.targets.entry(step).or_default().insert(target, result);
            return;
        };
        let mut result = v1::TargetResult {
            step_id: self.plan.steps[step].id.clone(),
            target: Some(named(&self.plan, target)),
            outcome: v1::Outcome::from(outcome).into(),
            ..Default::default()
        };
        (result.attempts, result.elapsed, result.warnings) = (sent, duration(elapsed), warnings);
        result.kept = kept.as_deref().map(super::kept_object);
        match last {
            // There was nothing to revert.
            Some(Ok(done)) if done.change == v1::Change::Unspecified => return,
            Some(Ok(done)) => {
                result.change = done.change.into();
                result.object = done.object.map(object);
                result.evidence = done.evidence.into();
            }
            Some(Err(why)) => {
                if why.reason == Reason::Cancelled && sent == 0 {
                    result.outcome = v1::Outcome::Cancelled.into();
                }
                result.error = Some(failure(&why));
            }
            None => {}
        }
        let step_of_plan = &self.plan.steps[step];
        telemetry::log_target(&self.identity.run_id, step_of_plan, &result, "component was not rolled back");
        self.rolled_back.targets.entry(step).or_default().insert(target, result);
    }

    /// Records the readiness of what was restored. `unit` is `None` if the wait did not begin.
    pub(crate) fn unit_awaited(&mut self, step: StepIx, target: Target, unit: Option<UnitEnd>) {
        let Some(result) = self.rolled_back.targets.get_mut(&step).and_then(|it| it.get_mut(&target)) else { return };
        match unit.and_then(|unit| unit.last) {
            Some(Ok(done)) => set_readiness(result, done.readiness),
            Some(Err(why)) => {
                result.set_readiness(v1::Readiness::Unknown);
                result.warnings.push(why.message);
            }
            None => {}
        }
    }

    /// Returns the result for a target that was not reverted.
    fn not_reverted(&self, step: StepIx, target: Target, why: &str) -> v1::TargetResult {
        let why = Failure::new(Reason::Cancelled, format!("not rolled back, because {why}"));
        v1::TargetResult {
            step_id: self.plan.steps[step].id.clone(),
            target: Some(named(&self.plan, target)),
            outcome: v1::Outcome::Cancelled.into(),
            error: Some(failure(&why)),
            elapsed: duration(Duration::ZERO),
            ..Default::default()
        }
    }

    /// Records the result of reverting a step, and sends the step's result again. `changed` are the targets that the run
    /// may have changed.
    pub(crate) fn step_reverted(&mut self, ix: StepIx, ending: Ending, changed: &[Target]) {
        let plan = self.plan.clone();
        let step = &plan.steps[ix];
        let mut targets = self.rolled_back.targets.remove(&ix).unwrap_or_default();
        let is_recorded = self.earlier.reverted.contains_key(&ix);
        let why_not = match ending {
            Ending::Withheld(Hold { by, .. }) => {
                let by = repeated(&plan.steps[by].component.name);
                Some(format!("{by}, which depends on it, was not rolled back either"))
            }
            Ending::Cancelled => Some(SHUTTING_DOWN.to_owned()),
            Ending::Succeeded | Ending::NotReady | Ending::Failed | Ending::Indeterminate => None,
        };
        if let Some(why) = why_not.filter(|_| !is_recorded) {
            for &target in changed {
                targets.entry(target).or_insert_with(|| self.not_reverted(ix, target, &why));
            }
        }
        let (Some(mut result), Some(ended)) = (self.rolled_back.first.remove(&ix), &mut self.ended[ix]) else { return };
        let stays = targets.values().find(|target| target.outcome() != v1::Outcome::Succeeded);
        let mut notes = Vec::new();
        if let Some(stays) = stays {
            let text = stays.error.as_ref().map(|error| error.message.as_str()).unwrap_or_default();
            notes.push(match stays.outcome() {
                v1::Outcome::Cancelled => text.to_owned(),
                _ if stays.elapsed.is_none() => text.to_owned(),
                _ => format!("could not be rolled back: {text}"),
            });
        } else if !targets.is_empty() && ended.outcome == v1::Outcome::Succeeded {
            ended.outcome = v1::Outcome::RolledBack;
            notes.push(format!("rolled back, because {}", self.rolled_back.because));
            let path = if step.route() == v1::Route::Adapter { "adapter" } else { "direct" };
            if !is_recorded {
                metrics::step_ended(outcome_name(ended.outcome), path);
            }
        }
        if let Some(late) = targets.values().find(|target| is_not_ready(target.readiness())) {
            notes.push(format!("after the rollback: {}", late.warnings.last().map_or("not ready", String::as_str)));
        }
        let is_new = |need: &&v1::PrerequisiteResult| {
            matches!(need.change(), v1::Change::Created | v1::Change::Configured) && need.error.is_none()
        };
        if let Some(need) = result.prerequisites.iter().find(is_new) {
            notes.push(format!("its chart on cluster {} was not rolled back", need.cluster));
        }
        let because = [std::mem::take(&mut ended.because)].into_iter().chain(notes).filter(|text| !text.is_empty());
        ended.because = because.collect::<Vec<_>>().join("; ");
        if targets.is_empty() {
            return;
        }
        let reverted = targets.iter().filter(|(_, result)| result.outcome() == v1::Outcome::Succeeded);
        for (target, _) in reverted {
            if let Target::Cluster(cluster) = target {
                ended.fulfilled_by.retain(|name| *name != plan.clusters[*cluster]);
            }
        }
        result.outcome = ended.outcome.into();
        result.rolled_back = targets.into_values().collect();
        if !is_recorded {
            self.journal.append(Event::StepResult(result));
        }
    }
}
