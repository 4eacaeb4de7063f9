//! Decides whether an object is in use: whether a pod, a workload, an Ingress, a Gateway or a
//! PersistentVolume refers to it and stays, whoever deployed that user.

use std::ops::ControlFlow::{self, Break, Continue};

use switchyard_proto::v1::KeepReason;

use super::{
    DeletionDecision, DeletionJudge, DependentObject, Live, Stay,
    state::{DeletionKey, DeletionState},
};
use crate::{
    plan::{StepIx, relations::Name},
    policy::ownership::{Owner, owner},
};

/// The result of a search for users.
#[derive(Default)]
pub(crate) struct Usage {
    pub(crate) users: Vec<User>,
    /// Whether the credentials may not list pods.
    pub(crate) lacks_pods: bool,
    /// Why the search is incomplete for another reason than missing rights.
    pub(crate) failure: Option<String>,
}

/// An object that stays and uses another one.
pub(crate) struct User {
    pub(crate) uses: Name,
    /// Such as `pod shop/web-1`.
    label: String,
    is_pod: bool,
    is_terminating: bool,
    is_in_same_namespace: bool,
    staying: Staying,
}

/// Why a user stays. A user with owners stays for the same reason as one of them.
#[derive(Clone, Copy)]
pub(crate) enum Staying {
    /// The plan deploys it in this step.
    Planned(StepIx),
    /// It belongs to the deployment, and the run does not delete it.
    Kept,
    /// It belongs to the deployment, and holds data.
    Data,
    Foreign,
}

impl User {
    pub(crate) fn new(object: Live<'_>, uses: Name, staying: Staying) -> Self {
        let metadata = object.metadata;
        let is_pod = object.kind == "Pod";
        Self {
            label: if is_pod {
                format!("pod {}/{}", metadata.namespace, metadata.name)
            } else {
                object.label()
            },
            is_pod,
            is_terminating: object.is_terminating(),
            is_in_same_namespace: metadata.namespace == uses.namespace,
            uses,
            staying,
        }
    }

    /// Reports whether the user is a pod that is shutting down, or is about to be replaced.
    /// `is_replaced` reports whether the pods of a step's object are.
    pub(crate) fn is_leaving(&self, is_replaced: impl Fn(StepIx) -> bool) -> bool {
        let is_replaced = matches!(self.staying, Staying::Planned(step) if is_replaced(step));
        self.is_pod && (self.is_terminating || is_replaced)
    }

    fn need(&self) -> DependentObject {
        let outside = "which is not part of the deployment".to_string();
        let (why, stay) = match self.staying {
            Staying::Foreign if self.is_in_same_namespace => (&*outside, Stay::InUse),
            Staying::Foreign => (&*outside, Stay::Kept),
            Staying::Data => ("which holds data", Stay::Data),
            _ if self.is_pod => {
                ("which has not ended; it can be deleted once no such pod is left", Stay::Kept)
            }
            Staying::Planned(_) | Staying::Kept => ("which stays", Stay::Kept),
        };
        DependentObject { by: format!("{}, {why}", self.label).into(), stay }
    }
}

impl DeletionJudge<'_> {
    /// Judges whether a user, or one of its owners, stays. Breaks with `None` if the object is gone
    /// or going, and continues if the result depends on the object's owners.
    pub(crate) fn staying(&self, object: Live<'_>) -> ControlFlow<Option<Staying>> {
        let DeletionState { plan, instance, .. } = self.state;
        let metadata = object.metadata;
        let has_owners = !metadata.owner_references.is_empty();
        let is_ours = owner(metadata, &instance.id) == Owner::Ours;

        let is_going = object.is_terminating() && (object.kind != "Pod" || !has_owners);
        if is_going || self.state.has_removed_uid(self.at, &metadata.uid) {
            return Break(None);
        }
        if is_ours && self.protects_data(object) {
            return Break(Some(Staying::Data));
        }
        let pods = DeletionKey::PodsOf(metadata.uid.clone());
        if self.lock_cluster().needs.contains_key(&pods) {
            return Break(Some(Staying::Kept));
        }

        let step = self.state.step_of(self.at, object);
        if step.is_some() && !plan.undeploys() {
            return Break(self.staying_by_name(object));
        }

        let removes = plan.undeploys() || (plan.prunes() && !self.state.is_rolling_back());
        match is_ours.then(|| DeletionJudge { step, ..*self }.decide(object)) {
            Some(DeletionDecision::Delete) if object.is_hook() && !plan.undeploys() => {
                Break(Some(Staying::Kept))
            }
            Some(DeletionDecision::Delete) if removes && (step.is_some() || !plan.partial) => {
                Break(None)
            }
            Some(DeletionDecision::Keep(kept))
                if matches!(kept.reason, KeepReason::NotOurs | KeepReason::Copy) =>
            {
                of_others(has_owners)
            }
            Some(_) => Break(Some(Staying::Kept)),
            None => of_others(has_owners),
        }
    }

    /// Judges an owner of which only the kind and the name are known.
    pub(crate) fn staying_by_name(&self, object: Live<'_>) -> Option<Staying> {
        let Some(step) = self.state.step_of(self.at, object) else { return Some(Staying::Foreign) };
        let is_deleted = self.state.plan.undeploys()
            || (self.state.is_rolling_back() && self.was_created_by_run(object));
        (!is_deleted).then_some(Staying::Planned(step))
    }

    /// Returns the user for which the object with this name has to stay. Nothing waits for the pods
    /// that use a dependent, so if the object `is_dependent`, pods that are leaving do not count.
    pub(super) fn need_of_users(
        &self,
        name: &Name,
        usage: &Usage,
        is_dependent: bool,
    ) -> Option<DependentObject> {
        if let Some(why) = &usage.failure {
            let by = format!("any object that uses it, and these could not be checked: {why}");
            return Some(DependentObject { by: by.into(), stay: Stay::Failed });
        }

        // A dry run assumes that the rollouts end for which the run would wait.
        let plan = &self.state.plan;
        let assumes_rollout = plan.dry_run && plan.options.wait_until_ready && !plan.undeploys();
        let are_replaced = assumes_rollout || self.state.is_rolling_back();
        let is_ignored =
            |user: &&User| (assumes_rollout || is_dependent) && user.is_leaving(|_| are_replaced);

        let users = usage.users.iter().filter(|user| user.uses == *name && !is_ignored(user));
        let need = users.map(User::need).rev().max_by_key(|need| need.stay);
        if need.is_none() && usage.lacks_pods {
            return self.need_of_unlisted_pods(name);
        }
        need
    }

    /// Unless the run has waited for a rollout, the pods that the plan's objects had before the run
    /// are assumed to be there still.
    fn need_of_unlisted_pods(&self, name: &Name) -> Option<DependentObject> {
        if self.state.plan.options.require_ready || self.state.is_rolling_back() {
            return None;
        }

        let by = format!(
            "the former pods of {}, which the credentials may not list; the next prune deletes it",
            self.lock_cluster().used_before.get(name)?
        );
        Some(DependentObject { by: by.into(), stay: Stay::Kept })
    }
}

fn of_others(has_owners: bool) -> ControlFlow<Option<Staying>> {
    if has_owners { Continue(()) } else { Break(Some(Staying::Foreign)) }
}
