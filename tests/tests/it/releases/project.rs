//! The project files of a release give the same objects, and its deployments stay in their project.

use switchyard_tests::{
    harness::{
        recordings::{self, VARYING, replay},
        repository::root,
        user::User,
    },
    sandbox::{Cluster, Sandbox},
};

use super::since;

/// The first release that has projects.
const FIRST: &str = "406ff50";

async fn user_with_project(release: &str, contexts: &[(&str, &Cluster)]) -> User {
    let user = recordings::user(&format!("project-{release}"), contexts).await;
    recordings::install_programs(&user).await;

    let files = root().join(format!("tests/releases/{release}/project/files"));
    user.run(&format!("cp -R '{}/.' .", files.display())).await.ends(0, &[]);
    user
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn files_give_the_same_plans_and_objects() {
    for release in since(FIRST) {
        let user = user_with_project(release, &[]).await;
        // A pattern in a fleet needs the names of contexts, but no cluster.
        user.write(
            ".kube/config",
            "contexts: [{name: east, context: {}}, {name: west, context: {}}]",
        );

        replay(
            &user,
            &format!("tests/releases/{release}/project/offline.jsonl"),
            &["planId", "message"],
        )
        .await;
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn deployed_project_is_unchanged_and_then_upgraded_pruned_and_removed() {
    let sandbox = Sandbox::shared().await.unwrap();
    let contexts = [("east", sandbox.east()), ("west", sandbox.west())];
    for release in since(FIRST) {
        let folder = format!("tests/releases/{release}/project");
        for (context, cluster) in contexts {
            recordings::restore(cluster, &format!("{folder}/{context}.jsonl")).await;
        }
        let user = user_with_project(release, &contexts).await;

        replay(&user, &format!("{folder}/deployed.jsonl"), VARYING).await;
    }
}
