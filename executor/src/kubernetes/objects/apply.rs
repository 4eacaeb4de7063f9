//! Server-side apply of one object to one cluster: one PATCH, whose response proves the result.

mod around;

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, StatusCode, header};
use kube::client::Body;
use serde_json::Value;
use switchyard_service::message::UserMessage;
use tokio::time::Instant;

pub(crate) use self::around::{autoscalers, validate_as_new};
use super::{Change, Cluster, Storing, listing, object};
use crate::{
    kubernetes::client::{Reply, discovery::Resource, warnings, with_json},
    policy::{
        diff::changes::{self, FieldDiff},
        managed_fields::{self, ManagedFieldsEntry},
        ownership::{is_of_a_design, without_ownership_metadata},
        responses::classify::{self, RequestEffect, Subject, Verdict},
    },
    wire::{List, Metadata, borrowed::BorrowedObject, metadata_field},
};

/// An object to apply.
#[derive(Clone)]
pub(crate) struct Patch<'a> {
    pub(crate) subject: Subject<'a>,
    pub(crate) resource: &'a Resource,
    /// The object as JSON, sent unchanged. The namespace is in the path.
    pub(crate) manifest: Bytes,
    /// Resource version before the request, if known. If it stays the same, nothing was written.
    pub(crate) known_version: Option<&'a str>,
    /// Field manager of the design.
    pub(crate) manager: &'a str,
    /// Takes over fields that another manager owns.
    pub(crate) force: bool,
    /// Number of the attempt, from 1.
    pub(crate) attempt: u32,
    /// Start of the first attempt, if the response to an earlier attempt was lost and it may have
    /// been carried out.
    pub(crate) lost_since: Option<Instant>,
}

/// The object in the cluster after the request.
#[derive(Clone, Default)]
pub(crate) struct AppliedObject {
    pub(crate) change: Change,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    pub(crate) resource_version: String,
    /// Whether others have written the object so recently that the response does not show who
    /// changed it.
    pub(crate) unsure: bool,
    /// Whether another field manager of Switchyard has fields in the object.
    pub(crate) has_other_designs: bool,
    /// Whether a manager that is not a design has fields in the object, other than through a
    /// subresource.
    pub(crate) has_other_managers: bool,
    /// Whether records were written, even if the object counts as unchanged: the design's
    /// annotations, or managed fields.
    pub(crate) only_records: bool,
    /// The whole object as JSON, as returned by the write; empty if there was none.
    pub(crate) body: Bytes,
}

/// Result of a dry run.
#[derive(Default)]
pub(crate) struct DryRunApplied {
    /// The current object, with the change that would be made.
    pub(crate) applied: AppliedObject,
    pub(crate) diff: Vec<FieldDiff>,
    /// Number of further fields that differ.
    pub(crate) diff_left_out: u32,
    /// The object as it is; `None` if it does not exist.
    pub(crate) before: Option<Value>,
    /// The object after the change.
    pub(crate) after: Option<Value>,
}

/// Whether the design's ownership metadata counts as a difference.
#[derive(Clone, Copy)]
pub(crate) enum OwnershipDiff {
    Count,
    Aside,
}

/// Result of a PATCH, and the server's warnings.
pub(crate) struct PatchOutcome<T> {
    pub(crate) result: Result<T, Verdict>,
    pub(crate) warnings: Vec<UserMessage>,
}

impl AppliedObject {
    /// Resource versions are revisions of the whole store
    /// (<https://kubernetes.io/docs/reference/using-api/api-concepts/>, "Resource versions"), so
    /// the previous revision shows the object without this write.
    fn previous_revision(&self) -> Option<u64> {
        self.resource_version.parse::<u64>().ok()?.checked_sub(1)
    }
}

impl<T> PatchOutcome<T> {
    fn failed(verdict: Verdict) -> Self {
        Self { result: Err(verdict), warnings: Vec::new() }
    }
}

