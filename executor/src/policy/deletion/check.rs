//! The check before every DELETE of a user's object.
//!
//! More than the object disappears: the garbage collector deletes its dependents, and a Namespace
//! or CRD takes its contents along. Every reason to spare an object applies to that whole set.

use switchyard_proto::v1::{self, KeepReason};

use super::{
    Contents, DeletionJudge, KeepDecision, Live, Purpose, data, needed,
    owned::{Dependents, OwnedObject},
    users::Usage,
};
use crate::plan::{kind, relations::Name};

/// The searches on which the deletion of one object depends. They must be complete.
pub(crate) struct Impact<'a> {
    pub(crate) dependents: &'a Dependents,
    /// The users of the objects that [`Purpose::names_to_search`] returns.
    pub(crate) usage: &'a Usage,
    /// Empty unless the object is a Namespace or CRD.
    pub(crate) contents: &'a Contents,
}

/// Permission to delete an object in the state in which it was checked.
pub(crate) struct Permit {
    uid: String,
    /// `None` if the object is terminating already, so that a DELETE changes nothing.
    resource_version: Option<String>,
    deleted_data: Vec<v1::ObjectRef>,
}

impl Purpose {
    /// Reports whether the object has to belong to the deployment. Hooks and Helm releases have
    /// their own rules for that.
    pub(crate) fn needs_ownership(self) -> bool {
        matches!(self, Self::Remove | Self::Recreate)
    }

    /// Returns the names of the object and of its dependents, as far as their users matter.
    pub(crate) fn names_to_search(self, object: Live<'_>, owned: &[OwnedObject]) -> Vec<Name> {
        let disappearing = [object].into_iter().chain(dependents(object, owned));
        disappearing.filter_map(|object| self.name_if_users_matter(object)).collect()
    }

    fn name_if_users_matter(self, object: Live<'_>) -> Option<Name> {
        let matters = match self {
            Self::Remove | Self::RemoveHook => true,
            // A PVC is not back at once: it is terminating for as long as its pods run.
            Self::Recreate | Self::ReplaceHook => object.is_claim(),
            Self::Uninstall => false,
        };
        object.name().filter(|name| matters && name.can_be_in_use())
    }
}

impl Permit {
    /// Returns the preconditions of the DELETE: the uid, and the resource version.
    pub(crate) fn preconditions(&self) -> (&str, Option<&str>) {
        (&self.uid, self.resource_version.as_deref())
    }

    /// Returns the volumes with data that the DELETE destroys.
    pub(crate) fn deleted_data(&self) -> &[v1::ObjectRef] {
        &self.deleted_data
    }
}

impl DeletionJudge<'_> {
    /// Returns the permit to delete an object, or why the object stays.
    pub(crate) fn check(
        &self,
        object: Live<'_>,
        purpose: Purpose,
        impact: &Impact<'_>,
    ) -> Result<Permit, KeepDecision> {
        let uid = object.metadata.uid.clone();
        if object.is_terminating() {
            return Ok(Permit { uid, resource_version: None, deleted_data: Vec::new() });
        }

        if let Some(kept) = self.objection(object, purpose, impact.dependents, impact.usage) {
            if purpose == Purpose::Remove {
                self.block(object, kept.clone());
            }
            return Err(kept);
        }
        if let Some(kept) = impact.contents.objection() {
            return Err(kept);
        }
        if purpose == Purpose::Remove && !self.is_approved(object) {
            let text =
                "the preview has not shown its deletion; look at a new preview, and run again";
            return Err(KeepDecision::not_attempted(KeepReason::NotApproved, text));
        }

        if kind::is_crd(object.api_version, object.kind) {
            self.lock_cluster().going.insert(object.metadata.name.clone());
        }
        let mut deleted_data = data_going_with(object, &impact.dependents.objects);
        deleted_data.extend_from_slice(&impact.contents.deleted_data);
        let resource_version = Some(object.metadata.resource_version.clone());
        Ok(Permit { uid, resource_version, deleted_data })
    }

    /// Returns why the object has to stay, for its own sake or for one of its dependents.
    pub(crate) fn objection(
        &self,
        object: Live<'_>,
        purpose: Purpose,
        Dependents { objects: owned, lacks_claims }: &Dependents,
        usage: &Usage,
    ) -> Option<KeepDecision> {
        if let Some(kept) = self.volume_stays(object) {
            return Some(kept);
        }
        if object.holds_data() && self.is_asked_to_keep(object) {
            let text = "it holds data and is marked to be kept";
            return Some(KeepDecision::new(KeepReason::KeepAnnotation, text));
        }

        if *lacks_claims && object.can_own_claims() {
            return Some(data::possible_owner_stays(&object.metadata.namespace));
        }

        let of_users = purpose
            .name_if_users_matter(object)
            .and_then(|name| self.need_of_users(&name, usage, false));
        let of_dependents = dependents(object, owned).filter_map(|dependent| {
            let users = purpose.name_if_users_matter(dependent).map(|name| (name, usage));
            self.need_of_dependent(object, dependent, purpose, users)
        });
        let need = of_users.into_iter().chain(of_dependents).max_by_key(|need| need.stay);

        // The permission to delete data would not help if there is another reason too.
        if let Some(need) = need {
            return Some(needed(object, &need));
        }
        let volumes: Vec<_> =
            dependents(object, owned).filter(|dependent| self.protects_data(*dependent)).collect();
        if !volumes.is_empty() {
            return Some(self.owner_stays(&volumes));
        }
        self.need_in_doubt(object, owned).map(|need| needed(object, &need))
    }

    /// Records that an object stays, so that later decisions about it need no search.
    pub(crate) fn block(&self, object: Live<'_>, kept: KeepDecision) {
        self.lock_cluster().blocked.insert(object.metadata.uid.clone(), kept);
    }

    /// A rollback deletes only what the run created, and needs no approval for that.
    fn is_approved(&self, object: Live<'_>) -> bool {
        let plan = &self.state.plan;
        let needs_approval = if self.step.is_some() { plan.undeploys() } else { plan.prunes() };
        !needs_approval || self.lock_cluster().approves(&object.metadata.uid)
    }
}

/// Returns the volumes with data among an object and its dependents.
pub(crate) fn data_going_with(object: Live<'_>, owned: &[OwnedObject]) -> Vec<v1::ObjectRef> {
    let disappearing = [object].into_iter().chain(dependents(object, owned));
    disappearing.filter(Live::holds_data).map(|volume| volume.reference()).collect()
}

/// Returns the objects that the garbage collector would delete with `object`.
fn dependents<'a>(object: Live<'a>, owned: &'a [OwnedObject]) -> impl Iterator<Item = Live<'a>> {
    let of_object = owned.iter().filter(move |owned| owned.is_owned_by(object));
    of_object.map(OwnedObject::live).filter(|dependent| !dependent.is_terminating())
}
