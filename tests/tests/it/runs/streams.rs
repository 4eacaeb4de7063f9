//! The Execute stream, its client, and its run.

use futures::StreamExt as _;
use serde_json::json;
use switchyard_proto::v1::{
    self, Cancel, CancelledBy, ClusterAccess, ExecuteRequest, ListRunsRequest, OnDisconnect,
    Outcome, Verdict, execute_request::Part, execute_response::Event,
};
use switchyard_service::status::{ErrorReason, reason_of};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Gate, Rule, Seen},
    harness::{
        outcomes::{check, refused},
        testbed::{
            Testbed,
            runs::{chain, run_id, watch},
        },
        wait::{SHORT_TIMEOUT, within},
    },
    plan::Draft,
    sandbox::Folder,
};
use tonic::{Request, codec::CompressionEncoding};
use tonic_types::StatusExt as _;

/// Returns all parts for a plan.
fn parts(draft: &Draft, access: Vec<ClusterAccess>) -> Vec<Part> {
    let mut parts: Vec<_> = draft.seal().into_parts().collect();
    parts.splice(1..1, access.into_iter().map(Part::Cluster));
    parts
}

/// Headers arrive before the client sends anything; each event arrives when it happens, even if no
/// other follows.
#[tokio::test(start_paused = true)]
async fn headers_and_events_come_at_once() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 1);

    let mut execution = within(testbed.client.open(vec![])).await.unwrap();
    for part in parts(&draft, testbed.access_for(&draft)) {
        execution.send(part).await;
    }
    run_id(&mut execution).await;
    let started = within(execution.next()).await.unwrap().unwrap();
    assert!(matches!(started.event, Some(Event::StepStarted(_))), "{started:?}");

    gate.open();
    let rest = within(execution.finish()).await.unwrap();
    assert_eq!(rest.verdict(), Verdict::Succeeded);
}

/// While a step waits, the client learns for what, even if nothing else happens.
#[tokio::test(start_paused = true)]
async fn waits_are_reported_while_nothing_else_happens() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east", "west"], 1);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    let mut outcome = client::Outcome::default();
    let progress = loop {
        let event = within(execution.next()).await.unwrap().unwrap();
        outcome.take(event.clone());
        if let Some(Event::StepProgress(progress)) = event.event {
            break progress;
        }
    };
    let target = v1::step_progress::Target::Cluster("east".into());
    assert_eq!(
        (progress.step_id.as_str(), progress.target, progress.attempts),
        ("map-0", Some(target), 1)
    );
    assert_eq!(progress.waiting_for, "an answer from cluster east");
    gate.open();
    while let Some(event) = within(execution.next()).await.unwrap() {
        outcome.take(event);
    }
    check(&outcome, 1);
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}

/// An incomplete plan starts nothing, wherever it was cut.
#[tokio::test(start_paused = true)]
async fn a_plan_that_is_cut_short_starts_nothing() {
    let testbed = Testbed::in_memory().await;
    let draft = chain(&testbed, &["east"], 3);
    let all = parts(&draft, testbed.access_for(&draft));

    for length in 0..all.len() {
        let mut execution = testbed.client.open(all[..length].to_vec()).await.unwrap();
        execution.close();
        let status = within(execution.finish()).await.unwrap_err();
        refused(&status, ErrorReason::PlanIncomplete);
    }
    let client = testbed.executor.client().await.unwrap();
    let execution = client.open(all[..all.len() - 1].to_vec()).await.unwrap();
    drop((execution, client));

    // A whole plan on another stream: anything else would have been started before it.
    testbed.run(&chain(&testbed, &["west"], 1)).await;
    let others: Vec<_> = testbed.east.seen().into_iter().filter(|seen| !is_check(seen)).collect();
    assert!(others.is_empty(), "{others:?}");
}

/// Reports whether a request only checks that the cluster can be used.
fn is_check(seen: &Seen) -> bool {
    let checks = ["/version", "/api", "/api/v1/replicationcontrollers"];
    seen.method == "GET" && checks.contains(&seen.path.as_str())
}

/// The clusters are checked while the plan is still arriving, and not again when it is complete.
#[tokio::test(start_paused = true)]
async fn clusters_are_checked_before_the_plan_is_complete() {
    let testbed = Testbed::in_memory().await;
    let draft = chain(&testbed, &["east"], 2);
    let mut rest = parts(&draft, testbed.access_for(&draft));
    let first = rest.drain(..3).collect();
    let mut execution = testbed.client.open(first).await.unwrap();
    testbed.east.wait_for(3, is_check).await.unwrap();
    assert_eq!(testbed.east.seen().len(), 3);
    for part in rest {
        execution.send(part).await;
    }
    let outcome = within(execution.finish()).await.unwrap();
    assert_eq!((outcome.verdict(), testbed.east.count(is_check)), (Verdict::Succeeded, 3));
}

