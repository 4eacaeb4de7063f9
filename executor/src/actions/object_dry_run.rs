//! The dry run of one object on one cluster. A dry run and a comparison both use it.

mod object;
pub(super) mod request;
pub(super) mod schema;
mod trial;

use switchyard_proto::v1;

use self::schema::CrdSchemas;
use super::{
    AttemptRequest, AttemptResult, delete, direct::DirectActions, ports, task::ObjectTask,
};
use crate::{
    plan::{self, ClusterIx},
    policy::responses::{Reason, classify::Verdict},
};

/// Finds out what the run would do to an object on a cluster.
pub(super) async fn try_object(
    direct: &DirectActions,
    schemas: &CrdSchemas,
    what: (&plan::DirectObject, ClusterIx),
    order: &AttemptRequest,
) -> AttemptResult {
    let act = async |task: ObjectTask<'_>| {
        if !direct.cx.plan.undeploys() {
            return object::deploy(task, schemas).await;
        }
        direct.search_before(task.at, order).await;
        Ok(delete::dry_run(&task).await)
    };
    let attempt = Box::pin(direct.attempt(what, order, act)).await;
    let attempt = match attempt.result {
        Err(missing @ Verdict::Unknown(_))
            if attempt.sent == 0 && missing.failure().reason == Reason::KindUnknown =>
        {
            Box::pin(schemas.check(&direct.cx, missing, what, order)).await
        }
        Err(_) if !direct.cx.plan.undeploys() && !direct.cx.is_of_an_adapter(order) => {
            Box::pin(ports::free(direct, what, order, attempt)).await
        }
        _ => attempt,
    };
    if attempt.result.as_ref().is_ok_and(|done| done.change == v1::Change::Configured) {
        schemas.note_change((order.step, what.1));
    }
    // What a dry run cannot determine may succeed, so the deletions that would follow are shown.
    direct.predict(
        (order.step, what.1),
        matches!(attempt.result, Err(Verdict::Refused(_) | Verdict::Again { .. })),
    );
    attempt
}
