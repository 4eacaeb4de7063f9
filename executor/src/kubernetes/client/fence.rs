//! Deadline until which a run may write to a cluster: as long as it can prove that it holds its
//! lock there.
//!
//! The lock is a Lease, which others may take over once its term is over. The term lasts at least
//! from the moment when the last successful renewal was *sent*. After that no write is sent, even
//! if the run has not been stopped yet: a process that was paused for a minute continues where it
//! was.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};

/// A clock that cannot be set, and continues while the machine is suspended. On macOS the monotonic
/// clock does; on Linux it stops.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// Returns the time since the machine was booted.
pub(crate) fn now() -> Duration {
    let time = clock_gettime(CLOCK);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32) + skipped()
}

/// Returns how far Tokio's clock is ahead of the real one. It is only in a test with paused time,
/// where a Lease that is not renewed would otherwise be relied on for ever.
fn skipped() -> Duration {
    let runtime_time = tokio::time::Instant::now().into_std();
    runtime_time.saturating_duration_since(std::time::Instant::now())
}

/// A fence that is open until a deadline and never opens again after it.
#[derive(Debug)]
pub(crate) struct Fence {
    /// The deadline by [`now`], in microseconds.
    until: AtomicU64,
}

impl Fence {
    /// Creates a fence that is open until `until`.
    pub(crate) fn open_until(until: Duration) -> Self {
        Self { until: AtomicU64::new(micros(until)) }
    }

    /// Returns how much longer the fence is open at `now`; `None` if it is shut.
    pub(crate) fn left(&self, now: Duration) -> Option<Duration> {
        let left = self.until.load(Ordering::Acquire).checked_sub(micros(now))?;
        (left > 0).then_some(Duration::from_micros(left))
    }

    /// Keeps the fence open until `until` and reports whether it is open. Once shut it stays shut,
    /// since others may have written.
    pub(crate) fn extend(&self, until: Duration, now: Duration) -> bool {
        self.until
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |current| {
                (current > micros(now)).then_some(current.max(micros(until)))
            })
            .is_ok()
    }

    /// Shuts the fence for good.
    pub(crate) fn shut(&self) {
        self.until.store(0, Ordering::Release);
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn clock_goes_forward() {
        let before = now();
        assert!(before > Duration::ZERO && now() >= before);
    }

    proptest! {
        /// In any order of events, the fence is open only until the last deadline that was set in
        /// time, and never after it.
        #[test]
        fn fence_that_was_shut_stays_shut(
            events in prop::collection::vec((0_u64..40, prop::option::of(0_u64..40)), 0..20),
        ) {
            let second = Duration::from_secs;
            let mut now = second(100);
            let mut until = second(120);
            let fence = Fence::open_until(until);
            let mut shut = false;
            for (passes, extension) in events {
                now += second(passes);
                shut |= now >= until;
                prop_assert_eq!(fence.left(now), (!shut).then(|| until - now));
                match extension {
                    Some(0) => {
                        fence.shut();
                        shut = true;
                    }
                    Some(more) => {
                        prop_assert_eq!(fence.extend(now + second(more), now), !shut);
                        until = until.max(now + second(more));
                    }
                    None => {}
                }
            }
        }
    }
}
