//! A client that follows a run across the loss of executors.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use switchyard_proto::v1::{
    ExecuteResponse, WatchRunRequest, WatchRunResponse,
    executor_service_client::ExecutorServiceClient,
};
use tonic::{Code, Status, Streaming, transport::Endpoint};

use crate::{client::Outcome, sandbox::START};

/// Follows a run with WatchRun. When the stream breaks, it connects again and asks for the events
/// after the last one.
#[derive(Debug)]
pub struct Watcher {
    endpoint: Endpoint,
    run_id: String,
    stream: Option<Streaming<WatchRunResponse>>,
    outcome: Outcome,
}

impl Watcher {
    /// Prepares to watch a run from its first event, through an executor or a balancer at `url`.
    pub fn new(url: &str, run_id: &str) -> anyhow::Result<Self> {
        // Only pings reveal an executor that stands still.
        let endpoint = Endpoint::from_shared(url.to_owned())?
            .http2_keep_alive_interval(Duration::from_secs(1))
            .keep_alive_timeout(Duration::from_secs(4));
        Ok(Self { endpoint, run_id: run_id.to_owned(), stream: None, outcome: Outcome::default() })
    }

    /// Returns the events so far.
    pub fn outcome(&self) -> &Outcome {
        &self.outcome
    }

    /// Returns the next event, or `None` after the summary. A gap, a repeated event and a long
    /// silence are errors.
    pub async fn next(&mut self) -> anyhow::Result<Option<ExecuteResponse>> {
        if self.outcome.summary.complete {
            return Ok(None);
        }
        let mut last_break = None;
        let receiving = async {
            loop {
                match self.receive().await {
                    Err(status) if is_break(&status) => last_break = Some(status),
                    received => return received,
                }
                self.stream = None;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let received = tokio::time::timeout(START, receiving).await;
        let run = &self.run_id;
        let due = self.outcome.events.len() as u64 + 1;
        let Ok(received) = received else {
            bail!(
                "event {due} of run {run} did not come within {START:?}; the last break was \
                 {last_break:?}"
            );
        };
        let event = received?
            .with_context(|| format!("the stream of run {run} ended without a summary"))?;
        ensure!(
            event.sequence == due,
            "received event {} of run {run} instead of {due}",
            event.sequence
        );
        self.outcome.take(event.clone());
        Ok(Some(event))
    }

    /// Reads all remaining events, and returns all events of the run.
    pub async fn finish(mut self) -> anyhow::Result<Outcome> {
        while self.next().await?.is_some() {}
        Ok(self.outcome)
    }

    async fn receive(&mut self) -> Result<Option<ExecuteResponse>, Status> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let channel = self
                    .endpoint
                    .connect()
                    .await
                    .map_err(|error| Status::unavailable(error.to_string()))?;
                let after_sequence = self.outcome.events.len() as u64;
                let request = WatchRunRequest { run_id: self.run_id.clone(), after_sequence };
                self.stream.insert(
                    ExecutorServiceClient::new(channel).watch_run(request).await?.into_inner(),
                )
            }
        };
        Ok(stream.message().await?.and_then(|response| response.event))
    }
}

/// Reports whether a call may be repeated. Errors of the transport have various codes, but only
/// they have a source.
fn is_break(status: &Status) -> bool {
    status.code() == Code::Unavailable || std::error::Error::source(status).is_some()
}
