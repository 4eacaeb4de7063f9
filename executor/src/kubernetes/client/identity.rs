//! Tells whether two clusters of a plan are the same cluster.

use k8s_openapi::api::core::v1::Namespace;
use switchyard_service::cluster::{throttle, tls};
use tokio::time::{Instant, timeout_at};

use super::{Connection, access::ClusterConfig};

impl Connection {
    /// Returns the access that the cluster was checked with.
    pub(crate) fn cluster_config(&self) -> &ClusterConfig {
        &self.cluster_config
    }

    /// Returns what identifies the cluster for all its users: its CA certificates or, if the
    /// system's are used, its URL.
    pub(crate) fn authority(&self) -> Vec<u8> {
        match &self.cluster_config.config.root_cert {
            Some(certificates) => certificates.concat(),
            None => self.server.clone().into_bytes(),
        }
    }

    /// Reports whether `other`, which has the same URL, is the same API server. A gateway such as
    /// Teleport selects the cluster by the client certificate or the TLS server name. If either
    /// differs, the UID of `kube-system` decides. If the UID cannot be read, the two count as
    /// different clusters.
    pub(crate) async fn is_same_as(&self, other: &Self, deadline: Instant) -> bool {
        if self.route() == other.route() {
            return true;
        }

        let (uid, other_uid) = tokio::join!(self.uid(deadline), other.uid(deadline));
        uid.is_some() && uid == other_uid
    }

    /// Returns the TLS server name and the client certificate, by which a gateway selects the
    /// cluster.
    fn route(&self) -> (Option<String>, Option<Vec<u8>>) {
        let config = &self.cluster_config.config;
        (config.tls_server_name.clone(), tls::client_certificate(&config.auth_info))
    }

    async fn uid(&self, deadline: Instant) -> Option<String> {
        let namespaces = kube::Api::<Namespace>::all(throttle::repeating(self.client.kube()));
        timeout_at(deadline, namespaces.get("kube-system")).await.ok()?.ok()?.metadata.uid
    }
}
