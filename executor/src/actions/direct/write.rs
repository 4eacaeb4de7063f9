//! Writes a step's object to a cluster, or removes it there.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, Mutex, OnceLock},
};

use bytes::Bytes;
use switchyard_proto::v1::{Evidence, Operation};
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout_at},
};

use super::{
    ADOPTED, Direct, Settled, Task, altered, conflict, done, record_use,
    recreate::{DELETED, RECREATED},
    removal_attempt, rewritten,
    roll_back::Former,
    taken_over,
};
use crate::{
    actions::{Attempt, Done, Order},
    kubernetes::{
        client::discovery::Resource,
        objects::{
            Change,
            apply::{self, Applied, Outcome, Patch},
            look_back::{self, LookBack},
            remove,
        },
    },
    plan::{
        self,
        target::{ClusterIx, StepIx},
    },
    policy::{
        fields,
        ownership::{Conflict, Owner},
        responses::{
            classify::{self, Subject, Verdict},
            failure::{Failure, Reason},
        },
    },
};

/// Namespaces that were created, by cluster and name.
type Created = BTreeMap<(ClusterIx, String), Arc<OnceCell<()>>>;

/// Uid of each object to be removed, as the first attempt saw it, by step and cluster.
type FirstSeen = BTreeMap<(StepIx, ClusterIx), Arc<OnceLock<String>>>;

/// What a step has done to its object before its last write, whose response does not show it.
#[derive(Clone)]
pub(super) enum Earlier {
    Changed(Change),
    /// It has sent a DELETE for the object with this uid, to recreate it.
    Deleted {
        uid: String,
        is_gone: bool,
    },
}

/// Carries out the direct steps of one plan.
pub(crate) struct Write {
    pub(super) direct: Direct,
    /// Missing namespaces that were created (D14), once each.
    created: Mutex<Created>,
    removed: Mutex<FirstSeen>,
    earlier: Mutex<HashMap<(StepIx, ClusterIx), Earlier>>,
    /// Steps that may have changed something in a cluster in this run.
    pub(super) touched: Mutex<HashSet<(StepIx, ClusterIx)>>,
    /// Objects as they were before the run, if it may have to revert them.
    pub(super) former: Former,
}

impl Write {
    pub(crate) fn new(direct: Direct) -> Self {
        Self {
            former: Former::recorded(&direct),
            direct,
            created: Mutex::default(),
            removed: Mutex::default(),
            earlier: Mutex::default(),
            touched: Mutex::default(),
        }
    }

