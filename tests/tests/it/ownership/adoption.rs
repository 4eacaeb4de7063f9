//! An existing object that no deployment owns is adopted only on request.

use serde_json::{Value, json};
use switchyard_tests::harness::{
    objects::{RBAC, documents, text, with},
    wait::eventually,
    workspace::{Case, ScriptedCase},
};

const LABEL: &str = "design.meshery.io/id";

/// Creates objects as somebody who uses kubectl.
async fn create_by_hand(case: &Case, objects: &[&Value]) {
    case.user.write("theirs.yaml", &documents(objects.iter().copied()));
    case.user.run("kubectl create -f theirs.yaml").await.ends(0, &[]);
}

async fn is_unowned(case: &Case, object: &Value) -> bool {
    case.live(object).await["metadata"]["labels"][LABEL].is_null()
}

/// Runs the command with the file of the last run, and without `--yes`.
async fn run_again(case: &Case, arguments: &str) -> switchyard_tests::harness::user::Ran {
    case.user.run(&format!("switchyard {arguments} -f app.yaml --name {}", case.id)).await
}

#[tokio::test]
async fn existing_objects_are_refused_and_survive_the_undeploy() {
    let case = Case::new("refused-adoption").await;
    // One object of a kind is read, and several are listed.
    let theirs = [case.object("Secret", "admin"), case.object("ConfigMap", "settings")];
    let [secret, settings] = &theirs;
    let new = case.object("ConfigMap", "new");
    create_by_hand(&case, &[secret, settings]).await;

    for flags in ["", "--force-conflicts", "--atomic", "--existing refuse-unmarked"] {
        let ran = case.run(&format!("deploy {flags}"), &[secret, settings, &new]).await;
        ran.ends(4, &["belongs to no deployment", "--existing adopt"]);
    }
    run_again(&case, "deploy --dry-run")
        .await
        .ends(4, &[])
        .notes(&["2 existing objects belong to no deployment"]);
    case.run("undeploy", &[]).await.ends(0, &[]);
    assert!(is_unowned(&case, secret).await && is_unowned(&case, settings).await);

    case.run("deploy --existing adopt", &[secret, settings, &new]).await.ends(0, &[]);
    case.run("deploy", &[secret, settings, &new]).await.ends(0, &["3 unchanged"]);
    case.run("undeploy", &[]).await.ends(0, &[]);
    assert!(case.api.get(secret).await.is_none());
}

#[tokio::test]
async fn approval_adopts_the_objects_that_its_preview_lists() {
    let case = Case::new("approved-adoption").await;
    let settings = case.object("ConfigMap", "settings");
    create_by_hand(&case, &[&settings]).await;
    case.run("deploy", &[&settings]).await.ends(4, &[]);

    let digest_of = async |preview: &str| {
        let ran = run_again(&case, preview).await;
        let shown = format!("{}{}", ran.out, ran.err);
        let digest =
            shown.split("--digest ").nth(1).and_then(|rest| rest.split_whitespace().next());
        (digest.map(str::to_owned), shown.clone())
    };
    let (digest, _) = digest_of("diff --existing refuse-unmarked").await;
    assert_eq!(digest, None);

    let (digest, shown) = digest_of("diff").await;
    assert!(shown.contains("Approving this preview adopts it"), "{shown}");
    run_again(&case, &format!("deploy --digest {}", digest.unwrap())).await.ends(0, &[]);
    assert!(!is_unowned(&case, &settings).await);
}

#[tokio::test]
async fn adoption_takes_nothing_from_another_deployment() {
    let case = Case::new("adoption-of-owned").await;
    let settings = case.object("ConfigMap", "settings");
    case.run("deploy", &[&settings]).await.ends(0, &[]);

    let other = format!("switchyard deploy other-{} -f app.yaml --existing adopt -y", case.id);
    case.user.run(&other).await.ends(4, &["belongs to"]);
}

