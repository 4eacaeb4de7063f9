//! Watches for the end of objects whose deletion takes time, because of finalizers or a grace
//! period. There is one watch per kind and namespace, shared by all waits of the run.
//!
//! The watch has no label selector: with one, an object that only loses the label is reported as
//! deleted. It starts at the resource version at which the first object was marked for deletion, so
//! it does not send the objects that exist.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use super::{
    Cluster,
    watch::{self, ObjectEvent, WatchStart},
};
use crate::{
    kubernetes::client::discovery::Resource, policy::responses::classify::Subject,
    wire::IdentityItem,
};

/// Maximum number of watches per cluster. An API server accepts a hundred concurrent requests per
/// connection.
const MOST: usize = 50;

/// The watches of one cluster.
#[derive(Default)]
pub(super) struct DeletionWatches {
    /// By API version, plural and namespace.
    watches: Mutex<BTreeMap<[String; 3], DeletionWatch>>,
}

struct DeletionWatch {
    seen: Arc<Mutex<ObservedDeletions>>,
    _task: AbortOnDropHandle<()>,
}

/// The deletions that a watch has shown.
#[derive(Default)]
struct ObservedDeletions {
    /// Resource version since which no deletion has been missed.
    since: u64,
    /// UIDs of deleted objects that nobody has waited for.
    deleted: HashSet<String>,
    /// Waits by UID.
    waits: HashMap<String, oneshot::Sender<()>>,
    /// Whether the watch has ended and shows no more deletions.
    has_ended: bool,
}

/// A wait for the end of one object.
pub(super) struct DeletionWait {
    /// Resolves when the object is gone. The result is an error if the watch ends first.
    pub(super) ended: oneshot::Receiver<()>,
    /// Whether the object may have ended before the watch began. If so, the caller has to read the
    /// object once. The watch shows everything that happens after that read.
    pub(super) may_be_missed: bool,
}

impl DeletionWatches {
    /// Returns a wait for the end of the object with this UID, which still existed at resource
    /// version `version`. `None` if there is no watch, so that the caller has to read the object
    /// until it is gone.
    pub(super) fn end_of(
        &self,
        cluster: &Cluster,
        subject: &Subject<'_>,
        resource: &Resource,
        uid: &str,
        version: &str,
    ) -> Option<DeletionWait> {
        let version = version.parse().ok()?;
        let key = [subject.api_version, &resource.plural, subject.namespace].map(str::to_owned);

        let mut watches = self.watches.lock();
        if watches.len() >= MOST && !watches.contains_key(&key) {
            return None;
        }

        let watch = watches
            .entry(key)
            .or_insert_with(|| DeletionWatch::open(cluster, subject, resource, version));
        watch.seen.lock().end_of(uid, version)
    }
}

impl DeletionWatch {
    fn open(cluster: &Cluster, subject: &Subject<'_>, resource: &Resource, since: u64) -> Self {
        let seen =
            Arc::new(Mutex::new(ObservedDeletions { since, ..ObservedDeletions::default() }));
        let shared = seen.clone();
        let start = WatchStart::After(since.to_string());
        let task = watch::spawn(cluster, subject, resource, start, move |event| match event {
            ObjectEvent::Changed(_) => {}
            ObjectEvent::Deleted(IdentityItem { metadata }) => shared.lock().delete(metadata.uid),
            ObjectEvent::Ended => shared.lock().end(),
        });
        Self { seen, _task: task }
    }
}

impl ObservedDeletions {
    /// Returns a wait for an object that still existed at `version`. `None` if the watch has ended.
    fn end_of(&mut self, uid: &str, version: u64) -> Option<DeletionWait> {
        if self.has_ended {
            return None;
        }

        let (sender, ended) = oneshot::channel();
        if self.deleted.remove(uid) {
            sender.send(()).ok()?;
            return Some(DeletionWait { ended, may_be_missed: false });
        }

        self.waits.insert(uid.to_owned(), sender);
        // Responses to concurrent requests may arrive in another order than the API server carried
        // them out.
        Some(DeletionWait { ended, may_be_missed: version < self.since })
    }

    fn delete(&mut self, uid: String) {
        match self.waits.remove(&uid) {
            // The wait may have been cancelled.
            Some(wait) => wait.send(()).unwrap_or_default(),
            None => drop(self.deleted.insert(uid)),
        }
    }

    fn end(&mut self) {
        self.has_ended = true;
        self.waits.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_with_its_object_whichever_comes_first() {
        let mut seen = ObservedDeletions { since: 10, ..ObservedDeletions::default() };
        let mut later = seen.end_of("later", 10).unwrap();
        let mut other = seen.end_of("other", 12).unwrap();
        seen.delete("earlier".into());
        seen.delete("later".into());
        assert_eq!(seen.end_of("earlier", 11).unwrap().ended.try_recv(), Ok(()));
        assert_eq!(later.ended.try_recv(), Ok(()));
        assert_eq!(other.ended.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }

    #[test]
    fn deletion_that_may_have_been_missed_is_marked() {
        let mut seen = ObservedDeletions { since: 10, ..ObservedDeletions::default() };
        assert!(
            seen.end_of("a", 9).unwrap().may_be_missed,
            "it may have ended before the watch began"
        );
        let mut waits = seen.end_of("b", 10).unwrap();
        assert!(!waits.may_be_missed);
        seen.end();
        assert_eq!(waits.ended.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        assert!(seen.end_of("c", 11).is_none());
    }
}
