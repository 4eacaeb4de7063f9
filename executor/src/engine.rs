//! The life of a run, without a call: a plan is accepted ([`intake`]), its clusters are checked ([`preflight`]) and locked
//! ([`start`]), and the run becomes a task of its own ([`task`]). [`runs`] holds it for those who watch or cancel it.
//!
//! With a store ([`history`]), a run belongs to the executor that has its [`claims`], and can change hands ([`takeover`]).

pub(crate) mod callers;
mod claims;
mod error;
pub(crate) mod feed;
pub(crate) mod history;
pub(crate) mod intake;
pub(crate) mod log;
mod permissions;
mod preflight;
mod request;
pub(crate) mod runs;
mod start;
mod takeover;
mod task;

use std::sync::Arc;

use switchyard_service::{budget::Budget, shutdown::Shutdown};
use tokio_util::task::TaskTracker;

use self::{callers::Callers, history::History, runs::Runs};
pub(crate) use self::{error::Error, preflight::Checks};
use crate::{
    clients::{
        adapter::{Adapters, allow::AddressPattern},
        helm::Helm,
    },
    kubernetes::{
        client::{access::Access, discovery::Known},
        locks::Locking,
        objects::{contents::Everywhere, lease::LeftBehind},
    },
    policy::readiness::Rules,
    run::limit::Limits,
};

/// What an engine works with.
pub(crate) struct Config {
    pub(crate) access: Access,
    pub(crate) adapters: Adapters,
    /// Adapters that may receive the executor's own credentials.
    pub(crate) adapter_allow: Vec<AddressPattern>,
    pub(crate) helm: Helm,
    /// Health rules of the installation.
    pub(crate) rules: Rules,
    /// Objects that controllers create in every namespace.
    pub(crate) everywhere: Everywhere,
    /// Namespace of the Leases; `None` locks within this process only.
    pub(crate) lock_namespace: Option<String>,
    pub(crate) max_runs: usize,
    /// Maximum number of writes in flight per cluster and run; `None` adapts it to each cluster.
    pub(crate) max_in_flight: Option<usize>,
    /// Memory budget of all requests.
    pub(crate) budget: Budget,
    /// Its drain cancels all runs, or hands them over.
    pub(crate) shutdown: Shutdown,
    /// `None` keeps runs in memory only.
    pub(crate) history: Option<History>,
    /// `None` does not authenticate callers.
    pub(crate) callers: Option<Callers>,
    /// Whether runs act as their callers on the executor's own contexts.
    pub(crate) impersonates: bool,
}

/// State shared by all runs.
pub(crate) struct Engine {
    pub(crate) access: Access,
    pub(crate) helm: Arc<Helm>,
    pub(crate) runs: Runs,
    pub(crate) max_in_flight: Option<usize>,
    pub(crate) budget: Budget,
    /// The runs, and the tasks that acquire and release their Leases.
    pub(crate) tasks: TaskTracker,
    pub(crate) shutdown: Shutdown,
    pub(crate) ahead: preflight::Ahead,
    pub(crate) history: Option<Arc<History>>,
    pub(crate) callers: Option<Callers>,
    pub(crate) impersonates: bool,
    /// Kinds of the clusters, as discovered by earlier runs.
    known: Known,
    everywhere: Arc<Everywhere>,
    rules: Arc<Rules>,
    adapters: Arc<Adapters>,
    adapter_allow: Vec<AddressPattern>,
    locking: Option<Locking>,
    limits: Limits,
}

impl Engine {
    pub(crate) fn new(config: Config) -> Arc<Self> {
        let Config {
            access,
            adapters,
            adapter_allow,
            helm,
            rules,
            everywhere,
            lock_namespace,
            max_runs,
            max_in_flight,
            budget,
            shutdown,
            history,
            callers,
            impersonates,
        } = config;
        let tasks = TaskTracker::new();
        let locking = |namespace| Locking { namespace, tasks: tasks.clone(), left_behind: LeftBehind::default() };
        let engine = Arc::new(Self {
            history: history.map(Arc::new),
            callers,
            impersonates,
            access,
            helm: Arc::new(helm),
            runs: Runs::new(max_runs, budget.clone()),
            ahead: preflight::Ahead::default(),
            known: Known::default(),
            everywhere: Arc::new(everywhere),
            rules: Arc::new(rules),
            adapters: Arc::new(adapters),
            adapter_allow,
            locking: lock_namespace.map(locking),
            max_in_flight,
            limits: Limits::default(),
            budget,
            tasks,
            shutdown,
        });
        if let Some(history) = engine.history.clone() {
            engine.tasks.spawn(takeover::serve(engine.clone(), history));
        }
        engine
    }
}
