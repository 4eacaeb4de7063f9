//! A Lease in each cluster prevents two concurrent runs of one design, also across executors.
//!
//! Real API servers decide between two executors, tell the age of a Lease, and check rights. The
//! other tests have scripted clusters.

mod record;

use std::{fs, time::Duration};

use serde_json::{Value, json};
use switchyard_proto::v1::{CancelledBy, Outcome, Verdict};
use switchyard_service::status::ErrorReason;
use switchyard_tests::{
    client,
    embedded::Executor,
    fault::{Canned, Fault, Gate, Loss, Rule, Seen},
    harness::{
        outcomes::{refused, unusable},
        testbed::{
            Testbed,
            runs::{chain, run_id},
        },
        wait::{eventually, within},
    },
    plan::Draft,
    programs::Program,
    sandbox::Sandbox,
};
use tokio::time::Instant;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Returns the executor's Leases of a design on the clusters east or west.
async fn leases(testbed: &Testbed, cluster: &str, design: &str) -> Vec<Value> {
    let cluster = if cluster == "east" { &testbed.east } else { &testbed.west };
    let list = cluster
        .api()
        .read("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases")
        .await
        .unwrap();
    let mut leases = list["items"].as_array().unwrap().clone();
    let purpose = format!("one run of design {design} at a time");
    leases.retain(|lease| {
        lease["metadata"]["annotations"]["switchyard.meshery.io/purpose"] == purpose.as_str()
    });
    leases
}

/// Reports whether the Lease of a design exists without a holder.
async fn is_free(testbed: &Testbed, cluster: &str, design: &str) -> bool {
    let leases = leases(testbed, cluster, design).await;
    leases.len() == 1 && leases[0]["spec"]["holderIdentity"] == ""
}

fn design() -> String {
    format!("design-{}", uuid::Uuid::new_v4())
}

fn conflict_with(status: &Status) -> String {
    refused(status, ErrorReason::RunConflict);
    assert_eq!(status.code(), Code::Aborted);
    status.get_details_error_info().unwrap().metadata["run_id"].clone()
}

/// Another executor is refused too, and gets the run's id; after the summary the design is free.
#[tokio::test]
async fn another_executor_is_refused_while_the_design_is_worked_on() {
    let testbed = Testbed::real_with("two-executors", &[]).await;
    let executor = Executor::start(&[]).await.unwrap();
    let other = executor.client().await.unwrap();
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
    let id = design();
    let first = chain(&testbed, &["east", "west"], 1).design(&id);
    let mut execution =
        testbed.client.execute(first.seal(), testbed.access_for(&first)).await.unwrap();
    let run = run_id(&mut execution).await;

    let lease = leases(&testbed, "east", &id).await.remove(0);
    assert_eq!(lease["spec"]["holderIdentity"], run.as_str());
    let second = chain(&testbed, &["west"], 1).design(&id);
    let status = other
        .execute(second.seal(), testbed.access_for(&second))
        .await
        .unwrap()
        .finish()
        .await
        .unwrap_err();
    assert_eq!(conflict_with(&status), run);
    assert!(status.message().contains("cluster west"), "{}", status.message());
    // All clusters in use are named, by this executor and by the one that has the run.
    let both = chain(&testbed, &["east", "west"], 1).design(&id);
    for client in [&other, &testbed.client] {
        let refused = client
            .execute(both.seal(), testbed.access_for(&both))
            .await
            .unwrap()
            .finish()
            .await
            .unwrap_err();
        assert_eq!(conflict_with(&refused), run);
        let metadata = refused.get_details_error_info().unwrap().metadata;
        assert_eq!((metadata["cluster"].as_str(), &metadata["design_id"]), ("east", &id));
        let named = refused.get_details_precondition_failure().unwrap().violations;
        let named: Vec<_> = named
            .iter()
            .map(|violation| (violation.r#type.as_str(), violation.subject.as_str()))
            .collect();
        assert_eq!(named, [("RUN", "east"), ("RUN", "west")]);
        assert!(refused.get_details_retry_info().unwrap().retry_delay.is_some());
    }
    // Another design is not affected.
    let aside =
        Draft::on(&["west"]).apply("aside", &[], &testbed.config_map("aside")).design(&design());
    let outcome = other
        .execute(aside.seal(), testbed.access_for(&aside))
        .await
        .unwrap()
        .finish()
        .await
        .unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded);

    gate.open();
    within(async { while execution.next().await.unwrap().is_some() {} }).await;
    assert!(is_free(&testbed, "east", &id).await);
    let outcome = other
        .execute(second.seal(), testbed.access_for(&second))
        .await
        .unwrap()
        .finish()
        .await
        .unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}

/// Creates a Lease like that of a dead executor.
async fn left_behind(testbed: &Testbed, design: &str, term: u64) -> String {
    // Taken from a run, because the name is internal to the executor.
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
    let draft = chain(testbed, &["east"], 1).design(design);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    run_id(&mut execution).await;
    let name = leases(testbed, "east", design).await.remove(0)["metadata"]["name"]
        .as_str()
        .unwrap()
        .to_owned();
    gate.open();
    within(async { while execution.next().await.unwrap().is_some() {} }).await;
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}");
    take_over(testbed, &path, "dead", term).await;
    path
}

