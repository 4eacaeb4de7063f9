//! What is done for one step on one target. The driver asks for it through the trait [`Actions`],
//! and knows no kind of work.
//!
//! The trait has three implementations: [`Execute`], [`DryRun`] and [`Compare`]. What a write would
//! do is decided for all of them in [`apply`].

mod adapter;
mod apply;
mod approval;
pub(crate) mod chart;
mod compare;
mod contents;
mod context;
mod delete;
mod deploy;
mod diff;
mod direct;
mod dry_run;
mod execute;
mod expected;
mod gone;
pub(crate) mod handover;
mod hook_state;
mod hooks;
mod inventory;
mod last_look;
mod live_state;
mod manifests;
mod namespaces;
mod new_volume;
mod object_dry_run;
mod output;
mod pods;
mod ports;
pub(crate) mod presence;
mod prune;
mod ready_observations;
mod resumed;
mod rights;
mod rollback;
mod served;
mod share;
mod shared_map;
mod shown;
pub(crate) mod soak;
pub(crate) mod status;
mod successors;
mod task;
mod wait;
mod webhooks;

use std::{collections::BTreeMap, future::ready, sync::Arc};

use switchyard_proto::{v1, v1::ObjectRef};
use switchyard_service::message::UserMessage;
use tokio::{
    sync::mpsc,
    time::{Duration, Instant},
};
use tokio_util::sync::CancellationToken;

pub(crate) use self::{
    approval::{ApprovalRefusal, Changed},
    compare::Compare,
    context::{AdapterAccess, Context},
    direct::DirectActions,
    dry_run::DryRun,
    execute::Execute,
    hooks::{HookReport, Moment, RecordedHook},
};
use crate::{
    kubernetes::{
        client::{access::KubeconfigRecipient, discovery::Resource},
        objects::{Cluster, lease::KindInventory, listing::Kind, logs, readiness::ReadinessReport},
    },
    mask::{Secrets, Unmasked},
    plan::{
        ClusterIx, Clusters, ManifestHead, Plan, PredecessorState, StepIx, Target, UnitOutcome,
        removal::OwnRights,
    },
    policy::{
        deletion::{KeepDecision, Live},
        deployment::objects::RecordedObject,
        diff::{changes::FieldDiff, content::ObjectContent},
        responses::{
            Failure, FailureCause,
            classify::{Subject, Verdict},
        },
    },
};

/// One cluster of a plan, and the access to it.
pub(crate) struct ClusterHandle {
    pub(crate) cluster: Arc<Cluster>,
    /// Kubeconfig for adapters: self-contained, with access to this cluster only. Empty if the plan
    /// calls no adapter.
    pub(crate) for_adapters: String,
}

impl ClusterHandle {
    /// Returns the kubeconfig for a call of an adapter, with the current credential. If there is
    /// none, that from the start of the run may still be valid.
    async fn for_adapter_call(&self) -> String {
        self.cluster
            .cluster_config()
            .kubeconfig(KubeconfigRecipient::Adapter)
            .await
            .unwrap_or_else(|_| self.for_adapters.clone())
    }
}

/// Request for one attempt at a unit.
pub(crate) struct AttemptRequest {
    pub(crate) step: StepIx,
    pub(crate) target: Target,
    /// Number of the attempt, from 1.
    pub(crate) attempt: u32,
    /// Start of the first attempt, if an attempt since then may have been carried out although its
    /// response was lost.
    pub(crate) lost_since: Option<Instant>,
    /// Deadline for a response.
    pub(crate) response_deadline: Instant,
    /// Deadline of the step on this target.
    pub(crate) deadline: Instant,
    /// Steps that had to end before this one and did not succeed on this target.
    pub(crate) without: Vec<(StepIx, PredecessorState)>,
    pub(crate) progress: ProgressReporter,
    /// Interrupts waits, never writes.
    pub(crate) stop: CancellationToken,
}

