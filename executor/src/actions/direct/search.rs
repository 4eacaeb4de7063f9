//! Searches a cluster for the objects of the design that the plan no longer has, and says what it may have missed.
//!
//! Mostly the run's lists have shown them all. Kinds whose list failed are listed again. The Lease names the kinds to list, but it
//! can be lost, and format version 1 kept none: then all kinds are searched once, and the Lease records the result.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::{Arc, Mutex, atomic::Ordering},
};

use futures::{FutureExt as _, StreamExt as _, stream};
use serde_json::Value;
use switchyard_proto::v1::{Change, KeepReason};
use tokio::time::Instant;

use super::{Direct, listed::deadline_of};
use crate::{
    actions::{Attempt, Order},
    kubernetes::{
        locks::Past,
        objects::{
            holdings,
            lease::Inventory,
            listing::{self, Kind, Unlisted},
        },
    },
    plan::{
        self,
        kind::{self, group},
        target::ClusterIx,
    },
    policy::{
        deletion::{Kept, Live},
        ownership::{
            COMPONENT_ID, Owner, owner,
            tracking::{Tracking, user_key},
        },
        proof::DESIGN_LABEL,
        responses::failure::capped,
        resume::{Checkpoint, checkpoint},
    },
    wire::Metadata,
};

/// Number of concurrent lists on one cluster.
const AT_ONCE: usize = 16;
/// Number of kinds that a warning names for one cause.
const NAMED: usize = 10;
/// Longest annotation of others that stays in memory. Those that decide a deletion are short; long ones may hold whole manifests.
const LONGEST_ANNOTATION: usize = 1024;

/// An object as a list showed it.
#[derive(Clone)]
pub(super) struct Found {
    pub(super) kind: Arc<Kind>,
    pub(super) metadata: Metadata,
}

/// Result of the search on one cluster.
#[derive(Default)]
pub(crate) struct Dropped {
    pub(super) objects: Vec<Found>,
    /// Uids of those that have been reported.
    pub(super) reported: Mutex<HashSet<String>>,
    /// What the Lease should record from now on.
    pub(super) inventory: Option<Inventory>,
    /// The kinds that may have more, by cause.
    gaps: BTreeMap<String, Vec<String>>,
}

impl Found {
    pub(super) fn new(kind: &Arc<Kind>, object: &Value) -> Self {
        let mut metadata = Metadata::of(object);
        metadata.annotations.retain(|key, value| value.len() <= LONGEST_ANNOTATION || key.contains("switchyard.dev/"));
        Self { kind: kind.clone(), metadata }
    }

    pub(super) fn live(&self) -> Live<'_> {
        let Kind { api_version, kind, resource } = &*self.kind;
        Live { api_version, kind, plural: &resource.plural, metadata: &self.metadata }
    }
}

impl Dropped {
    fn gap(&mut self, kind: &str, cause: &str) {
        let kinds = self.gaps.entry(cause.to_owned()).or_default();
        if !kinds.iter().any(|known| known == kind) {
            kinds.push(kind.to_owned());
        }
    }

    fn listed(&mut self, kind: &str, result: &Result<bool, Unlisted>) {
        match result {
            Ok(true) => {}
            Ok(false) => self.gap(kind, "only the plan's namespaces were searched, because listing all is forbidden"),
            Err(Unlisted::Forbidden(_)) => self.gap(kind, "listing is forbidden"),
            Err(Unlisted::Failed(why)) => self.gap(kind, why),
        }
    }

    pub(super) fn warning(&self, cluster: &str) -> Option<String> {
        let gaps = self.gaps.iter().map(|(cause, kinds)| {
            let more = if kinds.len() > NAMED { format!(" and {} more", kinds.len() - NAMED) } else { String::new() };
            format!("{}{more} ({cause})", kinds[..kinds.len().min(NAMED)].join(", "))
        });
        let gaps = gaps.reduce(|all, gap| format!("{all}; {gap}"))?;
        Some(capped(&format!(
            "the search for left-overs on cluster {cluster} was incomplete, so some may remain: {gaps}"
        )))
    }
}

impl Direct {
    /// Records what an attempt shows about the past of the design.
    pub(super) fn note(&self, at: ClusterIx, attempt: &Attempt) {
        let done = attempt.result.as_ref().ok();
        let Some(object) =
            done.and_then(|it| it.object.as_ref()).or_else(|| attempt.observed.as_ref()?.object.as_ref())
        else {
            return;
        };
        let was_ours = done
            .is_none_or(|it| matches!(it.change, Change::Configured | Change::Unchanged) && it.shared_with.is_none());
        if was_ours && !kind::is_protected(&object.api_version, &object.kind, &object.name) {
            self.lists.has_met[at].store(true, Ordering::Relaxed);
        }
        if self.plan.prunes() && !self.plan.undeploys() {
            self.state.applied(at, &object.uid);
        }
    }

