//! The gRPC service `switchyard.v1.PlannerService`. Only this module uses [`tonic::Status`].
//!
//! A request has a [`Budget`] of memory from its arrival to the last part of its answer. It waits for a permit of one of the
//! `lanes` and is planned on a blocking thread. Planning stops when it takes too long, or when the caller has gone.

mod door;
mod lanes;
mod models;
mod refuse;
mod weigh;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use switchyard_proto::v1::{self, PlanRequest, PlanResponse};
use switchyard_service::status::Refusal;
use switchyard_service::{budget, status, telemetry};
use tokio_stream::Stream;
use tonic::{Request, Response, Status};
use tracing::Span;

pub use self::door::Door;
use self::lanes::Lanes;
pub(crate) use self::models::Models;
use crate::budget::Budget;
use crate::convert::{self, Intake, Parts, Unfit};
use crate::document::Limits;
use crate::files::Origins;
use crate::fleet::{Invalid, Variant};
use crate::plan;
use crate::problem::Problem;
use crate::registry::watch::Shared;
use crate::registry::{Layers, Registry};

/// Limits for requests.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Limits for the size and depth of a document.
    pub limits: Limits,
    /// Time limit for planning one request, and for its wait before planning starts.
    pub time: Duration,
}

/// The planner behind its [`Door`].
pub struct Planner {
    pub(crate) registry: Shared,
    bounds: Bounds,
    all_requests: budget::Budget,
    lanes: Lanes,
}