/// Progress report of an attempt.
pub(crate) enum Update {
    /// The write is done.
    Written { step: StepIx, target: Target },
    /// The write cannot succeed before these later steps, so they need not wait for it.
    LetsPass { step: StepIx, target: Target, passing: Vec<StepIx> },
    /// State of what the attempt waits for.
    Waiting { step: StepIx, target: Target, ready: Ready },
    /// A hook or Job has written to its log.
    Output(Box<v1::ContainerOutput>),
    /// The last look waits until an object whose step has ended is ready again.
    Recovering(LostReadiness),
    /// That has not happened.
    NoLongerReady(LostReadiness),
}

/// An object that was ready, and is not any more.
pub(crate) struct LostReadiness {
    pub(crate) step: StepIx,
    pub(crate) cluster: ClusterIx,
    pub(crate) ready: Ready,
}

/// Reports an attempt's progress to the driver.
#[derive(Clone)]
pub(crate) struct ProgressReporter {
    pub(crate) step: StepIx,
    pub(crate) target: Target,
    pub(crate) updates: mpsc::UnboundedSender<Update>,
}

impl ProgressReporter {
    /// Reports that the write is done and only waiting is left. This frees the attempt's place
    /// among the writes in flight, and releases the steps that wait only for the write.
    fn written(&self) {
        self.updates.send(Update::Written { step: self.step, target: self.target }).ok();
    }

    /// Reports that these later steps may start although the write has not succeeded.
    fn lets_pass(&self, passing: Vec<StepIx>) {
        self.updates.send(Update::LetsPass { step: self.step, target: self.target, passing }).ok();
    }

    /// Reports the state of what the attempt waits for.
    fn waiting(&self, ready: Ready) {
        self.updates.send(Update::Waiting { step: self.step, target: self.target, ready }).ok();
    }

    fn output(&self, output: v1::ContainerOutput) {
        self.updates.send(Update::Output(Box::new(output))).ok();
    }
}

/// The place of a unit in a rollback.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reversal {
    /// It decides whether other writes are admitted, and may refuse them all while it is as the run
    /// has left it.
    First,
    /// It is restored, in the order of the plan.
    Restore,
    /// It is deleted, or is a CRD, whose former schema fits only after its objects are back.
    Last,
}

/// Result of an attempt.
pub(crate) struct AttemptResult {
    pub(crate) result: Result<UnitSuccess, Verdict>,
    /// Number of write requests that were sent.
    pub(crate) sent: u32,
    /// Time until the one write was answered, if known.
    pub(crate) took: Option<Duration>,
    pub(crate) warnings: Vec<UserMessage>,
    /// State found on each cluster, if an adapter did the work.
    pub(crate) checked: Vec<ClusterCheckResult>,
    /// Observed state, in a dry run or a comparison.
    pub(crate) observed: Option<Box<Observed>>,
    /// Why the object was not deleted.
    pub(crate) kept: Option<Box<KeepDecision>>,
    /// What the attempt has changed, if it then failed.
    pub(crate) changed: Option<v1::Change>,
    /// Whether it has run, if it is a hook.
    pub(crate) hook: Option<Box<v1::HookResult>>,
}

/// State found on one cluster.
pub(crate) struct ClusterCheckResult {
    pub(crate) cluster: ClusterIx,
    pub(crate) outcome: UnitOutcome,
    pub(crate) change: Option<v1::Change>,
    pub(crate) failure: Option<Failure>,
    pub(crate) object: Option<ObjectRef>,
    pub(crate) readiness: Option<Ready>,
    pub(crate) kept: Option<Box<KeepDecision>>,
}

