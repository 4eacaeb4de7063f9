//! Reads a run for its page, each event once.

use std::sync::Arc;

use switchyard_proto::v1::{ExecuteResponse, GetRunRequest, PlanStep, WatchRunRequest};
use tonic::{Code, Status};

use super::{
    problem::Problem,
    viewer::{OF_STORE, Viewer},
};
use crate::{
    client::{connect::Executor, history, messages::with_flags},
    output::html::{
        self,
        page::{Live, Page},
    },
    view::run::Run,
};

/// A run as far as it has got.
#[derive(Clone, Default)]
pub(super) struct RunSoFar {
    steps: Arc<Vec<PlanStep>>,
    /// The events that each read has added. The next read shares them, and copies none.
    events: Vec<Arc<Vec<ExecuteResponse>>>,
    sequence: u64,
    has_ended: bool,
}

pub(super) async fn page(viewer: &Viewer, id: &str, live: Live<'_>) -> Result<Page, Problem> {
    let read = |executor, before| RunSoFar::read(executor, id.to_owned(), before);
    let so_far = viewer.read(&[id], OF_STORE, read).await.map_err(|problem| match problem {
        Problem::Refused(status) if status.code() == Code::NotFound => Problem::NotFound(
            "the run is not known here. It may have expired, or be in the store of another \
             machine or executor, or you may not read it"
                .into(),
        ),
        other => other,
    })?;
    Ok(html::run::page(&so_far.run(), &Run::default(), Some(live))?)
}

impl RunSoFar {
    /// Adds the events that have come since `before`. GetRun checks the permission each time.
    pub(super) async fn read(
        executor: Arc<Executor>,
        run_id: String,
        before: Option<Arc<Self>>,
    ) -> Result<Self, Status> {
        let mut client = executor.client.clone();
        let request = GetRunRequest { run_id: run_id.clone(), with_outline: false };
        let info = client.get_run(request).await?.into_inner().run.unwrap_or_default();

        let mut run = match before {
            Some(before) => Self::clone(&before),
            None => {
                let steps = history::outline(&executor, &run_id).await;
                Self { steps: Arc::new(steps), ..Self::default() }
            }
        };
        run.has_ended = info.finished.is_some();
        if run.sequence >= info.last_sequence {
            return Ok(run);
        }

        let request = WatchRunRequest { run_id, after_sequence: run.sequence };
        let mut responses = client.watch_run(request).await?.into_inner();
        let mut added = Vec::new();
        while run.sequence < info.last_sequence {
            let event = responses.message().await?.and_then(|response| response.event);
            let event = event.ok_or_else(|| Status::unavailable("the stream ended early"))?;
            run.sequence = event.sequence;
            added.push(with_flags(event));
        }
        run.events.push(Arc::new(added));
        Ok(run)
    }

    pub(super) fn run(&self) -> Run<'_> {
        let mut run = Run::read_each(&self.steps, self.events.iter().flat_map(|part| part.iter()));
        if !self.has_ended {
            run.expect_more();
        }
        run
    }
}
