//! Cache of reviews, and the limits on reviews in progress.
//!
//! Anybody can send any number of invalid tokens. So denials are kept apart from grants, and the
//! renewal of a grant does not wait in the same queue as the review of an unknown key.

use std::{collections::HashMap, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::future::{BoxFuture, FutureExt as _, Shared};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

use super::Error;

/// Maximum number of grants, and of denials. On an executor with 200 contexts, one caller can have
/// 1,000 denials.
const ENTRIES: usize = 65_536;
/// Maximum time for which a denial is reused, so that a new permission works soon.
const DENIAL_LIFETIME: Duration = Duration::from_secs(5);
/// Maximum number of requests in progress for renewals, and for unknown keys.
const REQUESTS: usize = 8;
/// Number of pending reviews from which on the review of an unknown key is refused.
const WAITING: usize = 1024;
/// Time limit for a review, including its wait in the queue.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Digest of what is reviewed, so that the cache holds no tokens.
pub(super) type ReviewCacheKey = [u8; 32];

pub(super) fn key(subject: &[u8]) -> ReviewCacheKey {
    let mut key = ReviewCacheKey::default();
    key.copy_from_slice(digest(&SHA256, subject).as_ref());
    key
}

/// Result of a review: `Some` is a grant, `None` a denial. Errors are not cached.
type ReviewResult<T> = Result<Option<T>, Error>;

pub(super) struct Cache<T> {
    lifetime: Duration,
    renewals: Semaphore,
    unknown: Semaphore,
    state: Mutex<ReviewCacheState<T>>,
}

struct ReviewCacheState<T> {
    /// Expired grants stay, only to recognise renewals.
    grants: Entries<T>,
    denials: Entries<()>,
    pending: HashMap<ReviewCacheKey, Shared<BoxFuture<'static, ReviewResult<T>>>>,
}

impl<T: Clone + Send + Sync + 'static> Cache<T> {
    pub(super) fn new(lifetime: Duration) -> Arc<Self> {
        let state = ReviewCacheState {
            grants: Entries(HashMap::new()),
            denials: Entries(HashMap::new()),
            pending: HashMap::new(),
        };
        let renewals = Semaphore::new(REQUESTS);
        let unknown = Semaphore::new(REQUESTS);
        Arc::new(Self { lifetime, renewals, unknown, state: Mutex::new(state) })
    }

    /// Reports whether the last response for a key was a denial, and is younger than the lifetime
    /// of a grant.
    pub(super) fn was_denied(&self, key: &ReviewCacheKey) -> bool {
        self.state.lock().denials.younger_than(self.lifetime, key).is_some()
    }

    /// Returns the cached response for a key. Without one, waits for the review in progress for
    /// that key, or else starts `review`.
    pub(super) async fn get(
        self: &Arc<Self>,
        key: ReviewCacheKey,
        review: impl Future<Output = ReviewResult<T>> + Send + 'static,
    ) -> ReviewResult<T> {
        let pending = {
            let mut state = self.state.lock();
            if let Some(grant) = state.grants.younger_than(self.lifetime, &key) {
                return Ok(Some(grant.clone()));
            }
            if state.denials.younger_than(self.lifetime.min(DENIAL_LIFETIME), &key).is_some() {
                return Ok(None);
            }

            let renewal = state.grants.0.contains_key(&key);
            if !renewal && state.pending.len() >= WAITING && !state.pending.contains_key(&key) {
                return Err(Error::Unavailable(
                    "too many reviews are waiting for the auth cluster".to_owned(),
                ));
            }

            let pending = state.pending.entry(key).or_insert_with(|| {
                // The review runs in a task, so that it ends and frees its place even if all its
                // callers have left.
                let task = tokio::spawn(Arc::clone(self).review(key, renewal, review.boxed()));
                task.map(|ended| ended.unwrap_or_else(|_| Err(interrupted()))).boxed().shared()
            });
            pending.clone()
        };
        pending.await
    }

    async fn review(
        self: Arc<Self>,
        key: ReviewCacheKey,
        renewal: bool,
        review: BoxFuture<'static, ReviewResult<T>>,
    ) -> ReviewResult<T> {
        // The age of a response counts from the request: a right can be revoked while the response
        // is on its way.
        let asked = Instant::now();
        let queue = if renewal { &self.renewals } else { &self.unknown };
        let response = timeout(TIME_LIMIT, async {
            let _permit = queue.acquire().await;
            AssertUnwindSafe(review).catch_unwind().await.unwrap_or_else(|_| Err(interrupted()))
        });
        let response = response.await.unwrap_or_else(|_| Err(timed_out()));
        crate::metrics::reviewed(1, response.is_ok());

        let mut state = self.state.lock();
        state.pending.remove(&key);
        match &response {
            Ok(Some(grant)) => {
                state.denials.0.remove(&key);
                state.grants.insert(key, asked, grant.clone());
            }
            Ok(None) => {
                state.grants.0.remove(&key);
                state.denials.insert(key, asked, ());
            }
            Err(_) => {}
        }
        response
    }
}