/// State of an object that a dry run or a comparison is based on.
#[derive(Default)]
pub(crate) struct Observed {
    /// Token for the state, with which a later run can check that the object has not changed. Empty
    /// if there is none.
    pub(crate) token: String,
    /// How the object compares with the plan; unspecified in a dry run.
    pub(crate) standing: v1::Standing,
    /// The object, if it exists and is not as planned. Otherwise the result has it.
    pub(crate) object: Option<ObjectRef>,
    /// Fields that are not as planned.
    pub(crate) diff: Vec<FieldDiff>,
    pub(crate) diff_left_out: u32,
    /// Why deploying the object would fail, in a comparison.
    pub(crate) would_fail: Option<Failure>,
    /// What the object would contain, if it would be created.
    pub(crate) content: ObjectContent,
    /// The warning that the API server has refused to apply the object, if it has.
    pub(crate) refusal: Option<String>,
    /// Whether only a run that is held to this preview would adopt the object.
    pub(crate) adopts_if_approved: bool,
}

impl AttemptResult {
    /// Returns an attempt with this result, which sent this many writes.
    pub(crate) fn new(
        result: Result<UnitSuccess, Verdict>,
        sent: u32,
        warnings: Vec<UserMessage>,
    ) -> Self {
        Self {
            result,
            sent,
            took: None,
            warnings,
            checked: Vec::new(),
            observed: None,
            kept: None,
            changed: None,
            hook: None,
        }
    }

    /// Returns an attempt with proven success.
    fn done(done: UnitSuccess, sent: u32) -> Self {
        Self::new(Ok(done), sent, Vec::new())
    }

    /// Returns a success that names no object and sent nothing.
    fn of_change(change: v1::Change) -> Self {
        Self::done(UnitSuccess::new(change, None), 0)
    }

    /// Returns an attempt to revert something that the run has not changed.
    pub(crate) fn nothing_to_revert() -> Self {
        Self::of_change(v1::Change::Unspecified)
    }

    fn with_observed(self, observed: Observed) -> Self {
        Self { observed: Some(Box::new(observed)), ..self }
    }

    fn with_warning(mut self, warning: impl Into<UserMessage>) -> Self {
        self.warnings.push(warning.into());
        self
    }

    /// Reports whether the attempt may have changed something that a rollback reverts.
    pub(crate) fn may_have_changed(&self) -> bool {
        self.sent > 0
            && self.hook.is_none()
            && self
                .result
                .as_ref()
                .map_or(true, |done| done.change != v1::Change::Unchanged || done.recorded_use)
    }

    /// Returns what the waits of the attempt have found.
    pub(crate) fn readiness(&self) -> impl Iterator<Item = v1::Readiness> {
        let own = self.result.as_ref().ok().and_then(|done| done.readiness.as_ref());
        let all = own
            .into_iter()
            .chain(self.checked.iter().filter_map(|checked| checked.readiness.as_ref()));
        all.map(|ready| ready.readiness)
    }

    /// Returns an attempt that was refused before anything was sent.
    fn refused(failure: Failure) -> Self {
        Self::ended(Verdict::Refused(failure))
    }

    /// Returns an attempt that ended before anything was sent.
    pub(crate) fn ended(verdict: Verdict) -> Self {
        Self::new(Err(verdict), 0, Vec::new())
    }
}

/// Proven success.
#[derive(Default)]
pub(crate) struct UnitSuccess {
    /// Unspecified if unknown.
    pub(crate) change: v1::Change,
    /// None if the component is not an object.
    pub(crate) object: Option<ObjectRef>,
    /// Fields that would change in a dry run, or have changed if the plan asks for them.
    pub(crate) diff: Vec<FieldDiff>,
    /// Number of further fields that would change.
    pub(crate) diff_left_out: u32,
    /// Fields whose stored value differs from the value sent, if that was checked.
    pub(crate) altered: Vec<FieldDiff>,
    /// Result of the wait for readiness, if the plan asks for one.
    pub(crate) readiness: Option<Ready>,
    /// Design that the object belongs to, if the object was left as it is.
    pub(crate) shared_with: Option<Box<str>>,
    /// Whether the object is unchanged but for the record of who uses it or owns its fields.
    recorded_use: bool,
    /// Whether the object was deleted and created again, or would be.
    pub(crate) recreated: bool,
    /// Whether the object existed, and was not the deployment's own before this write.
    is_adopted: bool,
    /// Evidence for the success.
    pub(crate) evidence: v1::Evidence,
}

