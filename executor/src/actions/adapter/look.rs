//! The check after a call: the state of each cluster.

use futures::future::join_all;
use itertools::Itertools as _;
use serde::Deserialize;
use serde_json::Value;
use switchyard_proto::v1::ObjectRef;
use tokio::time::{Duration, Instant, sleep_until};

use super::{
    AdapterTask,
    before::{PreviousOwner, StateBeforeCall},
};
use crate::{
    actions::{ClusterCheckResult, and_more},
    clients::adapter::{Error, oam},
    kubernetes::objects::{Change, Cluster, look::Unseen, object::ReadResult, remove},
    mask::{Secrets, Unmasked},
    plan::{ClusterIx, DirectObject, UnitOutcome},
    policy::{
        diff::{changes::FieldDiff, compare},
        ownership::{Owner, owner},
        responses::{Failure, Reason, classify::Subject},
    },
    wire::{Metadata, Object},
};

/// Time for a deletion to begin after an adapter reported it.
const GOING: Duration = Duration::from_secs(5);
/// Time for a deletion to complete, which depends on the object's finalizers.
const GONE: Duration = Duration::from_secs(60);
/// Pause between reads of an object that is being deleted.
const PAUSE: Duration = Duration::from_millis(250);
/// Number of fields that a message names; the others are only counted.
const NAMED: usize = 5;

/// State of one cluster after the call.
pub(super) struct StateAfterCall {
    pub(super) at: ClusterIx,
    pub(super) cluster: String,
    pub(super) seen: ObjectPresence,
}

pub(super) enum ObjectPresence {
    There(Box<There>),
    /// Gone, or never created.
    Absent,
    /// Unknown, for this reason.
    Unknown(String),
}

/// An object that is there.
pub(super) struct There {
    /// If the object is not this design's: the reason to report, and a description of its owner.
    pub(super) foreign: Option<(Reason, String)>,
    /// Change since the check before the call.
    pub(super) change: Change,
    /// Declared fields that differ in the cluster, masked.
    pub(super) differs: Vec<FieldDiff>,
    /// Why the object still exists, if it is being deleted.
    pub(super) lingers: Option<String>,
    pub(super) object: ObjectRef,
}

impl There {
    fn is_as_declared(&self) -> bool {
        self.foreign.is_none() && self.lingers.is_none() && self.differs.is_empty()
    }
}

impl StateAfterCall {
    pub(super) fn is_absent(&self) -> bool {
        matches!(self.seen, ObjectPresence::Absent)
    }

    pub(super) fn is_unknown(&self) -> bool {
        matches!(self.seen, ObjectPresence::Unknown(_))
    }

    /// Returns the change to this design's object, if it exists as declared.
    pub(super) fn as_declared(&self) -> Option<Change> {
        match &self.seen {
            ObjectPresence::There(there) if there.is_as_declared() => Some(there.change),
            ObjectPresence::There(_) | ObjectPresence::Absent | ObjectPresence::Unknown(_) => None,
        }
    }

    /// Describes the state of the cluster.
    pub(super) fn describe(&self) -> String {
        let cluster = &self.cluster;
        match &self.seen {
            ObjectPresence::There(there) => match (&there.foreign, &there.lingers) {
                (_, Some(lingers)) => format!("cluster {cluster} still has the object: {lingers}"),
                (Some((_, what)), None) => format!("cluster {cluster} has {what}"),
                (None, None) if there.differs.is_empty() => {
                    format!("cluster {cluster} has the object")
                }
                (None, None) => {
                    format!(
                        "cluster {cluster} has the object, but not as declared: {}",
                        fields(&there.differs)
                    )
                }
            },
            ObjectPresence::Absent => format!("cluster {cluster} does not have the object"),
            ObjectPresence::Unknown(why) => {
                format!("the state of cluster {cluster} is unknown: {why}")
            }
        }
    }

