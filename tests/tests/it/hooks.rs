//! Hooks of Helm and Argo CD among manifests. What Helm does too is compared with it in
//! `charts::random_hooks`.

mod argo;

use std::time::Duration;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Outcome, Verdict};
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        objects::{annotated, image, in_shop, path, with, workload},
        outcomes::{assert_failed, changed},
        request::manifests,
        team::Team,
        testbed::Testbed,
        wait::eventually,
    },
};

const PRE: &str = "pre-install,pre-upgrade";

fn hook(object: &Value, events: &str) -> Value {
    annotated(object, json!({"helm.sh/hook": events}))
}

/// Completes a Job. With the image `never` it does not end, and with `fails` it fails after a
/// second.
fn as_job(object: &Value, image: &str) -> Value {
    let pod = workload(&Value::Null, if image == "fails" { "never" } else { image }, &[])
        ["spec"]["template"]
        .take();
    let spec = json!({"template": with(&pod, "spec restartPolicy", "Never")});
    let spec = if image == "fails" { with(&spec, "activeDeadlineSeconds", 1) } else { spec };
    with(&with(object, "apiVersion", "batch/v1"), "spec", spec)
}

fn job(team: &Team, name: &str, image: &str) -> Value {
    as_job(&team.object("Job", name), image)
}

async fn uid_of(team: &Team, object: &Value) -> Value {
    team.live(object).await["metadata"]["uid"].take()
}

async fn names_in(team: &Team, resource: &str) -> Vec<String> {
    let list = team.api.send("GET", &resource.replace("NS", &team.id), &Value::Null).await.unwrap();
    list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|object| object["metadata"]["name"].as_str().unwrap().into())
        .collect()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn hooks_run_only_where_there_is_a_reason() {
    let team = Team::scripted_with_controllers().await;
    let config = team.config_map("app", "1");
    let marker = hook(&team.config_map("marker", "a"), PRE);
    let uid = || team.stored(&marker).map(|mut live| live["metadata"]["uid"].take());
    let expect = async |arguments: &str, objects: &[&Value], because: Option<&str>| {
        let before = uid();
        let preview = team.run_with(&format!("deploy --dry-run {arguments}"), objects).await;
        preview.ends(0, &[because.unwrap_or("")]);
        assert_eq!(preview.out.contains("> run"), because.is_some(), "{}", preview.out);
        team.run_with(&format!("deploy {arguments}"), objects).await.ends(0, &[]);
        assert_eq!(Some(uid().unwrap()) != before, because.is_some(), "{arguments} {because:?}");
    };
    expect(
        "",
        &[&config, &marker],
        Some("pre-install hook, because the deployment has never succeeded"),
    )
    .await;
    expect("--prune", &[&config, &marker], None).await;
    team.user
        .run(&format!("switchyard diff -f app.yaml --name {}", team.id))
        .await
        .ends(0, &["nothing to change"]);
    expect("--hooks always", &[&config, &marker], Some("pre-upgrade hook")).await;
    let config = team.config_map("app", "2");
    let more = team.config_map("more", "1");
    expect("", &[&config, &more, &marker], Some("an object changes")).await;
    expect("", &[&config, &marker], None).await;
    expect("--prune", &[&config, &marker], Some("an object changes")).await;
    // Restoring what was deployed is no upgrade.
    team.api.remove(&path(&config)).await;
    expect("", &[&config, &marker], None).await;
    assert!(team.is_stored(&config));
    let changed = hook(&team.config_map("marker", "b"), PRE);
    expect("", &[&config, &changed], Some("a hook is new or has changed")).await;
    expect("--no-hooks", &[&team.config_map("app", "3"), &changed], None).await;
    let invalid = Fault::Respond(Canned::recorded("key of a ConfigMap"));
    team.proxy().add(Rule::patch("/configmaps/more", invalid));
    team.run_with("deploy --no-hooks", &[&config, &changed, &more]).await.ends(4, &[]);
    expect("", &[&config, &changed], Some("the last run did not succeed")).await;

    // A hook that the files no longer have is no left-over, and the record goes with the last one.
    team.run_with("deploy --prune", &[&config]).await.ends(0, &[": 1 unchanged"]);
    assert!(team.is_stored(&marker));
    let records = "/api/v1/namespaces/shop/secrets?labelSelector=switchyard.dev/hooks-of";
    assert_eq!(team.api.list(records).await, [Value::Null; 0]);
}

