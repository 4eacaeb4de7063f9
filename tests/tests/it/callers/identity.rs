//! Tokens and certificates, the cache of reviews, and an auth cluster that fails.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use switchyard_proto::v1::{ListRunsRequest, Verdict};
use switchyard_service::attributes;
use switchyard_tests::{
    client::{self, Client, TraceParent},
    fault::{Canned, Fault, Rule},
    fleet::{self, KeyFile},
    harness::wait::LIMIT,
    programs::Program,
    sandbox::{Sandbox, certs::Authority},
    work::{Shape, Work},
};
use tonic::{
    Code,
    transport::{Certificate, Channel, ClientTlsConfig, Identity},
};
use tonic_types::StatusExt as _;

use super::{
    fixture::{
        AuthFixture, DENIED, Refusal, UNAUTHENTICATED, connect, get, missing, parts, refused, run,
    },
    raw_calls::{Call, Protocol, WEB},
};

const UNAVAILABLE: Refusal = (Code::Unavailable, "AUTH_UNAVAILABLE");

#[tokio::test]
async fn bad_tokens_are_refused_before_the_body_is_sent() {
    let fixture = AuthFixture::new().await;
    let tenant = fixture.tenant("team", &["deploy"], &[]).await;
    let bearer = |token: String| Some(format!("Bearer {token}"));
    let aged = |seconds| fixture.tenants.aged_token(&tenant, seconds).unwrap();
    let cases = [
        ("missing", None),
        ("empty", Some("Bearer".to_owned())),
        ("without a scheme", Some(tenant.token.clone())),
        ("of another scheme", Some(format!("Basic {}", tenant.token))),
        ("malformed", bearer("not.a.token".to_owned())),
        ("not ASCII", bearer("schlüssel".to_owned())),
        ("cut short", bearer(tenant.token[..tenant.token.len() - 8].to_owned())),
        ("long", bearer("a".repeat(15_000))),
        ("oversized", bearer("a".repeat(60_000))),
        ("expired", bearer(aged(2 * 3600))),
        (
            "for another audience",
            bearer(fixture.tenants.token(&tenant, &["another"]).await.unwrap()),
        ),
        ("for the API server", bearer(fixture.tenants.token(&tenant, &[]).await.unwrap())),
        ("without an audience", bearer(Sandbox::OPERATOR_TOKEN.to_owned())),
    ];
    let services = [
        (Program::Planner, "PlannerService", "Plan"),
        (Program::Executor, "ExecutorService", "Execute"),
    ];
    for (program, service, method) in services {
        let running = fixture.start(program.prepare().arg(WEB)).await;
        let method = &format!("switchyard.v1.{service}/{method}");
        for protocol in [Protocol::Grpc, Protocol::Web] {
            let call = Call { address: running.address(), protocol, method, authorization: None };
            for (case, header) in &cases {
                println!("{method}, {protocol:?}: a token that is {case}");
                refused(
                    Call { authorization: header.as_deref(), ..call }.begin().await,
                    UNAUTHENTICATED,
                );
            }
            let method = &format!("switchyard.v1.{service}/GetCapabilities");
            // So the expired token is refused for its age, and not for its signature.
            let header = bearer(aged(60));
            Call { method, authorization: header.as_deref(), ..call }
                .send(vec![Vec::new()])
                .await
                .unwrap();
        }
    }
}

#[tokio::test]
async fn repeated_calls_make_no_review_and_fill_the_cache_for_nobody_else() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare().arg("--auth-cache=10m")).await;
    let team = connect(&executor, &fixture.tenant("team", &["compare"], &["east"]).await).await;
    let other = connect(&executor, &fixture.tenant("other", &["compare"], &["west"]).await).await;
    let dry_run = |cluster| parts("", &fixture.draft(&[cluster]).dry_run());
    for _ in 0..3 {
        let outcome = run(&team, dry_run("east")).await.unwrap();
        get(&team, &outcome.summary.run_id).await.unwrap();
        let reviews = ["/tokenreviews", "/subjectaccessreviews"]
            .map(|end| fixture.home.count(|request| request.path.ends_with(end)));
        assert_eq!((reviews, fixture.home.seen().len()), ([1, 1], 2));
    }
    assert_eq!(missing(run(&other, dry_run("east")).await), ["compare clusters/east"]);
    assert_eq!(missing(run(&team, dry_run("west")).await), ["compare clusters/west"]);
    assert_eq!(
        missing(run(&team, parts("", &fixture.draft(&["east"]))).await),
        ["deploy clusters/east"]
    );
    run(&other, dry_run("west")).await.unwrap();
}

#[tokio::test]
async fn nothing_is_relied_on_after_the_cache_time() {
    let fixture = AuthFixture::new().await;
    let executor = fixture.start(Program::Executor.prepare().arg("--auth-cache=1s")).await;
    let cache_time = || tokio::time::sleep(Duration::from_secs(1));
    let tenant = fixture.tenant("team", &[], &[]).await;
    let grant = fixture.tenants.grant(&tenant.name, &["compare"], &["east"]).await.unwrap();
    let team = connect(&executor, &tenant).await;
    let dry_run = async || run(&team, parts("", &fixture.draft(&["east"]).dry_run())).await;
    dry_run().await.unwrap();

    fixture.home.slam();
    fixture.home.cut();
    cache_time().await;
    assert!(refused(dry_run().await, UNAVAILABLE).get_details_retry_info().is_some());
    fixture.home.open();
    // 401 and 403 are about the service's own credentials, and say nothing about the caller.
    for (review, code) in
        [("/tokenreviews", 401), ("/tokenreviews", 500), ("/subjectaccessreviews", 403)]
    {
        fixture.home.add(Rule::any(review, Fault::Respond(Canned::status(code))));
        refused(dry_run().await, UNAVAILABLE);
        fixture.home.clear();
    }
    dry_run().await.unwrap();

    fixture.tenants.revoke(grant).await.unwrap();
    cache_time().await;
    refused(dry_run().await, DENIED);
    fixture.tenants.remove(&tenant).await.unwrap();
    cache_time().await;
    refused(team.executor().list_runs(ListRunsRequest::default()).await, UNAUTHENTICATED);
}

