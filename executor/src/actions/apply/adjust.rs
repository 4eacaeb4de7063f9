//! Adjusts an apply, or its dry run, so that it leaves the fields of others alone.
//!
//! Most manifests are sent as they are. A manifest that ignores fields, or drops a field that an
//! apply alone would not handle correctly, is adjusted to the object as a read has just shown it.
//! If somebody writes the object between the read and the apply, the manifest is adjusted again.

use serde_json::Value;

use super::failed;
use crate::{
    actions::task::ObjectTask,
    kubernetes::objects::apply::{self, DryRunApplied, OwnershipDiff, Patch, PatchOutcome},
    policy::{
        fields::{self, Pointer, filled, ignore},
        responses::{
            Reason,
            classify::{self, Subject, Verdict},
        },
    },
};

/// Number of times that an object is read and written again, if others write it in between.
pub(in crate::actions) const TRIES: u32 = 10;

/// A patch for the object as it was read.
pub(in crate::actions) struct Adjusted<'a> {
    pub(in crate::actions) patch: Patch<'a>,
    pub(in crate::actions) live: Option<Value>,
    /// Whether the patch has fields that the design does not have, only to overwrite values that
    /// the API server has filled in.
    pub(in crate::actions) overwrites: bool,
}

/// Returns the ignored fields. The number of replicas is one of them if the design has dropped it
/// for an autoscaler.
pub(super) async fn ignored(
    task: &ObjectTask<'_>,
    declared: &Value,
    live: &Value,
) -> Result<Vec<Pointer>, Verdict> {
    let ObjectTask { cluster, subject, order, .. } = task;
    let mut ignored = task.policy.ignored.clone();
    if task.resource.namespaced
        && task.drops_replicas(declared, live)
        && (task.has_autoscaler()
            || apply::autoscalers(cluster, subject, order.response_deadline)
                .await?
                .iter()
                .any(|autoscaler| scales(autoscaler, subject)))
    {
        ignored.push(fields::replicas());
    }
    Ok(ignored)
}

fn scales(autoscaler: &Value, subject: &Subject<'_>) -> bool {
    fields::scale_target(autoscaler) == Some((subject.kind, subject.name))
}

/// Reports whether the object has to be read before it is applied.
pub(in crate::actions) fn needs_read(task: &ObjectTask<'_>) -> bool {
    // Without a record of earlier runs nothing is listed, so the object may exist although no list
    // has shown it.
    let may_exist = task.signs.is_some() || task.inventory.design_history(task.at).is_none();
    !task.is_of_an_adapter()
        && (!task.policy.ignored.is_empty()
            || task.signs.is_some_and(|signs| signs.needs_adjusting)
            || (may_exist && task.has_autoscaler()))
}

/// Reports whether the object may have kept a service account that the design has dropped, and
/// only the response to the apply can show that.
pub(in crate::actions) fn may_hide_account(task: &ObjectTask<'_>) -> bool {
    task.signs.is_none()
        && filled::may_have_pods(task.subject.api_version, task.subject.kind)
        && !task.is_of_an_adapter()
}

pub(in crate::actions) fn has_stale_account(task: &ObjectTask<'_>, object: &Value) -> bool {
    filled::stale_account(&task.declared_beside(object), object).is_some()
}

/// Reads the object, and adjusts the patch to it.
pub(in crate::actions) async fn to_live<'a>(
    task: &ObjectTask<'_>,
    patch: &Patch<'a>,
    may_overwrite: bool,
) -> Result<Adjusted<'a>, Verdict> {
    let (Some(live), Ok(mut manifest)) =
        (task.read().await?, serde_json::from_slice::<Value>(&patch.manifest))
    else {
        return Ok(Adjusted { patch: patch.clone(), live: None, overwrites: false });
    };

    let ignored = ignored(task, &manifest, &live).await?;
    let account = if may_overwrite {
        filled::stale_account(&task.declared_beside(&live), &live)
    } else {
        None
    };

    // Without force, a value that somebody has changed since the read is a conflict anyway.
    if ignore::adjust(&mut manifest, &live, &ignored, patch.manager) && patch.force {
        manifest["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
    }
    if let Some(account) = &account {
        account.set(&mut manifest);
    }

    let patch = Patch { manifest: manifest.to_string().into(), ..patch.clone() };
    Ok(Adjusted { patch, live: Some(live), overwrites: account.is_some() })
}

/// Applies the object in a dry run. `before` is the object as it was listed or read.
pub(in crate::actions) async fn dry_run(
    task: &ObjectTask<'_>,
    patch: &Patch<'_>,
    ownership_diff: OwnershipDiff,
    before: Option<Value>,
) -> PatchOutcome<DryRunApplied> {
    let cluster = task.cluster;
    let deadline = task.order.response_deadline;

    if !needs_read(task) {
        let outcome = apply::dry_run(cluster, patch, ownership_diff, before, deadline).await;
        let after = outcome.result.as_ref().ok().and_then(|applied| applied.after.as_ref());
        if !(may_hide_account(task) && after.is_some_and(|after| has_stale_account(task, after))) {
            return outcome;
        }
    }

    let mut last_manifest = None;
    let mut outcome = failed(classify::changed_meanwhile(&task.subject));
    for _ in 0..TRIES {
        let Adjusted { patch, live, .. } = match Box::pin(to_live(task, patch, true)).await {
            Ok(adjusted) => adjusted,
            Err(verdict) => return failed(verdict),
        };

        // The patch is the same as in the last attempt, so the conflict was not caused by a write
        // between the read and the apply.
        if last_manifest.replace(patch.manifest.clone()).is_some_and(|last| last == patch.manifest)
        {
            return outcome;
        }
        outcome = Box::pin(apply::dry_run(cluster, &patch, ownership_diff, live, deadline)).await;
        if !is_conflict(&outcome) {
            return outcome;
        }
    }
    failed(classify::changed_meanwhile(&task.subject))
}

pub(in crate::actions) fn is_conflict<T>(outcome: &PatchOutcome<T>) -> bool {
    outcome.result.as_ref().is_err_and(|verdict| verdict.failure().reason == Reason::Conflict)
}
