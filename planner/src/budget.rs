//! Limits the memory for planning one request.
//!
//! Everything that planning allocates for a request (values, copies made for aliases and
//! references, edges, objects, the response) is drawn from the request's [`Budget`] first. The
//! budget in turn draws from the request's [`Share`] of what all requests may hold. The amounts are
//! estimates on the high side; they need not be exact, because the limit leaves room. Problems and
//! warnings have limits of their own, beyond which they are counted and not listed.
//!
//! A spent budget stays spent. Code that runs into it returns early with any result, and
//! [`crate::plan`] then returns the reason. Planning ends the same way when its caller has gone.
//! There is no clock here: a caller with a time limit calls [`Budget::stop`].

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;
use switchyard_service::budget::{self, Exceeded, Share};

/// Bytes that every request may take, however small it is.
const BASE: u64 = 60_000_000;
/// Further bytes that a request may take for each of its own bytes.
const PER_BYTE: u64 = 28;
/// The same for a request of the process's own user. An object of 50 bytes takes some 5 kB, and
/// nobody else needs the memory.
const PER_OWN_BYTE: u64 = 150;
/// Bytes drawn from the share at once.
const CHUNK: u64 = 64 << 10;

/// Reason why a budget is spent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Spent {
    /// The request needs more than a request of its size may take.
    #[error("planning needs more memory than a request of this size may take")]
    Request,
    /// Other requests hold the memory it needs. It may succeed later.
    #[error("other requests hold the memory that planning needs")]
    Others,
    /// [`Budget::stop`] was called.
    #[error("planning was stopped")]
    Stopped,
}

/// Memory budget of one request.
pub struct Budget {
    /// The request's share of what all requests may hold. `None` for documents that do not come
    /// from a request.
    share: Option<Mutex<Share>>,
    limit: u64,
    /// Bytes spent. Never above `drawn`, unless the budget is spent.
    used: AtomicU64,
    /// Bytes drawn from the share.
    drawn: AtomicU64,
    /// Bytes that aliases and references added to the document.
    expanded: AtomicU64,
    stop: AtomicBool,
    spent: OnceLock<Spent>,
}

/// What a budget had spent at some time.
#[derive(Clone, Copy)]
pub(crate) struct BudgetCheckpoint {
    taken: u64,
    expanded: u64,
}

impl Budget {
    /// Creates the budget of a request whose size is `bytes`. Up to three copies of it are held: as
    /// received, as the decoded message, and as texts with their escapes resolved. If there is no
    /// room for them, the budget is spent from the start.
    pub(crate) fn of_request(bytes: usize, all: &budget::Budget) -> Self {
        // At most half, or the request could not be served even alone.
        let share = all.share((all.total() / 2).saturating_sub(CHUNK as usize));
        let of_document = Self::of_document(bytes);
        let limit = of_document.limit.min(share.most() as u64);
        let budget = Self { share: Some(Mutex::new(share)), limit, ..of_document };
        let _ = budget.spend(bytes.saturating_mul(3));
        budget
    }

    /// Creates the budget of a request that the user of this process makes. It still stops a
    /// downloaded file that expands without end.
    pub(crate) fn of_own_request(bytes: usize) -> Self {
        Self::new(BASE.saturating_add(PER_OWN_BYTE.saturating_mul(bytes as u64)))
    }

    /// Creates the budget for planning a document of `bytes` bytes that does not come from a
    /// request.
    pub fn of_document(bytes: usize) -> Self {
        Self::new(BASE.saturating_add(PER_BYTE.saturating_mul(bytes as u64)))
    }

    /// Creates a budget without a limit, for documents that the operator supplies.
    pub(crate) fn unlimited() -> Self {
        Self::new(u64::MAX)
    }

    fn new(limit: u64) -> Self {
        Self {
            share: None,
            limit,
            used: AtomicU64::new(0),
            drawn: AtomicU64::new(0),
            expanded: AtomicU64::new(0),
            stop: AtomicBool::new(false),
            spent: OnceLock::new(),
        }
    }

    /// Draws bytes from the budget.
    ///
    /// # Errors
    ///
    /// Fails if they are not available, and from then on always.
    // Only one thread at a time spends. Another one may only stop the budget.
    pub(crate) fn spend(&self, bytes: usize) -> Result<(), Spent> {
        let used = self.used.load(Relaxed).saturating_add(bytes as u64);
        self.used.store(used, Relaxed);
        if used <= self.drawn.load(Relaxed) && !self.stop.load(Relaxed) {
            Ok(())
        } else {
            self.draw(used)
        }
    }

    /// Checks that the budget is not spent and planning was not stopped.
    ///
    /// # Errors
    ///
    /// Returns the reason if it is.
    pub fn check(&self) -> Result<(), Spent> {
        self.spend(0)
    }