#[tokio::test]
async fn client_certificate_names_the_user_and_its_group() {
    let fixture = AuthFixture::new().await;
    let authority = Authority::new("callers-ca").unwrap();
    let server = authority.server(&["127.0.0.1"]).unwrap();
    let files = [
        ("--tls-cert", &*server.certificate),
        ("--tls-key", &*server.key),
        ("--tls-client-ca", authority.certificate()),
    ];
    let executor = files.into_iter().fold(Program::Executor.prepare(), |executor, (flag, text)| {
        executor.arg(flag).arg(fixture.folder.write(&flag[2..], text).unwrap())
    });
    let executor = fixture.start(executor).await;
    let deploy = async |group: &str| {
        let user = authority.client("pipeline", &[group]).unwrap();
        let tls =
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authority.certificate()));
        let tls = tls.identity(Identity::from_pem(user.certificate, user.key));
        let endpoint = Channel::from_shared(format!("https://{}", executor.address())).unwrap();
        let channel = endpoint.tls_config(tls).unwrap().connect().await.unwrap();
        run(&Client::over(channel.clone(), channel), parts("", &fixture.draft(&["east"]))).await
    };
    let group = fixture.tenants.namespace();
    fixture.tenants.grant_group(group, &["deploy"], &["east"]).await.unwrap();

    let outcome = deploy(group).await.unwrap();
    assert_eq!(
        (outcome.verdict(), &*outcome.started().unwrap().caller),
        (Verdict::Succeeded, "pipeline")
    );
    assert_eq!(missing(deploy("another-group").await), ["deploy clusters/east"]);
}

#[tokio::test]
async fn caller_is_recorded_and_its_token_is_not() {
    let fixture = AuthFixture::new().await;
    let key = KeyFile::random().unwrap();
    let collector = Sandbox::shared().await.unwrap().collector();
    let executor =
        fleet::executor(&format!("sqlite://{}/runs.db", fixture.folder.path().display()), &key);
    let executor = fixture.start(executor.arg("--log=trace").traced(&collector.otlp_url())).await;
    let planner = fixture
        .start(Program::Planner.prepare().arg("--log=trace").traced(&collector.otlp_url()))
        .await;
    let tenant = fixture.tenant("team", &["deploy"], &["east"]).await;
    let rejected = fixture.tenants.token(&tenant, &["another"]).await.unwrap();
    let parent = TraceParent::random();
    let anonymous =
        Client::connect(&planner.url(), &executor.url()).await.unwrap().traced(parent.clone());
    let team = anonymous.with_token(&tenant.token);
    let work =
        Work { namespace: fixture.tenants.namespace().to_owned(), objects: 1, shape: Shape::Fan };

    let deploy = |cluster| client::deploy(work.design(), &[cluster]);
    let refusals = [
        refused(anonymous.with_token(&rejected).plan(deploy("east")).await, UNAUTHENTICATED),
        refused(run(&anonymous.with_token(&rejected), Vec::new()).await, UNAUTHENTICATED),
        refused(team.run(deploy("west"), Vec::new()).await, DENIED),
    ];
    let outcome = team.run(deploy("east"), Vec::new()).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    let run_id = &outcome.summary.run_id;
    assert_eq!(get(&team, run_id).await.unwrap().run.unwrap().caller, tenant.name);

    let is_the_runs = |span: &switchyard_tests::sandbox::Span| {
        span.attribute(attributes::CALLER) == Some(&*tenant.name)
            && span.attributes.values().any(|value| value == run_id)
    };
    collector
        .wait_for(parent.trace_id(), LIMIT, |trace| trace.spans.iter().any(is_the_runs))
        .await
        .unwrap();

    let logs = [planner.stop().await.1, executor.stop().await.1];
    let lines = |about: &str| {
        logs[1].lines().filter(|line| line.contains(about) && line.contains(&tenant.name)).count()
    };
    assert!(
        lines("run started") == 1 && lines("deploy clusters/west") >= 1,
        "the log names the caller"
    );
    let files = std::fs::read_dir(fixture.folder.path()).unwrap();
    let stored: Vec<u8> =
        files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    let stored = String::from_utf8_lossy(&stored).into_owned();
    assert!(stored.contains(run_id), "this is the run's database");
    let [planner_log, executor_log] = logs;
    let places = [
        ("the planner's log", planner_log),
        ("the executor's log", executor_log),
        ("the trace", collector.trace_text(parent.trace_id()).await.unwrap()),
        ("the responses", format!("{:?} {refusals:?}", outcome.events)),
        ("the store", stored),
        ("the requests to the cluster", format!("{:?}", fixture.east.seen())),
    ];
    for (place, text) in &places {
        assert!(
            !has_token(text, &tenant.token) && !has_token(text, &rejected),
            "a token is in {place}"
        );
    }
}

/// Looks for the signature of a token: as it is, in hex, and in base64 at each of the three
/// possible positions.
pub(super) fn has_token(text: &str, token: &str) -> bool {
    let signature = token.rsplit('.').next().unwrap();
    let shifted = (0..3).map(|skip| STANDARD.encode(&signature[skip..skip + 30]));
    [signature[..30].to_owned(), hex::encode(&signature[..30])]
        .into_iter()
        .chain(shifted)
        .any(|fragment| text.contains(&fragment))
}
