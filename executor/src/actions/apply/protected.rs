//! A design may use but not own an existing Namespace without an owner, or a system Namespace such
//! as `default`. A design that contains such a Namespace is only recorded as one of its users.

use serde_json::Value;

use super::{
    foreign,
    hold::{Prepared, UntouchedObject},
};
use crate::{
    actions::{
        AttemptResult,
        manifests::{is_labelled, without_records},
        task::ObjectTask,
    },
    policy::{
        ownership::{
            Owner,
            tracking::{SharingDesign, user_key},
            without_ownership_metadata,
        },
        proof::{Stamped, Wanted, prove_fields},
        responses::classify::Verdict,
    },
    wire::Metadata,
};

/// Finds out whether the design may own a Namespace, and prepares its manifest if not. No list by
/// the ownership label shows such a Namespace, so it is read.
pub(in crate::actions) async fn prepare(task: &mut ObjectTask<'_>) -> Result<Prepared, Verdict> {
    // The record of use contains the deployment's origin, which is known only after the lists.
    let is_ours = task.listed().await.is_some();
    if is_ours && !task.is_protected() {
        return Ok(Prepared::HARMLESS);
    }

    let live = foreign::read(task).await?;
    task.is_unowned_namespace =
        live.as_ref().is_some_and(|live| task.owner(&Metadata::of(live)) == Owner::Nobody);
    if !task.is_protected() {
        return Ok(Prepared::HARMLESS);
    }

    let left = as_user(task, &live.unwrap_or_default());
    Ok(left.map_or(Prepared::HARMLESS, |left| Prepared::LeftAsItIs(left.into())))
}

/// Gives the manifest the record of its use in place of the ownership label. Returns the step's
/// result if the Namespace needs no write.
fn as_user(task: &mut ObjectTask<'_>, live: &Value) -> Option<AttemptResult> {
    let cx = task.cx;
    let instance = &cx.state.instance;

    let declared = serde_json::from_slice(&without_records(&task.object.manifest)).ok()?;
    if !is_labelled(task.object) {
        return None;
    }
    let mut manifest = without_ownership_metadata(declared);

    let metadata = Metadata::of(live);
    task.tracking = task.tracking_in(&metadata);

    let user = SharingDesign { tracking: task.wanted_tracking(), ..SharingDesign::default() };
    for (map, value) in [("labels", "true".to_owned()), ("annotations", user.text())] {
        let map =
            Some(&mut manifest["metadata"][map]).filter(|map| map.is_object() || map.is_null())?;
        map[user_key(&instance.id)] = value.into();
    }
    let stamped = Stamped { manifest: manifest.to_string().into(), digest: String::new() };
    task.manifest = stamped.manifest.clone().into();

    prove_fields(&Wanted { manager: &cx.manager, api_version: "v1", stamped: &stamped }, live)
        .ok()?;
    if task.options().write_always
        || metadata.deletion_timestamp.is_some()
        || task.owner(&metadata) == Owner::Ours
    {
        return None;
    }

    Some(UntouchedObject::read(task, live, Vec::new()).into_ready_attempt(task))
}
