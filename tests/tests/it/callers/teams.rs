//! Two teams that may deploy to the same cluster keep their runs from each other, with every store
//! and after a takeover.

use switchyard_proto::v1::{
    CancelRunRequest, ListRunsRequest, OnDisconnect, StoredPlan, Verdict, WatchRunRequest,
    execute_request::Part,
};
use switchyard_tests::{
    client::Client,
    fault::Gate,
    fleet::{self, Fleet, KeyFile},
    harness::wait::within,
    programs::{Program, Running},
    sandbox::Postgres,
    tenants::Tenant,
};

use super::{
    fixture::{AuthFixture, UNKNOWN, connect, ended, get, missing, parts, refused, run},
    identity::has_token,
};

#[tokio::test]
async fn teams_are_apart_without_a_store() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare()).await;
    keep_apart(&fixture, [&executor; 2]).await;
}

#[tokio::test]
async fn teams_are_apart_on_sqlite() {
    let fixture = AuthFixture::new().await;
    let key = KeyFile::random().unwrap();
    let executor = fixture.start(fleet::executor(&sqlite(&fixture), &key)).await;
    let (teams, run_id) = keep_apart(&fixture, [&executor; 2]).await;
    roll_back(&fixture, &executor, &teams, &run_id).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn teams_are_apart_across_executors_on_postgres() {
    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    let fixture = AuthFixture::new().await;
    let key = KeyFile::random().unwrap();
    let url = postgres.database().await.unwrap();
    let one = fixture.start(fleet::executor(&url, &key)).await;
    let two = fixture.start(fleet::executor(&url, &key)).await;
    let (teams, run_id) = keep_apart(&fixture, [&one, &two]).await;
    roll_back(&fixture, &two, &teams, &run_id).await;
    let dump = postgres.dump(&url).await.unwrap();
    assert!(dump.contains(&run_id) && !teams.iter().any(|team| has_token(&dump, &team.token)));
}

fn sqlite(fixture: &AuthFixture) -> String {
    format!("sqlite://{}/runs.db", fixture.folder.path().display())
}

/// Returns the two teams and a run of the first, which the first executor carried out.
async fn keep_apart(fixture: &AuthFixture, executors: [&Running; 2]) -> ([Tenant; 2], String) {
    let teams = [
        fixture.tenant("a", &["deploy"], &["east"]).await,
        fixture.tenant("b", &["deploy"], &["east"]).await,
    ];
    let a = connect(executors[0], &teams[0]).await;
    let a_elsewhere = connect(executors[1], &teams[0]).await;
    let b = [connect(executors[0], &teams[1]).await, connect(executors[1], &teams[1]).await];
    let older = run(&b[1], parts("older", &fixture.draft(&["east"]))).await.unwrap().summary.run_id;
    let gate = Gate::shut();
    let draft = fixture.draft(&["east"]);
    let (run_id, execution) = fixture.hold(&a, "release", &draft, &gate).await;
    let is_hidden = async || {
        for b in &b {
            let hidden = refused(get(b, &run_id).await, UNKNOWN);
            let no_id = uuid::Uuid::new_v4().to_string();
            let absent = refused(get(b, &no_id).await, UNKNOWN);
            assert_eq!(hidden.message().replace(&run_id, &no_id), absent.message());
            let watch = WatchRunRequest { run_id: run_id.clone(), after_sequence: 0 };
            refused(b.executor().watch_run(watch).await, UNKNOWN);
            let cancel = CancelRunRequest { run_id: run_id.clone(), reason: String::new() };
            refused(b.executor().cancel_run(cancel).await, UNKNOWN);
            assert_eq!(listed(b, "").await, [older.as_str()]);
            assert!(listed(b, draft.design_id()).await.is_empty());
        }
        assert_eq!(listed(&a_elsewhere, "").await, [run_id.as_str()]);
    };
    is_hidden().await;
    gate.open();
    assert_eq!(within(execution.finish()).await.unwrap().verdict(), Verdict::Succeeded);
    assert_eq!(ended(&a_elsewhere, &run_id).await.run.unwrap().caller, teams[0].name);
    is_hidden().await;

    // The other's request id is free, both with the same plan and with another.
    let copy = run(&b[1], parts("release", &draft)).await.unwrap();
    assert_ne!(copy.summary.run_id, run_id);
    assert_eq!(copy.started().unwrap().caller, teams[1].name);
    assert_ne!(
        run(&a, parts("older", &fixture.draft(&["east"]))).await.unwrap().summary.run_id,
        older
    );
    assert_eq!(run(&a_elsewhere, parts("release", &draft)).await.unwrap().summary.run_id, run_id);
    assert_eq!(
        run(&b[0], parts("release", &draft)).await.unwrap().summary.run_id,
        copy.summary.run_id
    );
    (teams, run_id)
}

/// Returns the ids of the runs that a client gets in pages of one.
async fn listed(client: &Client, design_id: &str) -> Vec<String> {
    let mut request =
        ListRunsRequest { page_size: 1, design_id: design_id.to_owned(), ..Default::default() };
    let mut ids = Vec::new();
    loop {
        let page = client.executor().list_runs(request.clone()).await.unwrap().into_inner();
        ids.extend(page.runs.into_iter().map(|run| run.run_id));
        if page.next_page_token.is_empty() {
            return ids;
        }
        request.page_token = page.next_page_token;
    }
}

async fn roll_back(fixture: &AuthFixture, executor: &Running, [a, b]: &[Tenant; 2], run_id: &str) {
    let admin = fixture.tenant("admin", &["deploy", "compare", "get"], &[]).await;
    let stored = async |tenant: &Tenant, dry_run| {
        let stored = StoredPlan { run_id: run_id.to_owned(), dry_run, ..StoredPlan::default() };
        run(&connect(executor, tenant).await, vec![Part::Stored(stored)]).await
    };
    for dry_run in [false, true] {
        refused(stored(b, dry_run).await, UNKNOWN);
        assert_eq!(missing(stored(&admin, dry_run).await), ["rollback clusters/east"]);
    }
    let on_call = fixture.tenant("on-call", &["deploy", "get", "rollback"], &["east"]).await;
    let outcome = stored(&on_call, false).await.unwrap();
    assert_eq!(
        (outcome.verdict(), &outcome.started().unwrap().caller),
        (Verdict::Succeeded, &on_call.name)
    );
    assert_eq!(missing(stored(a, true).await), ["compare clusters/east"]);
    assert_eq!(stored(a, false).await.unwrap().verdict(), Verdict::Succeeded);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn takeover_continues_only_the_runs_that_are_still_allowed() {
    let fixture = AuthFixture::new().await;
    let key = KeyFile::random().unwrap();
    let executor = fleet::with_term(fleet::executor(&sqlite(&fixture), &key), 10);
    let mut fleet = Fleet::start(1, fixture.checking(executor)).await.unwrap();
    let revoked = fixture.tenant("revoked", &[], &[]).await;
    let kept = fixture.tenant("kept", &["deploy"], &["east"]).await;
    let grant = fixture.tenants.grant(&revoked.name, &["deploy"], &["east"]).await.unwrap();
    let gate = Gate::shut();
    let mut runs = Vec::new();
    for (tenant, last) in [(&revoked, "of-revoked"), (&kept, "of-kept")] {
        let draft = fixture
            .draft(&["east"])
            .options(|options| options.set_on_disconnect(OnDisconnect::Continue));
        let id = draft.design_id().to_owned();
        let draft = draft.apply(last, &[&id], &fixture.config_map(&id, last));
        runs.push(fixture.hold(&connect(fleet.member(0), tenant).await, "", &draft, &gate).await.0);
    }
    fixture.tenants.revoke(grant).await.unwrap();
    fleet.restart(0).await.unwrap();
    gate.open();

    let revoked_client = connect(fleet.member(0), &revoked).await;
    let kept_client = connect(fleet.member(0), &kept).await;
    let continued = ended(&kept_client, &runs[1]).await.run.unwrap();
    assert_eq!((continued.verdict(), continued.caller), (Verdict::Succeeded, kept.name));
    let stopped = ended(&revoked_client, &runs[0]).await;
    assert_ne!(stopped.run.as_ref().unwrap().verdict(), Verdict::Succeeded);
    assert!(
        format!("{:?}", stopped.summary).contains("deploy clusters/east"),
        "it says why: {stopped:#?}"
    );
    assert_eq!(
        (fixture.east.applies("/of-revoked"), fixture.east.applies("/of-kept") > 0),
        (0, true)
    );
    refused(get(&revoked_client, &runs[1]).await, UNKNOWN);
}
