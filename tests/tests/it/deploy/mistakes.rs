//! A mistake that would lead to a wrong result refuses the run before it writes.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{objects::with, team::Team},
};

#[tokio::test]
async fn misspelled_annotation_is_refused() {
    let team = Team::scripted_with_controllers().await;
    let config = team.object("ConfigMap", "app");

    for (key, value, advice) in [
        ("switchyard.dev/kepp", "true", "did you mean `switchyard.dev/keep`?"),
        ("switchyard.io/keep", "true", "did you mean `switchyard.dev/keep`?"),
        ("switchyard.dev/protect", "true", "the known ones are switchyard.dev/keep"),
        ("switchyard.dev/assume-ready", "yes", "write `true`"),
        ("helm.sh/resource-polcy", "keep", "did you mean `helm.sh/resource-policy`?"),
        ("helm.sh/hook", "pre-install,pre-upgarde", "did you mean `pre-upgrade`?"),
        ("helm.sh/hook", "before", "the events are pre-install"),
        ("argocd.argoproj.io/hook", "PreSync,PostSnyc", "did you mean `PostSync`?"),
        ("argocd.argoproj.io/sync-wave", "2 ", "not a whole number"),
    ] {
        let other =
            with(&team.object("Secret", "login"), "metadata annotations", json!({key: value}));
        team.run_with("deploy", &[&config, &other]).await.ends(2, &[]).notes(&[advice]);
    }
    assert!(!team.is_stored(&config));
}

#[tokio::test]
async fn object_is_written_only_if_the_cluster_has_its_owner() {
    let team = Team::scripted_with_controllers().await;
    let owner = team.object("ConfigMap", "owner");
    let secret = team.object("Secret", "login");
    team.run_with("deploy", &[&owner, &secret]).await.ends(0, &[]);
    let owned_by = |name: &str, uid: &str| {
        let reference = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid});
        with(&secret, "metadata ownerReferences", json!([reference]))
    };

    let live = team.stored(&owner).unwrap();
    let uid = live["metadata"]["uid"].as_str().unwrap();
    for exported in [owned_by("owner", "of-another-cluster"), owned_by("absent", uid)] {
        for command in ["diff", "deploy --dry-run", "deploy"] {
            let line = team.line(command, &[&owner, &exported]);
            let line = if command == "diff" { line.trim_end_matches(" -y") } else { &line };
            team.user.run(line).await.ends(3, &[]).notes(&["metadata.ownerReferences"]);
        }
    }
    assert!(team.stored(&secret).unwrap()["metadata"]["ownerReferences"].is_null());

    team.run_with("deploy", &[&owner, &owned_by("owner", uid)]).await.ends(0, &["1 configured"]);
}

#[tokio::test]
async fn revision_that_would_reveal_a_secret_of_another_namespace_is_refused() {
    let team = Team::scripted_with_controllers().await;
    team.scripted_cluster().add_namespace("bank");
    let config = team.object("ConfigMap", "app");
    let secret = with(&team.object("Secret", "login"), "metadata namespace", "bank");
    let denied = Fault::Respond(Canned::status(201).json(&json!({"status": {"allowed": false}})));
    team.proxy().add(Rule::any("/selfsubjectaccessreviews", denied));

    let refused = team.run_with("deploy", &[&config, &secret]).await;
    refused.ends(3, &[]).notes(&["Secret bank/login", "--lock-namespace", "--history-max 0"]);
    assert!(!team.is_stored(&config));

    team.run_with("deploy --history-max 0", &[&config, &secret]).await.ends(0, &["2 created"]);
}
