//! Checks with a real Prometheus that scrapes: which samples they judge.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{SystemTime, UNIX_EPOCH},
};

use http::Response;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use switchyard_tests::{
    harness::{
        manifests::config_map,
        repository::examples,
        rollouts::{RolloutFixture, fleet},
        user::CommandOutput,
        wait::within,
    },
    prerequisites::Prerequisite,
    sandbox::Prometheus,
};
use tokio::{net::TcpListener, sync::watch};

/// Serves the metrics that `page` returns. Returns the address, and the number of scrapes so far.
async fn target(
    page: impl Fn() -> String + Send + Sync + 'static,
) -> (SocketAddr, watch::Receiver<u64>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (counter, scrapes) = watch::channel(0);
    let page = Arc::new(page);
    let service = service_fn(move |_| {
        counter.send_modify(|count| *count += 1);
        let response = Response::builder().header("content-type", "text/plain; version=0.0.4");
        std::future::ready(Ok::<_, Infallible>(response.body(page()).unwrap()))
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let stream = TokioIo::new(stream);
            tokio::spawn(http1::Builder::new().serve_connection(stream, service.clone()));
        }
    });
    (address, scrapes)
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn sample_from_before_the_change_is_not_judged() {
    if !Prerequisite::Prometheus.is_met() {
        return Prerequisite::Prometheus.skip();
    }
    let start = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let (address, mut scrapes) =
        target(move || format!("queue{{of=\"old\"}} 0 {start}\nqueue{{of=\"new\"}} 0\n")).await;
    let prometheus = Prometheus::scraping(address).await.unwrap();
    within(scrapes.wait_for(|count| *count >= 3)).await.unwrap();

    let roll_out = async |name: &'static str, query: &str, timeout: &str| {
        let fixture = RolloutFixture::scripted(name).await;
        let check = format!("checks: [{{name: queue, query: '{query}', max: 1}}]");
        let stages =
            fleet([&check, "", ""], &format!("prometheus: {{url: '{}'}}", prometheus.url()));
        let line = fixture.line(&config_map("one", "1"), &stages).replace("2m", timeout);
        fixture.user.run(&format!("{line} --yes")).await
    };
    let (mixed, stalled, new) = tokio::join!(
        roll_out("mixed", "max(queue)", "5s"),
        roll_out("stalled", r#"sum(rate(queue{of="old"}[2s])) or vector(0)"#, "5s"),
        roll_out("new", r#"max_over_time(queue{of="new"}[1s:1s] offset 1s)"#, "2m"),
    );

    for paused in [&mixed, &stalled] {
        paused.ends(4, &["paused", "check queue still has samples from before the change"]);
    }
    mixed.notes(&["the query has no range", "the query selects none of them"]);
    new.ends(0, &["succeeded"]);
}

/// Rolls the version `2` out with the example of the manual, in which only the address of
/// Prometheus and the soak are replaced. Returns what the command has said, and what the clusters
/// have.
async fn roll_out_as_printed(
    name: &'static str,
    code: u16,
    soak: &str,
) -> (CommandOutput, Vec<String>) {
    let fixture = RolloutFixture::scripted(name).await;
    fixture.deploy(&config_map("one", "1"), "--context a,b,c").await.ends(0, &[]);

    // As with client libraries, the series of a status begins with its first response.
    let canary = fixture.proxies[0].scripted().clone();
    let path = format!("/api/v1/namespaces/{name}/configmaps/one");
    let counts = Mutex::new(BTreeMap::<u16, u64>::new());
    let (address, mut scrapes) = target(move || {
        let is_new = canary.get(&path).unwrap()["data"]["mode"] == "2";
        let mut counts = counts.lock().unwrap();
        *counts.entry(if is_new { code } else { 200 }).or_default() += 600;
        let line = |(code, count)| {
            format!("http_requests_total{{app=\"shop\",code=\"{code}\"}} {count}\n")
        };
        counts.iter().map(line).collect()
    })
    .await;
    let prometheus = Prometheus::with_defaults(address).await.unwrap();
    within(scrapes.changed()).await.unwrap();

    let example = examples("docs/reference/fleet-file.md", "yaml").remove(0);
    let stages = &example[example.find("stages:").unwrap()..];
    let stages = format!(
        "clusters: [{{name: a, labels: {{ring: canary}}}}, {{name: b}}, {{name: c}}]\n\
         prometheus: {{url: '{}'}}\n{}",
        prometheus.url(),
        stages.replace("soak: 10m", soak)
    );
    (fixture.roll_out(&config_map("one", "2"), &stages).await, fixture.contents().await)
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn check_of_the_manual_stops_errors_on_a_prometheus_with_default_settings() {
    if !Prerequisite::Prometheus.is_met() {
        return Prerequisite::Prometheus.skip();
    }

    // The good version has a shorter soak, so that it takes no longer than the bad one.
    let ((bad, after_bad), (good, after_good)) = tokio::join!(
        roll_out_as_printed("answers-500", 500, "soak: 10m"),
        roll_out_as_printed("answers-200", 200, "soak: 5m"),
    );

    bad.ends(4, &["check errors is 1, above its max of 0.01", "failed, rolled back"]);
    assert_eq!(after_bad, ["one=1"; 3]);
    good.ends(0, &["check errors (at most 0.01): 0", "succeeded"]);
    assert_eq!(after_good, ["one=2"; 3]);
}
