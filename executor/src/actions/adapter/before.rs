//! The check before a call: whether the adapter may touch the existing object, and
//! whether there is anything to do.

use std::sync::OnceLock;

use futures::future::join_all;
use serde_json::Value;
use tokio::time::Instant;

use super::AdapterTask;
use crate::{
    actions::{ClusterCheckResult, served::served, share::record_use},
    kubernetes::objects::{
        Change, Cluster,
        look::{ObjectLocation, Unseen},
        metadata::MetadataPatcher,
        object::{Bare, DESIGN_LABEL, METADATA_ONLY, ReadResult},
        remove::{self, Removable, Removal, Removed},
    },
    plan::{ClusterIx, DirectObject, UnitOutcome, kind},
    policy::{
        deletion::{KeepDecision, Purpose},
        ownership,
        responses::{
            Failure, Reason,
            classify::{self, Subject, Verdict},
        },
        resume::checkpoint::BeforeCall,
        write::{self, WriteTreatment},
    },
    wire::Metadata,
};

/// Previous owner of an object that becomes the design's.
pub(super) enum PreviousOwner {
    /// The object had no ownership label.
    Unowned,
    /// The object belonged to the design with this id.
    From(String),
}

/// State of one cluster before the call.
pub(super) enum StateBeforeCall {
    /// The component is not an object, or its kind is not served, so there is nothing to check.
    NoObject,
    Absent,
    There {
        uid: String,
        resource_version: String,
        taken: Option<PreviousOwner>,
    },
    /// The object belongs to the design with this id and is left as it is, which is not a failure.
    Shared(String),
    /// The object is a Namespace such as `default`, which no design owns, and is as declared.
    Reserved,
    /// The object is not deleted. If that is a failure, there is a verdict, and the adapter must
    /// not be called.
    Kept(Box<KeepDecision>, Option<Verdict>),
    /// The adapter must not be called, or not now.
    Barred(Verdict),
}

impl StateBeforeCall {
    /// Reports whether there is nothing to do on the cluster.
    pub(super) fn is_idle(&self, removes: bool) -> bool {
        matches!(self, Self::Shared(_) | Self::Reserved | Self::Kept(_, None))
            || (removes && matches!(self, Self::Absent))
    }

    /// Returns the design that the object belongs to, if the object is left as it is.
    pub(super) fn shared_with(&self) -> Option<&str> {
        match self {
            Self::Shared(other) => Some(other),
            Self::Kept(kept, _) => kept.shared_with.as_deref(),
            _ => None,
        }
    }

    /// Returns the cluster's own result, if the adapter was not called for it.
    pub(super) fn account(&self, cluster: ClusterIx, removes: bool) -> ClusterCheckResult {
        let (outcome, change, failure) = match self {
            Self::Kept(_, Some(verdict)) => {
                (UnitOutcome::Failed, None, Some(verdict.failure().clone()))
            }
            Self::Shared(_) | Self::Reserved | Self::Kept(_, None) => {
                (UnitOutcome::Succeeded, Some(Change::Unchanged.into()), None)
            }
            Self::Absent if removes => (UnitOutcome::Succeeded, Some(Change::Absent.into()), None),
            Self::Barred(Verdict::Unknown(failure)) => {
                (UnitOutcome::Indeterminate, None, Some(failure.clone()))
            }
            Self::Barred(Verdict::Refused(failure) | Verdict::Again { failure, .. }) => {
                (UnitOutcome::Failed, None, Some(failure.clone()))
            }
            Self::NoObject | Self::Absent | Self::There { .. } => {
                let text = "not attempted: the adapter was not called because of another cluster";
                (UnitOutcome::Cancelled, None, Some(Failure::new(Reason::Cancelled, text)))
            }
        };

        let kept = if let Self::Kept(kept, _) = self { Some(kept.clone()) } else { None };
        ClusterCheckResult {
            kept,
            cluster,
            outcome,
            change,
            failure,
            object: None,
            readiness: None,
        }
    }

    /// Returns the state of a cluster that the adapter is called for, as it is stored for an
    /// executor that takes the run over.
    pub(super) fn stored(&self, at: ClusterIx) -> BeforeCall {
        let cluster = at.0.into();
        let Self::There { uid, resource_version, taken } = self else {
            return BeforeCall { cluster, ..BeforeCall::default() };
        };

        let taken_from = taken.as_ref().map(|taken| match taken {
            PreviousOwner::Unowned => String::new(),
            PreviousOwner::From(other) => other.clone(),
        });
        BeforeCall {
            cluster,
            uid: uid.clone(),
            resource_version: resource_version.clone(),
            taken_from,
        }
    }

