//! Checks that objects are still as the caller observed them, before a run writes anything and with each write (L7).

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{StreamExt, stream};
use serde_json::Value;
use tokio::time::Instant;

use super::{Direct, Task, compare::describe_owner};
use crate::{
    kubernetes::{
        client::discovery::{self, Absence},
        objects::object::{self, Bare, Found, METADATA_ONLY},
    },
    mask::Secrets,
    plan::{
        self, Expected, Work,
        target::{ClusterIx, StepIx, Target},
    },
    policy::{
        diff::{compare, owners},
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason},
        },
    },
};

/// Number of objects that are read concurrently.
const AT_ONCE: usize = 16;
/// Number of fields that a message names.
const NAMED: usize = 3;

/// Uids of the objects that must still be as observed; `None` for an object that must not exist.
pub(super) type Objects = BTreeMap<(StepIx, ClusterIx), Option<String>>;

/// An object that is no longer as the caller observed it.
pub(crate) struct Changed {
    /// Name of the component.
    pub(crate) component: String,
    pub(crate) cluster: ClusterIx,
    /// Its present state, and who changed it.
    pub(crate) what: String,
}

impl Direct {
    /// Holds the run to the states that the caller observed, and returns the objects that are in another state already.
    ///
    /// # Errors
    ///
    /// Returns a message about the first object that cannot be read.
    pub(crate) async fn hold_to(&mut self, expected: &Expected, deadline: Instant) -> Result<Vec<Changed>, String> {
        let checks = expected.iter().map(|(&at, token)| self.check(at, token, deadline));
        let checks: Vec<_> = checks.map(Box::pin).collect();
        let checked: Vec<_> = stream::iter(checks).buffered(AT_ONCE).collect().await;
        let (mut changed, mut objects) = (Vec::new(), Objects::new());
        for (at, checked) in expected.keys().zip(checked) {
            match checked.map_err(|verdict| verdict.failure().message.clone())? {
                Ok(uid) => _ = objects.insert(*at, uid),
                Err(what) => changed.push(what),
            }
        }
        self.expected = objects;
        Ok(changed)
    }

    /// Returns the uid of an object that is still as observed.
    async fn check(
        &self,
        (step, at): (StepIx, ClusterIx),
        token: &str,
        deadline: Instant,
    ) -> Result<Result<Option<String>, Changed>, Verdict> {
        let Work::Direct(direct) = &self.plan.steps[step].work else { unreachable!("only direct steps are expected") };
        if self.may_be_there(at)
            && let Some(seen) = self.listed(at, deadline).await.and_then(|listed| listed.seen.get(&step))
            && seen.observed == token
        {
            return Ok(Ok(Some(seen.uid.clone())));
        }
        // It is not listed, or changed: the object itself shows how.
        let cluster = &*self.sites[at].cluster;
        let subject = self.subject(direct, cluster);
        let found = match cluster.find(subject.api_version, subject.kind, Instant::now(), deadline).await {
            Ok(resource) => {
                let namespace = if resource.namespaced { subject.namespace } else { "" };
                let subject = classify::Subject { namespace, ..subject.clone() };
                object::read::<Value>(cluster, &subject, &resource, "application/json", deadline).await?
            }
            Err(discovery::Error::Unknown { .. }) => {
                match cluster.absence(subject.api_version, subject.kind, deadline).await {
                    Ok(Absence::Proven) => Found::NotThere,
                    Ok(Absence::Elsewhere(version, _)) => {
                        return Err(classify::kind_unknown(&subject, None, Some(&version)));
                    }
                    Err(why) => return Err(classify::discovery_failed(&subject, &why)),
                }
            }
            Err(discovery::Error::NoVersion) => return Err(classify::no_version(&subject)),
            Err(discovery::Error::Failed(why)) => return Err(classify::discovery_failed(&subject, &why)),
        };
        let found = match found {
            Found::There(object) => Some(object),
            Found::NotThere => None,
        };
        if self.token(direct, found.as_ref()) == token {
            return Ok(Ok(found.as_ref().and_then(|it| it["metadata"]["uid"].as_str()).map(str::to_owned)));
        }
        let what = match &found {
            None => format!("{} does not exist any more", classify::name(&subject)),
            Some(object) => format!("{} {}", classify::name(&subject), self.describe_state(direct, object)),
        };
        let component = self.plan.steps[step].component.name.clone();
        Ok(Err(Changed { component, cluster: at, what }))
    }

    /// Describes how an object differs from its manifest, and who changed it.
    fn describe_state(&self, direct: &plan::Direct, object: &Value) -> String {
        let declared: Value = serde_json::from_slice(&direct.manifest).unwrap_or_default();
        let differences = compare::differences(&declared, object);
        let secrets = Secrets::between(&direct.manifest, object, &self.secrets);
        let fields = compare::to_diffs(&differences[..differences.len().min(NAMED)], |text| secrets.mask(text));
        let named = fields.iter().map(|field| {
            let by = owners::owner(object, &field.path).map(|owner| describe_owner(&owner)).unwrap_or_default();
            format!("{} is {}{by}", field.path, field.before.in_sentence())
        });
        let named: Vec<_> = named.collect();
        match named.is_empty() {
            true => "was changed or recreated, and is as planned now".to_owned(),
            false => format!("has changed: {}", named.join("; ")),
        }
    }

    pub(super) fn has_expectations(&self) -> bool {
        !self.expected.is_empty()
    }

    /// Binds a write to the object that the caller observed: another object of that name is refused as STALE. `has_written` states
    /// whether an earlier attempt may have created it.
    pub(super) async fn bind(&self, task: &mut Task<'_>, has_written: bool) -> Result<(), Verdict> {
        let Some(uid) = self.expected.get(&(task.order.step, task.at)) else { return Ok(()) };
        let Task { cluster, order, subject, resource, .. } = &*task;
        let read = || object::read::<Bare>(cluster, subject, resource, METADATA_ONLY, order.answer_deadline);
        // An earlier owner of the run may have created the object, or deleted it to recreate it.
        if self.earlier.in_doubt.contains(&(order.step, Target::Cluster(task.at))) {
            match read().await? {
                Found::There(Bare { metadata })
                    if Some(&metadata.uid) == uid.as_ref() || !self.state.instance.has_applied(&metadata) => {}
                Found::There(_) | Found::NotThere => return Ok(()),
            }
        }
        match uid {
            Some(uid) => {
                let mut manifest: Value = serde_json::from_slice(&self.manifest(task).await).unwrap_or_default();
                manifest["metadata"]["uid"] = uid.as_str().into();
                task.manifest = Bytes::from(manifest.to_string()).into();
                Ok(())
            }
            None if has_written => Ok(()),
            None => match read().await? {
                Found::NotThere => Ok(()),
                Found::There(_) => {
                    let text = format!("{} was created in the meantime", classify::name(subject));
                    Err(Verdict::Refused(Failure::new(Reason::Stale, text)))
                }
            },
        }
    }
}
