//! The order of writes, and writes that must not happen.

use serde_json::{Value, json};
use switchyard_proto::v1::Verdict;
use switchyard_tests::fault::{Canned, Fault, Proxy, Rule};

use super::{Case, PVC, image, workload};
use crate::deletion::{Request, design, until, with};

#[tokio::test]
async fn token_secret_is_written_after_its_account() {
    let case = Case::new("token").await;
    let token =
        with(&case.object("Secret", "token"), "type", "kubernetes.io/service-account-token");
    let token = with(
        &token,
        "metadata annotations",
        json!({"kubernetes.io/service-account.name": "robot"}),
    );
    let proxy = Proxy::before(case.cluster).await.unwrap();
    proxy.add(Rule::patch(
        "/serviceaccounts/robot",
        Fault::Delay(std::time::Duration::from_secs(2)),
    ));
    case.user.write(".kube/config", &proxy.kubeconfig().to_string());
    case.run(&format!("deploy -n {}", case.id), &[&token, &case.object("ServiceAccount", "robot")])
        .await
        .ends(0, &[]);
    // Without the account, Kubernetes deletes the Secret instead of filling it.
    until(async || case.live(&token).await["data"]["token"].is_string()).await;
}

#[tokio::test]
async fn workload_is_withheld_if_its_config_map_is_refused_unless_that_is_optional() {
    let case = Case::new("refused-config").await;
    let config = case.object("ConfigMap", "settings");
    let web = case.object("Deployment", "web");
    case.run("deploy", &[&config, &workload(&web, "v1", &[&config])]).await.ends(0, &[]);
    let broken = with(&config, "data", json!({"no such key!": ""}));
    let mut next = workload(&web, "v2", &[&config]);
    case.run("deploy", &[&next, &broken])
        .await
        .ends(4, &["withheld because of ConfigMap", "failed, untouched"]);
    assert_eq!(image(&case.live(&web).await), "v1");

    next["spec"]["template"]["spec"]["volumes"][0]["configMap"]["optional"] = true.into();
    case.run("deploy", &[&next, &broken]).await.ends(4, &["failed, partly changed"]);
    assert_eq!(image(&case.live(&web).await), "v2");
}

#[tokio::test]
async fn in_a_meshery_design_a_refused_config_map_withholds_nothing() {
    let case = Case::new("refused-in-design").await;
    let broken = with(&case.object("ConfigMap", "settings"), "data", json!({"no such key!": ""}));
    let web = workload(&case.object("Deployment", "web"), "v1", &[&broken]);
    Request::of(&design(&case.id, &[&web, &broken])).run(Verdict::Partial).await;
    assert!(case.api.has(&web).await);
}

/// Any other webhook is given up after 30 s.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn write_waits_for_a_webhook_of_the_same_manifests() {
    let case = Case::new("own-webhook").await;
    let service = case.object("Service", "hook");
    let config = case.object("ConfigMap", "checked");
    let proxy = Proxy::before(case.cluster).await.unwrap();
    let message = format!(
        r#"failed calling webhook "a.test": Post "https://hook.{}.svc:443/": no endpoints"#,
        case.id
    );
    let refusal = Canned::refusal(500, "InternalError", &message, json!(null)).retry_after(8);
    proxy.add(Rule::patch("/configmaps/checked", Fault::Respond(refusal)).times(4));
    case.user.write(".kube/config", &proxy.kubeconfig().to_string());
    case.run(
        "deploy --timeout 2m",
        &[&with(&service, "spec ports", json!([{"port": 443}])), &config],
    )
    .await
    .ends(0, &[]);
    assert_eq!(proxy.applies("/configmaps/checked"), 5);
}

#[tokio::test]
async fn webhook_configuration_does_not_wait_until_its_operator_is_ready() {
    let case = Case::new("operator-hook").await;
    let operator = workload(&case.object("Deployment", "operator"), "never", &[]);
    let hook = case.cluster_scoped("ValidatingWebhookConfiguration");
    let hook = with(&hook, "apiVersion", "admissionregistration.k8s.io/v1");
    let going = case.start("deploy --wait --timeout 10m", &[&operator, &hook]).await;
    until(async || case.api.has(&hook).await).await;
    case.api
        .patch(&operator, &json!({"spec": {"template": {"spec": {"nodeSelector": null}}}}))
        .await
        .unwrap();
    going.end().await.ends(0, &["2 created"]);
}

#[tokio::test]
async fn create_only_counts_on_the_live_object() {
    let case = Case::new("live-create-only").await;
    let secret = |password: &str| with(&case.object("Secret", "db"), "data password", password);
    case.run("deploy", &[&secret("b2xk")]).await.ends(0, &[]);
    case.api
        .edit(&secret(""), json!({"annotations": {"switchyard.dev/apply": "create-only"}}))
        .await;
    case.run("deploy", &[&secret("bmV3")]).await.ends(0, &["1 unchanged"]);
    assert_eq!(case.live(&secret("")).await["data"]["password"], "b2xk");
}

