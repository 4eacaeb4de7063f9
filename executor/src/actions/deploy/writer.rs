//! The writes of an apply.

use std::sync::{Arc, OnceLock};

use serde_json::Value;
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::unit::Unit;
use crate::{
    actions::{
        apply::{
            Writer,
            adjust::{self, Adjusted, TRIES},
            conflict::Shared,
            failed, refusal,
        },
        share,
        task::Task,
    },
    kubernetes::objects::{
        Change,
        apply::{self, Applied, Outcome, Patch},
        remove::{self, Removal, Removed},
    },
    policy::{
        fields::filled,
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason},
        },
    },
    wire::Metadata,
};

/// The writes of one attempt.
pub(super) struct Writes {
    unit: Arc<Unit>,
    /// Number of applies and deletions that were sent.
    pub(super) sent: u32,
    /// Time until the response to the first.
    pub(super) took: Option<Duration>,
}

impl Writes {
    pub(super) fn new(unit: Arc<Unit>) -> Self {
        Self { unit, sent: 0, took: None }
    }
}

impl Writer for Writes {
    type Applied = Applied;

    async fn send(&mut self, task: &Task<'_>, force: bool) -> Outcome<Applied> {
        let patch = task.patch(force).await;
        let sent = Instant::now();
        let outcome = send(task, &patch).await;
        self.took.get_or_insert_with(|| sent.elapsed());
        self.sent += 1;
        outcome
    }

    async fn migrate(&mut self, task: &Task<'_>, refused: &Verdict) -> Result<bool, Verdict> {
        let Some(object) = refusal::to_migrate(task, refused).await else { return Ok(false) };
        task.records().migrate(object, &task.cx.manager).await.map(|()| true)
    }

    async fn share(&mut self, task: &Task<'_>, Shared { applied, metadata, .. }: Shared) -> Result<Applied, Verdict> {
        let step = (&*task.cx.plan, task.order.step, task.object);
        Ok(Applied {
            only_records: share::record_use(&task.records(), &metadata, step, task.origin()).await?,
            ..applied
        })
    }

    async fn clear(&mut self, task: &Task<'_>, force: bool, live: Value) -> Outcome<Applied> {
        self.sent += 1;
        take_over(task, &task.patch(force).await, live).await
    }

    async fn empty(&mut self, task: &Task<'_>, force: bool, live: Value, edits: Vec<Value>) -> Outcome<Applied> {
        let patch = task.patch(force).await;
        let version = Metadata::of(&live).resource_version;
        self.sent += 1;
        if !apply::edit(task.cluster, &patch, edits, &version, task.order.answer_deadline).await {
            return failed(classify::changed_meanwhile(&task.subject));
        }
        let Outcome { result, warnings } = self.send(task, force).await;
        Outcome { result: result.map(|applied| Applied { change: Change::Configured, ..applied }), warnings }
    }

    async fn recreate(&mut self, task: &Task<'_>, live: Value) -> Outcome<Applied> {
        let Task { cluster, order, .. } = task;
        let uid = Metadata::of(&live).uid;
        let first_seen = OnceLock::from(uid.clone());
        // A cancel between the two writes would leave no object at all.
        let never = CancellationToken::new();
        let removal = Removal { stop: &never, ..task.removal(&first_seen) };
        let removed = remove::remove(cluster, &removal, None, order.answer_deadline, order.deadline, || {}).await;
        self.sent += removed.sent;
        let is_gone = matches!(removed.result, Ok(Removed { kept: None, .. }));
        if is_gone || removed.sent > 0 {
            self.unit.deleted(uid, is_gone);
        }
        match removed.result {
            Ok(Removed { kept: None, .. }) => {}
            Ok(Removed { kept: Some(kept), .. }) => {
                let name = classify::name(&task.subject);
                let text = format!("{name} changes an immutable field and is not recreated: {}", kept.about("it"));
                return failed(Verdict::Refused(Failure::new(Reason::Immutable, text)));
            }
            Err(verdict) => return failed(verdict),
        }
        self.sent += 1;
        let manifest = refusal::as_new(task).await.to_string().into();
        apply::apply(cluster, &Patch { manifest, known_version: None, ..task.patch(false).await }, order.deadline).await
    }
}

/// Applies the object, adjusted to the live one where that is necessary.
pub(super) async fn send(task: &Task<'_>, patch: &Patch<'_>) -> Outcome<Applied> {
    with_empty_maps(task, patch, send_once(task, patch).await).await
}

