//! The summary of a run: one row a component, counts, and the verdict.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use prost::Message;
use switchyard_proto::v1;
use switchyard_service::status::capped;

use super::{duration, outcome_name};
use crate::{
    plan::{
        Plan, Step, Work,
        target::{StepIx, Steps},
    },
    run::journal::fit::{MAX_LISTED, keep_within, listed, shorten},
};

/// Maximum size of the rows in a summary message, in bytes. Leaves room for the other fields of the last message.
const MAX_MESSAGE: usize = 1024 * 1024;
/// Longest reason in a row of the summary, in bytes.
const MAX_BECAUSE: usize = 2048;
/// Maximum size of the prerequisites in a row of the summary, in bytes.
const MAX_NEEDED: usize = 128 * 1024;
/// Maximum size of the critical path, in bytes of step ids.
const MAX_PATH: usize = 256 * 1024;

/// Maximum number of warnings, beside the one that counts the rest.
const MAX_WARNINGS: usize = 99;

/// Result of a step, kept for the summary.
#[derive(Clone, Debug)]
pub(super) struct Ended {
    pub(crate) outcome: v1::Outcome,
    pub(crate) because: String,
    /// Clusters where it was fulfilled, or the adapter's address.
    pub(crate) fulfilled_by: Vec<String>,
    /// Results for the charts that it needs.
    pub(crate) prerequisites: Vec<v1::PrerequisiteResult>,
    /// Targets on which it did not succeed.
    pub(crate) targets_failed: Vec<String>,
    /// The worst readiness of its targets.
    pub(crate) readiness: v1::Readiness,
    /// Number of warnings.
    pub(crate) warnings: usize,
    /// Time from the start of the run to its end.
    pub(crate) at: Duration,
}

/// Number of steps by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) succeeded: u32,
    pub(crate) failed: u32,
    pub(crate) withheld: u32,
    pub(crate) indeterminate: u32,
    pub(crate) cancelled: u32,
    pub(crate) rolled_back: u32,
}

impl Counts {
    pub(super) fn of(outcomes: impl Iterator<Item = v1::Outcome>) -> Self {
        let mut counts = Self::default();
        for outcome in outcomes {
            let count = match outcome {
                v1::Outcome::Succeeded => &mut counts.succeeded,
                v1::Outcome::Failed => &mut counts.failed,
                v1::Outcome::Withheld => &mut counts.withheld,
                v1::Outcome::Unspecified | v1::Outcome::Indeterminate => &mut counts.indeterminate,
                v1::Outcome::Cancelled => &mut counts.cancelled,
                v1::Outcome::RolledBack => &mut counts.rolled_back,
            };
            *count += 1;
        }
        counts
    }
}

/// Returns the verdict on a run. An empty plan succeeds. `is_flawed` means that something other than a step went wrong.
pub(super) fn verdict(outcomes: impl Iterator<Item = v1::Outcome>, is_flawed: bool) -> v1::Verdict {
    let (mut succeeded, mut cancelled, mut other) = (false, false, false);
    for outcome in outcomes {
        match outcome {
            v1::Outcome::Succeeded => succeeded = true,
            v1::Outcome::Cancelled => cancelled = true,
            _ => other = true,
        }
    }
    match (succeeded, cancelled, other) {
        (_, true, _) => v1::Verdict::Cancelled,
        (_, false, false) if is_flawed => v1::Verdict::Partial,
        (_, false, false) => v1::Verdict::Succeeded,
        (true, false, true) => v1::Verdict::Partial,
        (false, false, true) => v1::Verdict::Failed,
    }
}

/// Fields of the summary that do not come from the steps.
pub(super) struct About<'a> {
    pub(crate) run_id: &'a str,
    pub(crate) trace_id: &'a str,
    pub(crate) elapsed: Duration,
    /// Unspecified if the run was not cancelled.
    pub(crate) cancelled_by: v1::CancelledBy,
    pub(crate) left_overs: &'a LeftOvers,
    /// Comparison: number of targets by standing.
    pub(crate) standings: &'a BTreeMap<&'static str, u32>,
    pub(crate) verdict: v1::Verdict,
}

/// Numbers of objects of the design that are no longer in the plan.
#[derive(Clone, Debug, Default)]
pub(super) struct LeftOvers {
    /// All that were reported.
    pub(super) total: u32,
    /// Those that still exist, and the objects of the plan that an undeploy has kept.
    pub(super) left: usize,
    /// Those that should have been removed, but were not.
    pub(super) failed: usize,
    /// Objects that were reported as kept, in the plan or not.
    pub(super) kept: u32,
    /// What the search may have missed.
    pub(super) warnings: Vec<String>,
}

/// Returns the summary in as many messages as needed. The last one has `complete` set.
pub(super) fn summary(plan: &Plan, ended: &Steps<Ended>, about: &About<'_>) -> Vec<v1::RunSummary> {
    let mut counts = BTreeMap::new();
    let message = || v1::RunSummary {
        run_id: about.run_id.into(),
        trace_id: about.trace_id.into(),
        elapsed: duration(about.elapsed),
        ..Default::default()
    };
    let mut messages = vec![message()];
    let mut size = 0;
    for (step, ended) in plan.steps.iter().zip(ended) {
        let outcome = ended.outcome;
        *counts.entry(outcome_name(outcome)).or_insert(0) += 1;
        let row = v1::SummaryRow {
            step_id: step.id.clone(),
            component: step.component.name.clone(),
            model: step.component.model.clone(),
            route: step.route().into(),
            fulfilled_by: listed(&ended.fulfilled_by, MAX_LISTED),
            outcome: outcome.into(),
            because: capped(&ended.because, MAX_BECAUSE),
            prerequisites: briefly_needed(&ended.prerequisites),
            readiness: ended.readiness.into(),
            warnings: ended.warnings as u32,
            targets_failed: listed(&ended.targets_failed, MAX_LISTED),
        };
        size += row.encoded_len() + 8;
        if size > MAX_MESSAGE {
            messages.push(message());
            size = row.encoded_len();
        }
        messages.last_mut().expect("there is always one").rows.push(row);
    }
    let last = messages.last_mut().expect("there is always one");
    last.verdict = about.verdict.into();
    last.left_overs = about.left_overs.total;
    last.kept = about.left_overs.kept;
    last.warnings = listed(&about.left_overs.warnings, MAX_WARNINGS);
    last.standings = about.standings.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
    last.counts = counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect::<HashMap<_, _>>();
    last.critical_path = critical_path(plan, ended);
    last.cancelled_by = about.cancelled_by.into();
    last.not_ready = ended.iter().filter(|ended| is_not_ready(ended.readiness)).count() as u32;
    last.complete = true;
    messages
}

