//! Serves connections and enforces their limits: time for the handshake, idle time, age.
//!
//! A connection that is idle or too old receives GOAWAY (RFC 9113, section 6.8): it takes no new
//! calls, and open calls continue for as long as they need.

use std::{
    convert::Infallible,
    future::pending,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use http::{Request, Response};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinSet,
    time::{Duration, Instant, sleep, timeout},
};
use tokio_util::{
    either::Either,
    sync::CancellationToken,
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};
use tonic::body::Body;
use tower::{ServiceExt, util::BoxCloneSyncService};

use crate::{
    accept::{Listener, Stream},
    config::ServeArgs,
    greeting::{Greeted, greet},
    metrics,
    peers::{OtherUser, Peers},
    places::{ConnectionSlot, Places},
    tls::{PeerCertificate, Tls},
};

/// Time limit for the TLS handshake and the HTTP/2 preface together.
const BEGINNING: Duration = Duration::from_secs(10);
/// Interval between pings on a quiet connection. Together with the limit for the response below, a
/// lost peer is detected within 45 s. Clients do not limit the pings of a server.
const PING_EVERY: Duration = Duration::from_secs(25);
/// Time limit for the response to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of open calls per connection: enough for many runs and their watchers.
const STREAMS: u32 = 256;
/// Maximum number of calls that a connection may reset before they are accepted, and of resets
/// caused by invalid frames. These are h2's defaults, set explicitly because they protect against
/// rapid-reset attacks.
const PENDING_RESETS: usize = 20;
const LOCAL_RESETS: usize = 1024;
/// Maximum size of the headers of a call, in bytes: hyper's default.
pub(crate) const HEADERS: u32 = 16 * 1024;
/// The same with authentication. Far above the limit for tokens, so that one that is too large gets
/// a gRPC status.
const HEADERS_WITH_TOKEN: u32 = 128 * 1024;
/// Maximum size of the send buffer of each call, in bytes, for peers that do not read.
const UNREAD: usize = 128 * 1024;
/// Minimum time between two warnings about refused connections.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// All services of a server, behind their middleware.
pub(crate) type Services = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Marks a call as open on its connection until dropped. Stored in the extensions of the request.
#[derive(Clone)]
pub(crate) struct OpenCall {
    _token: TaskTrackerToken,
}

/// Limits for connections.
#[derive(Clone)]
pub(crate) struct Bounds {
    peers: Peers,
    places: Places,
    idle: Option<Duration>,
    age: Option<Duration>,
    headers: u32,
}

impl Bounds {
    pub(crate) fn new(args: &ServeArgs, peers: Peers, authenticates: bool) -> Self {
        let bound = |duration: Duration| Some(duration).filter(|duration| !duration.is_zero());
        Self {
            peers,
            places: Places::new(
                args.max_connections.map(usize::from),
                args.max_connections_per_peer.map(usize::from),
            ),
            idle: bound(args.max_connection_idle),
            age: bound(args.max_connection_age),
            headers: if authenticates { HEADERS_WITH_TOKEN } else { HEADERS },
        }
    }
}

