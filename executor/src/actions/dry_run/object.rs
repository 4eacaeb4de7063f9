//! The dry run of an apply.
//!
//! The API server processes a dry run like a write and only skips storing the result. So it cannot judge an object
//! whose namespace the design itself creates. Such an object is tried in an existing namespace: findings about
//! the object apply there too, findings about the namespace do not.

use serde_json::Value;
use switchyard_proto::v1::Evidence;

use super::{request, schema::Schemas};
use crate::{
    actions::{
        Attempt, Done, Observed,
        apply::{
            Sent, Stop, Writer, apply,
            conflict::{self, ADOPTED, Shared},
            failed, foreign,
            hold::{self, Left},
        },
        diff,
        inventory::Seen,
        task::{Task, done, unchanged},
    },
    kubernetes::objects::{
        Change,
        apply::{Applied, Marks, Outcome, Patch, Rehearsed, rehearse},
    },
    policy::responses::{
        classify::{Subject, Verdict},
        failure::{Failure, Reason},
    },
    wire::Metadata,
};

/// Namespace for such trials. Every cluster has it.
const TRIED_IN: &str = "default";

const WOULD_RECREATE: &str = "would recreate it: an immutable field changes, so it would be deleted and created again";

/// Stands in for the writes of one attempt.
#[derive(Default)]
struct NoWrites {
    /// Number of applies that were tried.
    sent: u32,
    recreates: bool,
}

impl Writer for NoWrites {
    type Applied = Rehearsed;

    async fn send(&mut self, task: &Task<'_>, force: bool) -> Outcome<Rehearsed> {
        self.sent += 1;
        request::send(task, force, task.seen.and_then(Seen::object)).await
    }

    /// The dry run was already sent as if the object had been migrated.
    async fn migrate(&mut self, _: &Task<'_>, _: &Verdict) -> Result<bool, Verdict> {
        Ok(false)
    }

    async fn share(&mut self, _: &Task<'_>, Shared { applied, .. }: Shared) -> Result<Rehearsed, Verdict> {
        Ok(Rehearsed { applied, ..Rehearsed::default() })
    }

    /// This takes several writes, so no single dry run shows it, and the object is compared field by field.
    async fn clear(&mut self, task: &Task<'_>, _: bool, live: Value) -> Outcome<Rehearsed> {
        Outcome { result: Ok(by_field(task, live)), warnings: Vec::new() }
    }

    async fn empty(&mut self, task: &Task<'_>, force: bool, live: Value, _: Vec<Value>) -> Outcome<Rehearsed> {
        self.clear(task, force, live).await
    }

    async fn recreate(&mut self, task: &Task<'_>, live: Value) -> Outcome<Rehearsed> {
        self.recreates = true;
        Outcome { warnings: vec![WOULD_RECREATE.into()], ..self.clear(task, false, live).await }
    }
}

fn by_field(task: &Task<'_>, live: Value) -> Rehearsed {
    let applied = Applied { change: Change::Configured, ..unchanged(Metadata::of(&live)) };
    let (diff, diff_left_out) = diff::by_field(task, &live);
    Rehearsed { applied, diff, diff_left_out, before: Some(live), ..Rehearsed::default() }
}

