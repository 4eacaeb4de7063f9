//! An existing object that no deployment owns is adopted only on request.

use serde_json::{Value, json};
use switchyard_tests::harness::{
    objects::{RBAC, documents, text, with},
    team::Team,
    wait::eventually,
};

const LABEL: &str = "design.meshery.io/id";

/// Creates objects as somebody who uses kubectl.
async fn create_by_hand(team: &Team, objects: &[&Value]) {
    team.user.write("theirs.yaml", &documents(objects.iter().copied()));
    team.user.run("kubectl create -f theirs.yaml").await.ends(0, &[]);
}

async fn is_unowned(team: &Team, object: &Value) -> bool {
    team.live(object).await["metadata"]["labels"][LABEL].is_null()
}

/// Runs the command with the file of the last run, and without `--yes`.
async fn run_again(team: &Team, arguments: &str) -> switchyard_tests::harness::user::CommandOutput {
    team.user.run(&format!("switchyard {arguments} -f app.yaml --name {}", team.id)).await
}

#[tokio::test]
async fn existing_objects_are_refused_and_survive_the_undeploy() {
    let team = Team::new("refused-adoption").await;
    // One object of a kind is read, and several are listed.
    let theirs = [team.object("Secret", "admin"), team.object("ConfigMap", "settings")];
    let [secret, settings] = &theirs;
    let new = team.object("ConfigMap", "new");
    create_by_hand(&team, &[secret, settings]).await;

    for flags in ["", "--force-conflicts", "--atomic", "--existing refuse-unmarked"] {
        let output = team.run_with(&format!("deploy {flags}"), &[secret, settings, &new]).await;
        output.ends(4, &["belongs to no deployment", "--existing adopt"]);
    }
    run_again(&team, "deploy --dry-run")
        .await
        .ends(4, &[])
        .notes(&["2 existing objects belong to no deployment"]);
    team.run_with("undeploy", &[]).await.ends(0, &[]);
    assert!(is_unowned(&team, secret).await && is_unowned(&team, settings).await);

    team.run_with("deploy --existing adopt", &[secret, settings, &new]).await.ends(0, &[]);
    team.run_with("deploy", &[secret, settings, &new]).await.ends(0, &["3 unchanged"]);
    team.run_with("undeploy", &[]).await.ends(0, &[]);
    assert!(team.api.get(secret).await.is_none());
}

#[tokio::test]
async fn approval_adopts_the_objects_that_its_preview_lists() {
    let team = Team::new("approved-adoption").await;
    let settings = team.object("ConfigMap", "settings");
    create_by_hand(&team, &[&settings]).await;
    team.run_with("deploy", &[&settings]).await.ends(4, &[]);

    let digest_of = async |preview: &str| {
        let output = run_again(&team, preview).await;
        let shown = format!("{}{}", output.out, output.err);
        let digest =
            shown.split("--digest ").nth(1).and_then(|rest| rest.split_whitespace().next());
        (digest.map(str::to_owned), shown.clone())
    };
    let (digest, _) = digest_of("diff --existing refuse-unmarked").await;
    assert_eq!(digest, None);

    let (digest, shown) = digest_of("diff").await;
    assert!(shown.contains("Approving this preview adopts it"), "{shown}");
    run_again(&team, &format!("deploy --digest {}", digest.unwrap())).await.ends(0, &[]);
    assert!(!is_unowned(&team, &settings).await);
}

#[tokio::test]
async fn adoption_takes_nothing_from_another_deployment() {
    let team = Team::new("adoption-of-owned").await;
    let settings = team.object("ConfigMap", "settings");
    team.run_with("deploy", &[&settings]).await.ends(0, &[]);

    let other = format!("switchyard deploy other-{} -f app.yaml --existing adopt -y", team.id);
    team.user.run(&other).await.ends(4, &["belongs to"]);
}

