//! Receives spans over OTLP and returns them as traces.

use std::{
    collections::{BTreeSet, HashMap},
    convert::Infallible,
    io::Read as _,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse,
        trace_service_server::{TraceService, TraceServiceServer},
    },
    trace::v1::{ResourceSpans, ScopeSpans},
};
use prost::Message as _;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::{Server, server::TcpIncoming};

use super::{jaeger::Jaeger, process::POLL, tools, trace::Trace};

/// A running collector: a real Jaeger if the pinned programs are used, and otherwise a receiver in
/// this process.
#[derive(Debug)]
pub struct Collector(Kind);

#[derive(Debug)]
enum Kind {
    Jaeger(Jaeger),
    InProcess { grpc: SocketAddr, http: SocketAddr, spans: Spans, _stop: DropGuard },
}

impl Collector {
    /// Starts a collector on free ports.
    pub async fn start() -> anyhow::Result<Self> {
        if tools::are_pinned() {
            return Ok(Self(Kind::Jaeger(Jaeger::start().await?)));
        }
        Self::in_process()
    }

    /// Starts a receiver in this process, even if the pinned programs are used.
    pub fn in_process() -> anyhow::Result<Self> {
        let (grpc, grpc_listener) = listen()?;
        let (http, http_listener) = listen()?;
        let spans = Spans::default();
        let stop = CancellationToken::new();
        let serving = stop.clone().run_until_cancelled_owned(serve(
            spans.clone(),
            grpc_listener,
            http_listener,
        ));
        // On a thread of its own, since the runtime of the test that starts it ends with that test.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        thread::spawn(move || runtime.block_on(serving));
        Ok(Self(Kind::InProcess { grpc, http, spans, _stop: stop.drop_guard() }))
    }

    /// Returns the endpoint for OTLP over gRPC as `host:port`, the form that Kubernetes and etcd
    /// need.
    pub fn otlp_endpoint(&self) -> String {
        match &self.0 {
            Kind::Jaeger(jaeger) => jaeger.otlp_endpoint(),
            Kind::InProcess { grpc, .. } => grpc.to_string(),
        }
    }

    /// Returns the same endpoint as a URL, the form of `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub fn otlp_url(&self) -> String {
        format!("http://{}", self.otlp_endpoint())
    }

    /// Returns the endpoint for OTLP over HTTP, as a URL.
    pub fn otlp_http_url(&self) -> String {
        match &self.0 {
            Kind::Jaeger(jaeger) => jaeger.otlp_http_url(),
            Kind::InProcess { http, .. } => format!("http://{http}"),
        }
    }

    /// Returns everything that has arrived of a trace as text, in which tests search for secrets.
    pub async fn trace_text(&self, trace_id: &str) -> anyhow::Result<String> {
        match &self.0 {
            Kind::Jaeger(jaeger) => jaeger.trace_text(trace_id).await,
            Kind::InProcess { spans, .. } => Ok(format!("{:?}", spans.of(trace_id)?)),
        }
    }

    /// Returns all spans that have arrived, as text. Jaeger cannot list them.
    pub fn all_text(&self) -> anyhow::Result<String> {
        match &self.0 {
            Kind::Jaeger(_) => bail!("Jaeger returns only one trace at a time"),
            Kind::InProcess { spans, .. } => Ok(format!("{:?}", spans.lock())),
        }
    }

    /// Returns a trace as far as it has arrived.
    pub async fn trace(&self, trace_id: &str) -> anyhow::Result<Trace> {
        match &self.0 {
            Kind::Jaeger(jaeger) => jaeger.trace(trace_id).await,
            Kind::InProcess { spans, .. } => Ok(Trace::from_otlp(spans.of(trace_id)?)),
        }
    }

    /// Returns the names of the spans of a service, in all traces.
    pub async fn span_names(&self, service: &str) -> anyhow::Result<BTreeSet<String>> {
        match &self.0 {
            Kind::Jaeger(jaeger) => jaeger.span_names(service).await,
            Kind::InProcess { spans, .. } => {
                let all = Trace::from_otlp(spans.lock().values().flatten().cloned().collect());
                Ok(all.of(service).map(|span| span.name.clone()).collect())
            }
        }
    }

    /// Waits until a trace is `complete`. On failure the error shows the spans that have arrived.
    pub async fn wait_for(
        &self,
        trace_id: &str,
        limit: Duration,
        complete: impl Fn(&Trace) -> bool,
    ) -> anyhow::Result<Trace> {
        let deadline = Instant::now() + limit;
        loop {
            // Before the first span arrives, the trace is not found.
            let response = self.trace(trace_id).await;
            if response.as_ref().is_ok_and(&complete) {
                return response;
            }
            if Instant::now() >= deadline {
                bail!("trace {trace_id} is incomplete after {limit:?}:\n{}", response?.tree());
            }
            tokio::time::sleep(POLL * 5).await;
        }
    }
}

