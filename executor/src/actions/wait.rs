//! Waits until an object that was written, or left as it is, is served or ready.

use std::{collections::HashSet, time::SystemTime};

use serde_json::Value;
use switchyard_proto::{
    hooks::Phase,
    v1::{Evidence, Readiness},
};
use tokio::time::{Duration, Instant, sleep};

use super::{
    Ready, UnitSuccess,
    context::Context,
    inventory::{Inventory, InventoryObject},
    manifests, new_volume,
    output::Output,
    ready_observations::ReadyObservation,
    task::{ObjectTask, done},
};
use crate::{
    kubernetes::objects::{
        Change,
        apply::{self, AppliedObject},
        crd, diagnosis,
        look_back::{self, Dated},
        readiness::{self, ReadinessReport, ReadinessTarget},
    },
    mask::Secrets,
    plan::{ClusterIx, StepIx},
    policy::{
        fields::{self, Policy},
        readiness::{AwaitedWrite, Stop, is_assumed_ready_in, is_custom, restarts},
        responses::{Reason, classify::Verdict},
    },
};

/// Time that a controller gets to observe a write, where the run does not wait for readiness.
const TO_OBSERVE: Duration = Duration::from_secs(2);
/// Time limit for the dry run that asks the webhooks about an object that is not ready.
const LONGEST_DRY_RUN: Duration = Duration::from_secs(5);

/// Waits until a CRD is served and, if the plan asks for that, until any other object is ready.
/// Returns the step's success. `shared_with` is the other design that the object belongs to.
pub(super) async fn conclude(
    task: &ObjectTask<'_>,
    applied: AppliedObject,
    evidence: Evidence,
    shared_with: Option<&str>,
) -> Result<UnitSuccess, Verdict> {
    let waits = task.is_awaited();
    if waits {
        let changed = (applied.change != Change::Unchanged).then(Instant::now);
        task.cx.changed.lock().insert(task.unit(), changed);
    }
    let readiness = if task.object.head.is_crd() {
        Box::pin(until_served(task, evidence)).await?;
        note_conversion(task);
        waits.then(Ready::served)
    } else if waits {
        Some(
            Box::pin(until_ready(task, &applied, shared_with.unwrap_or(&task.cx.plan.design.id)))
                .await,
        )
    } else {
        new_volume::until_known(task, &applied).await;
        None
    };
    Ok(UnitSuccess { readiness, ..done(&task.subject, applied, evidence) })
}

