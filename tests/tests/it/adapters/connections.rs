//! Adapters that are unusable, unreachable, silent, or gone between two calls.

use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

use switchyard_proto::v1::{
    AdapterProtocol, CancelledBy, Outcome, PlanRequest, Verdict, plan_step,
};
use switchyard_service::status::ErrorReason;
use switchyard_tests::{
    adapter::{self, Adapter},
    client::{self, TraceParent},
    harness::{
        clusters::SHOP,
        design::{Design, config_map},
        outcomes::refused,
        request::with_step_timeout,
        services::{Services, log_with},
        wait::{LIMIT, SHORT_TIMEOUT, SHORT_TIMEOUT_MS, eventually},
    },
    prerequisites::Prerequisite,
    sandbox::{Collector, Trace},
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpSocket, TcpStream},
};
use tonic::Code;

use super::{
    CONFIG_MAP, again_and_down, deploy, failure, of, planning_client, scripted_up_and_down,
};

/// Many components of an unreachable adapter fail at once, and the run goes on.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn components_of_an_adapter_that_is_not_there_fail_with_its_address_and_the_run_goes_on() {
    let services = Services::scripted().await;
    let address = adapter::free_address().unwrap();
    let mut design =
        Design::new().config_map("direct", SHOP, &[]).config_map("behind", SHOP, &["m0"]);
    for number in 0..50 {
        design = design.mesh(&format!("m{number}"), CONFIG_MAP, &[], &config_map(SHOP));
    }
    let began = Instant::now();
    let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
    let outcome = services.run(request.clone()).await;
    // An address rests for five seconds after a dial that failed.
    let dials = failed_dials(&services, &outcome, address).await;
    assert!((1..=1 + began.elapsed().as_secs() / 5).contains(&dials), "{dials} dials");
    assert_eq!(outcome.verdict(), Verdict::Partial);
    assert_eq!(outcome.outcomes()["direct"], Outcome::Succeeded);
    assert_eq!(outcome.outcomes()["behind"], Outcome::Withheld);
    for number in 0..50 {
        let (reason, message) = failure(&outcome, &format!("m{number}"));
        assert_eq!(reason, "ADAPTER_UNREACHABLE");
        assert!(
            super::by_adapter(&outcome, &format!("m{number}")).attempts <= 1,
            "it is not waited for"
        );
        assert!(message.contains(&address.to_string()) && message.contains("refused"), "{message}");
    }
    scripted_up_and_down(&services, &request).await;
}

/// A host name that does not resolve is a usable address that does not answer.
#[tokio::test]
async fn host_that_does_not_exist_fails_its_component_alone() {
    let services = Services::scripted().await;
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP)).config_map(
        "direct",
        SHOP,
        &[],
    );
    let registry = adapter::registry_at("does-not-exist.invalid", 10_000.0, AdapterProtocol::Auto);
    let request = deploy(&design, registry);
    let outcome = services.run(request.clone()).await;
    assert_eq!(outcome.outcomes()["direct"], Outcome::Succeeded);
    let (reason, message) = failure(&outcome, "routes");
    assert_eq!(reason, "ADAPTER_UNREACHABLE");
    assert!(message.contains("does-not-exist.invalid:10000"), "{message}");
    scripted_up_and_down(&services, &request).await;
}

/// If nothing answers a dial, its timeout ends the wait, once for all components.
#[tokio::test]
async fn black_holed_address_fails_at_the_bound_of_the_dial() {
    let services = Services::scripted().await;
    // A listener with a full queue: the kernel drops further connection attempts.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let address = listener.local_addr().unwrap();
    let mut queue = Vec::new();
    while let Ok(Ok(stream)) =
        tokio::time::timeout(Duration::from_millis(500), TcpStream::connect(address)).await
    {
        queue.push(stream);
    }
    let design = Design::new().mesh("one", CONFIG_MAP, &[], &config_map(SHOP)).mesh(
        "two",
        CONFIG_MAP,
        &[],
        &config_map(SHOP),
    );
    let began = Instant::now();
    let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
    let outcome =
        tokio::time::timeout(LIMIT, services.run(request.clone())).await.expect("the dial ends");
    let took = began.elapsed();
    assert!(took > Duration::from_secs(4), "{took:?}");
    assert_eq!(failed_dials(&services, &outcome, address).await, 1, "one for both components");
    for component in ["one", "two"] {
        let (reason, message) = failure(&outcome, component);
        assert_eq!(reason, "ADAPTER_UNREACHABLE");
        assert!(
            message.contains(&address.to_string()) && message.contains("no answer"),
            "{message}"
        );
    }
    scripted_up_and_down(&services, &request).await;
}

