//! Waits, rollbacks and logs where only a real container tells.

use serde_json::{Value, json};
use switchyard_tests::sandbox::Node;

use crate::{objects::*, team::NodeTeam};

fn secret(value: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "login"},
        "stringData": {"PW": value},
    })
}

fn with_login(container: Value) -> Value {
    with(container, json!({"envFrom": [{"secretRef": {"name": "login"}}]}))
}

async fn until_web_is_ready_after_a_restart(team: &NodeTeam) {
    team.until_pod_is("web", "1/1 Running 1 (").await;
    team.until("kubectl get deployment web --no-headers", &["1/1"]).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn container_that_has_crashed_during_the_wait_fails_the_run_although_it_runs_again() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "crashed-once").await;
    // A container without a probe that ends within seconds has only failed to start, and gets
    // another chance.
    let crashes = web(pod_that_first(
        &format!("{HOLD}; sleep 4; echo lost the database; exit 7"),
        IDLE,
        container,
    ));
    let line = team.deploy_line(
        &[crashes, job(pod(container(HOLD)))],
        "--atomic --timeout 5m --report report.html",
    );
    let mut running = team.start(&line).await;

    running.until("created     Deployment").await;
    team.release("app=web").await;
    until_web_is_ready_after_a_restart(&team).await;
    team.release("job-name=task").await;

    let output = running.end().await;
    output.ends(
        4,
        &["has restarted once after exit code 7", "| lost the database", "failed, rolled back in"],
    );
    team.run("cat report.html")
        .await
        .ends(0, &["has restarted once after exit code 7", "lost the database"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn container_that_fails_while_it_starts_is_ready_once_it_has_run_for_a_while() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "started-late").await;
    let without_probe = web(pod_that_first("exit 1", IDLE, container));
    let with_probe =
        pod_that_first("exit 1", &format!("{HOLD}; {SERVE}"), |script| probed(script, 0));
    let objects = [without_probe, workload("Deployment", "api", with_probe)];
    let mut running = team.start(&team.deploy_line(&objects, "--atomic --timeout 5m")).await;

    running.until("has restarted once after exit code 1").await;
    until_web_is_ready_after_a_restart(&team).await;
    team.release("app=api").await;

    running.end().await.ends(0, &[]);
    let last_start =
        "kubectl get pods -o jsonpath='{..state.running.startedAt}' | xargs -n 1 | sort | tail -1";
    let since =
        team.run(&format!("echo $(($(date +%s) - $(date +%s --date $({last_start}))))")).await;
    let seconds: u32 = since.ends(0, &[]).out.trim().parse().unwrap();
    // The command knows the time of the cluster only to the second.
    assert!(seconds >= 9, "the run has ended {seconds} s after a restart");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn status_knows_a_crash_loop_between_two_crashes() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "between-crashes").await;
    let crashes = web(pod_that_first("sleep 30; echo out of luck; exit 1", IDLE, container));
    // Its pod is ready while it is not, as in any workload whose controller has not yet seen the
    // restart.
    let cautious = workload(
        "Deployment",
        "api",
        pod_that_first("sleep 30; echo out of time; exit 2", IDLE, container),
    );
    team.deploy(&[crashes, with_spec(cautious, json!({"minReadySeconds": 500}))], "")
        .await
        .ends(0, &[]);
    until_web_is_ready_after_a_restart(&team).await;
    team.until_pod_is("api", "1/1 Running 1 (").await;

    let status = team.status().await;

    status.ends(4, &["has restarted once after exit code 1", "| out of luck"]);
    status.ends(4, &["has restarted once after exit code 2", "| out of time"]);
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn progress_extends_the_default_timeout_and_not_that_of_the_user() {
    let Some(node) = Node::shared().await else { return };
    let deploy = async |namespace, object, flags| {
        NodeTeam::new(node, namespace).await.deploy(&[object], flags).await
    };
    // A run that times out begins with a container that runs, so that the time of its start does
    // not matter.
    let deploy_again = async |namespace, pod, flags| {
        let team = NodeTeam::new(node, namespace).await;
        let objects = [web(pod)];
        team.deploy(&objects, "").await.ends(0, &[]);
        team.until_pod_is("web", "0/1 Running").await;
        team.deploy(&objects, flags).await
    };
    let one_by_one =
        with_spec(workload("StatefulSet", "db", pod(probed(SERVE, 22))), json!({"replicas": 3}));

    let (three_pods, one_pod, limited, stuck) = tokio::join!(
        deploy("progress-pods", one_by_one, "--wait"),
        deploy("progress-start", slow(70), "--wait"),
        deploy_again("progress-limited", pod(probed(SERVE, 200)), "--wait --timeout 10s"),
        deploy_again("progress-none", pod(probed(IDLE, 0)), "--wait"),
    );

    three_pods.ends(0, &[]);
    one_pod.ends(0, &[]);
    limited.ends(4, &["is running and not ready"]);
    let seconds: f64 = stuck
        .ends(4, &[])
        .out
        .split_once(" after ")
        .unwrap()
        .1
        .split_once("s:")
        .unwrap()
        .0
        .parse()
        .unwrap();
    assert!(seconds < 120.0, "{}", stuck.out);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_starts_the_former_version_with_the_former_settings() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "former-settings").await;
    let settings = |mode| {
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "s"},
            "data": {"mode": mode},
        })
    };
    let user = |script: &str| {
        pod(with(container(script), json!({"envFrom": [{"configMapRef": {"name": "s"}}]})))
    };
    let version = |number| web(user(&format!("echo version={number} mode=$mode; {IDLE}")));
    let slow_to_go =
        bare_pod(with(user("exec sleep 1000"), json!({"terminationGracePeriodSeconds": 15})));
    team.install(&[settings("good"), version(1)]).await;

    let next =
        [settings("bad"), version(2), slow_to_go, job(pod(container(&format!("{HOLD}; exit 1"))))];
    let running = team.start(&team.deploy_line(&next, "--atomic --timeout 5m")).await;
    // A pod of the former version that is still there would keep the settings with which it has
    // started.
    team.until(
        "kubectl logs -l app=web --tail 1 | xargs echo only; echo end",
        &["only version=2 mode=bad end"],
    )
    .await;
    team.release("job-name=task").await;

    running.end().await.ends(4, &["failed, rolled back in"]);
    team.until("kubectl logs -l app=web", &["version=1 mode=good"]).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn nothing_of_a_container_is_shown_if_a_secret_of_its_pod_cannot_be_masked() {
    let Some(node) = Node::shared().await else { return };
    let admin = NodeTeam::new(node, "unreadable-secret").await;
    let setup = "kubectl create secret generic login --from-literal=PW=planted-value && kubectl \
                 create role ci --verb='*' --resource=deployments,pods,pods/log,events,leases && \
                 kubectl create rolebinding ci --role=ci --user=ci";
    admin.run(setup).await.ends(0, &[]);
    let ci = NodeTeam::with(&node.kubeconfig_for("ci", &[]).unwrap(), &admin.namespace).await;
    let leaks = [web(pod(with_login(probed(
        "echo no login with $PW | tee /dev/termination-log; exit 1",
        0,
    ))))];
    ci.deploy(&leaks, "--history-max 0").await.ends(0, &[]);
    admin.until("kubectl get pods -o yaml", &["no login with planted-value"]).await;

    let deployed = ci.deploy(&leaks, "--history-max 0 --wait --timeout 10s").await;

    for output in [deployed, ci.status().await] {
        output.ends(
            4,
            &[
                "exit code 1",
                "is not shown, since it may hold a value of the Secret login, which the \
                 credentials",
            ],
        );
        assert!(!output.out.contains("planted"), "{}", output.out);
    }
    admin
        .status()
        .await
        .ends(4, &["(Error): no login with [redacted]", "| no login with [redacted]"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn former_value_of_a_secret_is_masked_by_the_run_that_changes_it_and_withheld_afterwards() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "rotated-secret").await;
    let web = web(pod(with_login(probed(&format!("sleep 2; echo login with $PW; {IDLE}"), 0))));
    team.deploy(&[secret("first"), web.clone()], "").await.ends(0, &[]);
    team.until("kubectl logs -l app=web", &["login with first"]).await;
    team.until_pod_is("web", "0/1 Running").await;

    let rotated = team.deploy(&[secret("second"), web], "--wait --timeout 10s").await;

    rotated.ends(4, &["| login with [redacted]"]);
    let status = team.status().await;
    assert!(
        !status.ends(4, &["which has changed since the container started"]).out.contains("first")
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollout_gives_the_last_words_of_a_container_that_crashes_in_the_soak() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "soak-log").await;
    team.write(
        "fleet.yaml",
        "{clusters: [{name: node}], stages: [{name: one, soak: 5m}], onFailure: rollBackAll}",
    );
    team.install(&[web(pod(container(IDLE)))]).await;

    let crashes = web(pod(container(&format!("{HOLD}; echo lost the database; exit 9"))));
    let mut running =
        team.start(&team.deploy_line(&[crashes], "--fleet fleet.yaml --timeout 3m")).await;
    running.until("node soaking").await;
    team.release("app=web").await;

    running.end().await.ends(4, &["in the soak", "exit code 9", "lost the database"]);
}
