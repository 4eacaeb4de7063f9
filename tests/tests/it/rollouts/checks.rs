//! Checks with a Prometheus that all clusters share. `tests/node/checks.rs` has one in the cluster,
//! which scrapes real pods.

use serde_json::json;
use switchyard_proto::v1::{self, CheckState, RolloutState, start_rollout_request::Part};
use switchyard_service::status::reason_and_message;
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        manifests::config_map,
        metrics,
        rollouts::{RolloutFixture, fleet},
        wait::{LIMIT, within},
    },
    programs::Program,
    rollout::Rollout,
    sandbox::{Collector, Prometheus, Trace},
};

use super::api::{plan, serve};

/// A query that is 1 on cluster `b`, and 0 on the others.
const IS_B: &str =
    r#"count(absent(none{is="${{ cluster.labels.is }}"}) and absent(none{is="b"})) or vector(0)"#;

/// Returns a fleet whose first two stages have a check with this query.
fn checked(prometheus: &str, query: &str) -> String {
    let checks = format!("checks: [{}]", json!({"name": "errors", "query": query, "max": 0.5}));
    fleet([&checks, &checks, ""], &format!("onFailure: rollBackAll\nprometheus: {prometheus}"))
}

/// Returns the response of a Prometheus whose result is this number.
fn scalar(value: &str) -> Canned {
    Canned::status(200)
        .json(&json!({"status": "success", "data": {"resultType": "scalar", "result": [1, value]}}))
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn query_that_prometheus_refuses_stops_the_rollout_before_any_write() {
    let Some(prometheus) = Prometheus::start().await.unwrap() else { return };
    let fixture = RolloutFixture::new("bad-query").await;
    let url = format!("{{url: '{}'}}", prometheus.url());
    let manifests = config_map("one", "1");
    fixture.kubectl("a", "create service clusterip metrics --tcp 9090").await;
    let writes_before = fixture.writes(0);
    for (prometheus, query, wanted) in [
        (url.as_str(), "sum(up", "1:7: parse error: unclosed left parenthesis"),
        ("{service: 'default/none:9090'}", "up", "services \"none\" not found"),
        ("{service: 'bad-query/metrics:9091'}", "up", "no service port 9091"),
    ] {
        fixture
            .roll_out(&manifests, &checked(prometheus, query))
            .await
            .ends(3, &["check errors is refused", wanted]);
    }
    // Only on cluster b is the name of the label empty, and the stage could do without that
    // cluster.
    let check = json!({
        "name": "errors",
        "query": r#"count_values("${{ cluster.labels.key }}", vector(1))"#,
        "max": 1,
    });
    let clusters = "[{name: b, labels: {key: ''}}, {name: '*', labels: {key: value}}]";
    let stages = format!(
        "{{clusters: {clusters}, prometheus: {url}, stages: [{{name: all, maxFailures: 1, checks: \
         [{check}]}}]}}"
    );
    fixture.roll_out(&manifests, &stages).await.ends(3, &["a check was refused on cluster b;"]);
    assert_eq!([0, 1, 2].map(|cluster| fixture.writes(cluster)), [writes_before, 0, 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn url_gets_its_token_and_an_outage_only_pauses() {
    let fixture = RolloutFixture::scripted("credentials").await;
    let gateway = &fixture.proxies[2];
    let respond_with = |canned: Canned| {
        gateway.clear();
        gateway.add(Rule::get("/gateway/api/v1/query", Fault::Respond(canned)));
    };
    fixture.user.write("token", "planted-token\n");
    fixture.user.write("ca.pem", gateway.authority());
    fixture.user.write(
        "servers.yaml",
        &format!("[{{url: '{}/gateway', tokenFile: token, ca: ca.pem}}]", gateway.url()),
    );
    let stages = checked(&format!("{{url: '{}/gateway/'}}", gateway.url()), "errors");
    let line = fixture.line(&config_map("one", "1"), &stages).replace("2m", "8s");

    respond_with(
        Canned::status(503).json(&json!({"status": "error", "error": "planted-token is busy"})),
    );
    let paused = fixture
        .user
        .run(&format!("{line} --context a --yes --prometheus-config servers.yaml"))
        .await;

    paused.ends(4, &["paused", "could not be judged", "Prometheus says: [redacted] is busy"]);
    paused.notes(&["warning: before the change, check errors cannot be evaluated"]);
    assert_eq!(fixture.contents().await, ["one=1", "", ""]);
    assert!(gateway.seen().iter().all(|request| request.authorization == "Bearer planted-token"));
    fixture.rollout("resume").await.ends(3, &[]).notes(&["with --prometheus-config"]);
    let mut running = fixture
        .user
        .start("switchyard rollout resume --prometheus-config servers.yaml credentials")
        .await;
    running.until("a soaking").await;
    respond_with(scalar("0.25"));
    running.end().await.ends(0, &["check errors (at most 0.5): 0.25"]);
}

#[tokio::test]
async fn server_judges_each_cluster_by_its_own_values_and_shows_them() {
    let Some(prometheus) = Prometheus::start().await.unwrap() else { return };
    let fixture = RolloutFixture::scripted("own-values").await;
    let collector = Collector::start().await.unwrap();
    fixture.user.write("servers.yaml", &format!("[{{url: '{}'}}]", prometheus.url()));
    let executor = Program::Executor
        .prepare()
        .arg("--metrics-listen=127.0.0.1:0")
        .traced(&collector.otlp_url());
    let executor =
        executor.arg("--prometheus-config").arg(fixture.user.folder.path().join("servers.yaml"));
    let (client, _planner, executor) = serve(&fixture, executor).await;
    let stages = checked(&format!("{{url: '{}'}}", prometheus.url()), IS_B);
    let parts = plan(&client, &fixture, config_map("one", "1"), &stages).await;
    let changed = |change: fn(&mut v1::Strategy)| {
        let mut parts = parts.clone();
        let Part::Strategy(strategy) = &mut parts[0] else { panic!("the strategy comes first") };
        change(strategy);
        parts
    };
    for (parts, wanted) in [
        (
            changed(|strategy| strategy.prometheus.as_mut().unwrap().url += "/other"),
            "--prometheus-config",
        ),
        (
            changed(|strategy| strategy.stages.iter_mut().for_each(|stage| stage.checks.clear())),
            "older protos",
        ),
        (
            changed(|strategy| strategy.set_on_failure(v1::OnStageFailure::Pause)),
            "must be WITH_CHECKS",
        ),
        (changed(|strategy| strategy.stages[0].soak = None), "needs a soak"),
        (changed(|strategy| strategy.stages[0].checks[0].max = Some(f64::NAN)), "finite"),
        (changed(|strategy| strategy.labeled.clear()), "the label `is`"),
    ] {
        let refusal = Rollout::start(&client, parts).await.unwrap_err();
        assert!(reason_and_message(&refusal).1.contains(wanted), "{refusal}");
    }

    let mut rollout = Rollout::start(&client, parts).await.unwrap();
    let end = within(rollout.rest()).await.unwrap();

    assert_eq!(end.rollout.unwrap().state(), RolloutState::RolledBack);
    assert_eq!((fixture.contents().await.concat(), fixture.writes(2)), (String::new(), 0));
    let shown = |result: &v1::CheckResult| (result.state(), result.value, result.failures);
    assert_eq!(shown(&end.clusters[0].checks[0]), (CheckState::Passed, Some(0.0), 0));
    assert_eq!(shown(&end.clusters[1].checks_before[0]), (CheckState::Failed, Some(1.0), 0));
    assert_eq!(shown(&end.clusters[1].checks[0]), (CheckState::Failed, Some(1.0), 2));
    let counts = metrics::scrape(&executor).await.replace(",otel_scope_name=\"switchyard\"", "");
    assert!(counts.contains("switchyard_rollout_checks_total{state=\"failed\"} 3"), "{counts}");
    // The dry run and each failure have a span, and only the one that stops the rollout is red.
    let has_verdict = |trace: &Trace| trace.named("check errors on b: failed").count() == 1;
    let trace = collector.wait_for(&end.stages[1].trace_id, LIMIT, has_verdict).await.unwrap();
    let spans = Vec::from_iter(
        trace
            .spans
            .iter()
            .filter_map(|span| Some((span.name.strip_prefix("check errors on b: ")?, span))),
    );
    assert_eq!(
        Vec::from_iter(spans.iter().map(|(verdict, span)| (*verdict, span.error.is_some()))),
        [("failed before the change", false), ("failure tolerated", false), ("failed", true)]
    );
    for (_, span) in spans {
        assert_eq!(span.attribute("switchyard.check.state"), Some("failed"));
        assert_eq!(
            span.attribute("switchyard.check.query"),
            Some(&*IS_B.replace("${{ cluster.labels.is }}", "b"))
        );
    }

    let values = [
        "check errors (at most 0.5): 0; before the change: 0",
        "check errors is 1, above its max of 0.5",
        IS_B,
    ];
    fixture.rollout(&format!("status --executor {}", executor.url())).await.ends(0, &values);
    fixture
        .rollout(&format!("report -o page.html --executor {}", executor.url()))
        .await
        .ends(0, &[]);
    fixture
        .user
        .run("cat page.html")
        .await
        .ends(0, &["(at most 0.5)", "check errors: 1, failed", "none{is=&#34;b&#34;}"]);
    let series = ["<g class=\"good\"><title>a: 0, 0", "<g class=\"bad\"><title>b: 1, 1, 1<"];
    fixture.user.run("cat page.html").await.ends(0, &series);

    let flags = format!("--executor {}", executor.url());
    let (_console, visitor) =
        switchyard_tests::harness::console::visit(&fixture.user, &flags).await;
    let path = format!("/rollouts/{}", rollout.id);
    let page =
        switchyard_tests::harness::console::page_with(&visitor, &path, "check errors: 1, failed")
            .await;
    assert!(series.iter().all(|line| page.body.contains(line)), "{}", page.body);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn checks_are_evaluated_again_before_a_later_stage_unless_nothing_changes() {
    let fixture = RolloutFixture::scripted("checked-again").await;
    let respond_with = |value: &str| {
        fixture.proxies[0].clear();
        fixture.proxies[0].add(Rule::get("/proxy/api/v1/query", Fault::Respond(scalar(value))));
    };
    let settings = ["checks: [{name: errors, query: errors, max: 0.5}]", "approval: true", ""];
    let stages = fleet(
        settings,
        "onFailure: rollBackAll\nprometheus: {service: 'monitoring/prometheus:9090'}",
    );
    fixture
        .deploy(&config_map("one", "1"), "--context a --context b --context c")
        .await
        .ends(0, &[]);

    respond_with("1");
    fixture
        .roll_out(&config_map("one", "1"), &stages)
        .await
        .ends(0, &["every cluster has this version already"]);

    respond_with("0");
    fixture.roll_out(&config_map("one", "2"), &stages).await.ends(6, &["1 passed a"]);
    respond_with("1");
    fixture
        .rollout("approve --yes")
        .await
        .ends(4, &["before the next stage, check errors is 1", "failed, rolled back"]);
    assert_eq!(fixture.contents().await, ["one=1"; 3]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn mistake_that_waiting_does_not_mend_stops_the_rollout_before_any_write() {
    let fixture = RolloutFixture::scripted("lasting").await;
    let gateway = &fixture.proxies[2];
    gateway.add(Rule::get("/query", Fault::Respond(Canned::status(200).text("0".repeat(5 << 20)))));
    fixture.user.write("ca.pem", gateway.authority());
    fixture.user.write("servers.yaml", &format!("[{{url: '{}', ca: ca.pem}}]", gateway.url()));
    let stages = checked(&format!("{{url: '{}'}}", gateway.url()), "errors");
    let line = fixture.line(&config_map("one", "1"), &stages);

    for (flags, wanted) in [
        ("", "not signed by a trusted authority"),
        ("--prometheus-config servers.yaml", "more than 4 MiB"),
    ] {
        let refused = fixture.user.run(&format!("{line} --yes {flags}")).await;
        refused.ends(3, &["check errors is refused", wanted]);
    }
    assert_eq!(fixture.writes(0), 0);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn cluster_skips_its_soak_only_if_it_has_soaked() {
    let fixture = RolloutFixture::scripted("soaked").await;
    let empty = json!({"status": "success", "data": {"resultType": "vector", "result": []}});
    fixture.proxies[0]
        .add(Rule::get("/api/v1/query", Fault::Respond(Canned::status(200).json(&empty))));
    let check = "checks: [{name: errors, query: errors, max: 0, onNoData: pass}]";
    let stages = fleet([check, "", ""], "prometheus: {service: 'monitoring/prometheus:9090'}");
    let has_soaked = async |version: &str, contexts: &str| {
        let line = fixture.line(&config_map("one", version), &stages);
        let output = fixture.user.run(&format!("{line} --yes --context {contexts}")).await;
        output
            .ends(0, &["succeeded"])
            .out
            .contains("check errors has passed without ever having a value")
    };

    fixture.deploy(&config_map("one", "1"), "--context a").await.ends(0, &[]);
    assert!(has_soaked("1", "a,b").await, "a plain run has passed no soak");

    assert!(has_soaked("2", "a").await);
    for contexts in ["a,b", "a,c"] {
        assert!(!has_soaked("2", contexts).await, "{contexts}");
    }
}