/// An adapter that accepts a connection and never answers fails at the step's timeout, and may have
/// acted.
#[tokio::test]
async fn peer_that_accepts_and_stays_silent_ends_with_the_steps_time() {
    let services = Services::scripted().await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
    // Without the step's timeout it would take ten minutes.
    let outcome = tokio::time::timeout(
        LIMIT,
        services.run(with_step_timeout(request.clone(), SHORT_TIMEOUT)),
    )
    .await
    .expect("the run ends");
    assert_ne!(outcome.outcomes()["routes"], Outcome::Succeeded);
    let (_, message) = failure(&outcome, "routes");
    assert!(message.contains(&address.to_string()), "{message}");
    scripted_up_and_down(&services, &request).await;
}

/// A hanging adapter learns the deadline, and that the caller is gone.
#[tokio::test]
async fn adapter_that_hangs_is_told_the_deadline_and_that_we_left() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&["--hang"]).await;
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let request = deploy(&design, of(&adapter));
    let outcome = services.run(with_step_timeout(request.clone(), SHORT_TIMEOUT)).await;
    assert_eq!(outcome.outcomes()["routes"], Outcome::Indeterminate);
    assert_eq!(failure(&outcome, "routes").0, "ADAPTER_TIMEOUT");
    let end = adapter.wait_for(LIMIT, |entry| entry.event == "end").await.unwrap();
    assert!(end.left);
    assert!(adapter.calls()[0].deadline.is_some_and(|left| left < SHORT_TIMEOUT_MS));
    scripted_up_and_down(&services, &request).await;
}

/// A channel to a restarted peer serves the next call; if the peer is gone, nothing was sent.
#[tokio::test]
async fn adapter_that_restarts_between_two_calls_is_not_noticed_and_one_that_is_gone_is_unreachable()
 {
    let services = Services::scripted().await;
    let adapter = super::adapter(&[]).await;
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let request = deploy(&design, of(&adapter));
    assert_eq!(services.run(request.clone()).await.verdict(), Verdict::Succeeded);
    let address = adapter.kill();
    // The object is there already, so this one need not write.
    let adapter = Adapter::prepare().knob("--ok-nothing").at(address).start().await.unwrap();
    let second = services.run(request.clone()).await;
    assert_eq!(second.verdict(), Verdict::Succeeded, "{:#?}", second.summary);
    assert_eq!(adapter.calls().len(), 1);
    adapter.kill();
    let third = services.run(request.clone()).await;
    assert_eq!(third.outcomes()["routes"], Outcome::Failed);
    let (reason, message) = failure(&third, "routes");
    assert_eq!(reason, "ADAPTER_UNREACHABLE", "{message}");
    again_and_down(&services, &request).await;
}

/// Answers every connection with these bytes, or none, and closes it.
fn responding_with(bytes: &'static [u8]) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            stream.write_all(bytes).await.ok();
            stream.shutdown().await.ok();
            // With unread data, the kernel would reset the connection and drop the response.
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok();
        }
    });
    address
}

