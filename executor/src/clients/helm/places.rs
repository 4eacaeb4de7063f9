//! Limits how many charts are worked on at a time: each chart on a cluster takes one place.
//!
//! The limit over all runs bounds the memory. The limits for one caller or run, and for one cluster
//! in a run, keep charts that hang from taking all places. Charts wait for a place in line, and
//! their time limit only begins after that.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::plan::{ClusterIx, Clusters};

/// Places of all runs together. A running helm takes about 100 MiB, and mostly waits.
pub(super) const ALL: usize = 12;
/// Places of one run, or of all runs of one authenticated caller.
pub(super) const OF_RUN: usize = 6;
/// Places of one run for one cluster: a cluster that does not answer leaves room for the others.
const OF_CLUSTER: usize = 4;

/// The places of one run.
pub(crate) struct Places {
    all: Arc<Semaphore>,
    run: Arc<Semaphore>,
    clusters: Clusters<Semaphore>,
}

/// A place that is taken until the value is dropped.
pub(crate) struct HelmPermit<'a>(
    #[expect(dead_code, reason = "held, never read")] [SemaphorePermit<'a>; 3],
);

impl Places {
    pub(super) fn new(all: Arc<Semaphore>, run: Arc<Semaphore>, clusters: usize) -> Self {
        let clusters = (0..clusters).map(|_| Semaphore::new(OF_CLUSTER)).collect();
        Self { all, run, clusters }
    }

    /// Waits for a place for work on a cluster. The narrowest limit comes first, so that nobody
    /// holds a place that others need while waiting.
    pub(crate) async fn take(&self, cluster: ClusterIx) -> HelmPermit<'_> {
        let mut taken = Vec::with_capacity(3);
        for places in [&self.clusters[cluster], &*self.run, &*self.all] {
            taken.push(places.acquire().await.expect("nobody closes it"));
        }
        HelmPermit(taken.try_into().expect("there are three"))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::clients::helm::Helm;

    #[test]
    fn run_leaves_places_to_others_and_a_cluster_to_other_clusters() {
        let helm = Helm::new(switchyard_service::helm::Helm::of_flag(None).unwrap());
        let first = helm.places("", 2);
        let second = helm.places("", 1);
        let take =
            |places: &'static Places, cluster| places.take(ClusterIx::from(cluster)).now_or_never();
        let first: &'static _ = Box::leak(Box::new(first));
        let second: &'static _ = Box::leak(Box::new(second));
        let silent: Vec<_> = (0..20).filter_map(|_| take(first, 0)).collect();
        assert_eq!(silent.len(), OF_CLUSTER);
        let other: Vec<_> = (0..20).filter_map(|_| take(first, 1)).collect();
        assert_eq!(silent.len() + other.len(), OF_RUN);
        assert!(take(second, 0).is_some(), "another run has its place");
        drop(other);
        assert!(take(first, 1).is_some(), "a place is free again");
    }

    #[test]
    fn caller_leaves_places_to_other_callers() {
        let helm = Helm::new(switchyard_service::helm::Helm::of_flag(None).unwrap());
        let runs = ["ann", "ann", "ann", "bob"].map(|caller| helm.places(caller, 1));
        let taken = runs.each_ref().map(|run| {
            (0..20)
                .filter_map(|_| run.take(ClusterIx::from(0_usize)).now_or_never())
                .collect::<Vec<_>>()
        });
        assert_eq!(
            taken.each_ref().map(Vec::len),
            [OF_CLUSTER, OF_RUN - OF_CLUSTER, 0, OF_CLUSTER]
        );
    }
}
