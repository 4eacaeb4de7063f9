//! `list` and `status`, and names in messages.

use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};
use switchyard_proto::derived;
use switchyard_tests::harness::{
    clusters::{cluster_with_controllers, east_and_west},
    manifests::{NEVER_READY, config_map},
    user::User,
};

/// Returns the deployments with this name as JSON.
pub(super) async fn deployments_named(user: &User, name: &str) -> Vec<Value> {
    let output = user.run("switchyard list -o json").await;
    let all = output.ends(0, &[]).json().into_iter().map(|mut line| line["deployment"].take());
    all.filter(|deployment| deployment["name"] == name).collect()
}

#[tokio::test]
async fn status_shows_what_is_missing_late_left_over_or_changed_by_hand() {
    let cluster = cluster_with_controllers().await;
    let (user, ns) = User::of(cluster, "status").await;
    let deploy =
        format!("switchyard deploy -f a.yaml --name {ns} -y --app-version 1.2 --labels team=web");
    user.write(
        "a.yaml",
        &(config_map("one", "a") + &config_map("two", "a") + &config_map("old", "a")),
    );
    user.run(&deploy).await.ends(0, &[]);
    let colleague = User::new(&cluster.kubeconfig_admin().to_string());
    let status = format!("switchyard status {ns}");
    let head = format!("{ns} in namespace {ns} on main\nversion 1.2, revision 1, deployed at 20");
    colleague.run(&status).await.ends(0, &[&head, "labels team=web", "healthy: 3 ready"]);
    let mut watch = colleague.start(&format!("{status} --watch")).await;
    watch.until("healthy: 3 ready").await;

    user.write("a.yaml", &(config_map("one", "a") + &config_map("two", "a") + NEVER_READY));
    user.run(&deploy).await.ends(0, &[]);
    let maps = cluster.config_maps(&ns).await;
    let by_hand =
        PatchParams { field_manager: Some("kubectl-edit".into()), ..PatchParams::default() };
    maps.patch("one", &by_hand, &Patch::Merge(json!({"data": {"mode": "edited"}}))).await.unwrap();
    maps.delete("two", &DeleteParams::default()).await.unwrap();

    let total = "unhealthy: 1 ready, 1 left over, 1 not ready, 1 missing, 1 changed by others";
    watch.until(total).await;
    watch.until("node").await;
    watch.interrupt();
    watch.end().await.ends(130, &[]);
    let each = [
        format!("left over ConfigMap {ns}/old"),
        format!("missing ConfigMap {ns}/two"),
        format!("not ready Deployment {ns}/web: "),
    ];
    colleague.run(&status).await.ends(
        4,
        &[&each[0], &each[1], &each[2], "changed by kubectl-edit at ", ": data.mode", total],
    );
    let by_id = colleague.run(&format!("switchyard status {} -o json", derived::id(&ns, ""))).await;
    assert_eq!(by_id.ends(4, &[]).json()[0]["health"], "HEALTH_UNHEALTHY");
    colleague
        .run(&format!("{status}-typo"))
        .await
        .ends(3, &[])
        .notes(&["there is no deployment", "`switchyard list`"]);
    assert!(!colleague.folder.path().join("state").exists());
}