#[tokio::test]
async fn failed_migration_holds_the_release_back_and_runs_again() {
    let team = Team::new("hooks-fail").await;
    let web = |image| workload(&team.object("Deployment", "web"), image, &[]);
    let migrate = |image| hook(&job(&team, "migrate", image), PRE);
    team.run_with("deploy", &[&migrate("v1"), &web("v1")])
        .await
        .ends(0, &["ran Job", "pre-install", "1 hook ran"]);
    let mut uids = Vec::new();
    for _ in 0..2 {
        let failed = team.run_with("deploy", &[&migrate("fails"), &web("v2")]).await;
        failed.ends(
            4,
            &[
                "a pre-upgrade hook, has failed: DeadlineExceeded",
                "[HOOK_FAILED]",
                "withheld",
                "partly changed",
            ],
        );
        uids.push(uid_of(&team, &migrate("fails")).await);
    }
    assert!(uids[0] != uids[1] && image(&team.live(&web("v1")).await) == "v1");

    let check = hook(&job(&team, "check", "fails"), "post-upgrade");
    let rolled_back = team.run_with("deploy --atomic", &[&migrate("v2"), &web("v2"), &check]).await;
    rolled_back.ends(
        4,
        &[
            "failed, rolled back",
            "does not undo what hooks have done; these have run: check, migrate",
        ],
    );
    assert_eq!(image(&team.live(&web("v1")).await), "v1");
}

#[tokio::test(start_paused = true)]
async fn migration_that_does_not_end_holds_the_release_back_and_runs_again() {
    let testbed = Testbed::with_controllers().await;
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    let migrate = |image| hook(&as_job(&in_shop("Job", "migrate"), image), PRE);

    let request = manifests(&[&migrate("never"), &web])
        .options(|options| options.step_timeout = Duration::from_secs(30).try_into().ok());
    let outcome = testbed.run_design(request.0).await;
    assert_failed(&outcome, "migrate", "HOOK_FAILED", &["has not completed after"]);
    assert_eq!(outcome.outcomes()["web"], Outcome::Withheld);

    let outcome = testbed.run_design(manifests(&[&migrate("v1"), &web]).0).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(image(&testbed.object("batch/v1/jobs", "migrate").await.unwrap()), "v1");
}

#[tokio::test]
async fn generated_password_outlives_upgrades_and_a_repeated_install() {
    let team = Team::scripted_with_controllers().await;
    let secret = |key: &str| {
        hook(&with(&team.object("Secret", "key"), "stringData key", key), "pre-install")
    };
    let check = |image| hook(&job(&team, "check", image), "post-install");
    team.run_with("deploy", &[&secret("first"), &team.config_map("app", "1"), &check("fails")])
        .await
        .ends(4, &[]);
    let first = team.stored(&secret("")).unwrap();
    team.run_with("deploy", &[&secret("second"), &team.config_map("app", "1"), &check("v1")])
        .await
        .ends(0, &["post-install"]);
    team.run_with("deploy --prune", &[&secret("third"), &team.config_map("app", "2")])
        .await
        .ends(0, &[": 1 configured"]);
    assert_eq!(team.stored(&secret("")).unwrap(), first);
}

#[tokio::test]
async fn what_helm_has_installed_is_upgraded() {
    let team = Team::new("hooks-adopt").await;
    let config = team.config_map("app", "1");
    let secret = hook(&team.object("Secret", "key"), "pre-install");
    team.api
        .restore(&annotated(&config, json!({"meta.helm.sh/release-name": "app"})))
        .await
        .unwrap();
    let first = team.api.restore(&secret).await.unwrap();
    let marker = hook(&team.config_map("marker", "a"), "pre-upgrade");
    team.api.restore(&marker).await.unwrap();
    let output = team.run_with("deploy --take-ownership", &[&config, &secret, &marker]).await;
    output.ends(0, &["pre-upgrade", "1 hook ran"]);
    assert_eq!(team.live(&secret).await, first);
}

