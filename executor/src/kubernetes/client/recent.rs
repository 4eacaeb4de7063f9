//! Lets concurrent calls with the same access share a connection and its check. On a busy server, a
//! handshake and a check for each call would be a large part of the load on the API server.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use switchyard_service::digest::Digest;
use tokio::time::{Duration, Instant};

use super::{Connection, Error, access::ClusterConfig, discovery::Discovery};

/// Time after its check in which a connection takes further calls. It bounds the age of the
/// cluster's version, and the time in which calls can join a connection that has gone silent.
const SHARED_FOR: Duration = Duration::from_secs(5);

/// The connections that runs are using, by [`ClusterConfig::digest`]. A connection is closed when
/// its last call ends.
#[derive(Default)]
pub(crate) struct RecentConnections(Mutex<HashMap<Digest, RecentConnection>>);

struct RecentConnection {
    shared_until: Instant,
    connection: Weak<Connection>,
}

impl RecentConnections {
    /// Returns a checked connection.
    pub(crate) async fn for_run(
        &self,
        name: &str,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        let access = cluster_config.digest();
        if let Some(shared) = self.find(&access) {
            let mut connection = join(shared, name, cluster_config, discovery)?;
            connection.begin_run(deadline).await?;
            return Ok(connection);
        }

        let mut connection = Connection::connect(name, cluster_config, discovery, deadline).await?;
        let shared = Arc::new(connection.for_reads());
        self.add(access, &shared);
        connection.shared = Some(shared);
        Ok(connection)
    }

    /// Returns a connection without sending a request.
    pub(crate) fn for_reads(
        &self,
        name: &str,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
    ) -> Result<Connection, Error> {
        match self.find(&cluster_config.digest()) {
            Some(shared) => join(shared, name, cluster_config, discovery),
            None => Connection::unproven(name, cluster_config, discovery),
        }
    }

    fn find(&self, access: &Digest) -> Option<Arc<Connection>> {
        let all = self.0.lock();
        all.get(access).filter(|recent| Instant::now() < recent.shared_until)?.connection.upgrade()
    }

    fn add(&self, access: Digest, connection: &Arc<Connection>) {
        let now = Instant::now();
        let connection = Arc::downgrade(connection);

        let mut all = self.0.lock();
        all.retain(|_, recent| now < recent.shared_until);
        all.insert(access, RecentConnection { shared_until: now + SHARED_FOR, connection });
    }
}

fn join(
    shared: Arc<Connection>,
    name: &str,
    cluster_config: ClusterConfig,
    discovery: Arc<Discovery>,
) -> Result<Connection, Error> {
    let connection = shared.with_config(cluster_config)?;
    Ok(Connection { name: name.to_owned(), discovery, shared: Some(shared), ..connection })
}