/// Has the last look check a CRD that has a conversion webhook, or had one. That webhook may be
/// deployed after the CRD.
pub(super) fn note_conversion(task: &ObjectTask<'_>) {
    if !task.options().wait_until_ready {
        return;
    }

    let listed =
        task.inventory.seen_before(task.unit()).and_then(|seen| Some((seen, seen.crd.as_ref()?)));
    let has_webhook = match listed {
        Some((_, crd)) if crd.spec.conversion.has_webhook() => true,
        Some((seen, _)) if seen.is_proven => false,
        _ => str::from_utf8(&task.object.manifest).is_ok_and(|json| json.contains(r#""Webhook""#)),
    };
    if has_webhook {
        task.cx.ready_observations.note(task.unit(), ReadyObservation::at(Instant::now()));
    }
}

/// Reports whether a deployment means the object of a step to be stopped in this way.
pub(super) fn is_intended(cx: &Context, (step, at): (StepIx, ClusterIx), stop: Stop) -> bool {
    let Some(object) = cx.plan.steps[step].object_on(at) else { return true };
    // A rollback restores another manifest than that of the plan.
    if cx.state.is_rolling_back() {
        return true;
    }

    let leaves_replicas = || {
        cx.manifests.has_autoscaler(object, at)
            || Policy::of(&object.manifest).ignored.contains(&fields::replicas())
    };
    // To a rollout, a workload without pods is no failure of the version, but an unknown result.
    if stop == Stop::ScaledToZero && (cx.earlier.is_of_rollout || leaves_replicas()) {
        return true;
    }
    stop.is_declared_in(&manifests::parse(object))
}

/// Returns when the run has last changed a ConfigMap or Secret that the object uses.
fn settings_changed(task: &ObjectTask<'_>) -> Option<Instant> {
    let changed = task.cx.changed.lock();
    let settings = task.object.refers_to.iter().filter(|used| {
        let object = task.cx.plan.steps[used.by].object_on(task.at);
        object.is_some_and(|object| matches!(&*object.head.kind, "ConfigMap" | "Secret"))
    });
    settings.filter_map(|used| *changed.get(&(used.by, task.at))?).max()
}

/// Returns what a webhook says against a custom resource that is not ready. The resource may have
/// been stored before the webhook existed, and its operator then ignores it in silence.
async fn denial(task: &ObjectTask<'_>) -> Option<String> {
    let is_asked = is_custom(task.subject.api_version)
        && task.options().require_ready
        && !task.cx.state.is_rolling_back();
    if !is_asked {
        return None;
    }

    let patch = task.patch(false).await;
    let dry_run = apply::try_out(task.cluster, &patch, Instant::now() + LONGEST_DRY_RUN);
    let verdict = task.order.stop.run_until_cancelled(dry_run).await?.err()?;
    let failure = verdict.failure();
    (failure.reason == Reason::WebhookDenied)
        .then(|| format!("in a dry run, {}", failure.message.text))
}

async fn until_served(task: &ObjectTask<'_>, evidence: Evidence) -> Result<(), Verdict> {
    let ObjectTask { cluster, object, order, subject, .. } = task;
    // The list has shown the conditions of an unchanged CRD, and reading it again would take as
    // long as the list. One that is create-only is left without checking that the list is still
    // current.
    let listed = task.seen.filter(|seen| {
        seen.is_proven && evidence == Evidence::Listed && !task.policy.is_create_only
    });
    if let Some(crd) = listed.and_then(|seen| seen.crd.as_ref())
        && crd::is_served(cluster, crd, order.response_deadline).await
    {
        return Ok(());
    }
    order.progress.written();
    crd::served(
        cluster,
        subject.api_version,
        subject.name,
        &object.manifest,
        &order.stop,
        order.deadline,
    )
    .await
}

/// Waits until the object, which is of the design `design_id` if of any, is ready.
async fn until_ready(task: &ObjectTask<'_>, applied: &AppliedObject, design_id: &str) -> Ready {
    let ObjectTask { cx, cluster, order, subject, .. } = task;
    order.progress.written();
    let secrets = || Secrets::around(&task.object.manifest, &cx.secrets);
    let masked = |report: ReadinessReport| {
        let secrets = if report.note.is_some() { secrets() } else { Secrets::default() };
        Ready::masked(report, &secrets)
    };
    let mut written = AwaitedWrite {
        object: serde_json::from_slice(&applied.body).ok(),
        listed: task.inventory.seen_before(task.unit()).and_then(InventoryObject::object),
        // An attempt whose response was lost may have made the change.
        is_unchanged: applied.change == Change::Unchanged && order.lost_since.is_none(),
    };
    let began = Instant::now();
    let keeps_spec = written.keeps_spec();
    let unit = (order.step, order.target);
    if applied.change == Change::Unchanged
        && !applied.only_records
        && cx.earlier.indeterminate.contains(&unit)
    {
        Box::pin(include_earlier_owners(task, &mut written)).await;
    }
    let awaited = ReadinessTarget {
        report: &|report| order.progress.waiting(masked(report)),
        subject: subject.clone(),
        resource: &task.resource,
        design_id,
        written,
        last_repair: &|| {
            keeps_spec.then(|| last_other_change(cx, task.inventory, task.unit(), began)).flatten()
        },
        is_required: cx.plan.lacks_readiness(order.step, Readiness::Unknown),
        is_hook: false,
        is_stop_intended: Some(&|stop| is_intended(cx, task.unit(), stop)),
        extension: cx.plan.extension(),
    };
    if is_assumed_ready_in(&task.object.manifest) {
        return masked(ReadinessReport::READY);
    }

    let lacks_probe = awaited.written.object.as_ref().is_some_and(restarts::lacks_probe);
    let AwaitedWrite { object, listed, .. } = &awaited.written;
    let job =
        if subject.kind == "Job" { object.as_ref().or(listed.as_ref()).cloned() } else { None };
    let wait = readiness::until_ready(cluster, awaited, &order.stop, order.deadline);
    let mut report = match &job {
        Some(object) => {
            let step_id = &cx.plan.steps[order.step].id;
            let show = &|output| order.progress.output(output);
            let output = Output { cx, at: task.at, step_id, object, secrets: &secrets, show };
            Box::pin(output.beside(wait, None)).await
        }
        None => wait.await,
    };
    let is_reported = report.readiness != Readiness::Ready;
    if is_reported && let Some(denial) = Box::pin(denial(task)).await {
        report = report.and(&denial);
    }

    // An object whose status never tells would only make the look after a rollback wait in vain.
    let is_over =
        report.readiness == Readiness::Unknown || (is_reported && cx.state.is_rolling_back());
    if !is_over && readiness::may_lose_readiness(cluster, subject, &task.resource) {
        let changed = (!keeps_spec).then_some(began);
        let settings_changed = if keeps_spec { settings_changed(task) } else { None };
        let ready = Instant::now();
        let observation =
            ReadyObservation { ready, changed, settings_changed, lacks_probe, is_reported };
        cx.ready_observations.note(task.unit(), observation);
    }
    Ready::with_log(cluster, report, secrets, &order.stop).await
}

/// Returns a warning if a StatefulSet was changed, and will never replace a pod of its former
/// version. A run that does not wait would otherwise seem to have repaired it.
pub(super) async fn stuck_pod(task: &ObjectTask<'_>, applied: &AppliedObject) -> Option<String> {
    if applied.change != Change::Configured
        || (task.subject.api_version, task.subject.kind) != ("apps/v1", "StatefulSet")
    {
        return None;
    }
    let mut set: Value = serde_json::from_slice(&applied.body).ok()?;
    if set["status"]["readyReplicas"].as_i64().unwrap_or_default()
        >= set["status"]["replicas"].as_i64()?
    {
        return None;
    }
    let began = Instant::now();
    while set["status"]["observedGeneration"] != set["metadata"]["generation"]
        && began.elapsed() < TO_OBSERVE
    {
        sleep(TO_OBSERVE / 20).await;
        set = task.read().await.ok()??;
    }
    let cause = Box::pin(diagnosis::of(task.cluster, &set))
        .await
        .filter(|diagnosis| diagnosis.is_stuck)?
        .cause?;
    Some(task.secrets(&set).render(&cause.into()))
}

/// Returns why an object that a comparison has found as planned is not ready, if the plan would
/// wait for it.
pub(super) async fn not_ready(
    task: &ObjectTask<'_>,
    object: impl FnOnce() -> Option<Value>,
) -> Option<String> {
    let object = task.is_awaited().then(object)??;
    let now = readiness::of_status(
        task.cluster,
        (&task.subject, &task.resource),
        &object,
        "now",
        task.order.response_deadline,
    );
    let is_stop_intended = &|stop| is_intended(task.cx, task.unit(), stop);
    let stopped = readiness::of_stop(task.cluster, &task.subject, &object, is_stop_intended, "now");
    let ReadinessReport { readiness, note, .. } = match stopped {
        Some(report) => report,
        None => Box::pin(now).await,
    };
    note.filter(|_| readiness != Readiness::Ready).map(|note| task.secrets(&object).render(&note))
}

/// Corrects what is known of an object that was found as planned, if an earlier owner of the run
/// may have written it. Its status may then be from before that write, and so may not count.
async fn include_earlier_owners(task: &ObjectTask<'_>, written: &mut AwaitedWrite) {
    let ObjectTask { cx, cluster, order, subject, resource, .. } = task;
    // Without a generation, or in its first, an object has no status about an earlier one.
    if written
        .object
        .as_ref()
        .is_some_and(|object| object["metadata"]["generation"].as_i64() <= Some(1))
    {
        return;
    }
    let former = cx
        .earlier
        .formers
        .get(&(order.step, order.target))
        .and_then(|former| former.object.as_ref());
    let age = cx.earlier.age(SystemTime::now());
    if former.is_some()
        || !matches!(
            look_back::dated(cluster, subject, resource, &cx.manager, age).await,
            Dated::Before
        )
    {
        // This owner's list was taken after the write.
        written.is_unchanged = false;
        written.listed = former.and_then(|json| serde_json::from_slice(json).ok());
    }
}

/// Returns when the run has last changed another object on a unit's cluster, which may be what the
/// unit's own object lacks. A change that may still come, or that an earlier owner may have made,
/// counts as made at `assumed`.
pub(super) fn last_other_change(
    cx: &Context,
    inventory: &Inventory,
    (own, at): (StepIx, ClusterIx),
    assumed: Instant,
) -> Option<Instant> {
    let changed = cx.changed.lock();
    // These steps do not start before the wait ends.
    let mut later = HashSet::from([own]);
    let mut last = cx.earlier.is_resumed.then_some(assumed);
    for (ix, step) in cx.plan.steps.iter_enumerated() {
        if ix == own || step.before().any(|before| later.contains(&before)) {
            later.insert(ix);
        } else if let Some(hook) = cx.plan.work_for(step, at).and_then(|work| work.hook()) {
            last = last
                .max((hook.phase() <= Phase::Sync && cx.is_after_a_hook(at)).then_some(assumed));
        } else if step.clusters().contains(&at) {
            let is_create_only = || {
                step.object_on(at).is_some_and(|object| Policy::of(&object.manifest).is_create_only)
            };
            let stays =
                |seen: &InventoryObject| seen.is_proven || seen.signs.is_paused || is_create_only();
            let expected =
                || (!inventory.seen_before((ix, at)).is_some_and(stays)).then_some(assumed);
            last = last.max(changed.get(&(ix, at)).copied().unwrap_or_else(expected));
        }
    }
    last
}
