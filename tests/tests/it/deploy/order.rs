//! The order of writes, and writes that must not happen.

use std::time::Duration;

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Verdict};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Proxy, Rule},
    harness::{
        controllers::reconcile,
        design::design,
        objects::{PVC, image, in_shop, object, path, with, workload},
        outcomes::{changed, left_overs},
        request::manifests,
        team::Team,
        testbed::Testbed,
        wait::eventually,
    },
};
use tokio::time::sleep;

/// Returns a rule by which the API server refuses the ConfigMap `settings` as invalid.
fn invalid_settings() -> Rule {
    Rule::patch("/configmaps/settings", Fault::Respond(Canned::recorded("key of a ConfigMap")))
}

/// Without the account, Kubernetes deletes the Secret instead of filling it.
#[tokio::test(start_paused = true)]
async fn token_secret_is_written_after_its_account() {
    let testbed = Testbed::in_memory().await;
    let token = with(&in_shop("Secret", "token"), "type", "kubernetes.io/service-account-token");
    let annotations = json!({"kubernetes.io/service-account.name": "robot"});
    let token = with(&token, "metadata annotations", annotations);
    let delay = Duration::from_secs(2);
    testbed.east.add(Rule::patch("/serviceaccounts/robot", Fault::Delay(delay)));

    let request = manifests(&[&token, &in_shop("ServiceAccount", "robot")]);
    let outcome = testbed.run_design(request.0).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    let seen = testbed.east.seen();
    let sent = |end| seen.iter().find(|seen| seen.is_apply_of(end)).unwrap().at;
    assert!(sent("/secrets/token") > sent("/serviceaccounts/robot") + delay);
}

#[tokio::test]
async fn workload_is_withheld_if_its_config_map_is_refused_unless_that_is_optional() {
    let team = Team::scripted_with_controllers().await;
    let config = team.object("ConfigMap", "settings");
    let web = team.object("Deployment", "web");
    team.run_with("deploy", &[&config, &workload(&web, "v1", &[&config])]).await.ends(0, &[]);
    team.proxy().add(invalid_settings());
    let broken = with(&config, "data", json!({"no such key!": ""}));
    let mut next = workload(&web, "v2", &[&config]);
    team.run_with("deploy", &[&next, &broken])
        .await
        .ends(4, &["withheld because of ConfigMap", "failed, untouched"]);
    assert_eq!(image(&team.stored(&web).unwrap()), "v1");

    next["spec"]["template"]["spec"]["volumes"][0]["configMap"]["optional"] = true.into();
    team.run_with("deploy", &[&next, &broken]).await.ends(4, &["failed, partly changed"]);
    assert_eq!(image(&team.stored(&web).unwrap()), "v2");
}

#[tokio::test(start_paused = true)]
async fn in_a_meshery_design_a_refused_config_map_withholds_nothing() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(invalid_settings());
    let settings = in_shop("ConfigMap", "settings");
    let web = workload(&in_shop("Deployment", "web"), "v1", &[&settings]);

    let design = design("shop", &[&web, &settings]);
    let outcome = testbed.run_design(client::deploy(design.to_string(), &["east"])).await;

    assert_eq!(outcome.verdict(), Verdict::Partial, "{:#?}", outcome.summary);
    assert!(testbed.east.scripted().get(&path(&web)).is_some());
}

/// Any other webhook is given up after 30 s.
#[tokio::test(start_paused = true)]
async fn write_waits_for_a_webhook_of_the_same_manifests() {
    let testbed = Testbed::in_memory().await;
    let service = with(&in_shop("Service", "hook"), "spec ports", json!([{"port": 443}]));
    let message =
        r#"failed calling webhook "a.test": Post "https://hook.shop.svc:443/": no endpoints"#;
    let refusal = Canned::refusal(500, "InternalError", message, json!(null)).retry_after(8);
    testbed.east.add(Rule::patch("/configmaps/checked", Fault::Respond(refusal)).times(4));
    let request = manifests(&[&service, &in_shop("ConfigMap", "checked")])
        .options(|options| options.step_timeout = Duration::from_secs(120).try_into().ok());

    let outcome = testbed.run_design(request.0).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(testbed.east.applies("/configmaps/checked"), 5);
}

