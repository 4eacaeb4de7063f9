//! A plain HTTP/1.1 server beside the gRPC port. A connection carries one request, so that idle
//! clients use up no place.

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use bytes::Bytes;
use futures::future::{Either, ready};
use http::{HeaderValue, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, task::JoinSet, time::timeout};

use crate::{accept::Acceptor, peers::Peers};

/// Maximum number of open connections. Further ones wait.
const CONNECTIONS: usize = 16;
/// Time limit for receiving the head of a request.
const HEAD_LIMIT: Duration = Duration::from_secs(5);
/// Time limit for a whole connection.
const LIMIT: Duration = Duration::from_secs(30);

/// A request whose body has not been read.
pub type Request = http::Request<Incoming>;
/// A response whose body is complete.
pub type Response = http::Response<Full<Bytes>>;

/// Serves the `peers` for as long as it is polled. `respond` also gets the client's address.
pub async fn serve<F>(
    listener: TcpListener,
    peers: Peers,
    respond: impl Fn(Request, SocketAddr) -> F + Clone + Send + 'static,
) -> Infallible
where
    F: Future<Output = Response> + Send + 'static,
{
    serve_up_to(listener, peers, CONNECTIONS, respond).await
}

/// Like [`serve`], with another maximum number of open connections.
pub async fn serve_up_to<F>(
    listener: TcpListener,
    peers: Peers,
    most_connections: usize,
    respond: impl Fn(Request, SocketAddr) -> F + Clone + Send + 'static,
) -> Infallible
where
    F: Future<Output = Response> + Send + 'static,
{
    let mut acceptor = Acceptor::new(listener);
    let mut connections = JoinSet::new();
    loop {
        while connections.len() >= most_connections {
            connections.join_next().await;
        }
        let (stream, peer) = tokio::select! {
            accepted = acceptor.next() => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let respond = respond.clone();
        let other_user = peers.refusal(&stream);
        let service = service_fn(move |request| {
            let response = match other_user {
                None => Either::Left(respond(request, peer)),
                Some(why) => Either::Right(ready(plain(StatusCode::FORBIDDEN, &why.to_string()))),
            };
            async move { Ok::<_, Infallible>(response.await) }
        });
        let mut server = http1::Builder::new();
        server.timer(TokioTimer::new()).header_read_timeout(HEAD_LIMIT).keep_alive(false);
        connections.spawn(timeout(LIMIT, server.serve_connection(TokioIo::new(stream), service)));
    }
}

/// Returns a response with one line of text.
pub fn plain(status: StatusCode, line: &str) -> Response {
    plain_text(status, format!("{line}\n").into())
}

/// Returns a response with this status, and marks its body as plain text.
pub(crate) fn plain_text<B>(status: StatusCode, body: B) -> http::Response<B> {
    let mut response = http::Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
