//! What a failed attempt means for the next one, after Standard Webhooks
//! (<https://www.standardwebhooks.com>). Pure.

use std::time::Duration;

use http::StatusCode;

use crate::{
    clients::webhook::FailedAttempt,
    store::{
        deliveries::MAX_AGE,
        delivery_failures::{PauseScope, ReceiverPause},
    },
};

/// The first pause and the longest. It doubles with each failure.
const PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(30)];
/// The same for a receiver that is overloaded, and does not say for how long.
const PAUSES_UNDER_LOAD: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(300)];
/// Longest `Retry-After` that is heeded. Every event thus gets a few attempts.
const LONGEST_REQUESTED: Duration = Duration::from_secs(24 * 3600);

/// Returns the pause after this many failures in a row. `jitter` is a random number.
pub(super) fn pause_after(attempt: &FailedAttempt, failures: u32, jitter: u8) -> ReceiverPause {
    let scope = scope(attempt);
    let is_overloaded = matches!(attempt.status.map(u16::from), Some(429 | 502 | 504));
    let [first, longest] =
        if is_overloaded && attempt.retry_after.is_none() { PAUSES_UNDER_LOAD } else { PAUSES };

    let doubled = first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1)));
    // Up to a fifth less, so that those who have overloaded a receiver do not return together.
    let backoff = doubled.min(longest).mul_f64(1.0 - f64::from(jitter) / 255.0 / 5.0);
    let requested = attempt.retry_after.unwrap_or_default().min(LONGEST_REQUESTED);
    let left = if scope == PauseScope::Gone { MAX_AGE } else { backoff.max(requested) };
    ReceiverPause { failures, scope, left }
}

/// Reports whether the later events of its rollout are tried although an event has failed this many
/// times, since the receiver may object to this one alone.
pub(super) fn lets_later_events_pass(attempt: &FailedAttempt, attempts: u32) -> bool {
    let enough = match attempt.status.map(u16::from) {
        // These are about the body, which is the same each time.
        Some(400 | 413 | 422) => 1,
        Some(500) => 10,
        _ => 3,
    };
    scope(attempt) == PauseScope::FailedEvents && attempts >= enough
}

fn scope(attempt: &FailedAttempt) -> PauseScope {
    match attempt.status {
        Some(StatusCode::GONE) => PauseScope::Gone,
        Some(StatusCode::TOO_MANY_REQUESTS) => PauseScope::Requested,
        _ if attempt.retry_after.is_some() => PauseScope::Requested,
        Some(StatusCode::UNAUTHORIZED | StatusCode::REQUEST_TIMEOUT) => PauseScope::AllEvents,
        Some(StatusCode::INTERNAL_SERVER_ERROR) => PauseScope::FailedEvents,
        Some(status) if status.is_client_error() => PauseScope::FailedEvents,
        Some(_) | None => PauseScope::AllEvents,
    }
}

#[cfg(test)]
mod tests {
    use PauseScope::{AllEvents, FailedEvents, Gone, Requested};

    use super::*;

    /// The status 0 stands for no response.
    fn attempt(status: u16, retry_after: Option<u64>) -> FailedAttempt {
        FailedAttempt {
            status: StatusCode::from_u16(status).ok(),
            retry_after: retry_after.map(Duration::from_secs),
            why: String::new(),
        }
    }

    #[test]
    fn status_and_retry_after_decide_the_pause() {
        for (status, retry_after, scope, first, last) in [
            (0, None, AllEvents, 2, 30),
            (308, None, AllEvents, 2, 30),
            (400, None, FailedEvents, 2, 30),
            (401, None, AllEvents, 2, 30),
            (410, Some(5), Gone, 259_200, 259_200),
            (429, None, Requested, 15, 300),
            (429, Some(0), Requested, 2, 30),
            (429, Some(60), Requested, 60, 60),
            (502, None, AllEvents, 15, 300),
            (503, Some(u64::MAX), Requested, 86_400, 86_400),
            (504, None, AllEvents, 15, 300),
        ] {
            let pauses = [1, u32::MAX].map(|failures| {
                let pause = pause_after(&attempt(status, retry_after), failures, 0);
                (pause.scope, pause.left.as_secs())
            });
            assert_eq!(pauses, [(scope, first), (scope, last)], "{status}");
        }

        let with_jitter = |attempt| pause_after(&attempt, 9, u8::MAX).left.as_secs();
        assert_eq!([attempt(503, None), attempt(503, Some(60))].map(with_jitter), [24, 60]);
    }

    #[test]
    fn only_an_event_that_the_receiver_may_object_to_lets_later_ones_pass() {
        for (status, retry_after, wanted) in [
            (400, None, Some(1)),
            (403, None, Some(3)),
            (500, None, Some(10)),
            (400, Some(5), None),
            (0, None, None),
            (429, None, None),
            (503, None, None),
        ] {
            let attempt = attempt(status, retry_after);
            let first = (1..100).find(|attempts| lets_later_events_pass(&attempt, *attempts));
            assert_eq!(first, wanted, "{status}");
        }
    }
}