    /// Searches before a step removes its object, which a left-over may need.
    pub(crate) async fn search_for(&self, at: ClusterIx, order: &Order) {
        self.dropped(at, deadline_of(order)).await;
    }

    /// Returns the result of the search on a cluster, which is done once.
    pub(super) async fn dropped(&self, at: ClusterIx, deadline: Instant) -> &Dropped {
        self.lists.dropped[at].get_or_init(|| self.search(at, deadline).boxed()).await
    }

    async fn search(&self, at: ClusterIx, deadline: Instant) -> Dropped {
        let Self { plan, state, lists, .. } = self;
        let (past, has_met) = (lists.past.get(at), lists.has_met[at].load(Ordering::Relaxed));
        let mut dropped = Dropped::default();
        if !self.may_be_there(at) && (past.is_none() || !has_met) {
            if past.is_none() {
                dropped.gap("all kinds", "the executor keeps no Leases; PRUNE_DELETE searches without one");
            }
            return dropped;
        }
        let Some(listed) = self.listed(at, deadline).await else { return dropped };
        let mut inventory = match past {
            Some(Past::Kinds(inventory)) => inventory.clone(),
            _ => Inventory { kinds: plan.kinds_on(at).collect(), is_complete: None },
        };
        let is_lost = past == Some(&Past::Nothing) && (has_met || !listed.seen.is_empty() || !listed.others.is_empty());
        let searches_all = inventory.is_complete != Some(true) && (plan.prunes() || is_lost);
        let mut unrecorded = Vec::new();
        if searches_all {
            let (all, unknown) = listing::all_kinds(&self.sites[at].cluster, deadline).await;
            unknown.iter().for_each(|why| dropped.gap("unknown kinds", why));
            let recorded: HashSet<_> = listed.kinds.keys().map(|(version, kind)| (group(version), kind)).collect();
            let rest = all.iter().filter(|it| !recorded.contains(&(group(&it.api_version), &it.kind)));
            unrecorded.extend(rest.map(|it| (it.api_version.clone(), it.kind.clone())));
        } else if inventory.is_complete == Some(false) || matches!(past, None | Some(Past::Unknown)) {
            let cause = "the design's Lease was lost or cannot be read; PRUNE_DELETE searches without it";
            dropped.gap("kinds that the plan does not have", cause);
        }

        let user = user_key(&plan.design.id);
        let (owns, uses) = ((DESIGN_LABEL, plan.design.id.as_str()), (user.as_str(), "true"));
        let mut wanted = Vec::new();
        for (kind, result) in &listed.kinds {
            match result {
                Err(Unlisted::Failed(_)) => wanted.push((kind, owns)),
                result => dropped.listed(&kind.1, result),
            }
        }
        wanted.extend(unrecorded.iter().map(|kind| (kind, owns)));
        if plan.prunes() || searches_all {
            wanted.extend(listed.kinds.keys().chain(&unrecorded).map(|kind| (kind, uses)));
        }
        let namespaces = self.namespaces();
        let asked: Vec<_> =
            wanted.iter().map(|(kind, label)| self.labelled(at, kind, *label, &namespaces, deadline).boxed()).collect();
        let results: Vec<_> = stream::iter(asked).buffered(AT_ONCE).collect().await;
        dropped.objects.clone_from(&listed.others);
        for ((kind, _), result) in wanted.into_iter().zip(results) {
            let result = result.map(|list| {
                dropped.objects.extend(list.kept);
                list.of_all_namespaces
            });
            if matches!(result, Err(Unlisted::Failed(_))) && listed.kinds.contains_key(kind) && plan.prunes() {
                let why = format!("objects of kind {} could not be listed and may need it; run again", kind.1);
                state.hold(at, Kept::not_attempted(KeepReason::RunIncomplete, why));
            }
            dropped.listed(&kind.1, &result);
        }
        let mut uids = HashSet::new();
        dropped.objects.retain(|it| self.is_left_over(at, it.live()) && uids.insert(it.metadata.uid.clone()));
        dropped.objects.sort_by_cached_key(|it| it.live().address());
        if searches_all {
            dropped.objects.iter().for_each(|it| inventory.kinds.insert(&it.kind.api_version, &it.kind.kind));
            if dropped.gaps.is_empty() || is_lost {
                inventory.is_complete = Some(dropped.gaps.is_empty());
            }
            dropped.inventory = Some(inventory);
        }

        // Deleting the plan's objects destroys what the lists have shown of them.
        if !plan.dry_run && plan.undeploys() {
            let listed = || checkpoint::Listed {
                cluster: at.0.into(),
                origins: listed.origins.iter().cloned().collect(),
                uids: listed.seen.iter().map(|(step, seen)| (step.0, seen.uid.clone())).collect(),
                is_complete: listed.kinds.values().all(Result::is_ok),
            };
            // If this fails the run has lost its locks too, and writes nothing more.
            self.recorder.commit(|| Checkpoint::Listed(listed())).boxed().await.ok();
        }
        let recorded = self.earlier.left_overs.iter().filter(|it| it.cluster == plan.clusters[at]);
        dropped.reported = Mutex::new(recorded.filter_map(|it| Some(it.object.as_ref()?.uid.clone())).collect());
        state.listed(at, listed.origins.clone(), dropped.objects.iter().map(Found::live));
        for (step, found) in listed.seen.iter().filter_map(|(step, seen)| Some((*step, seen.found.as_ref()?))) {
            let judge = self.judge(at, Some(step));
            if judge.is_asked_to_keep(found.live()) {
                judge.record(found.live(), &judge.decide(found.live(), None));
            }
        }
        if !plan.undeploys() && !dropped.objects.is_empty() {
            self.note_planned(at, deadline).await;
        }
        // The objects that a partial plan leaves out are no left-overs.
        if !plan.partial {
            self.note_needs(at, &dropped.objects);
        }
        dropped
    }

