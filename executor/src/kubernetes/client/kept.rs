//! Connections that all runs of one command share. A handshake and a check for each would cost more
//! than the runs themselves.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::{sync::OnceCell, time::Instant};

use super::{
    Connection, Error,
    access::{AccessSource, ClusterConfig},
    discovery::Discovery,
};

/// The connections to the contexts of the executor's own kubeconfig; `None` until [`Self::begin`]
/// is called.
#[derive(Default)]
pub(crate) struct KeptConnections(Mutex<Option<ByContext>>);

/// Whether the runs that share the connections may write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionUse {
    /// The schemas of a cluster are read once for all runs.
    OnlyRead,
    /// Each run reads the schemas and the resource version, since an earlier run may have changed
    /// them.
    MayWrite,
}

struct ByContext {
    runs: ConnectionUse,
    kept: HashMap<String, Arc<SharedConnection>>,
}

/// The connection to one context, once its check has succeeded.
pub(crate) struct SharedConnection {
    name: String,
    runs: ConnectionUse,
    first: OnceCell<Connection>,
}

impl KeptConnections {
    pub(crate) fn begin(&self, runs: ConnectionUse) {
        *self.0.lock() = Some(ByContext { runs, kept: HashMap::new() });
    }

    pub(crate) fn have_begun(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Returns `None` if each run makes its own connection to this cluster.
    pub(crate) fn of(&self, name: &str, source: &AccessSource) -> Option<Arc<SharedConnection>> {
        if *source != AccessSource::Name {
            return None;
        }

        let mut all = self.0.lock();
        let ByContext { runs, kept } = all.as_mut()?;
        let connection = kept.entry(name.to_owned()).or_insert_with(|| {
            Arc::new(SharedConnection {
                name: name.to_owned(),
                runs: *runs,
                first: OnceCell::new(),
            })
        });
        Some(connection.clone())
    }
}

impl SharedConnection {
    /// Like [`Self::share`], but a run that may write gets its own schemas and baseline.
    pub(crate) async fn for_run(
        &self,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        let mut connection = self.share(cluster_config, discovery, deadline).await?;
        if self.runs == ConnectionUse::MayWrite {
            connection.schemas = Arc::default();
            connection.begin_run(deadline).await?;
        }
        Ok(connection)
    }

    /// Returns a checked connection whose requests have the headers of `cluster_config`, such as
    /// the id of a run.
    pub(crate) async fn share(
        &self,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        let first = self
            .first
            .get_or_try_init(|| {
                Connection::connect(&self.name, cluster_config.clone(), discovery, deadline)
            })
            .await?;

        Ok(Connection { schemas: first.schemas.clone(), ..first.with_config(cluster_config)? })
    }
}
