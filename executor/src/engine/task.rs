//! The task of a run: from its first event to the release of its locks.

use std::{convert::Infallible, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use switchyard_proto::v1::{self, CancelledBy, execute_response::Event};
use switchyard_service::{
    budget::Share, message, message::UserMessage, shutdown::Shutdown, telemetry,
};
use tokio::{
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};
use tracing::{Instrument, Span};

use super::{
    claims::HeldClaim,
    history::ProgramKind,
    log::Logged,
    order,
    preflight::{self, PreflightResult},
    record::{self, Recording, RevisionWriteResults},
    runs::{self, Run},
    state::Engine,
};
use crate::{
    actions::{
        Actions, ClusterHandle, Compare, DirectActions, DryRun, Execute, chart::ChartInstaller,
    },
    kubernetes::{
        locks::Locks,
        objects::{Cluster, lease::ReleaseReason},
    },
    plan::{Clusters, Plan, RunMode},
    policy::resume::ResumeState,
    run::{
        driver::{self, RunEnding},
        journal::Lost,
        limit::Limit,
        report::{Finished, RunIds, RunReport},
    },
    telemetry::metrics::ActiveRun,
};

/// Time that the last commit, and then writes in flight, may take when a run leaves this executor.
const LEAVING: Duration = Duration::from_secs(2);
/// Time for which a run that has ended keeps its Leases while its results are not stored. It is
/// longer than a claim lasts while the store is down.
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
    pub(super) plan_warnings: Vec<v1::Warning>,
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
        PreflightResult { sites, .. }: PreflightResult,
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
            RunMode::DryRun => self.spawn_with(&sites, DryRun::new(direct, charts)),
            RunMode::Execute => {
                let run_id = self.run.id.clone();
                let actions = Execute::new(direct, run_id, charts, self.locks.is_first_run());
                self.spawn_with(&sites, actions);
            }
        }
    }

    /// Writes the first event and starts the task. `actions` carries out the steps.
    fn spawn_with(mut self, sites: &Clusters<ClusterHandle>, actions: impl Actions) {
        let epoch = self.claim.as_ref().map_or(0, |claim| claim.stored.epoch);
        let logged = Logged::begin(&self.run, &self.plan, epoch, &self.span);
        let has_begun = self.run.journal.last_sequence() > 0;
        let first_event = self.first_event(sites, epoch, has_begun);
        self.run.journal.append(first_event);

        let Self {
            engine,
            run,
            plan,
            options: _,
            plan_warnings: _,
            controls,
            locks,
            recording,
            share,
            claim,
            earlier,
            span,
        } = self;
        let input =
            DriverInput { limits: share_limits(&engine, &plan, sites), earlier, actions, controls };

        let has_successors =
            claim.as_ref().is_some_and(|claim| claim.history.role == ProgramKind::Server);
        let started = StartedRun {
            awaits_start: claim.is_some() && !has_begun && !plan.dry_run,
            has_successors,
            recording,
            plan,
            clusters: sites.iter().map(|site| site.cluster.clone()).collect(),
            locks,
            run,
            span,
            logged,
            engine,
        };
        started.locks.begun();

        // The task that commits is the only holder of the claim, so that the claim's renewal ends
        // if that task panics.
        let tasks = started.engine.tasks.clone();
        let committing = claim.map(|claim| {
            let journal = started.run.journal.clone();
            tasks.spawn(async move {
                claim.commit(&journal).await;
                claim
            })
        });
        tasks.spawn(started.carry_out(input, share, committing));
    }

    /// Returns this owner's first event: the run is resumed if it `has_begun`, and else started.
    fn first_event(
        &mut self,
        sites: &Clusters<ClusterHandle>,
        epoch: u32,
        has_begun: bool,
    ) -> Event {
        let (warnings, named_options) = message::split(self.locks.warnings.clone());
        if has_begun {
            let trace_id = telemetry::trace_id_of(&self.span).unwrap_or_default();
            return Event::RunResumed(v1::RunResumed { epoch, warnings, trace_id, named_options });
        }

        let clusters = sites.iter().map(|site| preflight::info(&site.cluster)).collect();
        let on_disconnect = self.plan.options.on_disconnect;
        Event::RunStarted(v1::RunStarted {
            clusters,
            warnings,
            named_options,
            options: self.options.take().map(|options| v1::RunOptions { on_disconnect, ..options }),
            plan_warnings: std::mem::take(&mut self.plan_warnings),
            ..runs::started(&self.run.at_start, Some(&self.plan))
        })
    }
}

/// Returns the run's share of each cluster's limit of writes in flight. A share never exceeds the
/// limits of the request, the executor and the cluster.
fn share_limits(engine: &Engine, plan: &Plan, sites: &Clusters<ClusterHandle>) -> Clusters<Limit> {
    let requested = Some(plan.options.max_in_flight as usize).filter(|most| *most > 0);
    let most = [requested, engine.max_in_flight].into_iter().flatten().min();
    sites
        .iter()
        .map(|ClusterHandle { cluster, .. }| {
            let most = [most, cluster.most_in_flight()].into_iter().flatten().min();
            engine.limits.share(&cluster.server, most)
        })
        .collect()
}

/// What a run holds from its first event until its task ends. The fields are dropped in this order.
struct StartedRun {
    recording: Recording,
    plan: Arc<Plan>,
    clusters: Clusters<Arc<Cluster>>,
    locks: Locks,
    run: Arc<Run>,
    span: Span,
    logged: Logged,
    engine: Arc<Engine>,
    /// Whether another executor can take the run over.
    has_successors: bool,
    /// Whether the run writes nothing before its first event is stored. A caller who gets an error
    /// before any event takes it for a refusal, and would believe that no object has changed.
    awaits_start: bool,
}

