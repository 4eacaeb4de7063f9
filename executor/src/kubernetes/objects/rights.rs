//! Asks the API server what the credentials of a run may do.

use k8s_openapi::api::authorization::v1::ResourceAttributes;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Cluster;
use crate::kubernetes::client::RequestTarget;

/// Returns whether the credentials may make such a request; `None` if there is no response.
pub(crate) async fn allow(
    cluster: &Cluster,
    request: ResourceAttributes,
    deadline: Instant,
) -> Option<bool> {
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": request},
    });
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

    let target = RequestTarget {
        method: "POST",
        resource: "selfsubjectaccessreviews",
        ..RequestTarget::default()
    };
    let reply = cluster.review(path, &review, target, deadline).await?;
    serde_json::from_slice::<Value>(&reply.body).ok()?["status"]["allowed"].as_bool()
}