#[tokio::test(start_paused = true)]
async fn webhook_configuration_does_not_wait_until_its_operator_is_ready() {
    let testbed = Testbed::with_controllers().await;
    let cluster = testbed.east.scripted();
    let operator = workload(&in_shop("Deployment", "operator"), "never", &[]);
    let hook = object("ValidatingWebhookConfiguration", "hook", "");
    let hook = with(&hook, "apiVersion", "admissionregistration.k8s.io/v1");
    let request = manifests(&[&operator, &hook]).options(|options| options.require_ready = true);
    let start_operator = async {
        eventually("the hook", async || cluster.get(&path(&hook)).is_some()).await;
        cluster.edit(&path(&operator), |operator| {
            operator["spec"]["template"]["spec"]["containers"][0]["image"] = "v1".into();
            reconcile(operator);
        });
    };

    let (outcome, ()) = tokio::join!(testbed.run_design(request.0), start_operator);

    assert_eq!((outcome.verdict(), changed(&outcome, Change::Created)), (Verdict::Succeeded, 2));
}

#[tokio::test]
async fn create_only_counts_on_the_live_object() {
    let team = Team::scripted_with_controllers().await;
    let secret = |password: &str| with(&team.object("Secret", "db"), "data password", password);
    team.run_with("deploy", &[&secret("b2xk")]).await.ends(0, &[]);
    team.edit_stored(&secret(""), |secret| {
        secret["metadata"]["annotations"]["switchyard.dev/apply"] = "create-only".into();
    });
    team.run_with("deploy", &[&secret("bmV3")]).await.ends(0, &["1 unchanged"]);
    assert_eq!(team.stored(&secret("")).unwrap()["data"]["password"], "b2xk");
}

#[tokio::test]
async fn owner_of_a_bound_claim_is_recreated_only_if_its_data_may_be_deleted() {
    let team = Team::new("recreate-owner").await;
    let rule = json!([{"rule": "self == oldSelf", "message": "size is immutable"}]);
    let crd = team.crd(json!({"size": {"type": "integer", "x-kubernetes-validations": rule}}));
    let database = |size: u32| with(&team.object("Widget", "db"), "spec size", size);
    team.run_with("deploy", &[&crd, &database(1)]).await.ends(0, &[]);
    let uid = team.live(&database(1)).await["metadata"]["uid"].clone();
    let owner = json!([{
        "apiVersion": database(1)["apiVersion"],
        "kind": "Widget",
        "name": "db",
        "uid": uid,
    }]);
    let claim = with(&team.object(PVC, "data"), "spec volumeName", &*team.id);
    let between = team.object("ConfigMap", "between");
    let between =
        team.api.restore(&with(&between, "metadata ownerReferences", owner.clone())).await.unwrap();
    let via = json!([{
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "name": "between",
        "uid": between["metadata"]["uid"],
    }]);
    team.api.restore(&with(&claim, "metadata ownerReferences", via)).await.unwrap();

    let proxy = Proxy::before(team.cluster()).await.unwrap();
    proxy.add(Rule::get(
        "/configmaps",
        Fault::Respond(Canned::refusal(403, "Forbidden", "no", json!(null))),
    ));
    team.user.write("narrow", &proxy.kubeconfig().to_string());
    let narrow = format!("deploy --recreate-immutable --kubeconfig narrow -n {}", team.id);
    team.run_with(&narrow, &[&crd, &database(2)])
        .await
        .ends(4, &["whose owners could not be checked", "between"]);
    team.run_with("deploy --recreate-immutable", &[&crd, &database(2)])
        .await
        .ends(4, &["it owns volumes with data", "data"]);

    team.api.edit(&claim, json!({"ownerReferences": owner})).await;
    for arguments in ["deploy --recreate-immutable --dry-run", "deploy --recreate-immutable"] {
        team.run_with(arguments, &[&crd, &database(2)])
            .await
            .ends(4, &["it owns volumes with data", "data"]);
    }
    assert_eq!(team.live(&database(1)).await["metadata"]["uid"], uid);
    let asked = with(&database(2), "metadata annotations switchyard.dev/on-immutable", "recreate");
    team.run_with("deploy", &[&crd, &asked]).await.ends(4, &["only with --delete-data"]);
    team.run_with("deploy --delete-data", &[&crd, &asked]).await.ends(0, &["Data was deleted"]);
    assert_eq!(team.live(&asked).await["spec"]["size"], 2);
}