/// The spans that have arrived, each with its resource and scope, by the id of their trace in hex.
#[derive(Debug, Clone, Default)]
struct Spans(Arc<Mutex<HashMap<String, Vec<ResourceSpans>>>>);

impl Spans {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Vec<ResourceSpans>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of(&self, trace_id: &str) -> anyhow::Result<Vec<ResourceSpans>> {
        self.lock()
            .get(trace_id)
            .cloned()
            .with_context(|| format!("no span of trace {trace_id} has arrived"))
    }

    fn add(&self, request: ExportTraceServiceRequest) {
        let mut traces = self.lock();
        for mut resource in request.resource_spans {
            for mut scope in std::mem::take(&mut resource.scope_spans) {
                for span in std::mem::take(&mut scope.spans) {
                    let trace = traces.entry(hex::encode(&span.trace_id)).or_default();
                    let scope_spans = vec![ScopeSpans { spans: vec![span], ..scope.clone() }];
                    trace.push(ResourceSpans { scope_spans, ..resource.clone() });
                }
            }
        }
    }

    async fn add_from_http(&self, request: http::Request<Incoming>) -> anyhow::Result<()> {
        let (head, body) = request.into_parts();
        let has = |name, value| head.headers.get(name).is_some_and(|sent| sent == value);
        ensure!(
            head.method == http::Method::POST && head.uri.path() == "/v1/traces",
            "only traces are accepted"
        );
        ensure!(has(header::CONTENT_TYPE, "application/x-protobuf"), "only protobuf is accepted");
        let mut body = body.collect().await?.to_bytes();
        if has(header::CONTENT_ENCODING, "gzip") {
            let mut plain = Vec::new();
            GzDecoder::new(&*body).read_to_end(&mut plain)?;
            body = plain.into();
        }
        self.add(ExportTraceServiceRequest::decode(body)?);
        Ok(())
    }
}

#[tonic::async_trait]
impl TraceService for Spans {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<tonic::Response<ExportTraceServiceResponse>, tonic::Status> {
        self.add(request.into_inner());
        Ok(tonic::Response::new(ExportTraceServiceResponse::default()))
    }
}

fn listen() -> anyhow::Result<(SocketAddr, TcpListener)> {
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("failed to listen on loopback")?;
    listener.set_nonblocking(true)?;
    Ok((listener.local_addr()?, listener))
}

async fn serve(spans: Spans, grpc: TcpListener, http: TcpListener) -> anyhow::Result<()> {
    let incoming =
        TcpIncoming::from(tokio::net::TcpListener::from_std(grpc)?).with_nodelay(Some(true));
    tokio::spawn(
        Server::builder()
            .add_service(TraceServiceServer::new(spans.clone()))
            .serve_with_incoming(incoming),
    );
    let http = tokio::net::TcpListener::from_std(http)?;
    loop {
        let Ok((stream, _)) = http.accept().await else { continue };
        let spans = spans.clone();
        let service = service_fn(move |request| respond(spans.clone(), request));
        tokio::spawn(async move {
            auto::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service)
                .await
        });
    }
}

async fn respond(
    spans: Spans,
    request: http::Request<Incoming>,
) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let mut response = http::Response::default();
    if let Err(error) = spans.add_from_http(request).await {
        *response.status_mut() = StatusCode::BAD_REQUEST;
        *response.body_mut() = format!("{error:#}").into();
    }
    Ok(response)
}
