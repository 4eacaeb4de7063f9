//! Finds a remedy that the run may use for an apply that was refused as invalid, or for an
//! immutable field.
//!
//! Nothing is removed or deleted before the API server has accepted the new object in a dry run,
//! and a deletion is judged like any other.

use std::sync::OnceLock;

use itertools::Itertools as _;
use serde_json::{Value, json};
use switchyard_service::{message, message::UserMessage};

use crate::{
    actions::{rights, task::ObjectTask},
    kubernetes::objects::{
        apply::{self, Patch, PatchOutcome},
        remove::{self, Removal, Removed},
    },
    plan::relations::is_custom,
    policy::{
        deletion::Purpose,
        fields::{self, filled, refused},
        ownership::{is_of_a_design, manager_in, managers},
        responses::{
            Failure, FailureCause, Reason, capped,
            classify::{self, Verdict},
        },
    },
    wire::Metadata,
};

/// Returns the failure of a request that was refused for this reason.
pub(super) fn of<T>(outcome: &PatchOutcome<T>, reason: Reason) -> Option<Failure> {
    match &outcome.result {
        Err(Verdict::Refused(failure)) if failure.reason == reason => Some(failure.clone()),
        Ok(_) | Err(_) => None,
    }
}

/// Returns the live object if a former field manager may be why an apply was refused: the manager
/// of format version 1, or of a former owner. Such managers cause conflicts. They also keep fields
/// that the manifest has dropped, which can make the object invalid.
pub(in crate::actions) async fn to_migrate(
    task: &ObjectTask<'_>,
    verdict: &Verdict,
) -> Option<Value> {
    let Verdict::Refused(Failure { reason, causes, .. }) = verdict else { return None };
    if !(*reason == Reason::Invalid || causes.iter().any(is_with_a_design)) {
        return None;
    }

    task.read()
        .await
        .ok()?
        .filter(|object| managers::needs_migration(object, &task.cx.state.instance))
}

pub(in crate::actions) fn is_with_a_design(cause: &FailureCause) -> bool {
    manager_in(&cause.message).is_some_and(is_of_a_design)
}

/// Returns the object if it is `invalid` only because of fields that the run removes anyway.
pub(super) async fn to_clear(task: &ObjectTask<'_>, invalid: &Failure) -> Option<Value> {
    let may_be = task.may_take_fields()
        || task.may_be_of_meshery()
        || invalid.causes.iter().any(|cause| cause.field.ends_with(".rollingUpdate"));
    if !may_be || task.is_of_an_adapter() {
        return None;
    }

    let live = task.read().await.ok()??;
    let is_obstructed = task.taken(&live).is_in(&live) || stale_strategy(task, &live).is_some();
    if is_obstructed { if_valid_as_new(task, live).await } else { None }
}

/// Returns the object if the run may write it, and the manifest alone is valid.
async fn if_valid_as_new(task: &ObjectTask<'_>, live: Value) -> Option<Value> {
    let stays_with_another = task.stays_with_another(&Metadata::of(&live));
    if fields::is_paused(&live) || stays_with_another {
        return None;
    }

    match validate_as_new(task, std::slice::from_ref(&live)).await {
        // Updating needs no permission to create, and no quota.
        Err(verdict) if verdict.failure().reason != Reason::Forbidden => None,
        Ok(()) | Err(_) => Some(live),
    }
}

/// Removes the nulls that make a custom resource `invalid` from the manifest that the task sends.
/// Returns a warning if there were any.
pub(super) async fn drop_nulls(task: &ObjectTask<'_>, invalid: &Failure) -> Option<String> {
    let mut manifest = custom_resource(task).await?;
    let fields = refused::drop_nulls(&mut manifest, &invalid.causes);
    if fields.is_empty() {
        return None;
    }

    *task.without_nulls.lock() = Some(manifest.to_string().into());
    Some(capped(&format!(
        "null was left out, because the schema does not allow it in {}",
        fields.join(", ")
    )))
}

