//! Shares one search among the deletions that need it at about the same time.

use std::{collections::HashMap, hash::Hash, sync::Arc};

use crate::kubernetes::client::read_error::ReadError;
use tokio::{
    sync::Mutex,
    time::{Duration, Instant},
};

/// Shortest and longest time for which a result is used again.
const SHORTEST: Duration = Duration::from_secs(2);
pub(crate) const LONGEST: Duration = Duration::from_secs(60);
/// Time for which a failure is used again.
const OF_FAILURE: Duration = Duration::from_millis(200);
/// A search that took long is used for this many times as long, so that a large undeploy does not
/// spend its time on lists.
const REUSE_FACTOR: u32 = 50;

/// The searches of a run on one cluster.
pub(super) struct RecentSearches<K, T>(Mutex<HashMap<K, SharedSearch<T>>>);

type SharedSearch<T> = Arc<Mutex<Option<FinishedSearch<T>>>>;

struct FinishedSearch<T> {
    result: Result<Arc<T>, ReadError>,
    ended: Instant,
    usable_for: Duration,
}

impl<K, T> Default for RecentSearches<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, T> RecentSearches<K, T> {
    /// Returns a recent result that is younger than `max_age`, or else awaits `search`.
    pub(super) async fn get(
        &self,
        key: K,
        max_age: Duration,
        search: impl Future<Output = Result<T, ReadError>>,
    ) -> Result<Arc<T>, ReadError> {
        let shared = self.0.lock().await.entry(key).or_default().clone();
        let mut last = shared.lock().await;
        if let Some(FinishedSearch { result, ended, usable_for }) = &*last
            && ended.elapsed() < max_age.min(*usable_for)
        {
            return result.clone();
        }

        let began = Instant::now();
        let result = Box::pin(search).await.map(Arc::new);
        let usable_for = match result {
            Ok(_) => (began.elapsed() * REUSE_FACTOR).clamp(SHORTEST, LONGEST),
            Err(_) => OF_FAILURE,
        };
        *last = Some(FinishedSearch { result: result.clone(), ended: Instant::now(), usable_for });
        result
    }
}
