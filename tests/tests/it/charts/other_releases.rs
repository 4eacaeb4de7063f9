//! Charts beside the releases of Helm, and beside other copies of themselves.

use serde_json::json;
use switchyard_tests::{
    chart::widget_crd,
    harness::{manifests::config_map, objects::with, team::Team},
    sandbox::Tool,
};

use super::templates::{WEB, hook, when};

const DEPLOY: &str = "deploy -y --chart chart";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_of_another_release_is_refused_unless_it_is_taken_over() {
    let team = Team::new("other-release").await.with_helm(Tool::Helm).await;
    team.user.chart(&[
        ("templates/data.yaml", &config_map("data", "a")),
        ("templates/wipe.yaml", &hook("wipe", "pre-delete")),
    ]);
    team.given("helm install other chart").await;
    let theirs = team.find("ConfigMap", "data").await;
    let owner = format!("belongs to the Helm release {}/other", team.id);

    for arguments in [DEPLOY, "deploy --dry-run --chart chart", "diff --chart chart"] {
        team.run(arguments).await.ends(4, &[&owner, "--take-ownership"]);
    }
    team.user
        .run("switchyard undeploy other --chart chart -y")
        .await
        .ends(3, &[])
        .notes(&["helm uninstall"]);
    assert_eq!((team.find("ConfigMap", "data").await, team.mode("wipe").await), (theirs, None));

    team.run(&format!("{DEPLOY} --take-ownership")).await.ends(0, &["1 configured"]);
    team.run("undeploy -y").await.ends(0, &["1 deleted"]);
}

#[tokio::test]
async fn objects_of_a_release_are_found_by_a_list_or_if_alone_by_a_read() {
    let team = Team::new("release-requests").await.with_helm(Tool::Helm).await;
    let account =
        |name| format!("---\napiVersion: v1\nkind: ServiceAccount\nmetadata: {{name: {name}}}\n");
    let of_release = config_map("one", "a") + &config_map("two", "a") + &account("theirs");
    team.user.chart(&[("templates/all.yaml", &of_release)]);
    team.given("helm install other chart").await;
    team.user.write("all.yaml", &(of_release + &config_map("three", "a")));
    team.user.write("alone.yaml", &account("ours"));
    let proxy = team.use_new_proxy().await;
    let lists =
        |plural: &str| proxy.count(|seen| seen.path.ends_with(&format!("/{}/{plural}", team.id)));

    let refused = team.run("deploy -y -f all.yaml").await;

    refused.ends(4, &["1 created", "3 failed"]);
    assert_eq!(refused.out.matches("belongs to the Helm release").count(), 3, "{}", refused.out);
    assert_eq!((lists("configmaps"), lists("serviceaccounts")), (1, 0));
    team.run("deploy -y -f alone.yaml").await.ends(0, &["1 created"]);
    assert_eq!(lists("serviceaccounts"), 0);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_that_another_release_has_taken_since_is_not_deleted() {
    let team = Team::new("later-release").await.with_helm(Tool::Helm).await;
    team.user.chart(&[("templates/data.yaml", &config_map("data", "a"))]);
    team.run(DEPLOY).await.ends(0, &["1 created"]);
    team.given("helm install other chart --take-ownership").await;

    team.run("undeploy -y").await.ends(0, &["1 kept", "/other has it too"]);

    assert!(team.mode("data").await.is_some());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn crd_of_another_release_is_left_as_it_is() {
    let team = Team::new("other-crd").await.with_helm(Tool::Helm).await;
    let older = widget_crd(&format!("{}.example", team.id));
    let newer = with(&older, "spec names shortNames", json!([team.id]));
    team.user.chart(&[("templates/one.yaml", &newer.to_string())]);
    team.given("helm install crds chart").await;
    team.user.chart(&[
        ("templates/one.yaml", &config_map("one", "a")),
        ("crds/widgets.yaml", &older.to_string()),
    ]);
    team.given("helm install $ID chart --skip-crds").await;

    team.run(&format!("{DEPLOY} --from-helm")).await.ends(0, &["/crds, and was left as it is"]);
    team.run("undeploy -y").await.ends(0, &["1 deleted"]);

    assert_eq!(
        team.api.get(&older).await.unwrap()["spec"]["names"]["shortNames"],
        json!([team.id])
    );
    team.api.delete(&older).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn copy_in_another_namespace_does_not_overwrite_a_binding() {
    let team = Team::new("second-copy").await.with_helm(Tool::Helm).await;
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": team.id},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{
            "kind": "ServiceAccount",
            "name": "app",
            "namespace": "{{ .Release.Namespace }}",
        }],
    });
    team.user.chart(&[
        ("templates/one.yaml", &config_map("one", "a")),
        ("templates/binding.yaml", &binding.to_string()),
    ]);
    team.run(DEPLOY).await.ends(0, &["2 created"]);

    let second = team.run(&format!("{DEPLOY} -n {}-2 --create-namespace", team.id)).await;

    second.ends(4, &[&format!("the same name in namespace {}", team.id), "subjects"]);
    team.run("diff --chart chart").await.ends(0, &["nothing to change"]);
}

