//! Runs whose client disconnects, that are cancelled, read again, or in conflict.

use std::time::Duration;

use switchyard_proto::v1::{
    CancelRunRequest, CancelledBy, ListRunsRequest, OnDisconnect, Outcome, Verdict, WatchRunRequest,
};
use switchyard_service::status::ErrorReason;
use switchyard_tests::{
    client,
    fault::{Fault, Gate, Rule, Seen},
    harness::{
        outcomes::{check, refused},
        testbed::{
            Testbed,
            runs::{chain, run_id, wait_for_results, watch},
        },
        wait::{eventually, within},
    },
    plan::Draft,
};
use tonic::Code;
use tonic_types::StatusExt as _;

/// If a client disconnects, nothing more is started; requests in flight end and are recorded.
#[tokio::test(start_paused = true)]
async fn a_client_that_vanishes_stops_the_run_and_no_write() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-2", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 10);
    // On a separate connection, which is closed with the client.
    let client = testbed.executor.client().await.unwrap();
    let mut execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    let run_id = run_id(&mut execution).await;
    testbed.east.wait_for(3, Seen::is_write).await.unwrap();

    drop((execution, client));
    // Two were done; of the others all but the one in flight are cancelled.
    wait_for_results(&testbed, &run_id, 9).await;
    gate.open();
    let outcome = watch(&testbed, &run_id, 0).await;

    check(&outcome, 10);
    assert_eq!(outcome.outcomes()["map-2"], Outcome::Succeeded, "{:?}", outcome.result("map-2"));
    assert_eq!(outcome.summary.counts["cancelled"], 7, "{:?}", outcome.summary.counts);
    assert_eq!(outcome.verdict(), Verdict::Cancelled);
    assert!(
        outcome.summary.rows[9].because.contains("client went away"),
        "{:?}",
        outcome.summary.rows[9]
    );
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Disconnect);
    assert_eq!(testbed.east.count(Seen::is_write), 3);
    assert!(testbed.object("v1/configmaps", "map-2").await.is_some());
}

/// With `on_disconnect: CONTINUE` the run goes on to its end, and can be read there.
#[tokio::test(start_paused = true)]
async fn a_run_that_is_to_go_on_without_its_client_does() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 5)
        .options(|options| options.set_on_disconnect(OnDisconnect::Continue));
    let client = testbed.executor.client().await.unwrap();
    let mut execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    let run_id = run_id(&mut execution).await;
    testbed.east.wait_for(1, Seen::is_write).await.unwrap();

    drop((execution, client));
    gate.open();

    let outcome = watch(&testbed, &run_id, 0).await;
    check(&outcome, 5);
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}

/// Disconnected clients leave neither runs nor connections behind.
#[tokio::test(start_paused = true)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn clients_that_vanish_leave_nothing_behind() {
    let testbed = Testbed::in_memory_with(&["--max-runs", "20"]).await;
    for number in 0..30 {
        let [first, second, third] = ["a", "b", "c"].map(|part| format!("map-{number}-{part}"));
        let draft = Draft::on(&["east"])
            .apply(&first, &[], &testbed.config_map(&first))
            .apply(&second, &[&first], &testbed.config_map(&second))
            .apply(&third, &[&second], &testbed.config_map(&third));
        let client = testbed.executor.client().await.unwrap();
        let mut execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
        run_id(&mut execution).await;
        drop((execution, client));
        // More than the maximum at once, so that any that are left would block the next.
    }
    eventually("all runs to end", async || {
        let runs = testbed
            .client
            .executor()
            .list_runs(ListRunsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .runs;
        runs.len() == 30 && runs.iter().all(|run| run.finished.is_some())
    })
    .await;
}

