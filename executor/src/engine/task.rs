//! The task of a run: from its first event to the release of its locks.

use std::{convert::Infallible, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::FutureExt;
use switchyard_proto::v1::{self, CancelledBy, execute_response::Event};
use switchyard_service::{budget::Share, shutdown::Shutdown, telemetry};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tracing::{Instrument, Span};

use super::{
    claims::HeldClaim,
    history::ProgramKind,
    log::Logged,
    preflight::{self, PreflightResult},
    record::Recording,
    runs::{self, Run},
    state::Engine,
};
use crate::{
    actions::{
        Actions, ClusterHandle, Compare, DirectActions, DryRun, Execute, chart::ChartInstaller,
    },
    kubernetes::{locks::Locks, objects::lease::ReleaseReason},
    plan::{Plan, RunMode, target::Clusters},
    policy::resume::ResumeState,
    run::{
        driver::{self, RunEnding},
        journal::Lost,
        report::{RunIds, RunReport},
    },
    telemetry::metrics::ActiveRun,
};

/// Time that the last commit, and then writes in flight, may take when a run leaves this executor.
const LEAVING: Duration = Duration::from_secs(2);
/// Time for which a run that has ended keeps its Leases while its results are not stored: longer
/// than a claim lasts without the store.
const UNSTORED: Duration = Duration::from_secs(15);
/// Longest part of the grace period that is set aside for writes in flight and the summary.
const WINDING_UP: Duration = Duration::from_secs(10);

/// A run that is admitted, on clusters that are checked and locked.
pub(super) struct RunTask {
    pub(super) engine: Arc<Engine>,
    pub(super) run: Arc<Run>,
    pub(super) plan: Arc<Plan>,
    /// Options as stated in the plan's header.
    pub(super) options: Option<v1::RunOptions>,
    pub(super) controls: mpsc::Receiver<driver::Control>,
    pub(super) locks: Locks,
    pub(super) recording: Recording,
    /// The plan's share of the memory budget of all requests.
    pub(super) share: Share,
    /// What earlier owners of the run have recorded.
    pub(super) earlier: Arc<ResumeState>,
    /// `None` if the run is not stored.
    pub(super) claim: Option<Arc<HeldClaim>>,
    pub(super) span: Span,
}

impl RunTask {
    /// Starts the run, with the actions that its mode allows.
    pub(super) fn spawn(
        self,
        PreflightResult { sites, not_allowed, .. }: PreflightResult,
        mut direct: DirectActions,
    ) {
        let engine = &self.engine;
        let plan = self.plan.clone();
        let recorder = self.run.journal.recorder();
        if let Some(claim) = &self.claim {
            for site in sites.iter() {
                site.cluster.guard_with_claim(claim.fence.clone());
            }
        }
        direct.resume(self.earlier.clone(), recorder);
        let charts = ChartInstaller::new(
            &direct,
            (engine.helm.clone(), &self.run.origin.caller),
            engine.locking.clone(),
        );
        match plan.mode() {
            RunMode::DryRun if plan.compares => self.spawn_with(&sites, Compare::new(direct)),
            RunMode::DryRun => self.spawn_with(&sites, DryRun::new(direct, charts, not_allowed)),
            RunMode::Execute => {
                let adapters = engine.adapters.clone();
                let run_id = self.run.id.clone();
                let actions =
                    Execute::new(direct, adapters, run_id, charts, self.locks.is_first_run());
                self.spawn_with(&sites, actions);
            }
        }
    }

    /// Writes the first event and starts the task. `actions` carries out the steps.
    fn spawn_with(self, sites: &Clusters<ClusterHandle>, actions: impl Actions) {
        let Self {
            engine,
            run,
            plan,
            options,
            controls,
            locks,
            recording,
            share,
            claim,
            earlier,
            span,
        } = self;
        let epoch = claim.as_ref().map_or(0, |claim| claim.stored.epoch);
        let logged = Logged::begin(&run, &plan, epoch, &span);
        let has_begun = run.journal.last_sequence() > 0;
        let warnings = locks.warnings.clone();
        run.journal.append(if has_begun {
            let trace_id = telemetry::trace_id_of(&span).unwrap_or_default();
            Event::RunResumed(v1::RunResumed { epoch, warnings, trace_id })
        } else {
            let clusters = sites.iter().map(|site| preflight::info(&site.cluster)).collect();
            Event::RunStarted(v1::RunStarted {
                clusters,
                warnings,
                options,
                ..runs::started(&run.at_start, Some(&plan))
            })
        });
        // The smaller limit of request and executor, and never more than the run's share.
        let most = [plan.options.max_in_flight, engine.max_in_flight].into_iter().flatten().min();
        let limit = |ClusterHandle { cluster, .. }: &ClusterHandle| {
            let most = [most, cluster.most_in_flight()].into_iter().flatten().min();
            engine.limits.share(&cluster.server, most)
        };
        let limits = sites.iter().map(limit).collect();
        let ids = RunIds { run_id: run.id.clone(), trace_id: run.at_start.trace_id.clone() };
        let journal = run.journal.clone();
        let shutdown = engine.shutdown.clone();
        let removes_all = plan.undeploys() && !plan.partial;
        let tests = plan.tests();
        let has_successors =
            claim.as_ref().is_some_and(|claim| claim.history.role == ProgramKind::Server);
        let handover = Handover::of(&plan, has_successors);
        let may_go_on = may_go_on(&plan, handover, engine.grace);
        // Nothing is written before the first event is stored. A caller who gets an error before
        // any event takes it for a refusal, and would believe that no object has changed.
        let awaits_start = claim.is_some() && !has_begun && !plan.dry_run;
        locks.begun();
        // This task alone holds the claim, so that its renewal ends if the task panics.
        let committing = claim.map(|claim| {
            let journal = journal.clone();
            engine.tasks.spawn(async move {
                claim.commit(&journal).await;
                claim
            })
        });
        engine.tasks.clone().spawn(async move {
            let active = ActiveRun::begin();
            let held = share;
            let driving = async {
                let stored = recording.store(&plan, &locks).boxed().shared();
                // Released before the summary, so that a client can deploy again as soon as it has
                // read that.
                let release = async |ending: RunEnding| {
                    // A run that a Lease shows as ended is not continued, so the store must have
                    // its results first.
                    if has_successors && !plan.dry_run {
                        timeout(
                            shutdown.time_left().map_or(UNSTORED, |left| left / 4),
                            run.journal.flush(),
                        )
                        .await
                        .ok();
                    }
                    let within = shutdown.time_left().map_or(Duration::MAX, |left| left / 2);
                    let release_reason = match run.journal.lost() {
                        Some(_) => ReleaseReason::Unknown,
                        // The Lease goes on to show the last deployment.
                        None if tests => ReleaseReason::NotBegun,
                        None => release_reason(removes_all, &ending),
                    };
                    let mut warnings = Vec::new();
                    if matches!(release_reason, ReleaseReason::Ended(_) | ReleaseReason::AllGone) {
                        warnings = recording
                            .end(&plan, &locks, (stored.clone(), &ending), within / 2)
                            .await;
                    }
                    if matches!(release_reason, ReleaseReason::Ended(_)) {
                        locks.note(&ending.inventories, within / 2).await;
                    }
                    locks.release(within, release_reason).await;
                    warnings
                };
                let driver = async {
                    if awaits_start {
                        journal.flush().await;
                    }
                    let account = RunReport::new(plan.clone(), ids, journal, earlier);
                    let beside = async {
                        stored.clone().await;
                        std::future::pending().await
                    };
                    tokio::select! {
                        biased;
                        finished = driver::run(
                            account,
                            Arc::new(actions),
                            limits,
                            controls,
                            release,
                        ) => {
                            finished
                        }
                        never = beside => never,
                    }
                };
                tokio::select! {
                    // A panic must not look like a normal end: without a verdict, readers get an
                    // error.
                    finished = AssertUnwindSafe(driver).catch_unwind() => finished.ok(),
                    never = stop_on_shutdown(&run, &shutdown, handover, may_go_on) => {
                        match never {}
                    }
                    never = stop_on_lost_claim(&run) => match never {},
                    never = stop_on_lost_lock(&run, &locks) => match never {},
                }
            };
            // A span ends when it is last left. That has to be before the journal is closed, which
            // ends the caller's span.
            let finished = driving.instrument(span.clone()).await;
            let Some(committing) = committing else {
                span.in_scope(|| logged.end(&span, finished.as_ref()));
                return run.end(finished);
            };
            run.end(finished);
            let claim = committing.await;
            engine.runs.forget(&run);
            let Some(why) = run.journal.lost() else {
                return span.in_scope(|| logged.end(&span, finished.as_ref()));
            };
            span.in_scope(|| logged.left(&why));
            drop((active, held));
            if has_successors && let Ok(claim) = claim {
                claim.release(&shutdown).instrument(span).await;
            }
        });
    }
}

/// When a draining executor leaves a run to another one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handover {
    AtOnce,
    /// Only if the run has not ended when the grace period is over, since it may then be in the
    /// middle of a rollback.
    AtLastCall,
    Never,
}

