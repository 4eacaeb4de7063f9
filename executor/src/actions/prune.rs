//! Reports or prunes the objects that the search has found, dependents first. A run and its dry run
//! differ only in how they remove one object.

use std::{
    collections::{BTreeSet, HashSet},
    sync::{OnceLock, atomic::Ordering},
};

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use itertools::Itertools as _;
use switchyard_proto::v1::{self, KeepReason, Verdict as RunVerdict};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{DEFAULT_NAMESPACE, PRUNE_AT_MOST},
    },
};
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::{
    LeftOver, LeftOverResult, LeftOverResults,
    adapter::{
        NOT_CALLED,
        left_over::{AdapterRemoval, RemovalResult},
    },
    context::Context,
    direct::DirectActions,
    gone::{RemovalWait, WorkloadNeeds},
    inventory::{
        Labelled, adapter_left_overs, helm_release,
        left_overs::Dropped,
        needs::note_needs,
        order::{Wave, waves},
    },
    pods, rights, successors,
};
use crate::{
    kubernetes::objects::remove::{self, Removal, Removed},
    plan::{
        ClusterIx, Plan,
        removal::{DeletionPhase, OwnRights},
    },
    policy::{
        deletion::{DeletionDecision, KeepDecision, Live, Purpose},
        deployment::objects::RecordedObject,
        ownership::tracking::Tracking,
        responses::{
            Reason, capped,
            classify::{Subject, Verdict, lacks_rights},
        },
        resume::{Checkpoint, checkpoint::Pruning},
    },
    wire::Metadata,
};

/// Number of concurrent removals on one cluster.
const AT_ONCE: usize = 8;
/// Least time for the search, however short the timeout of a step is.
const SEARCH: Duration = Duration::from_secs(30);

/// Returns the deadline of a search that begins now.
pub(super) fn search_deadline(plan: &Plan) -> Instant {
    Instant::now() + plan.time_on_cluster().max(SEARCH)
}

/// Handles the left-overs of a run.
pub(super) struct Pruner<'a> {
    direct: &'a DirectActions,
    cx: &'a Context,
    stop: &'a CancellationToken,
}

impl<'a> Pruner<'a> {
    pub(super) fn new(direct: &'a DirectActions, stop: &'a CancellationToken) -> Self {
        Self { direct, cx: &direct.cx, stop }
    }

    /// Searches all clusters; `None` if the run is stopped meanwhile.
    async fn search_all(&self) -> Option<Vec<(ClusterIx, &'a Dropped)>> {
        let deadline = search_deadline(&self.cx.plan);
        let searches = self
            .cx
            .plan
            .clusters
            .keys()
            .map(|at| async move { (at, self.direct.dropped(at, deadline).await) });
        tokio::select! {
            // A result that needs no request is reported in any case.
            biased;
            all = join_all(searches) => Some(all),
            () = self.stop.cancelled() => None,
        }
    }

    /// Prunes the left-overs that have to go before the steps of an undeploy: those that depend on
    /// objects of the plan or mount its claims, those whose backend or operator may be in the plan,
    /// and the objects of adapters in its Namespaces. If recorded hooks run after the deletions,
    /// these are all but the Namespaces of those hooks.
    pub(super) async fn before_steps(&self) -> LeftOverResults {
        let plan = &self.cx.plan;
        let all = self.search_all().await.unwrap_or_default();
        self.prepare(&all).await;
        let claims = plan.objects().filter(|object| object.head.kind == "PersistentVolumeClaim");
        let claims: HashSet<_> = claims.filter_map(|claim| plan.name_of(claim)).collect();
        let namespaces = plan.objects().filter(|object| object.head.is_namespace());
        let namespaces: HashSet<_> = namespaces.map(|object| &object.head.metadata.name).collect();
        let each = all.iter().map(|&(at, dropped)| {
            if let Some(later) = self.direct.hooks_on(at).namespaces_for_later() {
                let is_for_later = |object: &Labelled| {
                    object.kind.kind == "Namespace" && later.contains(&object.metadata.name)
                };
                return self
                    .prune(
                        at,
                        dropped,
                        dropped.objects.iter().filter(|object| !is_for_later(object)).collect(),
                    )
                    .boxed();
            }
            let mut needed: HashSet<_> = plan.steps.iter().map(|step| step.id.clone()).collect();
            let mut first = Vec::new();
            for Wave { phase, objects } in
                waves(&plan.design.id, dropped.objects.iter(), &OwnRights::default())
                    .into_iter()
                    .rev()
            {
                for found in objects.into_iter().filter(|object| !object.live().has_contents()) {
                    let (component, depends_on) = found.live().component(&plan.design.id);
                    if (phase < DeletionPhase::Main && !plan.steps.is_empty())
                        || depends_on.iter().any(|id| needed.contains(id))
                        || found.relations.uses.iter().any(|name| claims.contains(name))
                        || (dropped.of_adapters.of(found).is_some()
                            && namespaces.contains(&found.metadata.namespace))
                    {
                        needed.insert(component);
                        first.push(found);
                    }
                }
            }
            self.prune(at, dropped, first).boxed()
        });
        let each: Vec<_> = each.collect();
        let found = join_all(each).await.concat();
        let has_failed =
            found.iter().any(|left_over| matches!(left_over.fate, LeftOverResult::Failed(..)));
        self.direct.left_overs.has_failed_before_steps.store(has_failed, Ordering::Relaxed);
        LeftOverResults { found, ..LeftOverResults::default() }
    }

