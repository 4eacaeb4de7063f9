//! Admission control of an installation: policies that deny, and service accounts and priority
//! classes that appear with a delay.

mod webhook;

use std::sync::Arc;

use serde_json::json;
use switchyard_proto::v1::{Failure, Outcome, PlanRequest, RunOptions, Verdict};
use switchyard_tests::{
    client,
    harness::{
        control_planes::SharedPlane,
        design::Design,
        services::Services,
        wait::{LIMIT, eventually},
    },
    sandbox::{Cluster, ControlPlane, audit},
};

const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

async fn try_run(
    cluster: &Cluster,
    request: PlanRequest,
) -> Result<client::Outcome, tonic::Status> {
    let client = Services::shared().await.client().await;
    let access = vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];
    tokio::time::timeout(LIMIT, client.run(request, access)).await.expect("the run ends")
}

async fn run(cluster: &Cluster, request: PlanRequest) -> client::Outcome {
    try_run(cluster, request).await.expect("the run starts")
}

pub(super) fn deploy(design: &Design) -> PlanRequest {
    client::deploy(design.text(), &["main"])
}

#[track_caller]
fn failure(outcome: &client::Outcome, component: &str) -> Failure {
    let target =
        outcome.target(component, "main").unwrap_or_else(|| panic!("{:#?}", outcome.results));
    target.error.clone().unwrap_or_else(|| panic!("{target:#?}"))
}

/// Installs a policy that forbids this key in the ConfigMaps of a namespace.
async fn deny_key(cluster: &Cluster, namespace: &str, key: &str) {
    let name = format!("no-{namespace}");
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicy",
        "metadata": {"name": name},
        "spec": {
            "matchConstraints": {
                "resourceRules": [{
                    "apiGroups": [""],
                    "apiVersions": ["v1"],
                    "operations": ["CREATE", "UPDATE"],
                    "resources": ["configmaps"],
                }],
            },
            "validations": [{
                "expression": format!("!('{key}' in object.data)"),
                "message": "keep it simple",
            }],
        },
    });
    let binding = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": {"name": format!("{name}-binding")},
        "spec": {
            "policyName": name,
            "validationActions": ["Deny"],
            "matchResources": {
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            },
        },
    });
    cluster.api().await.create(&format!("{ADMISSION}/validatingadmissionpolicies"), &policy).await;
    cluster
        .api()
        .await
        .create(&format!("{ADMISSION}/validatingadmissionpolicybindings"), &binding)
        .await;
    let probe = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "probe"},
        "data": {key: "x"},
    });
    let path = format!("/api/v1/namespaces/{namespace}/configmaps?dryRun=All");
    eventually("the policy to be in force", async || {
        cluster.api().await.send("POST", &path, &probe).await.is_err()
    })
    .await;
}

/// The refusal names the policy, and is final.
#[tokio::test]
async fn policy_that_denies_is_named_with_its_binding_and_holds_back_dependents_alone() {
    let services = Services::shared().await;
    let cluster = services.sandbox().east();
    let namespace = cluster.namespace_for("denied").await.unwrap();
    deny_key(cluster, &namespace, "colour").await;
    let plain = format!("{{metadata: {{namespace: {namespace}}}, data: {{size: big}}}}");
    let design = Design::new()
        .config_map("denied", &namespace, &[])
        .component("behind", ("v1", "ConfigMap"), &["denied"], &plain)
        .component("beside", ("v1", "ConfigMap"), &[], &plain);
    for dry_run in [true, false] {
        let outcome = run(cluster, PlanRequest { dry_run, ..deploy(&design) }).await;
        let failure = failure(&outcome, "denied");
        assert_eq!(failure.reason, "POLICY_DENIED", "{}", failure.message);
        assert!(!failure.retryable);
        for text in
            [&format!("'no-{namespace}'"), &format!("'no-{namespace}-binding'"), "keep it simple"]
        {
            assert!(failure.message.contains(text), "`{text}` is missing in: {}", failure.message);
        }
        assert_eq!(outcome.outcomes()["beside"], Outcome::Succeeded);
        assert_eq!(outcome.target("denied", "main").unwrap().attempts, 1);
    }
    let outcome = run(cluster, deploy(&design)).await;
    assert_eq!(outcome.outcomes()["behind"], Outcome::Withheld);
}

