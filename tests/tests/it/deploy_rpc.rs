//! Deploy, which plans and executes in one call, and `switchyard serve`. The table in
//! `callers::guarantees` has the guarantees that it shares with Execute.

mod chart_limits;
mod charts;
mod planner;

use futures::TryStreamExt as _;
use switchyard_proto::v1::{
    self, DeployRequest, PlanRequest, Verdict, deploy_response::Part as Response,
};
use switchyard_service::status::reason_and_message;
use switchyard_tests::{
    client::{self, Client, TraceParent},
    fault::Seen,
    harness::{
        clusters::{SHOP, scripted_cluster},
        design::Design,
        serve::ServeFixture,
        services::Services,
        wait::{LIMIT, eventually},
    },
    programs::Program,
    sandbox::Collector,
};
use tonic::Status;

/// East is the canary, and west needs an approval.
const FLEET: &str = r#"{"clusters": [{"name": "east", "labels": {"ring": "canary"}}, {"name": "west"}],
    "stages": [{"name": "canary", "select": "ring=canary"}, {"name": "prod", "approval": true}]}"#;

/// Returns a request to deploy a new design with one ConfigMap to both clusters.
fn request() -> DeployRequest {
    let design = Design::new().config_map("settings", SHOP, &[]);
    let plan = client::deploy(design.text(), &["east", "west"]);
    let plan = PlanRequest { without_revisions: false, ..plan };
    DeployRequest { plan: Some(plan), ..Default::default() }
}

fn with_plan(request: &DeployRequest, change: impl FnOnce(&mut PlanRequest)) -> DeployRequest {
    let mut request = request.clone();
    change(request.plan.as_mut().unwrap());
    request
}

fn with_stages(request: &DeployRequest) -> DeployRequest {
    let file = v1::File { name: "fleet".into(), content: FLEET.into(), ..Default::default() };
    let source = Some(v1::fleet_input::Source::File(file));
    with_plan(request, |plan| plan.fleet = Some(v1::FleetInput { source, ..Default::default() }))
}

