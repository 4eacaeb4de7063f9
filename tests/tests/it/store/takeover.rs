//! What becomes of a run whose owner is gone: who continues it, and when it is ended instead.

use serde_json::json;
use switchyard_proto::v1::{
    CancelRunRequest, CancelledBy, DeploymentState, Expectation, OnDisconnect, OnFailure, Outcome,
    Start, Verdict, execute_request::Part, execute_response::Event,
};
use switchyard_service::status::ErrorReason;
use switchyard_tests::{
    fault::{Canned, Fault, Gate, Rule},
    fleet::Watcher,
    harness::{
        outcomes::refused,
        user::User,
        wait::{eventually, within},
    },
    programs::Program,
};
use tonic::Code;

use super::fixture::{App, Store, StoreFixture, TERM, begin, resumed};

/// Waits until the result of a component is stored.
pub(super) async fn stored(fixture: &StoreFixture, run_id: &str, component: &str) {
    let mut watcher = Watcher::new(&fixture.fleet.url(), run_id).unwrap();
    while watcher.outcome().result(component).is_none() {
        watcher.next().await.unwrap().unwrap();
    }
}

/// The only test that waits for the real claim and the real Lease to expire.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn restarted_executor_continues_its_run_with_default_settings() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 1, None).await.unwrap();
    let app = App::new().await;
    let (id, _execution) = fixture.start_until(&app.chain(4, "1"), "map-2", &Gate::shut()).await;
    stored(&fixture, &id, "map-1").await;
    fixture.replace_owner(&id).await;

    let outcome = fixture.watch(&id).await;
    // On a busy machine a request for the Lease may time out, and the run is claimed once more.
    let epoch =
        2 + fixture.fleet.member(0).log().matches("cannot take the run over now").count() as u32;
    assert_eq!((outcome.verdict(), resumed(&outcome)), (Verdict::Succeeded, vec![epoch]));
    assert_eq!(fixture.get(&id).await.run.unwrap().epoch, epoch);
    assert_eq!(app.values().await, ["1"; 4]);
    let writes = [0, 1, 2, 3].map(|number| fixture.proxies[0].applies(&format!("/map-{number}")));
    assert_eq!(writes, [1, 1, 2, 1], "only the write in flight is repeated");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn job_of_a_hook_is_waited_for_after_a_takeover_and_its_helpers_are_deleted() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 2, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let hook = |name: &str, object| {
        let mut hook = app.object(name, object);
        hook["metadata"]["annotations"] =
            json!({"helm.sh/hook": "pre-install", "helm.sh/hook-delete-policy": "hook-succeeded"});
        hook
    };
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    let job = hook(
        "job",
        json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": {"spec": pod}}}),
    );
    let helper = hook("helper", json!({"apiVersion": "v1", "kind": "ServiceAccount"}));
    let draft = app.on(&["east"]).apply("pre-install:helper", &[], &helper);
    let draft = draft.apply("pre-install:job", &["pre-install:helper"], &job);
    let (id, _execution) =
        fixture.start(&draft.apply("map", &["pre-install:job"], &app.config_map("map", "1"))).await;
    let api = super::fixture::clusters().await[0].api().await;
    eventually("the Job", async || api.has(&job).await).await;
    fixture.replace_owner(&id).await;
    fixture.proxies[0]
        .wait_for(2, |seen| seen.path.ends_with("/jobs/job") && seen.method == "GET")
        .await
        .unwrap();
    assert!(api.has(&helper).await && !api.has(&app.config_map("map", "1")).await);
    switchyard_tests::harness::controllers::end_job(&api, &job, true).await;

    let outcome = fixture.watch(&id).await;
    assert_eq!((outcome.verdict(), resumed(&outcome).len()), (Verdict::Succeeded, 1));
    assert_eq!(
        [fixture.proxies[0].applies("/jobs/job"), fixture.proxies[0].applies("/helper")],
        [1, 1]
    );
    assert!(
        !api.has(&job).await
            && !api.has(&helper).await
            && api.has(&app.config_map("map", "1")).await
    );
}

