//! A project of published applications, on two empty clusters.

use std::path::PathBuf;

use serde_json::{Value, json};
use switchyard_tests::{
    harness::{control_planes::heavy, objects::object, user::User},
    sandbox::ControlPlane,
};

use super::{INVALID, ProjectFixture};

const APPLICATIONS: [(&str, &str); 4] = [
    ("ingress-nginx", "nginx"),
    ("cert-manager", "certm"),
    ("kyverno", "kyverno"),
    ("cloudnative-pg", "cnpg-system"),
];

/// The pods of their webhooks do not run here, so these are kinds that no webhook of the manifests
/// is asked about.
const CUSTOM: &str = "\
apiVersion: postgresql.cnpg.io/v1
kind: ImageCatalog
metadata: {name: images, namespace: cnpg-system}
spec: {images: [{major: 16, image: 'postgres:16'}]}
---
apiVersion: wgpolicyk8s.io/v1alpha2
kind: PolicyReport
metadata: {name: report}
summary: {pass: 1}
";

#[tokio::test]
#[ignore = "needs the corpus: SWITCHYARD_CORPUS names its folder"]
async fn corpus_applications_live_as_one_project() {
    let _turn = heavy().await;
    let folder =
        PathBuf::from(std::env::var_os("SWITCHYARD_CORPUS").expect("SWITCHYARD_CORPUS is set"))
            .join("upgrades");
    let builder = ControlPlane::builder()
        .cluster("east")
        .cluster("west")
        .controller_manager()
        .scheduler()
        .kwok();
    let control_plane = builder.start().await.unwrap();
    let user = User::new(&control_plane.kubeconfig().to_string());
    let fixture = ProjectFixture::with(
        user,
        "platform".into(),
        &control_plane.clusters().iter().collect::<Vec<_>>(),
    )
    .await;
    for api in &fixture.clusters {
        let nodes = api.send("GET", "/api/v1/nodes", &Value::Null).await.unwrap();
        let node = object("Node", nodes["items"][0]["metadata"]["name"].as_str().unwrap(), "");
        api.edit(&node, json!({"labels": {"kubernetes.io/os": "linux"}})).await;
    }
    let project = |applications: &[(&str, &str)]| {
        let keys = |(name, namespace): &(&str, &str)| {
            format!(
                "name: {name}, namespace: {namespace}, manifests: '{name}/${{{{ vars.version \
                 }}}}.yaml', timeout: 3m"
            )
        };
        let needs: Vec<_> = applications.iter().map(|(name, _)| *name).collect();
        let custom = format!("name: custom, manifests: custom.yaml, needs: [{}]", needs.join(", "));
        let all: Vec<_> = applications.iter().map(keys).chain([custom]).collect();
        fixture
            .project(&all.iter().map(String::as_str).collect::<Vec<_>>(), "vars: {version: old}");
    };
    fixture.user.run(&format!("ln -s '{}'/* .", folder.display())).await.ends(0, &[]);
    project(&APPLICATIONS);
    let issuer = "---\napiVersion: cert-manager.io/v1\nkind: ClusterIssuer\nmetadata: {name: own}\n\
                  spec: {selfSigned: {}}\n";
    fixture.write("custom.yaml", &format!("{CUSTOM}{issuer}"));

    fixture
        .run("diff")
        .await
        .ends(1, &["+ create ClusterIssuer", "+ create ImageCatalog", "; 5 to install"]);
    fixture.run("deploy --dry-run").await.ends(0, &["; 5 to install"]);
    fixture.write("custom.yaml", CUSTOM);
    fixture.run("deploy -y").await.ends(0, &["5 installed"]);

    fixture.write("custom.yaml", &format!("{CUSTOM}{INVALID}"));
    fixture
        .run("deploy -y --atomic --prune --var version=new")
        .await
        .ends(4, &["1 failed, 4 rolled back"]);
    fixture.write("custom.yaml", CUSTOM);
    let images = fixture.user.run("kubectl get deployments -A -o 'jsonpath={..image}'").await;
    images.ends(0, &["cert-manager-controller:v1.19.6", "cloudnative-pg:1.24.1"]);

    fixture.run("deploy -y --prune --var version=new").await.ends(0, &["1 unchanged, 4 upgraded"]);
    project(&APPLICATIONS[1..]);
    fixture
        .run("deploy -y --prune --var version=new")
        .await
        .ends(0, &["4 unchanged, 1 undeployed"]);
    fixture.run("undeploy -y").await.ends(0, &["4 undeployed"]);
    for api in &fixture.clusters {
        for path in
            ["/apis/apps/v1/deployments", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"]
        {
            let labelled = api
                .send("GET", &format!("{path}?labelSelector=design.meshery.io/id"), &Value::Null)
                .await
                .unwrap();
            let names = labelled["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item["metadata"]["name"].to_string());
            // The CRDs of cert-manager ask to be kept.
            assert_eq!(
                names.filter(|name| !name.contains("cert-manager.io")).collect::<Vec<_>>(),
                [""; 0]
            );
        }
    }
}
