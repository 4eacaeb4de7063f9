//! An OTLP receiver that keeps the trace to be drawn, and forwards all spans to Jaeger if there is one.

use std::{collections::BTreeMap, net::SocketAddr};

use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse,
        trace_service_client::TraceServiceClient,
        trace_service_server::{TraceService, TraceServiceServer},
    },
    common::v1::{KeyValue, any_value::Value},
    trace::v1::{self as otlp, status::StatusCode},
};
use tokio::sync::watch;
use tonic::{Request, Response, Status, service::Routes, transport::Channel};

use super::server;
use switchyard_tests::{
    client::TraceParent,
    sandbox::{Jaeger, Span, Trace},
};

/// A running receiver.
#[derive(Debug)]
pub(crate) struct Receiver {
    /// Where it listens.
    pub(crate) address: SocketAddr,
    /// Parent of the one trace that is kept. API servers send spans all the time, which would fill the memory.
    pub(crate) parent: TraceParent,
    /// That trace, as far as it has arrived.
    pub(crate) trace: watch::Receiver<Trace>,
    /// The Jaeger that gets all spans.
    pub(crate) jaeger: Option<Jaeger>,
}

impl Receiver {
    /// Starts the receiver.
    pub(crate) fn start(jaeger: Option<Jaeger>) -> anyhow::Result<Self> {
        let parent = TraceParent::random();
        let (kept, trace) = watch::channel(Trace::default());
        let forward = jaeger.as_ref().map(|jaeger| exporter(jaeger.otlp_url())).transpose()?;
        let service = Service { trace_id: hex::decode(parent.trace_id())?, kept, forward };
        Ok(Self { address: server::spawn(Routes::new(TraceServiceServer::new(service)))?, parent, trace, jaeger })
    }

    /// Returns its address as a URL, the form of `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

/// A client of an OTLP receiver.
pub(crate) type Exporter = TraceServiceClient<Channel>;

/// Returns a client that connects to `url` on first use.
pub(crate) fn exporter(url: String) -> anyhow::Result<Exporter> {
    Ok(Exporter::new(Channel::from_shared(url)?.connect_lazy()))
}

struct Service {
    trace_id: Vec<u8>,
    kept: watch::Sender<Trace>,
    forward: Option<Exporter>,
}

#[tonic::async_trait]
impl TraceService for Service {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let request = request.into_inner();
        // Jaeger first: after an error the sender tries again, and the spans would be kept twice.
        if let Some(mut jaeger) = self.forward.clone() {
            jaeger.export(request.clone()).await?;
        }
        for batch in request.resource_spans {
            let service =
                texts(batch.resource.unwrap_or_default().attributes).remove("service.name").unwrap_or_default();
            let spans = batch.scope_spans.into_iter().flat_map(|scope| scope.spans);
            let spans = spans.filter(|span| span.trace_id == self.trace_id).map(|span| convert(span, &service));
            self.kept.send_modify(|trace| {
                trace.spans.extend(spans);
                trace.spans.sort_by_key(|span| span.start);
            });
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// Converts the parts of a span that are drawn.
fn convert(span: otlp::Span, service: &str) -> Span {
    Span {
        trace_id: hex::encode(span.trace_id),
        id: hex::encode(span.span_id),
        parent: Some(hex::encode(span.parent_span_id)).filter(|id| !id.is_empty()),
        service: service.to_owned(),
        name: span.name,
        start: span.start_time_unix_nano,
        end: span.end_time_unix_nano,
        attributes: texts(span.attributes),
        error: span.status.filter(|status| status.code() == StatusCode::Error).map(|status| status.message),
        kinds: BTreeMap::new(),
        links: Vec::new(),
        events: Vec::new(),
    }
}

/// Returns the attributes that are strings or integers.
fn texts(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let text = |pair: KeyValue| match pair.value?.value? {
        Value::StringValue(text) => Some((pair.key, text)),
        Value::IntValue(number) => Some((pair.key, number.to_string())),
        _ => None,
    };
    attributes.into_iter().filter_map(text).collect()
}
