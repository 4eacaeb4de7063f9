//! The page on moving from kubectl or Helm, followed with the real tools.

use switchyard_tests::{
    harness::{clusters::cluster_with_controllers, repository::read, user::User},
    sandbox::Tool,
};

use super::*;

/// Returns a Deployment with these variables, as a file.
fn web(variables: &[&str]) -> String {
    let variables: Value =
        variables.iter().map(|name| json!({"name": name, "value": "1"})).collect();
    container(&object("Deployment", "web", ""), "env", variables).to_string()
}

/// Runs `before`, then the commands of a section of the page, with a manifest that has lost a
/// variable in between.
async fn follow(section: &str, file: &str, before: &str) {
    let (user, namespace) = User::of(cluster_with_controllers().await, "migrating").await;
    user.install(Tool::Helm, "helm").await;
    user.install(Tool::Kubectl, "kubectl").await;
    // Tests share the cluster, so each deployment needs a name of its own.
    let name = format!(" {namespace} -");
    let run = async |line: &str| {
        user.run(&format!("set -e; name={namespace}\n{}", line.replace(" shop -", &name))).await
    };
    run("mkdir -p chart/templates manifests").await.ends(0, &[]);
    user.write("chart/Chart.yaml", "{apiVersion: v2, name: shop, version: 0.1.0}");
    user.write(file, &web(&["KEPT", "OLD"]));
    run(before).await.ends(0, &[]);
    let live = async || -> Value {
        serde_json::from_str(&run("kubectl get deployment web -o json").await.out).unwrap()
    };
    let uid = live().await["metadata"]["uid"].clone();
    user.write(file, &web(&["KEPT"]));

    let page = read("docs/guides/migrating.md");
    let section = page.split("\n## ").find(|candidate| candidate.starts_with(section)).unwrap();
    let commands: String =
        section.split("```").filter_map(|block| block.strip_prefix("sh")).collect();
    run(&commands).await.ends(0, &["env[name=OLD]", "nothing to change"]);

    let live = live().await;
    assert_eq!(
        (&live["metadata"]["uid"], &live["metadata"]["namespace"]),
        (&uid, &json!(namespace))
    );
    assert_eq!(
        live["spec"]["template"]["spec"]["containers"][0]["env"],
        json!([{"name": "KEPT", "value": "1"}])
    );
    assert_eq!(run("helm list --short").await.ends(0, &[]).out.trim(), "");
    run("switchyard undeploy shop --yes").await.ends(0, &["deleted"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_of_helm_is_moved_as_the_page_says() {
    for apply in ["true", "false"] {
        follow(
            "From Helm",
            "chart/templates/web.yaml",
            &format!("helm install $name ./chart --server-side={apply}"),
        )
        .await;
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn objects_of_kubectl_are_moved_as_the_page_says() {
    for apply in ["true", "false"] {
        follow(
            "From kubectl",
            "manifests/web.json",
            &format!("kubectl apply -f manifests --server-side={apply}"),
        )
        .await;
    }
}
