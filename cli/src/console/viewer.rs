//! The calls for one request, with the credentials of whoever has sent it.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use http::HeaderValue;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{DeploymentFilter, ExecutorServiceGetCapabilitiesResponse};
use tokio::sync::Semaphore;
use tonic::Status;

use super::{
    problem::Problem,
    readings::{Pace, Readings},
};
use crate::{
    client::{
        connect::{Executor, MOST_LISTED, check_release},
        records,
    },
    view::overview::{Cluster, Listing},
};

/// For what the executor has in its store.
pub(super) const OF_STORE: Pace =
    Pace { pause: Duration::from_millis(500), patience: Duration::from_secs(2) };
/// For what takes requests to a cluster.
pub(super) const OF_CLUSTER: Pace =
    Pace { pause: Duration::from_secs(5), patience: Duration::from_millis(400) };
const OF_CONSTANT: Pace =
    Pace { pause: Duration::from_secs(10), patience: Duration::from_millis(800) };
/// In a large fleet, the pause between two lists of a cluster is this long for each cluster.
const PAUSE_PER_CLUSTER: Duration = Duration::from_millis(50);

/// Number of clusters that are listed at the same time. A connection to a server carries 256 calls,
/// and clusters that hang must leave some for the other pages.
const LISTS_AT_ONCE: usize = 224;

/// Where all pages get their data.
pub(super) struct Source {
    executor: Executor,
    /// Empty for all that the executor has.
    contexts: Vec<String>,
    namespace: String,
    readings: Readings,
    places_for_lists: Arc<Semaphore>,
}

pub(super) struct Viewer {
    source: Arc<Source>,
    pub(super) executor: Arc<Executor>,
    /// The digest of the token, which is part of every key. Two users share no reading, since the
    /// executor may tell them different things.
    user: String,
    capabilities: ExecutorServiceGetCapabilitiesResponse,
    /// The age of the oldest value that the page has got.
    age: Mutex<Duration>,
}

impl Source {
    pub(super) fn new(executor: &Executor, contexts: Vec<String>, namespace: String) -> Self {
        Self {
            executor: executor.with_token(None),
            contexts,
            namespace,
            readings: Readings::default(),
            places_for_lists: Arc::new(Semaphore::new(LISTS_AT_ONCE)),
        }
    }

    /// Asks the executor on every request, so that no reading outlives a token or the connection.
    pub(super) async fn viewer(
        self: &Arc<Self>,
        token: Option<HeaderValue>,
    ) -> Result<Viewer, Problem> {
        let user = token.as_ref().map(|token| format!("{:x}", Sha256::digest(token)));
        let executor = self.executor.with_token(token);

        let capabilities = executor.capabilities().await?;
        check_release("--executor", &capabilities.version)?;

        let viewer = Viewer {
            source: self.clone(),
            executor: Arc::new(executor),
            user: user.unwrap_or_default(),
            capabilities,
            age: Mutex::default(),
        };
        if !viewer.user.is_empty() && !viewer.has_feature("callers") {
            return Err(Problem::TokensUnchecked);
        }
        Ok(viewer)
    }

    pub(super) fn sweep(&self) {
        self.readings.sweep();
    }
}

impl Viewer {
    pub(super) fn has_feature(&self, feature: &str) -> bool {
        self.capabilities.features.iter().any(|known| known == feature)
    }

    /// Returns the age of the oldest data that has been read for the page.
    pub(super) fn age(&self) -> Duration {
        *self.age.lock()
    }

    /// Returns what `read` gives, or has given for the same type, key and user a short time ago.
    pub(super) async fn read<T, F>(
        &self,
        key: &[&str],
        pace: Pace,
        read: impl FnOnce(Arc<Executor>, Option<Arc<T>>) -> F,
    ) -> Result<Arc<T>, Problem>
    where
        T: Send + Sync + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let read = |before| read(self.executor.clone(), before);
        let (value, age) = self.source.readings.get(self.key(key), pace, read).await?;

