//! One attempt at one object on one cluster: what is known of the object, and the requests that are
//! built from that.

pub(super) mod adoption;

use std::sync::OnceLock;

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use switchyard_proto::v1::{Evidence, Existing, ObjectRef, RunOptions};
use tokio::sync::OnceCell;

use self::adoption::{Permission, Previewed};
use super::{
    AttemptRequest, UnitSuccess,
    context::Context,
    gone::RemovalWait,
    inventory::{Inventory, InventoryObject, Signs, deadline_of},
    manifests::is_labelled,
    webhooks::RefusedWrite,
};
use crate::{
    kubernetes::{
        client::discovery::Resource,
        objects::{
            Change, Cluster,
            apply::{AppliedObject, Patch},
            look_back::LookBack,
            metadata::MetadataPatcher,
            object::{self},
            remove::Removal,
        },
    },
    mask::Secrets,
    plan::{self, ClusterIx, StepIx, kind},
    policy::{
        deletion::{DeletionJudge, Live, Purpose},
        fields::{self, Policy, ignore, others::TakeoverManagers},
        ownership::{self, Owner, is_of_a_design, tracking::Tracking},
        responses::{
            Failure,
            classify::{self, Subject, Verdict},
        },
        write::{self, WriteTreatment},
    },
    wire::Metadata,
};

/// One attempt at an object on a cluster.
pub(super) struct ObjectTask<'a> {
    pub(super) cx: &'a Context,
    pub(super) inventory: &'a Inventory,
    pub(super) cluster: &'a Cluster,
    pub(super) at: ClusterIx,
    pub(super) object: &'a plan::DirectObject,
    pub(super) order: &'a AttemptRequest,
    pub(super) subject: Subject<'a>,
    pub(super) resource: Resource,
    pub(super) policy: Policy,
    /// The object as JSON, as it is sent. [`ObjectTask::manifest`] prepares it, which an object
    /// that is left as it is never needs.
    pub(super) manifest: OnceCell<Bytes>,
    /// What is sent instead, once the API server has refused nulls in the manifest.
    pub(super) without_nulls: Mutex<Option<Bytes>>,
    /// The object before the write, if a list has shown it.
    pub(super) seen: Option<&'a InventoryObject>,
    /// The design's tracking annotation before the write, if the object has one and that is known.
    pub(super) tracking: Option<Tracking>,
    /// What the object looked like before the write, if a list or a read has shown it.
    pub(super) signs: Option<Signs>,
    /// Whether the object is a Namespace that exists and belongs to no design.
    pub(super) is_unowned_namespace: bool,
    /// The object in the preview that the run is held to, if there is such a preview.
    pub(super) previewed: Option<Previewed>,
}

impl<'a> ObjectTask<'a> {
    pub(super) fn unit(&self) -> (StepIx, ClusterIx) {
        (self.order.step, self.at)
    }

