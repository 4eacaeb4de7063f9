//! A minimal client of both programs: it calls Plan, and then Execute with the plan.
//!
//! [`Client::run`] does both. The separate steps are public too, for tests that inspect or change a
//! plan, break the protocol, or disconnect in the middle.

use std::fmt;

use anyhow::Context as _;
use futures::{StreamExt as _, future, stream};
use switchyard_proto::v1::{
    self, Cancel, ClusterAccess, ExecuteRequest, ExecuteResponse, Expectation, PlanRequest,
    cluster_access, deployment_service_client::DeploymentServiceClient, execute_request::Part,
    executor_service_client::ExecutorServiceClient, plan_response,
    planner_service_client::PlannerServiceClient, rollout_service_client::RolloutServiceClient,
};
use tokio::sync::mpsc;
use tonic::{
    Request, Status, Streaming,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};
use uuid::Uuid;

mod outcome;
mod parts;

pub use outcome::Outcome;
pub use parts::PlanParts;

/// Largest message that is accepted, as by the programs' default. Plans and summaries of large
/// designs come close to it.
const MAX_MESSAGE: usize = 16 * 1024 * 1024;

/// Returns a request to deploy a design, given as text, to clusters. The run stores revisions only
/// if the caller sets `history_max`.
pub fn deploy(document: impl Into<String>, clusters: &[&str]) -> PlanRequest {
    PlanRequest {
        design: Some(v1::Design { source: Some(v1::design::Source::Document(document.into())) }),
        operation: v1::Operation::Deploy.into(),
        clusters: clusters.iter().map(|&name| name.to_owned()).collect(),
        without_revisions: true,
        ..PlanRequest::default()
    }
}

/// Returns a design that gives each cluster a text of its own.
pub fn by_cluster<'a>(texts: impl IntoIterator<Item = (&'a str, String)>) -> v1::Design {
    let group = |(cluster, text): (&str, String)| v1::FileGroup {
        clusters: vec![cluster.to_owned()],
        files: vec![v1::File {
            name: format!("{cluster}.yaml"),
            content: text.into(),
            ..Default::default()
        }],
    };
    let groups = texts.into_iter().map(group).collect();
    v1::Design { source: Some(v1::design::Source::FilesByCluster(v1::FilesByCluster { groups })) }
}

/// Returns access to a cluster by this kubeconfig.
pub fn kubeconfig(cluster: &str, text: impl Into<String>) -> ClusterAccess {
    ClusterAccess {
        name: cluster.to_owned(),
        source: Some(cluster_access::Source::Kubeconfig(text.into())),
    }
}

/// Returns access to a cluster by this context of the executor's own kubeconfig.
pub fn context(cluster: &str, context: &str) -> ClusterAccess {
    ClusterAccess {
        name: cluster.to_owned(),
        source: Some(cluster_access::Source::Context(context.to_owned())),
    }
}

/// Plans with a planner in this process, which knows only the model `kubernetes`. It uses no
/// socket, so time may be paused.
pub async fn plan_in_process(request: PlanRequest) -> Result<PlanParts, Status> {
    let routes = switchyard_planner::embedded::routes(Default::default())
        .map_err(|error| Status::internal(error.to_string()))?;
    let response = PlannerServiceClient::new(routes).plan(request).await?;
    PlanParts::collect(response.into_inner()).await
}

/// The parent span of calls, as in the W3C header `traceparent`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceParent {
    trace_id: String,
    span_id: String,
}

impl TraceParent {
    /// Starts a new trace. The parent span itself is never exported, so the spans of the calls are
    /// the trace's roots.
    pub fn random() -> Self {
        let mut span_id = Uuid::new_v4().simple().to_string();
        span_id.truncate(16);
        Self { trace_id: Uuid::new_v4().simple().to_string(), span_id }
    }

    /// Returns the trace's id: 32 hex digits.
    pub fn trace_id(&self) -> &str {
        &self.trace_id
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{}-{}-01", self.trace_id, self.span_id)
    }
}

/// Adds a bearer token to each call, if there is one.
#[derive(Debug, Clone, Default)]
pub struct Bearer(Option<AsciiMetadataValue>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

/// The generated client of the executor.
pub type Executor = ExecutorServiceClient<InterceptedService<Channel, Bearer>>;

/// A connection to a planner and to an executor. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    planner: Channel,
    executor: Channel,
    bearer: Bearer,
    parent: Option<TraceParent>,
}