/// Gives a Lease to another holder, under the field manager that its executor would have.
async fn take_over(testbed: &Testbed, path: &str, holder: &str, term: u64) {
    let change = json!({"spec": {"holderIdentity": holder, "leaseDurationSeconds": term}});
    testbed
        .east
        .api()
        .write("PATCH", &format!("{path}?fieldManager=switchyard-{holder}"), &change)
        .await;
}

/// The Lease of a dead executor is free when its term has ended by the API server's clock, and not
/// before.
#[tokio::test]
async fn lock_of_a_dead_executor_ends_by_itself() {
    let testbed = Testbed::real_with("dead-executor", &[]).await;
    let id = design();
    let path = left_behind(&testbed, &id, 3600).await;
    let draft = chain(&testbed, &["east"], 1).design(&id);
    let status = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();
    assert_eq!(conflict_with(&status), "dead");

    take_over(&testbed, &path, "dead", 1).await;
    eventually("the term to be over", async || {
        match testbed.try_run(&draft, testbed.access_for(&draft)).await {
            Ok(outcome) => outcome.verdict() == Verdict::Succeeded,
            Err(status) => conflict_with(&status) != "dead",
        }
    })
    .await;
    assert!(is_free(&testbed, "east", &id).await, "it was let go of");
}

/// A run that others take for dead stops, and does not touch their Lease.
#[tokio::test(start_paused = true)]
async fn run_whose_lock_was_taken_over_stops() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
    let id = design();
    let draft = chain(&testbed, &["east"], 2).design(&id);
    let mut execution =
        testbed.client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    run_id(&mut execution).await;
    testbed.east.wait_for(1, |seen| seen.is_apply_of("/map-0")).await.unwrap();
    let name = leases(&testbed, "east", &id).await.remove(0)["metadata"]["name"]
        .as_str()
        .unwrap()
        .to_owned();
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}");
    take_over(&testbed, &path, "other", 3600).await;

    // The step that was not started is reported as cancelled while the first one is still in
    // flight.
    let mut outcome = client::Outcome::default();
    within(async {
        while outcome.results.is_empty() {
            outcome.take(execution.next().await.unwrap().expect("the run goes on"));
        }
    })
    .await;
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Cancelled);
    gate.open();
    within(async {
        while let Some(event) = execution.next().await.unwrap() {
            outcome.take(event);
        }
    })
    .await;
    assert_eq!(outcome.outcomes()["map-0"], Outcome::Succeeded);
    assert!(
        outcome.summary.rows[1].because.contains("run other has taken over cluster east"),
        "{:?}",
        outcome.summary
    );
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::LockLost);
    let lease = testbed.east.api().read(&path).await.unwrap();
    assert_eq!(lease["spec"]["holderIdentity"], "other");
}