#[tokio::test]
async fn renamed_service_gets_its_node_port_in_a_prune() {
    let team = Team::new("node-port").await;
    let service = |name, port| {
        with(&team.object("Service", name), "spec", json!({"type": "NodePort", "ports": [port]}))
    };
    let config = team.object("ConfigMap", "c");
    let old = service("old", json!({"port": 80}));
    team.run_with("deploy", &[&config, &old]).await.ends(0, &[]);
    let port = team.live(&old).await["spec"]["ports"][0]["nodePort"].clone();
    let new = service("new", json!({"port": 80, "nodePort": port}));
    for arguments in ["deploy", "deploy --prune --atomic"] {
        team.run_with(arguments, &[&config, &new])
            .await
            .ends(4, &[&format!("Service {}/old", team.id), "with a prune"]);
    }
    team.api.edit(&old, json!({"annotations": {"helm.sh/resource-policy": "keep"}})).await;
    for arguments in ["deploy --prune --dry-run", "deploy --prune"] {
        team.run_with(arguments, &[&config, &new])
            .await
            .ends(4, &["needs the node port", "helm.sh/resource-policy"]);
    }
    team.api.edit(&old, json!({"annotations": {"helm.sh/resource-policy": null}})).await;
    team.run_with("deploy --prune --dry-run", &[&config, &new])
        .await
        .ends(0, &["1 to create", "1 to DELETE"]);
    assert!(team.api.has(&old).await);
    team.run_with("deploy --prune", &[&config, &new]).await.ends(0, &["1 created", "1 deleted"]);
    assert_eq!(team.live(&new).await["spec"]["ports"][0]["nodePort"], port);
}

/// The API server frees a node port some time after its Service is gone. The proxy makes that time
/// last for one more write.
#[tokio::test]
async fn renamed_or_recreated_service_is_written_although_its_node_port_is_freed_late() {
    let team = Team::new("late-port").await;
    let service = |name, class, ports: &Value| {
        let spec = json!({"type": "LoadBalancer", "loadBalancerClass": class, "ports": ports});
        with(&team.object("Service", name), "spec", spec)
    };
    let config = team.object("ConfigMap", "c");
    let old = service("old", "example.com/a", &json!([{"port": 80}]));
    team.run_with("deploy", &[&config, &old]).await.ends(0, &[]);
    let ports = team.live(&old).await["spec"]["ports"].take();
    let proxy = Proxy::before(team.cluster()).await.unwrap();
    team.user.write(".kube/config", &proxy.kubeconfig().to_string());
    let message = r#"Service "new" is invalid: spec.ports[0].nodePort: Invalid value: 1: provided port is already allocated"#;

    for (arguments, class) in
        [("deploy --prune", "example.com/a"), ("deploy --recreate-immutable", "example.com/b")]
    {
        let taken = Fault::Respond(Canned::refusal(422, "Invalid", message, json!(null)));
        proxy.add(Rule::patch("/services/new", taken).after(1).times(1));
        proxy.forget();
        let new = service("new", class, &ports);
        team.run_with(arguments, &[&config, &new]).await.ends(0, &[]);
        assert_eq!(proxy.applies("/services/new"), 3, "{arguments}");
        let spec = team.live(&new).await["spec"].take();
        assert_eq!((&spec["ports"], &spec["loadBalancerClass"]), (&ports, &json!(class)));
    }
}