impl UnitSuccess {
    /// Returns success without further details.
    pub(crate) fn new(change: v1::Change, object: Option<ObjectRef>) -> Self {
        Self { change, object, ..Self::default() }
    }
}

impl From<Live<'_>> for ObjectRef {
    fn from(live: Live<'_>) -> Self {
        Self { resource_version: live.metadata.resource_version.clone(), ..live.reference() }
    }
}

impl From<&ManifestHead> for ObjectRef {
    fn from(head: &ManifestHead) -> Self {
        Self {
            api_version: head.api_version.clone(),
            kind: head.kind.clone(),
            namespace: head.metadata.namespace.clone().unwrap_or_default(),
            name: head.metadata.name.clone(),
            ..Self::default()
        }
    }
}

/// Object of the design that the plan has no step for.
#[derive(Clone)]
pub(crate) struct LeftOver {
    pub(crate) cluster: ClusterIx,
    pub(crate) object: ObjectRef,
    /// Id of its component; empty if its annotations name none.
    pub(crate) component: String,
    pub(crate) fate: LeftOverResult,
    pub(crate) kept: Option<KeepDecision>,
    pub(crate) warnings: Vec<UserMessage>,
}

/// Result of the search for left-overs.
#[derive(Default)]
pub(crate) struct LeftOverResults {
    pub(crate) found: Vec<LeftOver>,
    /// Whether there was a search.
    pub(crate) is_done: bool,
    /// What it may have missed, one sentence for each cluster.
    pub(crate) warnings: Vec<UserMessage>,
    /// What the Leases should record, by the names of their clusters.
    pub(crate) inventories: BTreeMap<String, KindInventory>,
    /// The clusters on which objects of the design may have been missed.
    pub(crate) unproven: Vec<ClusterIx>,
    /// The clusters on which a prune failed to list a kind that the design has had.
    pub(crate) failed: Vec<ClusterIx>,
    /// The clusters on which the design is only deployed with another default namespace, if it is
    /// nowhere deployed with that of the run.
    pub(crate) elsewhere: Vec<ClusterIx>,
    /// Number of objects of the design's other copies, which are not among `found`.
    pub(crate) of_copies: usize,
    /// The components of adapters that each cluster's record no longer has to name.
    pub(crate) released: Vec<(ClusterIx, RecordedObject)>,
    /// The digest of a preview.
    pub(crate) digest: Option<String>,
}

/// Result for a left-over.
#[derive(Clone)]
pub(crate) enum LeftOverResult {
    /// It is reported and stays.
    Left,
    /// It is gone from the cluster.
    Gone(v1::Change),
    /// It should have been removed, and was not.
    Failed(v1::Outcome, Failure),
}

/// Result of a wait for readiness.
pub(crate) struct Ready {
    pub(crate) readiness: v1::Readiness,
    /// Explanation for people.
    pub(crate) note: Option<String>,
    /// The end of the note, which says why the object is not ready.
    pub(crate) cause: Option<String>,
    /// End of the log of the container that is to blame.
    pub(crate) log: Option<Box<FailureCause>>,
}

impl Ready {
    /// Returns the result for a CRD that is served. Every run waits for that.
    fn served() -> Self {
        Self { readiness: v1::Readiness::Ready, note: None, cause: None, log: None }
    }

    /// Masks `secrets` in a report: a controller's message may repeat values of the object.
    fn masked(
        ReadinessReport { readiness, note, cause, .. }: ReadinessReport,
        secrets: &Secrets,
    ) -> Self {
        let render = |text: Unmasked| secrets.render(&text);
        Self { readiness, note: note.map(render), cause: cause.map(render), log: None }
    }

