//! Revisions in the cluster: `history` and `rollback --name`.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use switchyard_proto::derived;
use switchyard_tests::{
    harness::{
        api::ClusterApi,
        clusters::cluster_with_controllers,
        manifests::{NEVER_READY, config_map},
        objects::lease,
        user::User,
    },
    sandbox::Sandbox,
};

use super::{deployments::deployments_named, mode, records};

async fn numbers(user: &User, name: &str) -> Vec<u64> {
    let found = deployments_named(user, name).await;
    found[0]["revisions"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|revision| revision["number"].as_u64().unwrap())
        .collect()
}

async fn secrets(cluster: &ClusterApi, name: &str) -> usize {
    cluster.records(name).await.iter().filter(|record| record.starts_with("Secret")).count()
}

/// Reports for a Deployment that its controller has given up, which ends the wait for it.
fn give_up(object: &mut Value) {
    if object["kind"] == "Deployment" {
        let condition =
            json!({"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"});
        let generation = &object["metadata"]["generation"];
        object["status"] = json!({"observedGeneration": generation, "conditions": [condition]});
    }
}

#[tokio::test]
async fn another_machine_rolls_back_to_the_last_good_revision() {
    let (user, cluster) = User::with_scripted_cluster().await;
    cluster.scripted().control(give_up);
    let deploy = async |version: &str, more: &str, flags: &str| {
        let secret = format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\n\
             stringData: {{pin: planted-pin-{version}}}\n"
        );
        user.write("a.yaml", &(config_map("one", version) + &secret + more));
        user.run(&format!(
            "switchyard deploy -f a.yaml --name shop -y --app-version {version} {flags}"
        ))
        .await
    };
    deploy("a", "", "").await.ends(0, &[]);
    deploy("a", "", "--wait").await.ends(0, &["2 unchanged"]);
    let runner = User::new(&cluster.kubeconfig().to_string().replace(": east\n", ": prod\n"));
    let rollback = "switchyard rollback --name shop";
    runner.run(&format!("{rollback} -y")).await.ends(3, &[]).notes(&["no earlier revision"]);
    deploy("b", "", "").await.ends(0, &[]);
    deploy("c", NEVER_READY, "--wait").await.ends(4, &[]);
    deploy("d", NEVER_READY, "--dry-run").await.ends(0, &[]);
    assert_eq!(
        (numbers(&user, "shop").await, secrets(&cluster.api(), "shop").await),
        (vec![1, 2, 3], 3)
    );

    let preview = runner.run(&format!("{rollback} --prune --dry-run")).await;
    preview
        .ends(0, &[r#"data.mode: "c" → "b""#, "data.pin", "1 to DELETE"])
        .notes(&["prod: going back to revision 2 (version b)"]);
    assert!(
        !preview.out.contains("planted-pin")
            && !preview.out.contains(&STANDARD.encode("planted-pin-b"))
    );
    runner.run(&format!("{rollback} --prune -y")).await.ends(0, &["1 deleted"]);
    assert_eq!(cluster.api().mode("shop").await, "b");
    let history = runner.run("switchyard history shop").await;
    history.ends(
        0,
        &[
            "\n3 c failed, partly changed",
            "\n4 b deployed",
            "current, rollback to 2",
            "default of rollback\n2 b",
        ],
    );
    runner.run("switchyard runs").await.ends(0, &["rollback to revision 2 shop"]);
    runner
        .run(&format!("{rollback} --to 9 -y"))
        .await
        .ends(3, &[])
        .notes(&["no revision 9", "1, 2, 3, 4"]);
    runner.run(&format!("{rollback} --to 1 -y")).await.ends(0, &[]);
    assert_eq!(cluster.api().mode("shop").await, "a");

    deploy("e", "", "--history-max 0").await.ends(0, &[]);
    assert_eq!(
        (
            numbers(&user, "shop").await.len(),
            &deployments_named(&user, "shop").await[0]["revision"]
        ),
        (5, &Value::Null)
    );
    deploy("f", "", "--history-max 2").await.ends(0, &[]);
    assert_eq!(
        (numbers(&user, "shop").await, secrets(&cluster.api(), "shop").await),
        (vec![5, 6], 2)
    );
    deploy("g", NEVER_READY, "--atomic").await.ends(4, &[]);
    user.run("switchyard list -n shop").await.ends(0, &["shop f 6 failed, rolled back"]);

    user.run("switchyard undeploy --name shop -y").await.ends(0, &[]);
    assert_eq!(cluster.api().records("shop").await, [""; 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn large_revision_is_split_and_one_that_lacks_a_part_is_refused() {
    let cluster = cluster_with_controllers().await;
    let (user, ns) = User::of(cluster, "large-revision").await;
    let noise = |seed: u32| {
        (0..14_000_u32)
            .map(|ix| STANDARD.encode(Sha256::digest(format!("{seed} {ix}"))))
            .collect::<String>()
    };
    let large: String =
        (0..3).map(|seed| config_map(&format!("large-{seed}"), &noise(seed))).collect();
    for (version, more) in [("a", &*large), ("b", "")] {
        user.write("a.yaml", &(config_map("one", version) + more));
        user.run(&format!("switchyard deploy -f a.yaml --name {ns} -y --prune")).await.ends(0, &[]);
    }
    assert_eq!(secrets(&cluster.api().await, &ns).await, 3);
    user.run(&format!("switchyard rollback --name {ns} -y")).await.ends(0, &["3 created"]);

    let api = cluster.api().await;
    let id = derived::id(&ns, "");
    let path = format!("/api/v1/namespaces/{ns}/secrets");
    let all = api
        .send("GET", &format!("{path}?labelSelector=switchyard.dev/revision-of={id}"), &Value::Null)
        .await
        .unwrap();
    let mut names = all["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|revision| revision["metadata"]["name"].as_str().unwrap());
    api.send(
        "DELETE",
        &format!("{path}/{}", names.find(|name| name.ends_with("-2")).unwrap()),
        &Value::Null,
    )
    .await
    .unwrap();
    user.run(&format!("switchyard rollback --name {ns} --to 1 -y"))
        .await
        .ends(2, &[])
        .notes(&["gone or damaged"]);
    user.run(&format!("switchyard undeploy --name {ns} -y")).await.ends(0, &[]);
    assert_eq!(records(cluster, &ns).await, [""; 0]);
}

#[tokio::test]
async fn each_cluster_goes_back_to_its_own_revision_and_has_only_its_own_objects() {
    let control_plane = Sandbox::shared().await.unwrap().control_plane();
    let [east, west] = [0, 1].map(|ix| &control_plane.clusters()[ix]);
    let user = User::new(&control_plane.kubeconfig().to_string());
    let ns = "own-revisions";
    let both = format!("{},{}", east.name(), west.name());
    let placed = format!("{both} --placement ConfigMap/{ns}/only={}", east.name());
    for (version, contexts) in [("a", &*placed), ("b", east.name()), ("c", &*placed)] {
        user.write("a.yaml", &(config_map("one", version) + &config_map("only", version)));
        user.run(&format!(
            "switchyard deploy -f a.yaml --name {ns} -n {ns} --create-namespace -y --context \
             {contexts} --app-version v-{version}"
        ))
        .await
        .ends(0, &[]);
    }

    let back = user.run(&format!("switchyard rollback --name {ns} --context {both} -y")).await;

    assert_eq!(back.ends(0, &[]).out.matches("succeeded in").count(), 1);
    let listed = user.run(&format!("switchyard list --context {both} -n {ns}")).await;
    listed.ends(
        0,
        &[&format!("east {ns} {ns} v-b 4 deployed"), &format!("west {ns} {ns} v-a 3 deployed")],
    );
    assert_eq!([mode(east, ns).await, mode(west, ns).await], ["b", "a"]);
    assert!(west.config_maps(ns).await.get_opt("only").await.unwrap().is_none());
}

#[tokio::test]
async fn undeploy_of_one_copy_keeps_the_revisions_of_another_that_the_lock_has_forgotten() {
    let cluster = cluster_with_controllers().await;
    let (user, name) = User::of(cluster, "forgotten").await;
    let flags = |copy: &str| format!("--name {name} -n {name}-{copy} -y");
    for (copy, version) in [("prod", "a"), ("prod", "b"), ("test", "a")] {
        user.write("a.yaml", &config_map("one", version));
        user.run(&format!("switchyard deploy -f a.yaml --create-namespace {}", flags(copy)))
            .await
            .ends(0, &[]);
    }
    cluster.api().await.delete(&lease(&derived::id(&name, ""))).await;

    user.run(&format!("switchyard undeploy {}", flags("test"))).await.ends(0, &["1 deleted"]);

    user.run(&format!("switchyard rollback {}", flags("prod"))).await.ends(0, &[]);
    assert_eq!(mode(cluster, &format!("{name}-prod")).await, "a");
}
