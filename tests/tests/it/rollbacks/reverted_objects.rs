//! What a rollback reverts, and what it leaves.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Proxy, Rule},
    harness::{
        objects::{PVC, image, with, workload},
        team::Team,
        wait::{SHORT_TIMEOUT, eventually},
    },
};

#[tokio::test]
async fn signal_rolls_an_atomic_run_back() {
    let team = Team::new("signal").await;
    let web = team.object("Deployment", "web");
    let config = team.object("ConfigMap", "next");
    team.run_with("deploy --wait", &[&workload(&web, "v1", &[])]).await.ends(0, &[]);
    let running = team
        .start_with(
            "deploy --atomic --timeout 10m",
            &[&config, &workload(&web, "never", &[&config])],
        )
        .await;
    team.until_image(&web, "never").await;
    running.interrupt();
    running.end().await.ends(130, &[", rolled back in", "stopped by: caller"]);
    assert_eq!(image(&team.live(&web).await), "v1");
    assert!(!team.api.has(&config).await);
    team.user.run("switchyard runs").await.ends(0, &[", rolled back", "succeeded"]);
}

#[tokio::test]
async fn workload_that_cannot_be_reverted_keeps_what_it_mounts() {
    let team = Team::new("unreverted").await;
    let web = team.object("Deployment", "web");
    let other = workload(&team.object("Deployment", "other"), "never", &[]);
    let config = team.object("ConfigMap", "next");
    let claim = team.object(PVC, "data");
    team.run_with("deploy --wait", &[&workload(&web, "v1", &[])]).await.ends(0, &[]);
    let next = [&config, &claim, &workload(&web, "v2", &[&config, &claim]), &other];
    let running = team.start_with("deploy --atomic --timeout 10m", &next).await;
    team.until_image(&web, "v2").await;
    eventually("the other object", async || team.api.has(&other).await).await;
    assert!(team.api.set_image(&web, "hotfix").await);
    running.interrupt();
    running.end().await.ends(130, &[", partly changed in", "changed during the run, and stays"]);
    assert!(
        team.api.has(&config).await && team.api.has(&claim).await && !team.api.has(&other).await
    );
}

#[tokio::test]
async fn crd_stays_while_objects_have_its_newer_fields() {
    let team = Team::new("crd-back").await;
    let old = team.crd(json!({"size": {"type": "integer"}}));
    let new = team.crd(json!({"size": {"type": "integer"}, "backup": {"type": "string"}}));
    let first = team.run_with("deploy -o json", &[&old]).await;
    let run =
        first.ends(0, &[]).json().last().unwrap()["summary"]["runId"].as_str().unwrap().to_owned();
    let never = workload(&team.object("Deployment", "web"), "never", &[]);
    let running = team.start_with("deploy --atomic --timeout 10m", &[&new, &never]).await;
    eventually("the workload that never starts", async || team.api.has(&never).await).await;
    let theirs = team.object("Widget", "theirs");
    team.api.restore(&theirs).await.unwrap();
    // The API server takes a moment to serve the new schema.
    let set = json!({"spec": {"backup": "daily"}});
    eventually("the new field to be stored", async || {
        team.api.patch(&theirs, &set).await.is_ok_and(|patched| patched["spec"] == set["spec"])
    })
    .await;

    running.interrupt();
    running.end().await.ends(130, &["spec.backup", "partly changed"]);
    team.user
        .run(&format!("switchyard rollback --to {run} -y"))
        .await
        .ends(0, &["left as it is", "spec.backup"]);
    team.run_with("deploy --dry-run", &[&old]).await.ends(4, &["may delete data", "spec.backup"]);
    let proxy = Proxy::before(team.cluster()).await.unwrap();
    let forbidden = Fault::Respond(Canned::refusal(403, "Forbidden", "no", json!(null)));
    proxy.add(
        Rule::get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", forbidden).whole(),
    );
    team.user.write("narrow", &proxy.kubeconfig().to_string());
    let unlisted = format!("deploy --keep-crds-in-use --kubeconfig narrow -n {}", team.id);
    team.run_with(&unlisted, &[&old]).await.ends(0, &["left as it is"]);
    // An API server stores deeper JSON than the executor parses.
    let deep = (0..200).fold(json!({}), |inner, _| json!({"a": inner}));
    let list =
        Canned::status(200).json(&json!({"kind": "WidgetList", "metadata": {}, "items": [deep]}));
    proxy.add(Rule::get("/v1/widgets", Fault::Respond(list)));
    team.run_with(&unlisted, &[&old]).await.ends(0, &["left as it is", "cannot be parsed"]);
    assert_eq!(team.live(&old).await["spec"]["versions"], new["spec"]["versions"]);

    team.api.patch(&theirs, &with(&set, "spec backup", json!(null))).await.unwrap();
    team.user.run(&format!("switchyard rollback --to {run} -y")).await.ends(0, &["1 configured"]);
}

