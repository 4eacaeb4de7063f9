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
        objects::{image, in_shop, path, with, workload},
        outcomes::{assert_failed, changed},
        request::manifests,
        stage::controlled_stage,
        wait::eventually,
        workspace::{Case, ScriptedCase},
    },
};

const PRE: &str = "pre-install,pre-upgrade";

fn annotated(object: &Value, annotations: Value) -> Value {
    with(object, "metadata annotations", annotations)
}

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

fn job<C, A>(case: &Case<C, A>, name: &str, image: &str) -> Value {
    as_job(&case.object("Job", name), image)
}

async fn uid_of(case: &Case, object: &Value) -> Value {
    case.live(object).await["metadata"]["uid"].take()
}

async fn names_in(case: &Case, resource: &str) -> Vec<String> {
    let list = case.api.send("GET", &resource.replace("NS", &case.id), &Value::Null).await.unwrap();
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
    let case = ScriptedCase::on_loopback().await;
    let config = case.config_map("app", "1");
    let marker = hook(&case.config_map("marker", "a"), PRE);
    let uid = || case.get(&marker).map(|mut live| live["metadata"]["uid"].take());
    let expect = async |arguments: &str, objects: &[&Value], because: Option<&str>| {
        let before = uid();
        let preview = case.run(&format!("deploy --dry-run {arguments}"), objects).await;
        preview.ends(0, &[because.unwrap_or("")]);
        assert_eq!(preview.out.contains("> run"), because.is_some(), "{}", preview.out);
        case.run(&format!("deploy {arguments}"), objects).await.ends(0, &[]);
        assert_eq!(Some(uid().unwrap()) != before, because.is_some(), "{arguments} {because:?}");
    };
    expect(
        "",
        &[&config, &marker],
        Some("pre-install hook, because the deployment has never succeeded"),
    )
    .await;
    expect("--prune", &[&config, &marker], None).await;
    case.user
        .run(&format!("switchyard diff -f app.yaml --name {}", case.id))
        .await
        .ends(0, &["nothing to change"]);
    expect("--hooks always", &[&config, &marker], Some("pre-upgrade hook")).await;
    let config = case.config_map("app", "2");
    let more = case.config_map("more", "1");
    expect("", &[&config, &more, &marker], Some("an object changes")).await;
    expect("", &[&config, &marker], None).await;
    expect("--prune", &[&config, &marker], Some("an object changes")).await;
    // Restoring what was deployed is no upgrade.
    case.delete(&config).await;
    expect("", &[&config, &marker], None).await;
    assert!(case.has(&config));
    let changed = hook(&case.config_map("marker", "b"), PRE);
    expect("", &[&config, &changed], Some("a hook is new or has changed")).await;
    expect("--no-hooks", &[&case.config_map("app", "3"), &changed], None).await;
    let invalid = Fault::Respond(Canned::recorded("key of a ConfigMap"));
    case.api.add(Rule::patch("/configmaps/more", invalid));
    case.run("deploy --no-hooks", &[&config, &changed, &more]).await.ends(4, &[]);
    expect("", &[&config, &changed], Some("the last run did not succeed")).await;

    // A hook that the files no longer have is no left-over, and the record goes with the last one.
    case.run("deploy --prune", &[&config]).await.ends(0, &[": 1 unchanged"]);
    assert!(case.has(&marker));
    let records = "/api/v1/namespaces/shop/secrets?labelSelector=switchyard.dev/hooks-of";
    let records = case.api.bypass(http::Request::get(records).body(Default::default()).unwrap());
    let records: Value = serde_json::from_slice(records.await.body()).unwrap();
    assert_eq!(records["items"], json!([]));
}

#[tokio::test]
async fn failed_migration_holds_the_release_back_and_runs_again() {
    let case = Case::new("hooks-fail").await;
    let web = |image| workload(&case.object("Deployment", "web"), image, &[]);
    let migrate = |image| hook(&job(&case, "migrate", image), PRE);
    case.run("deploy", &[&migrate("v1"), &web("v1")])
        .await
        .ends(0, &["ran Job", "pre-install", "1 hook ran"]);
    let mut uids = Vec::new();
    for _ in 0..2 {
        let failed = case.run("deploy", &[&migrate("fails"), &web("v2")]).await;
        failed.ends(
            4,
            &[
                "a pre-upgrade hook, has failed: DeadlineExceeded",
                "[HOOK_FAILED]",
                "withheld",
                "partly changed",
            ],
        );
        uids.push(uid_of(&case, &migrate("fails")).await);
    }
    assert!(uids[0] != uids[1] && image(&case.live(&web("v1")).await) == "v1");

    let check = hook(&job(&case, "check", "fails"), "post-upgrade");
    let rolled_back = case.run("deploy --atomic", &[&migrate("v2"), &web("v2"), &check]).await;
    rolled_back.ends(
        4,
        &[
            "failed, rolled back",
            "does not undo what hooks have done; these have run: check, migrate",
        ],
    );
    assert_eq!(image(&case.live(&web("v1")).await), "v1");
}