/// Accepts connections until `closing` is cancelled, then waits for the open ones to end.
pub(crate) async fn serve(
    mut listener: Listener,
    tls: Option<Tls>,
    service: Services,
    bounds: Bounds,
    closing: CancellationToken,
) {
    let tls = tls.map(Arc::new);
    // Dropping the set aborts them.
    let mut connections = JoinSet::new();
    let mut reported: Option<Instant> = None;
    loop {
        let (stream, peer) = tokio::select! {
            biased;
            () = closing.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.next() => accepted,
        };
        match bounds.places.take(peer.ip()) {
            Ok(place) => {
                let other_user = match &stream {
                    Either::Left(socket) => bounds.peers.refusal(socket),
                    Either::Right(_) => None,
                };
                let connection = Connection {
                    peer,
                    other_user,
                    bounds: bounds.clone(),
                    closing: closing.clone(),
                    _place: place,
                };
                connections.spawn(connection.run(stream, tls.clone(), service.clone()));
            }
            Err(full) => {
                metrics::connection_refused("places");
                if reported.is_none_or(|reported| reported.elapsed() >= REPORT_EVERY) {
                    reported = Some(Instant::now());
                    tracing::warn!(%peer, "connection refused: {full}");
                } else {
                    tracing::debug!(%peer, "connection refused: {full}");
                }
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

struct Connection {
    peer: SocketAddr,
    /// Set if the calls are refused. The connection is served, so that the caller learns why.
    other_user: Option<OtherUser>,
    bounds: Bounds,
    closing: CancellationToken,
    _place: ConnectionSlot,
}

impl Connection {
    async fn run(self, stream: Stream, tls: Option<Arc<Tls>>, service: Services) {
        match tls {
            None => self.begin(async { Ok((greet(stream).await?, None)) }, service).await,
            Some(tls) => {
                let shaken = async {
                    let accepted = tls.acceptor().accept(stream).await;
                    let stream =
                        accepted.inspect_err(|_| metrics::connection_refused("handshake"))?;
                    // There is one only with --tls-client-ca, which has then verified it.
                    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                    let certificate = certificate.map(|der| PeerCertificate(der.as_ref().into()));
                    Ok((greet(stream).await?, certificate))
                };
                self.begin(shaken, service).await;
            }
        }
    }

    /// Serves the connection if the peer starts HTTP/2 in time.
    async fn begin<IO>(
        self,
        beginning: impl Future<Output = io::Result<(Option<Greeted<IO>>, Option<PeerCertificate>)>>,
        service: Services,
    ) where
        IO: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let peer = self.peer;
        match self.closing.run_until_cancelled(timeout(BEGINNING, beginning)).await {
            None => {}
            Some(Ok(Ok((Some(stream), certificate)))) => {
                self.speak(stream, certificate, service).await
            }
            Some(Ok(Ok((None, _)))) => {
                metrics::connection_refused("protocol");
                tracing::debug!(%peer, "the peer does not speak HTTP/2");
            }
            Some(Ok(Err(error))) => {
                tracing::debug!(%error, %peer, "the handshake of a connection failed")
            }
            Some(Err(_)) => {
                metrics::connection_refused("timeout");
                tracing::debug!(%peer, "the handshake of a connection timed out");
            }
        }
    }

    async fn speak(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        certificate: Option<PeerCertificate>,
        service: Services,
    ) {
        let calls = Calls::default();
        let opened = calls.clone();
        let other_user = self.other_user;
        let service = service_fn(move |request: Request<Incoming>| {
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(opened.open());
            if let Some(certificate) = &certificate {
                request.extensions_mut().insert(certificate.clone());
            }
            if let Some(other_user) = other_user {
                request.extensions_mut().insert(other_user);
            }
            service.clone().oneshot(request)
        });
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_TIMEOUT)
            .max_concurrent_streams(STREAMS)
            .max_pending_accept_reset_streams(PENDING_RESETS)
            .max_local_error_reset_streams(LOCAL_RESETS)
            .max_header_list_size(self.bounds.headers)
            .max_send_buf_size(UNREAD);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        let mut time_to_go = pin!(self.time_to_go(&calls));
        let mut goaway_sent = false;
        loop {
            tokio::select! {
                ended = &mut connection => {
                    if let Err(error) = ended {
                        let error = &error as &dyn std::error::Error;
                        tracing::debug!(
                            error,
                            peer = %self.peer,
                            "a connection ended with an error",
                        );
                    }
                    return;
                }
                () = &mut time_to_go, if !goaway_sent => {
                    goaway_sent = true;
                    connection.as_mut().graceful_shutdown();
                }
            }
        }
    }

    /// Waits until the connection should take no more calls.
    async fn time_to_go(&self, calls: &Calls) {
        let Self { bounds: Bounds { idle, age, .. }, closing, .. } = self;
        tokio::select! {
            () = closing.cancelled() => {}
            () = after(*age) => {}
            () = async {
                match idle { Some(idle) => calls.idle_for(*idle).await, None => pending().await }
            } => {}
        }
    }
}

/// Waits for `time`, or forever if there is none.
pub(crate) async fn after(time: Option<Duration>) {
    match time {
        Some(time) => sleep(time).await,
        None => pending().await,
    }
}

/// Open calls of one connection.
#[derive(Clone, Default)]
struct Calls {
    open: TaskTracker,
    opened: Arc<AtomicU64>,
}

impl Calls {
    fn open(&self) -> OpenCall {
        self.opened.fetch_add(1, Ordering::Relaxed);
        OpenCall { _token: self.open.token() }
    }

    /// Waits until no call has been open for `time`.
    async fn idle_for(&self, time: Duration) {
        // `wait` returns only on a closed tracker. A closed tracker still accepts new tokens.
        self.open.close();
        loop {
            self.open.wait().await;
            let opened = self.opened.load(Ordering::Relaxed);
            sleep(time).await;
            if self.open.is_empty() && self.opened.load(Ordering::Relaxed) == opened {
                return;
            }
        }
    }
}
