//! The checkpoints that follow-ups and the runs of a rollout begin with.
//!
//! Both prune, or roll back, long after the run that has deployed. A new run then inherits
//! the record of the deploying run up to its last step, and goes on as that run would have. So
//! there is one way to prune and one to roll back, and no step is carried out twice.

use std::collections::HashMap;

use bytes::Bytes;
use prost::Message as _;
use switchyard_proto::v1::{self, execute_response::Event};

use super::checkpoint::{Checkpoint, ClusterRecord, decoded, encoded};
use crate::{plan::StepIx, policy::deployment::Deployment};

/// Encoded checkpoints, which may hold secrets.
#[derive(derive_more::Debug)]
#[debug("InheritedCheckpoints")]
pub(crate) struct InheritedCheckpoints(pub(crate) Vec<Bytes>);

/// Returns the checkpoint for what a cluster records when a run begins.
pub(crate) fn of_record(record: Option<&Deployment>) -> Bytes {
    encoded(Checkpoint::OfRollout(serde_json::json!(record).to_string()))
}

/// Does the same for the cluster at this position of a revertible run.
pub(crate) fn of_record_on(cluster: u32, record: Option<&Deployment>) -> Bytes {
    let json = serde_json::json!(record).to_string();
    encoded(Checkpoint::RecordBefore(ClusterRecord { cluster, json }))
}

/// Returns the checkpoints of a follow-up that prunes after the run with these events. The
/// checkpoints of that run may have been erased, and the new search replaces them.
pub(crate) fn to_prune(events: Vec<Event>, spared: Vec<v1::SparedObject>) -> InheritedCheckpoints {
    let mut checkpoints = after(events, Vec::new(), None);
    checkpoints.extend(spared.into_iter().map(Checkpoint::Spared).map(encoded));
    checkpoints.push(encoded(Checkpoint::FollowsUp(())));
    InheritedCheckpoints(checkpoints)
}

/// Returns the checkpoints of a follow-up that reverts the run with these events and checkpoints.
pub(crate) fn to_revert(
    events: Vec<Event>,
    checkpoints: Vec<Bytes>,
    reason: String,
) -> InheritedCheckpoints {
    let mut checkpoints = after(events, checkpoints, Some(reason));
    checkpoints.push(encoded(Checkpoint::FollowsUp(())));
    InheritedCheckpoints(checkpoints)
}

/// Returns what the cluster has recorded when the run with these checkpoints began.
pub(crate) fn record_in(checkpoints: &[Bytes]) -> Option<Deployment> {
    let Checkpoint::OfRollout(json) = decoded(checkpoints.first()?)? else { return None };
    serde_json::from_str(&json).ok()
}

/// Returns the objects that the run with these checkpoints has found and may have changed, as JSON.
pub(crate) fn formers_in(checkpoints: &[Bytes]) -> HashMap<StepIx, Bytes> {
    let mut formers = HashMap::new();
    for checkpoint in checkpoints {
        if let Some(Checkpoint::Former(former)) = decoded(checkpoint)
            && let Some(object) = former.in_planned_version.or(former.object)
        {
            formers.entry(StepIx(former.unit.step)).or_insert(object);
        }
    }
    formers
}

/// Returns the checkpoints of a run that follows the run with these events and checkpoints. The new
/// run rolls back if `reverts` gives a reason.
pub(crate) fn after(
    events: Vec<Event>,
    mut checkpoints: Vec<Bytes>,
    reverts: Option<String>,
) -> Vec<Bytes> {
    checkpoints.retain(|checkpoint| match decoded(checkpoint) {
        Some(
            Checkpoint::OfRollout(_)
            | Checkpoint::Searched(_)
            | Checkpoint::Stopped(_)
            | Checkpoint::RollingBack(_),
        ) => false,
        // A rollout deploys without pruning, so that run has noted left-overs that stay and the
        // objects that they need. A rollback drops these notes, or it could not delete such an
        // object after creating it. It keeps only the facts about deleted objects.
        Some(Checkpoint::Fact(fact)) => reverts.is_none() || !fact.gone.is_empty(),
        Some(Checkpoint::Changed(_)) => reverts.is_some(),
        // A prune keeps the former objects too, to mask the former values of Secrets.
        _ => true,
    });

    let of_steps = events.into_iter().filter(|event| match event {
        Event::StepResult(result) => result.rolled_back.is_empty(),
        other => matches!(other, Event::StepStarted(_) | Event::TargetResult(_)),
    });
    let inherited =
        of_steps.map(|event| v1::ExecuteResponse { event: Some(event), ..Default::default() });
    checkpoints.extend(
        inherited.map(|response| encoded(Checkpoint::Inherited(response.encode_to_vec().into()))),
    );

    checkpoints.extend(reverts.map(|why| encoded(Checkpoint::Reverts(why))));
    checkpoints
}
