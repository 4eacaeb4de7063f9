//! Reports or prunes the objects that the search has found, dependents first. A run and its dry run differ only in how they
//! remove one object.

mod order;

use std::{collections::HashSet, sync::OnceLock};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join_all},
    stream,
};
use switchyard_proto::v1::{self, KeepReason, Verdict as RunVerdict};
use tokio::time::{Duration, Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::order::waves;
use super::{
    Compare, Direct, Rehearse, Write,
    search::{Dropped, Found},
};
use crate::{
    actions::{Fate, LeftOver, ObjectId, Search},
    kubernetes::objects::{
        Cluster,
        remove::{self, Outcome, Removal, Removed},
    },
    plan::{self, kind::group, target::ClusterIx},
    policy::{
        deletion::{Decision, Kept, Live},
        responses::{
            classify::{Subject, Verdict},
            failure::Reason,
        },
        resume::{Checkpoint, checkpoint::Pruning},
    },
    wire::Metadata,
};

/// Number of concurrent removals on one cluster.
const AT_ONCE: usize = 8;
/// Number of attempts at a removal if the API server is busy.
const TRIES: u32 = 3;
/// Least time for the search, however short the timeout of a step is.
const SEARCH: Duration = Duration::from_secs(30);

/// Handles the left-overs of a plan.
pub(crate) trait Prune: Sync + Sized {
    fn direct(&self) -> &Direct;

    /// Removes an object. Unless a run overrides this, only in a dry run.
    fn remove_one<'a>(
        cluster: &'a Cluster,
        what: &'a Removal<'a>,
        _: Option<&'a Metadata>,
        deadline: Instant,
    ) -> BoxFuture<'a, Outcome> {
        remove::rehearse(cluster, what, deadline).boxed()
    }

    /// Prunes the left-overs that depend on objects which the steps of an undeploy are about to remove.
    fn before_steps<'a>(&'a self, stop: &'a CancellationToken) -> BoxFuture<'a, Search> {
        self.direct().prune_dependents::<Self>(stop).boxed()
    }

    /// Reports the left-overs, and prunes them if the plan asks for that. The steps have ended with `verdict`.
    fn left_overs<'a>(&'a self, verdict: RunVerdict, stop: &'a CancellationToken) -> BoxFuture<'a, Search> {
        self.direct().left_overs::<Self>(verdict, stop).boxed()
    }
}

impl Prune for Write {
    fn direct(&self) -> &Direct {
        &self.direct
    }

    fn remove_one<'a>(
        cluster: &'a Cluster,
        what: &'a Removal<'a>,
        listed: Option<&'a Metadata>,
        deadline: Instant,
    ) -> BoxFuture<'a, Outcome> {
        remove::remove(cluster, what, listed, deadline, deadline, || {}).boxed()
    }
}

impl Prune for Rehearse {
    fn direct(&self) -> &Direct {
        &self.direct
    }
}

impl Prune for Compare {
    fn direct(&self) -> &Direct {
        &self.direct
    }
}

impl Direct {
    /// Searches all clusters; `None` if the run is stopped meanwhile.
    async fn search_all(&self, stop: &CancellationToken) -> Option<Vec<(ClusterIx, &Dropped)>> {
        let deadline = Instant::now() + self.plan.time_on_cluster().max(SEARCH);
        let searches = self.plan.clusters.keys().map(|at| async move { (at, self.dropped(at, deadline).await) });
        tokio::select! {
            // A result that needs no request is reported in any case.
            biased;
            all = join_all(searches) => Some(all),
            () = stop.cancelled() => None,
        }
    }

    async fn prune_dependents<P: Prune>(&self, stop: &CancellationToken) -> Search {
        let all = self.search_all(stop).await.unwrap_or_default();
        self.check_limit(&all);
        let each = all.iter().map(|&(at, dropped)| {
            let mut needed: HashSet<_> = self.plan.steps.iter().map(|step| step.id.clone()).collect();
            let mut dependents = Vec::new();
            for found in waves(&self.plan.design.id, dropped.objects.iter()).into_iter().rev().flatten() {
                let (component, depends_on) = found.live().component(&self.plan.design.id);
                if !found.live().has_contents() && depends_on.iter().any(|id| needed.contains(id)) {
                    needed.insert(component);
                    dependents.push(found);
                }
            }
            self.prune::<P>(at, dropped, dependents, stop).boxed()
        });
        let each: Vec<_> = each.collect();
        Search { found: join_all(each).await.concat(), ..Search::default() }
    }