    /// Prunes left-overs that are in the way of a step, and returns their fates. They are reported
    /// with the others.
    pub(super) async fn ahead(&self, at: ClusterIx, objects: &[&Labelled]) -> Vec<LeftOver> {
        let all = self.search_all().await.unwrap_or_default();
        self.check_limit(&all);
        let is_meant = |uid: &str| objects.iter().any(|object| object.metadata.uid == uid);
        let mut found = Vec::new();
        if let Some((_, dropped)) = all.iter().find(|(cluster, _)| *cluster == at) {
            found = self
                .prune(
                    at,
                    dropped,
                    dropped
                        .objects
                        .iter()
                        .filter(|object| is_meant(&object.metadata.uid))
                        .collect(),
                )
                .boxed()
                .await;
        }
        let mut ahead = self.direct.left_overs.pruned_ahead.lock();
        ahead.extend(found);
        ahead
            .iter()
            .filter(|left_over| left_over.cluster == at && is_meant(&left_over.object.uid))
            .cloned()
            .collect()
    }

    /// Reports the left-overs, and prunes them if the plan asks for that. The steps have ended with
    /// `verdict`.
    pub(super) async fn after_steps(&self, verdict: RunVerdict) -> LeftOverResults {
        let mut search = self.rest(verdict).await;
        if !self.cx.plan.dry_run && verdict == RunVerdict::Succeeded {
            self.adopt_from_helm(&mut search.found).boxed().await;
        }
        if self.cx.plan.dry_run && verdict != RunVerdict::Cancelled {
            search.digest =
                self.stop.run_until_cancelled(self.direct.digest().boxed()).await.flatten();
        }

        let mut ahead = self.direct.left_overs.pruned_ahead.lock();
        search.found.splice(..0, ahead.drain(..));
        search.warnings.extend(self.about_other_namespaces());
        search.released = self.released(verdict);
        search
    }

    /// Labels the left-overs of a Helm release. A failure replaces the result of its object in
    /// `found`, and so fails the run.
    async fn adopt_from_helm(&self, found: &mut Vec<LeftOver>) {
        let plan = &self.cx.plan;
        for at in plan.clusters.keys().filter(|&at| plan.sources.release_on(at).is_some()) {
            let inventory = &self.direct.inventory;
            let adopting = helm_release::adopt(self.cx, inventory, at, search_deadline(plan));
            if let Some(failed) = adopting.await {
                found.retain(|other| other.cluster != at || other.object.uid != failed.object.uid);
                found.push(failed);
            }
        }
    }

    /// Returns the recorded components of adapters that are gone, or no longer an adapter's.
    fn released(&self, verdict: RunVerdict) -> Vec<(ClusterIx, RecordedObject)> {
        let mut released = Vec::new();
        for at in self.cx.plan.clusters.keys() {
            let dropped = self.direct.left_overs.known(at);
            let mut components =
                dropped.map(|dropped| dropped.of_adapters.released()).unwrap_or_default();
            if verdict == RunVerdict::Succeeded {
                components.extend(adapter_left_overs::now_direct(self.cx, at));
            }
            released.extend(components.into_iter().map(|component| (at, component)));
        }
        released
    }

