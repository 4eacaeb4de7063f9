//! Removes one object from one cluster and waits for proof that it is gone.
//!
//! The object is judged first, as a list or a read shows it. The DELETE is conditional on the UID
//! and the resource version of the object that was checked, so nothing else is deleted. Most
//! responses to a DELETE prove that the object is gone. Otherwise the end of the deletion is
//! watched, and the wait ends only when the API server itself reports that the object does not
//! exist, or returns one with another UID. Finalizers are never changed.

mod container;
mod impact;
mod related;
mod response;

use std::sync::OnceLock;

use http::{Request, StatusCode, header};
use switchyard_proto::v1::ObjectRef;
use switchyard_service::{message, message::UserMessage};
use tokio::time::{Duration, Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use self::{
    impact::Checked,
    response::{Deleted, after},
};
use super::{
    Change, Cluster, Storing,
    contents::DefaultObjects,
    metadata::MetadataPatcher,
    object::{self, METADATA_ONLY, ReadResult},
};
use crate::{
    kubernetes::client::{
        discovery::{Absence, Resource},
        warnings, with_json,
    },
    mask::Secrets,
    pauses,
    plan::{kind, relations::is_custom},
    policy::{
        deletion::{DeletionDecision, DeletionJudge, KeepDecision, Live, Permit, Purpose},
        responses::{
            Failure, Reason,
            classify::{self, RequestEffect, Subject, Verdict},
        },
    },
    wire::{Metadata, Object},
};

/// Pauses between reads of an object that is being deleted, if its deletion is not watched.
const BACKOFF: backon::ExponentialBuilder =
    pauses::doubling(Duration::from_millis(20), LONGEST_PAUSE);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Time between reads of an object whose deletion is watched. The reads find what a silently
/// interrupted watch misses.
const BETWEEN_CHECKS: Duration = Duration::from_secs(10);
/// Number of times that an object is checked and deleted again, if it keeps changing in between.
const TRIES: u32 = 5;

/// An object to remove.
pub(crate) struct Removal<'a> {
    pub(crate) subject: Subject<'a>,
    pub(crate) resource: &'a Resource,
    pub(crate) judge: DeletionJudge<'a>,
    pub(crate) purpose: Purpose,
    /// The object in the design, as JSON. Its secrets are redacted.
    pub(crate) manifest: &'a [u8],
    /// Objects that controllers create in every namespace. They do not keep a namespace from being
    /// deleted.
    pub(crate) default_objects: &'a DefaultObjects,
    /// Number of the attempt, from 1.
    pub(crate) attempt: u32,
    /// Whether an earlier attempt may have deleted the object.
    pub(crate) lost_before: bool,
    /// UID of the object, shared by all attempts. A new object with the same name is left in place.
    pub(crate) first_seen: &'a OnceLock<String>,
    /// Cancels the wait for the end of the deletion.
    pub(crate) stop: &'a CancellationToken,
}

/// Result of a removal.
pub(crate) struct RemovalOutcome {
    pub(crate) result: Result<Removed, Verdict>,
    pub(crate) warnings: Vec<UserMessage>,
    /// Number of write requests that were sent.
    pub(crate) sent: u32,
}

/// An object that is gone or kept or, in a dry run, that would be.
pub(crate) struct Removed {
    pub(crate) change: Change,
    /// UID of the object; empty if there was none.
    pub(crate) uid: String,
    /// Whether the response to the DELETE is the proof.
    pub(crate) proven_by_response: bool,
    /// Why the object stays, if it does.
    pub(crate) kept: Option<KeepDecision>,
}

/// An object that an adapter or helm may remove.
pub(crate) struct Removable {
    pub(crate) metadata: Metadata,
    /// The volumes with data that would go with it.
    pub(crate) data: Vec<ObjectRef>,
}

impl Removed {
    fn new(change: Change, uid: impl Into<String>) -> Self {
        Self { change, uid: uid.into(), proven_by_response: false, kept: None }
    }
}