/// Returns the object and the operations of a JSON patch for it, if it is `invalid` only because an
/// apply cannot empty a field.
pub(super) async fn to_empty(
    task: &ObjectTask<'_>,
    invalid: &Failure,
) -> Option<(Value, Vec<Value>)> {
    let manifest = custom_resource(task).await?;
    let mut places = refused::empty(&manifest, &invalid.causes);
    if places.is_empty() {
        return None;
    }

    let live = task.read().await.ok()??;
    places.retain(|place| {
        live.pointer(place).is_some_and(|held| Some(held) != manifest.pointer(place))
    });
    if places.is_empty() {
        return None;
    }

    let live = if_valid_as_new(task, live).await?;
    let edits = places
        .iter()
        .map(|place| json!({"op": "replace", "path": place, "value": manifest.pointer(place)}))
        .collect();
    Some((live, edits))
}

async fn custom_resource(task: &ObjectTask<'_>) -> Option<Value> {
    let is_meant = is_custom(task.subject.api_version) && !task.is_of_an_adapter();
    if is_meant { task.parsed_manifest().await } else { None }
}

pub(in crate::actions) fn stale_strategy(task: &ObjectTask<'_>, live: &Value) -> Option<Value> {
    filled::stale_strategy(&task.declared_beside(live), live)
}

/// Returns the object if the design or the run asks to recreate it when an `immutable` field
/// changes.
///
/// # Errors
///
/// Fails if recreating the object is asked for and not possible.
pub(super) async fn to_recreate(
    task: &ObjectTask<'_>,
    immutable: &Failure,
) -> Result<Option<Value>, Verdict> {
    let is_wanted = task.options().recreate_immutable || task.policy.asks_to_recreate();
    if task.is_of_an_adapter() || !is_wanted {
        return Ok(None);
    }

    let live = task.read().await?.ok_or_else(|| classify::gone_meanwhile(immutable.clone()))?;
    if rights::is_own(task, &live).await {
        let why = "it grants the credentials of this run their rights, so they might not be able to \
                   create it again; give the new object another name, or use other credentials";
        return Err(not_recreated(task, immutable, why));
    }

    validate_as_new(task, std::slice::from_ref(&live)).await.map_err(|verdict| {
        let text = message!(
            "the new object is not accepted, so the present one stays: {}",
            &verdict.failure().message
        );
        verdict.with_message(text.map(capped))
    })?;

    let uid = OnceLock::from(Metadata::of(&live).uid);
    let removal = Removal { purpose: Purpose::Recreate, ..task.removal(&uid) };
    match remove::dry_run(task.cluster, &removal, task.order.response_deadline).await.result? {
        Removed { kept: Some(kept), .. } => Err(not_recreated(task, immutable, kept.about("it"))),
        Removed { kept: None, .. } => Ok(Some(live)),
    }
}

/// Checks that the object could be created if the objects in `gone` did not exist.
pub(in crate::actions) async fn validate_as_new(
    task: &ObjectTask<'_>,
    gone: &[Value],
) -> Result<(), Verdict> {
    let mut manifest = as_new(task).await;
    if task.subject.kind == "Service" {
        fields::release(
            &mut manifest,
            &gone.iter().flat_map(fields::allocated).collect::<Vec<_>>(),
        );
    }

    let patch = Patch { manifest: manifest.to_string().into(), ..task.patch(false).await };
    apply::validate_as_new(task.cluster, &patch, task.order.response_deadline).await
}

/// Returns the manifest without the uid that binds it to the present object.
pub(in crate::actions) async fn as_new(task: &ObjectTask<'_>) -> Value {
    let mut manifest = task.parsed_manifest().await.unwrap_or_default();
    if let Some(Value::Object(metadata)) = manifest.get_mut("metadata") {
        metadata.shift_remove("uid");
    }
    manifest
}

fn not_recreated(
    task: &ObjectTask<'_>,
    immutable: &Failure,
    why: impl Into<UserMessage>,
) -> Verdict {
    let fields = immutable.causes.iter().map(|cause| &cause.field).join(", ");
    let name = task.name();
    let text =
        message!("{name} changes an immutable field ({}) and is not recreated: {}", fields, why);
    Verdict::Refused(Failure { message: text.map(capped), ..immutable.clone() })
}
