//! The proxy's server: accepts connections and answers requests by the rules.

use std::{io, net::SocketAddr, sync::Arc};

use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::{
    body::{self, End, ResponseBody},
    log::Seen,
    proxy::{AcceptMode, Shared},
    rule::{Canned, Fault, Loss},
};
use crate::sandbox::certs::Identity;

/// Creates a TLS acceptor that offers these ALPN protocols.
pub fn acceptor(identity: &Identity, protocols: &[&str]) -> anyhow::Result<TlsAcceptor> {
    let certificate = CertificateDer::from_pem_slice(identity.certificate.as_bytes())?;
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes())?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .context("failed to use the server's certificate")?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// Accepts connections until the proxy is dropped.
pub(super) async fn accept(
    shared: Arc<Shared>,
    listener: TcpListener,
    address: SocketAddr,
    acceptor: TlsAcceptor,
) {
    let mut accept_mode = shared.accept_mode.subscribe();
    let mut listener = Some(listener);
    // Dropped with this future, which closes the open connections.
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let now = *accept_mode.borrow_and_update();
        if now == AcceptMode::Closed {
            listener = None;
        } else if listener.is_none() {
            // If another program has taken the port meanwhile, the test fails, as it should.
            listener = TcpListener::bind(address).await.ok();
        }
        let accepted = async {
            match &listener {
                Some(listener) => listener.accept().await,
                None => std::future::pending().await,
            }
        };
        let stream = tokio::select! {
            _ = accept_mode.changed() => continue,
            accepted = accepted => match accepted {
                Ok((stream, _)) => stream,
                Err(_) => continue,
            },
        };
        let cut = shared.dialled();
        match now {
            AcceptMode::Open => {
                let serving = serve_tls(shared.clone(), acceptor.clone(), stream, cut.clone());
                connections.spawn(cut.run_until_cancelled_owned(serving));
            }
            AcceptMode::Mute => {
                let shared = shared.clone();
                let mut stream = stream;
                connections.spawn(async move {
                    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok();
                    shared.change(|state| state.abandoned += 1);
                    None
                });
            }
            AcceptMode::Slammed | AcceptMode::Closed => drop(stream),
        }
    }
}

async fn serve_tls(
    shared: Arc<Shared>,
    acceptor: TlsAcceptor,
    stream: TcpStream,
    cut: CancellationToken,
) {
    stream.set_nodelay(true).ok();
    // Tests include callers that do not trust the certificate, or go away.
    let Ok(stream) = acceptor.accept(stream).await else { return };
    serve(shared, stream, cut).await;
}

/// Answers the requests on a connection. Cancelling `cut` must close it.
pub(super) async fn serve(
    shared: Arc<Shared>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    cut: CancellationToken,
) {
    let service = service_fn(|request| handle(shared.clone(), request, cut.clone()));
    auto::Builder::new(TokioExecutor::new())
        .serve_connection(TokioIo::new(stream), service)
        .await
        .ok();
}

/// Counts a request as in flight until it is dropped.
struct InFlight {
    shared: Arc<Shared>,
    rule: Option<usize>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.shared.change(|state| {
            state.in_flight -= 1;
            // The rules may have been cleared meanwhile.
            if let Some(rule) = self.rule.and_then(|rule| state.rules.get_mut(rule)) {
                rule.in_flight = rule.in_flight.saturating_sub(1);
            }
        });
    }
}

async fn handle(
    shared: Arc<Shared>,
    request: Request<Incoming>,
    cut: CancellationToken,
) -> Result<Response<ResponseBody>, io::Error> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let seen = Seen::new(head, body);
    let (fault, in_flight) = shared.change(|state| {
        let apart = state.about_locks.as_mut().filter(|_| seen.is_about_a_lock());
        apart.unwrap_or(&mut state.seen).push(seen.clone());
        state.in_flight += 1;
        state.peak = state.peak.max(state.in_flight);
        let rule = state.rules.iter_mut().position(|rule| rule.takes(&seen));
        let fault = rule.map(|rule| {
            let rule = &mut state.rules[rule];
            rule.in_flight += 1;
            match &rule.fault {
                Fault::Crowd(room, refusal) if rule.in_flight > *room => {
                    Fault::Respond(refusal.clone())
                }
                fault => fault.clone(),
            }
        });
        (fault, InFlight { shared: shared.clone(), rule })
    });
    let forward = async || shared.upstream.send(&seen).await;
    let break_off = async || -> Response<ResponseBody> {
        cut.cancel();
        std::future::pending().await
    };
    let response = match fault {
        // The response to a watch has no end to wait for.
        None if seen.is_watch() => shared.upstream.open(&seen).await,
        None | Some(Fault::Crowd(..)) => forward().await.into_response(body::whole),
        Some(Fault::Respond(canned)) => canned.into_response(body::whole),
        Some(Fault::Begin(canned)) => {
            canned.into_response(|bytes| body::broken(bytes, End::Silence))
        }
        Some(Fault::Delay(delay)) => {
            tokio::time::sleep(delay).await;
            forward().await.into_response(body::whole)
        }
        Some(Fault::Hold(gate)) if gate.holds_responses => {
            let canned = forward().await;
            gate.passed().await;
            canned.into_response(body::whole)
        }
        Some(Fault::Hold(gate)) if seen.is_watch() => {
            gate.passed().await;
            shared.upstream.open(&seen).await
        }
        Some(Fault::Hold(gate)) => {
            gate.passed().await;
            forward().await.into_response(body::whole)
        }
        Some(Fault::Alter(alter)) => {
            let mut canned = forward().await;
            canned.headers.remove(http::header::CONTENT_LENGTH);
            alter(&mut canned);
            canned.into_response(body::whole)
        }
        Some(Fault::Ignore) => std::future::pending().await,
        Some(Fault::Cut) => break_off().await,
        Some(Fault::Before(call)) => {
            call();
            std::future::pending().await
        }
        Some(Fault::After(call)) => {
            // Its end does not matter, and a watch has none.
            shared.upstream.open(&seen).await;
            call();
            std::future::pending().await
        }
        Some(Fault::Lose(Loss::BeforeHeaders)) if seen.is_watch() => break_off().await,
        Some(Fault::Lose(loss)) => {
            let canned = forward().await;
            match loss {
                Loss::BeforeHeaders => break_off().await,
                Loss::Reset => return Err(io::Error::other("reset on purpose")),
                Loss::AfterHeaders => {
                    canned.into_response(|_| body::broken(Bytes::new(), End::Cut(cut.clone())))
                }
                Loss::HalfBody => canned.into_response(|bytes| {
                    body::broken(bytes.slice(..bytes.len() / 2), End::Break)
                }),
                Loss::GatewayTimeout => Canned::status(504).into_response(body::whole),
                Loss::Silence => std::future::pending().await,
                Loss::SilenceAfterHeaders => {
                    canned.into_response(|_| body::broken(Bytes::new(), End::Silence))
                }
                Loss::Drip => canned.into_response(body::dripping),
            }
        }
    };
    drop(in_flight);
    Ok(response)
}
