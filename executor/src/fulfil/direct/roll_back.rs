//! Remembers objects as they were before the run's first write to them, and restores them if the run is rolled back (L9).
//!
//! An object that the run created is deleted, by the rules of an undeploy and with its uid as precondition. An object that
//! the run changed gets back the values of the fields that the design had applied before, and those of fields that the run
//! took from others ([`revert`]). That is an apply without force, so what somebody else has changed since is a conflict and
//! stays. What then still differs is repaired or reported.

mod restore;

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use serde_json::{Value, value::RawValue};
use switchyard_proto::v1;

use super::{Task, done, removal_attempt, write::Write};
use crate::{
    answers::{
        classify::{self, Subject, Verdict},
        failure::{Failure, Reason},
    },
    core::{
        plan,
        target::{ClusterIx, StepIx},
    },
    fulfil::{Attempt, Done, Order},
    objects::{
        apply::Applied,
        object::{self, Found},
        remove,
    },
    ownership::tracking::User,
    proof::revert,
    wire::Metadata,
};

/// The objects that the run has written, as they were before.
#[derive(Default)]
pub(super) struct Former(Mutex<HashMap<(StepIx, ClusterIx), Arc<Before>>>);

/// An object before the run's first write to it.
struct Before {
    /// The object as JSON; `None` if it did not exist.
    object: Option<Bytes>,
    /// The same in the version that the run writes, if that is another one.
    in_planned_version: Option<Bytes>,
    /// The object after its rollback.
    restored: OnceLock<Applied>,
    /// Result of the write, if it is known.
    written: OnceLock<Written>,
    /// Whether the object is of another design, and the run at most recorded that it uses it.
    is_shared: AtomicBool,
}

struct Written {
    change: v1::Change,
    uid: String,
}

impl Former {
    fn of(&self, at: (StepIx, ClusterIx)) -> Option<Arc<Before>> {
        self.0.lock().expect("nothing panics while it holds the lock").get(&at).cloned()
    }

    /// Notes whether the object is only shared. A step's result cannot tell: it may be cancelled after the write, or lose the answer.
    pub(super) fn set_shared(&self, task: &Task<'_>, is_shared: bool) {
        if let Some(before) = self.of((task.order.step, task.at)) {
            before.is_shared.store(is_shared, Ordering::Relaxed);
        }
    }

    fn keep(&self, at: (StepIx, ClusterIx), [object, in_planned_version]: [Option<Bytes>; 2]) -> Arc<Before> {
        let (written, restored, is_shared) = Default::default();
        let before = Arc::new(Before { object, in_planned_version, restored, written, is_shared });
        self.0.lock().expect("nothing panics while it holds the lock").entry(at).or_insert(before).clone()
    }
}

impl Write {
    /// Applies the object, after remembering what it was. If that cannot be read, nothing is written.
    pub(super) async fn apply_reversibly(&self, task: &Task<'_>) -> Attempt {
        let at = (task.order.step, task.at);
        let before = match self.former.of(at) {
            Some(before) => before,
            None => match self.read_before(task).await {
                Ok(object) => self.former.keep(at, object),
                Err(verdict) => return Attempt::ended(verdict),
            },
        };
        let attempt = self.apply(task).await;
        // After a lost answer, the object may have been created by an earlier attempt.
        if let Ok(Done { change, object: Some(object), .. }) = &attempt.result
            && (*change == v1::Change::Created || task.order.lost_since.is_none())
        {
            before.written.get_or_init(|| Written { change: *change, uid: object.uid.clone() });
        }
        attempt
    }

    /// Returns the object as it is before the run's first write to it: in the version in which it was applied and, if that is
    /// another one, in that of the plan. Costs a read unless a list has shown the object.
    async fn read_before(&self, task: &Task<'_>) -> Result<[Option<Bytes>; 2], Verdict> {
        let Task { cluster, order, subject, resource, .. } = task;
        // A forced write may take fields that somebody has changed since the list.
        let options = &self.direct.plan.options;
        let may_take = options.force_conflicts || !options.take_over_managers.is_empty();
        let listed = self.direct.seen_before(order.step, task.at).filter(|_| !may_take).map(|seen| seen.body.clone());
        let body = match listed.filter(|body| !body.is_empty()) {
            Some(body) => body,
            None => match read(task, subject).await? {
                Some(body) => body,
                None => return Ok([None, None]),
            },
        };
        let object: Value =
            serde_json::from_slice(&body).map_err(|_| classify::unexpected_answer(subject, "it is not an object"))?;
        // Managed fields refer to the version in which they were applied.
        match revert::applied_in(&object, &self.direct.manager) {
            Some(version) if version != subject.api_version => {
                let (subject, accept) = (Subject { api_version: version, ..subject.clone() }, "application/json");
                match object::read::<Box<RawValue>>(cluster, &subject, resource, accept, order.answer_deadline).await? {
                    Found::There(object) => Ok([Some(bytes(&object)), Some(body)]),
                    // That version is no longer served.
                    Found::NotThere => Ok([Some(body), None]),
                }
            }
            _ => Ok([Some(body), None]),
        }
    }

