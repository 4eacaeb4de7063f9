//! The command's messages and help.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        manifests::{NEVER_READY, config_map},
        user::User,
    },
};

#[tokio::test]
async fn help_fits_a_terminal_and_has_examples() {
    let user = User::new("");
    for verb in ["", "validate", "plan", "diff", "deploy", "undeploy", "test", "rollback", "runs"] {
        let finished = user.run(&format!("COLUMNS=80 switchyard {verb} --help")).await;
        finished.ends(0, &["Examples:", &format!("switchyard {verb}")]);
        assert_eq!(finished.out.lines().find(|line| line.chars().count() > 80), None, "{verb}");
    }
}

#[tokio::test]
async fn short_help_has_only_the_usual_flags_and_the_version_names_a_commit() {
    let user = User::new("");
    let short = user.run("COLUMNS=80 switchyard deploy -h").await;
    short.ends(0, &["--atomic", "--help shows all flags"]);
    assert!(!short.out.contains("--lock-namespace"), "{}", short.out);
    user.run("switchyard deploy --help").await.ends(0, &["Remote services:", "--lock-namespace"]);
    user.run("switchyard").await.ends(2, &[]).notes(&["Look at clusters:"]);

    let version = user.run("switchyard --version").await;
    let mut git = std::process::Command::new("git");
    git.args(["ls-files", "--error-unmatch", "Cargo.toml"])
        .current_dir(switchyard_tests::harness::repository::root());
    let is_in_git = git.output().is_ok_and(|output| output.status.success());
    let pattern = if is_in_git {
        r"^switchyard [\d.]+ \([0-9a-f]{7,}(-modified)?\)\n$"
    } else {
        r"^switchyard [\d.]+"
    };
    assert!(regex::Regex::new(pattern).unwrap().is_match(&version.ends(0, &[]).out), "{version:?}");
}

#[tokio::test]
async fn wrong_value_of_a_flag_is_reported_with_that_flag() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    for (flag, value) in [
        ("--timeout", "999d"),
        ("--labels", "'a b=c'"),
        ("--namespace", "A_B"),
        ("--instance", "A_B"),
        ("--only", "two"),
    ] {
        let finished = user
            .run(&format!("switchyard deploy words-flags -f a.yaml --dry-run {flag} {value}"))
            .await;
        finished.ends(2, &[]).notes(&[flag]);
        assert!(
            !["options.", "start.", "request"].iter().any(|word| finished.err.contains(word)),
            "{}",
            finished.err
        );
    }
}

#[tokio::test]
async fn refusal_is_json_too_and_advice_names_a_flag() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    let error = async |flags: &str, code: i32| {
        let finished = user
            .run(&format!("switchyard deploy -f a.yaml --name words-refusal -o json {flags}"))
            .await;
        let [only] = &finished.ends(code, &[]).json()[..] else { panic!("{finished:?}") };
        assert_eq!(only["error"]["exitCode"], code);
        only["error"].clone()
    };
    assert!(error("", 2).await["message"].as_str().unwrap().contains("--yes"));
    let unknown = error("-y -n shop --context nowhere", 3).await;
    assert!(unknown["reason"].is_string() && unknown.to_string().contains("nowhere"), "{unknown}");

    let finished = user
        .run("COLUMNS=80 switchyard deploy -f a.yaml --name words-refusal -y -n shop-absent")
        .await;
    finished.ends(4, &["--create-namespace"]);
    assert!(
        !finished.out.contains("create_namespaces") && !finished.out.contains("\\\""),
        "{}",
        finished.out
    );
}

#[tokio::test]
async fn crashing_container_shows_the_end_of_its_log_without_secrets() {
    let (user, proxy) = User::with_scripted_cluster().await;
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: db}\n\
                  stringData: {key: canary-of-the-plan}\n";
    user.write("a.yaml", &format!("{NEVER_READY}{secret}"));
    user.run("switchyard deploy -f a.yaml --name words-crash -y").await.ends(0, &[]);

    let container = json!({
        "name": "web",
        "image": "i",
        "imageID": "",
        "ready": false,
        "restartCount": 4,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 3}},
    });
    proxy.scripted().create(&json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "namespace": "shop",
            "name": "web-1-a",
            "labels": {"app": "web", "pod-template-hash": "1"},
            "ownerReferences": [{"kind": "ReplicaSet", "name": "web-1"}],
        },
        "spec": {"containers": [{"name": "web", "image": "nginx"}]},
        "status": {"phase": "Running", "containerStatuses": [container]},
    }));
    let path = "/api/v1/namespaces/shop/pods/web-1-a";
    let log = "login with canary-of-the-plan\nno such table\n";
    proxy.add(Rule::get(&format!("{path}/log"), Fault::Respond(Canned::status(200).text(log))));

    let deploy = "switchyard deploy -f a.yaml --name words-crash -y --wait --timeout 4s";
    let finished = user.run(&format!("{deploy} --report r.html")).await;

    finished
        .ends(4, &["not ready: Deployment shop/web", "| login with [redacted]", "| no such table"]);
    let report = user.run("cat r.html").await.out;
    assert!(report.contains("no such table") && !report.contains("canary"));

    // The kubelet has restarted the container, or has removed its log, and has not reported that
    // yet.
    let mut ended = container;
    ended["state"] = json!({"terminated": {"exitCode": 3, "finishedAt": "2026-01-01T00:00:05Z"}});
    proxy.scripted().edit(path, |pod| pod["status"]["containerStatuses"] = json!([ended]));
    for misleading in
        ["2026-01-01T00:00:15.2Z starting\n", r#"failed to open log file "/var/log/pods/4.log""#]
    {
        proxy.clear();
        for response in [misleading, "2026-01-01T00:00:05.9Z no such table\n"] {
            proxy.add(
                Rule::get(
                    &format!("{path}/log"),
                    Fault::Respond(Canned::status(200).text(response)),
                )
                .times(1),
            );
        }
        user.run("switchyard status words-crash").await.ends(4, &["| no such table"]);
    }
}

#[tokio::test]
async fn results_and_tables_fit_a_narrow_terminal() {
    let (mut user, _cluster) = User::with_scripted_cluster().await;
    user.set("COLUMNS", "80");
    let object = "settings-of-the-service-that-takes-the-orders-of-our-customers";
    user.write("a.yaml", &config_map(object, "a"));
    let commit = "0123456789abcdef0123456789abcdef01234567";

    for (line, wanted) in [
        (format!("deploy orders-of-customers -f a.yaml -y --app-version {commit}"), object),
        ("list".into(), commit),
        ("history orders-of-customers".into(), commit),
        ("runs".into(), "succeeded"),
        ("plan -f a.yaml".into(), object),
    ] {
        let finished = user.run(&format!("switchyard {line}")).await;

        finished.ends(0, &[wanted]);
        assert_eq!(finished.out.lines().find(|line| line.chars().count() > 80), None, "{line}");
    }
}

#[tokio::test]
async fn spellings_of_helm_and_kubectl_are_accepted() {
    let (user, cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));

    user.run("switchyard deploy web -f a.yaml --dry-run=server").await.ends(0, &["1 to create"]);
    assert_eq!(cluster.api().config_map("shop", "one").await, None);

    let version = user.run("switchyard --version").await.out;
    user.run("switchyard version").await.ends(0, &[&version]);
}
