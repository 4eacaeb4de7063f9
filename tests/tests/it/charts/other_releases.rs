//! Charts beside the releases of Helm, and beside other copies of themselves.

use serde_json::json;
use switchyard_tests::{
    chart::widget_crd,
    harness::{manifests::config_map, objects::with},
    sandbox::Tool,
};

use super::case::{Case, WEB, hook, when};

const DEPLOY: &str = "deploy -y --chart chart";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_of_another_release_is_refused_unless_it_is_taken_over() {
    let case = Case::new("other-release", Tool::Helm).await;
    case.user.chart(&[
        ("templates/data.yaml", &config_map("data", "a")),
        ("templates/wipe.yaml", &hook("wipe", "pre-delete")),
    ]);
    case.given("helm install other chart").await;
    let theirs = case.get("ConfigMap", "data").await;
    let owner = format!("belongs to the Helm release {}/other", case.id);

    for arguments in [DEPLOY, "deploy --dry-run --chart chart", "diff --chart chart"] {
        case.run(arguments).await.ends(4, &[&owner, "--take-ownership"]);
    }
    case.user
        .run("switchyard undeploy other --chart chart -y")
        .await
        .ends(3, &[])
        .notes(&["helm uninstall"]);
    assert_eq!((case.get("ConfigMap", "data").await, case.mode("wipe").await), (theirs, None));

    case.run(&format!("{DEPLOY} --take-ownership")).await.ends(0, &["1 configured"]);
    case.run("undeploy -y").await.ends(0, &["1 deleted"]);
}

#[tokio::test]
async fn objects_of_a_release_are_found_by_a_list_or_if_alone_by_a_read() {
    let case = Case::new("release-requests", Tool::Helm).await;
    let account =
        |name| format!("---\napiVersion: v1\nkind: ServiceAccount\nmetadata: {{name: {name}}}\n");
    let of_release = config_map("one", "a") + &config_map("two", "a") + &account("theirs");
    case.user.chart(&[("templates/all.yaml", &of_release)]);
    case.given("helm install other chart").await;
    case.user.write("all.yaml", &(of_release + &config_map("three", "a")));
    case.user.write("alone.yaml", &account("ours"));
    let proxy = case.proxy().await;
    let lists =
        |plural: &str| proxy.count(|seen| seen.path.ends_with(&format!("/{}/{plural}", case.id)));

    let refused = case.run("deploy -y -f all.yaml").await;

    refused.ends(4, &["1 created", "3 failed"]);
    assert_eq!(refused.out.matches("belongs to the Helm release").count(), 3, "{}", refused.out);
    assert_eq!((lists("configmaps"), lists("serviceaccounts")), (1, 0));
    case.run("deploy -y -f alone.yaml").await.ends(0, &["1 created"]);
    assert_eq!(lists("serviceaccounts"), 0);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_that_another_release_has_taken_since_is_not_deleted() {
    let case = Case::new("later-release", Tool::Helm).await;
    case.user.chart(&[("templates/data.yaml", &config_map("data", "a"))]);
    case.run(DEPLOY).await.ends(0, &["1 created"]);
    case.given("helm install other chart --take-ownership").await;

    case.run("undeploy -y").await.ends(0, &["1 kept", "/other has it too"]);

    assert!(case.mode("data").await.is_some());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn crd_of_another_release_is_left_as_it_is() {
    let case = Case::new("other-crd", Tool::Helm).await;
    let older = widget_crd(&format!("{}.example", case.id));
    let newer = with(&older, "spec names shortNames", json!([case.id]));
    case.user.chart(&[("templates/one.yaml", &newer.to_string())]);
    case.given("helm install crds chart").await;
    case.user.chart(&[
        ("templates/one.yaml", &config_map("one", "a")),
        ("crds/widgets.yaml", &older.to_string()),
    ]);
    case.given("helm install $ID chart --skip-crds").await;

    case.run(&format!("{DEPLOY} --from-helm")).await.ends(0, &["/crds, and was left as it is"]);
    case.run("undeploy -y").await.ends(0, &["1 deleted"]);

    assert_eq!(
        case.cluster.api().get(&older).await.unwrap()["spec"]["names"]["shortNames"],
        json!([case.id])
    );
    case.cluster.api().delete(&older).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn copy_in_another_namespace_does_not_overwrite_a_binding() {
    let case = Case::new("second-copy", Tool::Helm).await;
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": case.id},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{
            "kind": "ServiceAccount",
            "name": "app",
            "namespace": "{{ .Release.Namespace }}",
        }],
    });
    case.user.chart(&[
        ("templates/one.yaml", &config_map("one", "a")),
        ("templates/binding.yaml", &binding.to_string()),
    ]);
    case.run(DEPLOY).await.ends(0, &["2 created"]);

    let second = case.run(&format!("{DEPLOY} -n {}-2 --create-namespace", case.id)).await;

    second.ends(4, &[&format!("the same name in namespace {}", case.id), "subjects"]);
    case.run("diff --chart chart").await.ends(0, &["nothing to change"]);
}

