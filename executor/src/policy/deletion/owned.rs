//! Decides what it means for a deletion that the garbage collector deletes what an object owns.

use std::collections::{BTreeMap, HashSet};

use switchyard_service::message;

use super::{
    DeletionJudge, DependentObject, Live, Purpose, Stay, state::DeletionKey, users::Usage,
};
use crate::{
    plan::relations::{Name, is_custom},
    policy::ownership::tracking::Tracking,
    wire::Metadata,
};

/// The result of a search for dependents.
#[derive(Default)]
pub(crate) struct Dependents {
    /// The objects with owners, among which are all dependents.
    pub(crate) objects: Vec<OwnedObject>,
    /// Whether the credentials may not list PVCs.
    pub(crate) lacks_claims: bool,
}

/// An object that has owners.
pub(crate) struct OwnedObject {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) plural: String,
    pub(crate) metadata: Metadata,
    pub(crate) owners: OwnerChain,
}

/// The owners of an object, their owners, and so on.
#[derive(Default)]
pub(crate) struct OwnerChain {
    pub(crate) uids: Vec<String>,
    /// Whether some link has several owners. The garbage collector then waits for all of them.
    pub(crate) has_branches: bool,
    /// Why the chain may be longer than it is known to be.
    pub(crate) unread: Option<String>,
}

impl OwnedObject {
    pub(crate) fn live(&self) -> Live<'_> {
        let Self { api_version, kind, plural, metadata, .. } = self;
        Live { api_version, kind, plural, metadata }
    }

    pub(crate) fn is_owned_by(&self, owner: Live<'_>) -> bool {
        self.owners.uids.contains(&owner.metadata.uid)
    }
}

impl Live<'_> {
    /// Reports whether some kind of run would have to leave the object in place.
    pub(crate) fn may_have_to_stay(&self) -> bool {
        !self.is_terminating() && (self.is_kept() || self.is_paused() || self.holds_data())
    }

    /// Reports whether the object existed before `owner`, which must then have adopted it.
    fn was_adopted_by(&self, owner: Live<'_>) -> bool {
        let created = &self.metadata.creation_timestamp;
        if *created != owner.metadata.creation_timestamp {
            return *created < owner.metadata.creation_timestamp;
        }

        // The times have whole seconds. A Secret or ConfigMap that a controller has just created
        // has no other field manager yet.
        let managers: HashSet<_> =
            self.metadata.managed_fields.iter().map(|entry| &entry.manager).collect();
        matches!(self.kind, "Secret" | "ConfigMap") && managers.len() > 1
    }

    /// Reports whether the object cannot go without a controller that Kubernetes does not have.
    pub(crate) fn has_finalizer_of_an_operator(&self) -> bool {
        self.metadata.finalizers.iter().any(|finalizer| {
            !finalizer.contains("kubernetes.io/")
                && !matches!(finalizer.as_str(), "foregroundDeletion" | "orphan")
        })
    }
}

