//! Large numbers of watches, which must not share a connection with the writes.

use serde_json::{Value, json};
use switchyard_tests::{
    fault::{Canned, Fault, Rule, Seen},
    harness::{testbed::Testbed, wait::SHORT_TIMEOUT_MS},
    plan::Draft,
};

/// More than are watched individually.
const NAMESPACES: usize = 14;

fn deployment(namespace: &str) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": namespace},
        "spec": {
            "selector": {"matchLabels": {"a": "b"}},
            "template": {
                "metadata": {"labels": {"a": "b"}},
                "spec": {"containers": [{"name": "app", "image": "app"}]},
            },
        },
    })
}

/// Deploys to many namespaces, waits until all is ready, and returns the number of watches of one
/// namespace and of all.
async fn watches(testbed: &Testbed) -> (usize, usize) {
    let mut draft = Draft::on(&["east"])
        .step_timeout(SHORT_TIMEOUT_MS)
        .options(|options| options.wait_until_ready = true);
    for number in 0..NAMESPACES {
        let namespace = format!("{}-{number}", testbed.namespace);
        let object =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
        testbed.east.api().create("/api/v1/namespaces", &object).await;
        draft = draft.apply(&namespace, &[], &deployment(&namespace));
    }
    testbed.east.forget();
    let outcome = testbed.run(&draft).await;
    assert_eq!(outcome.summary.counts["succeeded"] as usize, NAMESPACES, "{:?}", outcome.summary);
    let paths: std::collections::BTreeSet<_> =
        testbed.east.seen().into_iter().filter(Seen::is_watch).map(|seen| seen.path).collect();
    let of_all = paths.iter().filter(|path| *path == "/apis/apps/v1/deployments").count();
    (paths.len() - of_all, of_all)
}

#[tokio::test(start_paused = true)]
async fn objects_in_many_namespaces_are_watched_together_and_beside_the_writes() {
    let testbed = Testbed::in_memory().await;
    let before = testbed.east.dials();
    assert_eq!(watches(&testbed).await, (10, 1));
    assert_eq!(testbed.east.dials() - before, 2, "one connection for writes and one for watches");
}

#[tokio::test(start_paused = true)]
async fn who_may_not_watch_all_namespaces_watches_each() {
    let testbed = Testbed::in_memory().await;
    let refusal = Canned::refusal(403, "Forbidden", "not all of them", json!(null));
    testbed.east.add(Rule::watch("/apis/apps/v1/deployments", Fault::Respond(refusal)).whole());
    assert_eq!(watches(&testbed).await, (NAMESPACES, 1));
}
