//! Gives an object that the run has changed its former values and field managers, and verifies the
//! result.

use bytes::Bytes;
use itertools::Itertools as _;
use serde_json::Value;
use switchyard_proto::v1::Evidence;
use switchyard_service::{message, message::UserMessage};

use super::{RollbackSnapshot, read_value};
use crate::{
    actions::{
        AttemptResult,
        apply::{crd, scale},
        manifests,
        task::{ObjectTask, done, unchanged},
        wait,
    },
    kubernetes::objects::{
        Change,
        apply::{self, AppliedObject, Patch},
        metadata::MetadataPatcher,
    },
    mask::Secrets,
    plan::kind,
    policy::{
        crd::Replacement,
        diff::changes,
        fields::{self, ignore},
        managed_fields::{self, applied_by},
        ownership::{is_of_a_design, managers, meshery},
        proof::revert,
        responses::{
            Failure, Reason, capped,
            classify::{self, Subject, Verdict},
        },
    },
    wire::Metadata,
};

/// Number of times that a conditional write is computed again, if controllers write the object at
/// the same time.
const TRIES: u32 = 10;
/// Number of fields that a message names.
const NAMED: usize = 5;

/// `former` is the object before the run, in the version in which the design had applied it.
pub(super) async fn object(
    task: &ObjectTask<'_>,
    before: &RollbackSnapshot,
    former: &Value,
) -> AttemptResult {
    let mut warnings = Vec::new();
    match try_restore(task, before, former, &mut warnings).await {
        Ok(Some(applied)) => {
            before.restored.get_or_init(|| applied.clone());
            if !task.options().require_ready {
                warnings.extend(wait::stuck_pod(task, &applied).await.map(Into::into));
            }
            let subject = Subject { api_version: version(task, former), ..task.subject.clone() };
            AttemptResult::new(Ok(done(&subject, applied, Evidence::Written)), 1, warnings)
        }
        Ok(None) => AttemptResult::nothing_to_revert(),
        Err(verdict) => AttemptResult::new(Err(verdict), 1, warnings),
    }
}

/// Fails if the object cannot be restored, and changes nothing.
pub(super) async fn check(task: &ObjectTask<'_>, former: &Value) -> Result<(), Verdict> {
    let Some(Restoration { patch, .. }) = prepare(task, former).await? else { return Ok(()) };
    match apply::try_out(task.cluster, &patch, task.order.response_deadline).await {
        Ok(()) => Ok(()),
        Err(verdict) => match verdict.failure().reason {
            // A repair may still succeed, and a webhook may answer again once its own workload is
            // restored.
            Reason::Invalid | Reason::WebhookUnavailable | Reason::ConversionUnavailable => Ok(()),
            Reason::WebhookDenied if task.refused_write().may_be_repaired(verdict.failure()) => {
                Ok(())
            }
            _ => Err(without_advice(&patch.subject, verdict)),
        },
    }
}

/// What restoring an object starts from.
struct Restoration<'a> {
    /// The object before the run, with the changes of others since.
    former: Value,
    found: Value,
    patch: Patch<'a>,
}

/// Reads the object, and returns `None` if nobody has written it since it was `former`.
async fn prepare<'a>(
    task: &'a ObjectTask<'_>,
    former: &'a Value,
) -> Result<Option<Restoration<'a>>, Verdict> {
    let ObjectTask { order, resource, .. } = task;
    let subject = Subject { api_version: version(task, former), ..task.subject.clone() };
    let name = classify::name(&subject);
    let found = read_value(task, &subject).await?.ok_or_else(|| gone(&subject))?;
    let same = |key: &str| found["metadata"][key] == former["metadata"][key];
    if same("resourceVersion") {
        return Ok(None);
    }
    if !same("uid") {
        return Err(Verdict::refused(
            Reason::Stale,
            format!("{name} was recreated during the run"),
        ));
    }
    if fields::is_paused(&found) {
        return Err(Verdict::refused(
            Reason::Cancelled,
            format!("{name} was paused during the run"),
        ));
    }
    if task.object.head.is_crd()
        && let Some(loss) =
            Box::pin(crd::loss(task, Replacement { live: &found, target: former })).await
    {
        let text = capped(&format!("{name} stays, since the former CRD may destroy data: {loss}"));
        return Err(Verdict::Refused(Failure {
            retryable: false,
            ..Failure::new(Reason::Cancelled, text)
        }));
    }
    let manager = &task.cx.manager;
    let former = with_changes_of_others(task, former, &found);
    let mut manifest = former_manifest(task, &former, &found);
    // The run has not changed them, and an autoscaler may have.
    ignore::adjust(&mut manifest, &found, &task.policy.ignored, manager);
    if kind::is_stateful_set(subject.api_version, subject.kind) {
        let mut target = former.clone();
        ignore::overlay(&mut target, &found, &task.policy.ignored);
        Box::pin(scale::check(task, &found, &target)).await?;
    }
    let patch = Patch {
        subject,
        resource,
        manifest: Bytes::from(manifest.to_string()),
        known_version: None,
        manager,
        force: false,
        attempt: order.attempt,
        lost_since: order.lost_since,
    };
    Ok(Some(Restoration { former, found, patch }))
}