/// Installs a policy that changes the value of the key `colour` in all ConfigMaps of a namespace.
async fn squash_colour(cluster: &Cluster, namespace: &str) {
    let name = format!("squash-{namespace}");
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "MutatingAdmissionPolicy",
        "metadata": {"name": name},
        "spec": {
            "matchConstraints": {
                "resourceRules": [{
                    "apiGroups": [""],
                    "apiVersions": ["v1"],
                    "operations": ["CREATE", "UPDATE"],
                    "resources": ["configmaps"],
                }],
            },
            "failurePolicy": "Fail",
            "reinvocationPolicy": "Never",
            "mutations": [{
                "patchType": "JSONPatch",
                "jsonPatch": {
                    "expression": "[JSONPatch{op: 'add', path: '/data/colour', value: 'grey'}]",
                },
            }],
        },
    });
    let binding = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "MutatingAdmissionPolicyBinding",
        "metadata": {"name": format!("{name}-binding")},
        "spec": {
            "policyName": name,
            "matchResources": {
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            },
        },
    });
    cluster.api().await.create(&format!("{ADMISSION}/mutatingadmissionpolicies"), &policy).await;
    cluster
        .api()
        .await
        .create(&format!("{ADMISSION}/mutatingadmissionpolicybindings"), &binding)
        .await;
    let probe = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "probe"},
        "data": {"a": "x"},
    });
    let path = format!("/api/v1/namespaces/{namespace}/configmaps?dryRun=All");
    let is_in_force = async || {
        cluster
            .api()
            .await
            .send("POST", &path, &probe)
            .await
            .is_ok_and(|made| made["data"]["colour"] == "grey")
    };
    eventually("the policy to be in force", is_in_force).await;
}

#[tokio::test]
#[ignore = "Kubernetes 1.34 does not serve MutatingAdmissionPolicy v1; .ci/release runs it"]
async fn fields_that_a_policy_rewrites_are_reported() {
    let services = Services::shared().await;
    let cluster = services.sandbox().east();
    let namespace = cluster.namespace_for("rewritten").await.unwrap();
    squash_colour(cluster, &namespace).await;
    let plain = format!("{{metadata: {{namespace: {namespace}}}, data: {{size: big}}}}");
    let design = Design::new().config_map("painted", &namespace, &[]).component(
        "plain",
        ("v1", "ConfigMap"),
        &[],
        &plain,
    );
    let reports = |report_altered| {
        let options = Some(RunOptions { report_altered, ..RunOptions::default() });
        PlanRequest { options, ..deploy(&design) }
    };
    for request in [PlanRequest { dry_run: true, ..deploy(&design) }, reports(true)] {
        let outcome = run(cluster, request).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded);
        let painted = outcome.target("painted", "main").unwrap();
        let reported: Vec<_> =
            painted.altered.iter().map(|diff| (&*diff.path, &*diff.before, &*diff.after)).collect();
        assert_eq!(reported, [("data.colour", "\"blue\"", "\"grey\"")]);
        assert!(
            painted.warnings.iter().any(|warning| warning.contains("data.colour")),
            "{:?}",
            painted.warnings
        );
        // An added field is not a contradiction.
        assert!(outcome.target("plain", "main").unwrap().altered.is_empty());
    }
    assert!(run(cluster, reports(false)).await.targets().all(|target| target.altered.is_empty()));
}

/// Returns a pod that uses an account.
fn pod(namespace: &str, account: &str, more: &str) -> String {
    format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{serviceAccountName: {account}, \
         containers: [{{name: app, image: app}}]{more}}}}}"
    )
}

