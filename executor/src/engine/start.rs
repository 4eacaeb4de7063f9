//! The phases between an accepted plan and the task of its run. [`StartingRun::new_run`] and
//! [`StartingRun::resumed_run`] give their order.

use std::{mem, sync::Arc, time::Duration};

use backon::Retryable as _;
use bytes::Bytes;
use prost::Message as _;
use switchyard_proto::v1;
use switchyard_service::telemetry;
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    task::JoinHandle,
};
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::{Instrument, Span};

use super::{
    by_name,
    callers::{self, StoredCaller},
    chart_facts,
    claims::{self, HeldClaim},
    error::Error,
    fleet, helm_release,
    history::History,
    intake::{self, Accepted, stored::Parts},
    locks, log,
    order::{self, Attempt},
    owners,
    permissions::Origin,
    preflight::{self, Preflight, PreflightResult, check_deadline},
    record::{self, Recording},
    reservations::{self, Reserved},
    runs::{Run, RunApiServer, RunFollower, RunParameters, StoredRunLog},
    state::Engine,
    task::RunTask,
};
use crate::{
    actions::{ApprovalRefusal, Changed, ClusterHandle, Context, DirectActions},
    kubernetes::{locks::Locks, objects::lease::ReleaseReason},
    mask::OfDesign,
    pauses,
    policy::{
        deployment::Deployment,
        resume::{ResumeState, inherited},
    },
    run::{self, driver::Control},
    store,
};

/// A run that is being started.
struct StartingRun {
    engine: Arc<Engine>,
    accepted: Accepted,
    preflight: Preflight,
    /// One of the caller's slots, if they are limited.
    slot: Option<OwnedSemaphorePermit>,
    /// Disabled until the clusters are checked: the run begins after that.
    span: Span,
    /// Empty until the clusters are locked.
    locks: Locks,
    /// What the clusters record of the run.
    recording: Recording,
    /// Held from the beginning, so that a drain either waits for this run or prevents it.
    _awaited: TaskTrackerToken,
}

/// A run that this executor has claimed from an earlier owner.
pub(super) struct Resumed {
    pub(super) claim: Arc<HeldClaim>,
    pub(super) earlier: Arc<ResumeState>,
    pub(super) stored: StoredRunLog,
    pub(super) trace_id: String,
    /// Reason of a cancel that the run had received when it was claimed.
    pub(super) cancel: Option<String>,
}

/// What the caller did while its run was being started.
pub(crate) enum CallerState {
    Waiting,
    /// It stopped waiting.
    Gone,
    /// It cancelled the run, for this reason.
    Cancelled(String),
}

/// Starts a new run. A refusal is logged and counted.
pub(super) async fn start(
    accepted: Accepted,
    preflight: Preflight,
    caller_state: impl Fn() -> CallerState,
) -> Result<RunFollower, Error> {
    let mut start = StartingRun::new(accepted, preflight);
    let started = start.new_run(caller_state).await;
    if let Err(error) = &started {
        // The caller goes on to join the run that has taken its request id.
        if !matches!(error, Error::RequestTaken) {
            start.span.in_scope(|| error.record(start.caller(), &start.span));
        }
        start.unlock().await;
    }
    started
}

/// Continues a run that another executor has begun.
pub(super) async fn resume(
    accepted: Accepted,
    preflight: Preflight,
    resumed: Resumed,
) -> Result<(), Error> {
    let mut start = StartingRun::new(accepted, preflight);
    let Err(error) = start.resumed_run(resumed).await else { return Ok(()) };
    start.unlock().await;
    Err(if start.engine.shutdown.is_draining() { Error::ShuttingDown } else { error })
}

/// The planner quotes names and keys, and does not know which of them were encrypted in a file.
fn mask_warnings(warnings: &mut [v1::Warning], of_design: &OfDesign) {
    for v1::Warning { field, message, .. } in warnings {
        let secrets = of_design.secrets();
        *field = secrets.mask_encrypted(field);
        *message = secrets.mask_encrypted(message);
    }
}

