//! Finds the objects that the garbage collector would delete with their owners, as far as they
//! matter: those that have to stay, claims, and those that an operator has to finalize.
//!
//! Kubernetes cannot list objects by their owner, so whole kinds are listed, once for all deletions
//! in a namespace.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::{
    sync::Mutex,
    time::{Duration, Instant},
};

use super::{
    Cluster,
    listing::{self, Kind, ListError},
    owners,
};
use crate::{
    kubernetes::client::discovery::{Resource, aggregated},
    plan::relations::is_custom,
    policy::deletion::{
        Live,
        owned::{OwnedObject, OwnerChain},
    },
    wire::{Metadata, OwnerReference},
};

/// Least and longest time for which a search is used again.
const FRESH: Duration = Duration::from_secs(2);
const OLDEST: Duration = Duration::from_secs(60);
/// A search that took long is used for this many times as long, so that a large undeploy does not
/// spend its time on lists.
const REUSE_FACTOR: u32 = 50;
/// Time limit for the list of a kind that rarely holds data. Its server may be down.
const LONGEST_LIST: Duration = Duration::from_secs(10);
/// Number of concurrent lists.
const AT_ONCE: usize = 16;
/// Maximum number of owners that are followed from one object.
const MOST_OWNERS: usize = 32;

const CLAIMS: (&str, &str) = ("PersistentVolumeClaim", "persistentvolumeclaims");
const WITH_DATA: [(&str, &str); 3] = [CLAIMS, ("Secret", "secrets"), ("ConfigMap", "configmaps")];
/// Kinds of Kubernetes whose objects come and go with their owners anyway. Several get a copy of
/// their owner's annotations, which would keep it even after its own annotation is removed.
const SHORT_LIVED: [&str; 7] =
    ["Event", "Pod", "ReplicaSet", "ControllerRevision", "Endpoints", "EndpointSlice", "Lease"];

/// What is searched for the objects that an owner may have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DependentSearch {
    /// Empty for all namespaces.
    namespace: String,
    kinds: SearchedKinds,
    /// Whether claims are wanted even if they need not stay. Each may cost a read of its owner.
    with_claims: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum SearchedKinds {
    Claims,
    WithData,
    All,
}

/// Result of a search.
#[derive(Default)]
pub(crate) struct Dependents {
    pub(crate) objects: Vec<OwnedObject>,
    /// Whether the credentials may not list claims.
    pub(crate) lacks_claims: bool,
    /// The kinds whose lists have failed, although the credentials may list them.
    pub(crate) unlisted: Vec<String>,
}

/// A search, and the time up to which it is used.
type CachedSearch = Option<(Arc<Dependents>, Instant)>;

/// The searches of a run on one cluster.
#[derive(Default)]
pub(super) struct DependentCache(Mutex<HashMap<DependentSearch, Arc<Mutex<CachedSearch>>>>);

impl DependentSearch {
    /// Returns the search for an owner of this API version. An operator may give its resources
    /// objects of any kind. For other owners, listing every kind would cost more than the undeploy
    /// itself.
    pub(crate) fn new(api_version: &str, namespace: &str, with_claims: bool) -> Self {
        let kinds = if is_custom(api_version) {
            SearchedKinds::All
        } else if namespace.is_empty() {
            SearchedKinds::Claims
        } else {
            SearchedKinds::WithData
        };
        Self { namespace: namespace.to_owned(), kinds, with_claims }
    }

    /// Returns the search for the claims that have to stay, in all namespaces.
    pub(crate) fn of_kept_claims() -> Self {
        Self { namespace: String::new(), kinds: SearchedKinds::Claims, with_claims: false }
    }

    fn wants(&self, object: Live<'_>) -> bool {
        object.may_have_to_stay()
            || (self.with_claims && object.is_claim())
            || (self.kinds == SearchedKinds::All && object.has_finalizer_of_an_operator())
    }
}

impl Cluster {
    /// Returns the result of a search, which may be a few seconds old.
    ///
    /// # Errors
    ///
    /// Returns a message if discovery has failed, or if claims, Secrets or ConfigMaps could not be
    /// listed for another reason than missing rights.
    pub(crate) async fn dependents(
        &self,
        search: DependentSearch,
        deadline: Instant,
    ) -> Result<Arc<Dependents>, String> {
        let cell = self.dependents.0.lock().await.entry(search.clone()).or_default().clone();
        let mut cached = cell.lock().await;
        if let Some((found, until)) = &*cached
            && Instant::now() < *until
        {
            return Ok(found.clone());
        }

        let began = Instant::now();
        let found = Arc::new(find(self, &search, deadline).boxed().await?);
        let until = Instant::now() + (began.elapsed() * REUSE_FACTOR).clamp(FRESH, OLDEST);
        *cached = Some((found.clone(), until));
        Ok(found)
    }
}

