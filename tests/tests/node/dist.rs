//! The command as it is released, in a pod that has no C library, no certificate authorities and no
//! home folder.

use std::{env, path::Path};

use serde_json::json;
use switchyard_tests::sandbox::{Image, Node};

use crate::{objects::*, team::NodeTeam};

#[tokio::test]
#[ignore = "needs the static command, at the path in SWITCHYARD_STATIC_COMMAND"]
async fn static_command_deploys_from_a_busybox_pod() {
    let command =
        env::var("SWITCHYARD_STATIC_COMMAND").expect("SWITCHYARD_STATIC_COMMAND names the command");
    let node = Node::shared().await.expect("this test needs the real node");
    let image = "localhost:5000/busybox-with-switchyard:1";
    node.import(&Image::busybox_with(image, Path::new(&command)).unwrap()).unwrap();
    let team = NodeTeam::new(node, "static").await;
    let rights = "kubectl create rolebinding deployer --clusterrole cluster-admin \
                  --serviceaccount static:default";
    team.run(rights).await.ends(0, &[]);
    let script = format!(
        "set -e; test ! -e /lib; test ! -e /etc/ssl; cd /tmp; echo '{}' > app.json; switchyard \
         --version; switchyard deploy inner -f app.json --wait --timeout 3m --yes; switchyard \
         status inner",
        slow(0)
    );
    let deployer = job(pod(with(container(&script), json!({"image": image}))));

    let output = team.deploy(&[deployer], "--wait --logs --timeout 4m").await;

    output.ends(0, &[]).notes(&[
        "| switchyard 0.",
        "created Deployment static/slow",
        "healthy: 1 ready",
    ]);
    team.run("kubectl get deployment slow").await.ends(0, &["1/1"]);
}