/// Returns the error of a run that cannot be held to its preview. `changed` takes each thing that
/// has changed, and its state.
fn not_held(refusal: ApprovalRefusal, changed: fn(Vec<(String, String)>) -> Error) -> Error {
    match refusal {
        ApprovalRefusal::Changed(changes) => {
            changed(changes.into_iter().map(|Changed { subject, what }| (subject, what)).collect())
        }
        ApprovalRefusal::Unreadable(why) => Error::ExpectationUnchecked(why.to_string()),
    }
}

impl StartingRun {
    fn new(accepted: Accepted, preflight: Preflight) -> Self {
        let engine = preflight.engine.clone();
        let locks = Locks::none(engine.tasks.clone(), Vec::new());
        let _awaited = engine.tasks.token();
        let recording = Recording::new(&accepted, engine.access.is_of_a_user());
        Self {
            engine,
            accepted,
            preflight,
            slot: None,
            span: Span::none(),
            locks,
            recording,
            _awaited,
        }
    }

    async fn new_run(
        &mut self,
        caller_state: impl Fn() -> CallerState,
    ) -> Result<RunFollower, Error> {
        let history = self.preflight.history_for(&self.accepted.plan);
        if self.accepted.plan.options.revertible && history.is_none() {
            let what = "a run can only be reverted from a store; start the executor with --store";
            return Err(intake::Error::invalid("header.options.revertible", what).into());
        }

        self.slot = self.engine.callers.slot(self.preflight.caller.as_deref())?;
        let checked = self.check_with_rollouts(history.as_deref()).await?;
        let context = self.begin_context(&checked);
        self.lock(&checked, if history.is_some() { 1 } else { 0 }).await?;
        if self.preflight.child.is_none() {
            if !self.accepted.plan.tests() {
                let attempts = Attempt::all(&self.locks, &self.recording.deployments);
                order::check(history.as_deref(), &attempts).await?;
            }
            fleet::refuse_forgotten(&self.accepted.plan, &checked.sites)?;
            // A digest is the stricter check, and a follow-up goes on from the run that has changed
            // the record.
            if self.accepted.approval.is_none() && self.accepted.follows.is_none() {
                chart_facts::refuse_outdated(&self.accepted.plan, &self.locks)?;
            }
        }
        let (checkpoints, mut earlier) = Box::pin(self.first_checkpoints(&checked)).await?;
        // A store has every run that may have written, and the request would have joined that run.
        if history.is_none() {
            earlier.follows_lost_attempt = self.note_lost_attempt();
        }
        if matches!(caller_state(), CallerState::Gone)
            && !self.accepted.plan.continues_without_client()
        {
            return Err(Error::CallerGone);
        }
        let direct = self.hold_to_expectations(context).await?;
        let trace_id = telemetry::trace_id_of(&self.span).unwrap_or_default();
        let stored = history
            .is_some()
            .then(|| StoredRunLog { events: Vec::new(), checkpoints: checkpoints.len() as u64 });
        let (run, controls) = self.admit(&checked, trace_id, stored)?;
        let claim = match history {
            Some(history) => Some(
                self.store(history, &run, checkpoints)
                    .await
                    .inspect_err(|_| self.engine.runs.forget(&run))?,
            ),
            None => None,
        };
        // A cancel that reached the run only after its start would race with the first writes.
        if let CallerState::Cancelled(reason) = caller_state() {
            run.cancel(v1::CancelledBy::Caller, &reason).await;
        }
        let follower = RunFollower::of(run.clone());
        self.task(run, controls, claim, Arc::new(earlier)).spawn(checked, direct);
        Ok(follower)
    }