#[tokio::test]
async fn owner_of_a_claim_is_recreated_only_by_its_own_annotation() {
    let case = Case::new("recreate-owner").await;
    let rule = json!([{"rule": "self == oldSelf", "message": "size is immutable"}]);
    let crd = case.crd(json!({"size": {"type": "integer", "x-kubernetes-validations": rule}}));
    let database = |size: u32| with(&case.object("Widget", "db"), "spec size", size);
    case.run("deploy", &[&crd, &database(1)]).await.ends(0, &[]);
    let uid = case.live(&database(1)).await["metadata"]["uid"].clone();
    let owner = json!([{
        "apiVersion": database(1)["apiVersion"],
        "kind": "Widget",
        "name": "db",
        "uid": uid,
    }]);
    let claim = case.object(PVC, "data");
    let between = case.object("ConfigMap", "between");
    let between =
        case.api.restore(&with(&between, "metadata ownerReferences", owner.clone())).await.unwrap();
    let via = json!([{
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "name": "between",
        "uid": between["metadata"]["uid"],
    }]);
    case.api.restore(&with(&claim, "metadata ownerReferences", via)).await.unwrap();

    let proxy = Proxy::before(case.cluster).await.unwrap();
    proxy.add(Rule::get(
        "/configmaps/between",
        Fault::Respond(Canned::refusal(403, "Forbidden", "no", json!(null))),
    ));
    case.user.write("narrow", &proxy.kubeconfig().to_string());
    let narrow = format!("deploy --recreate-immutable --kubeconfig narrow -n {}", case.id);
    case.run(&narrow, &[&crd, &database(2)])
        .await
        .ends(4, &["may own PersistentVolumeClaims", "between"]);
    case.run("deploy --recreate-immutable", &[&crd, &database(2)])
        .await
        .ends(4, &["that it owns", "data"]);

    case.api.edit(&claim, json!({"ownerReferences": owner})).await;
    for arguments in ["deploy --recreate-immutable --dry-run", "deploy --recreate-immutable"] {
        case.run(arguments, &[&crd, &database(2)])
            .await
            .ends(4, &["PersistentVolumeClaims that it owns", "data"]);
    }
    assert_eq!(case.live(&database(1)).await["metadata"]["uid"], uid);
    let asked = with(&database(2), "metadata annotations switchyard.dev/on-immutable", "recreate");
    case.run("deploy", &[&crd, &asked]).await.ends(0, &[]);
    assert_eq!(case.live(&asked).await["spec"]["size"], 2);
}

#[tokio::test]
async fn renamed_service_gets_its_node_port_in_a_prune() {
    let case = Case::new("node-port").await;
    let service = |name, port| {
        with(&case.object("Service", name), "spec", json!({"type": "NodePort", "ports": [port]}))
    };
    let config = case.object("ConfigMap", "c");
    let old = service("old", json!({"port": 80}));
    case.run("deploy", &[&config, &old]).await.ends(0, &[]);
    let port = case.live(&old).await["spec"]["ports"][0]["nodePort"].clone();
    let new = service("new", json!({"port": 80, "nodePort": port}));
    for arguments in ["deploy", "deploy --prune --atomic"] {
        case.run(arguments, &[&config, &new])
            .await
            .ends(4, &[&format!("Service {}/old", case.id), "with a prune"]);
    }
    case.api.edit(&old, json!({"annotations": {"helm.sh/resource-policy": "keep"}})).await;
    for arguments in ["deploy --prune --dry-run", "deploy --prune"] {
        case.run(arguments, &[&config, &new])
            .await
            .ends(4, &["needs the node port", "helm.sh/resource-policy"]);
    }
    case.api.edit(&old, json!({"annotations": {"helm.sh/resource-policy": null}})).await;
    case.run("deploy --prune --dry-run", &[&config, &new])
        .await
        .ends(0, &["1 to create", "1 to DELETE"]);
    assert!(case.api.has(&old).await);
    case.run("deploy --prune", &[&config, &new]).await.ends(0, &["1 created", "1 deleted"]);
    assert_eq!(case.live(&new).await["spec"]["ports"][0]["nodePort"], port);
}