impl Handover {
    fn of(plan: &Plan, has_successors: bool) -> Self {
        if has_successors && plan.options.continues_without_client {
            Self::AtOnce
        } else if has_successors && plan.rolls_back() {
            Self::AtLastCall
        } else {
            Self::Never
        }
    }
}

/// Returns how long a run goes on in a drain. A rollback that no successor can finish gets half of
/// the time.
fn may_go_on(plan: &Plan, handover: Handover, grace: Duration) -> Duration {
    match handover {
        Handover::Never if plan.rolls_back_after(CancelledBy::Shutdown) => grace / 2,
        _ => grace - WINDING_UP.min(grace / 3),
    }
}

/// Cancels the run once a drain has lasted `may_go_on`. Shortly before the process ends, makes it
/// write its summary without waiting for work in flight. Instead of either, it may be handed over.
async fn stop_on_shutdown(
    run: &Run,
    shutdown: &Shutdown,
    handover: Handover,
    may_go_on: Duration,
) -> Infallible {
    shutdown.draining().await;
    if handover == Handover::AtOnce {
        timeout(LEAVING, run.journal.flush()).await.ok();
    } else {
        if !may_go_on.is_zero() {
            timeout(may_go_on, shutdown.last_call()).await.ok();
        }
        run.cancel(CancelledBy::Shutdown, "the executor is shutting down").await;
        shutdown.last_call().await;
    }
    if handover != Handover::Never {
        run.journal.lose(Lost("this executor is shutting down".into()));
        shutdown.last_call().await;
    }
    run.abandon().await;
    std::future::pending().await
}

/// Stops the run once nothing more of it is stored. Its fence is shut by then, and nobody sees its
/// results.
async fn stop_on_lost_claim(run: &Run) -> Infallible {
    run.journal.closed().await;
    run.cancel(CancelledBy::LockLost, "this executor no longer has the run").await;
    sleep(LEAVING).await;
    run.abandon().await;
    std::future::pending().await
}

/// Cancels the run when it loses a lock: another executor may have taken over, and both must not
/// write.
async fn stop_on_lost_lock(run: &Run, locks: &Locks) -> Infallible {
    loop {
        run.cancel(CancelledBy::LockLost, locks.lost().await).await;
    }
}

/// Returns how the run ended, for its Leases. `removes_all` states whether the plan undeploys the
/// whole design.
fn release_reason(
    removes_all: bool,
    &RunEnding { verdict, none_left, .. }: &RunEnding,
) -> ReleaseReason {
    match verdict {
        v1::Verdict::Succeeded if removes_all && none_left => ReleaseReason::AllGone,
        _ => ReleaseReason::Ended(verdict),
    }
}
