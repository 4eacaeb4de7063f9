//! A follow-up prunes or reverts a run that an earlier release stored.

use switchyard_proto::v1::{
    FollowUp, FollowUpPrune, FollowUpRevert, ListRunsRequest, Verdict, execute_request::Part,
    follow_up::Action,
};
use switchyard_tests::{
    client::Client,
    harness::recordings::{self, FIRST_VERSION, SECOND_VERSION, STORE},
    programs::Program,
    sandbox::Sandbox,
};

use super::since;

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stored_runs_are_pruned_and_reverted() {
    let cluster = Sandbox::shared().await.unwrap().east();
    for release in since("8315666e") {
        let folder = format!("tests/releases/{release}/follow-ups");
        let namespace = format!("follow-ups-{release}");
        recordings::restore(cluster, &format!("{folder}/objects.jsonl")).await;
        let user = recordings::user("follow-ups", &[("east", cluster)]).await;
        recordings::copy_store(&user, &format!("{folder}/runs.db"));

        let home = user.folder.path();
        let executor = Program::Executor
            .prepare()
            .arg(format!("--store=sqlite://{}", home.join(STORE).display()))
            .arg("--retention=100years")
            .arg("--kubeconfig")
            .arg(home.join(".kube/config"));
        let executor = executor.start_serving().await.unwrap();
        let client = Client::connect(&executor.url(), &executor.url()).await.unwrap();

        let cases = [
            ("prune", Action::Prune(FollowUpPrune::default()), SECOND_VERSION),
            ("revert", Action::Revert(FollowUpRevert::default()), FIRST_VERSION),
        ];
        for (case, action, expected) in cases {
            let labels = [("step".to_owned(), format!("{case}-2"))].into();
            let request = ListRunsRequest { labels, ..Default::default() };
            let mut listed = client.executor().list_runs(request).await.unwrap().into_inner();
            let follow_up = FollowUp { run_id: listed.runs.remove(0).run_id, action: Some(action) };

            let execution = client.open(vec![Part::FollowUp(follow_up)]).await.unwrap();
            let outcome = execution.finish().await.unwrap();

            let name = format!("{case}-{namespace}");
            assert_eq!(outcome.verdict(), Verdict::Succeeded, "{name}: {:?}", outcome.summary);
            assert_eq!(recordings::versions(cluster, &namespace, &name).await, expected, "{name}");
        }
    }
}
