//! The gRPC service of the executor.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, TryStreamExt, stream};
use switchyard_proto::{
    Kept, KeptDeployRequest, KeptDeployResponse, KeptWatchRunResponse,
    serving::{
        executor_service_server::{ExecutorService, ExecutorServiceServer},
        rollout_service_server::RolloutServiceServer,
    },
    v1,
};
use switchyard_service::{
    auth::{Credential, Identity, Permission},
    received::Received,
    rpc, status,
    trace::Unparented,
};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming, codec::CompressionEncoding};
use tracing::Instrument;

use crate::{
    api::grpc::{
        incoming::{Incoming, Requests},
        planner::PlannerClient,
        refuse, requests,
        session::{ExecuteSession, events_of, hand_on, record_refusal},
    },
    engine::{
        Engine,
        preflight::EarlyPreflight,
        rollouts::Rollouts,
        runs::{RunFollower, RunPageRequest},
    },
    policy::request::RequestDigest,
    run::journal::{BATCH, fit::MAX_LISTED},
};

/// Maximum number of event batches that wait for the transport. Further events stay in the run's
/// journal.
const MAX_QUEUED_BATCHES: usize = 256 / BATCH;

/// Pause between two checks of the permissions that a stream relies on. Nearly all are answered
/// from the cache.
const RECHECK: Duration = Duration::from_millis(250);

/// Features of the contract, beyond its first version, that this executor supports.
const FEATURES: [&str; 42] = [
    "encoded",
    "start",
    "existing",
    "get_run",
    "step_progress",
    "unchanged",
    "prune",
    "on_failure",
    "require_ready",
    "compare",
    "expect",
    "partial",
    "instance",
    "allow_prune_all",
    "kept",
    "state",
    "roll_back_on_cancel",
    "keep_crds_in_use",
    "hooks",
    "report_diff",
    "deployments",
    "history_max",
    "run_search",
    "logs",
    "variants",
    "fleet_name",
    "source",
    "provided",
    "get_revision",
    "repair",
    "keep_objects",
    "has_stages",
    "approval",
    "by_name",
    "read_access",
    "get_cluster",
    "list_filters",
    "needs",
    "age",
    "get_request",
    "named_deployment",
    "get_chart_facts",
];

/// Further features, with a store.
const WITH_STORE: [&str; 9] = [
    "store",
    "stored_plan",
    "rollouts",
    "checks",
    "join",
    "follow_up",
    "outline",
    "stage_diff",
    "renews_access",
];

/// Serves `switchyard.v1.ExecutorService` and `switchyard.v1.RolloutService`.
pub(crate) struct Executor {
    pub(super) engine: Arc<Engine>,
    ahead: Arc<EarlyPreflight>,
    pub(super) incoming: Arc<Incoming>,
    /// `None` without a store.
    pub(super) rollouts: Option<Arc<Rollouts>>,
    pub(super) planner: Option<PlannerClient>,
    /// The tasks that serve streams.
    streams: TaskTracker,
    /// The response to GetCapabilities, except for `has_helm` and `contexts`, which may change.
    capabilities: v1::ExecutorServiceGetCapabilitiesResponse,
}

