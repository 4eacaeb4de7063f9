//! Circuit breaker for connections: stops dialling a cluster that does not respond, so that its
//! steps fail fast and the server is not overloaded.

use std::sync::Mutex;

use tokio::time::{Duration, Instant};

use crate::{mask::Unmasked, policy::responses::classify::Obstacle};

/// Number of consecutive failures after which dialling pauses.
const FAILURES: u32 = 3;
/// Length of the pause.
const PAUSE: Duration = Duration::from_secs(2);

/// Counts consecutive connections that failed.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    state: Mutex<BreakerState>,
}

#[derive(Debug, Default)]
struct BreakerState {
    failures: u32,
    obstacle: Obstacle,
    why: Unmasked,
    next_try: Option<Instant>,
}

/// Error while dialling pauses. Its text omits the cause, which is not redacted: see
/// [`BreakerOpenError::why`].
#[derive(Debug, thiserror::Error)]
#[error("no connection, {failures} times in a row")]
pub(crate) struct BreakerOpenError {
    obstacle: Obstacle,
    why: Unmasked,
    failures: u32,
}

impl BreakerOpenError {
    /// Returns the obstacle to the last connection.
    pub(crate) fn obstacle(&self) -> Obstacle {
        self.obstacle
    }

    /// Returns why the last connection failed.
    pub(crate) fn why(&self) -> Unmasked {
        self.why.clone().followed_by(&format!(" (seen {} times in a row)", self.failures))
    }
}

impl Breaker {
    /// Checks whether a connection may be tried now. After a pause, one attempt is allowed and
    /// starts the next pause.
    pub(crate) fn permit(&self) -> Result<(), BreakerOpenError> {
        self.permit_at(Instant::now())
    }

    fn permit_at(&self, now: Instant) -> Result<(), BreakerOpenError> {
        let mut state = self.state();
        if state.failures < FAILURES {
            return Ok(());
        }

        match state.next_try {
            Some(next_try) if now < next_try => Err(BreakerOpenError {
                obstacle: state.obstacle,
                why: state.why.clone(),
                failures: state.failures,
            }),
            _ => {
                state.next_try = Some(now + PAUSE);
                Ok(())
            }
        }
    }

    /// Records a successful connection.
    pub(crate) fn closed(&self) {
        *self.state() = BreakerState::default();
    }

    /// Records a failed connection.
    pub(crate) fn failed(&self, obstacle: Obstacle, why: Unmasked) {
        self.failed_at(obstacle, why, Instant::now());
    }

    fn failed_at(&self, obstacle: Obstacle, why: Unmasked, now: Instant) {
        let mut state = self.state();
        state.failures += 1;
        state.obstacle = obstacle;
        state.why = why;
        if state.failures >= FAILURES {
            state.next_try = Some(now + PAUSE);
        }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, BreakerState> {
        self.state.lock().expect("nothing panics while it holds the lock")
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
            assert!(breaker.permit_at(now).is_ok());
            breaker.failed_at(Obstacle::Refused, "refused".into(), now);
        }
        assert_eq!(breaker.permit_at(now).unwrap_err().obstacle(), Obstacle::Refused);
        let later = now + PAUSE;
        assert!(breaker.permit_at(later).is_ok());
        assert!(breaker.permit_at(later).is_err());
        breaker.closed();
        assert!(breaker.permit_at(later).is_ok());
    }
}
