//! The calls about runs give the same responses without a store, with SQLite and with PostgreSQL,
//! and from any executor.

use std::time::Duration;

use futures::future::join_all;
use switchyard_proto::v1::{
    CancelRunRequest, CancelledBy, ExecuteResponse, ListRunsRequest, Outcome, Start, Verdict,
    WatchRunRequest,
};
use switchyard_service::status::{ErrorReason, reason_and_message};
use switchyard_tests::{
    fault::{Canned, Fault, Gate, Rule},
    fleet::Watcher,
    harness::{
        outcomes::refused,
        wait::{eventually, within},
    },
};
use tonic::Status;
use tonic_types::StatusExt as _;

use super::fixture::{Store, StoreFixture, TERM, begin, check, connect, get};

#[tokio::test]
async fn calls_without_a_store() {
    suite(Store::None, 1).await;
}

#[tokio::test]
async fn calls_with_sqlite() {
    suite(Store::Sqlite, 3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn calls_with_postgres() {
    suite(Store::Postgres, 3).await;
}

async fn suite(store: Store, executors: usize) {
    let Some(mut fixture) = StoreFixture::scripted(store, executors, None).await else { return };
    // First, since it counts all runs.
    runs_are_listed_by_filters_and_in_pages(&fixture).await;
    every_executor_responds_for_a_run_that_has_ended(&fixture, store).await;
    any_executor_watches_and_cancels_a_run_in_progress(&fixture).await;
    one_request_id_starts_one_run(&fixture).await;
    history_survives_a_restart_if_there_is_a_store(&mut fixture, store).await;
}

fn requested(request_id: &str) -> Start {
    Start { request_id: request_id.to_owned(), ..Start::default() }
}

/// Returns the ids of one page of runs, and the next page's token.
async fn list(url: &str, request: ListRunsRequest) -> (Vec<String>, String) {
    let page = connect(url).await.executor().list_runs(request).await.unwrap().into_inner();
    (page.runs.into_iter().map(|run| run.run_id).collect(), page.next_page_token)
}

async fn events_after(
    url: &str,
    run_id: &str,
    after_sequence: u64,
) -> Result<Vec<ExecuteResponse>, Status> {
    let request = WatchRunRequest { run_id: run_id.to_owned(), after_sequence };
    let mut stream = connect(url).await.executor().watch_run(request).await?.into_inner();
    let mut events = Vec::new();
    while let Some(response) = within(stream.message()).await? {
        events.extend(response.event);
    }
    Ok(events)
}

async fn runs_are_listed_by_filters_and_in_pages(fixture: &StoreFixture) {
    let one = fixture.app();
    let other = fixture.app();
    let urls = fixture.urls();
    // Characters that have a meaning in SQL or in its patterns.
    let odd = r#"50%_'; --\ "ü""#;
    let labels = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|&(key, value)| (key.into(), value.into())).collect()
    };
    let invalid = Fault::Respond(Canned::recorded("key of a ConfigMap"));
    fixture.proxies[0].add(Rule::patch("/configmaps/wrong", invalid));
    let map = other.config_map("map", "1");
    let runs = [
        (one.chain(1, "1"), &[("team", "a"), ("ticket", odd)][..]),
        (other.on(&["west"]).apply("map", &[], &map), &[("team", "b")]),
        (one.on(&["east"]).apply("wrong", &[], &one.wrong()), &[("team", "a")]),
        (other.on(&["east", "west"]).apply("map", &[], &map), &[]),
    ];
    let mut ids = Vec::new();
    for ((draft, pairs), url) in runs.iter().zip(urls.iter().cycle()) {
        let start = Start { labels: labels(pairs), ..Start::default() };
        ids.push(fixture.run_at(url, start, draft).await.unwrap().summary.run_id);
    }
    let gate = Gate::shut();
    let (in_progress, execution) = fixture.start_until(&one.chain(1, "2"), "map-0", &gate).await;
    ids.push(in_progress);

    let dry_run = other.on(&["east"]).apply("map", &[], &map).dry_run();
    ids.push(fixture.run_at(&urls[0], Start::default(), &dry_run).await.unwrap().summary.run_id);

    let all = ListRunsRequest::default;
    let filters = [
        (all(), &[5, 4, 3, 2, 1, 0][..]),
        (ListRunsRequest { design_id: one.namespace.clone(), ..all() }, &[4, 2, 0]),
        (ListRunsRequest { design_id: "%".into(), ..all() }, &[]),
        (ListRunsRequest { design_id: "a\0b".into(), ..all() }, &[]),
        (ListRunsRequest { cluster: "west".into(), ..all() }, &[3, 1]),
        (
            ListRunsRequest { cluster: "east".into(), design_id: other.namespace.clone(), ..all() },
            &[5, 3],
        ),
        (ListRunsRequest { labels: labels(&[("team", "a")]), ..all() }, &[2, 0]),
        (ListRunsRequest { labels: labels(&[("team", "a"), ("ticket", odd)]), ..all() }, &[0]),
        (ListRunsRequest { labels: labels(&[("team", "b"), ("ticket", odd)]), ..all() }, &[]),
        (ListRunsRequest { labels: labels(&[("team", "A")]), ..all() }, &[]),
        (ListRunsRequest { verdict: Verdict::Failed.into(), ..all() }, &[2]),
        (ListRunsRequest { going_on: Some(true), ..all() }, &[4]),
        (ListRunsRequest { going_on: Some(false), ..all() }, &[5, 3, 2, 1, 0]),
        (ListRunsRequest { dry_run: Some(true), ..all() }, &[5]),
        (ListRunsRequest { dry_run: Some(false), ..all() }, &[4, 3, 2, 1, 0]),
        (ListRunsRequest { dry_run: Some(true), cluster: "west".into(), ..all() }, &[]),
    ];
    for (filter, wanted) in filters {
        let wanted: Vec<_> = wanted.iter().map(|&number: &usize| ids[number].clone()).collect();
        let mut listed = Vec::new();
        let mut page_token = String::new();
        // Each page comes from another executor.
        for url in urls.iter().cycle() {
            let (page, next) =
                list(url, ListRunsRequest { page_size: 2, page_token, ..filter.clone() }).await;
            assert!(page.len() <= 2 && listed.len() <= ids.len(), "{filter:?}");
            listed.extend(page);
            if next.is_empty() {
                break;
            }
            page_token = next;
        }
        assert_eq!(listed, wanted, "{filter:?}");
    }
    gate.open();
    within(execution.finish()).await.unwrap();
}

