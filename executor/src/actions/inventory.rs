//! What a design has on a cluster when a run begins, from one list per kind.
//!
//! Objects that the lists prove to be as planned are not written ([`prove`]), those that an
//! undeploy deletes need no read, and those that the plan does not have are [`left_overs`]. The
//! requests are in [`list`].

pub(super) mod adapter_left_overs;
pub(super) mod declarations;
mod generated;
pub(super) mod helm_release;
mod items;
pub(super) mod left_overs;
pub(super) mod list;
mod namesakes;
pub(super) mod needs;
pub(super) mod order;
mod prove;
mod secrets;
mod unowned;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::OnceLock,
};

use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::Prune;
use switchyard_service::budget::{Budget, Share};
use tokio::{
    sync::OnceCell,
    time::{Duration, Instant},
};

use self::{
    items::{InventoryItem, InventoryItemReader},
    list::Query,
    prove::Prover,
};
pub(super) use self::{
    list::Labelled,
    prove::{InventoryObject, Signs},
};
use super::{AttemptRequest, context::Context};
use crate::{
    kubernetes::{
        locks::DesignHistory,
        objects::{holdings::KindListing, listing::ListError},
    },
    plan::{
        self, ClusterIx, Clusters, Plan, StepIx, Work,
        kind::{self, group},
        relations::Relations,
    },
    policy::{
        ownership::tracking::{Tracking, address},
        proof::DESIGN_LABEL,
        resume::{Checkpoint, Recorder, checkpoint},
    },
};

/// Number of kinds that are listed concurrently on one cluster.
const AT_ONCE: usize = 8;
/// Timeout for all lists of a cluster. Objects that they do not show are written.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The lists of a run.
pub(super) struct Inventory {
    /// History of the design on each cluster. Empty if the executor keeps no Leases.
    design_history: Clusters<DesignHistory>,
    by_cluster: Clusters<OnceCell<ClusterListings>>,
    /// Set once the Secrets that no list has shown are read.
    secrets_read: Clusters<OnceCell<()>>,
    unowned: unowned::UnownedLists,
    /// Budget that pages count against while they are read.
    pub(super) budget: Budget,
    /// Memory for the objects that are kept.
    memory: Mutex<Share>,
    /// Whether each object gets a token for its state.
    observes: bool,
    /// Origin of a design that has nothing in common with what is there.
    new_origin: OnceLock<String>,
}

/// Result of the lists of one cluster.
#[derive(Default)]
struct ClusterListings {
    /// The plan's objects.
    seen: HashMap<StepIx, InventoryObject>,
    /// Objects of the design that the plan has no step for.
    others: Vec<Labelled>,
    /// Origins of the plan's objects, Namespaces aside, if the design's id is derived.
    origins: BTreeSet<String>,
    /// By apiVersion and kind: whether all namespaces were listed, or why nothing was.
    kinds: BTreeMap<(String, String), Result<bool, ListError>>,
}

/// Direct steps with their objects.
type DirectSteps<'a> = Vec<(StepIx, &'a plan::DirectObject)>;

impl Inventory {
    pub(super) fn new(
        plan: &Plan,
        design_history: Clusters<DesignHistory>,
        budget: Budget,
        has_expectations: bool,
    ) -> Self {
        Self {
            design_history,
            by_cluster: plan.clusters.iter().map(|_| OnceCell::new()).collect(),
            secrets_read: plan.clusters.iter().map(|_| OnceCell::new()).collect(),
            unowned: unowned::UnownedLists::default(),
            memory: Mutex::new(budget.share(usize::MAX)),
            budget,
            observes: has_expectations || plan.dry_run,
            new_origin: OnceLock::new(),
        }
    }

    /// Returns what the Lease on a cluster records of the design; `None` if the executor keeps no
    /// Leases.
    pub(super) fn design_history(&self, at: ClusterIx) -> Option<&DesignHistory> {
        self.design_history.get(at)
    }

