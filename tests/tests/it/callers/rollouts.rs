//! Who may start, approve or resume a rollout, and with whose rights it runs.

use futures::TryStreamExt as _;
use prost::Message as _;
use switchyard_proto::v1::{
    self, AdapterProtocol, RolloutState, start_rollout_request::Part, watch_rollout_response::Event,
};
use switchyard_tests::{
    adapter,
    client::{self, Client},
    fault::{Fault, Gate, Rule},
    harness::{
        design::Design,
        services::shared_planner,
        wait::{eventually, within},
    },
    programs::Program,
    rollout::{self, Rollout},
};
use tonic::Code;

use super::{
    fixture::{AuthFixture, DENIED, connect, get, parts, refused, rollout_of},
    raw_calls::{Call, Protocol, WEB},
};

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn author_cannot_approve_and_needs_the_right_to_deploy_at_each_stage() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(fixture.storing(Program::Executor.prepare())).await;
    let tenant = fixture.tenant("author", &["approve"], &[]).await;
    let grant = fixture.tenants.grant(&tenant.name, &["deploy"], &[]).await.unwrap();
    let lead = fixture.tenant("lead", &["approve"], &["east"]).await;
    let viewer = fixture.tenant("viewer", &["get", "deploy"], &[]).await;
    let on_call = fixture.tenant("on-call", &["cancel", "deploy"], &["east"]).await;
    let author = connect(&executor, &tenant).await;
    let mut rollout = Rollout::start(&author, fixture.rollout("east")).await.unwrap();
    let digest = within(rollout.rest()).await.unwrap().stages.remove(0).digest;
    let request =
        v1::ApproveRolloutRequest { rollout_id: rollout.id.clone(), digest, access: Vec::new() };
    let approve =
        async |who| connect(&executor, who).await.rollouts().approve_rollout(request.clone()).await;
    assert!(
        refused(approve(&tenant).await, (Code::FailedPrecondition, "ROLLOUT_REFUSED"))
            .message()
            .contains("somebody other than")
    );
    refused(approve(&viewer).await, DENIED);

    let resume = v1::ResumeRolloutRequest { rollout_id: rollout.id.clone(), ..Default::default() };
    let resume_as =
        async |who| connect(&executor, who).await.rollouts().resume_rollout(resume.clone()).await;
    assert!(refused(resume_as(&viewer).await, DENIED).message().contains("cancel"));
    resume_as(&on_call).await.unwrap();

    fixture.tenants.revoke(grant).await.unwrap();
    eventually("the loss of the right", async || {
        author.rollouts().resume_rollout(resume.clone()).await.is_err()
    })
    .await;
    approve(&lead).await.unwrap();
    let info = within(rollout.rest()).await.unwrap().rollout.unwrap();
    assert!(info.state() == RolloutState::Paused && info.message.contains("deploy"), "{info:?}");
    assert_eq!(
        fixture.east.count(|request| request.is_write() && !request.query.contains("dryRun")),
        0
    );

    fixture.tenants.grant(&tenant.name, &["deploy"], &[]).await.unwrap();
    eventually("the right", async || {
        author.rollouts().resume_rollout(resume.clone()).await.is_ok()
    })
    .await;
    let end = within(rollout.rest()).await.unwrap();
    assert_eq!(
        (end.rollout.unwrap().state(), &end.stages[0].approved_by),
        (RolloutState::Succeeded, &lead.name)
    );
    assert_eq!(
        get(&author, &end.clusters[0].runs.last().unwrap().run_id)
            .await
            .unwrap()
            .run
            .unwrap()
            .caller,
        tenant.name
    );
}

