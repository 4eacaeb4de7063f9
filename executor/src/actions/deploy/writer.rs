//! The writes of an apply.

use std::sync::{Arc, OnceLock};

use serde_json::Value;
use switchyard_service::message;
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::unit::DeployUnit;
use crate::{
    actions::{
        apply::{
            ApplyWriter,
            adjust::{self, Adjusted, TRIES},
            conflict::SharedObject,
            failed, refusal,
        },
        share,
        task::ObjectTask,
    },
    kubernetes::objects::{
        Change,
        apply::{self, AppliedObject, Patch, PatchOutcome},
        remove::{self, Removal, Removed},
    },
    policy::{
        deletion::Purpose,
        fields::filled,
        responses::{
            Reason,
            classify::{self, Verdict},
        },
    },
    wire::Metadata,
};

/// The writes of one attempt.
pub(super) struct Writes {
    unit: Arc<DeployUnit>,
    /// Number of applies and deletions that were sent.
    pub(super) sent: u32,
    /// Time until the response to the first.
    pub(super) took: Option<Duration>,
}

impl Writes {
    pub(super) fn new(unit: Arc<DeployUnit>) -> Self {
        Self { unit, sent: 0, took: None }
    }
}

impl ApplyWriter for Writes {
    type Applied = AppliedObject;

    async fn send(&mut self, task: &ObjectTask<'_>, force: bool) -> PatchOutcome<AppliedObject> {
        let patch = task.patch(force).await;
        let sent = Instant::now();
        let outcome = send(task, &patch).await;
        self.took.get_or_insert_with(|| sent.elapsed());
        self.sent += 1;
        outcome
    }

    async fn migrate(&mut self, task: &ObjectTask<'_>, refused: &Verdict) -> Result<bool, Verdict> {
        let Some(object) = refusal::to_migrate(task, refused).await else { return Ok(false) };
        task.records().migrate(object, &task.cx.manager).await.map(|()| true)
    }

    async fn share(
        &mut self,
        task: &ObjectTask<'_>,
        SharedObject { applied, metadata, .. }: SharedObject,
    ) -> Result<AppliedObject, Verdict> {
        let step = (&*task.cx.plan, task.order.step, task.object);
        Ok(AppliedObject {
            only_records: share::record_use(&task.records(), &metadata, step, task.origin())
                .await?,
            ..applied
        })
    }

    async fn clear(
        &mut self,
        task: &ObjectTask<'_>,
        force: bool,
        live: Value,
    ) -> PatchOutcome<AppliedObject> {
        self.sent += 1;
        take_over(task, &task.patch(force).await, live).await
    }

    async fn empty(
        &mut self,
        task: &ObjectTask<'_>,
        force: bool,
        live: Value,
        edits: Vec<Value>,
    ) -> PatchOutcome<AppliedObject> {
        let patch = task.patch(force).await;
        let version = Metadata::of(&live).resource_version;
        self.sent += 1;
        if !apply::edit(task.cluster, &patch, edits, &version, task.order.response_deadline).await {
            return failed(classify::changed_meanwhile(&task.subject));
        }
        let PatchOutcome { result, warnings } = self.send(task, force).await;
        PatchOutcome {
            result: result.map(|applied| AppliedObject { change: Change::Configured, ..applied }),
            warnings,
        }
    }

    async fn recreate(
        &mut self,
        task: &ObjectTask<'_>,
        live: Value,
    ) -> PatchOutcome<AppliedObject> {
        let ObjectTask { cluster, order, .. } = task;
        let uid = Metadata::of(&live).uid;
        let first_seen = OnceLock::from(uid.clone());
        // A cancel between the two writes would leave no object at all.
        let never = CancellationToken::new();
        let removal =
            Removal { stop: &never, purpose: Purpose::Recreate, ..task.removal(&first_seen) };
        let removed =
            remove::remove(cluster, &removal, None, order.response_deadline, order.deadline, || {})
                .await;
        self.sent += removed.sent;
        let is_gone = matches!(removed.result, Ok(Removed { kept: None, .. }));
        if is_gone || removed.sent > 0 {
            self.unit.deleted(uid, is_gone);
        }
        match removed.result {
            Ok(Removed { kept: None, .. }) => {}
            Ok(Removed { kept: Some(kept), .. }) => {
                let name = task.name();
                let text = message!(
                    "{name} changes an immutable field and is not recreated: {}",
                    kept.about("it")
                );
                return failed(Verdict::refused(Reason::Immutable, text));
            }
            Err(verdict) => return failed(verdict),
        }
        self.sent += 1;
        let manifest = refusal::as_new(task).await.to_string().into();
        apply::apply(
            cluster,
            &Patch { manifest, known_version: None, ..task.patch(false).await },
            order.deadline,
        )
        .await
    }
}

