//! The actions of a comparison: they compare each step's object with what a cluster has, and change
//! nothing.
//!
//! What the lists prove to be as planned needs no request. For the others the API server computes
//! the differences itself, in a dry run of the apply. Where it refuses that, as without permission
//! to patch, the object is compared field by field. Whether it would accept an object that is
//! absent, or that it has refused, is asked as in a dry run.

use std::sync::Arc;

use itertools::Itertools as _;
use serde_json::Value;
use switchyard_proto::v1::{self, Evidence, Standing};
use switchyard_service::{message, message::UserMessage};
use tokio_util::sync::CancellationToken;

use super::{
    Actions, AttemptRequest, AttemptResult, LeftOverResults, Needs, Observed, ProgressReporter,
    UnitSuccess, and_more,
    apply::{
        conflict::{self, SharedObject},
        foreign,
        hold::{self, UntouchedObject},
    },
    contents::NewObjectContents,
    context::Context,
    diff::{self, describe_owner},
    direct::DirectActions,
    inventory::{InventoryObject, Signs},
    object_dry_run::{request, schema::CrdSchemas, try_object},
    prune::Pruner,
    task::{
        ObjectTask,
        adoption::{self, Permission},
        done, unchanged,
    },
    wait,
};
use crate::{
    kubernetes::client::discovery::Absence,
    plan::{AdapterWork, ClusterIx, DirectObject, StepIx, Target, Work},
    policy::{
        diff::{changes::FieldDiff, owners},
        ownership::{Owner, is_of_a_design},
        proof::DESIGN_VERSION,
        responses::{
            Failure, Reason, capped,
            classify::{self, Verdict, lacks_rights},
        },
        write::{self, Resolution},
    },
    wire::Metadata,
};

/// Maximum number of fields that a message names.
const NAMED: usize = 3;

/// Compares the direct steps of one plan, and the objects of adapter steps.
pub(crate) struct Compare {
    direct: DirectActions,
    schemas: CrdSchemas,
    contents: NewObjectContents,
}

/// Differences between an object and the plan.
#[derive(Default)]
struct Differences {
    fields: Vec<FieldDiff>,
    left_out: u32,
    warnings: Vec<UserMessage>,
    /// The one of the warnings that says that the API server has refused the object.
    refusal: Option<String>,
}

impl Actions for Compare {
    /// Charts are not compared.
    async fn prepare(self: Arc<Self>, _: StepIx, _: Target, _: CancellationToken) -> Needs {
        Needs::new()
    }

    async fn attempt(self: Arc<Self>, order: AttemptRequest) -> AttemptResult {
        let Target::Cluster(at) = order.target else {
            unreachable!("steps are compared on clusters")
        };
        let mut attempt = match self.direct.cx.work(&order) {
            Work::Direct(object) | Work::Adapter(AdapterWork { object: Some(object), .. }) => {
                self.object(object, at, &order).await
            }
            Work::Hook(hook) => Box::pin(self.direct.hooks_on(at).step(hook, &order)).await,
            Work::Adapter(AdapterWork { object: None, .. }) => {
                let text = "cannot be compared: the component is not a Kubernetes object, and \
                            only its adapter knows its state";
                unknown(Failure::new(Reason::KindUnknown, text))
            }
        };
        self.contents.add(&self.direct, at, &order, &mut attempt).await;
        self.direct.show((order.step, at), &mut attempt).await;
        attempt
    }

    async fn clear_up(self: Arc<Self>, _: ProgressReporter) -> Needs {
        Needs::new()
    }

    fn deleted_data(&self) -> Vec<v1::DeletedData> {
        self.direct.cx.state.deleted_data()
    }

    async fn left_overs(
        self: Arc<Self>,
        verdict: v1::Verdict,
        stop: CancellationToken,
    ) -> LeftOverResults {
        Pruner::new(&self.direct, &stop).after_steps(verdict).await
    }
}

impl Compare {
    pub(crate) fn new(direct: DirectActions) -> Self {
        Self { direct, schemas: CrdSchemas::default(), contents: NewObjectContents::default() }
    }

