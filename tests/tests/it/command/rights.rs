//! Users with rights in one namespace, beside an administrator.

use switchyard_tests::{
    harness::{
        clusters::cluster_with_controllers,
        manifests::{NEVER_READY, config_map},
        user::User,
    },
    sandbox::Cluster,
};

use super::{deployments::deployments_named, mode, records};

async fn member(
    cluster: &Cluster,
    namespace: &str,
    name: &str,
    verbs: &[&str],
    resources: &[&str],
) -> User {
    for group in ["", "apps", "coordination.k8s.io"] {
        cluster.grant_in(namespace, name, verbs, group, resources).await.unwrap();
    }
    let kubeconfig = cluster.kubeconfig_for(name, &[]).unwrap().to_string();
    User::new(
        &kubeconfig.replace("  context:\n", &format!("  context:\n    namespace: {namespace}\n")),
    )
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn developer_and_administrator_find_and_exclude_each_other() {
    let cluster = cluster_with_controllers().await;
    let (admin, ns) = User::of(cluster, "two-users").await;
    let developer = member(cluster, &ns, "developer", &["*"], &["*"]).await;
    let deploy = format!("switchyard deploy -f a.yaml --name {ns} -y");
    for (first, second, version) in [(&admin, &developer, "a"), (&developer, &admin, "b")] {
        first.write("a.yaml", &(config_map("one", version) + NEVER_READY));
        second.write("a.yaml", &config_map("one", "never"));
        let mut running =
            first.start(&format!("{deploy} --wait --timeout 1h --app-version {version}")).await;
        running.until(&format!("Deployment {ns}/web on ")).await;
        second
            .run(&deploy)
            .await
            .ends(3, &[])
            .notes(&[&format!("is already working on the deployment {ns} on cluster ")]);
        running.interrupt();
        assert!(!running.end().await.ends(130, &[]).out.contains("Lease"));
        assert_eq!(
            (&deployments_named(second, &ns).await[0]["version"], &*mode(cluster, &ns).await),
            (&version.into(), version)
        );
    }
    assert_eq!(deployments_named(&admin, &ns).await[0]["caller"], "developer");
    let each = [
        "Lease kube-system".to_owned(),
        format!("Lease {ns}"),
        format!("Secret {ns}"),
        format!("Secret {ns}"),
    ];
    assert_eq!(records(cluster, &ns).await, each);
    let preview = async |revision: u32| {
        developer.run(&format!("switchyard rollback {ns} {revision} --dry-run")).await
    };
    preview(1).await.ends(0, &[r#""b" → "a""#]);

    // A revision with objects of another namespace is not for the users of this one.
    let elsewhere = config_map(&ns, "a").replace("metadata:", "metadata:\n  namespace: default");
    admin.write("a.yaml", &(config_map("one", "c") + &elsewhere));
    admin.run(&deploy).await.ends(0, &[]);
    admin.write("a.yaml", &(config_map("one", "d") + NEVER_READY));
    admin.run(&format!("{deploy} --prune")).await.ends(0, &["1 deleted"]);
    preview(3).await.ends(3, &[]).notes(&["revision 3 cannot be read", "kube-system"]);

    let undeploy = format!("switchyard undeploy --name {ns} -y");
    developer.run(&undeploy).await.ends(0, &["2 deleted", "kubectl get secrets -n kube-system"]);
    assert_eq!(
        (deployments_named(&admin, &ns).await, deployments_named(&developer, &ns).await),
        (vec![], vec![])
    );
    admin.run(&undeploy).await.ends(0, &[]);
    assert_eq!(records(cluster, &ns).await, [""; 0]);
}

#[tokio::test]
async fn reader_needs_no_secrets_and_is_told_what_it_cannot_see() {
    let cluster = cluster_with_controllers().await;
    let (admin, ns) = User::of(cluster, "reader").await;
    let reader = member(cluster, &ns, "reader", &["get", "list"], &["configmaps", "leases"]).await;
    let objects =
        config_map("one", "a") + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: login}\n";
    let deploy = format!("switchyard deploy -f a.yaml --name {ns} -y");
    let status = format!("switchyard status {ns}");
    admin.write("a.yaml", &objects);
    admin.run(&deploy).await.ends(0, &[]);

    reader
        .run("switchyard list")
        .await
        .ends(0, &[&format!("{ns} {ns} - 1 deployed")])
        .notes(&[&format!("only namespace {ns} was searched")]);
    reader.run(&format!("switchyard history {ns}")).await.ends(0, &["current"]);
    reader.run(&status).await.ends(
        0,
        &[
            &format!("unknown Secret {ns}/login: the credentials may not read it"),
            "healthy: 1 ready, 1 unknown",
        ],
    );
    reader.run("switchyard list -n default").await.ends(5, &["may not list leases"]);

    admin.write("a.yaml", &(objects + NEVER_READY));
    admin.run(&deploy).await.ends(0, &[]);
    reader.run(&status).await.ends(5, &["health unknown: 1 ready, 2 unknown"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn lease_beside_the_objects_follows_them_and_keeps_no_namespace() {
    let cluster = cluster_with_controllers().await;
    let (admin, name) = User::of(cluster, "moving").await;
    let within = |ns: &str| {
        format!(
            "---\napiVersion: v1\nkind: Namespace\nmetadata: {{name: {ns}}}\n---\napiVersion: v1\n\
             kind: ConfigMap\nmetadata: {{name: one, namespace: {ns}}}\n"
        )
    };
    for ns in [format!("{name}-a"), format!("{name}-b")] {
        admin.write("a.yaml", &within(&ns));
        admin
            .run(&format!("switchyard deploy -f a.yaml --name {name} -y --history-max 0"))
            .await
            .ends(0, &[]);
        assert_eq!(
            records(cluster, &name).await,
            ["Lease kube-system".to_owned(), format!("Lease {ns}")]
        );
    }
    admin
        .run(&format!("switchyard undeploy --name {name} -y --timeout 5m"))
        .await
        .ends(0, &["4 deleted"]);
    assert_eq!(records(cluster, &name).await, [""; 0]);
}
