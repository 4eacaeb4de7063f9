//! An OTLP receiver that keeps the trace to be drawn, and forwards all spans to Jaeger if there is
//! one.

use std::net::SocketAddr;

use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
    trace_service_client::TraceServiceClient,
    trace_service_server::{TraceService, TraceServiceServer},
};
use tokio::sync::watch;
use tonic::{Request, Response, Status, service::Routes, transport::Channel};

use super::server;
use switchyard_tests::{
    client::TraceParent,
    sandbox::{Jaeger, Trace},
};

/// A running receiver.
#[derive(Debug)]
pub(crate) struct Receiver {
    /// Where it listens.
    pub(crate) address: SocketAddr,
    /// Parent of the one trace that is kept. Those of further calls would fill the memory.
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
        let service = Service { trace_id: parent.trace_id().to_owned(), kept, forward };
        Ok(Self {
            address: server::spawn(Routes::new(TraceServiceServer::new(service)))?,
            parent,
            trace,
            jaeger,
        })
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
    trace_id: String,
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
        let arrived = Trace::from_otlp(request.resource_spans).spans;
        self.kept.send_modify(|trace| {
            trace.spans.extend(arrived.into_iter().filter(|span| span.trace_id == self.trace_id));
            trace.spans.sort_by_key(|span| span.start);
        });
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