    pub(super) fn options(&self) -> &'a RunOptions {
        &self.cx.plan.options
    }

    /// Returns the object's name for messages.
    pub(super) fn name(&self) -> String {
        classify::name(&self.subject)
    }

    /// Reports whether the run takes over objects of other designs.
    pub(super) fn takes_objects(&self) -> bool {
        self.options().existing() == Existing::TakeOver
    }

    /// Reports whether the options let the run take fields from other managers.
    pub(super) fn may_take_fields(&self) -> bool {
        let options = self.options();
        options.force_conflicts || !options.take_over_managers.is_empty()
    }

    /// Reports whether the run waits until the object is ready.
    pub(super) fn is_awaited(&self) -> bool {
        self.cx.plan.waits_for(self.order.step)
    }

    /// Reports whether the object is a Namespace that the design may use but not own, because it
    /// existed before or is a system Namespace such as `default`.
    pub(super) fn is_protected(&self) -> bool {
        self.is_unowned_namespace
            || kind::is_protected(self.subject.api_version, self.subject.kind, self.subject.name)
    }

    pub(super) fn is_of_an_adapter(&self) -> bool {
        self.cx.is_of_an_adapter(self.order)
    }

    pub(super) fn taken(&self, live: &Value) -> TakeoverManagers<'a> {
        self.cx.taken(&self.object.head, live)
    }

    /// Returns the field managers whose values the run overwrites unasked. On an object of this
    /// design, what Meshery has written is another version of the same design. So are the fields
    /// without a manager: an API server may forget all managers of an object that is written while
    /// its conversion webhook is down.
    pub(super) fn overwritten_in(&self, metadata: &Metadata) -> TakeoverManagers<'a> {
        let is_ours = ownership::owner(metadata, &self.cx.plan.design.id) == Owner::Ours;
        TakeoverManagers { has_meshery: is_ours, has_unknown: is_ours, ..self.taken(&Value::Null) }
    }

    /// Reports whether Meshery may have deployed the object. Its designs have ids of their own.
    pub(super) fn may_be_of_meshery(&self) -> bool {
        !self.cx.state.instance.is_derived
    }

    pub(super) fn has_autoscaler(&self) -> bool {
        self.cx.manifests.has_autoscaler(self.object, self.at)
    }

    pub(super) fn address(&self) -> String {
        let Subject { api_version, kind, namespace, name, .. } = self.subject;
        ownership::tracking::address(api_version, kind, namespace, name)
    }

    pub(super) fn judge(&self) -> DeletionJudge<'a> {
        self.cx.judge(self.at, Some(self.order.step))
    }

    /// Returns the object with this metadata, for a decision about its deletion.
    pub(super) fn live<'m>(&'m self, metadata: &'m Metadata) -> Live<'m> {
        let Subject { api_version, kind, .. } = self.subject;
        Live { api_version, kind, plural: &self.resource.plural, metadata }
    }

    /// Names the deployment of another design that the object belongs to.
    pub(super) async fn describe(&self, design: &str) -> String {
        self.cluster.describe(design, self.subject.namespace).await
    }

    /// Returns the owner of the object with this metadata.
    pub(super) fn owner<'m>(&self, metadata: &'m Metadata) -> Owner<'m> {
        self.cx.state.instance.owner_of_planned(metadata)
    }

    /// Returns what a write does with the object, by who owns it.
    pub(super) fn treatment<'m>(&self, metadata: &'m Metadata) -> WriteTreatment<'m> {
        write::treatment(
            self.owner(metadata),
            adoption::permission(self, metadata) != Permission::Missing,
            self.options().existing(),
            &self.object.head,
        )
    }

    /// Reports whether the object is somebody else's, and the run may not take it.
    pub(super) fn stays_with_another(&self, metadata: &Metadata) -> bool {
        matches!(
            self.treatment(metadata),
            WriteTreatment::Share(_) | WriteTreatment::Refuse(_) | WriteTreatment::RefuseUnlabelled
        )
    }

    /// Returns the object as listed. The first task on a cluster takes the lists.
    pub(super) async fn listed(&self) -> Option<&'a InventoryObject> {
        if self.is_of_an_adapter() {
            return None;
        }
        self.inventory.seen(self.cx, self.unit(), deadline_of(self.order)).await
    }

    /// Returns the object as listed, if that proves it to be as planned and the run does not write
    /// such objects.
    pub(super) fn proven(&self) -> Option<&'a InventoryObject> {
        self.seen.filter(|seen| seen.is_proven && !self.options().write_always)
    }

    /// Reports whether the list of the object's kind has failed.
    pub(super) fn is_unlisted(&self) -> bool {
        self.inventory.has_failed(self.at, self.subject.api_version, self.subject.kind)
    }

    /// Returns the origin for the object's tracking annotation. Only a design whose id is derived
    /// from its name has one.
    pub(super) fn origin(&self) -> &str {
        if !self.cx.state.instance.is_derived {
            return "";
        }
        let tracking = if self.tracking.is_some() && self.is_unlisted() {
            self.tracking.as_ref()
        } else {
            None
        };
        self.inventory.origin(self.cx, self.at, tracking)
    }

    /// Returns the design's tracking annotation in the object's metadata.
    pub(super) fn tracking_in(&self, metadata: &Metadata) -> Option<Tracking> {
        Tracking::of(&self.cx.plan.design.id, metadata, &self.address())
    }

    /// Returns the tracking annotation that the object should have, if it has `present` now.
    pub(super) fn tracking_after(&self, present: Option<&Tracking>) -> Tracking {
        Tracking::new(&self.cx.state.instance, self.origin(), self.address(), present)
    }

    /// Returns the tracking annotation that is sent.
    pub(super) fn wanted_tracking(&self) -> Tracking {
        self.tracking_after(self.tracking.as_ref())
    }

    /// Returns the manifest as the plan has it or, of a protected Namespace, as it is sent.
    pub(super) fn declared(&self) -> &[u8] {
        self.manifest.get().filter(|_| self.is_protected()).unwrap_or(&self.object.manifest)
    }

    /// Returns the manifest with the values that its ignored fields have in `live`.
    pub(super) fn declared_beside(&self, live: &Value) -> Value {
        let mut declared: Value = serde_json::from_slice(self.declared()).unwrap_or_default();
        let mut ignored = self.policy.ignored.clone();
        ignored.extend(
            (self.has_autoscaler() && self.drops_replicas(&declared, live)).then(fields::replicas),
        );
        ignore::overlay(&mut declared, live, &ignored);
        declared
    }

    /// Reports whether dropping a field would reset the number of replicas.
    pub(super) fn drops_replicas(&self, declared: &Value, live: &Value) -> bool {
        let taken = self.taken(live);
        fields::drops_replicas(declared, live, |manager| {
            is_of_a_design(manager) || taken.has(manager)
        })
    }

    /// Makes sure that the values which the plan's Secrets have on the cluster are masked.
    pub(super) async fn read_former_secrets(&self) {
        Box::pin(self.inventory.read_secrets(self.cx, self.at, deadline_of(self.order))).await;
    }

    /// Returns the secret values of the manifest and of `live`.
    pub(super) fn secrets(&self, live: &Value) -> Secrets {
        Secrets::between(&self.object.manifest, live, &self.cx.secrets)
    }

    /// Returns the object as it is sent. It has no digest annotation if the schema of its kind on
    /// the cluster is unknown.
    async fn manifest(&self) -> Bytes {
        let Self { cx, object, order, cluster, .. } = self;
        if let Some(manifest) = self.without_nulls.lock().clone() {
            return manifest;
        }
        let prepare = async || {
            let stamp =
                if self.is_of_an_adapter() { None } else { cx.manifests.stamp(order.step, object) };
            let Some(stamp) = stamp else { return object.manifest.clone() };
            let tracking = is_labelled(object).then(|| self.wanted_tracking().to_string());
            let schema =
                cx.manifests.schema((object, self.at), cluster, order.response_deadline).await;
            stamp.tracked(schema, tracking.as_deref()).manifest
        };
        self.manifest.get_or_init(prepare).await.clone()
    }

    /// Like [`Self::manifest`], parsed.
    pub(super) async fn parsed_manifest(&self) -> Option<Value> {
        serde_json::from_slice(&self.manifest().await).ok()
    }

    /// Replaces the manifest that is sent.
    pub(super) fn send_instead(&mut self, manifest: &Value) {
        self.manifest = Bytes::from(manifest.to_string()).into();
    }

    pub(super) async fn patch(&self, force: bool) -> Patch<'_> {
        Patch {
            subject: self.subject.clone(),
            resource: &self.resource,
            manifest: self.manifest().await,
            known_version: self.seen.map(|seen| seen.resource_version.as_str()),
            manager: &self.cx.manager,
            force,
            attempt: self.order.attempt,
            lost_since: self.order.lost_since,
        }
    }

    pub(super) fn records(&self) -> MetadataPatcher<'_> {
        let Self { cx, cluster, subject, resource, order, .. } = self;
        MetadataPatcher {
            cluster,
            subject,
            resource,
            instance: &cx.state.instance,
            deadline: order.response_deadline,
        }
    }

    /// Reads the object; `None` if it does not exist.
    pub(super) async fn read(&self) -> Result<Option<Value>, Verdict> {
        self.records().read().await
    }

    /// Reads the object, also with credentials that may patch it but not get it.
    pub(super) async fn read_before_write(&self) -> Result<Option<Value>, Verdict> {
        match self.read().await {
            Err(Verdict::Refused(failure)) if classify::lacks_rights(&failure) => {
                let Self { cluster, order, subject, resource, .. } = self;
                object::read_by_dry_run(cluster, subject, resource, order.response_deadline).await
            }
            result => result,
        }
    }

    /// Reads only the object's metadata; `None` if it does not exist.
    pub(super) async fn read_metadata(&self) -> Result<Option<Metadata>, Verdict> {
        let Self { cluster, order, subject, resource, .. } = self;
        object::read_metadata_only(cluster, subject, resource, order.response_deadline).await
    }

    /// Returns the request to delete the object, if it has the uid `first_seen`. An empty cell gets
    /// the uid that is found.
    pub(super) fn removal<'r>(&'r self, first_seen: &'r OnceLock<String>) -> Removal<'r> {
        Removal {
            subject: self.subject.clone(),
            resource: &self.resource,
            judge: self.judge(),
            purpose: Purpose::Remove,
            manifest: &self.object.manifest,
            default_objects: &self.cx.default_objects,
            attempt: self.order.attempt,
            lost_before: self.order.lost_since.is_some(),
            first_seen,
            stop: &self.order.stop,
        }
    }

    /// Refines a verdict by what other components of the design provide.
    pub(super) fn refine(&self, verdict: Verdict) -> Verdict {
        let verdict = self.cx.refine(verdict, &self.subject, self.object, self.order);
        if self.cx.plan.dry_run { self.refused_write().in_dry_run(verdict) } else { verdict }
    }

    pub(super) fn refused_write(&self) -> RefusedWrite<'a> {
        let Self { cx, inventory, at, object, order, .. } = *self;
        RefusedWrite { cx, inventory, at, object, order }
    }

    /// Returns the waits around the deletion of the object.
    pub(super) fn removal_wait(&self) -> RemovalWait<'a> {
        let Self { cx, inventory, at, object, order, .. } = *self;
        RemovalWait {
            cx,
            inventory,
            at,
            object: cx.plan.to_remove(object),
            deadline: order.deadline,
            stop: &order.stop,
            progress: Some(&order.progress),
        }
    }
}