/// Returns where a step was fulfilled: the clusters on which it succeeded, or the adapter's address, whichever clusters the adapter
/// wrote to.
pub(super) fn fulfilled_by(plan: &Plan, step: &Step, result: &v1::StepResult) -> Vec<String> {
    match &step.work {
        Work::Adapter(adapter) if result.outcome() == v1::Outcome::Succeeded => {
            vec![plan.adapters[adapter.address].clone()]
        }
        Work::Adapter(_) => Vec::new(),
        Work::Direct(_) => {
            let succeeded = result.targets.iter().filter(|target| target.outcome() == v1::Outcome::Succeeded);
            let clusters = succeeded.filter_map(|target| match &target.target {
                Some(v1::target_result::Target::Cluster(cluster)) => Some(cluster.clone()),
                _ => None,
            });
            clusters.collect()
        }
    }
}

/// Returns the targets on which a step was tried and did not succeed.
pub(super) fn targets_failed(result: &v1::StepResult) -> Vec<String> {
    let failed =
        |target: &&v1::TargetResult| matches!(target.outcome(), v1::Outcome::Failed | v1::Outcome::Indeterminate);
    let name = |target: &v1::TargetResult| match &target.target {
        Some(v1::target_result::Target::Cluster(name) | v1::target_result::Target::AdapterAddress(name)) => {
            Some(name.clone())
        }
        None => None,
    };
    result.targets.iter().filter(failed).filter_map(name).collect()
}

/// Returns the worst readiness of a step's targets; unspecified if readiness was not requested.
pub(super) fn readiness(result: &v1::StepResult) -> v1::Readiness {
    let rank = |readiness: &v1::Readiness| match readiness {
        v1::Readiness::Unspecified => 0,
        v1::Readiness::Ready => 1,
        v1::Readiness::Unknown => 2,
        v1::Readiness::Progressing => 3,
        v1::Readiness::Stalled => 4,
    };
    result.targets.iter().map(v1::TargetResult::readiness).max_by_key(rank).unwrap_or_default()
}

/// Reports whether readiness was requested and not reached.
pub(super) fn is_not_ready(readiness: v1::Readiness) -> bool {
    !matches!(readiness, v1::Readiness::Unspecified | v1::Readiness::Ready)
}

/// Returns the chain of steps that took longest: starts at the step that ended last, and follows from each step the one that it
/// waited for last.
fn critical_path(plan: &Plan, ended: &Steps<Ended>) -> Vec<String> {
    let latest = |steps: &mut dyn Iterator<Item = StepIx>| steps.max_by_key(|ix| (ended[*ix].at, *ix));
    let mut chain = Vec::new();
    let mut next = latest(&mut plan.steps.keys());
    while let Some(ix) = next {
        let step = &plan.steps[ix];
        chain.push(step.id.clone());
        next = latest(&mut step.depends_on.iter().chain(&step.runs_after).copied());
    }
    let mut size = 0;
    let fits = |id: &&String| {
        size += id.len() + 4;
        size <= MAX_PATH
    };
    let kept = chain.iter().take_while(fits).count();
    chain.truncate(kept);
    chain.reverse();
    chain
}

/// Returns the prerequisites that fit into a row of the summary, with short messages. If there are too many, failures come first.
fn briefly_needed(needs: &[v1::PrerequisiteResult]) -> Vec<v1::PrerequisiteResult> {
    let mut needs = needs.to_vec();
    needs.iter_mut().for_each(|need| shorten(&mut need.error, MAX_BECAUSE));
    if needs.iter().map(Message::encoded_len).sum::<usize>() > MAX_NEEDED {
        needs.sort_by_key(|need| need.outcome() == v1::Outcome::Succeeded);
        keep_within(&mut needs, MAX_NEEDED);
    }
    needs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_follows_from_the_endings() {
        use v1::Outcome::{Cancelled, Failed, Indeterminate, RolledBack, Succeeded, Withheld};
        let of = |outcomes: &[v1::Outcome]| verdict(outcomes.iter().copied(), false);
        assert_eq!(of(&[]), v1::Verdict::Succeeded);
        assert_eq!(of(&[Succeeded]), v1::Verdict::Succeeded);
        assert_eq!(of(&[Succeeded, Indeterminate]), v1::Verdict::Partial);
        assert_eq!(of(&[Failed, Withheld]), v1::Verdict::Failed);
        assert_eq!(of(&[Failed, RolledBack]), v1::Verdict::Failed);
        assert_eq!(of(&[Succeeded, Cancelled, Failed]), v1::Verdict::Cancelled);
        assert_eq!(verdict([Succeeded].into_iter(), true), v1::Verdict::Partial);
    }
}
