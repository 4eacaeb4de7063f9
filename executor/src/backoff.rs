//! Pauses that double from one attempt to the next.

use std::time::Duration;

/// A series of pauses. Each is twice as long as the one before, up to a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    next: Duration,
    longest: Duration,
}

impl Backoff {
    pub(crate) const fn new(first: Duration, longest: Duration) -> Self {
        Self { next: first, longest }
    }

    /// Returns the pause before the next attempt.
    pub(crate) fn pause(self) -> Duration {
        self.next
    }

    pub(crate) const fn longest(self) -> Duration {
        self.longest
    }

    /// Moves on to the next pause.
    pub(crate) fn grow(&mut self) {
        *self = self.after(1);
    }

    /// Returns the series after this many pauses.
    pub(crate) fn after(self, pauses: u32) -> Self {
        let factor = 2_u32.saturating_pow(pauses);
        Self { next: self.next.saturating_mul(factor).min(self.longest), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let first = Backoff::new(Duration::from_millis(100), Duration::from_millis(500));
        let mut backoff = first;
        for (pauses, millis) in (0..).zip([100, 200, 400, 500, 500]) {
            assert_eq!(backoff.pause().as_millis(), millis);
            assert_eq!(first.after(pauses).pause().as_millis(), millis);
            backoff.grow();
        }
        assert_eq!(first.after(u32::MAX).pause(), first.longest());
    }
}