    async fn resumed_run(&mut self, resumed: Resumed) -> Result<(), Error> {
        let Resumed { claim, earlier, stored, trace_id, cancel } = resumed;
        // The run was admitted when it began, so it goes on even if its caller has no free slot.
        self.slot = self.engine.callers.slot(self.preflight.caller.as_deref()).unwrap_or(None);
        let plan = &self.accepted.plan;
        self.preflight.may_give_up = plan.rolls_back() && plan.clusters.len() > 1;
        let checked = self.check().await?;
        Box::pin(by_name::relocate(&self.engine, &mut self.accepted, &checked.sites)).await?;

        let plan = self.accepted.plan.clone();
        let context = self.begin_context(&checked);
        self.lock(&checked, claim.stored.epoch).await?;
        let cancel = self.catch_up(&checked, &claim.history, cancel).await?;
        let direct = self.hold_to_expectations(context).await?;
        let (run, controls) = self.admit(&checked, trace_id, Some(stored))?;
        if let Some(reason) = cancel {
            run.cancel(v1::CancelledBy::Caller, &reason).await;
        }
        let given_up: Vec<_> =
            checked.sites.iter().filter_map(|site| site.cluster.given_up()).collect();
        if let Some(why) = given_up.first() {
            run.cancel(v1::CancelledBy::LockLost, why).await;
        } else if let Some(why) = &earlier.given_up {
            run.cancel(v1::CancelledBy::ExecutorLost, why).await;
        } else if !plan.continues_without_client() && !earlier.must_roll_back(&plan) {
            run.cancel(v1::CancelledBy::ExecutorLost, "the run's process was lost").await;
        }
        self.locks.warnings.extend(given_up.into_iter().map(Into::into));
        self.task(run, controls, Some(claim), earlier).spawn(checked, direct);
        Ok(())
    }

    /// Completes the checks of the clusters, and begins the run's span, which also records their
    /// failure.
    async fn check(&mut self) -> Result<PreflightResult, Error> {
        let checked = self.preflight.finish(&self.accepted).await;
        self.span = log::span(&self.preflight.run_id, self.caller(), &self.accepted);
        checked
    }

    /// Like [`check`](Self::check), and fails if the run would change a deployment that an open
    /// rollout has reserved.
    async fn check_with_rollouts(
        &mut self,
        history: Option<&History>,
    ) -> Result<PreflightResult, Error> {
        let design = self.accepted.plan.design_key().to_owned();
        let may_disturb_rollout = !self.accepted.plan.dry_run
            && !self.accepted.plan.tests()
            && self.preflight.child.is_none();
        let reserved_of = async |design: &str| match history {
            Some(history) if may_disturb_rollout => Box::pin(Reserved::of(history, design)).await,
            _ => Ok(Reserved::default()),
        };
        let (checked, mut reserved) = tokio::join!(self.check(), reserved_of(&design));
        let checked = checked?;

        let resolving = by_name::resolve(&self.engine, &mut self.accepted, &checked.sites);
        if Box::pin(resolving).instrument(self.span.clone()).await? {
            reserved = reserved_of(self.accepted.plan.design_key()).await;
        }

        let plan = self.accepted.plan.clone();
        // A run that goes on from an earlier one must be able to finish it or take it back.
        let goes_on = self.accepted.follows.is_some()
            || self.preflight.child.as_ref().is_some_and(|child| !child.inherited.is_empty());
        if !goes_on {
            let refusing = helm_release::refuse(&self.engine, &plan, &checked.sites);
            Box::pin(refusing).instrument(self.span.clone()).await?;
            let refusing = owners::refuse_missing(&plan, &checked.sites);
            Box::pin(refusing).instrument(self.span.clone()).await?;
        }

        let reserved = reserved?;
        if !reserved.is_empty() {
            let runs = plan.by_design(|at| Deployment::of(&plan, at));
            for (ClusterHandle { cluster, .. }, run) in checked.sites.iter().zip(&runs) {
                reserved.check_free(self.caller(), run, &cluster.name, &cluster.server)?;
            }
        }
        if let Some(child) = &self.preflight.child
            && child.reserves
            && let Some(history) = history
        {
            for ClusterHandle { cluster, .. } in checked.sites.iter() {
                Box::pin(reservations::extend(history, child.task, &plan, cluster))
                    .instrument(self.span.clone())
                    .await?;
            }
        }
        Ok(checked)
    }

