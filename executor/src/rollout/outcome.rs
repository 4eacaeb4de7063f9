//! How a task has ended, and how that follows from the events of its run.

use std::{collections::BTreeSet, time::Duration};

use serde_json::json;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{
    self, CancelledBy, Change, DeploymentState, Readiness, RolloutClusterState as State, Verdict,
    execute_response::Event,
};

use super::soak::Counters;

/// Longest cause of a failure, in bytes. The run has the whole text.
pub(crate) const MAX_CAUSE: usize = 512;
/// The reason with which a rollout cancels its runs. A cancel by anybody else fails the cluster.
pub(crate) const STOPPED: &str = "its rollout has failed or was aborted";

#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The run is in progress.
    Started,
    /// The cluster has been healthy for this long in all.
    Watched {
        soaked: Duration,
        counters: Counters,
        warning: String,
    },
    Checked(Preview),
    Done,
    Failed(String, Left),
    /// The run was not started, was cancelled by the rollout, or has lost its executor.
    Interrupted(Left),
    /// An object is no longer as the dry run has found it.
    Outdated,
    Superseded(String),
    /// The author of the rollout lacks a right.
    Denied(String),
}

/// What a run has left on its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Left {
    Untouched,
    RolledBack,
    /// Also if that is not known.
    Changed,
}

/// The result of a dry run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Preview {
    pub(super) diff_id: String,
    pub(super) digest: String,
    pub(super) removals: u32,
    /// The run that the cluster's record names.
    pub(crate) found_run: String,
    pub(super) refusal: Option<String>,
}

impl Outcome {
    /// Judges a run that has ended.
    pub(crate) fn of(task: State, events: &[Event]) -> Self {
        let Some(Event::Summary(summary)) = events.last() else {
            return Self::Failed("its run has ended with an internal error".into(), Left::Changed);
        };
        let left = match summary.state() {
            DeploymentState::Untouched | DeploymentState::Unspecified => Left::Untouched,
            DeploymentState::RolledBack => Left::RolledBack,
            _ => Left::Changed,
        };
        let is_interrupted = match summary.cancelled_by() {
            CancelledBy::Shutdown | CancelledBy::ExecutorLost => true,
            CancelledBy::Caller => summary.cancel_reason == STOPPED,
            _ => false,
        };
        let or_summary = |cause: Option<String>| {
            let stopped =
                Some(&summary.cancel_reason).filter(|it| !it.is_empty()).map(|it| format!("its run was stopped: {it}"));
            cause.or(stopped).or(summary.warnings.first().cloned()).unwrap_or_else(|| "its run did not succeed".into())
        };
        let has_succeeded = summary.verdict() == Verdict::Succeeded;
        match task {
            State::RollingBack if left != Left::Changed => match cause(events, true) {
                Some(why) => Self::Failed(format!("after the rollback: {why}"), Left::RolledBack),
                None => Self::Done,
            },
            _ if is_interrupted && !has_succeeded => Self::Interrupted(left),
            State::RollingBack => Self::Failed(remains(events), left),
            State::Checking => {
                Self::Checked(preview(events, refuses(summary, events).then(|| or_summary(cause(events, false)))))
            }
            State::Testing if has_succeeded && results(events, false).next().is_none() => {
                Self::Failed("the cluster has no record of the test hooks, so none has run".into(), left)
            }
            _ if has_succeeded => Self::Done,
            _ => Self::Failed(or_summary(cause(events, false)), left),
        }
    }
}

/// Returns the results of a run, or those of its rollback, and in either case those of recorded hooks.
fn results(events: &[Event], of_rollback: bool) -> impl Iterator<Item = &v1::TargetResult> {
    events.iter().flat_map(move |event| match event {
        Event::TargetResult(result) if !of_rollback => std::slice::from_ref(result),
        Event::StepResult(step) if of_rollback => &step.rolled_back[..],
        Event::RecordedHook(result) => std::slice::from_ref(result),
        _ => &[],
    })
}

fn left_overs(events: &[Event]) -> impl Iterator<Item = &v1::LeftOver> {
    events.iter().filter_map(|event| if let Event::LeftOver(it) = event { Some(it) } else { None })
}

/// Reports whether a dry run has found a reason not to deploy. That it cannot judge an object, such as one whose webhook the plan
/// itself installs, is none.
fn refuses(summary: &v1::RunSummary, events: &[Event]) -> bool {
    let has = |outcome| results(events, false).any(|it| it.outcome() == outcome);
    let is_only_unsure =
        has(v1::Outcome::Indeterminate) && !has(v1::Outcome::Failed) && left_overs(events).all(|it| it.error.is_none());
    summary.verdict() == Verdict::Cancelled || (summary.verdict() != Verdict::Succeeded && !is_only_unsure)
}

/// Returns what has gone wrong first.
fn cause(events: &[Event], of_rollback: bool) -> Option<String> {
    let of_result = |it: &v1::TargetResult| match (&it.error, &it.object) {
        (Some(error), _) => (of_rollback || it.outcome() != v1::Outcome::Cancelled).then(|| error.message.clone()),
        (None, Some(object)) if !matches!(it.readiness(), Readiness::Unspecified | Readiness::Ready) => {
            Some(format!("{} {}: {}", object.kind, object.name, it.warnings.last().map_or("not ready", String::as_str)))
        }
        _ => None,
    };
    results(events, of_rollback)
        .find_map(of_result)
        .or_else(|| left_overs(events).find_map(|it| Some(it.error.clone()?.message)))
}

/// Says how far a rollback has got. Often only one object stays, such as a CRD that its chart wants kept.
fn remains(events: &[Event]) -> String {
    let why = cause(events, true).unwrap_or_else(|| "its last run names the changes that may remain".into());
    let objects: Vec<_> = results(events, true).filter(|it| it.hook.is_none()).collect();
    let (reverted, all) = (objects.iter().filter(|it| it.error.is_none()).count(), objects.len());
    format!(
        "the rollback has reverted {reverted} of {all} objects; {}",
        why.trim_start_matches("not rolled back, because ")
    )
}

fn preview(events: &[Event], refusal: Option<String>) -> Preview {
    let (mut shown, mut observed) = (BTreeSet::new(), BTreeSet::new());
    for it in results(events, false) {
        let fields: Vec<_> = it.diff.iter().map(|it| [&it.path, &it.before, &it.after, &it.unified_diff]).collect();
        let (hook, error) = (it.hook.as_ref().map(|it| &it.event), it.error.as_ref().map(|it| &it.reason));
        shown.insert(json!([it.step_id, it.change, it.recreated, fields, it.diff_left_out, hook, error]).to_string());
        observed.insert(json!([it.step_id, it.observed]).to_string());
    }
    for it in left_overs(events) {
        let v1::ObjectRef { kind, namespace, name, uid, .. } = it.object.clone().unwrap_or_default();
        shown.insert(json!([kind, namespace, name, it.change]).to_string());
        observed.insert(uid);
    }
    let digest = |of: serde_json::Value| hex::encode(&Sha256::digest(of.to_string())[..16]);
    let diff_id = digest(json!(shown));
    let removals =
        left_overs(events).filter(|it| matches!(it.change(), Change::Removed | Change::Absent)).count() as u32;
    Preview { digest: digest(json!([diff_id, observed])), diff_id, removals, found_run: String::new(), refusal }
}
