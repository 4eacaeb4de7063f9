//! Limits how many requests are planned at once and how many wait.
//!
//! Planning is CPU-bound, so more requests at once than there are processors would only slow each
//! other down. Large and small requests wait in separate lanes, so that a small one does not wait
//! behind large ones.

use std::{sync::Arc, time::Duration};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Largest size of a small request in bytes. Any request of that size is planned within a fraction
/// of a second.
const SMALL: usize = 256 << 10;
/// Number of requests that may wait in a lane. The memory they hold meanwhile is drawn from the
/// shared budget.
const WAITING: usize = 256;

/// One lane for small requests and one for large ones.
pub(super) struct Lanes {
    small: Lane,
    large: Lane,
    max_wait: Duration,
}

struct Lane {
    working: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Lanes {
    /// Creates lanes that each plan `processors` requests at once.
    pub(super) fn new(processors: usize, max_wait: Duration) -> Self {
        let lane = || Lane {
            working: Arc::new(Semaphore::new(processors)),
            waiting: Semaphore::new(WAITING),
        };
        Self { small: lane(), large: lane(), max_wait }
    }

    /// Waits for permission to plan a request of this size. Returns `None` when too many wait
    /// already or the wait takes too long.
    pub(super) async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let lane = if bytes <= SMALL { &self.small } else { &self.large };
        let _waiting = lane.waiting.try_acquire().ok()?;
        let permit = Arc::clone(&lane.working).acquire_owned();
        tokio::time::timeout(self.max_wait, permit).await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn small_requests_do_not_wait_for_large_ones() {
        let lanes = Lanes::new(1, Duration::from_secs(5));
        let large = lanes.acquire(16 << 20).await.expect("a permit");
        assert!(lanes.acquire(1_000).await.is_some());
        assert!(lanes.acquire(16 << 20).await.is_none());
        drop(large);
        assert!(lanes.acquire(16 << 20).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_behind_too_many_is_reported_at_once() {
        let lanes = Lanes::new(1, Duration::from_secs(5));
        let _held = lanes.acquire(1).await.expect("a permit");
        let mut waiting: Vec<_> = (0..WAITING).map(|_| Box::pin(lanes.acquire(1))).collect();
        for permit in &mut waiting {
            assert!(futures_poll(permit).is_none());
        }
        let start = tokio::time::Instant::now();
        assert!(lanes.acquire(1).await.is_none());
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    fn futures_poll<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        match std::pin::Pin::new(future).poll(&mut context) {
            std::task::Poll::Ready(output) => Some(output),
            std::task::Poll::Pending => None,
        }
    }
}
