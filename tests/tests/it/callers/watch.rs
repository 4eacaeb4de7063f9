//! A caller with `get` on one context sees the runs of others there, for as long as it has that
//! permission.

use switchyard_proto::v1::{ListRunsRequest, Verdict, WatchRunRequest};
use switchyard_tests::{
    fault::Gate,
    fleet::{self, KeyFile},
    harness::{user::User, wait::within},
    programs::Program,
    sandbox::Postgres,
};

use super::fixture::{
    AuthFixture, DENIED, UNAUTHENTICATED, UNKNOWN, connect, get, parts, refused, run,
};

#[tokio::test]
async fn watch_of_another_callers_run_ends_with_the_permission() {
    let fixture = AuthFixture::new().await;
    let key = KeyFile::random().unwrap();
    let postgres = Postgres::shared().await.unwrap();
    let url = match &postgres {
        Some(postgres) => postgres.database().await.unwrap(),
        None => format!("sqlite://{}/runs.db", fixture.folder.path().display()),
    };
    let executor = fixture.start(fleet::executor(&url, &key).arg("--auth-cache=1s")).await;
    let team = fixture.tenant("team", &["deploy", "compare"], &[]).await;
    let auditor = fixture.tenant("auditor", &[], &[]).await;
    let grant = fixture.tenants.grant(&auditor.name, &["get"], &["east"]).await.unwrap();
    let team = connect(&executor, &team).await;
    let auditor = connect(&executor, &auditor).await;
    let gate = Gate::shut();
    let (run_id, execution) = fixture.hold(&team, "", &fixture.draft(&["east"]), &gate).await;
    let hidden = run(&team, parts("", &fixture.draft(&["east", "west"]).dry_run()))
        .await
        .unwrap()
        .summary
        .run_id;

    refused(get(&auditor, &hidden).await, UNKNOWN);
    for cluster in ["", "east"] {
        let request =
            ListRunsRequest { page_size: 1, cluster: cluster.to_owned(), ..Default::default() };
        let page = auditor.executor().list_runs(request).await.unwrap().into_inner();
        assert_eq!((&page.runs[0].run_id, page.next_page_token.as_str()), (&run_id, ""));
    }

    let request = WatchRunRequest { run_id, after_sequence: 0 };
    let mut events = auditor.executor().watch_run(request).await.unwrap().into_inner();
    fixture.tenants.revoke(grant).await.unwrap();
    let end = loop {
        match within(events.message()).await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    refused(end, DENIED);
    gate.open();
    assert_eq!(within(execution.finish()).await.unwrap().verdict(), Verdict::Succeeded);
}

#[tokio::test]
async fn revoked_token_ends_a_watch_and_starts_no_run() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare().arg("--auth-cache=1s")).await;
    let owner = fixture.tenant("owner", &["deploy"], &[]).await;
    let leaver = fixture.tenant("leaver", &["deploy", "get"], &[]).await;
    let gate = Gate::shut();
    let client = connect(&executor, &leaver).await;
    let (run_id, _execution) =
        fixture.hold(&connect(&executor, &owner).await, "", &fixture.draft(&["east"]), &gate).await;
    let request = WatchRunRequest { run_id, after_sequence: 0 };
    let mut events = client.executor().watch_run(request).await.unwrap().into_inner();
    let draft = fixture.draft(&["east"]);
    let mut plan = parts("", &draft);
    let trailer = plan.pop().unwrap();
    let mut late = client.open(plan).await.unwrap();

    fixture.tenants.remove(&leaver).await.unwrap();
    let end = loop {
        match within(events.message()).await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    refused(end, UNAUTHENTICATED);
    late.send(trailer).await;
    refused(within(late.finish()).await, UNAUTHENTICATED);
    assert_eq!(fixture.east.applies(draft.design_id()), 0);
}

#[tokio::test]
async fn command_goes_on_watching_with_the_new_token_of_its_file() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare().arg("--auth-cache=1s")).await;
    let owner = connect(&executor, &fixture.tenant("owner", &["deploy"], &[]).await).await;
    let old = fixture.tenant("old", &["get"], &[]).await;
    let new = fixture.tenant("new", &["get"], &[]).await;
    let user = User::new("");
    let gate = Gate::shut();
    let draft = fixture.draft(&["east"]);
    let (run_id, _execution) = fixture.hold(&owner, "", &draft, &gate).await;
    user.write("token", &old.token);
    let line = format!(
        "switchyard watch {run_id} --executor {} --token-file token -o json",
        executor.address()
    );
    let mut watching = user.start(&line).await;
    watching.until("runStarted").await;

    user.write("token", &new.token);
    fixture.tenants.remove(&old).await.unwrap();
    watching.until("connecting again").await;
    gate.open();
    watching.end().await.ends(0, &["VERDICT_SUCCEEDED"]);
}