impl Removal<'_> {
    /// Reports whether a removal that no step repeats is worth another attempt, and waits until
    /// that is due.
    pub(crate) async fn await_retry(
        &mut self,
        result: &Result<Removed, Verdict>,
        deadline: Instant,
    ) -> bool {
        const TRIES: u32 = 3;

        let Err(Verdict::Again { after, .. }) = result else { return false };
        let pause = after.unwrap_or(Duration::from_secs(1)).saturating_mul(self.attempt);
        let is_too_late = pause >= deadline.saturating_duration_since(Instant::now());
        if self.attempt == TRIES || is_too_late || self.stop.is_cancelled() {
            return false;
        }

        sleep(pause).await;
        self.attempt += 1;
        self.lost_before = true;
        true
    }

    fn live<'a>(&'a self, metadata: &'a Metadata) -> Live<'a> {
        Live {
            api_version: self.subject.api_version,
            kind: self.subject.kind,
            plural: &self.resource.plural,
            metadata,
        }
    }
}

/// Removes the object, without reading it first if it has been `listed`. `accepted` is called once
/// the API server has accepted the DELETE and only the wait is left. `response_deadline` applies to
/// the requests before that, `deadline` to the wait.
pub(crate) async fn remove(
    cluster: &Cluster,
    what: &Removal<'_>,
    listed: Option<&Metadata>,
    response_deadline: Instant,
    deadline: Instant,
    accepted: impl FnOnce(),
) -> RemovalOutcome {
    let mut log = RemovalProgress::default();
    let result =
        attempt(cluster, what, listed, response_deadline, deadline, accepted, &mut log).await;
    log.outcome(cluster, what, result)
}

/// Removes the object in a dry run.
pub(crate) async fn dry_run(
    cluster: &Cluster,
    what: &Removal<'_>,
    deadline: Instant,
) -> RemovalOutcome {
    let mut log = RemovalProgress::default();
    let result = try_dry_run(cluster, what, deadline, &mut log).await;
    log.outcome(cluster, what, result)
}

/// Does everything but the DELETE, for an object that an adapter or helm removes. The inner error
/// is the result if the object is absent or has to stay.
pub(crate) async fn examine(
    cluster: &Cluster,
    what: &Removal<'_>,
    deadline: Instant,
) -> Result<Result<Removable, Removed>, Verdict> {
    let mut log = RemovalProgress::default();
    let checked = permit(cluster, what, None, Storing::Yes, deadline, &mut log).await?;
    Ok(checked.map(|Checked { permit, .. }| Removable {
        metadata: log.judged,
        data: permit.deleted_data().to_vec(),
    }))
}

/// Returns why an object would be kept for its dependents. Its users may still change.
pub(crate) async fn objection(
    cluster: &Cluster,
    what: &Removal<'_>,
    metadata: &Metadata,
    deadline: Instant,
) -> Result<Option<KeepDecision>, Verdict> {
    let object = what.live(metadata);
    let (dependents, _) = related::dependents_and_users(cluster, what, object, deadline).await?;
    Ok(what.judge.objection(object, what.purpose, &dependents, &Default::default()))
}

async fn try_dry_run(
    cluster: &Cluster,
    what: &Removal<'_>,
    deadline: Instant,
    log: &mut RemovalProgress,
) -> Result<Removed, Verdict> {
    let checked = match permit(cluster, what, None, Storing::No, deadline, log).await? {
        Ok(checked) => checked,
        Err(settled) => return Ok(settled),
    };

    let finalizers = log.judged.finalizers.join(", ");
    if let Some(since) = &log.judged.deletion_timestamp {
        let waits = if finalizers.is_empty() { "" } else { " and waits for its finalizers " };
        let text = format!(
            "{} has been terminating since {since}{waits}{finalizers}",
            classify::name(&what.subject)
        );
        return Err(Verdict::refused(Reason::FinalizersPending, text));
    }

    let deleted = delete(cluster, what, &checked.permit, Storing::No, deadline, log).await;
    let state = &what.judge.state;
    // Those who deploy may have more rights than those who compare.
    if deleted.is_ok() || state.only_compares() {
        // A real run tries a deletion out first, and may then never carry it out.
        if state.only_predicts() {
            state.deletes_data(what.judge.at, checked.permit.deleted_data());
        }
        log.accepted = Some(checked);
    }
    match deleted? {
        Some(Deleted::Recreated(other)) => log.warnings.push(recreated(&other)),
        _ if finalizers.is_empty() => {}
        _ => log.warnings.push(message!("it has finalizers: {finalizers}")),
    }
    Ok(Removed::new(Change::Removed, &log.judged.uid))
}