    /// Returns the cluster's own result. `otherwise` is the outcome if the object is not as
    /// declared.
    pub(super) fn account(&self, removes: bool, otherwise: UnitOutcome) -> ClusterCheckResult {
        let (outcome, change, failure) = match (&self.seen, removes) {
            (ObjectPresence::There(there), true) => {
                let reason = if there.lingers.is_some() {
                    Reason::FinalizersPending
                } else {
                    Reason::AdapterFailed
                };
                (UnitOutcome::Failed, None, self.failure(reason))
            }
            (ObjectPresence::Absent, true) => {
                (UnitOutcome::Succeeded, Some(Change::Removed.into()), None)
            }
            (ObjectPresence::There(there), false) if there.is_as_declared() => {
                (UnitOutcome::Succeeded, Some(there.change.into()), None)
            }
            (ObjectPresence::There(there), false) => match (&there.foreign, &there.lingers) {
                (_, Some(_)) => {
                    (UnitOutcome::Indeterminate, None, self.failure(Reason::BeingDeleted))
                }
                (Some((reason, _)), None) => {
                    (UnitOutcome::Indeterminate, None, self.failure(*reason))
                }
                (None, None) => (otherwise, None, self.failure(Reason::AdapterFailed)),
            },
            (ObjectPresence::Absent, false) => {
                (UnitOutcome::Failed, None, self.failure(Reason::NotFound))
            }
            (ObjectPresence::Unknown(_), _) => {
                (UnitOutcome::Indeterminate, None, self.failure(Reason::KindUnknown))
            }
        };

        let object = match &self.seen {
            ObjectPresence::There(there) => Some(there.object.clone()),
            ObjectPresence::Absent | ObjectPresence::Unknown(_) => None,
        };
        ClusterCheckResult {
            cluster: self.at,
            outcome,
            change,
            failure,
            object,
            readiness: None,
            kept: None,
        }
    }

    /// Returns a failure whose message describes the state of the cluster.
    fn failure(&self, reason: Reason) -> Option<Failure> {
        Some(Failure::new(reason, self.describe()))
    }

    /// Returns a warning if an existing object has become the design's.
    pub(super) async fn taken(
        &self,
        on: &Cluster,
        before: &[(ClusterIx, StateBeforeCall)],
    ) -> Option<String> {
        self.as_declared()?;
        let ObjectPresence::There(there) = &self.seen else { return None };
        let (_, before) = before.iter().find(|(at, _)| *at == self.at)?;
        let StateBeforeCall::There { taken: Some(taken), .. } = before else { return None };

        let cluster = &self.cluster;
        Some(match taken {
            PreviousOwner::Unowned => {
                format!(
                    "the object existed on cluster {cluster} without any deployment's mark; it is \
                     now removed with the design"
                )
            }
            PreviousOwner::From(other) => {
                let other = on.describe(other, &there.object.namespace).await;
                format!("on cluster {cluster} it belonged to {other} and was taken over")
            }
        })
    }
}

/// Describes the fields that differ.
fn fields(differs: &[FieldDiff]) -> String {
    let mut named = differs.iter().take(NAMED).map(|FieldDiff { path, before, after, .. }| {
        format!("{path} is {}, declared as {}", before.in_sentence(), after.in_sentence())
    });
    let more = and_more(", ", differs.len().saturating_sub(NAMED));
    named.join(", ") + &more
}

