//! Decides which pods protect the objects that they use from deletion: the pods of objects that
//! stay.

use std::ops::ControlFlow;

use super::{
    DeletionJudge, DependentObject, Live, Stay,
    state::{DeletionKey, DeletionState},
};
use crate::{
    plan::{
        relations::{Name, may_have_pods},
        target::{ClusterIx, StepIx},
    },
    policy::ownership::{Owner, owner},
};

/// An object that stays, and to which a pod belongs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Staying {
    /// The object's step, if the object stays because the plan deploys it.
    pub(crate) step: Option<StepIx>,
}

impl DeletionJudge<'_> {
    /// Judges whether a pod, or one of its owners, stays. Breaks with `None` if the object is gone
    /// or going, and continues if the result depends on the object's owners.
    pub(crate) fn staying(&self, object: Live<'_>) -> ControlFlow<Option<Staying>> {
        let DeletionState { plan, instance, .. } = self.state;
        let step = self.state.step_of(self.at, object);
        let uid = &object.metadata.uid;
        let state = &self.state.lock()[self.at];
        let is_left_out =
            plan.partial && step.is_none() && owner(object.metadata, &instance.id) == Owner::Ours;

        if state.gone.contains(&DeletionKey::Uid(uid.clone()))
            || (object.is_terminating() && object.kind != "Pod")
        {
            ControlFlow::Break(None)
        } else if state.needs.contains_key(&DeletionKey::PodsOf(uid.clone()))
            || (is_left_out && instance.has_applied(object.metadata))
        {
            ControlFlow::Break(Some(Staying { step: None }))
        } else if step.is_some() && !plan.undeploys() {
            ControlFlow::Break(Some(Staying { step }))
        } else {
            ControlFlow::Continue(())
        }
    }
}

impl DeletionState {
    /// Reports whether an object that stays on a cluster can have pods, so that listing the pods is
    /// worthwhile.
    pub(crate) fn may_have_staying_pods(&self, at: ClusterIx) -> bool {
        self.plan.partial
            || self.lock()[at].keeps_pods
            || (!self.plan.undeploys()
                && *self.lock()[at].deploys_pods.get_or_init(|| self.plans_pods(at)))
    }

    /// Reports whether the plan has an object on a cluster that can have pods.
    fn plans_pods(&self, at: ClusterIx) -> bool {
        self.plan.kinds_on(at).any(|(api_version, kind)| may_have_pods(api_version, kind))
    }

    /// Records that a pod, such as `shop/web-1`, uses an object.
    pub(crate) fn used_by_pod(&self, at: ClusterIx, name: Name, pod: &str) {
        let by =
            format!("pod {pod}, which has not ended; it can be deleted once no such pod is left");
        self.lock()[at].by_pods.insert(name, DependentObject { by, stay: Stay::Kept });
    }

    /// Records that it is not known whether pods use an object.
    pub(crate) fn pods_unknown(&self, at: ClusterIx, name: Name, why: &str) {
        let by = format!("any pod that uses it, and the pods could not be checked: {why}");
        self.lock()[at].by_pods.insert(name, DependentObject { by, stay: Stay::Failed });
    }

    /// Records that the credentials may not list pods. Unless the run has waited for a rollout, the
    /// pods that the plan's objects had before the run are taken to be there still.
    pub(crate) fn pods_forbidden(&self, at: ClusterIx, name: Name) {
        let state = &mut self.lock()[at];
        if let Some(user) = state.used_before.get(&name)
            && !self.plan.options.require_ready
            && !self.is_rolling_back()
        {
            let by = format!(
                "the former pods of {user}, which the credentials may not list; the next prune \
                 deletes it"
            );
            state.by_pods.insert(name, DependentObject { by, stay: Stay::Kept });
        }
    }
}
