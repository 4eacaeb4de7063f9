//! The executor inside another program, called without a socket.

use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use serde_json::json;
use switchyard_executor::embedded::{Embedded, Settings};
use switchyard_proto::v1::{
    self, CancelledBy, ExecuteRequest, ExecuteResponse, Verdict,
    deployment_service_client::DeploymentServiceClient, execute_response::Event,
    executor_service_client::ExecutorServiceClient,
};
use switchyard_service::status::{ErrorReason, reason_and_message, reason_of};
use switchyard_tests::{
    client::Outcome,
    fault::Proxy,
    harness::{
        clusters::{SHOP, cluster_with_controllers, scripted},
        objects::text,
        request::with_options,
        testbed::{Testbed, runs::request},
    },
    plan::Draft,
};
use tonic::{Streaming, service::Routes};

async fn start(kubeconfig: &str, lock_namespace: &str) -> Embedded {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), kubeconfig).unwrap();
    let mut settings = Settings::default();
    settings.kubeconfig = Some(file.path().into());
    settings.lock_namespace = lock_namespace.into();
    Embedded::start(settings).await.unwrap()
}

/// Returns the number of Leases in the namespace `shop` that have a holder.
async fn held(cluster: &Proxy) -> usize {
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{SHOP}/leases");
    let leases = cluster.api().list(&path).await;
    leases.iter().filter(|lease| !text(&lease["spec"]["holderIdentity"]).is_empty()).count()
}

async fn execute(routes: Routes, plan: &Draft) -> Streaming<ExecuteResponse> {
    let parts: Vec<_> =
        plan.seal().into_parts().map(|part| ExecuteRequest { part: Some(part) }).collect();
    ExecutorServiceClient::new(routes).execute(stream::iter(parts)).await.unwrap().into_inner()
}

async fn outcome(mut events: Streaming<ExecuteResponse>) -> Outcome {
    let mut outcome = Outcome::default();
    while let Some(event) = events.next().await {
        outcome.take(event.unwrap());
    }
    outcome
}

#[tokio::test]
async fn plan_is_deployed_to_the_current_context() {
    let cluster = cluster_with_controllers().await;
    let namespace = cluster.namespace_for("embedded").await.unwrap();
    let executor = start(&cluster.kubeconfig_admin().to_string(), &namespace).await;
    let object = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "a", "namespace": namespace},
        "data": {"k": "v"},
    });
    let plan = Draft::on(&[&executor.current_context().unwrap()]).apply("a", &[], &object);

    let outcome = outcome(execute(executor.routes(), &plan).await).await;
    executor.finish().await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    let found = Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &namespace)
        .get("a")
        .await
        .unwrap();
    assert_eq!(found.data.unwrap()["k"], "v");
}

#[tokio::test]
async fn finish_cancels_a_run_and_releases_its_lease_while_nobody_reads() {
    let cluster = scripted("east").await;
    let executor = start(&cluster.kubeconfig().to_string(), SHOP).await;
    // The cluster has no volumes, so the claim is never bound.
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "a", "namespace": SHOP},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    let plan = Draft::on(&[&executor.current_context().unwrap()])
        .options(|options| options.require_ready = true)
        .step_timeout(3_600_000)
        .apply("a", &[], &claim);
    let routes = executor.routes();
    let mut events = execute(routes.clone(), &plan).await;
    while !matches!(events.message().await.unwrap().unwrap().event, Some(Event::StepProgress(_))) {}
    assert_eq!(held(&cluster).await, 1);

    executor.finish().await;

    assert_eq!(held(&cluster).await, 0);
    assert_eq!(outcome(events).await.summary.cancelled_by(), CancelledBy::Shutdown);
    let refused = execute(routes, &plan).await.message().await.unwrap_err();
    assert_eq!(reason_of(&refused), Some(ErrorReason::ShuttingDown));
}

#[tokio::test]
async fn missing_plugin_is_refused_with_its_name_and_hint_also_in_a_large_plan() {
    let kubeconfig = json!({
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [{"name": "k", "cluster": {"server": "https://cluster.invalid"}}],
        "users": [{
            "name": "u",
            "user": {"exec": {"command": "no-such-login", "installHint": "see the wiki"}},
        }],
    });
    let executor = start(&kubeconfig.to_string(), "default").await;
    // Larger than the messages that tonic accepts by default.
    let object = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "a"},
        "data": {"k": "v".repeat(5 << 20)},
    });

    let refused = execute(executor.routes(), &Draft::on(&["c"]).apply("a", &[], &object))
        .await
        .message()
        .await
        .unwrap_err();

    let (reason, message) = reason_and_message(&refused);
    assert_eq!(reason, "CLUSTER_UNUSABLE", "{message}");
    assert!(
        message.ends_with("its exec plugin `no-such-login` was not found; see the wiki"),
        "{message}"
    );
}

#[tokio::test]
async fn revision_is_read_within_the_memory_limit_for_plans() {
    let testbed = Testbed::on_loopback().await;
    let deploy = request(&testbed, &[("large", &"x".repeat(200_000))]);
    let outcome = testbed.run_design(with_options(deploy, |options| options.history_max = 1)).await;
    let revision = v1::StoredRevision {
        design_id: outcome.started().unwrap().design.clone().unwrap().id,
        namespace: testbed.namespace.clone(),
        number: 1,
        clusters: vec!["east".into()],
    };
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(kubeconfig.path(), testbed.east.kubeconfig().to_string()).unwrap();

    for (limit, refusal) in [(100_000, Some(ErrorReason::MessageTooLarge)), (10_000_000, None)] {
        let mut settings = Settings::default();
        settings.kubeconfig = Some(kubeconfig.path().into());
        settings.max_plan_bytes = limit;
        let executor = Embedded::start(settings).await.unwrap();
        let request =
            v1::GetRevisionRequest { revision: Some(revision.clone()), ..Default::default() };

        let response = DeploymentServiceClient::new(executor.routes()).get_revision(request).await;

        assert_eq!(response.err().map(|status| reason_of(&status).unwrap()), refusal);
        executor.finish().await;
    }
}
