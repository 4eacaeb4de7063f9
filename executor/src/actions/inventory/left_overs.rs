//! Searches a cluster for the objects of the design that the plan no longer has, and says what it
//! may have missed.
//!
//! Mostly the run's lists have shown them all. Kinds whose list failed are listed again. The Lease
//! names the kinds to list, but it can be lost, and format version 1 kept none: then all kinds are
//! searched once, and the Lease records the result.

use std::{
    collections::{BTreeMap, HashSet},
    sync::atomic::{AtomicBool, Ordering},
};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{OptionFuture, join, join_all},
    stream,
};
use parking_lot::Mutex;
use switchyard_proto::{
    references,
    v1::{Change, KeepReason},
};
use switchyard_service::{
    message,
    message::{UserMessage, options::PRUNE},
    text::some_of,
};
use tokio::{sync::OnceCell, time::Instant};

use super::{
    ClusterListings, Inventory, SearchedNamespaces,
    adapter_left_overs::{AdapterLeftOvers, AdapterSearch},
    helm_release,
    list::{Labelled, Query},
    namesakes, needs,
};
use crate::{
    actions::{AttemptResult, LeftOver, context::Context},
    kubernetes::{
        locks::DesignHistory,
        objects::{
            dependents::DependentSearch,
            lease::KindInventory,
            listing::{self, ListError},
            users::UserSearch,
        },
    },
    plan::{
        ClusterIx, Clusters, Plan,
        kind::{self, group},
        relations::can_be_in_use,
    },
    policy::{
        deletion::{KeepDecision, Live},
        ownership::tracking::{Tracking, user_key},
        proof::DESIGN_LABEL,
        responses::capped,
    },
};

/// Number of concurrent lists on one cluster.
const AT_ONCE: usize = 16;
/// Number of kinds that a warning names for one cause.
const NAMED: usize = 10;

/// The searches of a run.
pub(in crate::actions) struct LeftOverSearches {
    by_cluster: Clusters<OnceCell<Dropped>>,
    /// Whether a step has found its object to exist.
    has_met: Clusters<AtomicBool>,
    /// Those that were pruned while the steps were running, until they are reported.
    pub(in crate::actions) pruned_ahead: Mutex<Vec<LeftOver>>,
    /// Whether one that had to go before the steps of an undeploy was not removed, on any cluster.
    pub(in crate::actions) has_failed_before_steps: AtomicBool,
    /// Held while an adapter removes a left-over.
    pub(in crate::actions) adapter_turn: tokio::sync::Mutex<()>,
}

/// Result of the search on one cluster.
#[derive(Default)]
pub(in crate::actions) struct Dropped {
    pub(in crate::actions) objects: Vec<Labelled>,
    /// The `objects` that only their adapters may remove.
    pub(in crate::actions) of_adapters: AdapterLeftOvers,
    /// Number of objects that were left out because another deployment of this name has them.
    pub(in crate::actions) of_namesakes: usize,
    /// Uids of the `objects` that have been reported.
    pub(in crate::actions) reported: Mutex<HashSet<String>>,
    /// What the Lease should record from now on.
    pub(in crate::actions) inventory: Option<KindInventory>,
    /// The token for those that the run may delete, once a preview has needed it.
    pub(in crate::actions) token: OnceCell<String>,
    /// Whether the design may have more objects, as far as the Lease and the lists can tell.
    pub(in crate::actions) is_unproven: bool,
    /// Whether a prune failed to list a kind that the design has had, or to read a record.
    pub(in crate::actions) has_failed: bool,
    /// The kinds that may have more, by cause.
    gaps: BTreeMap<UserMessage, Vec<String>>,
}

/// The search on one cluster.
struct LeftOverSearch<'a> {
    cx: &'a Context,
    inventory: &'a Inventory,
    at: ClusterIx,
    deadline: Instant,
    dropped: Dropped,
}

impl LeftOverSearches {
    pub(in crate::actions) fn new(plan: &Plan) -> Self {
        Self {
            by_cluster: plan.clusters.iter().map(|_| OnceCell::new()).collect(),
            has_met: plan.clusters.iter().map(|_| AtomicBool::new(false)).collect(),
            pruned_ahead: Mutex::default(),
            has_failed_before_steps: AtomicBool::new(false),
            adapter_turn: Default::default(),
        }
    }

