//! Starts the run of a request, or joins the one that was started with the same request id, in any
//! executor of the store.

use std::time::Duration;

use switchyard_proto::v1;
use switchyard_service::attributes::CALLER;
use tracing::{Instrument, Span};

use super::{
    callers,
    claims::term,
    error::Error,
    history::{History, ProgramKind},
    intake::Accepted,
    permissions::request_key,
    preflight::Preflight,
    runs::RunFollower,
    start::{CallerState, start},
    state::Engine,
};
use crate::telemetry::attributes;

/// Pause while another executor starts the run of the same request id.
const PAUSE: Duration = Duration::from_millis(100);

/// What a request must have in common with the run that it joins.
struct RequestFingerprint {
    id: String,
    caller: String,
    /// The id among those of all callers.
    key: String,
    /// Id that the run gets if this request starts it.
    run_id: String,
    plan_id: String,
    compares: bool,
}

impl Engine {
    /// Starts the run of a plan, or joins the one that was started with the same request id.
    /// A refusal is logged and counted.
    ///
    /// A start with a request id or a store is completed even if this future is dropped. Its locks
    /// on the clusters are then released before the next start with this id, so that a repeated
    /// request does not conflict with itself.
    pub(crate) async fn start(
        &self,
        accepted: Accepted,
        preflight: Preflight,
        caller_state: impl Fn() -> CallerState + Send + 'static,
    ) -> Result<RunFollower, Error> {
        let request = RequestFingerprint::of(&accepted, &preflight);
        let history = preflight.history_for(&accepted.plan);
        // The run of a rollout needs neither this check nor the reservation below. Its task has
        // checked the permission to deploy, also for a dry run, and the claim on the task keeps
        // other executors from starting the same run.
        let is_single = preflight.child.is_none();
        if is_single {
            self.callers
                .permit_plan(preflight.caller.as_deref(), &accepted)
                .await
                .map_err(|error| request.refuse(error))?;
        }
        let starting = Box::pin(start(accepted, preflight, caller_state));
        if request.id.is_empty() {
            return if history.is_some() { self.complete(starting).await } else { starting.await };
        }
        let lock = self.runs.lock_request(&request.key).await;
        if let Some(run) = self.runs.requested(&request.key) {
            return request.joins(&run.info()).map(|()| RunFollower::of(run));
        }
        if is_single
            && let Some(history) = &history
            && let Some(run) =
                request.reserve(self, history).await.map_err(|error| request.refuse(error))?
        {
            return request.joins(&run).map(|()| RunFollower::elsewhere(run.run_id));
        }
        self.complete(async move {
            let _lock = lock;
            match (starting.await, history) {
                (Err(error), Some(history)) => request.not_started(&history, error).await,
                (started, _) => started,
            }
        })
        .await
    }

    /// Runs a start in a task of its own, which goes on if nobody waits for it.
    async fn complete(
        &self,
        starting: impl Future<Output = Result<RunFollower, Error>> + Send + 'static,
    ) -> Result<RunFollower, Error> {
        let starting = starting.in_current_span();
        self.tasks.spawn(starting).await.unwrap_or(Err(Error::Internal))
    }
}

impl RequestFingerprint {
    fn of(Accepted { plan, start, .. }: &Accepted, preflight: &Preflight) -> Self {
        let id = start.request_id.clone();
        let caller = callers::name(preflight.caller.as_deref()).to_owned();
        let key = request_key(&caller, &id);
        let run_id = preflight.run_id.clone();
        Self { id, caller, key, run_id, plan_id: plan.id.clone(), compares: plan.compares }
    }

    /// Logs and counts a refusal.
    fn refuse(&self, error: Error) -> Error {
        error.record(&self.caller, &Span::none());
        error
    }

    fn joins(&self, run: &v1::RunInfo) -> Result<(), Error> {
        if run.plan_id != self.plan_id || run.comparison != self.compares {
            return Err(self.refuse(Error::OtherPlan {
                run_id: run.run_id.clone(),
                plan_id: run.plan_id.clone(),
            }));
        }
        tracing::info!(
            { attributes::RUN_ID } = run.run_id,
            { attributes::REQUEST_ID } = self.id,
            { CALLER } = attributes::non_empty(&self.caller),
            "joined the run"
        );
        Ok(())
    }

    /// Returns the stored run of the request id. If there is none, the id is reserved: otherwise
    /// two executors might each lock one of the clusters, and both refuse.
    async fn reserve(
        &self,
        engine: &Engine,
        history: &History,
    ) -> Result<Option<v1::RunInfo>, Error> {
        let store = &history.store;
        let run_id = &self.run_id;
        loop {
            // A command makes a new id for each run.
            let is_ours = history.role == ProgramKind::Command
                || history.counted(store.reserve(&self.key, run_id, term()).await)?;
            let found = history.counted(store.requested(&self.key).await)?;
            if found.is_some() {
                store.unreserve(&self.key, run_id).await.ok();
            }
            if found.is_some() || is_ours {
                return Ok(found);
            }
            engine
                .shutdown
                .token()
                .run_until_cancelled(tokio::time::sleep(PAUSE))
                .await
                .ok_or(Error::ShuttingDown)?;
        }
    }

    /// Frees the request id after a refusal. If the reservation had expired, another executor may
    /// have started the run.
    async fn not_started(&self, history: &History, error: Error) -> Result<RunFollower, Error> {
        if matches!(error, Error::Store(_)) {
            return Err(error);
        }
        history.store.unreserve(&self.key, &self.run_id).await.ok();
        match history.store.requested(&self.key).await {
            Ok(Some(run)) => self.joins(&run).map(|()| RunFollower::elsewhere(run.run_id)),
            Ok(None) | Err(_) => Err(error),
        }
    }
}
