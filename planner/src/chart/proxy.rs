//! Stands in for an API server while helm renders, so that helm needs no credentials.
//!
//! No version of helm takes the version, the APIs and the results of `lookup` as arguments. So it
//! reads them from a server on loopback. That server answers only GET, and only below a path that
//! other users of the machine cannot guess.

use std::{collections::HashMap, io, net::Ipv4Addr, sync::Arc};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::json;
use switchyard_proto::v1::LookupResult;
use tokio::{net::TcpListener, task::JoinSet};
use tokio_util::task::AbortOnDropHandle;

use super::lookups::{self, Lookups};

/// Serves until it is dropped.
pub(super) struct Proxy {
    pub(super) url: String,
    _server: AbortOnDropHandle<()>,
}

struct ProxiedCluster {
    /// The discovery documents by path.
    documents: HashMap<String, Bytes>,
    lookups: Arc<Lookups>,
    prefix: String,
}

impl Proxy {
    pub(super) async fn start(
        documents: HashMap<String, Bytes>,
        lookups: Arc<Lookups>,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let prefix = format!("/{}", uuid::Uuid::new_v4().simple());
        let url = format!("http://{}{prefix}", listener.local_addr()?);
        let cluster = Arc::new(ProxiedCluster { documents, lookups, prefix });

        let server = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).ok();
                let cluster = cluster.clone();
                let service =
                    service_fn(move |request| std::future::ready(cluster.respond(&request)));
                connections
                    .spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(Self { url, _server: AbortOnDropHandle::new(server) })
    }
}

impl ProxiedCluster {
    fn respond(&self, request: &Request<Incoming>) -> Result<Response<Full<Bytes>>, http::Error> {
        let (status, body) = match request.uri().path().strip_prefix(&self.prefix) {
            Some(path) if request.method() == Method::GET => self.get(path),
            _ => failure(StatusCode::FORBIDDEN, "helm may only read"),
        };

        Response::builder()
            .status(status)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(body))
    }

    fn get(&self, path: &str) -> (StatusCode, Bytes) {
        if let Some(document) = self.documents.get(path) {
            return (StatusCode::OK, document.clone());
        }

        let result = lookups::of_path(path).map(|lookup| self.lookups.call(lookup));
        match result.filter(|result| !result.is_empty()) {
            None => {
                failure(StatusCode::NOT_FOUND, "the server could not find the requested resource")
            }
            Some(LookupResult { json, error, .. }) if error.is_empty() => (StatusCode::OK, json),
            // helm would retry a status that says that the server has failed.
            Some(LookupResult { error, .. }) => failure(StatusCode::FORBIDDEN, &error),
        }
    }
}

fn failure(status: StatusCode, message: &str) -> (StatusCode, Bytes) {
    let document = json!({
        "kind": "Status",
        "apiVersion": "v1",
        "status": "Failure",
        "code": status.as_u16(),
        "reason": status.canonical_reason().map(|reason| reason.replace(' ', "")),
        "message": message,
    });
    (status, document.to_string().into())
}
