//! The requests to the auth cluster: with many contexts, and over connections that fall silent.

use futures::future::join_all;
use switchyard_proto::v1::{ExecutorServiceGetCapabilitiesRequest, ListRunsRequest};
use switchyard_tests::{
    harness::wait::eventually,
    programs::{Program, Running},
    relay::Relay,
    sandbox::{Credential, Kubeconfig},
    tenants,
};

use super::fixture::{AuthFixture, DENIED, connect, parts, refused, run};

/// Starts an executor whose contexts `c0`, `c1` and so on all lead to the auth cluster at `url`.
async fn start(fixture: &AuthFixture, url: &str, contexts: usize, cache: &str) -> Running {
    let add = |all: Kubeconfig, number| {
        all.context(
            &format!("c{number}"),
            url,
            fixture.home.authority(),
            Credential::Token("any".into()),
        )
    };
    let file = fixture
        .folder
        .write("contexts", &(0..contexts).fold(Kubeconfig::new(), add).to_string())
        .unwrap();
    tenants::authenticating(Program::Executor.prepare(), &file, "c0")
        .arg("--auth-cache")
        .arg(cache)
        .start()
        .await
        .unwrap()
}

#[tokio::test]
async fn lists_reuse_their_denials() {
    let fixture = AuthFixture::new().await;
    let executor = start(&fixture, &fixture.home.url(), 20, "1h").await;
    let client = connect(&executor, &fixture.tenant("team", &["deploy"], &["c7"]).await).await;
    let reviews = async || {
        fixture.home.forget();
        let found = client
            .executor()
            .get_capabilities(ExecutorServiceGetCapabilitiesRequest {})
            .await
            .unwrap();
        assert_eq!(found.into_inner().contexts, ["c7"]);
        client.executor().list_runs(ListRunsRequest::default()).await.unwrap();
        fixture.home.seen().len()
    };
    assert!(reviews().await > 20);

    // The denial of a call is reused for a shorter time. This one is newer than those of the lists.
    let stranger = connect(&executor, &fixture.tenant("stranger", &[], &[]).await).await;
    let denied_call_is_reviewed = async || {
        fixture.home.forget();
        refused(run(&stranger, parts("", &fixture.draft(&["c0"]))).await, DENIED);
        !fixture.home.seen().is_empty()
    };
    assert!(denied_call_is_reviewed().await);
    eventually("the denial of the call to expire", denied_call_is_reviewed).await;

    assert_eq!(reviews().await, 0);
}

#[tokio::test]
async fn no_caller_is_refused_when_connections_fall_silent() {
    let fixture = AuthFixture::new().await;
    let relay = Relay::before(fixture.home.url().trim_start_matches("https://").parse().unwrap())
        .await
        .unwrap();
    let executor = start(&fixture, &format!("https://{}", relay.address()), 8, "0s").await;
    let client = connect(&executor, &fixture.tenant("team", &["deploy"], &[]).await).await;
    for _ in 0..2 {
        let calls = (0..4).map(async |_| {
            client.executor().get_capabilities(ExecutorServiceGetCapabilitiesRequest {}).await
        });
        for found in join_all(calls).await {
            assert_eq!(found.unwrap().into_inner().contexts.len(), 8);
        }
        relay.silence();
    }
}
