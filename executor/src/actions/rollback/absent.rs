//! Learns from one list, in place of a read for each, that many objects do not exist yet.
//!
//! A list answers only those who have asked before it was sent, so it is as current as their own
//! reads would be.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::{
    actions::{inventory::deadline_of, kind_of, task::ObjectTask},
    kubernetes::objects::listing,
    plan::{ClusterIx, kind::group},
};

/// Number of reads from which a list is worth it.
const MANY: usize = 12;
/// Number of listed objects that cost about as much as one read.
const PER_READ: usize = 8;
/// Time in which the steps that have started together arrive.
const GATHER: Duration = Duration::from_millis(1);

/// A cluster, an apiVersion, a kind and a namespace.
type Collection = (ClusterIx, [String; 3]);
/// The names in a collection, or `None` if each object has to be read.
type CollectionNamesCell = Arc<OnceCell<Option<HashSet<String>>>>;

#[derive(Default)]
pub(super) struct NameListCache {
    /// The next list of each collection; `None` once one has failed or was too long.
    next: Mutex<HashMap<Collection, Option<CollectionNamesCell>>>,
}

impl NameListCache {
    /// Reports whether the object is known not to exist.
    pub(super) async fn lack(&self, task: &ObjectTask<'_>) -> bool {
        let subject = &task.subject;
        let group = group(task.subject.api_version);
        // Aggregated API servers, and proxies for tenants, may leave out of a list what they would
        // let the caller read.
        let is_listed_whole =
            !subject.namespace.is_empty() && (!group.contains('.') || group.ends_with(".k8s.io"));
        if !is_listed_whole || task.cx.plan.steps.len() < MANY {
            return false;
        }
        let collection =
            (task.at, [subject.api_version, subject.kind, subject.namespace].map(String::from));
        let next = self
            .next
            .lock()
            .entry(collection.clone())
            .or_insert_with(|| Some(CollectionNamesCell::default()))
            .clone();
        let Some(next) = next else { return false };
        let names = next.get_or_init(|| Box::pin(self.list(task, collection, &next))).await;
        names.as_ref().is_some_and(|all| !all.contains(subject.name))
    }

    async fn list(
        &self,
        task: &ObjectTask<'_>,
        collection: Collection,
        shared: &CollectionNamesCell,
    ) -> Option<HashSet<String>> {
        tokio::time::sleep(GATHER).await;
        *self.next.lock().get_mut(&collection)?.as_mut()? = CollectionNamesCell::default();
        let reads = Some(Arc::strong_count(shared)).filter(|count| *count >= MANY)?;
        let kind = kind_of(&task.subject, &task.resource);
        let names =
            listing::names(task.cluster, &kind, task.subject.namespace, deadline_of(task.order))
                .await;
        if names.as_ref().is_none_or(|all| all.len() > reads * PER_READ) {
            self.next.lock().insert(collection, None);
        }
        names
    }
}
