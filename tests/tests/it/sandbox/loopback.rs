//! The API servers of the sandbox connect to nothing but loopback.

use serde_json::{Value, json};
use switchyard_tests::{
    harness::{
        objects::{object, with},
        wait::eventually,
    },
    sandbox::{Sandbox, closed_address},
};
use tokio::{net::TcpListener, sync::oneshot};

/// Go does not take this address for loopback, but Linux leads it there. So even an API server
/// without its proxy reaches only the listener of the test.
const ELSEWHERE: &str = "0.0.0.0";

/// How a webhook names its backend.
#[derive(Clone, Copy, Debug)]
enum Backend {
    Service,
    Url(&'static str),
}

/// What has happened when an API server called a webhook.
#[derive(Debug)]
struct Call {
    error: String,
    has_connected: bool,
}

/// Makes an API server call a webhook whose backend hangs up at once.
async fn call_webhook(backend: Backend) -> Call {
    let cluster = Sandbox::shared().await.unwrap().west();
    let api = cluster.api().await;
    let namespace = cluster.namespace_for("loopback").await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();

    // The connection is reported before it is closed, and so before the call fails.
    let (report, mut connected) = oneshot::channel();
    tokio::spawn(async move {
        let _connection = listener.accept().await.unwrap();
        report.send(()).ok();
    });

    let client_config = match backend {
        Backend::Url(host) => json!({"url": format!("https://{host}:{port}")}),
        Backend::Service => {
            let service =
                with(&object("Service", "backend", ""), "metadata namespace", &*namespace);
            let spec = json!({"type": "ExternalName", "externalName": ELSEWHERE});
            api.restore(&with(&service, "spec", spec)).await.unwrap();
            json!({"service": {"namespace": namespace, "name": "backend", "port": port}})
        }
    };
    let webhook = webhook_for_config_maps(&namespace, &client_config);
    api.restore(&webhook).await.unwrap();

    // An API server takes up a new webhook some time after it has stored it.
    let client = cluster.client().await.unwrap();
    let mut error = String::new();
    eventually("the call of the webhook", async || {
        let request =
            http::Request::post(format!("/api/v1/namespaces/{namespace}/configmaps?dryRun=All"))
                .header("content-type", "application/json")
                .body(object("ConfigMap", "probe", "").to_string().into_bytes());
        if let Err(refusal) = client.request_text(request.unwrap()).await {
            error = refusal.to_string();
        }
        !error.is_empty()
    })
    .await;
    api.delete(&webhook).await;

    Call { error, has_connected: connected.try_recv().is_ok() }
}

fn webhook_for_config_maps(namespace: &str, client_config: &Value) -> Value {
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": namespace},
        "webhooks": [{
            "name": "loopback.switchyard.test",
            "clientConfig": client_config,
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            "rules": [{
                "apiGroups": [""],
                "apiVersions": ["v1"],
                "operations": ["CREATE"],
                "resources": ["configmaps"],
            }],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30,
        }],
    })
}

#[tokio::test]
async fn webhook_is_dialled_only_on_loopback() {
    let refused_by_proxy = format!("proxyconnect tcp: dial tcp {}", closed_address());

    for backend in [Backend::Service, Backend::Url(ELSEWHERE)] {
        let call = call_webhook(backend).await;
        assert!(
            !call.has_connected && call.error.contains(&refused_by_proxy),
            "{backend:?}: {call:?}"
        );
    }

    let call = call_webhook(Backend::Url("127.0.0.1")).await;
    assert!(call.has_connected, "{call:?}");
}
