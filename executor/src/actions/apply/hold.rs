//! Finds the existing objects that are not written at all, because they are paused or create-only.

use serde_json::Value;
use switchyard_proto::v1::{Evidence, Standing};
use switchyard_service::message::UserMessage;

use super::conflict;
use crate::{
    actions::{
        AttemptResult, Observed, Ready,
        inventory::{InventoryObject, Signs},
        task::{ObjectTask, done, unchanged},
    },
    kubernetes::objects::apply::AppliedObject,
    policy::{
        fields,
        responses::{
            Failure,
            classify::{self, Verdict},
        },
        write::WriteTreatment,
    },
    wire::Metadata,
};

const PAUSED: &str = "it is paused and was left as it is; remove its annotation \
                      `switchyard.dev/apply: paused` to resume";
/// The result of the checks that some kinds need before an apply.
pub(in crate::actions) enum Prepared {
    /// The object is applied, which deletes the data of these objects.
    Write {
        deleted_data: Vec<switchyard_proto::v1::ObjectRef>,
    },
    LeftAsItIs(Box<AttemptResult>),
}

impl Prepared {
    pub(in crate::actions) const HARMLESS: Self = Self::Write { deleted_data: Vec::new() };
}

/// Returns the warning for a paused object that no list has shown.
pub(in crate::actions) fn pause_unseen() -> String {
    "it has the annotation `switchyard.dev/apply: paused`, which did not prevent the write, \
     because the run did not know the object as the deployment's"
        .to_string()
}

/// An object that stays as it is.
pub(in crate::actions) struct UntouchedObject {
    pub(in crate::actions) applied: AppliedObject,
    pub(in crate::actions) evidence: Evidence,
    pub(in crate::actions) warnings: Vec<UserMessage>,
    /// Token for the object's state, in a dry run or a comparison.
    pub(in crate::actions) token: String,
}

impl UntouchedObject {
    /// Returns an object as a list has shown it.
    pub(in crate::actions) fn listed(seen: &InventoryObject) -> Self {
        Self {
            applied: seen.as_applied(),
            evidence: Evidence::Listed,
            warnings: Vec::new(),
            token: seen.observed.clone(),
        }
    }

    /// Returns an object as a read has shown it.
    pub(in crate::actions) fn read(
        task: &ObjectTask<'_>,
        live: &Value,
        warnings: Vec<UserMessage>,
    ) -> Self {
        let mut applied = unchanged(Metadata::of(live));
        let mut token = String::new();

        // Only a deployment needs the body, to wait for the object. Only a dry run or a comparison
        // returns a token.
        if task.cx.plan.dry_run {
            token = task.cx.token(task.object, Some(live));
        } else {
            applied.body = live.to_string().into();
        }
        Self { applied, evidence: Evidence::Read, warnings, token }
    }

    /// Returns the result of a step that waits for nothing. In a dry run or a comparison, the
    /// result has the token.
    pub(in crate::actions) fn into_attempt(self, task: &ObjectTask<'_>) -> AttemptResult {
        let plan = &task.cx.plan;
        let standing = if plan.compares { Standing::AsAsked } else { Standing::Unspecified };
        let observed = plan
            .dry_run
            .then(|| Box::new(Observed { token: self.token, standing, ..Observed::default() }));
        AttemptResult {
            observed,
            ..AttemptResult::new(
                Ok(done(&task.subject, self.applied, self.evidence)),
                0,
                self.warnings,
            )
        }
    }

    /// Like [`Self::into_attempt`], for an object that counts as ready without a wait.
    pub(super) fn into_ready_attempt(self, task: &ObjectTask<'_>) -> AttemptResult {
        let mut attempt = self.into_attempt(task);
        if let Ok(done) = &mut attempt.result {
            done.readiness =
                (task.options().wait_until_ready && !task.cx.plan.dry_run).then(Ready::served);
        }
        attempt
    }
}