fn interrupted() -> Error {
    Error::Unavailable("the review was interrupted".to_owned())
}

fn timed_out() -> Error {
    Error::Unavailable(format!("the auth cluster did not answer within {TIME_LIMIT:?}"))
}

/// At most [`ENTRIES`] values, each with the time of its review.
struct Entries<T>(HashMap<ReviewCacheKey, (Instant, T)>);

impl<T> Entries<T> {
    fn younger_than(&self, age: Duration, key: &ReviewCacheKey) -> Option<&T> {
        self.0.get(key).filter(|(asked, _)| asked.elapsed() < age).map(|(_, value)| value)
    }

    fn insert(&mut self, key: ReviewCacheKey, asked: Instant, value: T) {
        if self.0.len() >= ENTRIES {
            // The older half is removed at once, so that this pass over all entries is rare.
            let mut times: Vec<_> = self.0.values().map(|(asked, _)| *asked).collect();
            let median = *times.select_nth_unstable(ENTRIES / 2).1;
            self.0.retain(|_, (asked, _)| *asked > median);
        }
        self.0.insert(key, (asked, value));
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn numbered(number: usize) -> ReviewCacheKey {
        key(&number.to_be_bytes())
    }

    #[tokio::test]
    async fn denials_are_bounded_and_evict_no_grant() {
        let cache = Cache::new(HOUR);
        cache.get(key(b"known"), ready(Ok(Some(1)))).await.unwrap();
        for number in 0..ENTRIES + 10 {
            assert_eq!(cache.get(numbered(number), ready(Ok(None))).await.unwrap(), None);
        }
        assert!(cache.state.lock().denials.0.len() <= ENTRIES);
        assert!(cache.state.lock().pending.is_empty());
        assert_eq!(cache.get(key(b"known"), ready(Ok(Some(2)))).await.unwrap(), Some(1));
    }

    #[tokio::test]
    async fn a_denial_is_reused_for_a_shorter_time_than_a_grant() {
        let cache = Cache::new(HOUR);
        let asked = Instant::now() - DENIAL_LIFETIME;
        cache.state.lock().grants.insert(key(b"granted"), asked, 1);
        cache.state.lock().denials.insert(key(b"denied"), asked, ());
        assert_eq!(cache.get(key(b"granted"), ready(Ok(Some(2)))).await.unwrap(), Some(1));
        assert_eq!(cache.get(key(b"denied"), ready(Ok(Some(2)))).await.unwrap(), Some(2));
    }

    #[tokio::test]
    async fn a_full_queue_refuses_unknown_keys_but_not_renewals() {
        let cache = Cache::new(Duration::ZERO);
        cache.get(key(b"known"), ready(Ok(Some(1)))).await.unwrap();
        for number in 0..WAITING {
            assert!(cache.get(numbered(number), pending()).now_or_never().is_none());
        }
        assert!(matches!(
            cache.get(key(b"new"), pending()).now_or_never(),
            Some(Err(Error::Unavailable(_)))
        ));
        assert_eq!(cache.get(key(b"known"), ready(Ok(Some(2)))).await.unwrap(), Some(2));
    }
}