/// Applies the object.
pub(crate) async fn apply(
    cluster: &Cluster,
    what: &Patch<'_>,
    deadline: Instant,
) -> PatchOutcome<AppliedObject> {
    let sent = Instant::now();
    let reply = match send(cluster, what, Storing::Yes, deadline).await {
        Ok(reply) => reply,
        Err(verdict) => return PatchOutcome::failed(verdict),
    };

    // A write by an earlier attempt whose response was lost counts as a write by this step.
    let took = what.lost_since.unwrap_or(sent).elapsed();

    let warnings = masked_warnings(cluster, &reply, what);
    let result = serde_json::from_slice(&reply.body)
        .map_err(|_| classify::unexpected_response(&what.subject, "it is not an object"))
        .and_then(|object| proof(cluster, what, object, &reply, took));

    let result = match result {
        Ok(applied)
            if applied.unsure
                && Box::pin(was_the_same(cluster, what, &applied, deadline)).await =>
        {
            Ok(AppliedObject { change: Change::Unchanged, ..applied })
        }
        result => result,
    };

    PatchOutcome { result, warnings }
}

/// Fails if the API server would refuse to apply the object. Nothing is stored.
pub(crate) async fn try_out(
    cluster: &Cluster,
    what: &Patch<'_>,
    deadline: Instant,
) -> Result<(), Verdict> {
    send(cluster, what, Storing::No, deadline).await.map(drop)
}

/// Sets the managed fields of an object and changes nothing else. Reports whether that succeeded;
/// it does not if the object has another resource version by now.
pub(crate) async fn set_owners(
    cluster: &Cluster,
    what: &Patch<'_>,
    owners: &Value,
    resource_version: &str,
    deadline: Instant,
) -> bool {
    edit(cluster, what, vec![managed_fields::patch(owners)], resource_version, deadline).await
}

/// Sends the operations of a JSON patch. Reports whether that succeeded; it does not if the object
/// has another resource version by now.
pub(crate) async fn edit(
    cluster: &Cluster,
    what: &Patch<'_>,
    mut operations: Vec<Value>,
    resource_version: &str,
    deadline: Instant,
) -> bool {
    operations.push(serde_json::json!({
        "op": "replace",
        "path": "/metadata/resourceVersion",
        "value": resource_version,
    }));
    let patch = Value::from(operations);

    let path =
        format!("{}?fieldManager={}", object::path(&what.subject, what.resource), what.manager);
    let Ok(request) = with_json(Request::patch(path), "application/json-patch+json", &patch) else {
        return false;
    };

    let target = object::target("PATCH", &what.subject, what.resource, what.attempt);
    cluster.send(request, &target, deadline).await.is_ok_and(|reply| reply.status == StatusCode::OK)
}

/// Applies the object in a dry run: the API server processes the request but does not store
/// the result. `before` is the object as it is, if that is known; otherwise it is read if it
/// exists.
pub(crate) async fn dry_run(
    cluster: &Cluster,
    what: &Patch<'_>,
    ownership_diff: OwnershipDiff,
    before: Option<Value>,
    deadline: Instant,
) -> PatchOutcome<DryRunApplied> {
    let reply = match send(cluster, what, Storing::No, deadline).await {
        Ok(reply) => reply,
        Err(verdict) => return PatchOutcome::failed(verdict),
    };

    let after = serde_json::from_slice::<Value>(&reply.body);
    let before = match &after {
        Ok(after) if reply.status != StatusCode::CREATED => {
            match basis(cluster, what, before, after, deadline).await {
                Ok(before) => before,
                Err(verdict) => return PatchOutcome::failed(verdict),
            }
        }
        Ok(_) | Err(_) => None,
    };

    let result = match after {
        Ok(after) if after["metadata"]["name"] == what.subject.name => {
            let secrets = || cluster.secrets_around(&what.manifest);
            let (diff, diff_left_out) = match ownership_diff {
                OwnershipDiff::Count => changes::diff(before.as_ref(), &after, secrets),
                OwnershipDiff::Aside => changes::diff(
                    before.clone().map(without_ownership_metadata).as_ref(),
                    &without_ownership_metadata(after.clone()),
                    secrets,
                ),
            };
            let change = match (&before, diff.is_empty()) {
                (None, _) => Change::Created,
                (Some(_), false) => Change::Configured,
                (Some(_), true) => Change::Unchanged,
            };

            let current = before.as_ref().unwrap_or(&Value::Null);
            let applied = AppliedObject {
                change,
                namespace: metadata_field(&after, "namespace").to_owned(),
                uid: metadata_field(current, "uid").to_owned(),
                resource_version: metadata_field(current, "resourceVersion").to_owned(),
                ..AppliedObject::default()
            };
            Ok(DryRunApplied { applied, diff, diff_left_out, before, after: Some(after) })
        }
        _ => Err(classify::unexpected_response(&what.subject, "it is not the object")),
    };

    PatchOutcome { result, warnings: masked_warnings(cluster, &reply, what) }
}

