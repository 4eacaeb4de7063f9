//! Lists the design's objects, so that those which are already as planned can be left as they are (L3, L4), and those that an
//! undeploy removes need no read (D18).

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::{Arc, Mutex, OnceLock, atomic::AtomicBool},
};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use serde::Deserialize as _;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{Operation, Prune};
use switchyard_service::budget::{Budget, Share};
use tokio::{
    sync::OnceCell,
    time::{Duration, Instant},
};

use super::{
    Direct, Task,
    held::Signs,
    search::{Dropped, Found},
};
use crate::{
    actions::Order,
    kubernetes::{
        client::discovery::{self, Absence, Resource},
        locks::Past,
        objects::{
            Change, Cluster,
            apply::Applied,
            holdings,
            listing::{Kind, Unlisted},
        },
    },
    plan::{
        self, Mode, Plan, Work,
        kind::{self, group},
        target::{ClusterIx, Clusters, StepIx},
    },
    policy::{
        fields::{self, Policy, ignore},
        ownership::{
            managers,
            tracking::{Tracking, address},
        },
        proof::{DESIGN_LABEL, DESIGN_VERSION, TRACKING, Unproven, Wanted, prove, schemas},
        readiness,
        resume::{Checkpoint, checkpoint},
    },
    wire::{Identity, Item, definition},
};

/// Number of kinds that are listed concurrently on one cluster.
const AT_ONCE: usize = 8;
/// Time limit for all lists of a cluster. Objects that they do not show are written.
const PATIENCE: Duration = Duration::from_secs(30);

/// The lists of a run.
pub(crate) struct Lists {
    /// Past of the design on each cluster. Empty if there is no record of it.
    pub(super) past: Clusters<Past>,
    by_cluster: Clusters<OnceCell<Listed>>,
    pub(super) dropped: Clusters<OnceCell<Dropped>>,
    /// Budget that pages count against while they are read.
    pub(super) room: Budget,
    /// Memory for the objects that are kept.
    kept: Mutex<Share>,
    /// Whether the state of each object is recorded (L7).
    observes: bool,
    /// Whether a step has found its object to exist.
    pub(super) has_met: Clusters<AtomicBool>,
    /// Origin of a design that has nothing in common with what is there.
    new_origin: OnceLock<String>,
}

/// Result of the lists of one cluster.
#[derive(Default)]
pub(super) struct Listed {
    /// The plan's objects.
    pub(super) seen: HashMap<StepIx, Seen>,
    /// Objects of the design that the plan has no step for.
    pub(super) others: Vec<Found>,
    /// Origins of the plan's objects, Namespaces aside, if the design's id is derived.
    pub(super) origins: BTreeSet<String>,
    /// By apiVersion and kind: whether all namespaces were listed, or why nothing was.
    pub(super) kinds: BTreeMap<(String, String), Result<bool, Unlisted>>,
}

/// Part of a list item that is kept.
enum Kept {
    Planned(StepIx, Box<Seen>),
    Other(Box<Found>),
}

/// One of the plan's objects, as listed.
pub(super) struct Seen {
    pub(super) verdict: Result<(), Unproven>,
    namespace: String,
    pub(super) uid: String,
    pub(super) resource_version: String,
    /// Version of the design that last changed it (D11), if it is proven to be as planned.
    pub(super) version: Option<Box<str>>,
    /// Token for its state (L7); empty if no expectation has to be checked.
    pub(super) observed: String,
    /// The object as JSON, if its readiness will be checked, its differences reported, or a change to it may have to be reverted;
    /// empty otherwise, or if there was no memory.
    pub(super) body: Bytes,
    /// The design's record on it. The proof holds whatever that is.
    pub(super) tracking: Option<Tracking>,
    /// Its metadata, in an undeploy.
    pub(super) found: Option<Box<Found>>,
    pub(super) signs: Signs,
    /// Its kinds and conditions, if it is a CRD.
    pub(super) definition: Option<Box<definition::New>>,
}