async fn every_executor_responds_for_a_run_that_has_ended(fixture: &StoreFixture, store: Store) {
    let app = fixture.app();
    let urls = fixture.urls();
    let draft = app.chain(3, "1");
    let outcome = fixture.run_at(&urls[0], Start::default(), &draft).await.unwrap();
    check(&outcome);
    assert_eq!(app.values().await, ["1"; 3]);
    let id = &outcome.summary.run_id;
    let last = outcome.events.len();

    for url in &urls {
        let got = get(url, id).await.unwrap();
        assert_eq!(
            (got.header, got.summary.as_ref()),
            (Some(draft.seal().header), Some(&outcome.summary))
        );
        let run = got.run.unwrap();
        assert_eq!((run.verdict(), run.last_sequence), (Verdict::Succeeded, last as u64));
        assert_eq!((run.epoch, run.finished.is_some()), (u32::from(store != Store::None), true));
        for (after, from) in [(0, 0), (3, 3), (last, last - 1)] {
            assert_eq!(events_after(url, id, after as u64).await.unwrap(), outcome.events[from..]);
        }
        for beyond in [last as u64 + 1, u64::MAX] {
            refused(
                &events_after(url, id, beyond).await.unwrap_err(),
                ErrorReason::SequenceUnknown,
            );
        }
        let mut executor = connect(url).await.executor();
        let cancel = |id: &str| CancelRunRequest { run_id: id.to_owned(), reason: String::new() };
        assert_eq!(
            executor.cancel_run(cancel(id)).await.unwrap().into_inner().run.unwrap().verdict(),
            run.verdict()
        );
        for unknown in ["00000000-0000-0000-0000-000000000000", "' OR ''='", "a\0b"] {
            refused(&get(url, unknown).await.unwrap_err(), ErrorReason::RunUnknown);
            refused(&events_after(url, unknown, 0).await.unwrap_err(), ErrorReason::RunUnknown);
            refused(
                &executor.cancel_run(cancel(unknown)).await.unwrap_err(),
                ErrorReason::RunUnknown,
            );
        }
    }
}

