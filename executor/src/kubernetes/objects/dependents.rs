//! Finds the objects that the garbage collector would delete with their owners.
//!
//! Kubernetes cannot list objects by their owner, so whole kinds are listed, once for all deletions
//! in a namespace.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::{Duration, Instant};

use super::{
    Cluster,
    listing::{self, Kind, ListError},
    owners,
    recent::{self, RecentSearches},
};
use crate::{
    kubernetes::client::{discovery::aggregated, read_error::ReadError},
    plan::relations::is_custom,
    policy::deletion::{
        Live,
        owned::{Dependents, OwnedObject, OwnerChain},
    },
    wire::{Metadata, OwnerReference},
};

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
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct DependentSearch {
    /// Empty for all namespaces.
    namespace: String,
    kinds: SearchedKinds,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum SearchedKinds {
    Claims,
    WithData,
    All,
}

pub(super) type DependentCache = RecentSearches<DependentSearch, Dependents>;

impl DependentSearch {
    /// Returns the search for an owner of this API version. An operator may give its resources
    /// objects of any kind. For other owners, listing every kind would cost more than the undeploy
    /// itself.
    pub(crate) fn new(api_version: &str, namespace: &str) -> Self {
        let kinds = if is_custom(api_version) {
            SearchedKinds::All
        } else if namespace.is_empty() {
            SearchedKinds::Claims
        } else {
            SearchedKinds::WithData
        };
        Self { namespace: namespace.to_owned(), kinds }
    }

    /// Returns the search for the PVCs in all namespaces.
    pub(crate) fn of_claims() -> Self {
        Self { namespace: String::new(), kinds: SearchedKinds::Claims }
    }
}

impl Cluster {
    /// Returns the result of a search, which may be a few seconds old.
    ///
    /// # Errors
    ///
    /// Fails if discovery or a list has failed for another reason than missing rights.
    pub(crate) async fn dependents(
        &self,
        search: DependentSearch,
        deadline: Instant,
    ) -> Result<Arc<Dependents>, ReadError> {
        let finding = find(self, &search, deadline).boxed();
        self.dependents.get(search.clone(), recent::LONGEST, finding).await
    }
}

async fn find(
    cluster: &Cluster,
    search: &DependentSearch,
    deadline: Instant,
) -> Result<Dependents, ReadError> {
    let kinds = kinds_to_list(cluster, search, deadline).await?;
    let lists: Vec<_> =
        kinds.iter().map(|kind| list(cluster, kind, search, deadline).boxed()).collect();
    let lists: Vec<_> = stream::iter(lists).buffered(AT_ONCE).collect().await;

    // A CRD may have been deleted since the discovery, and its objects with it.
    let has_failed = lists.iter().any(|list| matches!(list, Err(ListError::Failed(_))));
    let still_served =
        if has_failed { kinds_to_list(cluster, search, deadline).await? } else { Vec::new() };
    let is_gone =
        |kind: &Kind| !still_served.iter().any(|served| served.crd_name() == kind.crd_name());

    let mut dependents = Dependents::default();
    let mut links = OwnerLinks::default();
    for (kind, list) in kinds.iter().zip(lists) {
        let objects = match list {
            Ok(objects) => objects,
            Err(ListError::Forbidden(_)) => {
                dependents.lacks_claims |= kind.kind == CLAIMS.0;
                continue;
            }
            Err(ListError::Failed(_)) if is_gone(kind) => continue,
            Err(ListError::Failed(why)) => return Err(why),
        };

        for ListedObject { uid, owned } in objects {
            let owners = owned.iter().flat_map(|metadata| metadata.owner_references.clone());
            links.0.insert(uid, Ok(owners.collect()));
            dependents.objects.extend(owned.map(|metadata| OwnedObject {
                api_version: kind.api_version.clone(),
                kind: kind.kind.clone(),
                plural: kind.resource.plural.clone(),
                metadata: *metadata,
                owners: OwnerChain::default(),
            }));
        }
    }

    // Each owner that no list has shown costs a read, so only the objects that matter most get one.
    let is_traced = |object: &Live<'_>| {
        object.may_have_to_stay()
            || (search.kinds == SearchedKinds::All && object.has_finalizer_of_an_operator())
    };
    let traced: Vec<_> =
        dependents.objects.iter().map(OwnedObject::live).filter(is_traced).collect();
    links.complete(cluster, &traced, deadline).await;

    for object in &mut dependents.objects {
        object.owners = links.chain(&object.metadata).0;
    }
    Ok(dependents)
}

