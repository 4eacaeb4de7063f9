//! Layer that creates one span of kind SERVER for every call to the program's own services.
//!
//! The parent comes from `traceparent`, if that is valid, and is set before the span is entered.
//! The span lasts until the response stream has ended. So it includes the work of the stream, and
//! of tasks that the handler spawns with `Span::current()`.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use http_body::{Frame, SizeHint};
use tonic::{Code, Status, body::Body};
use tower::Service;
use tracing::{Instrument, Span, field::Empty};

use crate::{attributes, guard::GuardState, metrics, rpc, telemetry};

#[derive(Clone)]
pub(crate) struct Trace<S> {
    pub(crate) inner: S,
    pub(crate) watch: Arc<GuardState>,
}

impl<S> Service<Request<Body>> for Trace<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Send,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // No spans for health probes and reflection, because there are too many of them. None for
        // unknown services either, because a caller could make up any number of span names.
        if !self.watch.is_work(request.uri().path()) {
            return Box::pin(self.inner.call(request));
        }
        let span = span_for(&request);
        let has_parent = telemetry::set_parent(&span, request.headers());
        let path = request.uri().path();
        if !has_parent && self.watch.polled.contains(&path) {
            telemetry::past::leave_out(&span);
        }
        let path = match rpc::split_path(path) {
            // A caller can make up any number of such methods, and each would be a label value in
            // the metrics.
            Some((service, _)) if self.watch.lacks_rule(path) => format!("/{service}/"),
            _ => path.to_owned(),
        };
        let mut record =
            CallRecorder { span: span.clone(), path, began: Instant::now(), code: None };
        let scope = if !has_parent && self.watch.names_parent_later(request.uri().path()) {
            // A span's parent cannot be changed once it was entered, so the handler gets this one
            // unentered.
            request.extensions_mut().insert(Unparented(span));
            Span::none()
        } else {
            span
        };

        let span = scope.clone();
        let response_future = span.in_scope(|| self.inner.call(request));
        Box::pin(
            async move {
                let response = response_future.await?;
                record.read(response.headers());
                Ok(response.map(|inner| Body::new(TracedBody { inner, record, scope })))
            }
            .instrument(span),
        )
    }
}

/// Span of a call without a parent in its metadata, whose first message may contain one. Stored in
/// the request's extensions.
///
/// The handler sets the parent with [`telemetry::set_parent_from_plan`], if there is one, before it
/// enters the span.
#[derive(Clone)]
pub struct Unparented(pub Span);

fn span_for(request: &Request<Body>) -> Span {
    let path = request.uri().path();
    let (service, method) = rpc::split_path(path).unwrap_or_default();
    tracing::info_span!(
        "rpc",
        { attributes::OTEL_NAME } = path.trim_start_matches('/'),
        { attributes::OTEL_KIND } = "server",
        { attributes::OTEL_STATUS_CODE } = Empty,
        { attributes::RPC_SYSTEM } = attributes::GRPC,
        { attributes::RPC_SERVICE } = service,
        { attributes::RPC_METHOD } = method,
        { attributes::RPC_GRPC_STATUS_CODE } = Empty,
        { attributes::CALLER } = Empty,
    )
}

/// Records the status of a call in its span and in the metrics when dropped, however the call ends.
struct CallRecorder {
    span: Span,
    path: String,
    began: Instant,
    code: Option<Code>,
}

impl CallRecorder {
    fn read(&mut self, headers: &HeaderMap) {
        self.code = self.code.or_else(|| rpc::code_of(headers));
    }
}

impl Drop for CallRecorder {
    fn drop(&mut self) {
        // No status was sent: the caller disconnected, or its deadline passed.
        let code = self.code.unwrap_or(Code::Cancelled);
        self.span.record(attributes::RPC_GRPC_STATUS_CODE, code as i32);
        let (service, method) = rpc::split_path(&self.path).unwrap_or_default();
        metrics::call_ended(service, method, code, self.began.elapsed());
        if is_our_fault(code) {
            self.span.record(attributes::OTEL_STATUS_CODE, "ERROR");
        }
    }
}

/// Reports whether a SERVER span with this status code counts as an error, by the OpenTelemetry
/// conventions. Errors of the caller do not.
fn is_our_fault(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

struct TracedBody {
    inner: Body,
    record: CallRecorder,
    /// The span in which the body is polled; disabled if the call's span is [`Unparented`].
    scope: Span,
}

impl http_body::Body for TracedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let frame = ready!(this.scope.in_scope(|| Pin::new(&mut this.inner).poll_frame(cx)));
        if let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
        {
            this.record.read(trailers);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
