//! The executors live, and PostgreSQL is in trouble: restored, full, read-only, without its
//! standby, silent, or much read.

use futures::future::join_all;
use switchyard_proto::v1::{
    CancelRunRequest, DeploymentState, ListRunsRequest, OnDisconnect, OnFailure, Outcome, Start,
    Verdict,
};
use switchyard_tests::{
    fault::{Fault, Gate, Rule},
    fleet::Watcher,
    harness::{metrics, wait::eventually},
};
use tonic::Code;

use super::{
    fixture::{Store, StoreFixture, TERM, resumed},
    takeover::stored,
};

const METRICS: &[&str] = &["--metrics-listen=127.0.0.1:0"];
const OURS: &str = "FROM pg_stat_activity WHERE application_name = 'switchyard'";

async fn metric(fixture: &StoreFixture, name: &str) -> u64 {
    let all = metrics::scrape(fixture.fleet.members().next().unwrap()).await;
    all.lines()
        .find(|line| line.starts_with(name))
        .unwrap()
        .rsplit(' ')
        .next()
        .unwrap()
        .parse()
        .unwrap()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn restore_does_not_revive_an_undeploy_that_was_cancelled() {
    let Some(mut fixture) = StoreFixture::scripted(Store::Postgres, 1, Some(TERM)).await else {
        return;
    };
    let app = fixture.app();
    let gate = Gate::shut();
    fixture.run(&app.chain(3, "1")).await;
    fixture.proxies[0].add(Rule::delete("/map-0", Fault::Hold(gate.clone())).times(1));
    let (id, _execution) = fixture.start(&app.chain(3, "1").undeploy()).await;
    fixture.proxies[0].wait_for(1, |seen| seen.method == "DELETE").await.unwrap();
    let backup = fixture.database().dump(&fixture.url).await.unwrap();
    let cancel = CancelRunRequest { run_id: id.clone(), reason: String::new() };
    fixture.client().await.executor().cancel_run(cancel).await.unwrap();
    gate.open();
    fixture.watch(&id).await;

    // The second time shows that the first has left the Leases as they were.
    for _ in 0..2 {
        fixture.restore(&backup).await;
        let outcome = fixture.watch(&id).await;
        assert!(
            format!("{:?}", outcome.summary.warnings).contains("as cancelled"),
            "{:#?}",
            outcome.summary
        );
        assert_eq!((resumed(&outcome), app.values().await.len()), (vec![], 2));
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn restored_at_ends_earlier_runs_as_indeterminate_and_spares_later_ones() {
    let Some(mut fixture) = StoreFixture::scripted(Store::Postgres, 1, Some(TERM)).await else {
        return;
    };
    let app = fixture.app();
    let gate = Gate::shut();
    let draft = app.chain(4, "1").options(|options| options.set_on_failure(OnFailure::RollBack));
    let (id, _execution) = fixture.start_until(&draft, "map-1", &gate).await;
    stored(&fixture, &id, "map-0").await;
    let backup = fixture.database().dump(&fixture.url).await.unwrap();
    let path = fixture.hold("map-3", &Gate::shut());
    gate.open();
    fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
    fixture.fleet.set_env(
        "SWITCHYARD_RESTORED_AT",
        &prost_types::Timestamp::from(std::time::SystemTime::now()).to_string(),
    );
    fixture.restore(&backup).await;

    let outcome = fixture.watch(&id).await;
    assert_eq!(
        outcome.outcomes()["map-2"],
        Outcome::Indeterminate,
        "it was written after the backup"
    );
    assert_eq!((outcome.summary.state(), app.values().await.len()), (DeploymentState::Unknown, 3));
    let (later, _execution) =
        fixture.start_until(&fixture.app().chain(2, "1"), "map-1", &Gate::shut()).await;
    fixture.fleet.drain(0).await.unwrap();
    fixture.fleet.restart(0).await.unwrap();
    assert_eq!(fixture.watch(&later).await.verdict(), Verdict::Succeeded);
}

#[tokio::test]
async fn last_three_good_plans_outlast_the_retention_until_the_undeploy() {
    let Some(fixture) =
        StoreFixture::scripted_with(Store::Postgres, 1, None, &["--retention=1s"]).await
    else {
        return;
    };
    let app = fixture.app();
    let mut ids = Vec::new();
    for version in ["1", "2", "3", "4", "4"] {
        ids.push(fixture.run(&app.chain(1, version)).await.summary.run_id);
    }
    let stored = async || fixture.sql("SELECT string_agg(id, ' ' ORDER BY number) FROM runs").await;
    eventually("the others to expire", async || {
        stored().await == [1, 2, 4].map(|index| &*ids[index]).join(" ")
    })
    .await;
    fixture.run(&app.chain(1, "4").undeploy()).await;
    eventually("all to expire", async || stored().await.is_empty()).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn full_database_is_reported_and_outlasted() {
    let Some(fixture) = StoreFixture::scripted_with(Store::Postgres, 1, None, METRICS).await else {
        return;
    };
    let app = fixture.app();
    let gate = Gate::shut();
    let draft = app.chain(3, "1").options(|options| {
        options.set_on_failure(OnFailure::RollBack);
        options.set_on_disconnect(OnDisconnect::Stop);
    });
    let (id, _execution) = fixture.start_until(&draft, "map-1", &gate).await;
    fixture.set_full(true).await;
    gate.open();
    let expires = async || fixture.sql("SELECT expires FROM runs").await.parse::<u64>().unwrap();
    let first = expires().await;
    eventually("renewals for longer than a term", async || expires().await > first + 15_000).await;
    assert_eq!((metric(&fixture, "switchyard_store_up").await, app.values().await.len()), (0, 2));
    fixture.set_full(false).await;

    let outcome = fixture.watch(&id).await;
    assert_eq!((outcome.verdict(), resumed(&outcome)), (Verdict::Succeeded, vec![]));
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn read_only_database_is_reported_without_any_run() {
    let Some(fixture) = StoreFixture::scripted_with(Store::OwnPostgres, 1, None, METRICS).await
    else {
        return;
    };
    fixture.set_read_only(true).await;
    eventually("the metric to fall", async || metric(&fixture, "switchyard_store_up").await == 0)
        .await;
    fixture.client().await.executor().list_runs(ListRunsRequest::default()).await.unwrap();
    assert_eq!(metric(&fixture, "switchyard_store_up").await, 0, "a read proves nothing");
    fixture.set_read_only(false).await;
    eventually("the metric to rise", async || metric(&fixture, "switchyard_store_up").await == 1)
        .await;
    assert_eq!(
        fixture.sql("SELECT (SELECT count(*) FROM plans) + (SELECT count(*) FROM run_parts)").await,
        "0"
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn outages_do_not_use_up_the_takeovers() {
    let Some(fixture) = StoreFixture::scripted(Store::OwnPostgres, 2, Some(TERM)).await else {
        return;
    };
    let app = fixture.app();
    let mut gate = Gate::shut();
    let (id, _execution) = fixture.start_until(&app.chain(2, "1"), "map-1", &gate).await;
    for outage in 1..=4 {
        gate = Gate::shut();
        let path = fixture.hold("map-1", &gate);
        fixture.set_read_only(true).await;
        eventually("the claim to expire", async || fixture.logged("run left to another") >= outage)
            .await;
        fixture.set_read_only(false).await;
        fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
    }
    gate.open();
    assert_eq!(fixture.watch(&id).await.verdict(), Verdict::Succeeded);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn connections_do_not_pile_up_while_commits_wait_for_a_standby() {
    let Some(fixture) = StoreFixture::scripted(Store::OwnPostgres, 1, None).await else { return };
    let app = fixture.app();
    let url = fixture.fleet.url();
    fixture.database().set("synchronous_standby_names", "away").await.unwrap();
    let retry = async |caller: u32| {
        for attempt in 0..3 {
            let start = Start { request_id: format!("{caller}-{attempt}"), ..Start::default() };
            assert_eq!(
                fixture.run_at(&url, start, &app.chain(1, "1")).await.unwrap_err().code(),
                Code::Unavailable
            );
        }
    };
    join_all((0..4).map(retry)).await;
    let count: u32 = fixture.sql(&format!("SELECT count(*) {OURS}")).await.parse().unwrap();
    assert!((1..=10).contains(&count), "{count}");
    fixture.database().set("synchronous_standby_names", "").await.unwrap();
    assert_eq!(fixture.run(&app.chain(1, "2")).await.verdict(), Verdict::Succeeded);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_keeps_its_claim_when_connections_fall_silent_and_when_all_writers_wait() {
    let Some(fixture) = StoreFixture::scripted(Store::Relayed, 1, None).await else { return };
    let app = fixture.app();
    let gate = Gate::shut();
    let client = fixture.client().await;
    let (id, _execution) = fixture.start_until(&app.chain(2, "1"), "map-0", &gate).await;
    // The run's own commits wait for this lock too, in the middle of their transaction.
    let locked = fixture
        .sql("BEGIN; LOCK reservations, run_parts IN EXCLUSIVE MODE; SELECT pg_sleep(16); COMMIT");
    let writers = async {
        eventually("the lock", async || {
            fixture.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'").await
                == "1"
        })
        .await;
        join_all((0..12).map(async |caller| {
            let start = Start { request_id: caller.to_string(), ..Start::default() };
            client.open(fixture.parts(start, &app.chain(1, "1").dry_run())).await?.finish().await
        }))
        .await
    };
    tokio::join!(locked, writers);
    fixture.relay.as_ref().unwrap().silence();
    gate.open();

    let outcome = fixture.watch(&id).await;
    assert_eq!((outcome.verdict(), resumed(&outcome)), (Verdict::Succeeded, vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn watchers_share_their_reads() {
    const WATCHERS: u32 = 200;
    let Some(mut fixture) = StoreFixture::scripted(Store::Postgres, 2, None).await else { return };
    let gate = Gate::shut();
    let (id, _execution) = fixture.start_until(&fixture.app().chain(3, "1"), "map-1", &gate).await;
    let url = &fixture.urls()[1 - fixture.fleet.owner(&id).await.unwrap()];
    let mut watchers: Vec<_> = (0..WATCHERS).map(|_| Watcher::new(url, &id).unwrap()).collect();
    for watcher in &mut watchers {
        watcher.next().await.unwrap().unwrap();
    }
    gate.open();
    let events = fixture.watch(&id).await.events;
    for watcher in watchers {
        assert_eq!(watcher.finish().await.unwrap().events, events);
    }
    // A session reports its counts at the latest when it ends.
    (0..2).for_each(|number| fixture.fleet.kill(number));
    eventually("the sessions to end", async || {
        fixture.sql(&format!("SELECT count(*) {OURS}")).await == "0"
    })
    .await;
    let reads = fixture
        .sql("SELECT seq_scan + idx_scan FROM pg_stat_user_tables WHERE relname = 'run_parts'")
        .await;
    assert!((1..WATCHERS).contains(&reads.parse().unwrap()), "{reads}");
}
