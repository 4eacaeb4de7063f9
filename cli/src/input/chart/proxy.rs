//! Lets helm see a cluster as if the CRDs of a chart were installed, or a cluster of `--executor`.
//!
//! Helm installs CRDs before it renders, so a template may ask for them or require them. No version
//! of helm takes further APIs together with a cluster, and without a cluster it cannot look
//! anything up. So helm reads the cluster through a server on loopback, which adds those APIs to
//! discovery. That server passes on only GET, and only below a path that other users of the machine
//! cannot guess.

use std::{collections::BTreeSet, io, net::Ipv4Addr, sync::Arc};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};
use tokio_util::task::AbortOnDropHandle;

use super::{described::DescribedCluster, output::Api};

/// How the command reads the cluster for which it renders a chart.
#[derive(Clone)]
pub(crate) enum ChartCluster {
    /// With a context of the user, which helm can use too.
    Direct(kube::Client),
    Described(Arc<DescribedCluster>),
}

/// Serves until it is dropped.
pub(super) struct Proxy {
    pub(super) url: String,
    _server: AbortOnDropHandle<()>,
}

struct ProxiedCluster {
    source: ChartCluster,
    apis: BTreeSet<Api>,
    prefix: String,
}

impl ChartCluster {
    /// Reports whether the chart has tried a `lookup` that could not be answered. No rendering
    /// counts then.
    pub(crate) fn has_missed_a_lookup(&self) -> bool {
        matches!(self, Self::Described(described) if described.was_asked_for_more())
    }
}

impl Proxy {
    pub(super) async fn start(source: ChartCluster, apis: BTreeSet<Api>) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let prefix = format!("/{}", uuid::Uuid::new_v4().simple());
        let url = format!("http://{}{prefix}", listener.local_addr()?);
        let cluster = Arc::new(ProxiedCluster { source, apis, prefix });

        let server = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).ok();
                let cluster = cluster.clone();
                let service = service_fn(move |request| cluster.clone().respond(request));
                connections
                    .spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(Self { url, _server: AbortOnDropHandle::new(server) })
    }

    /// Returns a message of helm without the address, which means nothing to the user.
    pub(super) fn without_address(&self, said: &str) -> String {
        said.replace(&self.url, "")
    }
}

impl ProxiedCluster {
    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, http::Error> {
        let target = request
            .uri()
            .path_and_query()
            .and_then(|target| target.as_str().strip_prefix(&self.prefix));
        let (status, body) = match target {
            Some(target) if request.method() == Method::GET => {
                self.get(target).await.unwrap_or_else(|error| {
                    let status = json!({
                        "kind": "Status",
                        "apiVersion": "v1",
                        "status": "Failure",
                        "code": 502,
                        "message": error.to_string(),
                    });
                    (StatusCode::BAD_GATEWAY, status.to_string().into())
                })
            }
            _ => (StatusCode::FORBIDDEN, Bytes::new()),
        };

        Response::builder()
            .status(status)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(body))
    }

    async fn get(&self, target: &str) -> Result<(StatusCode, Bytes), kube::Error> {
        let path = target.split('?').next().unwrap_or_default();
        let (status, body) = match &self.source {
            ChartCluster::Direct(client) => forward(client, target).await?,
            ChartCluster::Described(described) => match described.document(path) {
                Some(document) => (StatusCode::OK, document),
                None => (StatusCode::NOT_FOUND, Bytes::new()),
            },
        };

        let extended = with_apis(&self.apis, path, || discovery_document(path, status, &body));
        Ok(match (extended, &self.source) {
            (Some(document), _) => (StatusCode::OK, document.to_string().into()),
            // helm would take a 404 for an object that does not exist.
            (None, ChartCluster::Described(described)) if status != StatusCode::OK => {
                described.note_other_request();
                (StatusCode::FORBIDDEN, Bytes::new())
            }
            (None, _) => (status, body),
        })
    }
}

async fn forward(client: &kube::Client, target: &str) -> Result<(StatusCode, Bytes), kube::Error> {
    // With plain JSON, discovery has one document for each version of a group.
    let request = Request::get(target)
        .header(header::ACCEPT, "application/json")
        .body(kube::client::Body::empty());
    let response = client.send(request.map_err(kube::Error::HttpError)?).await?;
    let status = response.status();
    Ok((status, response.into_body().collect_bytes().await?))
}

/// Returns the discovery document in a response. An API version that the cluster does not serve
/// gets an empty document.
fn discovery_document(path: &str, status: StatusCode, body: &[u8]) -> Option<Value> {
    match status {
        StatusCode::OK => serde_json::from_slice(body).ok(),
        StatusCode::NOT_FOUND if path != "/apis" => {
            Some(json!({"kind": "APIResourceList", "apiVersion": "v1"}))
        }
        _ => None,
    }
}

/// Returns the discovery document of a path with these APIs added. Returns `None` if the path has
/// nothing to do with the APIs.
fn with_apis(
    apis: &BTreeSet<Api>,
    path: &str,
    read_document: impl FnOnce() -> Option<Value>,
) -> Option<Value> {
    if path == "/apis" {
        let mut document = read_document().filter(Value::is_object)?;
        for api in apis {
            let version = json!({"groupVersion": api.api_version(), "version": api.version});
            let group = item(
                &mut document["groups"],
                "name",
                json!({"name": api.group, "preferredVersion": version}),
            );
            item(&mut group["versions"], "version", version);
        }
        return Some(document);
    }

    let api_version = path.strip_prefix("/apis/")?;
    let added: Vec<_> = apis.iter().filter(|api| api.api_version() == api_version).collect();
    added.first()?;
    let mut document = read_document().filter(Value::is_object)?;
    document["groupVersion"] = api_version.into();
    for Api { kind, plural, is_namespaced, .. } in added {
        let resource = json!({
            "name": plural,
            "singularName": "",
            "kind": kind,
            "namespaced": is_namespaced,
            "verbs": ["get", "list"],
        });
        item(&mut document["resources"], "name", resource);
    }
    Some(document)
}

/// Returns the item of a list that has the same `key` as `new`, which is added if there is none.
fn item<'a>(list: &'a mut Value, key: &str, new: Value) -> &'a mut Value {
    let mut items = if let Value::Array(items) = list.take() { items } else { Vec::new() };
    let position = items.iter().position(|other| other[key] == new[key]).unwrap_or(items.len());
    if position == items.len() {
        items.push(new);
    }
    *list = items.into();
    &mut list[position]
}
