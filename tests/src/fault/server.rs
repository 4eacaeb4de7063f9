//! The proxy's server: accepts connections and answers requests by the rules.

use std::{io, sync::Arc, time::Instant};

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
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::{
    body::{self, End, ResponseBody},
    log::Seen,
    proxy::{AcceptMode, Shared},
    rule::{Canned, Fault, Loss},
    upstream::Upstream,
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
pub(super) async fn accept(shared: Arc<Shared>, listener: TcpListener) {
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
            listener = TcpListener::bind(shared.address).await.ok();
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
        let cut = shared.change(|state| {
            state.dials += 1;
            state.connections.child_token()
        });
        match now {
            AcceptMode::Open => {
                let serving = serve(shared.clone(), stream, cut.clone());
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

async fn serve(shared: Arc<Shared>, stream: TcpStream, cut: CancellationToken) {
    stream.set_nodelay(true).ok();
    // Tests include callers that do not trust the certificate, or go away.
    let Ok(stream) = shared.acceptor.accept(stream).await else { return };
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
    let header = |name| {
        head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned()
    };
    let seen = Seen {
        method: head.method,
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        body,
        headers: head.headers.clone(),
        authorization: header("authorization"),
        traceparent: header("traceparent"),
        at: Instant::now(),
    };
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
    let forward = async || match shared.upstream.send(&seen, &head.headers).await {
        Ok(canned) => canned,
        Err(error) => Upstream::unavailable(&error),
    };
    let break_off = async || -> Response<ResponseBody> {
        cut.cancel();
        std::future::pending().await
    };
    let response = match fault {
        // The response to a watch has no end to wait for.
        None if seen.is_watch() => match shared.upstream.open(&seen, &head.headers).await {
            Ok(upstream_response) => upstream_response.map(body::passed_on),
            Err(error) => respond(Upstream::unavailable(&error), body::whole),
        },
        None | Some(Fault::Crowd(..)) => respond(forward().await, body::whole),
        Some(Fault::Respond(canned)) => respond(canned, body::whole),
        Some(Fault::Begin(canned)) => respond(canned, |bytes| body::broken(bytes, End::Silence)),
        Some(Fault::Delay(delay)) => {
            tokio::time::sleep(delay).await;
            respond(forward().await, body::whole)
        }
        Some(Fault::Hold(gate)) if gate.holds_responses => {
            let canned = forward().await;
            gate.passed().await;
            respond(canned, body::whole)
        }
        Some(Fault::Hold(gate)) => {
            gate.passed().await;
            respond(forward().await, body::whole)
        }
        Some(Fault::Alter(alter)) => {
            let mut canned = forward().await;
            canned.headers.remove(http::header::CONTENT_LENGTH);
            alter(&mut canned);
            respond(canned, body::whole)
        }
        Some(Fault::Ignore) => std::future::pending().await,
        Some(Fault::Cut) => break_off().await,
        Some(Fault::Before(call)) => {
            call();
            std::future::pending().await
        }
        Some(Fault::After(call)) => {
            // Its end does not matter, and a watch has none.
            shared.upstream.open(&seen, &head.headers).await.ok();
            call();
            std::future::pending().await
        }
        Some(Fault::Lose(loss)) => {
            let canned = forward().await;
            match loss {
                Loss::BeforeHeaders => break_off().await,
                Loss::Reset => return Err(io::Error::other("reset on purpose")),
                Loss::AfterHeaders => {
                    respond(canned, |_| body::broken(Bytes::new(), End::Cut(cut.clone())))
                }
                Loss::HalfBody => respond(canned, |bytes| {
                    body::broken(bytes.slice(..bytes.len() / 2), End::Break)
                }),
                Loss::GatewayTimeout => respond(Canned::status(504), body::whole),
                Loss::Silence => std::future::pending().await,
                Loss::SilenceAfterHeaders => {
                    respond(canned, |_| body::broken(Bytes::new(), End::Silence))
                }
                Loss::Drip => respond(canned, body::dripping),
            }
        }
    };
    drop(in_flight);
    Ok(response)
}

fn respond(canned: Canned, body: impl FnOnce(Bytes) -> ResponseBody) -> Response<ResponseBody> {
    let Canned { status, headers, body: bytes } = canned;
    let mut response = Response::new(body(bytes));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}
