//! The store of an executor, and what it knows of earlier runs.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use switchyard_proto::v1;
use switchyard_service::in_use::InUse;
use tokio::sync::{Mutex, Semaphore};

use crate::{
    clients::webhook::Webhook,
    kubernetes::client::fence::Fence,
    plan::{Plan, design_key},
    store::{self, Store, Subscriber},
    telemetry::metrics,
};

/// The store of an executor, and how it is used.
pub(crate) struct History {
    pub(super) store: Store,
    /// Id of this process among the owners of runs.
    pub(super) owner: String,
    pub(super) retention: Duration,
    pub(super) role: ProgramKind,
    pub(super) metrics: metrics::OfStore,
    /// Limits the stored plans that are loaded at once, since their size is not known before.
    pub(super) loads: Semaphore,
    /// Runs that began before this time come from a backup.
    pub(crate) restored_at: Option<SystemTime>,
    /// They get their events from the logs in the store.
    pub(super) webhooks: Vec<Webhook>,
    /// The claims that are being renewed, by run id and epoch.
    pub(super) claims: InUse<(String, u32), Renewed>,
    /// Held while the claims are renewed together.
    pub(super) renewing: Mutex<()>,
    /// Whether the last write that needs space has failed. Reads and renewals may succeed all the
    /// same.
    refuses_writes: AtomicBool,
}

/// A claim that is being renewed, and the fence that each renewal keeps open.
pub(super) struct Renewed {
    pub(super) claim: store::RunClaim,
    pub(super) fence: Arc<Fence>,
}

/// What kind of program the executor is part of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProgramKind {
    /// It stores all runs, and continues those of other executors.
    Server,
    /// It stores the runs that may change something, and ends those that an earlier command has
    /// left.
    Command,
}

impl History {
    pub(crate) fn new(
        store: Store,
        retention: Duration,
        role: ProgramKind,
        webhooks: Vec<Webhook>,
    ) -> Self {
        let prefix = if role == ProgramKind::Command { store::COMMAND } else { "" };
        let owner = format!("{prefix}{}", uuid::Uuid::new_v4());
        let metrics = metrics::OfStore::new();
        Self {
            store,
            owner,
            retention,
            role,
            metrics,
            loads: Semaphore::new(2),
            restored_at: None,
            webhooks,
            claims: InUse::default(),
            renewing: Mutex::default(),
            refuses_writes: AtomicBool::new(false),
        }
    }

    /// Returns what stands for a webhook in the store.
    pub(super) fn subscriber(&self, webhook: &Webhook) -> Subscriber {
        match self.role {
            // An operator who mends a URL wants the events that have failed meanwhile.
            ProgramKind::Server => store::digest(&[&webhook.name]),
            // The commands of two teams may share a store, and both call their webhook `chat`.
            ProgramKind::Command => store::digest(&[&webhook.name, &webhook.url.to_string()]),
        }
    }

    pub(super) fn subscribers(&self) -> Vec<Subscriber> {
        self.webhooks.iter().map(|webhook| self.subscriber(webhook)).collect()
    }

    /// Counts the result of a request to the store.
    pub(super) fn counted<T>(&self, result: Result<T, store::Error>) -> Result<T, store::Error> {
        let is_up = !matches!(
            result,
            Err(store::Error::Unavailable(_) | store::Error::DiskFull(_) | store::Error::Config(_))
        );
        self.metrics.requested(
            is_up && !self.refuses_writes(),
            !matches!(result, Ok(_) | Err(store::Error::Fenced)),
        );
        result
    }

    /// Counts the result of a request that adds to the store.
    pub(super) fn written<T>(&self, result: Result<T, store::Error>) -> Result<T, store::Error> {
        let error = result.as_ref().err();
        if error != Some(&store::Error::Fenced) {
            match (self.refuses_writes.swap(error.is_some(), Ordering::Relaxed), error) {
                (false, Some(error)) => tracing::warn!(%error, "the store accepts no writes"),
                (true, None) => tracing::info!("the store accepts writes again"),
                _ => {}
            }
        }
        self.counted(result)
    }

    pub(super) fn refuses_writes(&self) -> bool {
        self.refuses_writes.load(Ordering::Relaxed)
    }

    /// Returns what shows that a later run of the design has worked on one of `clusters`. Unlike a
    /// Lease, the store knows only its own runs, and clusters only by their names.
    pub(super) async fn superseded(
        &self,
        run_id: &str,
        plan: &Plan,
        clusters: &[&String],
    ) -> Result<Option<String>, store::Error> {
        let of_design =
            v1::ListRunsRequest { design_id: plan.design.id.clone(), ..Default::default() };
        let mut before = u64::MAX;
        loop {
            let page = self.counted(self.store.list(&of_design, None, before, 100).await)?;
            let Some(&(oldest, _)) = page.last() else { return Ok(None) };
            for (_, run) in page {
                if run.run_id == run_id {
                    return Ok(None);
                }
                let design = run.design.unwrap_or_default();
                let competes =
                    !run.dry_run && design_key(&design, &run.plan_id) == plan.design_key();
                if competes
                    && let Some(cluster) = clusters.iter().find(|name| run.clusters.contains(name))
                {
                    return Ok(Some(format!(
                        "run {} has worked on cluster {cluster} since",
                        run.run_id
                    )));
                }
            }
            before = oldest;
        }
    }

    /// Returns the clusters that a run started on, as far as its first event names them.
    pub(super) async fn clusters_of(
        &self,
        run_id: &str,
    ) -> Result<Vec<v1::ClusterInfo>, store::Error> {
        let events = self.counted(self.store.events(run_id, 0).await)?;
        Ok(events.map(|found| store::clusters_in(&found.events)).unwrap_or_default())
    }
}
