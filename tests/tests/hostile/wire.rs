//! Connections and streams that try to hold resources.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use anyhow::ensure;
use bytes::{BufMut as _, Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use switchyard_proto::v1::{ListRunsRequest, executor_service_client::ExecutorServiceClient};
use switchyard_service::status::{ErrorReason, reason_of};
use switchyard_tests::{
    harness::wait::{eventually, wait_for},
    programs::Program,
};
use tonic::{
    Status,
    body::Body,
    transport::{Channel, Endpoint},
};
use tower::{Service as _, ServiceExt as _};

use crate::victim::Victim;

const MIB: usize = 1 << 20;
const LIMIT: Duration = Duration::from_secs(120);

/// Starts a call with these bytes and without an end.
async fn call(
    channel: &Channel,
    url: &str,
    method: &str,
    first: Vec<Bytes>,
) -> Result<http::Response<Body>, String> {
    let frames = stream::iter(first.into_iter().map(|bytes| Ok::<_, Status>(Frame::data(bytes))));
    let body = Body::new(StreamBody::new(frames.chain(stream::pending())));
    let request = http::Request::post(format!("{url}/switchyard.v1.ExecutorService/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(body)
        .unwrap();
    let mut channel = channel.clone();
    let channel = channel.ready().await.map_err(|error| error.to_string())?;
    channel.call(request).await.map_err(|error| error.to_string())
}

/// Returns the beginning of a message of 16 MiB.
fn beginning(bytes: usize) -> Vec<Bytes> {
    let mut prefix = BytesMut::new();
    prefix.put_u8(0);
    prefix.put_u32(16 * MIB as u32);
    let part = Bytes::from(vec![b'x'; MIB]);
    std::iter::once(prefix.freeze()).chain(std::iter::repeat_n(part, bytes / MIB)).collect()
}

/// The budget also covers the transport, which holds incomplete messages before any plan is parsed.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn messages_that_never_become_whole_hold_no_more_than_the_budget() {
    let mut victim = Victim::start(&["--max-held-bytes", "32MiB"]).await;
    let mut open = tokio::task::JoinSet::new();
    let mut refusals = Vec::new();
    for _ in 0..16 {
        let channel = Endpoint::from_shared(victim.url()).unwrap().connect().await.unwrap();
        let mut response =
            call(&channel, &victim.url(), "Execute", beginning(15 * MIB)).await.unwrap();
        // Refused, or waiting for the rest.
        open.spawn(async move {
            let _channel = channel;
            loop {
                match http_body_util::BodyExt::frame(response.body_mut()).await {
                    Some(Ok(frame)) if frame.is_trailers() => break frame.into_trailers().ok(),
                    Some(Ok(_)) => {}
                    Some(Err(_)) | None => break None,
                }
            }
        });
        // Three of these messages exceed the budget, so one of them must be refused.
        if open.len() == 3 {
            refusals.extend(
                tokio::time::timeout(LIMIT, open.join_next()).await.expect("one is refused"),
            );
        }
    }
    victim.serves_others().await;
    for trailers in refusals {
        let status = trailers.unwrap().as_ref().and_then(Status::from_header_map).unwrap();
        assert_eq!(reason_of(&status), Some(ErrorReason::TooBusy), "{status:?}");
    }
    victim.took_little(0, "messages that never become whole");
}

/// Clients that connect and send nothing, or send slowly, are disconnected, and block nobody
/// meanwhile.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn connections_that_say_nothing_are_closed() {
    let mut victim =
        Victim::start(&["--max-connections", "400", "--max-connections-per-peer", "300"]).await;
    let address = victim.address();
    let mut silent: Vec<_> = (0..250).map(|_| TcpStream::connect(address).unwrap()).collect();
    let mut slow = TcpStream::connect(address).unwrap();
    slow.write_all(b"PRI * HTTP/2.0\r\n").unwrap();
    silent.push(slow);
    victim.serves_others().await;
    let last = silent.last().unwrap();
    last.set_nonblocking(true).unwrap();
    let peeked = last.peek(&mut [0]).map_err(|error| error.kind());
    assert_eq!(
        peeked,
        Err(std::io::ErrorKind::WouldBlock),
        "others are served before these are closed"
    );
    last.set_nonblocking(false).unwrap();
    for stream in &mut silent {
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        let read = stream.read(&mut [0]);
        assert!(
            matches!(read, Ok(0))
                || read.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionReset)
        );
    }
    victim.took_little(0, "connections that say nothing");
}

