//! Spreads requests over several HTTP/2 connections to one API server, which are opened as they are
//! needed.
//!
//! An API server serves 100 or 250 requests at a time on one connection; further ones wait. A
//! distant server needs more in flight than that.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use tower::Service;

/// Number of pending requests on a connection before another one is used. A near server never
/// has as many.
pub(super) const STREAMS: usize = 100;

/// A service that sends each request on the first connection with fewer than `most` pending
/// requests.
#[derive(Clone)]
pub(super) struct Spread<S> {
    most: usize,
    open: Arc<dyn Fn() -> S + Send + Sync>,
    /// Each pending request holds a reference to its connection.
    connections: Arc<Mutex<Vec<Arc<S>>>>,
}

impl<S> Spread<S> {
    /// Creates the service. `open` creates a connection that is established with its first request.
    pub(super) fn new(most: usize, open: impl Fn() -> S + Send + Sync + 'static) -> Self {
        Self { most, open: Arc::new(open), connections: Arc::default() }
    }

    fn choose(&self) -> Arc<S> {
        let mut connections = self.connections.lock();
        if let Some(connection) =
            connections.iter().find(|connection| Arc::strong_count(connection) <= self.most)
        {
            return connection.clone();
        }

        let connection = Arc::new((self.open)());
        connections.push(connection.clone());
        connection
    }
}

impl<R, S: Service<R, Future: Unpin> + Clone> Service<R> for Spread<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S, S::Future>;

    /// Is always ready, like the clients that it uses.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        let connection = self.choose();
        let response = S::clone(&connection).call(request);
        ResponseFuture { response, _connection: connection }
    }
}

/// A response that is awaited.
pub(super) struct ResponseFuture<S, F> {
    response: F,
    _connection: Arc<S>,
}

impl<S, F: Future + Unpin> Future for ResponseFuture<S, F> {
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