/// A conflict on one cluster leaves no locks on the others.
#[tokio::test(start_paused = true)]
async fn clusters_are_locked_together_or_not_at_all() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let id = design();
    left_behind(&testbed, &id, 3600).await;
    let draft = chain(&testbed, &["west", "east"], 1).design(&id);
    let status = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();
    assert_eq!(conflict_with(&status), "dead");
    assert!(leases(&testbed, "west", &id).await.is_empty());
}

/// A client that disconnects while the clusters are being locked leaves no lock.
#[tokio::test(start_paused = true)]
async fn lock_that_nobody_waits_for_is_let_go_of() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let gate = Gate::shut();
    testbed.west.add(Rule::patch("/leases/", Fault::Hold(gate.clone())));
    let id = design();
    let draft = chain(&testbed, &["east", "west"], 1).design(&id);
    let client = testbed.executor.client().await.unwrap();
    let execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
    eventually("east to be locked", async || !leases(&testbed, "east", &id).await.is_empty()).await;
    drop((execution, client));
    gate.open();
    eventually("the locks to be gone", async || {
        leases(&testbed, "east", &id).await.is_empty()
            && leases(&testbed, "west", &id).await.is_empty()
    })
    .await;
    assert_eq!(testbed.east.applies("/map-0"), 0);
}

#[tokio::test(start_paused = true)]
async fn cluster_that_takes_seconds_to_write_a_lease_is_locked() {
    let testbed = Testbed::in_memory_with(&[]).await;
    testbed
        .east
        .add(Rule::patch("/kube-system/leases/", Fault::Delay(Duration::from_secs(6))).times(1));
    let id = design();

    let outcome = testbed.run(&chain(&testbed, &["east"], 1).design(&id)).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(leases(&testbed, "east", &id).await.len(), 1);
}

/// Without permissions for Leases, deploying still works; a missing namespace is reported.
#[tokio::test]
async fn lock_needs_its_namespace_and_not_the_right() {
    let testbed = Testbed::real_with("no-right", &["--lock-namespace", "not-there"]).await;
    let draft = chain(&testbed, &["east"], 1).design(&design());
    let status = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();
    let why = &unusable(&status)["east"];
    assert!(why.contains("namespace not-there") && why.contains("--lock-namespace"), "{why}");

    let operator =
        Sandbox::shared().await.unwrap().east().kubeconfig_with_token(Sandbox::OPERATOR_TOKEN);
    Sandbox::shared()
        .await
        .unwrap()
        .east()
        .grant("operator", &["get", "patch", "create"], "", &["configmaps"])
        .await
        .unwrap();
    let access = || vec![client::kubeconfig("east", operator.to_string())];
    let testbed = Testbed::real_with("no-right-either", &[]).await;
    let draft = chain(&testbed, &["east"], 1).design(&design());
    eventually("the grant to take effect", async || {
        let outcome = testbed.try_run(&draft, access()).await.unwrap();
        // The missing rights are reported in the run, not only in the log.
        let warnings = &outcome.started().unwrap().warnings;
        let text = format!(
            "cluster east have no rights to Leases in namespace {} or kube-system",
            testbed.namespace
        );
        assert!(warnings.len() == 1 && warnings[0].contains(&text), "{warnings:?}");
        outcome.verdict() == Verdict::Succeeded
    })
    .await;
}

/// A lock that is held by another run, or may be, is respected even without permission to read it.
#[tokio::test(start_paused = true)]
async fn lock_that_is_held_and_cannot_be_looked_at_is_not_passed_by() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let id = design();
    left_behind(&testbed, &id, 3600).await;
    let forbidden =
        Canned::refusal(403, "Forbidden", "User cannot get resource \"leases\"", Value::Null);
    testbed.east.add(Rule::get("/leases/", Fault::Respond(forbidden)));
    let draft = chain(&testbed, &["east"], 1).design(&id);
    let status = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();
    let why = &unusable(&status)["east"];
    assert!(why.contains("another run may hold it"), "{why}");
}