/// Applies the object, adjusted to the live one where that is necessary.
pub(super) async fn send(task: &ObjectTask<'_>, patch: &Patch<'_>) -> PatchOutcome<AppliedObject> {
    with_empty_maps(task, patch, send_once(task, patch).await).await
}

/// Applies the object again if the `outcome` of the first apply lacks an empty map of the manifest.
async fn with_empty_maps(
    task: &ObjectTask<'_>,
    patch: &Patch<'_>,
    mut outcome: PatchOutcome<AppliedObject>,
) -> PatchOutcome<AppliedObject> {
    if let Ok(AppliedObject { change: Change::Configured, body, .. }) = &outcome.result
        && patch.manifest.windows(2).any(|pair| pair == b"{}")
        && let Ok(declared) = serde_json::from_slice(&patch.manifest)
        && serde_json::from_slice(body)
            .is_ok_and(|applied| filled::lacks_empty_map(&declared, &applied))
        // The first apply has succeeded. If this one fails, the next deployment adds the map.
        && let Ok(again) = Box::pin(read_and_send(task, patch)).await.result
    {
        outcome.result = Ok(AppliedObject { change: Change::Configured, ..again });
    }
    outcome
}

async fn send_once(task: &ObjectTask<'_>, patch: &Patch<'_>) -> PatchOutcome<AppliedObject> {
    if adjust::needs_read(task) {
        return Box::pin(read_and_send(task, patch)).await;
    }
    let mut outcome = apply::apply(task.cluster, patch, task.order.response_deadline).await;
    if let Ok(AppliedObject { change: Change::Configured, body, .. }) = &outcome.result
        && adjust::may_hide_account(task)
        && serde_json::from_slice(body).is_ok_and(|after| adjust::has_stale_account(task, &after))
    {
        let again = Box::pin(read_and_send(task, patch)).await.result;
        outcome.result = again.map(|again| AppliedObject { change: Change::Configured, ..again });
    }
    outcome
}

/// Reads the object, and applies the manifest as it is adjusted to that.
async fn read_and_send(task: &ObjectTask<'_>, patch: &Patch<'_>) -> PatchOutcome<AppliedObject> {
    let changed = || failed(classify::changed_meanwhile(&task.subject));
    let mut outcome = changed();
    let mut last = None;
    let mut overwritten = None;
    for _ in 0..TRIES {
        let Adjusted { patch, live, overwrites } =
            match adjust::to_live(task, patch, overwritten.is_none()).await {
                Ok(adjusted) => adjusted,
                Err(verdict) => return overwritten.unwrap_or_else(|| failed(verdict)),
            };
        // Nobody came in between, so the conflict is a real one.
        if last.replace(patch.manifest.clone()).is_some_and(|last| last == patch.manifest) {
            return overwritten.unwrap_or(outcome);
        }
        let read = live.as_ref().and_then(|live| live["metadata"]["resourceVersion"].as_str());
        let known_version = read.filter(|_| patch.lost_since.is_none());
        outcome = apply::apply(
            task.cluster,
            &Patch { known_version, ..patch },
            task.order.response_deadline,
        )
        .await;
        if adjust::is_conflict(&outcome) {
            continue;
        }
        match overwritten {
            // The next apply gives up the fields that the design does not have.
            None if overwrites && outcome.result.is_ok() => {
                overwritten = Some(std::mem::replace(&mut outcome, changed()))
            }
            None => return outcome,
            Some(PatchOutcome::<AppliedObject> { result, warnings }) => {
                let result = result.map(|first| {
                    outcome.result.map_or(first.clone(), |latest| AppliedObject {
                        change: first.change,
                        ..latest
                    })
                });
                return PatchOutcome { result, warnings };
            }
        }
    }
    overwritten.unwrap_or_else(changed)
}

/// Makes the design the owner of the fields that the run takes over, which changes no value. Then
/// applies the object, which removes those of them that the design does not have.
pub(super) async fn take_over(
    task: &ObjectTask<'_>,
    patch: &Patch<'_>,
    mut live: Value,
) -> PatchOutcome<AppliedObject> {
    for _ in 0..TRIES {
        let owners = task.taken(&live).owners(
            &live,
            &task.cx.manager,
            refusal::stale_strategy(task, &live).as_ref(),
        );
        let version = live["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        if apply::set_owners(task.cluster, patch, &owners, version, task.order.response_deadline)
            .await
        {
            return with_empty_maps(task, patch, read_and_send(task, patch).await).await;
        }
        match task.read().await {
            Ok(Some(now)) if now["metadata"]["uid"] == live["metadata"]["uid"] => live = now,
            Ok(_) => break,
            Err(verdict) => return failed(verdict),
        }
    }
    let text = format!(
        "the managed fields of {} could not be changed: the object keeps changing, or the cluster \
         refuses that",
        task.name()
    );
    failed(classify::changed_meanwhile(&task.subject).with_message(text))
}
