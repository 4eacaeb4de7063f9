//! Waits for the pods that still use an object which is about to be deleted.
//!
//! A workload's template shows only what its next pods use. Those of its former version run until
//! the rollout is over.

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::context::Context;
use crate::{
    kubernetes::objects::{pods::FRESH, users::UserSearch},
    plan::{ClusterIx, StepIx, relations::Name},
    policy::deletion::users::Usage,
};

/// A wait for pods that are shutting down, or are about to be replaced.
pub(super) struct PodShutdownWait<'a> {
    pub(super) until: Instant,
    pub(super) stop: &'a CancellationToken,
    /// Reports whether the pods of a step's object are about to be replaced.
    pub(super) replaces: &'a (dyn Fn(StepIx) -> bool + Sync),
    /// Called when there turns out to be something to wait for.
    pub(super) begins: &'a (dyn Fn() + Sync),
}

/// Returns the users of these objects, after the `wait` if there is one. `deadline` limits the
/// requests.
pub(super) async fn users_after(
    wait: Option<PodShutdownWait<'_>>,
    cx: &Context,
    at: ClusterIx,
    mut names: Vec<Name>,
    deadline: Instant,
) -> Usage {
    names.retain(Name::can_be_in_use);
    let search =
        UserSearch::new(cx.cluster(at), cx.judge(at, None), deadline).with_pods_younger_than(FRESH);

    loop {
        let usage = Box::pin(search.find(&names)).await;
        let Some(wait) = wait.as_ref().filter(|wait| wait.would_free_any(&usage)) else {
            return usage;
        };

        (wait.begins)();
        if Instant::now() + FRESH > wait.until
            || wait.stop.run_until_cancelled(sleep(FRESH)).await.is_none()
        {
            return usage;
        }
    }
}

impl PodShutdownWait<'_> {
    /// Reports whether all users of some object are leaving.
    fn would_free_any(&self, usage: &Usage) -> bool {
        let (leaving, staying): (Vec<_>, Vec<_>) =
            usage.users.iter().partition(|user| user.is_leaving(self.replaces));
        leaving.iter().any(|pod| staying.iter().all(|user| user.uses != pod.uses))
    }
}