#[derive(Default)]
struct RemovalProgress {
    warnings: Vec<UserMessage>,
    sent: u32,
    /// The object as it was last judged.
    judged: Metadata,
    /// The check that the DELETE was based on, once the API server has accepted that.
    accepted: Option<Checked>,
}

impl RemovalProgress {
    fn outcome(
        mut self,
        cluster: &Cluster,
        what: &Removal<'_>,
        result: Result<Removed, Verdict>,
    ) -> RemovalOutcome {
        // The object may be gone because of an earlier attempt, whose response was lost.
        if let Ok(Removed { change: Change::Removed, uid, .. }) = &result {
            what.judge.state.confirm_losses(what.judge.at, uid);
        }

        if result.as_ref().is_ok_and(|removed| removed.change == Change::Removed)
            && !self.judged.uid.is_empty()
        {
            let object = what.live(&self.judged);
            // A replaced hook is back at once under the same name.
            if what.purpose != Purpose::ReplaceHook {
                what.judge.removed(object);
            }

            if let Some(Checked { dependents, left_overs, .. }) = self.accepted {
                if is_custom(object.api_version) {
                    cluster.finalizing.deleted(object, &dependents.objects);
                }
                self.warnings.extend(
                    left_overs
                        .map(|names| message!("left-overs of the deployment go with it: {names}")),
                );
            }
        }
        RemovalOutcome { result, warnings: self.warnings, sent: self.sent }
    }
}

async fn attempt(
    cluster: &Cluster,
    what: &Removal<'_>,
    mut listed: Option<&Metadata>,
    response_deadline: Instant,
    deadline: Instant,
    accepted: impl FnOnce(),
    log: &mut RemovalProgress,
) -> Result<Removed, Verdict> {
    let subject = &what.subject;
    let DeletionJudge { state, at, .. } = what.judge;
    let deleted = loop {
        let checked =
            match permit(cluster, what, listed.take(), Storing::Yes, response_deadline, log).await?
            {
                Ok(checked) => checked,
                Err(settled) => return Ok(settled),
            };
        match delete(cluster, what, &checked.permit, Storing::Yes, response_deadline, log).await {
            Ok(Some(deleted)) => {
                state.deletes_data(at, checked.permit.deleted_data());
                log.accepted = Some(checked);
                break deleted;
            }
            Ok(None) if log.sent < TRIES => {}
            Ok(None) => return Err(classify::changed_meanwhile(subject)),
            // The DELETE may have been carried out.
            Err(lost @ (Verdict::Unknown(_) | Verdict::Again { lost: true, .. })) => {
                state.may_delete_data(at, checked.permit.deleted_data(), Some(&log.judged.uid));
                return Err(lost);
            }
            Err(refused) => return Err(refused),
        }
    };

    conclude(cluster, what, deleted, deadline, accepted, log).await
}

/// Waits for the end of a deletion, unless the response to the DELETE has shown it.
async fn conclude(
    cluster: &Cluster,
    what: &Removal<'_>,
    deleted: Deleted,
    deadline: Instant,
    accepted: impl FnOnce(),
    log: &mut RemovalProgress,
) -> Result<Removed, Verdict> {
    let subject = &what.subject;
    let removed = Removed::new(Change::Removed, &log.judged.uid);
    let version = match deleted {
        Deleted::Gone => return Ok(Removed { proven_by_response: true, ..removed }),
        Deleted::Recreated(other) => {
            log.warnings.push(recreated(&other));
            return Ok(removed);
        }
        Deleted::Accepted { version } => version,
    };

    accepted();
    match what
        .stop
        .run_until_cancelled(until_gone(cluster, what, &removed.uid, version, deadline))
        .await
    {
        Some(gone) => log.warnings.extend(gone?.map(|other| recreated(&other))),
        None => {
            let text = format!(
                "{} was deleted; the run was stopped before it was gone",
                classify::name(subject)
            );
            return Err(Verdict::Unknown(Failure::new(Reason::Cancelled, text)));
        }
    }
    Ok(removed)
}

