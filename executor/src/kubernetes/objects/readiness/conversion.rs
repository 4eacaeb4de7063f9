//! Checks that the objects of a CRD with a conversion webhook can be read. Such a CRD is
//! established and served even while its webhook is down.

use bytes::Bytes;
use http::{Request, StatusCode};
use kube::client::Body;
use tokio::time::{Duration, Instant};

use crate::{
    kubernetes::{
        client::{RequestTarget, discovery::Resource, read_error::ReadError},
        objects::{Cluster, contents, object},
    },
    policy::responses::classify::{NoResponse, Subject},
    wire::{ApiStatus, Bare, List, crd::Spec},
};

/// Time limit for one version. An API server waits much longer for a conversion webhook that hangs.
const LONGEST_READ: Duration = Duration::from_secs(10);

/// Returns why a served version of the CRD with this name cannot be read; `None` if all can, or
/// if the credentials do not show it.
pub(super) async fn failure(cluster: &Cluster, name: &str, deadline: Instant) -> Option<String> {
    let Spec { group, names, versions, conversion, .. } =
        contents::fetch_crd(cluster, name, deadline).await.ok()??.spec;
    if !conversion.has_webhook() {
        return None;
    }

    let resource = Resource::namespaced(&names.plural);
    for version in versions.iter().filter(|version| version.served) {
        let api_version = format!("{group}/{}", version.name);
        let subject = Subject::new(&cluster.name, &api_version, &names.kind, "", "");
        let deadline = deadline.min(Instant::now() + LONGEST_READ);

        if let Err(why) = read_one(cluster, subject, &resource, deadline).await {
            return Some(format!(
                "its objects cannot be read as {api_version}, so check its conversion webhook: {why}"
            ));
        }
    }
    None
}

/// Lists the first object of a kind, and reads it. The list may come from a cache whose objects the
/// former webhook has converted; the read does not.
async fn read_one(
    cluster: &Cluster,
    kind: Subject<'_>,
    resource: &Resource,
    deadline: Instant,
) -> Result<(), ReadError> {
    let path = format!("{}?limit=1", object::collection(kind.api_version, resource, ""));
    let body = get(cluster, path, object::target("LIST", &kind, resource, 1), deadline).await?;
    let listed = serde_json::from_slice::<List<Bare>>(&body).ok();
    let Some(Bare { metadata }) = listed.and_then(|list| list.items.into_iter().next()) else {
        return Ok(());
    };

    let subject = Subject { namespace: &metadata.namespace, name: &metadata.name, ..kind };
    let path = object::path(&subject, resource);
    get(cluster, path, object::target("GET", &subject, resource, 1), deadline).await.map(drop)
}

/// Returns the body of the response, which is empty if there is none. Only a failure that a
/// conversion webhook can cause is an error.
async fn get(
    cluster: &Cluster,
    path: String,
    target: RequestTarget<'_>,
    deadline: Instant,
) -> Result<Bytes, ReadError> {
    let request = Request::get(path).body(Body::empty())?;

    match cluster.send_once(request, &target, deadline).await {
        Ok(reply)
            if reply.status.is_server_error() || reply.status == StatusCode::TOO_MANY_REQUESTS =>
        {
            Err(ReadError::Server(cluster.render(&ApiStatus::read(&reply.body).message)))
        }
        Ok(reply) => Ok(reply.body),
        Err(silence @ NoResponse::Silent(_)) => Err(silence.into()),
        Err(_) => Ok(Bytes::new()),
    }
}