        let mut oldest = self.age.lock();
        *oldest = age.max(*oldest);
        Ok(value)
    }

    /// Does the same for a value that has another key once it changes, such as the diff of a dry
    /// run. It has no age, and is read again only to check the permission.
    pub(super) async fn read_constant<T, F>(
        &self,
        key: &[&str],
        read: impl FnOnce(Arc<Executor>) -> F,
    ) -> Result<Arc<T>, Problem>
    where
        T: Send + Sync + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let read = |_| read(self.executor.clone());
        let (value, _) = self.source.readings.get(self.key(key), OF_CONSTANT, read).await?;
        Ok(value)
    }

    /// Has the next [`read`](Self::read) of this type and key ask the executor.
    pub(super) fn forget<T: 'static>(&self, key: &[&str]) {
        self.source.readings.forget::<T>(self.key(key));
    }

    fn key(&self, parts: &[&str]) -> Vec<String> {
        [self.user.as_str()].iter().chain(parts).map(|&part| part.to_owned()).collect()
    }

    fn contexts(&self) -> Vec<&String> {
        let usable = &self.capabilities.contexts;
        let named = &self.source.contexts;
        if named.is_empty() {
            usable.iter().collect()
        } else if self.user.is_empty() {
            named.iter().collect()
        } else {
            // The API would not tell this user that the other clusters exist.
            named.iter().filter(|name| usable.contains(name)).collect()
        }
    }

    /// Says what the console does not show of the executor's clusters.
    pub(super) fn what_is_left_out(&self) -> Vec<String> {
        let usable = &self.capabilities.contexts;
        let Source { contexts: named, namespace, .. } = &*self.source;
        let mut notes = Vec::new();

        if named.is_empty() && usable.len() >= MOST_LISTED {
            notes.push(format!(
                "Only the first {MOST_LISTED} contexts are shown. --context names others."
            ));
        } else if !named.is_empty() && usable.iter().any(|name| !named.contains(name)) {
            notes.push(
                "The kubeconfig has further contexts, which the console shows if it is started \
                 with --all-contexts."
                    .into(),
            );
        }
        if !namespace.is_empty() {
            notes.push(format!("Only namespace {namespace} is shown."));
        }
        notes
    }

    /// Lists the deployments of each cluster whose name is `wanted`. Each has a call of its own,
    /// since one call answers for its clusters in their order.
    pub(super) async fn clusters(&self, wanted: impl Fn(&str) -> bool) -> Vec<Cluster> {
        let mut contexts = self.contexts();
        let of_fleet = PAUSE_PER_CLUSTER * u32::try_from(contexts.len()).unwrap_or(u32::MAX);
        let pace = Pace { pause: OF_CLUSTER.pause.max(of_fleet), ..OF_CLUSTER };
        contexts.retain(|name| wanted(name));

        join_all(contexts.into_iter().map(|name| self.cluster(name, pace))).await
    }

    async fn cluster(&self, name: &str, pace: Pace) -> Cluster {
        let read = |executor, _| {
            let filter = DeploymentFilter {
                clusters: vec![name.to_owned()],
                namespace: self.source.namespace.clone(),
                ..Default::default()
            };
            list(executor, filter, self.source.places_for_lists.clone())
        };

        let listing = self.read(&[name], pace, read).await.map_err(|problem| cause(&problem));
        Cluster { name: name.to_owned(), listing }
    }
}

/// Says why a read of a cluster has given nothing.
pub(super) fn cause(problem: &Problem) -> String {
    match problem {
        Problem::Pending => "The cluster has not answered yet.".into(),
        other => other.text(),
    }
}

async fn list(
    executor: Arc<Executor>,
    filter: DeploymentFilter,
    places: Arc<Semaphore>,
) -> Result<Listing, Status> {
    let _place = places.acquire().await;

    let mut listing = Listing::default();
    for response in records::responses(&executor, filter).await? {
        if !response.error.is_empty() {
            return Err(Status::failed_precondition(response.error));
        }
        listing.records.extend(response.deployment.map(Into::into));
        listing.warning += &response.warning;
    }
    Ok(listing)
}
