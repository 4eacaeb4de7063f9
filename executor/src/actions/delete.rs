//! Deletes a step's object from a cluster, or asks what that would do.

use std::sync::OnceLock;

use switchyard_proto::v1::{Evidence, KeepReason};
use tokio::time::Instant;

use super::{
    AttemptResult, UnitSuccess,
    gone::WorkloadNeeds,
    shared_map::{self, SharedMap},
    task::{ObjectTask, after_lost_response, applied_object, done},
};
use crate::{
    kubernetes::objects::{
        Change,
        apply::AppliedObject,
        look_back,
        remove::{self, RemovalOutcome, Removed},
    },
    plan::{ClusterIx, StepIx},
    policy::{responses::classify::Verdict, resume::ResumeState},
    wire::Metadata,
};

/// The uid of each object of an undeploy as the first attempt saw it. A later attempt leaves a new
/// object of that name in place.
pub(super) type FirstSeenUids = SharedMap<(StepIx, ClusterIx), OnceLock<String>>;

/// Deletes the object, and waits for the proof that it is gone.
pub(super) async fn delete(task: &ObjectTask<'_>, uids: &FirstSeenUids) -> AttemptResult {
    let ObjectTask { cluster, subject, order, .. } = task;
    let first_seen = shared_map::entry(uids, task.unit());
    if let Some(uid) = uid_before(&task.cx.earlier, task.unit()) {
        first_seen.get_or_init(|| uid.clone());
    }
    // Later attempts read the object, since an earlier one may have changed it.
    let listed = if order.attempt == 1 { task.inventory.seen_before(task.unit()) } else { None };
    let listed = listed.and_then(|seen| seen.labelled.as_ref()).map(|labelled| &labelled.metadata);
    let listed = listed.filter(|metadata| first_seen.get().is_none_or(|uid| *uid == metadata.uid));
    let outcome = remove_in_turn(task, &first_seen, listed, order.response_deadline).await;
    match outcome.result {
        Err(Verdict::Refused(failure)) if order.lost_since.is_some() => {
            let seen = look_back::removed(cluster, subject, &task.resource).await;
            let result = after_lost_response(seen, failure).map(|applied| {
                done(
                    subject,
                    AppliedObject { namespace: subject.namespace.to_owned(), ..applied },
                    Evidence::Read,
                )
            });
            AttemptResult::new(result, outcome.sent, outcome.warnings)
        }
        _ => into_attempt(task, outcome),
    }
}

/// Deletes the object once what needs it is gone, and waits for what has to go before the next
/// deletions.
pub(super) async fn remove_in_turn(
    task: &ObjectTask<'_>,
    first_seen: &OnceLock<String>,
    listed: Option<&Metadata>,
    response_deadline: Instant,
) -> RemovalOutcome {
    let order = task.order;
    let waits = task.removal_wait();
    let began = Instant::now();
    Box::pin(waits.for_operators()).await;

    // The wait may have used up the time for a response.
    let response_deadline = order.deadline.min(response_deadline + began.elapsed());
    let removal = task.removal(first_seen);
    let accepted = || order.progress.written();
    let mut outcome =
        remove::remove(task.cluster, &removal, listed, response_deadline, order.deadline, accepted)
            .await;

    if let Ok(Removed { change: Change::Removed, uid, .. }) = &outcome.result {
        let warning = Box::pin(waits.for_owned(uid, WorkloadNeeds::OfStep(order.step))).await;
        outcome.warnings.extend(warning.map(Into::into));
    }
    outcome
}

/// Deletes the object in a dry run.
pub(super) async fn dry_run(task: &ObjectTask<'_>) -> AttemptResult {
    Box::pin(task.removal_wait().for_operators()).await;

    let first_seen = OnceLock::new();
    into_attempt(
        task,
        remove::dry_run(task.cluster, &task.removal(&first_seen), task.order.response_deadline)
            .await,
    )
}

/// Returns the uid that a step's object had before an earlier owner of the run began to undeploy.
pub(super) fn uid_before(
    earlier: &ResumeState,
    (step, at): (StepIx, ClusterIx),
) -> Option<&String> {
    earlier.listed.get(&at)?.uids.get(&step.0)
}

/// Returns the result of a deletion. Its evidence is the response to the DELETE, or what was read
/// or watched after it.
pub(super) fn into_attempt(
    task: &ObjectTask<'_>,
    RemovalOutcome { result, mut warnings, sent }: RemovalOutcome,
) -> AttemptResult {
    let Removed { change, uid, proven_by_response, kept } = match result {
        Ok(removed) => removed,
        Err(verdict) => return AttemptResult::new(Err(verdict), sent, warnings),
    };

    let applied = AppliedObject { uid, ..applied_object(&task.subject, change) };
    let evidence = if proven_by_response { Evidence::Written } else { Evidence::Read };
    let shared_with = kept.as_ref().and_then(|kept| kept.shared_with.clone());
    let mut result = Ok(UnitSuccess { shared_with, ..done(&task.subject, applied, evidence) });
    if let Some(kept) = &kept {
        match kept.as_failure(&task.name()) {
            Some(failure) => result = Err(Verdict::Refused(failure)),
            // The caller has asked for that, or has not asked for anything else.
            None if kept.reason == KeepReason::Disowned || kept.is_for_data() => {}
            // For clients that do not know `kept`.
            None => warnings.push(kept.about("it")),
        }
    }
    AttemptResult { kept: kept.map(Box::new), ..AttemptResult::new(result, sent, warnings) }
}