#[tokio::test]
async fn hook_deletes_no_data_and_nothing_of_others() {
    let team = Team::new("hooks-spare").await;
    let policy = |object: &Value, more: Value| {
        let mut annotations =
            json!({"helm.sh/hook": PRE, "helm.sh/hook-delete-policy": "before-hook-creation"});
        annotations.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        annotated(object, annotations)
    };
    let claim = policy(&team.object("PersistentVolumeClaim", "data"), json!({}));
    let kept = policy(&team.config_map("kept", "a"), json!({"helm.sh/resource-policy": "keep"}));
    let copy = |value| {
        policy(
            &team.config_map("app", value),
            json!({"helm.sh/hook-delete-policy": "hook-succeeded"}),
        )
    };
    let generated = with(
        &hook(&job(&team, "", "v1"), PRE),
        "metadata",
        json!({"generateName": "x-", "annotations": {"helm.sh/hook": PRE}}),
    );
    let mut uids = Vec::new();
    for value in ["1", "2"] {
        team.run_with(
            "deploy",
            &[&claim, &kept, &copy(value), &team.config_map("app", value), &generated],
        )
        .await
        .ends(0, &[]);
        uids.push([
            uid_of(&team, &claim).await,
            uid_of(&team, &kept).await,
            uid_of(&team, &copy(value)).await,
        ]);
    }
    assert_eq!(uids[0], uids[1]);
    assert_eq!(team.live(&copy("")).await["metadata"]["annotations"]["helm.sh/hook"], Value::Null);
    assert_eq!(names_in(&team, "/apis/batch/v1/namespaces/NS/jobs").await.len(), 2);

    let theirs = team.api.restore(&team.config_map("theirs", "theirs")).await.unwrap();
    let objects = [&team.config_map("app", "3"), &hook(&team.config_map("theirs", "ours"), PRE)];
    team.run_with("deploy --dry-run", &objects)
        .await
        .ends(4, &["would fail", "exists and is no hook"]);
    team.run_with("deploy", &objects).await.ends(4, &["[NOT_OURS]"]);
    assert_eq!(team.live(&theirs).await, theirs);
}

#[tokio::test]
async fn advice_for_a_delete_hook_whose_name_is_taken_works() {
    let team = Team::new("taken_hook").await;
    let theirs = team.config_map("farewell", "theirs");
    let farewell = hook(&team.config_map("farewell", "ours"), "pre-delete");
    team.run_with("deploy", &[&team.config_map("app", "1"), &farewell]).await.ends(0, &[]);
    team.api.restore(&theirs).await.unwrap();

    let refused = team.run("undeploy --yes").await;
    refused.ends(4, &["delete the object, and run again"]);
    assert!(!refused.out.contains("--take-ownership"), "{refused:?}");

    team.api.delete(&theirs).await;
    team.run("undeploy --yes").await.ends(0, &[]);
}

