//! Which permissions a request needs, and each caller's share of the executor.

use switchyard_proto::v1::{
    ClusterAccess, ExecutorServiceGetCapabilitiesRequest, Verdict, execute_request::Part,
};
use switchyard_tests::{
    client::{self, Client},
    fault::Gate,
    harness::wait::within,
    programs::Program,
};
use tonic::Code;

use super::fixture::{AuthFixture, UNKNOWN, connect, get, missing, parts, refused, run};

#[tokio::test]
async fn the_access_that_is_used_is_checked_before_any_cluster_is_contacted() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare()).await;
    let team =
        connect(&executor, &fixture.tenant("team", &["deploy", "get"], &["east"]).await).await;
    let deploy = async |client: &Client, clusters: &[&str], access: Vec<ClusterAccess>| {
        let mut parts = parts("", &fixture.draft(clusters));
        parts.splice(1..1, access.into_iter().map(Part::Cluster));
        run(client, parts).await
    };
    let kubeconfig = |name| client::kubeconfig(name, fixture.west.kubeconfig().to_string());

    assert_eq!(
        missing(deploy(&team, &["east"], vec![client::context("east", "west")]).await),
        ["deploy clusters/west"]
    );
    assert_eq!(
        missing(deploy(&team, &["east"], vec![kubeconfig("east")]).await),
        ["use kubeconfigs"]
    );
    // A context that does not exist is denied like one that does, so a denial does not reveal the
    // contexts.
    let all = deploy(&team, &["east", "west", "north", "own"], vec![kubeconfig("own")]).await;
    assert_eq!(missing(all), ["deploy clusters/north", "deploy clusters/west", "use kubeconfigs"]);
    assert_eq!((fixture.east.dials(), fixture.west.dials()), (0, 0));

    let renamed = deploy(&team, &["west"], vec![client::context("west", "east")]).await.unwrap();
    assert_eq!((renamed.verdict(), fixture.west.dials()), (Verdict::Succeeded, 0));
    let guest = fixture.tenant("guest", &["get"], &["west"]).await;
    fixture.tenants.grant_kubeconfigs(&guest.name).await.unwrap();
    let guest = connect(&executor, &guest).await;
    let brought = deploy(&guest, &["east"], vec![kubeconfig("east")]).await.unwrap();
    assert_eq!(brought.verdict(), Verdict::Succeeded);

    // The names in a plan do not decide who sees its run, either.
    refused(get(&guest, &renamed.summary.run_id).await, UNKNOWN);
    refused(get(&team, &brought.summary.run_id).await, UNKNOWN);
    let auditor = connect(&executor, &fixture.tenant("auditor", &["get"], &[]).await).await;
    get(&auditor, &brought.summary.run_id).await.unwrap();
}

#[tokio::test]
async fn capabilities_list_the_contexts_of_the_caller() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare()).await;
    let cases = [
        ("admin", &["deploy"][..], &[][..], &["east", "home", "west"][..]),
        ("team", &["deploy"], &["east"], &["east"]),
        ("reviewer", &["compare"], &["west"], &["west"]),
        ("nobody", &[], &[], &[]),
    ];
    for (account, verbs, contexts, expected) in cases {
        let client = connect(&executor, &fixture.tenant(account, verbs, contexts).await).await;
        let response = client
            .executor()
            .get_capabilities(ExecutorServiceGetCapabilitiesRequest {})
            .await
            .unwrap();
        assert_eq!(response.get_ref().contexts, expected, "{account}");
        assert!(response.get_ref().features.iter().any(|feature| feature == "callers"));
    }
}

#[tokio::test]
async fn caller_at_its_limit_gets_no_other_refused() {
    let fixture = AuthFixture::new().await;
    let executor = fixture
        .start(Program::Executor.prepare().arg("--max-runs=3").arg("--max-runs-per-caller=2"))
        .await;
    let tenant = fixture.tenant("busy", &["deploy"], &["east"]).await;
    let busy = connect(&executor, &tenant).await;
    let other = connect(&executor, &fixture.tenant("other", &["deploy"], &["east"]).await).await;
    let gate = Gate::shut();
    let drafts = [(); 3].map(|()| fixture.draft(&["east"]));
    let first = fixture.hold(&busy, "first", &drafts[0], &gate).await;
    let second = fixture.hold(&busy, "second", &drafts[1], &gate).await;

    // The limit is the caller's, not the token's.
    let again = busy.with_token(
        &fixture.tenants.token(&tenant, &[switchyard_tests::tenants::AUDIENCE]).await.unwrap(),
    );
    for client in [&busy, &again] {
        refused(
            run(client, parts("", &drafts[2])).await,
            (Code::ResourceExhausted, "TOO_MANY_RUNS"),
        );
    }
    let joined =
        within(busy.open(parts("first", &drafts[0]))).await.expect("a repeated call needs no slot");
    assert_eq!(run(&other, parts("", &drafts[2])).await.unwrap().verdict(), Verdict::Succeeded);

    gate.open();
    assert_eq!(within(joined.finish()).await.unwrap().summary.run_id, first.0);
    for (_, execution) in [first, second] {
        assert_eq!(within(execution.finish()).await.unwrap().verdict(), Verdict::Succeeded);
    }
    assert_eq!(
        run(&busy, parts("", &fixture.draft(&["east"]))).await.unwrap().verdict(),
        Verdict::Succeeded
    );
}
