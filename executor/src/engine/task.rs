//! The task of a run: from its first event to the release of its locks.

use std::{convert::Infallible, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::FutureExt;
use switchyard_proto::v1::{self, CancelledBy, execute_response::Event};
use switchyard_service::{budget::Share, shutdown::Shutdown, status::capped};
use tokio::sync::mpsc;
use tracing::{Instrument, Span};

use super::{
    Engine,
    log::{Logged, Names},
    runs::Run,
};
use crate::{
    core::{plan::Plan, schedule::Mode, target::Clusters},
    fulfil::{
        CarryOut, Compare, Fulfil, Rehearse, Site,
        adapter::ByAdapter,
        chart::Charts,
        direct::{self, Direct},
        handover,
    },
    mask::OfDesign,
    metrics::ActiveRun,
    objects::{Cluster, lease::Leave},
    record::locks::Locks,
    report::{Identity, RunEnding},
    run,
};

/// Longest URL and version of a cluster in `RunStarted`, in bytes.
const MAX_INFO: usize = 255;

/// A run that is admitted, on clusters that are checked and locked.
pub(super) struct Task {
    pub(super) run: Arc<Run>,
    pub(super) plan: Arc<Plan>,
    pub(super) sites: Arc<Clusters<Site>>,
    pub(super) names: Names,
    /// Options as stated in the plan's header.
    pub(super) options: Option<v1::RunOptions>,
    pub(super) controls: mpsc::Receiver<run::Control>,
    pub(super) locks: Locks,
    /// The plan's share of the memory budget of all requests.
    pub(super) share: Share,
    pub(super) span: Span,
}

impl Task {
    /// Starts the run. `secrets` must not appear in its results. `not_allowed` are the adapters that a real run could not call;
    /// empty unless this is a dry run.
    pub(super) fn spawn(
        self,
        engine: &Engine,
        direct: Direct,
        secrets: Arc<OfDesign>,
        not_allowed: Vec<handover::NotAllowed>,
    ) {
        let (plan, sites) = (self.plan.clone(), self.sites.clone());
        let charts = Charts::new(
            plan.clone(),
            sites.clone(),
            engine.helm.clone(),
            secrets.clone(),
            engine.everywhere.clone(),
            engine.locking.clone(),
            direct.state.clone(),
        );
        match plan.mode() {
            Mode::Rehearse if plan.compares => {
                let direct = direct::Compare::new(direct);
                self.spawn_with(engine, Compare { plan, direct });
            }
            Mode::Rehearse => {
                let direct = direct::Rehearse::new(direct);
                self.spawn_with(engine, Rehearse { plan, direct, charts, not_allowed });
            }
            Mode::CarryOut => {
                let adapter = ByAdapter {
                    plan: plan.clone(),
                    run_id: self.run.id.clone(),
                    sites,
                    adapters: engine.adapters.clone(),
                    secrets,
                    everywhere: engine.everywhere.clone(),
                    state: direct.state.clone(),
                };
                let direct = direct::Write::new(direct);
                let is_first_run = self.locks.is_first_run();
                self.spawn_with(engine, CarryOut { plan, direct, adapter, charts, is_first_run });
            }
        }
    }

    /// Starts the task. `fulfil` carries out the steps.
    fn spawn_with(self, engine: &Engine, fulfil: impl Fulfil) {
        let Self { run, plan, sites, names, options, controls, locks, share, span } = self;
        let logged = Logged::begin(&run.id, &plan, &names, &span);
        run.journal.append(Event::RunStarted(v1::RunStarted {
            run_id: run.id.clone(),
            plan_id: plan.id.clone(),
            trace_id: run.trace_id.clone(),
            step_count: plan.steps.len() as u32,
            clusters: sites.iter().map(|site| info(&site.cluster)).collect(),
            warnings: locks.warnings.clone(),
            operation: plan.operation.into(),
            dry_run: plan.dry_run,
            comparison: plan.compares,
            design: Some(plan.design.clone()),
            options,
            target_count: plan.steps.iter().map(|step| plan.targets(step).len() as u32).sum(),
            labels: run.labels.clone(),
        }));
        // The smaller limit of request and executor, and never more than the run's share.
        let most = [plan.options.max_in_flight, engine.max_in_flight].into_iter().flatten().min();
        let limit = |Site { cluster, .. }: &Site| {
            let most = [most, cluster.most_in_flight()].into_iter().flatten().min();
            engine.limits.share(&cluster.server, most)
        };
        let limits = sites.iter().map(limit).collect();
        let identity = Identity { run_id: run.id.clone(), trace_id: run.trace_id.clone() };
        let journal = run.journal.clone();
        let shutdown = engine.shutdown.clone();
        let of_run = span.clone();
        let removes_all = plan.operation == v1::Operation::Undeploy && !plan.partial;
        locks.begun();
        engine.tasks.spawn(
            async move {
                let _active = ActiveRun::begin();
                let _held = share;
                // Released before the summary, so that a client can deploy again as soon as it has read that.
                let release = async |ending: RunEnding| {
                    let within = shutdown.time_left().map_or(Duration::MAX, |left| left / 2);
                    let leave = leave(removes_all, &ending);
                    if leave != Leave::AllGone {
                        locks.note(&ending.inventories, within / 2).await;
                    }
                    locks.release(within, leave).await;
                };
                let driver = run::run(plan, Arc::new(fulfil), limits, identity, journal, controls, release);
                let finished = tokio::select! {
                    // A panic must not look like a normal end: without a verdict, readers get an error.
                    finished = AssertUnwindSafe(driver).catch_unwind() => finished,
                    never = stop_on_shutdown(&run, &shutdown) => match never {},
                    never = stop_on_lost_lock(&run, &locks) => match never {},
                };
                logged.end(&of_run, finished.as_ref().ok());
                run.end(finished.ok());
            }
            .instrument(span),
        );
    }
}

/// Cancels the run when a drain begins. Shortly before the process ends, makes it write its summary without waiting for work in
/// flight.
async fn stop_on_shutdown(run: &Run, shutdown: &Shutdown) -> Infallible {
    shutdown.draining().await;
    run.cancel(CancelledBy::Shutdown, "the executor is shutting down").await;
    shutdown.last_call().await;
    run.abandon().await;
    std::future::pending().await
}

/// Cancels the run when it loses a lock: another executor may have taken over, and both must not write.
async fn stop_on_lost_lock(run: &Run, locks: &Locks) -> Infallible {
    loop {
        run.cancel(CancelledBy::LockLost, locks.lost().await).await;
    }
}

fn info(cluster: &Cluster) -> v1::ClusterInfo {
    v1::ClusterInfo {
        name: cluster.name.clone(),
        server: capped(&cluster.server, MAX_INFO),
        version: capped(&cluster.version, MAX_INFO),
    }
}

/// Returns how the run ended, for its Leases. `removes_all` states whether the plan undeploys the whole design.
fn leave(removes_all: bool, &RunEnding { verdict, none_left, .. }: &RunEnding) -> Leave {
    match verdict {
        v1::Verdict::Succeeded if removes_all && none_left => Leave::AllGone,
        _ => Leave::Ended(verdict),
    }
}
