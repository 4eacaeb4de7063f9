//! The account of a run with earlier owners: takes what they have recorded, and reports what they
//! may have done beyond that.

use std::{collections::HashSet, time::Duration};

use switchyard_proto::v1::{self, execute_response::Event};
use switchyard_service::message::UserMessage;
use tokio::time::Instant;

use super::{Finished, RunIds, RunReport, RunningStep};
use crate::{
    actions::PrerequisiteOutcome,
    plan::{StepIx, Target, UnitOutcome},
    policy::{
        responses::Failure,
        resume::{FinishedUnit, checkpoint},
    },
    run::{
        journal::{Journal, fit::listed},
        report::left_overs::is_ownership_removed,
        schedule::StepOutcome,
        verdict::Counts,
    },
};

/// Writes the summary of a run whose plan or record cannot be read.
pub(crate) fn without_rows(
    ids: RunIds,
    journal: &Journal,
    reason: &str,
    verdict: v1::Verdict,
) -> Finished {
    let cancelled_by = v1::CancelledBy::ExecutorLost;
    let state = v1::DeploymentState::Unknown;
    let finished = Finished {
        verdict,
        state,
        counts: Counts::default(),
        cancelled_by,
        elapsed: Duration::ZERO,
    };
    let unknown =
        "this summary has no rows; whatever has no result among the events may have been changed";
    let warnings = vec![reason.to_owned(), unknown.to_owned()];
    journal.append(Event::Summary(v1::RunSummary {
        warnings,
        complete: true,
        ..finished.summary(ids)
    }));
    finished
}

impl RunReport {
    /// Opens the steps that earlier owners have begun, with the results for their charts.
    pub(crate) fn steps_recorded(&mut self) {
        let earlier = self.earlier.clone();
        let (_, before) = self.began;
        for (&step, &since) in &earlier.begun {
            let began = Instant::now()
                .checked_sub(before.saturating_sub(since))
                .unwrap_or_else(Instant::now);
            let span = if earlier.steps.contains_key(&step) {
                tracing::Span::none()
            } else {
                self.spans.of_step(&self.plan.steps[step])
            };
            self.open.insert(step, RunningStep::new(began, span));
        }
        for (&(step, _), results) in &earlier.charts {
            let needs: Vec<_> = results
                .iter()
                .filter_map(|result| PrerequisiteOutcome::recorded(&self.plan, result))
                .collect();
            self.began(step);
            self.opened(step).needs.extend(needs);
        }
    }

    pub(crate) fn cancel_recorded(&mut self, stopped: &checkpoint::Stopped) {
        self.cancel(stopped.by(), stopped.reason.clone());
    }

    pub(crate) fn unit_recorded(&mut self, unit: &FinishedUnit) {
        let (step, target) = unit.at;
        let own = unit.own();
        self.began(step);
        if let Some(object) = own.object.as_ref().filter(|_| own.error.is_none()) {
            self.first_writer(step, target, &object.uid);
        }
        for kept in unit.results.iter().flat_map(|(_, result)| &result.kept) {
            self.left_overs
                .count_kept(kept, !own.shared_with.is_empty() || is_ownership_removed(kept));
        }
        self.add_results(step, target, unit.outcome, unit.results.clone(), unit.sent);
    }

    /// Records that the run is ended instead of continued, for `reason`. Call it first.
    pub(crate) fn not_continued(&mut self, reason: &str) {
        let Self { plan, earlier, left_overs, .. } = self;
        // The time until somebody noticed the loss is no part of the run.
        self.began.1 = earlier.times.map(|(_, last)| earlier.age(last)).unwrap_or_default();
        self.causes.lost = Some(reason.to_owned());
        left_overs.warnings.push(reason.into());
        let names: Vec<_> = earlier
            .with_indeterminate_charts(plan)
            .map(|step| plan.steps[step].component.name.clone())
            .collect();
        if !names.is_empty() {
            let names = listed(&names, 10).join(", ");
            let warning = format!(
                "helm may have been working on the charts of {names}; check them with `helm list \
                 --all`"
            );
            left_overs.warnings.push(warning.into());
        }
        if let Some(searched) = &earlier.searched {
            left_overs.is_searched = searched.is_done;
            let recorded = |text: &String| UserMessage::recorded(text, &searched.named_options);
            left_overs.warnings.extend(searched.warnings.iter().map(recorded));
        }
    }

    /// Reports whether every step has ended, and no result is indeterminate.
    pub(crate) fn has_all_results(&self) -> bool {
        self.ended.iter().all(Option::is_some) && !self.has_indeterminate_unit
    }

    /// Reports the rollback of a run that is not continued, for `reason`. Returns whether the
    /// rollback was finished.
    pub(crate) fn end_rollback(&mut self, failed: StepIx, reason: &str) -> bool {
        self.rolls_back(failed);
        let has_rest = self.rollback.break_off(reason);
        for step in self.plan.steps.keys().rev() {
            self.step_reverted(step, StepOutcome::Succeeded, &[]);
        }
        if has_rest {
            self.left_overs
                .warnings
                .push("the rollback was not finished, so changes of the run may remain".into());
        }
        !has_rest
    }

    /// Names the loss of the executor as what stopped the run, even if something else had stopped
    /// it before.
    pub(crate) fn stopped_by_loss(&mut self) {
        self.causes.stop.iter_mut().for_each(|stop| stop.by = v1::CancelledBy::ExecutorLost);
    }

    /// Reports the left-overs that an earlier owner was about to delete, and that no search has
    /// found since. `is_proven` states whether a search would have found them.
    pub(crate) fn pruned_earlier(&mut self, is_proven: bool) {
        let indeterminate_failure = (!is_proven).then(|| self.causes.indeterminate("deleted"));
        self.left_overs.pruned_earlier(&self.earlier.pruning, indeterminate_failure, &self.journal);
    }

    /// Returns the failure for a unit that this owner has not attempted, if an earlier one may have
    /// written it.
    pub(super) fn indeterminate_failure(&self, step: StepIx, target: Target) -> Option<Failure> {
        let did = if self.plan.undeploys() { "removed" } else { "applied" };
        self.earlier.indeterminate.contains(&(step, target)).then(|| self.causes.indeterminate(did))
    }

    /// Ends the units of a cancelled step that have no result yet, if one of them may have been
    /// written.
    pub(super) fn end_indeterminate_units(&mut self, step: StepIx) {
        if !self.is_indeterminate(step) {
            return;
        }
        self.began(step);
        let ended: HashSet<_> = self.opened(step).targets.iter().map(|(at, _)| *at).collect();
        for target in self.plan.targets(&self.plan.steps[step]) {
            if !ended.contains(&target.cluster()) {
                self.unit_ended(step, target, UnitOutcome::Cancelled, None);
            }
        }
    }

    pub(super) fn is_indeterminate(&self, step: StepIx) -> bool {
        let indeterminate = &self.earlier.indeterminate;
        !indeterminate.is_empty() && self.plan.units(step).any(|unit| indeterminate.contains(&unit))
    }
}
