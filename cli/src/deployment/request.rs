//! The request for the planner, with what goes to the executor beside its plan.

use switchyard_proto::v1::{PlanRequest, PlanSource};

use crate::client::connect::Planner;

pub(crate) struct PlannerRequest<'a> {
    pub(super) planner: &'a Planner,
    pub(super) message: PlanRequest,
    pub(super) sources: Vec<PlanSource>,
    /// The setting with which the user has named the default namespace. It is set only for a
    /// kustomization, which may put all objects into another namespace.
    pub(super) namespace_setting: Option<&'static str>,
}
