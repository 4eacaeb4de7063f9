//! Sends an apply, or its dry run, so that it leaves the fields of others alone.
//!
//! Most manifests are sent as they are. One that ignores fields, or drops a field that needs more than that, is adjusted to the object
//! as a read has just shown it, and adjusted again if somebody writes the object in between.

use std::collections::HashSet;

use serde_json::Value;

use super::{Direct, Task};
use crate::{
    kubernetes::objects::{
        Change,
        apply::{self, Applied, Marks, Outcome, Patch, Rehearsed},
    },
    plan::{self, Plan, Step},
    policy::{
        fields::{self, Pointer, filled, ignore, others::Taken},
        ownership::is_of_a_design,
        responses::{
            classify::{self, Verdict},
            failure::Reason,
        },
    },
};

/// Number of times that an object is read and written again, if others write it in between.
pub(super) const TRIES: u32 = 10;

/// Namespace, kind and name of the workloads that the plan has an autoscaler for.
pub(super) type Scaled = HashSet<(String, String, String)>;

pub(super) fn scaled(plan: &Plan) -> Scaled {
    let autoscalers = plan.steps.iter().filter_map(Step::object).filter(|it| fields::is_autoscaler(&it.head));
    let target = |object: &plan::Direct| {
        let manifest = serde_json::from_slice(&object.manifest).ok()?;
        let (kind, name) = fields::scale_target(&manifest)?;
        Some((plan.namespace_of(object).to_owned(), kind.to_owned(), name.to_owned()))
    };
    autoscalers.filter_map(target).collect()
}

/// A patch for the object as it was read.
struct Adjusted<'a> {
    patch: Patch<'a>,
    live: Option<Value>,
    /// Whether it has fields that the design does not have, only to overwrite what the API server has filled in.
    overwrites: bool,
}

impl Direct {
    pub(super) fn has_autoscaler(&self, object: &plan::Direct) -> bool {
        let key =
            || (self.plan.namespace_of(object).to_owned(), object.head.kind.clone(), object.head.metadata.name.clone());
        !self.scaled.is_empty() && self.scaled.contains(&key())
    }

    /// Reports whether dropping a field would reset the number of replicas.
    fn drops_replicas(&self, declared: &Value, live: &Value) -> bool {
        let taken = Taken::by(&self.plan.options);
        fields::drops_replicas(declared, live, |manager| is_of_a_design(manager) || taken.has(manager))
    }

    /// Returns the ignored fields. The number of replicas is one of them if the design has dropped it for an autoscaler.
    pub(super) async fn ignored(
        &self,
        task: &Task<'_>,
        declared: &Value,
        live: &Value,
    ) -> Result<Vec<Pointer>, Verdict> {
        let mut ignored = task.policy.ignored.clone();
        let scales_it =
            |autoscaler: &Value| fields::scale_target(autoscaler) == Some((task.subject.kind, task.subject.name));
        if task.resource.namespaced
            && self.drops_replicas(declared, live)
            && (self.has_autoscaler(task.direct)
                || apply::autoscalers(task.cluster, &task.subject, task.order.answer_deadline)
                    .await?
                    .iter()
                    .any(scales_it))
        {
            ignored.push(fields::replicas());
        }
        Ok(ignored)
    }

    /// Returns the manifest with the values that its ignored fields have in `live`.
    pub(super) fn declared_beside(&self, task: &Task<'_>, live: &Value) -> Value {
        let mut declared: Value = serde_json::from_slice(task.declared()).unwrap_or_default();
        let mut ignored = task.policy.ignored.clone();
        ignored
            .extend((self.has_autoscaler(task.direct) && self.drops_replicas(&declared, live)).then(fields::replicas));
        ignore::overlay(&mut declared, live, &ignored);
        declared
    }

    /// Reports whether the object has to be read before it is applied.
    fn needs_read(&self, task: &Task<'_>) -> bool {
        // Without a record of earlier runs nothing is listed, so the object may exist although no list has shown it.
        let may_exist = task.signs.is_some() || self.lists.past.get(task.at).is_none();
        !self.is_of_an_adapter(task.order)
            && (!task.policy.ignored.is_empty()
                || task.signs.is_some_and(|signs| signs.needs_adjusting)
                || (may_exist && self.has_autoscaler(task.direct)))
    }

