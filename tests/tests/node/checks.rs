//! A rollout whose check asks a Prometheus in the cluster, which scrapes a real application.

use kube::Api;
use serde_json::{Value, json};
use switchyard_tests::{
    harness::objects::config_map_with,
    pods,
    prerequisites::Prerequisite,
    sandbox::{ControlPlane, Image, Node, Prometheus},
};

use crate::{objects::*, team::NodeTeam};

const NAME: &str = "checked";
const IMAGE: &str = "localhost:5000/prometheus:1";

const FLEET: &str = r#"
clusters: [{name: node, labels: {ring: canary}}, {name: second}]
prometheus: {service: "checked/prometheus:9090"}
stages:
  - name: canary
    select: ring=canary
    soak: 8s
    checks:
      - name: errors
        query: sum(rate(http_requests_total{code=~"5.."}[6s])) / sum(rate(http_requests_total[6s]))
        max: 0.01
  - name: rest
onFailure: rollBackAll
"#;

/// Serves `page` with the status `$CODE`, counts its responses for `metrics`, and is its own
/// customer.
const SHOP: &str = r#"mkdir /tmp/cgi-bin; cd /tmp; touch 200 500
cat > cgi-bin/page <<END
#!/bin/sh
echo >> /tmp/$CODE; printf 'Status: $CODE Code\r\n\r\n'
END
cat > cgi-bin/metrics <<'END'
#!/bin/sh
printf 'Content-Type: text/plain; version=0.0.4\r\n\r\n'
for code in 200 500; do echo "http_requests_total{code=\"$code\"} `wc -l < /tmp/$code`"; done
END
chmod +x cgi-bin/*; httpd -p 8080
while :; do wget -q -O /dev/null http://127.0.0.1:8080/cgi-bin/page; sleep 0.5; done"#;

fn shop(version: &str, code: &str) -> Value {
    let variables = json!([{"name": "VERSION", "value": version}, {"name": "CODE", "value": code}]);
    web(pod(with(probed(SHOP, 0), json!({"env": variables}))))
}

fn service(name: &str, port: u16) -> Value {
    let spec = json!({"selector": {"app": name}, "ports": [{"port": port}]});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
}

/// Starts a Prometheus that scrapes the pods `app=web`, and gives the user `ci` all rights but that
/// to its proxy.
async fn monitor(admin: &NodeTeam) {
    admin.write("services.yaml", &manifests(&[service("web", 8080), service("prometheus", 9090)]));
    admin.run("kubectl apply -f services.yaml").await.ends(0, &[]);
    let address =
        admin.run("kubectl get service web -o jsonpath='{.spec.clusterIP}:8080'").await.out;
    let job = json!({
        "job_name": "web",
        "metrics_path": "/cgi-bin/metrics",
        "static_configs": [{"targets": [address]}],
    });
    let config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]});
    let container = json!({
        "name": "prometheus",
        "image": IMAGE,
        "args": ["--config.file=/v/config", "--storage.tsdb.path=/tmp/data"],
        "readinessProbe": {
            "httpGet": {"port": 9090, "path": "/-/ready"},
            "periodSeconds": 1,
            "timeoutSeconds": 30,
        },
    });
    let server = workload(
        "Deployment",
        "prometheus",
        pod_with_volume(container, json!({"configMap": {"name": "scrape"}})),
    );
    admin.write(
        "prometheus.yaml",
        &manifests(&[config_map_with("scrape", json!({"config": config.to_string()})), server]),
    );
    let setup = "kubectl apply -f prometheus.yaml && kubectl create role ci --verb='*' \
                 --resource=deployments,replicasets,pods,configmaps,secrets,events,leases && \
                 kubectl create rolebinding ci --role=ci --user=ci";
    admin.run(setup).await.ends(0, &[]);
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn version_that_is_ready_and_responds_with_500_never_reaches_the_second_stage() {
    let Some(node) = Node::shared().await else { return };
    let Ok(program) = Prometheus::program() else { return Prerequisite::Prometheus.skip() };
    node.import(&Image::of_program(IMAGE, program, "0").unwrap()).unwrap();
    let admin = NodeTeam::new(node, NAME).await;
    monitor(&admin).await;
    let plane =
        ControlPlane::builder().cluster("second").controller_manager().start().await.unwrap();
    let ci =
        NodeTeam::with(&node.kubeconfig_for("ci", &[]).unwrap().merge(plane.kubeconfig()), NAME)
            .await;
    ci.run(&format!("kubectl --context second create namespace {NAME}")).await.ends(0, &[]);
    let _kubelet = tokio::spawn(pods::simulate(Api::namespaced(
        plane.clusters()[0].client().await.unwrap(),
        NAME,
    )));
    ci.write("fleet.yaml", FLEET);
    let flags = |timeout: &str| format!("-n {NAME} --fleet fleet.yaml --timeout {timeout}");
    let version_on = async |cluster: &str| {
        let path = "{.items[?(@.metadata.name==\"web\")]..env[0].value}";
        ci.run(&format!(
            "kubectl --context {cluster} -n {NAME} get deployments -o jsonpath='{path}'"
        ))
        .await
        .out
    };

    ci.deploy(&[shop("good", "200")], &flags("3m"))
        .await
        .ends(3, &["check errors is refused", "services/proxy"]);
    let grant = "kubectl create role metrics --verb=get --resource=services/proxy \
                 --resource-name=prometheus:9090 && kubectl create rolebinding metrics \
                 --role=metrics --user=ci";
    admin.run(grant).await.ends(0, &[]);
    admin.until_pod_is("prometheus", "1/1 Running").await;

    ci.deploy(&[shop("good", "200")], &flags("3m"))
        .await
        .ends(0, &["check errors (at most 0.01): 0;", "succeeded"]);

    let bad = ci.deploy(&[shop("bad", "500")], &flags("3m")).await;
    bad.ends(4, &["above its max of 0.01", "failed, rolled back", "1 untouched second"]);
    assert_eq!([version_on("node").await, version_on("second").await], ["good", "good"]);

    // This version starts no pod, so the short timeout limits only the wait for Prometheus.
    ci.write("fleet.yaml", &FLEET.replace("soak: 8s", "soak: 2m"));
    let next = [shop("good", "200"), config_map_with("new", json!({}))];
    let mut running = ci.start(&ci.deploy_line(&next, &flags("15s"))).await;
    running.until("node soaking").await;
    admin.run("kubectl scale deployment prometheus --replicas 0").await.ends(0, &[]);
    running
        .end()
        .await
        .ends(4, &["paused", "check errors cannot be evaluated", "1 waiting second"]);
    admin.run("kubectl get configmap new").await.ends(0, &[]);
}
