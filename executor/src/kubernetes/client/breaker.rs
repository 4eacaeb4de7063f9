//! Circuit breaker for connections: stops dialling a cluster that does not respond, so that its
//! steps fail fast and the server is not overloaded.

use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use crate::{mask::Unmasked, policy::responses::classify::Obstacle};

/// Number of consecutive failures after which dialling pauses.
const FAILURES: u32 = 3;
/// Length of the pause.
const PAUSE: Duration = Duration::from_secs(2);

/// Counts consecutive connections that failed.
#[derive(Default)]
pub(crate) struct Breaker {
    state: Mutex<BreakerState>,
}

#[derive(Default)]
struct BreakerState {
    /// The failures so far, as they are reported during a pause.
    error: BreakerOpenError,
    /// End of the pause; `None` until [`FAILURES`] connections in a row failed.
    next_try: Option<Instant>,
}

/// Error while dialling pauses. Its text omits the cause, which is not redacted: see
/// [`BreakerOpenError::why`].
#[derive(Clone, Debug, Default, thiserror::Error)]
#[error("no connection, {failures} times in a row")]
pub(crate) struct BreakerOpenError {
    /// The obstacle to the last connection.
    pub(crate) obstacle: Obstacle,
    why: Unmasked,
    failures: u32,
}

impl BreakerOpenError {
    /// Returns why the last connection failed.
    pub(crate) fn why(&self) -> Unmasked {
        self.why.clone().followed_by(&format!(" (seen {} times in a row)", self.failures))
    }
}

impl Breaker {
    /// Checks whether a connection may be tried now. After a pause, one attempt is allowed and
    /// starts the next pause.
    pub(crate) fn permit(&self, now: Instant) -> Result<(), BreakerOpenError> {
        let mut state = self.state.lock();
        match state.next_try {
            None => Ok(()),
            Some(next_try) if now < next_try => Err(state.error.clone()),
            Some(_) => {
                state.next_try = Some(now + PAUSE);
                Ok(())
            }
        }
    }

    /// Records a successful connection.
    pub(crate) fn closed(&self) {
        *self.state.lock() = BreakerState::default();
    }

    /// Records a failed connection.
    pub(crate) fn failed(&self, obstacle: Obstacle, why: Unmasked, now: Instant) {
        let mut state = self.state.lock();
        let failures = state.error.failures + 1;
        state.error = BreakerOpenError { obstacle, why, failures };
        if failures >= FAILURES {
            state.next_try = Some(now + PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dialling_pauses_after_failures_in_a_row_and_is_tried_once_a_pause() {
        let breaker = Breaker::default();
        let now = Instant::now();
        for _ in 0..FAILURES {
            assert!(breaker.permit(now).is_ok());
            breaker.failed(Obstacle::Refused, "refused".into(), now);
        }
        assert_eq!(breaker.permit(now).unwrap_err().obstacle, Obstacle::Refused);
        let later = now + PAUSE;
        assert!(breaker.permit(later).is_ok());
        assert!(breaker.permit(later).is_err());
        breaker.closed();
        assert!(breaker.permit(later).is_ok());
    }
}
