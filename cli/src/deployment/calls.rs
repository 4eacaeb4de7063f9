//! Dry runs and runs that the command needs for itself, and does not show.

use switchyard_proto::v1::{ExecuteResponse, PlanRequest, PlanSource};
use tokio_util::sync::CancellationToken;

use super::problems::show_findings;
use crate::{
    client::{
        connect::{Executor, Planner},
        hold::Hold,
        plan::{self, Plan},
        run::{self, EventSource, Method, RunCall},
    },
    error::{Error, Result},
    output::Screen,
};

#[derive(Clone, Copy)]
pub(crate) struct Calls<'a> {
    pub(crate) planner: &'a Planner,
    pub(crate) executor: &'a Executor,
    pub(crate) is_json: bool,
    pub(crate) screen: &'a Screen,
    pub(crate) stop: &'a CancellationToken,
}

impl Calls<'_> {
    /// Returns a plan. Its problems are shown, and its warnings are not.
    pub(super) async fn plan(self, request: &PlanRequest) -> Result<Plan> {
        match plan::plan(self.planner, request.clone()).await {
            Ok(plan) => Ok(plan),
            refused => show_findings(refused, request, self.is_json, self.screen),
        }
    }

    pub(super) async fn events(
        self,
        request: &PlanRequest,
        sources: Vec<PlanSource>,
        method: Method,
    ) -> Result<Vec<ExecuteResponse>> {
        let parts = self.plan(request).await?.parts;
        let call = RunCall {
            follow_up: None,
            method,
            parts,
            stored: None,
            labels: [].into(),
            hold: Hold::Nothing,
            sources,
        };

        let source = EventSource::Start(Box::new(call));
        let events = run::events(self.executor, source, self.screen, self.stop).await?;

        // A run that writes has to be judged by its events, also if it was interrupted.
        let only_reads = method == Method::Compare || request.dry_run;
        if self.stop.is_cancelled() && only_reads { Err(Error::Interrupted) } else { Ok(events) }
    }
}