#[tokio::test]
async fn existing_namespace_is_used_and_never_deleted() {
    let team = Team::new("existing-namespace").await;
    let namespace = with(&team.cluster_scoped("Namespace"), "metadata labels team", "shop");
    let account = with(&team.object("ServiceAccount", "default"), "metadata labels team", "shop");
    let settings = team.object("ConfigMap", "settings");
    eventually("the default ServiceAccount", async || team.api.get(&account).await.is_some()).await;

    for flags in ["", "--existing adopt", "--take-ownership"] {
        let all = [&namespace, &account, &settings];
        team.run_with(&format!("deploy {flags}"), &all).await.ends(0, &[]);
        assert_eq!(team.live(&namespace).await["metadata"]["labels"]["team"], "shop");
        run_again(&team, "diff").await.ends(0, &[]);

        team.run_with("undeploy", if flags.is_empty() { &all } else { &[] }).await.ends(0, &[]);
        let metadata = &team.live(&namespace).await["metadata"];
        assert!(metadata["deletionTimestamp"].is_null());
        assert!(!metadata["labels"].to_string().contains("switchyard.dev"), "{metadata}");
        assert!(is_unowned(&team, &namespace).await && team.api.get(&settings).await.is_none());
        eventually("the default ServiceAccount", async || team.api.get(&account).await.is_some())
            .await;
    }
}

#[tokio::test]
async fn existing_crd_is_used_if_it_matches() {
    let team = Team::new("existing-crd").await;
    let crd = team.crd(json!({"size": {"type": "integer"}}));
    create_by_hand(&team, &[&crd]).await;

    team.run_with("deploy", &[&crd]).await.ends(0, &["left as it is"]);
    team.run_with("undeploy", &[&crd]).await.ends(0, &[]);
    let larger = team.crd(json!({"size": {"type": "integer"}, "color": {"type": "string"}}));
    team.run_with("deploy", &[&larger]).await.ends(4, &["--existing adopt"]);
    assert!(is_unowned(&team, &crd).await);
}

#[tokio::test]
async fn export_for_another_namespace_leaves_the_originals() {
    let team = Team::scripted_with_controllers().await;
    let settings = team.object("ConfigMap", "settings");
    team.scripted_cluster().add_namespace("copy");
    team.scripted_cluster().create(&settings);
    let original = team.stored(&settings).unwrap();

    let output = team.run_with("deploy -n copy", &[&settings]).await;
    output.ends(4, &["--namespace copy does not apply to it"]);
    team.run_with("undeploy -n copy", &[]).await.ends(0, &[]);
    assert_eq!(team.stored(&settings), Some(original));
}

#[tokio::test]
async fn secret_that_may_be_patched_but_not_read_is_not_adopted() {
    let team = Team::new("write-only-secret").await;
    let [theirs, ours] = ["admin", "app"].map(|name| team.object("Secret", name));
    let mut role = with(&team.object("ConfigMap", "ci"), "apiVersion", format!("{RBAC}/v1"));
    role.as_object_mut().unwrap().remove("data");
    let mut binding = with(&role, "kind", "RoleBinding");
    role["kind"] = "Role".into();
    role["rules"] = json!([
        {"apiGroups": [""], "resources": ["secrets"], "verbs": ["create", "patch"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["*"]},
    ]);
    binding["roleRef"] = json!({"apiGroup": RBAC, "kind": "Role", "name": "ci"});
    binding["subjects"] = json!([{"apiGroup": RBAC, "kind": "User", "name": team.id}]);
    create_by_hand(&team, &[&theirs, &role, &binding]).await;
    let as_ci = "kubectl config view --raw --minify --flatten -o json";
    let mut config: Value = serde_json::from_str(&team.user.run(as_ci).await.out).unwrap();
    config["users"][0]["user"]["as"] = text(&binding["subjects"][0]["name"]).into();
    team.user.write("ci.json", &config.to_string());

    let deploy = "deploy --kubeconfig ci.json --history-max 0";
    team.run_with(deploy, &[&ours]).await.ends(0, &[]);
    team.run_with(deploy, &[&ours, &theirs]).await.ends(4, &["--existing adopt"]);
    assert!(is_unowned(&team, &theirs).await);
}

#[tokio::test]
async fn claim_keeps_the_fields_that_its_manifest_leaves_to_the_cluster() {
    let team = Team::new("assigned-fields").await;
    let claim = with(
        &team.object(switchyard_tests::harness::objects::PVC, "data"),
        "spec storageClassName",
        Value::Null,
    );
    let assigned = with(&with(&claim, "spec volumeName", "disk"), "spec storageClassName", "fast");
    create_by_hand(&team, &[&assigned]).await;

    for flags in ["--take-over-managers kubectl-create", "", "--write-always"] {
        team.run_with(&format!("deploy {flags} --dry-run"), &[&claim]).await.ends(0, &[]);
        team.run_with(&format!("deploy {flags}"), &[&claim]).await.ends(0, &[]);
        let spec = &team.live(&claim).await["spec"];
        assert_eq!([&spec["volumeName"], &spec["storageClassName"]], ["disk", "fast"]);
    }
}