async fn any_executor_watches_and_cancels_a_run_in_progress(fixture: &StoreFixture) {
    let app = fixture.app();
    let urls = fixture.urls();
    let gate = Gate::shut();
    let path = fixture.hold("map-1", &gate);
    let (id, execution) =
        begin(&urls[0], fixture.parts(Start::default(), &app.chain(4, "1"))).await;
    fixture.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
    let other = urls.last().unwrap();
    let got = get(other, &id).await.unwrap();
    assert_eq!((got.summary, got.run.unwrap().finished), (None, None));

    let cancel = CancelRunRequest { run_id: id.clone(), reason: "wrong window".to_owned() };
    assert_eq!(
        connect(other)
            .await
            .executor()
            .cancel_run(cancel)
            .await
            .unwrap()
            .into_inner()
            .run
            .unwrap()
            .run_id,
        id
    );
    let mut watcher = Watcher::new(other, &id).unwrap();
    while watcher.outcome().result("map-3").is_none() {
        watcher.next().await.unwrap().unwrap();
    }
    gate.open();

    let outcome = watcher.finish().await.unwrap();
    check(&outcome);
    assert_eq!(outcome.events[1..], within(execution.finish()).await.unwrap().events);
    assert_eq!(
        (outcome.verdict(), outcome.summary.cancelled_by()),
        (Verdict::Cancelled, CancelledBy::Caller)
    );
    assert_eq!(outcome.outcomes()["map-1"], Outcome::Succeeded);
    assert!(outcome.summary.rows[3].because.contains("wrong window"), "{:?}", outcome.summary.rows);
    assert_eq!(app.values().await, ["1"; 2]);
}

async fn one_request_id_starts_one_run(fixture: &StoreFixture) {
    let app = fixture.app();
    let urls = fixture.urls();
    let draft = app.chain(3, "1");
    fixture.proxies[0].forget();
    let calls =
        urls.iter().cycle().take(3).map(|url| fixture.run_at(url, requested("once"), &draft));
    let outcomes: Vec<_> = join_all(calls).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(outcomes[0].verdict(), Verdict::Succeeded);
    assert!(outcomes.iter().all(|outcome| outcome.events == outcomes[0].events), "{outcomes:?}");
    assert_eq!(fixture.proxies[0].applies("/map-0"), 1);

    for url in &urls {
        assert_eq!(
            fixture.run_at(url, requested("once"), &draft).await.unwrap().events,
            outcomes[0].events
        );
        refused(
            &fixture.run_at(url, requested("once"), &app.chain(3, "2")).await.unwrap_err(),
            ErrorReason::RequestIdReused,
        );
    }
    let of_design =
        ListRunsRequest { design_id: app.namespace.clone(), ..ListRunsRequest::default() };
    assert_eq!(list(&urls[0], of_design).await.0, [outcomes[0].summary.run_id.clone()]);

    // A call that is refused leaves its id free.
    let gate = Gate::shut();
    let (_, execution) = fixture.start_until(&app.chain(3, "2"), "map-0", &gate).await;
    refused(
        &fixture.run_at(&urls[0], requested("free"), &draft).await.unwrap_err(),
        ErrorReason::RunConflict,
    );
    gate.open();
    within(execution.finish()).await.unwrap();
    let again = fixture.run_at(urls.last().unwrap(), requested("free"), &draft).await.unwrap();
    assert_eq!(again.verdict(), Verdict::Succeeded);
}

