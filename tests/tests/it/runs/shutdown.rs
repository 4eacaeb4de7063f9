//! A client that does not read, and the shutdown. Memory, signals and exit codes are those of the
//! real program.

use switchyard_proto::v1::{
    CancelRunRequest, CancelledBy, ListRunsRequest, Outcome, execute_request::Part,
};
use switchyard_service::{serve::Drained, status::ErrorReason};
use switchyard_tests::{
    client,
    fault::{Fault, Gate, Rule, Seen},
    harness::{
        control_planes::heavy,
        outcomes::{check, refused},
        testbed::{
            Testbed,
            runs::{chain, run_id, watch},
        },
        wait::{LIMIT, eventually, within},
    },
    plan::Draft,
    programs::{Program, Running},
};
use tokio::time::Instant;

/// A client that does not read blocks nothing, costs little memory, and misses nothing when it
/// reads again.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn a_slow_reader_holds_up_nothing_and_misses_nothing() {
    let _cores = heavy().await;
    const STEPS: usize = 1_500;
    let testbed = Testbed::on_loopback().await;
    let mut program = Program::Executor.prepare().start().await.unwrap();
    let client = client::Client::connect(&program.url(), &program.url()).await.unwrap();
    let draft = (0..STEPS).fold(Draft::on(&["east"]), |draft, number| {
        let name = format!("map-{number}");
        draft.apply(&name, &[], &testbed.config_map(&name))
    });
    let access = testbed.access_for(&draft);
    let warm_up = Draft::on(&["east"]).apply("first", &[], &testbed.config_map("first"));
    client.execute(warm_up.seal(), access.clone()).await.unwrap().finish().await.unwrap();
    let before = resident(&mut program);

    let execution = client.execute(draft.seal(), access).await.unwrap();
    let mut other =
        client::Client::connect(&program.url(), &program.url()).await.unwrap().executor();
    eventually("the run to end", async || {
        let runs = other.list_runs(ListRunsRequest::default()).await.unwrap().into_inner().runs;
        runs.len() == 2 && runs.iter().all(|run| run.finished.is_some())
    })
    .await;
    let grown = resident(&mut program).saturating_sub(before);
    let outcome = within(execution.finish()).await.unwrap();

    check(&outcome, STEPS);
    assert_eq!(outcome.summary.counts["succeeded"] as usize, STEPS);
    assert!(grown < 32 * 1024, "{grown} KiB for {STEPS} components");
    program.stop().await;
}

/// Returns the memory of a program in KiB.
fn resident(program: &mut Running) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", program.process().id())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Near the end of the grace period nothing new starts, requests in flight end, the stream is
/// notified, and the drain is clean, whatever other connections there are.
#[tokio::test(start_paused = true)]
async fn a_drain_lets_writes_end_and_tells_the_client() {
    let testbed = Testbed::in_memory_with(&["--grace-period=30s"]).await.with_locks_apart();
    let client = &testbed.client;
    let idle = testbed.executor.client().await.unwrap();
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-1", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 5);
    let mut execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    let mut silent = client.open(vec![Part::Header(draft.seal().header)]).await.unwrap();
    testbed.east.wait_for(2, Seen::is_write).await.unwrap();

    let began = Instant::now();
    testbed.executor.shutdown().drain();
    // An incomplete plan is not waited for.
    refused(&within(silent.next()).await.unwrap_err(), ErrorReason::ShuttingDown);
    refused(&client.execute(draft.seal(), vec![]).await.unwrap_err(), ErrorReason::ShuttingDown);
    let mut outcome = client::Outcome::default();
    while outcome.results.len() < 4 {
        outcome.take(within(execution.next()).await.unwrap().unwrap());
    }
    assert_eq!(began.elapsed().as_secs(), 20, "the run may go on until then");
    gate.open();
    while let Some(event) = within(execution.next()).await.unwrap() {
        outcome.take(event);
    }

    check(&outcome, 5);
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Succeeded);
    assert_eq!(outcome.summary.counts["cancelled"], 3);
    assert!(
        outcome.summary.rows[4].because.contains("shutting down"),
        "{:?}",
        outcome.summary.rows[4]
    );
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Shutdown);
    // The next executor may run the same plan.
    assert!(outcome.result("map-4").unwrap().error.as_ref().unwrap().retryable);
    assert_eq!(testbed.east.count(Seen::is_write), 2);
    assert!(testbed.east.about_locks().iter().any(Seen::is_write), "the run has taken a Lease");
    assert_eq!(within(testbed.executor.drain()).await.unwrap(), Drained::Clean);
    drop(idle);
}