fn with_changes_of_others(task: &ObjectTask<'_>, former: &Value, found: &Value) -> Value {
    revert::with_changes_of_others(former, &manifests::parse(task.object), found, &task.cx.manager)
}

fn gone(subject: &Subject<'_>) -> Verdict {
    Verdict::refused(
        Reason::NotFound,
        format!("{} was deleted during the run", classify::name(subject)),
    )
}

/// No option makes a rollback overwrite the change of somebody else, so a conflict must not name
/// one.
fn without_advice(subject: &Subject<'_>, verdict: Verdict) -> Verdict {
    let Verdict::Refused(Failure { reason: Reason::Conflict, causes, .. }) = &verdict else {
        return verdict;
    };

    let mut conflicts = causes.iter().map(|cause| format!("{} {}", cause.message, cause.field));
    let message = format!(
        "{} was changed during the run, and stays: {}",
        classify::name(subject),
        conflicts.join("; ")
    );
    verdict.with_message(capped(&message))
}

async fn try_restore(
    task: &ObjectTask<'_>,
    before: &RollbackSnapshot,
    former: &Value,
    warnings: &mut Vec<UserMessage>,
) -> Result<Option<AppliedObject>, Verdict> {
    let Some(Restoration { ref former, found, patch }) = prepare(task, former).await? else {
        return Ok(None);
    };
    let patch = Patch { known_version: found["metadata"]["resourceVersion"].as_str(), ..patch };
    let subject = &patch.subject;
    let (change, applied) = apply_former(task, &patch, (former, &found), warnings).await?;
    let (mut now, mut is_repaired) = repair(task, subject, (former, &found), applied).await?;
    // The version that the run wrote may have fields which the former one does not show.
    if let Some(seen) =
        before.in_planned_version.as_ref().and_then(|json| serde_json::from_slice(json).ok())
    {
        let other = read_value(task, &task.subject).await?.ok_or_else(|| gone(subject))?;
        let seen = with_changes_of_others(task, &seen, &other);
        is_repaired |= repair(task, &task.subject, (&seen, &other), other.clone()).await?.1;
        now = read_value(task, subject).await?.ok_or_else(|| gone(subject))?;
    }
    let owners = restore_owners(task, &patch, (former, &found), now.clone()).await;
    if owners.is_none() {
        warnings.push(message!(
            "its fields have their former values, but some that others owned still belong to the \
             deployment"
        ));
    }

    let change = if is_repaired || owners == Some(true) { Change::Configured } else { change };
    Ok(Some(AppliedObject {
        change,
        body: now.to_string().into(),
        ..unchanged(Metadata::of(&now))
    }))
}

/// Applies the former fields, and returns the object. An object in which the design has never
/// owned a field gets no request: the run's write was refused, and it may belong to somebody else.
async fn apply_former(
    task: &ObjectTask<'_>,
    patch: &Patch<'_>,
    (former, found): (&Value, &Value),
    warnings: &mut Vec<UserMessage>,
) -> Result<(Change, Value), Verdict> {
    if [former, found].iter().all(|object| applied_by(object, &task.cx.manager).is_none()) {
        return Ok((Change::Unchanged, found.clone()));
    }

    let mut outcome = apply::apply(task.cluster, patch, task.order.response_deadline).await;
    warnings.append(&mut outcome.warnings);
    match outcome.result {
        Ok(applied) => {
            Ok((applied.change, serde_json::from_slice(&applied.body).unwrap_or_default()))
        }
        // The former values may contradict a default that the run's values caused. Conflicts are
        // checked before validity, so there are none.
        Err(Verdict::Refused(failure)) if failure.reason == Reason::Invalid => {
            Ok((Change::Unchanged, found.clone()))
        }
        Err(verdict) => Err(without_advice(&patch.subject, verdict)),
    }
}

