//! Applies an object. A deployment and its dry run take this one path, and differ only in their
//! [`ApplyWriter`]. A comparison calls the same functions, but stops at the object's state and
//! tries no remedy for a refusal.
//!
//! Before the apply, [`hold`] finds the objects that are not written at all. The common case is
//! then one PATCH. Only if the API server refuses it is the object read, to see whether the run may
//! get past the refusal. Nothing in this module writes: it sends reads and dry runs, and leaves
//! writes to the [`ApplyWriter`].

pub(super) mod adjust;
pub(super) mod conflict;
pub(super) mod crd;
pub(super) mod foreign;
pub(super) mod hold;
pub(super) mod other_managers;
pub(super) mod protected;
pub(super) mod refusal;
pub(super) mod scale;

use serde_json::Value;

use switchyard_service::{message, message::UserMessage};

use self::{
    conflict::{Settled, SharedObject},
    hold::UntouchedObject,
};
use super::task::ObjectTask;
use crate::{
    kubernetes::objects::apply::PatchOutcome,
    policy::{
        ownership::FieldConflict,
        responses::{Reason, classify::Verdict},
    },
};

/// Carries out the writes that [`apply`] decides on, or works out what they would do.
pub(super) trait ApplyWriter {
    /// What a successful apply returns.
    type Applied;

    /// Applies the object.
    async fn send(&mut self, task: &ObjectTask<'_>, force: bool) -> PatchOutcome<Self::Applied>;

    /// Moves the fields of former field managers to the design's own, if those fields may be why an
    /// apply was `refused`. Reports whether any were moved.
    async fn migrate(&mut self, task: &ObjectTask<'_>, refused: &Verdict) -> Result<bool, Verdict>;

    /// Records that the design uses an object of another design.
    async fn share(
        &mut self,
        task: &ObjectTask<'_>,
        shared: SharedObject,
    ) -> Result<Self::Applied, Verdict>;

    /// Takes over the fields of `live` that make the object invalid. Then applies the object, which
    /// removes those fields.
    async fn clear(
        &mut self,
        task: &ObjectTask<'_>,
        force: bool,
        live: Value,
    ) -> PatchOutcome<Self::Applied>;

    /// Empties fields of `live` with the operations of a JSON patch, and applies the object.
    async fn empty(
        &mut self,
        task: &ObjectTask<'_>,
        force: bool,
        live: Value,
        edits: Vec<Value>,
    ) -> PatchOutcome<Self::Applied>;

    /// Deletes `live`, and creates the object again.
    async fn recreate(&mut self, task: &ObjectTask<'_>, live: Value)
    -> PatchOutcome<Self::Applied>;
}

/// The outcome of applying an object, after all remedies for a refusal.
pub(super) struct ApplyOutcome<T> {
    pub(super) outcome: PatchOutcome<T>,
    /// The other design that the object belongs to, if it was only shared.
    pub(super) shared_with: Option<Box<str>>,
    /// Whether the apply conflicted with the values of a field manager that is not a design.
    pub(super) has_conflicted: bool,
}

/// Why no remedy is tried for a refused apply.
pub(super) enum NoRemedyReason {
    /// The object has turned out to be paused.
    Paused(Box<UntouchedObject>),
    /// The object's fields could not be migrated. This refusal is not about the manifest, so it is
    /// no reason to remove or recreate anything.
    NotMigrated(Box<Verdict>),
}

/// Applies the object, and gets past a refusal where the run may.
pub(super) async fn apply<W: ApplyWriter>(
    task: &ObjectTask<'_>,
    writer: &mut W,
) -> Result<ApplyOutcome<W::Applied>, NoRemedyReason> {
    let sent = ApplyOutcome {
        outcome: writer.send(task, false).await,
        shared_with: None,
        has_conflicted: false,
    };
    match sent.outcome.result {
        Err(Verdict::Refused(_)) => Box::pin(resolve_refusals(task, writer, sent)).await,
        Ok(_) | Err(_) => Ok(sent),
    }
}

/// Tries a migration, and then the remedy for each kind of refusal in the order in which an API
/// server checks: conflicts, validity, immutable fields.
async fn resolve_refusals<W: ApplyWriter>(
    task: &ObjectTask<'_>,
    writer: &mut W,
    ApplyOutcome { mut outcome, mut shared_with, mut has_conflicted }: ApplyOutcome<W::Applied>,
) -> Result<ApplyOutcome<W::Applied>, NoRemedyReason> {
    if let Err(refused) = &outcome.result
        && writer
            .migrate(task, refused)
            .await
            .map_err(|verdict| NoRemedyReason::NotMigrated(verdict.into()))?
    {
        outcome = writer.send(task, false).await;
    }

    let mut force = false;
    if let Some(failure) = refusal::of(&outcome, Reason::Conflict) {
        if let Some(paused) = hold::in_conflict(task, &failure).await {
            return Err(NoRemedyReason::Paused(paused));
        }
        has_conflicted = FieldConflict::of(&failure.causes).is_some_and(|conflict| conflict.others);
        let is_with_unknown_manager = conflict::is_with_unknown_manager(&failure);

        match conflict::settle(task, failure).await {
            Ok(Settled::Force { from }) => {
                force = true;
                outcome = writer.send(task, force).await;
                if is_with_unknown_manager && !task.options().force_conflicts {
                    outcome.warnings.push(
                        "the API server has no record of who had set its values, so they are \
                         overwritten even if that was somebody else"
                            .into(),
                    );
                }
                if let Some(design) = from {
                    let owner = task.describe(&design).await;
                    outcome.warnings.push(message!("it belonged to {owner} and was taken over"));
                }
            }
            Ok(Settled::Share(shared)) => {
                shared_with = Some(shared.with.clone());
                outcome.result = writer.share(task, *shared).await;
            }
            Err(verdict) => outcome.result = Err(verdict),
        }
    }

    // A refusal lists only its first causes, so the next refusal may name more nulls.
    while let Some(failure) = refusal::of(&outcome, Reason::Invalid)
        && let Some(warning) = refusal::drop_nulls(task, &failure).await
    {
        outcome.warnings.push(warning.into());
        outcome = after(outcome.warnings, writer.send(task, force).await);
    }

    if let Some(failure) = refusal::of(&outcome, Reason::Invalid)
        && let Some((live, edits)) = refusal::to_empty(task, &failure).await
    {
        outcome = after(outcome.warnings, writer.empty(task, force, live, edits).await);
    }

    if let Some(failure) = refusal::of(&outcome, Reason::Invalid)
        && let Some(live) = refusal::to_clear(task, &failure).await
    {
        outcome = after(outcome.warnings, writer.clear(task, force, live).await);
    }

    if let Some(failure) = refusal::of(&outcome, Reason::Immutable) {
        match refusal::to_recreate(task, &failure).await {
            Ok(Some(live)) => outcome = after(outcome.warnings, writer.recreate(task, live).await),
            Ok(None) => {}
            Err(verdict) => outcome.result = Err(verdict),
        }
    }

    Ok(ApplyOutcome { outcome, shared_with, has_conflicted })
}

/// Returns the outcome of a further request, with the warnings of the earlier requests.
fn after<T>(mut warnings: Vec<UserMessage>, next: PatchOutcome<T>) -> PatchOutcome<T> {
    warnings.extend(next.warnings);
    PatchOutcome { result: next.result, warnings }
}

pub(super) fn failed<T>(verdict: Verdict) -> PatchOutcome<T> {
    PatchOutcome { result: Err(verdict), warnings: Vec::new() }
}