/// The program then exits with 0, even if a connection has never sent anything.
#[tokio::test]
async fn a_drain_lets_a_run_finish() {
    let testbed = Testbed::on_loopback().await;
    let gate = Gate::shut();
    let mut program = Program::Executor.prepare().arg("--grace-period=1h").start().await.unwrap();
    let client = client::Client::connect(&program.url(), &program.url()).await.unwrap();
    let idle = tokio::net::TcpStream::connect(program.address()).await.unwrap();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 3);
    let execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    testbed.east.wait_for(1, Seen::is_write).await.unwrap();

    program.process().signal(rustix::process::Signal::TERM);
    eventually("the drain", async || program.log().contains("draining")).await;
    gate.open();

    assert_eq!(within(execution.finish()).await.unwrap().summary.counts["succeeded"], 3);
    let status = program.process().wait(LIMIT).await;
    assert_eq!(status.and_then(|status| status.code()), Some(0), "{}", program.log());
    drop(idle);
}

/// A hanging write and a client that never reads delay the exit at most by the grace period, and a
/// second signal ends the program at once.
#[tokio::test]
async fn a_drain_ends_with_the_grace_period_or_a_second_signal() {
    let testbed = Testbed::on_loopback().await;
    for (grace, signals) in [("1s", 1), ("10m", 2)] {
        let mut program =
            Program::Executor.prepare().arg("--grace-period").arg(grace).start().await.unwrap();
        let client = client::Client::connect(&program.url(), &program.url()).await.unwrap();
        testbed.east.forget();
        testbed.east.add(Rule::patch("/configmaps/", Fault::Ignore));
        let draft = chain(&testbed, &["east"], 2).step_timeout(3_600_000);
        let _never_read = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
        testbed.east.wait_for(1, Seen::is_write).await.unwrap();

        for _ in 0..signals {
            program.process().signal(rustix::process::Signal::TERM);
            eventually("the signal to be noticed", async || {
                program.log().contains("received a signal")
            })
            .await;
        }

        let status = program.process().wait(LIMIT).await;
        assert!(status.is_some_and(|status| !status.success()), "{status:?}\n{}", program.log());
    }
}

/// A process that shuts down first completes the summary of every run. Writes in flight are
/// indeterminate, the rest is cancelled, the summary is sent, and the locks are released. This
/// happens shortly before the end of the grace period, or on a second signal.
#[tokio::test]
async fn a_drain_that_runs_out_of_time_gives_every_run_its_account() {
    for (grace, signals) in [("12s", 1), ("10m", 2)] {
        let testbed = Testbed::on_loopback_with(&[]).await;
        let mut program =
            Program::Executor.prepare().arg("--grace-period").arg(grace).start().await.unwrap();
        let client = client::Client::connect(&program.url(), &program.url()).await.unwrap();
        testbed.east.add(Rule::patch("/map-1", Fault::Ignore));
        let draft = chain(&testbed, &["east", "west"], 3).step_timeout(3_600_000);
        let mut execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
        testbed.east.wait_for(1, |seen| seen.path.contains("/map-1")).await.unwrap();
        let mut outcome = client::Outcome::default();
        // On the other cluster it is done.
        while outcome.targets().count() < 3 {
            outcome.take(within(execution.next()).await.unwrap().unwrap());
        }

        for _ in 0..signals {
            program.process().signal(rustix::process::Signal::TERM);
            eventually("the signal to be noticed", async || {
                program.log().contains("received a signal")
            })
            .await;
        }
        while let Some(event) = within(execution.next()).await.unwrap() {
            outcome.take(event);
        }

        check(&outcome, 3);
        assert_eq!(outcome.outcomes()["map-0"], Outcome::Succeeded);
        assert_eq!(outcome.outcomes()["map-1"], Outcome::Indeterminate);
        assert_eq!(outcome.outcomes()["map-2"], Outcome::Cancelled);
        assert_eq!(outcome.target("map-1", "west").unwrap().outcome(), Outcome::Succeeded);
        let error = outcome.target("map-1", "east").unwrap().error.as_ref().unwrap();
        assert!(
            error.reason == "ANSWER_LOST" && error.message.contains("cluster east"),
            "{error:?}"
        );
        assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Shutdown);
        let frees =
            |seen: &Seen| seen.path.contains("/leases/") && seen.body.ends_with(br#""value":""}]"#);
        testbed.east.wait_for(2, frees).await.unwrap();
        assert_eq!(testbed.east.count(frees), 2, "both Leases are released");
        let status = program.process().wait(LIMIT).await;
        assert!(
            status.is_some_and(|status| !status.success()),
            "not all was waited for: {}",
            program.log()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn runs_are_listed_watched_and_cancelled_while_the_executor_drains() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 2);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    let run_id = run_id(&mut execution).await;
    testbed.east.wait_for(1, Seen::is_write).await.unwrap();

    testbed.executor.shutdown().drain();
    let late = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();

    refused(&late, ErrorReason::ShuttingDown);
    let mut executor = testbed.client.executor();
    let runs = executor.list_runs(ListRunsRequest::default()).await.unwrap().into_inner().runs;
    assert_eq!(runs.len(), 1);
    executor
        .cancel_run(CancelRunRequest { run_id: run_id.clone(), reason: String::new() })
        .await
        .unwrap();
    gate.open();
    let outcome = watch(&testbed, &run_id, 0).await;
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Cancelled);
}