#[tokio::test(start_paused = true)]
async fn migration_that_does_not_end_holds_the_release_back_and_runs_again() {
    let stage = controlled_stage().await;
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    let migrate = |image| hook(&as_job(&in_shop("Job", "migrate"), image), PRE);

    let request = manifests(&[&migrate("never"), &web])
        .options(|options| options.step_timeout = Duration::from_secs(30).try_into().ok());
    let outcome = stage.run_design(request.0).await;
    assert_failed(&outcome, "migrate", "HOOK_FAILED", &["has not completed after"]);
    assert_eq!(outcome.outcomes()["web"], Outcome::Withheld);

    let outcome = stage.run_design(manifests(&[&migrate("v1"), &web]).0).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(image(&stage.object("batch/v1/jobs", "migrate").await.unwrap()), "v1");
}

#[tokio::test]
async fn generated_password_outlives_upgrades_and_a_repeated_install() {
    let case = ScriptedCase::on_loopback().await;
    let secret = |key: &str| {
        hook(&with(&case.object("Secret", "key"), "stringData key", key), "pre-install")
    };
    let check = |image| hook(&job(&case, "check", image), "post-install");
    case.run("deploy", &[&secret("first"), &case.config_map("app", "1"), &check("fails")])
        .await
        .ends(4, &[]);
    let first = case.get(&secret("")).unwrap();
    case.run("deploy", &[&secret("second"), &case.config_map("app", "1"), &check("v1")])
        .await
        .ends(0, &["post-install"]);
    case.run("deploy --prune", &[&secret("third"), &case.config_map("app", "2")])
        .await
        .ends(0, &[": 1 configured"]);
    assert_eq!(case.get(&secret("")).unwrap(), first);
}

#[tokio::test]
async fn what_helm_has_installed_is_upgraded() {
    let case = Case::new("hooks-adopt").await;
    let config = case.config_map("app", "1");
    let secret = hook(&case.object("Secret", "key"), "pre-install");
    case.api
        .restore(&annotated(&config, json!({"meta.helm.sh/release-name": "app"})))
        .await
        .unwrap();
    let first = case.api.restore(&secret).await.unwrap();
    let marker = hook(&case.config_map("marker", "a"), "pre-upgrade");
    case.api.restore(&marker).await.unwrap();
    let ran = case.run("deploy --take-ownership", &[&config, &secret, &marker]).await;
    ran.ends(0, &["pre-upgrade", "1 hook ran"]);
    assert_eq!(case.live(&secret).await, first);
}

#[tokio::test]
async fn hook_deletes_no_data_and_nothing_of_others() {
    let case = Case::new("hooks-spare").await;
    let policy = |object: &Value, more: Value| {
        let mut annotations =
            json!({"helm.sh/hook": PRE, "helm.sh/hook-delete-policy": "before-hook-creation"});
        annotations.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        annotated(object, annotations)
    };
    let claim = policy(&case.object("PersistentVolumeClaim", "data"), json!({}));
    let kept = policy(&case.config_map("kept", "a"), json!({"helm.sh/resource-policy": "keep"}));
    let copy = |value| {
        policy(
            &case.config_map("app", value),
            json!({"helm.sh/hook-delete-policy": "hook-succeeded"}),
        )
    };
    let generated = with(
        &hook(&job(&case, "", "v1"), PRE),
        "metadata",
        json!({"generateName": "x-", "annotations": {"helm.sh/hook": PRE}}),
    );
    let mut uids = Vec::new();
    for value in ["1", "2"] {
        case.run(
            "deploy",
            &[&claim, &kept, &copy(value), &case.config_map("app", value), &generated],
        )
        .await
        .ends(0, &[]);
        uids.push([
            uid_of(&case, &claim).await,
            uid_of(&case, &kept).await,
            uid_of(&case, &copy(value)).await,
        ]);
    }
    assert_eq!(uids[0], uids[1]);
    assert_eq!(case.live(&copy("")).await["metadata"]["annotations"]["helm.sh/hook"], Value::Null);
    assert_eq!(names_in(&case, "/apis/batch/v1/namespaces/NS/jobs").await.len(), 2);

    let theirs = case.api.restore(&case.config_map("theirs", "theirs")).await.unwrap();
    let objects = [&case.config_map("app", "3"), &hook(&case.config_map("theirs", "ours"), PRE)];
    case.run("deploy --dry-run", &objects).await.ends(4, &["would fail", "exists and is no hook"]);
    case.run("deploy", &objects).await.ends(4, &["[NOT_OURS]"]);
    assert_eq!(case.live(&theirs).await, theirs);
}