    async fn adjusted<'a>(
        &self,
        task: &Task<'_>,
        patch: &Patch<'a>,
        may_overwrite: bool,
    ) -> Result<Adjusted<'a>, Verdict> {
        let (Some(live), Ok(mut manifest)) =
            (self.records(task).read().await?, serde_json::from_slice::<Value>(&patch.manifest))
        else {
            return Ok(Adjusted { patch: patch.clone(), live: None, overwrites: false });
        };
        let ignored = self.ignored(task, &manifest, &live).await?;
        let account = filled::stale_account(&self.declared_beside(task, &live), &live).filter(|_| may_overwrite);
        // Without force, a value that somebody has changed since the read is a conflict anyway.
        if ignore::adjust(&mut manifest, &live, &ignored, patch.manager) && patch.force {
            manifest["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
        }
        if let Some(account) = &account {
            account.set(&mut manifest);
        }
        let patch = Patch { manifest: manifest.to_string().into(), ..patch.clone() };
        Ok(Adjusted { patch, live: Some(live), overwrites: account.is_some() })
    }

    /// Applies the object.
    pub(super) async fn send(&self, task: &Task<'_>, patch: &Patch<'_>) -> Outcome<Applied> {
        if self.needs_read(task) {
            return Box::pin(self.read_and_send(task, patch)).await;
        }
        let mut outcome = apply::apply(task.cluster, patch, task.order.answer_deadline).await;
        if let Ok(Applied { change: Change::Configured, body, .. }) = &outcome.result
            && self.may_hide_account(task)
            && serde_json::from_slice(body).is_ok_and(|after| self.has_stale_account(task, &after))
        {
            let again = Box::pin(self.read_and_send(task, patch)).await.result;
            outcome.result = again.map(|again| Applied { change: Change::Configured, ..again });
        }
        outcome
    }

    /// Reports whether only the response can show a service account that should have gone.
    fn may_hide_account(&self, task: &Task<'_>) -> bool {
        task.signs.is_none()
            && filled::may_have_pods(task.subject.api_version, task.subject.kind)
            && !self.is_of_an_adapter(task.order)
    }

    fn has_stale_account(&self, task: &Task<'_>, object: &Value) -> bool {
        filled::stale_account(&self.declared_beside(task, object), object).is_some()
    }

    /// Reads the object, and applies the manifest as it is adjusted to that.
    pub(super) async fn read_and_send(&self, task: &Task<'_>, patch: &Patch<'_>) -> Outcome<Applied> {
        let mut outcome = failed(classify::changed_meanwhile(&task.subject));
        let (mut last, mut overwritten) = (None, None);
        for _ in 0..TRIES {
            let Adjusted { patch, live, overwrites } = match self.adjusted(task, patch, overwritten.is_none()).await {
                Ok(adjusted) => adjusted,
                Err(verdict) => return overwritten.unwrap_or_else(|| failed(verdict)),
            };
            // Nobody came in between, so the conflict is a real one.
            if last.replace(patch.manifest.clone()).is_some_and(|last| last == patch.manifest) {
                return overwritten.unwrap_or(outcome);
            }
            let read = live.as_ref().and_then(|live| live["metadata"]["resourceVersion"].as_str());
            let known_version = read.filter(|_| patch.lost_since.is_none());
            outcome = apply::apply(task.cluster, &Patch { known_version, ..patch }, task.order.answer_deadline).await;
            if is_conflict(&outcome) {
                continue;
            }
            match overwritten {
                // The next apply gives up the fields that the design does not have.
                None if overwrites && outcome.result.is_ok() => {
                    overwritten =
                        Some(std::mem::replace(&mut outcome, failed(classify::changed_meanwhile(&task.subject))));
                }
                None => return outcome,
                Some(Outcome::<Applied> { result, warnings }) => {
                    let result = result
                        .map(|first| outcome.result.map_or(first.clone(), |it| Applied { change: first.change, ..it }));
                    return Outcome { result, warnings };
                }
            }
        }
        overwritten.unwrap_or_else(|| failed(classify::changed_meanwhile(&task.subject)))
    }

    /// Applies the object in a dry run. `before` is the object as it was listed or read.
    pub(super) async fn try_out(
        &self,
        task: &Task<'_>,
        patch: &Patch<'_>,
        marks: Marks,
        before: Option<Value>,
    ) -> Outcome<Rehearsed> {
        let (cluster, deadline) = (task.cluster, task.order.answer_deadline);
        if !self.needs_read(task) {
            let outcome = apply::rehearse(cluster, patch, marks, before, deadline).await;
            let after = outcome.result.as_ref().ok().and_then(|it| it.after.as_ref());
            if !(self.may_hide_account(task) && after.is_some_and(|after| self.has_stale_account(task, after))) {
                return outcome;
            }
        }
        let (mut last, mut outcome) = (None, failed(classify::changed_meanwhile(&task.subject)));
        for _ in 0..TRIES {
            let Adjusted { patch, live, .. } = match Box::pin(self.adjusted(task, patch, true)).await {
                Ok(adjusted) => adjusted,
                Err(verdict) => return failed(verdict),
            };
            if last.replace(patch.manifest.clone()).is_some_and(|last| last == patch.manifest) {
                return outcome;
            }
            outcome = Box::pin(apply::rehearse(cluster, &patch, marks, live, deadline)).await;
            if !is_conflict(&outcome) {
                return outcome;
            }
        }
        failed(classify::changed_meanwhile(&task.subject))
    }
}

fn is_conflict<T>(outcome: &Outcome<T>) -> bool {
    outcome.result.as_ref().is_err_and(|verdict| verdict.failure().reason == Reason::Conflict)
}

pub(super) fn failed<T>(verdict: Verdict) -> Outcome<T> {
    Outcome { result: Err(verdict), warnings: Vec::new() }
}