/// Returns the success of a step whose object is now as `applied` says.
pub(super) fn done(
    subject: &Subject<'_>,
    applied: AppliedObject,
    evidence: Evidence,
) -> UnitSuccess {
    let object = ObjectRef {
        api_version: subject.api_version.to_owned(),
        kind: subject.kind.to_owned(),
        namespace: applied.namespace,
        name: subject.name.to_owned(),
        uid: applied.uid,
        resource_version: applied.resource_version,
    };
    UnitSuccess { evidence, ..UnitSuccess::new(applied.change.into(), Some(object)) }
}

/// Returns the success of a removal that found nothing.
pub(super) fn absent(subject: &Subject<'_>) -> UnitSuccess {
    done(
        subject,
        AppliedObject { change: Change::Absent, ..AppliedObject::default() },
        Evidence::Read,
    )
}

/// Returns an object that was read and not written.
pub(super) fn unchanged(
    Metadata { namespace, uid, resource_version, .. }: Metadata,
) -> AppliedObject {
    AppliedObject {
        change: Change::Unchanged,
        namespace,
        uid,
        resource_version,
        ..AppliedObject::default()
    }
}

/// Returns an object of which only the change and the namespace are known.
pub(super) fn applied_object(subject: &Subject<'_>, change: Change) -> AppliedObject {
    AppliedObject { change, namespace: subject.namespace.to_owned(), ..AppliedObject::default() }
}

/// Decides what a refusal means after an attempt whose response was lost, given what a read showed
/// of that attempt.
pub(super) fn after_lost_response(
    seen: LookBack,
    refused: Failure,
) -> Result<AppliedObject, Verdict> {
    match seen {
        LookBack::Done(applied) => Ok(applied),
        LookBack::NotDone => Err(Verdict::Refused(refused)),
        LookBack::Unknown => Err(classify::indeterminate(refused)),
    }
}

/// Returns the Namespace that an object is in.
pub(super) fn namespace_of<'a>(object: &Subject<'a>) -> (Subject<'a>, Resource) {
    let subject = Subject {
        api_version: "v1",
        kind: "Namespace",
        namespace: "",
        name: object.namespace,
        ..object.clone()
    };
    (subject, Resource::cluster_scoped("namespaces"))
}