/// A lock is held and released even if the response to taking it came late or not at all.
#[tokio::test(start_paused = true)]
async fn lock_whose_taking_got_no_response_is_taken_and_let_go_of() {
    let unavailable = Fault::Respond(Canned::status(503));
    for (name, fault) in [("lost", Fault::Lose(Loss::BeforeHeaders)), ("unavailable", unavailable)]
    {
        let testbed = Testbed::in_memory_with(&[]).await;
        let id = design();
        let draft = chain(&testbed, &["east"], 1).design(&id);
        // One request creates it, and the other takes the existing one.
        for rule in [
            Rule::any("/kube-system/leases", fault.clone()).after(1).times(1),
            Rule::patch("/leases/", fault).times(1),
        ] {
            testbed.east.add(rule);
            let outcome = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap();
            assert_eq!(outcome.verdict(), Verdict::Succeeded, "{name}");
            assert!(is_free(&testbed, "east", &id).await, "{name}");
            testbed.east.clear();
        }
    }
}

/// The pause is longer than a run relies on a Lease, so the Leases of both clusters have to be
/// renewed before it begins.
#[tokio::test(start_paused = true)]
async fn long_retry_after_delays_the_taking_of_a_lease_and_fails_nothing() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let lock = "/kube-system/leases/";
    testbed
        .east
        .add(Rule::patch(lock, Fault::Respond(Canned::status(429).retry_after(26))).times(1));
    let id = design();
    let draft = chain(&testbed, &["east", "west"], 1).design(&id);

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:?}", outcome.summary);
    let sent: Vec<_> =
        testbed.east.seen().into_iter().filter(|seen| seen.path.contains(lock)).collect();
    assert!(sent[1].at - sent[0].at >= Duration::from_secs(26));
    assert!(is_free(&testbed, "east", &id).await && is_free(&testbed, "west", &id).await);
}

#[tokio::test(start_paused = true)]
async fn long_retry_after_delays_the_release_of_a_lease_and_leaves_none_behind() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let id = design();
    let draft = chain(&testbed, &["east"], 1).design(&id);
    assert_eq!(testbed.run(&draft).await.verdict(), Verdict::Succeeded);
    // The first PATCH takes the Lease.
    testbed.east.add(
        Rule::patch("/kube-system/leases/", Fault::Respond(Canned::status(429).retry_after(5)))
            .after(1)
            .times(1),
    );

    assert_eq!(testbed.run(&draft).await.verdict(), Verdict::Succeeded);

    assert!(is_free(&testbed, "east", &id).await);
}

#[tokio::test(start_paused = true)]
async fn failed_run_warns_of_left_overs_only_if_the_design_was_there_before() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let id = design();
    let fail = async |draft: Draft| {
        testbed.east.add(Rule::patch("/refused", Fault::Respond(Canned::status(403))));
        let outcome =
            testbed.run(&draft.apply("refused", &[], &testbed.config_map("refused"))).await;
        assert_eq!(outcome.verdict(), Verdict::Failed);
        outcome.summary.warnings.concat()
    };
    assert_eq!(fail(Draft::on(&["east"]).design(&design())).await, "");

    testbed.run(&chain(&testbed, &["east"], 1).design(&id)).await;
    let warning = fail(Draft::on(&["east"]).design(&id)).await;
    assert!(warning.contains("before the search for left-overs"), "{warning}");
}

/// A run of two successive components, of which the first is held back.
struct Locked {
    execution: client::Execution,
    design: String,
    gate: Gate,
}

