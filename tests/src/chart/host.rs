//! A host that serves chart archives over TLS, correctly or not.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Chart;
use crate::{
    fault::{
        body::{self, ResponseBody},
        server,
    },
    sandbox::certs::Authority,
};

/// Response to requests for a file.
#[derive(Debug, Clone)]
pub enum Serving {
    /// The file.
    Bytes(Bytes),
    /// The file, if the request has these basic credentials (`name:password`).
    Guarded(Bytes, String),
    /// The file, after this number of responses with 503.
    Busy(usize, Bytes),
    /// No response at all.
    Silence,
    /// A body that arrives at one byte per second.
    Drip,
    /// A body without end.
    Endless,
    /// A redirect to itself.
    Loop,
    /// A redirect to another URL.
    To(String),
}

type Files = Mutex<BTreeMap<String, Serving>>;

/// A host that serves until this value is dropped. It runs in the runtime of the test that starts
/// it.
#[derive(Debug)]
pub struct Host {
    address: SocketAddr,
    shared: Arc<Shared>,
    _end: DropGuard,
}

#[derive(Debug, Default)]
struct Shared {
    files: Files,
    asked: Mutex<Vec<String>>,
}

impl Host {
    /// Starts a host with a certificate from `authority`.
    pub async fn start(authority: &Authority) -> anyhow::Result<Self> {
        let acceptor =
            server::acceptor(&authority.server(&["127.0.0.1", "localhost"])?, &["http/1.1"])?;
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;
        let shared = Arc::<Shared>::default();
        let end = CancellationToken::new();
        tokio::spawn(end.clone().run_until_cancelled_owned(accept(
            listener,
            acceptor,
            shared.clone(),
        )));
        Ok(Self { address, shared, _end: end.drop_guard() })
    }

    /// Returns the address it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Packages the chart with helm, serves the archive, and returns its URL.
    pub async fn serve(&self, chart: &Chart) -> anyhow::Result<String> {
        let (path, _folder) = chart.package().await?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(self.respond_with(&name, Serving::Bytes(Bytes::from(std::fs::read(path)?))))
    }

    /// Sets the response to requests for a file, and returns the file's URL.
    pub fn respond_with(&self, name: &str, serving: Serving) -> String {
        self.shared
            .files
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(format!("/{name}"), serving);
        self.url(name)
    }

    /// Returns the URL of a file, which need not exist.
    pub fn url(&self, name: &str) -> String {
        format!("https://{}/{name}", self.address)
    }

    /// Returns the number of requests for a file.
    pub fn asked(&self, name: &str) -> usize {
        let asked = self.shared.asked.lock().unwrap_or_else(PoisonError::into_inner);
        asked.iter().filter(|path| path.trim_start_matches('/') == name).count()
    }
}

async fn accept(listener: TcpListener, acceptor: TlsAcceptor, shared: Arc<Shared>) {
    // Dropped with this future, which closes the open connections.
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let acceptor = acceptor.clone();
        let shared = shared.clone();
        connections.spawn(async move {
            // A caller that goes away is part of what is tested.
            let Ok(stream) = acceptor.accept(stream).await else { return };
            let service = service_fn(|request| respond(shared.clone(), request));
            auto::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service)
                .await
                .ok();
        });
    }
}

fn redirect(target: &str) -> Response<ResponseBody> {
    let mut response = Response::new(body::whole(Bytes::new()));
    *response.status_mut() = StatusCode::FOUND;
    let location = target.parse().expect("URLs are valid header values");
    response.headers_mut().insert(header::LOCATION, location);
    response
}

async fn respond(
    shared: Arc<Shared>,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let path = request.uri().path().to_owned();
    let asked = {
        let mut asked = shared.asked.lock().unwrap_or_else(PoisonError::into_inner);
        asked.push(path.clone());
        asked.iter().filter(|other| **other == path).count()
    };
    let serving = shared.files.lock().unwrap_or_else(PoisonError::into_inner).get(&path).cloned();
    let plain = |status, body| {
        let mut response = Response::new(body);
        *response.status_mut() = status;
        response
    };
    let nothing = |status| plain(status, body::whole(Bytes::new()));
    let response = match serving {
        None => nothing(StatusCode::NOT_FOUND),
        Some(Serving::Bytes(bytes)) => Response::new(body::whole(bytes)),
        Some(Serving::Guarded(bytes, login)) => {
            let wanted = format!("Basic {}", BASE64_STANDARD.encode(login));
            let given =
                request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
            if given == Some(&wanted) {
                Response::new(body::whole(bytes))
            } else {
                nothing(StatusCode::UNAUTHORIZED)
            }
        }
        Some(Serving::Busy(times, _)) if asked <= times => nothing(StatusCode::SERVICE_UNAVAILABLE),
        Some(Serving::Busy(_, bytes)) => Response::new(body::whole(bytes)),
        Some(Serving::Silence) => std::future::pending().await,
        Some(Serving::Drip) => Response::new(body::dripping(Bytes::from_static(&[b'x'; 1024]))),
        Some(Serving::Endless) => Response::new(body::endless()),
        Some(Serving::Loop) => redirect(&path),
        Some(Serving::To(url)) => redirect(&url),
    };
    Ok(response)
}
