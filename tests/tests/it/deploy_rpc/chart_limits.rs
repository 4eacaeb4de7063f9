//! A chart is untrusted input: its limits, and what it cannot reach.

use switchyard_proto::v1::Verdict;
use switchyard_tests::{
    chart::Archive,
    fault::Seen,
    harness::{
        chart_server::{ChartRequest, ChartServer},
        clusters::SHOP,
        manifests::config_map,
        team::Team,
        wait::{eventually, wait_for},
    },
    sandbox::{Tool, is_alive},
};
use tokio::net::TcpListener;

use super::{assert_refused, charts::Platform};

/// Returns a ConfigMap that is rendered after these actions of a template.
fn after(actions: &str) -> String {
    format!("{actions}\n{}", config_map("app", "a"))
}

#[tokio::test]
async fn archive_that_is_no_chart_or_too_large_is_refused_with_the_cause() {
    let platform = Platform::scripted(&[]).await;
    let request = platform.request().await;
    let chart = || Archive::new("app").unwrap();
    let many = (0..5000).fold(chart(), |all, at| all.file_at(&format!("app/{at}"), "").unwrap());

    for (archive, cause) in [
        ("<html>404</html>".into(), "not a packaged chart"),
        (chart().zeros("app/large", 33 << 20).unwrap().bytes().unwrap(), "more than 32 MiB"),
        (many.bytes().unwrap(), "more than 5000 files"),
        (chart().link("app/values.yaml", "/etc/hostname").unwrap().bytes().unwrap(), "ordinary"),
        (chart().file_at("app/../x", "").unwrap().bytes().unwrap(), "ordinary"),
    ] {
        let request = request.with(|request| request.chart.archive = archive);
        assert_refused(platform.deploy(&request).await, "DESIGN_INVALID", cause);
    }
    assert_eq!(platform.team.proxy().count(Seen::is_write), 0);
}

#[tokio::test]
async fn schema_that_refers_to_a_server_is_refused_without_a_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap().into_std().unwrap();
    let schema = format!(r#"{{"$ref": "http://{}/a.json"}}"#, listener.local_addr().unwrap());
    let platform = Platform::scripted(&[
        ("charts/db/Chart.yaml", "{apiVersion: v2, name: db, version: 1.0.0}"),
        ("charts/db/values.schema.json", &schema),
        ("templates/app.yaml", &after("")),
    ])
    .await;
    let request = platform.request().await;

    assert_refused(platform.deploy(&request).await, "DESIGN_INVALID", "skip_schema_validation");
    let advised = request.with(|request| request.chart.skip_schema_validation = true);
    assert_eq!(platform.deploy(&advised).await.unwrap().verdict(), Verdict::Succeeded);

    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn error_of_helm_names_its_place_and_quotes_no_value() {
    let template = after("{{ fail (print `wrong: ` .Values.token) }}");
    let platform = Platform::scripted(&[("templates/app.yaml", &template)]).await;
    let request = platform.request().await;

    let failed = platform.deploy(&request.with_values("token: correct-horse-battery")).await;
    assert!(!format!("{failed:?}").contains("correct-horse"), "{failed:?}");
    assert_refused(failed, "DESIGN_INVALID", "templates/app.yaml:1");

    let malformed = platform.deploy(&request.with_values("a: 1").with_values("a: [")).await;
    assert_refused(malformed, "DESIGN_INVALID", "values[1]");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_beyond_a_limit_of_helm_is_refused_while_others_are_deployed() {
    let team = Team::scripted(SHOP).await.with_helm(Tool::Helm).await;
    let server = ChartServer::start(&team.user).await;
    let request = |name: &str, actions: &str| {
        team.user.chart(&[("templates/app.yaml", &after(actions))]);
        ChartRequest::new(&team.user, name, SHOP, &["east"]).for_deploy()
    };
    let endless = "{{ range until 100000 }}{{ range until 100000 }}{{ end }}{{ end }}";
    let endless = request("endless", endless);
    let lookups =
        "{{ range until 1001 }}{{ $_ := lookup `v1` `Secret` `shop` (print .) }}{{ end }}";
    let costly = [
        (request("memory", "{{ $_ := repeat 2000000000 `a` }}"), "REQUEST_TOO_COSTLY", "memory"),
        (request("output", "# {{ repeat 35000000 `a` }}"), "REQUEST_TOO_COSTLY", "MiB"),
        (request("lookups", lookups), "DESIGN_INVALID", "at most 1000"),
    ];
    let ordinary = request("ordinary", "");

    for (request, reason, cause) in costly {
        assert_refused(server.client.deploy(request).await, reason, cause);
    }
    tokio::select! {
        biased;
        ended = server.client.deploy(endless.clone()) => panic!("{ended:?}"),
        outcome = server.client.deploy(ordinary) => {
            assert_eq!(outcome.unwrap().verdict(), Verdict::Succeeded);
        }
    }

    drop(server);
    let strict =
        ChartServer::start_with(&team.user, |server| server.arg("--max-rendering-time=2s")).await;
    let stopped = strict.client.deploy(endless).await;
    assert_refused(stopped, "REQUEST_TOO_COSTLY", "--max-rendering-time");
}

#[tokio::test]
async fn helm_that_ignores_sigterm_ends_with_a_killed_planner() {
    let platform = Platform::scripted(&[("templates/app.yaml", &after(""))]).await;
    let request = platform.request().await.for_deploy();
    let Platform { team, server: ChartServer { mut server, client } } = platform;
    let home = team.user.folder.path();
    let pid_file = home.join("pid");
    std::fs::remove_file(home.join("bin/helm")).unwrap();
    let script = format!("trap '' TERM; echo $$ > {}; exec /bin/sleep 600", pid_file.display());
    team.user.script("bin/helm", &script);

    let starting = wait_for(async || Ok(std::fs::read_to_string(&pid_file)?.trim().parse()?));
    // The call stays open, because the planner itself ends helm when its caller is gone.
    let mut call = std::pin::pin!(client.deploy(request));
    let pid = tokio::select! {
        ended = &mut call => panic!("{ended:?}"),
        pid = starting => pid,
    };
    server.process().kill();

    eventually("the end of helm", async || !is_alive(pid)).await;
}

#[tokio::test]
async fn planner_without_helm_or_with_charts_turned_off_says_so() {
    let team = Team::scripted(SHOP).await;
    team.user.chart(&[("templates/app.yaml", &after(""))]);
    let request = ChartRequest::new(&team.user, "app", SHOP, &["east"]);

    let without_helm = ChartServer::start(&team.user).await;
    let refused = without_helm.client.deploy(request.for_deploy()).await;
    assert_refused(refused, "CHARTS_UNAVAILABLE", "helm");
    drop(without_helm);

    team.user.install(Tool::Helm, "helm").await;
    let turned_off = ChartServer::start_with(&team.user, |server| server.arg("--no-charts")).await;
    let refused = turned_off.client.deploy(request.for_deploy()).await;
    assert_refused(refused, "CHARTS_UNAVAILABLE", "--no-charts");
}
