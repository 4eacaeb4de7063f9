//! The `switchyard` command, run as users run it.

mod applications;
mod approval;
mod ci;
mod completion;
mod contents;
mod deployments;
mod diffs;
mod files;
mod history;
mod messages;
mod mistakes;
mod records;
mod registry;
mod revisions;
mod rights;
mod servers;
mod snapshots;
mod traces;

use switchyard_tests::{
    harness::{
        clusters::{cluster_with_controllers, east_and_west},
        manifests::{NEVER_READY, config_map},
        user::User,
    },
    sandbox::Cluster,
};

async fn records(cluster: &Cluster, name: &str) -> Vec<String> {
    cluster.api().await.records(name).await
}

async fn mode(cluster: &Cluster, namespace: &str) -> String {
    cluster.api().await.mode(namespace).await
}

#[tokio::test]
async fn manifests_are_deployed_compared_pruned_and_undeployed_by_name() {
    let cluster = cluster_with_controllers().await;
    let (user, ns) = User::of(cluster, "command-life").await;
    let secret = |pin| {
        format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\n\
             stringData: {{pin: {pin}}}\n"
        )
    };
    user.write(
        "a.yaml",
        &(config_map("one", "a") + &config_map("two", "a") + &secret("first-secret")),
    );
    let deploy = "switchyard deploy -f a.yaml --name life";
    let diff = "switchyard diff -f - --name life < a.yaml";

    user.run(deploy).await.ends(2, &[]).notes(&["--yes"]);
    user.run(&format!("{deploy} --dry-run")).await.ends(0, &["3 to create"]);
    user.run(diff).await.ends(1, &[&format!("+ create ConfigMap {ns}/one"), "3 to create"]);
    user.run(&format!("{deploy} -y"))
        .await
        .ends(0, &[&format!("created ConfigMap {ns}/two"), ": 3 created"]);
    user.run(diff).await.ends(0, &["nothing to change, 3 unchanged"]);

    user.write("a.yaml", &(config_map("one", r"b\e[2J") + &secret("second-secret")));
    let differs = user.run(&format!("{diff} --prune --report diff.html")).await;
    differs.ends(
        1,
        &[r#"data.mode: "a" → "b\u001b[2J""#, "data.pin", &format!("- DELETE ConfigMap {ns}/two")],
    );
    let deployed = user.run(&format!("{deploy} -y --prune -o json")).await;
    assert_eq!(
        deployed.ends(0, &[]).json().last().unwrap()["summary"]["verdict"],
        "VERDICT_SUCCEEDED"
    );
    let plan = user.run("switchyard plan -f a.yaml -o json").await;
    assert_eq!(plan.ends(0, &[]).json().len(), 3);
    let report = std::fs::read_to_string(user.folder.path().join("diff.html")).unwrap();
    for text in [&differs.out, &deployed.out, &plan.out, &report] {
        assert!(
            !["-secret", "c2Vjb25k", "Zmlyc3Qt", "\x1b"]
                .iter()
                .any(|forbidden| text.contains(forbidden)),
            "{text}"
        );
    }
    let maps = cluster.config_maps(&ns).await;
    assert!(maps.get_opt("two").await.unwrap().is_none());

    user.run("switchyard undeploy --name life -n default -y")
        .await
        .ends(4, &[&format!("with namespace {ns}, not default"), "nothing was done"]);
    user.run("switchyard undeploy --name life -y")
        .await
        .ends(0, &[&format!("deleted Secret {ns}/login"), ": 2 deleted"]);
    assert!(maps.get_opt("one").await.unwrap().is_none());
    user.run("switchyard undeploy --name life -y")
        .await
        .ends(0, &[])
        .notes(&["nothing is deployed under this name"]);
}

#[tokio::test]
async fn equal_diffs_of_two_clusters_are_shown_once_and_an_instance_is_a_second_copy() {
    let (kubeconfig, _clusters) = east_and_west().await;
    let user = User::new(&kubeconfig.to_string());
    user.write("a.yaml", &config_map("one", "a"));
    let both = "--name copies --context east,west";
    let prod = format!("{both} -n command-prod");
    let staging = format!("{both} -n command-staging --instance staging");
    for copy in [&prod, &staging] {
        user.run(&format!("switchyard deploy -f a.yaml {copy} --create-namespace -y"))
            .await
            .ends(0, &["2 created"]);
    }

    user.write("b.yaml", &config_map("one", "b"));
    let diff = user.run(&format!("switchyard diff -f b.yaml {prod}")).await;
    diff.ends(1, &["ConfigMap command-prod/one east, west", "2 to change"]);
    assert_eq!(diff.out.matches("data.mode").count(), 1, "{}", diff.out);

    user.run(&format!("switchyard undeploy {staging} -y")).await.ends(0, &["2 deleted"]);
    user.run(&format!("switchyard diff -f a.yaml {prod}")).await.ends(0, &["2 unchanged"]);
}

#[tokio::test]
async fn failure_names_its_cause_and_what_it_withheld() {
    let (user, cluster) = User::with_scripted_cluster().await;
    cluster.refuse_service("web");
    let depends =
        "  annotations: {config.kubernetes.io/depends-on: /namespaces/shop/Service/web}\ndata:";
    let service = "---\napiVersion: v1\nkind: Service\nmetadata: {name: web}\n\
                   spec: {ports: [{port: 80000}]}\n";
    user.write(
        "a.yaml",
        &(config_map("after", "a").replace("\ndata:", &format!("\n{depends}")) + service),
    );

    let output = user.run("switchyard deploy -f a.yaml --name failure -y").await;

    let withheld = "withheld because of Service shop/web: ConfigMap shop/after";
    output.ends(4, &["spec.ports[0].port", "[INVALID]", withheld, "1 failed, 1 withheld"]);
    user.run("switchyard deploy -f a.yaml --name failure --context nowhere -n shop -y")
        .await
        .ends(3, &[])
        .notes(&["nowhere"]);
}

#[tokio::test]
async fn interrupt_cancels_and_shows_the_summary_and_no_socket_listens() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", NEVER_READY);
    let mut running =
        user.start("switchyard deploy -f a.yaml --name interrupt --wait --timeout 1h -y").await;
    running.until("Deployment shop/web on ").await;

    let process = format!("/proc/{}", running.pid());
    let open = std::fs::read_dir(format!("{process}/fd"))
        .unwrap()
        .flatten()
        .filter_map(|fd| fd.path().read_link().ok());
    let open: Vec<_> = open.map(|target| target.display().to_string()).collect();
    let tables = ["tcp", "tcp6"].map(|protocol| {
        std::fs::read_to_string(format!("{process}/net/{protocol}")).unwrap_or_default()
    });
    let sockets = tables
        .iter()
        .flat_map(|table| table.lines().skip(1))
        .map(|row| row.split_whitespace().collect::<Vec<_>>());
    let states: Vec<_> = sockets
        .filter(|row| open.contains(&format!("socket:[{}]", row[9])))
        .map(|row| row[3])
        .collect();
    assert!(
        !states.is_empty() && !states.contains(&"0A"),
        "0A is a socket that listens: {states:?}"
    );

    running.interrupt();
    running.end().await.ends(130, &["stopped by: caller"]);
    // The lock is free at once.
    user.run("switchyard undeploy -f a.yaml --name interrupt -y").await.ends(0, &["1 deleted"]);
}
