//! The order of deletions, and deletions that must not happen.

use serde_json::json;
use switchyard_proto::v1::{Change, Design, Files, OnFailure, Verdict, design::Source};
use switchyard_tests::{
    client::Outcome,
    fault::{Fault, Proxy, Rule},
    harness::{
        objects::{CRD, FINALIZER, PVC, RBAC, in_shop, object, path, with, workload},
        outcomes::{changed, left_overs},
        request::manifests,
        team::Team,
        testbed::Testbed,
        wait::eventually,
    },
    sandbox::Cluster,
};

#[tokio::test]
async fn old_config_map_is_pruned_once_its_last_pod_has_gone() {
    let team = Team::new("hashed").await;
    let proxy = Proxy::before(team.cluster()).await.unwrap();
    team.user.write(".kube/config", &proxy.kubeconfig().to_string());
    let web = team.object("Deployment", "web");
    let [old, new] = ["h1", "h2"].map(|name| team.object("ConfigMap", name));
    let first = [&old, &workload(&web, "v1", &[&old])];
    for _ in 0..2 {
        team.run_with("deploy --wait --prune", &first).await.ends(0, &[]);
        proxy.forget();
    }
    team.run_with("deploy --prune", &first).await.ends(0, &["2 unchanged"]);
    assert_eq!(
        proxy.count(|seen| seen.path.ends_with("/pods") && !seen.query.contains("labelSelector")),
        0
    );

    team.run_with("deploy --prune", &[&new, &workload(&web, "never", &[&new])])
        .await
        .ends(0, &["h1", "web-"]);
    assert!(team.api.has(&old).await);
    team.run_with("deploy --prune --wait", &[&new, &workload(&web, "v2", &[&new])])
        .await
        .ends(0, &["1 deleted"]);
    assert!(!team.api.has(&old).await);
}

#[tokio::test]
async fn volume_of_a_kept_claim_stays() {
    let team = Team::new("kept-volume").await;
    let spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "hostPath": {"path": "/data"},
    });
    let volume = with(&team.cluster_scoped("PersistentVolume"), "spec", spec);
    let claim = with(&team.object(PVC, "data"), "spec volumeName", &*team.id);
    let claim = with(&claim, "metadata annotations switchyard.dev/keep", "true");
    team.run_with("deploy", &[&volume, &claim]).await.ends(0, &[]);
    for files in [&[&volume, &claim][..], &[]] {
        team.run_with("undeploy", files).await.ends(0, &["2 kept"]);
        assert!(team.api.has(&volume).await);
    }
}

#[tokio::test(start_paused = true)]
async fn operator_goes_after_its_resource_and_stays_if_that_does_not_go() {
    let testbed = Testbed::with_controllers().await;
    let cluster = testbed.east.scripted();
    let widget = with(&in_shop("Widget", "one"), "metadata finalizers", json!([FINALIZER]));
    let account = in_shop("ServiceAccount", "operator");
    let operator = in_shop("Deployment", "operator");
    let operator = with(&operator, "spec template spec serviceAccountName", "operator");
    let all = [&object(CRD, "", "shop"), &widget, &account, &operator];
    assert_eq!(testbed.run_design(manifests(&all).0).await.verdict(), Verdict::Succeeded);

    let mut by_name = manifests(&[]).prune().options(|options| options.allow_prune_all = true);
    by_name.0.design = Some(Design { source: Some(Source::Files(Files::default())) });
    for request in [manifests(&all), by_name] {
        assert_finalizers_pending(&testbed.run_design(request.undeploy().0).await);
        assert!(cluster.get(&path(&operator)).is_some() && cluster.get(&path(&account)).is_some());
    }

    // Without the CRD, which a scripted cluster does not delete.
    cluster.edit(&path(&widget), |widget| widget["metadata"]["finalizers"] = json!([]));
    let outcome = testbed.run_design(manifests(&all[1..]).undeploy().0).await;
    assert_eq!((outcome.verdict(), changed(&outcome, Change::Removed)), (Verdict::Succeeded, 2));
}

/// Asserts that a run has failed, and that a deletion in it has waited for a finalizer in vain.
#[track_caller]
fn assert_finalizers_pending(outcome: &Outcome) {
    let results =
        outcome.results.iter().flat_map(|result| result.targets.iter().chain(&result.rolled_back));
    let errors = results.map(|result| &result.error);
    let mut errors = errors.chain(left_overs(outcome).map(|left_over| &left_over.error)).flatten();

    assert!(errors.any(|error| error.reason == "FINALIZERS_PENDING"), "{:#?}", outcome.events);
    assert_ne!(outcome.verdict(), Verdict::Succeeded);
}