/// Access may arrive as late as just before the trailer.
#[tokio::test(start_paused = true)]
async fn access_that_arrives_last_is_the_one_that_counts() {
    let testbed = Testbed::in_memory().await;
    // Without the access that is sent, this name means another cluster.
    let folder = Folder::new("access-last").unwrap();
    let own = folder.write("kubeconfig", &testbed.east.kubeconfig().to_string()).unwrap();
    let executor = testbed.another_executor(&["--kubeconfig", own.to_str().unwrap()]);
    let draft = chain(&testbed, &["east"], 2);
    let mut parts = parts(&draft, vec![]);
    parts.insert(
        3,
        Part::Cluster(client::kubeconfig("east", testbed.west.kubeconfig().to_string())),
    );
    let execution = executor.client().await.unwrap().open(parts).await.unwrap();
    let outcome = within(execution.finish()).await.unwrap();
    assert_eq!((outcome.verdict(), testbed.west.count(Seen::is_write)), (Verdict::Succeeded, 2));
    assert!(testbed.object("v1/configmaps", "map-0").await.is_none());
}

/// If the client closes its side after the trailer, the run is not cancelled.
#[tokio::test(start_paused = true)]
async fn a_half_closed_stream_goes_on_after_the_trailer() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 3);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    execution.close();
    testbed.east.wait_for(1, Seen::is_write).await.unwrap();
    gate.open();

    let outcome = within(execution.finish()).await.unwrap();

    check(&outcome, 3);
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}

/// The caller's deadline stops the run, and the status reports it after the complete summary.
#[tokio::test(start_paused = true)]
async fn the_callers_deadline_stops_the_run() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-1", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 5);
    let mut events = with_timeout(&testbed, &draft).await;

    let mut outcome = client::Outcome::default();
    let status = loop {
        match within(events.message()).await {
            Ok(event) => outcome.take(event.expect("the stream ends with a status")),
            Err(status) => break status,
        }
        // One was done and three are cancelled: only requests in flight are waited for.
        if outcome.results.len() == 4 {
            gate.open();
        }
    };

    refused(&status, ErrorReason::DeadlineExceeded);
    check(&outcome, 5);
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Succeeded);
    assert_eq!(outcome.summary.counts["cancelled"], 3);
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Deadline);
    assert_eq!(testbed.east.count(Seen::is_write), 2, "nothing starts after the deadline");
}

/// A hanging write does not delay the response beyond the caller's deadline; the run is recorded
/// anyway.
#[tokio::test(start_paused = true)]
async fn a_write_that_hangs_does_not_hold_the_caller_beyond_the_deadline() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-1", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 5).step_timeout(600_000);
    let mut events = with_timeout(&testbed, &draft).await;
    let first = within(events.message()).await.unwrap().unwrap();
    let Some(Event::RunStarted(started)) = first.event else { panic!("{first:?}") };

    let status = loop {
        match within(events.message()).await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the stream ended OK after its deadline"),
            Err(status) => break status,
        }
    };
    refused(&status, ErrorReason::DeadlineExceeded);

    gate.open();
    let outcome = watch(&testbed, &started.run_id, 0).await;
    check(&outcome, 5);
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Succeeded);
    assert_eq!(outcome.summary.counts["cancelled"], 3);
}

/// For a run that continues without its client, the caller's deadline ends only the stream, not the
/// run.
#[tokio::test(start_paused = true)]
async fn deadline_ends_only_the_reading_of_a_run_that_goes_on_without_its_client() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-1", Fault::Hold(gate.clone())));
    let draft = chain(&testbed, &["east"], 3)
        .options(|options| options.set_on_disconnect(OnDisconnect::Continue));
    let mut events = with_timeout(&testbed, &draft).await;
    let first = within(events.message()).await.unwrap().unwrap();
    let Some(Event::RunStarted(started)) = first.event else { panic!("{first:?}") };
    let status = loop {
        match within(events.message()).await {
            Ok(event) => assert!(event.is_some(), "the stream ends with a status"),
            Err(status) => break status,
        }
    };
    refused(&status, ErrorReason::DeadlineExceeded);
    assert!(status.message().contains(&started.run_id), "{status:?}");

    gate.open();
    let outcome = watch(&testbed, &started.run_id, 0).await;
    check(&outcome, 3);
    assert_eq!(
        (outcome.verdict(), outcome.summary.cancelled_by()),
        (Verdict::Succeeded, CancelledBy::Unspecified)
    );
}