/// After a cancel nothing more is started, and a second cancel changes nothing.
#[tokio::test(start_paused = true)]
async fn a_cancel_stops_what_was_not_begun() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-1", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east", "west"], 4);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    testbed.east.wait_for(2, Seen::is_write).await.unwrap();
    execution.cancel("changed my mind").await;
    execution.cancel("again").await;
    let mut outcome = client::Outcome::default();
    while let Some(event) = within(execution.next()).await.unwrap() {
        outcome.take(event);
        if outcome.results.len() == 3 {
            gate.open();
        }
    }

    check(&outcome, 4);
    assert_eq!(outcome.verdict(), Verdict::Cancelled);
    assert_eq!(outcome.summary.counts["succeeded"], 2);
    let row = &outcome.summary.rows[3];
    assert!(
        row.outcome() == Outcome::Cancelled && row.because.contains("changed my mind"),
        "{row:?}"
    );
    let error = outcome.result("map-3").unwrap().error.as_ref().unwrap();
    assert_eq!(error.reason, "CANCELLED");
    // There is no hint to retry a run that a person has cancelled.
    assert!(!error.retryable);
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Caller);
}

#[tokio::test(start_paused = true)]
async fn a_cancel_before_the_run_starts_prevents_every_write() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::any("/leases", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 2);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();

    eventually("the run to ask for its lock", async || !testbed.east.about_locks().is_empty())
        .await;
    execution.cancel("changed my mind").await;
    // Time is paused, so this ends only when the executor has nothing more to read.
    tokio::time::sleep(Duration::from_millis(10)).await;
    gate.open();
    let outcome = within(execution.finish()).await.unwrap();

    assert_eq!(outcome.verdict(), Verdict::Cancelled);
    assert_eq!(outcome.summary.cancel_reason, "changed my mind");
    assert_eq!(testbed.east.count(Seen::is_write), 0);
}

/// Covers ListRuns, WatchRun from any event on, CancelRun, and unknown runs.
#[tokio::test(start_paused = true)]
async fn runs_can_be_listed_read_again_and_cancelled_by_id() {
    let testbed = Testbed::in_memory().await;
    let finished = testbed.run(&chain(&testbed, &["west"], 2)).await;
    let finished_id = finished.summary.run_id.clone();
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 3);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    let going_id = run_id(&mut execution).await;
    testbed.east.wait_for(1, Seen::is_write).await.unwrap();
    let mut executor = testbed.client.executor();

    let runs = executor.list_runs(ListRunsRequest::default()).await.unwrap().into_inner().runs;
    assert_eq!(
        runs.iter().map(|run| run.run_id.as_str()).collect::<Vec<_>>(),
        [&going_id, &finished_id]
    );
    assert_eq!((runs[0].verdict(), &runs[0].finished), (Verdict::Unspecified, &None));
    assert_eq!(runs[1].verdict(), Verdict::Succeeded);
    assert_eq!(runs[1].last_sequence, finished.events.len() as u64);
    assert_eq!(
        (runs[1].clusters.as_slice(), runs[1].dry_run),
        ([String::from("west")].as_slice(), false)
    );

    // A finished run reads as it did the first time, from any event on; beyond its end there is
    // nothing to read.
    assert_eq!(watch(&testbed, &finished_id, 0).await.events, finished.events);
    assert_eq!(watch(&testbed, &finished_id, 3).await.events, finished.events[3..]);
    let beyond = WatchRunRequest { run_id: finished_id.clone(), after_sequence: 1_000 };
    refused(&executor.watch_run(beyond).await.unwrap_err(), ErrorReason::SequenceUnknown);

    let cancel = CancelRunRequest { run_id: going_id.clone(), reason: "by hand".to_owned() };
    let run = executor.cancel_run(cancel).await.unwrap().into_inner().run.unwrap();
    assert_eq!(run.run_id, going_id);
    wait_for_results(&testbed, &going_id, 2).await;
    gate.open();
    let outcome = within(execution.finish()).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Cancelled);
    assert!(outcome.summary.rows[2].because.contains("by hand"));
    // It has ended, so nothing changes.
    let late = CancelRunRequest { run_id: finished_id, reason: String::new() };
    assert_eq!(
        executor.cancel_run(late).await.unwrap().into_inner().run.unwrap().verdict(),
        Verdict::Succeeded
    );

    let nobody = "00000000-0000-0000-0000-000000000000".to_owned();
    let watched = WatchRunRequest { run_id: nobody.clone(), after_sequence: 0 };
    refused(&executor.watch_run(watched).await.unwrap_err(), ErrorReason::RunUnknown);
    let cancelled = CancelRunRequest { run_id: nobody, reason: String::new() };
    refused(&executor.cancel_run(cancelled).await.unwrap_err(), ErrorReason::RunUnknown);
}

