//! The output of hooks and Jobs.

use serde_json::{Value, json};
use switchyard_tests::sandbox::Node;

use crate::{objects::*, team::NodeTeam};

fn hook(name: &str, script: &str, annotations: Value) -> Value {
    let mut hook = annotated(job(pod(container(script))), annotations);
    hook["metadata"]["name"] = name.into();
    hook
}

#[tokio::test]
async fn output_of_a_hook_appears_while_it_runs_once_and_masked() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "migration").await;
    team.run("kubectl create secret generic login --from-literal PW=correct-horse")
        .await
        .ends(0, &[]);
    let script =
        format!(r"echo first; echo with $PW >&2; printf '\033[2Jcleared\n'; {HOLD}; printf last");
    let migrate = with(container(&script), json!({"envFrom": [{"secretRef": {"name": "login"}}]}));
    let migrate = annotated(job(pod(migrate)), json!({"helm.sh/hook": "pre-install"}));
    let mut running = team
        .on_terminal(&team.deploy_line(&[migrate, web(pod(container(IDLE)))], "--timeout 3m"))
        .await;

    running.until("cleared").await;
    team.release("job-name=task").await;

    let output = running.end().await;
    let said = anstream::adapter::strip_str(&output.ends(0, &[]).out).to_string();
    for line in
        ["/app | first", "/app | with [redacted]", r"/app | \u{1b}[2Jcleared", "/app | last"]
    {
        assert_eq!(said.matches(line).count(), 1, "{line}:\n{said}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn annotation_asks_for_the_output_of_a_hook_and_the_flag_overrules_it() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "log-policy").await;
    let with_policy = |name: &str, event: &str, policy: &str| {
        let annotations = json!({"helm.sh/hook": event, "helm.sh/hook-output-log-policy": policy});
        hook(name, &format!("echo {name} speaks"), annotations)
    };
    let objects = [
        with_policy("asked", "pre-install,pre-upgrade,pre-delete", "hook-failed,hook-succeeded"),
        with_policy("quiet", "pre-install", "hook-failed"),
        web(pod(container(IDLE))),
    ];

    let installed = team.deploy(&objects, "--timeout 3m").await;
    let upgraded = team.deploy(&objects, "--timeout 3m --hooks always --logs=false").await;
    let removed = team.run("switchyard undeploy --name log-policy --yes --timeout 3m").await;

    assert!(!installed.ends(0, &[]).notes(&["/app | asked speaks"]).err.contains("quiet speaks"));
    assert!(!upgraded.ends(0, &["pre-upgrade"]).err.contains("speaks"));
    removed.ends(0, &[]).notes(&["/app | asked speaks"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn job_shows_each_attempt_up_to_a_limit_and_nothing_of_an_earlier_run() {
    let Some(node) = Node::shared().await else { return };
    let team = NodeTeam::new(node, "talkative").await;
    let fails = format!("echo first attempt; {HOLD}; exit 1");
    let task = job(pod_that_first(&fails, "echo second attempt; seq 120000", container));
    let mut task = with_spec(task, json!({"backoffLimit": 3}));
    task["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure".into();
    let line = team.deploy_line(&[task], "--wait --logs --timeout 5m");

    let mut running = team.start(&line).await;
    running.until("| first attempt").await;
    team.release("job-name=task").await;
    let first = running.end().await;
    let again = team.run(&line).await;

    let cut = "is not shown, since it is too long; see kubectl logs -n talkative task-";
    assert!(!first.ends(0, &["| second attempt", "| 1000\n", cut]).out.contains("| 120000"));
    assert_eq!(first.out.matches("| first attempt").count(), 1);
    assert!(!again.ends(0, &["unchanged"]).err.contains("attempt"));
}