impl Client {
    /// Connects to both, given as URLs such as `http://127.0.0.1:7001`.
    pub async fn connect(planner: &str, executor: &str) -> anyhow::Result<Self> {
        let dial = async |url: &str| {
            let endpoint = Channel::from_shared(url.to_owned())
                .with_context(|| format!("{url} is not a valid URL"))?;
            endpoint.connect().await.with_context(|| format!("failed to connect to {url}"))
        };
        Ok(Self::over(dial(planner).await?, dial(executor).await?))
    }

    /// Uses these connections, for example with TLS.
    pub fn over(planner: Channel, executor: Channel) -> Self {
        Self { planner, executor, bearer: Bearer::default(), parent: None }
    }

    /// Returns a client on the same connections that sends this bearer token with every call.
    #[must_use]
    pub fn with_token(&self, token: &str) -> Self {
        let value = format!("Bearer {token}").parse().expect("a token is printable");
        Self { bearer: Bearer(Some(value)), ..self.clone() }
    }

    /// Sets the parent span of all calls. Without one, the planner starts a trace and the plan
    /// carries it to the executor.
    #[must_use]
    pub fn traced(self, parent: TraceParent) -> Self {
        Self { parent: Some(parent), ..self }
    }

    /// Calls Plan and collects the parts of the plan.
    pub async fn plan(&self, request: PlanRequest) -> Result<PlanParts, Status> {
        let response = self.planner().plan(self.request(request)).await?;
        PlanParts::collect(response.into_inner()).await
    }

    /// Calls Execute with a whole plan and access to its clusters. The stream stays open for a
    /// cancel.
    pub async fn execute(
        &self,
        plan: PlanParts,
        access: Vec<ClusterAccess>,
    ) -> Result<Execution, Status> {
        self.open(parts(plan, access.into_iter().map(Part::Cluster))).await
    }

    /// Does the same if the objects are still as these expectations state.
    pub async fn execute_if(
        &self,
        expected: Vec<Expectation>,
        plan: PlanParts,
        access: Vec<ClusterAccess>,
    ) -> Result<Execution, Status> {
        let access = access.into_iter().map(Part::Cluster);
        self.open(parts(plan, access.chain(expected.into_iter().map(Part::Expect)))).await
    }

    /// Calls Compare with a whole plan and access to its clusters, and reads all events.
    pub async fn compare(
        &self,
        plan: PlanParts,
        access: Vec<ClusterAccess>,
    ) -> Result<Outcome, Status> {
        let parts = parts(plan, access.into_iter().map(Part::Cluster));
        let parts = stream::iter(parts.into_iter().map(|part| ExecuteRequest { part: Some(part) }));
        let response = self.executor().compare(self.request(parts)).await?;
        Execution { messages: None, events: response.into_inner(), sequence: 0 }.finish().await
    }

    /// Calls Execute with any parts, valid or not. More can be [sent](Execution::send) later.
    pub async fn open(&self, parts: Vec<Part>) -> Result<Execution, Status> {
        let (messages, later) = mpsc::channel(16);
        let first = stream::iter(parts.into_iter().map(|part| ExecuteRequest { part: Some(part) }));
        let later = stream::unfold(later, |mut later| async move {
            later.recv().await.map(|next| (next, later))
        });
        let response = self.executor().execute(self.request(first.chain(later))).await?;
        Ok(Execution { messages: Some(messages), events: response.into_inner(), sequence: 0 })
    }

    /// Plans, executes, and reads all events.
    pub async fn run(
        &self,
        request: PlanRequest,
        access: Vec<ClusterAccess>,
    ) -> Result<Outcome, Status> {
        let plan = self.plan(request).await?;
        self.execute(plan, access).await?.finish().await
    }

    /// Calls Deploy, and reads all events of its run.
    pub async fn deploy(&self, request: v1::DeployRequest) -> Result<Outcome, Status> {
        let mut responses = self.executor().deploy(self.request(request)).await?.into_inner();
        let mut outcome = Outcome::default();
        while let Some(response) = responses.message().await? {
            if let Some(v1::deploy_response::Part::Event(event)) = response.part {
                outcome.take(event);
            }
        }
        outcome.complete()
    }

