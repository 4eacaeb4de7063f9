//! Assertions about the outcome of a run, and about its refusal.

use std::collections::BTreeMap;

use switchyard_proto::v1::{self, Change, execute_response::Event};
use switchyard_service::status::{ErrorReason, reason_and_message, reason_of};
use tonic::Status;
use tonic_types::StatusExt as _;

use crate::client::Outcome;

/// Checks the rules for every outcome of a run. The client checks that sequence numbers have no
/// gaps.
pub fn check(outcome: &Outcome, steps: usize) {
    assert!(
        matches!(outcome.events.first().unwrap().event, Some(Event::RunStarted(_))),
        "it begins with the beginning"
    );
    assert!(
        matches!(outcome.events.last().unwrap().event, Some(Event::Summary(_))),
        "the summary comes last"
    );
    assert_eq!(outcome.results.len(), steps, "every step has one result");
    assert_eq!(outcome.summary.rows.len(), steps, "every step has a row");
    assert_eq!(outcome.summary.run_id, outcome.started().unwrap().run_id);
    for row in &outcome.summary.rows {
        let result = outcome.results.iter().find(|result| result.step_id == row.step_id).unwrap();
        assert_eq!(row.outcome(), result.outcome(), "result and row agree on {}", row.step_id);
        let is_plain = row.outcome() == v1::Outcome::Succeeded && result.rolled_back.is_empty();
        assert_eq!(row.because.is_empty(), is_plain, "{row:?}");
        let targets = outcome.targets().filter(|target| target.step_id == row.step_id).count();
        assert_eq!(
            targets,
            result.targets.len(),
            "targets are reported as they end and again with the step"
        );
    }
    let mut counts: Vec<_> = outcome.summary.counts.values().copied().collect();
    counts.sort_unstable();
    assert_eq!(counts.iter().sum::<u32>() as usize, steps, "the counts count everything");
}

/// Returns the failure of a component on a cluster.
#[track_caller]
pub fn failure<'a>(outcome: &'a Outcome, component: &str, cluster: &str) -> &'a v1::Failure {
    let target = outcome.target(component, cluster);
    let target = target
        .unwrap_or_else(|| panic!("no result of {component} on {cluster}: {:?}", outcome.results));
    target
        .error
        .as_ref()
        .unwrap_or_else(|| panic!("{component} did not fail on {cluster}: {target:?}"))
}

/// Checks the failure of a component on the cluster east.
#[track_caller]
pub fn assert_failed(outcome: &Outcome, component: &str, reason: &str, texts: &[&str]) {
    let failure = failure(outcome, component, "east");
    assert_eq!(outcome.outcomes()[component], v1::Outcome::Failed, "{failure:?}");
    assert_eq!(failure.reason, reason, "{failure:?}");
    for text in texts {
        assert!(failure.message.contains(text), "`{text}` is missing in: {}", failure.message);
    }
}

/// Checks that a component was applied on the cluster east, with this change.
#[track_caller]
pub fn assert_applied(outcome: &Outcome, component: &str, change: v1::Change) {
    let target =
        outcome.target(component, "east").unwrap_or_else(|| panic!("no result of {component}"));
    assert_eq!(target.outcome(), v1::Outcome::Succeeded, "{target:?}");
    assert_eq!(target.change(), change, "{target:?}");
}

/// Returns how often a run has reported that a component still waits on the cluster east. It does
/// so at most every five seconds, by the same timers that end the wait, so a machine that delays
/// both adds at most one report.
pub fn waits_reported(outcome: &Outcome, component: &str) -> u64 {
    let east = Some(v1::step_progress::Target::Cluster("east".into()));
    let reports = outcome.events.iter().filter(|event| match &event.event {
        Some(Event::StepProgress(progress)) => {
            progress.step_id == component && progress.target == east
        }
        _ => false,
    });
    reports.count() as u64
}

/// Checks the reason and the code of a refused call.
pub fn refused(status: &Status, reason: ErrorReason) {
    assert_eq!(reason_of(status), Some(reason), "{status:?}");
    assert_eq!(status.code(), reason.status_code());
    assert!(status.message().len() <= 1024);
}

/// Returns the refusal's message for each cluster.
pub fn unusable(status: &Status) -> BTreeMap<String, String> {
    assert_eq!(reason_of(status), Some(ErrorReason::ClusterUnusable), "{status:?}");
    assert!(status.message().len() <= 1024);
    let violations = status.get_details_precondition_failure().unwrap().violations;
    violations.into_iter().map(|violation| (violation.subject, violation.description)).collect()
}

/// Returns the leftover objects that a run reported.
pub fn left_overs(outcome: &Outcome) -> impl Iterator<Item = &v1::LeftOver> {
    outcome.events.iter().filter_map(|event| {
        if let Some(Event::LeftOver(left_over)) = &event.event { Some(left_over) } else { None }
    })
}

/// Returns `REMOVED`, or why the object is kept or was not removed, or else `LEFT`.
pub fn fate(change: Change, kept: Option<&v1::KeptObject>, error: Option<&v1::Failure>) -> String {
    let reason =
        kept.map(|kept| kept.reason.clone()).or(error.map(|failure| failure.reason.clone()));
    reason.unwrap_or(if change == Change::Removed { "REMOVED" } else { "LEFT" }.into())
}

/// Returns the [`fate`] of each left-over, and of each component that was removed or kept, by name.
pub fn fates(outcome: &Outcome) -> BTreeMap<String, String> {
    let targets = outcome.results.iter().flat_map(|result| {
        result.targets.iter().map(|target| (&result.component.as_ref().unwrap().name, target))
    });
    let targets =
        targets.filter(|(_, target)| target.change() == Change::Removed || target.kept.is_some());
    let targets = targets
        .map(|(name, target)| (name.clone(), fate(target.change(), target.kept.as_ref(), None)));
    let left = left_overs(outcome).map(|left_over| {
        (
            left_over.object.clone().unwrap().name,
            fate(left_over.change(), left_over.kept.as_ref(), left_over.error.as_ref()),
        )
    });
    targets.chain(left).collect()
}

/// Returns the number of objects with this change, hooks apart.
pub fn changed(outcome: &Outcome, change: Change) -> usize {
    let targets = outcome.results.iter().flat_map(|result| &result.targets);
    targets.filter(|target| target.hook.is_none() && target.change() == change).count()
}

/// Returns all warnings of a run.
pub fn warnings(outcome: &Outcome) -> String {
    let of_targets = outcome.targets().flat_map(|target| &target.warnings);
    let of_left_overs = left_overs(outcome).flat_map(|left_over| &left_over.warnings);
    of_targets
        .chain(of_left_overs)
        .chain(&outcome.summary.warnings)
        .cloned()
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns the names of the objects whose data a run has deleted.
pub fn deleted_data(outcome: &Outcome) -> Vec<&str> {
    let objects = outcome.summary.deleted_data.iter().flat_map(|deleted| &deleted.object);
    objects.map(|object| object.name.as_str()).collect()
}

/// Returns the violations of a refusal with the reason `STATE_CHANGED`.
#[track_caller]
pub fn changes(refused: Result<Outcome, Status>) -> String {
    let status = refused.unwrap_err();
    assert_eq!(reason_and_message(&status).0, "STATE_CHANGED", "{status:?}");
    let violations = status.get_details_precondition_failure().unwrap().violations;
    let lines = violations
        .iter()
        .map(|violation| format!("{}: {}\n", violation.subject, violation.description));
    lines.collect()
}
