//! The dry run of an apply.
//!
//! The API server processes a dry run like a write and only skips storing the result. So it cannot
//! judge an object whose namespace the design itself creates. Such an object is tried in an
//! existing namespace: findings about the object apply there too, findings about the namespace do
//! not.

use serde_json::Value;
use switchyard_proto::v1::Evidence;
use switchyard_service::message;

use super::{request, schema::CrdSchemas};
use crate::{
    actions::{
        AttemptResult, Observed, UnitSuccess,
        apply::{
            ApplyOutcome, ApplyWriter, NoRemedyReason, apply,
            conflict::SharedObject,
            failed, foreign,
            hold::{self, UntouchedObject},
        },
        diff,
        inventory::InventoryObject,
        task::{
            ObjectTask,
            adoption::{self, Permission},
            applied_object, done, unchanged,
        },
    },
    kubernetes::objects::{
        Change,
        apply::{AppliedObject, DryRunApplied, OwnershipDiff, Patch, PatchOutcome, dry_run},
        object,
    },
    policy::responses::{
        Failure, Reason,
        classify::{Subject, Verdict},
    },
    wire::Metadata,
};

/// Namespace for such trials. Every cluster has it.
const TRIED_IN: &str = "default";
/// Name for such a trial if the name of the object is taken there.
const SPARE_NAME: &str = "switchyard-dry-run";

const WOULD_RECREATE: &str =
    "would recreate it: an immutable field changes, so it would be deleted and created again";

/// Stands in for the writes of one attempt.
#[derive(Default)]
struct NoWrites {
    /// Number of applies that were tried.
    sent: u32,
    recreates: bool,
}

impl ApplyWriter for NoWrites {
    type Applied = DryRunApplied;

    async fn send(&mut self, task: &ObjectTask<'_>, force: bool) -> PatchOutcome<DryRunApplied> {
        self.sent += 1;
        request::send(task, force, task.seen.and_then(InventoryObject::object)).await
    }

    /// The dry run was already sent as if the object had been migrated.
    async fn migrate(&mut self, _: &ObjectTask<'_>, _: &Verdict) -> Result<bool, Verdict> {
        Ok(false)
    }

    async fn share(
        &mut self,
        _: &ObjectTask<'_>,
        SharedObject { applied, .. }: SharedObject,
    ) -> Result<DryRunApplied, Verdict> {
        Ok(DryRunApplied { applied, ..DryRunApplied::default() })
    }

    /// This takes several writes, so no single dry run shows it, and the object is compared field
    /// by field.
    async fn clear(
        &mut self,
        task: &ObjectTask<'_>,
        _: bool,
        live: Value,
    ) -> PatchOutcome<DryRunApplied> {
        PatchOutcome { result: Ok(by_field(task, live)), warnings: Vec::new() }
    }

    async fn empty(
        &mut self,
        task: &ObjectTask<'_>,
        force: bool,
        live: Value,
        _: Vec<Value>,
    ) -> PatchOutcome<DryRunApplied> {
        self.clear(task, force, live).await
    }

    async fn recreate(
        &mut self,
        task: &ObjectTask<'_>,
        live: Value,
    ) -> PatchOutcome<DryRunApplied> {
        self.recreates = true;
        PatchOutcome {
            warnings: vec![WOULD_RECREATE.into()],
            ..self.clear(task, false, live).await
        }
    }
}

fn by_field(task: &ObjectTask<'_>, live: Value) -> DryRunApplied {
    let applied = AppliedObject { change: Change::Configured, ..unchanged(Metadata::of(&live)) };
    let (diff, diff_left_out) = diff::by_field(task, &live);
    DryRunApplied { applied, diff, diff_left_out, before: Some(live), ..DryRunApplied::default() }
}

