//! Derives the verdict on an adapter's work from its response and the state of the clusters. Pure.

use itertools::Itertools as _;
use switchyard_proto::v1;
use switchyard_service::message;

use super::{AdapterTask, before::StateBeforeCall, look::StateAfterCall};
use crate::{
    actions::{AttemptResult, ClusterCheckResult},
    clients::adapter::Error,
    kubernetes::objects::Change,
    mask::Unmasked,
    plan::{ClusterIx, UnitOutcome},
    policy::responses::{
        Failure, Reason,
        classify::{self, Verdict},
    },
};

/// Returns the result of the step if the adapter is not called at all.
pub(super) fn without_call(
    task: &AdapterTask<'_>,
    before: &[(ClusterIx, StateBeforeCall)],
) -> Option<AttemptResult> {
    let barred = before.iter().filter_map(|(_, before)| match before {
        StateBeforeCall::Barred(verdict) => Some(verdict),
        StateBeforeCall::Kept(_, verdict) => verdict.as_ref(),
        StateBeforeCall::NoObject
        | StateBeforeCall::Absent
        | StateBeforeCall::There { .. }
        | StateBeforeCall::Reserved
        | StateBeforeCall::Shared(_) => None,
    });

    // A refusal is final, so it takes precedence over a verdict that may change with a retry.
    let refusal = barred.clone().find(|verdict| matches!(verdict, Verdict::Refused(_)));
    let Some(lead) = refusal.or_else(|| barred.clone().next()) else {
        let nothing_to_do = before.iter().all(|(_, before)| before.is_idle(task.removes));
        let stays = before.iter().any(|(_, before)| before.is_idle(false));
        let change = if stays { Change::Unchanged } else { Change::Absent };
        return nothing_to_do.then(|| AttemptResult::of_change(change.into()));
    };

    let causes = barred.map(|verdict| verdict.failure().message.clone());
    let why = causes.reduce(|all, cause| message!("{}; {}", all, cause)).unwrap_or_default();
    let message = message!("the adapter at {} was not called: {}", task.address, why);
    Some(AttemptResult::ended(lead.clone().with_message(message)))
}

/// Returns the verdict on a call that was not made, or that the adapter did not act on.
pub(super) fn not_called(error: &Error) -> AttemptResult {
    AttemptResult::ended(classify::adapter_did_nothing(error))
}

/// Returns the verdict on a call that was made.
pub(super) fn judge(
    task: &AdapterTask<'_>,
    response: &Result<Unmasked, Error>,
    looks: &[StateAfterCall],
) -> AttemptResult {
    if task.removes {
        removed(task.address, response, looks)
    } else {
        written(task.address, response, looks)
    }
}

/// Gives the failure of a call to the clusters that it was made for, if no check shows on which of
/// them the work is incomplete. An object as declared proves only a part of an adapter's work.
pub(super) fn share_failure(judged: &AttemptResult, checked: &mut [ClusterCheckResult]) {
    let Err(verdict) = &judged.result else { return };
    if checked.iter().any(|check| check.outcome != UnitOutcome::Succeeded) {
        return;
    }

    let is_unknown = matches!(verdict, Verdict::Unknown(_));
    for check in checked {
        check.outcome = if is_unknown { UnitOutcome::Indeterminate } else { UnitOutcome::Failed };
        check.failure = Some(verdict.failure().clone());
    }
}

fn removed(
    address: &str,
    response: &Result<Unmasked, Error>,
    looks: &[StateAfterCall],
) -> AttemptResult {
    match response {
        Ok(_) if looks.iter().all(StateAfterCall::is_absent) => {
            AttemptResult::of_change(Change::Removed.into())
        }
        Ok(_) if looks.iter().all(|look| look.is_absent() || look.is_unknown()) => {
            acknowledged(address, looks)
        }
        Ok(_) => {
            let text = format!(
                "the adapter at {address} reported that it removed the component, but {}",
                state(looks)
            );
            AttemptResult::refused(Failure::new(Reason::AdapterFailed, text))
        }
        // The object is gone, whatever the adapter answered.
        Err(error) if looks.iter().all(StateAfterCall::is_absent) => {
            AttemptResult::of_change(Change::Removed.into()).with_warning(with_state(error, looks))
        }
        Err(error) => not_done(error, looks),
    }
}

/// Returns the verdict on a call without an OK, if the state of the clusters does not decide.
fn not_done(error: &Error, looks: &[StateAfterCall]) -> AttemptResult {
    AttemptResult::ended(classify::adapter_did_not_finish(error, with_state(error, looks)))
}

fn written(
    address: &str,
    response: &Result<Unmasked, Error>,
    looks: &[StateAfterCall],
) -> AttemptResult {
    let changes: Option<Vec<_>> = looks.iter().map(StateAfterCall::as_declared).collect();
    match (response, changes) {
        (Ok(_), Some(changes)) => AttemptResult::of_change(overall(&changes).into()),
        (Ok(_), None)
            if looks.iter().all(|look| look.is_unknown() || look.as_declared().is_some()) =>
        {
            acknowledged(address, looks)
        }
        (Ok(_), None) => {
            let text = format!("the adapter at {address} answered OK, but {}", state(looks));
            AttemptResult::ended(Verdict::Unknown(Failure::new(Reason::AdapterFailed, text)))
        }
        // Without a response, only an object that has changed since the check before the call shows
        // that the adapter has done its work.
        (Err(error @ (Error::Lost { .. } | Error::Late { .. })), Some(changes))
            if !changes.contains(&Change::Unchanged) =>
        {
            AttemptResult::of_change(overall(&changes).into())
                .with_warning(with_state(error, looks))
        }
        (Err(error), _) => not_done(error, looks),
    }
}

/// Returns the result for an OK that could not be checked on every cluster.
fn acknowledged(address: &str, looks: &[StateAfterCall]) -> AttemptResult {
    let warning = format!(
        "the adapter at {address} answered OK, which could not be checked on every cluster: {}",
        state(looks)
    );
    AttemptResult::of_change(v1::Change::Acknowledged).with_warning(warning)
}

/// Combines the changes on all clusters.
fn overall(changes: &[Change]) -> Change {
    changes.iter().copied().all_equal_value().unwrap_or(Change::Configured)
}

fn state(looks: &[StateAfterCall]) -> String {
    looks.iter().map(StateAfterCall::describe).join("; ")
}

fn with_state(error: &Error, looks: &[StateAfterCall]) -> String {
    format!("{error}; {}", state(looks))
}

#[cfg(test)]
mod tests;