/// Returns the object that a dry run was applied to, which has the same resource version as the dry
/// run's result. A diff against any other version could show what a controller has written in
/// between as a change by the design.
async fn basis(
    cluster: &Cluster,
    what: &Patch<'_>,
    last_seen: Option<Value>,
    after: &Value,
    deadline: Instant,
) -> Result<Option<Value>, Verdict> {
    let Patch { subject, resource, .. } = what;
    let version = &after["metadata"]["resourceVersion"];
    if last_seen.as_ref().is_some_and(|object| has_version(object, version)) {
        return Ok(last_seen);
    }

    let read = match object::read_whole::<Value>(cluster, subject, resource, deadline).await {
        Ok(Some(object)) => object,
        Ok(None) => return Ok(None),
        Err(verdict) => return last_seen.map(Some).ok_or(verdict),
    };
    if has_version(&read, version) {
        return Ok(Some(read));
    }

    let Some(revision) = version.as_str().and_then(|version| version.parse().ok()) else {
        return Ok(Some(read));
    };

    let items = Box::pin(at_revision::<Value>(
        cluster,
        subject,
        resource,
        revision,
        "application/json",
        deadline,
    ))
    .await;
    let basis = items.into_iter().flatten().find(|object| has_version(object, version));
    Ok(Some(basis.map_or(read, |mut object| {
        // Items of a list do not always name their kind.
        object["apiVersion"] = after["apiVersion"].clone();
        object["kind"] = after["kind"].clone();
        object
    })))
}

fn has_version(object: &Value, resource_version: &Value) -> bool {
    object["metadata"]["resourceVersion"] == *resource_version
}

/// Sends the PATCH. Any response but 200 and 201 is classified as a failure.
async fn send(
    cluster: &Cluster,
    what: &Patch<'_>,
    storing: Storing,
    deadline: Instant,
) -> Result<Reply, Verdict> {
    let subject = &what.subject;
    let request = patch(what, storing)?;
    let target = object::target("PATCH", subject, what.resource, what.attempt);
    let reply = cluster.send_once(request, &target, deadline).await;
    let reply = reply.map_err(|why| {
        classify::classify_no_response(subject, storing.effect(RequestEffect::Writes), &why)
    })?;

    match reply.status {
        StatusCode::OK | StatusCode::CREATED => Ok(reply),
        status if status.is_success() => Err(classify::unproven(subject, status)),
        _ => Err(reply.classify(subject, &cluster.secrets_around(&what.manifest))),
    }
}

/// Returns the warnings of the response without secrets of the object.
fn masked_warnings(cluster: &Cluster, reply: &Reply, what: &Patch<'_>) -> Vec<UserMessage> {
    let warnings = warnings(&reply.headers);
    if warnings.is_empty() {
        return Vec::new();
    }

    let secrets = cluster.secrets_around(&what.manifest);
    warnings.iter().map(|warning| secrets.render(warning).into()).collect()
}

fn patch(what: &Patch<'_>, storing: Storing) -> Result<Request<Body>, http::Error> {
    let mut path = object::path(&what.subject, what.resource);
    path.push_str("?fieldManager=");
    path.push_str(what.manager);
    path.push_str("&fieldValidation=Strict");

    if what.force {
        path.push_str("&force=true");
    }
    if storing == Storing::No {
        path.push_str("&dryRun=All");
    }

    Request::patch(path)
        .header(header::CONTENT_TYPE, "application/apply-patch+yaml")
        .header(header::ACCEPT, "application/json")
        .body(Body::from(what.manifest.clone()))
}

