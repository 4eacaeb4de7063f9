//! API servers that answer at once and store nothing, and connections over a distance.
//!
//! With them, the time of a run is that of the client and of the way. One listener serves any
//! number of clusters, which differ in the path of their URL, as behind some proxies. Everything
//! runs in a thread of its own, until the program ends.

use std::{
    collections::HashMap,
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use serde_json::{Value, json};
use switchyard_tests::sandbox::{Credential, Kubeconfig, certs::Authority};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};
use tokio_rustls::TlsAcceptor;

/// Streams per connection, as of an API server.
const STREAMS: u32 = 250;
/// Metadata that an API server adds to a new ConfigMap, besides its uid.
const ADDED: &str = r#""resourceVersion":"1","creationTimestamp":"2026-12-01T00:00:00Z","managedFields":[{"manager":"null","operation":"Apply","apiVersion":"v1","time":"2026-12-01T00:00:00Z","fieldsType":"FieldsV1","fieldsV1":{"f:data":{"f:text":{}},"f:metadata":{"f:annotations":{"f:component.meshery.io/id":{},"f:design.meshery.io/version":{}},"f:labels":{"f:design.meshery.io/id":{}}}}}],"#;
/// Kinds of the core group, as in a real cluster.
const KINDS: [&str; 17] = [
    "Binding",
    "ComponentStatus",
    "ConfigMap",
    "Endpoints",
    "Event",
    "LimitRange",
    "Namespace",
    "Node",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Pod",
    "PodTemplate",
    "ReplicationController",
    "ResourceQuota",
    "Secret",
    "Service",
    "ServiceAccount",
];

/// The objects that were applied, by their cluster and their resource.
type Kept = Arc<Mutex<HashMap<(String, String), Vec<Value>>>>;

/// The null API servers.
pub(super) struct NullServers {
    address: SocketAddr,
    authority: Authority,
}

impl NullServers {
    /// Starts them.
    pub(super) fn start() -> anyhow::Result<Self> {
        Self::start_with(None)
    }

    /// Starts servers that list the ConfigMaps and pods which were applied, as a soak needs it. The
    /// pods are ready at once.
    pub(super) fn keeping() -> anyhow::Result<Self> {
        Self::start_with(Some(Kept::default()))
    }

    fn start_with(kept: Option<Kept>) -> anyhow::Result<Self> {
        let authority = Authority::new("null-ca")?;
        let identity = authority.server(&["127.0.0.1"])?;
        let certificate = CertificateDer::from_pem_slice(identity.certificate.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes())?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut tls = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)?;
        tls.alpn_protocols = vec![b"h2".to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(tls));
        let address = listen(move |stream| serve(stream, acceptor.clone(), kept.clone()))?;
        Ok(Self { address, authority })
    }

    /// Returns their address.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the kubeconfig of one of them, reached at `address`.
    pub(super) fn kubeconfig(&self, name: &str, address: SocketAddr) -> String {
        let credential = Credential::Token("null".to_owned());
        let url = format!("https://{address}/{name}");
        Kubeconfig::new().context(name, &url, self.authority.certificate(), credential).to_string()
    }

    /// Returns a kubeconfig with a context for each of these names.
    pub(super) fn kubeconfig_of_all(&self, names: &[String]) -> String {
        let add = |all: Kubeconfig, name: &String| {
            let url = format!("https://{}/{name}", self.address);
            all.context(
                name,
                &url,
                self.authority.certificate(),
                Credential::Token("null".to_owned()),
            )
        };
        names.iter().fold(Kubeconfig::new(), add).to_string()
    }
}