#[tokio::test]
async fn run_that_stops_without_its_caller_is_ended_with_a_true_summary() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 2, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let draft = app.chain(4, "1").options(|options| options.set_on_disconnect(OnDisconnect::Stop));
    let (id, _execution) = fixture.start_until(&draft, "map-1", &Gate::shut_for_responses()).await;
    stored(&fixture, &id, "map-0").await;
    eventually("the write in flight", async || app.values().await.len() == 2).await;
    fixture.replace_owner(&id).await;

    let outcome = fixture.watch(&id).await;
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::ExecutorLost);
    assert_eq!((outcome.verdict(), resumed(&outcome)), (Verdict::Cancelled, vec![]));
    let outcomes = outcome.outcomes();
    assert_eq!(
        (outcomes["map-0"], outcomes["map-1"]),
        (Outcome::Succeeded, Outcome::Indeterminate)
    );
    assert!(
        ["map-2", "map-3"].iter().all(|name| outcomes[name] != Outcome::Succeeded),
        "{outcomes:?}"
    );
    assert_eq!(app.values().await, ["1"; 2]);
    assert_eq!(fixture.get(&id).await.summary, Some(outcome.summary));
}

#[tokio::test]
async fn rollback_is_continued_even_if_the_run_stops_without_its_caller() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 2, Some(TERM)).await.unwrap();
    let app = App::new().await;
    fixture.run(&app.chain(3, "1")).await;
    let before = app.state().await;
    let draft = app.chain(4, "2").apply("wrong", &["map-3"], &app.wrong()).options(|options| {
        options.set_on_disconnect(OnDisconnect::Stop);
        options.set_on_failure(OnFailure::RollBack);
    });
    let failure = Gate::shut();
    let (id, _execution) = fixture.start_until(&draft, "wrong", &failure).await;
    let path = fixture.hold("map-1", &Gate::shut());
    failure.open();
    fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
    fixture.replace_owner(&id).await;

    let outcome = fixture.watch(&id).await;
    assert_eq!(outcome.summary.counts["rolled_back"], 4, "{:#?}", outcome.summary);
    assert_eq!(app.state().await, before);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn successor_rolls_back_the_cluster_that_it_reaches() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 2, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let version = |value| {
        let first = app.on(&["east", "west"]).apply("a", &[], &app.config_map("a", value));
        first
            .apply("b", &["a"], &app.config_map("b", "1"))
            .options(|options| options.set_on_failure(OnFailure::RollBack))
    };
    fixture.run(&version("1")).await;
    let draft = version("2").apply("last", &["b"], &app.config_map("last", "2"));
    fixture.proxies[1].add(Rule::patch("/configmaps/last", Fault::Ignore));
    let (id, _execution) = fixture.start_until(&draft, "last", &Gate::shut()).await;
    // If the owner dies before it has recorded and sent its write to west, nothing is indeterminate
    // there.
    fixture.proxies[1].wait_for(1, |seen| seen.is_apply_of("/configmaps/last")).await.unwrap();
    stored(&fixture, &id, "b").await;
    fixture.proxies[1].close();
    fixture.proxies[1].cut();
    fixture.replace_owner(&id).await;

    let summary = fixture.watch(&id).await.summary;
    let states: Vec<_> = summary.clusters.iter().map(|cluster| cluster.state()).collect();
    assert_eq!(states, [DeploymentState::RolledBack, DeploymentState::Unknown], "{summary:#?}");
    assert_eq!(app.values().await, ["1", "1", "2", "1"]);
    assert_eq!(fixture.get(&id).await.run.unwrap().state(), DeploymentState::Unknown);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_that_rolls_back_on_cancel_is_rolled_back_when_its_owner_is_lost() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 2, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let draft = app.chain(3, "1").options(|options| {
        options.set_on_disconnect(OnDisconnect::Stop);
        options.set_on_failure(OnFailure::RollBack);
        options.roll_back_on_cancel = true;
    });
    let (id, _execution) = fixture.start_until(&draft, "map-1", &Gate::shut_for_responses()).await;
    eventually("the write in flight", async || app.values().await.len() == 2).await;
    fixture.replace_owner(&id).await;

    let summary = fixture.watch(&id).await.summary;
    let ending = (summary.cancelled_by(), summary.state());
    assert_eq!(ending, (CancelledBy::ExecutorLost, DeploymentState::RolledBack), "{summary:#?}");
    assert!(app.state().await.is_empty());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn cancel_of_a_run_without_an_owner_reaches_its_successor() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 2, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let (id, _execution) = fixture.start_until(&app.chain(3, "1"), "map-1", &Gate::shut()).await;
    // However late the cancel comes, a successor gets no further than this.
    let gate = Gate::shut();
    fixture.hold("map-1", &gate);
    fixture.fleet.kill(fixture.fleet.owner(&id).await.unwrap());
    let cancel = CancelRunRequest { run_id: id.clone(), reason: "wrong window".to_owned() };
    fixture.client().await.executor().cancel_run(cancel).await.unwrap();
    stored(&fixture, &id, "map-2").await;
    gate.open();

    let outcome = fixture.watch(&id).await;
    assert_eq!(
        (outcome.verdict(), outcome.summary.cancelled_by()),
        (Verdict::Cancelled, CancelledBy::Caller)
    );
    assert!(outcome.summary.rows[2].because.contains("wrong window"), "{:?}", outcome.summary.rows);
    assert_ne!(outcome.outcomes()["map-1"], Outcome::Cancelled, "its write was sent");
    assert_eq!(fixture.proxies[0].applies("/map-2"), 0);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_goes_on_across_a_restart_of_the_database() {
    let Some(mut fixture) = StoreFixture::scripted(Store::OwnPostgres, 2, None).await else {
        return;
    };
    let app = fixture.app();
    let gate = Gate::shut();
    let (id, execution) = fixture.start_until(&app.chain(4, "1"), "map-1", &gate).await;
    let postgres = fixture.own_postgres.as_mut().unwrap();
    postgres.stop().await.unwrap();
    gate.open();
    postgres.restart().await.unwrap();

    let outcome = fixture.watch(&id).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(within(execution.finish()).await.unwrap().events, outcome.events[1..]);
    assert_eq!(app.values().await, ["1"; 4]);
}

