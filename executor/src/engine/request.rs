//! Starts the run of a request, or joins the one that was started with the same request id, in any executor of the store.

use std::{sync::Arc, time::Duration};

use switchyard_proto::v1;
use switchyard_service::attributes::CALLER;
use tracing::{Instrument, Span};

use super::{
    Checks, Engine, Error, callers,
    claims::term,
    history::{History, Role},
    intake::Accepted,
    permissions::request_key,
    runs::Caller,
    start::start,
};
use crate::telemetry::attributes;

/// Pause while another executor starts the run of the same request id.
const PAUSE: Duration = Duration::from_millis(100);

/// What a request must have in common with the run that it joins.
struct Request {
    id: String,
    caller: String,
    /// The id among those of all callers.
    key: String,
    plan_id: String,
    compares: bool,
}

impl Engine {
    /// Starts the run of a plan, or joins the one that was started with the same request id. `is_gone` reports whether the
    /// caller has stopped waiting. A refusal is logged and counted.
    ///
    /// A start with a request id or a store is completed even if this future is dropped. Its locks on the clusters are then released
    /// before the next start with this id, so that a repeated request does not conflict with itself.
    pub(crate) async fn start(
        self: &Arc<Self>,
        accepted: Accepted,
        checks: Checks,
        is_gone: impl Fn() -> bool + Send + 'static,
    ) -> Result<Caller, Error> {
        let caller = callers::name(checks.caller.as_deref()).to_owned();
        let permitted = self.permit_plan(checks.caller.as_deref(), &accepted).await;
        permitted.inspect_err(|error| error.record(&caller, &Span::none()))?;
        let history = self.history_for(&accepted.plan).cloned();
        let (id, plan) = (accepted.start.request_id.clone(), &accepted.plan);
        let key = request_key(&caller, &id);
        let request = Request { id, caller, key, plan_id: plan.id.clone(), compares: plan.compares };
        let engine = self.clone();
        let started = match (request.id.is_empty(), history) {
            (true, None) => return start(self, accepted, checks, is_gone).await,
            (true, Some(_)) => {
                self.tasks.spawn(async move { start(&engine, accepted, checks, is_gone).await }.in_current_span())
            }
            (false, history) => {
                let lock = self.runs.lock_request(&request.key).await;
                if let Some(run) = self.runs.requested(&request.key) {
                    return request.joins(&run.info()).map(|()| Caller::of(run));
                }
                let run_id = checks.run_id.clone();
                if let Some(history) = &history {
                    let found = request.reserve(self, history, &run_id).await;
                    if let Some(run) = found.inspect_err(|error| error.record(&request.caller, &Span::none()))? {
                        return request.joins(&run).map(|()| Caller::elsewhere(run.run_id));
                    }
                }
                let starting = async move {
                    let _lock = lock;
                    match (start(&engine, accepted, checks, is_gone).await, history) {
                        (Err(error), Some(history)) => request.not_started(&history, &run_id, error).await,
                        (started, _) => started,
                    }
                };
                self.tasks.spawn(starting.in_current_span())
            }
        };
        started.await.unwrap_or(Err(Error::Internal))
    }
}

impl Request {
    fn joins(&self, run: &v1::RunInfo) -> Result<(), Error> {
        if run.plan_id != self.plan_id || run.comparison != self.compares {
            let error = Error::OtherPlan { run_id: run.run_id.clone(), plan_id: run.plan_id.clone() };
            error.record(&self.caller, &Span::none());
            return Err(error);
        }
        tracing::info!(
            { attributes::RUN_ID } = run.run_id,
            { attributes::REQUEST_ID } = self.id,
            { CALLER } = attributes::non_empty(&self.caller),
            "joined the run"
        );
        Ok(())
    }

    /// Returns the stored run of the request id. If there is none, the id is reserved: otherwise two executors might each lock
    /// one of the clusters, and both refuse.
    async fn reserve(&self, engine: &Engine, history: &History, run_id: &str) -> Result<Option<v1::RunInfo>, Error> {
        let store = &history.store;
        loop {
            // A command makes a new id for each run.
            let is_ours =
                history.role == Role::Command || history.counted(store.reserve(&self.key, run_id, term()).await)?;
            let found = history.counted(store.requested(&self.key).await)?;
            if found.is_some() {
                store.unreserve(&self.key, run_id).await.ok();
            }
            if found.is_some() || is_ours {
                return Ok(found);
            }
            engine.shutdown.token().run_until_cancelled(tokio::time::sleep(PAUSE)).await.ok_or(Error::ShuttingDown)?;
        }
    }

    /// Frees the request id after a refusal. If the reservation had expired, another executor may have started the run.
    async fn not_started(&self, history: &History, run_id: &str, error: Error) -> Result<Caller, Error> {
        if matches!(error, Error::Store(_)) {
            return Err(error);
        }
        history.store.unreserve(&self.key, run_id).await.ok();
        match history.store.requested(&self.key).await {
            Ok(Some(run)) => self.joins(&run).map(|()| Caller::elsewhere(run.run_id)),
            Ok(None) | Err(_) => Err(error),
        }
    }
}