/// The API server frees a node port some time after its Service is gone. The proxy makes that time
/// last for one more write.
#[tokio::test]
async fn renamed_or_recreated_service_is_written_although_its_node_port_is_freed_late() {
    let case = Case::new("late-port").await;
    let service = |name, class, ports: &Value| {
        let spec = json!({"type": "LoadBalancer", "loadBalancerClass": class, "ports": ports});
        with(&case.object("Service", name), "spec", spec)
    };
    let config = case.object("ConfigMap", "c");
    let old = service("old", "example.com/a", &json!([{"port": 80}]));
    case.run("deploy", &[&config, &old]).await.ends(0, &[]);
    let ports = case.live(&old).await["spec"]["ports"].take();
    let proxy = Proxy::before(case.cluster).await.unwrap();
    case.user.write(".kube/config", &proxy.kubeconfig().to_string());
    let message = r#"Service "new" is invalid: spec.ports[0].nodePort: Invalid value: 1: provided port is already allocated"#;

    for (arguments, class) in
        [("deploy --prune", "example.com/a"), ("deploy --recreate-immutable", "example.com/b")]
    {
        let taken = Fault::Respond(Canned::refusal(422, "Invalid", message, json!(null)));
        proxy.add(Rule::patch("/services/new", taken).after(1).times(1));
        proxy.forget();
        let new = service("new", class, &ports);
        case.run(arguments, &[&config, &new]).await.ends(0, &[]);
        assert_eq!(proxy.applies("/services/new"), 3, "{arguments}");
        let spec = case.live(&new).await["spec"].take();
        assert_eq!((&spec["ports"], &spec["loadBalancerClass"]), (&ports, &json!(class)));
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn renamed_service_is_written_although_the_former_one_takes_long_to_go() {
    let case = Case::new("slow-balancer").await;
    let old = with(
        &case.object("Service", "old"),
        "spec",
        json!({"type": "NodePort", "ports": [{"port": 80}]}),
    );
    let config = case.object("ConfigMap", "c");
    case.run("deploy", &[&config, &old]).await.ends(0, &[]);
    let ports = case.live(&old).await["spec"]["ports"].take();
    let new =
        with(&case.object("Service", "new"), "spec", json!({"type": "NodePort", "ports": ports}));
    case.api.edit(&old, json!({"finalizers": ["example.com/load-balancer"]})).await;

    let going = case.start("deploy --prune --timeout 5m", &[&config, &new]).await;
    until(async || case.live(&old).await["metadata"]["deletionTimestamp"].is_string()).await;
    // Longer than other refusals are retried.
    tokio::time::sleep(std::time::Duration::from_secs(11)).await;
    case.api.edit(&old, json!({"finalizers": null})).await;

    going.end().await.ends(0, &["1 created", "1 deleted"]);
    assert_eq!(case.live(&new).await["spec"]["ports"], ports);
}

#[tokio::test]
async fn run_is_refused_if_a_quota_refuses_its_lease() {
    let case = Case::new("lease-quota").await;
    let proxy = Proxy::before(case.cluster).await.unwrap();
    let message = r#"leases.coordination.k8s.io "a" is forbidden: exceeded quota: few, requested: count/leases=1"#;
    let refusal = Fault::Respond(Canned::refusal(403, "Forbidden", message, json!(null)));
    proxy.add(
        Rule::any("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases", refusal).whole(),
    );
    case.user.write(".kube/config", &proxy.kubeconfig().to_string());
    let config = case.object("ConfigMap", "c");
    case.run("deploy", &[&config]).await.ends(3, &[]).notes(&["ResourceQuota few"]);
    assert!(!case.api.has(&config).await);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn preview_and_run_agree_on_new_fields_nulls_and_emptied_values_of_a_custom_resource() {
    let case = Case::new("empty-values").await;
    let mut fields = json!({
        "budget": {"type": "object", "properties": {"least": {"type": "integer"}}},
        "tags": {"type": "array", "items": {"type": "string"}},
        "free": {"type": "string", "nullable": true},
    });
    let widget = |spec: Value| with(&case.object("Widget", "w"), "spec", spec);
    let mut crd = case.crd(fields.clone());
    for (spec, stored) in [
        (json!({"tags": null, "free": null}), json!({"free": null})),
        (json!({"budget": {"least": 1}, "tags": ["a"]}), Value::Null),
        (json!({"budget": {}, "tags": []}), Value::Null),
        (json!({"budget": null, "tier": "gold"}), json!({"tier": "gold"})),
    ] {
        if spec["tier"].is_string() {
            fields["tier"] = json!({"type": "string"});
            crd = case.crd(fields.clone());
            let wrong = widget(json!({"tier": 1}));
            case.run("deploy --dry-run", &[&crd, &wrong])
                .await
                .ends(4, &["does not match the schema"]);
        }
        let wanted = widget(spec.clone());
        case.run("deploy --dry-run", &[&crd, &wanted]).await.ends(0, &[" to c"]);
        case.run("deploy", &[&crd, &wanted]).await.ends(0, &[]);
        assert_eq!(case.live(&wanted).await["spec"], if stored.is_null() { spec } else { stored });
        case.run("deploy", &[&crd, &wanted]).await.ends(0, &["2 unchanged"]);
    }
}
