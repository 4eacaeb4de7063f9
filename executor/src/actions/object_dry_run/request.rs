//! One apply as a dry run, with what the writes that follow a real one would add: the migration of
//! former field managers, and the take-over of others.

use serde_json::Value;
use switchyard_service::message::UserMessage;

use crate::{
    actions::{
        apply::{adjust, hold::pause_unseen, other_managers, refusal},
        diff,
        task::ObjectTask,
    },
    kubernetes::objects::{
        Change,
        apply::{DryRunApplied, OwnershipDiff, Patch, PatchOutcome},
    },
    mask::Secrets,
    policy::{
        diff::changes::{self, FieldDiff},
        fields::{self, others::ForeignFieldOutcome},
        ownership::{OWNERSHIP_ANNOTATIONS, managers},
        responses::classify::Verdict,
    },
};

/// Applies the object in a dry run. `before` is the object as it was listed or read.
pub(in crate::actions) async fn send(
    task: &ObjectTask<'_>,
    force: bool,
    before: Option<Value>,
) -> PatchOutcome<DryRunApplied> {
    let mut outcome = as_if_migrated(task, task.patch(force).await, before).await;
    let Ok(result) = &mut outcome.result else { return outcome };
    if !task.is_of_an_adapter()
        && let Err(verdict) = Box::pin(add_take_over(task, result, &mut outcome.warnings)).await
    {
        return PatchOutcome { result: Err(verdict), ..outcome };
    }
    add_migration(task, result);
    let is_ours = |field: &FieldDiff| {
        OWNERSHIP_ANNOTATIONS
            .iter()
            .any(|key| field.path == changes::join("metadata.annotations", key))
    };
    // A run knows that only our annotations have changed if it has seen the object before.
    if result.before.is_some() && task.signs.is_some() && result.diff.iter().all(is_ours) {
        result.applied.change = Change::Unchanged;
        result.diff = Vec::new();
    }
    outcome
}

/// Sends the dry run. It cannot migrate an object, but an apply as the former manager has the same
/// result.
async fn as_if_migrated(
    task: &ObjectTask<'_>,
    patch: Patch<'_>,
    before: Option<Value>,
) -> PatchOutcome<DryRunApplied> {
    let outcome = adjust::dry_run(task, &patch, OwnershipDiff::Count, before).await;
    let unmigrated = match &outcome.result {
        Ok(rehearsed) => rehearsed
            .before
            .as_ref()
            .filter(|before| managers::needs_migration(before, &task.cx.state.instance))
            .cloned(),
        Err(verdict) => Box::pin(refusal::to_migrate(task, verdict)).await,
    };
    let Some(object) = unmigrated else { return outcome };
    let manager = former_appliers(&object, &task.cx.manager).next().unwrap_or(&task.cx.manager);
    // If the fields are spread over several of our managers, only force gets past the others.
    let causes = outcome
        .result
        .as_ref()
        .err()
        .map(|verdict| &verdict.failure().causes[..])
        .unwrap_or_default();
    let patch = Patch {
        manager,
        force: patch.force || causes.iter().all(refusal::is_with_a_design),
        ..patch
    };
    Box::pin(adjust::dry_run(task, &patch, OwnershipDiff::Count, Some(object.clone()))).await
}

/// Adds the fields that a take-over would remove, and warns about those that stay.
async fn add_take_over(
    task: &ObjectTask<'_>,
    result: &mut DryRunApplied,
    warnings: &mut Vec<UserMessage>,
) -> Result<(), Verdict> {
    let DryRunApplied { applied, diff, diff_left_out, before: Some(before), after: Some(after) } =
        result
    else {
        return Ok(());
    };
    let (go, stay) = other_managers::undeclared(task, after).await?;
    warnings.extend(other_managers::warnings(
        task,
        after,
        &go,
        ForeignFieldOutcome::WouldBeRemoved,
    ));
    warnings.extend(other_managers::warnings(task, after, &stay, ForeignFieldOutcome::Stay));
    warnings.extend(fields::is_paused(before).then(pause_unseen).map(Into::into));
    if !go.is_empty() {
        for field in &go {
            field.remove_from(after);
        }
        let secrets = || Secrets::around(&task.object.manifest, &task.cx.secrets);
        (*diff, *diff_left_out) = changes::diff(Some(before), after, secrets);
        applied.change = Change::Configured;
    }
    Ok(())
}

/// Adds the fields that only former managers keep, and that a migration would therefore remove.
fn add_migration(task: &ObjectTask<'_>, result: &mut DryRunApplied) {
    let Some(after) = result
        .after
        .as_ref()
        .filter(|after| managers::needs_migration(after, &task.cx.state.instance))
    else {
        return;
    };
    let own = task.cx.manager.as_str();
    for field in former_appliers(after, own)
        .chain([own])
        .flat_map(|manager| diff::dropped(task, after, manager))
    {
        if result.diff.iter().all(|known| known.path != field.path) {
            result.diff.push(field);
            result.applied.change = Change::Configured;
        }
    }
}

/// Returns the former managers that have applied the object. Their names go into a query, so those
/// with other characters than ours are left out.
fn former_appliers<'a>(object: &'a Value, manager: &'a str) -> impl Iterator<Item = &'a str> {
    let names = managers::former(object, manager)
        .filter(|entry| entry.is_apply())
        .map(|entry| entry.manager);
    names.filter(|name| {
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte))
    })
}
