//! Calls the planner.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use switchyard_proto::v1::{
    self, EncodedPart, PlanHeader, PlanPartKind, PlanRequest, PlanStep, Problem, StoredPlan, plan_response::Part,
    plan_step::Route,
};
use tonic::Status;

use crate::connect::Planner;

/// A plan, for the executor and for people.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The parts as the planner sent them, so that fields of a newer planner reach the executor.
    pub(crate) parts: Arc<Vec<EncodedPart>>,
    /// Stands for the parts if the executor has them.
    pub(crate) stored: Option<StoredPlan>,
    pub(crate) header: PlanHeader,
    /// Without manifests, declarations and credentials, so that no output can show a secret.
    pub(crate) steps: Vec<PlanStep>,
}

impl Plan {
    /// Returns the plan of an earlier run, whose steps only the executor knows.
    pub(crate) fn stored(stored: StoredPlan, header: PlanHeader) -> Self {
        Self { stored: Some(stored), header, ..Self::default() }
    }
}

#[derive(Debug)]
pub(crate) enum Refusal {
    Problems(Vec<Problem>),
    Status(Status),
}

/// Returns a copy of a request with other files.
pub(crate) fn with_files(request: &PlanRequest, files: Vec<v1::File>) -> PlanRequest {
    let design = v1::Design { source: Some(v1::design::Source::Files(v1::Files { files })) };
    PlanRequest { design: Some(design), ..request.clone() }
}

pub(crate) fn default_namespace(request: &PlanRequest) -> &str {
    request.options.as_ref().map_or("", |options| &options.default_namespace)
}

pub(crate) async fn plan(planner: &Planner, request: PlanRequest) -> Result<Plan, Refusal> {
    let responses = match planner {
        Planner::Server(client) => client.clone().plan(request).await.map(|response| response.into_inner().boxed()),
        Planner::Embedded(planner) => planner.plan(request).await,
    };
    let mut responses = responses.map_err(Refusal::Status)?;
    let mut plan = Plan::default();
    let mut parts = Vec::new();
    let mut problems = Vec::new();
    let damaged = |error| Refusal::Status(Status::data_loss(format!("the planner's response is damaged: {error}")));
    loop {
        match responses.try_next().await {
            // The command plans each variant alone, and makes the strategy for all of them.
            Ok(Some(response)) if response.strategy.is_some() => {}
            Ok(Some(response)) => match response.part {
                Some(Part::Problem(problem)) => problems.push(problem),
                Some(Part::Encoded(part)) => {
                    match part.kind() {
                        PlanPartKind::Header => plan.header = PlanHeader::decode(&*part.bytes).map_err(damaged)?,
                        PlanPartKind::Step => plan.steps.push(masked(PlanStep::decode(&*part.bytes).map_err(damaged)?)),
                        PlanPartKind::Trailer | PlanPartKind::Unspecified => {}
                    }
                    parts.push(part);
                }
                _ => return Err(Refusal::Status(Status::unimplemented("the planner is older than this command"))),
            },
            Ok(None) => return Ok(Plan { parts: Arc::new(parts), ..plan }),
            Err(status) if problems.is_empty() => return Err(Refusal::Status(status)),
            Err(_) => return Err(Refusal::Problems(problems)),
        }
    }
}

fn masked(mut step: PlanStep) -> PlanStep {
    match &mut step.route {
        Some(Route::Direct(direct)) => direct.manifest = String::new(),
        Some(Route::Adapter(adapter)) => adapter.declaration = String::new(),
        None => {}
    }
    if let Some(chart) = &mut step.chart {
        chart.url = switchyard_proto::presentable(&chart.url);
        chart.values = String::new();
    }
    step
}
