//! Dry runs of objects (S22, D20).
//!
//! The API server processes a dry run like a write and only skips storing the result. So it cannot judge an object
//! whose namespace the design itself creates. Such an object is tried in an existing namespace (L11): findings about
//! the object apply there too, findings about the namespace do not.

use std::sync::{Mutex, OnceLock};

use serde_json::Value;
use switchyard_proto::v1::{Evidence, Operation, Standing};

use super::{
    ADOPTED, Direct, Settled, Task, altered, compare, conflict, defined::Schemas, done, listed::Seen,
    recreate::WOULD_RECREATE, removal_attempt, rewritten, taken_over,
};
use crate::{
    actions::{Attempt, Done, Observed, Order},
    kubernetes::objects::{
        Change,
        apply::{self, Applied, Marks, Outcome, Patch, Rehearsed},
        readiness, remove,
    },
    plan::{
        self,
        target::{ClusterIx, StepIx},
    },
    policy::responses::{
        classify::{self, Subject, Verdict},
        failure::{Failure, Reason},
    },
    wire::Metadata,
};

/// Namespace for such trials. Every cluster has it.
const TRIED_IN: &str = "default";

/// Rehearses the direct steps of one plan, and the objects of adapter steps. Nothing here writes.
pub(crate) struct Rehearse {
    pub(super) direct: Direct,
    /// Schemas of kinds that the design defines.
    pub(super) schemas: Mutex<Schemas>,
}

impl Direct {
    /// Reports whether an object has to be ready, has stalled, and would not be changed.
    pub(super) fn stays_stalled(&self, step: StepIx, at: ClusterIx) -> bool {
        let unchanged =
            self.seen_before(step, at).filter(|seen| self.plan.options.require_ready && seen.verdict.is_ok());
        unchanged.and_then(Seen::object).is_some_and(|object| readiness::has_stalled(&self.sites[at].cluster, &object))
    }
}

impl Rehearse {
    pub(crate) fn new(direct: Direct) -> Self {
        let direct = Direct { in_light: classify::in_light_of_rehearsal, ..direct };
        Self { direct, schemas: Mutex::default() }
    }

