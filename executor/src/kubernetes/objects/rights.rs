//! Asks the API server what the credentials of a run may do.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use k8s_openapi::api::authorization::v1::ResourceAttributes;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Cluster;
use crate::{
    kubernetes::client::RequestTarget, plan::kind::group,
    policy::deployment::objects::RecordedObject,
};

/// One object of each kind of a deployment, to ask about. It has its name, since a role may be
/// limited to the names that a team uses.
#[derive(Default)]
pub(crate) struct Samples {
    pub(crate) namespaced: Vec<ResourceAttributes>,
    pub(crate) cluster_scoped: Vec<ResourceAttributes>,
}

impl Samples {
    /// Returns the samples of the kinds that the cluster serves, as if they were in `namespace`.
    pub(crate) async fn of(
        cluster: &Cluster,
        objects: &BTreeSet<RecordedObject>,
        namespace: &str,
        deadline: Instant,
    ) -> Self {
        let names_by_kind: BTreeMap<_, _> = objects
            .iter()
            .map(|object| ((&object.api_version, &object.kind), &object.name))
            .collect();

        let mut samples = Self::default();
        for ((api_version, kind), name) in names_by_kind {
            let found = cluster.find(api_version, kind, Instant::now(), deadline).await;
            let Ok(resource) = found else { continue };

            let sample = ResourceAttributes {
                group: Some(group(api_version).into()),
                resource: Some(resource.plural.to_string()),
                name: Some(name.clone()),
                ..ResourceAttributes::default()
            };
            if resource.namespaced {
                let namespace = Some(namespace.into());
                samples.namespaced.push(ResourceAttributes { namespace, ..sample });
            } else {
                samples.cluster_scoped.push(sample);
            }
        }
        samples
    }
}

/// Returns the sample that stands for a namespace if a deployment has no object to ask about there.
pub(crate) fn config_maps(namespace: &str) -> ResourceAttributes {
    ResourceAttributes {
        resource: Some("configmaps".into()),
        namespace: Some(namespace.into()),
        ..ResourceAttributes::default()
    }
}

/// Returns whether the credentials may use one of the verbs on one of the objects; `None` if a
/// question that could have decided it got no response.
pub(crate) async fn allow_any(
    cluster: &Cluster,
    verbs: &[&str],
    objects: &[ResourceAttributes],
    deadline: Instant,
) -> Option<bool> {
    let mut result = Some(false);
    for (verb, object) in verbs.iter().cartesian_product(objects) {
        let request = ResourceAttributes { verb: Some((*verb).into()), ..object.clone() };
        match allow(cluster, request, deadline).await {
            Some(true) => return Some(true),
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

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
