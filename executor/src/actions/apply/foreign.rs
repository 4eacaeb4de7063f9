//! Finds the objects that are somebody else's although an apply would not conflict. They belong to
//! no design, to a Helm release, or to another copy of the design with the same field manager.

use serde_json::Value;
use switchyard_proto::v1::Existing;
use switchyard_service::{message, message::options::TAKE_OVER};

use super::{adjust, hold::UntouchedObject};
use crate::{
    actions::{
        inventory::deadline_of,
        task::{
            ObjectTask,
            adoption::{self, Permission},
        },
    },
    kubernetes::objects::apply::OwnershipDiff,
    policy::{
        deletion::is_kept_crd,
        ownership::{Owner, helm::Release},
        responses::{
            Reason, capped,
            classify::{self, Verdict},
        },
        write,
    },
    wire::Metadata,
};

/// Number of differing fields that a message names.
const NAMED: usize = 5;

/// Returns the object if it belongs to no design and stays as it is.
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

    // A Namespace has been read already.
    let is_checked = task.object.head.is_namespace() && !task.is_of_an_adapter();
    let options = task.options();
    let adopts_anything =
        task.cx.plan.adopts_from_helm && options.existing() != Existing::RefuseUnmarked;
    if is_checked || adopts_anything {
        return Ok(None);
    }

    let object = (&task.subject, &task.resource);
    if !task.inventory.may_be_unowned(task.cx, task.at, object, deadline_of(task.order)).await {
        return Ok(None);
    }

    match read(task).await? {
        Some(live) => of_unowned(task, &live).await,
        None => Ok(None),
    }
}

/// Reads the object to learn who owns it. Returns `None` if it does not exist, or if the
/// credentials may not write it either, which the apply then reports.
pub(super) async fn read(task: &ObjectTask<'_>) -> Result<Option<Value>, Verdict> {
    match task.read_before_write().await {
        Err(Verdict::Refused(failure)) if classify::lacks_rights(&failure) => Ok(None),
        result => result,
    }
}

/// Does the same as [`look`] for an object that was read.
pub(in crate::actions) async fn of_unowned(
    task: &ObjectTask<'_>,
    live: &Value,
) -> Result<Option<Box<UntouchedObject>>, Verdict> {
    let metadata = Metadata::of(live);
    if task.is_protected() || task.owner(&metadata) != Owner::Nobody {
        return Ok(None);
    }
    // Once it is gone, the run can create its own object.
    if metadata.deletion_timestamp.is_some() {
        return Err(classify::being_deleted(&task.subject));
    }

    let release = if may_take_from_helm(task, &metadata) { None } else { Release::of(&metadata) };
    let permission = adoption::permission(task, &metadata);
    if release.is_none() && permission == Permission::Granted {
        return Ok(None);
    }

    if is_usable_as_it_is(task).await? {
        let owner =
            release.map_or_else(|| "no deployment".to_string(), |release| release.to_string());
        let warning = capped(&format!("it belongs to {owner}, and was left as it is"));
        return Ok(Some(UntouchedObject::read(task, live, vec![warning.into()]).into()));
    }

    match (release, permission) {
        (Some(release), _) => {
            let text = message!(
                "{} belongs to {release}; remove it from that release or from this deployment, or \
                 add {}",
                task.name(),
                TAKE_OVER
            );
            Err(Verdict::refused(Reason::NotOurs, text.map(capped)))
        }
        (None, Permission::Missing) => Err(adoption::refusal(task)),
        (None, _) => Ok(None),
    }
}

/// Reports whether an object of a Helm release counts as one that nobody owns. The releases of a
/// registry's charts may contain objects of the design.
fn may_take_from_helm(task: &ObjectTask<'_>, metadata: &Metadata) -> bool {
    task.cx.plan.adopts_from_helm
        || task.cx.plan.names_charts
        || task.is_of_an_adapter()
        || adoption::is_of_own_release(task, metadata)
}

/// Reports whether the run can succeed without writing somebody else's object. Helm too leaves an
/// existing CRD alone that a chart has in its `crds` folder.
async fn is_usable_as_it_is(task: &ObjectTask<'_>) -> Result<bool, Verdict> {
    if task.is_of_an_adapter() {
        return Ok(false);
    }
    Ok(is_kept_crd(task.object)
        || (write::may_share(task.options().existing(), &task.object.head)
            && differing(task).await?.is_empty()))
}

/// Refuses to change an object that so far only other copies use, such as a ClusterRoleBinding
/// whose subjects are in their namespace.
pub(in crate::actions) async fn refuse_of_copy(task: &ObjectTask<'_>) -> Result<(), Verdict> {
    let (Some(tracking), Some(copies)) = (&task.tracking, task.cluster.copies.get()) else {
        return Ok(());
    };

    let is_only_of_copies = tracking.default_namespaces.is_subset(copies)
        && !tracking.default_namespaces.contains(&task.options().default_namespace);
    if !is_only_of_copies || task.proven().is_some() || task.takes_objects() {
        return Ok(());
    }

    let fields = differing(task).await?;
    if fields.is_empty() {
        return Ok(());
    }

    let text = message!(
        "{} belongs to the deployment of the same name in namespace {}, and differs in {}; give \
         one of the two another name, or add {}",
        task.name(),
        tracking.namespaces(),
        fields.join(", "),
        TAKE_OVER
    );
    Err(Verdict::refused(Reason::OwnedByDesign, text.map(capped)))
}

/// Returns the first fields that an apply would change, apart from the ownership metadata.
async fn differing(task: &ObjectTask<'_>) -> Result<Vec<String>, Verdict> {
    let applied =
        Box::pin(adjust::dry_run(task, &task.patch(true).await, OwnershipDiff::Aside, None))
            .await
            .result?;
    Ok(applied.diff.into_iter().take(NAMED).map(|field| field.path).collect())
}