#[tokio::test]
async fn object_that_a_hook_has_deleted_is_created_again_although_it_was_approved_as_unchanged() {
    let case = ScriptedCase::on_loopback().await;
    let config = case.config_map("app", "1");
    case.run("deploy", &[&config]).await.ends(0, &[]);
    let job = hook(&with(&job(&case, "clean", "v1"), "spec suspend", true), "pre-upgrade");
    let line = case.line("deploy", &[&config, &job]).replace(" -y", "");
    let mut going = case.user.on_terminal(&line).await;
    going.until("[y/N]").await;
    going.types("y\n").await;
    eventually("the Job of the hook", async || case.has(&job)).await;
    case.delete(&config).await;
    case.edit(&job, |job| job["spec"]["suspend"] = false.into());
    going.end().await.ends(0, &["1 created, 1 hook ran"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn name_alone_runs_tests_and_delete_hooks_also_in_a_namespace_of_the_deployment() {
    let mut case = Case::new("hooks-name").await;
    let default_namespace = case.id.clone();
    case.id += "-own";
    let namespace = case.cluster_scoped("Namespace");
    let account = hook(&case.object("ServiceAccount", "hooks"), "pre-install,pre-delete");
    let [before, after] =
        ["pre-delete", "post-delete"].map(|event| hook(&job(&case, event, "v1"), event));
    let test = |image| hook(&job(&case, "test", image), "test");
    let by_name = async |arguments: &str| {
        case.user.run(&format!("switchyard {arguments} --name {}", case.id)).await
    };
    by_name("test").await.ends(4, &[]).notes(&["no test hook was found"]);
    let config = case.config_map("app", "1");
    case.run("deploy", &[&namespace, &config, &account, &before, &after, &test("v1")])
        .await
        .ends(0, &["1 hook ran"]);
    assert_eq!(
        names_in(&case, &format!("/api/v1/namespaces/{default_namespace}/secrets")).await,
        [""; 0]
    );
    by_name("test").await.ends(0, &["ran Job", "/test test", "1 hook ran"]);
    case.line("", &[&config, &test("fails")]);
    by_name("test -f app.yaml").await.ends(4, &["a test hook, has failed"]);

    let failing = hook(&job(&case, "pre-delete", "fails"), "pre-delete");
    case.run("deploy", &[&namespace, &config, &account, &failing, &after]).await.ends(0, &[]);
    by_name("undeploy -y").await.ends(4, &["a pre-delete hook, has failed"]);
    assert!(case.api.has(&config).await && !case.api.has(&after).await);
    case.run("deploy", &[&namespace, &config, &account, &before, &after]).await.ends(0, &[]);
    by_name("undeploy --dry-run").await.ends(0, &["3 to run, 2 to DELETE"]);
    by_name("undeploy -y --timeout 5m").await.ends(0, &["2 deleted, 3 hooks ran"]);
    assert!(!case.api.has(&namespace).await);

    let all = [&namespace, &config, &account, &before, &after];
    case.run("deploy", &all).await.ends(0, &["pre-install"]);
    case.run("undeploy --timeout 5m", &all).await.ends(0, &["2 deleted, 3 hooks ran"]);
    case.run("undeploy", &all).await.ends(0, &[": 2 absent"]);
}

#[tokio::test]
async fn failed_hook_shows_the_end_of_its_log_without_secrets() {
    let case = ScriptedCase::on_loopback().await;
    let password = BASE64_STANDARD.encode("canary-of-the-cluster");
    let live = with(&case.object("Secret", "existing"), "data password", password);
    case.cluster.create(&live);
    let planned = hook(
        &with(&case.object("Secret", "planned"), "stringData token", "canary-of-the-plan"),
        PRE,
    );
    let pod = with(
        &case.object("Pod", "task"),
        "spec",
        workload(&Value::Null, "never", &[&live])["spec"]["template"]["spec"].take(),
    );
    let pod = hook(&with(&pod, "spec restartPolicy", "Never"), PRE);
    let log = "login with canary-of-the-cluster and canary-of-the-plan\n\u{1b}[2Jno such table\n";
    case.api.add(Rule::get("/pods/task/log", Fault::Respond(Canned::status(200).text(log))));
    let going = case.start("deploy --report r.html", &[&planned, &pod]).await;
    eventually("the pod of the hook", async || case.has(&pod)).await;
    let container = json!({
        "name": "c",
        "image": "i",
        "imageID": "",
        "ready": false,
        "restartCount": 0,
        "state": {"terminated": {"exitCode": 3}},
    });
    let status = json!({"phase": "Failed", "containerStatuses": [container]});
    case.edit(&pod, |pod| pod["status"] = status);

    let ran = going.end().await;
    ran.ends(
        4,
        &[
            "end of the log of pod task, container c",
            "| login with [redacted] and [redacted]",
            "no such table",
        ],
    );
    let report = case.user.run("cat r.html").await.out;
    assert!(
        report.contains("no such table")
            && !(report + &ran.out).contains("canary")
            && !ran.out.contains("\u{1b}[2J")
    );
}

#[tokio::test(start_paused = true)]
async fn waves_and_hooks_of_argo_cd_wait_for_each_other() {
    let stage = controlled_stage().await;
    let has = |object: &Value| stage.east.scripted().get(&path(object)).is_some();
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
        stage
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
    let case = Case::new("hooks-rights").await;
    let verbs = ["get", "list", "watch", "create", "patch", "delete"];
    case.cluster.grant_in(&case.id, &case.id, &verbs, "", &["configmaps"]).await.unwrap();
    case.user.write("narrow", &case.cluster.kubeconfig_for(&case.id, &[]).unwrap().to_string());
    let objects = [&case.config_map("app", "1"), &hook(&case.config_map("marker", ""), PRE)];
    let flags = format!("--kubeconfig narrow -n {}", case.id);
    for event in ["pre-install", "pre-upgrade"] {
        case.run(&format!("deploy {flags}"), &objects)
            .await
            .ends(0, &[event, "so hooks run in every deployment"]);
    }
    case.user
        .run(&format!("switchyard diff -f app.yaml --name {} {flags}", case.id))
        .await
        .ends(0, &["nothing to change"]);
    case.run(&format!("undeploy {flags}"), &objects).await.ends(0, &["1 deleted"]);
}

#[tokio::test]
async fn unknown_field_does_not_keep_a_recorded_hook_from_running() {
    let case = Case::new("hooks-unknown-field").await;
    let mut job = hook(&job(&case, "farewell", "v1"), "pre-delete");
    job["spec"]["template"]["spec"]["containers"][0]["imagePolicy"] = "Always".into();
    case.run("deploy", &[&case.config_map("app", "1"), &job]).await.ends(0, &[]);
    case.run("undeploy --dry-run", &[]).await.ends(0, &["> run Job"]);
    case.run("undeploy", &[])
        .await
        .ends(0, &["ran Job", "left out, because the schema does not allow it", "1 deleted"]);
}

#[tokio::test]
async fn hooks_that_an_earlier_release_deployed_as_objects_are_neither_pruned_nor_installed_again()
{
    let case = Case::new("hooks-legacy").await;
    let secret = |key: &str| with(&case.object("Secret", "key"), "stringData key", key);
    case.run(
        "deploy",
        &[&secret("first"), &job(&case, "migrate", "v1"), &case.config_map("app", "1")],
    )
    .await
    .ends(0, &[]);
    for (object, events) in [(secret(""), "pre-install"), (job(&case, "migrate", "v1"), PRE)] {
        case.api.edit(&object, json!({"annotations": {"helm.sh/hook": events}})).await;
    }
    let first = case.live(&secret("")).await;

    let hooks = [hook(&secret("second"), "pre-install"), hook(&job(&case, "migrate", "v2"), PRE)];
    let ran =
        case.run("deploy --prune", &[&hooks[0], &hooks[1], &case.config_map("app", "2")]).await;

    ran.ends(0, &["pre-upgrade", "1 hook ran"]);
    assert_eq!(case.live(&secret("")).await, first);
}