impl Locked {
    async fn begin(testbed: &Testbed, client: &client::Client) -> Self {
        let gate = Gate::shut();
        let design = design();
        testbed.east.add(Rule::patch("/map-0", Fault::Hold(gate.clone())).times(1));
        let draft = chain(testbed, &["east"], 2).design(&design).step_timeout(600_000);
        let mut execution = client.execute(draft.seal(), testbed.access_for(&draft)).await.unwrap();
        run_id(&mut execution).await;
        testbed.east.wait_for(1, |seen| seen.path.contains("/map-0")).await.unwrap();
        Self { execution, design, gate }
    }

    /// Reads until the second component has its result, then releases the first one, and reads to
    /// the end.
    async fn end(self) -> client::Outcome {
        self.end_after(|| {}).await
    }

    /// Does the same, and calls a function before releasing the first component.
    async fn end_after(self, meanwhile: impl Fn()) -> client::Outcome {
        let Self { mut execution, gate, .. } = self;
        let mut outcome = client::Outcome::default();
        within(async {
            while let Some(event) = execution.next().await.unwrap() {
                outcome.take(event);
                if outcome.results.len() == 1 {
                    meanwhile();
                    gate.open();
                }
            }
        })
        .await;
        outcome
    }
}

/// Checks the outcome of a run that lost its lock while its first component was in flight.
#[track_caller]
fn assert_lost(testbed: &Testbed, outcome: &client::Outcome, why: &str) {
    assert_eq!(
        outcome.outcomes()["map-0"],
        Outcome::Succeeded,
        "what was in flight ends and is recorded"
    );
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Cancelled);
    let because = &outcome.summary.rows[1].because;
    assert!(because.contains(why), "{because}");
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::LockLost);
    assert!(outcome.result("map-1").unwrap().error.as_ref().unwrap().retryable);
    assert_eq!(testbed.east.applies("/map-1"), 0, "nothing more is started");
}

/// A run whose renewals fail while its writes succeed starts nothing more before its lock's term
/// ends.
#[tokio::test(start_paused = true)]
async fn run_that_cannot_renew_its_lock_starts_nothing_more() {
    let testbed = Testbed::in_memory_with(&[]).await;
    testbed
        .east
        .add(Rule::patch("/kube-system/leases/", Fault::Respond(Canned::status(503))).after(1));
    let began = Instant::now();
    let locked = Locked::begin(&testbed, &testbed.client).await;
    let design = locked.design.clone();
    let outcome = locked.end_after(|| testbed.east.clear()).await;
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    assert_lost(
        &testbed,
        &outcome,
        "its Lease on cluster east was not renewed for 25 s (it answered 503",
    );
    assert!(is_free(&testbed, "east", &design).await, "it is let go of all the same");
}

/// A deleted Lease is not created again, since another run may have started and ended meanwhile.
#[tokio::test(start_paused = true)]
async fn run_whose_lock_has_gone_stops_and_makes_none_anew() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let locked = Locked::begin(&testbed, &testbed.client).await;
    let design = locked.design.clone();
    let name = leases(&testbed, "east", &design).await.remove(0)["metadata"]["name"]
        .as_str()
        .unwrap()
        .to_owned();
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}");
    testbed.east.api().remove(&path).await;
    let outcome = locked.end().await;
    assert_lost(&testbed, &outcome, "its Lease on cluster east is gone");
    assert!(leases(&testbed, "east", &design).await.is_empty());
}

/// A renewal whose response is lost affects neither the run nor the next one.
#[tokio::test(start_paused = true)]
async fn renewal_whose_response_is_lost_is_made_up_for() {
    let testbed = Testbed::in_memory_with(&[]).await;
    testbed.east.add(
        Rule::patch("/kube-system/leases/", Fault::Lose(Loss::GatewayTimeout)).after(1).times(1),
    );
    let locked = Locked::begin(&testbed, &testbed.client).await;
    let design = locked.design.clone();
    // Two requests create it.
    within(
        testbed
            .east
            .wait_for(3, |seen| seen.is_write() && seen.path.contains("/kube-system/leases")),
    )
    .await
    .unwrap();
    locked.gate.open();
    let outcome = locked.end().await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert!(
        is_free(&testbed, "east", &design).await,
        "it is let go of, though it is newer than was seen"
    );
}

