//! Finds the objects that are somebody else's although an apply would not conflict. They belong to
//! a Helm release, or to another copy of the design, which has the same field manager.

use serde_json::Value;
use switchyard_proto::v1::Existing;
use switchyard_service::wording::phrases::SET_EXISTING_TAKE_OVER;

use super::{adjust, hold::UntouchedObject};
use crate::{
    actions::{inventory::deadline_of, task::ObjectTask},
    kubernetes::objects::apply::OwnershipDiff,
    policy::{
        deletion::is_kept_crd,
        ownership::{Owner, helm::Release},
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason, capped},
        },
        write,
    },
    wire::Metadata,
};

/// Number of differing fields that a message names.
const NAMED: usize = 5;

/// Returns the object if it is a Helm release's and stays as it is.
///
/// # Errors
///
/// Refuses an object that the run may not write.
pub(in crate::actions) async fn look(
    task: &ObjectTask<'_>,
) -> Result<Option<Box<UntouchedObject>>, Verdict> {
    if task.seen.is_some() || task.tracking.is_some() {
        return refuse_of_copy(task).await.map(|()| None);
    }

    if !is_guarded(task)
        || !task
            .inventory
            .may_be_of_helm(
                task.cx,
                task.at,
                (&task.subject, &task.resource),
                deadline_of(task.order),
            )
            .await
    {
        return Ok(None);
    }

    match task.read().await {
        Ok(Some(live)) => of_release(task, &live).await,
        Err(again @ Verdict::Again { .. }) => Err(again),
        // The apply reports a refusal itself, and no run deletes an object that Helm has too.
        Ok(None) | Err(_) => Ok(None),
    }
}

/// Reports whether the object is checked for belonging to a Helm release. It is not if the design
/// has an id of its own, since such a design is deployed without a list. Nor is it if the plan
/// names charts of a registry, since their releases may contain objects of the design.
fn is_guarded(task: &ObjectTask<'_>) -> bool {
    let is_direct = !task.is_of_an_adapter() && !task.is_protected() && !task.cx.plan.names_charts;
    is_direct && task.cx.state.instance.is_derived && !task.options().adopts_from_helm
}

/// Does the same as [`look`] for an object that was read.
pub(in crate::actions) async fn of_release(
    task: &ObjectTask<'_>,
    live: &Value,
) -> Result<Option<Box<UntouchedObject>>, Verdict> {
    let metadata = Metadata::of(live);
    let instance = &task.cx.state.instance;
    let Some(release) = Release::of(&metadata) else { return Ok(None) };

    // The client that renders a chart has checked that a release of the same name is gone, or takes
    // that release over.
    let is_own_release = release.is(instance) && task.cx.plan.sources.chart_on(task.at).is_some();
    if is_own_release || !is_guarded(task) || instance.owner_of_planned(&metadata) != Owner::Nobody
    {
        return Ok(None);
    }

    // Helm too leaves an existing CRD alone that a chart has in its `crds` folder.
    let is_left = is_kept_crd(task.object)
        || (write::may_share(task.options().existing, &task.object.head)
            && differing(task).await?.is_empty());
    if is_left {
        let warning = capped(&format!("it belongs to {release}, and was left as it is"));
        return Ok(Some(UntouchedObject::read(task, live, vec![warning]).into()));
    }

    let text = format!(
        "{} belongs to {release}; remove it from that release or from this deployment, or \
         {SET_EXISTING_TAKE_OVER}",
        classify::name(&task.subject)
    );
    Err(Verdict::Refused(Failure::new(Reason::NotOurs, capped(&text))))
}

/// Refuses to change an object that so far only other copies use, such as a ClusterRoleBinding
/// whose subjects are in their namespace.
pub(in crate::actions) async fn refuse_of_copy(task: &ObjectTask<'_>) -> Result<(), Verdict> {
    let (Some(tracking), Some(copies)) = (&task.tracking, task.cluster.copies.get()) else {
        return Ok(());
    };

    let is_only_of_copies = tracking.default_namespaces.is_subset(copies)
        && !tracking.default_namespaces.contains(&task.options().default_namespace);
    if !is_only_of_copies
        || task.proven().is_some()
        || task.options().existing == Existing::TakeOver
    {
        return Ok(());
    }

    let fields = differing(task).await?;
    if fields.is_empty() {
        return Ok(());
    }

    let text = format!(
        "{} belongs to the deployment of the same name in namespace {}, and differs in {}; give \
         one of the two another name, or {SET_EXISTING_TAKE_OVER}",
        classify::name(&task.subject),
        tracking.namespaces(),
        fields.join(", ")
    );
    Err(Verdict::Refused(Failure::new(Reason::OwnedByDesign, capped(&text))))
}

/// Returns the first fields that an apply would change, apart from the ownership metadata.
async fn differing(task: &ObjectTask<'_>) -> Result<Vec<String>, Verdict> {
    let applied =
        Box::pin(adjust::dry_run(task, &task.patch(true).await, OwnershipDiff::Aside, None))
            .await
            .result?;
    Ok(applied.diff.into_iter().take(NAMED).map(|field| field.path).collect())
}
