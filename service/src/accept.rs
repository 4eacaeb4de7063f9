//! Accepts connections and retries when that fails.

use std::{io, net::SocketAddr};

use tokio::{
    net::{TcpListener, TcpStream},
    time::{Duration, Instant, sleep},
};

/// Pause after a failed accept. File descriptors or memory become available again when connections
/// end; retrying at once would only use processor time.
const PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two warnings about it.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// A listener that retries after errors.
#[derive(Debug)]
pub(crate) struct Acceptor {
    listener: TcpListener,
    reported: Option<Instant>,
}

impl Acceptor {
    pub(crate) fn new(listener: TcpListener) -> Self {
        Self { listener, reported: None }
    }

    /// Waits for the next connection. Cancel-safe.
    pub(crate) async fn next(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            match self.listener.accept().await {
                Ok(accepted) => return accepted,
                Err(error) if is_of_the_peer(&error) => {
                    tracing::debug!(%error, "connection closed before accept")
                }
                Err(error) => {
                    if self.reported.is_none_or(|reported| reported.elapsed() >= REPORT_EVERY) {
                        self.reported = Some(Instant::now());
                        tracing::warn!(%error, "connections cannot be accepted; retrying every \
                                                {PAUSE:?}");
                    }
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

/// Reports whether the error concerns only one connection, so that the next one can be accepted at
/// once (accept(2)).
fn is_of_the_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{
        ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted, TimedOut,
    };
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted | TimedOut
    )
}