async fn kinds_to_list(
    cluster: &Cluster,
    search: &DependentSearch,
    deadline: Instant,
) -> Result<Vec<Kind>, ReadError> {
    let core = if search.kinds == SearchedKinds::Claims { &[CLAIMS][..] } else { &WITH_DATA };
    let mut kinds: Vec<Kind> =
        core.iter().map(|(kind, plural)| Kind::built_in("v1", kind, plural)).collect();
    if search.kinds != SearchedKinds::All {
        return Ok(kinds);
    }

    let mut groups = listing::groups_at(cluster, aggregated::CORE, deadline).await?;
    groups.extend(listing::groups_at(cluster, aggregated::NAMED, deadline).await?);

    // The garbage collector cannot see the objects of an API that is down either.
    let served = groups.iter().flat_map(|group| listing::kinds_in(group).unwrap_or_default());
    kinds.extend(served.filter(|kind| {
        let is_short_lived = !is_custom(&kind.api_version) && SHORT_LIVED.contains(&&*kind.kind);
        let may_be_owned = kind.resource.namespaced || search.namespace.is_empty();
        may_be_owned && !is_short_lived && !holds_data(kind)
    }));
    Ok(kinds)
}

fn holds_data(kind: &Kind) -> bool {
    kind.api_version == "v1" && WITH_DATA.iter().any(|(name, _)| *name == kind.kind)
}

/// What is kept of a listed object.
struct ListedObject {
    uid: String,
    /// Set if the object has owners. Otherwise it is only the end of a chain.
    owned: Option<Box<Metadata>>,
}

/// Lists a kind. A failure is tried once more, since a server may just have restarted.
async fn list(
    cluster: &Cluster,
    kind: &Kind,
    search: &DependentSearch,
    deadline: Instant,
) -> Result<Vec<ListedObject>, ListError> {
    let deadline =
        if holds_data(kind) { deadline } else { deadline.min(Instant::now() + LONGEST_LIST) };
    let keep = |metadata: Metadata| ListedObject {
        uid: metadata.uid.clone(),
        owned: if metadata.owner_references.is_empty() {
            None
        } else {
            Some(metadata.without_long_annotations().into())
        },
    };

    let attempt = || listing::list(cluster, kind, &search.namespace, deadline, keep, |_| false);
    let listed = match attempt().await {
        Err(error @ ListError::Failed(_)) if !error.blames_conversion() => attempt().await,
        listed => listed,
    };
    Ok(listed?.items)
}

/// The owners of each object by its uid, or why the object could not be read.
#[derive(Default)]
struct OwnerLinks(HashMap<String, Result<Vec<OwnerReference>, ReadError>>);

impl OwnerLinks {
    /// Reads the owners of these objects that are not known yet, and then their owners.
    async fn complete(&mut self, cluster: &Cluster, objects: &[Live<'_>], deadline: Instant) {
        loop {
            let mut unknown = HashMap::new();
            for object in objects {
                for owner in self.chain(object.metadata).1 {
                    unknown.insert(owner.uid.clone(), (owner, object.metadata.namespace.clone()));
                }
            }
            if unknown.is_empty() {
                return;
            }

            let reads = unknown.into_iter().map(|(uid, (owner, namespace))| async move {
                let read = owners::read(cluster, &owner, &namespace, deadline).await;
                (uid, read.map(|found| found.unwrap_or_default().owner_references))
            });
            let reads: Vec<_> = reads.map(|read| read.boxed()).collect();
            self.0.extend(stream::iter(reads).buffered(AT_ONCE).collect::<Vec<_>>().await);
        }
    }

    /// Returns the chain of an object as far as it is known, and the owners at which it breaks off.
    fn chain(&self, object: &Metadata) -> (OwnerChain, Vec<OwnerReference>) {
        let mut pending: Vec<_> = object.owner_references.iter().collect();
        let mut chain = OwnerChain { has_branches: pending.len() > 1, ..OwnerChain::default() };
        let mut seen = HashSet::new();
        let mut unknown = Vec::new();

        while let Some(owner) = pending.pop() {
            if !seen.insert(&owner.uid) || seen.len() > MOST_OWNERS {
                continue;
            }
            chain.uids.push(owner.uid.clone());

            match self.0.get(&owner.uid) {
                // What a pod owns is scratch space, which is deleted whenever the pod is replaced.
                _ if owner.kind == "Pod" => {}
                Some(Ok(owners)) => {
                    chain.has_branches |= owners.len() > 1;
                    pending.extend(owners);
                }
                Some(Err(why)) => chain.unread = Some(why.to_string()),
                None => unknown.push(owner.clone()),
            }
        }
        (chain, unknown)
    }
}