    /// Returns a warning for each cluster that has the deployment of an undeploy with files only
    /// with other default namespaces. The run finds its objects absent, and would pass for the
    /// removal that the caller has meant.
    fn about_other_namespaces(&self) -> Vec<UserMessage> {
        let plan = &self.cx.plan;
        if !plan.undeploys() || plan.removes_by_name() {
            return Vec::new();
        }

        let warning = |(at, name): (ClusterIx, &String)| {
            let cluster = self.cx.cluster(at);
            let copies = cluster.copies.get()?;
            if cluster.record.get().is_some() || copies.is_empty() {
                return None;
            }
            let advice = self.deployed_with(copies);
            Some(message!("the deployment stays on cluster {name}: {}", advice).map(capped))
        };
        plan.clusters.iter_enumerated().filter_map(warning).collect()
    }

    fn deployed_with(&self, namespaces: &BTreeSet<String>) -> UserMessage {
        message!(
            "it was deployed there with namespace {}, not {}; run again with {} {}",
            namespaces.iter().join(" and "),
            &self.cx.plan.options.default_namespace,
            DEFAULT_NAMESPACE,
            namespaces.iter().join(" or ")
        )
    }

    async fn rest(&self, verdict: RunVerdict) -> LeftOverResults {
        let plan = &self.cx.plan;
        // If no step has succeeded, the clusters may not answer at all.
        let is_known = plan.dry_run || self.direct.left_overs.are_known();
        if plan.options.prune() == v1::Prune::Never
            || verdict == RunVerdict::Cancelled
            || (verdict == RunVerdict::Failed && !is_known)
        {
            return LeftOverResults::default();
        }
        let Some(all) = self.search_all().await else { return LeftOverResults::default() };
        let has_failed = if plan.dry_run {
            self.cx.state.would_fail()
        } else {
            verdict != RunVerdict::Succeeded
        };
        if self.direct.left_overs.has_failed_before_steps.load(Ordering::Relaxed) {
            self.hold_all(KeepReason::RunIncomplete, "another left-over could not be removed");
        } else if plan.prunes() && has_failed {
            let why =
                if plan.options.require_ready { "succeeded and is ready" } else { "succeeded" };
            self.hold_all(KeepReason::RunIncomplete, format!("not every object {why}"));
        } else if plan.prunes() {
            let wait = |&found| successors::await_ready(self.direct, found, self.stop).boxed();
            let waits: Vec<_> = all.iter().map(wait).collect();
            join_all(waits).await;
            self.prepare(&all).await;
        }
        let each: Vec<_> = all
            .iter()
            .map(|&(at, dropped)| self.prune(at, dropped, dropped.objects.iter().collect()).boxed())
            .collect();
        let found = join_all(each).await.concat();
        let named = || all.iter().map(|(at, dropped)| (&plan.clusters[*at], dropped));
        let (elsewhere, about_elsewhere): (_, Vec<_>) = self.elsewhere(&all).into_iter().unzip();
        let of_copies = all.iter().map(|&(at, dropped)| {
            let objects = dropped.objects.iter();
            objects.filter(|object| self.is_of_a_namesake(at, object)).count()
                + dropped.of_namesakes
        });
        let warnings = named().filter_map(|(name, dropped)| dropped.warning(name));
        let clusters_where = |is_true: fn(&Dropped) -> bool| {
            all.iter().filter(|(_, dropped)| is_true(dropped)).map(|(at, _)| *at).collect()
        };
        LeftOverResults {
            found,
            is_done: true,
            unproven: clusters_where(|dropped| dropped.is_unproven),
            failed: clusters_where(|dropped| dropped.has_failed),
            elsewhere,
            of_copies: of_copies.sum(),
            released: Vec::new(),
            digest: None,
            warnings: warnings.chain(about_elsewhere).collect(),
            inventories: named()
                .filter_map(|(name, dropped)| Some((name.clone(), dropped.inventory.clone()?)))
                .collect(),
        }
    }