    async fn object(
        &self,
        object: &DirectObject,
        at: ClusterIx,
        order: &AttemptRequest,
    ) -> AttemptResult {
        let cx = &self.direct.cx;
        let mut attempt = self.compared(object, at, order).await;
        if cx.is_of_an_adapter(order) {
            return attempt;
        }
        let Some(observed) = attempt.observed.as_mut() else { return attempt };

        let refusal = observed.refusal.take();
        if observed.standing == Standing::Differs {
            self.schemas.note_change((order.step, at));
        }
        if observed.standing == Standing::Absent || refusal.is_some() {
            let tried = try_object(&self.direct, &self.schemas, (object, at), order).await;
            let lacks_rights =
                tried.result.as_ref().is_err_and(|verdict| lacks_rights(verdict.failure()));
            match tried.result {
                Err(Verdict::Refused(failure)) if !lacks_rights => {
                    observed.would_fail = Some(failure)
                }
                Err(Verdict::Again { failure, .. })
                    if failure.reason == Reason::NamespaceTerminating =>
                {
                    observed.would_fail = Some(failure)
                }
                Ok(done) if done.recreated => attempt.warnings.extend(tried.warnings),
                Ok(_) | Err(_) => {
                    // Those who deploy may have more rights than those who compare.
                    self.direct.predict((order.step, at), observed.would_fail.is_some());
                    return attempt;
                }
            }
            attempt.warnings.retain(|warning| Some(&warning.text) != refusal.as_ref());
        }
        attempt
    }

    async fn compared(
        &self,
        object: &DirectObject,
        at: ClusterIx,
        order: &AttemptRequest,
    ) -> AttemptResult {
        let cx = &self.direct.cx;
        let head = &object.head;
        let attempt = Box::pin(self.direct.attempt(
            (object, at),
            order,
            async |task: ObjectTask<'_>| compare(task).await,
        ))
        .await;
        self.direct.predict(
            (order.step, at),
            attempt.observed.as_ref().is_some_and(|observed| observed.would_fail.is_some()),
        );
        let (Err(verdict), None) = (&attempt.result, &attempt.observed) else { return attempt };
        let failure = verdict.failure().clone();
        // An object of a kind that no version serves does not exist.
        if failure.reason == Reason::KindUnknown
            && let Ok(Absence::Proven) =
                cx.cluster(at).absence(&head.api_version, &head.kind, order.response_deadline).await
        {
            let record = cx.cluster(at).record.get();
            if let Some(is_as_planned) =
                record.and_then(|record| record.acknowledged.is_as_planned(cx.work(order)))
            {
                self.direct.predict((order.step, at), false);
                return acknowledged(cx, object, is_as_planned);
            }
            let unserved = classify::kind_unknown(&cx.subject(object, cx.cluster(at)), None, None);
            let is_provided = matches!(verdict, Verdict::Unknown(_));
            return absent(
                cx,
                object,
                &if is_provided { unserved.failure() } else { &failure }.message,
            );
        }
        if matches!(verdict, Verdict::Again { .. }) {
            attempt
        } else {
            AttemptResult { warnings: attempt.warnings, ..unknown(failure) }
        }
    }
}

/// Returns the failure of an apply that changes a field of another manager and may not take it
/// over.
fn conflict(task: &ObjectTask<'_>, metadata: &Metadata, diff: &[FieldDiff]) -> Option<Failure> {
    if task.is_of_an_adapter() {
        return None;
    }

    let options = task.options();
    let overwritten = task.overwritten_in(metadata);
    let changed =
        diff.iter().filter(|field| !field.before.text.is_empty() && !field.after.text.is_empty());
    let mut managers = changed.filter_map(|field| Some(&field.changed_by.as_ref()?.manager));
    let manager = managers.find(|manager| !is_of_a_design(manager) && !overwritten.has(manager))?;
    let conflict = write::ApplyConflictFacts {
        with_others: true,
        may_force: options.force_conflicts,
        ..Default::default()
    };
    let text =
        message!("it conflicts with the field manager {manager}; {}", classify::resolve_conflict());
    (write::resolve(conflict, options.existing(), &task.object.head) != Resolution::Force)
        .then(|| Failure::new(Reason::Conflict, text.map(capped)))
}