/// Returns a cluster whose pods need a service account, and in which no controller creates one.
async fn without_default_accounts() -> Arc<ControlPlane> {
    static PLANE: SharedPlane = SharedPlane::new();
    PLANE.get(ControlPlane::builder().service_accounts().audit()).await
}

async fn create_default_account(cluster: &Cluster, namespace: &str) {
    let account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}});
    let accounts = format!("/api/v1/namespaces/{namespace}/serviceaccounts");
    cluster.api().await.create(&accounts, &account).await;
}

/// In a new namespace, the account `default` appears shortly after the first pod.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn pod_waits_for_the_account_that_a_controller_is_about_to_make() {
    let control_plane = without_default_accounts().await;
    let cluster = control_plane.first();
    let namespace = cluster.namespace_for("account").await.unwrap();
    let design =
        Design::new().component("pod", ("v1", "Pod"), &[], &pod(&namespace, "default", ""));
    let comes_late = async {
        // Done by a controller manager, with a delay.
        let refused =
            |event: &audit::Event| event.is_about("pods", &namespace) && event.code() == 403;
        cluster.audit_has(LIMIT, refused).await.unwrap();
        create_default_account(cluster, &namespace).await;
    };
    let (outcome, ()) = tokio::join!(run(cluster, deploy(&design)), comes_late);
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
    assert!(outcome.target("pod", "main").unwrap().attempts > 1);

    // If it never appears, it is the reported reason.
    let never = Design::new().component("lost", ("v1", "Pod"), &[], &pod(&namespace, "nobody", ""));
    let outcome = run(cluster, deploy(&never)).await;
    let failure = failure(&outcome, "lost");
    assert_eq!(failure.reason, "NOT_FOUND", "{}", failure.message);
    assert!(
        failure.message.contains(r#"serviceaccount "nobody" not found"#),
        "{}",
        failure.message
    );
}

/// The objects that a pod names are in the design, without a declared dependency; the order of the
/// writes does not matter.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn pod_waits_for_the_account_and_the_priority_that_its_design_brings() {
    let control_plane = without_default_accounts().await;
    let cluster = control_plane.first();
    let namespace = cluster.namespace_for("beside").await.unwrap();
    let in_namespace = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design = Design::new()
        .component("by-account", ("v1", "Pod"), &[], &pod(&namespace, "mine", ""))
        .component(
            "by-priority",
            ("v1", "Pod"),
            &[],
            &pod(&namespace, "mine", ", priorityClassName: high"),
        )
        .config_map("first", &namespace, &[])
        .config_map("second", &namespace, &["first"])
        .component("mine", ("v1", "ServiceAccount"), &["second"], &in_namespace)
        .component("high", ("scheduling.k8s.io/v1", "PriorityClass"), &["second"], "{value: 1000}");
    let dry_run =
        async |design| run(cluster, PlanRequest { dry_run: true, ..deploy(design) }).await;

    // A dry run tries these pods with the account `default`, which this cluster lacks so far.
    let dry = dry_run(&design).await;
    for name in ["by-account", "by-priority"] {
        assert_eq!(dry.outcomes()[name], Outcome::Indeterminate, "{:#?}", dry.result(name));
        let message = failure(&dry, name).message;
        assert!(message.contains("is created by object"), "{message}");
    }

    create_default_account(cluster, &namespace).await;
    let dry = dry_run(&design).await;
    assert_eq!(dry.verdict(), Verdict::Succeeded, "{:#?}", dry.results);
    assert_eq!(
        dry.target("by-priority", "main").unwrap().warnings,
        ["tried without its ServiceAccount and PriorityClass, because the run creates that first"]
    );

    let invalid = pod(&namespace, "mine", ", activeDeadlineSeconds: -1");
    let with_invalid_pod = Design::new()
        .component("mine", ("v1", "ServiceAccount"), &[], &in_namespace)
        .component("invalid", ("v1", "Pod"), &[], &invalid);
    assert_eq!(failure(&dry_run(&with_invalid_pod).await, "invalid").reason, "INVALID");

    let outcome = run(cluster, deploy(&design)).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
}
