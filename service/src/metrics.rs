//! Metrics for Prometheus. Without an address (`--metrics-listen`) nothing is collected.
//!
//! Instruments are created from the global meter when they are first used, which is after the
//! setup. The values of labels come from closed sets such as methods, codes and outcomes; they are
//! never names, ids or texts, which would let the number of series grow without bounds.

mod process;

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{Method, StatusCode, header};
use http_body_util::Full;
use opentelemetry::{
    KeyValue, global,
    metrics::{Counter, Histogram},
};
use opentelemetry_sdk::{Resource, metrics::SdkMeterProvider};
use prometheus::{Encoder, Registry, TextEncoder};
use tokio::net::TcpListener;
use tonic::Code;

use crate::{
    attributes,
    http1::{self, Request, Response, plain},
    instruments,
    peers::Peers,
    telemetry::lost,
};

/// Whether the program accepts calls. `/readyz` shows it, because Kubernetes' gRPC probes cannot
/// use TLS.
static IS_SERVING: AtomicBool = AtomicBool::new(false);

pub(crate) fn set_serving(is_serving: bool) {
    IS_SERVING.store(is_serving, Ordering::Relaxed);
}

/// Reason why metrics cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system refused the address.
    #[error("could not listen on {address} for metrics")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The exporter could not be set up.
    #[error("could not set up metrics")]
    Exporter(#[source] opentelemetry_sdk::error::OTelSdkError),
}

/// Opens the address and enables all instruments of the process. Returns the HTTP endpoint for
/// Prometheus, which serves requests for as long as it is polled.
pub(crate) async fn open(
    address: SocketAddr,
    resource: Resource,
) -> Result<impl Future<Output = Infallible>, Error> {
    let bind = |source| Error::Bind { address, source };
    let listener = TcpListener::bind(address).await.map_err(bind)?;
    let registry = Registry::new();
    let exporter = opentelemetry_prometheus::exporter().with_registry(registry.clone()).build();
    let provider = SdkMeterProvider::builder()
        .with_reader(exporter.map_err(Error::Exporter)?)
        .with_resource(resource)
        .build();
    global::set_meter_provider(provider);
    lost::show();
    process::show();
    tracing::info!(
        address = %listener.local_addr().map_err(bind)?,
        "metrics are served at /metrics",
    );

    let respond = move |request, _| std::future::ready(respond(&registry, &request));
    Ok(http1::serve(listener, Peers::All, respond))
}

fn respond(registry: &Registry, request: &Request) -> Response {
    match request.uri().path() {
        "/metrics" => {}
        "/readyz" if IS_SERVING.load(Ordering::Relaxed) => return plain(StatusCode::OK, "serving"),
        "/readyz" => return plain(StatusCode::SERVICE_UNAVAILABLE, "starting or shutting down"),
        _ => return plain(StatusCode::NOT_FOUND, "metrics are at /metrics"),
    }
    if request.method() != Method::GET {
        return plain(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported");
    }
    let encoder = TextEncoder::new();
    let mut text = Vec::new();
    if encoder.encode(&registry.gather(), &mut text).is_err() {
        return plain(StatusCode::INTERNAL_SERVER_ERROR, "could not encode the metrics");
    }
    let mut response = Response::new(Full::new(Bytes::from(text)));
    if let Ok(value) = encoder.format_type().parse() {
        response.headers_mut().insert(header::CONTENT_TYPE, value);
    }
    response
}

static CALLS: LazyLock<Histogram<f64>> = LazyLock::new(|| instruments::CALLS.histogram());
static REFUSED: LazyLock<Counter<u64>> =
    LazyLock::new(|| instruments::CONNECTIONS_REFUSED.counter());
static REVIEWS: LazyLock<Counter<u64>> = LazyLock::new(|| instruments::REVIEWS.counter());

/// Counts reviews of the auth cluster. A denial counts as a response.
pub(crate) fn reviewed(count: u64, has_response: bool) {
    REVIEWS
        .add(count, &[KeyValue::new("result", if has_response { "answered" } else { "failed" })]);
}

/// Counts a connection that was refused or failed before its first call. `why` is `places`,
/// `handshake`, `timeout` or `protocol`.
pub(crate) fn connection_refused(why: &'static str) {
    REFUSED.add(1, &[KeyValue::new("reason", why)]);
}

/// Counts a call that has ended.
pub(crate) fn call_ended(service: &str, method: &str, code: Code, took: Duration) {
    // The caller can make up any number of unknown methods, and each label value would take memory.
    let method = if code == Code::Unimplemented { "" } else { method };
    let labels = [
        KeyValue::new(attributes::RPC_SYSTEM, attributes::GRPC),
        KeyValue::new(attributes::RPC_SERVICE, service.to_owned()),
        KeyValue::new(attributes::RPC_METHOD, method.to_owned()),
        KeyValue::new(attributes::RPC_GRPC_STATUS_CODE, code as i64),
    ];
    CALLS.record(took.as_secs_f64(), &labels);
}
