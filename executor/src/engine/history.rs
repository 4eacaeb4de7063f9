//! Answers about runs, from the store if there is one, and else from the runs in memory.

use std::{sync::Arc, time::Duration};

use switchyard_proto::v1::{self, CancelledBy, execute_response::Event};
use switchyard_service::auth::Identity;
use tokio::sync::Semaphore;

use super::{
    Engine, Error,
    runs::{MAX_REASON, Page, Run},
    takeover,
};
use crate::{
    plan::{Plan, design_key},
    run::journal::fit::{MAX_LISTED, listed},
    store::{self, Store},
    telemetry::metrics,
};

/// The store of an executor, and how it is used.
pub(crate) struct History {
    pub(crate) store: Store,
    /// Id of this process among the owners of runs.
    pub(super) owner: String,
    pub(super) retention: Duration,
    pub(super) role: Role,
    pub(super) metrics: metrics::OfStore,
    /// Places for loading a stored plan, whose size is not known before.
    pub(crate) loads: Semaphore,
}

/// What kind of program the executor is part of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It stores all runs, and continues those of other executors.
    Server,
    /// It stores the runs that may change something, and ends those that an earlier command has left.
    Command,
}

impl History {
    pub(crate) fn new(store: Store, retention: Duration, role: Role) -> Self {
        let prefix = if role == Role::Command { store::COMMAND } else { "" };
        let (owner, metrics) = (format!("{prefix}{}", uuid::Uuid::new_v4()), metrics::OfStore::new());
        Self { store, owner, retention, role, metrics, loads: Semaphore::new(2) }
    }

    /// Counts the result of a request to the store.
    pub(crate) fn counted<T>(&self, result: Result<T, store::Error>) -> Result<T, store::Error> {
        let is_up = !matches!(result, Err(store::Error::Unavailable(_) | store::Error::Config(_)));
        self.metrics.requested(is_up, !matches!(result, Ok(_) | Err(store::Error::Fenced)));
        result
    }

    /// Returns what shows that a later run of the design has worked on one of `clusters`. Unlike a Lease, the store
    /// knows only its own runs, and clusters only by their names.
    pub(super) async fn superseded(
        &self,
        run_id: &str,
        plan: &Plan,
        clusters: &[&String],
    ) -> Result<Option<String>, store::Error> {
        let of_design = v1::ListRunsRequest { design_id: plan.design.id.clone(), ..Default::default() };
        let mut before = u64::MAX;
        loop {
            let page = self.counted(self.store.list(&of_design, None, before, 100).await)?;
            let Some(&(oldest, _)) = page.last() else { return Ok(None) };
            for (_, run) in page {
                if run.run_id == run_id {
                    return Ok(None);
                }
                let design = run.design.unwrap_or_default();
                let competes = !run.dry_run && design_key(&design, &run.plan_id) == plan.design_key();
                if competes && let Some(cluster) = clusters.iter().find(|name| run.clusters.contains(name)) {
                    return Ok(Some(format!("run {} has worked on cluster {cluster} since", run.run_id)));
                }
            }
            before = oldest;
        }
    }

    /// Returns the clusters that a run started on, as far as its first event names them.
    pub(crate) async fn clusters_of(&self, run_id: &str) -> Result<Vec<v1::ClusterInfo>, store::Error> {
        let events = self.counted(self.store.events(run_id, 0).await)?;
        let first = events.and_then(|it| it.events.first()?.message().ok()?.event);
        Ok(if let Some(Event::RunStarted(started)) = first { started.clusters } else { Vec::new() })
    }
}

impl Engine {
    /// Returns the store that a run of this plan goes into.
    pub(super) fn history_for(&self, plan: &Plan) -> Option<&Arc<History>> {
        self.history.as_ref().filter(|history| history.role == Role::Server || !plan.dry_run)
    }

    /// Returns the store for reading. A command does not look for abandoned runs all the time, so it ends them now.
    pub(super) async fn history_to_read(self: &Arc<Self>) -> Option<&Arc<History>> {
        let history = self.history.as_ref()?;
        if history.role == Role::Command {
            takeover::end_abandoned(self, history).await;
        }
        Some(history)
    }

    fn unstored(&self, run_id: &str) -> Option<Arc<Run>> {
        self.runs.find(run_id).filter(|run| !run.journal.is_stored())
    }

    pub(crate) async fn get(self: &Arc<Self>, run_id: &str) -> Result<Option<v1::GetRunResponse>, store::Error> {
        let mut found = match self.unstored(run_id) {
            Some(run) => {
                Some(v1::GetRunResponse { run: Some(run.info()), header: run.header(), summary: run.journal.summary() })
            }
            None => match self.history_to_read().await {
                Some(history) => history.counted(history.store.get(run_id).await)?,
                None => None,
            },
        };
        if let Some(found) = &mut found {
            found.run = found.run.take().map(short);
        }
        Ok(found)
    }

    pub(crate) async fn list(
        self: &Arc<Self>,
        caller: Option<&Identity>,
        page: &Page<'_>,
    ) -> Result<v1::ListRunsResponse, Error> {
        let visible = self.visible(caller).await?;
        let visible = visible.as_ref();
        // One more than the page takes shows whether there is a next one.
        let most = page.size + 1;
        let runs = match self.history_to_read().await {
            Some(history) => history.counted(history.store.list(page.request, visible, page.before, most).await)?,
            None => page.select(&self.runs.list(), visible, most),
        };
        Ok(page.respond(&runs))
    }

    /// Stops a run for its caller, in whichever executor it is. Returns `None` if there is no such run.
    pub(crate) async fn cancel(&self, run_id: &str, reason: &str) -> Result<Option<v1::RunInfo>, store::Error> {
        let here = self.runs.find(run_id);
        if let Some(run) = &here {
            run.cancel(CancelledBy::Caller, reason).await;
        }
        let is_stored = here.as_ref().is_none_or(|run| run.journal.is_stored());
        let Some(history) = self.history.as_ref().filter(|_| is_stored) else {
            return Ok(here.map(|run| short(run.info())));
        };
        // Stored even if the run is here, since it may change hands before it has stopped.
        let reason = switchyard_service::status::capped(reason, MAX_REASON);
        history.counted(history.store.cancel(run_id, &reason).await)?;
        Ok(history.counted(history.store.find(run_id).await)?.map(short))
    }
}

fn short(info: v1::RunInfo) -> v1::RunInfo {
    v1::RunInfo { clusters: listed(&info.clusters, MAX_LISTED), ..info }
}
