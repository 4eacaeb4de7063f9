//! Whether a namespace has to be created, for credentials that may have no rights outside of it.

use k8s_openapi::api::authorization::v1::ResourceAttributes;
use serde::de::IgnoredAny;
use tokio::time::Instant;

use super::{
    Cluster,
    object::{self, ReadResult},
    rights,
};
use crate::{kubernetes::client::discovery::Resource, policy::responses::classify::Subject};

/// Reports whether to try to create the namespace. The result is `false` if the namespace exists,
/// or if it cannot be read and the credentials may not create namespaces: the API server would
/// refuse the request even if the namespace exists.
pub(crate) async fn is_to_be_created(cluster: &Cluster, name: &str, deadline: Instant) -> bool {
    let subject = Subject::new(&cluster.name, "v1", "Namespace", "", name);
    let resource = Resource::cluster_scoped("namespaces");
    match object::read::<IgnoredAny>(cluster, &subject, &resource, object::METADATA_ONLY, deadline)
        .await
    {
        Ok(ReadResult::There(_)) => false,
        Ok(ReadResult::NotThere) => true,
        Err(_) => may_create(cluster, deadline).await.unwrap_or(true),
    }
}

/// Asks whether the credentials may create namespaces; `None` if there is no response.
async fn may_create(cluster: &Cluster, deadline: Instant) -> Option<bool> {
    let create = ResourceAttributes {
        verb: Some("create".into()),
        resource: Some("namespaces".into()),
        ..ResourceAttributes::default()
    };
    rights::allow(cluster, create, deadline).await
}