    pub(crate) async fn rehearse(&self, object: &plan::Direct, cluster: ClusterIx, order: &Order) -> Attempt {
        let act = async |mut task: Task<'_>| match self.direct.plan.operation {
            Operation::Undeploy => self.removal(&task).await,
            Operation::Deploy | Operation::Unspecified => match self.direct.look(&mut task).await {
                Ok(Some(held)) => held.observed(&task, Standing::Unspecified),
                Ok(None) => match self.direct.refuse_unmarked(&task).await {
                    Ok(()) => self.apply(&task).await,
                    Err(verdict) => Attempt::ended(verdict),
                },
                Err(verdict) => Attempt::ended(verdict),
            },
        };
        let attempt = Box::pin(self.direct.attempt((object, cluster), order, act)).await;
        let attempt = match attempt.result {
            Err(missing @ Verdict::Unknown(_))
                if attempt.sent == 0 && missing.failure().reason == Reason::KindUnknown =>
            {
                Box::pin(self.by_definition(missing, (object, cluster), order)).await
            }
            _ => attempt,
        };
        // What a dry run cannot determine may succeed, so the deletions that would follow are shown.
        let fails = matches!(attempt.result, Err(Verdict::Refused(_) | Verdict::Again { .. }));
        self.direct.state.predict(order.step, cluster, fails || self.direct.stays_stalled(order.step, cluster));
        attempt
    }

    async fn removal(&self, task: &Task<'_>) -> Attempt {
        self.direct.search_for(task.at, task.order).await;
        let first_seen = OnceLock::new();
        let outcome =
            remove::rehearse(task.cluster, &self.direct.removal(task, &first_seen), task.order.answer_deadline).await;
        removal_attempt(task, outcome)
    }

    async fn apply(&self, task: &Task<'_>) -> Attempt {
        let seen = match self.direct.is_of_an_adapter(task.order) || self.direct.plan.options.write_always {
            true => None,
            false => self.direct.seen(task).await,
        };
        if let Some(seen) = seen
            && seen.verdict.is_ok()
        {
            let done = Done { evidence: Evidence::Listed, ..done(&task.subject, seen.as_applied(), Vec::new()) };
            let observed = Observed { token: seen.observed.clone(), ..Observed::default() };
            return Attempt { observed: Some(Box::new(observed)), ..Attempt::done(done, 0) };
        }
        let before = || seen.and_then(Seen::object);
        let mut outcome = self.direct.dry_run(task, false, before()).await;
        let (mut sent, mut shared_with) = (1, None);
        if let Some(conflict) = conflict(&outcome.result) {
            if let Some(held) = Box::pin(self.direct.held_in_conflict(task)).await {
                return held.observed(task, Standing::Unspecified);
            }
            match self.direct.settle(task, conflict).await {
                Ok(Settled::Force { from }) => {
                    outcome = self.direct.dry_run(task, true, before()).await;
                    outcome.warnings.extend(from.as_deref().map(taken_over));
                    sent += 1;
                }
                Ok(Settled::Shared { applied, with, .. }) => {
                    outcome.result = Ok(Rehearsed { applied, ..Rehearsed::default() });
                    shared_with = Some(with);
                }
                Err(verdict) => outcome.result = Err(verdict),
            }
        }
        let mut recreated = false;
        if outcome.result.is_err() {
            if let Some(live) = Box::pin(self.direct.obstructed(task, &outcome.result)).await {
                outcome.result = Ok(self.by_field(task, live));
            }
            match Box::pin(self.direct.to_recreate(task, &outcome.result)).await {
                Ok(Some(live)) => {
                    (outcome.result, recreated) = (Ok(self.by_field(task, live)), true);
                    outcome.warnings.push(WOULD_RECREATE.into());
                }
                Ok(None) => {}
                Err(verdict) => outcome.result = Err(verdict),
            }
        }
        if outcome.result.as_ref().is_ok_and(|rehearsed| rehearsed.adopts) && !task.is_protected() {
            outcome.warnings.push(ADOPTED.into());
        }
        let result = match outcome.result {
            Ok(rehearsed) => Ok(rehearsed),
            Err(verdict) => match self.direct.refine(verdict, &task.subject, task.direct, task.order) {
                Verdict::Unknown(missing) if missing.reason == Reason::NamespaceNotFound && self.comes(task) => {
                    sent += 1;
                    let tried = self.try_elsewhere(task, Verdict::Unknown(missing)).await;
                    outcome.warnings.extend(tried.warnings);
                    tried.result
                }
                verdict => Err(verdict),
            },
        };
        let observed = match &result {
            Ok(rehearsed) if shared_with.is_none() => self.direct.token(task.direct, rehearsed.before.as_ref()),
            Ok(_) | Err(_) => String::new(),
        };
        let result = result.map(|Rehearsed { applied, diff, diff_left_out, after, .. }| {
            let altered = after.map(|after| altered(&self.direct, task, &after)).unwrap_or_default();
            outcome.warnings.extend(rewritten(&altered));
            let evidence = Evidence::Read;
            Done { shared_with, recreated, altered, diff_left_out, evidence, ..done(&task.subject, applied, diff) }
        });
        let observed = Some(Box::new(Observed { token: observed, ..Observed::default() }));
        Attempt { observed, ..Attempt::new(result, sent, outcome.warnings) }
    }

    /// Returns the result for a change that takes several writes, so that no single dry run shows it.
    fn by_field(&self, task: &Task<'_>, live: Value) -> Rehearsed {
        let applied = Applied { change: Change::Configured, ..compare::applied(&Metadata::of(&live)) };
        Rehearsed {
            applied,
            diff: self.direct.differences_by_field(task, &live),
            before: Some(live),
            ..Rehearsed::default()
        }
    }

    /// Reports whether the run itself would create the object's namespace.
    fn comes(&self, task: &Task<'_>) -> bool {
        let is_created = self.direct.plan.options.create_namespaces && !self.direct.is_of_an_adapter(task.order);
        task.direct.namespace_by.is_some() || is_created
    }

    /// Tries an object in a namespace that exists, because its own one is missing. An error in the object itself is an
    /// error everywhere. Any other obstacle there proves nothing, and the result is `missing`.
    async fn try_elsewhere(&self, task: &Task<'_>, missing: Verdict) -> Outcome<Rehearsed> {
        let undecided = |missing| Outcome { result: Err(missing), warnings: Vec::new() };
        let Some(manifest) = in_namespace(&self.direct.manifest(task).await, TRIED_IN) else {
            return undecided(missing);
        };
        let subject = Subject { namespace: TRIED_IN, ..task.subject.clone() };
        let patch = Patch { subject, manifest: manifest.into(), ..self.direct.patch(task).await };
        let mut tried = apply::rehearse(task.cluster, &patch, Marks::Count, None, task.order.answer_deadline).await;
        let namespace = task.subject.namespace;
        tried.result = match tried.result {
            // Another object has this name there, which proves nothing about this one.
            Ok(Rehearsed { applied, .. }) if applied.change != Change::Created => return undecided(missing),
            Ok(mut rehearsed) => {
                rehearsed.applied.namespace = namespace.to_owned();
                if let Some(after) = &mut rehearsed.after {
                    after["metadata"]["namespace"] = namespace.into();
                }
                tried.warnings.push(format!(
                    "tried in namespace {TRIED_IN}, because namespace {namespace} does not exist before the run"
                ));
                Ok(rehearsed)
            }
            Err(Verdict::Refused(failure)) if matches!(failure.reason, Reason::Invalid | Reason::TooLarge) => {
                let text = format!("{} (tried in namespace {TRIED_IN})", failure.message);
                Err(Verdict::Refused(Failure { message: text, ..failure }))
            }
            Err(_) => return undecided(missing),
        };
        tried
    }
}

/// Returns the object as JSON, in another namespace.
fn in_namespace(manifest: &[u8], namespace: &str) -> Option<String> {
    let mut object: Value = serde_json::from_slice(manifest).ok()?;
    object.get_mut("metadata")?.as_object_mut()?.insert("namespace".into(), namespace.into());
    Some(object.to_string())
}
