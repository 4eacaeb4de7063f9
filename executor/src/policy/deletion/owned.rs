//! Decides what it means for a deletion that the garbage collector deletes what an object owns.

use std::collections::{BTreeMap, HashSet};

use super::{DeletionJudge, DependentObject, Live, Stay};
use crate::{plan::relations::is_custom, wire::Metadata};

/// Number of claims that a message names; the rest is counted.
const NAMED: usize = 5;

/// An object that has owners, and whose deletion matters.
#[derive(Debug)]
pub(crate) struct OwnedObject {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) plural: String,
    pub(crate) metadata: Metadata,
    pub(crate) owners: OwnerChain,
}

/// The owners of an object, their owners, and so on.
#[derive(Debug, Default)]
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
    pub(crate) fn is_claim(&self) -> bool {
        (self.api_version, self.kind) == ("v1", "PersistentVolumeClaim")
    }

    /// Reports whether some kind of run would have to leave the object in place.
    pub(crate) fn may_have_to_stay(&self) -> bool {
        !self.is_terminating() && (self.is_kept() || self.is_paused())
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
    /// Returns the first of the `candidates` that has to stay, and would go with `object`.
    pub(crate) fn kept_with<'o>(
        &self,
        object: Live<'_>,
        candidates: &'o [OwnedObject],
    ) -> Option<&'o OwnedObject> {
        candidates.iter().find(|owned| owned.is_owned_by(object) && self.has_to_stay(owned))
    }

    /// Records that an object has to stay if it owns one of the `candidates` that has to. Reports
    /// whether that is so.
    pub(crate) fn keep_for_owned(&self, object: Live<'_>, candidates: &[OwnedObject]) -> bool {
        let need = match self.kept_with(object, candidates) {
            Some(owned) => Some(need_of_kept(owned.live())),
            None => self.need_in_doubt(object, candidates),
        };
        let Some(need) = need else { return false };

        self.state.lock()[self.at].by_owned.insert(object.metadata.uid.clone(), need);
        true
    }

    /// Only operators build long chains of owners, so an owner that cannot be read keeps only
    /// custom resources. Otherwise it would stop every undeploy in its namespace.
    fn need_in_doubt(
        &self,
        object: Live<'_>,
        candidates: &[OwnedObject],
    ) -> Option<DependentObject> {
        if !is_custom(object.api_version) {
            return None;
        }

        let mut kept = candidates.iter().filter(|owned| self.has_to_stay(owned));
        let (owned, why) = kept.find_map(|owned| Some((owned, owned.owners.unread.as_ref()?)))?;
        let by = format!(
            "{}, which is marked to be kept, and whose owners could not be checked: {why}",
            owned.live().label()
        );
        Some(DependentObject { by, stay: Stay::Failed })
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

            let is_kept_for_owned = self.state.lock()[self.at].by_owned.contains_key(uid);
            if is_kept_for_owned
                || self.is_asked_to_keep(object)
                || self.kept_with(object, candidates).is_some()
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

fn need_of_kept(owned: Live<'_>) -> DependentObject {
    let mark = if owned.is_paused() { "is paused" } else { "has a keep annotation" };
    let by = format!("{}, which {mark} and would be deleted with its owner", owned.label());
    DependentObject { by, stay: Stay::Kept }
}

/// Returns the sentence that names the claims among the `candidates` that go with an object; `None`
/// if there are none.
pub(crate) fn claims_going_with(object: Live<'_>, candidates: &[OwnedObject]) -> Option<String> {
    let claims: Vec<String> = candidates
        .iter()
        .filter(|owned| owned.live().is_claim() && owned.is_owned_by(object))
        .map(|OwnedObject { metadata, .. }| format!("{}/{}", metadata.namespace, metadata.name))
        .collect();
    if claims.is_empty() {
        return None;
    }

    let mut names = claims[..claims.len().min(NAMED)].join(", ");
    if claims.len() > NAMED {
        names += &format!(" and {} more", claims.len() - NAMED);
    }
    Some(format!(
        "the PersistentVolumeClaims that it owns are deleted with it: {names}; annotate a claim \
         with `switchyard.dev/keep=true` to keep both"
    ))
}