    /// Reports whether a cluster is listed before anything is written there: the design was there
    /// before, or it matters whether it was and the lack of a Lease does not prove the opposite.
    pub(super) fn may_be_there(&self, cx: &Context, at: ClusterIx) -> bool {
        let was_there = self.design_history(at).is_some_and(|design_history| {
            *design_history != DesignHistory::Nothing || cx.plan.undeploys()
        });
        was_there || cx.plan.prunes() || cx.state.instance.is_derived
    }

    /// Returns a step's object as listed. The first call for a cluster takes its lists.
    pub(super) async fn seen(
        &self,
        cx: &Context,
        (step, at): (StepIx, ClusterIx),
        deadline: Instant,
    ) -> Option<&InventoryObject> {
        if self.may_be_there(cx, at) {
            self.lists(cx, at, deadline).await.seen.get(&step)
        } else {
            None
        }
    }

    /// Returns a step's object as listed, if the lists of its cluster have been taken.
    pub(super) fn seen_before(&self, (step, at): (StepIx, ClusterIx)) -> Option<&InventoryObject> {
        self.by_cluster[at].get()?.seen.get(&step)
    }

    /// Returns the objects of the design that the plan does not have, as far as the lists of a
    /// cluster have shown them.
    pub(super) fn others(&self, at: ClusterIx) -> &[Labelled] {
        self.by_cluster[at].get().map_or(&[], |lists| &lists.others)
    }

    /// Reports whether the list of a kind has failed.
    pub(super) fn has_failed(&self, at: ClusterIx, api_version: &str, kind: &str) -> bool {
        let result = self.by_cluster[at]
            .get()
            .and_then(|lists| lists.kinds.get(&(api_version.into(), kind.into())));
        result.is_some_and(Result::is_err)
    }