async fn with_timeout(testbed: &Testbed, draft: &Draft) -> tonic::Streaming<v1::ExecuteResponse> {
    let messages = parts(draft, testbed.access_for(draft))
        .into_iter()
        .map(|part| ExecuteRequest { part: Some(part) });
    let messages = futures::stream::iter(messages).chain(futures::stream::pending());
    let mut request = Request::new(messages);
    request.metadata_mut().insert("grpc-timeout", format!("{SHORT_TIMEOUT}S").parse().unwrap());
    testbed.client.executor().execute(request).await.unwrap().into_inner()
}

/// Ten megabytes pass through the stream; a message above the limit is refused and the connection
/// stays.
#[tokio::test(start_paused = true)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn large_plans_go_through_and_a_message_too_large_is_refused() {
    let testbed = Testbed::in_memory().await;
    let filled = |name: &str, bytes: usize| {
        let mut map = testbed.config_map(name);
        map["data"]["key"] = json!("x".repeat(bytes));
        map
    };
    let large = (0..100).fold(Draft::on(&["east"]), |draft, number| {
        let name = format!("map-{number}");
        draft.apply(&name, &[], &filled(&name, 100 * 1024))
    });
    let too_large = Draft::on(&["east"]).apply("map", &[], &filled("map", 17 * 1024 * 1024));

    let status = testbed.try_run(&too_large, testbed.access_for(&too_large)).await.unwrap_err();
    refused(&status, ErrorReason::MessageTooLarge);
    assert!(status.message().contains("16777216"), "{status:?}");

    let outcome = testbed.run(&large).await;
    assert_eq!(outcome.summary.counts["succeeded"], 100, "{:?}", outcome.summary.counts);
}

/// A summary that is too large for one message comes in several, and only the last is complete.
#[tokio::test(start_paused = true)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn a_large_summary_comes_in_several_messages() {
    let testbed = Testbed::in_memory().await;
    let long = format!("admission webhook \"a.b\" denied the request: {}", "no ".repeat(1400));
    testbed.east.add(Rule::patch(
        "/configmaps/",
        Fault::Respond(Canned::refusal(403, "Forbidden", &long, json!(null))),
    ));
    let draft = (0..600).fold(Draft::on(&["east"]), |draft, number| {
        let name = format!("map-{number}");
        draft.apply(&name, &[], &testbed.config_map(&name))
    });

    let outcome = testbed.run(&draft).await;

    let complete: Vec<_> = outcome
        .events
        .iter()
        .filter_map(|event| match &event.event {
            Some(Event::Summary(summary)) => Some(summary.complete),
            _ => None,
        })
        .collect();
    assert_eq!(
        complete,
        [false, true],
        "{:?}, last {:?}",
        outcome.summary.counts,
        outcome.results.last()
    );
    assert_eq!(outcome.summary.counts["failed"], 600);
    assert!(
        outcome.summary.rows.iter().all(|row| row.targets_failed == ["east"]),
        "{:?}",
        outcome.summary.rows[0]
    );

    // A single response has no room for the whole summary, and says so.
    let request =
        v1::GetRunRequest { run_id: outcome.summary.run_id.clone(), ..Default::default() };
    let summary =
        testbed.client.executor().get_run(request).await.unwrap().into_inner().summary.unwrap();
    assert!(
        !summary.complete && (100..600).contains(&summary.rows.len()),
        "{} rows",
        summary.rows.len()
    );
    assert_eq!((summary.verdict(), &summary.counts), (Verdict::Failed, &outcome.summary.counts));
    assert_eq!(summary.rows[..], outcome.summary.rows[..summary.rows.len()]);
}