    /// Records what an attempt shows about the history of the design.
    pub(in crate::actions) fn note(&self, cx: &Context, at: ClusterIx, attempt: &AttemptResult) {
        let done = attempt.result.as_ref().ok();
        let Some(object) = done
            .and_then(|done| done.object.as_ref())
            .or_else(|| attempt.observed.as_ref()?.object.as_ref())
        else {
            return;
        };
        let was_ours = done.is_none_or(|done| {
            matches!(done.change, Change::Configured | Change::Unchanged)
                && done.shared_with.is_none()
                && !done.is_adopted
        });
        if was_ours && !kind::is_protected(&object.api_version, &object.kind, &object.name) {
            self.has_met[at].store(true, Ordering::Relaxed);
        }
        if cx.plan.prunes() && !cx.plan.undeploys() {
            cx.state.applied(at, &object.uid);
        }
    }

    /// Returns the result of the search on a cluster, which is done once.
    pub(in crate::actions) async fn on(
        &self,
        cx: &Context,
        inventory: &Inventory,
        at: ClusterIx,
        deadline: Instant,
    ) -> &Dropped {
        let search = || LeftOverSearch { cx, inventory, at, deadline, dropped: Dropped::default() };
        self.by_cluster[at]
            .get_or_init(|| search().run(self.has_met[at].load(Ordering::Relaxed)).boxed())
            .await
    }

    /// Returns the result of the search on a cluster, if there was one.
    pub(in crate::actions) fn known(&self, at: ClusterIx) -> Option<&Dropped> {
        self.by_cluster[at].get()
    }

    /// Reports whether all clusters have been searched.
    pub(in crate::actions) fn are_known(&self) -> bool {
        self.by_cluster.iter().all(OnceCell::initialized)
    }
}

impl Dropped {
    fn gap(&mut self, kind: &str, cause: impl Into<UserMessage>) {
        let kinds = self.gaps.entry(cause.into()).or_default();
        if !kinds.iter().any(|known| known == kind) {
            kinds.push(kind.to_owned());
        }
    }

    /// Keeps a prune from deleting anything, because the search has failed.
    fn fail(&mut self, cx: &Context, at: ClusterIx, why: &str) {
        if cx.plan.prunes() {
            let why = format!("{why}; run again");
            cx.state.hold(at, KeepDecision::not_attempted(KeepReason::RunIncomplete, why));
            self.has_failed = true;
        }
    }

    /// Notes the result of a list. `is_recorded` tells whether the design has had the kind.
    fn listed(&mut self, kind: &str, is_recorded: bool, result: &Result<bool, ListError>) {
        self.is_unproven |= is_recorded && !matches!(result, Ok(true));

        match result {
            Ok(true) => {}
            Ok(false) => self.gap(
                kind,
                "only the plan's namespaces were searched, because listing all is forbidden",
            ),
            Err(ListError::Forbidden(_)) => self.gap(kind, "listing is forbidden"),
            Err(ListError::Failed(why)) => self.gap(kind, why.to_string()),
        }
    }

    pub(in crate::actions) fn warning(&self, cluster: &str) -> Option<UserMessage> {
        let gaps = self
            .gaps
            .iter()
            .map(|(cause, kinds)| message!("{} ({})", some_of(kinds, NAMED), cause));
        let gaps = gaps.reduce(|all, gap| message!("{}; {}", all, gap))?;
        let warning = message!(
            "the search for left-overs on cluster {cluster} was incomplete, so some may remain: {}",
            gaps
        );
        Some(warning.map(capped))
    }
}