/// A second run of one design on one cluster is refused with the id of the first; all others are
/// accepted.
#[tokio::test(start_paused = true)]
async fn a_second_run_of_one_design_on_one_cluster_is_refused() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
    let first = chain(&testbed, &["east"], 1).design("one-design");
    let mut execution =
        testbed.client.execute(first.seal(), testbed.access_for(&first)).await.unwrap();
    let run_id = run_id(&mut execution).await;
    testbed.east.wait_for(1, Seen::is_write).await.unwrap();

    let again = chain(&testbed, &["east", "west"], 2).design("one-design");
    let status = testbed.try_run(&again, testbed.access()).await.unwrap_err();
    refused(&status, ErrorReason::RunConflict);
    assert_eq!(status.code(), Code::Aborted);
    assert_eq!(status.get_details_error_info().unwrap().metadata["run_id"], run_id);
    assert_eq!(testbed.west.count(Seen::is_write), 0);

    // Another cluster, and another design on the same one.
    assert_eq!(
        testbed.run(&chain(&testbed, &["west"], 1).design("one-design")).await.verdict(),
        Verdict::Succeeded
    );
    let another = Draft::on(&["east"]).apply("other", &[], &testbed.config_map("other"));
    assert_eq!(testbed.run(&another).await.verdict(), Verdict::Succeeded);
    gate.open();
    assert_eq!(within(execution.finish()).await.unwrap().verdict(), Verdict::Succeeded);
    assert_eq!(testbed.run(&again).await.verdict(), Verdict::Succeeded);
}

/// The number of concurrent runs is limited, and a refused caller learns when to retry.
#[tokio::test(start_paused = true)]
async fn more_runs_than_permitted_are_refused() {
    let testbed = Testbed::in_memory_with(&["--max-runs", "1"]).await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
    let first = chain(&testbed, &["east"], 1);
    let mut execution =
        testbed.client.execute(first.seal(), testbed.access_for(&first)).await.unwrap();
    run_id(&mut execution).await;

    let second = chain(&testbed, &["west"], 1);
    let status = testbed.try_run(&second, testbed.access_for(&second)).await.unwrap_err();
    refused(&status, ErrorReason::TooManyRuns);
    assert!(status.get_details_retry_info().unwrap().retry_delay.unwrap() > Duration::ZERO);
    assert!(status.get_details_quota_failure().is_some());

    gate.open();
    within(execution.finish()).await.unwrap();
    assert_eq!(testbed.run(&second).await.verdict(), Verdict::Succeeded);
}

/// Concurrent runs on one API server share its writes in flight, and none is left without any.
#[tokio::test(start_paused = true)]
async fn runs_on_one_cluster_share_what_it_is_given_at_once() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/held-", Fault::Hold(gate.clone())));
    let held = |run: &str| {
        (0..100).fold(Draft::on(&["east"]), |draft, number| {
            let name = format!("held-{run}-{number}");
            draft.apply(&name, &[], &testbed.config_map(&name))
        })
    };
    let first = held("a");
    let second = held("b");
    let quick = Draft::on(&["east"]).apply("quick", &[], &testbed.config_map("quick"));
    let begun_later = async {
        testbed.east.wait_for(64, Seen::is_write).await.unwrap();
        testbed.run(&second).await
    };
    let counted = async {
        testbed.east.wait_for(96, Seen::is_write).await.unwrap();
        // When the third has ended, the second would have sent more if it could.
        testbed.run(&quick).await;
        let counted = testbed.east.count(|seen| seen.is_write() && seen.path.contains("/held-"));
        gate.open();
        counted
    };
    let (first, second, counted) =
        within(async { tokio::join!(testbed.run(&first), begun_later, counted) }).await;
    assert_eq!(
        counted,
        64 + 32,
        "all that is permitted to the first, and half of it to the second"
    );
    assert_eq!((first.summary.counts["succeeded"], second.summary.counts["succeeded"]), (100, 100));
}