/// Checks that the response shows the object that was sent, and determines what changed. `took` is
/// the time from the first request that may have written the object to this response.
fn proof(
    cluster: &Cluster,
    what: &Patch<'_>,
    object: BorrowedObject<'_>,
    reply: &Reply,
    took: Duration,
) -> Result<AppliedObject, Verdict> {
    let subject = &what.subject;
    let metadata = object.metadata;
    if metadata.name != subject.name
        || (!object.kind.is_empty() && object.kind != subject.kind)
        || metadata.uid.is_empty()
    {
        let text = format!("it is {} {}", object.kind, metadata.name);
        return Err(classify::unexpected_response(subject, &cluster.render(&text.into())));
    }
    if metadata.deletion_timestamp.is_some() {
        return Err(classify::being_deleted(subject));
    }

    let entries = &metadata.managed_fields;
    let mut unsure = false;
    let change = if reply.status == StatusCode::CREATED {
        Change::Created
    } else {
        let ours = entries.iter().find(|entry| entry.is_applied_by(what.manager));
        let entry_time = ours.map(|entry| &*entry.time);

        // Writes by others in the same second or later, such as of the status, also change the
        // resource version.
        let mut of_others =
            entries.iter().filter(|entry| !ours.is_some_and(|ours| std::ptr::eq(*entry, ours)));
        unsure = what.lost_since.is_none()
            && entry_time.is_some_and(|ours| of_others.any(|entry| *entry.time >= *ours));

        let is_known = what.known_version == Some(&*metadata.resource_version);
        let wrote = !is_known
            && (ours.is_none()
                || may_be_of_this_request(entry_time, reply.date(), took)
                    && cluster.is_since_baseline(&metadata.resource_version).unwrap_or(true));
        if !wrote {
            Change::Unchanged
        } else if what.lost_since.is_some() && entry_time == Some(&*metadata.creation_timestamp) {
            // The object is as old as our entry, so a lost attempt has created it.
            Change::Created
        } else {
            Change::Configured
        }
    };

    let mut not_ours =
        entries.iter().filter(|entry| !(*entry.manager == *what.manager && entry.is_apply()));
    Ok(AppliedObject {
        has_other_designs: not_ours.any(|entry| is_of_a_design(&entry.manager)),
        has_other_managers: entries
            .iter()
            .any(|entry| entry.is_of_object() && !is_of_a_design(&entry.manager)),
        change,
        namespace: metadata.namespace,
        uid: metadata.uid,
        resource_version: metadata.resource_version,
        unsure: unsure && change == Change::Configured,
        only_records: false,
        body: reply.body.clone(),
    })
}

/// Reports whether the fields in the design had the same values before the last write. If so,
/// somebody else made that write, such as a controller.
async fn was_the_same(
    cluster: &Cluster,
    what: &Patch<'_>,
    applied: &AppliedObject,
    deadline: Instant,
) -> bool {
    let Some(before) = whole_before(cluster, what, applied, deadline).await else { return false };
    let [Ok(declared), Ok(after)] =
        [&what.manifest, &applied.body].map(|json| serde_json::from_slice::<Value>(json))
    else {
        return false;
    };

    let [then, now] = [&before, &after].map(|object| {
        managed_fields::applied_by(object, what.manager).map(ManagedFieldsEntry::tree)
    });
    then.is_some() && then == now && is_same_where_declared(&declared, &before, &after)
}

/// Reports whether all declared fields are equal before and after. Lists are compared as a whole.
fn is_same_where_declared(declared: &Value, before: &Value, after: &Value) -> bool {
    // The API server moves `stringData` into `data`.
    if declared.get("stringData").is_some() && before["data"] != after["data"] {
        return false;
    }

    declared.as_object().is_some_and(|declared| {
        declared.iter().all(|(key, declared)| match key.as_str() {
            // Objects in lists may lack these fields.
            "apiVersion" | "kind" => true,
            key => is_same(declared, &before[key], &after[key]),
        })
    })
}

fn is_same(declared: &Value, before: &Value, after: &Value) -> bool {
    match declared {
        Value::Object(declared) if before.is_object() && after.is_object() => {
            declared.iter().all(|(key, declared)| is_same(declared, &before[key], &after[key]))
        }
        _ => before == after,
    }
}

/// Returns the metadata of the object right before the write that `applied` describes; `None` if it
/// cannot be determined.
pub(crate) async fn before(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
    applied: &AppliedObject,
    deadline: Instant,
) -> Option<Metadata> {
    let revision = applied.previous_revision()?;
    let items = at_revision::<object::Bare>(
        cluster,
        subject,
        resource,
        revision,
        listing::METADATA_LIST,
        deadline,
    );
    items.await?.into_iter().map(|item| item.metadata).find(|metadata| metadata.uid == applied.uid)
}

