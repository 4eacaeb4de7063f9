//! Accepts connections and retries when that fails.

use std::{
    future::pending,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use tokio::{
    io::DuplexStream,
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::{Duration, Instant, sleep},
};
use tokio_util::either::Either;

/// Pause after a failed accept. File descriptors or memory become available again when connections
/// end; retrying at once would only use processor time.
const PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two warnings about it.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// Stands for both ends of a connection in memory.
const IN_MEMORY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// An accepted connection.
pub(crate) type Stream = Either<TcpStream, DuplexStream>;

/// The source of a gRPC server's connections.
pub struct Listener(ConnectionSource);

enum ConnectionSource {
    Port(Acceptor),
    Memory(mpsc::UnboundedReceiver<DuplexStream>),
}

impl Listener {
    /// Takes connections from a channel. This is for tests with paused time: Tokio skips to the
    /// next timeout as soon as no task can run, even if a socket is about to deliver data.
    pub fn in_memory(connections: mpsc::UnboundedReceiver<DuplexStream>) -> Self {
        Self(ConnectionSource::Memory(connections))
    }

    /// Returns the address on which it listens.
    ///
    /// # Errors
    ///
    /// If the operating system does not tell.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            ConnectionSource::Port(acceptor) => acceptor.listener.local_addr(),
            ConnectionSource::Memory(_) => Ok(IN_MEMORY),
        }
    }

    /// Waits for the next connection, and returns it with the peer's address. Cancel-safe.
    pub(crate) async fn next(&mut self) -> (Stream, SocketAddr) {
        match &mut self.0 {
            ConnectionSource::Port(acceptor) => {
                let (stream, peer) = acceptor.next().await;
                if let Err(error) = stream.set_nodelay(true) {
                    tracing::debug!(%error, %peer, "could not turn off Nagle's algorithm");
                }
                (Either::Left(stream), peer)
            }
            ConnectionSource::Memory(connections) => match connections.recv().await {
                Some(stream) => (Either::Right(stream), IN_MEMORY),
                None => pending().await,
            },
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self(ConnectionSource::Port(Acceptor::new(listener)))
    }
}

/// A TCP listener that retries after errors.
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
