//! Writes a step's object to a cluster, or removes it there.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, Mutex, OnceLock},
};

use bytes::Bytes;
use switchyard_proto::v1::{Evidence, Operation};
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout_at},
};

use super::{
    ADOPTED, Direct, Settled, Task, altered, conflict, done, record_use, removal_attempt, rewritten, roll_back::Former,
    taken_over,
};
use crate::{
    answers::{
        classify::{self, Subject, Verdict},
        failure::{Failure, Reason},
    },
    cluster::{
        Change,
        apply::{self, Applied, Patch},
        definition,
        discovery::Resource,
        look_back::{self, LookBack},
        readiness::{self, Awaited},
        remove,
    },
    core::{
        plan::{self, Plan},
        target::{ClusterIx, StepIx},
    },
    fulfil::{Attempt, Done, Order, Ready},
    mask::Secrets,
    ownership::Owner,
};

/// Namespaces that were created, by cluster and name.
type Created = BTreeMap<(ClusterIx, String), Arc<OnceCell<()>>>;

/// Uid of each object to be removed, as the first attempt saw it, by step and cluster.
type FirstSeen = BTreeMap<(StepIx, ClusterIx), Arc<OnceLock<String>>>;

/// Carries out the direct steps of one plan.
pub(crate) struct Write {
    pub(super) direct: Direct,
    /// Missing namespaces that were created (D14), once each.
    created: Mutex<Created>,
    removed: Mutex<FirstSeen>,
    /// Steps that may have changed something in a cluster in this run.
    pub(super) touched: Mutex<HashSet<(StepIx, ClusterIx)>>,
    /// Objects as they were before the run, if it may have to revert them.
    pub(super) former: Former,
}

impl Write {
    pub(crate) fn new(direct: Direct) -> Self {
        Self {
            direct,
            created: Mutex::default(),
            removed: Mutex::default(),
            touched: Mutex::default(),
            former: Former::default(),
        }
    }

