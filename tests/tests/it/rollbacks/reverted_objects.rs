//! What a rollback reverts, and what it leaves.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Proxy, Rule},
    harness::{
        api::set_image,
        objects::{PVC, image, with, workload},
        wait::{RUNS_OUT, eventually},
        workspace::Case,
    },
};

#[tokio::test]
async fn signal_rolls_an_atomic_run_back() {
    let case = Case::new("signal").await;
    let web = case.object("Deployment", "web");
    let config = case.object("ConfigMap", "next");
    case.run("deploy --wait", &[&workload(&web, "v1", &[])]).await.ends(0, &[]);
    let going = case
        .start("deploy --atomic --timeout 10m", &[&config, &workload(&web, "never", &[&config])])
        .await;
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
    eventually("the other object", async || case.api.has(&other).await).await;
    assert!(set_image(&case.api, &web, "hotfix").await);
    going.interrupt();
    going.end().await.ends(130, &[", partly changed in", "changed during the run, and stays"]);
    assert!(
        case.api.has(&config).await && case.api.has(&claim).await && !case.api.has(&other).await
    );
}

#[tokio::test]
async fn crd_stays_while_objects_have_its_newer_fields() {
    let case = Case::new("crd-back").await;
    let old = case.crd(json!({"size": {"type": "integer"}}));
    let new = case.crd(json!({"size": {"type": "integer"}, "backup": {"type": "string"}}));
    let first = case.run("deploy -o json", &[&old]).await;
    let run =
        first.ends(0, &[]).json().last().unwrap()["summary"]["runId"].as_str().unwrap().to_owned();
    let never = workload(&case.object("Deployment", "web"), "never", &[]);
    let going = case.start("deploy --atomic --timeout 10m", &[&new, &never]).await;
    eventually("the workload that never starts", async || case.api.has(&never).await).await;
    let theirs = case.object("Widget", "theirs");
    case.api.restore(&theirs).await.unwrap();
    // The API server takes a moment to serve the new schema.
    let set = json!({"spec": {"backup": "daily"}});
    eventually("the new field to be stored", async || {
        case.api.patch(&theirs, &set).await.is_ok_and(|patched| patched["spec"] == set["spec"])
    })
    .await;

    going.interrupt();
    going.end().await.ends(130, &["spec.backup", "partly changed"]);
    case.user
        .run(&format!("switchyard rollback --to {run} -y"))
        .await
        .ends(0, &["left as it is", "spec.backup"]);
    case.run("deploy --dry-run", &[&old]).await.ends(4, &["may delete data", "spec.backup"]);
    let proxy = Proxy::before(case.cluster).await.unwrap();
    let forbidden = Fault::Respond(Canned::refusal(403, "Forbidden", "no", json!(null)));
    proxy.add(
        Rule::get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", forbidden).whole(),
    );
    case.user.write("narrow", &proxy.kubeconfig().to_string());
    let unlisted = format!("deploy --keep-crds-in-use --kubeconfig narrow -n {}", case.id);
    case.run(&unlisted, &[&old]).await.ends(0, &["left as it is"]);
    // An API server stores deeper JSON than the executor parses.
    let deep = (0..200).fold(json!({}), |inner, _| json!({"a": inner}));
    let list =
        Canned::status(200).json(&json!({"kind": "WidgetList", "metadata": {}, "items": [deep]}));
    proxy.add(Rule::get("/v1/widgets", Fault::Respond(list)));
    case.run(&unlisted, &[&old]).await.ends(0, &["left as it is", "cannot be parsed"]);
    assert_eq!(case.live(&old).await["spec"]["versions"], new["spec"]["versions"]);

    case.api.patch(&theirs, &with(&set, "spec backup", json!(null))).await.unwrap();
    case.user.run(&format!("switchyard rollback --to {run} -y")).await.ends(0, &["1 configured"]);
}