/// Compares the object. This asks what a deployment asks, in the same order: whether the object is
/// proven to be as planned, whether it is held back, whether it is another design's, and what the
/// apply would change.
pub(super) async fn compare(mut task: ObjectTask<'_>) -> Result<AttemptResult, Verdict> {
    let seen = task.listed().await;
    if let Some(seen) = seen.filter(|seen| seen.is_proven && !seen.signs.is_paused) {
        let warnings =
            wait::not_ready(&task, || seen.object()).await.into_iter().map(Into::into).collect();
        return Ok(
            UntouchedObject { warnings, ..UntouchedObject::listed(seen) }.into_attempt(&task)
        );
    }
    let cx = task.cx;
    let name = task.name();
    let live = match seen.and_then(InventoryObject::object) {
        Some(listed) => Some(listed),
        None => task.read().await?,
    };
    let Some(live) = live else {
        return Ok(absent(cx, task.object, format!("{name} does not exist")));
    };
    task.signs = (!task.is_of_an_adapter())
        .then(|| Signs::of(&task.object.manifest, &live, &cx.manager, false));
    task.tracking = task.tracking.take().or_else(|| seen.and_then(|seen| seen.tracking.clone()));
    let task = &task;
    let metadata = serde_json::from_value::<Metadata>(live["metadata"].clone());
    let metadata = metadata
        .map_err(|_| classify::unexpected_response(&task.subject, "it is not an object"))?;
    let differs = |standing,
                   text: UserMessage,
                   Differences { fields: diff, left_out: diff_left_out, warnings, refusal },
                   would_fail| {
        let object = done(&task.subject, unchanged(metadata.clone()), Evidence::Read).object;
        let token = cx.token(task.object, Some(&live));
        let observed = Observed {
            token,
            standing,
            object,
            diff,
            diff_left_out,
            would_fail,
            refusal,
            ..Observed::default()
        };
        Ok(AttemptResult { warnings, ..not_as_planned(text, observed) })
    };
    if metadata.deletion_timestamp.is_some() {
        return differs(
            Standing::BeingDeleted,
            message!("{name} is being deleted"),
            Differences::default(),
            Some(classify::being_deleted(&task.subject).failure().clone()),
        );
    }
    if !task.is_of_an_adapter()
        && let Ok(Some(left)) = hold::decide(task, &live)
    {
        return Ok(left.into_attempt(task));
    }
    match Box::pin(foreign::refuse_of_copy(task))
        .await
        .and(Box::pin(foreign::of_unowned(task, &live)).await)
    {
        Ok(Some(left)) => return Ok(left.into_attempt(task)),
        Err(Verdict::Refused(failure))
            if matches!(failure.reason, Reason::NotOurs | Reason::OwnedByDesign) =>
        {
            let text = failure.message.clone();
            return differs(Standing::Differs, text, Differences::default(), Some(failure));
        }
        Ok(None) | Err(_) => {}
    }
    if let Owner::Design(other) = task.owner(&metadata)
        && !task.is_protected()
    {
        if write::may_share(task.options().existing(), &task.object.head)
            && let Ok(SharedObject { applied, with, .. }) =
                conflict::share(task, other, Failure::new(Reason::OwnedByDesign, "")).await
        {
            let attempt =
                UntouchedObject { applied, ..UntouchedObject::read(task, &live, Vec::new()) }
                    .into_attempt(task);
            return Ok(AttemptResult {
                result: attempt.result.map(|done| UnitSuccess { shared_with: Some(with), ..done }),
                ..attempt
            });
        }
        let owner = task.describe(other).await;
        let text = format!("{name} belongs to {owner}");
        if !task.takes_objects() {
            let no_causes = Failure::new(Reason::OwnedByDesign, "");
            let refusal = classify::owned_by_design(&task.subject, &owner, &[], no_causes);
            let would_fail = Some(refusal.failure().clone());
            return differs(
                Standing::OfAnotherDesign,
                text.into(),
                Differences::default(),
                would_fail,
            );
        }
        return differs(
            Standing::OfAnotherDesign,
            text.into(),
            differences(task, &live).await?,
            None,
        );
    }
    let mut differences = differences(task, &live).await?;
    if differences.fields.is_empty() {
        let not_ready = wait::not_ready(task, || Some(live.clone())).await;
        differences.warnings.extend(not_ready.map(Into::into));
        let mut attempt =
            UntouchedObject::read(task, &live, differences.warnings).into_attempt(task);
        if let Some(observed) = &mut attempt.observed {
            observed.refusal = differences.refusal;
        }
        return Ok(attempt);
    }
    for field in &mut differences.fields {
        field.changed_by = owners::owner(&live, &field.path_before).map(Box::new);
    }
    let text = format!("{name} differs: {}", describe(&differences));
    let would_fail = conflict(task, &metadata, &differences.fields);
    let adoption = adoption::of_preview(task, &metadata);
    differences.warnings.extend(adoption.map(adoption::warning));

    let mut attempt = differs(Standing::Differs, text.into(), differences, would_fail)?;
    if let Some(observed) = &mut attempt.observed {
        observed.adopts_if_approved = adoption == Some(Permission::Proposed);
    }
    Ok(attempt)
}

