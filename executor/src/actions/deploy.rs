//! Deploys a step's object to a cluster: leaves it if it is as planned, and else applies it and
//! waits for it.

mod complete;
mod unit;
mod writer;

use std::{collections::HashSet, sync::Arc};

use parking_lot::Mutex;
use switchyard_proto::v1::{self, Evidence};
use switchyard_service::message::UserMessage;

use self::{unit::DeployUnit, writer::Writes};
use super::{
    AttemptResult, UnitSuccess,
    apply::{
        self, ApplyOutcome, NoRemedyReason, foreign,
        hold::{self, UntouchedObject},
    },
    context::Context,
    diff,
    expected::Expectations,
    namespaces::Namespaces,
    rollback::Formers,
    shared_map::{self, SharedMap},
    task::{ObjectTask, after_lost_response, done},
    wait,
};
use crate::{
    kubernetes::objects::{Change, apply::AppliedObject, look_back},
    plan::{ClusterIx, StepIx, Work},
    policy::{
        diff::changes::FieldDiff,
        proof::DESIGN_VERSION,
        responses::{
            Reason,
            classify::{self, Verdict},
        },
    },
};

/// What a deployment remembers of its writes.
pub(super) struct Deploy {
    units: SharedMap<(StepIx, ClusterIx), DeployUnit>,
    /// The existing CRDs that the run has changed.
    updated_crds: Mutex<HashSet<(StepIx, ClusterIx)>>,
    namespaces: Namespaces,
    /// Objects as they were before the run, if it may have to revert them.
    pub(super) formers: Formers,
}

impl Deploy {
    pub(super) fn new(cx: &Context) -> Self {
        Self {
            units: Mutex::default(),
            updated_crds: Mutex::default(),
            namespaces: Namespaces::default(),
            formers: Formers::recorded(cx),
        }
    }

    /// Makes one attempt at the object. An error means that nothing was written.
    pub(super) async fn object(
        &self,
        mut task: ObjectTask<'_>,
        expected: &Expectations,
    ) -> Result<AttemptResult, Verdict> {
        if let Some(left) = hold::look(&mut task).await? {
            return Ok(leave(&task, *left).await);
        }
        if let Some(left) = Box::pin(foreign::look(&task)).await? {
            return Ok(leave(&task, *left).await);
        }
        let as_planned = task.proven().filter(|_| self.is_proof_current(&task));
        if let Some(seen) = as_planned.filter(|seen| seen.tracking == Some(task.wanted_tracking()))
        {
            return Ok(leave(&task, UntouchedObject::listed(seen)).await);
        }
        keep_design_version(&mut task).await;
        if task.options().report_diff {
            task.read_former_secrets().await;
        }
        let unit = shared_map::entry(&self.units, task.unit());
        // The object that the caller observed is gone if an earlier attempt has deleted it to
        // recreate it. A hook may have too.
        if !unit.has_deleted() && !task.cx.is_after_a_hook(task.at) {
            expected.bind(&mut task, unit.is_touched()).await?;
        }
        unit.touch(true);
        let former = self.formers.remember(&task).await?;

        let mut attempt = self.write(&task, &unit).await;

        let Ok(done) = &mut attempt.result else { return Ok(attempt) };
        if let Some(former) = former {
            former.note_write(task.order, done);
        }
        // Only the tracking annotation had to be written, which a dry run does not count as a
        // change either.
        if as_planned.is_some() && done.change == v1::Change::Configured && !done.recreated {
            done.change = v1::Change::Unchanged;
            done.recorded_use = true;
        }
        if done.change == v1::Change::Unchanged && task.order.attempt == 1 {
            unit.touch(false);
        }
        if done.change == v1::Change::Configured && task.object.head.is_crd() {
            self.updated_crds.lock().insert(task.unit());
        }
        Ok(attempt)
    }

    /// Reports whether the run has changed the CRD of the object's kind.
    fn has_updated_crd(&self, task: &ObjectTask<'_>) -> bool {
        let updated = self.updated_crds.lock();
        task.object.kind_by.is_some_and(|crd| updated.contains(&(crd, task.at)))
    }

    /// Reports whether what a list has proven of the object still holds: neither the step itself
    /// nor anything that it comes after may have changed the cluster since.
    fn is_proof_current(&self, ObjectTask { cx, order, at, .. }: &ObjectTask<'_>) -> bool {
        let steps = &cx.plan.steps;
        let units = self.units.lock();
        let is_touched = |before: StepIx| {
            matches!(steps[before].first(), Work::Adapter(_))
                || units.get(&(before, *at)).is_some_and(|unit| unit.is_touched())
        };
        let step = &steps[order.step];
        // A change of what an object merely uses does not change the object.
        let is_only_used = |before: &StepIx| {
            step.object_on(*at)
                .is_some_and(|object| object.refers_to.iter().any(|used| used.by == *before))
                && !step.depends_on.contains(before)
        };
        let may_have_changed =
            step.before().filter(|before| is_touched(*before)).any(|before| !is_only_used(&before));
        let is_first = order.attempt == 1 && order.lost_since.is_none();
        is_first && step.chart.is_none() && !may_have_changed && !cx.is_after_a_hook(*at)
    }