    /// Reports whether an earlier attempt of the request may have written, and warns of that.
    fn note_lost_attempt(&mut self) -> bool {
        let Some(origin) = &self.accepted.origin else { return false };
        let Some(run_id) = order::earlier_attempt(&self.locks, origin) else { return false };

        let warning = format!(
            "an earlier attempt of this request was run {run_id}, which this executor does not know; \
             a rollback of this run does not undo that run's changes"
        );
        self.locks.warnings.push(warning.into());
        true
    }

    /// Returns the checkpoints that the run begins with, and what they say.
    async fn first_checkpoints(
        &mut self,
        checked: &PreflightResult,
    ) -> Result<(Vec<Bytes>, ResumeState), Error> {
        let plan = &self.accepted.plan;
        if let Some(followed) = self.accepted.follows.take() {
            let checkpoints = followed.into_checkpoints(plan, &self.locks)?;
            let earlier = run::resume::load(plan, &[], &checkpoints).map_err(|why| {
                store::Error::Unreadable(format!("the run to follow up cannot be read: {why}"))
            })?;
            return Ok((checkpoints, earlier));
        }
        if !plan.options.revertible {
            return self.begin_child(checked).await;
        }

        let records = (0..).zip(&self.locks.records).map(|(cluster, record)| {
            inherited::of_record_on(
                cluster,
                record.as_ref().and_then(|record| record.former.as_ref()),
            )
        });
        Ok((records.collect(), ResumeState::default()))
    }

    /// Does the same for the run of a rollout. Fails if a run from outside the rollout has worked
    /// on the cluster.
    async fn begin_child(
        &self,
        checked: &PreflightResult,
    ) -> Result<(Vec<Bytes>, ResumeState), Error> {
        let Some((child, ClusterHandle { cluster, .. })) =
            self.preflight.child.as_ref().zip(checked.sites.first())
        else {
            return Ok(Default::default());
        };
        // Without Leases there is no record to check.
        let mut record = None;
        if let Some(locked) = self.locks.records.first() {
            if let Some(on_cluster) = locked {
                record = on_cluster.former.clone();
                child.check(record.as_ref())?;
            }
        } else if let Some(locking) = &self.engine.locking {
            // A dry run locks nothing, so it has not read the record yet.
            let read = locking
                .recorded(&self.recording.deployments.raw[0], cluster)
                .instrument(self.span.clone())
                .await;
            let lookup = read.map_err(|why| Error::unusable(&cluster.name, why))?;
            record = child.check_lookup(&cluster.name, lookup)?;
        }
        // After its first dry run, a rollout accepts no run from outside at all.
        if child.known_runs.is_none() {
            let run = &self.recording.deployments.raw[0];
            let attempt = Attempt { cluster, run, former: record.as_ref() };
            order::check(self.engine.history.as_deref(), &[attempt]).await?;
        }
        if child.inherited.is_empty() {
            let earlier = ResumeState { is_of_rollout: true, ..ResumeState::default() };
            return Ok((vec![inherited::of_record(record.as_ref())], earlier));
        }
        let earlier = run::resume::load(&self.accepted.plan, &[], &child.inherited);
        let unread =
            |why| Error::Rollout(format!("the run that has deployed there cannot be read: {why}"));
        Ok((child.inherited.clone(), earlier.map_err(unread)?))
    }

    /// Begins to make the context of the run's actions on another thread. That hashes the plan's
    /// CRDs, for which the run would otherwise wait after it has waited for its locks.
    fn begin_context(&self, checked: &PreflightResult) -> JoinHandle<Context> {
        let plan = self.accepted.plan.clone();
        let sites = checked.sites.clone();
        let secrets = checked.secrets.clone();
        let default_objects = self.engine.default_objects.clone();
        let adapters = self.preflight.adapter_access(&self.accepted);

        tokio::task::spawn_blocking(move || {
            let context = Context::new(plan, sites, secrets, default_objects, adapters);
            context.prepare_crds();
            context
        })
    }

