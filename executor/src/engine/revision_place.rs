//! Refuses a run whose revision could only be stored where it would reveal a Secret.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::api::authorization::v1::ResourceAttributes;
use switchyard_service::{message, message::options::WITHOUT_REVISIONS};
use tokio::time::Instant;

use super::error::Error;
use crate::{
    kubernetes::objects::{Cluster, rights},
    plan::{ClusterIx, Clusters, Plan},
};

/// Checks that the lock namespace can take the revision on each cluster that needs it there.
pub(super) async fn check(
    plan: &Plan,
    clusters: &Clusters<Arc<Cluster>>,
    lock_namespace: &str,
    deadline: Instant,
) -> Result<(), Error> {
    let refusal = async |at: ClusterIx, cluster: &Cluster| {
        let secret = plan.secret_elsewhere(at)?;
        let request = ResourceAttributes {
            verb: Some("create".into()),
            resource: Some("secrets".into()),
            namespace: Some(lock_namespace.into()),
            ..ResourceAttributes::default()
        };
        if rights::allow(cluster, request, deadline).await? {
            return None;
        }

        let why = message!(
            "the credentials may not store a revision in the lock namespace {lock_namespace}. In \
             namespace {}, the revision would reveal Secret {}/{} to everybody who may read \
             Secrets there. Give --lock-namespace a namespace with suitable readers, or add {} to \
             store no revisions",
            &plan.options.default_namespace,
            plan.namespace_of(secret),
            &secret.head.metadata.name,
            WITHOUT_REVISIONS
        );
        Some((cluster.name.clone(), why))
    };

    let reviews: Vec<_> =
        clusters.iter_enumerated().map(|(at, cluster)| refusal(at, cluster)).collect();
    let refusals: Vec<_> = join_all(reviews).await.into_iter().flatten().collect();
    Error::refuse_unusable(refusals)
}