/// Returns the manifest that brings back the fields which the design had applied, or which the run
/// took from others.
fn former_manifest(task: &ObjectTask<'_>, former: &Value, found: &Value) -> Value {
    let manager = &task.cx.manager;
    // If the run has migrated the object, the fields of its former managers have to come back too.
    let migrated = if let Some(merged) = managers::merged(former, manager)
        && managers::former(found, manager).next().is_none()
    {
        Some(managed_fields::replaced(former, merged))
    } else {
        None
    };

    let mut taken_over = task.options().take_over_managers.clone();
    taken_over.extend(task.taken(former).has_meshery.then(|| meshery::MANAGER.to_owned()));
    let mut manifest =
        revert::manifest_with(migrated.as_ref().unwrap_or(former), found, manager, &taken_over);
    // An address can only be chosen while the Service has none.
    if former["kind"] == "Service"
        && former["apiVersion"] == "v1"
        && found["spec"]["clusterIP"].is_null()
    {
        for key in
            ["clusterIP", "clusterIPs"].into_iter().filter(|key| !former["spec"][key].is_null())
        {
            manifest["spec"][key] = former["spec"][key].clone();
        }
    }
    manifest
}

/// Writes what the apply could not, and returns the object and whether that was necessary. Fails if
/// the object then still differs from what it was.
async fn repair(
    task: &ObjectTask<'_>,
    subject: &Subject<'_>,
    (former, found): (&Value, &Value),
    mut now: Value,
) -> Result<(Value, bool), Verdict> {
    let records = MetadataPatcher { subject, ..task.records() };
    let planned = manifests::parse(task.object);
    let mut is_repaired = false;
    for _ in 0..TRIES {
        let mut target = revert::target(former, found, &now, &is_of_a_design);
        for key in revert::overwritten_keys(former, &planned, &now) {
            target["data"][key] = former["data"][key].clone();
        }
        if target == now {
            return Ok((now, is_repaired));
        }
        let differs = |reason, cause: &str| {
            let (differing, _) = changes::diff(Some(&now), &target, Secrets::default);
            let paths = differing.iter().take(NAMED).map(|field| &field.path).join(", ");
            let text =
                format!("{} is not what it was in {paths}: {cause}", classify::name(subject));
            Verdict::refused(reason, text)
        };
        if is_repaired {
            let cause =
                "the cluster stores other values than were sent, as a mutating webhook may cause";
            return Err(differs(Reason::NotAsAsked, cause));
        }
        now = match records.replace(&now, &target).await {
            Ok(Some(repaired)) => {
                is_repaired = true;
                repaired
            }
            Ok(None) => match records.read().await? {
                Some(read) if read["metadata"]["uid"] == former["metadata"]["uid"] => read,
                _ => break,
            },
            Err(Verdict::Refused(Failure { reason, message, .. })) => {
                return Err(differs(reason, &message));
            }
            Err(verdict) => return Err(verdict),
        };
    }
    Err(classify::changed_meanwhile(subject))
}

/// Sets the managed fields as they were before the run. Returns whether that took a write; `None`
/// if it failed.
async fn restore_owners(
    task: &ObjectTask<'_>,
    patch: &Patch<'_>,
    (former, found): (&Value, &Value),
    mut now: Value,
) -> Option<bool> {
    for _ in 0..TRIES {
        let Some(owners) = revert::owners(former, found, &now, &task.cx.manager) else {
            return Some(false);
        };
        let version = now["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        if apply::set_owners(task.cluster, patch, &owners, version, task.order.response_deadline)
            .await
        {
            return Some(true);
        }
        now = read_value(task, &patch.subject).await.ok()??;
    }
    None
}

fn version<'a>(task: &ObjectTask<'a>, object: &'a Value) -> &'a str {
    object["apiVersion"].as_str().unwrap_or(task.subject.api_version)
}
