//! Limits for the memory that requests use: one per request, and one for all of them together.
//!
//! A request opens a [`Share`] and counts in it everything that it keeps in memory: the received
//! part of a message, a plan, an expanded document, events, responses. Dropping the share returns
//! all of its bytes to the budget.
//!
//! A request can never hold more than it leaves free. Even if several requests take as much as they
//! can get, there is still room for a new one of ordinary size.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// The bytes that all requests of a process may hold together. Clones share one budget.
#[derive(Debug, Clone)]
pub struct Budget {
    total: usize,
    held: Arc<AtomicUsize>,
}

/// The part of a [`Budget`] that one request holds.
#[derive(Debug)]
pub struct Share {
    budget: Budget,
    most: usize,
    held: usize,
}

/// Reason why a request may not hold more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    /// The request exceeds the limit for one request.
    #[error("the request needs more than {most} bytes of memory, the limit for one request")]
    Request {
        /// The limit, in bytes.
        most: usize,
    },
    /// Other requests leave too little. The same request may succeed later.
    #[error(
        "other requests leave too little memory for this one; the limit for all requests is \
         {total} bytes"
    )]
    All {
        /// The limit for all requests, in bytes.
        total: usize,
    },
}

impl Budget {
    /// Creates a budget of `total` bytes.
    pub fn new(total: usize) -> Self {
        Self { total, held: Arc::default() }
    }

    /// Opens the share of a request that may hold at most `most` bytes.
    pub fn share(&self, most: usize) -> Share {
        Share { budget: self.clone(), most, held: 0 }
    }

    /// Returns the number of bytes that all requests may hold together.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the number of bytes that all requests hold at the moment.
    pub fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }
}

impl Share {
    /// Takes `bytes` more from the budget.
    ///
    /// # Errors
    ///
    /// If the request would exceed its limit, or hold more than it leaves to others. Nothing is
    /// taken then.
    pub fn take(&mut self, bytes: usize) -> Result<(), Exceeded> {
        let Self { budget, most, held } = self;
        let new_held = held.saturating_add(bytes);
        if new_held > *most {
            return Err(Exceeded::Request { most: *most });
        }

        let Budget { total, held: all } = &*budget;
        all.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |all| {
            Some(all.saturating_add(bytes)).filter(|all| all.saturating_add(new_held) <= *total)
        })
        .map_err(|_| Exceeded::All { total: *total })?;
        *held = new_held;
        Ok(())
    }

    /// Takes `bytes` more even if that exceeds the limits. For data that must be kept, such as the
    /// summary of a run. It leaves less room for new requests until it is given back.
    pub fn take_anyway(&mut self, bytes: usize) {
        self.held += bytes;
        self.budget.held.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Gives back `bytes`, or all bytes held if there are fewer.
    pub fn give_back(&mut self, bytes: usize) {
        let bytes = bytes.min(self.held);
        self.held -= bytes;
        self.budget.held.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Moves all bytes held to a new share, which can outlive this one.
    pub fn hand_over(&mut self) -> Self {
        Self { budget: self.budget.clone(), most: self.most, held: std::mem::take(&mut self.held) }
    }

    /// Returns the number of bytes that the request may hold.
    pub fn most(&self) -> usize {
        self.most
    }

    /// Returns the number of bytes that the request holds.
    pub fn held(&self) -> usize {
        self.held
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.give_back(self.held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_request_held_is_given_back_with_its_share() {
        let budget = Budget::new(100);
        let mut share = budget.share(50);
        assert_eq!(share.take(30), Ok(()));
        assert_eq!(share.take(21), Err(Exceeded::Request { most: 50 }));
        assert_eq!((share.held(), budget.held()), (30, 30));
        share.give_back(10);
        assert_eq!(budget.held(), 20);
        drop(share);
        assert_eq!(budget.held(), 0);
    }

    #[test]
    fn requests_that_take_all_they_can_get_leave_room_for_the_next() {
        let budget = Budget::new(1 << 20);
        let mut greedy: Vec<_> = (0..9).map(|_| budget.share(usize::MAX)).collect();
        // In turns, so that all of them grow at the same rate.
        while greedy.iter_mut().filter_map(|share| share.take(1 << 10).ok()).count() > 0 {}
        let left = (1 << 20) - budget.held();
        assert!(left >= (1 << 20) / 11, "{left}");
        assert_eq!(greedy[0].take(1 << 19), Err(Exceeded::All { total: 1 << 20 }));
        assert_eq!(budget.share(usize::MAX).take(left / 2), Ok(()));
        assert_eq!(
            budget.share(usize::MAX).take(usize::MAX),
            Err(Exceeded::All { total: 1 << 20 })
        );
    }

    #[test]
    fn what_must_be_kept_is_counted_beyond_the_bounds() {
        let budget = Budget::new(100);
        let mut account = budget.share(10);
        account.take_anyway(150);
        assert_eq!(budget.held(), 150);
        assert_eq!(budget.share(10).take(1), Err(Exceeded::All { total: 100 }));
        drop(account);
        assert_eq!(budget.share(10).take(1), Ok(()));
    }
}
