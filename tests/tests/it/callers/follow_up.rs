//! Who may follow up the run of another caller, and who may read with a kubeconfig.

use switchyard_proto::v1::{self, Verdict, execute_request::Part, follow_up::Action};
use switchyard_tests::{client, programs::Program};

use super::fixture::{AuthFixture, DENIED, UNKNOWN, connect, missing, parts, refused, run};

#[tokio::test]
async fn follow_up_needs_the_permissions_of_the_same_deployment() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(fixture.storing(Program::Executor.prepare())).await;
    let author = fixture.tenant("author", &["deploy"], &[]).await;
    let draft = fixture.draft(&["east", "west"]);
    let deployed = run(&connect(&executor, &author).await, parts("", &draft)).await.unwrap();
    let follow_up = vec![Part::FollowUp(v1::FollowUp {
        run_id: deployed.summary.run_id,
        action: Some(Action::Prune(v1::FollowUpPrune::default())),
    })];

    let blind = fixture.tenant("blind", &["deploy"], &[]).await;
    refused(run(&connect(&executor, &blind).await, follow_up.clone()).await, UNKNOWN);

    let half = fixture.tenant("half", &["get", "cancel", "rollback"], &[]).await;
    fixture.tenants.grant(&half.name, &["deploy"], &["east"]).await.unwrap();
    let lacks = missing(run(&connect(&executor, &half).await, follow_up.clone()).await);
    assert!(
        matches!(&lacks[..], [only] if only.contains("deploy") && only.contains("west")),
        "{lacks:?}"
    );

    let colleague = fixture.tenant("colleague", &["get", "deploy"], &[]).await;
    let client = connect(&executor, &colleague).await;
    assert_eq!(run(&client, follow_up).await.unwrap().verdict(), Verdict::Succeeded);

    let access = vec![client::kubeconfig("own", fixture.west.kubeconfig().to_string())];
    let request = v1::ListDeploymentsRequest { filter: None, access };
    refused(client.deployments().list_deployments(request).await, DENIED);
}