/// A peer with another protocol has done nothing, and is named.
#[tokio::test]
async fn peer_that_is_no_grpc_service_fails_its_component_and_is_named() {
    let services = Services::scripted().await;
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let peers: [(&'static [u8], &str, &str); 4] = [
        (b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n", "NOT_GRPC", "HTTP/1"),
        (b"SSH-2.0-OpenSSH_9.9\r\n", "NOT_GRPC", "SSH"),
        (&[0x15, 3, 3, 0, 2, 2, 70], "NOT_GRPC", "TLS"),
        (b"", "ADAPTER_UNREACHABLE", "without an answer"),
    ];
    for (bytes, reason, what) in peers {
        let address = responding_with(bytes);
        let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
        let outcome = services.run(request.clone()).await;
        assert_eq!(outcome.outcomes()["routes"], Outcome::Failed, "{what}: {:#?}", outcome.summary);
        let (reported, message) = failure(&outcome, "routes");
        assert_eq!(reported, reason, "{message}");
        assert!(message.contains(&address.to_string()) && message.contains(what), "{message}");
        assert!(!message.contains("may have acted"), "{message}");
        scripted_up_and_down(&services, &request).await;
    }
}

/// An address is given a rest within a run; a new run dials it again.
#[tokio::test]
async fn adapter_that_was_started_since_serves_the_next_run() {
    let services = Services::scripted().await;
    let address = adapter::free_address().unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
    let first = services.run(request.clone()).await;
    assert_eq!(failure(&first, "routes").0, "ADAPTER_UNREACHABLE");
    let _adapter = Adapter::prepare().at(address).start().await.unwrap();
    let second = services.run(request.clone()).await;
    assert_eq!(second.verdict(), Verdict::Succeeded, "{:#?}", second.summary);
    again_and_down(&services, &request).await;
}

#[tokio::test]
async fn adapter_that_cannot_be_reached_is_in_the_trace_and_in_the_log() {
    let collector = Collector::start().await.unwrap();
    let services = Services::scripted_with(|executor| executor.traced(&collector.otlp_url())).await;
    let address = adapter::free_address().unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let parent = TraceParent::random();
    let client = services.client().await.traced(parent.clone());
    let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
    let outcome = client.run(request.clone(), vec![]).await.unwrap();
    assert_eq!(outcome.outcomes()["routes"], Outcome::Failed);
    let complete = |trace: &Trace| {
        trace.named("run").count() == 1 && trace.named("connect to adapter").count() == 1
    };
    let trace = collector.wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let span = trace.named("connect to adapter").next().unwrap();
    assert_eq!(span.attribute("server.address"), Some("127.0.0.1"));
    assert_eq!(span.attribute("server.port"), Some(address.port().to_string().as_str()));
    assert!(trace.is_below(span, trace.named("step routes").next().unwrap()), "{}", trace.tree());
    assert_eq!(failed_dials(&services, &outcome, address).await, 1);
    scripted_up_and_down(&services, &request).await;
}

#[tokio::test]
async fn ipv6_literal_is_an_address() {
    if !Prerequisite::Ipv6.is_met() {
        return Prerequisite::Ipv6.skip();
    }
    let services = Services::scripted().await;
    let adapter = Adapter::prepare().at("[::1]:0".parse().unwrap()).start().await.unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let request = deploy(&design, of(&adapter));
    let outcome = services.run(request.clone()).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    let row = &outcome.summary.rows[0];
    assert_eq!(row.fulfilled_by, [adapter.address().to_string()]);
    again_and_down(&services, &request).await;
}

/// In the planner, an address that cannot be dialled stops everything, and is named.
#[tokio::test]
async fn address_that_is_not_usable_is_refused_at_planning_and_only_a_warning_in_a_dry_run() {
    let client = planning_client().await;
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map("default"));
    for (host, port) in
        [("", 10_000.0), ("mesh", 0.0), ("mesh", 70_000.0), ("me sh", 1.0), ("http://x", 1.0)]
    {
        let mut request = deploy(&design, adapter::registry_at(host, port, AdapterProtocol::Auto));
        let status = client.plan(request.clone()).await.unwrap_err();
        assert_eq!(status.code(), Code::FailedPrecondition, "{host}:{port}");
        let details = tonic_types::StatusExt::get_error_details(&status);
        assert_eq!(details.error_info().unwrap().reason, "REGISTRANT_ADDRESS_INVALID");
        let violation = &details.precondition_failure().unwrap().violations[0];
        assert!(violation.subject.contains("model mesh, registrant mesh"), "{violation:?}");
        request.dry_run = true;
        let plan = client.plan(request).await.unwrap();
        assert!(!plan.header.warnings.is_empty(), "{host}:{port}");
    }
}

/// The executor refuses a plan with an address that cannot be dialled before it reads an object of
/// the plan or writes anything.
#[tokio::test]
async fn plan_with_an_address_that_is_not_usable_touches_no_cluster() {
    let services = Services::scripted().await;
    let design = Design::new().config_map("direct", "default", &[]).mesh(
        "routes",
        CONFIG_MAP,
        &[],
        &config_map("default"),
    );
    let client = services.client().await;
    let plan = client
        .plan(deploy(&design, adapter::registry_at("mesh", 1.0, AdapterProtocol::Auto)))
        .await
        .unwrap();
    for (host, port) in [("", 1), ("mesh", 0), ("mesh", 70_000), ("me sh", 1), ("http://x", 1)] {
        let mut plan = plan.clone();
        for step in &mut plan.steps {
            if let Some(plan_step::Route::Adapter(route)) = &mut step.route {
                route.host = host.into();
                route.port = port;
            }
        }
        let refused = match client.execute(plan.resealed(), vec![]).await {
            Ok(execution) => execution.finish().await.map(drop),
            Err(status) => Err(status),
        };
        let status = refused.unwrap_err();
        let details = tonic_types::StatusExt::get_error_details(&status);
        assert_eq!(status.code(), Code::FailedPrecondition, "{host}:{port}: {status:?}");
        assert_eq!(details.error_info().unwrap().reason, "REGISTRANT_ADDRESS_INVALID");
    }
    for cluster in [services.east(), services.west()] {
        assert_eq!(cluster.count(|seen| seen.is_write() || seen.path.ends_with("/direct")), 0);
    }
}

/// Callers choose the adapter's address, so the executor's own credentials go only to adapters that
/// the installation names.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn credentials_of_the_executors_own_go_to_no_adapter_that_the_installation_does_not_name() {
    let services = Services::scripted().await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    let other = format!(
        "--adapter-allow=localhost:*,127.0.0.1:{}",
        if address.port() == 1 { 2 } else { 1 }
    );
    for flags in [vec![], vec![other]] {
        let name = format!("untouched-{}", uuid::Uuid::new_v4().simple());
        let design = Design::new().config_map(&name, "default", &[]).mesh(
            "routes",
            CONFIG_MAP,
            &[],
            &config_map("default"),
        );
        let request = deploy(&design, adapter::registry(address, AdapterProtocol::Auto));
        let executor = services.another_executor();
        let executor =
            flags.iter().fold(executor, |executor, flag| executor.arg(flag)).start().await.unwrap();
        let client = services.client_of(&executor).await;
        for access in
            [vec![], vec![client::context("west", "east"), client::context("east", "west")]]
        {
            let plan = client.plan(request.clone()).await.unwrap();
            let status = client.execute(plan, access).await.unwrap().finish().await.unwrap_err();
            assert_eq!(status.code(), Code::FailedPrecondition, "{status:?}");
            let details = tonic_types::StatusExt::get_error_details(&status);
            assert_eq!(details.error_info().unwrap().reason, "ADAPTER_NOT_ALLOWED");
            let violation = &details.precondition_failure().unwrap().violations[0];
            assert_eq!(violation.subject, address.to_string());
            for word in ["east", "west", &format!("--adapter-allow {address}")] {
                assert!(violation.description.contains(word), "{violation:?}");
            }
        }
        let dry_run = client.run(PlanRequest { dry_run: true, ..request.clone() }, vec![]).await;
        refused(&dry_run.unwrap_err(), ErrorReason::AdapterNotAllowed);
        assert!(listener.accept().is_err(), "nobody dialled");
        let seen = services.east().seen();
        assert!(!seen.iter().any(|seen| seen.path.contains(&name) && seen.is_write()));
        // Credentials from the caller go wherever the caller wants.
        let sent = [("east", services.east()), ("west", services.west())]
            .map(|(name, cluster)| client::kubeconfig(name, cluster.kubeconfig().to_string()));
        // The connection is closed at once, so that the run need not wait for its timeout.
        let dialled = eventually("the adapter is dialled", async || listener.accept().is_ok());
        let (outcome, ()) = tokio::join!(
            client.run(with_step_timeout(request.clone(), SHORT_TIMEOUT), sent.into()),
            dialled
        );
        outcome.unwrap();
        while listener.accept().is_ok() {}
        scripted_up_and_down(&services, &request).await;
    }
}