    /// Applies the object, completes the records on it, and waits for it.
    async fn write(&self, task: &ObjectTask<'_>, unit: &Arc<DeployUnit>) -> AttemptResult {
        let mut writes = Writes::new(unit.clone());
        let ApplyOutcome { mut outcome, shared_with, has_conflicted } =
            match apply::apply(task, &mut writes).await {
                Ok(sent) => sent,
                Err(NoRemedyReason::Paused(left)) => return leave(task, *left).await,
                Err(NoRemedyReason::NotMigrated(verdict)) => {
                    return AttemptResult::new(Err(*verdict), writes.sent, Vec::new());
                }
            };
        if shared_with.is_some() || outcome.result.is_ok() {
            self.formers.set_shared(task, shared_with.is_some());
        }
        outcome.result = match outcome.result {
            Ok(applied) if complete::is_needed(&applied) => {
                Box::pin(complete::apply(
                    task,
                    unit,
                    applied,
                    has_conflicted,
                    &mut outcome.warnings,
                ))
                .await
            }
            result => result,
        };
        let recreated =
            (writes.sent > 1 || task.order.attempt > 1) && unit.include_earlier(&mut outcome);
        let changed =
            outcome.result.as_ref().map_or_else(|_| unit.change(), |applied| Some(applied.change));
        let result = match outcome.result {
            Ok(applied) => {
                let recorded_use = applied.only_records
                    || (shared_with.is_none()
                        && self.formers.has_changed_only_ownership(task, &applied));
                let altered = altered(task, &applied, &mut outcome.warnings);
                let (diff, diff_left_out) =
                    diff::written(task, &applied, &mut outcome.warnings).await;
                if !task.is_awaited() {
                    outcome.warnings.extend(wait::stuck_pod(task, &applied).await.map(Into::into));
                }
                let evidence =
                    if shared_with.is_some() { Evidence::Read } else { Evidence::Written };
                let done = wait::conclude(task, applied, evidence, shared_with.as_deref()).await;
                done.map(|done| UnitSuccess { recorded_use, altered, diff, diff_left_out, ..done })
            }
            Err(verdict) => Box::pin(self.after_failure(task, verdict)).await,
        };
        let is_adopted = unit.has_adopted();
        let result = result.map(|done| UnitSuccess { shared_with, recreated, is_adopted, ..done });
        let changed = changed
            .filter(|change| *change != Change::Unchanged && result.is_err())
            .map(Into::into);
        AttemptResult {
            took: writes.took,
            changed,
            ..AttemptResult::new(result, writes.sent, outcome.warnings)
        }
    }

    /// Returns what becomes of a failed apply. It is a success if an earlier attempt, whose
    /// response was lost, was carried out.
    async fn after_failure(
        &self,
        task: &ObjectTask<'_>,
        verdict: Verdict,
    ) -> Result<UnitSuccess, Verdict> {
        let verdict = match verdict {
            Verdict::Refused(missing)
                if missing.reason == Reason::NamespaceNotFound
                    && task.options().create_namespaces =>
            {
                let deadline = task.order.response_deadline;
                return Err(self
                    .namespaces
                    .create(task.cx, task.at, &task.subject, deadline, missing)
                    .await);
            }
            verdict => task.refine(verdict),
        };
        match verdict {
            Verdict::Refused(failure) if task.order.lost_since.is_some() => {
                let seen = look_back::applied(task.cluster, &task.patch(false).await).await;
                Ok(done(&task.subject, after_lost_response(seen, failure)?, Evidence::Read))
            }
            Verdict::Refused(failure)
                if failure.reason == Reason::Invalid && self.has_updated_crd(task) =>
            {
                Err(classify::invalid_after_crd_update(failure))
            }
            verdict => Err(verdict),
        }
    }
}

/// Leaves the object as it is, and waits for it as for one that was written.
async fn leave(
    task: &ObjectTask<'_>,
    UntouchedObject { applied, evidence, warnings, .. }: UntouchedObject,
) -> AttemptResult {
    AttemptResult::new(wait::conclude(task, applied, evidence, None).await, 0, warnings)
}

/// Keeps the version of the design on an object that is written although it is as planned: it names
/// the version that last changed the object.
async fn keep_design_version(task: &mut ObjectTask<'_>) {
    let Some(version) = task.seen.and_then(|seen| seen.design_version.as_deref()) else { return };
    if let Some(mut manifest) = task.parsed_manifest().await
        && !manifest["metadata"]["annotations"][DESIGN_VERSION].is_null()
    {
        manifest["metadata"]["annotations"][DESIGN_VERSION] = version.into();
        task.send_instead(&manifest);
    }
}

/// Returns the fields that the API server has stored with other values, if the plan asks for them.
fn altered(
    task: &ObjectTask<'_>,
    applied: &AppliedObject,
    warnings: &mut Vec<UserMessage>,
) -> Vec<FieldDiff> {
    if !task.options().report_altered || applied.change == Change::Unchanged {
        return Vec::new();
    }
    serde_json::from_slice(&applied.body)
        .map(|after| diff::altered(task, &after, warnings))
        .unwrap_or_default()
}