/// Applies the object again if the `outcome` of the first apply lacks an empty map of the manifest.
async fn with_empty_maps(task: &Task<'_>, patch: &Patch<'_>, mut outcome: Outcome<Applied>) -> Outcome<Applied> {
    if let Ok(Applied { change: Change::Configured, body, .. }) = &outcome.result
        && patch.manifest.windows(2).any(|pair| pair == b"{}")
        && let Ok(declared) = serde_json::from_slice(&patch.manifest)
        && serde_json::from_slice(body).is_ok_and(|applied| filled::lacks_empty_map(&declared, &applied))
        // The first apply has succeeded. If this one fails, the next deployment adds the map.
        && let Ok(again) = Box::pin(read_and_send(task, patch)).await.result
    {
        outcome.result = Ok(Applied { change: Change::Configured, ..again });
    }
    outcome
}

async fn send_once(task: &Task<'_>, patch: &Patch<'_>) -> Outcome<Applied> {
    if adjust::needs_read(task) {
        return Box::pin(read_and_send(task, patch)).await;
    }
    let mut outcome = apply::apply(task.cluster, patch, task.order.answer_deadline).await;
    if let Ok(Applied { change: Change::Configured, body, .. }) = &outcome.result
        && adjust::may_hide_account(task)
        && serde_json::from_slice(body).is_ok_and(|after| adjust::has_stale_account(task, &after))
    {
        let again = Box::pin(read_and_send(task, patch)).await.result;
        outcome.result = again.map(|again| Applied { change: Change::Configured, ..again });
    }
    outcome
}

/// Reads the object, and applies the manifest as it is adjusted to that.
async fn read_and_send(task: &Task<'_>, patch: &Patch<'_>) -> Outcome<Applied> {
    let changed = || failed(classify::changed_meanwhile(&task.subject));
    let mut outcome = changed();
    let mut last = None;
    let mut overwritten = None;
    for _ in 0..TRIES {
        let Adjusted { patch, live, overwrites } = match adjust::to_live(task, patch, overwritten.is_none()).await {
            Ok(adjusted) => adjusted,
            Err(verdict) => return overwritten.unwrap_or_else(|| failed(verdict)),
        };
        // Nobody came in between, so the conflict is a real one.
        if last.replace(patch.manifest.clone()).is_some_and(|last| last == patch.manifest) {
            return overwritten.unwrap_or(outcome);
        }
        let read = live.as_ref().and_then(|live| live["metadata"]["resourceVersion"].as_str());
        let known_version = read.filter(|_| patch.lost_since.is_none());
        outcome = apply::apply(task.cluster, &Patch { known_version, ..patch }, task.order.answer_deadline).await;
        if adjust::is_conflict(&outcome) {
            continue;
        }
        match overwritten {
            // The next apply gives up the fields that the design does not have.
            None if overwrites && outcome.result.is_ok() => {
                overwritten = Some(std::mem::replace(&mut outcome, changed()))
            }
            None => return outcome,
            Some(Outcome::<Applied> { result, warnings }) => {
                let result = result
                    .map(|first| outcome.result.map_or(first.clone(), |it| Applied { change: first.change, ..it }));
                return Outcome { result, warnings };
            }
        }
    }
    overwritten.unwrap_or_else(changed)
}

/// Makes the design the owner of the fields that the run takes over, which changes no value. Then applies the object, which removes
/// those of them that the design does not have.
pub(super) async fn take_over(task: &Task<'_>, patch: &Patch<'_>, mut live: Value) -> Outcome<Applied> {
    for _ in 0..TRIES {
        let owners = task.taken().owners(&live, &task.cx.manager, refusal::stale_strategy(task, &live).as_ref());
        let version = live["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        if apply::set_owners(task.cluster, patch, &owners, version, task.order.answer_deadline).await {
            return with_empty_maps(task, patch, read_and_send(task, patch).await).await;
        }
        match task.read().await {
            Ok(Some(now)) if now["metadata"]["uid"] == live["metadata"]["uid"] => live = now,
            Ok(_) => break,
            Err(verdict) => return failed(verdict),
        }
    }
    let text = format!(
        "the managed fields of {} could not be changed: the object keeps changing, or the cluster refuses that",
        classify::name(&task.subject)
    );
    failed(classify::changed_meanwhile(&task.subject).with_message(text))
}
