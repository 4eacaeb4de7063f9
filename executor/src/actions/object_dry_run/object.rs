//! The dry run of an apply.

use serde_json::Value;
use switchyard_proto::v1::Evidence;

use super::{request, schema::CrdSchemas, trial::Trial};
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
        apply::{AppliedObject, DryRunApplied, PatchOutcome},
    },
    policy::responses::{Reason, classify::Verdict},
    wire::Metadata,
};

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
        Err(Verdict::Unknown(missing)) if let Some(trial) = Trial::after(task, &missing) => {
            writes.sent += 1;
            let tried = trial.run().await.unwrap_or_else(|| failed(Verdict::Unknown(missing)));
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
