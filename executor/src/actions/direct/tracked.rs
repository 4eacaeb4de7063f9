//! Records on each object that the run's instance has applied it or uses it.

use bytes::Bytes;
use serde_json::Value;
use switchyard_proto::v1::{Evidence, Standing};

use super::{Direct, Task, done, stamped::depends_on};
use crate::{
    actions::{Attempt, Done, Observed, Ready},
    kubernetes::objects::{
        Change,
        apply::{Applied, Patch},
        metadata::Records,
    },
    plan::{self, Plan, target::StepIx},
    policy::{
        ownership::{
            Owner,
            tracking::{Tracking, USERS, User, address, user_key},
            without_marks,
        },
        proof::{DESIGN_LABEL, Stamped, TRACKING, Wanted, prove_fields},
        responses::classify::{Subject, Verdict},
    },
    wire::Metadata,
};

impl Direct {
    /// Returns the record that the task's object should have.
    pub(super) fn tracking(&self, task: &Task<'_>) -> Tracking {
        Tracking::new(&self.state.instance, self.origin(task), task.address(), task.tracking.as_ref())
    }

    /// Puts back the other default namespaces that a write has overwritten, because no list had shown the object `before`.
    pub(super) async fn restore_tracking(
        &self,
        task: &Task<'_>,
        before: &Metadata,
        patch: &mut Patch<'_>,
    ) -> Option<Result<Applied, Verdict>> {
        let (instance, address) = (&self.state.instance, task.address());
        let present = Tracking::of(&instance.id, before, &address)?;
        let wanted = Tracking::new(instance, self.origin(task), address, Some(&present));
        if wanted == self.tracking(task) || !is_labelled(task.direct) {
            return None;
        }
        let mut manifest: Value = serde_json::from_slice(&patch.manifest).ok()?;
        manifest["metadata"]["annotations"][TRACKING] = wanted.to_string().into();
        patch.manifest = manifest.to_string().into();
        Some(self.send(task, patch).await.result)
    }

    /// Prepares the manifest of a Namespace that no design may own: the design becomes one of its users. No list by the ownership
    /// label shows it, so it is read. Returns the result if it needs no write.
    pub(super) async fn prepare_protected(&self, task: &mut Task<'_>) -> Option<Attempt> {
        let (instance, options) = (&self.state.instance, &self.plan.options);
        let declared = serde_json::from_slice(&without_records(&task.direct.manifest)).ok();
        let mut manifest = without_marks(declared.filter(|_| is_labelled(task.direct))?);
        // The origin in the record comes from the lists.
        self.seen(task).await;
        let found = match self.records(task).read().await {
            Err(verdict @ Verdict::Again { .. }) => return Some(Attempt::ended(verdict)),
            found => found.ok().flatten().unwrap_or_default(),
        };
        let metadata = Metadata::of(&found);
        task.tracking = Tracking::of(&instance.id, &metadata, &task.address());
        let user = User { tracking: self.tracking(task), ..User::default() };
        for (map, value) in [("labels", "true".to_owned()), ("annotations", user.text())] {
            let map = Some(&mut manifest["metadata"][map]).filter(|map| map.is_object() || map.is_null())?;
            map[user_key(&instance.id)] = value.into();
        }
        let stamped = Stamped { manifest: manifest.to_string().into(), digest: String::new() };
        task.manifest = stamped.manifest.clone().into();
        prove_fields(&Wanted { manager: &self.manager, api_version: "v1", stamped: &stamped }, &found).ok()?;
        if options.write_always
            || metadata.deletion_timestamp.is_some()
            || instance.owner_of_planned(&metadata) == Owner::Ours
        {
            return None;
        }
        let Metadata { uid, resource_version, .. } = metadata;
        let applied = Applied { change: Change::Unchanged, uid, resource_version, ..Applied::default() };
        let readiness = (options.wait_until_ready && !self.plan.dry_run).then(Ready::served);
        let done = Done { evidence: Evidence::Read, readiness, ..done(&task.subject, applied, Vec::new()) };
        let standing = if self.plan.compares { Standing::AsAsked } else { Standing::Unspecified };
        let observed =
            || Box::new(Observed { token: self.token(task.direct, Some(&found)), standing, ..Observed::default() });
        Some(Attempt { observed: self.plan.dry_run.then(observed), ..Attempt::done(done, 0) })
    }
}

/// Records that a step uses an object of another design, as it was `read`. Reports whether that took a write.
pub(crate) async fn record_use(
    records: &Records<'_>,
    read: &Metadata,
    (plan, step): (&Plan, StepIx),
    origin: &str,
) -> Result<bool, Verdict> {
    let Subject { api_version, kind, namespace, name, .. } = records.subject;
    let (instance, address) = (records.instance, address(api_version, kind, namespace, name));
    let present = User::all(read, &address).find(|user| user.tracking.id == instance.id);
    let tracking = Tracking::new(instance, origin, address, present.as_ref().map(|user| &user.tracking));
    let user = User { tracking, component: plan.steps[step].id.clone(), depends_on: depends_on(plan, step).join(",") };
    if present.as_ref() == Some(&user) && read.labels.contains_key(&user_key(&instance.id)) {
        return Ok(false);
    }
    records.set_user(read, Some(&user)).await.map(|()| true)
}

/// Reports whether a manifest has the ownership label. In a plan that no planner made it may not, and then nobody owns the object.
pub(super) fn is_labelled(object: &plan::Direct) -> bool {
    mentions(&object.manifest, DESIGN_LABEL)
}

/// Removes the records that a manifest has because it was exported from a cluster.
pub(super) fn without_records(manifest: &Bytes) -> Bytes {
    let suspect = Some(manifest).filter(|it| mentions(it, TRACKING) || mentions(it, USERS));
    let Some(mut object) = suspect.and_then(|it| serde_json::from_slice::<Value>(it).ok()) else {
        return manifest.clone();
    };
    for map in ["/metadata/labels", "/metadata/annotations"] {
        if let Some(Value::Object(entries)) = object.pointer_mut(map) {
            entries.retain(|key, _| key != TRACKING && !key.starts_with(USERS));
        }
    }
    object.to_string().into()
}

fn mentions(manifest: &[u8], key: &str) -> bool {
    str::from_utf8(manifest).is_ok_and(|text| text.contains(key))
}