#[tokio::test]
async fn approver_of_one_stage_reads_the_rollout_without_the_details_of_other_clusters() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(fixture.storing(Program::Executor.prepare())).await;
    let author = connect(&executor, &fixture.tenant("author", &["deploy"], &[]).await).await;
    let mut parts = rollout_of(&fixture.draft(&["east", "west"]), v1::PlannedStage::default());
    let on = |name: &str, approval| v1::PlannedStage {
        name: name.into(),
        clusters: vec![name.into()],
        approval,
        ..Default::default()
    };
    let stages = vec![on("east", false), on("west", true)];
    *parts.last_mut().unwrap() = Part::Strategy(v1::Strategy { stages, ..Default::default() });
    let mut rollout = Rollout::start(&author, parts).await.unwrap();
    within(rollout.rest()).await.unwrap();

    let request = v1::GetRolloutRequest { rollout_id: rollout.id.clone() };
    let diff_of = |stage: &str| v1::GetStageDiffRequest {
        rollout_id: rollout.id.clone(),
        stage: stage.into(),
    };
    for (account, verbs, context) in
        [("reader", &["get"][..], "west"), ("other", &["approve", "get"], "east")]
    {
        let client = connect(&executor, &fixture.tenant(account, verbs, &[context]).await).await;
        refused(
            client.rollouts().get_rollout(request.clone()).await,
            (Code::NotFound, "ROLLOUT_UNKNOWN"),
        );
        refused(
            client.rollouts().get_stage_diff(diff_of(context)).await,
            (Code::NotFound, "ROLLOUT_UNKNOWN"),
        );
    }
    let mut lead =
        connect(&executor, &fixture.tenant("lead", &["approve", "get"], &["west"]).await)
            .await
            .rollouts();
    let seen = lead.get_rollout(request).await.unwrap().into_inner();
    assert_eq!(
        Vec::from_iter(seen.clusters.iter().map(|cluster| cluster.runs.is_empty())),
        [true, false]
    );
    assert_eq!(
        lead.list_rollouts(v1::ListRolloutsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .rollouts
            .len(),
        1
    );
    refused(lead.get_stage_diff(diff_of("east")).await, DENIED);
    for (mut reader, name) in [(lead.clone(), "west"), (author.rollouts(), "east")] {
        let diff = reader.get_stage_diff(diff_of(name)).await.unwrap().into_inner();
        let diff: Vec<_> = within(diff.try_collect()).await.unwrap();
        assert!(diff[0].clusters == [name] && diff[1].event.is_some(), "{diff:?}");
    }

    let watch = v1::WatchRolloutRequest { rollout_id: rollout.id.clone(), after_sequence: 0 };
    let mut events = lead.watch_rollout(watch).await.unwrap().into_inner();
    for _ in 0..seen.last_sequence {
        if let Some(Event::Cluster(cluster)) = events.message().await.unwrap().unwrap().event {
            assert!(cluster.name == "west" || cluster.runs.is_empty(), "{cluster:?}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn tasks_that_wait_for_their_callers_limit_leave_room_for_other_rollouts() {
    let fixture = AuthFixture::new().await;
    // Rollouts get two of these runs.
    let limited = Program::Executor.prepare().arg("--max-runs=4").arg("--max-runs-per-caller=1");
    let executor = fixture.start(fixture.storing(limited)).await;
    let busy = connect(&executor, &fixture.tenant("busy", &["deploy"], &[]).await).await;
    let other = connect(&executor, &fixture.tenant("other", &["deploy"], &[]).await).await;
    let gate = Gate::shut();
    fixture.east.add(Rule::patch("/configmaps/", Fault::Hold(gate.clone())));
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(Rollout::start(&busy, fixture.rollout("east")).await.unwrap());
    }
    let mut rollout = Rollout::start(&other, fixture.rollout("west")).await.unwrap();
    assert_eq!(
        within(rollout.rest()).await.unwrap().rollout.unwrap().state(),
        RolloutState::AwaitingApproval
    );
    gate.open();
    for mut rollout in held {
        assert_eq!(
            within(rollout.rest()).await.unwrap().rollout.unwrap().state(),
            RolloutState::AwaitingApproval
        );
    }
}

/// A browser cannot stream a request, but it can send all its messages as one body.
#[tokio::test]
async fn page_of_a_named_origin_deploys_and_starts_a_rollout() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(fixture.storing(Program::Executor.prepare().arg(WEB))).await;
    let tenant = fixture.tenant("page", &["deploy"], &[]).await;
    let authorization = format!("Bearer {}", tenant.token);
    let call = |method| Call {
        address: executor.address(),
        protocol: Protocol::Web,
        method,
        authorization: Some(&authorization),
    };

    let plan = parts("", &fixture.draft(&["east"])).into_iter();
    let plan = plan.map(|part| v1::ExecuteRequest { part: Some(part) }.encode_to_vec());
    let events = call("switchyard.v1.ExecutorService/Execute").send(plan.collect()).await.unwrap();
    // Of messages in a row, the last event remains.
    let last = v1::ExecuteResponse::decode(&*events).unwrap().event;
    let Some(v1::execute_response::Event::Summary(summary)) = last else { panic!("{last:?}") };
    assert_eq!(summary.state(), v1::DeploymentState::Deployed);

    let plan = fixture.rollout("west").into_iter();
    let plan = plan.map(|part| v1::StartRolloutRequest { part: Some(part) }.encode_to_vec());
    let started = call("switchyard.v1.RolloutService/StartRollout").send(plan.collect()).await;
    let started = v1::StartRolloutResponse::decode(&*started.unwrap()).unwrap().rollout.unwrap();
    assert_eq!((started.state(), started.caller), (RolloutState::Checking, tenant.name));
}

#[tokio::test]
async fn kubeconfig_of_another_caller_goes_to_no_adapter_that_only_the_author_named() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(fixture.storing(Program::Executor.prepare())).await;
    let author = fixture.tenant("author", &[], &[]).await;
    let on_call = fixture.tenant("on-call", &["get", "cancel"], &[]).await;
    for tenant in [&author, &on_call] {
        fixture.tenants.grant_kubeconfigs(&tenant.name).await.unwrap();
    }

    let design = Design::new().mesh("mesh", ("mesh.example/v1", "Mesh"), &[], "{}");
    let registry = Some(adapter::registry(adapter::free_address().unwrap(), AdapterProtocol::Auto));
    let request = v1::PlanRequest { registry, ..client::deploy(design.text(), &["east"]) };
    let fleet = "{clusters: [{name: east}], stages: [{name: all, approval: true}]}";
    let planner = shared_planner().await.url();
    let planner = Client::connect(&planner, &planner).await.unwrap();
    let mut parts = rollout::plan(&planner, request, fleet).await.unwrap();
    let access = client::kubeconfig("east", fixture.east.kubeconfig().to_string());
    parts.insert(0, Part::Cluster(access.clone()));
    let mut rollout = Rollout::start(&connect(&executor, &author).await, parts).await.unwrap();
    within(rollout.rest()).await.unwrap();

    let renewal = v1::ResumeRolloutRequest {
        rollout_id: rollout.id.clone(),
        access: vec![access],
        only_interrupted: true,
        ..Default::default()
    };
    let renew_as =
        async |who| connect(&executor, who).await.rollouts().resume_rollout(renewal.clone()).await;
    refused(renew_as(&on_call).await, (Code::FailedPrecondition, "ADAPTER_NOT_ALLOWED"));
    renew_as(&author).await.unwrap();
}