pub(super) type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Executor {
    /// Returns the services of an engine. The tasks that serve the streams of runs are added to
    /// `streams`.
    pub(crate) fn servers(
        engine: Arc<Engine>,
        ahead: Arc<EarlyPreflight>,
        incoming: Arc<Incoming>,
        rollouts: Option<Arc<Rollouts>>,
        planner: Option<PlannerClient>,
        streams: TaskTracker,
        max_message_bytes: usize,
    ) -> (ExecutorServiceServer<Self>, RolloutServiceServer<Self>) {
        let with_store: &[&str] = if engine.has_store() { &WITH_STORE } else { &[] };
        let capabilities = v1::ExecutorServiceGetCapabilitiesResponse {
            version: switchyard_service::VERSION.into(),
            features: FEATURES
                .into_iter()
                .chain(with_store.iter().copied())
                .chain(planner.is_some().then_some("deploy"))
                .chain(engine.callers.auth.is_some().then_some("callers"))
                .chain(engine.callers.impersonates.then_some("impersonate"))
                .map(String::from)
                .collect(),
            max_message_bytes: max_message_bytes as u64,
            max_plan_bytes: incoming.max_plan_bytes as u64,
            max_runs: engine.max_runs() as u32,
            max_in_flight: engine.max_in_flight.unwrap_or_default() as u32,
            has_helm: false,
            takes_kubeconfigs: engine.access.takes_kubeconfigs(),
            contexts: Vec::new(),
        };
        let executor =
            Arc::new(Self { engine, ahead, incoming, rollouts, planner, streams, capabilities });

        let executor_service = ExecutorServiceServer::from_arc(executor.clone())
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(max_message_bytes);
        let rollout_service = RolloutServiceServer::from_arc(executor)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(max_message_bytes);
        (executor_service, rollout_service)
    }

    /// Starts the session that takes a plan and streams the events of its run.
    pub(super) fn start_session(
        &self,
        request: Request<Requests<v1::ExecuteRequest>>,
        deadline: Option<Instant>,
        compares: bool,
    ) -> Result<Response<ResponseStream<Kept<v1::ExecuteResponse>>>, Status> {
        let caller = caller(&self.engine, &request)?;
        // Answered before the first message is read: a client may wait for headers before it sends.
        let (responses, batches) = mpsc::channel(MAX_QUEUED_BATCHES);
        let unparented = request.extensions().get::<Unparented>().cloned();
        let waiting = request.extensions().get::<Received>().cloned();
        let credential = request.extensions().get::<Credential>().cloned();
        let digest = request.extensions().get::<RequestDigest>().cloned();
        let requests = request.into_inner();
        let engine = self.engine.clone();
        let incoming = self.incoming.clone();
        let preflight = self.ahead.take(&engine, caller.clone());
        let session = ExecuteSession {
            engine,
            incoming,
            caller,
            credential,
            requests,
            waiting,
            responses,
            compares,
            digest,
            deadline,
        };
        self.streams.spawn(session.serve(preflight, unparented).in_current_span());
        Ok(Response::new(Box::pin(one_by_one(batches))))
    }

    /// Streams the events of a run that a call has joined.
    pub(super) fn follow_joined(
        &self,
        follower: RunFollower,
        deadline: Option<Instant>,
    ) -> ResponseStream<Kept<v1::ExecuteResponse>> {
        let (responses, batches) = mpsc::channel(MAX_QUEUED_BATCHES);
        let following = events_of(follower, responses, deadline, self.engine.clone());
        self.streams.spawn(following.in_current_span());
        Box::pin(one_by_one(batches))
    }
}

#[tonic::async_trait]
impl ExecutorService for Executor {
    type ExecuteStream = ResponseStream<Kept<v1::ExecuteResponse>>;
    type CompareStream = Self::ExecuteStream;
    type DeployStream = ResponseStream<KeptDeployResponse>;
    type WatchRunStream = ResponseStream<KeptWatchRunResponse>;

    async fn deploy(
        &self,
        request: Request<KeptDeployRequest>,
    ) -> Result<Response<ResponseStream<KeptDeployResponse>>, Status> {
        let deadline = deadline(request.metadata());
        let caller = caller(&self.engine, &request)?;

        let planned = self.plan_and_start(caller.as_deref(), request, deadline).await;
        planned.inspect_err(|status| record_refusal(status, caller.as_deref())).map(Response::new)
    }

    async fn execute(
        &self,
        request: Request<Streaming<v1::ExecuteRequest>>,
    ) -> Result<Response<Self::ExecuteStream>, Status> {
        let deadline = deadline(request.metadata());
        self.start_session(request.map(StreamExt::boxed), deadline, false)
    }

    async fn compare(
        &self,
        request: Request<Streaming<v1::ExecuteRequest>>,
    ) -> Result<Response<Self::CompareStream>, Status> {
        let deadline = deadline(request.metadata());
        self.start_session(request.map(StreamExt::boxed), deadline, true)
    }

    async fn watch_run(
        &self,
        request: Request<v1::WatchRunRequest>,
    ) -> Result<Response<Self::WatchRunStream>, Status> {
        let engine = self.engine.clone();
        let caller = caller(&self.engine, &request)?;
        let credential = request.extensions().get::<Credential>().cloned();
        let v1::WatchRunRequest { run_id, after_sequence } = request.into_inner();
        let permit = engine
            .may_read(caller.as_deref(), &run_id)
            .await?
            .ok_or_else(|| refuse::unknown_run(&run_id))?;
        let feed = engine.watch(&permit, after_sequence).await;
        let feed = feed.map_err(|end| {
            refuse::ended(&run_id, end).err().unwrap_or_else(|| refuse::unknown_run(&run_id))
        })?;
        let (responses, batches) = mpsc::channel(MAX_QUEUED_BATCHES);
        let reading = async move {
            tokio::select! {
                end = hand_on(feed, &responses) => match end {
                    Some(Ok(())) => {}
                    Some(Err(status)) => _ = responses.send(Err(status)).await,
                    None => tracing::warn!(run_id, "the client stopped reading; closing its \
                                                    WatchRun stream"),
                },
                status = revoked(
                    &engine,
                    caller.as_deref().zip(credential),
                    &permit.permissions,
                ) => {
                    responses.send(Err(status)).await.ok();
                }
                () = responses.closed() => {}
            }
        };
        self.streams.spawn(reading.in_current_span());
        let events =
            one_by_one(batches).map_ok(|event| KeptWatchRunResponse { event: Some(event) });
        Ok(Response::new(Box::pin(events)))
    }

