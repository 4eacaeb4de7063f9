//! The commands of `docs/ci.md`, with the rights that it grants. `rollouts::ci` has those for rollouts.

use serde_json::json;

use super::{User, records};
use crate::{
    deletion::Api,
    readme::{examples, read},
    world::World,
};

#[tokio::test]
async fn jobs_of_the_manual_work_without_a_warning_on_fresh_runners() {
    let cluster = World::shared().await.cluster();
    let (admin, ns) = User::of(cluster, "ci").await;
    admin.write("rights.yaml", &examples("docs/ci.md", "yaml").concat().replace("shop", &ns));
    admin.run(&format!("switchyard deploy -f rights.yaml --name {ns}-rights -y")).await.ends(0, &["3 created"]);
    let api = Api::of(cluster).await;
    let path = format!("/api/v1/namespaces/{ns}/serviceaccounts/ci/token");
    let token = api.send("POST", &path, &json!({"spec": {}})).await.unwrap();
    let kubeconfig = cluster.kubeconfig_with_token(token["status"]["token"].as_str().unwrap()).to_string();
    let job = async |script: &str, version: &str, manifests: &str| {
        let runner = User::new(&kubeconfig);
        std::fs::create_dir(runner.folder.path().join("manifests")).unwrap();
        runner.write("manifests/all.yaml", manifests);
        let script = script.replace(" web ", &format!(" {ns} ")).replace("shop", &ns);
        let ran = runner.run(&format!("set -e; VERSION={version}\n{script}")).await;
        let page = std::fs::read_to_string(runner.folder.path().join("diff.md")).unwrap_or_default();
        assert!(
            ![&ran.out, &ran.err, &page]
                .iter()
                .any(|it| it.to_lowercase().replace(" 0 warnings", "").contains("warning")),
            "{ran:?}\n{page}"
        );
        (ran, page)
    };
    let [review, merge, scheduled, back, _, _, _, _, _] = examples("docs/ci.md", "sh").try_into().unwrap();
    let first = read("tests/examples/web.yaml");
    let second = first.replace("nginx:1.29", "nginx:1.30") + &super::config_map("added", "a");

    for (version, manifests, wanted) in [("1.0", &first, "3 to create"), ("1.1", &second, "nginx:1.30")] {
        let (ran, page) = job(&review, version, manifests).await;
        assert!(ran.code == 0 && page.contains(wanted), "{ran:?}\n{page}");
        let facts = format!("version {version}, revision ");
        job(&merge, version, manifests)
            .await
            .0
            .ends(0, &[&facts, &format!("by system:serviceaccount:{ns}:ci"), "\nhealthy: "]);
    }
    job(&scheduled, "", "").await.0.ends(0, &[" unchanged"]);
    job(&back, "", "").await.0.ends(0, &["1.0 deployed", "1 deleted"]);
    job("switchyard diff --name web -n shop -f manifests/ --prune", "", &first).await.0.ends(0, &["3 unchanged"]);
    job("switchyard undeploy --name web -n shop --yes", "", "").await.0.ends(0, &["3 deleted"]);
    assert_eq!(records(cluster, &ns).await, [""; 0]);
}
