//! The gRPC entry point, which estimates the memory a request needs before it decodes the request.
//!
//! The server that tonic generates decodes a message before any code of ours can refuse it. This
//! one receives the request as bytes, which were counted while they arrived ([`Received`]), and
//! draws the memory of the decoded message from its [`Budget`]. Many large requests at once, or one
//! that grows when it is decoded, are refused before they take the memory.

use std::{
    convert::Infallible,
    future::ready,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Buf, Bytes};
use http::{Request, Response};
use prost::Message as _;
use switchyard_proto::v1::{
    PlanRequest, PlanResponse, PlannerServiceGetCapabilitiesRequest,
    planner_service_server::SERVICE_NAME,
};
use switchyard_service::{received::Received, status::request_too_new};
use tonic::{
    Status,
    body::Body,
    codec::{BufferSettings, Codec, CompressionEncoding, DecodeBuf, Decoder},
    codegen::BoxFuture,
    server::{Grpc, NamedService},
};
use tonic_prost::{ProstCodec, ProstEncoder};
use tower::{Service, service_fn};

use super::{PlanStream, Planner, charts, refuse, weigh::weigh};
use crate::budget::Budget;

/// The planner as a gRPC service.
#[derive(Clone)]
pub(crate) struct Door {
    planner: Arc<Planner>,
    max_message_bytes: usize,
}

impl Door {
    /// Serves `planner` and accepts messages of up to `max_message_bytes`.
    pub(crate) fn new(planner: Planner, max_message_bytes: usize) -> Self {
        Self { planner: Arc::new(planner), max_message_bytes }
    }
}

impl NamedService for Door {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for Door {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { planner, max_message_bytes } = self.clone();
        let method =
            request.uri().path().strip_prefix('/').and_then(|path| path.strip_prefix(SERVICE_NAME));
        match method {
            Some("/Plan") => {}
            Some("/GetCapabilities") => {
                let capabilities =
                    service_fn(move |_: tonic::Request<PlannerServiceGetCapabilitiesRequest>| {
                        let response =
                            tonic::Response::new(planner.capabilities(max_message_bytes));
                        ready(Ok::<_, Status>(response))
                    });
                return Box::pin(async move {
                    let mut server = Grpc::new(ProstCodec::default());
                    Ok(server.unary(capabilities, request).await)
                });
            }
            // The same response as the generated server gives; the guard around all services adds
            // the details.
            _ => return Box::pin(ready(Ok(Status::unimplemented("").into_http()))),
        }
        let plans =
            service_fn(move |request: tonic::Request<Bytes>| plan(planner.clone(), request));
        Box::pin(async move {
            let mut server = Grpc::new(Raw)
                .accept_compressed(CompressionEncoding::Gzip)
                .max_decoding_message_size(max_message_bytes);
            Ok(server.server_streaming(plans, request).await)
        })
    }
}

/// Serves one call of `Plan`.
async fn plan(
    planner: Arc<Planner>,
    request: tonic::Request<Bytes>,
) -> Result<tonic::Response<PlanStream>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    if let Some(received) = extensions.get::<Received>() {
        received.taken_out();
    }
    let budget = Arc::new(Budget::of_request(bytes.len(), &planner.all_requests));
    let weight = weigh(&bytes);
    budget.spend(weight).map_err(|spent| refuse::spent(spent, &budget))?;
    let size = bytes.len();
    let request = PlanRequest::decode(bytes.clone()).map_err(refuse::undecodable)?;
    if request.refuse_unknown_fields {
        refuse_unknown_fields(&bytes, weight, &budget)?;
    }
    drop(bytes);

    let request = tonic::Request::from_parts(metadata, extensions, request);
    if charts::has_chart(request.get_ref()) {
        return Box::pin(charts::plan(planner, request, budget)).await;
    }
    planner.plan(request, size, (budget.clone(), budget), false).await
}

/// Refuses an encoded request that has fields of a later version. This decodes it once more, which
/// takes its `weight` for that time.
fn refuse_unknown_fields(request: &Bytes, weight: usize, budget: &Budget) -> Result<(), Status> {
    let before = budget.checkpoint();
    budget.spend(weight).map_err(|spent| refuse::spent(spent, budget))?;
    let unknown = switchyard_proto::unknown_fields("switchyard.v1.PlanRequest", request.clone());
    budget.rewind(before);

    let unknown = unknown.map_err(refuse::undecodable)?;
    if unknown.is_empty() { Ok(()) } else { Err(request_too_new("planner", &unknown).into()) }
}

/// Passes requests on as bytes, without decoding them.
struct Raw;

impl Codec for Raw {
    type Encode = PlanResponse;
    type Decode = Bytes;
    type Encoder = ProstEncoder<PlanResponse>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<PlanResponse, PlanRequest>::raw_encoder(BufferSettings::default())
    }

    fn decoder(&mut self) -> Self::Decoder {
        Self
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining())))
    }
}