#[tokio::test(start_paused = true)]
async fn renamed_service_is_written_although_the_former_one_takes_long_to_go() {
    let testbed = Testbed::in_memory().await;
    let cluster = testbed.east.scripted();
    let spec = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30123}]});
    let [old, new] =
        ["old", "new"].map(|name| with(&in_shop("Service", name), "spec", spec.clone()));
    let config = in_shop("ConfigMap", "c");
    assert_eq!(
        testbed.run_design(manifests(&[&config, &old]).0).await.verdict(),
        Verdict::Succeeded
    );
    let finalizers = json!(["example.com/load-balancer"]);
    cluster.edit(&path(&old), |old| old["metadata"]["finalizers"] = finalizers);
    let taken = Fault::Respond(Canned::recorded("node port is taken"));
    testbed.east.add(Rule::patch("/services/new", taken));

    let load_balancer = async {
        let is_terminating = |old: Value| old["metadata"]["deletionTimestamp"].is_string();
        eventually("the deletion of the old object", async || {
            cluster.get(&path(&old)).is_some_and(is_terminating)
        })
        .await;
        // Longer than other refusals are retried.
        sleep(Duration::from_secs(40)).await;
        cluster.edit(&path(&old), |old| old["metadata"]["finalizers"] = json!([]));
        testbed.east.clear();
    };
    let request = manifests(&[&config, &new]).prune();
    let (outcome, ()) = tokio::join!(testbed.run_design(request.0), load_balancer);

    assert_eq!((outcome.verdict(), changed(&outcome, Change::Created)), (Verdict::Succeeded, 1));
    let pruned: Vec<_> = left_overs(&outcome).map(|left_over| left_over.change()).collect();
    assert_eq!(pruned, [Change::Removed]);
    assert_eq!(cluster.get(&path(&new)).unwrap()["spec"], spec);
}

#[tokio::test]
async fn run_is_refused_if_a_quota_refuses_its_lease() {
    let team = Team::scripted_with_controllers().await;
    let message = r#"leases.coordination.k8s.io "a" is forbidden: exceeded quota: few, requested: count/leases=1"#;
    let refusal = Fault::Respond(Canned::refusal(403, "Forbidden", message, json!(null)));
    team.proxy().add(
        Rule::any("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases", refusal).whole(),
    );
    let config = team.object("ConfigMap", "c");
    team.run_with("deploy", &[&config]).await.ends(3, &[]).notes(&["ResourceQuota few"]);
    assert!(!team.is_stored(&config));
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn preview_and_run_agree_on_new_fields_nulls_and_emptied_values_of_a_custom_resource() {
    let team = Team::new("empty-values").await;
    let mut fields = json!({
        "budget": {"type": "object", "properties": {"least": {"type": "integer"}}},
        "tags": {"type": "array", "items": {"type": "string"}},
        "free": {"type": "string", "nullable": true},
    });
    let widget = |spec: Value| with(&team.object("Widget", "w"), "spec", spec);
    let mut crd = team.crd(fields.clone());
    for (spec, stored) in [
        (json!({"tags": null, "free": null}), json!({"free": null})),
        (json!({"budget": {"least": 1}, "tags": ["a"]}), Value::Null),
        (json!({"budget": {}, "tags": []}), Value::Null),
        (json!({"budget": null, "tier": "gold"}), json!({"tier": "gold"})),
    ] {
        if spec["tier"].is_string() {
            fields["tier"] = json!({"type": "string"});
            crd = team.crd(fields.clone());
            let wrong = widget(json!({"tier": 1}));
            team.run_with("deploy --dry-run", &[&crd, &wrong])
                .await
                .ends(4, &["does not match the schema"]);
        }
        let wanted = widget(spec.clone());
        team.run_with("deploy --dry-run", &[&crd, &wanted]).await.ends(0, &[" to c"]);
        team.run_with("deploy", &[&crd, &wanted]).await.ends(0, &[]);
        assert_eq!(team.live(&wanted).await["spec"], if stored.is_null() { spec } else { stored });
        team.run_with("deploy", &[&crd, &wanted]).await.ends(0, &["2 unchanged"]);
    }
}
