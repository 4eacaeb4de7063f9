//! Lifetime of connections.

use std::{
    io::{Read, Write},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use crate::support::{LIMIT, Running, ask, start};
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use switchyard_proto::v1::planner_service_client::PlannerServiceClient;
use tokio::{net::TcpStream, time::timeout};
use tonic::transport::{Channel, Endpoint};

/// Returns a channel and the number of times that it has connected.
fn counted(running: &Running) -> (Channel, Arc<AtomicUsize>) {
    let dials = Arc::new(AtomicUsize::new(0));
    let address = running.address;
    let counter = dials.clone();
    let connector = tower::service_fn(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        async move { TcpStream::connect(address).await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    (endpoint.connect_with_connector_lazy(connector), dials)
}

#[tokio::test]
async fn an_idle_or_old_connection_is_told_to_go_and_finishes_its_calls() {
    let running = start(&["--max-connection-age", "3s"]).await;
    let (channel, dials) = counted(&running);
    let mut client = PlannerServiceClient::new(channel);
    let mut open =
        client.plan(ask("a part, and the last at the drain")).await.unwrap().into_inner();
    assert!(open.message().await.unwrap().is_some());
    let began = Instant::now();
    while dials.load(Ordering::Relaxed) < 2 {
        assert!(began.elapsed() < LIMIT, "the connection accepts calls forever");
        // A call that is sent while the connection receives GOAWAY may fail.
        client.plan(ask("one part")).await.ok();
    }
    running.shutdown.drain();
    assert!(open.message().await.unwrap().is_some(), "the open call must continue to its end");
    assert!(open.message().await.unwrap().is_none());

    let running = start(&["--max-connection-idle", "100ms"]).await;
    let stream = TcpStream::connect(running.address).await.unwrap();
    let (_sender, connection) =
        http2::handshake::<_, _, Empty<bytes::Bytes>>(TokioExecutor::new(), TokioIo::new(stream))
            .await
            .unwrap();
    assert!(
        timeout(LIMIT, connection).await.unwrap().is_ok(),
        "it must be closed without an error"
    );
}

#[tokio::test]
async fn a_connection_with_a_call_is_not_idle() {
    let idle = Duration::from_secs(3);
    let running = start(&["--max-connection-idle", "3s"]).await;
    let (channel, dials) = counted(&running);
    let mut client = PlannerServiceClient::new(channel);
    let mut open =
        client.plan(ask("a part, and the last at the drain")).await.unwrap().into_inner();
    assert!(open.message().await.unwrap().is_some());
    // Only the open call keeps the connection from being idle meanwhile.
    tokio::time::sleep(idle * 2).await;
    client.plan(ask("one part")).await.unwrap();
    assert_eq!(dials.load(Ordering::Relaxed), 1);
    running.shutdown.drain();
    assert!(open.message().await.unwrap().is_some());
}

#[tokio::test]
async fn http_1_gets_a_response_in_http_1() {
    let running = start(&[]).await;
    let address = running.address;
    let response = tokio::task::spawn_blocking(move || {
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    });
    let response = response.await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 426 "), "{response}");
    assert!(
        head.contains(&format!("content-length: {}", body.len())) && body.contains("gRPC"),
        "{response}"
    );
}