/// Has the API server compute what applying the object would change, conflicts included.
async fn differences(task: &ObjectTask<'_>, live: &Value) -> Result<Differences, Verdict> {
    task.read_former_secrets().await;
    let by_field = |warnings| {
        let (fields, left_out) = diff::by_field(task, live);
        Differences { fields, left_out, warnings, refusal: None }
    };
    if task.is_of_an_adapter() {
        return Ok(by_field(Vec::new()));
    }
    let mut outcome = request::send(task, true, Some(live.clone())).await;
    match outcome.result {
        Ok(result) => {
            // A new version of the design is no reason to write.
            let version = format!("metadata.annotations[\"{DESIGN_VERSION}\"]");
            let fields = result.diff.into_iter().filter(|field| field.path != version).collect();
            Ok(Differences {
                fields,
                left_out: result.diff_left_out,
                warnings: outcome.warnings,
                refusal: None,
            })
        }
        Err(Verdict::Refused(failure)) if lacks_rights(&failure) => {
            let warning = "compared field by field, because the credentials may not patch it";
            outcome.warnings.push(warning.into());
            Ok(by_field(outcome.warnings))
        }
        Err(Verdict::Refused(failure)) => {
            let warning = message!(
                "compared field by field, because the API server refuses to apply it: {}",
                failure.message
            );
            outcome.warnings.push(warning.clone());
            Ok(Differences { refusal: Some(warning.text), ..by_field(outcome.warnings) })
        }
        Err(verdict) => Err(verdict),
    }
}

fn absent(cx: &Context, object: &DirectObject, text: impl Into<UserMessage>) -> AttemptResult {
    not_as_planned(
        text,
        Observed {
            token: cx.token(object, None),
            standing: Standing::Absent,
            ..Observed::default()
        },
    )
}

/// Returns the result for a component that only its adapter knows, by what that has last
/// acknowledged.
fn acknowledged(cx: &Context, object: &DirectObject, is_as_planned: bool) -> AttemptResult {
    let token = cx.token(object, None);
    if !is_as_planned {
        let text = "it differs from what its adapter has last acknowledged; the cluster does not \
                    serve its kind";
        return not_as_planned(
            text,
            Observed { token, standing: Standing::Differs, ..Observed::default() },
        );
    }
    let observed = Observed { token, standing: Standing::AsAsked, ..Observed::default() };
    let warning = "compared with what its adapter has last acknowledged, because the cluster does \
                   not serve its kind";
    AttemptResult::of_change(v1::Change::Unchanged).with_warning(warning).with_observed(observed)
}

fn not_as_planned(text: impl Into<UserMessage>, observed: Observed) -> AttemptResult {
    let failure = Failure::new(Reason::NotAsAsked, text.into().map(capped));
    AttemptResult::refused(failure).with_observed(observed)
}

fn unknown(failure: Failure) -> AttemptResult {
    let observed = Observed { standing: Standing::Unknown, ..Observed::default() };
    AttemptResult::ended(Verdict::Unknown(failure)).with_observed(observed)
}

/// Describes the first differences, such as `spec.replicas is 5, planned: 3`, each with who wrote
/// it.
fn describe(Differences { fields, left_out, .. }: &Differences) -> String {
    let mut named = fields.iter().take(NAMED).map(|field| {
        let by = field.changed_by.as_deref().map(describe_owner).unwrap_or_default();
        format!(
            "{} is {}, planned: {}{by}",
            field.path,
            field.before.in_sentence(),
            field.after.in_sentence()
        )
    });
    let more = and_more("; ", fields.len().saturating_sub(NAMED) + *left_out as usize);
    named.join("; ") + &more
}