/// Any violation of the protocol before the trailer is refused, and nothing is started.
#[tokio::test(start_paused = true)]
async fn what_breaks_the_protocol_is_refused() {
    let testbed = Testbed::in_memory().await;
    let draft = chain(&testbed, &["east"], 2);
    let plan = draft.seal();
    let access = testbed.access_for(&draft);
    let [header, trailer] =
        [Part::Header(plan.header.clone()), Part::Trailer(plan.trailer.clone())];
    let step = |number: usize| Part::Step(plan.steps[number].clone());
    let stray = client::kubeconfig("north", "x");
    let mut unknown = plan.steps[1].clone();
    unknown.depends_on = vec!["nobody".into()];
    let mut altered = plan.steps[1].clone();
    altered.component.as_mut().unwrap().name = "altered".into();
    let mut routeless = plan.steps[1].clone();
    routeless.route = None;
    let other = Part::Trailer(v1::PlanTrailer {
        plan_id: "0".repeat(64),
        step_count: 2,
        ..Default::default()
    });
    let cases = [
        ("a step first", vec![step(0)], ErrorReason::PlanInvalid),
        ("the trailer first", vec![trailer.clone()], ErrorReason::PlanIncomplete),
        ("a second header", vec![header.clone(), header.clone()], ErrorReason::PlanInvalid),
        ("an id twice", vec![header.clone(), step(0), step(0)], ErrorReason::PlanInvalid),
        (
            "an unknown id",
            vec![header.clone(), step(0), Part::Step(unknown)],
            ErrorReason::PlanInvalid,
        ),
        (
            "no route",
            vec![header.clone(), step(0), Part::Step(routeless)],
            ErrorReason::PlanInvalid,
        ),
        (
            "too many steps",
            vec![header.clone(), step(0), step(1), Part::Step(altered.clone())],
            ErrorReason::PlanInvalid,
        ),
        (
            "too few steps",
            vec![header.clone(), step(0), trailer.clone()],
            ErrorReason::PlanIncomplete,
        ),
        (
            "a step altered",
            vec![header.clone(), step(0), Part::Step(altered), trailer.clone()],
            ErrorReason::PlanDigestMismatch,
        ),
        (
            "another trailer",
            vec![header.clone(), step(0), step(1), other],
            ErrorReason::PlanDigestMismatch,
        ),
        (
            "access twice",
            vec![Part::Cluster(access[0].clone()), Part::Cluster(access[0].clone())],
            ErrorReason::PlanInvalid,
        ),
        (
            "access to a stranger",
            vec![header.clone(), step(0), step(1), Part::Cluster(stray), trailer.clone()],
            ErrorReason::PlanInvalid,
        ),
        (
            "a cancel",
            vec![header.clone(), Part::Cancel(Cancel::default())],
            ErrorReason::RunCancelled,
        ),
    ];

    for (what, parts, reason) in cases {
        let execution = testbed.client.open(parts).await.unwrap();
        let status = within(execution.finish()).await.unwrap_err();
        assert_eq!(reason_of(&status), Some(reason), "{what}: {status:?}");
        assert!(status.get_details_error_info().is_some(), "{what}");
    }
    // An unknown part is decoded as no part.
    let nothing = futures::stream::iter([ExecuteRequest { part: None }]);
    let mut events = testbed.client.executor().execute(nothing).await.unwrap().into_inner();
    refused(&within(events.message()).await.unwrap_err(), ErrorReason::PlanInvalid);
    assert_eq!(testbed.east.dials(), 0);
}

/// One stream carries one plan. After the trailer, any part but a cancel ends the stream with an
/// error, and the run goes on, whatever `on_disconnect` is.
#[tokio::test(start_paused = true)]
async fn a_second_plan_on_one_stream_is_refused_and_the_run_goes_on() {
    let testbed = Testbed::in_memory().await;
    for policy in [OnDisconnect::Stop, OnDisconnect::Continue] {
        let draft = chain(&testbed, &["east"], 2)
            .design("one")
            .options(|options| options.set_on_disconnect(policy));
        let plan = draft.seal();
        let access = testbed.access_for(&draft).remove(0);
        let strays = [
            Part::Header(plan.header.clone()),
            Part::Step(plan.steps[0].clone()),
            Part::Trailer(plan.trailer.clone()),
            Part::Cluster(access),
        ];
        for stray in strays {
            let gate = Gate::shut();
            testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
            let mut execution =
                testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
            let run_id = run_id(&mut execution).await;
            execution.send(stray).await;

            let status = loop {
                match within(execution.next()).await {
                    Ok(event) => assert!(event.is_some(), "the breach is answered"),
                    Err(status) => break status,
                }
            };
            refused(&status, ErrorReason::PlanInvalid);
            assert!(status.message().contains(&run_id), "{status:?}");
            gate.open();
            let outcome = watch(&testbed, &run_id, 0).await;
            assert_eq!(outcome.verdict(), Verdict::Succeeded, "{policy:?}: {:?}", outcome.summary);
            assert_eq!(outcome.summary.cancelled_by(), CancelledBy::Unspecified);
        }
    }
    let runs = testbed
        .client
        .executor()
        .list_runs(ListRunsRequest::default())
        .await
        .unwrap()
        .into_inner()
        .runs;
    assert_eq!(runs.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn a_compressed_plan_is_carried_out() {
    let testbed = Testbed::in_memory().await;
    let draft = chain(&testbed, &["east"], 2);
    let messages = parts(&draft, testbed.access_for(&draft))
        .into_iter()
        .map(|part| ExecuteRequest { part: Some(part) });
    let mut client = testbed.client.executor().send_compressed(CompressionEncoding::Gzip);

    let mut events = client.execute(futures::stream::iter(messages)).await.unwrap().into_inner();

    let mut outcome = client::Outcome::default();
    while let Some(event) = within(events.message()).await.unwrap() {
        outcome.take(event);
    }
    check(&outcome, 2);
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}
