//! Checks with a read whether a write was carried out, if its answer was lost and the retry was refused (D8, case 264). The
//! refusal does not show whether the earlier attempt succeeded.

use http::{Request, StatusCode, header};
use kube::client::Body;
use tokio::time::{Duration, Instant};

use super::{
    Change, Cluster,
    apply::{Applied, Patch},
    object::{self, Found},
};
use crate::{answers::classify::Subject, cluster::discovery::Resource};

/// Timeout for the read. It does not depend on the step's deadline, which may be close after the refusal.
const PATIENCE: Duration = Duration::from_secs(5);

/// Result of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LookBack {
    /// The write was carried out.
    Done(Applied),
    /// The write was not carried out.
    NotDone,
    /// It cannot be determined.
    Unknown,
}

/// Checks whether an apply of `what` that was sent at `what.lost_since` or later was carried out.
pub(crate) async fn applied(cluster: &Cluster, what: &Patch<'_>) -> LookBack {
    let subject = &what.subject;
    let deadline = Instant::now() + PATIENCE;
    let request = Request::get(object::path(subject, what.resource)).header(header::ACCEPT, object::METADATA_ONLY);
    let Ok(request) = request.body(Body::empty()) else { return LookBack::Unknown };
    let target = object::target("GET", subject, what.resource, 1);
    let (Ok(reply), Some(since)) = (cluster.send(request, &target, deadline).await, what.lost_since) else {
        return LookBack::Unknown;
    };
    if object::is_not_found(&reply, subject) {
        return LookBack::NotDone;
    }
    let object = match reply.status {
        StatusCode::OK => serde_json::from_slice::<object::Bare>(&reply.body).ok(),
        _ => None,
    };
    let date = reply.headers.get(header::DATE).and_then(|date| date.to_str().ok());
    let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
    let (Some(object::Bare { metadata }), Some(date)) = (object, date) else { return LookBack::Unknown };
    let ours = metadata
        .managed_fields
        .iter()
        .find(|entry| entry.manager == what.manager && entry.operation == "Apply" && entry.subresource.is_empty());
    let Some(ours) = ours else { return LookBack::NotDone };
    let Ok(written) = humantime::parse_rfc3339(&ours.time) else { return LookBack::Unknown };
    // Both times come from the server, in whole seconds. So `elapsed` is in whole seconds too.
    let age = date.duration_since(written).unwrap_or_default().as_secs();
    let elapsed = since.elapsed().as_secs();
    let since_the_run_began = cluster.is_since_baseline(&metadata.resource_version);
    // If another manager wrote last, the resource version does not date our write.
    let is_newest = metadata.managed_fields.iter().all(|entry| std::ptr::eq(entry, ours) || entry.time < ours.time);
    if age > elapsed + 1 || since_the_run_began == Some(false) {
        LookBack::NotDone
    } else if age < elapsed || (since_the_run_began == Some(true) && is_newest) {
        let is_new = metadata.creation_timestamp == ours.time;
        LookBack::Done(Applied {
            change: if is_new { Change::Created } else { Change::Configured },
            namespace: metadata.namespace,
            uid: metadata.uid,
            resource_version: metadata.resource_version,
            ..Applied::default()
        })
    } else {
        LookBack::Unknown
    }
}

/// Checks whether a deletion was carried out.
pub(crate) async fn removed(cluster: &Cluster, subject: &Subject<'_>, resource: &Resource) -> LookBack {
    let deadline = Instant::now() + PATIENCE;
    match object::read::<object::Bare>(cluster, subject, resource, object::METADATA_ONLY, deadline).await {
        Ok(Found::NotThere) => LookBack::Done(Applied { change: Change::Removed, ..Applied::default() }),
        Ok(Found::There(object::Bare { metadata })) if metadata.deletion_timestamp.is_none() => LookBack::NotDone,
        Ok(Found::There(_)) | Err(_) => LookBack::Unknown,
    }
}
