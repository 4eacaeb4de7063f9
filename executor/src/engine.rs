//! The life of a run, without a call: a plan is accepted ([`intake`]), its clusters are checked ([`checks`]) and locked
//! ([`start`]), and the run becomes a task of its own ([`task`]). [`runs`] holds it for those who watch or cancel it.

mod checks;
mod error;
pub(crate) mod intake;
pub(crate) mod log;
pub(crate) mod runs;
mod start;
mod task;

use std::sync::Arc;

use switchyard_service::{budget::Budget, shutdown::Shutdown};
use tokio_util::task::TaskTracker;
use tracing::{Instrument, Span};

pub(crate) use self::{checks::Checks, error::Error};
use self::{
    intake::Accepted,
    runs::{Caller, Runs},
    start::start,
};
use crate::{
    adapter::{Adapters, allow::AddressPattern},
    attributes,
    cluster::{access::Access, discovery::Known},
    core::limit::Limits,
    helm::Helm,
    objects::{contents::Everywhere, lease::LeftBehind},
    readiness::Rules,
    record::locks::Locking,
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
    /// Its drain cancels all runs.
    pub(crate) shutdown: Shutdown,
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
    pub(crate) ahead: checks::Ahead,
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
        } = config;
        let tasks = TaskTracker::new();
        let locking = |namespace| Locking { namespace, tasks: tasks.clone(), left_behind: LeftBehind::default() };
        Arc::new(Self {
            access,
            helm: Arc::new(helm),
            runs: Runs::new(max_runs, budget.clone()),
            ahead: checks::Ahead::default(),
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
        })
    }

    /// Starts the run of a plan, or joins the one that was started with the same request id. `is_gone` reports whether the
    /// caller has stopped waiting. A refusal is logged and counted.
    ///
    /// A start with a request id is completed even if this future is dropped. Its locks on the clusters are then released before
    /// the next start with this id, so that a repeated request does not conflict with itself.
    pub(crate) async fn start(
        self: &Arc<Self>,
        accepted: Accepted,
        checks: Checks,
        is_gone: impl Fn() -> bool + Send + 'static,
    ) -> Result<Caller, Error> {
        let request_id = accepted.start.request_id.clone();
        if request_id.is_empty() {
            return start(self, accepted, checks, is_gone).await;
        }
        let lock = self.runs.lock_request(&request_id).await;
        if let Some(run) = self.runs.requested(&request_id) {
            if run.plan_id != accepted.plan.id || run.compares != accepted.plan.compares {
                let error = Error::OtherPlan { run_id: run.id.clone(), plan_id: run.plan_id.clone() };
                error.record(&Span::none());
                return Err(error);
            }
            tracing::info!({ attributes::RUN_ID } = run.id, { attributes::REQUEST_ID } = request_id, "joined the run");
            return Ok(Caller::of(run));
        }
        let engine = self.clone();
        let starting = async move {
            let _lock = lock;
            start(&engine, accepted, checks, is_gone).await
        };
        self.tasks.spawn(starting.in_current_span()).await.unwrap_or(Err(Error::Internal))
    }
}