    async fn list_runs(
        &self,
        request: Request<v1::ListRunsRequest>,
    ) -> Result<Response<v1::ListRunsResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let page = RunPageRequest::of(request.get_ref())
            .map_err(|(field, what)| refuse::request(field, what))?;
        Ok(Response::new(self.engine.list(caller.as_deref(), &page).await?))
    }

    async fn get_run(
        &self,
        request: Request<v1::GetRunRequest>,
    ) -> Result<Response<v1::GetRunResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let v1::GetRunRequest { run_id, with_outline } = request.into_inner();
        let unknown = || refuse::unknown_run(&run_id);
        let permit = self.engine.may_read(caller.as_deref(), &run_id).await?.ok_or_else(unknown)?;
        let mut run = self.engine.get(&permit).await?.ok_or_else(unknown)?;
        if with_outline {
            self.engine.add_outline(&permit, &mut run).await?;
        }
        Ok(Response::new(run))
    }

    async fn get_capabilities(
        &self,
        request: Request<v1::ExecutorServiceGetCapabilitiesRequest>,
    ) -> Result<Response<v1::ExecutorServiceGetCapabilitiesResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let mut contexts =
            self.engine.callers.usable(caller.as_deref(), &self.engine.access.contexts()).await?;
        contexts.truncate(MAX_LISTED);
        let helm = self.engine.helm.clone();
        let has_helm = tokio::task::spawn_blocking(move || helm.is_there()).await.unwrap_or(false);
        Ok(Response::new(v1::ExecutorServiceGetCapabilitiesResponse {
            has_helm,
            contexts,
            ..self.capabilities.clone()
        }))
    }

    async fn cancel_run(
        &self,
        request: Request<v1::CancelRunRequest>,
    ) -> Result<Response<v1::CancelRunResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let v1::CancelRunRequest { run_id, reason } = request.into_inner();
        let unknown = || refuse::unknown_run(&run_id);
        let permit =
            self.engine.may_cancel(caller.as_deref(), &run_id).await?.ok_or_else(unknown)?;
        let reason = if reason.is_empty() { "cancelled by CancelRun".into() } else { reason };
        let run = self.engine.cancel(&permit, &reason).await?.ok_or_else(unknown)?;
        Ok(Response::new(v1::CancelRunResponse { run: Some(run) }))
    }

    async fn get_request(
        &self,
        request: Request<v1::GetRequestRequest>,
    ) -> Result<Response<v1::GetRequestResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let id = requests::checked_id(caller.as_deref(), &request.get_ref().request_id)?;
        let info = requests::info(&self.engine, self.rollouts.as_deref(), &id).await?;
        Ok(Response::new(v1::GetRequestResponse { request: Some(info) }))
    }

    async fn cancel_request(
        &self,
        request: Request<v1::CancelRequestRequest>,
    ) -> Result<Response<v1::CancelRequestResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let rollouts = self.rollouts.as_deref();
        let info =
            requests::cancel(&self.engine, rollouts, caller.as_deref(), request.into_inner())
                .await?;
        Ok(Response::new(v1::CancelRequestResponse { request: Some(info) }))
    }
}

/// Returns who makes a call; `None` without authentication.
pub(super) fn caller<T>(
    engine: &Engine,
    request: &Request<T>,
) -> Result<Option<Arc<Identity>>, Status> {
    match request.extensions().get::<Arc<Identity>>() {
        None if engine.callers.auth.is_some() => Err(status::internal().into_status()),
        caller => Ok(caller.cloned()),
    }
}

/// Returns once the caller has lost its credential or one of these permissions, or they cannot be
/// checked. A stream that needs no permission is that of the caller's own run, and goes on.
pub(super) async fn revoked(
    engine: &Engine,
    caller: Option<(&Identity, Credential)>,
    permissions: &[Permission],
) -> Status {
    let Some(((caller, credential), auth)) =
        caller.zip(engine.callers.auth.as_ref()).filter(|_| !permissions.is_empty())
    else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(RECHECK).await;
        if let Err(status) = credential.check(caller).await {
            return status;
        }
        if let Err(error) = auth.require(caller, permissions).await {
            return error.into();
        }
    }
}

/// Flattens batches into events. All events of a batch are ready at once, so that the transport
/// sends them together.
pub(super) fn one_by_one<T>(
    batches: mpsc::Receiver<Result<Vec<T>, Status>>,
) -> impl Stream<Item = Result<T, Status>> {
    ReceiverStream::new(batches).flat_map(|batch| match batch {
        Ok(events) => stream::iter(events).map(Ok).left_stream(),
        Err(status) => stream::iter([Err(status)]).right_stream(),
    })
}

/// Returns the caller's deadline. The guard applies it to the handler only, which returns at once
/// here.
fn deadline(metadata: &tonic::metadata::MetadataMap) -> Option<Instant> {
    Instant::now().checked_add(rpc::timeout(metadata.as_ref())?)
}
