//! Checks a listed object against its manifest: whether it is proven to be as planned, and what a
//! write of it has to know. Sends no request.

use std::{collections::HashMap, sync::OnceLock};

use bytes::Bytes;
use serde::Deserialize as _;
use serde_json::Value;

use super::list::Labelled;
use crate::{
    actions::context::Context,
    kubernetes::objects::{Change, apply::AppliedObject, listing::Kind},
    plan::{ClusterIx, DirectObject, StepIx, kind},
    policy::{
        fields::{self, Policy, ignore},
        ownership::{managers, tracking::Tracking},
        proof::{DESIGN_VERSION, Stamp, TRACKING, Wanted, prove},
        readiness,
    },
    wire::crd,
};

/// One of the plan's objects, as listed.
#[derive(Default)]
pub(in crate::actions) struct InventoryObject {
    /// Whether applying its manifest would change nothing, whatever its tracking annotation is.
    pub(in crate::actions) is_proven: bool,
    pub(super) namespace: String,
    pub(in crate::actions) uid: String,
    pub(in crate::actions) resource_version: String,
    pub(in crate::actions) tracking: Option<Tracking>,
    /// Version of the design that last changed it, if it is proven.
    pub(in crate::actions) design_version: Option<Box<str>>,
    /// Token for its state; empty if the run needs none.
    pub(in crate::actions) observed: String,
    /// The object as JSON, if its readiness will be checked, its differences reported, or a change
    /// to it may have to be reverted; empty otherwise, or if there was no memory.
    pub(in crate::actions) body: Bytes,
    /// Its metadata, in an undeploy.
    pub(in crate::actions) labelled: Option<Box<Labelled>>,
    pub(in crate::actions) signs: Signs,
    /// Its kinds and conditions, if it is a CRD.
    pub(in crate::actions) crd: Option<Box<crd::WrittenCrd>>,
}

/// What an object looked like before the write, as far as the write depends on it.
#[derive(Clone, Copy, Default)]
pub(in crate::actions) struct Signs {
    pub(in crate::actions) is_paused: bool,
    /// Whether somebody has made it create-only, and it may differ from its manifest.
    pub(in crate::actions) is_create_only: bool,
    pub(in crate::actions) is_terminating: bool,
    /// Whether the manifest has to be adjusted to the live object, even without ignored fields.
    pub(in crate::actions) needs_adjusting: bool,
    /// Hashes of its content and of the part that the design has applied, unless it is proven to be
    /// as planned.
    pub(in crate::actions) content: Option<(u64, u64)>,
}

/// Checks the objects of one kind.
pub(super) struct Prover<'a> {
    pub(super) cx: &'a Context,
    pub(super) at: ClusterIx,
    pub(super) kind: &'a Kind,
    /// Name of the kind's schema. Nothing is proven without it.
    pub(super) schema: Option<&'a str>,
    /// Whether each object gets a token.
    pub(super) observes: bool,
    /// The manifests of CRDs with hashes in place of their schemas, for the steps whose objects may
    /// be checked in that form.
    pub(super) hashed: HashMap<StepIx, OnceLock<Option<Stamp>>>,
}

impl InventoryObject {
    /// Returns the object, if it was kept.
    pub(in crate::actions) fn object(&self) -> Option<Value> {
        serde_json::from_slice(&self.body).ok()
    }

    /// Returns the result for an object that is left as it is.
    pub(in crate::actions) fn as_applied(&self) -> AppliedObject {
        AppliedObject {
            change: Change::Unchanged,
            namespace: self.namespace.clone(),
            uid: self.uid.clone(),
            resource_version: self.resource_version.clone(),
            body: self.body.clone(),
            ..AppliedObject::default()
        }
    }
}

impl Signs {
    /// Returns the signs of an object. One that `is_proven` to match its manifest drops no field.
    pub(in crate::actions) fn of(
        manifest: &[u8],
        live: &Value,
        manager: &str,
        is_proven: bool,
    ) -> Self {
        Self {
            is_paused: fields::is_paused(live),
            is_create_only: !is_proven && fields::create_only_marker(live).is_some(),
            is_terminating: !live["metadata"]["deletionTimestamp"].is_null(),
            needs_adjusting: !is_proven && fields::needs_adjusting(manifest, live),
            content: (!is_proven)
                .then(|| (fields::content(live), fields::applied_content(live, manager))),
        }
    }
}