    async fn left_overs<P: Prune>(&self, verdict: RunVerdict, stop: &CancellationToken) -> Search {
        let plan = &self.plan;
        // If no step has succeeded, the clusters may not answer at all.
        let is_known = plan.dry_run || self.lists.dropped.iter().all(|it| it.initialized());
        if plan.options.prune == v1::Prune::Never
            || verdict == RunVerdict::Cancelled
            || (verdict == RunVerdict::Failed && !is_known)
        {
            return Search::default();
        }
        let Some(all) = self.search_all(stop).await else { return Search::default() };
        let has_failed = if plan.dry_run { self.state.would_fail() } else { verdict != RunVerdict::Succeeded };
        if plan.prunes() && has_failed {
            let why = if plan.options.require_ready { "succeeded and is ready" } else { "succeeded" };
            self.hold_all(KeepReason::RunIncomplete, &format!("not every component {why}"));
        } else if plan.prunes() {
            self.check_limit(&all);
        }
        let each: Vec<_> =
            all.iter().map(|&(at, it)| self.prune::<P>(at, it, it.objects.iter().collect(), stop).boxed()).collect();
        let found = join_all(each).await.concat();
        let named = || all.iter().map(|(at, dropped)| (&plan.clusters[*at], dropped));
        Search {
            found,
            is_done: true,
            warnings: named().filter_map(|(name, it)| it.warning(name)).collect(),
            inventories: named().filter_map(|(name, it)| Some((name.clone(), it.inventory.clone()?))).collect(),
        }
    }

    fn hold_all(&self, reason: KeepReason, why: &str) {
        self.plan.clusters.keys().for_each(|at| self.state.hold(at, Kept::not_attempted(reason, why)));
    }

    /// Prevents the prune if it would delete more than the plan allows.
    fn check_limit(&self, all: &[(ClusterIx, &Dropped)]) {
        let Some(most) = self.plan.options.prune_at_most else { return };
        let decisions =
            all.iter().flat_map(|(at, it)| it.objects.iter().map(|it| self.judge(*at, None).decide(it.live(), None)));
        let number = decisions.filter(|it| matches!(it, Decision::Delete(_) | Decision::ListContents)).count();
        if number > most {
            self.hold_all(
                KeepReason::PruneLimit,
                &format!("{number} objects would be removed, and `prune_at_most` is {most}"),
            );
        }
    }