/// Starts a relay that is `away` from `target`: a response takes at least that long. Returns its
/// address.
pub(super) fn relay(target: SocketAddr, away: Duration) -> anyhow::Result<SocketAddr> {
    listen(move |stream| async move {
        // Connecting takes a round trip too.
        sleep(away).await;
        let Ok(target) = TcpStream::connect(target).await else { return };
        target.set_nodelay(true).ok();
        let (mut requests, mut responses) = stream.into_split();
        let (mut back, mut on) = target.into_split();
        let (sender, mut under_way) = mpsc::unbounded_channel::<(Instant, Bytes)>();
        let leave = async move {
            let mut buffer = vec![0; 64 * 1024];
            while let Ok(length @ 1..) = requests.read(&mut buffer).await {
                sender
                    .send((Instant::now() + away, Bytes::copy_from_slice(&buffer[..length])))
                    .ok();
            }
        };
        let arrive = async move {
            while let Some((at, bytes)) = under_way.recv().await {
                sleep_until(at).await;
                if on.write_all(&bytes).await.is_err() {
                    return;
                }
            }
            on.shutdown().await.ok();
        };
        let returned = async move {
            copy(&mut back, &mut responses).await.ok();
        };
        tokio::join!(leave, arrive, returned);
    })
}

/// Serves connections to a new address in a thread of its own.
pub(super) fn listen<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(TcpStream) -> F + Send + 'static,
) -> anyhow::Result<SocketAddr> {
    let listener = std::net::TcpListener::bind(("127.0.0.1", 0))?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let accept = async move {
        let listener = TcpListener::from_std(listener).expect("the listener does not block");
        loop {
            // An error concerns one connection, or passes.
            if let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).ok();
                tokio::spawn(serve(stream));
            }
        }
    };
    thread::Builder::new()
        .name("server".to_owned())
        .spawn(move || runtime.block_on(accept))
        .context("failed to start a thread")?;
    Ok(address)
}

async fn serve(stream: TcpStream, acceptor: TlsAcceptor, kept: Option<Kept>) {
    let Ok(stream) = acceptor.accept(stream).await else { return };
    let mut server = http2::Builder::new(TokioExecutor::new());
    server.timer(TokioTimer::new()).max_concurrent_streams(STREAMS);
    // Clients may leave at any time.
    server
        .serve_connection(
            TokioIo::new(stream),
            service_fn(|request| respond(request, kept.clone())),
        )
        .await
        .ok();
}

async fn respond(
    request: Request<Incoming>,
    kept: Option<Kept>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    // The first segment is the cluster's name.
    let (cluster, path) =
        head.uri.path().trim_start_matches('/').split_once('/').unwrap_or_default();
    let of_kept = kept.and_then(|kept| respond_from(&kept, cluster, path, &head, &body));
    let (status, body) = of_kept.unwrap_or_else(|| response_to(&head.method, path, &body));
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    Ok(response)
}

/// Keeps a ConfigMap or pod that is applied, or lists these. Returns `None` for any other request.
fn respond_from(
    kept: &Kept,
    cluster: &str,
    path: &str,
    head: &http::request::Parts,
    body: &[u8],
) -> Option<(StatusCode, Bytes)> {
    let resource = path.split('/').find(|segment| ["configmaps", "pods"].contains(segment))?;
    let mut kept = kept.lock().expect("nothing panics while it holds the lock");
    let objects = kept.entry((cluster.to_owned(), resource.to_owned())).or_default();
    if head.method == Method::GET {
        let found = if path.ends_with(resource) {
            json!({"kind": "List", "metadata": {"resourceVersion": "1"}, "items": objects})
        } else {
            objects
                .iter()
                .find(|object| object["metadata"]["name"].as_str() == path.rsplit('/').next())?
                .clone()
        };
        return Some((StatusCode::OK, found.to_string().into()));
    }
    let mut object: Value = serde_json::from_str(&as_created(body)).ok()?;
    if resource == "pods" {
        let container =
            json!({"name": "web", "ready": true, "restartCount": 0, "state": {"running": {}}});
        let conditions = json!([{"type": "Ready", "status": "True"}]);
        object["status"] =
            json!({"phase": "Running", "conditions": conditions, "containerStatuses": [container]});
    }
    if !head.uri.query().unwrap_or_default().contains("dryRun") {
        objects.push(object.clone());
    }
    Some((StatusCode::CREATED, object.to_string().into()))
}