/// More handovers than the takeovers that a run may have: they do not count.
#[tokio::test]
async fn draining_executor_hands_its_run_over() {
    let Some(mut fixture) = StoreFixture::real(Store::Postgres, 2, None).await else { return };
    let app = App::new().await;
    let mut gate = Gate::shut_for_responses();
    let (id, execution) = fixture.start_until(&app.chain(6, "1"), "map-0", &gate).await;
    let watcher = tokio::spawn(Watcher::new(&fixture.fleet.url(), &id).unwrap().finish());
    let caller = tokio::spawn(execution.finish());
    for number in 1..=4 {
        let next = Gate::shut_for_responses();
        let path = fixture.hold(&format!("map-{number}"), &next);
        let owner = fixture.fleet.owner(&id).await.unwrap();
        // The run cannot end here, since its write is held.
        assert!(fixture.fleet.drain(owner).await.unwrap().success());
        fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
        fixture.fleet.restart(owner).await.unwrap();
        gate = next;
    }
    gate.open();

    refused(&within(caller).await.unwrap().unwrap_err(), ErrorReason::ShuttingDown);
    let outcome = watcher.await.unwrap().unwrap();
    assert_eq!(outcome.events, fixture.watch(&id).await.events);
    assert_eq!((outcome.verdict(), resumed(&outcome)), (Verdict::Succeeded, vec![2, 3, 4, 5]));
    assert_eq!(app.values().await, ["1"; 6]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_fails_when_it_loses_its_owner_after_three_takeovers() {
    let Some(mut fixture) = StoreFixture::real(Store::Postgres, 2, Some(TERM)).await else {
        return;
    };
    let app = App::new().await;
    let (id, _execution) = fixture.start_until(&app.chain(3, "1"), "map-1", &Gate::shut()).await;
    let has_ended = async |fixture: &StoreFixture| fixture.get(&id).await.summary.is_some();
    while !has_ended(&fixture).await {
        let path = fixture.hold("map-1", &Gate::shut());
        fixture.replace_owner(&id).await;
        eventually("a successor", async || {
            fixture.proxies[0].applies(&path) > 0 || has_ended(&fixture).await
        })
        .await;
    }

    let outcome = fixture.watch(&id).await;
    // The first owner, three that continued, and the one that ended it. A successor may be killed
    // before its event is stored.
    assert_eq!(
        (outcome.verdict(), fixture.get(&id).await.run.unwrap().epoch),
        (Verdict::Failed, 5)
    );
    assert!(
        resumed(&outcome).iter().all(|epoch| (2..=4).contains(epoch)),
        "{:?}",
        resumed(&outcome)
    );
    assert_eq!(outcome.summary.cancelled_by(), CancelledBy::ExecutorLost);
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Indeterminate);
    assert_eq!(app.values().await, ["1"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_that_has_lost_too_many_executors_is_still_rolled_back() {
    let Some(mut fixture) = StoreFixture::real(Store::Postgres, 2, Some(TERM)).await else {
        return;
    };
    let app = App::new().await;
    fixture.run(&app.chain(3, "1")).await;
    let draft = app.chain(3, "2").options(|options| options.set_on_failure(OnFailure::RollBack));
    let (id, _execution) = fixture.start_until(&draft, "map-1", &Gate::shut()).await;
    // Stands for three losses, which would take a term each.
    fixture
        .sql(
            "INSERT INTO run_owners (run, epoch) SELECT run, n FROM run_owners, \
             generate_series(-2, 0) AS n",
        )
        .await;
    fixture.replace_owner(&id).await;

    let summary = fixture.watch(&id).await.summary;
    let ending = (summary.verdict(), summary.cancelled_by(), summary.state());
    assert_eq!(
        ending,
        (Verdict::Failed, CancelledBy::ExecutorLost, DeploymentState::RolledBack),
        "{summary:#?}"
    );
    assert_eq!(app.values().await, ["1"; 3]);
}

/// Of the timeout of 25 s, ten pass while no executor runs. A wait is reported every 5 s, so the
/// successor would have time for a third report if they did not count.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn step_keeps_its_deadline_across_a_handover() {
    let mut fixture = StoreFixture::scripted(Store::Sqlite, 1, None).await.unwrap();
    let app = fixture.app();
    let spec = json!({
        "type": "LoadBalancer",
        "allocateLoadBalancerNodePorts": false,
        "ports": [{"port": 80}],
    });
    let service = app.object("gate", json!({"apiVersion": "v1", "kind": "Service", "spec": spec}));
    let draft = app
        .on(&["east"])
        .apply("gate", &[], &service)
        .step_timeout(25_000)
        .options(|options| options.require_ready = true);
    let (id, mut execution) = fixture.start(&draft).await;
    let is_wait = |event: &Option<Event>| matches!(event, Some(Event::StepProgress(_)));
    while !is_wait(&within(execution.next()).await.unwrap().unwrap().event) {}
    assert!(fixture.fleet.drain(0).await.unwrap().success());
    tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    fixture.fleet.restart(0).await.unwrap();

    let outcome = fixture.watch(&id).await;
    let later = outcome
        .events
        .iter()
        .skip_while(|response| !matches!(response.event, Some(Event::RunResumed(_))));
    let reports = later.filter(|response| is_wait(&response.event)).count();
    assert!((1..=2).contains(&reports), "{:#?}", outcome.events);
    assert_ne!(outcome.verdict(), Verdict::Succeeded);
}

#[tokio::test]
async fn run_goes_on_in_a_drain_and_is_cancelled_through_another_executor() {
    let mut fixture =
        StoreFixture::scripted_with(Store::Sqlite, 2, None, &["--grace-period=1h"]).await.unwrap();
    let app = fixture.app();
    let gates = [Gate::shut(), Gate::shut()];
    let draft = app.chain(3, "1").options(|options| options.set_on_disconnect(OnDisconnect::Stop));
    let (id, execution) = fixture.start_until(&draft, "map-0", &gates[0]).await;
    let path = fixture.hold("map-1", &gates[1]);
    let owner = fixture.fleet.owner(&id).await.unwrap();
    fixture.fleet.member(owner).process().signal(rustix::process::Signal::TERM);
    eventually("the drain", async || fixture.logged("draining") > 0).await;
    gates[0].open();
    fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
    let cancel = CancelRunRequest { run_id: id.clone(), reason: String::new() };
    super::fixture::connect(&fixture.urls()[1 - owner])
        .await
        .executor()
        .cancel_run(cancel)
        .await
        .unwrap();
    stored(&fixture, &id, "map-2").await;
    gates[1].open();

    assert_eq!(
        within(execution.finish()).await.unwrap().summary.cancelled_by(),
        CancelledBy::Caller
    );
    assert_eq!(app.values().await, ["1"; 2]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_is_not_continued_after_another_run_of_its_design() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 1, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let (id, _execution) = fixture.start_until(&app.chain(3, "old"), "map-1", &Gate::shut()).await;
    fixture.fleet.kill(0);
    // It knows nothing of the store, like a command on somebody's machine.
    let other = Program::Executor.prepare().start().await.unwrap();
    let newer = app.chain(3, "new");
    eventually("the Lease to expire", async || {
        match fixture.run_at(&other.url(), Start::default(), &newer).await {
            Err(status) if status.code() == Code::Aborted => false,
            result => result.unwrap().verdict() == Verdict::Succeeded,
        }
    })
    .await;
    fixture.fleet.restart(0).await.unwrap();

    let outcome = fixture.watch(&id).await;
    assert_eq!(
        (outcome.summary.cancelled_by(), resumed(&outcome)),
        (CancelledBy::ExecutorLost, vec![])
    );
    assert_eq!(app.values().await, ["new"; 3]);
    assert_eq!(
        fixture.run(&newer).await.verdict(),
        Verdict::Succeeded,
        "the design is not left locked"
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn without_leases_the_store_shows_that_another_run_came_in_between() {
    is_overtaken(
        StoreFixture::with_flags(Store::Sqlite, 2, None, &["--run-lock=process"]).await.unwrap(),
    )
    .await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn without_the_right_to_leases_the_store_shows_that_another_run_came_in_between() {
    let fixture = StoreFixture::real(Store::Sqlite, 2, None).await.unwrap();
    fixture.proxies[0].add(Rule::any("/leases", Fault::Respond(Canned::status(403))));
    is_overtaken(fixture).await;
}

async fn is_overtaken(mut fixture: StoreFixture) {
    let overtaken = App::new().await;
    let compared = App::new().await;
    let mut ids = Vec::new();
    for app in [&overtaken, &compared] {
        let path = fixture.hold("map-1", &Gate::shut());
        ids.push(
            begin(&fixture.urls()[0], fixture.parts(Start::default(), &app.chain(3, "old"))).await,
        );
        fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
    }
    // While their owner lives, so that both come before the takeover.
    for draft in [overtaken.chain(3, "new"), compared.chain(3, "new").dry_run()] {
        let outcome = fixture.run_at(&fixture.urls()[1], Start::default(), &draft).await.unwrap();
        assert_eq!(outcome.verdict(), Verdict::Succeeded);
    }
    fixture.fleet.kill(0);

    let outcome = fixture.watch(&ids[0].0).await;
    assert_eq!(
        (outcome.summary.cancelled_by(), resumed(&outcome)),
        (CancelledBy::ExecutorLost, vec![])
    );
    assert_eq!(overtaken.values().await, ["new"; 3]);
    assert_eq!(
        fixture.watch(&ids[1].0).await.verdict(),
        Verdict::Succeeded,
        "a dry run overtakes nothing"
    );
    assert_eq!(compared.values().await, ["old"; 3]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn cancel_while_the_successor_waits_for_the_lease_comes_before_any_write() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 1, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let gate = Gate::shut();
    let (id, _execution) = fixture.start_until(&app.chain(3, "1"), "map-1", &Gate::shut()).await;
    fixture.fleet.kill(0);
    fixture.proxies[0].add(Rule::any("/leases", Fault::Hold(gate.clone())));
    fixture.fleet.restart(0).await.unwrap();
    eventually("the takeover", async || fixture.get(&id).await.run.unwrap().epoch > 1).await;
    let cancel = CancelRunRequest { run_id: id.clone(), reason: "it looks stuck".to_owned() };
    fixture.client().await.executor().cancel_run(cancel).await.unwrap();
    gate.open();

    assert_eq!(fixture.watch(&id).await.summary.cancelled_by(), CancelledBy::Caller);
    assert_eq!(["/map-1", "/map-2"].map(|path| fixture.proxies[0].applies(path)), [1, 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn successor_holds_the_run_to_what_its_caller_has_observed() {
    let mut fixture = StoreFixture::real(Store::Sqlite, 1, Some(TERM)).await.unwrap();
    let app = App::new().await;
    let draft = app.chain(3, "1");
    let preview = fixture.run(&draft.clone().dry_run()).await;
    let observed = preview.targets().map(|target| {
        Part::Expect(Expectation {
            step_id: target.step_id.clone(),
            cluster: "east".into(),
            observed: target.observed.clone(),
        })
    });
    let mut parts = fixture.parts(Start::default(), &draft);
    parts.splice(3..3, observed);
    fixture.hold("map-1", &Gate::shut_for_responses());
    let (id, _execution) = begin(&fixture.fleet.url(), parts).await;
    eventually("the write in flight", async || app.values().await.len() == 2).await;
    fixture.fleet.kill(0);
    let theirs = json!({"metadata": {"name": "map-2"}, "data": {"key": "theirs"}});
    let path = format!("/api/v1/namespaces/{}/configmaps", app.namespace);
    fixture.proxies[0].api().create(&path, &theirs).await;
    fixture.fleet.restart(0).await.unwrap();

    let outcome = fixture.watch(&id).await;
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Succeeded, "the run has created it itself");
    assert_eq!(outcome.target("map-2", "east").unwrap().error.as_ref().unwrap().reason, "STALE");
    assert_eq!(app.values().await, ["1", "1", "theirs"]);
}

#[tokio::test]
async fn command_goes_on_watching_when_its_executor_is_replaced() {
    let mut fixture = StoreFixture::scripted(Store::Sqlite, 1, Some(TERM)).await.unwrap();
    let app = fixture.app();
    let user = User::new("");
    let (id, _execution) = fixture.start_until(&app.chain(3, "1"), "map-1", &Gate::shut()).await;
    let mut watching = user
        .start(&format!("switchyard watch {id} --executor {} -o json", fixture.fleet.url()))
        .await;
    watching.until("runStarted").await;
    assert!(fixture.fleet.drain(0).await.unwrap().success());
    watching.until("connecting again").await;
    fixture.fleet.restart(0).await.unwrap();

    let watched = watching.end().await;
    watched.ends(0, &["runResumed", "VERDICT_SUCCEEDED"]);
    assert_eq!(watched.out.matches("runStarted").count(), 1, "{}", watched.out);
}
