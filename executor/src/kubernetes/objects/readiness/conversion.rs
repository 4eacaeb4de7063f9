//! Checks that the objects of a CRD with a conversion webhook can be read. Such a CRD is
//! established and served even while its webhook is down.

use http::{Request, StatusCode};
use kube::client::Body;
use tokio::time::{Duration, Instant};

use crate::{
    kubernetes::{
        client::{RequestTarget, discovery::Resource},
        objects::{Cluster, contents, object},
    },
    policy::responses::classify::NoResponse,
    wire::{ApiStatus, crd::Spec},
};

/// Time limit for one list. An API server waits much longer for a conversion webhook that hangs.
const LONGEST_LIST: Duration = Duration::from_secs(10);

/// Returns why a served version of the CRD with this name cannot be listed; `None` if all can, or
/// if the credentials do not show it.
pub(super) async fn failure(cluster: &Cluster, name: &str, deadline: Instant) -> Option<String> {
    let Spec { group, names, versions, conversion, .. } =
        contents::fetch_crd(cluster, name, deadline).await.ok()??.spec;
    if !conversion.has_webhook() {
        return None;
    }

    let resource = Resource { plural: names.plural, namespaced: false, has_status: false };
    for version in versions.iter().filter(|version| version.served) {
        let api_version = format!("{group}/{}", version.name);
        let target = RequestTarget {
            method: "LIST",
            resource: &resource.plural,
            api_version: &api_version,
            kind: &names.kind,
            ..RequestTarget::default()
        };

        let path = format!("{}?limit=1", object::collection(&api_version, &resource, ""));
        let request = Request::get(path).body(Body::empty()).ok()?;
        let deadline = deadline.min(Instant::now() + LONGEST_LIST);
        let why = match cluster.send_once(request, &target, deadline).await {
            Ok(reply)
                if reply.status.is_server_error()
                    || reply.status == StatusCode::TOO_MANY_REQUESTS =>
            {
                cluster.render(&ApiStatus::read(&reply.body).message)
            }
            Err(silence @ NoResponse::Silent(_)) => silence.to_string(),
            Ok(_) | Err(_) => continue,
        };
        return Some(format!(
            "its objects cannot be read as {api_version}, so check its conversion webhook: {why}"
        ));
    }
    None
}