impl Prover<'_> {
    /// Returns a step's manifest as it is compared with an object, whose schemas may be hashed.
    pub(super) fn stamp(
        &self,
        (step, planned): (StepIx, &DirectObject),
        is_hashed: bool,
    ) -> Option<&Stamp> {
        let whole = self.cx.manifests.stamp(step, planned);
        if is_hashed {
            self.hashed.get(&step)?.get_or_init(|| whole?.with_hashed_schemas()).as_ref()
        } else {
            whole
        }
    }

    /// Completes `seen`, which has the identity of the `listed` object. The object itself is kept
    /// if it is needed and `has_memory`.
    pub(super) fn check(
        &self,
        step: (StepIx, &DirectObject),
        (mut listed, is_hashed): (Value, bool),
        seen: InventoryObject,
        has_memory: impl FnOnce() -> bool,
    ) -> InventoryObject {
        let Self { cx, kind: Kind { api_version, kind, resource }, .. } = self;
        let planned = step.1;
        let is_proven =
            self.stamp(step, is_hashed).is_some_and(|stamp| self.proves(stamp, planned, &listed));
        let is_crd = kind::is_crd(api_version, kind);
        let mut seen = InventoryObject {
            is_proven,
            design_version: listed["metadata"]["annotations"][DESIGN_VERSION]
                .as_str()
                .filter(|_| is_proven)
                .map(Box::from),
            observed: if self.observes { cx.token(planned, Some(&listed)) } else { String::new() },
            signs: Signs::of(&planned.manifest, &listed, &cx.manager, is_proven),
            crd: is_crd.then(|| crd::WrittenCrd::deserialize(&listed).ok()).flatten().map(Box::new),
            ..seen
        };
        let is_awaited = (cx.plan.options.wait_until_ready || !cx.plan.prerequisites.is_empty())
            && (resource.has_status || readiness::is_custom(api_version));
        // Of what is proven, neither the differences nor the former state will be needed.
        let is_needed = is_awaited
            || (!is_proven
                && (cx.plan.dry_run || cx.plan.rolls_back() || cx.plan.options.report_diff));
        if is_needed && !is_hashed && has_memory() {
            // Items of a list do not always name their kind.
            listed["apiVersion"] = api_version.as_str().into();
            listed["kind"] = kind.as_str().into();
            seen.body = listed.to_string().into();
        }
        seen
    }

    fn proves(&self, stamp: &Stamp, planned: &DirectObject, listed: &Value) -> bool {
        let Self { cx, kind: Kind { api_version, kind, .. }, schema, .. } = self;
        let needs_migration = managers::former(listed, &cx.manager).next().is_some()
            || cx.taken(&planned.head, listed).is_in(listed)
            || kind::is_protected(api_version, kind, &planned.head.metadata.name);
        if schema.is_none() || needs_migration {
            return false;
        }
        let mut stamped =
            stamp.tracked(*schema, listed["metadata"]["annotations"][TRACKING].as_str());
        stamped.manifest = self.as_it_would_be_sent(planned, stamped.manifest, listed);
        prove(&Wanted { manager: &cx.manager, api_version, stamped: &stamped }, listed).is_ok()
    }

    /// Returns a manifest as it is adjusted to the listed object.
    fn as_it_would_be_sent(
        &self,
        planned: &DirectObject,
        manifest: Bytes,
        listed: &Value,
    ) -> Bytes {
        let mut ignored = Policy::of(&planned.manifest).ignored;
        let is_scaled = self.cx.manifests.has_autoscaler(planned, self.at);
        let adjustable = Some(&manifest).filter(|_| is_scaled || !ignored.is_empty());
        let Some(mut adjusted) =
            adjustable.and_then(|json| serde_json::from_slice::<Value>(json).ok())
        else {
            return manifest;
        };
        ignored
            .extend((is_scaled && adjusted["spec"]["replicas"].is_null()).then(fields::replicas));
        ignore::adjust(&mut adjusted, listed, &ignored, &self.cx.manager);
        adjusted.to_string().into()
    }
}
