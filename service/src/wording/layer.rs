//! Layer that serves each call in the wording that its metadata asks for.

use std::task::{Context, Poll};

use http::Request;
use tower::{Layer, Service};

use super::{Worded, Wording};

/// Makes a `WordingService`.
#[derive(Clone, Copy, Debug, Default)]
pub struct WordingLayer;

impl<S> Layer<S> for WordingLayer {
    type Service = WordingService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        WordingService { inner }
    }
}

/// Runs handlers with the caller's wording. The stream of a response is polled without it.
#[derive(Clone, Debug)]
pub struct WordingService<S> {
    inner: S,
}

impl<S: Service<Request<B>>, B> Service<Request<B>> for WordingService<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = Worded<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        Wording::of_call(request.headers()).scope(self.inner.call(request))
    }
}