/// Returns the object right before the write that `applied` describes; `None` if it cannot be
/// determined.
pub(crate) async fn whole_before(
    cluster: &Cluster,
    what: &Patch<'_>,
    applied: &AppliedObject,
    deadline: Instant,
) -> Option<Value> {
    let revision = applied.previous_revision()?;
    let items = at_revision::<Value>(
        cluster,
        &what.subject,
        what.resource,
        revision,
        "application/json",
        deadline,
    );
    items.await?.into_iter().find(|item| item["metadata"]["uid"] == applied.uid.as_str())
}

/// Returns the objects with this name in a revision.
async fn at_revision<T: serde::de::DeserializeOwned>(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
    revision: u64,
    accept: &'static str,
    deadline: Instant,
) -> Option<Vec<T>> {
    let collection = object::collection(subject.api_version, resource, subject.namespace);
    let path = format!(
        "{collection}?fieldSelector=metadata.name%3D{}&resourceVersion={revision}\
         &resourceVersionMatch=Exact",
        listing::encode(subject.name)
    );

    let request = Request::get(&path).header(header::ACCEPT, accept).body(Body::empty()).ok()?;
    let reply = cluster
        .send(request, &object::target("LIST", subject, resource, 1), deadline)
        .await
        .ok()?;

    if reply.status != StatusCode::OK {
        return None;
    }
    serde_json::from_slice::<List<T>>(&reply.body).ok().map(|list| list.items)
}

/// Reports whether this request may have written the field manager's entry. Both times are the
/// server's, in whole seconds, and the entry was written at some time between the request and the
/// response.
fn may_be_of_this_request(entry: Option<&str>, date: Option<SystemTime>, took: Duration) -> bool {
    let entry = entry.and_then(|time| humantime::parse_rfc3339(time).ok());
    let (Some(entry), Some(date)) = (entry, date) else { return true };
    date.duration_since(entry).map_or(true, |age| age.as_secs() <= took.as_secs() + 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(date: &str) -> Option<SystemTime> {
        httpdate::parse_http_date(date).ok()
    }

    #[test]
    fn clearly_older_entry_is_of_an_earlier_request() {
        let date = at("Sun, 29 Nov 2026 10:00:05 GMT");
        let took = Duration::from_millis(5);
        assert!(!may_be_of_this_request(Some("2026-11-29T10:00:03Z"), date, took));
        assert!(may_be_of_this_request(Some("2026-11-29T10:00:04Z"), date, took));
        assert!(may_be_of_this_request(Some("2026-11-29T10:00:05Z"), date, took));
    }

    #[test]
    fn what_others_wrote_is_no_change_of_what_is_declared() {
        let declared = json!({
            "kind": "A",
            "metadata": {"name": "a", "labels": {"x": "1"}},
            "spec": {"replicas": 1, "list": [1]},
        });
        let before = json!({
            "metadata": {"name": "a", "labels": {"x": "1"}},
            "spec": {"replicas": 1, "list": [1]},
        });
        let same = |change: fn(&mut Value)| {
            let mut after = before.clone();
            change(&mut after);
            is_same_where_declared(&declared, &before, &after)
        };
        assert!(same(|object| object["status"] = json!({"ready": true})));
        assert!(same(|object| object["metadata"]["annotations"] =
            json!({"deployment.kubernetes.io/revision": "1"})));
        assert!(same(|object| object["spec"]["other"] = json!(1)));
        assert!(!same(|object| object["spec"]["replicas"] = json!(2)));
        assert!(!same(|object| object["spec"]["list"] = json!([1, 2])));
        assert!(!same(|object| object["metadata"]["labels"] = json!({"x": "2"})));
        let secret = json!({"stringData": {"a": "b"}});
        assert!(!is_same_where_declared(
            &secret,
            &json!({"data": {"a": "MQ=="}}),
            &json!({"data": {"a": "Yg=="}})
        ));
    }

    #[test]
    fn slow_response_widens_what_may_be_of_this_request() {
        let date = at("Sun, 29 Nov 2026 10:00:15 GMT");
        let took = Duration::from_secs(10);
        assert!(may_be_of_this_request(Some("2026-11-29T10:00:05Z"), date, took));
    }
}
