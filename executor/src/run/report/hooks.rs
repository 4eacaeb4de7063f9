//! Reports the hooks that are no steps of the plan, and what a run has to say about all of its
//! hooks.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use switchyard_proto::v1::{self, Outcome, execute_response::Event};
use switchyard_service::{message, message::UserMessage};

use super::{failure, named, unit::UnitEnd};
use crate::{
    actions::RecordedHook,
    plan::{ClusterIx, Plan, Target},
    policy::{
        responses::{Failure, Reason, capped, classify::Verdict},
        resume::ResumeState,
    },
    run::{
        journal::Journal,
        state::{ClusterEffect, WorkResult},
    },
};

/// The hooks of a run.
#[derive(Default)]
pub(crate) struct HookSummary {
    /// Outcome and [`WorkResult`] of each recorded hook that has ended.
    ended: Vec<(ClusterIx, Outcome, WorkResult)>,
    /// The recorded hook that runs on each cluster.
    running: BTreeMap<ClusterIx, v1::TargetResult>,
    /// Names of the steps that have run as hooks.
    ran: BTreeSet<String>,
    pub(crate) warnings: Vec<UserMessage>,
}

impl HookSummary {
    pub(super) fn new(plan: &Plan, earlier: &ResumeState) -> Self {
        let mut hooks = Self::default();
        earlier.recorded_hooks.iter().for_each(|(at, result)| hooks.count(plan, *at, result));
        hooks
    }

    pub(super) fn report(&mut self, plan: &Plan, report: RecordedHook, journal: &Journal) {
        let RecordedHook { cluster, id, object, event, end } = report;
        let mut result = v1::TargetResult {
            step_id: id,
            target: Some(named(plan, Target::Cluster(cluster))),
            object: Some(object),
            hook: Some(v1::HookResult { event: event.name().into(), because: String::new() }),
            ..Default::default()
        };
        let Some((attempt, elapsed)) = end else {
            self.running.insert(cluster, result.clone());
            return journal.append(Event::RecordedHook(result));
        };
        result.set_outcome(match &attempt.result {
            Ok(_) => Outcome::Succeeded,
            Err(Verdict::Unknown(_) | Verdict::Again { lost: true, .. }) => Outcome::Indeterminate,
            Err(verdict) if verdict.failure().reason == Reason::Cancelled => Outcome::Cancelled,
            Err(_) => Outcome::Failed,
        });
        let last = Some(attempt.result.map_err(|verdict| verdict.failure().clone()));
        let sent = attempt.sent;
        let warnings = attempt.warnings;
        let changed = attempt.changed;
        let hook = attempt.hook;
        UnitEnd { sent, elapsed, warnings, last, changed, hook, ..UnitEnd::default() }
            .fill(&mut result);
        self.running.remove(&cluster);
        self.count(plan, cluster, &result);
        journal.append(Event::RecordedHook(result));
    }

    /// Ends the recorded hooks that are no longer waited for.
    pub(crate) fn abandon_running(&mut self, plan: &Plan, journal: &Journal) {
        for (at, mut result) in std::mem::take(&mut self.running) {
            result.set_outcome(Outcome::Indeterminate);
            let text = "the executor shut down before the hook had completed";
            result.error = Some(failure(&Failure::new(Reason::AnswerLost, text)));
            self.count(plan, at, &result);
            journal.append(Event::RecordedHook(result));
        }
    }

    fn count(&mut self, plan: &Plan, at: ClusterIx, result: &v1::TargetResult) {
        // The hooks of a rollback achieve nothing of the plan, and a cluster is not rolled back
        // unless they succeed.
        let work_result = WorkResult::of(result.outcome(), result.change(), result.error.as_ref());
        match (plan.deploys(), result.outcome()) {
            (true, Outcome::Succeeded) => {}
            (true, outcome) => self.ended.push((
                at,
                outcome,
                WorkResult {
                    effect: work_result.effect.max(ClusterEffect::Changed),
                    ..work_result
                },
            )),
            (false, outcome) => self.ended.push((at, outcome, work_result)),
        }
    }

    /// Notes the result of a step on a target.
    pub(super) fn note(&mut self, name: &str, result: &v1::TargetResult) {
        let has_run = result.hook.as_ref().is_some_and(|hook| !hook.event.is_empty());
        if has_run && result.change() != v1::Change::Unspecified {
            self.ran.insert(name.to_owned());
        }
    }

    pub(crate) fn have_succeeded(&self) -> bool {
        self.outcomes().all(|outcome| outcome == Outcome::Succeeded)
    }

    pub(super) fn outcomes(&self) -> impl Iterator<Item = Outcome> {
        self.ended.iter().map(|(_, outcome, _)| *outcome)
    }

    pub(super) fn work_results(&self) -> impl Iterator<Item = (ClusterIx, WorkResult)> {
        self.ended.iter().map(|(at, _, work_result)| (*at, *work_result))
    }

    /// Returns the warnings for the summary.
    pub(super) fn into_warnings(mut self, is_rolled_back: bool) -> Vec<UserMessage> {
        if is_rolled_back && !self.ran.is_empty() {
            let names = self.ran.iter().join(", ");
            self.warnings.insert(
                0,
                message!("a rollback does not undo what hooks have done; these have run: {names}")
                    .map(capped),
            );
        }
        self.warnings
    }
}
