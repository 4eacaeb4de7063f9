//! Whether a namespace has to be created, for credentials that may have no rights outside of it.

use http::{Request, header};
use kube::client::Body;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Cluster,
    object::{self, Found},
};
use crate::{
    kubernetes::client::{Target, discovery::Resource},
    policy::responses::classify::Subject,
};

/// Reports whether to try to create the namespace. Not if it exists, or if it cannot be read and the credentials may create none:
/// the API server would refuse that even if it exists.
pub(crate) async fn is_to_be_created(cluster: &Cluster, name: &str, deadline: Instant) -> bool {
    let subject = Subject::new(&cluster.name, "v1", "Namespace", "", name);
    let resource = Resource { plural: "namespaces".into(), namespaced: false, has_status: false };
    match object::read::<IgnoredAny>(cluster, &subject, &resource, object::METADATA_ONLY, deadline).await {
        Ok(Found::There(_)) => false,
        Ok(Found::NotThere) => true,
        Err(_) => may_create(cluster, deadline).await.unwrap_or(true),
    }
}

/// Asks whether the credentials may create namespaces; `None` if there is no answer.
async fn may_create(cluster: &Cluster, deadline: Instant) -> Option<bool> {
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": {"verb": "create", "resource": "namespaces"}},
    });
    let request = Request::post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews")
        .header(header::CONTENT_TYPE, "application/json")
        .body(Body::from(review.to_string().into_bytes()))
        .ok()?;
    let target = Target { method: "POST", resource: "selfsubjectaccessreviews", ..Target::default() };
    let reply = cluster.send(request, &target, deadline).await.ok()?;
    serde_json::from_slice::<Value>(&reply.body).ok()?["status"]["allowed"].as_bool()
}
