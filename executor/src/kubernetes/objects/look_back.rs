//! Checks with a read whether a write was carried out, if its response was lost and the retry was
//! refused. The refusal does not show whether the earlier attempt succeeded.

use std::time::SystemTime;

use http::{Request, StatusCode, header};
use kube::client::Body;
use tokio::time::{Duration, Instant};

use super::{
    Change, Cluster,
    apply::{AppliedObject, Patch},
    object,
};
use crate::{
    kubernetes::client::{Reply, discovery::Resource},
    policy::responses::classify::Subject,
    wire::{ManagedFields, Metadata},
};

/// Timeout for the read. It does not depend on the step's deadline, which may be close after the
/// refusal.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Result of the check.
pub(crate) enum LookBack {
    /// The write was carried out.
    Done(AppliedObject),
    /// The write was not carried out.
    NotDone,
    /// It cannot be determined.
    Unknown,
}

/// Checks whether an apply of `what` that was sent at `what.lost_since` or later was carried out.
pub(crate) async fn applied(cluster: &Cluster, what: &Patch<'_>) -> LookBack {
    let subject = &what.subject;
    let (Some(reply), Some(since)) = (get(cluster, subject, what.resource).await, what.lost_since)
    else {
        return LookBack::Unknown;
    };
    if object::is_not_found(&reply, subject) {
        return LookBack::NotDone;
    }

    let Some((metadata, date)) = with_date(&reply) else { return LookBack::Unknown };
    let Some(ours) = entry_of(&metadata, what.manager) else { return LookBack::NotDone };
    let Some(age) = age(&ours.time, date) else { return LookBack::Unknown };

    // Both times come from the server, in whole seconds. So `elapsed` is in whole seconds too.
    let age = age.as_secs();
    let elapsed = since.elapsed().as_secs();
    let since_the_run_began = cluster.is_since_baseline(&metadata.resource_version);
    // If another manager wrote last, the resource version does not date our write.
    let is_newest = metadata
        .managed_fields
        .iter()
        .all(|entry| std::ptr::eq(entry, ours) || entry.time < ours.time);

    if age > elapsed + 1 || since_the_run_began == Some(false) {
        LookBack::NotDone
    } else if age < elapsed || (since_the_run_began == Some(true) && is_newest) {
        let is_new = metadata.creation_timestamp == ours.time;
        LookBack::Done(AppliedObject {
            change: if is_new { Change::Created } else { Change::Configured },
            namespace: metadata.namespace,
            uid: metadata.uid,
            resource_version: metadata.resource_version,
            ..AppliedObject::default()
        })
    } else {
        LookBack::Unknown
    }
}

/// When a manager last changed an object, compared with some moment. `is_new` states whether the
/// manager created the object then.
pub(crate) enum Dated {
    Before,
    /// Too close to tell, since an API server records whole seconds.
    Around {
        is_new: bool,
    },
    Since {
        is_new: bool,
    },
    Unknown,
}

/// Checks whether `manager` has changed an object within the last `period`, by the API server's
/// clock.
pub(crate) async fn dated(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
    manager: &str,
    period: Duration,
) -> Dated {
    let asked = Instant::now();
    let Some((metadata, date)) = get(cluster, subject, resource).await.as_ref().and_then(with_date)
    else {
        return Dated::Unknown;
    };

    let Some(ours) = entry_of(&metadata, manager) else { return Dated::Before };
    let (Some(written), Some(created)) =
        (age(&ours.time, date), age(&metadata.creation_timestamp, date))
    else {
        return Dated::Unknown;
    };

    let second = Duration::from_secs(1);
    if written > period + asked.elapsed() + second {
        Dated::Before
    } else if written + second <= period {
        Dated::Since { is_new: created == written || created + second <= period }
    } else {
        Dated::Around { is_new: created == written }
    }
}

/// Returns how long before `now` a timestamp is; `None` if it cannot be parsed.
fn age(timestamp: &str, now: SystemTime) -> Option<Duration> {
    Some(now.duration_since(humantime::parse_rfc3339(timestamp).ok()?).unwrap_or_default())
}

async fn get(cluster: &Cluster, subject: &Subject<'_>, resource: &Resource) -> Option<Reply> {
    let request =
        Request::get(object::path(subject, resource)).header(header::ACCEPT, object::METADATA_ONLY);
    let request = request.body(Body::empty()).ok()?;
    let target = object::target("GET", subject, resource, 1);
    cluster.send(request, &target, Instant::now() + READ_TIMEOUT).await.ok()
}

/// Returns the metadata in a response, and the time of the response.
fn with_date(reply: &Reply) -> Option<(Metadata, SystemTime)> {
    let object = serde_json::from_slice::<object::Bare>(&reply.body).ok()?;
    if reply.status != StatusCode::OK {
        return None;
    }
    Some((object.metadata, reply.date()?))
}

fn entry_of<'a>(metadata: &'a Metadata, manager: &str) -> Option<&'a ManagedFields> {
    metadata.managed_fields.iter().find(|entry| entry.is_applied_by(manager))
}

/// Checks whether a deletion was carried out.
pub(crate) async fn removed(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
) -> LookBack {
    let deadline = Instant::now() + READ_TIMEOUT;
    match object::read_metadata_only(cluster, subject, resource, deadline).await {
        Ok(None) => {
            LookBack::Done(AppliedObject { change: Change::Removed, ..AppliedObject::default() })
        }
        Ok(Some(metadata)) if metadata.deletion_timestamp.is_none() => LookBack::NotDone,
        Ok(Some(_)) | Err(_) => LookBack::Unknown,
    }
}