/// No peer can take all connections.
#[tokio::test(flavor = "multi_thread")]
async fn connections_have_a_bound() {
    let mut victim =
        Victim::start(&["--max-connections", "20", "--max-connections-per-peer", "10"]).await;
    let address = victim.address();
    let mut held: Vec<_> = (0..10).map(|_| TcpStream::connect(address).unwrap()).collect();
    let is_refused = || {
        let mut more = TcpStream::connect(address).unwrap();
        more.set_read_timeout(Some(LIMIT)).unwrap();
        // A connection that has a place answers this; one that has none is closed.
        let responded = more
            .write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
            .and_then(|()| more.read_exact(&mut [0]));
        assert!(
            !responded.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock),
            "it hangs"
        );
        responded.is_err()
    };
    let is_open = |connection: &&TcpStream| {
        connection.set_nonblocking(true).unwrap();
        connection.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    // A connection from the start of the executor may give up its place only now, after some of
    // these were refused.
    while !is_refused() {
        assert!(held.iter().filter(is_open).count() < 10, "one peer has more than ten connections");
        assert!(held.len() < 100, "connections are closed although there are free places");
        held.push(TcpStream::connect(address).unwrap());
    }
    drop(held);
    eventually("free places", async || !is_refused()).await;
    victim.serves_others().await;
    victim.took_little(0, "connections beyond the bound");
}

/// Without free file descriptors the executor waits for some, and does not spin.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn out_of_file_descriptors_the_executor_rests_and_comes_back() {
    let mut victim =
        Victim::start(&["--max-connections", "10000", "--max-connections-per-peer", "10000"]).await;
    let pid = victim.pid();
    let limit = Rlimit { current: Some(40), maximum: Some(40) };
    prlimit(Pid::from_raw(pid as i32), Resource::Nofile, limit).unwrap();
    let held: Vec<_> = (0..60).map(|_| TcpStream::connect(victim.address()).unwrap()).collect();
    wait_for(async || {
        let log = victim.log();
        ensure!(log.contains("connections cannot be accepted"), "no failure is logged:\n{log}");
        Ok(())
    })
    .await;
    let before = processor_time(pid);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let took = processor_time(pid) - before;
    // Each unit is a hundredth of a second; a busy loop would take two hundred.
    assert!(took < 60, "{took} hundredths of a second of processor time in 2 s");
    assert_eq!(
        victim.log().matches("connections cannot be accepted").count(),
        1,
        "{}",
        victim.log()
    );
    drop(held);
    victim.serves_others().await;
    victim.took_little(0, "out of file descriptors");
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_that_takes_the_last_file_descriptor_is_served() {
    let mut running = Program::Executor.prepare().start().await.unwrap();
    let pid = running.process().id();
    let is_open = |number: &u64| std::fs::read_link(format!("/proc/{pid}/fd/{number}")).is_ok();
    let first_free = (0..).find(|number| !is_open(number)).unwrap();
    let limit = Rlimit { current: Some(first_free + 1), maximum: Some(first_free + 1) };
    prlimit(Pid::from_raw(pid as i32), Resource::Nofile, limit).unwrap();

    let mut executor = ExecutorServiceClient::connect(running.url()).await.unwrap();
    let listed = executor.list_runs(ListRunsRequest::default()).await.unwrap();

    assert_eq!(listed.into_inner().runs, []);
}

/// Returns the processor time of a process in hundredths of a second (proc(5)).
fn processor_time(pid: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let fields: Vec<_> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
    fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap()
}

/// Thousands of calls that are started and dropped, and headers of the largest possible size.
#[tokio::test(flavor = "multi_thread")]
async fn floods_of_resets_and_headers_end_the_connection_and_nothing_else() {
    let mut victim = Victim::start(&[]).await;
    let channel = Endpoint::from_shared(victim.url()).unwrap().connect_lazy();
    for _ in 0..3_000 {
        let url = victim.url();
        let opened = call(&channel, &url, "Execute", Vec::new());
        // Dropped after sending, mostly before the response.
        tokio::time::timeout(Duration::from_micros(200), opened).await.ok();
    }
    victim.serves_others().await;
    let channel = Endpoint::from_shared(victim.url()).unwrap().connect().await.unwrap();
    let mut request =
        http::Request::post(format!("{}/switchyard.v1.ExecutorService/ListRuns", victim.url()))
            .body(Body::empty())
            .unwrap();
    request.headers_mut().insert("x-large", "x".repeat(MIB).parse().unwrap());
    let refused = tokio::time::timeout(LIMIT, channel.clone().ready().await.unwrap().call(request))
        .await
        .unwrap();
    assert!(refused.is_err() || !refused.unwrap().status().is_success());
    victim.serves_others().await;
    victim.took_little(MIB, "floods of resets and headers");
}
