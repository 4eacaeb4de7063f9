//! Helm as the judge: wherever `helm upgrade --wait` fails, `--wait` fails.

use futures::future::{join, join_all};
use serde_json::{Value, json};
use switchyard_tests::sandbox::Node;

use crate::{objects::*, team::NodeTeam};

/// Returns whether a line succeeds that upgrades the chart in `chart` from a version that works to
/// these objects.
async fn upgrade_succeeds(node: &Node, namespace: &str, objects: &[Value], line: &str) -> bool {
    let team = NodeTeam::new(node, namespace).await;
    team.run("mkdir -p chart/templates").await.ends(0, &[]);
    team.write("chart/Chart.yaml", "{apiVersion: v2, name: app, version: 1.0.0}");
    team.write(
        "chart/templates/all.yaml",
        &manifests(&[with_spec(web(pod(container(IDLE))), json!({"replicas": 0}))]),
    );
    team.run(line).await.ends(0, &[]);
    let objects: Vec<_> = objects
        .iter()
        .map(|object| match object["kind"].as_str() {
            Some("Deployment") => with_spec(object.clone(), json!({"replicas": 1})),
            _ => object.clone(),
        })
        .collect();
    team.write("chart/templates/all.yaml", &manifests(&objects));
    let output = team.run(line).await;
    println!("{namespace}: {}{}", output.out, output.err);
    team.run(&format!("kubectl delete namespace {namespace} --wait=false")).await.ends(0, &[]);
    output.code == 0
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn wait_fails_wherever_that_of_helm_does() {
    let Some(node) = Node::shared().await else { return };
    let dies = web(pod_that_first("timeout 8 httpd -f -p 8080; exit 1", "exit 1", |script| {
        probed(script, 0)
    }));
    let hook = annotated(job(pod(container("exit 1"))), json!({"helm.sh/hook": "post-upgrade"}));
    let versions = [
        ("works", vec![web(pod(probed(SERVE, 0))), job(pod(container("true")))]),
        ("dies-meanwhile", vec![dies, slow(25)]),
        ("exits-at-once", vec![web(pod(container("exit 1"))), slow(10)]),
        ("never-ready", vec![workload("StatefulSet", "db", pod(probed(IDLE, 0)))]),
        ("daemon-crashes", vec![workload("DaemonSet", "agent", pod(probed("exit 1", 0)))]),
        ("job-fails", vec![job(pod(container("exit 1")))]),
        ("hook-fails", vec![web(pod(container(IDLE))), hook]),
    ];
    let judge = async |(name, objects): &(&'static str, Vec<Value>)| {
        // Most of the others end only by their timeout.
        let timeout = if *name == "works" { "4m" } else { "60s" };
        let by_helm = async |helm: &str| {
            let line = format!(
                "{helm} upgrade --install app chart --wait --wait-for-jobs --timeout {timeout}"
            );
            upgrade_succeeds(node, &format!("{helm}-{name}"), objects, &line).await
        };
        let ours = async {
            let line = format!(
                "switchyard deploy --chart chart --name app --instance {name} --yes --wait \
                 --timeout {timeout}"
            );
            upgrade_succeeds(node, &format!("ours-{name}"), objects, &line).await
        };
        let (of_helm, ours) = join(join_all(["helm", "helm-3"].map(by_helm)), ours).await;
        (*name, of_helm.contains(&false), !ours)
    };

    let verdicts = join_all(versions.iter().map(judge)).await;

    for (name, helm_fails, ours_fails) in verdicts {
        assert!(ours_fails || !helm_fails, "{name}: Helm has failed, and Switchyard has not");
        assert_eq!(ours_fails, name != "works", "{name}");
    }
}
