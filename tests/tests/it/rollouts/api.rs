//! RolloutService of a server: its input, its queue, its metrics and its traces.

use switchyard_proto::{
    Kept,
    v1::{
        self, RolloutClusterState, RolloutState, start_rollout_request::Part,
        watch_rollout_response::Event,
    },
};
use switchyard_service::status::reason_and_message;
use switchyard_tests::{
    client::{self, Client},
    harness::{
        manifests::config_map,
        metrics,
        repository::examples,
        rollouts::{CLUSTERS, RolloutFixture, fleet, web},
        wait::{LIMIT, within},
    },
    programs::{Preparation, Program, Running},
    rollout::{self, Rollout},
    sandbox::{Collector, Tool},
};

const ALL_AT_ONCE: &str = "{clusters: [{name: '*'}], stages: [{name: all, soak: 1s}]}";

pub(super) fn reaching(fixture: &RolloutFixture, executor: Preparation) -> Preparation {
    executor.arg("--kubeconfig").arg(fixture.user.folder.path().join(".kube/config"))
}

pub(super) async fn plan(
    client: &Client,
    fixture: &RolloutFixture,
    manifests: String,
    fleet: &str,
) -> Vec<Part> {
    let options = v1::RunOptions {
        default_namespace: fixture.name.into(),
        prune: v1::Prune::Delete.into(),
        history_max: 5,
        ..Default::default()
    };
    let request = v1::PlanRequest {
        name: fixture.name.into(),
        options: Some(options),
        ..client::deploy(manifests, &CLUSTERS)
    };
    rollout::plan(client, request, fleet).await.unwrap()
}

/// Starts a planner, and the executor with a SQLite file.
pub(super) async fn serve(
    fixture: &RolloutFixture,
    executor: Preparation,
) -> (Client, Running, Running) {
    let executor = reaching(fixture, executor)
        .arg(format!("--store=sqlite://{}/server.db", fixture.user.folder.path().display()));
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = executor.start_serving().await.unwrap();
    (Client::connect(&planner.url(), &executor.url()).await.unwrap(), planner, executor)
}

