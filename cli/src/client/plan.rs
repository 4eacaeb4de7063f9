//! Calls the planner.

use std::{collections::HashMap, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use serde_json::Value;
use switchyard_planner::convert::with_files;
use switchyard_proto::{
    hooks,
    merge::clusters_of,
    v1::{
        self, EncodedPart, PlanHeader, PlanPartKind, PlanRequest, PlanStep, Problem, StoredPlan,
        plan_response::Part, plan_step::Route,
    },
};
use tonic::Status;

use super::{
    connect::Planner,
    mask,
    messages::{problem_with_flags, status_with_flags},
};
use crate::error::Error;

/// A plan, for the executor and for people.
#[derive(Clone, Default)]
pub(crate) struct Plan {
    /// The parts as the planner sent them.
    pub(crate) parts: Arc<Vec<EncodedPart>>,
    /// Stands for the parts if the executor has them.
    pub(crate) stored: Option<StoredPlan>,
    pub(crate) header: PlanHeader,
    /// Without manifests, declarations and credentials, so that no output can show a secret. The
    /// variants of a step are one here.
    pub(crate) steps: Vec<PlanStep>,
    /// The number of variants of the steps that have some, by their ids.
    pub(crate) variants: HashMap<String, usize>,
    /// Whether an object is meant to have the mask, which its chart's values may then have too.
    pub(crate) allows_mask: bool,
    /// What it was made from, for the executor.
    pub(crate) sources: Vec<v1::PlanSource>,
}

impl Plan {
    /// Reports whether the plan may delete objects that were there before its run.
    pub(crate) fn deletes(&self) -> bool {
        let of_header = self.header.options.as_ref().map(v1::RunOptions::prune);
        let of_stored = self.stored.as_ref().map(StoredPlan::prune);
        let prune = of_stored.filter(|prune| *prune != v1::Prune::Unspecified).or(of_header);
        prune == Some(v1::Prune::Delete) || self.header.operation() == v1::Operation::Undeploy
    }

    /// Returns the steps as the planner sent them, including manifests and credentials.
    pub(crate) fn unmasked_steps(&self) -> impl Iterator<Item = PlanStep> {
        let parts = self.parts.iter().filter(|part| part.kind() == PlanPartKind::Step);
        parts.filter_map(|part| PlanStep::decode(&*part.bytes).ok())
    }

    /// Returns each object and hook once, with the clusters that get it.
    pub(crate) fn objects(&self) -> Vec<(Vec<String>, Value)> {
        let manifests = hooks::each_object_once(self.unmasked_steps()).into_iter();
        manifests
            .map(|(clusters, json)| (clusters, serde_json::from_str(&json).unwrap_or_default()))
            .collect()
    }

    /// Returns the plan of an earlier run, whose steps only the executor knows.
    pub(crate) fn stored(stored: StoredPlan, header: PlanHeader) -> Self {
        Self { stored: Some(stored), header, ..Self::default() }
    }

    fn add(&mut self, mut step: PlanStep) {
        let object = match &step.route {
            Some(Route::Direct(direct)) => &direct.manifest,
            Some(Route::Adapter(adapter)) => &adapter.declaration,
            None => "",
        };
        self.allows_mask |= mask::is_allowed_by(object);
        if step.variant.take().is_some() {
            *self.variants.entry(step.id.clone()).or_default() += 1;
        }
        match self.steps.last_mut().filter(|last| last.id == step.id).and_then(clusters_of) {
            Some(known) => {
                known.extend(clusters_of(&mut step).map(std::mem::take).unwrap_or_default())
            }
            None => self.steps.push(step.without_content()),
        }
    }
}

pub(crate) enum Refusal {
    Problems(Vec<Problem>),
    Status(Status),
}

/// The problems are not shown, so this is for a request whose findings have been.
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Problems(problems) => Self::Problems(problems.len()),
            Refusal::Status(status) => Self::Refused(status),
        }
    }
}

/// Returns the request for a plan without files, beside which every object of the deployment is a
/// left-over.
pub(crate) fn search_of(request: &PlanRequest) -> PlanRequest {
    let options = v1::RunOptions {
        default_namespace: default_namespace(request).into(),
        prune: v1::Prune::Report.into(),
        ..v1::RunOptions::default()
    };
    PlanRequest {
        operation: v1::Operation::Deploy.into(),
        options: Some(options),
        dry_run: false,
        without_revisions: true,
        only: Vec::new(),
        except: Vec::new(),
        with_dependencies: false,
        with_dependents: false,
        placements: Vec::new(),
        fleet: None,
        patches: Vec::new(),
        images: Vec::new(),
        ..with_files(request, Vec::new())
    }
}

pub(crate) fn default_namespace(request: &PlanRequest) -> &str {
    request.options.as_ref().map_or("", |options| &options.default_namespace)
}

/// Turns a prune into a report, and drops the options that need a prune.
pub(crate) fn only_report_left_overs(options: &mut v1::RunOptions) {
    options.set_prune(v1::Prune::Report);
    options.prune_at_most = 0;
    options.allow_prune_all = false;
}

pub(crate) async fn plan(planner: &Planner, request: PlanRequest) -> Result<Plan, Refusal> {
    let responses = match planner {
        Planner::Server(client) => {
            client.clone().plan(request).await.map(|response| response.into_inner().boxed())
        }
        Planner::Embedded(planner) => planner.plan(request).await.map_err(status_with_flags),
    };
    let mut responses = responses.map_err(Refusal::Status)?;
    let mut plan = Plan::default();
    let mut parts = Vec::new();
    let mut problems = Vec::new();
    let damaged = |error| {
        Refusal::Status(Status::data_loss(format!("the planner's response is damaged: {error}")))
    };
    loop {
        match responses.try_next().await {
            // The command makes the strategy itself, since it also has the clusters that get no
            // plan.
            Ok(Some(response)) if response.strategy.is_some() => {}
            Ok(Some(response)) => match response.part {
                Some(Part::Problem(problem)) => problems.push(problem_with_flags(problem)),
                Some(Part::Encoded(part)) => {
                    match part.kind() {
                        PlanPartKind::Header => {
                            plan.header = PlanHeader::decode(&*part.bytes).map_err(damaged)?
                        }
                        PlanPartKind::Step => {
                            plan.add(PlanStep::decode(&*part.bytes).map_err(damaged)?)
                        }
                        PlanPartKind::Source
                        | PlanPartKind::Trailer
                        | PlanPartKind::Unspecified => {}
                    }
                    parts.push(part);
                }
                _ => {
                    return Err(Refusal::Status(Status::internal(
                        "a part of the plan is not encoded",
                    )));
                }
            },
            Ok(None) => return Ok(Plan { parts: Arc::new(parts), ..plan }),
            Err(status) if problems.is_empty() => return Err(Refusal::Status(status)),
            Err(_) => return Err(Refusal::Problems(problems)),
        }
    }
}
