//! A plan, collected from its parts.

use switchyard_proto::{
    digest,
    v1::{PlanHeader, PlanResponse, PlanStep, PlanTrailer, execute_request, plan_response::Part},
};
use tonic::{Status, Streaming};

/// A whole plan.
#[derive(Debug, Clone, PartialEq)]
pub struct PlanParts {
    /// The header.
    pub header: PlanHeader,
    /// The steps in the plan's order.
    pub steps: Vec<PlanStep>,
    /// The trailer.
    pub trailer: PlanTrailer,
}

impl PlanParts {
    /// Collects the parts that Plan returns. A stream that is not one header, steps and one trailer
    /// is an error (DATA_LOSS).
    pub(crate) async fn collect(mut parts: Streaming<PlanResponse>) -> Result<Self, Status> {
        let wrong =
            |what: &str| Status::data_loss(format!("the planner's answer is not a plan: {what}"));
        let Some(Part::Header(header)) = parts.message().await?.and_then(|first| first.part) else {
            return Err(wrong("it does not begin with a header"));
        };
        let mut steps = Vec::with_capacity(header.step_count as usize);
        let trailer = loop {
            match parts.message().await?.and_then(|next| next.part) {
                Some(Part::Step(step)) => steps.push(step),
                Some(Part::Trailer(trailer)) => break trailer,
                Some(Part::Header(_)) => return Err(wrong("it has two headers")),
                Some(Part::Problem(_)) => {
                    return Err(wrong(
                        "it contains a problem, although problems as parts were not requested",
                    ));
                }
                Some(Part::Encoded(_)) => {
                    return Err(wrong("it is encoded, although that was not requested"));
                }
                None => return Err(wrong("it ends without a trailer")),
            }
        };
        match parts.message().await? {
            None => Ok(Self { header, steps, trailer }),
            Some(_) => Err(wrong("it goes on after its trailer")),
        }
    }

    /// Returns the step of the component with this name; the first, if several share it.
    pub fn step(&self, component: &str) -> Option<&PlanStep> {
        self.steps.iter().find(|step| name_of(step) == component)
    }

    /// Returns the name of the component of a step.
    pub fn name(&self, step_id: &str) -> Option<&str> {
        self.steps.iter().find(|step| step.id == step_id).map(name_of)
    }

    /// Returns the components' names in the plan's order.
    pub fn names(&self) -> Vec<&str> {
        self.steps.iter().map(name_of).collect()
    }

    /// Updates the id and the counts of a plan after a change.
    #[must_use]
    pub fn resealed(mut self) -> Self {
        let are_variants =
            |one: &PlanStep, next: &PlanStep| one.id == next.id && next.variant.is_some();
        self.header.step_count = self.steps.chunk_by(are_variants).count() as u32;
        self.header.plan_id = digest::plan_id(&self.header, &self.steps);
        self.trailer = PlanTrailer {
            plan_id: self.header.plan_id.clone(),
            step_count: self.header.step_count,
            planner_version: switchyard_service::VERSION.into(),
        };
        self
    }

    /// Returns the plan as parts of an Execute request, in order.
    pub fn into_parts(self) -> impl Iterator<Item = execute_request::Part> {
        let Self { header, steps, trailer } = self;
        std::iter::once(execute_request::Part::Header(header))
            .chain(steps.into_iter().map(execute_request::Part::Step))
            .chain(std::iter::once(execute_request::Part::Trailer(trailer)))
    }
}

fn name_of(step: &PlanStep) -> &str {
    step.component.as_ref().map_or("", |component| component.name.as_str())
}
