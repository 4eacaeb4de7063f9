//! A context with an exec plugin, as on EKS, GKE and AKS: helm and allowed adapters get the
//! credential that it issues.

use k8s_openapi::api::core::v1::ServiceAccount;
use serde_json::json;
use switchyard_proto::v1::{Change, Verdict};
use switchyard_tests::{
    adapter::{self, Adapter},
    harness::clusters::namespace_on_both,
    sandbox::Sandbox,
};

use super::*;

/// Deploys a component with a chart through an adapter, with a context whose plugin issues `status`
/// for `user`.
async fn chart_and_adapter_work(
    namespace: &str,
    user: &str,
    status: serde_json::Value,
    secret: &str,
) {
    let fixture = HelmFixture::shared().await;
    let east = fixture.services.sandbox().east();
    east.grant(user, &["get", "list", "watch", "create", "update", "patch", "delete"], "*", &["*"])
        .await
        .unwrap();
    let folder = Folder::new("plugin").unwrap();
    let version = "client.authentication.k8s.io/v1";
    let issued = json!({"apiVersion": version, "kind": "ExecCredential", "status": status});
    folder.write("issued.json", &issued.to_string()).unwrap();
    // Each run is recorded with its parent. A plugin that helm or the adapter ran would have
    // another.
    let runs = folder.path().join("runs");
    let line =
        format!("echo $PPID >> {}; cat {}/issued.json", runs.display(), folder.path().display());
    let exec = json!({
        "apiVersion": version,
        "command": "/bin/sh",
        "args": ["-c", line],
        "interactiveMode": "Never",
    });
    let authority = folder.write("cluster.pem", east.authority().certificate()).unwrap();
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{
            "name": "c",
            "cluster": {"server": east.url(), "certificate-authority": authority},
        }],
        "users": [{"name": "u", "user": {"exec": exec}}],
        "contexts": [{"name": "east", "context": {"cluster": "c", "user": "u"}}],
    });
    let kubeconfig = folder.write("kubeconfig", &kubeconfig.to_string()).unwrap();
    let trusted = folder.write("charts.pem", fixture.authority.certificate()).unwrap();
    let adapter = Adapter::prepare().start().await.unwrap();
    let executor =
        Program::Executor.prepare().arg("--kubeconfig").arg(kubeconfig).arg("--log").arg("trace");
    let executor = executor
        .arg(format!("--adapter-allow={}", adapter.address()))
        .arg("--helm")
        .arg(real_helm().await);
    let mut executor = executor.env("SSL_CERT_FILE", trusted).start().await.unwrap();
    let name = unique("plugin");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let mut registry = adapter::registry(adapter.address(), v1::AdapterProtocol::Auto);
    registry.models[0].chart = Some(v1::Chart { url, ..v1::Chart::default() });
    let design =
        Design::new().of_model("mesh", "a", ("v1", "ConfigMap"), &[], &config_map(namespace));
    let request = PlanRequest { registry: Some(registry), ..deploy(&design, &["east"], &[]) };
    let client = Client::connect(&fixture.services.planner.url(), &executor.url()).await.unwrap();

    let outcome = client.run(request.clone(), vec![]).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
    assert_eq!(need(&outcome, "a", "east").change(), Change::Created, "{:#?}", outcome.results);
    assert_eq!(releases(east, namespace).await, [one(&name, 1, "deployed")]);
    assert!(
        get(east, namespace, "settings").await.is_some()
            && get(east, namespace, "a").await.is_some()
    );
    assert_eq!(adapter.calls().len(), 1);

    let removal =
        with(undeploy(&request), RunOptions { remove_dependencies: true, ..RunOptions::default() });
    let removed = client.run(removal, vec![]).await.unwrap();
    assert_eq!(need(&removed, "a", "east").change(), Change::Removed, "{:#?}", removed.results);
    assert!(
        get(east, namespace, "settings").await.is_none()
            && get(east, namespace, "a").await.is_none()
    );

    assert_eq!(std::fs::read_to_string(runs).unwrap(), format!("{}\n", executor.process().id()));
    for text in [format!("{:?} {:?}", outcome.events, removed.events), executor.log()] {
        assert!(!text.contains(secret), "{text}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn token_of_a_plugin_serves_helm_and_an_allowed_adapter() {
    let namespace = namespace_on_both("charts_token").await;
    let client = Sandbox::shared().await.unwrap().east().client().await.unwrap();
    let accounts = Api::<ServiceAccount>::namespaced(client, &namespace);
    let metadata = ObjectMeta { name: Some("robot".into()), ..ObjectMeta::default() };
    let post = PostParams::default();
    accounts
        .create(&post, &ServiceAccount { metadata, ..ServiceAccount::default() })
        .await
        .unwrap();
    let request =
        json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
    let issued: serde_json::Value =
        accounts.create_subresource("token", "robot", &post, &request).await.unwrap();
    let status = &issued["status"];
    let user = format!("system:serviceaccount:{namespace}:robot");
    chart_and_adapter_work(&namespace, &user, status.clone(), status["token"].as_str().unwrap())
        .await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn certificate_of_a_plugin_serves_helm_and_an_allowed_adapter() {
    let namespace = namespace_on_both("charts_certificate").await;
    let user = unique("plugin");
    let identity = Sandbox::shared().await.unwrap().east().authority().client(&user, &[]).unwrap();
    let status =
        json!({"clientCertificateData": identity.certificate, "clientKeyData": identity.key});
    chart_and_adapter_work(&namespace, &user, status, identity.key.lines().nth(2).unwrap()).await;
}