    pub(crate) async fn carry_out(&self, object: &plan::Direct, cluster: ClusterIx, order: &Order) -> Attempt {
        let act = async |task: Task<'_>| match self.direct.plan.operation {
            Operation::Undeploy => Box::pin(self.remove(&task)).await,
            Operation::Deploy | Operation::Unspecified
                if self.direct.may_be_there(cluster) || self.direct.has_expectations() =>
            {
                Box::pin(self.apply_if_needed(task)).await
            }
            Operation::Deploy | Operation::Unspecified => self.mark_and_apply(&task).await,
        };
        self.direct.attempt((object, cluster), order, act).await
    }

    /// Applies the object, unless it exists without a design's mark and the plan refuses to adopt such objects.
    pub(super) async fn mark_and_apply(&self, task: &Task<'_>) -> Attempt {
        if let Err(verdict) = self.direct.refuse_unmarked(task).await {
            return Attempt::ended(verdict);
        }
        match self.direct.plan.rolls_back() {
            true => Box::pin(self.apply_reversibly(task)).await,
            false => self.apply(task).await,
        }
    }

    pub(super) async fn apply(&self, task: &Task<'_>) -> Attempt {
        let Task { cluster, direct, order, subject, .. } = task;
        let (mut outcome, took) = {
            let patch = self.direct.patch(task).await;
            let sent = Instant::now();
            (apply::apply(cluster, &patch, order.answer_deadline).await, Some(sent.elapsed()))
        };
        let (mut sent, mut shared_with, mut recorded_use) = (1, None, false);
        if outcome.result.is_err()
            && let Some(object) = Box::pin(self.direct.unmigrated(task, &outcome.result)).await
        {
            if let Err(verdict) = Box::pin(self.direct.records(task).migrate(object, &self.direct.manager)).await {
                return Attempt::new(Err(verdict), sent, outcome.warnings);
            }
            outcome = Box::pin(apply::apply(cluster, &self.direct.patch(task).await, order.answer_deadline)).await;
            sent += 1;
        }
        if let Some(conflict) = conflict(&outcome.result) {
            match Box::pin(self.direct.settle(task, conflict)).await {
                Ok(Settled::Force { from }) => {
                    let forced = Patch { force: true, ..self.direct.patch(task).await };
                    outcome = Box::pin(apply::apply(cluster, &forced, order.answer_deadline)).await;
                    outcome.warnings.extend(from.as_deref().map(taken_over));
                    sent += 1;
                }
                Ok(Settled::Shared { applied, with, read }) => {
                    let (records, step) = (self.direct.records(task), (&*self.direct.plan, order.step));
                    let recorded = Box::pin(record_use(&records, &read, step, self.direct.origin(task))).await;
                    recorded_use = recorded == Ok(true);
                    outcome.result = recorded.map(|_| applied);
                    shared_with = Some(with);
                }
                Err(verdict) => outcome.result = Err(verdict),
            }
        }
        if self.direct.plan.rolls_back() && (shared_with.is_some() || outcome.result.is_ok()) {
            self.former.set_shared(task, shared_with.is_some());
        }
        if let Ok(applied) = &mut outcome.result
            && (applied.change == Change::Configured || applied.has_other_designs)
        {
            outcome.result =
                Box::pin(self.complete_records(task, std::mem::take(applied), &mut outcome.warnings)).await;
        }
        if let Ok(applied) = &mut outcome.result
            && applied.of_kubectl.is_some()
        {
            let (patch, force) = (self.direct.patch(task).await, self.direct.plan.options.force_conflicts);
            let (applied, patch) = (std::mem::take(applied), Patch { force, ..patch });
            let settled =
                Box::pin(apply::settle_with_kubectl(cluster, &patch, applied, force, order.answer_deadline)).await;
            outcome.result = settled.result;
            outcome.warnings.extend(settled.warnings);
        }
        let altered = match &outcome.result {
            Ok(applied) if self.direct.plan.options.report_altered && applied.change != Change::Unchanged => {
                let after = serde_json::from_slice(&applied.body);
                after.map(|after| altered(task.declared(), &after, &self.direct.secrets)).unwrap_or_default()
            }
            Ok(_) | Err(_) => Vec::new(),
        };
        outcome.warnings.extend(rewritten(&altered));
        let result = match outcome.result {
            Err(Verdict::Refused(failure))
                if failure.reason == Reason::NamespaceNotFound && self.direct.plan.options.create_namespaces =>
            {
                Err(Box::pin(self.create_namespace(task, failure)).await)
            }
            Ok(applied) if direct.head.is_definition() || self.direct.plan.options.wait_until_ready => {
                Box::pin(self.conclude(task, applied, shared_with.as_deref())).await
            }
            Ok(applied) => Ok(done(subject, applied, Vec::new())),
            Err(verdict) => match self.direct.refine(verdict, subject, direct, order) {
                Verdict::Refused(failure) if order.lost_since.is_some() => {
                    let patch = self.direct.patch(task).await;
                    let seen = Box::pin(look_back::applied(cluster, &patch)).await;
                    let applied = decide(seen, failure);
                    applied.map(|applied| Done { evidence: Evidence::Read, ..done(subject, applied, Vec::new()) })
                }
                verdict => Err(verdict),
            },
        };
        let result = result.map(|done| {
            let evidence = if shared_with.is_some() { Evidence::Read } else { done.evidence };
            Done { shared_with, recorded_use, altered, evidence, ..done }
        });
        Attempt { took, ..Attempt::new(result, sent, outcome.warnings) }
    }

    /// Completes a write to an object that existed. If its record was not known, this reads the state right before the write, which
    /// API servers keep for some minutes.
    async fn complete_records(
        &self,
        task: &Task<'_>,
        mut applied: Applied,
        warnings: &mut Vec<String>,
    ) -> Result<Applied, Verdict> {
        let Task { cluster, order, subject, resource, .. } = task;
        let mut patch = self.direct.patch(task).await;
        let is_known = task.listed.is_some() || task.tracking.is_some() || task.is_protected();
        if applied.change == Change::Configured
            && !is_known
            && let Some(before) = apply::before(cluster, subject, resource, &applied, order.answer_deadline).await
        {
            if self.direct.state.instance.owner_of_planned(&before) == Owner::Nobody
                && super::tracked::is_labelled(task.direct)
            {
                warnings.push(ADOPTED.into());
            }
            if let Some(again) = self.direct.restore_tracking(task, &before, &mut patch).await {
                applied = Applied { change: Change::Configured, ..again? };
            }
        }
        if applied.has_other_designs { self.direct.finish_migration(task, &patch, applied).await } else { Ok(applied) }
    }

    /// Waits until the object is served or ready, if that is required. `shared_with` is the other design that it
    /// belongs to.
    pub(super) async fn conclude(
        &self,
        task: &Task<'_>,
        applied: Applied,
        shared_with: Option<&str>,
    ) -> Result<Done, Verdict> {
        let Task { cluster, direct, order, subject, .. } = task;
        let Plan { options, design, .. } = &*self.direct.plan;
        if direct.head.is_definition() {
            order.progress.written();
            definition::served(cluster, subject.api_version, subject.name, &order.stop, order.deadline).await?;
            let readiness = options.wait_until_ready.then(Ready::served);
            return Ok(Done { readiness, ..done(subject, applied, Vec::new()) });
        }
        match options.wait_until_ready {
            true => Ok(self.until_ready(task, applied, shared_with.unwrap_or(&design.id)).await),
            false => Ok(done(subject, applied, Vec::new())),
        }
    }

    /// Waits until the object, which carries the mark of the design `design_id`, is ready.
    async fn until_ready(&self, task: &Task<'_>, applied: Applied, design_id: &str) -> Done {
        let Task { cluster, order, subject, .. } = task;
        order.progress.written();
        let masked = |report| {
            let secrets = Secrets::around(&task.direct.manifest, &self.direct.secrets);
            Ready::masked(report, &secrets)
        };
        let awaited = Awaited {
            report: &|report| order.progress.waiting(masked(report)),
            subject: subject.clone(),
            resource: &task.resource,
            design_id,
            written: serde_json::from_slice(&applied.body).ok(),
        };
        let report = readiness::until_ready(cluster, awaited, &order.stop, order.deadline).await;
        Done { readiness: Some(masked(report)), ..done(subject, applied, Vec::new()) }
    }

    async fn remove(&self, task: &Task<'_>) -> Attempt {
        let order = task.order;
        let first_seen = {
            let mut removed = self.removed.lock().expect("nothing panics while it holds the lock");
            removed.entry((order.step, task.at)).or_default().clone()
        };
        let removal = self.direct.removal(task, &first_seen);
        self.direct.search_for(task.at, order).await;
        // Later attempts read the object, since an earlier one may have changed it.
        let listed = self.direct.seen_before(order.step, task.at).filter(|_| order.attempt == 1);
        let listed = listed.and_then(|seen| seen.found.as_ref()).map(|found| &found.metadata);
        let accepted = || order.progress.written();
        let (answer_deadline, deadline) = (order.answer_deadline, order.deadline);
        let outcome = remove::remove(task.cluster, &removal, listed, answer_deadline, deadline, accepted).await;
        match outcome.result {
            Err(Verdict::Refused(failure)) if order.lost_since.is_some() => {
                let seen = look_back::removed(task.cluster, &task.subject, &task.resource).await;
                let result = decide(seen, failure).map(|applied| {
                    let applied = Applied { namespace: task.subject.namespace.to_owned(), ..applied };
                    Done { evidence: Evidence::Read, ..done(&task.subject, applied, Vec::new()) }
                });
                Attempt::new(result, outcome.sent, outcome.warnings)
            }
            _ => removal_attempt(task, outcome),
        }
    }

    /// Creates the object's namespace, once for all objects that miss it, and asks for another attempt.
    async fn create_namespace(&self, task: &Task<'_>, missing: Failure) -> Verdict {
        let Task { cluster, at, order, subject, .. } = task;
        let key = (*at, subject.namespace.to_owned());
        let cell = self.created.lock().expect("nothing panics while it holds the lock").entry(key).or_default().clone();
        let create = || async {
            let name = subject.namespace;
            let manifest = serde_json::json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
            let resource = Resource { plural: "namespaces".into(), namespaced: false, has_status: false };
            let patch = Patch {
                subject: Subject { api_version: "v1", kind: "Namespace", namespace: "", name, ..subject.clone() },
                resource: &resource,
                manifest: Bytes::from(manifest.to_string()),
                known_version: None,
                manager: &self.direct.manager,
                force: false,
                attempt: 1,
                lost_since: None,
            };
            apply::apply(cluster, &patch, order.answer_deadline).await.result.map(|_| ())
        };
        // A caller that waits for another one's request waits until its own deadline.
        let created = timeout_at(order.answer_deadline, cell.get_or_try_init(create)).await;
        match created.unwrap_or(Ok(&())) {
            Ok(()) => classify::namespace_created(missing),
            Err(Verdict::Refused(failure)) => Verdict::Refused(Failure {
                message: format!("{}; creating it failed: {}", missing.message, failure.message),
                ..failure
            }),
            Err(verdict) => verdict,
        }
    }
}

/// Decides what a refusal means after an attempt whose answer was lost, given what a read showed of that attempt.
fn decide(seen: LookBack, refused: Failure) -> Result<Applied, Verdict> {
    match seen {
        LookBack::Done(applied) => Ok(applied),
        LookBack::NotDone => Err(Verdict::Refused(refused)),
        LookBack::Unknown => Err(classify::in_doubt(refused)),
    }
}
