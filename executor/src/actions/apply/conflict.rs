//! Existing objects that do not belong to the design, or not to it alone. This collects the facts
//! for [`write`](mod@write), which decides.
//!
//! The common case needs no extra request: if somebody else owns fields, the API server itself
//! reports a conflict. Only then is the object read.

use super::adjust;
use crate::{
    actions::task::ObjectTask,
    kubernetes::objects::apply::{AppliedObject, DryRunApplied, OwnershipDiff},
    policy::{
        managed_fields::BEFORE_FIRST_APPLY,
        ownership::{
            FieldConflict, Owner, is_of_a_design, is_ownership_metadata, manager_in, meshery,
        },
        responses::{
            Failure,
            classify::{self, Verdict},
        },
        write::{self, Resolution},
    },
    wire::Metadata,
};

/// Number of fields that are named if an object of another design does not match the manifest.
const NAMED: usize = 5;

/// The resolution of a conflict.
pub(super) enum Settled {
    /// The request is repeated with force.
    Force {
        /// The design that the object is taken from, if it has one.
        from: Option<String>,
    },
    Share(Box<SharedObject>),
}

/// An object that stays as it is, because it belongs to another design and matches the manifest.
pub(in crate::actions) struct SharedObject {
    pub(in crate::actions) applied: AppliedObject,
    /// The design that the object belongs to.
    pub(in crate::actions) with: Box<str>,
    pub(in crate::actions) metadata: Metadata,
}

/// Decides how a conflict over fields is resolved, or returns the refusal.
pub(super) async fn settle(task: &ObjectTask<'_>, failure: Failure) -> Result<Settled, Verdict> {
    let Some(conflict) = FieldConflict::of(&failure.causes) else {
        return Err(Verdict::Refused(failure));
    };

    let options = task.options();
    let may_be_of_a_design =
        !task.is_protected() && (conflict.over_ownership_label || !conflict.designs.is_empty());
    let design =
        if may_be_of_a_design { other_design(task, &conflict, &failure).await? } else { None };

    let may_take = conflict.others
        && (design.is_none() || task.takes_objects())
        && (!options.take_over_managers.is_empty() || may_be_with_former_version(&failure));
    let facts = write::ApplyConflictFacts {
        design: design.as_deref(),
        with_others: conflict.others,
        only_annotations: failure.causes.iter().all(|cause| is_ownership_metadata(&cause.field)),
        may_force: options.force_conflicts
            || task.is_of_an_adapter()
            || (may_take && takes_over_all(task, &failure).await?),
    };

    match write::resolve(facts, options.existing(), &task.object.head) {
        Resolution::Force => Ok(Settled::Force { from: design }),
        Resolution::Fail => Err(Verdict::Refused(failure)),
        Resolution::Share(other) => Ok(Settled::Share(share(task, other, failure).await?.into())),
        Resolution::Refuse(other) => {
            Err(classify::owned_by_design(&task.subject, &task.describe(other).await, &[], failure))
        }
    }
}

/// Returns the other design that the object belongs to. An object without any ownership label
/// belongs to a design that owns conflicting fields.
async fn other_design(
    task: &ObjectTask<'_>,
    conflict: &FieldConflict<'_>,
    failure: &Failure,
) -> Result<Option<String>, Verdict> {
    let metadata =
        task.read_metadata().await?.ok_or_else(|| classify::gone_meanwhile(failure.clone()))?;
    if metadata.deletion_timestamp.is_some() {
        return Err(classify::being_deleted(&task.subject));
    }

    let other = match task.owner(&metadata) {
        Owner::Ours => None,
        Owner::Design(other) => Some(other),
        Owner::Nobody => {
            conflict.designs.iter().copied().find(|design| *design != task.cx.plan.design.id)
        }
    };
    Ok(other.map(str::to_owned))
}

/// Reports whether a conflict is over fields whose manager the API server does not know.
pub(super) fn is_with_unknown_manager(conflict: &Failure) -> bool {
    is_with(conflict, BEFORE_FIRST_APPLY)
}

/// Reports whether the other values in a conflict may be those of the design's former version.
pub(super) fn may_be_with_former_version(conflict: &Failure) -> bool {
    is_with(conflict, meshery::MANAGER) || is_with_unknown_manager(conflict)
}

fn is_with(conflict: &Failure, manager: &str) -> bool {
    conflict.causes.iter().any(|cause| manager_in(&cause.message) == Some(manager))
}

/// Reports whether a conflict is only with managers whose fields the run takes over.
async fn takes_over_all(task: &ObjectTask<'_>, conflict: &Failure) -> Result<bool, Verdict> {
    let metadata =
        if may_be_with_former_version(conflict) { task.read_metadata().await? } else { None };
    let taken = task.overwritten_in(&metadata.unwrap_or_default());
    if !conflict.causes.iter().all(|cause| {
        is_ownership_metadata(&cause.field)
            || manager_in(&cause.message).is_some_and(|manager| {
                taken.has(manager) || (task.takes_objects() && is_of_a_design(manager))
            })
    }) {
        return Ok(false);
    }

    // A failure lists only its first causes. A forced dry run shows every manager that would lose a
    // field.
    match adjust::dry_run(task, &task.patch(true).await, OwnershipDiff::Count, None).await.result {
        Ok(DryRunApplied { before: Some(before), after: Some(after), .. }) => {
            Ok(!taken.is_exceeded(&before, &after))
        }
        Ok(_) | Err(Verdict::Refused(_)) => Ok(true),
        Err(verdict) => Err(verdict),
    }
}

/// Checks with a dry run that an object of the design `other` matches the manifest: apart from the
/// ownership label and its annotations, no field may change.
pub(in crate::actions) async fn share(
    task: &ObjectTask<'_>,
    other: &str,
    conflict: Failure,
) -> Result<SharedObject, Verdict> {
    let dry_run = adjust::dry_run(task, &task.patch(true).await, OwnershipDiff::Aside, None).await;
    let DryRunApplied { applied, diff, before, .. } = match dry_run.result {
        Ok(result) => result,
        Err(Verdict::Refused(_)) => {
            return Err(classify::owned_by_design(
                &task.subject,
                &task.describe(other).await,
                &[],
                conflict,
            ));
        }
        Err(verdict) => return Err(verdict),
    };

    if !diff.is_empty() {
        let differs: Vec<_> = diff.iter().take(NAMED).map(|field| field.path.as_str()).collect();
        return Err(classify::owned_by_design(
            &task.subject,
            &task.describe(other).await,
            &differs,
            conflict,
        ));
    }

    let metadata =
        before.as_ref().map(Metadata::of).filter(|metadata| metadata.deletion_timestamp.is_none());
    Ok(SharedObject {
        applied,
        with: other.into(),
        metadata: metadata.ok_or_else(|| classify::gone_meanwhile(conflict))?,
    })
}
