//! The pods of a namespace that have not ended. Pods that were evicted for their own limits are
//! listed too.

use std::{collections::HashMap, sync::Arc};

use serde_json::Value;
use tokio::{
    sync::Mutex,
    time::{Duration, Instant},
};

use super::{
    Cluster,
    listing::{self, Kind, ListError},
};
use crate::{
    policy::readiness::{
        containers::Container,
        pod_health::{self, PodHealth},
    },
    wire::Metadata,
};

/// Time for which a list of pods is cached, since many deletions in one namespace begin together.
pub(crate) const FRESH: Duration = Duration::from_millis(500);

/// A pod that runs, is about to, is shutting down, or was evicted.
pub(crate) struct ListedPod {
    pub(crate) metadata: Metadata,
    /// Restarts of the pod's containers; 0 for the pod of a Job, whose restarts are retries.
    pub(crate) restarts: u64,
    /// The whole pod, if `restarts` is not 0.
    pub(crate) restarted: Option<Value>,
    /// `None` for a pod that is meant to end.
    pub(crate) health: Option<PodHealth>,
}

type PodListResult = Result<Arc<Vec<ListedPod>>, ListError>;

/// The last list of each namespace, with the time of its end.
#[derive(Default)]
pub(super) struct PodListCache(Mutex<HashMap<String, (Instant, PodListResult)>>);

impl Cluster {
    pub(crate) async fn pods(&self, namespace: &str, deadline: Instant) -> PodListResult {
        let mut cache = self.pods.0.lock().await;
        cache.retain(|_, (listed, _)| listed.elapsed() < FRESH);
        if let Some((_, pods)) = cache.get(namespace) {
            return pods.clone();
        }

        let kind = &Kind::built_in("v1", "Pod", "pods");
        let add = |pods: &mut Vec<ListedPod>, pod: &Value| pods.extend(summarize(pod));
        let attempt = || listing::each(self, kind, namespace, deadline, add);
        let listed = match attempt().await {
            Err(ListError::Failed(_)) => attempt().await,
            listed => listed,
        };

        let pods = listed.map(Arc::new);
        cache.insert(namespace.to_owned(), (Instant::now(), pods.clone()));
        pods
    }
}

/// Returns what is kept of a listed pod; `None` if the pod has ended and is of no further interest.
fn summarize(pod: &Value) -> Option<ListedPod> {
    let health = PodHealth::of(pod);
    let has_ended = pod_health::has_ended(pod);
    if has_ended && health.is_none() {
        return None;
    }

    let metadata = Metadata { annotations: Default::default(), ..Metadata::of(pod) };
    if has_ended {
        return Some(ListedPod { metadata, restarts: 0, restarted: None, health });
    }

    let restarts = Container::all(pod).map(Container::restarts).fold(0, u64::saturating_add);
    let restarts = if health.is_some() { restarts } else { 0 };
    let restarted = (restarts > 0).then(|| pod.clone());
    Some(ListedPod { metadata, restarts, restarted, health })
}
