//! Namespaces that no design may own, such as `default`. A design that contains such a Namespace is
//! only recorded as one of its users.

use super::hold::UntouchedObject;
use crate::{
    actions::{
        AttemptResult, Ready,
        manifests::{is_labelled, without_records},
        task::ObjectTask,
    },
    policy::{
        ownership::{
            Owner,
            tracking::{SharingDesign, Tracking, user_key},
            without_ownership_metadata,
        },
        proof::{Stamped, Wanted, prove_fields},
        responses::classify::Verdict,
    },
    wire::Metadata,
};

/// Prepares the manifest of a protected Namespace, with the record of its use in place of the
/// ownership label. No list by that label shows the Namespace, so it is read. Returns the step's
/// result if the Namespace needs no write, or the read has to be retried.
pub(in crate::actions) async fn prepare(task: &mut ObjectTask<'_>) -> Option<AttemptResult> {
    let cx = task.cx;
    let options = task.options();
    let instance = &cx.state.instance;

    let declared = serde_json::from_slice(&without_records(&task.object.manifest)).ok()?;
    if !is_labelled(task.object) {
        return None;
    }
    let mut manifest = without_ownership_metadata(declared);

    // The record of use contains the deployment's origin, which is known only after the lists.
    task.listed().await;
    let live = match task.read().await {
        Err(verdict @ Verdict::Again { .. }) => return Some(AttemptResult::ended(verdict)),
        result => result.ok().flatten().unwrap_or_default(),
    };
    let metadata = Metadata::of(&live);
    task.tracking = Tracking::of(&instance.id, &metadata, &task.address());

    let user = SharingDesign { tracking: task.wanted_tracking(), ..SharingDesign::default() };
    for (map, value) in [("labels", "true".to_owned()), ("annotations", user.text())] {
        let map =
            Some(&mut manifest["metadata"][map]).filter(|map| map.is_object() || map.is_null())?;
        map[user_key(&instance.id)] = value.into();
    }
    let stamped = Stamped { manifest: manifest.to_string().into(), digest: String::new() };
    task.manifest = stamped.manifest.clone().into();

    prove_fields(&Wanted { manager: &cx.manager, api_version: "v1", stamped: &stamped }, &live)
        .ok()?;
    if options.write_always
        || metadata.deletion_timestamp.is_some()
        || instance.owner_of_planned(&metadata) == Owner::Ours
    {
        return None;
    }

    let mut attempt = UntouchedObject::read(task, &live, Vec::new()).into_attempt(task);
    if let Ok(done) = &mut attempt.result {
        done.readiness = (options.wait_until_ready && !cx.plan.dry_run).then(Ready::served);
    }
    Some(attempt)
}
