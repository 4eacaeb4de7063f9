//! The oldest and the newest supported API server, and one without aggregated discovery.

use anyhow::ensure;
use serde_json::json;
use switchyard_proto::v1::{Change, Operation, PlanRequest, Verdict};
use switchyard_tests::{
    client::{self, Outcome},
    harness::{
        control_planes::heavy,
        design::Design,
        services::Services,
        wait::{LIMIT, wait_for},
    },
    sandbox::{Builder, Cluster, ControlPlane, Tool, Toolbox},
};

/// Returns a namespace, a CRD, an object that needs both, and a workload.
fn design(group: &str, namespace: &str) -> Design {
    let crd = format!(
        "{{spec: {{group: {group}, scope: Namespaced, names: {{plural: gadgets, singular: gadget, \
         kind: Gadget}}, versions: [{{name: v1, served: true, storage: true, schema: \
         {{openAPIV3Schema: {{type: object, properties: {{spec: {{type: object, \
         x-kubernetes-preserve-unknown-fields: true}}}}}}}}}}]}}}}"
    );
    let within = format!("metadata: {{namespace: {namespace}}}");
    let version = format!("{group}/v1");
    let workload = "replicas: 2, selector: {matchLabels: {a: b}}, template: {metadata: {labels: \
                    {a: b}}, spec: {containers: [{name: app, image: app, ports: [{containerPort: \
                    80}]}]}}";
    Design::new()
        .component(namespace, ("v1", "Namespace"), &[], "{}")
        .component(
            &format!("gadgets.{group}"),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
            &[],
            &crd,
        )
        .component("gadget", (&version, "Gadget"), &[], &format!("{{{within}, spec: {{size: 3}}}}"))
        .config_map("settings", namespace, &[])
        .component(
            "web",
            ("apps/v1", "Deployment"),
            &["settings"],
            &format!("{{{within}, spec: {{{workload}}}}}"),
        )
        .component(
            "web-service",
            ("v1", "Service"),
            &["web"],
            &format!("{{{within}, spec: {{selector: {{a: b}}, ports: [{{port: 80}}]}}}}"),
        )
        .component(
            "policy",
            ("networking.k8s.io/v1", "NetworkPolicy"),
            &[],
            &format!("{{{within}, spec: {{podSelector: {{}}}}}}"),
        )
        .component(
            "budget",
            ("policy/v1", "PodDisruptionBudget"),
            &[],
            &format!(
                "{{{within}, spec: {{maxUnavailable: 1, selector: {{matchLabels: {{a: b}}}}}}}}"
            ),
        )
}

async fn run(cluster: &Cluster, request: PlanRequest) -> Outcome {
    let client = Services::shared().await.client().await;
    let access = vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];
    let run = tokio::time::timeout(LIMIT, client.run(request, access)).await;
    run.expect("the run ends").expect("the run starts")
}

#[track_caller]
fn assert_all(outcome: &Outcome, change: Change) {
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
    for target in outcome.targets() {
        assert_eq!(target.change(), change, "{target:#?}");
    }
}

/// Finalises a namespace that is being deleted, since there is no controller manager of the old
/// version.
async fn finish(cluster: &Cluster, namespace: &str) {
    let api = cluster.api().await;
    let path = format!("/api/v1/namespaces/{namespace}");
    let mut object = wait_for(async || {
        let object = api.read(&path).await.unwrap();
        ensure!(object["metadata"]["deletionTimestamp"].is_string(), "{path} was not deleted");
        Ok(object)
    })
    .await;

    object["spec"]["finalizers"] = json!([]);
    api.write("PUT", &format!("{path}/finalize"), &object).await;
}

/// Tests a dry run, a deploy, a second deploy, and an undeploy with a namespace that first has an
/// object of somebody else.
async fn goes_up_and_down(control_plane: Builder, version: &str) {
    let _cores = heavy().await;
    let control_plane = control_plane.start().await.unwrap();
    let cluster = control_plane.first();
    let tag = uuid::Uuid::new_v4().simple().to_string()[..8].to_owned();
    let group = format!("g{tag}.example");
    let namespace = format!("old-{tag}");
    let design = design(&group, &namespace);
    let up = client::deploy(design.text(), &["main"]);
    let down = PlanRequest { operation: Operation::Undeploy.into(), ..up.clone() };

    let dry_run_outcome = run(cluster, PlanRequest { dry_run: true, ..up.clone() }).await;
    assert!(
        dry_run_outcome.started().unwrap().clusters[0].version.starts_with(version),
        "{:?}",
        dry_run_outcome.started()
    );
    assert!(
        dry_run_outcome.summary.counts.get("failed").is_none_or(|&count| count == 0),
        "{:#?}",
        dry_run_outcome.results
    );
    assert_all(&run(cluster, up.clone()).await, Change::Created);
    assert_all(&run(cluster, up.clone()).await, Change::Unchanged);
    let again = run(cluster, PlanRequest { dry_run: true, ..up.clone() }).await;
    assert_all(&again, Change::Unchanged);

    // Of a kind that is only known from discovery.
    let foreign = json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "theirs", "namespace": namespace},
    });
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases");
    let api = cluster.api().await;
    api.create(&leases, &foreign).await;
    let kept = run(cluster, PlanRequest { dry_run: true, ..down.clone() }).await;
    let failure = kept.target(&namespace, "main").unwrap().error.clone().unwrap();
    assert_eq!(failure.reason, "FOREIGN_CONTENTS", "{}", failure.message);
    assert!(failure.message.contains("leases"), "{}", failure.message);

    api.remove(&format!("{leases}/theirs")).await;
    let (gone, ()) = tokio::join!(run(cluster, down), finish(cluster, &namespace));
    assert_all(&gone, Change::Removed);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn recent_version_takes_a_design_up_and_down() {
    goes_up_and_down(ControlPlane::builder(), "v1.3").await;
}

#[tokio::test]
#[ignore = "builds an API server; .ci/release runs it"]
async fn newest_version_takes_a_design_up_and_down() {
    let tools = Toolbox::pinned(&[Tool::Etcd, Tool::KubeApiserver]).await.unwrap();
    goes_up_and_down(ControlPlane::builder().toolbox(tools), "v1.37").await;
}

#[tokio::test]
#[ignore = "builds an API server; .ci/release runs it"]
async fn oldest_version_takes_a_design_up_and_down() {
    goes_up_and_down(ControlPlane::builder().api_server(Tool::KubeApiserver127), "v1.27").await;
}

/// As before Kubernetes 1.26, or if the feature is switched off.
#[tokio::test]
#[ignore = "builds an API server; .ci/release runs it"]
async fn version_without_aggregated_discovery_takes_a_design_up_and_down() {
    let without = "--feature-gates=AggregatedDiscoveryEndpoint=false";
    goes_up_and_down(
        ControlPlane::builder().api_server(Tool::KubeApiserver127).flag(without),
        "v1.27",
    )
    .await;
}

#[tokio::test]
#[ignore = "builds an API server; .ci/release runs it"]
async fn version_in_between_takes_a_design_up_and_down() {
    goes_up_and_down(ControlPlane::builder().api_server(Tool::KubeApiserver130), "v1.30").await;
}