    /// Counts bytes that an alias or a reference adds to the document against `limit`. Returns
    /// false if that exceeds the limit: a mistake in the design, which can write the values out
    /// instead.
    #[must_use]
    pub(crate) fn expand(&self, bytes: usize, limit: usize) -> bool {
        self.expanded.fetch_add(bytes as u64, Relaxed).saturating_add(bytes as u64) <= limit as u64
    }

    /// Returns the number of bytes that aliases and references have added.
    pub fn expanded(&self) -> usize {
        usize::try_from(self.expanded.load(Relaxed)).unwrap_or(usize::MAX)
    }

    /// Returns the number of bytes spent so far, for [`Self::back_to`].
    pub(crate) fn taken(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Returns to an earlier result of [`Self::taken`], because what was allocated since then has
    /// been freed.
    pub(crate) fn back_to(&self, taken: u64) {
        self.used.fetch_min(taken, Relaxed);
    }

    /// Returns the present state, for [`Self::rewind`].
    pub(crate) fn checkpoint(&self) -> BudgetCheckpoint {
        BudgetCheckpoint { taken: self.taken(), expanded: self.expanded.load(Relaxed) }
    }

    /// Returns to an earlier state, because a document is dropped and read again.
    pub(crate) fn rewind(&self, BudgetCheckpoint { taken, expanded }: BudgetCheckpoint) {
        self.back_to(taken);
        self.expanded.fetch_min(expanded, Relaxed);
    }

    /// Stops planning at its next check. Can be called from any thread.
    pub fn stop(&self) {
        self.stop.store(true, Relaxed);
    }

    /// Returns the number of bytes left.
    pub fn left(&self) -> usize {
        let left = self.limit().saturating_sub(self.used.load(Relaxed));
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// Returns the reason if the budget is spent.
    pub fn spent(&self) -> Option<Spent> {
        self.spent.get().copied()
    }

    #[cold]
    fn draw(&self, used: u64) -> Result<(), Spent> {
        if let Some(spent) = self.spent() {
            return Err(spent);
        }
        let drawn = self.drawn.load(Relaxed);
        let limit = self.limit();
        let why = if self.stop.load(Relaxed) {
            Spent::Stopped
        } else if used > limit {
            Spent::Request
        } else {
            let more = used.div_ceil(CHUNK).saturating_mul(CHUNK).min(limit).saturating_sub(drawn);
            match self.take(more) {
                Ok(()) => {
                    self.drawn.store(drawn + more, Relaxed);
                    return Ok(());
                }
                Err(Exceeded::Request { .. }) => Spent::Request,
                Err(Exceeded::All { .. }) => Spent::Others,
            }
        };
        let _ = self.spent.set(why);
        // From now on every call of `spend` ends up here, even after memory was given back.
        self.stop.store(true, Relaxed);
        Err(why)
    }

    fn take(&self, bytes: u64) -> Result<(), Exceeded> {
        let Some(share) = &self.share else { return Ok(()) };
        share.lock().take(bytes as usize)
    }

    /// Returns the limit in bytes.
    pub fn limit(&self) -> u64 {
        self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_spent_stays_spent() {
        let budget = Budget::of_document(1_000);
        assert_eq!(budget.spend(60_028_000), Ok(()));
        assert_eq!(budget.spend(1), Err(Spent::Request));
        budget.back_to(0);
        assert_eq!(budget.spend(0), Err(Spent::Request));
        assert_eq!(budget.spent(), Some(Spent::Request));
    }

    #[test]
    fn what_is_gone_is_given_back() {
        let budget = Budget::of_document(0);
        let taken = budget.taken();
        assert_eq!(budget.spend(50_000_000), Ok(()));
        budget.back_to(taken);
        assert_eq!(budget.spend(50_000_000), Ok(()));
    }

    #[test]
    fn whoever_asks_for_little_finds_room_beside_any_number_who_ask_for_much() {
        let all = budget::Budget::new(1 << 30);
        let greedy: Vec<_> = (0..10)
            .map(|_| {
                let budget = Budget::of_request(16 << 20, &all);
                while budget.spend(1 << 20).is_ok() {}
                budget
            })
            .collect();
        assert!(greedy.iter().all(|budget| budget.spent().is_some()));
        let modest = Budget::of_request(100_000, &all);
        assert_eq!(modest.check(), Ok(()));
        drop((greedy, modest));
        assert_eq!(all.held(), 0);
    }

    #[test]
    fn a_request_that_would_not_fit_even_alone_is_not_told_to_come_back() {
        let budget = Budget::of_request(16 << 20, &budget::Budget::new(100 << 20));
        assert_eq!(budget.check(), Ok(()));
        while budget.spend(1 << 20).is_ok() {}
        assert_eq!(budget.spent(), Some(Spent::Request));
    }

    #[test]
    fn a_stop_ends_what_is_going_on() {
        let budget = Budget::unlimited();
        assert_eq!(budget.check(), Ok(()));
        budget.stop();
        assert_eq!(budget.check(), Err(Spent::Stopped));
    }
}
