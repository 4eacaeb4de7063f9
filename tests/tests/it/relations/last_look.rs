//! A run that waits has succeeded only if all its objects are ready at its end, whatever its
//! watches show.

use serde_json::json;
use switchyard_tests::fault::{Canned, Fault, Proxy, Rule};

use super::{Case, workload};
use crate::{deletion::with, world::eventually};

#[tokio::test]
async fn workload_that_has_ceased_to_be_ready_prevents_post_hooks_and_the_prune() {
    let case = Case::new("last-look").await;
    let web = workload(&case.object("Deployment", "web"), "v1", &[]);
    let old = case.object("ConfigMap", "old");
    let gate = with(&workload(&case.object("Deployment", "gate"), "v1", &[]), "spec paused", true);
    let hook = with(
        &case.object("ConfigMap", "after"),
        "metadata annotations",
        json!({"helm.sh/hook": "post-upgrade"}),
    );
    case.run("deploy", &[&web, &old]).await.ends(0, &[]);

    let mut going = case.start("deploy --wait --prune", &[&web, &gate, &hook]).await;
    going.until("/web  main").await;
    eventually("the second Deployment", async || case.api.has(&gate).await).await;
    case.api.delete(&web).await;
    case.api.patch(&gate, &json!({"spec": {"paused": false}})).await.unwrap();

    let said = [
        "was ready before",
        "it was deleted during the run",
        "because web is not ready any more",
        "1 not ready",
    ];
    going.end().await.ends(4, &said);
    assert!(case.api.has(&old).await && !case.api.has(&hook).await);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn workload_that_is_scaled_up_gets_time_to_be_ready_again() {
    let case = Case::new("last-look-scaled").await;
    let web =
        with(&workload(&case.object("Deployment", "web"), "v1", &[]), "spec paused", json!(null));
    let gate = with(&workload(&case.object("Deployment", "gate"), "v1", &[]), "spec paused", true);

    let mut going = case.start("deploy --atomic", &[&web, &gate]).await;
    going.until("/web  main").await;
    eventually("the second Deployment", async || case.api.has(&gate).await).await;
    case.api.patch(&web, &json!({"spec": {"replicas": 2, "minReadySeconds": 590}})).await.unwrap();
    case.api.patch(&gate, &json!({"spec": {"paused": false}})).await.unwrap();
    going.until("/web on main: waiting for the object to be ready").await;
    case.api.patch(&web, &json!({"spec": {"minReadySeconds": 0}})).await.unwrap();

    going.end().await.ends(0, &["2 created"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_is_read_if_its_watch_keeps_failing() {
    let case = Case::new("failing-watch").await;
    let proxy = Proxy::before(case.cluster).await.unwrap();
    proxy.add(Rule::watch("/deployments", Fault::Respond(Canned::status(503).text("no streams"))));
    case.user.write("gateway", &proxy.kubeconfig().to_string());
    let web = workload(&case.object("Deployment", "web"), "v1", &[]);

    let ran = case
        .run(&format!("deploy --atomic --timeout 1h --kubeconfig gateway -n {}", case.id), &[&web])
        .await;

    ran.ends(0, &["1 created"]);
    assert!(proxy.count(|seen| seen.is_watch()) > 0);
}
