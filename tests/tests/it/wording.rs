//! Messages have the nouns of the input, and name options as their reader sets them.

use serde_json::json;
use switchyard_proto::v1::{Operation, PlanRequest, execute_response::Event};
use switchyard_tests::{client, programs::Program};

use crate::{
    approval::with_options,
    command::{User, config_map},
    stage::Stage,
};

fn manifests(name: &str) -> PlanRequest {
    let hook = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: hook, annotations: \
                {helm.sh/hook: pre-delete}}\n";
    let files = hook.to_owned() + &config_map("one", name);
    PlanRequest { name: name.into(), ..client::deploy(files, &["east"]) }
}

fn design(name: &str) -> PlanRequest {
    let component = json!({
        "displayName": "one",
        "component": {"kind": "ConfigMap", "version": "v1"},
        "model": {"name": "kubernetes"},
        "configuration": {"data": {"mode": name}},
    });
    let schema = "designs.meshery.io/v1beta1";
    let design = json!({"name": name, "schemaVersion": schema, "components": [component]});
    client::deploy(design.to_string(), &["east"])
}

async fn failure(stage: &Stage, request: PlanRequest, namespace: &str) -> String {
    let request = with_options(request, |options| options.default_namespace = namespace.into());
    let outcome = stage.run_design(request).await;

    let mut errors = outcome.events.iter().filter_map(|response| match &response.event {
        Some(Event::TargetResult(result)) => {
            let kept = result.kept.as_ref().map(|kept| &kept.message);
            result.error.as_ref().map(|error| &error.message).or(kept)
        }
        _ => None,
    });
    errors.next().cloned().unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn caller_of_the_api_reads_options_and_the_nouns_of_the_input() {
    let stage = Stage::in_memory().await;
    assert_eq!(failure(&stage, manifests("first"), &stage.namespace).await, "");

    let undeploy = |request| PlanRequest { operation: Operation::Undeploy.into(), ..request };
    let of_design = failure(&stage, undeploy(design("second")), &stage.namespace).await;
    let of_manifests = failure(&stage, undeploy(manifests("second")), &stage.namespace).await;
    assert!(of_design.contains("the mark of design "), "{of_design}");
    assert!(of_manifests.contains("the mark of deployment "), "{of_manifests}");

    let of_design = failure(&stage, design("third"), "absent").await;
    let of_manifests = failure(&stage, manifests("third"), "absent").await;
    assert!(of_design.ends_with("add it to the design, or set create_namespaces"), "{of_design}");
    assert!(of_manifests.ends_with("the input, or set create_namespaces"), "{of_manifests}");
}

#[tokio::test]
async fn planner_refuses_manifests_without_the_nouns_of_a_design() {
    let no_api_version = config_map("one", "a") + "---\nkind: Secret\nmetadata: {name: two}\n";
    let request = PlanRequest { name: "shop".into(), ..client::deploy(no_api_version, &["east"]) };

    let refusal = client::plan_in_process(request).await.unwrap_err();

    let message = refusal.message();
    assert!(message.starts_with("the input has a problem: object \"two\""), "{message}");
}

#[tokio::test]
async fn user_of_the_command_reads_flags_from_servers_and_rollouts_too() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    let folder = user.folder.path();
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = Program::Executor.prepare().arg("--kubeconfig").arg(folder.join(".kube/config"));
    let executor = executor.arg(format!("--store=sqlite://{}/runs.db", folder.display()));
    let executor = executor.start().await.unwrap();
    user.write("a.yaml", &config_map("one", "a"));
    user.write("fleet.yaml", "clusters: [{name: east}]\nstages: [{name: all}]\n");

    let remote = format!("--planner {} --executor {}", planner.address(), executor.address());
    for servers in ["", &remote] {
        for (clusters, code) in [("--context east", 4), ("--fleet fleet.yaml", 3)] {
            let flags = "-n absent -y --rollback-on-cancel";
            let line = format!("switchyard deploy shop -f a.yaml {flags} {clusters} {servers}");
            let ran = user.run(&line).await;

            let advice = "add it to the input, or add --create-namespace";
            ran.ends(code, &[advice]).notes(&["--rollback-on-cancel has no effect"]);
        }
    }
}

#[tokio::test]
async fn text_of_the_user_stays_although_it_is_the_name_of_an_option() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));

    let ran = user.run("switchyard deploy shop -f a.yaml -y --only 'a step_timeout b'").await;

    ran.ends(2, &[]).notes(&["\"a step_timeout b\" is not the id or name of an object"]);
}
