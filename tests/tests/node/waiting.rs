//! Waits, rollbacks and logs where only a real container tells.

use serde_json::{Value, json};
use switchyard_tests::sandbox::Node;

use crate::{objects::*, team::Team};

/// Returns a Deployment that is ready only after some seconds.
pub(crate) fn slow(seconds: u32) -> Value {
    workload("Deployment", "slow", pod(probed(SERVE, seconds)))
}

/// Returns a Deployment whose container runs one script at its first start, and another after each restart.
pub(crate) fn web_that_first(first: &str, then: &str, container: impl Fn(&str) -> Value) -> Value {
    let script = format!("if [ -e /v/ran ]; then {then}; else touch /v/ran; {first}; fi");
    web(pod_with_volume(container(&script), json!({"emptyDir": {}})))
}

fn secret(value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"PW": value}})
}

fn with_login(container: Value) -> Value {
    with(container, json!({"envFrom": [{"secretRef": {"name": "login"}}]}))
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn container_that_has_crashed_during_the_wait_fails_the_run_although_it_runs_again() {
    let Some(node) = Node::shared().await else { return };
    let team = Team::new(node, "crashed-once").await;
    let web = web_that_first("sleep 12; echo lost the database; exit 7", IDLE, container);

    let ran = team.deploy(&[web, slow(30)], "--atomic --timeout 3m --report report.html").await;

    ran.ends(4, &["has restarted once after exit code 7", "| lost the database", "failed, rolled back in"]);
    team.run("cat report.html").await.ends(0, &["has restarted once after exit code 7", "lost the database"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn container_that_fails_while_it_starts_is_ready_once_it_has_run_for_a_while() {
    let Some(node) = Node::shared().await else { return };
    let team = Team::new(node, "started-late").await;

    let ran = team.deploy(&[web_that_first("exit 1", IDLE, container)], "--atomic --timeout 3m").await;

    ran.ends(0, &[]).notes(&["has restarted once after exit code 1"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn status_knows_a_crash_loop_between_two_crashes() {
    let Some(node) = Node::shared().await else { return };
    let team = Team::new(node, "between-crashes").await;
    team.deploy(&[web_that_first("sleep 30; echo out of luck; exit 1", IDLE, container)], "").await.ends(0, &[]);
    team.until("kubectl get pods --no-headers", &["1/1 Running 1 ("]).await;
    team.until("kubectl get deployment web --no-headers", &["1/1"]).await;

    team.status().await.ends(4, &["has restarted once after exit code 1", "| out of luck"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn progress_extends_the_default_timeout_and_not_that_of_the_user() {
    let Some(node) = Node::shared().await else { return };
    let deploy = async |namespace, object, flags| Team::new(node, namespace).await.deploy(&[object], flags).await;
    let one_by_one = with_spec(workload("StatefulSet", "db", pod(probed(SERVE, 22))), json!({"replicas": 3}));

    let (three_pods, one_pod, limited, stuck) = tokio::join!(
        deploy("progress-pods", one_by_one, "--wait"),
        deploy("progress-start", slow(70), "--wait"),
        deploy("progress-limited", slow(70), "--wait --timeout 20s"),
        deploy("progress-none", web(pod(probed(IDLE, 0))), "--wait"),
    );

    three_pods.ends(0, &[]);
    one_pod.ends(0, &[]);
    limited.ends(4, &["is running and not ready"]);
    let seconds: f64 =
        stuck.ends(4, &[]).out.split_once(" after ").unwrap().1.split_once("s:").unwrap().0.parse().unwrap();
    assert!(seconds < 120.0, "{}", stuck.out);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_starts_the_former_version_with_the_former_settings() {
    let Some(node) = Node::shared().await else { return };
    let team = Team::new(node, "former-settings").await;
    let settings =
        |mode| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "s"}, "data": {"mode": mode}});
    let user = |script: &str| pod(with(container(script), json!({"envFrom": [{"configMapRef": {"name": "s"}}]})));
    let version = |number| web(user(&format!("echo version={number} mode=$mode; {IDLE}")));
    let slow_to_go = bare_pod(with(user("exec sleep 1000"), json!({"terminationGracePeriodSeconds": 15})));
    team.install(&[settings("good"), version(1)]).await;

    let next = [settings("bad"), version(2), slow_to_go, job(pod(container("sleep 15; exit 1")))];
    team.deploy(&next, "--atomic --timeout 3m").await.ends(4, &["failed, rolled back in"]);

    team.run("kubectl logs -l app=web").await.ends(0, &["version=1 mode=good"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn nothing_of_a_container_is_shown_if_a_secret_of_its_pod_cannot_be_masked() {
    let Some(node) = Node::shared().await else { return };
    let admin = Team::new(node, "unreadable-secret").await;
    let setup = "kubectl create secret generic login --from-literal=PW=planted-value && \
        kubectl create role ci --verb='*' --resource=deployments,pods,pods/log,events,leases && \
        kubectl create rolebinding ci --role=ci --user=ci";
    admin.run(setup).await.ends(0, &[]);
    let ci = Team::with(&node.kubeconfig_for("ci", &[]).unwrap(), &admin.namespace).await;
    let leaks = [web(pod(with_login(probed("echo no login with $PW | tee /dev/termination-log; exit 1", 0))))];
    ci.deploy(&leaks, "--history-max 0").await.ends(0, &[]);
    admin.until("kubectl logs -l app=web", &["planted-value"]).await;

    let deployed = ci.deploy(&leaks, "--history-max 0 --wait --timeout 10s").await;

    for ran in [deployed, ci.status().await] {
        ran.ends(
            4,
            &["exit code 1", "is not shown, since it may hold a value of the Secret login, which the credentials"],
        );
        assert!(!ran.out.contains("planted"), "{}", ran.out);
    }
    admin.status().await.ends(4, &["(Error): no login with [redacted]", "| no login with [redacted]"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn former_value_of_a_secret_is_masked_by_the_run_that_changes_it_and_withheld_afterwards() {
    let Some(node) = Node::shared().await else { return };
    let team = Team::new(node, "rotated-secret").await;
    let web = web(pod(with_login(probed(&format!("sleep 2; echo login with $PW; {IDLE}"), 0))));
    team.deploy(&[secret("first"), web.clone()], "").await.ends(0, &[]);
    team.until("kubectl logs -l app=web", &["login with first"]).await;

    let rotated = team.deploy(&[secret("second"), web], "--wait --timeout 10s").await;

    rotated.ends(4, &["| login with [redacted]"]);
    let status = team.status().await;
    assert!(!status.ends(4, &["which has changed since the container started"]).out.contains("first"));
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollout_gives_the_last_words_of_a_container_that_crashes_in_the_soak() {
    let Some(node) = Node::shared().await else { return };
    let team = Team::new(node, "soak-log").await;
    team.write("fleet.yaml", "{clusters: [{name: node}], stages: [{name: one, soak: 2m}], onFailure: rollBackAll}");
    team.install(&[web(pod(container(IDLE)))]).await;

    let crashes = web(pod(container("sleep 25; echo lost the database; exit 9")));
    let ran = team.deploy(&[crashes], "--fleet fleet.yaml --timeout 3m").await;

    ran.ends(4, &["in the soak", "exit code 9", "lost the database"]);
}