    /// Reports whether an object belongs to a deployment of the same name in another namespace,
    /// which is none of this run's business.
    fn is_of_a_namesake(&self, at: ClusterIx, object: &Labelled) -> bool {
        if !self.cx.judge(at, None).is_of_another_copy(object.live()) {
            return false;
        }

        let cluster = self.cx.cluster(at);
        let defaults = self.default_namespaces(object);
        let is_recorded = cluster.copies.get().is_some_and(|copies| defaults.is_subset(copies));

        // A deployment may be recorded only beside its objects, where this run does not look. A
        // record without namespaces is of an earlier release, and may be that of the object.
        let namespace = &object.metadata.namespace;
        let is_outside = cluster.record.get().is_none_or(|record| {
            !record.namespaces.is_empty() && !record.namespaces.contains(namespace)
        });
        is_recorded || (is_outside && defaults.contains(namespace))
    }

    fn default_namespaces(&self, object: &Labelled) -> BTreeSet<String> {
        Tracking::of(&self.cx.plan.design.id, &object.metadata, &object.live().address())
            .map(|tracking| tracking.default_namespaces)
            .unwrap_or_default()
    }

    /// Returns the clusters on which an undeploy by name has found only what was deployed with
    /// another default namespace, each with a warning. The caller has most likely named the wrong
    /// one.
    fn elsewhere(&self, all: &[(ClusterIx, &'a Dropped)]) -> Vec<(ClusterIx, UserMessage)> {
        let plan = &self.cx.plan;
        let of_copies = |at: ClusterIx, dropped: &'a Dropped| {
            let is_of_a_copy =
                move |object: &&Labelled| self.cx.judge(at, None).is_of_another_copy(object.live());
            dropped.objects.iter().filter(is_of_a_copy)
        };
        let has_its_own = |&(at, dropped): &(ClusterIx, &'a Dropped)| {
            let judge = self.cx.judge(at, None);
            // Only the record is left of the deployment, and the undeploy removes that.
            let has_only_a_record = self.cx.cluster(at).record.get().is_some()
                && of_copies(at, dropped).all(|object| self.is_of_a_namesake(at, object));
            has_only_a_record || dropped.objects.iter().any(|object| judge.is_own(object.live()))
        };
        if !plan.removes_by_name() || all.iter().any(has_its_own) {
            return Vec::new();
        }

        let mut elsewhere = Vec::new();
        for &(at, dropped) in all {
            let namespaces: BTreeSet<_> =
                of_copies(at, dropped).flat_map(|object| self.default_namespaces(object)).collect();
            if namespaces.is_empty() {
                continue;
            }

            let advice = self.deployed_with(&namespaces);
            let warning =
                message!("nothing was deleted on cluster {}: {}", &plan.clusters[at], advice);
            elsewhere.push((at, warning.map(capped)));
        }
        elsewhere
    }

    /// Finds out which left-overs are still in use, and then whether the others are too many or
    /// need an adapter that cannot be called.
    async fn prepare(&self, all: &[(ClusterIx, &Dropped)]) {
        let each: Vec<_> =
            all.iter().map(|&(at, dropped)| self.check_users(at, dropped).boxed()).collect();
        join_all(each).await;
        self.check_limit(all);
        self.check_adapters(all);
    }

    /// Prevents the prune if it cannot call an adapter that it needs, as such a plan is refused.
    fn check_adapters(&self, all: &[(ClusterIx, &Dropped)]) {
        let objects = all.iter().flat_map(|&(at, dropped)| {
            dropped.objects.iter().filter_map(move |object| self.through_adapter(at, object))
        });
        let mut going = objects.filter(|removal| {
            self.cx.judge(removal.at, None).decide(removal.object.live())
                == DeletionDecision::Delete
        });
        let Some(failure) = going.find_map(|removal| removal.obstacle(self.cx)) else { return };

        let kept = KeepDecision::new(KeepReason::RunIncomplete, failure.message);
        for at in self.cx.plan.clusters.keys() {
            self.cx.state.hold(at, KeepDecision { failure: Some(failure.reason), ..kept.clone() });
        }
    }

    /// Returns the removal of a left-over through its adapter, if an adapter deployed it.
    fn through_adapter<'o>(
        &'o self,
        at: ClusterIx,
        object: &'o Labelled,
    ) -> Option<AdapterRemoval<'o>> {
        let left_over = self.direct.left_overs.known(at)?.of_adapters.of(object)?;
        Some(AdapterRemoval { at, object, left_over })
    }

    fn is_stand_in(&self, at: ClusterIx, object: &Labelled) -> bool {
        self.through_adapter(at, object).is_some_and(|removal| removal.left_over.is_stand_in)
    }

    /// Reports whether a left-over was deleted with its Namespace or CRD.
    fn went_with_another(&self, at: ClusterIx, object: &Labelled) -> bool {
        self.cx.state.went_with_another(at, object.live()) && !self.is_stand_in(at, object)
    }

    async fn check_users(&self, at: ClusterIx, dropped: &Dropped) {
        let Self { cx, stop, .. } = *self;
        let judge = cx.judge(at, None);
        let mut going: Vec<_> = dropped.objects.iter().map(Labelled::live).collect();
        going.retain(|object| {
            !object.is_terminating() && judge.decide(*object) == DeletionDecision::Delete
        });

        // A run that has waited has seen its rollouts end, so only pods that are shutting down will
        // go.
        let until = Instant::now() + cx.plan.time_on_cluster();
        let wait = pods::PodShutdownWait { until, stop, replaces: &|_| false, begins: &|| {} };
        let waits = cx.plan.options.wait_until_ready && !cx.plan.undeploys() && !cx.plan.dry_run;
        let names = going.iter().filter_map(Live::name).collect();
        let usage = pods::users_after(waits.then_some(wait), cx, at, names, until + SEARCH).await;

        for object in going {
            if let Some(kept) =
                judge.objection(object, Purpose::Remove, &Default::default(), &usage)
            {
                judge.block(object, kept);
            }
        }
        note_needs(cx, at, &dropped.objects);
    }

    fn hold_all(&self, reason: KeepReason, why: impl Into<UserMessage>) {
        let why = &why.into();
        self.cx
            .plan
            .clusters
            .keys()
            .for_each(|at| self.cx.state.hold(at, KeepDecision::not_attempted(reason, why)));
    }

    /// Prevents the prune if it would delete more than the plan allows.
    fn check_limit(&self, all: &[(ClusterIx, &Dropped)]) {
        let most = self.cx.plan.options.prune_at_most as usize;
        if most == 0 {
            return;
        }

        let decisions = all.iter().flat_map(|(at, dropped)| {
            dropped.objects.iter().map(|object| self.cx.judge(*at, None).decide(object.live()))
        });
        let number = decisions.filter(|decision| *decision == DeletionDecision::Delete).count();
        if number > most {
            self.hold_all(
                KeepReason::PruneLimit,
                message!("{number} objects would be removed, and {} is {most}", PRUNE_AT_MOST),
            );
        }
    }

    /// Handles those of the objects that have not been reported yet.
    async fn prune(
        &self,
        at: ClusterIx,
        dropped: &Dropped,
        mut objects: Vec<&Labelled>,
    ) -> Vec<LeftOver> {
        objects.retain(|object| dropped.reported.lock().insert(object.metadata.uid.clone()));
        objects.retain(|object| !self.is_of_a_namesake(at, object));
        // The result of their Namespace or CRD has named them.
        objects.retain(|object| self.cx.plan.prunes() || !self.went_with_another(at, object));
        let mut all: Vec<LeftOver> = Vec::new();
        let own = rights::of_left_overs(self.cx, at, &objects).await;
        for Wave { objects: wave, .. } in waves(&self.cx.plan.design.id, objects.into_iter(), &own)
        {
            if self.cx.plan.prunes() && !self.cx.plan.dry_run {
                self.announce(at, &wave).boxed().await;
            }
            let fates = self.fates(at, &wave).boxed().await;
            for (found, LeftOver { fate, kept, .. }) in wave.into_iter().zip(&fates) {
                let Live { kind, metadata, .. } = found.live();
                if matches!(fate, LeftOverResult::Gone(_))
                    || kept.as_ref().is_some_and(KeepDecision::is_of_others)
                {
                    dropped.of_adapters.release(found);
                }
                if matches!(fate, LeftOverResult::Failed(..))
                    && kept.as_ref().is_none_or(|kept| {
                        kept.reason != KeepReason::ImplausiblePlan
                            && !kept.holds_only_configuration()
                    })
                {
                    self.cx.judge(at, None).not_removed(found.live());
                    // Not every dependency is declared, so all later waves wait for it.
                    let why = format!("{kind} {} could not be removed", metadata.name);
                    self.cx
                        .state
                        .hold(at, KeepDecision::not_attempted(KeepReason::RunIncomplete, why));
                }
            }
            all.extend(fates);
        }
        // Without any removal, the order of removal means nothing.
        if all.iter().all(|left_over| {
            matches!(
                left_over.fate,
                LeftOverResult::Left | LeftOverResult::Failed(v1::Outcome::Cancelled, _)
            )
        }) {
            all.sort_by_cached_key(|LeftOver { object, .. }| {
                [&object.api_version, &object.kind, &object.namespace, &object.name]
                    .map(String::clone)
            });
        }
        all
    }

    /// Records which objects are about to be deleted, since a successor would not find them any
    /// more.
    async fn announce(&self, at: ClusterIx, wave: &[&Labelled]) {
        let goes =
            |object: &Live<'_>| self.cx.judge(at, None).decide(*object) == DeletionDecision::Delete;
        let left_over = |live: Live<'_>| v1::LeftOver {
            object: Some(live.into()),
            component_id: live.component(&self.cx.plan.design.id).0,
            cluster: self.cx.plan.clusters[at].clone(),
            ..Default::default()
        };
        let objects: Vec<_> =
            wave.iter().map(|object| object.live()).filter(goes).map(left_over).collect();
        if !objects.is_empty()
            && self.cx.recorder.commit(|| Checkpoint::Pruning(Pruning { objects })).await.is_err()
        {
            self.cx.state.hold(
                at,
                KeepDecision::not_attempted(
                    KeepReason::RunIncomplete,
                    "the run can no longer be recorded",
                ),
            );
        }
    }

    /// Handles objects that may go at the same time, and waits for what has to be gone before the
    /// next ones. All are deleted before that wait, so that their pods shut down together.
    async fn fates(&self, at: ClusterIx, wave: &[&Labelled]) -> Vec<LeftOver> {
        let mut handled = Vec::new();
        for &found in wave {
            let handle = async move {
                let mut warnings = Vec::new();
                let (fate, kept) = self.fate(at, found, &mut warnings).await;
                LeftOver {
                    cluster: at,
                    object: found.live().into(),
                    component: found.live().component(&self.cx.plan.design.id).0,
                    fate,
                    kept,
                    warnings,
                }
            };
            handled.push(handle.boxed());
        }
        let mut fates: Vec<LeftOver> = stream::iter(handled).buffered(AT_ONCE).collect().await;

        let mut waits = Vec::new();
        for (&found, left_over) in wave.iter().zip(&mut fates) {
            if matches!(left_over.fate, LeftOverResult::Gone(v1::Change::Removed))
                && !self.is_stand_in(at, found)
            {
                let wait = async move {
                    let needs = WorkloadNeeds::OfLeftOver(found);
                    let wait = self.removal_wait(at, found);
                    left_over
                        .warnings
                        .extend(wait.for_owned(&found.metadata.uid, needs).await.map(Into::into));
                };
                waits.push(wait.boxed());
            }
        }
        join_all(waits).await;
        fates
    }

    async fn fate(
        &self,
        at: ClusterIx,
        found: &Labelled,
        warnings: &mut Vec<UserMessage>,
    ) -> (LeftOverResult, Option<KeepDecision>) {
        let judge = self.cx.judge(at, None);
        let object = found.live();
        if self.went_with_another(at, found) {
            return (LeftOverResult::Gone(v1::Change::Removed), None);
        }
        if self.stop.is_cancelled() {
            self.cx.state.hold(
                at,
                KeepDecision::not_attempted(KeepReason::RunIncomplete, "the run was stopped"),
            );
        }
        let decision = judge.decide(object);
        judge.record(object, &decision);
        let mut kept = match decision {
            DeletionDecision::Keep(kept) => kept,
            _ if !self.cx.plan.prunes() => return (LeftOverResult::Left, None),
            decision => match self.remove(at, found, &decision, warnings).await {
                // Those who deploy may have more rights than those who compare.
                result if self.cx.plan.compares && is_for_lack_of_rights(&result) => {
                    judge.removed(object);
                    return (LeftOverResult::Gone(v1::Change::Removed), None);
                }
                Ok(RemovalResult::Kept(kept)) => kept,
                Ok(RemovalResult::Gone(change)) => return (LeftOverResult::Gone(change), None),
                Err(Verdict::Unknown(failure) | Verdict::Again { failure, lost: true, .. }) => {
                    return (LeftOverResult::Failed(v1::Outcome::Indeterminate, failure), None);
                }
                Err(verdict) => {
                    return (
                        LeftOverResult::Failed(v1::Outcome::Failed, verdict.failure().clone()),
                        None,
                    );
                }
            },
        };
        Box::pin(self.cx.name_other(at, &mut kept, &found.metadata.namespace)).await;
        let fate = match kept.as_failure(&object.label()).filter(|_| self.cx.plan.prunes()) {
            None => LeftOverResult::Left,
            Some(failure) if failure.reason == Reason::Cancelled => {
                LeftOverResult::Failed(v1::Outcome::Cancelled, failure)
            }
            Some(failure) => LeftOverResult::Failed(v1::Outcome::Failed, failure),
        };
        (fate, Some(kept))
    }

    /// Returns the waits around the removal of a left-over, whose time begins now.
    fn removal_wait<'w>(&'w self, at: ClusterIx, found: &'w Labelled) -> RemovalWait<'w> {
        RemovalWait {
            cx: self.cx,
            inventory: &self.direct.inventory,
            at,
            object: found.live().to_remove(),
            deadline: Instant::now() + self.cx.plan.time_on_cluster(),
            stop: self.stop,
            progress: None,
        }
    }

    /// Removes a left-over on the path that deployed it. Leaving an object to others is no work for
    /// an adapter, and a dry run asks the API server about any object that it can show.
    async fn remove(
        &self,
        at: ClusterIx,
        found: &Labelled,
        decision: &DeletionDecision,
        warnings: &mut Vec<UserMessage>,
    ) -> Result<RemovalResult, Verdict> {
        self.removal_wait(at, found).for_operators().boxed().await;

        if let Some(removal) = self.through_adapter(at, found)
            && *decision == DeletionDecision::Delete
        {
            let is_dry = self.cx.plan.dry_run;
            warnings.extend(is_dry.then(|| NOT_CALLED.into()));
            if !is_dry || removal.left_over.is_stand_in {
                return removal.carry_out(self.direct, self.stop, warnings).boxed().await;
            }
        }

        let Removed { change, kept, .. } = self.remove_directly(at, found).await?;
        Ok(kept.map_or(RemovalResult::Gone(change.into()), RemovalResult::Kept))
    }

    async fn remove_directly(&self, at: ClusterIx, found: &Labelled) -> Result<Removed, Verdict> {
        let cluster = self.cx.cluster(at);
        let Live { api_version, kind, metadata, .. } = found.live();
        let Metadata { namespace, name, uid, .. } = metadata;
        let deadline = Instant::now() + self.cx.plan.time_on_cluster();
        let mut removal = Removal {
            subject: Subject::new(&cluster.name, api_version, kind, namespace, name),
            resource: &found.kind.resource,
            judge: self.cx.judge(at, None),
            purpose: Purpose::Remove,
            manifest: b"{}",
            default_objects: &self.cx.default_objects,
            attempt: 1,
            lost_before: false,
            first_seen: &OnceLock::from(uid.clone()),
            stop: self.stop,
        };
        loop {
            // Later attempts read the object, since an earlier one may have changed it.
            let listed = Some(metadata).filter(|_| removal.attempt == 1);
            let result = if self.cx.plan.dry_run {
                remove::dry_run(cluster, &removal, deadline).boxed().await.result
            } else {
                remove::remove(cluster, &removal, listed, deadline, deadline, || {})
                    .boxed()
                    .await
                    .result
            };
            if !removal.await_retry(&result, deadline).await {
                return result;
            }
        }
    }
}

fn is_for_lack_of_rights(result: &Result<RemovalResult, Verdict>) -> bool {
    match result {
        Ok(RemovalResult::Kept(kept)) => kept.failure == Some(Reason::Forbidden),
        Err(Verdict::Refused(failure)) => lacks_rights(failure),
        Ok(_) | Err(_) => false,
    }
}