impl AdapterTask<'_> {
    /// Checks the state of each cluster that the adapter was called for.
    pub(super) async fn look_after(
        &self,
        response: &Result<Unmasked, Error>,
        called: &[(ClusterIx, StateBeforeCall)],
    ) -> Vec<StateAfterCall> {
        if !self.removes && response.is_ok() {
            self.await_crd().await;
        }

        let looks = called.iter().map(|(at, before)| async move {
            let cluster = self.cx.cluster(*at);
            let seen = match &self.work.object {
                None => ObjectPresence::Unknown("the component is not a Kubernetes object".into()),
                Some(object) if self.removes => {
                    self.going(cluster, object, before, response.is_ok()).await
                }
                Some(object) => self.written(cluster, object, before).await,
            };
            StateAfterCall { at: *at, cluster: cluster.name.clone(), seen }
        });
        join_all(looks).await
    }

    /// Checks whether the object is gone. If the adapter reported its removal, the deletion is
    /// given time to complete.
    async fn going(
        &self,
        cluster: &Cluster,
        object: &DirectObject,
        before: &StateBeforeCall,
        is_ok: bool,
    ) -> ObjectPresence {
        let subject = self.cx.subject(object, cluster);
        let began = Instant::now();
        let deadline = self.order.deadline;
        loop {
            let look = cluster
                .look_in_any_version::<Object>(&subject, remove::accept(&subject), deadline)
                .await;
            let object = match look {
                Ok(Some(ReadResult::There(object))) if !is_another(&object.metadata, before) => {
                    object
                }
                // The object is gone, although another with the same name may be in its place.
                Ok(Some(ReadResult::There(_) | ReadResult::NotThere)) => {
                    return ObjectPresence::Absent;
                }
                // The kind was removed with its CRD, and the object with it.
                Ok(None) if matches!(before, StateBeforeCall::There { .. }) => {
                    return ObjectPresence::Absent;
                }
                Ok(None) => return unknown(&subject, Unseen::NotServed),
                Err(verdict) => return unknown(&subject, Unseen::Unreadable(verdict)),
            };

            let is_deleted = object.metadata.deletion_timestamp.is_some();
            let limit = if is_deleted {
                GONE
            } else if is_ok {
                GOING
            } else {
                Duration::ZERO
            };
            let next = Instant::now() + PAUSE;
            if next > (began + limit).min(deadline) || self.order.stop.is_cancelled() {
                let lingers = is_deleted.then(|| remove::lingering(cluster, &object));
                return self
                    .there(cluster, &subject, object.metadata, before, Vec::new(), lingers)
                    .await;
            }

            if is_deleted && let Some(progress) = self.order.progress {
                progress.written();
            }
            sleep_until(next).await;
        }
    }

    /// Checks whether the object exists as declared.
    async fn written(
        &self,
        cluster: &Cluster,
        object: &DirectObject,
        before: &StateBeforeCall,
    ) -> ObjectPresence {
        let deadline = self.order.deadline;
        let subject = self.cx.subject(object, cluster);
        let live: Value = match cluster.look(&subject, "application/json", deadline).await {
            Ok(ReadResult::There(live)) => live,
            Ok(ReadResult::NotThere) => return ObjectPresence::Absent,
            Err(unseen) => return unknown(&subject, unseen),
        };

        match Metadata::deserialize(&live["metadata"]) {
            Ok(metadata) => {
                let lingers = metadata
                    .deletion_timestamp
                    .as_ref()
                    .map(|since| format!("being deleted since {since}"));
                self.there(
                    cluster,
                    &subject,
                    metadata,
                    before,
                    self.differs(object, &live),
                    lingers,
                )
                .await
            }
            Err(_) => ObjectPresence::Unknown("the answer is not an object".into()),
        }
    }

    /// Returns the declared fields that differ in the cluster, masked.
    pub(super) fn differs(&self, object: &DirectObject, live: &Value) -> Vec<FieldDiff> {
        let Ok(declared) = serde_json::from_slice::<Value>(&object.manifest) else {
            return Vec::new();
        };

        let differs = compare::differences(&declared, live);
        if differs.is_empty() || is_stored_as_spec(&declared, live) {
            return Vec::new();
        }

        let secrets = Secrets::between(&object.manifest, live, &self.cx.secrets);
        compare::to_diffs(&differs, &secrets)
    }

    async fn there(
        &self,
        cluster: &Cluster,
        subject: &Subject<'_>,
        metadata: Metadata,
        before: &StateBeforeCall,
        differs: Vec<FieldDiff>,
        lingers: Option<String>,
    ) -> ObjectPresence {
        let change = match before {
            StateBeforeCall::There { uid, resource_version, .. } if *uid == metadata.uid => {
                if *resource_version == metadata.resource_version {
                    Change::Unchanged
                } else {
                    Change::Configured
                }
            }
            StateBeforeCall::NoObject
            | StateBeforeCall::Absent
            | StateBeforeCall::There { .. }
            | StateBeforeCall::Shared(_)
            | StateBeforeCall::Reserved
            | StateBeforeCall::Kept(..)
            | StateBeforeCall::Barred(_) => Change::Created,
        };

        let foreign = match owner(&metadata, &self.cx.plan.design.id) {
            Owner::Ours => None,
            Owner::Nobody => {
                Some((Reason::NotOurs, "an object without the design's mark".to_owned()))
            }
            Owner::Design(other) => Some((
                Reason::OwnedByDesign,
                format!("an object of {}", cluster.describe(other, subject.namespace).await),
            )),
        };

        let object = ObjectRef {
            api_version: subject.api_version.into(),
            kind: subject.kind.into(),
            namespace: metadata.namespace,
            name: metadata.name,
            uid: metadata.uid,
            resource_version: metadata.resource_version,
        };
        ObjectPresence::There(Box::new(There { foreign, change, differs, lingers, object }))
    }
}

/// Reports whether `live` is what adapters make of a declared object without a `spec`.
fn is_stored_as_spec(declared: &Value, live: &Value) -> bool {
    oam::as_spec(declared).is_some_and(|object| compare::differences(&object, live).is_empty())
}

fn is_another(metadata: &Metadata, before: &StateBeforeCall) -> bool {
    matches!(before, StateBeforeCall::There { uid, .. } if *uid != metadata.uid)
}

fn unknown(subject: &Subject<'_>, unseen: Unseen) -> ObjectPresence {
    ObjectPresence::Unknown(match unseen {
        Unseen::NotServed => {
            format!("kind {} of {} is not served", subject.kind, subject.api_version)
        }
        Unseen::Unreadable(verdict) => verdict.failure().message.text.clone(),
    })
}