impl Lists {
    /// `past` is the past of the design on each cluster. `observes` states whether expectations have to be checked.
    pub(crate) fn new(plan: &Plan, past: Clusters<Past>, room: Budget, observes: bool) -> Self {
        let kept = Mutex::new(room.share(usize::MAX));
        Self {
            past,
            by_cluster: plan.clusters.iter().map(|_| OnceCell::new()).collect(),
            dropped: plan.clusters.iter().map(|_| OnceCell::new()).collect(),
            room,
            kept,
            observes: observes || plan.mode() == Mode::Rehearse,
            has_met: plan.clusters.iter().map(|_| AtomicBool::new(false)).collect(),
            new_origin: OnceLock::new(),
        }
    }

    /// Reserves memory for an object that is kept until the run ends. Without it, the object is read again when it is needed.
    fn has_room(&self, bytes: usize) -> bool {
        self.kept.lock().expect("nothing panics while it holds the lock").take(bytes).is_ok()
    }
}

impl Seen {
    /// Returns the object, if it was kept.
    pub(super) fn object(&self) -> Option<Value> {
        serde_json::from_slice(&self.body).ok()
    }

    /// Returns the result for an object that is left as it is.
    pub(super) fn as_applied(&self) -> Applied {
        Applied {
            change: Change::Unchanged,
            namespace: self.namespace.clone(),
            uid: self.uid.clone(),
            resource_version: self.resource_version.clone(),
            body: self.body.clone(),
            ..Applied::default()
        }
    }
}

/// Returns the deadline for lists that an attempt waits for. It leaves at least half of the time for the write.
pub(super) fn deadline_of(order: &Order) -> Instant {
    let now = Instant::now();
    now + (order.answer_deadline.saturating_duration_since(now) / 2).min(PATIENCE)
}

impl Direct {
    /// Reports whether the list of the task's kind has failed.
    pub(super) fn is_unlisted(&self, task: &Task<'_>) -> bool {
        let kind = (task.subject.api_version.to_owned(), task.subject.kind.to_owned());
        self.lists.by_cluster[task.at].get().and_then(|listed| listed.kinds.get(&kind)).is_some_and(Result::is_err)
    }

