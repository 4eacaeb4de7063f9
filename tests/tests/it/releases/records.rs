//! What a release has recorded since format 5 reads as it did, and has the same effects: the values
//! of charts, fleets, images, installs and rollbacks that did not succeed, and what adapters have
//! acknowledged.

use switchyard_tests::{
    harness::recordings::{self, VARYING, replay},
    sandbox::Sandbox,
};

use super::since;

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn deployments_read_as_they_did_and_go_on_as_they_would_have() {
    let cluster = Sandbox::shared().await.unwrap().east();
    for release in since("406ff50") {
        let folder = format!("tests/releases/{release}/records");
        recordings::restore(cluster, &format!("{folder}/objects.jsonl")).await;
        let user = recordings::user(&format!("records-{release}"), &[("main", cluster)]).await;
        recordings::install_programs(&user).await;

        replay(&user, &format!("{folder}/read.jsonl"), &[]).await;
        replay(&user, &format!("{folder}/continued.jsonl"), VARYING).await;
    }
}
