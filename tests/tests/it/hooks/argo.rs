//! Where hooks and waves of Argo CD differ from Helm's.

use serde_json::{Value, json};
use switchyard_tests::harness::{
    objects::{documents, in_shop, with},
    team::Team,
    user::User,
    wait::eventually,
};

fn hook(object: &Value, event: &str, policy: &str) -> Value {
    let annotations =
        json!({"argocd.argoproj.io/hook": event, "argocd.argoproj.io/hook-delete-policy": policy});
    with(object, "metadata annotations", annotations)
}

#[tokio::test]
async fn workflow_is_waited_for_and_hooks_are_deleted_only_after_the_last_one() {
    let team = Team::new("argo-workflow").await;
    let schema = json!({
        "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    });
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "workflows.argoproj.io"},
        "spec": {
            "group": "argoproj.io",
            "scope": "Namespaced",
            "names": {"kind": "Workflow", "plural": "workflows"},
            "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": schema}],
        },
    });
    let workflow = |name: &str| {
        json!({
            "apiVersion": "argoproj.io/v1alpha1",
            "kind": "Workflow",
            "metadata": {"name": name, "namespace": team.id},
        })
    };
    let path =
        |name: &str| format!("/apis/argoproj.io/v1alpha1/namespaces/{}/workflows/{name}", team.id);
    let exists = async |name: &str| team.api.send("GET", &path(name), &Value::Null).await.is_ok();
    let end = async |name: &str, phase: &str| {
        team.api.send("PATCH", &path(name), &json!({"status": {"phase": phase}})).await.unwrap();
    };
    let config = team.object("ConfigMap", "app");
    let migrate = hook(&workflow("migrate"), "PreSync", "HookSucceeded");
    let smoke = hook(&workflow("smoke"), "PostSync", "HookSucceeded");

    let mut running = team.start_with("deploy", &[&crd, &migrate, &config, &smoke]).await;
    running.until("waiting for the hook").await;
    assert!(!team.api.has(&config).await);
    end("migrate", "Succeeded").await;
    eventually("the hook smoke", async || exists("smoke").await).await;
    assert!(exists("migrate").await && team.api.has(&config).await);
    end("smoke", "Failed").await;

    running.end().await.ends(4, &["a post-install hook, has failed"]);
    assert!(!exists("migrate").await && exists("smoke").await);
}

#[tokio::test]
async fn hook_that_is_left_out_is_pointed_out() {
    let user = User::new("");
    let annotations = json!({"argocd.argoproj.io/hook": "Skip"});
    let skipped = with(&in_shop("ConfigMap", "skip"), "metadata annotations", annotations);
    user.write("app.yaml", &documents([&in_shop("ConfigMap", "app"), &skipped].into_iter()));

    user.run("switchyard validate -f app.yaml").await.ends(0, &[]).notes(&["HOOK_LEFT_OUT"]);
}
