//! Decides whether a run may adopt an existing object that no design owns. An undeploy deletes what
//! was adopted, so that happens only on request.

use switchyard_proto::v1::Existing;
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{ADOPT, DEFAULT_NAMESPACE},
    },
};

use super::ObjectTask;
use crate::{
    plan::kind::group,
    policy::{
        ownership::helm::Release,
        responses::classify::{self, Verdict},
        write::{self, WriteTreatment},
    },
    wire::Metadata,
};

/// The field manager of the controllers that create objects in every namespace.
const CONTROLLER_MANAGER: &str = "kube-controller-manager";

/// Why a run may adopt an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::actions) enum Permission {
    /// The options ask for it, or the object is nobody else's.
    Granted,
    /// The caller has approved a preview that listed the object.
    Approved,
    /// The run is a preview, and lists the object for approval.
    Proposed,
    Missing,
}

/// The state of an object in an approved preview.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::actions) enum Previewed {
    Absent,
    Existing,
}

/// Returns why the run may adopt the object, if no design owns it.
pub(in crate::actions) fn permission(task: &ObjectTask<'_>, metadata: &Metadata) -> Permission {
    let options = task.options();
    let is_requested = write::asks_to_adopt(options.existing(), &options.take_over_managers);
    // Nobody needs to read the preview of a rollout, and no approval covers an adapter's work.
    let can_be_approved = options.existing() != Existing::RefuseUnmarked
        && !task.cx.earlier.is_of_rollout
        && !task.is_of_an_adapter();

    if is_requested || was_ours(task, metadata) || is_untouched_default(task, metadata) {
        Permission::Granted
    } else if can_be_approved && task.previewed == Some(Previewed::Existing) {
        Permission::Approved
    } else if can_be_approved && task.cx.plan.dry_run {
        Permission::Proposed
    } else {
        Permission::Missing
    }
}

/// Returns the permission with which the run of a preview would adopt the object, if it would.
pub(in crate::actions) fn of_preview(
    task: &ObjectTask<'_>,
    metadata: &Metadata,
) -> Option<Permission> {
    let adopts = !task.is_protected() && task.treatment(metadata) == WriteTreatment::Adopt;
    adopts.then(|| permission(task, metadata))
}

/// Reports whether the deployment has written the object, which has lost its label since, or
/// whether the object is left from the Helm release that the deployment replaces.
fn was_ours(task: &ObjectTask<'_>, metadata: &Metadata) -> bool {
    task.cx.state.instance.has_applied(metadata) || is_of_own_release(task, metadata)
}

/// The start of the run has checked that a release of the same name is gone, or the run takes that
/// release over.
pub(in crate::actions) fn is_of_own_release(task: &ObjectTask<'_>, metadata: &Metadata) -> bool {
    Release::of(metadata).is_some_and(|release| release.is(&task.cx.state.instance))
        && task.cx.plan.sources.chart_on(task.at).is_some()
}

/// Reports whether the object is one that the cluster creates in every namespace, and would create
/// again as it is, such as the ServiceAccount `default`.
fn is_untouched_default(task: &ObjectTask<'_>, metadata: &Metadata) -> bool {
    let group = group(task.subject.api_version);
    task.cx.default_objects.includes(&task.resource.plural, group, task.subject.name)
        && metadata.managed_fields.iter().all(|entry| entry.manager == CONTROLLER_MANAGER)
}

/// Returns the warning for an object that the run adopts, or would adopt.
pub(in crate::actions) fn warning(permission: Permission) -> UserMessage {
    if permission == Permission::Proposed {
        message!(
            "it exists and belongs to no deployment. Approving this preview adopts it, so that an \
             undeploy deletes it; for a run without an approval, add {}",
            ADOPT
        )
    } else {
        "it existed before and carried no deployment's mark; it now belongs to the deployment and \
         is removed with it"
            .into()
    }
}

/// Returns the refusal of an object that the run may not adopt.
pub(in crate::actions) fn refusal(task: &ObjectTask<'_>) -> Verdict {
    if task.previewed == Some(Previewed::Absent) {
        return classify::created_meanwhile(&task.subject);
    }

    let mut failure = classify::unowned(&task.subject).failure().clone();

    // Whoever deploys an export to another namespace does not expect to meet the originals.
    let named = task.subject.namespace;
    let default = &task.options().default_namespace;
    if !named.is_empty() && named != default && default != "default" {
        failure.message.push(message!(
            ". Its manifest names the namespace {named}, so {} {default} does not apply to it",
            DEFAULT_NAMESPACE
        ));
    }
    Verdict::Refused(failure)
}