    /// Does the same for the final report on an object, and adds the log of the container that it
    /// blames.
    async fn with_log(
        cluster: &Cluster,
        mut report: ReadinessReport,
        secrets: impl Fn() -> Secrets,
        stop: &CancellationToken,
    ) -> Self {
        let log = match report.blamed.take() {
            Some(blamed) => stop
                .run_until_cancelled(Box::pin(logs::end(cluster, &blamed, &secrets)))
                .await
                .flatten(),
            None => None,
        };
        let secrets = if report.note.is_some() { secrets() } else { Secrets::default() };
        Self { log: log.map(Box::new), ..Self::masked(report, &secrets) }
    }
}

/// Result for the chart that a unit needs on one cluster.
#[derive(Clone)]
pub(crate) struct PrerequisiteOutcome {
    pub(crate) cluster: ClusterIx,
    /// Namespace that the chart is for.
    pub(crate) namespace: String,
    /// Name of its release; empty if there is none.
    pub(crate) release: String,
    pub(crate) result: Result<NeedDone, NeedFailed>,
}

/// The chart is installed or removed, as it should be.
#[derive(Clone)]
pub(crate) struct NeedDone {
    pub(crate) change: v1::Change,
    pub(crate) note: UserMessage,
}

/// The work on the chart failed.
#[derive(Clone)]
pub(crate) struct NeedFailed {
    pub(crate) outcome: UnitOutcome,
    pub(crate) failure: Failure,
}

impl PrerequisiteOutcome {
    /// Returns a result that an earlier owner of the run has recorded.
    pub(crate) fn recorded(plan: &Plan, recorded: &v1::PrerequisiteResult) -> Option<Self> {
        let outcome = match recorded.outcome() {
            v1::Outcome::Cancelled => UnitOutcome::Cancelled,
            v1::Outcome::Indeterminate => UnitOutcome::Indeterminate,
            _ => UnitOutcome::Failed,
        };
        Some(Self {
            cluster: plan.clusters.position(|name| *name == recorded.cluster)?,
            namespace: recorded
                .chart
                .as_ref()
                .map(|chart| chart.namespace.clone())
                .unwrap_or_default(),
            release: recorded.release.clone(),
            result: match &recorded.error {
                None => Ok(NeedDone {
                    change: recorded.change(),
                    note: UserMessage::recorded(&recorded.note, &recorded.named_options),
                }),
                Some(error) => Err(NeedFailed { outcome, failure: Failure::recorded(error) }),
            },
        })
    }

    /// Returns a failure without further details.
    pub(crate) fn failed(cluster: ClusterIx, outcome: UnitOutcome, failure: Failure) -> Self {
        let result = Err(NeedFailed { outcome, failure });
        Self { cluster, namespace: String::new(), release: String::new(), result }
    }
}

/// Results for what a unit needs, one entry per cluster.
pub(crate) type Needs = Vec<PrerequisiteOutcome>;