#[tokio::test]
async fn bad_requests_contact_no_cluster_and_a_repeated_one_starts_nothing() {
    let fixture = RolloutFixture::scripted("requests").await;
    let (client, planner, executor) = serve(&fixture, Program::Executor.prepare()).await;
    let good =
        plan(&client, &fixture, config_map("one", "1"), &fleet(["approval: true", "", ""], ""))
            .await;
    let changed = |change: fn(&mut v1::Strategy)| {
        let mut parts = good.clone();
        let Part::Strategy(strategy) = &mut parts[0] else { panic!("the strategy comes first") };
        change(strategy);
        parts
    };
    for (parts, wanted) in [
        (good[1..].to_vec(), "PLAN_INCOMPLETE"),
        (good[..3].to_vec(), "PLAN_INCOMPLETE"),
        ([&good[..], &good[1..]].concat(), "PLAN_INVALID"),
        (changed(|strategy| strategy.stages[0].clusters.push("d".into())), "PLAN_INCOMPLETE"),
        (changed(|strategy| strategy.stages[0].clusters.push("b".into())), "PLAN_INVALID"),
        (changed(|strategy| strategy.stages.truncate(2)), "PLAN_INVALID"),
        (
            changed(|strategy| {
                strategy.stages[0].soak = Some(prost_types::Duration { seconds: -1, nanos: 0 })
            }),
            "PLAN_INVALID",
        ),
        (
            [good.clone(), vec![Part::Join(v1::Join { source_digest: vec![0; 65] })]].concat(),
            "PLAN_INVALID",
        ),
        ([good.clone(), vec![Part::Join(v1::Join::default()); 2]].concat(), "PLAN_INVALID"),
        (changed(|strategy| strategy.on_failure = 9), "PLAN_TOO_NEW"),
        (changed(|strategy| strategy.stages[0].separate_approver = true), "ROLLOUT_REFUSED"),
        (
            [good.clone(), vec![Part::Cluster(client::context("c", "none"))]].concat(),
            "CLUSTER_UNUSABLE",
        ),
    ] {
        let refusal = Rollout::start(&client, parts).await.unwrap_err();
        assert_eq!(reason_and_message(&refusal).0, wanted, "{refusal}");
    }
    // A stage with field 1000, as a later planner might send it.
    let strategy = [0x0a, 3, 0xc0, 0x3e, 1];
    let request = [&[0x52, strategy.len() as u8], &strategy[..]].concat();
    let mut raw = tonic::client::Grpc::new(
        tonic::transport::Endpoint::new(executor.url()).unwrap().connect().await.unwrap(),
    );
    raw.ready().await.unwrap();
    let sent = raw.unary(
        tonic::Request::new(Kept::<v1::StartRolloutRequest>::from_encoded(request.into())),
        "/switchyard.v1.RolloutService/StartRollout".parse().unwrap(),
        tonic_prost::ProstCodec::<_, v1::StartRolloutResponse>::default(),
    );
    assert_eq!(reason_and_message(&sent.await.unwrap_err()).0, "PLAN_TOO_NEW");
    let bare = reaching(&fixture, Program::Executor.prepare()).start().await.unwrap();
    let refusal =
        Rollout::start(&Client::connect(&planner.url(), &bare.url()).await.unwrap(), good.clone())
            .await
            .unwrap_err();
    assert!(refusal.message().contains("--store"), "{refusal}");
    assert!(fixture.proxies.iter().all(|proxy| proxy.seen().is_empty()));

    let start = async |parts| {
        Rollout::start(
            &client,
            [
                parts,
                vec![Part::Start(v1::Start { request_id: "once".into(), ..Default::default() })],
            ]
            .concat(),
        )
        .await
    };
    assert_eq!(start(good.clone()).await.unwrap().id, start(good.clone()).await.unwrap().id);
    assert_eq!(
        reason_and_message(&start(changed(|strategy| strategy.on_failure = 3)).await.unwrap_err())
            .0,
        "REQUEST_ID_REUSED"
    );
    // A caller who does not ask to join may rely on the refusal.
    assert_eq!(
        reason_and_message(&Rollout::start(&client, good.clone()).await.unwrap_err()).0,
        "RUN_CONFLICT"
    );
    let both = v1::ResumeRolloutRequest {
        failed: v1::FailedClusters::Skip.into(),
        only_interrupted: true,
        ..Default::default()
    };
    let refusal = client.rollouts().resume_rollout(both).await.unwrap_err();
    assert_eq!(reason_and_message(&refusal).0, "REQUEST_INVALID", "{refusal}");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn runs_wait_for_a_place_and_are_counted_and_traced() {
    let fixture = RolloutFixture::scripted("places").await;
    let collector = Collector::start().await.unwrap();
    let executor = Program::Executor
        .prepare()
        .arg("--max-runs=1")
        .arg("--metrics-listen=127.0.0.1:0")
        .traced(&collector.otlp_url());
    let (client, _planner, executor) = serve(&fixture, executor).await;
    let mut rollout =
        Rollout::start(&client, plan(&client, &fixture, config_map("one", "1"), ALL_AT_ONCE).await)
            .await
            .unwrap();
    let v1::GetRolloutResponse { rollout: info, stages, .. } =
        within(rollout.rest()).await.unwrap();
    assert_eq!(fixture.contents().await, ["one=1"; 3]);

    let counts = metrics::scrape(&executor).await.replace(",otel_scope_name=\"switchyard\"", "");
    for wanted in [
        "switchyard_rollouts_total{state=\"succeeded\"} 1",
        "switchyard_rollout_clusters_total{state=\"passed\"} 3",
    ] {
        assert!(counts.contains(wanted) && !counts.contains("runs_refused"), "{counts}");
    }
    let request = v1::ListRunsRequest {
        labels: [("switchyard.dev/rollout".into(), rollout.id.clone())].into(),
        ..Default::default()
    };
    let runs = client.executor().list_runs(request).await.unwrap().into_inner().runs;
    // The call, the rollout, its dry runs and its stage. Each cluster has three tasks, and its soak
    // ends by reading and writing two Leases. The looks of a soak have no spans.
    let spans = 4 + 3 * (3 + 4);
    assert_eq!(stages[0].trace_id, info.unwrap().trace_id);
    let trace = collector
        .wait_for(&stages[0].trace_id, LIMIT, |trace| trace.spans.len() >= spans)
        .await
        .unwrap();
    let mut linked: Vec<_> =
        trace.spans.iter().flat_map(|span| &span.links).map(|link| link.trace_id.clone()).collect();
    let mut wanted: Vec<_> = runs.iter().map(|run| run.trace_id.clone()).collect();
    [&mut linked, &mut wanted].into_iter().for_each(|trace_ids| trace_ids.sort());
    assert_eq!((runs.len(), trace.spans.len(), linked), (6, spans, wanted), "{}", trace.tree());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn abort_cancels_the_run_in_progress_and_starts_none_that_has_waited() {
    let fixture = RolloutFixture::scripted("abort").await;
    let (client, _planner, executor) =
        serve(&fixture, Program::Executor.prepare().arg("--max-runs=1")).await;
    let mut rollout =
        Rollout::start(&client, plan(&client, &fixture, web("fails"), ALL_AT_ONCE).await)
            .await
            .unwrap();
    assert!(
        within(rollout.until(|response| matches!(
            &response.event,
            Some(Event::Cluster(cluster)) if cluster.runs.len() == 2,
        )))
        .await
        .unwrap()
    );
    fixture
        .rollout(&format!("abort --yes --reason wrong --executor {}", executor.url()))
        .await
        .ends(0, &["aborted: wrong"]);
    let end = rollout.rest().await.unwrap();
    assert_eq!(end.rollout.unwrap().state(), RolloutState::Aborted);
    let states: Vec<_> =
        end.clusters.iter().map(|cluster| (cluster.state(), cluster.failed)).collect();
    assert_eq!(
        states,
        [
            RolloutClusterState::RolledBack,
            RolloutClusterState::Untouched,
            RolloutClusterState::Untouched
        ]
        .map(|state| (state, false))
    );
    assert_eq!(
        (fixture.contents().await.concat(), fixture.writes(1), fixture.writes(2)),
        (String::new(), 0, 0)
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollout_from_a_backup_waits_for_a_person() {
    let fixture = RolloutFixture::scripted("restored").await;
    let (client, _planner, executor) = serve(&fixture, Program::Executor.prepare()).await;
    let parts =
        plan(&client, &fixture, config_map("one", "1"), &fleet(["soak: 10m", "", ""], "")).await;
    let mut rollout = Rollout::start(&client, parts).await.unwrap();
    assert!(
        within(rollout.until(|response| matches!(
            &response.event,
            Some(Event::Cluster(cluster)) if cluster.soaked.is_some(),
        )))
        .await
        .unwrap()
    );
    assert!(executor.stop().await.0.success());
    let now = prost_types::Timestamp::from(std::time::SystemTime::now());
    let (_, _planner, executor) =
        serve(&fixture, Program::Executor.prepare().arg(format!("--restored-at={now}"))).await;
    fixture
        .rollout(&format!("watch --executor {}", executor.url()))
        .await
        .ends(6, &["restored from a backup", "1 deployed a"]);
    fixture
        .rollout(&format!("abort --yes --executor {}", executor.url()))
        .await
        .ends(0, &["1 rolled back a"]);
    assert_eq!(fixture.contents().await, [""; 3]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn repeated_deploy_joins_on_a_server_but_resumes_no_rollout_from_a_backup() {
    let fixture = RolloutFixture::scripted("joined-backup").await;
    let (_, _planner, executor) = serve(&fixture, Program::Executor.prepare()).await;
    let line = fixture.line(&config_map("one", "1"), &fleet(["soak: 10m", "", ""], ""));
    let line = |executor: &Running| format!("{line} --yes --executor {}", executor.url());
    for wanted in ["a soaking", "joins it"] {
        let mut running = fixture.user.start(&line(&executor)).await;
        running.until(wanted).await;
        running.until("a soaking").await;
        running.interrupt();
        let output = running.end().await;
        assert!(
            !output.ends(130, &["paused: interrupted"]).out.contains("stays open"),
            "{}",
            output.out
        );
    }
    assert!(executor.stop().await.0.success());
    let now = prost_types::Timestamp::from(std::time::SystemTime::now());
    let (_, _planner, executor) =
        serve(&fixture, Program::Executor.prepare().arg(format!("--restored-at={now}"))).await;
    fixture
        .user
        .run(&line(&executor))
        .await
        .ends(6, &["restored from a backup"])
        .notes(&["joins it"]);
}

#[tokio::test]
async fn example_for_grpcurl_works() {
    let fixture = RolloutFixture::scripted("grpcurl").await;
    let (_, planner, executor) = serve(&fixture, Program::Executor.prepare()).await;
    fixture.user.install(Tool::Grpcurl, "grpcurl").await;
    let request = serde_json::json!({
        "design": {"document": config_map("one", "1")},
        "name": "grpcurl",
        "clusters": CLUSTERS,
        "options": {"defaultNamespace": "grpcurl"},
        "fleet": {
            "structured": {
                "clusters": [{"name": "*"}],
                "stages": [{"name": "all", "atOnce": "50%"}],
            },
        },
    });
    fixture.user.write("request.json", &request.to_string());
    let line = examples("docs/services/rollouts.md", "sh").pop().unwrap();
    let line = line
        .replace("localhost:7001", &planner.address().to_string())
        .replace("localhost:7002", &executor.address().to_string());
    fixture.user.run(&line).await.ends(0, &["ROLLOUT_STATE_CHECKING"]);
    fixture
        .rollout(&format!("watch --executor {}", executor.url()))
        .await
        .ends(0, &["all passed (1 at once)"]);
    assert_eq!(fixture.contents().await, ["one=1"; 3]);
}
