//! Checks that objects are still as the caller observed them, before a run writes anything and with
//! each write.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use serde_json::Value;
use tokio::time::Instant;

use super::{context::Context, diff::describe_owner, inventory::Inventory, task::ObjectTask};
use crate::{
    kubernetes::{
        client::discovery::{self, Absence},
        objects::object::{self, ReadResult},
    },
    mask::Secrets,
    plan::{
        self, ExpectedTokens, Work,
        target::{ClusterIx, StepIx, Target},
    },
    policy::{
        diff::{compare, owners},
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason},
        },
        resume::{Checkpoint, Recorder, ResumeState, checkpoint},
    },
};

/// Number of objects that are read concurrently.
const AT_ONCE: usize = 16;
/// Number of fields that a message names.
const NAMED: usize = 3;

/// Uids of the objects that must still be as observed; `None` for an object that must not exist.
#[derive(Default)]
pub(super) struct Expectations(BTreeMap<(StepIx, ClusterIx), Option<String>>);

/// An object that is no longer as the caller observed it.
pub(crate) struct Changed {
    /// Name of the component.
    pub(crate) component: String,
    pub(crate) cluster: ClusterIx,
    /// Its present state, and who changed it.
    pub(crate) what: String,
}

impl Expectations {
    /// Remembers the objects that are as the caller observed them, and returns the others. The
    /// error is a message about the first object that cannot be read.
    pub(super) async fn check(
        &mut self,
        cx: &Context,
        inventory: &Inventory,
        expected: &ExpectedTokens,
        deadline: Instant,
    ) -> Result<Vec<Changed>, String> {
        let checks: Vec<_> = expected
            .iter()
            .map(|(&unit, token)| Box::pin(check(cx, inventory, unit, token, deadline)))
            .collect();
        let checked: Vec<_> = stream::iter(checks).buffered(AT_ONCE).collect().await;
        let mut changed = Vec::new();
        for (unit, checked) in expected.keys().zip(checked) {
            match checked.map_err(|verdict| verdict.failure().message.clone())? {
                Ok(uid) => _ = self.0.insert(*unit, uid),
                Err(what) => changed.push(what),
            }
        }
        Ok(changed)
    }

    /// Records the expectations for a successor, and adds those that an earlier owner of the run
    /// has recorded.
    pub(super) fn resume(&mut self, earlier: &ResumeState, recorder: &Recorder) {
        for (&(step, cluster), uid) in &self.0 {
            let expected = || checkpoint::ExpectationCheckpoint {
                step: step.0,
                cluster: cluster.0.into(),
                uid: uid.clone(),
            };
            recorder.note(|| Checkpoint::Expected(expected()));
        }
        self.0.extend(earlier.expected.clone());
    }

    /// Binds a write to the object that the caller observed: another object of that name is refused
    /// as STALE. `has_written` states whether an earlier attempt may have created it.
    pub(super) async fn bind(
        &self,
        task: &mut ObjectTask<'_>,
        has_written: bool,
    ) -> Result<(), Verdict> {
        match self.0.get(&task.unit()) {
            Some(uid) => Box::pin(bind(task, uid.as_deref(), has_written)).await,
            None => Ok(()),
        }
    }
}

async fn bind(
    task: &mut ObjectTask<'_>,
    uid: Option<&str>,
    has_written: bool,
) -> Result<(), Verdict> {
    // An earlier owner of the run may have created the object, or deleted it to recreate it.
    if task.cx.earlier.indeterminate.contains(&(task.order.step, Target::Cluster(task.at))) {
        let found = task.read_metadata().await?;
        if found.is_none_or(|metadata| {
            Some(&*metadata.uid) != uid && task.cx.state.instance.has_applied(&metadata)
        }) {
            return Ok(());
        }
    }
    if let Some(uid) = uid {
        let mut manifest: Value =
            serde_json::from_slice(&task.manifest().await).unwrap_or_default();
        manifest["metadata"]["uid"] = uid.into();
        task.send_instead(&manifest);
    } else if !has_written && task.read_metadata().await?.is_some() {
        let text = format!("{} was created in the meantime", classify::name(&task.subject));
        return Err(Verdict::Refused(Failure::new(Reason::Stale, text)));
    }
    Ok(())
}

/// Returns the uid of an object that is still as observed.
async fn check(
    cx: &Context,
    inventory: &Inventory,
    (step, at): (StepIx, ClusterIx),
    token: &str,
    deadline: Instant,
) -> Result<Result<Option<String>, Changed>, Verdict> {
    let Some(Work::Direct(direct)) = cx.plan.steps[step].work_on(at) else {
        unreachable!("only direct steps are expected")
    };
    if let Some(seen) = inventory.seen(cx, (step, at), deadline).await
        && seen.observed == token
    {
        return Ok(Ok(Some(seen.uid.clone())));
    }
    // It is not listed, or changed: the object itself shows how.
    let cluster = cx.cluster(at);
    let subject = cx.subject(direct, cluster);
    let found =
        match cluster.find(subject.api_version, subject.kind, Instant::now(), deadline).await {
            Ok(resource) => {
                let namespace = if resource.namespaced { subject.namespace } else { "" };
                let subject = classify::Subject { namespace, ..subject.clone() };
                object::read::<Value>(cluster, &subject, &resource, "application/json", deadline)
                    .await?
            }
            Err(discovery::Error::Unknown { .. }) => {
                match cluster.absence(subject.api_version, subject.kind, deadline).await {
                    Ok(Absence::Proven) => ReadResult::NotThere,
                    Ok(Absence::Elsewhere(version, _)) => {
                        return Err(classify::kind_unknown(&subject, None, Some(&version)));
                    }
                    Err(why) => return Err(classify::discovery_failed(&subject, &why)),
                }
            }
            Err(discovery::Error::NoVersion) => return Err(classify::no_version(&subject)),
            Err(discovery::Error::Failed(why)) => {
                return Err(classify::discovery_failed(&subject, &why));
            }
        };
    let found = match found {
        ReadResult::There(object) => Some(object),
        ReadResult::NotThere => None,
    };
    if cx.token(direct, found.as_ref()) == token {
        return Ok(Ok(found
            .as_ref()
            .and_then(|live| live["metadata"]["uid"].as_str())
            .map(str::to_owned)));
    }
    let what = match &found {
        None => format!("{} does not exist any more", classify::name(&subject)),
        Some(object) => {
            format!("{} {}", classify::name(&subject), describe_state(cx, direct, object))
        }
    };
    let component = cx.plan.steps[step].component.name.clone();
    Ok(Err(Changed { component, cluster: at, what }))
}

/// Describes how an object differs from its manifest, and who changed it.
fn describe_state(cx: &Context, direct: &plan::DirectObject, object: &Value) -> String {
    let declared: Value = serde_json::from_slice(&direct.manifest).unwrap_or_default();
    let differences = compare::differences(&declared, object);
    let secrets = Secrets::between(&direct.manifest, object, &cx.secrets);
    let fields = compare::to_diffs(&differences[..differences.len().min(NAMED)], &secrets);
    let named = fields.iter().map(|field| {
        let by = owners::owner(object, &field.path)
            .map(|owner| describe_owner(&owner))
            .unwrap_or_default();
        format!("{} is {}{by}", field.path, field.before.in_sentence())
    });
    let named: Vec<_> = named.collect();
    match named.is_empty() {
        true => "was changed or recreated, and is as planned now".to_owned(),
        false => format!("has changed: {}", named.join("; ")),
    }
}
