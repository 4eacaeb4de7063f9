//! Messages use the same terms for every caller, and list their options as data. The command prints
//! those options as flags.

use serde_json::json;
use switchyard_proto::v1::{Failure, NamedOption, Operation, PlanRequest, execute_response::Event};
use switchyard_service::status::named_options;
use switchyard_tests::{
    client,
    harness::{manifests::config_map, request::with_options, testbed::Testbed, user::User},
    programs::Program,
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

fn option(name: &str, value: &str) -> NamedOption {
    NamedOption { name: name.into(), value: value.into() }
}

/// Returns the first error of a run, and the options that its summary lists.
async fn failure(
    testbed: &Testbed,
    request: PlanRequest,
    namespace: &str,
) -> (Option<Failure>, Vec<NamedOption>) {
    let request = with_options(request, |options| options.default_namespace = namespace.into());
    let outcome = testbed.run_design(request).await;

    let error = outcome.events.iter().find_map(|response| match &response.event {
        Some(Event::TargetResult(result)) => result.error.clone(),
        _ => None,
    });
    let Some(Event::Summary(summary)) = &outcome.events.last().unwrap().event else { panic!() };
    (error, summary.named_options.clone())
}

#[tokio::test(start_paused = true)]
async fn caller_of_the_api_gets_the_same_words_for_any_input_and_the_option_as_data() {
    let testbed = Testbed::in_memory().await;
    assert_eq!(failure(&testbed, manifests("first"), &testbed.namespace).await, (None, Vec::new()));

    for input in [design, manifests] {
        let undeploy = PlanRequest { operation: Operation::Undeploy.into(), ..input("second") };
        let undeploy = with_options(undeploy, |options| {
            options.default_namespace = testbed.namespace.clone();
        });
        let events = format!("{:?}", testbed.run_design(undeploy).await.events);
        assert!(events.contains("it belongs to another deployment"), "{events}");

        let (error, of_summary) = failure(&testbed, input("third"), "absent").await;
        let Failure { message, named_options, .. } = error.unwrap();
        assert!(message.ends_with("the input, or add `create_namespaces: true`"), "{message}");
        assert_eq!(named_options, [option("create_namespaces", "true")]);
        assert_eq!(of_summary, named_options);
    }
}

#[tokio::test]
async fn refusal_lists_its_option_in_the_metadata() {
    let nameless = client::deploy(config_map("one", "a"), &["east"]);

    let refusal = client::plan_in_process(nameless).await.unwrap_err();

    assert!(refusal.message().contains("add `name`"), "{refusal}");
    assert_eq!(named_options(&refusal), [option("name", "")]);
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
            let output = user.run(&line).await;

            let advice = "add it to the input, or add --create-namespace";
            output.ends(code, &[advice]).notes(&["--rollback-on-cancel has no effect"]);
        }
    }
}

#[tokio::test]
async fn text_of_the_user_stays_although_it_is_the_name_of_an_option() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));

    for name in ["a step_timeout b", "add `instance`"] {
        let output =
            user.run(&format!("switchyard deploy shop -f a.yaml -y --only '{name}'")).await;

        output.ends(2, &[]).notes(&[&format!("\"{name}\" is not the id or name of an object")]);
    }
}