    /// Returns the origin for the record of the task's object.
    pub(super) fn origin<'a>(&'a self, task: &'a Task<'_>) -> &'a str {
        if !self.state.instance.is_derived {
            return "";
        }
        let inherited = self.lists.by_cluster[task.at].get().and_then(|listed| listed.origins.last());
        let own = task.tracking.as_ref().filter(|_| self.is_unlisted(task)).map(|it| &it.origin);
        let new = || {
            let heads = self.plan.steps.iter().filter_map(plan::Step::object).map(|it| &it.head);
            let names = heads.map(|it| {
                address(&it.api_version, &it.kind, it.metadata.namespace.as_deref().unwrap_or(""), &it.metadata.name)
            });
            hex::encode(&names.fold(Sha256::new(), Sha256::chain_update).finalize()[..6])
        };
        inherited.or(own).unwrap_or_else(|| self.lists.new_origin.get_or_init(new))
    }

    /// Returns the task's object as listed.
    pub(super) async fn seen(&self, task: &Task<'_>) -> Option<&Seen> {
        if !self.may_be_there(task.at) {
            return None;
        }
        self.listed(task.at, deadline_of(task.order)).await?.seen.get(&task.order.step)
    }

    /// Returns an object as listed, if the lists of its cluster have been taken.
    pub(super) fn seen_before(&self, step: StepIx, cluster: ClusterIx) -> Option<&Seen> {
        self.lists.by_cluster.get(cluster)?.get()?.seen.get(&step)
    }

    /// Returns the result of a cluster's lists, which are taken once.
    pub(super) async fn listed(&self, cluster: ClusterIx, deadline: Instant) -> Option<&Listed> {
        Some(self.lists.by_cluster.get(cluster)?.get_or_init(|| self.list(cluster, deadline).boxed()).await)
    }

    /// Reports whether a cluster is listed before anything is written there: the design was there before, or it matters whether it
    /// was and the lack of a Lease does not prove the opposite.
    pub(super) fn may_be_there(&self, cluster: ClusterIx) -> bool {
        let was_there =
            self.lists.past.get(cluster).is_some_and(|past| *past != Past::Nothing || self.plan.undeploys());
        was_there || self.plan.prunes() || self.state.instance.is_derived
    }

    /// Reports whether the run needs the objects that the plan does not have: to report them, or to keep what they need.
    pub(super) fn wants_others(&self) -> bool {
        self.plan.options.prune != Prune::Never || self.plan.undeploys()
    }

    /// Returns the namespaces to list one by one if the credentials may not list all at once.
    pub(super) fn namespaces(&self) -> BTreeSet<String> {
        let plan = &self.plan;
        let named = plan.steps.iter().filter_map(|step| step.object()?.head.metadata.namespace.as_ref());
        let mut namespaces: BTreeSet<_> = named.collect();
        // The credentials of one namespace may not list `default`.
        if namespaces.is_empty() || plan.options.default_namespace != "default" {
            namespaces.insert(&plan.options.default_namespace);
        }
        namespaces.into_iter().cloned().collect()
    }

    /// Lists the design's objects in a cluster.
    async fn list(&self, at: ClusterIx, deadline: Instant) -> Listed {
        let plan = &self.plan;
        let mut kinds = BTreeMap::<(String, String), Vec<_>>::new();
        for (ix, step) in plan.steps.iter_enumerated() {
            let Work::Direct(direct) = &step.work else { continue };
            if direct.is_on(at) {
                let kind = (direct.head.api_version.clone(), direct.head.kind.clone());
                kinds.entry(kind).or_default().push((ix, direct));
            }
        }
        if self.wants_others() {
            let known = match self.lists.past.get(at) {
                Some(Past::Kinds(inventory)) => inventory.kinds.clone(),
                _ => plan.kinds_on(at).collect(),
            };
            for (api_version, kind) in known.iter() {
                // The objects of a kind are the same in every version.
                let is_listed =
                    |(version, of_plan): &(String, String)| of_plan == kind && group(version) == group(api_version);
                if !kinds.keys().any(is_listed) {
                    kinds.insert((api_version.into(), kind.into()), Vec::new());
                }
            }
        }
        let mut lists = Vec::with_capacity(kinds.len());
        for (kind, objects) in kinds {
            lists.push(self.list_kind(at, kind.clone(), objects, deadline).map(|list| (kind, list)).boxed());
        }
        let mut lists = stream::iter(lists).buffer_unordered(AT_ONCE);
        let mut listed = Listed::default();
        while let Some((kind, list)) = lists.next().await {
            let result = list.map(|(list, origins)| {
                listed.origins.extend(origins);
                for kept in list.kept {
                    match kept {
                        Kept::Planned(ix, object) => {
                            // One name is one object. A list that shows it twice proves nothing.
                            let twice = |known: &mut Seen| known.verdict = Err(Unproven::Form);
                            listed.seen.entry(ix).and_modify(twice).or_insert(*object);
                        }
                        Kept::Other(other) => listed.others.push(*other),
                    }
                }
                list.of_all_namespaces
            });
            listed.kinds.insert(kind, result);
        }
        // The writes give all objects one origin, and a prune has to know the others.
        if listed.origins.len() > 1 && plan.prunes() && !plan.undeploys() && !plan.dry_run {
            let origins = listed.origins.iter().cloned().collect();
            let before = checkpoint::Listed { cluster: at.0.into(), origins, ..Default::default() };
            self.recorder.commit(|| Checkpoint::Listed(before)).boxed().await.ok();
        }
        listed
    }

    /// Lists the objects of one kind, and returns the origins of those that the plan has.
    async fn list_kind(
        &self,
        at: ClusterIx,
        (api_version, kind): (String, String),
        objects: Vec<(StepIx, &plan::Direct)>,
        deadline: Instant,
    ) -> Result<(holdings::Listed<Kept>, BTreeSet<String>), Unlisted> {
        let Direct { plan, manager, sites, state, .. } = self;
        let cluster = &*sites[at].cluster;
        let mut origins = BTreeSet::new();
        let Some((api_version, resource)) =
            self.served(cluster, api_version, &kind, deadline).await.map_err(Unlisted::Failed)?
        else {
            return Ok((holdings::Listed { kept: Vec::new(), of_all_namespaces: true }, origins));
        };
        let served =
            Arc::new(Kind { api_version: api_version.clone(), kind: kind.clone(), resource: resource.clone() });
        let removes = plan.operation == Operation::Undeploy;
        let schema = match objects.first() {
            Some((_, first)) if !removes => self.schema(first, cluster, deadline).await,
            _ => None,
        };
        let namespace = |direct: &plan::Direct| match resource.namespaced {
            true => direct.head.metadata.namespace.as_ref().unwrap_or(&plan.options.default_namespace).clone(),
            false => String::new(),
        };
        let mut wanted = HashMap::<_, Option<_>>::new();
        for (ix, direct) in &objects {
            let place = (namespace(direct), direct.head.metadata.name.clone());
            // If two steps declare the same object, each may undo the other's changes.
            wanted.entry(place).and_modify(|known| *known = None).or_insert(Some((*ix, *direct)));
        }
        let is_here = |object: &&plan::Direct| object.is_on(at);
        let is_of_kind =
            |object: &&plan::Direct| object.head.kind == kind && object.head.group() == group(&api_version);
        let planned = plan.steps.iter().filter_map(plan::Step::object).filter(is_here).filter(is_of_kind);
        let planned: HashSet<_> = planned.map(|it| (namespace(it), it.head.metadata.name.clone())).collect();
        let namespaces = self.namespaces();
        let is_rehearsed = plan.mode() == Mode::Rehearse;
        let is_awaited = plan.options.wait_until_ready && (resource.has_status || readiness::is_custom(&api_version));
        let is_definition = kind::is_definition(&api_version, &kind);
        // Tokens are made of the whole object.
        let may_hash = is_definition && !removes && !self.lists.observes;
        let hashed: HashMap<_, _> = objects.iter().filter(|_| may_hash).map(|(ix, _)| (*ix, OnceLock::new())).collect();
        let hashed_stamp = |ix: StepIx, direct: &plan::Direct| {
            hashed.get(&ix)?.get_or_init(|| self.stamp(ix, direct)?.with_hashed_schemas()).as_ref()
        };
        let mut read = |text: &str, is_hashed: bool| {
            // Items are parsed one at a time and dropped after the check, because they may hold secrets.
            let object: Value = serde_json::from_str(text).ok()?;
            let Item { metadata } = Item::deserialize(&object).ok()?;
            let Identity { name, namespace, uid, resource_version, .. } = metadata;
            let place = (namespace, name);
            // Whatever the selector made of the design's id.
            if object["metadata"]["labels"][DESIGN_LABEL] != plan.design.id {
                return None;
            }
            if !planned.contains(&place) {
                return self.wants_others().then(|| Kept::Other(Found::new(&served, &object).into()));
            }
            let annotation = object["metadata"]["annotations"][TRACKING].as_str();
            let address = address(&api_version, &kind, &place.0, &place.1);
            let tracking = annotation.map(Tracking::parse).filter(|it| it.names(&plan.design.id, &address));
            if state.instance.is_derived
                && annotation.is_some() == tracking.is_some()
                && !kind::is_namespace(&api_version, &kind)
            {
                origins.insert(tracking.as_ref().map(|it| it.origin.clone()).unwrap_or_default());
            }
            if !removes && !object["metadata"]["ownerReferences"].is_null() {
                state.deploys_owned(at, Found::new(&served, &object).live());
            }
            let (ix, direct) = (*wanted.get(&place)?)?;
            if removes {
                let (verdict, body, found) =
                    (Err(Unproven::Form), Bytes::new(), Some(Found::new(&served, &object).into()));
                let (version, observed) = (None, String::new());
                let seen = Seen {
                    verdict,
                    namespace: place.0,
                    uid,
                    resource_version,
                    version,
                    observed,
                    body,
                    tracking,
                    found,
                    signs: Signs::default(),
                    definition: None,
                };
                return Some(Kept::Planned(ix, seen.into()));
            }
            let needs_migration = managers::former(&object, manager).next().is_some()
                || self.taken().is_in(&object)
                || kind::is_protected(&api_version, &kind, &place.1);
            let stamp = if is_hashed { hashed_stamp(ix, direct) } else { self.stamp(ix, direct) };
            let verdict = match (stamp, schema) {
                (Some(stamp), Some(_)) if !needs_migration => {
                    let mut stamped = stamp.tracked(schema, annotation);
                    stamped.manifest = self.as_it_would_be_sent(direct, stamped.manifest, &object);
                    prove(&Wanted { manager, api_version: &api_version, stamped: &stamped }, &object)
                }
                _ => Err(Unproven::Form),
            };
            let signs = self.signs(&direct.manifest, &object, verdict.is_ok());
            let observed = match self.lists.observes {
                true => self.token(direct, Some(&object)),
                false => String::new(),
            };
            let version = &object["metadata"]["annotations"][DESIGN_VERSION];
            let version = version.as_str().filter(|_| verdict.is_ok()).map(Box::from);
            // What is proven needs no further look: neither its differences nor its former state will be needed.
            let is_kept = is_awaited || (verdict.is_err() && (is_rehearsed || plan.rolls_back()));
            let definition = is_definition.then(|| definition::New::deserialize(&object).ok()).flatten().map(Box::new);
            let body = match is_kept && !is_hashed && self.lists.has_room(text.len()) {
                true => whole(object, &api_version, &kind),
                false => Bytes::new(),
            };
            Some(Kept::Planned(
                ix,
                Seen {
                    verdict,
                    namespace: place.0,
                    uid,
                    resource_version,
                    version,
                    observed,
                    body,
                    tracking,
                    found: None,
                    signs,
                    definition,
                }
                .into(),
            ))
        };
        let mut keep = |text: &str| {
            let is_enough = |kept: &Kept| matches!(kept, Kept::Planned(_, seen) if seen.verdict.is_ok());
            let short = may_hash.then(|| schemas::hashed(text)).flatten();
            short.and_then(|short| read(&short, true)).filter(is_enough).or_else(|| read(text, false))
        };
        let asked = holdings::Wanted {
            label: (DESIGN_LABEL, &plan.design.id),
            api_version: &api_version,
            kind: &kind,
            resource: resource.clone(),
            namespaces: &namespaces,
            metadata_only: removes,
        };
        let listing = async move {
            match cluster.ahead.take(asked.api_version, asked.kind, deadline).await {
                Some(list) => {
                    let kept = list.items.iter().filter_map(|text| keep(text)).collect();
                    Ok(holdings::Listed { kept, of_all_namespaces: true })
                }
                None => holdings::objects(cluster, &asked, &self.lists.room, deadline, keep).await,
            }
        };
        // The manifests are prepared for the comparison while the first page is under way.
        let preparing = async {
            for (ix, direct) in objects.iter().filter(|_| !removes) {
                self.stamp(*ix, direct);
                hashed_stamp(*ix, direct);
            }
        };
        let listed = tokio::join!(biased; listing, preparing).0?;
        Ok((listed, origins))
    }

    /// Returns a manifest as it is adjusted to the listed object.
    fn as_it_would_be_sent(&self, direct: &plan::Direct, manifest: Bytes, listed: &Value) -> Bytes {
        let (mut ignored, is_scaled) = (Policy::of(&direct.manifest).ignored, self.has_autoscaler(direct));
        let adjustable = Some(&manifest).filter(|_| is_scaled || !ignored.is_empty());
        let Some(mut adjusted) = adjustable.and_then(|it| serde_json::from_slice::<Value>(it).ok()) else {
            return manifest;
        };
        ignored.extend((is_scaled && adjusted["spec"]["replicas"].is_null()).then(fields::replicas));
        ignore::adjust(&mut adjusted, listed, &ignored, &self.manager);
        adjusted.to_string().into()
    }

    /// Returns the version and the resource under which a kind is served, preferably in the given version. `None` if it is not
    /// served, so that it has no objects.
    ///
    /// # Errors
    ///
    /// Returns a message if that cannot be determined.
    pub(super) async fn served(
        &self,
        cluster: &Cluster,
        api_version: String,
        kind: &str,
        deadline: Instant,
    ) -> Result<Option<(String, Resource)>, String> {
        match cluster.find(&api_version, kind, Instant::now(), deadline).await {
            Ok(resource) => Ok(Some((api_version, resource))),
            Err(discovery::Error::Unknown { .. }) => match cluster.absence(&api_version, kind, deadline).await? {
                Absence::Elsewhere(version, resource) => Ok(Some((version, resource))),
                Absence::Proven => Ok(None),
            },
            Err(discovery::Error::NoVersion) => Err("no version of its group is served".to_owned()),
            Err(discovery::Error::Failed(why)) => Err(why),
        }
    }
}

/// Returns an item as a complete object: list items do not always name their kind.
fn whole(mut object: Value, api_version: &str, kind: &str) -> Bytes {
    object["apiVersion"] = api_version.into();
    object["kind"] = kind.into();
    object.to_string().into()
}
