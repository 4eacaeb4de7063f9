//! Finds the objects that give the run its own rights, among those that it is about to delete.

use std::sync::Arc;

use futures::future::join_all;
use serde_json::Value;

use super::{context::Context, inventory::Labelled, task::ObjectTask};
use crate::plan::{
    ClusterIx, Step, StepIx,
    relations::{Relations, may_give_rights},
    removal::OwnRights,
};

/// Returns those among the objects of the steps that `is_deleted` accepts, on whichever cluster.
pub(super) async fn of_steps(
    cx: &Context,
    is_deleted: impl Fn(&(StepIx, &Step)) -> bool,
) -> Arc<OwnRights> {
    let objects =
        cx.plan.steps.iter_enumerated().filter(is_deleted).flat_map(|(_, step)| step.objects());
    let objects =
        objects.filter(|object| may_give_rights(&object.head.api_version, &object.head.kind));
    let objects: Vec<_> =
        objects.map(|object| (cx.plan.to_remove(object), cx.plan.relations(object))).collect();
    let mut own = OwnRights::default();
    if !objects.is_empty() && !cx.plan.dry_run {
        let users: Vec<_> = cx.sites.iter().map(|site| site.cluster.user()).collect();
        let mut users: Vec<_> = join_all(users).await.into_iter().flatten().collect();
        users.dedup();
        for user in users {
            own.add(user, objects.iter().map(|(object, relations)| (*object, relations)))
        }
    }
    cx.state.own_rights.get_or_init(|| own.into()).clone()
}

/// Returns those among the left-overs on a cluster, if they are pruned.
pub(super) async fn of_left_overs(cx: &Context, at: ClusterIx, objects: &[&Labelled]) -> OwnRights {
    let mut own = OwnRights::default();
    let has_some =
        objects.iter().any(|object| may_give_rights(&object.kind.api_version, &object.kind.kind));
    if has_some
        && cx.plan.prunes()
        && !cx.plan.dry_run
        && let Some(user) = cx.cluster(at).user().await
    {
        let objects = objects.iter().map(|object| (object.live().to_remove(), &object.relations));
        own.add(user, objects);
    }
    own
}

/// Reports whether the `live` object of a step is one of them.
pub(super) async fn is_own(task: &ObjectTask<'_>, live: &Value) -> bool {
    let object = task.cx.plan.to_remove(task.object);
    if !may_give_rights(object.api_version, object.kind) {
        return false;
    }
    let Some(user) = task.cluster.user().await else { return false };

    let relations = Relations::of(object.api_version, object.kind, object.namespace, live);
    let mut own = OwnRights::default();
    own.add(user, [(object, &relations)].into_iter());
    own.include(object)
}