    /// Locks the clusters. `epoch` is the number of the run's owner; 0 if it is not stored.
    async fn lock(
        &mut self,
        PreflightResult { sites, .. }: &PreflightResult,
        epoch: u32,
    ) -> Result<(), Error> {
        let engine = &self.engine;
        let plan = &self.accepted.plan;
        if engine.shutdown.is_draining() {
            return Err(Error::ShuttingDown);
        }
        self.recording.deployments =
            record::deployments(&self.accepted, sites, &self.preflight.run_id, self.caller());
        let locking = locks::lock(
            engine,
            plan,
            (&self.recording.deployments, epoch),
            sites,
            self.preflight.may_give_up,
        );
        self.locks = locking.instrument(self.span.clone()).await?;
        self.locks.warnings.append(&mut self.accepted.warnings);
        for (at, site) in sites.iter_enumerated() {
            self.locks.warnings.extend(preflight::warning_of_namespace(
                &engine.access,
                plan,
                at,
                &site.cluster,
            ));
        }
        Ok(())
    }

    async fn unlock(&self) {
        self.locks.release(Duration::MAX, ReleaseReason::NotBegun).await;
    }

    /// Learns what has happened since the run lost its owner: a later run of its design, which is
    /// an error, or a cancel, whose reason is returned.
    async fn catch_up(
        &self,
        checked: &PreflightResult,
        history: &History,
        cancel: Option<String>,
    ) -> Result<Option<String>, Error> {
        let run_id = &self.preflight.run_id;
        locks::check_not_superseded(
            &self.locks,
            history,
            &self.recording.deployments,
            &self.accepted.plan,
            &checked.sites,
        )
        .await?;
        if cancel.is_some() {
            return Ok(cancel);
        }
        let cancels = history.counted(history.store.cancels(&history.owner).await)?;
        Ok(cancels.into_iter().find(|(id, _)| id == run_id).map(|(_, reason)| reason))
    }

    /// Returns the run's direct path, unless something is no longer as in the caller's preview.
    async fn hold_to_expectations(
        &self,
        context: JoinHandle<Context>,
    ) -> Result<DirectActions, Error> {
        let engine = &self.engine;
        let Accepted { expected, approval, .. } = &self.accepted;
        let mut direct = DirectActions::new(
            context.await.map_err(|_| Error::Internal)?,
            self.locks.design_history.clone().into(),
            engine.budget.clone(),
            !expected.is_empty() || approval.is_some(),
        );

        let deadline = check_deadline();
        if let Some(digest) = approval {
            let held = Box::pin(direct.hold_to_digest(digest, deadline));
            let held = held.instrument(self.span.clone()).await;
            held.map_err(|refusal| not_held(refusal, Error::NotAsPreviewed))?;
        } else if !expected.is_empty() {
            let held = Box::pin(direct.hold_to_tokens(expected, deadline));
            let held = held.instrument(self.span.clone()).await;
            held.map_err(|refusal| not_held(refusal, Error::Changed))?;
        }
        Ok(direct)
    }

    /// Adds the run to those of this executor. `stored` is what the store has of it; `None` if it
    /// is not stored.
    fn admit(
        &mut self,
        checked: &PreflightResult,
        trace_id: String,
        stored: Option<StoredRunLog>,
    ) -> Result<(Arc<Run>, mpsc::Receiver<Control>), Error> {
        let Accepted { plan, access, start, request_digest, header, .. } = &mut self.accepted;
        mask_warnings(&mut header.warnings, &checked.secrets);

        let origin = self
            .preflight
            .caller
            .as_ref()
            .map(|caller| Origin::new(&caller.name, plan.clusters.iter().zip(&*access)));
        let server = |ClusterHandle { cluster, .. }: &ClusterHandle| RunApiServer {
            url: cluster.server.clone(),
            is_leased: cluster.is_leased(),
        };
        self.engine.runs.begin(RunParameters {
            id: self.preflight.run_id.clone(),
            plan,
            servers: checked.sites.iter().map(server).collect(),
            trace_id,
            start: mem::take(start),
            request_digest: request_digest.clone(),
            origin: origin.unwrap_or_default(),
            slot: self.slot.take(),
            header,
            stored,
        })
    }