    /// Plans and executes at the same time: each part of the plan is passed on as it arrives, and
    /// not read. If the planner's response breaks off, the executor refuses the plan as incomplete.
    /// Nothing can be sent after the plan.
    pub async fn pipe(
        &self,
        request: PlanRequest,
        access: Vec<ClusterAccess>,
    ) -> Result<Execution, Status> {
        let request = PlanRequest { encoded: true, ..request };
        let plan = self.planner().plan(self.request(request)).await?.into_inner();
        let access = stream::iter(access.into_iter().map(Part::Cluster));
        // Ends with the first response that is no part of a plan.
        let plan = plan.scan((), |(), next| {
            future::ready(match next.ok().and_then(|next| next.part) {
                Some(plan_response::Part::Encoded(part)) => Some(Part::Encoded(part)),
                _ => None,
            })
        });
        let parts = access.chain(plan).map(|part| ExecuteRequest { part: Some(part) });
        let response = self.executor().execute(self.request(parts)).await?;
        Ok(Execution { messages: None, events: response.into_inner(), sequence: 0 })
    }

    /// Returns the generated client of the executor, for calls such as `ListRuns`.
    pub fn executor(&self) -> Executor {
        ExecutorServiceClient::with_interceptor(self.executor.clone(), self.bearer.clone())
            .max_decoding_message_size(MAX_MESSAGE)
    }

    /// Returns the generated client for rollouts.
    pub fn rollouts(&self) -> RolloutServiceClient<InterceptedService<Channel, Bearer>> {
        RolloutServiceClient::with_interceptor(self.executor.clone(), self.bearer.clone())
    }

    /// Returns a client of the executor's service for deployments.
    pub fn deployments(&self) -> DeploymentServiceClient<InterceptedService<Channel, Bearer>> {
        DeploymentServiceClient::with_interceptor(self.executor.clone(), self.bearer.clone())
    }

    /// Returns the generated client of the planner.
    pub fn planner(&self) -> PlannerServiceClient<InterceptedService<Channel, Bearer>> {
        PlannerServiceClient::with_interceptor(self.planner.clone(), self.bearer.clone())
            .max_decoding_message_size(MAX_MESSAGE)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(parent) = &self.parent {
            let value = parent.to_string().parse().expect("hex digits and dashes are ASCII");
            request.metadata_mut().insert("traceparent", value);
        }
        request
    }
}

/// Returns the parts of a plan, with others that may come anywhere between the header and the
/// trailer.
fn parts(plan: PlanParts, others: impl Iterator<Item = Part>) -> Vec<Part> {
    let mut parts: Vec<Part> = plan.into_parts().collect();
    let at = parts.len().min(1);
    parts.splice(at..at, others);
    parts
}

/// An Execute stream. Dropping it disconnects from the run.
#[derive(Debug)]
pub struct Execution {
    messages: Option<mpsc::Sender<ExecuteRequest>>,
    events: Streaming<ExecuteResponse>,
    sequence: u64,
}

impl Execution {
    /// Returns the next event, or `None` after the last. A gap between events is an error
    /// (DATA_LOSS).
    pub async fn next(&mut self) -> Result<Option<ExecuteResponse>, Status> {
        let event = self.events.message().await?;
        if let Some(event) = &event {
            self.sequence += 1;
            if event.sequence != self.sequence {
                return Err(Status::data_loss(format!(
                    "received event {} instead of {}",
                    event.sequence, self.sequence
                )));
            }
        }
        Ok(event)
    }

    /// Sends one more part.
    pub async fn send(&mut self, part: Part) {
        if let Some(messages) = &self.messages {
            // Fails only when the stream has ended, which `next` reports.
            messages.send(ExecuteRequest { part: Some(part) }).await.ok();
        }
    }

    /// Cancels the run.
    pub async fn cancel(&mut self, reason: &str) {
        self.send(Part::Cancel(Cancel { reason: reason.to_owned() })).await;
    }

    /// Closes the sending side of the stream. The run goes on.
    pub fn close(&mut self) {
        self.messages = None;
    }

    /// Reads all remaining events. A stream that ends without a complete summary is an error
    /// (DATA_LOSS).
    pub async fn finish(mut self) -> Result<Outcome, Status> {
        let mut outcome = Outcome::default();
        while let Some(event) = self.next().await? {
            outcome.take(event);
        }
        outcome.complete()
    }
}
