//! The runs and open rollouts that an earlier release stored delete no bound PVC, although that
//! release would have.

use serde_json::json;
use switchyard_proto::v1::{
    FollowUp, FollowUpPrune, FollowUpRevert, ListRunsRequest, StoredPlan, Verdict,
    execute_request::Part, follow_up::Action,
};
use switchyard_tests::{
    client::Client,
    harness::{
        recordings::{self, FIRST_VERSION, SECOND_VERSION, STORE},
        user::User,
    },
    programs::Program,
    sandbox::Sandbox,
};

use super::since;

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stored_runs_and_open_rollouts_spare_bound_claims() {
    let cluster = Sandbox::shared().await.unwrap().east();
    let api = cluster.api().await;
    for release in since("8315666e") {
        let folder = format!("tests/releases/{release}/volumes");
        let namespace = format!("volumes-{release}");
        recordings::restore(cluster, &format!("{folder}/objects.jsonl")).await;
        let user = recordings::user("volumes", &[("east", cluster)]).await;
        recordings::copy_store(&user, &format!("{folder}/runs.db"));

        // The stored diff showed the deletion of the PVC, so the new diff needs its own approval.
        let approve = format!("switchyard rollout approve approve-{namespace} --yes");
        user.run(&approve).await.ends(6, &["it holds data"]);
        user.run(&approve).await.ends(0, &[]);
        user.run(&format!("switchyard rollout abort abort-{namespace} --yes")).await.ends(0, &[]);
        continue_runs(&user).await;

        for (case, expected) in [
            ("approve", SECOND_VERSION),
            ("abort", FIRST_VERSION),
            ("prune", SECOND_VERSION),
            ("revert", FIRST_VERSION),
            ("again", FIRST_VERSION),
        ] {
            let name = format!("{case}-{namespace}");
            let metadata = json!({"name": name, "namespace": namespace});
            let claim =
                json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata});

            assert!(api.has(&claim).await, "{name}");
            assert_eq!(recordings::versions(cluster, &namespace, &name).await, expected, "{name}");
        }
    }
}

/// Prunes after one run, reverts another, and deploys the plan of a third again.
async fn continue_runs(user: &User) {
    let home = user.folder.path();
    let executor = Program::Executor
        .prepare()
        .arg(format!("--store=sqlite://{}", home.join(STORE).display()))
        .arg("--retention=100years")
        .arg("--kubeconfig")
        .arg(home.join(".kube/config"));
    let executor = executor.start_serving().await.unwrap();
    let client = Client::connect(&executor.url(), &executor.url()).await.unwrap();

    for step in ["prune", "revert", "again"] {
        let labels = [("step".to_owned(), step.to_owned())].into();
        let request = ListRunsRequest { labels, ..Default::default() };
        let mut listed = client.executor().list_runs(request).await.unwrap().into_inner();
        let run_id = listed.runs.remove(0).run_id;

        let part = match step {
            "prune" => follow_up(run_id, Action::Prune(FollowUpPrune::default())),
            "revert" => follow_up(run_id, Action::Revert(FollowUpRevert::default())),
            _ => Part::Stored(StoredPlan { run_id, ..StoredPlan::default() }),
        };
        let outcome = client.open(vec![part]).await.unwrap().finish().await.unwrap();
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{step}: {:?}", outcome.summary);
    }
}

fn follow_up(run_id: String, action: Action) -> Part {
    Part::FollowUp(FollowUp { run_id, action: Some(action) })
}
