//! The request for the planner, with what goes to the executor beside its plan.

use switchyard_proto::v1::{PlanRequest, PlanSource};

use crate::connect::Planner;

pub(crate) struct PlannerRequest<'a> {
    pub(super) planner: &'a Planner,
    pub(super) message: PlanRequest,
    pub(super) sources: Vec<PlanSource>,
    /// What the user has named the default namespace with, if that is for a kustomization, which
    /// may set another one for all objects.
    pub(super) namespace_setting: Option<&'static str>,
}