    /// Reverts what the run has changed in an object on a cluster.
    pub(crate) async fn roll_back(&self, object: &plan::Direct, cluster: ClusterIx, order: &Order) -> Attempt {
        let Some(before) = self.former.of((order.step, cluster)) else { return Attempt::nothing_to_revert() };
        let act = async |task: Task<'_>| Box::pin(self.revert(&task, &before)).await;
        self.direct.attempt((object, cluster), order, act).await
    }

    /// Waits until an object that was restored is ready.
    pub(crate) async fn await_restored(&self, object: &plan::Direct, cluster: ClusterIx, order: &Order) -> Attempt {
        let restored = self.former.of((order.step, cluster)).and_then(|before| before.restored.get().cloned());
        let Some(restored) = restored else { return Attempt::nothing_to_revert() };
        let act =
            async |task: Task<'_>| Attempt::new(Box::pin(self.conclude(&task, restored, None)).await, 0, Vec::new());
        self.direct.attempt((object, cluster), order, act).await
    }

    async fn revert(&self, task: &Task<'_>, before: &Before) -> Attempt {
        let Some(object) = &before.object else { return self.revert_creation(task, before.written.get()).await };
        match serde_json::from_slice(object) {
            Ok(object) if before.is_shared.load(Ordering::Relaxed) => {
                self.restore_use(task, &object).await.map_or_else(Attempt::ended, |()| Attempt::nothing_to_revert())
            }
            Ok(object) => {
                let attempt = self.restore(task, before, &object).await;
                let is_unchanged = attempt.result.as_ref().is_ok_and(|done| done.change == v1::Change::Unchanged);
                // The write was refused, and only others have written the object.
                if is_unchanged && before.written.get().is_none() { Attempt::nothing_to_revert() } else { attempt }
            }
            Err(_) => Attempt::ended(classify::unexpected_answer(&task.subject, "it is not an object")),
        }
    }

    /// Gives the record that the design uses an object of another design the value that it had before the run.
    async fn restore_use(&self, task: &Task<'_>, before: &Value) -> Result<(), Verdict> {
        let records = self.direct.records(task);
        let user = User::all(&Metadata::of(before), &task.address()).find(|it| it.tracking.id == records.instance.id);
        let Some(now) = records.read().await? else { return Ok(()) };
        records.set_user(&Metadata::of(&now), user.as_ref()).await
    }

    /// Deletes an object that did not exist before the run.
    async fn revert_creation(&self, task: &Task<'_>, written: Option<&Written>) -> Attempt {
        let subject = &task.subject;
        let uid = match written {
            Some(Written { change: v1::Change::Created, uid, .. }) => uid.clone(),
            Some(_) => {
                let text = format!("{} was created by somebody else during the run", classify::name(subject));
                return Attempt::ended(refused(Reason::Stale, text));
            }
            // It is not known whether the write took effect.
            None => match read(task, subject).await {
                Ok(None) => return Attempt::nothing_to_revert(),
                Ok(Some(body)) => match ours(&body, &self.direct.manager) {
                    Some(uid) => uid,
                    None => return Attempt::nothing_to_revert(),
                },
                Err(verdict) => return Attempt::ended(verdict),
            },
        };
        let first_seen = OnceLock::from(uid);
        let order = task.order;
        let removal = self.direct.removal(task, &first_seen);
        let outcome = remove::remove(task.cluster, &removal, None, order.answer_deadline, order.deadline, || {}).await;
        let mut attempt = removal_attempt(task, outcome);
        if let (Ok(_), Some(kept)) = (&attempt.result, &attempt.kept) {
            let reason = if kept.shared_with.is_some() { Reason::OwnedByDesign } else { Reason::Cancelled };
            let text = format!("not rolled back, because {}", kept.about(&classify::name(subject)));
            attempt.result = Err(Verdict::Refused(Failure { retryable: false, ..Failure::new(reason, text) }));
        }
        attempt
    }
}

fn refused(reason: Reason, text: String) -> Verdict {
    Verdict::Refused(Failure::new(reason, text))
}

async fn read(task: &Task<'_>, subject: &Subject<'_>) -> Result<Option<Bytes>, Verdict> {
    let Task { cluster, order, resource, .. } = task;
    match object::read::<Box<RawValue>>(cluster, subject, resource, "application/json", order.answer_deadline).await? {
        Found::There(object) => Ok(Some(bytes(&object))),
        Found::NotThere => Ok(None),
    }
}

async fn read_value(task: &Task<'_>, subject: &Subject<'_>) -> Result<Option<Value>, Verdict> {
    let Task { cluster, order, resource, .. } = task;
    match object::read::<Value>(cluster, subject, resource, "application/json", order.answer_deadline).await? {
        Found::There(object) => Ok(Some(object)),
        Found::NotThere => Ok(None),
    }
}

fn bytes(object: &RawValue) -> Bytes {
    Bytes::copy_from_slice(object.get().as_bytes())
}

/// Returns the uid of an object that the manager has applied.
fn ours(object: &[u8], manager: &str) -> Option<String> {
    let object: Value = serde_json::from_slice(object).ok()?;
    revert::applied_in(&object, manager)?;
    object["metadata"]["uid"].as_str().map(str::to_owned)
}