async fn takeover_keeps_the_release_as_a_revision(helm: Tool) {
    let team = Team::new("takeover-revision").await.with_helm(helm).await;
    let login = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {pin: \
                 not-a-real-one {{ if eq .Values.mode \"a\" }}, old: revoked{{ end }} }\n";
    team.user.chart(&[
        ("templates/one.yaml", &config_map("one", "{{ .Values.mode }}")),
        ("templates/login.yaml", login),
        ("templates/extra.yaml", &when(".Values.extra", &config_map("extra", "1"))),
        ("templates/wrong.yaml", &when(".Values.extra", &hook("Not_A_Name", "post-upgrade"))),
    ]);
    team.given(
        "helm install $ID chart --set mode=a && ! helm upgrade $ID chart --set mode=a,extra=true",
    )
    .await;
    assert!(team.mode("extra").await.is_some());

    team.run(&format!("{DEPLOY} --from-helm --set mode=b --prune"))
        .await
        .ends(0, &["1 deleted", "/extra"]);

    assert!(team.find("Secret", "login").await.unwrap()["data"]["old"].is_null());
    team.run("history")
        .await
        .ends(0, &["\n1 1.0.0 deployed", " helm default of rollback", "\n3 1.0.0 deployed"]);
    team.run("rollback -y").await.ends(0, &["2 configured"]);
    assert_eq!(team.mode("one").await.unwrap(), "a");
    team.run("get values").await.ends(0, &["mode: a"]);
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
    let team = Team::new("takeover-crds").await.with_helm(Tool::Helm).await;
    let crd = widget_crd(&format!("{}.example", team.id));
    let write = |version: u32| {
        let crd = with(&crd, "spec names shortNames", json!([format!("{}-{version}", team.id)]));
        team.user.chart(&[
            ("crds/widgets.yaml", &crd.to_string()),
            ("templates/one.yaml", &config_map("one", "a")),
        ]);
    };
    write(1);
    team.given("helm install $ID chart").await;
    write(2);
    team.given("kubectl apply --server-side --force-conflicts -f chart/crds").await;
    team.run(&format!("{DEPLOY} --from-helm")).await.ends(0, &[]);

    write(3);
    team.run(DEPLOY).await.ends(0, &["configured CustomResourceDefinition"]);
    team.api.delete(&crd).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn operator_is_not_upgraded_if_its_crd_cannot_be() {
    let team = Team::new("failed-crd").await.with_helm(Tool::Helm).await;
    let crd = widget_crd(&format!("{}.example", team.id));
    team.user.chart(&[("templates/web.yaml", WEB), ("crds/widgets.yaml", &crd.to_string())]);
    team.run(&format!("{DEPLOY} --set image=web:1")).await.ends(0, &["2 created"]);
    team.user.write("chart/crds/widgets.yaml", &with(&crd, "spec scope", "Neither").to_string());

    team.run(&format!("{DEPLOY} --set image=web:2"))
        .await
        .ends(4, &["withheld because of CustomResourceDefinition"]);

    let web = team.find("Deployment", "web").await.unwrap();
    assert_eq!(web["spec"]["template"]["spec"]["containers"][0]["image"], "web:1");
    team.api.delete(&crd).await;
}
