//! Deletes an object and creates it again, if an immutable field changes and the design or the run asks for that.
//!
//! Nothing is deleted before the API server has accepted the new object in a dry run, and the deletion is judged like any other.

use std::sync::OnceLock;

use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::{
    Direct, Task,
    adjust::failed,
    write::{Earlier, Write},
};
use crate::{
    kubernetes::objects::{
        apply::{self, Applied, Outcome, Patch},
        remove::{self, Removal, Removed},
    },
    policy::{
        deletion::Kept,
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason, capped},
        },
    },
};

pub(super) const WOULD_RECREATE: &str =
    "would recreate it: an immutable field changes, so it would be deleted and created again";
pub(super) const RECREATED: &str = "it was deleted and created again, because an immutable field changed";
pub(super) const DELETED: &str =
    "the former object was deleted in order to recreate it; deploy again to create the new one";

impl Direct {
    /// Returns the object if an apply was refused for an immutable field, and the object can be recreated.
    ///
    /// # Errors
    ///
    /// Returns the verdict if that is asked for and not possible.
    pub(super) async fn to_recreate<T>(
        &self,
        task: &Task<'_>,
        result: &Result<T, Verdict>,
    ) -> Result<Option<Value>, Verdict> {
        let Err(Verdict::Refused(immutable @ Failure { reason: Reason::Immutable, .. })) = result else {
            return Ok(None);
        };
        let (head, by_run) = (&task.direct.head, self.plan.options.recreate_immutable);
        if self.is_of_an_adapter(task.order) || !(by_run || task.policy.recreates(head, &Value::Null, false)) {
            return Ok(None);
        }
        let Some(live) = self.records(task).read().await? else {
            return Err(classify::gone_meanwhile(immutable.clone()));
        };
        if !task.policy.recreates(head, &live, by_run) {
            let why = "deleting it would destroy data, so recreate_immutable does not apply; only the annotation \
                       `switchyard.dev/on-immutable: recreate` does";
            return Err(not_recreated(task, immutable, why));
        }
        self.validate_as_new(task, &live).await.map_err(|verdict| {
            let text =
                format!("the new object is not accepted, so the present one stays: {}", verdict.failure().message);
            verdict.with_message(capped(&text))
        })?;
        let uid = uid_of(&live);
        match remove::rehearse(task.cluster, &self.removal(task, &uid), task.order.answer_deadline).await.result? {
            Removed { kept: Some(kept), .. } => Err(not_recreated(task, immutable, &kept.about("it"))),
            Removed { kept: None, .. } => Ok(Some(live)),
        }
    }

    /// Checks that the object could be created, if `live` did not exist.
    pub(super) async fn validate_as_new(&self, task: &Task<'_>, live: &Value) -> Result<(), Verdict> {
        let mut manifest = self.as_new(task).await;
        // The node ports of a Service are free once it is gone.
        let is_held =
            |port: &Value| live["spec"]["ports"].as_array().into_iter().flatten().any(|it| it["nodePort"] == *port);
        let ports = manifest
            .pointer_mut("/spec/ports")
            .filter(|_| task.subject.kind == "Service")
            .and_then(Value::as_array_mut);
        for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
            port.retain(|key, value| key != "nodePort" || !is_held(value));
        }
        let patch = Patch { manifest: manifest.to_string().into(), ..self.patch(task).await };
        apply::validate_as_new(task.cluster, &patch, task.order.answer_deadline).await
    }

    /// Returns the manifest without the uid that binds it to the present object.
    async fn as_new(&self, task: &Task<'_>) -> Value {
        let mut manifest: Value = serde_json::from_slice(&self.manifest(task).await).unwrap_or_default();
        if let Some(Value::Object(metadata)) = manifest.get_mut("metadata") {
            metadata.shift_remove("uid");
        }
        manifest
    }
}

impl Write {
    /// Deletes the object `live`, waits until it is gone, and creates the new one. `sent` counts the writes.
    pub(super) async fn recreate(&self, task: &Task<'_>, live: &Value, sent: &mut u32) -> Outcome<Applied> {
        let Task { cluster, order, .. } = task;
        let uid = uid_of(live);
        // A cancel between the two writes would leave no object at all.
        let never = CancellationToken::new();
        let removal = Removal { stop: &never, ..self.direct.removal(task, &uid) };
        let removed = remove::remove(cluster, &removal, None, order.answer_deadline, order.deadline, || {}).await;
        *sent += removed.sent;
        let is_gone = matches!(removed.result, Ok(Removed { kept: None, .. }));
        if is_gone || removed.sent > 0 {
            self.remember(task, Earlier::Deleted { uid: uid.get().cloned().unwrap_or_default(), is_gone });
        }
        match removed.result {
            Ok(Removed { kept: None, .. }) => {}
            Ok(Removed { kept: Some(kept), .. }) => return failed(kept_meanwhile(task, &kept)),
            Err(verdict) => return failed(verdict),
        }
        *sent += 1;
        let manifest = self.direct.as_new(task).await.to_string().into();
        let patch = Patch { manifest, known_version: None, ..self.direct.patch(task).await };
        apply::apply(cluster, &patch, order.deadline).await
    }
}

fn uid_of(live: &Value) -> OnceLock<String> {
    OnceLock::from(live["metadata"]["uid"].as_str().unwrap_or_default().to_owned())
}

fn not_recreated(task: &Task<'_>, immutable: &Failure, why: &str) -> Verdict {
    let fields: Vec<_> = immutable.causes.iter().map(|cause| cause.field.as_str()).collect();
    let name = classify::name(&task.subject);
    let text = format!("{name} changes an immutable field ({}) and is not recreated: {why}", fields.join(", "));
    Verdict::Refused(Failure { message: capped(&text), ..immutable.clone() })
}

fn kept_meanwhile(task: &Task<'_>, kept: &Kept) -> Verdict {
    let text = format!(
        "{} changes an immutable field and is not recreated: {}",
        classify::name(&task.subject),
        kept.about("it")
    );
    Verdict::Refused(Failure::new(Reason::Immutable, text))
}
