//! The hooks of a plan: objects that are created at an event of a run, and that the run does not
//! keep as planned.

use std::collections::HashMap;

use bytes::Bytes;
use itertools::Itertools as _;
use switchyard_proto::{
    hooks::{self, Phase},
    references,
};
use switchyard_service::dns_name;

use super::{
    DirectObject, ManifestHead, Plan, Work, kind,
    step::Hook,
    target::{ClusterIx, StepIx},
};

impl Hook {
    /// Reports whether the hook's object gets another name in each run.
    pub(crate) fn has_generated_name(&self) -> bool {
        str::from_utf8(&self.object.manifest)
            .is_ok_and(|manifest| manifest.contains(hooks::GENERATE_NAME))
    }

    /// Reads a recorded manifest; `None` if it is not a hook.
    pub(crate) fn recorded(manifest: Bytes, at: ClusterIx) -> Option<Self> {
        let spec = hooks::Hook::of_manifest(&manifest)?;
        let head = serde_json::from_slice(&manifest).ok()?;
        Some(Self {
            object: DirectObject::new(vec![at], manifest, head),
            events: spec.events.clone(),
            spec,
        })
    }

    /// Reports whether the hook is waited for. Helm waits for Jobs and Pods, and Argo CD for
    /// whatever has a health.
    pub(crate) fn is_awaited(&self) -> bool {
        let head = &self.object.head;
        let is_of_helm =
            matches!((head.group(), head.kind.as_str()), ("batch", "Job") | ("", "Pod"));
        let has_health = head.runs_to_an_end()
            || (head.group() == "apps" && references::is_workload("apps", &head.kind));
        is_of_helm || (self.spec.is_of_argo_cd && has_health)
    }

    pub(crate) fn phase(&self) -> Phase {
        self.events[0].phase()
    }
}

impl ManifestHead {
    pub(crate) fn runs_to_an_end(&self) -> bool {
        kind::runs_to_an_end(&self.api_version, &self.kind)
    }
}

impl DirectObject {
    /// Reports whether the object is a Job that is deleted when it has ended.
    pub(crate) fn expires(&self) -> bool {
        self.head.runs_to_an_end()
            && String::from_utf8_lossy(&self.manifest).contains("\"ttlSecondsAfterFinished\"")
    }
}

impl Plan {
    pub(crate) fn hooks_on(&self, at: ClusterIx) -> impl Iterator<Item = (StepIx, &Hook)> {
        self.steps
            .iter_enumerated()
            .filter_map(move |(ix, step)| Some((ix, step.work_on(at)?.hook()?)))
    }

    /// Returns the hooks in a cluster's design.
    pub(crate) fn hooks_of(&self, at: ClusterIx) -> impl Iterator<Item = &Hook> {
        self.design_of(at).filter_map(Work::hook)
    }

    /// Reports whether the plan has an object with the same kind, namespace and name that is not a
    /// hook.
    pub(crate) fn has_ordinary(&self, object: &DirectObject, at: ClusterIx) -> bool {
        self.objects_on(at).any(|other| self.is_same_object(other, object))
    }

    fn is_same_object(&self, one: &DirectObject, other: &DirectObject) -> bool {
        (&one.head.metadata.name, &one.head.kind) == (&other.head.metadata.name, &other.head.kind)
            && (one.head.group(), self.namespace_of(one))
                == (other.head.group(), self.namespace_of(other))
    }

    /// Reports whether the plan is a full deployment with hooks, and so decides what a cluster
    /// records of them.
    pub(crate) fn records_hooks(&self, at: ClusterIx) -> bool {
        self.deploys() && !self.partial && self.hooks_of(at).next().is_some()
    }

    /// Returns the namespace for the record of the hooks; `None` means the default namespace. The
    /// record may hold secrets of the application, so it is never in a namespace that has none of
    /// the application's objects.
    pub(crate) fn home_of_hooks(&self, at: ClusterIx) -> Option<&str> {
        fn count<'a>(objects: impl Iterator<Item = &'a DirectObject>) -> HashMap<&'a str, usize> {
            let named = objects.filter_map(|object| object.head.metadata.namespace.as_deref());
            let mut counts = named.counts();
            // A design may name a namespace that cannot exist, and that no request accepts.
            counts.retain(|namespace, _| dns_name::is_label(namespace));
            counts
        }

        let mut counts = count(self.objects_of(at));
        if counts.is_empty() {
            counts = count(self.hooks_of(at).map(|hook| &hook.object));
        }

        if counts.contains_key(self.options.default_namespace.as_str()) {
            return None;
        }
        counts
            .into_iter()
            .max_by_key(|&(namespace, count)| (count, namespace))
            .map(|(namespace, _)| namespace)
    }
}
