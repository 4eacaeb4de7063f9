//! Tells whether two clusters of a plan are one.

use k8s_openapi::api::core::v1::Namespace;
use switchyard_service::cluster::{throttle, tls};
use tokio::time::{Instant, timeout_at};

use super::{Connection, access::ClusterConfig};

impl Connection {
    /// Returns the access that the cluster was checked with.
    pub(crate) fn cluster_config(&self) -> &ClusterConfig {
        &self.cluster_config
    }

    /// Reports whether `other`, which has the same URL, is the same API server. A gateway such as
    /// Teleport selects the cluster by the client certificate or the TLS server name. If those
    /// differ, the UID of `kube-system` decides; without it they count as two clusters.
    pub(crate) async fn is_same_as(&self, other: &Self, deadline: Instant) -> bool {
        let route = |connection: &Self| {
            (
                connection.cluster_config.config.tls_server_name.clone(),
                tls::client_certificate(&connection.cluster_config.config.auth_info),
            )
        };
        if route(self) == route(other) {
            return true;
        }
        let (one, other) = tokio::join!(self.uid(deadline), other.uid(deadline));
        one.is_some() && one == other
    }

    async fn uid(&self, deadline: Instant) -> Option<String> {
        let namespaces = kube::Api::<Namespace>::all(throttle::repeating(self.client.kube()));
        timeout_at(deadline, namespaces.get("kube-system")).await.ok()?.ok()?.metadata.uid
    }
}