/// Carries out attempts, and prepares what they need.
pub(crate) trait Actions: Send + Sync + 'static {
    /// Prepares what a unit needs before its first attempt. If `stop` is cancelled it ends early,
    /// but cleanly.
    fn prepare(
        self: Arc<Self>,
        step: StepIx,
        target: Target,
        stop: CancellationToken,
    ) -> impl Future<Output = Needs> + Send + 'static;

    /// Makes one attempt and waits for its end.
    fn attempt(
        self: Arc<Self>,
        order: AttemptRequest,
    ) -> impl Future<Output = AttemptResult> + Send + 'static;

    /// Reverts what the run has changed on the order's target. The change is unspecified if
    /// there was nothing to revert, as always where nothing is written.
    fn roll_back(
        self: Arc<Self>,
        _: AttemptRequest,
    ) -> impl Future<Output = AttemptResult> + Send + 'static {
        ready(AttemptResult::nothing_to_revert())
    }

    /// Finds out, without changing anything, whether [`roll_back`](Self::roll_back) would leave the
    /// object as it is. That is a failure.
    fn check_rollback(
        self: Arc<Self>,
        _: AttemptRequest,
    ) -> impl Future<Output = AttemptResult> + Send + 'static {
        ready(AttemptResult::nothing_to_revert())
    }

    /// Returns when a rollback deals with a unit that the run has changed.
    fn reversal(&self, _: StepIx, _: Target) -> Reversal {
        Reversal::Last
    }

    /// Reports whether the run has created a step's object on some cluster, so that a rollback
    /// deletes it.
    fn has_created(&self, _: StepIx) -> bool {
        false
    }

    /// Returns those of the objects that an undeploy or a rollback is about to delete which give
    /// the run its rights.
    fn own_rights(self: Arc<Self>) -> impl Future<Output = Arc<OwnRights>> + Send + 'static {
        ready(Arc::default())
    }

    /// Notes that a unit of an undeploy or a rollback has not succeeded, so that what its object
    /// needs stays too.
    fn not_removed(&self, _: StepIx, _: Target, _: Option<&KeepDecision>) {}

    /// Waits until what was restored on the order's target is ready.
    fn await_restored(
        self: Arc<Self>,
        _: AttemptRequest,
    ) -> impl Future<Output = AttemptResult> + Send + 'static {
        ready(AttemptResult::nothing_to_revert())
    }

    /// Looks once more at the objects that were ready, and reports those that are not any more.
    fn last_look(
        self: Arc<Self>,
        _: CancellationToken,
        _: mpsc::UnboundedSender<Update>,
    ) -> impl Future<Output = ()> + Send + 'static {
        ready(())
    }

    /// Cleans up what a unit that succeeded no longer needs.
    fn clear_up(
        self: Arc<Self>,
        progress: ProgressReporter,
    ) -> impl Future<Output = Needs> + Send + 'static;

    /// Reports whether no cluster has a record of an earlier run of the design, so that no
    /// left-overs are expected.
    fn is_first_run(&self) -> bool {
        false
    }

    /// Returns the objects whose data the run deleted, or would delete in a preview.
    fn deleted_data(&self) -> Vec<v1::DeletedData> {
        Vec::new()
    }

    /// Runs the hooks that are no steps of the plan, if their event has come, and reports each.
    fn recorded_hooks(
        self: Arc<Self>,
        _: Moment,
        _: CancellationToken,
        _: mpsc::UnboundedSender<HookReport>,
    ) -> impl Future<Output = ()> + Send + 'static {
        ready(())
    }

    /// Records in the clusters, which are in these states, what later runs need to know of the
    /// hooks. Returns warnings. The flag states that the design has no objects beside those of the
    /// plan.
    fn end_hooks(
        self: Arc<Self>,
        _: Clusters<v1::DeploymentState>,
        _: bool,
    ) -> impl Future<Output = Vec<UserMessage>> + Send + 'static {
        ready(Vec::new())
    }

    /// Prunes the left-overs that depend on objects which the steps of an undeploy are about to
    /// remove.
    fn before_steps(
        self: Arc<Self>,
        _: CancellationToken,
    ) -> impl Future<Output = LeftOverResults> + Send + 'static {
        ready(LeftOverResults::default())
    }

    /// Reports or removes the objects that the plan no longer has, after every step has ended with
    /// this verdict.
    fn left_overs(
        self: Arc<Self>,
        verdict: v1::Verdict,
        stop: CancellationToken,
    ) -> impl Future<Output = LeftOverResults> + Send + 'static;
}

/// Returns the end of a list in a message, such as `, and 3 more`; empty if nothing is left out.
fn and_more(separator: &str, left_out: usize) -> String {
    if left_out == 0 { String::new() } else { format!("{separator}and {left_out} more") }
}

/// Returns the kind of an object, in order to list it.
fn kind_of(subject: &Subject<'_>, resource: &Resource) -> Kind {
    Kind {
        api_version: subject.api_version.into(),
        kind: subject.kind.into(),
        resource: resource.clone(),
    }
}
