//! What follows a successful apply to an object that existed. Its response shows whether anything
//! does, so a new object costs no further request.

use serde_json::Value;

use switchyard_service::message::UserMessage;

use super::{unit::DeployUnit, writer};
use crate::{
    actions::{
        apply::{hold::pause_unseen, other_managers},
        manifests::is_labelled,
        task::{
            ObjectTask,
            adoption::{self, Permission},
        },
    },
    kubernetes::objects::{
        Change,
        apply::{self, AppliedObject},
    },
    policy::{
        fields::{self, others::ForeignFieldOutcome},
        ownership::{Owner, managers},
        proof::TRACKING,
        responses::classify::Verdict,
    },
};

pub(super) fn is_needed(applied: &AppliedObject) -> bool {
    applied.change == Change::Configured || applied.has_other_designs || applied.has_other_managers
}

/// Completes an apply. If that fails, the `unit` remembers the change for its next attempt.
pub(super) async fn apply(
    task: &ObjectTask<'_>,
    unit: &DeployUnit,
    mut applied: AppliedObject,
    has_conflicted: bool,
    warnings: &mut Vec<UserMessage>,
) -> Result<AppliedObject, Verdict> {
    // A value that was taken from others may have changed since the list, and back.
    if applied.change == Change::Configured
        && !has_conflicted
        && has_changed_only_annotations(task, &applied).await
    {
        applied.change = Change::Unchanged;
        applied.only_records = true;
    }
    let change = applied.change;
    let only_records = applied.only_records;
    let completed = async {
        let applied = complete_records(task, unit, applied, warnings).await?;
        let applied = settle_with_others(task, applied, warnings).await?;
        Ok(AppliedObject { only_records: only_records || applied.only_records, ..applied })
    };
    let result = completed.await;
    if result.is_err() && change != Change::Unchanged {
        unit.changed(change);
    }
    result
}

/// Reports whether a write has changed nothing but the design's annotations, as far as the object
/// was seen before it.
async fn has_changed_only_annotations(task: &ObjectTask<'_>, applied: &AppliedObject) -> bool {
    let Some((content_before, applied_before)) = task.signs.and_then(|signs| signs.content) else {
        return false;
    };
    let Ok(after) = serde_json::from_slice(&applied.body) else { return false };
    let content = fields::content(&after);
    if content == content_before {
        return true;
    }
    if task.policy.ignored.is_empty()
        && fields::applied_content(&after, &task.cx.manager) != applied_before
    {
        return false;
    }
    // Somebody else may have written the object since it was seen.
    let before = apply::whole_before(
        task.cluster,
        &task.patch(false).await,
        applied,
        task.order.response_deadline,
    )
    .await;
    before.is_some_and(|before| fields::content(&before) == content)
}

/// Completes the tracking annotation and the field managers of the design.
async fn complete_records(
    task: &ObjectTask<'_>,
    unit: &DeployUnit,
    mut applied: AppliedObject,
    warnings: &mut Vec<UserMessage>,
) -> Result<AppliedObject, Verdict> {
    let ObjectTask { cx, cluster, order, subject, resource, .. } = task;
    let mut patch = task.patch(false).await;
    // If the tracking annotation was not known, the write may have overwritten the other default
    // namespaces in it. The state right before the write shows them, and API servers keep it for
    // some minutes.
    let is_known = task.seen.is_some() || task.tracking.is_some() || task.is_protected();
    if applied.change == Change::Configured
        && !is_known
        && let Some(before) =
            apply::before(cluster, subject, resource, &applied, order.response_deadline).await
        && is_labelled(task.object)
    {
        let owner = task.owner(&before);
        if owner != Owner::Ours {
            unit.adopt();
        }
        if owner == Owner::Nobody {
            warnings.push(adoption::warning(Permission::Granted));
        }
        let wanted = task.tracking_after(task.tracking_in(&before).as_ref());
        if wanted != task.wanted_tracking()
            && let Ok(mut manifest) = serde_json::from_slice::<Value>(&patch.manifest)
        {
            manifest["metadata"]["annotations"][TRACKING] = wanted.to_string().into();
            patch.manifest = manifest.to_string().into();
            applied = AppliedObject {
                change: Change::Configured,
                ..writer::send(task, &patch).await.result?
            };
        }
    }
    if !applied.has_other_designs {
        return Ok(applied);
    }
    // Applying again after a migration removes the fields that only former managers had.
    let object = serde_json::from_slice(&applied.body).unwrap_or_default();
    if !managers::needs_migration(&object, &cx.state.instance) {
        return Ok(applied);
    }
    task.records().migrate(object, &cx.manager).await?;
    Ok(AppliedObject { change: Change::Configured, ..writer::send(task, &patch).await.result? })
}

/// Takes over the other field managers that the run names, and warns about the fields of the rest.
async fn settle_with_others(
    task: &ObjectTask<'_>,
    mut applied: AppliedObject,
    warnings: &mut Vec<UserMessage>,
) -> Result<AppliedObject, Verdict> {
    if !applied.has_other_managers {
        return Ok(applied);
    }
    let Ok(object) = serde_json::from_slice::<Value>(&applied.body) else { return Ok(applied) };
    let (mut go, stay) = other_managers::undeclared(task, &object).await?;
    let is_paused = fields::is_paused(&object);
    if task.taken(&object).is_in(&object) && !is_paused {
        let patch = task.patch(task.options().force_conflicts).await;
        let again = writer::take_over(task, &patch, object.clone()).await.result?;
        let after = serde_json::from_slice(&again.body).unwrap_or_default();
        go.retain(|field| field.has_changed(&object, &after));
        warnings.extend(other_managers::warnings(task, &object, &go, ForeignFieldOutcome::Removed));
        // A default that the design does not have may get another value, too.
        let has_changed =
            !go.is_empty() || object["spec"] != after["spec"] && again.change == Change::Configured;
        let change = if applied.change == Change::Unchanged && has_changed {
            Change::Configured
        } else {
            applied.change
        };
        applied = AppliedObject { change, only_records: true, ..again };
    }
    warnings.extend(other_managers::warnings(task, &object, &stay, ForeignFieldOutcome::Stay));
    warnings.extend(is_paused.then(pause_unseen).map(Into::into));
    Ok(applied)
}
