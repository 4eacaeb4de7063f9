//! Observation of an API server: its log, metrics and audit log.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use super::{Cluster, lock};
use crate::sandbox::{
    audit,
    metrics::Metrics,
    process::{POLL, Process},
};

impl Cluster {
    /// Returns the log of the API server so far.
    pub fn log(&self) -> String {
        lock(&self.process).as_ref().map(Process::log).unwrap_or_default()
    }

    /// Reads the API server's own metrics.
    pub async fn metrics(&self) -> anyhow::Result<Metrics> {
        let request = http::Request::get("/metrics").body(Vec::new())?;
        Ok(Metrics::parse(&self.client().await?.request_text(request).await?))
    }

    /// Makes the API server run its garbage collector now, so that the next measurement does not
    /// include earlier garbage.
    pub async fn collect_garbage(&self) -> anyhow::Result<()> {
        let request = http::Request::get("/debug/pprof/heap?gc=1&debug=1").body(Vec::new())?;
        self.client()
            .await?
            .request_text(request)
            .await
            .context("failed to run the API server's garbage collector")?;
        Ok(())
    }

    /// Reads the audit log: all requests answered so far, oldest first.
    pub fn audit(&self) -> anyhow::Result<Vec<audit::Event>> {
        self.with_audit(|events| events.clone())
    }

    /// Returns the wanted events of the audit log. Later calls do not return them again.
    pub fn take_audit(
        &self,
        wanted: impl Fn(&audit::Event) -> bool,
    ) -> anyhow::Result<Vec<audit::Event>> {
        self.with_audit(|events| events.extract_if(.., |event| wanted(event)).collect())
    }

    fn with_audit<T>(&self, read: impl FnOnce(&mut Vec<audit::Event>) -> T) -> anyhow::Result<T> {
        let log = self
            .audit_log
            .as_ref()
            .context("this control plane was started without an audit log")?;
        lock(log).read().map(read)
    }

    /// Waits for an event in the audit log. The API server writes it shortly after the response.
    pub async fn audit_has(
        &self,
        limit: Duration,
        wanted: impl Fn(&audit::Event) -> bool,
    ) -> anyhow::Result<audit::Event> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(event) =
                self.with_audit(|events| events.iter().find(|event| wanted(event)).cloned())?
            {
                return Ok(event);
            }
            if Instant::now() >= deadline {
                bail!("the audit log of {} has no such event after {limit:?}", self.name);
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
