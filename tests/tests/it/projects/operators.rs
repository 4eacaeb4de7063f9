//! What a deployment of a project may expect of the operators in its needs.

use serde_json::{Value, json};
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{manifests::config_map, objects::object, wait::eventually},
};

use super::{ProjectFixture, crd, issuer};

const NEED_AND_USER: [&str; 2] =
    ["name: ID-a, manifests: a.yaml", "name: ID-b, manifests: b.yaml, needs: [ID-a]"];

fn webhook(seconds: u32) -> String {
    format!(
        "apiVersion: admissionregistration.k8s.io/v1\nkind: ValidatingWebhookConfiguration\n\
         metadata: {{name: ID}}\nwebhooks: [{{name: check.example.com, sideEffects: None, \
         admissionReviewVersions: [v1], timeoutSeconds: {seconds}, \
         clientConfig: {{url: 'https://127.0.0.1:1/'}}}}]\n"
    )
}

#[tokio::test]
async fn refusal_by_the_webhook_of_a_need_is_unknown_if_that_need_changes() {
    let fixture = ProjectFixture::scripted("project-webhook", &["east"]).await;
    fixture.write("a.yaml", &webhook(1));
    fixture.write("b.yaml", &config_map("one", "1"));
    fixture.project(&NEED_AND_USER, "");
    fixture.run("deploy -y").await.ends(0, &[]);
    let denial = "admission webhook \"check.example.com\" denied the request: no";
    let denial = Canned::refusal(400, "", denial, Value::Null);
    fixture.proxies[0].add(Rule::patch("/configmaps/", Fault::Respond(denial)));
    fixture.write("b.yaml", &config_map("one", "2"));

    fixture.run("deploy --dry-run").await.ends(4, &["denied the request"]);

    fixture.write("a.yaml", &webhook(2));
    fixture.run("deploy --dry-run").await.ends(5, &["the webhook may be repaired first"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn kind_that_a_need_registers_late_is_waited_for() {
    let fixture = ProjectFixture::scripted("project-late-kind", &["east"]).await;
    fixture.write("a.yaml", &config_map("one", "1"));
    fixture.write("b.yaml", &issuer("{domain: a}"));
    fixture.write("crd.yaml", crd());
    fixture.project(&NEED_AND_USER, "");

    let mut running = fixture.user.start("switchyard deploy -y --timeout 3m").await;
    // Without a need, the wait for a kind ends before its first report.
    running.until("waiting for the next attempt").await;
    fixture.given("switchyard deploy ID-crd -f crd.yaml -y").await;

    running.end().await.ends(0, &["2 installed"]);
}

#[tokio::test]
async fn need_outlasts_the_pods_of_its_user_but_not_a_namespace_with_a_foreign_secret() {
    let fixture = ProjectFixture::scripted("project-gone", &["east"]).await;
    let proxy = &fixture.proxies[0];
    let cluster = proxy.scripted();
    let namespace = object("Namespace", "own", "");
    fixture.write("a.yaml", &config_map("server", "1"));
    fixture.write("b.yaml", &format!("{namespace}\n---\n{}", object("Deployment", "web", "")));
    fixture.project(&NEED_AND_USER, "");
    fixture.run("deploy -y").await.ends(0, &[]);

    let web = format!("/apis/apps/v1/namespaces/{}/deployments/web", fixture.id);
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-5d", "uid": "1"});
    let metadata = json!({
        "name": "web-5d-a",
        "namespace": fixture.id,
        "labels": {"pod-template-hash": "5d"},
        "ownerReferences": [owner],
        "finalizers": ["example.com/grace-period"],
        "deletionTimestamp": "2027-01-01T00:00:00Z",
    });
    cluster.create(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata}));
    let secret = json!({"name": "ca", "namespace": "own"});
    cluster.create(&json!({"apiVersion": "v1", "kind": "Secret", "metadata": secret}));
    let pods = format!("/api/v1/namespaces/{}/pods", fixture.id);

    let running = fixture.user.start("switchyard undeploy -y --timeout 3m").await;
    let looks = || proxy.count(|seen| seen.path == pods);
    eventually("the wait for the pod", async || cluster.get(&web).is_none() && looks() > 2).await;
    assert_eq!(fixture.modes(0, "server").await, "1");
    cluster.edit(&format!("{pods}/web-5d-a"), |pod| pod["status"]["phase"] = "Succeeded".into());

    running.end().await.ends(4, &["secrets own/ca", "1 undeployed"]);
    assert_eq!(fixture.modes(0, "server").await, "-");
}