    /// Stores a new run with its plan, and returns the claim on it.
    async fn store(
        &mut self,
        history: Arc<History>,
        run: &Run,
        checkpoints: Vec<Bytes>,
    ) -> Result<Arc<HeldClaim>, Error> {
        let Parts { head, steps, mut secrets } =
            self.accepted.parts.take().ok_or(Error::Internal)?;
        if let Some(identity) = self.preflight.caller.as_deref().cloned() {
            secrets = StoredCaller { identity, impersonated: self.engine.callers.impersonates }
                .before(&secrets);
        }
        let plan = &self.accepted.plan;
        let origin = self.accepted.origin.clone();
        let head = intake::stored::with_client(head, plan.continues_without_client(), origin);
        let plan = store::EncodedPlan { head, steps };
        let header = self.accepted.header.clone();
        let request_id = run.request_key.clone();
        let contexts = run.origin.contexts.clone();
        let parent = self.preflight.child.as_ref().map(|child| child.task);
        let new = store::NewRun {
            info: run.info(),
            request_id,
            request_digest: run.request_digest.encode_to_vec(),
            contexts,
            header,
            plan,
            secrets,
            checkpoints,
            parent,
        };
        // Nothing is applied until the run is stored, so the revision is prepared meanwhile. Later,
        // that work would compete with the run for the processor.
        let (claim, ()) = tokio::join!(
            biased;
            HeldClaim::of_new_run(&history, &new),
            self.recording.prepare(&self.accepted.plan, &self.locks),
        );
        // The commit may have happened despite the error. Without a cancel, a takeover would carry
        // out a run that its caller has seen refused. The run of a rollout needs no cancel: its
        // task finds the run by the request id, and waits for its end.
        if claim.is_err() && new.parent.is_none() {
            let run_id = run.id.clone();
            let cancelling = tokio::time::timeout(claims::term() * 4, async move {
                (|| history.store.cancel(&run_id, "its start was refused"))
                    .retry(pauses::constant(Duration::from_secs(1)))
                    .await
            });
            self.engine
                .tasks
                .spawn(self.engine.shutdown.token().run_until_cancelled_owned(cancelling));
        }
        claim?.ok_or(Error::RequestTaken)
    }

    /// Hands the locks and the plan's memory over to the run's task. Nothing can refuse the run
    /// after this.
    fn task(
        &mut self,
        run: Arc<Run>,
        controls: mpsc::Receiver<Control>,
        claim: Option<Arc<HeldClaim>>,
        earlier: Arc<ResumeState>,
    ) -> RunTask {
        let Accepted { plan, header, share, .. } = &mut self.accepted;
        let plan = plan.clone();
        let options = header.options.take();
        let plan_warnings = mem::take(&mut header.warnings);
        let share = share.hand_over();
        let locks =
            mem::replace(&mut self.locks, Locks::none(self.engine.tasks.clone(), Vec::new()));
        let engine = self.engine.clone();
        let span = self.span.clone();
        self.recording.follow(&earlier);
        let recording = mem::take(&mut self.recording);
        RunTask {
            engine,
            run,
            plan,
            options,
            plan_warnings,
            controls,
            locks,
            recording,
            share,
            claim,
            earlier,
            span,
        }
    }

    fn caller(&self) -> &str {
        callers::name(self.preflight.caller.as_deref())
    }
}
