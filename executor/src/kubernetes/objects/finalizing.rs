//! Finds the objects that an operator still has to finalize. If the operator is deleted first, they
//! stay Terminating for ever, and so do their CRD and their Namespace.

use std::{
    collections::{BTreeSet, HashSet},
    sync::{Mutex, MutexGuard},
};

use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::Instant;

use super::{
    Cluster,
    listing::{self, Kind},
    owners,
};
use crate::{
    plan::kind::group,
    policy::deletion::{Live, owned::OwnedObject},
    wire::{Metadata, OwnerReference},
};

/// Number of concurrent lists.
const AT_ONCE: usize = 16;

/// What the deletions of custom resources on one cluster have set in motion.
#[derive(Default)]
pub(crate) struct Finalizing(Mutex<StartedDeletions>);

#[derive(Default)]
struct StartedDeletions {
    /// Number of custom resources that were deleted.
    count: usize,
    /// The objects with finalizers that they owned, until they are seen to be gone.
    owned: Vec<FinalizedObject>,
}

#[derive(Clone)]
struct FinalizedObject {
    label: String,
    namespace: String,
    reference: OwnerReference,
}

impl Finalizing {
    /// Notes that a custom resource was deleted, which owned some of the `candidates`.
    pub(super) fn deleted(&self, owner: Live<'_>, candidates: &[OwnedObject]) {
        let going = candidates.iter().filter(|owned| {
            owned.is_owned_by(owner)
                && !owned.owners.has_branches
                && owned.live().has_finalizer_of_an_operator()
        });

        let mut started = self.lock();
        started.count += 1;
        started.owned.extend(going.map(FinalizedObject::of));
    }

    /// Returns the number of custom resources that the run has deleted.
    pub(crate) fn deletions(&self) -> usize {
        self.lock().count
    }

    fn lock(&self) -> MutexGuard<'_, StartedDeletions> {
        self.0.lock().expect("nothing panics while it holds the lock")
    }
}

impl FinalizedObject {
    fn of(owned: &OwnedObject) -> Self {
        let reference = OwnerReference {
            api_version: owned.api_version.clone(),
            kind: owned.kind.clone(),
            name: owned.metadata.name.clone(),
            uid: owned.metadata.uid.clone(),
        };
        Self { label: owned.live().label(), namespace: owned.metadata.namespace.clone(), reference }
    }
}

/// Names an object that a deleted custom resource has owned, and that is still there.
pub(crate) async fn of_deleted_owners(cluster: &Cluster, deadline: Instant) -> Option<String> {
    loop {
        let object = cluster.finalizing.lock().owned.last().cloned()?;
        let FinalizedObject { label, namespace, reference } = object;
        if let Ok(Some(_)) = owners::read(cluster, &reference, &namespace, deadline).await {
            return Some(label);
        }

        cluster.finalizing.lock().owned.retain(|other| other.reference.uid != reference.uid);
    }
}

/// Returns the kinds that the cluster serves for CRDs with these names.
pub(crate) async fn kinds_of(
    cluster: &Cluster,
    crds: &BTreeSet<&str>,
    deadline: Instant,
) -> Vec<Kind> {
    if crds.is_empty() {
        return Vec::new();
    }

    let (mut kinds, _) = listing::all_kinds(cluster, deadline).await;
    kinds.retain(|kind| crds.contains(&*format!("{}.{}", kind.resource.plural, kind.group())));
    kinds
}

/// Names an object of these kinds, in any namespace, that waits for its operator or is about to.
/// `is_removed` reports whether the run has deleted the object with a uid. Kinds that cannot be
/// listed are left out.
pub(crate) async fn of_kinds(
    cluster: &Cluster,
    kinds: &[Kind],
    is_removed: &(dyn Fn(&str) -> bool + Sync),
    deadline: Instant,
) -> Option<String> {
    let lists: Vec<_> = kinds
        .iter()
        .map(|kind| listing::list(cluster, kind, "", deadline, essentials, |_| false).boxed())
        .collect();
    let lists: Vec<_> = stream::iter(lists).buffered(AT_ONCE).collect().await;

    let listed: Vec<(&Kind, Vec<Metadata>)> =
        kinds.iter().zip(lists).filter_map(|(kind, list)| Some((kind, list.ok()?.items))).collect();
    first_unfinalized(&listed, is_removed)
}

