//! Completion, through the script for Bash.

use switchyard_tests::{
    fault::{Canned, Fault, Loss, Rule},
    harness::{clusters::east_and_west, manifests::config_map, user::User},
};

/// A timeout that is waited for in full, and suffices for all else on a busy machine.
const ENOUGH: &str = "15s";

/// Returns what Bash offers for a line. `words` are the parts of the line as Bash splits it, of
/// which the last is completed.
async fn offered(user: &User, words: &str) -> Vec<String> {
    offered_within("10m", user, words).await
}

async fn offered_within(timeout: &str, user: &User, words: &str) -> Vec<String> {
    let script = format!(
        "export SWITCHYARD_COMPLETION_TIMEOUT={timeout}
        source <(switchyard completion bash)
        COMP_WORDS=(switchyard {words})
        COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
        _switchyard switchyard \"${{COMP_WORDS[COMP_CWORD]#[=:]}}\"
        for word in \"${{COMPREPLY[@]}}\"; do echo \"$word\"; done"
    );
    user.write("complete.bash", &script);

    let output = user.run("bash complete.bash").await;
    assert_eq!((output.code, output.err.as_str()), (0, ""));
    output.out.lines().filter(|word| !word.starts_with('-')).map(String::from).collect()
}

#[tokio::test]
async fn names_come_from_the_kubeconfig_the_project_and_the_chosen_cluster() {
    let (kubeconfig, _clusters) = east_and_west().await;
    let user = User::new(&kubeconfig.to_string());
    user.write("a.yaml", &config_map("one", "a"));
    user.write("other", "contexts: [{name: 'arn:aws:north', context: {cluster: a}}]");
    let project = "environments: {prod: {}, staging: {}}\ndeployments: [{name: db}, {name: api}]";
    user.write("switchyard.yaml", project);
    for place in ["web -n shop --context east", "cache -n team --context west"] {
        user.run(&format!("switchyard deploy {place} -f a.yaml -y --create-namespace"))
            .await
            .ends(0, &[]);
    }

    for (words, wanted) in [
        ("unde", &["undeploy"][..]),
        ("deploy web -f a.", &["a.yaml"]),
        ("list --context ''", &["east", "west"]),
        ("list --context east,w", &["east,west"]),
        ("list --context = w", &["west"]),
        ("list --kubeconfig other --context arn : aws :", &["north"]),
        ("list --context west -n ''", &["default", "kube-system", "shop", "team"]),
        ("deploy -e ''", &["prod", "staging"]),
        ("deploy -e prod ''", &["api", "db"]),
        ("status --context east ''", &["web"]),
        ("rollback --context = west ''", &["cache"]),
        ("get values --context west -n shop ''", &[]),
        ("deploy web --app-version ''", &[]),
    ] {
        assert_eq!(offered(&user, words).await, wanted, "{words}");
    }
}

#[tokio::test]
async fn user_who_may_not_list_namespaces_gets_those_of_the_deployments() {
    let (user, cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    user.run("switchyard deploy web -f a.yaml -y").await.ends(0, &[]);

    let forbidden = Fault::Respond(Canned::status(403));
    cluster.add(Rule::get("/api/v1/namespaces", forbidden).whole());

    assert_eq!(offered(&user, "list -n ''").await, ["shop"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn cluster_that_does_not_answer_hides_no_names_of_the_others() {
    let (kubeconfig, [_east, west]) = east_and_west().await;
    let user = User::new(&kubeconfig.to_string());
    user.write("a.yaml", &config_map("one", "a"));
    user.run("switchyard deploy web -f a.yaml -y -n shop --context east").await.ends(0, &[]);

    west.add(Rule::get("/leases", Fault::Lose(Loss::Silence)));

    assert_eq!(offered_within(ENOUGH, &user, "status --context west,east ''").await, ["web"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn login_plugin_that_waits_is_ended() {
    let user = User::new(
        "clusters: [{name: east, cluster: {server: 'https://127.0.0.1:1'}}]
users:
- name: me
  user: {exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: ../login}}
contexts: [{name: east, context: {cluster: east, user: me}}]
current-context: east",
    );
    // The pipe stays open for as long as the plugin lives.
    user.script("login", "exec 3>alive\necho started >&3\nexec sleep 3600");
    let mut watching = user.start("sh -c 'mkfifo alive; echo ready; cat alive'").await;
    watching.until("ready").await;

    assert_eq!(offered_within(ENOUGH, &user, "status ''").await, [""; 0]);

    watching.end().await.ends(0, &["started"]);
}
