//! Requests that some applies need beside the PATCH. None of them changes anything.

use bytes::Bytes;
use http::{Request, StatusCode, header};
use kube::client::Body;
use serde_json::Value;
use tokio::time::Instant;

use super::Patch;
use crate::{
    kubernetes::{
        client::discovery::Resource,
        objects::{Cluster, object},
    },
    policy::responses::classify::{self, Subject, Verdict},
    wire::{ApiStatus, List},
};

/// Checks with a dry run that the object could be created if it did not exist. The API server
/// validates and admits a new object before it finds the name taken, so that refusal is a success
/// here.
pub(crate) async fn validate_as_new(
    cluster: &Cluster,
    what: &Patch<'_>,
    deadline: Instant,
) -> Result<(), Verdict> {
    let subject = &what.subject;
    let collection = object::collection(subject.api_version, what.resource, subject.namespace);
    let request = Request::post(format!(
        "{collection}?fieldManager={}&fieldValidation=Strict&dryRun=All",
        what.manager
    ))
    .header(header::CONTENT_TYPE, "application/json")
    .header(header::ACCEPT, "application/json")
    .body(Body::from(Bytes::clone(&what.manifest)))?;

    let target = object::target("POST", subject, what.resource, what.attempt);
    let reply = cluster
        .send(request, &target, deadline)
        .await
        .map_err(|why| classify::unread(subject, &why))?;

    let is_taken = reply.status == StatusCode::CONFLICT
        && ApiStatus::read(&reply.body).reason.is("AlreadyExists");
    if is_taken || reply.status == StatusCode::CREATED {
        return Ok(());
    }
    Err(reply.classify(subject, &cluster.secrets_around(&what.manifest)))
}

/// Returns the HorizontalPodAutoscalers in the object's namespace; none if the credentials may not
/// list them.
pub(crate) async fn autoscalers(
    cluster: &Cluster,
    of: &Subject<'_>,
    deadline: Instant,
) -> Result<Vec<Value>, Verdict> {
    let subject =
        Subject { api_version: "autoscaling/v1", kind: "HorizontalPodAutoscaler", ..of.clone() };
    let resource = Resource::namespaced("horizontalpodautoscalers");
    let request =
        Request::get(object::collection(subject.api_version, &resource, subject.namespace));
    let request = request.body(Body::empty())?;

    let target = object::target("LIST", &subject, &resource, 1);
    let reply =
        cluster.send(request, &target, deadline).await.map_err(|why| classify::unread(of, &why))?;

    match reply.status {
        StatusCode::OK => serde_json::from_slice::<List<Value>>(&reply.body)
            .map(|list| list.items)
            .map_err(|_| {
                classify::unexpected_response(of, "the autoscalers of its namespace are not a list")
            }),
        StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => Ok(Vec::new()),
        _ => Err(reply.classify(of, &cluster.secrets_around(b""))),
    }
}