/// Asks the judge for a permit to delete the object. If others use the object, ends the instance's
/// use of it instead. The inner error is the result if there is nothing to delete.
async fn permit(
    cluster: &Cluster,
    what: &Removal<'_>,
    listed: Option<&Metadata>,
    storing: Storing,
    deadline: Instant,
    log: &mut RemovalProgress,
) -> Result<Result<Checked, Removed>, Verdict> {
    let Removal { subject, resource, judge, first_seen, purpose, .. } = what;
    let decide = |metadata| {
        if purpose.needs_ownership() {
            judge.decide(what.live(metadata))
        } else {
            DeletionDecision::Delete
        }
    };

    // The DELETE is conditional, so a list is recent enough for it. Every other decision needs a
    // read.
    if let Some(listed) = listed
        && !what.live(listed).has_contents()
        && decide(listed) == DeletionDecision::Delete
        && let Ok(checked) = Box::pin(impact::check(cluster, what, listed, deadline)).await?
    {
        first_seen.get_or_init(|| listed.uid.clone());
        log.judged = listed.clone();
        return Ok(Ok(checked));
    }

    let Some(metadata) = read_metadata(cluster, what, deadline).await? else {
        let seen = first_seen.get().map(String::as_str);
        let was_there = what.lost_before || seen.is_some();
        return Ok(Err(Removed::new(
            if was_there { Change::Removed } else { Change::Absent },
            seen.unwrap_or_default(),
        )));
    };

    let first = first_seen.get_or_init(|| metadata.uid.clone());
    if metadata.uid != *first {
        log.warnings.push(recreated(&metadata.uid));
        return Ok(Err(Removed::new(Change::Removed, first)));
    }

    let decision = match decide(&metadata) {
        DeletionDecision::Delete => {
            match Box::pin(impact::check(cluster, what, &metadata, deadline)).await? {
                Ok(checked) => {
                    log.judged = metadata.clone();
                    return Ok(Ok(checked));
                }
                Err(kept) => DeletionDecision::Keep(kept),
            }
        }
        decision => decision,
    };
    if purpose.needs_ownership() {
        judge.record(what.live(&metadata), &decision);
    }

    let kept = match decision {
        DeletionDecision::Leave(exit, kept) if storing == Storing::Yes => {
            log.sent += 1;
            let instance = judge.instance();
            let records = MetadataPatcher { cluster, subject, resource, instance, deadline };
            Box::pin(records.leave(&metadata, &exit)).await?;
            kept
        }
        DeletionDecision::Leave(_, kept) | DeletionDecision::Keep(kept) => kept,
        DeletionDecision::Delete => unreachable!("the check has replaced this decision"),
    };
    Ok(Err(Removed { kept: Some(kept), ..Removed::new(Change::Unchanged, &metadata.uid) }))
}

/// Returns `None` if the object does not exist. Only a whole volume shows whether it is bound.
async fn read_metadata(
    cluster: &Cluster,
    Removal { subject, resource, .. }: &Removal<'_>,
    deadline: Instant,
) -> Result<Option<Metadata>, Verdict> {
    let is_volume = kind::is_volume(subject.api_version, subject.kind);
    let accept = if is_volume { "application/json" } else { METADATA_ONLY };

    match object::read(cluster, subject, resource, accept, deadline).await? {
        ReadResult::NotThere => Ok(None),
        ReadResult::There(object) => match Metadata::of(&object) {
            metadata if metadata.name.is_empty() => {
                Err(classify::unexpected_response(subject, "it is not an object"))
            }
            metadata => Ok(Some(metadata)),
        },
    }
}

