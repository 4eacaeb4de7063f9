//! Which pods keep what they use from being deleted: those of objects that stay.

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
    /// Its step, if it stays because the plan deploys it.
    pub(crate) step: Option<StepIx>,
}

impl DeletionJudge<'_> {
    /// Judges a pod or one of its owners. Breaks with `None` if it is going, and continues if that
    /// is up to its own owners.
    pub(crate) fn staying(&self, object: Live<'_>) -> ControlFlow<Option<Staying>> {
        let DeletionState { plan, instance, .. } = self.state;
        let step = self.state.step_of(self.at, object);
        let uid = || object.metadata.uid.clone();
        let state = &self.state.lock()[self.at];
        let is_left_out =
            plan.partial && step.is_none() && owner(object.metadata, &instance.id) == Owner::Ours;
        if state.gone.contains(&DeletionKey::Uid(uid()))
            || (object.is_terminating() && object.kind != "Pod")
        {
            ControlFlow::Break(None)
        } else if state.needs.contains_key(&DeletionKey::PodsOf(uid()))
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
    /// Reports whether an object that stays on a cluster can have pods, so that it is worth listing
    /// them.
    pub(crate) fn may_have_staying_pods(&self, at: ClusterIx) -> bool {
        let deploys_some =
            || self.plan.kinds_on(at).any(|(api_version, kind)| may_have_pods(api_version, kind));
        self.plan.partial
            || self.lock()[at].keeps_pods
            || (!self.plan.undeploys() && *self.lock()[at].deploys_pods.get_or_init(deploys_some))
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
        if let Some(user) = state
            .used_before
            .get(&name)
            .filter(|_| !self.plan.options.require_ready && !self.is_rolling_back())
        {
            let by = format!(
                "the former pods of {user}, which the credentials may not list; the next prune \
                 deletes it"
            );
            state.by_pods.insert(name, DependentObject { by, stay: Stay::Kept });
        }
    }
}
