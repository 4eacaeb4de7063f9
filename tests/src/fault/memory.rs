//! Connections in memory between executors and proxies.
//!
//! With paused time, Tokio skips to the next timeout as soon as no task can run. Data on its way
//! through a socket does not count, so every request would time out. A pipe in memory wakes its
//! reader at once.

use std::{
    collections::BTreeMap,
    future::pending,
    io,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError, Weak},
    task::{Context, Poll},
};

use http::Uri;
use hyper_util::{
    client::legacy::connect::{Connected, Connection},
    rt::TokioIo,
};
use switchyard_executor::transport::{Connector, Stream};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tower::BoxError;

use super::{
    proxy::{AcceptMode, Shared},
    server,
};

/// Number of bytes that a connection holds in each direction before its writer has to wait.
const BUFFER: usize = 256 * 1024;

/// The proxies that executors in memory can reach, by host name. Clones share them.
#[derive(Clone, Default)]
pub struct Network(Arc<Mutex<BTreeMap<String, Weak<Shared>>>>);

impl Network {
    /// Adds a proxy, and returns its host name.
    pub(super) fn add(&self, cluster: &str, proxy: &Arc<Shared>) -> String {
        let mut proxies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let host = format!("{cluster}-{}.invalid", proxies.len());
        proxies.insert(host.clone(), Arc::downgrade(proxy));
        host
    }

    /// Returns what an executor opens its connections with. Unknown hosts refuse them.
    pub(crate) fn connector(&self) -> Connector {
        let network = self.clone();
        Connector::new(tower::service_fn(move |url: Uri| {
            let proxies = network.0.lock().unwrap_or_else(PoisonError::into_inner);
            connect(url.host().and_then(|host| proxies.get(host)?.upgrade()))
        }))
    }
}

/// Returns both ends of a new connection.
pub(crate) fn connection() -> (DuplexStream, DuplexStream) {
    tokio::io::duplex(BUFFER)
}

/// Connects to a proxy. A connection that is closed at once or never answered fails here, as the
/// TLS handshake would.
async fn connect(proxy: Option<Arc<Shared>>) -> Result<Box<dyn Stream>, BoxError> {
    let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
    let proxy = proxy.filter(|proxy| !proxy.dropped.is_cancelled()).ok_or_else(refused)?;

    let mode = *proxy.accept_mode.borrow();
    match mode {
        AcceptMode::Closed => Err(refused().into()),
        AcceptMode::Slammed => {
            proxy.dialled();
            Err(io::Error::from(io::ErrorKind::ConnectionReset).into())
        }
        AcceptMode::Mute => {
            proxy.dialled();
            let _waiting = UnansweredDial(proxy);
            pending().await
        }
        AcceptMode::Open => {
            let (ours, theirs) = connection();
            let cut = proxy.dialled();
            let dropped = proxy.dropped.clone();

            let serving = cut.clone().run_until_cancelled_owned(server::serve(proxy, theirs, cut));
            tokio::spawn(dropped.run_until_cancelled_owned(serving));
            Ok(Box::new(TokioIo::new(ClientEnd(ours))))
        }
    }
}

/// Counts a connection as abandoned when its caller stops waiting.
struct UnansweredDial(Arc<Shared>);

impl Drop for UnansweredDial {
    fn drop(&mut self) {
        self.0.change(|state| state.abandoned += 1);
    }
}

/// The executor's end of a connection, as hyper's client needs it.
struct ClientEnd(DuplexStream);

impl Connection for ClientEnd {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for ClientEnd {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for ClientEnd {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