/// An executor that shuts down during an adapter's work reports that work as indeterminate, and the
/// rest as not started.
#[tokio::test]
async fn executor_that_goes_down_during_a_call_says_so() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&["--slow=1h"]).await;
    let executor = services.another_executor().arg("--grace-period").arg("12s");
    let executor = executor.arg("--adapter-allow").arg(adapter.address().to_string());
    let mut executor = executor.start().await.unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP)).config_map(
        "behind",
        SHOP,
        &["routes"],
    );
    let client = services.client_of(&executor).await;
    let request = deploy(&design, of(&adapter));
    let plan = client.plan(request.clone()).await.unwrap();
    let execution = client.execute(plan, vec![]).await.unwrap();
    adapter.wait_for(LIMIT, |entry| entry.event == "call").await.unwrap();

    executor.process().signal(rustix::process::Signal::TERM);
    let outcome = execution.finish().await.unwrap();

    assert_eq!(outcome.outcomes()["routes"], Outcome::Indeterminate, "{:#?}", outcome.summary);
    assert_eq!(outcome.outcomes()["behind"], Outcome::Cancelled);
    let (reason, message) = failure(&outcome, "routes");
    assert!(
        reason == "ADAPTER_TIMEOUT" && message.contains(&adapter.address().to_string()),
        "{message}"
    );
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Shutdown);
    let row = outcome.summary.rows.iter().find(|row| row.component == "routes").unwrap();
    assert!(row.fulfilled_by.is_empty(), "{row:?}");
    adapter.kill();
    scripted_up_and_down(&services, &request).await;
}

/// Returns the number of failed dials of an address in the executor's log, once that has the end of
/// the run.
async fn failed_dials(
    services: &Services,
    outcome: &client::Outcome,
    address: std::net::SocketAddr,
) -> u64 {
    let log = log_with(&services.executor, "run ended", &outcome.summary.run_id).await;
    let reported = |line: &&str| {
        line.contains("adapter cannot be reached") && line.contains(&address.to_string())
    };
    log.lines().filter(reported).count() as u64
}