    /// Records what the left-overs need that are going to stay, before anything is deleted.
    pub(super) fn note_needs(&self, at: ClusterIx, objects: &[Found]) {
        let (judge, ordered) = (self.judge(at, None), waves(&self.plan.design.id, objects.iter()).concat());
        let heads = self.plan.steps.iter().filter_map(plan::Step::object).map(|it| &it.head);
        let containers: HashSet<_> =
            heads.filter(|it| it.is_namespace() || it.is_definition()).map(|it| &it.metadata.name).collect();
        let goes_with_another = |object: Live<'_>| {
            // A finalizer may wait for the operator that the object depends on.
            let may_hang =
                !object.metadata.finalizers.is_empty() && !object.component(&self.plan.design.id).1.is_empty();
            let crd = format!("{}.{}", object.plural, group(object.api_version));
            !may_hang && (containers.contains(&object.metadata.namespace) || containers.contains(&crd))
        };
        let mut needed = None;
        while needed.replace(self.state.needed(at)) != needed {
            for object in ordered.iter().map(|found| found.live()) {
                match judge.decide(object, None) {
                    Decision::Delete(_) if self.plan.prunes() || !self.plan.undeploys() => {}
                    Decision::Delete(_) if object.is_terminating() => judge.not_removed(object),
                    Decision::Delete(_) if !goes_with_another(object) => judge.not_pruned(object),
                    decision => judge.record(object, &decision),
                }
            }
        }
    }

    /// Handles those of the objects that have not been reported yet.
    async fn prune<P: Prune>(
        &self,
        at: ClusterIx,
        dropped: &Dropped,
        mut objects: Vec<&Found>,
        stop: &CancellationToken,
    ) -> Vec<LeftOver> {
        objects.retain(|it| {
            dropped.reported.lock().expect("nothing panics while it holds the lock").insert(it.metadata.uid.clone())
        });
        // The result of their Namespace or CRD has named them.
        objects.retain(|it| self.plan.prunes() || !self.state.went_with_another(at, it.live()));
        let mut all = Vec::new();
        for wave in waves(&self.plan.design.id, objects.into_iter()) {
            if self.plan.prunes() && !self.plan.dry_run {
                self.announce(at, &wave).boxed().await;
            }
            let fates: Vec<_> = wave.iter().map(|found| self.fate::<P>(at, found, stop).boxed()).collect();
            let fates: Vec<_> = stream::iter(fates).buffered(AT_ONCE).collect().await;
            for (found, (fate, kept)) in wave.into_iter().zip(fates) {
                let Live { api_version, kind, metadata, .. } = found.live();
                if matches!(fate, Fate::Failed(..))
                    && kept.as_ref().is_none_or(|it| it.reason != KeepReason::ImplausiblePlan)
                {
                    self.judge(at, None).not_removed(found.live());
                    // Not every dependency is declared, so all later waves wait for it.
                    let why = format!("{kind} {} could not be removed", metadata.name);
                    self.state.hold(at, Kept::not_attempted(KeepReason::RunIncomplete, why));
                }
                let Metadata { namespace, name, uid, resource_version, .. } = metadata.clone();
                let object = ObjectId {
                    api_version: api_version.into(),
                    kind: kind.into(),
                    namespace,
                    name,
                    uid,
                    resource_version,
                };
                all.push(LeftOver {
                    cluster: at,
                    object,
                    component: found.live().component(&self.plan.design.id).0,
                    fate,
                    kept,
                });
            }
        }
        // Without any removal, the order of removal means nothing.
        if all.iter().all(|it| matches!(it.fate, Fate::Left | Fate::Failed(v1::Outcome::Cancelled, _))) {
            all.sort_by_cached_key(|LeftOver { object: it, .. }| {
                [&it.api_version, &it.kind, &it.namespace, &it.name].map(String::clone)
            });
        }
        all
    }

    /// Records which objects are about to be deleted, since a successor would not find them any more.
    async fn announce(&self, at: ClusterIx, wave: &[&Found]) {
        let goes = |it: &Live<'_>| {
            matches!(self.judge(at, None).decide(*it, None), Decision::Delete(_) | Decision::ListContents)
        };
        let left_over = |it: Live<'_>| {
            let Metadata { namespace, name, uid, resource_version, .. } = it.metadata.clone();
            let (api_version, kind) = (it.api_version.into(), it.kind.into());
            v1::LeftOver {
                object: Some(v1::ObjectRef { api_version, kind, namespace, name, uid, resource_version }),
                component_id: it.component(&self.plan.design.id).0,
                cluster: self.plan.clusters[at].clone(),
                ..Default::default()
            }
        };
        let objects: Vec<_> = wave.iter().map(|it| it.live()).filter(goes).map(left_over).collect();
        if !objects.is_empty() && self.recorder.commit(|| Checkpoint::Pruning(Pruning { objects })).await.is_err() {
            self.state.hold(at, Kept::not_attempted(KeepReason::RunIncomplete, "the run can no longer be recorded"));
        }
    }

    async fn fate<P: Prune>(&self, at: ClusterIx, found: &Found, stop: &CancellationToken) -> (Fate, Option<Kept>) {
        let (judge, object) = (self.judge(at, None), found.live());
        if self.state.went_with_another(at, object) {
            return (Fate::Gone(v1::Change::Removed), None);
        }
        if stop.is_cancelled() {
            self.state.hold(at, Kept::not_attempted(KeepReason::RunIncomplete, "the run was stopped"));
        }
        let decision = judge.decide(object, None);
        judge.record(object, &decision);
        let kept = match decision {
            Decision::Keep(kept) => kept,
            _ if !self.plan.prunes() => return (Fate::Left, None),
            _ => match self.remove_left_over::<P>(at, found, stop).await {
                Ok(Removed { kept: Some(kept), .. }) => kept,
                Ok(removed) => return (Fate::Gone(removed.change.into()), None),
                Err(Verdict::Unknown(failure) | Verdict::Again { failure, lost: true, .. }) => {
                    return (Fate::Failed(v1::Outcome::Indeterminate, failure), None);
                }
                Err(verdict) => return (Fate::Failed(v1::Outcome::Failed, verdict.failure().clone()), None),
            },
        };
        let fate = match kept.as_failure(&object.label()).filter(|_| self.plan.prunes()) {
            None => Fate::Left,
            Some(failure) if failure.reason == Reason::Cancelled => Fate::Failed(v1::Outcome::Cancelled, failure),
            Some(failure) => Fate::Failed(v1::Outcome::Failed, failure),
        };
        (fate, Some(kept))
    }

    async fn remove_left_over<P: Prune>(
        &self,
        at: ClusterIx,
        found: &Found,
        stop: &CancellationToken,
    ) -> Result<Removed, Verdict> {
        let cluster = &*self.sites[at].cluster;
        let Live { api_version, kind, metadata, .. } = found.live();
        let Metadata { namespace, name, uid, .. } = metadata;
        let deadline = Instant::now() + self.plan.time_on_cluster();
        let mut removal = Removal {
            subject: Subject {
                cluster: &cluster.name,
                api_version,
                kind,
                namespace,
                name,
                kind_in_design: false,
                namespace_in_design: false,
            },
            resource: &found.kind.resource,
            judge: self.judge(at, None),
            manifest: b"{}",
            everywhere: &self.everywhere,
            attempt: 1,
            lost_before: false,
            first_seen: &OnceLock::from(uid.clone()),
            stop,
        };
        loop {
            // Later attempts read the object, since an earlier one may have changed it.
            let result = P::remove_one(cluster, &removal, Some(metadata).filter(|_| removal.attempt == 1), deadline)
                .await
                .result;
            let Err(Verdict::Again { after, .. }) = &result else { return result };
            let pause = after.unwrap_or(Duration::from_secs(1)).saturating_mul(removal.attempt);
            if removal.attempt == TRIES
                || pause >= deadline.saturating_duration_since(Instant::now())
                || stop.is_cancelled()
            {
                return result;
            }
            sleep(pause).await;
            (removal.attempt, removal.lost_before) = (removal.attempt + 1, true);
        }
    }
}
