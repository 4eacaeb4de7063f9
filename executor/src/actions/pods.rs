//! Finds the pods that still use an object which is about to be deleted, and tells the decision on
//! deletions.
//!
//! A workload's template shows only what its next pods use. Those of its former version run until
//! the rollout is over.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ops::ControlFlow,
};

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{AttemptRequest, context::Context, inventory::deadline_of};
use crate::{
    kubernetes::objects::{
        listing::ListError,
        owners::OwnerReader,
        pods::{FRESH, ListedPod},
    },
    plan::{
        relations::Name,
        target::{ClusterIx, StepIx},
    },
    policy::deletion::{Live, Staying},
};

/// A check of the pods on one cluster.
pub(super) struct PodCheck<'a> {
    pub(super) cx: &'a Context,
    pub(super) at: ClusterIx,
    /// Deadline of the requests.
    pub(super) deadline: Instant,
    /// `None` if the pods count as they are.
    pub(super) wait: Option<PodShutdownWait<'a>>,
}

/// A wait for pods that are shutting down, or are about to be replaced. A dry run takes them for
/// gone.
pub(super) struct PodShutdownWait<'a> {
    pub(super) until: Instant,
    pub(super) stop: &'a CancellationToken,
    /// Reports whether the pods of a step's object are about to be replaced.
    pub(super) replaces: &'a (dyn Fn(StepIx) -> bool + Sync),
    /// Called when there turns out to be something to wait for.
    pub(super) begins: &'a (dyn Fn() + Sync),
}

/// A pod that uses an object.
struct ConsumerPod {
    /// `namespace/name`.
    pod: String,
    is_leaving: bool,
}

/// Checks the pods before a step deletes its object.
pub(super) async fn before_step(cx: &Context, at: ClusterIx, order: &AttemptRequest) {
    let name = cx.plan.steps[order.step].object_on(at).and_then(|object| cx.plan.name_of(object));
    PodCheck { cx, at, deadline: deadline_of(order), wait: None }
        .record(name.into_iter().collect())
        .await;
}

impl PodCheck<'_> {
    /// Records which of these objects the pods of something that stays are using.
    pub(super) async fn record(&self, names: Vec<Name>) {
        let Self { cx, at, .. } = *self;
        let mut by_namespace = BTreeMap::<String, HashSet<Name>>::new();
        for name in names
            .into_iter()
            .filter(|name| name.is_needed_by_running_pods() && cx.state.may_have_staying_pods(at))
        {
            by_namespace.entry(name.namespace.clone()).or_default().insert(name);
        }
        for (namespace, names) in by_namespace {
            match self.remaining(&namespace, &names).await {
                Ok(users) => users
                    .into_iter()
                    .for_each(|(name, user)| cx.state.used_by_pod(at, name, &user.pod)),
                Err(ListError::Forbidden(_)) => {
                    names.into_iter().for_each(|name| cx.state.pods_forbidden(at, name))
                }
                Err(ListError::Failed(why)) => {
                    names.into_iter().for_each(|name| cx.state.pods_unknown(at, name, &why))
                }
            }
        }
    }

    /// Returns the objects that are still in use after the wait.
    async fn remaining(
        &self,
        namespace: &str,
        names: &HashSet<Name>,
    ) -> Result<HashMap<Name, ConsumerPod>, ListError> {
        let mut owners = OwnerReader::new(self.cx.cluster(self.at), self.deadline);
        loop {
            let mut users = self.users(namespace, names, &mut owners).await?;
            let Some(wait) = self.wait.as_ref() else { return Ok(users) };
            if !users.values().any(|user| user.is_leaving) {
                return Ok(users);
            }

            if self.cx.plan.dry_run {
                users.retain(|_, user| !user.is_leaving);
                return Ok(users);
            }
            (wait.begins)();
            if Instant::now() + FRESH > wait.until
                || wait.stop.run_until_cancelled(sleep(FRESH)).await.is_none()
            {
                return Ok(users);
            }
        }
    }

    /// Returns a user of each object that has one: if possible, one that is not leaving.
    async fn users(
        &self,
        namespace: &str,
        names: &HashSet<Name>,
        owners: &mut OwnerReader<'_>,
    ) -> Result<HashMap<Name, ConsumerPod>, ListError> {
        let pods = self.cx.cluster(self.at).pods(namespace, self.deadline).await?;
        let mut users = HashMap::<Name, ConsumerPod>::new();
        let judge = |object: Live<'_>| self.cx.judge(self.at, None).staying(object);
        for ListedPod { metadata, uses, .. } in pods.iter() {
            let is_open = |name: &&Name| {
                names.contains(*name) && users.get(*name).is_none_or(|user| user.is_leaving)
            };
            let used: Vec<_> = uses.iter().filter(is_open).collect();
            if used.is_empty() {
                continue;
            }
            let staying =
                match judge(Live { api_version: "v1", kind: "Pod", plural: "pods", metadata }) {
                    ControlFlow::Break(staying) => staying,
                    // An owner that cannot be read may be one that stays.
                    ControlFlow::Continue(()) => {
                        owners.find(metadata, &judge).await.unwrap_or(Some(Staying { step: None }))
                    }
                };
            let Some(Staying { step }) = staying else { continue };
            let is_replaced =
                step.zip(self.wait.as_ref()).is_some_and(|(step, wait)| (wait.replaces)(step));
            let is_leaving = metadata.deletion_timestamp.is_some() || is_replaced;
            users.extend(used.into_iter().map(|name| {
                (
                    name.clone(),
                    ConsumerPod { pod: format!("{namespace}/{}", metadata.name), is_leaving },
                )
            }));
        }
        Ok(users)
    }
}