/// A process that was paused for longer than its lock's term writes nothing when it resumes,
/// whatever is left to do.
#[tokio::test]
async fn process_that_was_paused_beyond_its_locks_term_writes_nothing() {
    let testbed = Testbed::on_loopback_with(&[]).await;
    let program = Program::Executor
        .prepare()
        .env("SWITCHYARD_TEST_LEASE_RENEWAL", "1")
        .env("SWITCHYARD_TEST_LEASE_HELD_FOR", "6");
    let mut program = program.start().await.unwrap();
    let client = client::Client::connect(&program.url(), &program.url()).await.unwrap();
    let locked = Locked::begin(&testbed, &client).await;

    program.process().signal(rustix::process::Signal::STOP);
    let pid = program.process().id();
    eventually("the process to stand still", async || stands_still(pid)).await;
    // The response is waiting for the process, so the next component could start as soon as it
    // resumes.
    locked.gate.open();
    // Another executor can start when the term has ended by the cluster's clock. It is shortened
    // too, and still ends after the process has ceased to rely on it.
    let second = chain(&testbed, &["east"], 1).design(&locked.design);
    eventually("another executor to be let in", async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        testbed.try_run(&second, testbed.access_for(&second)).await.is_ok()
    })
    .await;
    program.process().signal(rustix::process::Signal::CONT);

    let outcome = locked.end().await;
    // Cancelled in time, or stopped at the last moment.
    let second = outcome.outcomes()["map-1"];
    assert!([Outcome::Cancelled, Outcome::Failed].contains(&second), "{:#?}", outcome.summary);
    assert!(
        outcome.summary.rows[1].because.contains("Lease")
            || outcome.summary.rows[1].because.contains("lock")
    );
    assert_eq!(testbed.east.applies("/map-1"), 0);
}

/// Reports whether all threads of a process have stopped. Each goes on for a moment after SIGSTOP.
fn stands_still(pid: u32) -> bool {
    fs::read_dir(format!("/proc/{pid}/task")).unwrap().all(|thread| {
        let stat = fs::read_to_string(thread.unwrap().path().join("stat"));
        stat.is_ok_and(|stat| stat.contains(") T "))
    })
}

/// A dry run changes nothing, so it takes no locks.
#[tokio::test(start_paused = true)]
async fn dry_run_takes_no_lock() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let draft: Draft = chain(&testbed, &["east"], 1).design(&design()).dry_run();
    let outcome = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    // It reads which kinds the design has there.
    assert_eq!(
        testbed
            .east
            .count(|seen| seen.path.contains("/leases") && seen.method != http::Method::GET),
        0
    );
}

#[tokio::test(start_paused = true)]
async fn lease_that_others_take_between_all_attempts_is_a_conflict_that_can_be_retried() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let draft = Draft::on(&["east"]).apply("map", &[], &testbed.config_map("map"));
    assert_eq!(testbed.run(&draft).await.verdict(), Verdict::Succeeded);

    let cluster = testbed.east.scripted().clone();
    let mut changes = 0;
    let overtaken = move |seen: &Seen| {
        let takes = seen.is_about_a_lock() && seen.method == "PATCH";
        if takes {
            changes += 1;
            cluster.edit(&seen.path, |lease| lease["spec"]["leaseTransitions"] = json!(changes));
        }
        takes
    };
    testbed.east.add(Rule::when(overtaken, Fault::Respond(Canned::status(409))));

    let status = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();

    refused(&status, ErrorReason::RunConflict);
    testbed.east.clear();
    assert_eq!(testbed.run(&draft).await.verdict(), Verdict::Succeeded);
}