/// Finds out what deploying the object would do.
pub(super) async fn deploy(mut task: Task<'_>, schemas: &Schemas) -> Result<Attempt, Verdict> {
    if let Some(left) = hold::look(&mut task).await?.map(|left| *left).or_else(|| task.proven().map(Left::listed)) {
        return Ok(left.into_attempt(&task));
    }
    if let Some(left) = Box::pin(foreign::look(&task)).await? {
        return Ok(left.into_attempt(&task));
    }
    task.read_former_secrets().await;
    let task = &task;
    let mut writes = NoWrites::default();
    conflict::refuse_unlabelled(task).await?;
    let Sent { outcome: Outcome { result, mut warnings }, shared_with, .. } = match apply(task, &mut writes).await {
        Ok(sent) => sent,
        Err(Stop::Paused(left)) => return Ok(left.into_attempt(task)),
        Err(Stop::NotMigrated(verdict)) => return Err(*verdict),
    };
    if result.as_ref().is_ok_and(|result| result.adopts) && !task.is_protected() {
        warnings.push(ADOPTED.into());
    }
    let result = match result.map_err(|verdict| task.refine(verdict)) {
        Err(Verdict::Unknown(missing)) if missing.reason == Reason::NamespaceNotFound && creates_namespace(task) => {
            writes.sent += 1;
            let tried = try_elsewhere(task).await.unwrap_or_else(|| failed(Verdict::Unknown(missing)));
            warnings.extend(tried.warnings);
            tried.result
        }
        Err(Verdict::Refused(invalid))
            if invalid.reason == Reason::Invalid
                && let Some(checked) = Box::pin(schemas.check_if_redefined(task)).await =>
        {
            warnings.push(checked?);
            let namespace = task.subject.namespace.to_owned();
            let applied = Applied { change: Change::Created, namespace, ..Applied::default() };
            Ok(task.read().await?.map_or(Rehearsed { applied, ..Rehearsed::default() }, |live| by_field(task, live)))
        }
        result => result,
    };
    let token = match &result {
        Ok(result) if shared_with.is_none() => task.cx.token(task.object, result.before.as_ref()),
        Ok(_) | Err(_) => String::new(),
    };
    let result = result.map(|Rehearsed { applied, diff, diff_left_out, after, .. }| {
        let altered = after.map(|after| diff::altered(task, &after, &mut warnings)).unwrap_or_default();
        let done = done(&task.subject, applied, Evidence::Read);
        Done { shared_with, recreated: writes.recreates, altered, diff, diff_left_out, ..done }
    });
    let observed = Some(Box::new(Observed { token, ..Observed::default() }));
    Ok(Attempt { observed, ..Attempt::new(result, writes.sent, warnings) })
}

/// Reports whether the run itself, or a deployment before it, would create the object's namespace.
fn creates_namespace(task: &Task<'_>) -> bool {
    task.object.namespace_by.is_some()
        || task.cx.plan.sources.provide_namespace(task.at, task.subject.namespace)
        || (task.options().create_namespaces && !task.is_of_an_adapter())
}

/// Tries an object in a namespace that exists, because its own one is missing. An error in the object itself is an
/// error everywhere. Any other obstacle there proves nothing, and the result is `None`.
async fn try_elsewhere(task: &Task<'_>) -> Option<Outcome<Rehearsed>> {
    let mut manifest: Value = serde_json::from_slice(&task.manifest().await).ok()?;
    manifest.get_mut("metadata")?.as_object_mut()?.insert("namespace".into(), TRIED_IN.into());
    let subject = Subject { namespace: TRIED_IN, ..task.subject.clone() };
    let patch = Patch { subject, manifest: manifest.to_string().into(), ..task.patch(false).await };
    let Outcome { result, mut warnings } =
        rehearse(task.cluster, &patch, Marks::Count, None, task.order.answer_deadline).await;
    let namespace = task.subject.namespace;
    let result = match result {
        // Another object with this name there would prove nothing about this one.
        Ok(mut tried) if tried.applied.change == Change::Created => {
            tried.applied.namespace = namespace.to_owned();
            if let Some(after) = &mut tried.after {
                after["metadata"]["namespace"] = namespace.into();
            }
            warnings.push(format!(
                "tried in namespace {TRIED_IN}, because namespace {namespace} does not exist before the run"
            ));
            Ok(tried)
        }
        Err(Verdict::Refused(failure)) if matches!(failure.reason, Reason::Invalid | Reason::TooLarge) => {
            let message = format!("{} (tried in namespace {TRIED_IN})", failure.message);
            Err(Verdict::Refused(Failure { message, ..failure }))
        }
        Ok(_) | Err(_) => return None,
    };
    Some(Outcome { result, warnings })
}
