//! The gRPC service `switchyard.v1.PlannerService`. Only this module uses [`tonic::Status`].
//!
//! A request has a [`Budget`] of memory from its arrival to the last part of its response. It waits
//! for a permit of one of the `lanes` and is planned on a blocking thread. Planning stops when it
//! takes too long, or when the caller has gone.

mod charts;
mod door;
mod lanes;
mod models;
mod plans;
mod refuse;
mod weigh;

use std::{sync::Arc, time::Duration};

use prost::Message as _;
use switchyard_proto::v1::{self, PlanRequest, PlanResponse};
use switchyard_service::{budget, status, telemetry};
use tonic::{Request, Response, Status, codegen::BoxStream};
use tracing::Span;

pub(crate) use self::{charts::Charts, door::Door, models::Models};
use self::{
    lanes::Lanes,
    plans::{Planning, Refused},
};
use crate::{budget::Budget, convert, document::Limits, registry::watch::Shared};

/// Limits for requests.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// Limits for the size and depth of a document.
    pub limits: Limits,
    /// Time limit for planning one request, and for its wait before planning starts.
    pub time: Duration,
}

/// The planner behind its [`Door`].
pub(crate) struct Planner {
    pub(crate) registry: Shared,
    bounds: Bounds,
    all_requests: budget::Budget,
    lanes: Lanes,
    /// `None` if charts are refused.
    charts: Option<Arc<Charts>>,
}

impl Planner {
    /// Creates a planner. The memory that requests take is drawn from `all_requests`.
    pub(crate) fn new(registry: Shared, bounds: Bounds, all_requests: budget::Budget) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let lanes = Lanes::new(processors, bounds.time);
        Self { registry, bounds, all_requests, lanes, charts: None }
    }

    pub(crate) fn with_charts(self, charts: Option<Arc<Charts>>) -> Self {
        Self { charts, ..self }
    }

    /// Returns the version, features and limits of this planner.
    fn capabilities(&self, max_message_bytes: usize) -> v1::PlannerServiceGetCapabilitiesResponse {
        let has_helm = self.charts.as_ref().is_some_and(|charts| charts.has_helm());
        v1::PlannerServiceGetCapabilitiesResponse {
            version: switchyard_service::VERSION.into(),
            features: [
                "encoded",
                "problems_as_parts",
                "existing",
                "only",
                "placements",
                "instance",
                "allow_prune_all",
                "files",
                "hooks",
                "name",
                "strict",
                "check_schemas",
                "report_diff",
                "history_max",
                "app_version",
                "list_models",
                "fleet",
                "logs",
                "checks",
                "one_plan",
                "patches",
                "rendered",
                "fleet_name",
                "repair",
                "keep_objects",
                "has_stages",
                "by_name",
                "follow_up",
                "refuse_unknown_fields",
                "refuse_ciphertext",
            ]
            .into_iter()
            .chain(has_helm.then_some("charts"))
            .map(String::from)
            .collect(),
            max_message_bytes: max_message_bytes as u64,
            max_clusters: convert::MOST_CLUSTERS as u32,
            max_planning_time: self.bounds.time.try_into().ok(),
        }
    }

    /// Plans a request of this process.
    pub(crate) async fn plan_decoded(&self, request: PlanRequest) -> Result<PlanStream, Status> {
        let bytes = request.encoded_len();
        let budget = Arc::new(Budget::of_own_request(bytes));
        // A short fleet file can give each of many clusters its own copy of a large object, and
        // nobody else needs the memory.
        self.plan(Request::new(request), bytes, (budget, Arc::new(Budget::unlimited())), false)
            .await
            .map(Response::into_inner)
    }

    /// Plans a request whose encoded size is `bytes`. The plans for clusters that differ are
    /// charged to `of_response`. `lacks_chart_facts` goes into the header.
    async fn plan(
        &self,
        request: Request<PlanRequest>,
        bytes: usize,
        (budget, of_response): (Arc<Budget>, Arc<Budget>),
        lacks_chart_facts: bool,
    ) -> Result<Response<PlanStream>, Status> {
        let traceparent = telemetry::traceparent_for_plan(request.metadata()).unwrap_or_default();
        let request = request.into_inner();
        let problems_as_parts = request.problems_as_parts;
        let confirmation = request
            .refuse_unknown_fields
            .then(|| PlanResponse { all_fields_known: true, ..PlanResponse::default() });
        let registry = self.registry.now();
        let Bounds { limits, time } = self.bounds;
        let permit = self.lanes.acquire(bytes).await.ok_or_else(refuse::too_busy)?;
        let stop_on_drop = StopOnDrop(Arc::clone(&budget));
        let span = Span::current();
        let spent = Arc::clone(&budget);
        let planning = tokio::task::spawn_blocking(move || {
            let _within = span.enter();
            tracing::debug!(bytes, "planning started");
            let planning = Planning {
                registry: &registry,
                limits,
                traceparent,
                lacks_chart_facts,
                budget: &spent,
                of_response: &of_response,
            };
            let parts = planning.plan_for_all(request);
            // Released only when the work has ended, not already when the caller has gone.
            drop(permit);
            parts
        });
        let Ok(planned) = tokio::time::timeout(time, planning).await else {
            tracing::info!(bytes, "planning took too long and was stopped");
            return Err(refuse::too_long(time).into());
        };
        let planned = planned.map_err(|error| {
            tracing::error!(%error, "planning panicked");
            status::internal().into_status()
        })?;
        let parts = match planned {
            Ok(parts) => parts,
            Err(refused) => return refused.into_stream(problems_as_parts).map(Response::new),
        };
        drop(stop_on_drop);
        let (strategy, plan) = parts;
        let strategy = strategy
            .map(|strategy| PlanResponse { strategy: Some(strategy), ..Default::default() });
        let before_plan = confirmation.into_iter().chain(strategy);
        let held = before_plan.chain(plan).map(move |part| {
            // The memory is released when the last part has been sent.
            let _held = &budget;
            Ok(part)
        });
        Ok(Response::new(Box::pin(tokio_stream::iter(held))))
    }
}

/// Stops planning when it is dropped, which happens when the caller goes away.
struct StopOnDrop(Arc<Budget>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// The parts of a plan in order.
pub(crate) type PlanStream = BoxStream<PlanResponse>;

impl Refused {
    /// Returns the problems as parts before the status, if the request asks for that.
    fn into_stream(self, problems_as_parts: bool) -> Result<PlanStream, Status> {
        if !problems_as_parts {
            return Err(self.status);
        }
        let Some(refusal) = self.why else { return Err(self.status) };

        let (why, origins) = *refusal;
        let problems = convert::problems(why, origins).map(|problem| Ok(part(problem)));
        Ok(Box::pin(tokio_stream::iter(problems.chain([Err(self.status)]))))
    }
}

fn part(problem: v1::Problem) -> PlanResponse {
    PlanResponse { part: Some(v1::plan_response::Part::Problem(problem)), ..Default::default() }
}