    /// Returns the origin for tracking annotations on a cluster. `unlisted` is the annotation of an
    /// object whose list has failed.
    pub(super) fn origin<'a>(
        &'a self,
        cx: &Context,
        at: ClusterIx,
        unlisted: Option<&'a Tracking>,
    ) -> &'a str {
        let inherited = self.by_cluster[at].get().and_then(|lists| lists.origins.last());
        let new = || {
            let heads = cx.plan.objects().map(|object| &object.head);
            let names = heads.map(|head| {
                address(
                    &head.api_version,
                    &head.kind,
                    head.metadata.namespace.as_deref().unwrap_or(""),
                    &head.metadata.name,
                )
            });
            hex::encode(&names.fold(Sha256::new(), Sha256::chain_update).finalize()[..6])
        };
        inherited
            .or(unlisted.map(|tracking| &tracking.origin))
            .unwrap_or_else(|| self.new_origin.get_or_init(new))
    }

    /// Records the lists that were taken to check an approval, when the run had no recorder yet.
    pub(super) fn note_lists(&self, plan: &Plan, recorder: &Recorder) {
        for (at, lists) in self.by_cluster.iter_enumerated() {
            if let Some(listed) = lists.get().and_then(|lists| lists.checkpoint(plan, at)) {
                recorder.note(|| Checkpoint::Listed(listed));
            }
        }
    }

    /// Returns the result of a cluster's lists, which are taken once.
    async fn lists(&self, cx: &Context, at: ClusterIx, deadline: Instant) -> &ClusterListings {
        self.by_cluster[at].get_or_init(|| self.list(cx, at, deadline).boxed()).await
    }

    async fn list(&self, cx: &Context, at: ClusterIx, deadline: Instant) -> ClusterListings {
        let plan = &cx.plan;
        let SearchedNamespaces { required, optional } = SearchedNamespaces::of(cx, at);
        let query = &Query {
            cluster: cx.cluster(at),
            label: (DESIGN_LABEL, plan.design.id.as_str()),
            namespaces: &required,
            optional_namespace: optional,
            budget: &self.budget,
            deadline,
        };
        let mut requests = Vec::new();
        for (kind, steps) in self.kinds(plan, at) {
            requests.push(
                async move { (self.list_kind(cx, at, query, &kind, steps).await, kind) }.boxed(),
            );
        }
        let mut results = stream::iter(requests).buffer_unordered(AT_ONCE);
        let mut lists = ClusterListings::default();
        while let Some((result, kind)) = results.next().await {
            let result = result.map(|(listed, origins)| lists.add(listed, origins));
            lists.kinds.insert(kind, result);
        }
        if cx.state.instance.is_derived {
            lists.origins.extend(generated::origins(plan, at, &lists.others));
        }
        if !plan.undeploys()
            && let Some(listed) = lists.checkpoint(plan, at)
        {
            cx.recorder.commit(|| Checkpoint::Listed(listed)).boxed().await.ok();
        }
        lists
    }

    /// Returns the kinds to list, by apiVersion and kind: those of the plan's direct steps, and
    /// those that the design had before.
    fn kinds<'a>(
        &self,
        plan: &'a Plan,
        at: ClusterIx,
    ) -> BTreeMap<(String, String), DirectSteps<'a>> {
        let mut kinds = BTreeMap::<_, DirectSteps<'_>>::new();
        for (ix, step) in plan.steps.iter_enumerated() {
            if let Some(Work::Direct(object)) = step.work_on(at) {
                kinds
                    .entry((object.head.api_version.clone(), object.head.kind.clone()))
                    .or_default()
                    .push((ix, object));
            }
        }
        if wants_others(plan) {
            let known = match self.design_history(at) {
                Some(DesignHistory::Kinds(recorded)) => recorded.kinds.clone(),
                _ => plan.kinds_on(at).collect(),
            };
            for (api_version, kind) in known.iter() {
                // The objects of a kind are the same in every version.
                if !kinds
                    .keys()
                    .any(|(version, listed)| listed == kind && group(version) == group(api_version))
                {
                    kinds.insert((api_version.into(), kind.into()), Vec::new());
                }
            }
        }
        kinds
    }

    /// Lists the objects of one kind. Returns what is kept of them, and the origins of those that
    /// the plan has.
    async fn list_kind(
        &self,
        cx: &Context,
        at: ClusterIx,
        query: &Query<'_>,
        kind: &(String, String),
        steps: DirectSteps<'_>,
    ) -> Result<(KindListing<InventoryItem>, BTreeSet<String>), ListError> {
        let Some(kind) = query.served(kind).await? else {
            return Ok((list::whole(Vec::new()), BTreeSet::new()));
        };
        let to_prove = if cx.plan.undeploys() { &[] } else { &steps[..] };
        let schema = match to_prove.first() {
            Some((_, object)) => {
                cx.manifests.schema((object, at), query.cluster, query.deadline).await
            }
            None => None,
        };
        // Tokens are made of the whole object.
        let may_hash = kind::is_crd(&kind.api_version, &kind.kind) && !self.observes;
        let hashed = if may_hash {
            to_prove.iter().map(|(step, _)| (*step, OnceLock::new())).collect()
        } else {
            HashMap::new()
        };
        let prover = Prover { cx, at, kind: &kind, schema, observes: self.observes, hashed };
        let mut items = InventoryItemReader::new(&prover, &kind, at, &steps, &self.memory);
        // The values of a Secret that the plan no longer has must still be masked in other objects.
        let needs_values = kind::is_secret(&kind.api_version, &kind.kind) && cx.plan.deploys();
        let is_metadata_enough = to_prove.is_empty()
            && !needs_values
            && Relations::are_in_metadata(&kind.api_version, &kind.kind);
        let listing = async {
            match query.cluster.ahead.take(&cx.plan.design.id, &kind, query.deadline).await {
                Some(early) => {
                    let_requests_leave().await;
                    let kept = early.items.iter().filter_map(|crd| items.read_prefetched(crd));
                    Ok(list::whole(kept.collect()))
                }
                None => {
                    query.objects(&kind, is_metadata_enough, |text: &str| items.read(text)).await
                }
            }
        };
        // The manifests are prepared for the comparison while the first page is under way.
        let preparing = async {
            let_requests_leave().await;
            for step in to_prove {
                prover.stamp(*step, may_hash);
            }
        };
        let listed = tokio::join!(biased; listing, preparing).0?;
        Ok((listed, items.origins))
    }
}

