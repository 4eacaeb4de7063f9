//! Connections that many short runs share. A handshake and a check for each would cost more than the runs themselves.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use tokio::{sync::OnceCell, time::Instant};

use super::{
    Connection, Error,
    access::{self, ClusterConfig, Source},
    discovery::Discovery,
};
use crate::mask::OfCluster;

/// The connections to the contexts of the executor's own kubeconfig; `None` until they are to be kept.
///
/// Only for runs that write nothing: the schemas and the first resource version of a cluster are read once for all of them.
#[derive(Default)]
pub(crate) struct KeptConnections(Mutex<Option<HashMap<String, Arc<Kept>>>>);

/// The connection to one context, once its check has succeeded.
pub(crate) struct Kept {
    name: String,
    first: OnceCell<Connection>,
}

impl KeptConnections {
    pub(crate) fn begin(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_default();
    }

    /// Returns `None` if each run makes its own connection to this cluster.
    pub(crate) fn of(&self, name: &str, source: &Source) -> Option<Arc<Kept>> {
        if *source != Source::Name {
            return None;
        }
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Kept { name: name.to_owned(), first: OnceCell::new() });
        Some(all.as_mut()?.entry(name.to_owned()).or_insert_with(new).clone())
    }
}

impl Kept {
    /// Returns a checked connection whose requests have the headers of `cluster_config`, such as the id of a run.
    pub(crate) async fn share(
        &self,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        let connect = || Connection::connect(&self.name, cluster_config.clone(), discovery, deadline);
        let first = self.first.get_or_try_init(connect).await?;
        let client = first.client.with_config(&cluster_config);
        Ok(Connection {
            client: client.map_err(|error| Error::Credentials(access::unusable(&error)))?,
            plugin: cluster_config.plugin.clone(),
            secrets: OfCluster { credentials: cluster_config.credentials.clone(), design: Arc::default() },
            cluster_config: Arc::new(cluster_config),
            schemas: first.schemas.clone(),
            ..first.for_reads()
        })
    }
}