async fn takeover_keeps_the_release_as_a_revision(helm: Tool) {
    let case = Case::new("takeover-revision", helm).await;
    let login = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {pin: \
                 not-a-real-one {{ if eq .Values.mode \"a\" }}, old: revoked{{ end }} }\n";
    case.user.chart(&[
        ("templates/one.yaml", &config_map("one", "{{ .Values.mode }}")),
        ("templates/login.yaml", login),
        ("templates/extra.yaml", &when(".Values.extra", &config_map("extra", "1"))),
        ("templates/wrong.yaml", &when(".Values.extra", &hook("Not_A_Name", "post-upgrade"))),
    ]);
    case.given(
        "helm install $ID chart --set mode=a && ! helm upgrade $ID chart --set mode=a,extra=true",
    )
    .await;
    assert!(case.mode("extra").await.is_some());

    case.run(&format!("{DEPLOY} --from-helm --set mode=b --prune"))
        .await
        .ends(0, &["1 deleted"])
        .notes(&["/extra"]);

    assert!(case.get("Secret", "login").await.unwrap()["data"]["old"].is_null());
    case.run("history")
        .await
        .ends(0, &["\n1 1.0.0 deployed", " helm default of rollback", "\n3 1.0.0 deployed"]);
    case.run("rollback -y").await.ends(0, &["2 configured"]);
    assert_eq!(case.mode("one").await.unwrap(), "a");
    case.run("get values").await.ends(0, &["mode: a"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn takeover_keeps_the_release_of_helm_4_as_a_revision() {
    takeover_keeps_the_release_as_a_revision(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn takeover_keeps_the_release_of_helm_3_as_a_revision() {
    takeover_keeps_the_release_as_a_revision(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn crds_that_kubectl_has_upgraded_are_upgraded_after_a_takeover() {
    let case = Case::new("takeover-crds", Tool::Helm).await;
    let crd = widget_crd(&format!("{}.example", case.id));
    let write = |version: u32| {
        let crd = with(&crd, "spec names shortNames", json!([format!("{}-{version}", case.id)]));
        case.user.chart(&[
            ("crds/widgets.yaml", &crd.to_string()),
            ("templates/one.yaml", &config_map("one", "a")),
        ]);
    };
    write(1);
    case.given("helm install $ID chart").await;
    write(2);
    case.given("kubectl apply --server-side --force-conflicts -f chart/crds").await;
    case.run(&format!("{DEPLOY} --from-helm")).await.ends(0, &[]);

    write(3);
    case.run(DEPLOY).await.ends(0, &["configured CustomResourceDefinition"]);
    case.cluster.api().delete(&crd).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn operator_is_not_upgraded_if_its_crd_cannot_be() {
    let case = Case::new("failed-crd", Tool::Helm).await;
    let crd = widget_crd(&format!("{}.example", case.id));
    case.user.chart(&[("templates/web.yaml", WEB), ("crds/widgets.yaml", &crd.to_string())]);
    case.run(&format!("{DEPLOY} --set image=web:1")).await.ends(0, &["2 created"]);
    case.user.write("chart/crds/widgets.yaml", &with(&crd, "spec scope", "Neither").to_string());

    case.run(&format!("{DEPLOY} --set image=web:2"))
        .await
        .ends(4, &["withheld because of CustomResourceDefinition"]);

    let web = case.get("Deployment", "web").await.unwrap();
    assert_eq!(web["spec"]["template"]["spec"]["containers"][0]["image"], "web:1");
    case.cluster.api().delete(&crd).await;
}