impl ClusterListings {
    /// Returns what the run destroys of the lists, and a successor needs. An undeploy deletes the
    /// objects. A deployment gives them all one origin, and its prune has to know the others.
    fn checkpoint(&self, plan: &Plan, at: ClusterIx) -> Option<checkpoint::InventoryCheckpoint> {
        let is_needed = plan.undeploys() || (plan.prunes() && self.origins.len() > 1);
        if plan.dry_run || !is_needed {
            return None;
        }

        let mut listed = checkpoint::InventoryCheckpoint {
            cluster: at.0.into(),
            origins: self.origins.iter().cloned().collect(),
            ..Default::default()
        };
        if plan.undeploys() {
            listed.uids = self.seen.iter().map(|(step, seen)| (step.0, seen.uid.clone())).collect();
            listed.is_complete = self.kinds.values().all(Result::is_ok);
        }
        Some(listed)
    }

    /// Adds the list of a kind, and reports whether it covers all namespaces.
    fn add(&mut self, listed: KindListing<InventoryItem>, origins: BTreeSet<String>) -> bool {
        self.origins.extend(origins);
        for item in listed.kept {
            match item {
                // One name is one object. A list that shows it twice proves nothing.
                InventoryItem::Planned(step, seen) => {
                    _ = self
                        .seen
                        .entry(step)
                        .and_modify(|earlier| earlier.is_proven = false)
                        .or_insert(*seen)
                }
                InventoryItem::Other(other) => self.others.push(*other),
            }
        }
        listed.of_all_namespaces
    }
}

/// All kinds are listed by one task. Without this pause before its work on one kind, the requests
/// for the others would not be sent meanwhile, and the API server would be idle.
async fn let_requests_leave() {
    tokio::task::yield_now().await;
}

/// Returns the deadline for lists that an attempt waits for. It leaves at least half of the time
/// for the write.
pub(super) fn deadline_of(order: &AttemptRequest) -> Instant {
    let now = Instant::now();
    now + (order.response_deadline.saturating_duration_since(now) / 2).min(TIMEOUT)
}

/// Reports whether the run needs the objects that the plan does not have: to report them, or to
/// keep what they need.
fn wants_others(plan: &Plan) -> bool {
    plan.options.prune() != Prune::Never || plan.undeploys()
}

/// The namespaces to list one by one if the credentials may not list all at once.
struct SearchedNamespaces<'a> {
    /// The namespaces of the plan's objects, and the namespaces in the record.
    required: BTreeSet<String>,
    /// A default namespace that nothing is known to use. A caller can send one without having any
    /// rights there.
    optional: Option<&'a str>,
}

impl<'a> SearchedNamespaces<'a> {
    fn of(cx: &'a Context, at: ClusterIx) -> Self {
        let cluster = cx.cluster(at);
        let default = &cx.plan.options.default_namespace;
        let of_objects = || cx.plan.objects_of(at).map(|object| &object.head.metadata.namespace);

        let mut required: BTreeSet<_> = of_objects().flatten().collect();
        // The credentials of one namespace may not list `default`.
        let may_use_default = required.is_empty() || default != "default";
        if may_use_default && of_objects().any(Option::is_none) {
            required.insert(default);
        }
        required.extend(cluster.scope.get().into_iter().flatten());
        required.extend(cluster.record.get().into_iter().flat_map(|record| &record.namespaces));
        if required.is_empty() {
            required.insert(default);
        }

        let optional = (may_use_default && !required.contains(default)).then_some(default.as_str());
        Self { required: required.into_iter().cloned().collect(), optional }
    }
}
