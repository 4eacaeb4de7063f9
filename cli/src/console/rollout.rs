//! Reads a rollout for its page.

use std::sync::Arc;

use futures::future::join_all;
use switchyard_proto::v1::{
    GetRolloutRequest, GetRolloutResponse, WatchRolloutRequest, WatchRolloutResponse,
    watch_rollout_response::Event,
};
use tonic::Status;

use super::{
    controls,
    problem::Problem,
    run::RunSoFar,
    viewer::{OF_STORE, Viewer},
};
use crate::{
    client::{connect::Executor, messages::with_flags},
    output::html::{
        address::Address,
        diff::DryRunDiff,
        page::{Live, Page},
        rollout::RolloutReport,
    },
    view::rollout::View,
};

/// A rollout as far as it has got.
pub(super) struct RolloutSoFar {
    state: GetRolloutResponse,
    /// The events that each read has added. Only they have the times and the plots.
    events: Vec<Arc<Vec<WatchRolloutResponse>>>,
}

pub(super) async fn page(
    viewer: &Viewer,
    id: &str,
    live: Live<'_>,
    allows_actions: bool,
) -> Result<Page, Problem> {
    if !viewer.has_feature("store") {
        return Err(Problem::NoStore);
    }
    let read = |executor, before| RolloutSoFar::read(executor, id.into(), before);
    let so_far = viewer.read(&[id], OF_STORE, read).await?;
    let mut report = so_far.report();

    controls::add_to(&mut report, viewer, live, allows_actions).await?;

    let dry_runs = report.dry_runs_shown(Some(live));
    let diffs = join_all(dry_runs.iter().map(|run_id| diff_of(viewer, run_id))).await;
    for (run_id, diff) in dry_runs.into_iter().zip(diffs) {
        match diff {
            Ok(diff) => _ = report.diffs.insert(run_id, diff),
            Err(problem) => _ = report.unread_diffs.insert(run_id, problem.text()),
        }
    }
    Ok(report.page(Some(live))?)
}

/// A rollout lists a dry run only once it has ended, so its diff stays as it is.
async fn diff_of(viewer: &Viewer, run_id: &str) -> Result<Arc<DryRunDiff>, Problem> {
    let read = |executor| {
        let reading = RunSoFar::read(executor, run_id.to_owned(), None);
        async move { Ok(DryRunDiff::of(&reading.await?.run())) }
    };
    viewer.read_constant(&[run_id], read).await
}

impl RolloutSoFar {
    async fn read(
        executor: Arc<Executor>,
        rollout_id: String,
        before: Option<Arc<Self>>,
    ) -> Result<Self, Status> {
        let mut client = executor.rollouts.clone();
        let request = GetRolloutRequest { rollout_id: rollout_id.clone() };
        let state = with_flags(client.get_rollout(request).await?.into_inner());

        let mut sequence = before.as_ref().map_or(0, |before| before.state.last_sequence);
        let mut events = before.map(|before| before.events.clone()).unwrap_or_default();
        if sequence >= state.last_sequence {
            return Ok(Self { state, events });
        }

        let request = WatchRolloutRequest { rollout_id, after_sequence: sequence };
        let mut responses = client.watch_rollout(request).await?.into_inner();
        let mut added = Vec::new();
        while sequence < state.last_sequence {
            let event = responses.message().await?;
            let event = event.ok_or_else(|| Status::unavailable("the stream ended early"))?;
            sequence = event.sequence;
            added.push(with_flags(event));
        }
        events.push(Arc::new(added));
        Ok(Self { state, events })
    }

    fn report(&self) -> RolloutReport {
        let events = || self.events.iter().flat_map(|part| part.iter());
        let mut report = RolloutReport { view: self.state.clone().into(), ..Default::default() };
        if self.state.clusters_left_out > 0 {
            report.view = View::default();
            events().for_each(|event| report.view.take(event.clone()));
            report.view.is_unattended = self.state.unattended;
        }

        // The executor leaves out the runs of a cluster that the user may no longer read, and the
        // events from before must not show them.
        let has_runs = |name| report.view.cluster(name).is_some_and(|now| !now.runs.is_empty());
        for event in events() {
            if matches!(&event.event, Some(Event::Cluster(cluster)) if has_runs(&cluster.name)) {
                report.histories.take(event);
            }
        }

        let runs = report.view.clusters.iter().flat_map(|cluster| &cluster.runs);
        let links = runs.map(|run| (run.run_id.clone(), Address::of_run(&run.run_id).to_string()));
        report.links = links.collect();
        report
    }
}