async fn find(
    cluster: &Cluster,
    search: &DependentSearch,
    deadline: Instant,
) -> Result<Dependents, String> {
    let kinds = kinds_to_list(cluster, search, deadline).await?;
    let lists: Vec<_> =
        kinds.iter().map(|kind| list(cluster, kind, search, deadline).boxed()).collect();
    let lists: Vec<_> = stream::iter(lists).buffered(AT_ONCE).collect().await;

    let mut dependents = Dependents::default();
    let mut chains = ChainReader { cluster, deadline, known: HashMap::new() };
    let mut wanted = Vec::new();
    for (kind, list) in kinds.iter().zip(lists) {
        match list {
            Ok(objects) => {
                for ListedDependent { uid, owners, metadata } in objects {
                    chains.known.insert(uid, Ok(owners));
                    wanted.extend(metadata.map(|metadata| (kind, metadata)));
                }
            }
            Err(ListError::Forbidden(_)) => dependents.lacks_claims |= kind.kind == CLAIMS.0,
            Err(ListError::Failed(why)) if holds_data(kind) => return Err(why),
            Err(ListError::Failed(_)) => dependents.unlisted.push(kind.kind.clone()),
        }
    }

    for (kind, metadata) in wanted {
        dependents.objects.push(OwnedObject {
            api_version: kind.api_version.clone(),
            kind: kind.kind.clone(),
            plural: kind.resource.plural.clone(),
            owners: chains.of(&metadata).await,
            metadata: *metadata,
        });
    }
    Ok(dependents)
}

async fn kinds_to_list(
    cluster: &Cluster,
    search: &DependentSearch,
    deadline: Instant,
) -> Result<Vec<Kind>, String> {
    let core = if search.kinds == SearchedKinds::Claims { &[CLAIMS][..] } else { &WITH_DATA };
    let mut kinds: Vec<Kind> = core.iter().copied().map(core_kind).collect();
    if search.kinds != SearchedKinds::All {
        return Ok(kinds);
    }

    let mut groups = listing::groups_at(cluster, aggregated::CORE, deadline).await?;
    groups.extend(listing::groups_at(cluster, aggregated::NAMED, deadline).await?);

    // The garbage collector cannot see the objects of an API that is down either.
    let served = groups.into_iter().flat_map(|group| group.kinds.unwrap_or_default());
    kinds.extend(served.filter(|kind| {
        let is_short_lived = !is_custom(&kind.api_version) && SHORT_LIVED.contains(&&*kind.kind);
        let may_be_owned = kind.resource.namespaced || search.namespace.is_empty();
        may_be_owned && !is_short_lived && !holds_data(kind)
    }));
    Ok(kinds)
}

fn core_kind((kind, plural): (&str, &str)) -> Kind {
    let resource = Resource { plural: plural.into(), namespaced: true, has_status: false };
    Kind { api_version: "v1".into(), kind: kind.into(), resource }
}

fn holds_data(kind: &Kind) -> bool {
    kind.api_version == "v1" && WITH_DATA.iter().any(|(name, _)| *name == kind.kind)
}

/// What is kept of a listed object.
struct ListedDependent {
    uid: String,
    owners: Vec<OwnerReference>,
    /// Set if the search is for this object, which is otherwise only a link in a chain.
    metadata: Option<Box<Metadata>>,
}

/// Lists a kind. A failure is tried once more, since a server may just have restarted.
async fn list(
    cluster: &Cluster,
    kind: &Kind,
    search: &DependentSearch,
    deadline: Instant,
) -> Result<Vec<ListedDependent>, ListError> {
    let deadline =
        if holds_data(kind) { deadline } else { deadline.min(Instant::now() + LONGEST_LIST) };
    let keep = |metadata: Metadata| {
        let Kind { api_version, kind, resource } = kind;
        let object = Live { api_version, kind, plural: &resource.plural, metadata: &metadata };
        let is_wanted = !metadata.owner_references.is_empty() && search.wants(object);
        ListedDependent {
            uid: metadata.uid.clone(),
            owners: metadata.owner_references.clone(),
            metadata: is_wanted.then(|| Box::new(metadata)),
        }
    };

    let attempt = || listing::list(cluster, kind, &search.namespace, deadline, keep, |_| false);
    let listed = match attempt().await {
        Err(error @ ListError::Failed(_)) if !error.blames_conversion() => attempt().await,
        listed => listed,
    };
    Ok(listed?.items)
}

/// Follows owner references, and reads the owners that no list has shown.
struct ChainReader<'a> {
    cluster: &'a Cluster,
    deadline: Instant,
    /// The owners of each object by its uid, or why it could not be read.
    known: HashMap<String, Result<Vec<OwnerReference>, String>>,
}

impl ChainReader<'_> {
    async fn of(&mut self, object: &Metadata) -> OwnerChain {
        let mut pending = object.owner_references.clone();
        let mut chain = OwnerChain { has_branches: pending.len() > 1, ..OwnerChain::default() };
        let mut seen = HashSet::new();

        while let Some(owner) = pending.pop() {
            if !seen.insert(owner.uid.clone()) || seen.len() > MOST_OWNERS {
                continue;
            }
            chain.uids.push(owner.uid.clone());
            // What a pod owns is scratch space, which is deleted whenever the pod is replaced.
            if owner.kind == "Pod" {
                continue;
            }

            match self.owners_of(&owner, &object.namespace).await {
                Ok(owners) => {
                    chain.has_branches |= owners.len() > 1;
                    pending.extend(owners);
                }
                Err(why) => chain.unread = Some(why),
            }
        }
        chain
    }

    async fn owners_of(
        &mut self,
        owner: &OwnerReference,
        namespace: &str,
    ) -> Result<Vec<OwnerReference>, String> {
        if !self.known.contains_key(&owner.uid) {
            let read = owners::read(self.cluster, owner, namespace, self.deadline).await;
            let owners = read.map(|found| found.unwrap_or_default().owner_references);
            self.known.insert(owner.uid.clone(), owners);
        }
        self.known[&owner.uid].clone()
    }
}