    pub(super) fn restored(stored: &BeforeCall) -> Self {
        let BeforeCall { uid, resource_version, taken_from, .. } = stored.clone();
        let taken = taken_from.map(|other| {
            if other.is_empty() { PreviousOwner::Unowned } else { PreviousOwner::From(other) }
        });
        if uid.is_empty() { Self::Absent } else { Self::There { uid, resource_version, taken } }
    }

    fn there(metadata: Metadata, taken: Option<PreviousOwner>) -> Self {
        let Metadata { uid, resource_version, .. } = metadata;
        Self::There { uid, resource_version, taken }
    }
}

impl AdapterTask<'_> {
    /// Checks the state of these clusters before the adapter is called.
    pub(super) async fn look_before(
        &self,
        clusters: &[ClusterIx],
        deadline: Instant,
    ) -> Vec<(ClusterIx, StateBeforeCall)> {
        let looks = clusters.iter().map(|&at| async move {
            let before = match &self.work.object {
                None => StateBeforeCall::NoObject,
                Some(object) if self.removes => self.before_removal(at, object, deadline).await,
                Some(object) => self.before_write(at, object, deadline).await,
            };
            (at, before)
        });
        join_all(looks).await
    }

    async fn before_write(
        &self,
        at: ClusterIx,
        object: &DirectObject,
        deadline: Instant,
    ) -> StateBeforeCall {
        let cluster = self.cx.cluster(at);
        let subject = self.cx.subject(object, cluster);
        let metadata = match existing(cluster.look(&subject, METADATA_ONLY, deadline).await) {
            Ok(Bare { metadata }) => metadata,
            Err(state) => return *state,
        };

        // Whatever is written to an object that is being deleted is lost with it.
        if metadata.deletion_timestamp.is_some() {
            return StateBeforeCall::Barred(classify::being_deleted(&subject));
        }

        if kind::is_protected(subject.api_version, subject.kind, subject.name) {
            return self.reserved(at, object, deadline).await;
        }

        let owner = self.cx.state.instance.owner_of_planned(&metadata);
        let options = &self.cx.plan.options;
        let may_adopt = write::asks_to_adopt(options.existing(), &options.take_over_managers);
        let taken = match write::treatment(owner, may_adopt, options.existing(), &object.head) {
            WriteTreatment::Update => None,
            WriteTreatment::Adopt => Some(PreviousOwner::Unowned),
            WriteTreatment::TakeOver(other) => Some(PreviousOwner::From(other.to_owned())),
            WriteTreatment::Share(other) => {
                return self.shared(at, object, other, deadline).await;
            }
            WriteTreatment::RefuseUnlabelled => {
                return StateBeforeCall::Barred(classify::unowned(&subject));
            }
            WriteTreatment::Refuse(other) => return owned_by(cluster, &subject, other, &[]).await,
        };
        StateBeforeCall::there(metadata, taken)
    }

    /// Lets the adapter write a Namespace that Kubernetes reserves, but only to change it.
    async fn reserved(
        &self,
        at: ClusterIx,
        object: &DirectObject,
        deadline: Instant,
    ) -> StateBeforeCall {
        match self.compare(at, object, deadline).await {
            Ok((_, differs)) if differs.is_empty() => StateBeforeCall::Reserved,
            Ok((metadata, _)) => StateBeforeCall::there(metadata, None),
            Err(state) => *state,
        }
    }

    /// Leaves an object of another design as it is, if it matches the declaration.
    async fn shared(
        &self,
        at: ClusterIx,
        object: &DirectObject,
        other: &str,
        deadline: Instant,
    ) -> StateBeforeCall {
        let (metadata, differs) = match self.compare(at, object, deadline).await {
            Ok(compared) => compared,
            Err(state) => return *state,
        };

        let cluster = self.cx.cluster(at);
        let subject = self.cx.subject(object, cluster);
        if !differs.is_empty() {
            let differs: Vec<_> = differs.iter().map(String::as_str).collect();
            return owned_by(cluster, &subject, other, &differs).await;
        }

        let Ok(ObjectLocation { subject, resource }) = &cluster.locate(&subject, deadline).await
        else {
            return StateBeforeCall::Barred(classify::changed_meanwhile(&subject));
        };
        let instance = &self.cx.state.instance;
        let records = MetadataPatcher { cluster, subject, resource, instance, deadline };
        let step = self.order.step.expect("only a step writes its object");
        let recorded = record_use(&records, &metadata, (&self.cx.plan, step, object), "").await;
        recorded.map_or_else(StateBeforeCall::Barred, |_| StateBeforeCall::Shared(other.to_owned()))
    }

    /// Reads an object. Returns its metadata, and the paths of the declared fields that it lacks,
    /// apart from the ownership metadata.
    async fn compare(
        &self,
        at: ClusterIx,
        object: &DirectObject,
        deadline: Instant,
    ) -> Result<(Metadata, Vec<String>), Box<StateBeforeCall>> {
        let cluster = self.cx.cluster(at);
        let subject = self.cx.subject(object, cluster);
        let live: Value = existing(cluster.look(&subject, "application/json", deadline).await)?;

        let metadata = Metadata::of(&live);
        let differs = self.differs(object, &ownership::without_ownership_metadata(live));
        let paths = differs.into_iter().map(|field| field.path);
        Ok((metadata, paths.filter(|path| !is_ownership_label(path)).collect()))
    }

    async fn before_removal(
        &self,
        at: ClusterIx,
        object: &DirectObject,
        deadline: Instant,
    ) -> StateBeforeCall {
        let cluster = self.cx.cluster(at);
        let subject = self.cx.subject(object, cluster);
        let (api_version, resource) = match served(cluster, &subject, deadline).await {
            Ok(Some(found)) => found,
            // If the design contains the CRD of the kind and the kind is not served, there is no
            // object. Any other kind may be known to the adapter alone.
            Ok(None) if object.kind_by.is_some() => return StateBeforeCall::Absent,
            Ok(None) => return StateBeforeCall::NoObject,
            Err(verdict) => return StateBeforeCall::Barred(verdict),
        };

        let place = ObjectLocation::new(&subject, &api_version, resource);
        let first_seen = OnceLock::new();
        let removal = Removal {
            subject: place.subject,
            resource: &place.resource,
            judge: self.cx.judge(at, self.order.step),
            purpose: Purpose::Remove,
            manifest: &object.manifest,
            default_objects: &self.cx.default_objects,
            attempt: self.order.attempt,
            lost_before: false,
            first_seen: &first_seen,
            stop: self.order.stop,
        };

        match remove::examine(cluster, &removal, deadline).await {
            Ok(Ok(Removable { metadata, data })) => {
                self.cx.state.may_delete_data(at, &data, Some(&metadata.uid));
                StateBeforeCall::there(metadata, None)
            }
            Ok(Err(Removed { kept: None, .. })) => StateBeforeCall::Absent,
            Ok(Err(Removed { kept: Some(kept), .. })) => {
                let verdict =
                    kept.as_failure(&classify::name(&removal.subject)).map(Verdict::Refused);
                StateBeforeCall::Kept(kept.into(), verdict)
            }
            Err(verdict) => StateBeforeCall::Barred(verdict),
        }
    }
}

/// Refuses an object of the design `other`, which `differs` from the declaration in these fields.
async fn owned_by(
    cluster: &Cluster,
    subject: &Subject<'_>,
    other: &str,
    differs: &[&str],
) -> StateBeforeCall {
    let other = &cluster.describe(other, subject.namespace).await;
    StateBeforeCall::Barred(classify::owned_by_design(
        subject,
        other,
        differs,
        Failure::new(Reason::OwnedByDesign, ""),
    ))
}

/// Reports whether a field is the ownership label, which always differs between two designs.
fn is_ownership_label(path: &str) -> bool {
    path.contains(DESIGN_LABEL)
}

/// Returns the object that a read before a write has found, or else the state of its cluster.
fn existing<T>(read: Result<ReadResult<T>, Unseen>) -> Result<T, Box<StateBeforeCall>> {
    match read {
        Ok(ReadResult::There(object)) => Ok(object),
        Ok(ReadResult::NotThere) => Err(StateBeforeCall::Absent.into()),
        // The adapter may install the kind, or be the only one that knows it.
        Err(Unseen::NotServed) => Err(StateBeforeCall::NoObject.into()),
        Err(Unseen::Unreadable(verdict)) => Err(StateBeforeCall::Barred(verdict).into()),
    }
}