    pub(crate) async fn carry_out(&self, object: &plan::Direct, cluster: ClusterIx, order: &Order) -> Attempt {
        let act = async |mut task: Task<'_>| {
            if self.direct.plan.operation == Operation::Undeploy {
                return Box::pin(self.remove(&task)).await;
            }
            let may_be_there = self.direct.may_be_there(cluster);
            if may_be_there || task.policy.is_create_only {
                match Box::pin(self.direct.look(&mut task)).await {
                    Ok(Some(held)) => return Box::pin(self.hold(&task, *held)).await,
                    Ok(None) => {}
                    Err(verdict) => return Attempt::ended(verdict),
                }
            }
            match may_be_there || self.direct.has_expectations() {
                true => Box::pin(self.apply_if_needed(task)).await,
                false => self.mark_and_apply(&task).await,
            }
        };
        let mut attempt = self.direct.attempt((object, cluster), order, act).await;
        if self.direct.earlier.in_doubt.contains(&(order.step, order.target)) {
            Box::pin(self.include_earlier_owner((object, cluster), order, &mut attempt)).await;
        }
        attempt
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
            (self.direct.send(task, &patch).await, Some(sent.elapsed()))
        };
        let (mut sent, mut shared_with, mut recorded_use) = (1, None, false);
        if outcome.result.is_err()
            && let Some(object) = Box::pin(self.direct.unmigrated(task, &outcome.result)).await
        {
            if let Err(verdict) = Box::pin(self.direct.records(task).migrate(object, &self.direct.manager)).await {
                return Attempt::new(Err(verdict), sent, outcome.warnings);
            }
            outcome = Box::pin(self.direct.send(task, &self.direct.patch(task).await)).await;
            sent += 1;
        }
        let (mut force, mut takes_values) = (false, false);
        if let Some(conflict) = conflict(&outcome.result) {
            if let Some(held) = Box::pin(self.direct.held_in_conflict(task)).await {
                return Box::pin(self.hold(task, *held)).await;
            }
            takes_values = Conflict::of(&conflict.causes).is_some_and(|it| it.others);
            match Box::pin(self.direct.settle(task, conflict)).await {
                Ok(Settled::Force { from }) => {
                    force = true;
                    let forced = Patch { force, ..self.direct.patch(task).await };
                    outcome = Box::pin(self.direct.send(task, &forced)).await;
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
        if outcome.result.is_err() {
            Box::pin(self.overcome(task, force, &mut outcome, &mut sent)).await;
        }
        // A value that was taken from others may have changed since the list, and back.
        if let Ok(applied) = &mut outcome.result
            && applied.change == Change::Configured
            && !takes_values
            && let Some(before) = task.signs.and_then(|signs| signs.content)
            && Box::pin(self.has_changed_only_marks(task, before, applied)).await
        {
            (applied.change, applied.only_records) = (Change::Unchanged, true);
        }
        recorded_use |= outcome.result.as_ref().is_ok_and(|applied| applied.only_records);
        let written = outcome.result.as_ref().map(|applied| applied.change).ok();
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
            && applied.has_other_managers
        {
            outcome.result =
                Box::pin(self.settle_with_others(task, std::mem::take(applied), &mut outcome.warnings)).await;
            recorded_use |= outcome.result.as_ref().is_ok_and(|applied| applied.only_records);
        }
        if let (Err(_), Some(change @ (Change::Created | Change::Configured))) = (&outcome.result, written) {
            self.remember(task, Earlier::Changed(change));
        }
        let recreated = (sent > 1 || order.attempt > 1) && self.include_earlier(task, &mut outcome);
        let altered = match &outcome.result {
            Ok(applied) if self.direct.plan.options.report_altered && applied.change != Change::Unchanged => {
                let after = serde_json::from_slice(&applied.body);
                after.map(|after| altered(&self.direct, task, &after)).unwrap_or_default()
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
            Done { shared_with, recorded_use, recreated, altered, evidence, ..done }
        });
        Attempt { took, ..Attempt::new(result, sent, outcome.warnings) }
    }

    /// Gets past a refusal, if it is due to fields that the run removes anyway, or to an immutable field of an object to recreate.
    async fn overcome(&self, task: &Task<'_>, force: bool, outcome: &mut Outcome<Applied>, sent: &mut u32) {
        let mut warnings = std::mem::take(&mut outcome.warnings);
        if let Some(live) = self.direct.obstructed(task, &outcome.result).await {
            *outcome = self.clear_and_apply(task, &Patch { force, ..self.direct.patch(task).await }, live).await;
            *sent += 1;
        }
        match self.direct.to_recreate(task, &outcome.result).await {
            Ok(Some(live)) => *outcome = self.recreate(task, &live, sent).await,
            Ok(None) => {}
            Err(verdict) => outcome.result = Err(verdict),
        }
        warnings.append(&mut outcome.warnings);
        outcome.warnings = warnings;
    }

    /// Reports whether a write has changed nothing but the design's annotations. `before` has the hashes of the object as it was seen.
    async fn has_changed_only_marks(&self, task: &Task<'_>, before: (u64, u64), applied: &Applied) -> bool {
        let Ok(after) = serde_json::from_slice(&applied.body) else { return false };
        let content = fields::content(&after);
        if content == before.0 {
            return true;
        }
        if task.policy.ignored.is_empty() && fields::applied_content(&after, &self.direct.manager) != before.1 {
            return false;
        }
        // Somebody else may have written the object since it was seen.
        let patch = self.direct.patch(task).await;
        let before = apply::whole_before(task.cluster, &patch, applied, task.order.answer_deadline).await;
        before.is_some_and(|before| fields::content(&before) == content)
    }

    pub(super) fn remember(&self, task: &Task<'_>, what: Earlier) {
        let mut earlier = self.earlier.lock().expect("nothing panics while it holds the lock");
        let known = earlier.entry((task.order.step, task.at)).or_insert_with(|| what.clone());
        if matches!(what, Earlier::Deleted { .. }) {
            *known = what;
        }
    }

    fn earlier(&self, task: &Task<'_>) -> Option<Earlier> {
        self.earlier.lock().expect("nothing panics while it holds the lock").get(&(task.order.step, task.at)).cloned()
    }

    pub(super) fn has_deleted(&self, task: &Task<'_>) -> bool {
        matches!(self.earlier(task), Some(Earlier::Deleted { .. }))
    }

    /// Corrects the result by what the step has done before, and reports whether the object was recreated.
    fn include_earlier(&self, task: &Task<'_>, Outcome { result, warnings }: &mut Outcome<Applied>) -> bool {
        match (self.earlier(task), result) {
            (Some(Earlier::Changed(change)), Ok(applied)) => applied.change = change,
            (Some(Earlier::Deleted { uid, .. }), Ok(applied)) if applied.uid != uid => {
                applied.change = Change::Configured;
                warnings.push(RECREATED.into());
                return true;
            }
            (Some(Earlier::Deleted { is_gone: true, .. }), Err(Verdict::Refused(_))) => warnings.push(DELETED.into()),
            _ => {}
        }
        false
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

    async fn remove(&self, task: &Task<'_>) -> Attempt {
        let order = task.order;
        let first_seen = {
            let mut removed = self.removed.lock().expect("nothing panics while it holds the lock");
            removed.entry((order.step, task.at)).or_default().clone()
        };
        if let Some(uid) = self.direct.uid_before(order.step, task.at) {
            first_seen.get_or_init(|| uid.clone());
        }
        let removal = self.direct.removal(task, &first_seen);
        self.direct.search_for(task.at, order).await;
        // Later attempts read the object, since an earlier one may have changed it.
        let listed = self.direct.seen_before(order.step, task.at).filter(|_| order.attempt == 1);
        let listed = listed.and_then(|seen| seen.found.as_ref()).map(|found| &found.metadata);
        let listed = listed.filter(|it| first_seen.get().is_none_or(|uid| *uid == it.uid));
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
