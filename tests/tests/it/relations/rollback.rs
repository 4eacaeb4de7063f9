//! What a rollback reverts, and what it leaves.

use serde_json::json;
use switchyard_tests::fault::{Canned, Fault, Proxy, Rule};

use super::{Case, PVC, image, set_image, workload};
use crate::deletion::{until, with};

#[tokio::test]
async fn signal_rolls_an_atomic_run_back() {
    let case = Case::new("signal").await;
    let web = case.object("Deployment", "web");
    let config = case.object("ConfigMap", "next");
    case.run("deploy --wait", &[&workload(&web, "v1", &[])]).await.ends(0, &[]);
    let going = case.start("deploy --atomic --timeout 10m", &[&config, &workload(&web, "never", &[&config])]).await;
    case.until_image(&web, "never").await;
    going.interrupt();
    going.end().await.ends(130, &[", rolled back in", "stopped by: caller"]);
    assert_eq!(image(&case.live(&web).await), "v1");
    assert!(!case.api.has(&config).await);
    case.user.run("switchyard runs").await.ends(0, &[", rolled back", "succeeded"]);
}

#[tokio::test]
async fn workload_that_cannot_be_reverted_keeps_what_it_mounts() {
    let case = Case::new("unreverted").await;
    let web = case.object("Deployment", "web");
    let other = workload(&case.object("Deployment", "other"), "never", &[]);
    let config = case.object("ConfigMap", "next");
    let claim = case.object(PVC, "data");
    case.run("deploy --wait", &[&workload(&web, "v1", &[])]).await.ends(0, &[]);
    let next = [&config, &claim, &workload(&web, "v2", &[&config, &claim]), &other];
    let going = case.start("deploy --atomic --timeout 10m", &next).await;
    case.until_image(&web, "v2").await;
    until(async || case.api.has(&other).await).await;
    assert!(set_image(&case.api, &web, "hotfix").await);
    going.interrupt();
    going.end().await.ends(130, &[", partly changed in", "changed during the run, and stays"]);
    assert!(case.api.has(&config).await && case.api.has(&claim).await && !case.api.has(&other).await);
}

#[tokio::test]
async fn crd_stays_while_objects_have_its_newer_fields() {
    let case = Case::new("crd-back").await;
    let old = case.crd(json!({"size": {"type": "integer"}}));
    let new = case.crd(json!({"size": {"type": "integer"}, "backup": {"type": "string"}}));
    let first = case.run("deploy -o json", &[&old]).await;
    let run = first.ends(0, &[]).json().last().unwrap()["summary"]["runId"].as_str().unwrap().to_owned();
    let never = workload(&case.object("Deployment", "web"), "never", &[]);
    let going = case.start("deploy --atomic --timeout 10m", &[&new, &never]).await;
    until(async || case.api.has(&never).await).await;
    let theirs = case.object("Widget", "theirs");
    case.api.restore(&theirs).await.unwrap();
    // The API server takes a moment to serve the new schema.
    let set = json!({"spec": {"backup": "daily"}});
    until(async || case.api.patch(&theirs, &set).await.is_ok_and(|it| it["spec"] == set["spec"])).await;

    going.interrupt();
    going.end().await.ends(130, &["spec.backup", "partly changed"]);
    case.user.run(&format!("switchyard rollback --to {run} -y")).await.ends(0, &["left as it is", "spec.backup"]);
    case.run("deploy --dry-run", &[&old]).await.ends(0, &["may destroy data", "spec.backup"]);
    let proxy = Proxy::before(case.cluster).await.unwrap();
    let forbidden = Fault::Answer(Canned::refusal(403, "Forbidden", "no", json!(null)));
    proxy.add(Rule::get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", forbidden).whole());
    case.user.write("narrow", &proxy.kubeconfig().to_string());
    let unlisted = format!("deploy --keep-crds-in-use --kubeconfig narrow -n {}", case.id);
    case.run(&unlisted, &[&old]).await.ends(0, &["left as it is"]);
    // An API server stores deeper JSON than the executor parses.
    let deep = (0..200).fold(json!({}), |inner, _| json!({"a": inner}));
    let list = Canned::status(200).json(&json!({"kind": "WidgetList", "metadata": {}, "items": [deep]}));
    proxy.add(Rule::get("/v1/widgets", Fault::Answer(list)));
    case.run(&unlisted, &[&old]).await.ends(0, &["left as it is", "cannot be parsed"]);
    assert_eq!(case.live(&old).await["spec"]["versions"], new["spec"]["versions"]);

    case.api.patch(&theirs, &with(&set, "spec backup", json!(null))).await.unwrap();
    case.user.run(&format!("switchyard rollback --to {run} -y")).await.ends(0, &["1 configured"]);
}