fn essentials(metadata: Metadata) -> Metadata {
    let Metadata { name, namespace, uid, finalizers, owner_references, .. } = metadata;
    let deletion_timestamp = metadata.deletion_timestamp;
    Metadata {
        name,
        namespace,
        uid,
        finalizers,
        owner_references,
        deletion_timestamp,
        ..Metadata::default()
    }
}

/// Names the first object with a finalizer that is terminating, or whose owners are all going. The
/// garbage collector takes its time for each link of a chain.
fn first_unfinalized(
    listed: &[(&Kind, Vec<Metadata>)],
    is_removed: &dyn Fn(&str) -> bool,
) -> Option<String> {
    let objects: Vec<Live<'_>> = listed
        .iter()
        .flat_map(|(Kind { api_version, kind, resource }, items)| {
            items.iter().map(|metadata| Live {
                api_version,
                kind,
                plural: &resource.plural,
                metadata,
            })
        })
        .collect();
    let kinds: HashSet<_> = listed.iter().map(|(kind, _)| (kind.group(), &*kind.kind)).collect();
    let staying_at_first = objects.iter().filter(|object| !object.is_terminating());
    let mut staying: HashSet<&str> = staying_at_first.map(|object| &*object.metadata.uid).collect();

    loop {
        let is_going = |owner: &OwnerReference| {
            let is_listed = kinds.contains(&(group(&owner.api_version), &*owner.kind));
            is_removed(&owner.uid) || (is_listed && !staying.contains(&*owner.uid))
        };
        let orphans: Vec<&str> = objects
            .iter()
            .map(|object| object.metadata)
            .filter(|object| staying.contains(&*object.uid) && !object.owner_references.is_empty())
            .filter(|object| object.owner_references.iter().all(is_going))
            .map(|object| &*object.uid)
            .collect();
        if orphans.is_empty() {
            break;
        }
        for uid in orphans {
            staying.remove(uid);
        }
    }

    let mut going = objects.iter().filter(|object| !staying.contains(&*object.metadata.uid));
    going.find(|object| object.has_finalizer_of_an_operator()).map(Live::label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::client::discovery::Resource;

    fn task(name: &str, owners: &[(&str, &str)], finalizers: &[&str]) -> Metadata {
        let reference = |&(kind, uid): &(&str, &str)| OwnerReference {
            api_version: "a.example/v1".into(),
            kind: kind.into(),
            name: uid.into(),
            uid: uid.into(),
        };
        Metadata {
            name: name.into(),
            uid: name.into(),
            owner_references: owners.iter().map(reference).collect(),
            finalizers: finalizers.iter().map(|finalizer| (*finalizer).to_owned()).collect(),
            ..Metadata::default()
        }
    }

    fn awaited(tasks: Vec<Metadata>) -> Option<String> {
        let resource = Resource { plural: "tasks".into(), namespaced: false, has_status: false };
        let kind = Kind { api_version: "a.example/v1".into(), kind: "Task".into(), resource };
        first_unfinalized(&[(&kind, tasks)], &|uid| uid == "removed")
    }

    const CLEAN_UP: &[&str] = &["a.example/clean-up"];

    #[test]
    fn object_is_awaited_before_the_garbage_collector_has_reached_it() {
        for root in [("Task", "missing"), ("Order", "removed")] {
            let last = task("last", &[("Task", "link")], CLEAN_UP);
            let link = task("link", &[root], &[]);
            assert_eq!(awaited(vec![last, link]).as_deref(), Some("tasks last"));
        }
    }

    #[test]
    fn object_that_stays_or_needs_no_operator_is_not_awaited() {
        let terminating =
            |object| Metadata { deletion_timestamp: Some("2027-01-01T00:00:00Z".into()), ..object };
        let others = vec![
            task("root", &[], CLEAN_UP),
            task("child", &[("Task", "root")], CLEAN_UP),
            task("shared", &[("Task", "root"), ("Task", "missing")], CLEAN_UP),
            task("of another kind", &[("Order", "unknown")], CLEAN_UP),
            terminating(task("in the foreground", &[], &["foregroundDeletion"])),
        ];
        assert_eq!(awaited(others), None);

        let stuck = terminating(task("stuck", &[], CLEAN_UP));
        assert_eq!(awaited(vec![stuck]).as_deref(), Some("tasks stuck"));
    }
}
