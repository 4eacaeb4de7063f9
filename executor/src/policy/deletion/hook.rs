//! Decides what becomes of the object that has the name of a hook, before the hook runs and after
//! it.
//!
//! Helm deletes whatever has the name. Here, nothing is deleted that holds data, is asked to be
//! kept, or belongs to others.

use switchyard_proto::{
    derived,
    hooks::{self, Role},
};

use super::{Live, keep::DeletionTrigger};
use crate::{
    plan::kind::{group, runs_to_an_end},
    policy::ownership::{COMPONENT_ID, Instance, Owner, helm, owner},
};

/// Annotation with the run, the event and the step that a hook's object was written for.
pub(crate) const RUN: &str = "switchyard.dev/hook-run";
/// Label of the Secret with the record of a design's hooks. Its value is the design's id.
pub(crate) const RECORD_OF: &str = "switchyard.dev/hooks-of";
/// Label of the Secrets with a design's revisions. Its value is the design's id.
pub(crate) const REVISION_OF: &str = "switchyard.dev/revision-of";
/// Label of the Lease that a design has in the namespace of its objects.
pub(crate) const BESIDE_OBJECTS: &str = "switchyard.dev/beside-objects";

/// What is known of a hook.
#[derive(Clone, Copy)]
pub(crate) struct HookDeletionFacts {
    pub(crate) kind: HookKind,
    pub(crate) deletes_before: bool,
    /// Whether the manifest or the live object has a keep annotation.
    pub(crate) is_kept: bool,
    /// Whether the plan has an ordinary object with the hook's name, which the run applies
    /// afterwards.
    pub(crate) stands_in: bool,
    /// Whether an ordinary object with the hook's name must stay unchanged.
    pub(crate) spares_ordinary: bool,
    /// Whether the hook is repeated for an install whose objects may use what the hook created the
    /// first time.
    pub(crate) is_repeated: bool,
    pub(crate) takes_over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HookKind {
    /// A Job, a Pod or a workflow. It runs only when it is created.
    Task,
    /// A Namespace, a CRD, a claim or a volume.
    Data,
    Secret,
    Other,
}

/// The object that has the hook's name.
#[derive(Clone, Copy)]
pub(crate) struct Present {
    pub(crate) whose: HookObjectOwner,
    /// Whether the object is paused or create-only.
    pub(crate) is_held: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HookObjectOwner {
    /// This run has written the object for this hook.
    ThisRun,
    /// A hook of the design, or of no design.
    Hook,
    /// An ordinary object of the design, or of the Helm release that it replaces.
    Ordinary,
    Others,
}

/// What running a hook begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HookTreatment {
    /// The object is created, or applied to the present one.
    Apply,
    /// The present object is deleted first.
    Replace,
    /// The object has been written already.
    Await,
    /// The hook does not run, for this reason.
    Leave(&'static str),
    Refuse,
}

impl HookKind {
    pub(crate) fn of(api_version: &str, kind: &str) -> Self {
        match (group(api_version), kind) {
            _ if runs_to_an_end(api_version, kind) => Self::Task,
            ("", "Namespace" | "PersistentVolumeClaim" | "PersistentVolume") => Self::Data,
            ("apiextensions.k8s.io", "CustomResourceDefinition") => Self::Data,
            ("", "Secret") => Self::Secret,
            _ => Self::Other,
        }
    }
}

pub(crate) fn treatment(facts: HookDeletionFacts, present: Option<Present>) -> HookTreatment {
    let Some(Present { whose, is_held }) = present else { return HookTreatment::Apply };
    match (whose, facts.kind) {
        (HookObjectOwner::ThisRun, _) => HookTreatment::Await,
        _ if is_held => HookTreatment::Leave("its object is paused or create-only"),
        (HookObjectOwner::Others, _) if facts.stands_in => {
            HookTreatment::Leave("an object of others has its name")
        }
        (HookObjectOwner::Others, HookKind::Data) => HookTreatment::Leave("it exists already"),
        (HookObjectOwner::Others, _) if !facts.takes_over => HookTreatment::Refuse,
        (HookObjectOwner::Ordinary, _) if facts.spares_ordinary => {
            HookTreatment::Leave("an ordinary object has its name")
        }
        (_, HookKind::Task) => HookTreatment::Replace,
        (_, HookKind::Secret) if facts.is_repeated => {
            HookTreatment::Leave("the objects of the unfinished install may use it")
        }
        (_, HookKind::Secret | HookKind::Other)
            if facts.deletes_before && !facts.is_kept && !facts.stands_in =>
        {
            HookTreatment::Replace
        }
        _ => HookTreatment::Apply,
    }
}

/// Reports whether the hook's delete policy applies once it has run. `is_new` states whether the
/// run has created the object.
pub(crate) fn may_delete_after(facts: HookDeletionFacts, is_new: bool, is_crd: bool) -> bool {
    match facts.kind {
        HookKind::Task => true,
        _ if facts.is_kept || facts.stands_in || is_crd => false,
        HookKind::Data => is_new,
        HookKind::Secret | HookKind::Other => true,
    }
}

impl Live<'_> {
    pub(super) fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata.annotations.get(key).map(String::as_str)
    }