/// Completes the task with what is known of its object, and returns the object if it stays as it
/// is. The object is read only if it is paused or create-only, or the list of its kind has failed.
pub(in crate::actions) async fn look(
    task: &mut ObjectTask<'_>,
) -> Result<Option<Box<UntouchedObject>>, Verdict> {
    let is_create_only = task.policy.is_create_only;
    if task.is_of_an_adapter() || !(is_create_only || task.inventory.may_be_there(task.cx, task.at))
    {
        return Ok(None);
    }

    let Some(seen) = Box::pin(task.listed()).await else {
        let reads = is_create_only || task.is_unlisted();
        return if reads { Box::pin(read(task, is_create_only)).await } else { Ok(None) };
    };

    task.seen = Some(seen);
    task.signs = Some(seen.signs);
    task.tracking = seen.tracking.clone();

    let Signs { is_paused, is_terminating, is_create_only: has_create_only_marker, .. } =
        seen.signs;
    if is_paused
        || task.policy.is_paused
        || if is_create_only { is_terminating } else { has_create_only_marker }
    {
        return Box::pin(read(task, true)).await;
    }
    Ok(is_create_only.then(|| UntouchedObject::listed(seen).into()))
}

/// Reads the object and decides whether it stays as it is. Unless the object `may_stay`, a refused
/// read does not prevent the apply.
async fn read(
    task: &mut ObjectTask<'_>,
    may_stay: bool,
) -> Result<Option<Box<UntouchedObject>>, Verdict> {
    let live = match task.read().await {
        Ok(Some(live)) => live,
        Err(verdict) if may_stay || matches!(verdict, Verdict::Again { .. }) => {
            return Err(verdict);
        }
        Ok(None) | Err(_) => return Ok(None),
    };

    if task.seen.is_none() {
        task.tracking = task.tracking_in(&Metadata::of(&live));
        // An earlier attempt, whose response was lost, may have written the object that was just
        // read. Another apply shows whether that attempt succeeded.
        if task.order.lost_since.is_some() && !fields::is_paused(&live) && task.tracking.is_some() {
            return Ok(None);
        }

        let signs = Signs::of(&task.object.manifest, &live, &task.cx.manager, false);
        let content = if task.order.attempt == 1 { signs.content } else { None };
        task.signs = Some(Signs { content, ..signs });
    }

    decide(task, &live)
}

/// Returns a paused object that no list has shown, if the run would otherwise resolve a conflict
/// with that object by force.
pub(super) async fn in_conflict(
    task: &ObjectTask<'_>,
    conflict: &Failure,
) -> Option<Box<UntouchedObject>> {
    let may_force = task.may_take_fields()
        || task.takes_objects()
        || conflict::may_be_with_former_version(conflict);
    if !may_force || task.signs.is_some() || task.is_of_an_adapter() {
        return None;
    }

    decide(task, &task.read().await.ok()??).ok()?
}

/// Decides whether a live object stays as it is.
pub(in crate::actions) fn decide(
    task: &ObjectTask<'_>,
    live: &Value,
) -> Result<Option<Box<UntouchedObject>>, Verdict> {
    let is_paused = fields::is_paused(live) || task.policy.is_paused;
    let marker = if task.policy.is_create_only { None } else { fields::create_only_marker(live) };
    if !is_paused && !task.policy.is_create_only && marker.is_none() {
        return Ok(None);
    }

    let metadata = Metadata::of(live);
    if metadata.deletion_timestamp.is_some() {
        return Err(classify::being_deleted(&task.subject));
    }

    let is_ours = match task.treatment(&metadata) {
        _ if task.is_protected() => true,
        WriteTreatment::Update => true,
        WriteTreatment::Adopt | WriteTreatment::RefuseUnlabelled | WriteTreatment::TakeOver(_) => {
            false
        }
        // The object is refused or shared, like any other object of another design.
        WriteTreatment::Share(_) | WriteTreatment::Refuse(_) => return Ok(None),
    };

    if is_paused {
        task.judge().paused(task.live(&metadata));
    }

    let warning = match marker {
        _ if is_paused => Some(PAUSED.into()),
        _ if !is_ours => Some(
            "it is create-only and exists without the deployment's mark, so it is neither adopted \
             nor removed with the deployment"
                .to_string(),
        ),
        marker => marker.map(|marker| {
            format!(
                "it was left as it is, because the live object has `{marker}`; remove that to \
                 update it"
            )
        }),
    };
    Ok(Some(
        UntouchedObject::read(task, live, warning.into_iter().map(Into::into).collect()).into(),
    ))
}
