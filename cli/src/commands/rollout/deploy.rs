//! `deploy` with a fleet that has stages: starts the rollout, and follows it.

use futures::{StreamExt as _, stream};
use switchyard_planner::convert::on_clusters;
use switchyard_proto::v1::{self, FailedClusters, PlanRequest, RolloutState, start_rollout_request::Part};

use super::follow::Follower;
use crate::{
    approval::Terminal,
    args::Format,
    commands::{
        interruptible,
        runs::ReportFile,
        session::{Mode, Origin, Session},
    },
    connect::Executor,
    error::{Error, Exit},
    render,
    rollout::view::{self, View},
    run::{is_lost, is_passing},
};

/// Number of clusters that are contacted at the same time.
const AT_ONCE: usize = 64;

/// A rollout that is still to be planned.
pub(in crate::commands) struct Staged {
    strategy: v1::Strategy,
    unplanned: Vec<v1::UnplannedCluster>,
}

impl Staged {
    pub(in crate::commands) fn new(strategy: v1::Strategy) -> Self {
        Self { strategy, unplanned: Vec::new() }
    }

    /// Returns the request for the clusters that get a plan. A chart cannot be rendered for one that is down.
    pub(in crate::commands) async fn narrow(
        &mut self,
        all: &PlanRequest,
        executor: &Executor,
        is_chart: bool,
    ) -> Result<PlanRequest, Error> {
        if !executor.has_feature("rollouts").await? {
            let advice = if executor.is_server() {
                "the server of --executor has none, or is too old"
            } else {
                "name one with --store"
            };
            return Err(Error::Usage(format!("the fleet has stages, and a rollout needs a store; {advice}")));
        }
        let mut clusters: Vec<_> = self.strategy.stages.iter().flat_map(|it| it.clusters.clone()).collect();
        if is_chart {
            let each = stream::iter(&clusters).map(async |name| {
                executor.cluster(name).await.err().map(|cause| v1::UnplannedCluster { name: name.clone(), cause })
            });
            self.unplanned = each.buffered(AT_ONCE).filter_map(std::future::ready).collect().await;
            clusters.retain(|name| self.unplanned.iter().all(|it| it.name != *name));
        }
        match (clusters.is_empty(), self.unplanned.first()) {
            (true, None) => Err(Error::Usage("no stage of the fleet selects a cluster of --context".into())),
            (true, Some(it)) => Err(Error::Cluster(format!("no cluster can be reached; {}: {}", it.name, it.cause))),
            (false, _) => Ok(on_clusters(all, clusters)),
        }
    }

    pub(in crate::commands) async fn deploy(
        self,
        session: &Session<'_>,
        origins: Vec<Origin<'_>>,
        report: Option<ReportFile>,
        (mode, is_stdin_taken): (Mode, bool),
    ) -> Result<Exit, Error> {
        let &Session { executor, format, shows_diff, screen, stop, .. } = session;
        let (asks, dry_run) = (matches!(mode, Mode::Ask(_)), matches!(mode, Mode::DryRun));
        let start = v1::Start { request_id: String::new(), labels: session.labels.iter().cloned().collect() };
        let mut parts = vec![Part::Start(start), Part::Strategy(self.strategy), Part::Paused(asks)];
        parts.extend(self.unplanned.into_iter().map(Part::Unplanned));
        for mut origin in origins {
            if shows_diff {
                origin.record_diff();
            }
            let plan = interruptible(stop, origin.plan(dry_run, format == Format::Json, screen)).await?;
            parts.extend(plan.parts.iter().cloned().map(Part::Encoded));
        }
        let requests = stream::iter(parts).map(|part| v1::StartRolloutRequest { part: Some(part) }).boxed();
        let started = executor.rollouts.clone().start_rollout(requests).await.map_err(|status| {
            match is_lost(&status) || is_passing(&status) {
                true => Error::Lost {
                    status,
                    advice: "`switchyard rollout list --active` shows whether the rollout has started".into(),
                },
                false => Error::Refused(status),
            }
        })?;
        let view = View::before_events(&started.into_inner().rollout.unwrap_or_default().rollout_id);
        let mut it = Follower { executor, screen, stop, format, view };
        let terminal = if let Mode::Ask(terminal) = mode { Some(terminal) } else { None };
        if (asks || dry_run)
            && let Err(error) = preview(&mut it, terminal).await
        {
            // Otherwise it would keep other runs from the deployment. Somebody else may have resumed it, and that is left alone.
            it.watch(|_| true).await?;
            if it.view.stages.iter().all(|it| it.state() == v1::StageState::Pending) && !it.view.has_ended() {
                it.abort("it was not confirmed".into(), true).await?;
                return it.watch(View::has_ended).await.and(Err(error));
            }
        }
        if asks && it.view.info.state() == RolloutState::Paused && it.view.stages[0].state() == v1::StageState::Pending
        {
            it.resume(FailedClusters::Unspecified).await?;
        }
        let exit = it.conduct(asks.then_some(is_stdin_taken)).await?;
        if shows_diff && !asks && !dry_run && format == Format::Text {
            screen.result(&it.diffs(|it| it.state() == v1::RolloutClusterState::Passed).await?);
        }
        it.conclude().await;
        if let Some(report) = report {
            it.report(report).await?;
        }
        Ok(exit)
    }
}

/// Waits for the dry runs and, with a terminal, shows them and asks.
async fn preview(it: &mut Follower<'_>, terminal: Option<Terminal>) -> Result<(), Error> {
    interruptible(it.stop, it.watch(View::is_at_rest)).await?;
    let Some(terminal) = terminal.filter(|_| !it.view.has_ended()) else { return Ok(()) };
    let (diffs, info) = (it.diffs(|_| true).await?, &it.view.info);
    it.screen.note(&format!(
        "\n{diffs}{}\n\n{}",
        render::rollout::overview(&it.view),
        render::rollout::on_failure(info.on_failure())
    ));
    let question = render::rollout::question(&format!("Roll out {} in these stages?", view::subject(info)));
    interruptible(it.stop, terminal.ask(&question, it.screen)).await
}