async fn history_survives_a_restart_if_there_is_a_store(fixture: &mut StoreFixture, store: Store) {
    let draft = fixture.app().chain(2, "1");
    let outcome = fixture.run_at(&fixture.fleet.url(), requested("before"), &draft).await.unwrap();
    let id = &outcome.summary.run_id;
    let history = async |fixture: &StoreFixture| {
        fixture
            .client()
            .await
            .executor()
            .list_runs(ListRunsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .runs
    };
    let before = history(fixture).await;
    let count = fixture.urls().len();
    (0..count).for_each(|number| fixture.fleet.kill(number));
    fixture.fleet.restart(0).await.unwrap();

    if store == Store::None {
        assert_eq!(history(fixture).await, []);
        return refused(&get(&fixture.fleet.url(), id).await.unwrap_err(), ErrorReason::RunUnknown);
    }
    assert_eq!(history(fixture).await, before);
    assert_eq!(fixture.get(id).await.summary.as_ref(), Some(&outcome.summary));
    assert_eq!(fixture.watch(id).await.events, outcome.events);
    assert_eq!(
        fixture.run_at(&fixture.fleet.url(), requested("before"), &draft).await.unwrap().events,
        outcome.events
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn new_runs_are_refused_while_the_database_is_away() {
    let Some(mut fixture) = StoreFixture::scripted(Store::OwnPostgres, 1, None).await else {
        return;
    };
    let app = fixture.app();
    let url = fixture.fleet.url();
    let draft = app.chain(2, "1");
    fixture.own_postgres.as_mut().unwrap().stop().await.unwrap();

    let mut executor = fixture.client().await.executor();
    let (plain, with_id, listed, got) = tokio::join!(
        fixture.run_at(&url, Start::default(), &draft),
        fixture.run_at(&url, requested("later"), &draft),
        executor.list_runs(ListRunsRequest::default()),
        get(&url, "00000000-0000-0000-0000-000000000000"),
    );
    for status in [plain.unwrap_err(), with_id.unwrap_err(), listed.unwrap_err(), got.unwrap_err()]
    {
        assert_eq!(
            (status.code(), reason_and_message(&status).0.as_str()),
            (tonic::Code::Unavailable, "STORE_UNAVAILABLE")
        );
        assert!(
            status
                .get_details_retry_info()
                .unwrap()
                .retry_delay
                .is_some_and(|delay| !delay.is_zero())
        );
    }
    assert!(app.state().await.is_empty());

    fixture.own_postgres.as_mut().unwrap().restart().await.unwrap();
    eventually("the store", async || executor.list_runs(ListRunsRequest::default()).await.is_ok())
        .await;
    assert_eq!(
        fixture.run_at(&url, requested("later"), &draft).await.unwrap().verdict(),
        Verdict::Succeeded
    );
    assert_eq!(list(&url, ListRunsRequest::default()).await.0.len(), 1);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn nothing_is_written_unless_the_first_event_is_stored() {
    let Some(fixture) = StoreFixture::scripted(Store::Postgres, 1, Some(TERM)).await else {
        return;
    };
    let app = fixture.app();
    let postgres = fixture.database();
    postgres
        .sql(
            &fixture.url,
            "ALTER TABLE run_parts ADD CONSTRAINT no_events CHECK (kind <> 'events')",
        )
        .await
        .unwrap();
    let execution = fixture
        .client()
        .await
        .open(fixture.parts(Start::default(), &app.chain(2, "1")))
        .await
        .unwrap();
    eventually("a refused commit", async || fixture.logged("accepts no writes") > 0).await;
    let expires = async || fixture.sql("SELECT expires FROM runs").await.parse::<u64>().unwrap();
    let first = expires().await;
    eventually("the owner to have tried for a term", async || {
        expires().await >= first + TERM * 1000
    })
    .await;
    assert_eq!(fixture.proxies[0].applies("/map-0"), 0);

    postgres.sql(&fixture.url, "ALTER TABLE run_parts DROP CONSTRAINT no_events").await.unwrap();
    assert_eq!(within(execution.finish()).await.unwrap().verdict(), Verdict::Succeeded);
    assert_eq!(app.values().await, ["1"; 2]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_that_had_to_wait_for_the_database_keeps_its_claim() {
    let fixture = StoreFixture::scripted(Store::Sqlite, 1, Some(TERM)).await.unwrap();
    let app = fixture.app();
    let url = fixture.fleet.url();
    let other = rusqlite::Connection::open(fixture.folder.path().join("runs.db")).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let waiting = async {
        fixture.proxies[0].wait_for(1, |seen| seen.path.contains("/leases")).await.unwrap();
        // The length of the fault: the database stays locked for most of a term.
        tokio::time::sleep(Duration::from_secs(TERM - 2)).await;
        other.close().unwrap();
    };
    let draft = app.chain(2, "1");
    let gate = Gate::shut();
    fixture.hold("map-0", &gate);
    let ((id, execution), ()) =
        tokio::join!(begin(&url, fixture.parts(Start::default(), &draft)), waiting);

    // A claim that counted from before the wait would last for only two more seconds.
    let reader = rusqlite::Connection::open(fixture.folder.path().join("runs.db")).unwrap();
    let expires =
        || -> i64 { reader.query_row("SELECT expires FROM runs", [], |row| row.get(0)).unwrap() };
    let first = expires();
    eventually("renewals for three seconds", async || expires() >= first + 3_000).await;

    gate.open();
    within(execution.finish()).await.unwrap();
    assert_eq!(fixture.get(&id).await.run.unwrap().epoch, 1);
}
