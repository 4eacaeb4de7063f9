//! Dry runs and runs that the command needs for itself, and does not show.

use switchyard_proto::v1::{ExecuteResponse, PlanRequest};
use tokio_util::sync::CancellationToken;

use crate::{
    connect::{Executor, Planner},
    error::Error,
    plan::{self, Plan},
    render::Screen,
    run::{self, Call, Source},
};

#[derive(Clone, Copy)]
pub(super) struct Calls<'a> {
    pub(super) planner: &'a Planner,
    pub(super) executor: &'a Executor,
    pub(super) is_json: bool,
    pub(super) screen: &'a Screen,
    pub(super) stop: &'a CancellationToken,
}

impl Calls<'_> {
    /// Returns a plan. Its problems are shown, and its warnings are not.
    pub(super) async fn plan(self, request: &PlanRequest) -> Result<Plan, Error> {
        match plan::plan(self.planner, request.clone()).await {
            Ok(plan) => Ok(plan),
            refused => super::show_findings(refused, request, self.is_json, self.screen),
        }
    }

    pub(super) async fn events(self, request: &PlanRequest, compares: bool) -> Result<Vec<ExecuteResponse>, Error> {
        let parts = self.plan(request).await?.parts;
        let call = Call { compares, parts, stored: None, labels: [].into(), expectations: Vec::new() };
        let mut events = Vec::new();
        run::follow(self.executor, Source::Start(Box::new(call)), (self.screen, self.stop), |it| events.push(it))
            .await?;
        // A run that writes has to be judged by its events, also if it was interrupted.
        if self.stop.is_cancelled() && (compares || request.dry_run) { Err(Error::Interrupted) } else { Ok(events) }
    }
}