#[tokio::test]
async fn object_that_a_hook_has_deleted_is_created_again_although_it_was_approved_as_unchanged() {
    let team = Team::scripted_with_controllers().await;
    let config = team.config_map("app", "1");
    team.run_with("deploy", &[&config]).await.ends(0, &[]);
    let job = hook(&with(&job(&team, "clean", "v1"), "spec suspend", true), "pre-upgrade");
    let line = team.line("deploy", &[&config, &job]).replace(" -y", "");
    let mut running = team.user.on_terminal(&line).await;
    running.until("[y/N]").await;
    running.types("y\n").await;
    eventually("the Job of the hook", async || team.is_stored(&job)).await;
    team.api.remove(&path(&config)).await;
    team.edit_stored(&job, |job| job["spec"]["suspend"] = false.into());
    running.end().await.ends(0, &["1 created, 1 hook ran"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn name_alone_runs_tests_and_delete_hooks_also_in_a_namespace_of_the_deployment() {
    let mut team = Team::new("hooks-name").await;
    let default_namespace = team.id.clone();
    team.id += "-own";
    let namespace = team.cluster_scoped("Namespace");
    let account = hook(&team.object("ServiceAccount", "hooks"), "pre-install,pre-delete");
    let [before, after] =
        ["pre-delete", "post-delete"].map(|event| hook(&job(&team, event, "v1"), event));
    let test = |image| hook(&job(&team, "test", image), "test");
    let by_name = async |arguments: &str| {
        team.user.run(&format!("switchyard {arguments} --name {}", team.id)).await
    };
    by_name("test").await.ends(4, &[]).notes(&["no test hook was found"]);
    let config = team.config_map("app", "1");
    team.run_with("deploy", &[&namespace, &config, &account, &before, &after, &test("v1")])
        .await
        .ends(0, &["1 hook ran"]);
    assert_eq!(
        names_in(&team, &format!("/api/v1/namespaces/{default_namespace}/secrets")).await,
        [""; 0]
    );
    by_name("test").await.ends(0, &["ran Job", "/test test", "1 hook ran"]);
    team.line("", &[&config, &test("fails")]);
    by_name("test -f app.yaml").await.ends(4, &["a test hook, has failed"]);

    let failing = hook(&job(&team, "pre-delete", "fails"), "pre-delete");
    team.run_with("deploy", &[&namespace, &config, &account, &failing, &after]).await.ends(0, &[]);
    by_name("undeploy -y").await.ends(4, &["a pre-delete hook, has failed"]);
    assert!(team.api.has(&config).await && !team.api.has(&after).await);
    team.run_with("deploy", &[&namespace, &config, &account, &before, &after]).await.ends(0, &[]);
    by_name("undeploy --dry-run").await.ends(0, &["3 to run, 2 to DELETE"]);
    by_name("undeploy -y --timeout 5m").await.ends(0, &["2 deleted, 3 hooks ran"]);
    assert!(!team.api.has(&namespace).await);

    let all = [&namespace, &config, &account, &before, &after];
    team.run_with("deploy", &all).await.ends(0, &["pre-install"]);
    team.run_with("undeploy --timeout 5m", &all).await.ends(0, &["2 deleted, 3 hooks ran"]);
    team.run_with("undeploy", &all).await.ends(0, &[": 2 absent"]);
}

#[tokio::test]
async fn failed_hook_shows_the_end_of_its_log_without_secrets() {
    let team = Team::scripted_with_controllers().await;
    let password = BASE64_STANDARD.encode("canary-of-the-cluster");
    let live = with(&team.object("Secret", "existing"), "data password", password);
    team.scripted_cluster().create(&live);
    let planned = hook(
        &with(&team.object("Secret", "planned"), "stringData token", "canary-of-the-plan"),
        PRE,
    );
    let pod = with(
        &team.object("Pod", "task"),
        "spec",
        workload(&Value::Null, "never", &[&live])["spec"]["template"]["spec"].take(),
    );
    let pod = hook(&with(&pod, "spec restartPolicy", "Never"), PRE);
    let log = "login with canary-of-the-cluster and canary-of-the-plan\n\u{1b}[2Jno such table\n";
    team.proxy().add(Rule::get("/pods/task/log", Fault::Respond(Canned::status(200).text(log))));
    let running = team.start_with("deploy --report r.html", &[&planned, &pod]).await;
    eventually("the pod of the hook", async || team.is_stored(&pod)).await;
    let container = json!({
        "name": "c",
        "image": "i",
        "imageID": "",
        "ready": false,
        "restartCount": 0,
        "state": {"terminated": {"exitCode": 3}},
    });
    let status = json!({"phase": "Failed", "containerStatuses": [container]});
    team.edit_stored(&pod, |pod| pod["status"] = status);

    let output = running.end().await;
    output.ends(
        4,
        &[
            "end of the log of pod task, container c",
            "| login with [redacted] and [redacted]",
            "no such table",
        ],
    );
    let report = team.user.run("cat r.html").await.out;
    assert!(
        report.contains("no such table")
            && !(report + &output.out).contains("canary")
            && !output.out.contains("\u{1b}[2J")
    );
}

#[tokio::test(start_paused = true)]
async fn waves_and_hooks_of_argo_cd_wait_for_each_other() {
    let testbed = Testbed::with_controllers().await;
    let has = |object: &Value| testbed.east.scripted().get(&path(object)).is_some();
    let wave = |object: &Value, wave: &str| {
        annotated(object, json!({"argocd.argoproj.io/sync-wave": wave}))
    };
    let argo =
        |object: &Value, event: &str| annotated(object, json!({"argocd.argoproj.io/hook": event}));
    // Large waves, so that they are linked through one object.
    let configs = |number: &str| {
        Vec::from_iter(
            (0..6).map(|ix| wave(&in_shop("ConfigMap", &format!("w{number}-{ix}")), number)),
        )
    };
    let db = |image| wave(&workload(&in_shop("Deployment", "db"), image, &[]), "-1");
    let earlier = configs("-1");
    let later = configs("1");
    let [before, after, skipped] = ["PreSync", "PostSync", "Skip"]
        .map(|phase| argo(&in_shop("ConfigMap", &phase.to_lowercase()), phase));
    let run = async |db: &Value| {
        let objects: Vec<_> =
            [&after, &skipped, &before, db].into_iter().chain(&later).chain(&earlier).collect();
        testbed
            .run_design(manifests(&objects).options(|options| options.require_ready = true).0)
            .await
    };

    let outcome = run(&db("never")).await;
    let withheld = outcome.results.iter().filter(|result| result.outcome() == Outcome::Withheld);
    assert_eq!((outcome.verdict(), withheld.count()), (Verdict::Partial, 7));
    assert!(has(&before) && has(&earlier[5]) && !has(&later[5]));

    let outcome = run(&db("v1")).await;
    assert_eq!((outcome.verdict(), changed(&outcome, Change::Created)), (Verdict::Succeeded, 6));
    for name in ["presync", "postsync"] {
        assert_eq!(outcome.target(name, "east").unwrap().change(), Change::Created, "{name}");
    }
    assert!(has(&after) && !has(&skipped));
}

#[tokio::test]
async fn credentials_without_rights_to_secrets_run_hooks_each_time_and_are_told_why() {
    let team = Team::new("hooks-rights").await;
    let verbs = ["get", "list", "watch", "create", "patch", "delete"];
    team.cluster().grant_in(&team.id, &team.id, &verbs, "", &["configmaps"]).await.unwrap();
    team.user.write("narrow", &team.cluster().kubeconfig_for(&team.id, &[]).unwrap().to_string());
    let objects = [&team.config_map("app", "1"), &hook(&team.config_map("marker", ""), PRE)];
    let flags = format!("--kubeconfig narrow -n {}", team.id);
    for event in ["pre-install", "pre-upgrade"] {
        team.run_with(&format!("deploy {flags}"), &objects)
            .await
            .ends(0, &[event, "so hooks run in every deployment"]);
    }
    team.user
        .run(&format!("switchyard diff -f app.yaml --name {} {flags}", team.id))
        .await
        .ends(0, &["nothing to change"]);
    team.run_with(&format!("undeploy {flags}"), &objects).await.ends(0, &["1 deleted"]);
}

#[tokio::test]
async fn unknown_field_does_not_keep_a_recorded_hook_from_running() {
    let team = Team::new("hooks-unknown-field").await;
    let mut job = hook(&job(&team, "farewell", "v1"), "pre-delete");
    job["spec"]["template"]["spec"]["containers"][0]["imagePolicy"] = "Always".into();
    team.run_with("deploy", &[&team.config_map("app", "1"), &job]).await.ends(0, &[]);
    team.run_with("undeploy --dry-run", &[]).await.ends(0, &["> run Job"]);
    team.run_with("undeploy", &[])
        .await
        .ends(0, &["ran Job", "left out, because the schema does not allow it", "1 deleted"]);
}

#[tokio::test]
async fn hooks_that_an_earlier_release_deployed_as_objects_are_neither_pruned_nor_installed_again()
{
    let team = Team::new("hooks-legacy").await;
    let secret = |key: &str| with(&team.object("Secret", "key"), "stringData key", key);
    team.run_with(
        "deploy",
        &[&secret("first"), &job(&team, "migrate", "v1"), &team.config_map("app", "1")],
    )
    .await
    .ends(0, &[]);
    for (object, events) in [(secret(""), "pre-install"), (job(&team, "migrate", "v1"), PRE)] {
        team.api.edit(&object, json!({"annotations": {"helm.sh/hook": events}})).await;
    }
    let first = team.live(&secret("")).await;

    let hooks = [hook(&secret("second"), "pre-install"), hook(&job(&team, "migrate", "v2"), PRE)];
    let output = team
        .run_with("deploy --prune", &[&hooks[0], &hooks[1], &team.config_map("app", "2")])
        .await;

    output.ends(0, &["pre-upgrade", "1 hook ran"]);
    assert_eq!(team.live(&secret("")).await, first);
}
