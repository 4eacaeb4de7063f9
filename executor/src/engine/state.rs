//! What all runs of an executor share.

use std::{sync::Arc, time::Duration};

use switchyard_service::{budget::Budget, in_use::InUse, shutdown::Shutdown};
use tokio_util::task::TaskTracker;

use super::{
    callers::Callers, history::History, runs::Runs, stored_run::StoredRun, tail::LogLength,
};
use crate::{
    clients::{
        adapter::{Adapters, allow::AddressPattern},
        helm::Helm,
        prometheus,
    },
    kubernetes::{
        client::{
            access::Access, discovery::DiscoveryCache, kept::KeptConnections,
            recent::RecentConnections,
        },
        locks::Locking,
        objects::{contents::DefaultObjects, lease::LeftBehind},
    },
    policy::readiness::HealthRules,
    run::limit::ServerLimits,
};

/// What an engine works with.
pub(crate) struct Config {
    pub(crate) access: Access,
    pub(crate) adapters: Adapters,
    /// Adapters that may receive the executor's own credentials.
    pub(crate) adapter_allow: Vec<AddressPattern>,
    pub(crate) helm: Helm,
    pub(crate) prometheus: prometheus::Servers,
    /// Health rules of the installation.
    pub(crate) rules: HealthRules,
    /// Objects that controllers create in every namespace.
    pub(crate) default_objects: DefaultObjects,
    /// Namespace of the Leases; `None` locks within this process only.
    pub(crate) lock_namespace: Option<String>,
    pub(crate) max_runs: usize,
    /// Maximum number of writes in flight per cluster and run; `None` adapts it to each cluster.
    pub(crate) max_in_flight: Option<usize>,
    /// Memory budget of all requests.
    pub(crate) budget: Budget,
    /// Its drain ends all runs, or hands them over.
    pub(crate) shutdown: Shutdown,
    /// Time that a drain may take; zero cancels the runs at once.
    pub(crate) grace: Duration,
    /// `None` keeps runs in memory only.
    pub(crate) history: Option<History>,
    pub(crate) callers: Callers,
}

/// State shared by all runs.
pub(crate) struct Engine {
    pub(crate) access: Access,
    pub(crate) helm: Arc<Helm>,
    pub(crate) max_in_flight: Option<usize>,
    pub(crate) budget: Budget,
    /// The runs, and the tasks that acquire and release their Leases.
    pub(crate) tasks: TaskTracker,
    pub(crate) shutdown: Shutdown,
    pub(crate) callers: Callers,
    /// Private to the engine, like `history`, so that calls reach a run only with a permit.
    pub(super) runs: Runs,
    pub(super) history: Option<Arc<History>>,
    /// Kinds of the clusters, as discovered by earlier runs.
    pub(super) known: DiscoveryCache,
    pub(crate) kept_connections: KeptConnections,
    pub(crate) recent_connections: RecentConnections,
    pub(super) default_objects: Arc<DefaultObjects>,
    pub(super) rules: Arc<HealthRules>,
    pub(super) adapters: Arc<Adapters>,
    pub(super) adapter_allow: Vec<AddressPattern>,
    pub(super) prometheus: prometheus::Servers,
    pub(super) locking: Option<Locking>,
    pub(super) limits: ServerLimits,
    pub(super) grace: Duration,
    /// The stored runs that are being read, by id.
    pub(super) stored_runs: InUse<String, StoredRun>,
    /// The tails of the rollouts that are being read or worked on, by their number in the store.
    pub(super) rollout_tails: InUse<i64, LogLength>,
}

impl Engine {
    pub(super) fn new(config: Config) -> Self {
        let tasks = TaskTracker::new();
        let locking = |namespace| Locking {
            namespace,
            tasks: tasks.clone(),
            left_behind: LeftBehind::default(),
        };
        Self {
            access: config.access,
            helm: Arc::new(config.helm),
            runs: Runs::new(config.max_runs, config.budget.clone()),
            max_in_flight: config.max_in_flight,
            budget: config.budget,
            shutdown: config.shutdown,
            history: config.history.map(Arc::new),
            callers: config.callers,
            known: DiscoveryCache::default(),
            kept_connections: KeptConnections::default(),
            recent_connections: RecentConnections::default(),
            default_objects: Arc::new(config.default_objects),
            rules: Arc::new(config.rules),
            adapters: Arc::new(config.adapters),
            adapter_allow: config.adapter_allow,
            prometheus: config.prometheus,
            locking: config.lock_namespace.map(locking),
            limits: ServerLimits::default(),
            grace: config.grace,
            stored_runs: InUse::default(),
            rollout_tails: InUse::default(),
            tasks,
        }
    }

    pub(crate) fn has_store(&self) -> bool {
        self.history.is_some()
    }

    pub(crate) async fn close_store(&self) {
        if let Some(history) = &self.history {
            history.store.close().await;
        }
    }

    /// Returns the maximum number of concurrent runs.
    pub(crate) fn max_runs(&self) -> usize {
        self.runs.most
    }
}
