//! Handles a Service that is refused because its node port or address is taken. After a rename, a
//! left-over of its design has them: the prune waits for the new Service, which would wait for the
//! prune.

use itertools::Itertools as _;
use serde_json::Value;
use switchyard_proto::v1::{self, Evidence};
use switchyard_service::{message, message::UserMessage};

use super::{
    AttemptRequest, AttemptResult, LeftOverResult,
    apply::refusal,
    direct::DirectActions,
    inventory::Labelled,
    manifests,
    prune::Pruner,
    task::{ObjectTask, applied_object, done},
};
use crate::{
    kubernetes::objects::{Change, metadata::MetadataPatcher},
    plan::{self, ClusterIx},
    policy::{
        fields,
        responses::{
            Failure, Reason, capped,
            classify::{self, Subject, Verdict},
        },
    },
};

/// Returns what becomes of an attempt at an object. Most are returned as they are.
pub(super) async fn free(
    direct: &DirectActions,
    what: (&plan::DirectObject, ClusterIx),
    order: &AttemptRequest,
    attempt: AttemptResult,
) -> AttemptResult {
    let head = &what.0.head;
    let refused = match &attempt.result {
        Err(Verdict::Refused(failure))
            if failure.reason == Reason::Invalid
                && (&*head.api_version, &*head.kind) == ("v1", "Service") =>
        {
            failure.clone()
        }
        _ => return attempt,
    };
    let act = async |task: ObjectTask<'_>| make_room(direct, &task, refused).await;
    let AttemptResult { result, warnings, .. } = Box::pin(direct.attempt(what, order, act)).await;
    AttemptResult { result, warnings: [attempt.warnings, warnings].concat(), ..attempt }
}

/// Prunes the left-overs that are in the way, if the run may. Fails with the verdict on the Service
/// unless this is a dry run.
async fn make_room(
    direct: &DirectActions,
    task: &ObjectTask<'_>,
    refused: Failure,
) -> Result<AttemptResult, Verdict> {
    let plan = &task.cx.plan;
    let conflicting = conflicting_services(direct, task).await;
    if conflicting.is_empty() && plan.dry_run {
        return Err(Verdict::Refused(refused));
    }
    if conflicting.is_empty() {
        return Err(classify::invalid_service(refused, plan.time_on_cluster()));
    }
    let (found, live): (Vec<_>, Vec<_>) = conflicting.into_iter().unzip();
    let names = found
        .iter()
        .map(|holder| format!("{}/{}", holder.metadata.namespace, holder.metadata.name))
        .join(", ");
    let blocked = |way_out: UserMessage| {
        let text = message!(
            "{} needs the node port or address of Service {names}, which an earlier version of the \
             deployment left; {}",
            task.name(),
            way_out
        );
        Verdict::Refused(Failure { message: text.map(capped), ..refused.clone() })
    };
    // A rollback could not bring it back.
    if !plan.prunes() || plan.options.on_failure() == v1::OnFailure::RollBack {
        return Err(blocked(
            "delete that Service, or deploy with a prune and without a rollback, which deletes it \
             first"
                .into(),
        ));
    }
    // The API server has refused the port before it looked at the rest.
    refusal::validate_as_new(task, &live).await?;
    let fates = Pruner::new(direct, &task.order.stop).ahead(task.at, &found).await;
    if fates.iter().filter(|left_over| matches!(left_over.fate, LeftOverResult::Gone(_))).count()
        < found.len()
    {
        let kept = fates.iter().find_map(|left_over| left_over.kept.as_ref());
        return Err(blocked(
            kept.map_or_else(|| "it could not be deleted".into(), |kept| kept.about("it")),
        ));
    }
    if !plan.dry_run {
        return Err(classify::room_made(&task.subject, &names, plan.time_on_cluster()));
    }
    let change = if task.listed().await.is_some() { Change::Configured } else { Change::Created };
    let applied = applied_object(&task.subject, change);
    let warning =
        format!("Service {names} would be pruned first, because it has the node port or address");
    Ok(AttemptResult::done(done(&task.subject, applied, Evidence::Read), 0).with_warning(warning))
}

/// Returns the left-over Services that have what the task's Service asks for.
async fn conflicting_services<'a>(
    direct: &'a DirectActions,
    task: &ObjectTask<'_>,
) -> Vec<(&'a Labelled, Value)> {
    let wanted = fields::allocated(&manifests::parse(task.object));
    let mut conflicting = Vec::new();
    for other in direct.inventory.others(task.at) {
        if wanted.is_empty() || (&*other.kind.api_version, &*other.kind.kind) != ("v1", "Service") {
            continue;
        }
        let subject = &Subject {
            namespace: &other.metadata.namespace,
            name: &other.metadata.name,
            ..task.subject.clone()
        };
        if let Ok(Some(live)) = (MetadataPatcher { subject, ..task.records() }).read().await
            && fields::allocated(&live).iter().any(|allocation| wanted.contains(allocation))
        {
            conflicting.push((other, live));
        }
    }
    conflicting
}
