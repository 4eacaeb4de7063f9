//! Spreads requests over several HTTP/2 connections to one API server, which are opened as they are
//! needed.
//!
//! An API server serves 100 or 250 requests at a time on one connection; further ones wait. A
//! distant server needs more in flight than that.

use std::{
    fmt,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use tower::Service;

/// Number of pending requests on a connection before another one is used. A near server never
/// has as many.
pub(super) const STREAMS: usize = 100;

/// A service that sends each request on the first connection with fewer than `most` pending
/// requests.
pub(super) struct Spread<S>(Arc<SpreadConnections<S>>);

struct SpreadConnections<S> {
    most: usize,
    open: Box<dyn Fn() -> S + Send + Sync>,
    connections: Mutex<Vec<Http2Connection<S>>>,
}

struct Http2Connection<S> {
    service: S,
    /// Shared with each pending request.
    pending: Arc<()>,
}

impl<S: Clone> Spread<S> {
    /// Creates the service. `open` creates a connection that is established with its first request.
    pub(super) fn new(most: usize, open: impl Fn() -> S + Send + Sync + 'static) -> Self {
        Self(Arc::new(SpreadConnections {
            most,
            open: Box::new(open),
            connections: Mutex::default(),
        }))
    }

    fn choose(&self) -> (S, Arc<()>) {
        let SpreadConnections { most, open, connections } = &*self.0;
        let mut connections = connections.lock().expect("nothing panics while it holds the lock");
        if let Some(Http2Connection { service, pending }) =
            connections.iter().find(|connection| Arc::strong_count(&connection.pending) <= *most)
        {
            return (service.clone(), pending.clone());
        }

        let service = open();
        let pending = Arc::new(());
        connections.push(Http2Connection { service: service.clone(), pending: pending.clone() });
        (service, pending)
    }
}

impl<S> Clone for Spread<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S> fmt::Debug for Spread<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spread")
    }
}

impl<R, S: Service<R, Future: Unpin> + Clone> Service<R> for Spread<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future>;

    /// Is always ready, like the clients that it uses.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        let (mut service, pending) = self.choose();
        ResponseFuture { response: service.call(request), _pending: pending }
    }
}

/// A response that is awaited.
pub(super) struct ResponseFuture<F> {
    response: F,
    _pending: Arc<()>,
}

impl<F: Future + Unpin> Future for ResponseFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        Pin::new(&mut self.response).poll(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::{FutureExt, future::BoxFuture};
    use tokio::sync::oneshot;

    use super::*;

    /// Connection that responds with its number when asked to.
    #[derive(Clone)]
    struct Numbered(usize);

    impl Service<oneshot::Receiver<()>> for Numbered {
        type Response = usize;
        type Error = oneshot::error::RecvError;
        type Future = BoxFuture<'static, Result<usize, Self::Error>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, response: oneshot::Receiver<()>) -> Self::Future {
            let Self(number) = *self;
            response.map(move |response| response.map(|()| number)).boxed()
        }
    }

    #[tokio::test]
    async fn another_connection_is_used_only_while_the_first_ones_are_full() {
        let opened = AtomicUsize::new(0);
        let mut spread = Spread::new(2, move || Numbered(opened.fetch_add(1, Ordering::Relaxed)));
        let mut send = || {
            let (response, receiver) = oneshot::channel();
            (response, spread.call(receiver))
        };
        let sent: Vec<_> = (0..5).map(|_| send()).collect();
        let mut numbers = Vec::new();
        for (response, awaited) in sent {
            response.send(()).unwrap();
            numbers.push(awaited.await.unwrap());
        }
        assert_eq!(numbers, [0, 0, 1, 1, 2]);
        // One that is given up frees its place too.
        drop((send(), send()));
        let (response, awaited) = send();
        response.send(()).unwrap();
        assert_eq!(awaited.await.unwrap(), 0);
    }
}
