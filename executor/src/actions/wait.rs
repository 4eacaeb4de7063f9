//! Waits until an object that was written, or left as it is, is served or ready.

use switchyard_proto::v1::Evidence;

use super::{
    Done, Ready,
    inventory::Seen,
    task::{Task, done},
};
use crate::{
    kubernetes::objects::{
        Change,
        apply::Applied,
        definition,
        readiness::{self, Awaited},
    },
    mask::Secrets,
    policy::{readiness::Written, responses::classify::Verdict},
};

/// Waits until a CRD is served and, if the plan asks for that, until any other object is ready. Returns the step's success.
/// `shared_with` is the other design that the object belongs to.
pub(super) async fn conclude(
    task: &Task<'_>,
    applied: Applied,
    evidence: Evidence,
    shared_with: Option<&str>,
) -> Result<Done, Verdict> {
    let waits = task.options().wait_until_ready;
    let readiness = if task.object.head.is_definition() {
        Box::pin(until_served(task, evidence)).await?;
        waits.then(Ready::served)
    } else if waits {
        Some(Box::pin(until_ready(task, &applied, shared_with.unwrap_or(&task.cx.plan.design.id))).await)
    } else {
        None
    };
    Ok(Done { readiness, ..done(&task.subject, applied, evidence) })
}

async fn until_served(task: &Task<'_>, evidence: Evidence) -> Result<(), Verdict> {
    let Task { cluster, object, order, subject, .. } = task;
    // The list has shown the conditions of an unchanged CRD, and reading it again would take as long as the list. One
    // that is create-only is left without checking that the list is still current.
    let listed = task.seen.filter(|seen| seen.is_proven && evidence == Evidence::Listed && !task.policy.is_create_only);
    if let Some(crd) = listed.and_then(|seen| seen.crd.as_ref())
        && definition::is_served(cluster, crd, order.answer_deadline).await
    {
        return Ok(());
    }
    order.progress.written();
    definition::served(cluster, subject.api_version, subject.name, &object.manifest, &order.stop, order.deadline).await
}

/// Waits until the object, which has the ownership label of the design `design_id`, is ready.
async fn until_ready(task: &Task<'_>, applied: &Applied, design_id: &str) -> Ready {
    let Task { cx, cluster, order, subject, .. } = task;
    order.progress.written();
    let masked = |report| Ready::masked(report, &Secrets::around(&task.object.manifest, &cx.secrets));
    let awaited = Awaited {
        report: &|report| order.progress.waiting(masked(report)),
        subject: subject.clone(),
        resource: &task.resource,
        design_id,
        written: Written {
            object: serde_json::from_slice(&applied.body).ok(),
            listed: task.inventory.seen_before(task.unit()).and_then(Seen::object),
            // An attempt whose response was lost may have made the change.
            is_unchanged: applied.change == Change::Unchanged && order.lost_since.is_none(),
        },
        is_required: task.options().require_ready,
    };
    masked(readiness::until_ready(cluster, awaited, &order.stop, order.deadline).await)
}
