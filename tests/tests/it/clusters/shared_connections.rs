//! Concurrent runs share a connection only if they have the same access.

use std::time::Duration;

use switchyard_proto::v1::Verdict;
use switchyard_tests::{
    client,
    fault::{Fault, Gate, Rule, Seen},
    harness::testbed::Testbed,
    plan::Draft,
};

fn draft(testbed: &Testbed, name: &str) -> Draft {
    Draft::on(&["east"]).design(name).apply(name, &[], &testbed.config_map(name))
}

/// Deploys with a token, and returns the number of connections that this has opened.
async fn connections_of_run(testbed: &Testbed, name: &str, token: &str) -> usize {
    let kubeconfig = testbed.east.kubeconfig_with_token(token).to_string();
    let before = testbed.east.dials();

    let access = vec![client::kubeconfig("east", kubeconfig)];
    let outcome = testbed.try_run(&draft(testbed, name), access).await.unwrap();

    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    let has_token = |seen: &Seen| seen.is_apply_of(name) && seen.authorization.ends_with(token);
    assert_eq!(testbed.east.count(has_token), 1);
    testbed.east.dials() - before
}

#[tokio::test(start_paused = true)]
async fn run_joins_a_connection_that_is_in_use_and_recent_and_has_its_credentials() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/configmaps/held", Fault::Hold(gate.clone())));

    tokio::join!(connections_of_run(&testbed, "held", "token-of-a"), async {
        testbed.east.wait_for(1, |seen| seen.is_apply_of("held")).await.unwrap();
        assert_eq!(connections_of_run(&testbed, "same", "token-of-a").await, 0);
        assert_eq!(connections_of_run(&testbed, "other", "token-of-b").await, 1);

        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(connections_of_run(&testbed, "late", "token-of-a").await, 1);
        gate.open();
    });

    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(connections_of_run(&testbed, "alone", "token-of-a").await, 1);
}
