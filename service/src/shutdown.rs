//! The steps of a shutdown: drain, last call, end.
//!
//! A [`Shutdown`] is a shared handle. The first signal starts the drain: no new work is accepted,
//! and running work can end within the grace period. Shortly before the period is over comes the
//! last call: work that is still running reports its state now. The second signal aborts: it
//! triggers the last call at once, and leaves only the time for these reports.

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::{
    signal::unix::{SignalKind, signal},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

/// Time between the last call and the end after an abort.
pub(crate) const LAST_WORDS: Duration = Duration::from_millis(400);

/// Handle that notifies its holders when the program should drain, and when it should stop at once.
/// Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Shutdown {
    drain: CancellationToken,
    last_call: CancellationToken,
    abort: CancellationToken,
    /// Time at which all remaining work is cut off. Set by the last call.
    end: Arc<OnceLock<Instant>>,
    // Ends the task that waits for signals when the last handle is dropped.
    _signals: Option<Arc<AbortOnDropHandle<()>>>,
}

impl Shutdown {
    /// Creates a handle that only [`drain`](Self::drain) and [`abort`](Self::abort) trigger, for
    /// tests.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a handle that drains on the first SIGTERM or SIGINT and aborts on the second. SIGHUP
    /// has no effect, because files are reloaded when they change.
    ///
    /// # Errors
    ///
    /// If signal handlers cannot be installed.
    ///
    /// # Panics
    ///
    /// If called outside a tokio runtime.
    pub fn from_signals() -> io::Result<Self> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let shutdown = Self::new();
        let task = tokio::spawn({
            // This clone does not own the task, which would otherwise keep itself alive.
            let shutdown = shutdown.clone();
            async move {
                for step in [Self::drain, Self::abort] {
                    let name = loop {
                        tokio::select! {
                            _ = terminate.recv() => break "SIGTERM",
                            _ = interrupt.recv() => break "SIGINT",
                            // Without a handler, SIGHUP ends the process without a drain.
                            Some(()) = hangup.recv() => tracing::info!(
                                signal = "SIGHUP",
                                "ignored: certificates and the registry are reloaded whenever they \
                                 change"
                            ),
                        }
                    };
                    tracing::info!(signal = name, "received a signal");
                    step(&shutdown);
                }
            }
        });
        Ok(Self { _signals: Some(Arc::new(AbortOnDropHandle::new(task))), ..shutdown })
    }

    /// Starts the drain, as the first signal does.
    pub fn drain(&self) {
        self.drain.cancel();
    }

    /// Stops waiting, as the second signal does.
    pub fn abort(&self) {
        self.drain();
        // Before the last call, so that work which ends because of it does not count as having
        // ended by itself.
        self.abort.cancel();
        self.call_last(LAST_WORDS);
    }

    /// Triggers the last call. `left` is the time until all remaining work is cut off.
    pub(crate) fn call_last(&self, left: Duration) {
        self.end.get_or_init(|| Instant::now() + left);
        self.last_call.cancel();
    }

    /// Waits until the drain starts. Cancel-safe.
    pub async fn draining(&self) {
        self.drain.cancelled().await;
    }

    /// Reports whether the drain has started.
    pub fn is_draining(&self) -> bool {
        self.drain.is_cancelled()
    }

    /// Waits for the last call, after which the server stops waiting. Work that is still running
    /// should report its state now. Cancel-safe.
    pub async fn last_call(&self) {
        self.last_call.cancelled().await;
    }

    /// Returns the time until all remaining work is cut off; `None` before the last call.
    pub fn time_left(&self) -> Option<Duration> {
        self.end.get().map(|end| end.saturating_duration_since(Instant::now()))
    }

    /// Waits until the program should stop at once. Cancel-safe.
    pub async fn aborted(&self) {
        self.abort.cancelled().await;
    }

    /// Returns a token that is cancelled when the drain starts. Cancelling it has no effect on
    /// others.
    pub fn token(&self) -> CancellationToken {
        self.drain.child_token()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn abort_implies_drain() {
        let shutdown = Shutdown::new();
        let token = shutdown.token();
        assert!(!shutdown.is_draining());

        shutdown.abort();

        shutdown.draining().await;
        shutdown.last_call().await;
        shutdown.aborted().await;
        assert!(token.is_cancelled());
        assert!(shutdown.time_left().is_some_and(|left| left <= LAST_WORDS));
    }

    #[tokio::test]
    async fn cancelling_a_child_token_drains_nobody() {
        let shutdown = Shutdown::new();
        shutdown.token().cancel();
        assert!(!shutdown.is_draining());
    }
}