#[tokio::test]
async fn settings_are_restored_before_their_user_and_stay_if_that_cannot_be() {
    let team = Team::new("settings-first").await;
    let config = |mode: &str| with(&team.object("ConfigMap", "settings"), "data mode", mode);
    let web = |image: &str| workload(&team.object("Deployment", "web"), image, &[&config("")]);
    let blocker = workload(&team.object("Deployment", "blocker"), "never", &[]);
    let proxy = Proxy::before(team.cluster()).await.unwrap();
    team.user.write("watched", &proxy.kubeconfig().to_string());
    let atomic = format!("deploy --atomic --timeout 10m --kubeconfig watched -n {}", team.id);
    team.run_with("deploy", &[&config("good"), &web("v1")]).await.ends(0, &[]);

    let mut running = team.start_with(&atomic, &[&config("bad"), &web("v2"), &blocker]).await;
    running.until("/web  main").await;
    proxy.forget();
    running.interrupt();
    running.end().await.ends(130, &[", rolled back in"]);
    let writes = proxy
        .seen()
        .into_iter()
        .filter(|seen| seen.method != "GET" && !seen.query.contains("dryRun"));
    let mut names: Vec<_> =
        writes.map(|seen| seen.path.rsplit('/').next().unwrap().to_owned()).collect();
    names.retain(|name| !name.starts_with("switchyard-"));
    names.dedup();
    assert_eq!(names, ["settings", "web", "blocker"]);

    let mut running = team.start_with(&atomic, &[&config("bad"), &web("v2"), &blocker]).await;
    running.until("/web  main").await;
    assert!(team.api.set_image(&web(""), "hotfix").await);
    running.interrupt();
    running
        .end()
        .await
        .ends(130, &[", partly changed in", "web, which uses it, was not rolled back either"]);
    assert_eq!(team.live(&config("")).await["data"]["mode"], "bad");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_to_a_version_that_is_not_ready_says_so() {
    let team = Team::new("former-down").await;
    let config = |mode: &str| with(&team.object("ConfigMap", "settings"), "data mode", mode);
    let web = workload(&team.object("Deployment", "web"), "never", &[]);
    team.run_with("deploy", &[&config("1"), &web]).await.ends(0, &[]);

    let output = team
        .run_with(&format!("deploy --atomic --timeout {SHORT_TIMEOUT}s"), &[&config("2"), &web])
        .await;

    output.ends(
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
    let team = Team::new("rollback-again").await;
    let config = |mode: &str| with(&team.object("ConfigMap", "settings"), "data mode", mode);
    let pod = with(
        &workload(&json!(null), "never", &[])["spec"]["template"],
        "spec restartPolicy",
        "Never",
    );
    let hook = json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": pod},
        "metadata": {"name": "down", "annotations": {"helm.sh/hook": "pre-rollback"}}});
    for mode in ["old", "good", "bad"] {
        team.run_with("deploy", &[&config(mode), &hook]).await.ends(0, &[]);
    }

    for _ in 0..2 {
        let output = team.run_with(&format!("rollback --timeout {SHORT_TIMEOUT}s"), &[]).await;
        output
            .ends(4, &["has not completed after", "may still be running"])
            .notes(&["going back to revision 2"]);
        assert!(!output.out.contains("2 attempts"), "{}", output.out);
    }
    team.run_with("rollback --no-hooks", &[]).await.ends(0, &[]);

    assert_eq!(team.live(&config("")).await["data"]["mode"], "good");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stateful_set_that_keeps_its_bad_pod_is_named_without_a_wait() {
    let team = Team::new("stuck-pod").await;
    let db = |image| {
        with(&workload(&team.object("Deployment", "db"), image, &[]), "kind", "StatefulSet")
    };
    let set = format!("/apis/apps/v1/namespaces/{}/statefulsets/db", team.id);
    team.run_with("deploy", &[&db("never")]).await.ends(0, &[]);
    eventually("the pod of the StatefulSet", async || {
        team.api.send("GET", &set, &json!(null)).await.unwrap()["status"]["replicas"] == 1
    })
    .await;

    team.run_with("deploy", &[&db("v1")])
        .await
        .ends(0, &["pod db-0 is on a revision that is no longer wanted"]);
}