#[tokio::test]
async fn settings_are_restored_before_their_user_and_stay_if_that_cannot_be() {
    let case = Case::new("settings-first").await;
    let config = |mode: &str| with(&case.object("ConfigMap", "settings"), "data mode", mode);
    let web = |image: &str| workload(&case.object("Deployment", "web"), image, &[&config("")]);
    let blocker = workload(&case.object("Deployment", "blocker"), "never", &[]);
    let proxy = Proxy::before(case.cluster).await.unwrap();
    case.user.write("watched", &proxy.kubeconfig().to_string());
    let atomic = format!("deploy --atomic --timeout 10m --kubeconfig watched -n {}", case.id);
    case.run("deploy", &[&config("good"), &web("v1")]).await.ends(0, &[]);

    let mut going = case.start(&atomic, &[&config("bad"), &web("v2"), &blocker]).await;
    going.until("/web  main").await;
    proxy.forget();
    going.interrupt();
    going.end().await.ends(130, &[", rolled back in"]);
    let writes = proxy
        .seen()
        .into_iter()
        .filter(|seen| seen.method != "GET" && !seen.query.contains("dryRun"));
    let mut names: Vec<_> =
        writes.map(|seen| seen.path.rsplit('/').next().unwrap().to_owned()).collect();
    names.retain(|name| !name.starts_with("switchyard-"));
    names.dedup();
    assert_eq!(names, ["settings", "web", "blocker"]);

    let mut going = case.start(&atomic, &[&config("bad"), &web("v2"), &blocker]).await;
    going.until("/web  main").await;
    assert!(set_image(&case.api, &web(""), "hotfix").await);
    going.interrupt();
    going
        .end()
        .await
        .ends(130, &[", partly changed in", "web, which uses it, was not rolled back either"]);
    assert_eq!(case.live(&config("")).await["data"]["mode"], "bad");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_to_a_version_that_is_not_ready_says_so() {
    let case = Case::new("former-down").await;
    let config = |mode: &str| with(&case.object("ConfigMap", "settings"), "data mode", mode);
    let web = workload(&case.object("Deployment", "web"), "never", &[]);
    case.run("deploy", &[&config("1"), &web]).await.ends(0, &[]);

    let ran =
        case.run(&format!("deploy --atomic --timeout {RUNS_OUT}s"), &[&config("2"), &web]).await;

    ran.ends(
        4,
        &[
            "web is not ready on cluster main after the rollback",
            "failed, rolled back but not ready",
        ],
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn repeated_rollback_has_the_target_of_the_first_and_takes_a_timeout() {
    let case = Case::new("rollback-again").await;
    let config = |mode: &str| with(&case.object("ConfigMap", "settings"), "data mode", mode);
    let pod = with(
        &workload(&json!(null), "never", &[])["spec"]["template"],
        "spec restartPolicy",
        "Never",
    );
    let hook = json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": pod},
        "metadata": {"name": "down", "annotations": {"helm.sh/hook": "pre-rollback"}}});
    for mode in ["old", "good", "bad"] {
        case.run("deploy", &[&config(mode), &hook]).await.ends(0, &[]);
    }

    for _ in 0..2 {
        let ran = case.run(&format!("rollback --timeout {RUNS_OUT}s"), &[]).await;
        ran.ends(4, &["has not completed after", "may still be running"])
            .notes(&["going back to revision 2"]);
        assert!(!ran.out.contains("2 attempts"), "{}", ran.out);
    }
    case.run("rollback --no-hooks", &[]).await.ends(0, &[]);

    assert_eq!(case.live(&config("")).await["data"]["mode"], "good");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stateful_set_that_keeps_its_bad_pod_is_named_without_a_wait() {
    let case = Case::new("stuck-pod").await;
    let db = |image| {
        with(&workload(&case.object("Deployment", "db"), image, &[]), "kind", "StatefulSet")
    };
    let set = format!("/apis/apps/v1/namespaces/{}/statefulsets/db", case.id);
    case.run("deploy", &[&db("never")]).await.ends(0, &[]);
    eventually("the pod of the StatefulSet", async || {
        case.api.send("GET", &set, &json!(null)).await.unwrap()["status"]["replicas"] == 1
    })
    .await;

    case.run("deploy", &[&db("v1")])
        .await
        .ends(0, &["pod db-0 is on a revision that is no longer wanted"]);
}
