//! Sorts the listed objects of one kind into those that the plan has and the others.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;
use switchyard_service::budget::Share;

use super::{
    list::Labelled,
    prove::{InventoryObject, Prover},
    wants_others,
};
use crate::{
    kubernetes::objects::{ahead::ListedCrd, listing::Kind},
    plan::{
        ClusterIx, DirectObject, StepIx,
        kind::{self, group},
        relations::Relations,
    },
    policy::{
        fields::{self, Policy},
        ownership::tracking::{Tracking, address},
        proof::{DESIGN_LABEL, TRACKING, schemas},
    },
    wire::{self, IdentityMetadata},
};

/// What is kept of a listed object.
pub(super) enum InventoryItem {
    Planned(StepIx, Box<InventoryObject>),
    Other(Box<Labelled>),
}

/// The plan's objects by namespace and name, each with the step that it is checked for. There is
/// none if an adapter writes the object, or if it is listed in another version, or if two steps
/// declare it, so that each may undo the other's changes.
type Planned<'a> = HashMap<(String, String), Option<(StepIx, &'a DirectObject)>>;

/// Reads the items of one list.
pub(super) struct InventoryItemReader<'a> {
    prover: &'a Prover<'a>,
    kind: &'a Arc<Kind>,
    at: ClusterIx,
    planned: Planned<'a>,
    /// Memory for the objects that are kept until the run ends. One that does not fit is read again
    /// when it is needed.
    memory: &'a Mutex<Share>,
    /// Origins of the plan's objects, Namespaces aside, if the design's id is derived.
    pub(super) origins: BTreeSet<String>,
}

impl<'a> InventoryItemReader<'a> {
    /// `steps` are the direct steps of the kind, in the version that was asked for.
    pub(super) fn new(
        prover: &'a Prover<'a>,
        kind: &'a Arc<Kind>,
        at: ClusterIx,
        steps: &[(StepIx, &'a DirectObject)],
        memory: &'a Mutex<Share>,
    ) -> Self {
        let plan = &prover.cx.plan;
        let key = |object: &DirectObject| {
            let namespace = if kind.resource.namespaced { plan.namespace_of(object) } else { "" };
            (namespace.to_owned(), object.head.metadata.name.clone())
        };
        let mut planned = Planned::new();
        for step in steps {
            planned.entry(key(step.1)).and_modify(|twice| *twice = None).or_insert(Some(*step));
        }
        let is_of_kind = |object: &&DirectObject| {
            object.head.kind == kind.kind && object.head.group() == group(&kind.api_version)
        };
        for object in plan.objects_on(at).filter(is_of_kind) {
            planned.entry(key(object)).or_default();
        }
        Self { prover, kind, at, planned, memory, origins: BTreeSet::new() }
    }

    pub(super) fn read(&mut self, text: &str) -> Option<InventoryItem> {
        let hashed = if self.may_hash() { schemas::hashed(text) } else { None };
        self.read_with(text, hashed.as_deref())
    }

    pub(super) fn read_prefetched(&mut self, crd: &ListedCrd) -> Option<InventoryItem> {
        let hashed = if self.may_hash() { crd.hashed.as_deref() } else { None };
        self.read_with(&crd.json, hashed)
    }

    fn may_hash(&self) -> bool {
        !self.prover.hashed.is_empty()
    }

    /// A CRD is first tried as `hashed`, with hashes in place of its schemas, which is much faster
    /// and enough if it is unchanged.
    fn read_with(&mut self, text: &str, hashed: Option<&str>) -> Option<InventoryItem> {
        let is_proven = |item: &InventoryItem| {
            matches!(
                item,
                InventoryItem::Planned(_, seen) if seen.is_proven,
            )
        };
        let item = hashed
            .and_then(|hashed| self.sort(hashed, true))
            .filter(is_proven)
            .or_else(|| self.sort(text, false));
        // Other objects may still repeat the values of a Secret that the run changes or no longer
        // has.
        if kind::is_secret(&self.kind.api_version, &self.kind.kind)
            && !item.as_ref().is_some_and(is_proven)
        {
            let cx = self.prover.cx;
            cx.secrets.add_former(
                &cx.plan.clusters[self.at],
                &serde_json::from_str(text).unwrap_or_default(),
            );
        }
        item
    }

    fn sort(&mut self, text: &str, is_hashed: bool) -> Option<InventoryItem> {
        let cx = self.prover.cx;
        let Kind { api_version, kind, .. } = &**self.kind;
        // Items are parsed one at a time and dropped after the check, because they may hold
        // secrets.
        let object: Value = serde_json::from_str(text).ok()?;
        let IdentityMetadata { name, namespace, uid, resource_version } =
            wire::IdentityItem::deserialize(&object).ok()?.metadata;
        // Whatever the selector made of the design's id.
        if object["metadata"]["labels"][DESIGN_LABEL] != cx.plan.design.id {
            return None;
        }
        let key = (namespace, name);
        let labelled = || Box::new(Labelled::new(self.kind, &object));
        let Some(step) = self.planned.get(&key) else {
            return wants_others(&cx.plan).then(|| InventoryItem::Other(labelled()));
        };
        let annotation = object["metadata"]["annotations"][TRACKING].as_str();
        let address = address(api_version, kind, &key.0, &key.1);
        let tracking = annotation
            .map(Tracking::parse)
            .filter(|tracking| tracking.names(&cx.plan.design.id, &address));
        if cx.state.instance.is_derived
            && annotation.is_some() == tracking.is_some()
            && !kind::is_namespace(api_version, kind)
        {
            self.origins.insert(
                tracking.as_ref().map(|tracking| tracking.origin.clone()).unwrap_or_default(),
            );
        }
        if !cx.plan.undeploys() && !object["metadata"]["ownerReferences"].is_null() {
            cx.state.deploys_owned(self.at, labelled().live());
        }
        if cx.plan.prunes()
            && !cx.plan.undeploys()
            && !Relations::of(api_version, kind, &key.0, &object).uses.is_empty()
        {
            let is_held = fields::is_held(&object)
                || step.is_some_and(|(_, planned)| Policy::of(&planned.manifest).is_create_only);
            let found = labelled();
            cx.state.used_before(self.at, found.live(), found.relations.uses.clone(), is_held);
        }
        let step = (*step)?;
        let seen = InventoryObject {
            namespace: key.0,
            uid,
            resource_version,
            tracking,
            ..InventoryObject::default()
        };
        let has_memory = || self.memory.lock().take(text.len()).is_ok();
        let seen = if cx.plan.undeploys() {
            InventoryObject { labelled: Some(labelled()), ..seen }
        } else {
            self.prover.check(step, (object, is_hashed), seen, has_memory)
        };
        Some(InventoryItem::Planned(step.0, seen.into()))
    }
}
