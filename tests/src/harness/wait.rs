//! Time limits, and waiting for conditions.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, sleep};

/// Longer than any run here takes, so that a hanging run fails the test. It is also the step
/// timeout of a run that deletes a namespace: on a busy machine, the namespace controller can need
/// longer than the default of a minute.
pub const LIMIT: Duration = Duration::from_secs(240);

/// Timeout in seconds for runs in which a step is meant to time out. The healthy steps of the run
/// have the same timeout, and a last attempt may get only an eighth of it, so it is far longer than
/// a request takes on a busy machine. It is longer with the exhaustive tests, because they keep the
/// machine busier.
pub const SHORT_TIMEOUT: i64 = if cfg!(exhaustive) { 20 } else { 10 };

/// The same in milliseconds.
pub const SHORT_TIMEOUT_MS: u64 = SHORT_TIMEOUT.unsigned_abs() * 1_000;

const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Fails after a time limit instead of waiting for ever.
pub async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, future).await.expect("it ends in time")
}

/// Calls `attempt` until it succeeds, and returns its value. After [`LIMIT`], the test fails with
/// the last error.
pub async fn wait_for<T>(mut attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> T {
    let deadline = Instant::now() + LIMIT;
    loop {
        let began = Instant::now();
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "after {LIMIT:?}: {error:#}"),
        }

        // An attempt that starts a program or reads long lists is repeated less often.
        let pause = began.elapsed() * 4;
        sleep(pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
    }
}

/// Polls until a condition is met. `subject` completes the message "still waiting for".
pub async fn eventually(subject: &str, mut is_met: impl AsyncFnMut() -> bool) {
    wait_for(async || {
        ensure!(is_met().await, "still waiting for {subject}");
        Ok(())
    })
    .await;
}

/// Step timeout in seconds for the runs of seeded histories in which a step may hang. Many of them
/// wait for all of it.
pub const HISTORY_TIMEOUT: i64 = 20;