impl Planner {
    /// Creates a planner. The memory that requests take is drawn from `all_requests`.
    pub fn new(registry: Shared, bounds: Bounds, all_requests: budget::Budget) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self { registry, bounds, all_requests, lanes: Lanes::new(processors, bounds.time) }
    }

    /// Returns the version, features and limits of this planner.
    fn capabilities(&self, max_message_bytes: usize) -> v1::PlannerServiceGetCapabilitiesResponse {
        v1::PlannerServiceGetCapabilitiesResponse {
            version: env!("CARGO_PKG_VERSION").into(),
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
            ]
            .map(String::from)
            .into(),
            max_message_bytes: max_message_bytes as u64,
            max_clusters: convert::MOST_CLUSTERS as u32,
            max_planning_time: self.bounds.time.try_into().ok(),
        }
    }

    fn all_requests(&self) -> &budget::Budget {
        &self.all_requests
    }

    /// Plans a request of this process.
    pub(crate) async fn plan_decoded(&self, request: PlanRequest) -> Result<PlanStream, Status> {
        let bytes = request.encoded_len();
        let budget = Arc::new(Budget::of_request(bytes, &self.all_requests));
        self.plan(Request::new(request), bytes, budget).await.map(Response::into_inner)
    }

    /// Plans a request whose encoded size is `bytes`.
    async fn plan(
        &self,
        request: Request<PlanRequest>,
        bytes: usize,
        budget: Arc<Budget>,
    ) -> Result<Response<PlanStream>, Status> {
        let traceparent = telemetry::traceparent_for_plan(request.metadata()).unwrap_or_default();
        let request = request.into_inner();
        let problems_as_parts = request.problems_as_parts;
        let registry = self.registry.now();
        let Bounds { limits, time, .. } = self.bounds;
        let permit = self.lanes.acquire(bytes).await.ok_or_else(refuse::too_busy)?;
        let stop_on_drop = StopOnDrop(Arc::clone(&budget));
        let span = Span::current();
        let spent = Arc::clone(&budget);
        let planning = tokio::task::spawn_blocking(move || {
            let _within = span.enter();
            tracing::debug!(bytes, "planning started");
            let parts = plans(request, &registry, limits, traceparent, &spent);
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
            Err(Refused { status, why: Some((why, origins)) }) if problems_as_parts => {
                let problems = convert::problems_in(why, origins).map(|problem| Ok(part(problem)));
                return Ok(Response::new(Box::pin(tokio_stream::iter(problems.chain([Err(status)])))));
            }
            Err(Refused { status, .. }) => return Err(status),
        };
        drop(stop_on_drop);
        let (strategy, plans) = parts;
        let strategy = strategy.map(|it| PlanResponse { part: None, strategy: Some(it) });
        let held = strategy.into_iter().chain(plans.into_iter().flatten()).map(move |part| {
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
pub type PlanStream = Pin<Box<dyn Stream<Item = Result<PlanResponse, Status>> + Send>>;

fn part(problem: v1::Problem) -> PlanResponse {
    PlanResponse { part: Some(v1::plan_response::Part::Problem(problem)), strategy: None }
}

/// The status of a refused request, and the refusal behind it when it may be sent as separate parts.
struct Refused {
    status: Status,
    why: Option<(plan::Refusal, Origins)>,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self { status: refusal.into_status(), why: None }
    }
}

impl Refused {
    fn of((why, origins): (plan::Refusal, Origins), budget: &Budget) -> Self {
        Self { status: refuse::refusal(&why, &origins, budget).into_status(), why: Some((why, origins)) }
    }
}

/// Returns the stages, and a plan for each group of clusters with the same overrides, or none at all.
fn plans(
    mut request: PlanRequest,
    own: &Registry,
    limits: Limits,
    traceparent: String,
    budget: &Budget,
) -> Result<(Option<v1::Strategy>, Vec<Parts>), Refused> {
    // A wrong number of clusters is refused as without a fleet.
    let fleet = request.fleet.take().filter(|_| (1..=convert::MOST_CLUSTERS).contains(&request.clusters.len()));
    let Some(v1::FleetInput { source, values_applied }) = fleet else {
        return Ok((None, vec![plan(request, None, own, limits, traceparent, budget)?]));
    };
    let invalid = |it: Invalid| Refused::of(it.into_refusal(), budget);
    let spend = |bytes| {
        budget.spend(bytes).and_then(|()| budget.check()).map_err(|why| Refused::from(refuse::spent(why, budget)))
    };
    let fleet = convert::fleet(source, budget);
    // For the copy of the request that each plan takes.
    spend(weigh::weigh(&request.encode_to_vec()) + request.encoded_len())?;
    let fleet = Arc::new(fleet.map_err(invalid)?);
    let mut all = Vec::new();
    for clusters in fleet.groups(&request.clusters, values_applied).map_err(invalid)? {
        let before = budget.mark();
        let variant = Variant { fleet: fleet.clone(), cluster: clusters[0].clone() };
        let parts =
            plan(convert::on_clusters(&request, clusters), Some(variant), own, limits, traceparent.clone(), budget)?;
        budget.rewind(before);
        let lists = |it: &v1::PlanStep| parts.header.clusters.len() + it.depends_on.len() + it.runs_after.len();
        spend(
            parts.header.encoded_len()
                + parts
                    .steps
                    .iter()
                    .map(|it| it.encoded_len() + size_of_val(it) + lists(it) * size_of::<String>())
                    .sum::<usize>(),
        )?;
        all.push(parts);
    }
    let deploys = matches!(request.operation(), v1::Operation::Deploy | v1::Operation::Unspecified);
    Ok((fleet.strategy(&request.clusters).filter(|_| deploys), all))
}

fn plan(
    request: PlanRequest,
    variant: Option<Variant>,
    own: &Registry,
    limits: Limits,
    traceparent: String,
    budget: &Budget,
) -> Result<Parts, Refused> {
    let mut intake = Intake::within(request, limits, budget).map_err(unfit)?;
    intake.variant = variant;
    let form = intake.registry.take();
    let from_request = form.map(|form| Registry::from_form(form, Some(own))).transpose().map_err(refuse::registry)?;
    let layers = Layers { request: from_request.as_ref(), own };
    let planned =
        intake.plan(layers, budget).map_err(|why| Refused::of((why, std::mem::take(&mut intake.origins)), budget))?;
    tracing::info!(
        design.id = planned.design_id,
        steps = planned.steps.len(),
        set_aside = planned.set_aside.len(),
        warnings = planned.warnings.len(),
        "design planned"
    );
    let parts = intake.parts(planned, traceparent);
    if parts.largest.bytes > limits.bytes {
        return Err(refuse::large_part(&parts.largest, limits.bytes).into());
    }
    Ok(parts)
}

/// Refuses a request that cannot be planned. An error in a structured design is reported like any other problem.
fn unfit(unfit: Unfit) -> Refused {
    let why = match &unfit {
        Unfit::Design(problem) => {
            let problems = vec![Problem::clone(problem)];
            Some((plan::Refusal::Design { problems, left_out: 0, addresses: Vec::new() }, Origins::default()))
        }
        Unfit::TooLarge { .. } | Unfit::Mistakes(_) => None,
    };
    Refused { status: refuse::unfit(unfit).into_status(), why }
}
