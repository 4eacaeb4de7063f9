//! Published applications, from an empty cluster and back.

use std::{path::PathBuf, process::Command};

use switchyard_tests::{
    harness::{control_planes::heavy, objects::object, user::User},
    sandbox::{ControlPlane, Tool, Toolbox},
};

#[tokio::test]
#[ignore = "needs the corpus: SWITCHYARD_CORPUS names its folder"]
async fn published_applications_deploy_in_one_go_and_leave_nothing() {
    let _turn = heavy().await;
    let folder =
        PathBuf::from(std::env::var_os("SWITCHYARD_CORPUS").expect("SWITCHYARD_CORPUS is set"))
            .join("manifests");
    let control_plane = ControlPlane::builder().controller_manager().start().await.unwrap();
    let user = User::new(&control_plane.kubeconfig().to_string());
    let tools = Toolbox::get(&[Tool::Kubectl]).await.unwrap();
    let kubectl = |arguments: &[&str]| {
        let mut kubectl = Command::new(tools.path(Tool::Kubectl).unwrap());
        let output =
            kubectl.args(arguments).env_clear().env("HOME", user.folder.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let kinds = kubectl(&["api-resources", "--verbs=list,patch", "-o", "name"]);
    // Controllers copy the labels of a Service to these, and remove them in their own time.
    let kinds: Vec<_> = kinds.lines().filter(|kind| !kind.starts_with("endpoint")).collect();
    let labelled =
        || kubectl(&["get", &kinds.join(","), "-A", "-l", "design.meshery.io/id", "-o", "name"]);

    let applications: Vec<_> =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!applications.is_empty());
    for (ix, path) in applications.iter().enumerate() {
        let name = format!("--name app-{ix}");
        let files = format!("-f '{}'", path.display());
        let validated = user.run(&format!("switchyard validate {name} {files} --strict")).await;
        assert_eq!(validated.code, 0, "{}", validated.err);
        for undeploy in [&files, ""] {
            user.run(&format!("switchyard deploy {name} {files} --dry-run"))
                .await
                .ends(0, &["to create"]);
            user.run(&format!("switchyard deploy {name} {files} -y")).await.ends(0, &["created"]);
            user.run(&format!("switchyard diff {name} {files}"))
                .await
                .ends(0, &["nothing to change"]);
            user.run(&format!("switchyard undeploy {name} {undeploy} -y --timeout 5m"))
                .await
                .ends(0, &["deleted"]);
            assert_eq!(labelled(), "", "{}", path.display());
        }
    }
}

#[tokio::test]
#[ignore = "needs the corpus: SWITCHYARD_CORPUS names its folder"]
async fn published_applications_with_hooks_are_upgraded_and_rolled_back() {
    let _turn = heavy().await;
    let folder =
        PathBuf::from(std::env::var_os("SWITCHYARD_CORPUS").expect("SWITCHYARD_CORPUS is set"))
            .join("upgrades");
    let control_plane =
        ControlPlane::builder().controller_manager().scheduler().kwok().start().await.unwrap();
    let user = User::new(&control_plane.kubeconfig().to_string());
    let api = control_plane.first().api().await;
    let nodes = api.send("GET", "/api/v1/nodes", &serde_json::Value::Null).await.unwrap();
    let node = object("Node", nodes["items"][0]["metadata"]["name"].as_str().unwrap(), "");
    api.edit(&node, serde_json::json!({"labels": {"kubernetes.io/os": "linux"}})).await;
    for (name, namespace) in [
        ("ingress-nginx", "nginx"),
        ("cert-manager", "certm"),
        ("kyverno", "kyverno"),
        ("cloudnative-pg", "other"),
    ] {
        api.restore(&object("Namespace", namespace, "")).await.unwrap();
        let run = async |arguments: &str, version: &str| {
            let file = folder.join(name).join(version).with_extension("yaml");
            user.run(&format!(
                "switchyard {arguments} --name {name} -n {namespace} -f '{}'",
                file.display()
            ))
            .await
        };
        let installed = run("deploy -y --wait", "old").await;
        let first = installed
            .ends(0, &["created"])
            .out
            .lines()
            .find_map(|line| line.strip_prefix("run "))
            .unwrap();
        run("diff", "old").await.ends(0, &["nothing to change"]);
        run("diff", "new").await.ends(1, &["to change"]);
        run("deploy -y --wait --prune", "new").await.ends(0, &["configured"]);
        let again = run("deploy -y -o json", "new").await;
        assert!(
            again
                .ends(0, &["EVIDENCE_LISTED"])
                .out
                .lines()
                .all(|line| !line.contains("EVIDENCE_WRITTEN")),
            "{}",
            again.out
        );
        user.run(&format!("switchyard rollback -y --prune --to {first}"))
            .await
            .ends(0, &["configured"]);
        run("diff --prune", "old").await.ends(0, &["nothing to change"]);
        user.run(&format!("switchyard undeploy -y --name {name} -n {namespace}"))
            .await
            .ends(0, &["deleted"]);
        let left =
            api.send("GET", "/apis/apps/v1/deployments", &serde_json::Value::Null).await.unwrap();
        assert_eq!(left["items"].as_array().unwrap().len(), 0, "{name}");
    }
}
