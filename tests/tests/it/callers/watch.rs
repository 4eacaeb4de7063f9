//! A caller with `get` on one context sees the runs of others there, for as long as it has that permission.

use switchyard_proto::v1::{ListRunsRequest, Verdict, WatchRunRequest};
use switchyard_tests::{
    fault::Gate,
    fleet::{self, KeyFile},
    sandbox::Postgres,
};

use super::stage::{DENIED, Stage, UNKNOWN, connect, get, parts, refused, run, within};

#[tokio::test]
async fn watch_of_another_callers_run_ends_with_the_permission() {
    let (stage, key) = (Stage::set().await, KeyFile::random().unwrap());
    let postgres = Postgres::start().await.unwrap();
    let url = match &postgres {
        Some(postgres) => postgres.database().await.unwrap(),
        None => format!("sqlite://{}/runs.db", stage.folder.path().display()),
    };
    let executor = stage.start(fleet::executor(&url, &key).arg("--auth-cache=1s")).await;
    let (team, auditor) =
        (stage.tenant("team", &["deploy", "compare"], &[]).await, stage.tenant("auditor", &[], &[]).await);
    let grant = stage.tenants.grant(&auditor.name, &["get"], &["east"]).await.unwrap();
    let (team, auditor) = (connect(&executor, &team).await, connect(&executor, &auditor).await);
    let gate = Gate::shut();
    let (run_id, execution) = stage.hold(&team, "", &stage.draft(&["east"]), &gate).await;
    let hidden = run(&team, parts("", &stage.draft(&["east", "west"]).dry_run())).await.unwrap().summary.run_id;

    refused(get(&auditor, &hidden).await, UNKNOWN);
    for cluster in ["", "east"] {
        let request = ListRunsRequest { page_size: 1, cluster: cluster.to_owned(), ..Default::default() };
        let page = auditor.executor().list_runs(request).await.unwrap().into_inner();
        assert_eq!((&page.runs[0].run_id, page.next_page_token.as_str()), (&run_id, ""));
    }

    let request = WatchRunRequest { run_id, after_sequence: 0 };
    let mut events = auditor.executor().watch_run(request).await.unwrap().into_inner();
    stage.tenants.revoke(grant).await.unwrap();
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