/// Finds out what deploying the object would do.
pub(super) async fn deploy(
    mut task: ObjectTask<'_>,
    schemas: &CrdSchemas,
) -> Result<AttemptResult, Verdict> {
    if let Some(left) = hold::look(&mut task)
        .await?
        .map(|left| *left)
        .or_else(|| task.proven().map(UntouchedObject::listed))
    {
        return Ok(left.into_attempt(&task));
    }
    if let Some(left) = Box::pin(foreign::look(&task)).await? {
        return Ok(left.into_attempt(&task));
    }
    task.read_former_secrets().await;
    let task = &task;
    let mut writes = NoWrites::default();
    let ApplyOutcome { outcome: PatchOutcome { result, mut warnings }, shared_with, .. } =
        match apply(task, &mut writes).await {
            Ok(sent) => sent,
            Err(NoRemedyReason::Paused(left)) => return Ok(left.into_attempt(task)),
            Err(NoRemedyReason::NotMigrated(verdict)) => return Err(*verdict),
        };
    let live = result.as_ref().ok().and_then(|result| result.before.as_ref());
    let adoption = live.and_then(|live| adoption::of_preview(task, &Metadata::of(live)));
    warnings.extend(adoption.map(adoption::warning));
    let result = match result.map_err(|verdict| task.refine(verdict)) {
        Err(Verdict::Unknown(missing))
            if missing.reason == Reason::NamespaceNotFound && creates_namespace(task) =>
        {
            writes.sent += 1;
            let tried =
                try_elsewhere(task).await.unwrap_or_else(|| failed(Verdict::Unknown(missing)));
            warnings.extend(tried.warnings);
            tried.result
        }
        Err(Verdict::Refused(invalid))
            if invalid.reason == Reason::Invalid
                && let Some(checked) = Box::pin(schemas.check_if_redefined(task)).await =>
        {
            warnings.push(checked?.into());
            let applied = applied_object(&task.subject, Change::Created);
            Ok(task
                .read()
                .await?
                .map_or(DryRunApplied { applied, ..DryRunApplied::default() }, |live| {
                    by_field(task, live)
                }))
        }
        result => result,
    };
    let token = match &result {
        Ok(result) if shared_with.is_none() => task.cx.token(task.object, result.before.as_ref()),
        Ok(_) | Err(_) => String::new(),
    };
    let result = result.map(|DryRunApplied { applied, diff, diff_left_out, after, .. }| {
        let altered =
            after.map(|after| diff::altered(task, &after, &mut warnings)).unwrap_or_default();
        let done = done(&task.subject, applied, Evidence::Read);
        UnitSuccess {
            shared_with,
            recreated: writes.recreates,
            altered,
            diff,
            diff_left_out,
            ..done
        }
    });
    let adopts_if_approved = adoption == Some(Permission::Proposed);
    let observed = Observed { token, adopts_if_approved, ..Observed::default() };
    Ok(AttemptResult::new(result, writes.sent, warnings).with_observed(observed))
}

/// Reports whether the run itself, or a deployment before it, would create the object's namespace.
fn creates_namespace(task: &ObjectTask<'_>) -> bool {
    task.object.namespace_by.is_some()
        || task.cx.plan.sources.provide_namespace(task.at, task.subject.namespace)
        || (task.options().create_namespaces && !task.is_of_an_adapter())
}

/// Tries an object in a namespace that exists, because its own one is missing. An error in the
/// object itself is an error everywhere. Any other obstacle there proves nothing, and the result is
/// `None`.
async fn try_elsewhere(task: &ObjectTask<'_>) -> Option<PatchOutcome<DryRunApplied>> {
    let Subject { namespace, name, .. } = task.subject;
    let deadline = task.order.response_deadline;
    let mut subject = Subject { namespace: TRIED_IN, ..task.subject.clone() };
    let mut outcome = try_as(task, subject.clone()).await?;

    // An object with this name there proves only that the name is valid.
    let is_created =
        outcome.result.as_ref().is_ok_and(|tried| tried.applied.change == Change::Created);
    if !is_created
        && let Ok(Some(_)) =
            object::read_metadata_only(task.cluster, &subject, &task.resource, deadline).await
    {
        subject.name = SPARE_NAME;
        outcome = try_as(task, subject).await?;
    }

    let PatchOutcome { result, mut warnings } = outcome;
    let result = match result {
        Ok(mut tried) if tried.applied.change == Change::Created => {
            tried.applied.namespace = namespace.to_owned();
            if let Some(after) = &mut tried.after {
                after["metadata"]["namespace"] = namespace.into();
                after["metadata"]["name"] = name.into();
            }
            warnings.push(message!(
                "tried in namespace {TRIED_IN}, because namespace {namespace} does not exist \
                 before the run"
            ));
            Ok(tried)
        }
        Err(Verdict::Refused(failure))
            if matches!(failure.reason, Reason::Invalid | Reason::TooLarge) =>
        {
            let message = message!("{} (tried in namespace {TRIED_IN})", failure.message);
            Err(Verdict::Refused(Failure { message, ..failure }))
        }
        Ok(_) | Err(_) => return None,
    };
    Some(PatchOutcome { result, warnings })
}

/// Tries the object with another namespace or name.
async fn try_as(
    task: &ObjectTask<'_>,
    subject: Subject<'_>,
) -> Option<PatchOutcome<DryRunApplied>> {
    let mut manifest = task.parsed_manifest().await?;
    let metadata = manifest.get_mut("metadata")?.as_object_mut()?;
    metadata.insert("namespace".into(), subject.namespace.into());
    metadata.insert("name".into(), subject.name.into());

    let patch = Patch { subject, manifest: manifest.to_string().into(), ..task.patch(false).await };
    let deadline = task.order.response_deadline;
    Some(dry_run(task.cluster, &patch, OwnershipDiff::Count, None, deadline).await)
}