    /// Reports whether a labelled object is worth reporting. What controllers make with the labels of another object is not.
    fn is_left_over(&self, at: ClusterIx, object: Live<'_>) -> bool {
        let (instance, metadata) = (&self.state.instance, object.metadata);
        let is_derived = !metadata.owner_references.is_empty()
            || (object.kind == "Endpoints" && !metadata.annotations.contains_key(COMPONENT_ID));
        let is_labelled =
            owner(metadata, &instance.id) == Owner::Ours && (instance.has_applied(metadata) || !is_derived);
        let is_recorded = || Tracking::of(&instance.id, metadata, &object.address()).is_some();
        !metadata.name.is_empty() && (is_labelled || is_recorded()) && self.state.step_of(at, object).is_none()
    }

    /// Records what the objects of the plan need, also those that a dry run has not created.
    async fn note_planned(&self, at: ClusterIx, deadline: Instant) {
        let mut resources = BTreeMap::new();
        for (api_version, kind) in self.plan.kinds_on(at).collect::<BTreeSet<_>>() {
            let resource = self.sites[at].cluster.find(api_version, kind, Instant::now(), deadline).await;
            resources.insert((api_version, kind), resource.ok());
        }
        for object in self.plan.steps.iter().filter_map(plan::Step::object).filter(|it| it.is_on(at)) {
            let head = &object.head;
            let (plural, is_namespaced) = match &resources[&(head.api_version.as_str(), head.kind.as_str())] {
                Some(resource) => (&resource.plural, resource.namespaced),
                None => (&head.kind, head.metadata.namespace.is_some()),
            };
            self.state.deploys(at, object, plural, if is_namespaced { self.plan.namespace_of(object) } else { "" });
        }
    }

    /// Lists the metadata of the objects with a label. A failure is tried once more, since a CRD may just have been deleted.
    async fn labelled(
        &self,
        at: ClusterIx,
        (api_version, kind): &(String, String),
        label: (&str, &str),
        namespaces: &BTreeSet<String>,
        deadline: Instant,
    ) -> Result<holdings::Listed<Found>, Unlisted> {
        let cluster = &*self.sites[at].cluster;
        let list = || async {
            let served = self.served(cluster, api_version.clone(), kind, deadline).await.map_err(Unlisted::Failed)?;
            let Some((api_version, resource)) = served else {
                return Ok(holdings::Listed { kept: Vec::new(), of_all_namespaces: true });
            };
            let served = Arc::new(Kind { api_version, kind: kind.clone(), resource: resource.clone() });
            let wanted = holdings::Wanted {
                label,
                api_version: &served.api_version,
                kind,
                resource,
                namespaces,
                metadata_only: true,
            };
            let keep = |text: &str| Some(Found::new(&served, &serde_json::from_str(text).ok()?));
            holdings::objects(cluster, &wanted, &self.lists.room, deadline, keep).await
        };
        match list().await {
            Err(Unlisted::Failed(_)) => list().await,
            listed => listed,
        }
    }
}
