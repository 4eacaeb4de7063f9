//! Decides which of the objects that a project's command has found it deletes, and in which order.
//! Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    declarations::{ClusterObject, Declarations, Declarer},
    member::{Member, Role},
    order::{all_needs, reversed},
    schedule::Skipped,
};

/// A left-over of a deployment, or an object of one that is to be undeployed.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) object: ClusterObject,
    /// Whether the executor has a reason of its own not to delete it.
    pub(crate) is_kept: bool,
}

pub(crate) struct Findings<'a> {
    pub(crate) members: &'a [Member],
    /// For each member; `None` if its search has failed.
    pub(crate) found: &'a [Option<Vec<Found>>],
    /// The clusters on which a deployment of the command has failed or is unknown.
    pub(crate) unsettled: BTreeSet<&'a str>,
    pub(crate) declarations: &'a Declarations,
    pub(crate) prune_at_most: Option<u32>,
}

pub(crate) enum Decision {
    Remove(Removal),
    Keep(KeepCause),
}

/// A prune or an undeploy.
#[derive(Debug, Default)]
pub(crate) struct Removal {
    /// The member's clusters on which it may delete.
    pub(crate) clusters: Vec<String>,
    pub(crate) delete: Vec<Found>,
    /// The objects that a prune must leave. An undeploy has none on its `clusters`.
    pub(crate) spare: Vec<(ClusterObject, SpareCause)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SpareCause {
    Declared(Declarer),
    /// A deployment that has no plan has the object's namespace.
    MayBeDeclared(Declarer),
    /// A deployment of the command has failed on the object's cluster, or is unknown there.
    Unsettled,
}

#[derive(Debug)]
pub(crate) enum KeepCause {
    NotAllSucceeded,
    /// A removal that has to come first has failed, or the command was stopped.
    Skipped(Skipped),
    NotSearched,
    /// This deployment may be the one to which an object has moved.
    Unplanned(Declarer),
    /// An undeploy would delete this object.
    Holds(ClusterObject, SpareCause),
    /// The command would delete this number of objects, which is above its limit.
    TooMany(usize),
}

impl Removal {
    pub(crate) fn number_to_delete(&self) -> usize {
        self.delete.iter().filter(|found| !found.is_kept).count()
    }
}

/// Returns a decision for each member that has anything to remove.
pub(crate) fn decide(findings: &Findings<'_>) -> BTreeMap<usize, Decision> {
    let mut decisions: BTreeMap<_, _> = (0..findings.members.len())
        .filter_map(|position| Some((position, findings.decide_for(position)?)))
        .collect();

    let Some(most) = findings.prune_at_most else { return decisions };
    let number: usize = decisions
        .values()
        .map(|decision| match decision {
            Decision::Remove(removal) => removal.number_to_delete(),
            Decision::Keep(_) => 0,
        })
        .sum();
    if number > most as usize {
        for decision in decisions.values_mut() {
            if matches!(decision, Decision::Remove(_)) {
                *decision = Decision::Keep(KeepCause::TooMany(number));
            }
        }
    }
    decisions
}

impl Findings<'_> {
    fn decide_for(&self, position: usize) -> Option<Decision> {
        let member = &self.members[position];
        let Some(found) = &self.found[position] else {
            return Some(Decision::Keep(KeepCause::NotSearched));
        };
        if found.is_empty() && member.role == Role::Deploy {
            return None;
        }
        if let Some(declarer) = self.unplanned_in_environment()
            && !found.is_empty()
        {
            return Some(Decision::Keep(KeepCause::Unplanned(declarer.clone())));
        }

        let mut removal = Removal { clusters: member.clusters.clone(), ..Removal::default() };
        removal.clusters.retain(|cluster| !self.unsettled.contains(cluster.as_str()));
        if removal.clusters.is_empty() && !member.clusters.is_empty() {
            return Some(Decision::Keep(KeepCause::NotAllSucceeded));
        }

        for found in found {
            match self.cause_to_spare(position, found) {
                Some(cause) if member.role == Role::Undeploy && cause != SpareCause::Unsettled => {
                    if !found.is_kept {
                        return Some(Decision::Keep(KeepCause::Holds(found.object.clone(), cause)));
                    }
                }
                Some(cause) => removal.spare.push((found.object.clone(), cause)),
                None => removal.delete.push(found.clone()),
            }
        }
        Some(Decision::Remove(removal))
    }

    /// Returns a deployment of the command's environment that has no plan. An undeploy does not
    /// mind that, since it has to work without the files and the variables.
    fn unplanned_in_environment(&self) -> Option<&Declarer> {
        if self.members.iter().all(|member| member.role == Role::Undeploy) {
            return None;
        }
        self.declarations
            .unplanned
            .iter()
            .map(|unplanned| &unplanned.declarer)
            .find(|declarer| declarer.environment.is_none())
    }

    fn cause_to_spare(&self, position: usize, found: &Found) -> Option<SpareCause> {
        let Found { object, is_kept } = found;
        if self.unsettled.contains(object.cluster.as_str()) {
            return Some(SpareCause::Unsettled);
        }

        // To undeploy a deployment is to ask for the deletion of what it declares itself.
        let is_itself = |declarer: &Declarer| declarer.member == Some(position);
        if self.declarations.of(object).any(is_itself) {
            return None;
        }

        let declarer = self.declarations.of(object).find(|declarer| match self.role_of(declarer) {
            Some(Role::Undeploy) => false,
            // Both have the object now, and a prune only ends the share of this deployment.
            Some(Role::Deploy) => !is_kept,
            None => true,
        });
        if let Some(declarer) = declarer {
            return Some(SpareCause::Declared(declarer.clone()));
        }

        // Another environment may need keys and logins that this command never has, so its lack of
        // a plan protects only its own namespace.
        let unplanned = &self.declarations.unplanned;
        if unplanned.iter().any(|unplanned| is_itself(&unplanned.declarer)) {
            return None;
        }
        unplanned
            .iter()
            .filter(|unplanned| self.role_of(&unplanned.declarer) != Some(Role::Undeploy))
            .find(|unplanned| {
                unplanned.namespace == object.namespace
                    && unplanned.clusters.contains(&object.cluster)
            })
            .map(|unplanned| SpareCause::MayBeDeclared(unplanned.declarer.clone()))
    }

    fn role_of(&self, declarer: &Declarer) -> Option<Role> {
        declarer.member.map(|position| self.members[position].role)
    }
}

/// Returns for each member those whose removal comes first: the members that need it, and those
/// with objects in its Namespaces or of its CRDs.
pub(super) fn order(needs: &[Vec<usize>], found: &[Option<Vec<Found>>]) -> Vec<Vec<usize>> {
    let mut after = reversed(needs);
    for holder in 0..found.len() {
        let containers: Vec<_> =
            objects(&found[holder]).filter(|object| object.is_container()).collect();
        if containers.is_empty() {
            continue;
        }

        for (other, of_other) in found.iter().enumerate() {
            let is_inside = objects(of_other)
                .any(|object| containers.iter().any(|container| container.contains(object)));
            if is_inside && other != holder && !all_needs(&after, &[other]).contains(&holder) {
                after[holder].push(other);
            }
        }
    }
    after
}

fn objects(found: &Option<Vec<Found>>) -> impl Iterator<Item = &ClusterObject> {
    found.iter().flatten().map(|found| &found.object)
}