#[tokio::test]
async fn left_over_resource_keeps_workloads_only_in_the_design_that_has_its_crd() {
    let team = Team::new("left-resource").await;
    let widget = with(&team.object("Widget", "one"), "metadata finalizers", json!([FINALIZER]));
    let crd = team.crd(json!({}));
    let operator = team.object("Deployment", "operator");
    team.run_with("deploy", &[&crd, &widget, &operator]).await.ends(0, &[]);
    team.run_with("undeploy", &[&crd, &operator])
        .await
        .ends(4, &["STILL_NEEDED", "failed, untouched"]);
    team.run_with("undeploy", &[&operator]).await.ends(0, &["1 deleted"]);
    assert!(team.api.has(&widget).await);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_deletes_a_resource_before_its_operator() {
    let team = Team::new("operator-back").await;
    let widget = with(&team.object("Widget", "one"), "metadata finalizers", json!([FINALIZER]));
    let operator = workload(&team.object("Deployment", "operator"), "never", &[]);
    let all = [&team.crd(json!({})), &widget, &operator];
    let running = team.start_with("deploy --atomic --timeout 10m", &all).await;
    eventually("the Widget and its operator", async || {
        team.api.has(&widget).await && team.api.has(&operator).await
    })
    .await;
    running.interrupt();
    eventually("the deletion of the Widget", async || !team.api.has(&widget).await).await;
    assert!(team.api.has(&operator).await);
    team.api.edit(&widget, json!({"finalizers": null})).await;
    running.end().await.ends(130, &[", rolled back in", "stopped by: caller"]);
    assert!(!team.api.has(&operator).await);
}

#[tokio::test(start_paused = true)]
async fn rollback_keeps_an_operator_whose_resource_does_not_go() {
    let testbed = Testbed::with_controllers().await;
    let widget = with(&in_shop("Widget", "one"), "metadata finalizers", json!([FINALIZER]));
    let operator = workload(&in_shop("Deployment", "operator"), "never", &[]);
    let request = manifests(&[&object(CRD, "", "shop"), &widget, &operator]).options(|options| {
        options.require_ready = true;
        options.set_on_failure(OnFailure::RollBack);
    });

    assert_finalizers_pending(&testbed.run_design(request.0).await);
    assert!(testbed.east.scripted().get(&path(&operator)).is_some());
}

#[tokio::test]
async fn namespace_goes_with_a_leaders_lease_and_with_a_crd() {
    let mut team = Team::new("leader").await;
    // Only a Namespace that the deployment creates is its own.
    team.id += "-own";
    let space = team.cluster_scoped("Namespace");
    let all = [
        &space,
        &team.crd(json!({})),
        &team.object("Widget", "one"),
        &team.object("Deployment", "operator"),
    ];
    team.run_with("deploy", &all).await.ends(0, &[]);
    let lease = with(&team.object("Lease", "leader"), "apiVersion", "coordination.k8s.io/v1");
    team.api.restore(&with(&lease, "spec holderIdentity", "operator-1")).await.unwrap();
    team.run_with("undeploy --timeout 5m", &[]).await.ends(0, &["4 deleted"]);
    assert!(!team.api.has(&space).await);
}

#[tokio::test]
async fn aggregated_role_goes_before_its_parts() {
    let team = Team::new("aggregated").await;
    let role = |name: &str| object("ClusterRole", &format!("{}-{name}", team.id), "");
    let part = with(
        &role("part"),
        "rules",
        json!([{"apiGroups": ["a.test"], "resources": ["r"], "verbs": ["get"]}]),
    );
    let part = with(&part, "metadata labels of", &*team.id);
    let selectors = json!([{"matchLabels": {"of": team.id}}]);
    let whole = with(&role("whole"), "aggregationRule clusterRoleSelectors", selectors);
    let proxy = Proxy::before(team.cluster()).await.unwrap();
    team.user.write(".kube/config", &proxy.kubeconfig().to_string());
    let delay = std::time::Duration::from_secs(1);
    proxy.add(Rule::delete("-whole", Fault::Delay(delay)));
    for files in [&[&whole, &part][..], &[]] {
        team.run_with("deploy", &[&whole, &part]).await.ends(0, &["2 created"]);
        eventually("the aggregated rules", async || team.live(&whole).await["rules"].is_array())
            .await;
        proxy.forget();
        team.run_with("undeploy", files).await.ends(0, &["2 deleted"]);
        let sent = |name| {
            proxy
                .seen()
                .iter()
                .rfind(|request| request.method == "DELETE" && request.path.ends_with(name))
                .unwrap()
                .at
        };
        assert!(
            sent("-part") >= sent("-whole") + delay,
            "the part did not wait for the deletion of the whole"
        );
    }
}

async fn token(cluster: &Cluster, namespace: &str, account: &str) -> String {
    let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
    let response = cluster.api().await.create(&path, &json!({})).await;
    response["status"]["token"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn undeploy_removes_its_own_rights_last() {
    let team = Team::new("own-rights").await;
    let binding = with(&team.object("RoleBinding", "ci"), "apiVersion", format!("{RBAC}/v1"));
    let binding = with(&binding, "subjects", json!([{"kind": "ServiceAccount", "name": "ci"}]));
    let binding = with(
        &binding,
        "roleRef",
        json!({"apiGroup": RBAC, "kind": "ClusterRole", "name": "admin"}),
    );
    let account = team.object("ServiceAccount", "ci");
    let maps = (0..60).map(|number| format!("c{number}"));
    let maps: Vec<_> = maps.map(|name| team.object("ConfigMap", &name)).collect();
    let all: Vec<_> = [&account, &binding].into_iter().chain(&maps).collect();
    team.run_with("deploy", &all).await.ends(0, &[]);

    let proxy = Proxy::with_callers_token(team.cluster()).await.unwrap();
    team.user.write(
        "ci",
        &proxy.kubeconfig_with_token(&token(team.cluster(), &team.id, "ci").await).to_string(),
    );
    let undeployed = team.run_with(&format!("undeploy --kubeconfig ci -n {}", team.id), &all).await;
    for map in &maps {
        assert!(!team.api.has(map).await, "{undeployed:?}");
    }
    assert!(!team.api.has(&binding).await || !team.api.has(&account).await, "{undeployed:?}");
}

#[tokio::test]
async fn colleague_with_another_default_namespace_prunes() {
    let team = Team::new("colleague").await;
    let [a, b] = ["a", "b"].map(|name| team.object("ConfigMap", name));
    team.run_with("deploy", &[&a, &b]).await.ends(0, &[]);
    team.user.write(".kube/config", &team.cluster().kubeconfig_admin().to_string());
    team.run_with("deploy --prune", &[&a]).await.ends(0, &["1 deleted"]);
    assert!(!team.api.has(&b).await);
}