impl DeletionJudge<'_> {
    /// Returns why `owner` has to stay for one of its dependents, apart from that dependent's data.
    /// `users` is set if the users of the dependent matter.
    pub(super) fn need_of_dependent(
        &self,
        owner: Live<'_>,
        dependent: Live<'_>,
        purpose: Purpose,
        users: Option<(Name, &Usage)>,
    ) -> Option<DependentObject> {
        let why = if dependent.is_paused() {
            "is paused".to_owned()
        } else if self.is_asked_to_keep(dependent) {
            "has a keep annotation".to_owned()
        } else if self.is_of_another_deployment(dependent) {
            "belongs to another deployment".to_string()
        } else if purpose == Purpose::Remove && self.predates_rollback(dependent, owner) {
            "existed earlier".to_owned()
        } else {
            let (name, usage) = users?;
            let DependentObject { by, stay } = self.need_of_name(&name, usage)?;
            let by = message!(
                "{}, which would be deleted with its owner and is needed by {}",
                dependent.label(),
                by
            );
            return Some(DependentObject { by, stay });
        };

        let by = format!("{}, which {why} and would be deleted with its owner", dependent.label());
        Some(DependentObject { by: by.into(), stay: Stay::Kept })
    }

    /// Returns who needs a dependent: an object of the plan that stays, or a user in the cluster.
    fn need_of_name(&self, name: &Name, usage: &Usage) -> Option<DependentObject> {
        // A rollback does not restore the new version, whose needs the run may have recorded.
        if self.state.is_rolling_back() {
            return self.need_of_users(name, usage, true);
        }

        let recorded = self.lock_cluster().needs.get(&DeletionKey::Named(name.clone())).cloned();
        recorded.or_else(|| self.need_of_users(name, usage, true))
    }

    /// Controllers copy labels and annotations, so only an annotation that names the object counts.
    fn is_of_another_deployment(&self, object: Live<'_>) -> bool {
        Tracking::on(object.metadata).is_some_and(|tracking| {
            tracking.id != self.instance().id && tracking.object == object.address()
        })
    }

    /// Reports whether this is a rollback, and the run that it undoes did not create the dependent.
    fn predates_rollback(&self, dependent: Live<'_>, owner: Live<'_>) -> bool {
        let rolls_back = self.state.is_rolling_back() || self.state.plan.options.is_rollback;
        rolls_back && dependent.was_adopted_by(owner) && !self.was_created_by_run(dependent)
    }

    pub(super) fn was_created_by_run(&self, object: Live<'_>) -> bool {
        let step = self.state.step_of(self.at, object);
        step.is_some_and(|step| self.lock_cluster().created.contains(&step))
    }

    /// Only operators build long chains of owners, so an owner that cannot be read keeps only
    /// custom resources. Otherwise it would stop every undeploy in its namespace.
    pub(super) fn need_in_doubt(
        &self,
        object: Live<'_>,
        candidates: &[OwnedObject],
    ) -> Option<DependentObject> {
        if !is_custom(object.api_version) {
            return None;
        }

        let mut staying = candidates
            .iter()
            .filter(|owned| self.has_to_stay(owned) || self.protects_data(owned.live()));
        let (owned, why) =
            staying.find_map(|owned| Some((owned, owned.owners.unread.as_ref()?)))?;
        let what = if self.has_to_stay(owned) { "is marked to be kept" } else { "holds data" };
        let by = format!(
            "{}, which {what}, and whose owners could not be checked: {why}",
            owned.live().label()
        );
        Some(DependentObject { by: by.into(), stay: Stay::Failed })
    }

    /// Returns one of the `staying` custom resources that is kept, and that is or owns one of those
    /// that are `in_need` of their operator. It may be kept for one of the `candidates`.
    pub(crate) fn kept_in_need<'o>(
        &self,
        staying: &BTreeMap<&str, Live<'o>>,
        mut in_need: Vec<Live<'o>>,
        candidates: &[OwnedObject],
    ) -> Option<Live<'o>> {
        let mut seen = HashSet::new();
        while let Some(object) = in_need.pop() {
            let uid = &*object.metadata.uid;
            if !seen.insert(uid) {
                continue;
            }

            let blocked = self.lock_cluster().blocked.get(uid).map(|kept| kept.failure);
            let is_kept_for_owned = blocked == Some(None);
            if is_kept_for_owned
                || self.is_asked_to_keep(object)
                || candidates
                    .iter()
                    .any(|owned| owned.is_owned_by(object) && self.has_to_stay(owned))
            {
                return Some(object);
            }

            let owners = object.metadata.owner_references.iter();
            in_need.extend(owners.filter_map(|owner| staying.get(&*owner.uid)));
        }
        None
    }

    fn has_to_stay(&self, owned: &OwnedObject) -> bool {
        !owned.live().is_terminating() && self.is_asked_to_keep(owned.live())
    }
}