impl LeftOverSearch<'_> {
    async fn run(mut self, has_met: bool) -> Dropped {
        let Self { cx, inventory, at, deadline, .. } = self;
        let plan = &cx.plan;
        let design_history = inventory.design_history(at);
        if !inventory.may_be_there(cx, at) && (design_history.is_none() || !has_met) {
            if design_history.is_none() {
                self.dropped.gap(
                    "all kinds",
                    message!("the run keeps no Leases; {} searches without one", PRUNE),
                );
            }
            return self.dropped;
        }
        let (lists, ()) = join(inventory.lists(cx, at, deadline), self.prefetch().boxed()).await;
        let mut recorded = match design_history {
            Some(DesignHistory::Kinds(recorded)) => recorded.clone(),
            _ => KindInventory { kinds: plan.kinds_on(at).collect(), ..KindInventory::default() },
        };
        let is_lost = design_history == Some(&DesignHistory::Nothing)
            && (has_met || !lists.seen.is_empty() || !lists.others.is_empty());
        let searches_all = recorded.is_complete != Some(true) && (plan.prunes() || is_lost);
        let unrecorded = if searches_all { self.unrecorded_kinds(lists).await } else { Vec::new() };
        if !searches_all
            && (recorded.is_complete == Some(false)
                || matches!(design_history, None | Some(DesignHistory::Unknown)))
        {
            let cause = message!(
                "the deployment's Lease was lost or cannot be read; {} searches without it",
                PRUNE
            );
            self.dropped.gap("kinds that the plan does not have", cause);
        }
        self.list(lists, &unrecorded, plan.prunes() || searches_all).await;

        let mut dropped = self.dropped;
        // A Lease that was never lost names all kinds, so another kind that cannot be listed, as
        // when an aggregated API is down, hides nothing.
        let knows_kinds = recorded.is_complete != Some(false)
            && !is_lost
            && matches!(design_history, Some(DesignHistory::Kinds(_) | DesignHistory::Nothing));
        dropped.is_unproven |= !knows_kinds && !dropped.gaps.is_empty();

        match helm_release::dropped(cx, at, deadline).boxed().await {
            Ok(objects) => dropped.objects.extend(objects),
            Err(unread) => {
                dropped.gap(&unread.object.kind, unread.failure.message);
                dropped.fail(cx, at, "an object of the Helm release could not be read");
            }
        }

        let mut uids = HashSet::new();
        dropped.objects.retain(|object| {
            is_left_over(cx, at, object.live()) && uids.insert(object.metadata.uid.clone())
        });
        match namesakes::remove(cx, at, &mut dropped.objects).boxed().await {
            Ok(number) => dropped.of_namesakes = number,
            Err(why) => {
                dropped.gap("Lease", why);
                let why = "the Lease of another deployment of this name could not be read";
                dropped.fail(cx, at, why);
            }
        }
        dropped.objects.sort_by_cached_key(|object| object.live().address());
        if searches_all {
            dropped.objects.iter().for_each(|object| {
                recorded.kinds.insert(&object.kind.api_version, &object.kind.kind)
            });
            if dropped.gaps.is_empty() || is_lost {
                recorded.is_complete = Some(dropped.gaps.is_empty());
            }
            dropped.inventory = Some(recorded);
        }

        let is_unproven = dropped.is_unproven;
        let search = AdapterSearch { cx, at, budget: &inventory.budget, deadline, is_unproven };
        dropped.of_adapters = search.run(&mut dropped.objects).boxed().await;

        let reported =
            cx.earlier.left_overs.iter().filter(|left_over| left_over.cluster == plan.clusters[at]);
        dropped.reported = Mutex::new(
            reported.filter_map(|left_over| Some(left_over.object.as_ref()?.uid.clone())).collect(),
        );
        needs::record(cx, at, lists, &dropped.objects, deadline).await;
        dropped
    }

    /// Lists the possible dependents and users of the objects of an undeploy, so that its first
    /// deletion need not wait for that.
    async fn prefetch(&self) {
        let Self { cx, at, deadline, .. } = *self;
        if !cx.plan.undeploys() || cx.plan.compares || cx.plan.options.keep_objects {
            return;
        }

        let kinds = self.inventory.kinds(&cx.plan, at);
        let usable: Vec<_> = kinds
            .keys()
            .filter_map(|(api_version, kind)| references::Kind::of(group(api_version), kind))
            .filter(|kind| can_be_in_use(*kind))
            .collect();
        let has_users = !usable.is_empty();
        let has_secrets = usable.contains(&references::Kind::Secret);

        let cluster = cx.cluster(at);
        let users = UserSearch::new(cluster, cx.judge(at, None), deadline);
        let namespaces = SearchedNamespaces::of(cx, at).required;
        let searches = namespaces.into_iter().take(AT_ONCE).map(|namespace| async move {
            let dependents = cluster.dependents(DependentSearch::new("v1", &namespace), deadline);
            let users = has_users.then(|| users.prefetch(&namespace, has_secrets));
            drop(join(dependents, OptionFuture::from(users)).await);
        });
        // A search that fails is repeated by the deletion that needs it.
        join_all(searches).await;
    }

    /// Returns apiVersion and kind of all that the cluster serves and the run has not listed.
    async fn unrecorded_kinds(&mut self, lists: &ClusterListings) -> Vec<(String, String)> {
        let (all, unknown) = listing::all_kinds(self.cx.cluster(self.at), self.deadline).await;
        for why in &unknown {
            self.dropped.gap("unknown kinds", why.to_string());
        }
        let listed: HashSet<_> =
            lists.kinds.keys().map(|(version, kind)| (group(version), kind)).collect();
        let rest =
            all.iter().filter(|kind| !listed.contains(&(group(&kind.api_version), &kind.kind)));
        rest.map(|kind| (kind.api_version.clone(), kind.kind.clone())).collect()
    }

    /// Collects the design's objects: from the run's `lists`, from those that failed, and of the
    /// `unrecorded` kinds. `with_shared` adds the objects of other designs that this one uses.
    async fn list(
        &mut self,
        lists: &ClusterListings,
        unrecorded: &[(String, String)],
        with_shared: bool,
    ) {
        let Self { cx, inventory, at, deadline, ref mut dropped } = *self;
        let user = user_key(&cx.plan.design.id);
        let owns = (DESIGN_LABEL, cx.plan.design.id.as_str());
        let uses = (user.as_str(), "true");
        // The record names the namespaces of the objects, and what the credentials may not list is
        // not theirs. It may lack some if a Lease was lost. An impersonated caller has the Lease in
        // the lock namespace only through the executor, so that says nothing about their rights.
        let is_lost = matches!(
            inventory.design_history(at),
            Some(DesignHistory::Kinds(recorded)) if recorded.is_complete == Some(false),
        );
        let has_history = matches!(
            inventory.design_history(at),
            Some(DesignHistory::Kinds(_) | DesignHistory::Nothing),
        );
        let cluster = cx.cluster(at);
        let has_namespaces =
            cluster.record.get().is_some_and(|record| !record.namespaces.is_empty());
        let is_scoped = cluster.scope.get().is_some()
            || (cluster.impersonates() && has_history)
            || (has_namespaces && !is_lost);
        let judged = |kind: &(String, String), result: Result<bool, ListError>| match result {
            Err(ListError::Forbidden(_)) if is_scoped && !lists.kinds.contains_key(kind) => {
                Ok(true)
            }
            result => result.map(|is_whole| is_whole || is_scoped),
        };
        let mut wanted = Vec::new();
        for (kind, result) in &lists.kinds {
            match result {
                Err(ListError::Failed(_)) => wanted.push((kind, owns)),
                result => dropped.listed(&kind.1, true, &judged(kind, result.clone())),
            }
        }
        wanted.extend(unrecorded.iter().map(|kind| (kind, owns)));
        if with_shared {
            wanted.extend(lists.kinds.keys().chain(unrecorded).map(|kind| (kind, uses)));
        }
        let SearchedNamespaces { required, optional } = SearchedNamespaces::of(cx, at);
        let budget = &inventory.budget;
        let requests: Vec<_> = wanted
            .iter()
            .map(|&(kind, label)| {
                let query = Query {
                    cluster,
                    label,
                    namespaces: &required,
                    optional_namespace: optional,
                    budget,
                    deadline,
                };
                query.labelled(kind).boxed()
            })
            .collect();
        let results: Vec<_> = stream::iter(requests).buffered(AT_ONCE).collect().await;
        dropped.objects.clone_from(&lists.others);
        for ((kind, _), result) in wanted.into_iter().zip(results) {
            let result = result.map(|list| {
                dropped.objects.extend(list.kept);
                list.of_all_namespaces
            });
            if matches!(result, Err(ListError::Failed(_))) && lists.kinds.contains_key(kind) {
                let why = format!("objects of kind {} could not be listed and may need it", kind.1);
                dropped.fail(cx, at, &why);
            }
            dropped.listed(&kind.1, lists.kinds.contains_key(kind), &judged(kind, result));
        }
    }
}

/// Reports whether a labelled object is worth reporting. What controllers make with the labels of
/// another object is not, and neither is a hook.
fn is_left_over(cx: &Context, at: ClusterIx, object: Live<'_>) -> bool {
    let instance = &cx.state.instance;
    let metadata = object.metadata;
    let is_recorded = || Tracking::of(&instance.id, metadata, &object.address()).is_some();
    // It was an ordinary object when it was listed, and the hook may have taken it over since.
    let has_name_of_hook = || {
        let mut hooks = cx
            .plan
            .hooks_of(at)
            .map(|hook| &hook.object)
            .filter(|hook| hook.head.kind == object.kind);
        let is_there = |hook| {
            metadata.namespace.is_empty() || cx.plan.namespace_of(hook) == metadata.namespace
        };
        hooks.any(|hook| hook.head.metadata.name == metadata.name && is_there(hook))
    };
    !metadata.name.is_empty()
        && (object.is_labelled_by(instance) || is_recorded() || instance.inherits(metadata))
        && cx.state.step_of(at, object).is_none()
        && !(object.is_hook() || (cx.plan.deploys() && has_name_of_hook()))
}