#[tokio::test]
async fn existing_namespace_is_used_and_never_deleted() {
    let case = Case::new("existing-namespace").await;
    let namespace = with(&case.cluster_scoped("Namespace"), "metadata labels team", "shop");
    let account = with(&case.object("ServiceAccount", "default"), "metadata labels team", "shop");
    let settings = case.object("ConfigMap", "settings");
    eventually("the default ServiceAccount", async || case.api.get(&account).await.is_some()).await;

    for flags in ["", "--existing adopt", "--take-ownership"] {
        let all = [&namespace, &account, &settings];
        case.run(&format!("deploy {flags}"), &all).await.ends(0, &[]);
        assert_eq!(case.live(&namespace).await["metadata"]["labels"]["team"], "shop");
        run_again(&case, "diff").await.ends(0, &[]);

        case.run("undeploy", if flags.is_empty() { &all } else { &[] }).await.ends(0, &[]);
        let metadata = &case.live(&namespace).await["metadata"];
        assert!(metadata["deletionTimestamp"].is_null());
        assert!(!metadata["labels"].to_string().contains("switchyard.dev"), "{metadata}");
        assert!(is_unowned(&case, &namespace).await && case.api.get(&settings).await.is_none());
        eventually("the default ServiceAccount", async || case.api.get(&account).await.is_some())
            .await;
    }
}

#[tokio::test]
async fn existing_crd_is_used_if_it_matches() {
    let case = Case::new("existing-crd").await;
    let crd = case.crd(json!({"size": {"type": "integer"}}));
    create_by_hand(&case, &[&crd]).await;

    case.run("deploy", &[&crd]).await.ends(0, &["left as it is"]);
    case.run("undeploy", &[&crd]).await.ends(0, &[]);
    let larger = case.crd(json!({"size": {"type": "integer"}, "color": {"type": "string"}}));
    case.run("deploy", &[&larger]).await.ends(4, &["--existing adopt"]);
    assert!(is_unowned(&case, &crd).await);
}

#[tokio::test]
async fn export_for_another_namespace_leaves_the_originals() {
    let case = ScriptedCase::on_loopback().await;
    let settings = case.object("ConfigMap", "settings");
    case.cluster.add_namespace("copy");
    case.cluster.create(&settings);
    let original = case.get(&settings).unwrap();

    let ran = case.run("deploy -n copy", &[&settings]).await;
    ran.ends(4, &["--namespace copy does not apply to it"]);
    case.run("undeploy -n copy", &[]).await.ends(0, &[]);
    assert_eq!(case.get(&settings), Some(original));
}

#[tokio::test]
async fn secret_that_may_be_patched_but_not_read_is_not_adopted() {
    let case = Case::new("write-only-secret").await;
    let [theirs, ours] = ["admin", "app"].map(|name| case.object("Secret", name));
    let mut role = with(&case.object("ConfigMap", "ci"), "apiVersion", format!("{RBAC}/v1"));
    role.as_object_mut().unwrap().remove("data");
    let mut binding = with(&role, "kind", "RoleBinding");
    role["kind"] = "Role".into();
    role["rules"] = json!([
        {"apiGroups": [""], "resources": ["secrets"], "verbs": ["create", "patch"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["*"]},
    ]);
    binding["roleRef"] = json!({"apiGroup": RBAC, "kind": "Role", "name": "ci"});
    binding["subjects"] = json!([{"apiGroup": RBAC, "kind": "User", "name": case.id}]);
    create_by_hand(&case, &[&theirs, &role, &binding]).await;
    let as_ci = "kubectl config view --raw --minify --flatten -o json";
    let mut config: Value = serde_json::from_str(&case.user.run(as_ci).await.out).unwrap();
    config["users"][0]["user"]["as"] = text(&binding["subjects"][0]["name"]).into();
    case.user.write("ci.json", &config.to_string());

    let deploy = "deploy --kubeconfig ci.json --history-max 0";
    case.run(deploy, &[&ours]).await.ends(0, &[]);
    case.run(deploy, &[&ours, &theirs]).await.ends(4, &["--existing adopt"]);
    assert!(is_unowned(&case, &theirs).await);
}

#[tokio::test]
async fn claim_keeps_the_fields_that_its_manifest_leaves_to_the_cluster() {
    let case = Case::new("assigned-fields").await;
    let claim = with(
        &case.object(switchyard_tests::harness::objects::PVC, "data"),
        "spec storageClassName",
        Value::Null,
    );
    let assigned = with(&with(&claim, "spec volumeName", "disk"), "spec storageClassName", "fast");
    create_by_hand(&case, &[&assigned]).await;

    for flags in ["--take-over-managers kubectl-create", "", "--write-always"] {
        case.run(&format!("deploy {flags} --dry-run"), &[&claim]).await.ends(0, &[]);
        case.run(&format!("deploy {flags}"), &[&claim]).await.ends(0, &[]);
        let spec = &case.live(&claim).await["spec"];
        assert_eq!([&spec["volumeName"], &spec["storageClassName"]], ["disk", "fast"]);
    }
}