    /// Reports whether the object was deployed from the manifest of a hook: as a hook or, by an
    /// earlier release, as an ordinary object.
    pub(crate) fn is_hook(&self) -> bool {
        Role::of(|key| self.annotation(key)) != Role::Ordinary
            && self.annotation(COMPONENT_ID).is_none_or(|id| self.is_id_of_manifest(id))
    }

    /// Reports whether a component id was derived from a manifest of this object, or is that of a
    /// hook's step.
    fn is_id_of_manifest(&self, id: &str) -> bool {
        let metadata = self.metadata;
        let group = group(self.api_version);
        // The id has a namespace if the planner did not know that the kind is cluster-scoped.
        id == derived::manifest_id(group, self.kind, &metadata.namespace, &metadata.name)
            || (id.starts_with(self.kind) && id.ends_with(&format!("/{}", metadata.name)))
            || hooks::split_id(id).is_some()
    }

    pub(super) fn is_hook_of(&self, instance: &Instance) -> bool {
        owner(self.metadata, &instance.id) == Owner::Ours && self.is_hook()
    }

    /// Reports whether the object is a record that may be deleted with its namespace. The Lease of
    /// another design only describes objects; if any of these objects exist, they keep the
    /// namespace themselves.
    pub(crate) fn is_record_of(&self, instance: &Instance) -> bool {
        let labels = &self.metadata.labels;
        [RECORD_OF, REVISION_OF].iter().any(|label| labels.get(*label) == Some(&instance.id))
            || (self.kind == "Lease" && labels.contains_key(BESIDE_OBJECTS))
    }

    /// Reports whether the object has the design's label from a run, and not from a controller that
    /// copies labels.
    pub(crate) fn is_labelled_by(&self, instance: &Instance) -> bool {
        let metadata = self.metadata;
        let is_derived = !metadata.owner_references.is_empty()
            || (self.kind == "Endpoints" && !metadata.annotations.contains_key(COMPONENT_ID));
        owner(metadata, &instance.id) == Owner::Ours
            && (instance.has_applied(metadata) || !is_derived)
    }

    /// Reports whether the object has a keep annotation of any tool.
    pub(crate) fn is_kept(&self) -> bool {
        self.keep(DeletionTrigger { is_dropped: true, undeploys: true }).is_some()
    }

    /// Returns the owner of the object, from the point of view of the hook that has its name. `run`
    /// is the value of [`RUN`] for that hook.
    pub(crate) fn whose(&self, instance: &Instance, run: &str) -> HookObjectOwner {
        match owner(self.metadata, &instance.id) {
            Owner::Ours if self.annotation(RUN) == Some(run) => HookObjectOwner::ThisRun,
            Owner::Ours | Owner::Nobody if self.is_hook() => HookObjectOwner::Hook,
            Owner::Ours => HookObjectOwner::Ordinary,
            Owner::Nobody
                if helm::Release::of(self.metadata).is_some_and(|release| release.is(instance)) =>
            {
                HookObjectOwner::Ordinary
            }
            Owner::Nobody | Owner::Design(_) => HookObjectOwner::Others,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![
            proptest_config(
                ProptestConfig {
                    cases: 4096,
                    rng_seed: RngSeed::Fixed(1),
                    failure_persistence: None,
                    ..ProptestConfig::default()
                }
            )
        ]

        #[test]
        fn hook_loses_nothing_and_its_job_always_runs_anew(
            kind in select(vec![HookKind::Task, HookKind::Data, HookKind::Secret, HookKind::Other]),
            whose in select(
                vec![
                    HookObjectOwner::ThisRun,
                    HookObjectOwner::Hook,
                    HookObjectOwner::Ordinary,
                    HookObjectOwner::Others,
                ]
            ),
            [
                deletes_before,
                is_kept,
                stands_in,
                spares_ordinary,
                is_repeated,
                takes_over,
                is_held,
            ] in any::<[bool; 7]>(),
        ) {
            let facts = HookDeletionFacts {
                kind,
                deletes_before,
                is_kept,
                stands_in,
                spares_ordinary,
                is_repeated,
                takes_over,
            };
            let treated = treatment(facts, Some(Present { whose, is_held }));
            if matches!(treated, HookTreatment::Apply | HookTreatment::Replace) {
                prop_assert!(
                    !is_held
                        && whose != HookObjectOwner::ThisRun
                        && (whose != HookObjectOwner::Others || takes_over)
                );
                prop_assert!(!(kind == HookKind::Secret && is_repeated));
                prop_assert!(!(whose == HookObjectOwner::Ordinary && spares_ordinary));
            }
            if kind != HookKind::Task
                && (treated == HookTreatment::Replace || may_delete_after(facts, false, false))
            {
                prop_assert!(kind != HookKind::Data && !is_kept && !stands_in);
            }
            if kind == HookKind::Task && whose == HookObjectOwner::Hook && !is_held {
                prop_assert_eq!(treated, HookTreatment::Replace);
            }
        }
    }
}
