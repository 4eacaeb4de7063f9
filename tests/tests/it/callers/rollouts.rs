//! Who may approve or resume a stage, and with whose rights it runs.

use switchyard_proto::v1::{self, RolloutState};
use switchyard_tests::{programs::Program, rollout::Rollout};
use tonic::Code;

use super::stage::{DENIED, Stage, connect, get, refused, within};
use crate::world::eventually;

#[tokio::test]
async fn author_cannot_approve_and_needs_the_right_to_deploy_at_each_stage() {
    let stage = Stage::set().await;
    let executor = stage.start(stage.storing(Program::Executor.prepare())).await;
    let tenant = stage.tenant("author", &["approve"], &[]).await;
    let grant = stage.tenants.grant(&tenant.name, &["deploy"], &[]).await.unwrap();
    let lead = stage.tenant("lead", &["approve"], &["east"]).await;
    let viewer = stage.tenant("viewer", &["get", "deploy"], &[]).await;
    let on_call = stage.tenant("on-call", &["cancel", "deploy"], &["east"]).await;
    let author = connect(&executor, &tenant).await;
    let mut rollout = Rollout::start(&author, stage.rollout("east")).await.unwrap();
    let digest = within(rollout.rest()).await.unwrap().stages.remove(0).digest;
    let request = v1::ApproveRolloutRequest { rollout_id: rollout.id.clone(), digest };
    let approve = async |who| connect(&executor, who).await.rollouts().approve_rollout(request.clone()).await;
    assert!(
        refused(approve(&tenant).await, (Code::FailedPrecondition, "ROLLOUT_REFUSED"))
            .message()
            .contains("somebody other than")
    );
    refused(approve(&viewer).await, DENIED);

    let resume = v1::ResumeRolloutRequest { rollout_id: rollout.id.clone(), ..Default::default() };
    let resume_as = async |who| connect(&executor, who).await.rollouts().resume_rollout(resume.clone()).await;
    assert!(refused(resume_as(&viewer).await, DENIED).message().contains("cancel"));
    resume_as(&on_call).await.unwrap();

    stage.tenants.revoke(grant).await.unwrap();
    eventually("the loss of the right", async || author.rollouts().resume_rollout(resume.clone()).await.is_err()).await;
    approve(&lead).await.unwrap();
    let info = within(rollout.rest()).await.unwrap().rollout.unwrap();
    assert!(info.state() == RolloutState::Paused && info.message.contains("deploy"), "{info:?}");
    assert_eq!(stage.east.count(|it| it.is_write() && !it.query.contains("dryRun")), 0);

    stage.tenants.grant(&tenant.name, &["deploy"], &[]).await.unwrap();
    eventually("the right", async || author.rollouts().resume_rollout(resume.clone()).await.is_ok()).await;
    let end = within(rollout.rest()).await.unwrap();
    assert_eq!((end.rollout.unwrap().state(), &end.stages[0].approved_by), (RolloutState::Succeeded, &lead.name));
    assert_eq!(
        get(&author, &end.clusters[0].runs.last().unwrap().run_id).await.unwrap().run.unwrap().caller,
        tenant.name
    );
}