/// What the driver consumes. It is dropped when the driver ends, before the [`StartedRun`].
struct DriverInput<A> {
    earlier: Arc<ResumeState>,
    actions: A,
    limits: Clusters<Limit>,
    controls: mpsc::Receiver<driver::Control>,
}

/// The writes that store the plan on the clusters. They go on beside the steps.
type RevisionWrites<'a> = Shared<BoxFuture<'a, RevisionWriteResults>>;

impl StartedRun {
    /// Carries the run out and ends it. `committing` is the task that commits the journal of a
    /// stored run.
    async fn carry_out(
        self,
        input: DriverInput<impl Actions>,
        share: Share,
        committing: Option<JoinHandle<Arc<HeldClaim>>>,
    ) {
        let active = ActiveRun::begin();
        let held = share;

        // A span ends when it is last left. That has to be before the journal is closed, which ends
        // the caller's span.
        let finished = self.supervise(input).instrument(self.span.clone()).await;
        let Some(committing) = committing else {
            self.span.in_scope(|| self.logged.end(&self.span, finished.as_ref()));
            return self.run.end(finished);
        };

        self.run.end(finished);
        let claim = committing.await;
        self.engine.runs.forget(&self.run);
        let Some(why) = self.run.journal.lost() else {
            return self.span.in_scope(|| self.logged.end(&self.span, finished.as_ref()));
        };

        // The run's end is not stored, so the run is left to another executor.
        self.span.in_scope(|| self.logged.left(&why));
        drop((active, held));
        if self.has_successors
            && let Ok(claim) = claim
        {
            claim.release(&self.engine.shutdown).instrument(self.span).await;
        }
    }

    /// Drives the run, and stops it on a shutdown or when its claim or a lock is lost. Returns
    /// `None` if the driver has panicked.
    async fn supervise(&self, input: DriverInput<impl Actions>) -> Option<Finished> {
        let Self { recording, plan, locks, run, engine, .. } = self;
        let handover = Handover::of(plan, self.has_successors);
        let may_go_on = may_go_on(plan, handover, engine.grace);
        let revision_writes = recording.store(plan, locks).boxed().shared();
        let driver = self.drive(input, &revision_writes);

        tokio::select! {
            // A panic must not look like a normal end: without a verdict, readers get an error.
            finished = AssertUnwindSafe(driver).catch_unwind() => finished.ok(),
            never = stop_on_shutdown(run, &engine.shutdown, handover, may_go_on) => match never {},
            never = stop_on_lost_claim(run) => match never {},
            never = stop_on_lost_lock(run, locks) => match never {},
        }
    }

    /// Runs the driver to its summary, and the writes of the revisions beside it.
    async fn drive(
        &self,
        input: DriverInput<impl Actions>,
        revision_writes: &RevisionWrites<'_>,
    ) -> Finished {
        let DriverInput { earlier, actions, limits, controls } = input;
        let run = &self.run;
        if self.awaits_start {
            run.journal.flush().await;
        }

        let ids = RunIds { run_id: run.id.clone(), trace_id: run.at_start.trace_id.clone() };
        let report = RunReport::new(self.plan.clone(), ids, run.journal.clone(), earlier);
        let beside = async {
            revision_writes.clone().await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            finished = driver::run(
                report,
                Arc::new(actions),
                limits,
                controls,
                |ending| self.release_locks(revision_writes, ending),
            ) => finished,
            never = beside => never,
        }
    }

    /// Records the run's end on the clusters and releases its locks. Returns warnings.
    ///
    /// This comes before the summary, so that a client can deploy again as soon as it has read the
    /// summary.
    async fn release_locks(
        &self,
        revision_writes: &RevisionWrites<'_>,
        ending: RunEnding,
    ) -> Vec<UserMessage> {
        let Self { recording, plan, locks, run, .. } = self;
        let shutdown = &self.engine.shutdown;

        // A run that a Lease shows as ended is not continued, so the store must have its results
        // first.
        if self.has_successors && !plan.dry_run {
            let within = shutdown.time_left().map_or(UNSTORED, |left| left / 4);
            timeout(within, run.journal.flush()).await.ok();
        }

        let within = shutdown.time_left().map_or(Duration::MAX, |left| left / 2);
        let release_reason = match run.journal.lost() {
            Some(_) => ReleaseReason::Unknown,
            // After a run of tests, the Lease goes on to show the last deployment.
            None if plan.tests() => ReleaseReason::NotBegun,
            None => release_reason(plan.undeploys() && !plan.partial, &ending),
        };

        let mut warnings = Vec::new();
        if matches!(release_reason, ReleaseReason::Ended(_) | ReleaseReason::AllGone) {
            warnings =
                recording.end(plan, locks, (revision_writes.clone(), &ending), within / 2).await;
        }
        if plan.undeploys()
            && let Some(history) = &self.engine.history
        {
            let noting = order::note_undeploy(history, locks, &recording.deployments, &ending);
            timeout(UNSTORED.min(within / 4), noting).await.ok();
        }
        if matches!(release_reason, ReleaseReason::Ended(_)) {
            locks.note(&ending.inventories, within / 2).await;
            let clusters = (&self.clusters, locks);
            warnings
                .extend(record::helm::remove_releases(plan, clusters, &ending, within / 4).await);
        }

        locks.release(within, release_reason).await;
        warnings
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
        if has_successors && plan.continues_without_client() {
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

/// Cancels the run once a drain has lasted `may_go_on`. Shortly before the process ends, makes the
/// run write its summary without waiting for work in flight. A handover replaces both steps, or
/// only the second.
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

/// Stops the run once its events are no longer stored. Its fence is shut by then, and nobody sees
/// its results.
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
        run.cancel(CancelledBy::LockLost, &locks.lost().await).await;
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