async fn responses(client: &Client, request: DeployRequest) -> Result<Vec<Response>, Status> {
    let responses = client.executor().deploy(request).await?.into_inner();
    responses.map_ok(|response| response.part.unwrap()).try_collect().await
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(response: Result<T, Status>, reason: &str, words: &str) {
    let (found, message) = reason_and_message(&response.unwrap_err());
    assert!(found == reason && message.contains(words), "{found}: {message}");
}

#[tokio::test]
async fn deploy_keeps_a_revision_and_a_repeated_request_gets_the_same_run() {
    let services = Services::scripted().await;
    let client = services.client().await;
    let labels = [("team".to_owned(), "web".to_owned())].into();
    let first = DeployRequest { request_id: "first".into(), labels, ..request() };
    // A name beside an id is a warning of the planner.
    let first = with_plan(&first, |plan| plan.name = "unused".into());
    let revisions =
        || services.east().count(|seen| seen.is_write() && seen.path.contains("/secrets"));

    let without =
        DeployRequest { without_revisions: true, request_id: String::new(), ..first.clone() };
    assert_eq!(client.deploy(without).await.unwrap().verdict(), Verdict::Succeeded);
    assert_eq!(revisions(), 0);

    let outcome = client.deploy(first.clone()).await.unwrap();
    let started = outcome.started().unwrap();
    assert_eq!((outcome.verdict(), revisions()), (Verdict::Succeeded, 1));
    assert_eq!(started.options.as_ref().unwrap().on_disconnect(), v1::OnDisconnect::Continue);
    assert_eq!((started.plan_warnings.len(), &started.labels), (1, &first.labels));

    assert_eq!(client.deploy(first).await.unwrap().events, outcome.events);
    let other = DeployRequest { request_id: "first".into(), ..request() };
    assert_refused(client.deploy(other).await, "REQUEST_ID_REUSED", "");
}

#[tokio::test]
async fn problems_of_a_design_reach_the_caller_as_the_planner_has_sent_them() {
    let services = Services::scripted().await;
    let client = services.client().await;
    let design = Design::new().config_map("one", SHOP, &["nobody"]);
    let plan = client::deploy(design.text(), &["east"]);
    let invalid = DeployRequest { plan: Some(plan.clone()), ..Default::default() };

    let of_plan = client.plan(plan).await.unwrap_err();
    let of_deploy = client.deploy(invalid.clone()).await.unwrap_err();
    assert_eq!(reason_and_message(&of_deploy), reason_and_message(&of_plan));
    assert_eq!(of_deploy.details().len(), of_plan.details().len());

    let as_parts = with_plan(&invalid, |plan| plan.problems_as_parts = true);
    let mut responses = client.executor().deploy(as_parts).await.unwrap().into_inner();
    let first = responses.message().await.unwrap().unwrap().part;
    assert!(
        matches!(first, Some(Response::Problem(problem)) if problem.code == "UNKNOWN_DEPENDENCY")
    );
    assert_refused(responses.message().await, "DESIGN_INVALID", "");
}

#[tokio::test]
async fn ciphertext_is_refused_before_any_write() {
    let services = Services::scripted().await;
    let client = services.client().await;
    let secret = "{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: \
                  'ENC[AES256_GCM,data:YQ==,iv:Yg==,tag:Yw==,type:str]'}}";
    let plan = PlanRequest { name: "login".into(), ..client::deploy(secret.to_owned(), &["east"]) };

    let response = client.deploy(DeployRequest { plan: Some(plan), ..Default::default() }).await;

    assert_refused(response, "DESIGN_INVALID", "SOPS has encrypted");
    assert_eq!(services.east().count(|seen| seen.is_write()), 0);
}

#[tokio::test]
async fn stages_without_a_store_are_refused() {
    let services = Services::scripted().await;

    let refused = responses(&services.client().await, with_stages(&request())).await;

    assert_refused(refused, "ROLLOUT_REFUSED", "--store");
    assert_eq!(services.east().count(Seen::is_write), 0);
}

#[tokio::test]
async fn stages_start_one_rollout_and_their_dry_run_is_a_run() {
    let served = ServeFixture::prepare(scripted_cluster).await;
    let (_server, client) = served.start().await;
    let staged = DeployRequest { request_id: "staged".into(), ..with_stages(&request()) };
    let path = format!("/api/v1/namespaces/{SHOP}/configmaps/settings");
    let deployed = || served.clusters.each_ref().map(|proxy| proxy.scripted().get(&path).is_some());

    let dry_run = with_plan(&with_stages(&request()), |plan| plan.dry_run = true);
    let digest = client.deploy(dry_run).await.unwrap().summary.digest;
    let held = DeployRequest { digest, ..staged.clone() };
    assert_refused(responses(&client, held).await, "REQUEST_INVALID", "digest: a rollout");
    assert_eq!(deployed(), [false, false]);

    let first = responses(&client, staged.clone()).await.unwrap();
    let [Response::Rollout(rollout)] = &first[..] else { panic!("{first:?}") };
    eventually("the rollout to wait for its approval", async || {
        let request = v1::GetRolloutRequest { rollout_id: rollout.rollout_id.clone() };
        let found = client.rollouts().get_rollout(request).await.unwrap().into_inner();
        found.rollout.unwrap().state() == v1::RolloutState::AwaitingApproval
    })
    .await;

    assert_eq!(deployed(), [true, false]);
    assert_eq!(responses(&client, staged).await.unwrap(), first);
}

#[tokio::test]
async fn serve_has_both_services_and_keeps_its_runs_across_a_restart() {
    let served = ServeFixture::prepare(scripted_cluster).await;
    let (server, client) = served.start().await;

    let relayed = client.run(request().plan.unwrap(), Vec::new()).await.unwrap();
    assert_eq!(relayed.verdict(), Verdict::Succeeded);
    let (status, log) = server.stop().await;
    assert!(status.success(), "{log}");

    let (_server, client) = served.start().await;
    let runs = client.executor().list_runs(v1::ListRunsRequest::default()).await.unwrap();
    assert_eq!(runs.into_inner().runs[0].run_id, relayed.summary.run_id);
}

#[tokio::test]
async fn planner_and_run_are_below_the_span_of_deploy() {
    let collector = Collector::start().await.unwrap();
    let planner = Program::Planner.prepare().traced(&collector.otlp_url()).start().await.unwrap();
    let services = Services::scripted().await;
    let executor = services.another_executor().arg("--planner").arg(planner.url());
    let executor = executor.traced(&collector.otlp_url()).start().await.unwrap();
    let parent = TraceParent::random();
    let client = services.client_of(&executor).await.traced(parent.clone());

    let outcome = client.deploy(request()).await;

    assert_eq!(outcome.unwrap().summary.trace_id, parent.trace_id());
    let names =
        ["switchyard.v1.ExecutorService/Deploy", "switchyard.v1.PlannerService/Plan", "run"];
    let is_whole = |trace: &switchyard_tests::sandbox::Trace| {
        let [Some(deploy), Some(plan), Some(run)] = names.map(|name| trace.named(name).next())
        else {
            return false;
        };
        trace.is_below(plan, deploy) && trace.is_below(run, deploy)
    };
    let trace = collector.wait_for(parent.trace_id(), LIMIT, is_whole).await.unwrap();
    let of_executor =
        |name| trace.of("switchyard-executor").find(|span| span.name == name).unwrap();
    assert!(of_executor("plan").end <= of_executor("run").start, "{}", trace.tree());
}
