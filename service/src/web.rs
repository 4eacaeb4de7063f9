//! gRPC-Web for web pages of permitted origins only (docs/services/calling.md).
//!
//! Any web page can call any server that the browser can reach, so calls from other origins are
//! refused before they are processed. Without permitted origins, only plain gRPC is served.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::{BoxFuture, Either};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use tonic::body::Body;
use tonic_web::GrpcWebLayer;
use tower::{Layer, Service, ServiceExt as _};

use crate::http1;

/// Common prefix of all gRPC-Web media types.
const MEDIA_TYPE: &[u8] = b"application/grpc-web";
/// Request headers that a page may send, in addition to those that are always permitted.
const SENT: HeaderValue = HeaderValue::from_static(
    "content-type,x-grpc-web,x-user-agent,grpc-timeout,traceparent,tracestate,authorization",
);
/// Response headers that a page may read. A status without a body is sent in headers.
const READ: HeaderValue =
    HeaderValue::from_static("grpc-status,grpc-message,grpc-status-details-bin");
/// Time for which a browser may cache the response to a preflight request, in seconds.
const REMEMBERED: HeaderValue = HeaderValue::from_static("600");
/// Response to a page of another origin.
const REFUSED: &str = "this origin is not permitted; add it to --grpc-web-origins.\n";

/// Layer that translates gRPC-Web calls to gRPC.
#[derive(Clone)]
pub(crate) struct Web<S> {
    pub(crate) inner: S,
    /// The origins of the web pages that may call.
    pub(crate) origins: Arc<[HeaderValue]>,
}

impl<S> Service<Request<Body>> for Web<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Self::Response, Self::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_preflight = *request.method() == Method::OPTIONS;
        if self.origins.is_empty() || !(is_preflight || is_web(request.headers())) {
            return Either::Left(self.inner.call(request));
        }
        let origin = request
            .headers()
            .get(header::ORIGIN)
            .filter(|origin| self.origins.contains(origin))
            .cloned();
        let translated = GrpcWebLayer::new().layer(self.inner.clone());
        Either::Right(Box::pin(async move {
            let Some(origin) = origin else {
                tracing::debug!("refused a gRPC-Web call because of its origin");
                return Ok(plain(StatusCode::FORBIDDEN, REFUSED));
            };
            let mut response = if is_preflight {
                plain(StatusCode::NO_CONTENT, "")
            } else {
                translated.oneshot(request).await?
            };
            let headers = response.headers_mut();
            if is_preflight {
                headers
                    .insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST"));
                headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, SENT);
                headers.insert(header::ACCESS_CONTROL_MAX_AGE, REMEMBERED);
            }
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, READ);
            headers.insert(header::VARY, HeaderValue::from_static("origin"));
            Ok(response)
        }))
    }
}

fn is_web(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|media_type| media_type.as_bytes().starts_with(MEDIA_TYPE))
}

fn plain(status: StatusCode, text: &'static str) -> Response<Body> {
    http1::plain_text(status, Body::new(http_body_util::Full::from(text)))
}