/// Returns the warning about a new object, with this UID, that has the name of the deleted one.
fn recreated(uid: &str) -> UserMessage {
    message!("it has been created again, with uid {uid}; the new object is left in place")
}

/// Returns the `Accept` header for reads of an object that is being deleted. The status of a
/// namespace holds the reasons why it still exists; for other kinds the metadata is enough.
pub(crate) fn accept(subject: &Subject<'_>) -> &'static str {
    if subject.kind == "Namespace" { "application/json" } else { METADATA_ONLY }
}

/// Deletes the object in the state in which it was judged. Returns `None` if it has changed, so
/// that it has to be judged again.
async fn delete(
    cluster: &Cluster,
    what: &Removal<'_>,
    permit: &Permit,
    storing: Storing,
    deadline: Instant,
    log: &mut RemovalProgress,
) -> Result<Option<Deleted>, Verdict> {
    let subject = &what.subject;
    let (uid, version) = permit.preconditions();
    let version = if storing == Storing::Yes { version } else { None };
    let mut path = object::path(subject, what.resource);
    if storing == Storing::No {
        // This is only for readers of access logs. The API server takes the option from the body.
        path.push_str("?dryRun=All");
    }

    // Without a propagation policy, Jobs would leave their pods behind. Without the UID,
    // a new object could be deleted.
    let mut options = serde_json::json!({
        "apiVersion": "v1",
        "kind": "DeleteOptions",
        "propagationPolicy": "Background",
        "preconditions": { "uid": uid },
    });
    if let Some(version) = version {
        options["preconditions"]["resourceVersion"] = version.into();
    }
    if storing == Storing::No {
        // If the body has options, the API server ignores the options in the query.
        options["dryRun"] = serde_json::json!(["All"]);
    }

    let request = Request::delete(path).header(header::ACCEPT, METADATA_ONLY);
    let request = with_json(request, "application/json", &options)?;

    let target = object::target("DELETE", subject, what.resource, what.attempt);
    log.sent += 1;
    let reply = cluster.send_once(request, &target, deadline).await;
    let reply = reply.map_err(|why| {
        classify::classify_no_response(subject, storing.effect(RequestEffect::Deletes), &why)
    })?;

    let warnings = warnings(&reply.headers);
    if reply.status == StatusCode::CONFLICT && version.is_some() {
        return Ok(None);
    }

    let done = if object::is_not_found(&reply, subject) {
        Some(Deleted::Gone)
    } else if reply.status.is_success() {
        Some(after(&reply.body, uid, version))
    } else {
        None
    };
    if done.is_some() && warnings.is_empty() {
        return Ok(done);
    }

    let secrets = secrets(cluster, what, deadline).await;
    log.warnings.extend(warnings.iter().map(|warning| secrets.render(warning).into()));
    if done.is_some() {
        return Ok(done);
    }

    let refused = reply.classify(subject, &secrets);
    if reply.status != StatusCode::CONFLICT {
        return Err(refused);
    }

    // There may be a new object with this name, or the deletion may already be under way.
    match object::read_metadata_only(cluster, subject, what.resource, deadline).await? {
        None => Ok(Some(Deleted::Gone)),
        Some(metadata) if metadata.uid != uid => Ok(Some(Deleted::Recreated(metadata.uid))),
        Some(metadata) if metadata.deletion_timestamp.is_some() => {
            Ok(Some(Deleted::Accepted { version: Some(metadata.resource_version) }))
        }
        Some(_) => Err(refused),
    }
}

/// Returns the secrets to redact: those of the object in the design, and those of the object in the
/// cluster. The latter may be from an earlier version of the design, and a webhook may quote them.
async fn secrets(cluster: &Cluster, what: &Removal<'_>, deadline: Instant) -> Secrets {
    let of_design = cluster.secrets_around(what.manifest);
    match object::read_whole::<serde_json::Value>(cluster, &what.subject, what.resource, deadline)
        .await
    {
        Ok(Some(live)) => of_design.and(Secrets::of_value(&live)),
        Ok(None) | Err(_) => of_design,
    }
}

/// Waits until a watch shows that the object was deleted, or the API server responds that it does
/// not exist. If a new object has its name, returns the UID of the new object. `version` is a
/// resource version at which the object still existed, if one is known.
async fn until_gone(
    cluster: &Cluster,
    what: &Removal<'_>,
    uid: &str,
    version: Option<String>,
    deadline: Instant,
) -> Result<Option<String>, Verdict> {
    let subject = &what.subject;
    let began = Instant::now();
    let watch =
        |version: &str| cluster.deletions.end_of(cluster, subject, what.resource, uid, version);
    let mut end = version.and_then(|version| watch(&version));

    // The last check comes before the deadline, to leave time to read why the object still exists.
    let last_check = deadline - LONGEST_PAUSE.min(deadline.saturating_duration_since(began) / 4);
    let mut pauses = pauses::until(deadline, BACKOFF);

    loop {
        if let Some(wait) = &mut end
            && !std::mem::take(&mut wait.may_be_missed)
        {
            match timeout_at(last_check.min(Instant::now() + BETWEEN_CHECKS), &mut wait.ended).await
            {
                Ok(Ok(())) => return Ok(None),
                Ok(Err(_)) => end = None,
                Err(_) => {}
            }
        }

        let look =
            object::read::<Object>(cluster, subject, what.resource, accept(subject), deadline)
                .await;
        let why = match look {
            Ok(ReadResult::NotThere) => return Ok(None),
            Ok(ReadResult::There(object)) if object.metadata.uid != uid => {
                return Ok(Some(object.metadata.uid));
            }
            Ok(ReadResult::There(object)) => {
                end = end.or_else(|| watch(&object.metadata.resource_version));
                Ok(lingering(cluster, &object))
            }
            // If its CRD has been deleted, the kind is gone, and the object with it.
            Err(Verdict::Again { failure, .. }) if failure.reason == Reason::KindUnknown => {
                match cluster.absence(subject.api_version, subject.kind, deadline).await {
                    Ok(Absence::Proven) => return Ok(None),
                    Ok(Absence::Elsewhere(..)) => Err(failure.message.text),
                    Err(why) => Err(format!("{}; {why}", failure.message.text)),
                }
            }
            Err(verdict) => Err(verdict.failure().message.text.clone()),
        };

        // While a watch is open, waiting for it replaces the pause.
        let pause = if end.is_some() { None } else { pauses.next() };
        let is_last = if end.is_some() { Instant::now() >= last_check } else { pause.is_none() };
        if is_last {
            let after = began.elapsed();
            return Err(match why {
                Ok(lingering) => Verdict::refused(
                    Reason::FinalizersPending,
                    format!(
                        "{} was deleted but still exists after {after:.1?}: {lingering}",
                        classify::name(subject)
                    ),
                ),
                Err(why) => Verdict::Unknown(Failure::new(
                    Reason::AnswerLost,
                    format!(
                        "{} was deleted, but it is not known whether it is gone: {why}",
                        classify::name(subject)
                    ),
                )),
            });
        }

        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
}

/// Returns the reasons why a deleted object still exists.
pub(crate) fn lingering(cluster: &Cluster, object: &Object) -> String {
    let metadata = &object.metadata;
    let mut parts = Vec::new();
    if !metadata.finalizers.is_empty() {
        parts.push(format!("it waits for its finalizers {}", metadata.finalizers.join(", ")));
    }

    let conditions = object.status.conditions.iter().filter(|condition| condition.status == "True");
    parts
        .extend(conditions.map(|condition| {
            format!("{}: {}", condition.kind, cluster.render(&condition.message))
        }));
    if let Some(since) = &metadata.deletion_timestamp {
        parts.push(format!("being deleted since {since}"));
    }

    if parts.is_empty() { "the API server gives no reason".into() } else { parts.join("; ") }
}