fn as_created(applied: &[u8]) -> String {
    // The executor warns of two objects with one uid.
    static CREATED: AtomicU64 = AtomicU64::new(0);
    let number = CREATED.fetch_add(1, Ordering::Relaxed);
    let metadata = format!(r#""metadata":{{"uid":"5f0c1f4e-3f0e-4f3b-9a52-{number:012x}",{ADDED}"#);
    String::from_utf8_lossy(applied).replacen(r#""metadata":{"#, &metadata, 1)
}

fn response_to(method: &Method, path: &str, body: &[u8]) -> (StatusCode, Bytes) {
    let is_write = *method == Method::PATCH;
    if is_write && path.contains("/configmaps/") {
        return (StatusCode::CREATED, as_created(body).into());
    }
    // The Secrets of a revision.
    if *method == Method::POST && path.ends_with("/secrets") {
        return (StatusCode::CREATED, as_created(body).into());
    }
    let (status, value) = match path {
        _ if path.contains("/leases") => lease(method, path, body),
        "version" => {
            (StatusCode::OK, json!({"major": "1", "minor": "37", "gitVersion": "v1.37.2"}))
        }
        "api" => (StatusCode::OK, json!({"kind": "APIVersions", "versions": ["v1"]})),
        "api/v1" => (
            StatusCode::OK,
            json!({
                "kind": "APIResourceList",
                "groupVersion": "v1",
                "resources": KINDS.map(resource),
            }),
        ),
        _ if path == "api/v1/replicationcontrollers" || path.ends_with("/configmaps") => {
            let list = json!({"kind": "List", "metadata": {"resourceVersion": "1"}, "items": []});
            (StatusCode::OK, list)
        }
        "openapi/v3" => {
            let document = json!({"serverRelativeURL": "/openapi/v3/api/v1?hash=00"});
            (StatusCode::OK, json!({"paths": {"api/v1": document}}))
        }
        _ => missing(path),
    };
    (status, value.to_string().into())
}

fn resource(kind: &str) -> Value {
    let plural = if kind == "Endpoints" {
        "endpoints".to_owned()
    } else {
        format!("{}s", kind.to_lowercase())
    };
    let is_wide = ["ComponentStatus", "Namespace", "Node", "PersistentVolume"].contains(&kind);
    json!({
        "name": plural,
        "singularName": "",
        "namespaced": !is_wide,
        "kind": kind,
        "verbs": ["get", "list", "patch"],
    })
}

/// Answers as if each run of a design were its first: its Lease is created, not found.
fn lease(method: &Method, path: &str, body: &[u8]) -> (StatusCode, Value) {
    let mut sent: Value = serde_json::from_slice(body).unwrap_or_default();
    let takes = sent[0] == json!({"op": "test", "path": "/spec/holderIdentity", "value": ""});
    match *method {
        Method::PATCH if takes => missing(path),
        Method::GET => missing(path),
        Method::POST => {
            sent["metadata"]["uid"] = "lease".into();
            sent["metadata"]["resourceVersion"] = "1".into();
            (StatusCode::CREATED, sent)
        }
        _ => {
            let holder = sent.as_array().and_then(|changes| {
                changes
                    .iter()
                    .find(|change| {
                        change["op"] == "test" && change["path"] == "/spec/holderIdentity"
                    })
                    .cloned()
            });
            let holder = holder.map_or(Value::Null, |mut change| change["value"].take());
            let metadata = json!({"name": "lease", "uid": "lease", "resourceVersion": "1"});
            (
                StatusCode::OK,
                json!({"kind": "Lease", "metadata": metadata, "spec": {"holderIdentity": holder}}),
            )
        }
    }
}

fn missing(path: &str) -> (StatusCode, Value) {
    let mut segments = path.rsplit('/');
    let details = json!({"name": segments.next(), "kind": segments.next()});
    let status = json!({
        "kind": "Status",
        "status": "Failure",
        "reason": "NotFound",
        "details": details,
        "code": 404,
    });
    (StatusCode::NOT_FOUND, status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_to_an_applied_object_has_an_identity() {
        let sent =
            br#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"text":"\"metadata\":{"}}"#;
        let (status, body) = response_to(&Method::PATCH, "api/v1/namespaces/x/configmaps/a", sent);
        let object: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!((status, &object["metadata"]["name"]), (StatusCode::CREATED, &json!("a")));
        assert!(object["metadata"]["uid"].is_string());
        assert_eq!(object["data"]["text"], "\"metadata\":{");
    }
}