#[tokio::test]
async fn list_has_a_row_for_each_copy_and_for_a_cluster_that_is_down() {
    let (kubeconfig, [east, _west]) = east_and_west().await;
    // Nothing listens on this port.
    let down = json!({
        "clusters": [{"name": "down", "cluster": {"server": "http://127.0.0.1:1"}}],
        "users": [{"name": "down"}],
        "contexts": [{"name": "down", "context": {"cluster": "down", "user": "down"}}],
    });
    let user = User::new(&kubeconfig.to_string());
    user.write("down", &down.to_string());
    user.write("a.yaml", &config_map("one", "a"));
    let flags = |copy: &str| format!("--name listed -y --context east,west -n listed-{copy}");
    for (copy, version) in [("prod", "1.0"), ("test", "2.0")] {
        let more = format!("--create-namespace --labels suite=listed --app-version {version}");
        user.run(&format!("switchyard deploy -f a.yaml {} {more}", flags(copy))).await.ends(0, &[]);
    }

    let all = |line: &str| format!("KUBECONFIG=.kube/config:down switchyard {line} --all-contexts");
    let listed = user.run(&all("list -l suite=listed")).await;
    for cluster in ["east", "west"] {
        listed.ends(
            5,
            &[
                &format!("{cluster} listed-prod listed 1.0 1 deployed"),
                &format!("{cluster} listed-test listed 2.0 1 deployed"),
            ],
        );
    }
    listed.ends(5, &["down - - - - cannot be read", "cluster down cannot be read: ", "refused"]);
    user.run(&all("status listed -n listed-test"))
        .await
        .ends(5, &["healthy: 1 ready", "cluster down cannot be read"]);

    user.run(&format!("switchyard undeploy {}", flags("test"))).await.ends(0, &["2 deleted"]);
    let left = deployments_named(&user, "listed").await;
    assert_eq!(
        left.iter().map(|deployment| &deployment["namespace"]).collect::<Vec<_>>(),
        ["listed-prod"]
    );
    assert_eq!(
        east.api().records("listed").await,
        ["Lease kube-system", "Lease listed-prod", "Secret listed-prod"]
    );
    user.run(&format!("switchyard undeploy {}", flags("prod"))).await.ends(0, &["2 deleted"]);
    assert_eq!(east.api().records("listed").await, [""; 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn clash_names_the_other_deployment_and_an_id_is_enough_to_undeploy() {
    let cluster = cluster_with_controllers().await;
    let (user, ns) = User::of(cluster, "clash").await;
    let id = uuid::Uuid::new_v4().to_string();
    let model = json!({"name": "kubernetes"});
    let component = json!({
        "id": "one",
        "displayName": "one",
        "component": {"kind": "ConfigMap", "version": "v1"},
        "model": model,
        "configuration": {"data": {"mode": "a"}},
    });
    let design = json!({
        "id": id,
        "name": ns,
        "version": "0.3.0",
        "schemaVersion": "designs.meshery.io/v1beta1",
        "components": [component],
    });
    user.write("design.json", &design.to_string());
    user.write("a.yaml", &config_map("one", "b"));
    let other = format!("{ns}-other");
    for (name, other_name) in [(&id, &derived::id(&other, "")), (&ns, &other)] {
        user.run("switchyard deploy -f design.json -y").await.ends(0, &[]);
        let clash = user.run(&format!("switchyard deploy -f a.yaml --name {other} -y")).await;
        clash.ends(4, &[&format!("belongs to the deployment {ns} (id {id})")]);
        assert_eq!(deployments_named(&user, &ns).await[0]["version"], "0.3.0");
        assert!(
            deployments_named(&user, &other).await.is_empty(),
            "its first run has written nothing"
        );

        user.run(&format!("switchyard undeploy --name {other_name} -y")).await.ends(0, &[]);
        user.run(&format!("switchyard undeploy --name {name} -y")).await.ends(0, &["1 deleted"]);
        assert_eq!(
            (deployments_named(&user, &ns).await, deployments_named(&user, &other).await),
            (vec![], vec![])
        );
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_in_progress_is_shown_and_a_killed_one_is_not_shown_as_deployed() {
    let (user, cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", NEVER_READY);
    let line = "env SWITCHYARD_TEST_LEASE_HELD_FOR=8 switchyard deploy -f a.yaml --name shop \
                --wait --timeout 1h -y";
    let mut running = user.start(line).await;
    running.until("Deployment shop/web on ").await;
    let list = "switchyard list -n shop";
    user.run(list).await.ends(0, &["shop shop - - in progress"]);

    running.kill().await;
    switchyard_tests::harness::wait::eventually("the Lease to expire", async || {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        deployments_named(&user, "shop").await[0]["inProgress"].is_null()
    })
    .await;
    user.run(list).await.ends(0, &["shop shop - - unknown"]);
    user.run("switchyard status shop")
        .await
        .ends(4, &["not ready Deployment shop/web", "left-overs are not shown"]);

    // The killed run has stored a revision that no record names, and revisions hold the values of
    // Secrets.
    let revisions = async || {
        let mut found = cluster.api().records("shop").await;
        found.retain(|record| record.starts_with("Secret"));
        found.len()
    };
    assert_eq!(revisions().await, 1);
    user.write("a.yaml", &switchyard_tests::harness::manifests::config_map("one", "a"));
    user.run("switchyard deploy -f a.yaml --name shop -y").await.ends(0, &[]);
    assert_eq!(revisions().await, 1);
}
