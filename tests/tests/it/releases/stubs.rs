//! One HTTPS server on loopback that stands in for Prometheus and for the receiver of webhooks.
//!
//! The stores of a release know both by their URLs. A proxy leads those to this server, as it did
//! to that of `tests/releases/stubs.py`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use http::{Method, Request, Response};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use switchyard_tests::{
    fault::acceptor,
    harness::{recordings::tunnel, user::User},
    programs::Preparation,
    sandbox::certs::Authority,
};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

pub(super) struct Stubs {
    proxy: String,
    content: Arc<Mutex<Content>>,
}

#[derive(Default)]
struct Content {
    results: BTreeMap<String, u32>,
    queries: BTreeSet<String>,
    events: Vec<Value>,
}

impl Stubs {
    /// Starts the server, and gives the user its proxy, `prometheus.yaml` and `webhooks.yaml`.
    pub(super) async fn start(user: &mut User) -> Self {
        let authority = Authority::new("stubs").unwrap();
        let identity = authority.server(&["prometheus.invalid", "receiver.invalid"]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = tunnel(listener.local_addr().unwrap().port()).await;
        let content = Arc::default();
        tokio::spawn(serve(
            listener,
            acceptor(&identity, &["http/1.1"]).unwrap(),
            Arc::clone(&content),
        ));

        user.set("HTTPS_PROXY", &proxy);
        user.write("ca.pem", authority.certificate());
        user.write("prometheus.yaml", "[{url: 'https://prometheus.invalid', ca: ca.pem}]");
        user.write(
            "webhooks.yaml",
            "[{name: chat, url: 'https://receiver.invalid/events', ca: ca.pem}]",
        );

        Self { proxy, content }
    }

    /// Gives an executor the proxy, whatever the variables of this machine say.
    pub(super) fn lead_here(&self, executor: Preparation) -> Preparation {
        executor.env("HTTPS_PROXY", &self.proxy).env("NO_PROXY", "localhost")
    }

    /// Sets the result of a query. Any other query has no data.
    pub(super) fn set_result(&self, query: String, result: u32) {
        self.content.lock().unwrap().results.insert(query, result);
    }

    /// Returns the queries that Prometheus has received, without those for the age of samples.
    pub(super) fn queries(&self) -> BTreeSet<String> {
        let mut queries = self.content.lock().unwrap().queries.clone();
        queries.retain(|query| !query.contains(switchyard_service::checks::AGE_LABEL));
        queries
    }

    /// Returns the events that the receiver has accepted, in the order of their arrival.
    pub(super) fn events(&self) -> Vec<Value> {
        self.content.lock().unwrap().events.clone()
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, content: Arc<Mutex<Content>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let handshake = acceptor.accept(stream);
        let content = content.clone();
        tokio::spawn(async move {
            let stream = TokioIo::new(handshake.await?);
            let service = service_fn(|request| respond(request, &content));
            anyhow::Ok(http1::Builder::new().serve_connection(stream, service).await?)
        });
    }
}

async fn respond(
    request: Request<Incoming>,
    content: &Mutex<Content>,
) -> anyhow::Result<Response<String>> {
    if request.method() == Method::POST {
        let event = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
        content.lock().unwrap().events.push(event);
        return Ok(Response::default());
    }

    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    let encoded =
        parameters.find_map(|parameter| parameter.strip_prefix("query=")).unwrap_or_default();
    let query = percent_decode_str(encoded).decode_utf8()?.into_owned();

    let mut content = content.lock().unwrap();
    let result = content.results.get(&query);
    let series =
        Vec::from_iter(result.map(|value| json!({"metric": {}, "value": [1, value.to_string()]})));
    content.queries.insert(query);

    let body = json!({"status": "success", "data": {"resultType": "vector", "result": series}});
    Ok(Response::new(body.to_string()))
}
