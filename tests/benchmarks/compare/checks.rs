//! What it costs an executor to watch many clusters in their soak, each with three checks at one
//! shared Prometheus.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::json;
use switchyard_proto::v1::{self, RolloutClusterState, start_rollout_request::Part};
use switchyard_tests::{
    client::{self, Client},
    programs::Program,
    rollout::{self, Rollout},
    sandbox::Folder,
    usage::{self, Clock},
};
use tokio::time::{Instant, sleep};

use super::{
    null::{NullServers, listen},
    table::Table,
};

/// Time that the stub of Prometheus takes for a query.
const QUERY_TIME: Duration = Duration::from_millis(20);
/// Time that is measured. Each cluster commits its progress once in it, since that is a tenth of
/// the soak.
const MEASURED: Duration = Duration::from_secs(60);
/// Time in which all clusters must have begun their soak.
const START: Duration = Duration::from_secs(400);

/// The flags of `cargo compare checks`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of clusters.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=1024))]
    clusters: u16,
    /// Number of ConfigMaps on each, beside one pod.
    #[arg(long, default_value_t = 10)]
    objects: u16,
}

/// What the stub of Prometheus has counted.
#[derive(Default)]
struct Queries {
    all: AtomicUsize,
    in_flight: AtomicUsize,
    peak: AtomicUsize,
}

pub(super) async fn measure(&Args { clusters, objects }: &Args) -> anyhow::Result<String> {
    let queries = Arc::<Queries>::default();
    let url = format!("http://{}", prometheus(queries.clone())?);
    let folder = Folder::new("checks")?;
    let executor = Program::Executor
        .prepare()
        .arg(format!("--store=sqlite://{}/runs.db", folder.path().display()));
    let executor = executor
        .arg("--prometheus-config")
        .arg(folder.write("servers.yaml", &json!([{"url": url}]).to_string())?);
    let mut executor = executor.start_serving().await?;
    let planner = Program::Planner.prepare().start().await?;
    let client = Client::connect(&planner.url(), &executor.url()).await?;
    let servers = NullServers::keeping()?;

    let names: Vec<_> = (0..clusters).map(|number| format!("c{number}")).collect();
    let request = v1::PlanRequest {
        name: "shop".into(),
        clusters: names.clone(),
        ..client::deploy(manifests(objects), &[])
    };
    let mut parts = rollout::plan(&client, request, &fleet(&url)).await?;
    let access = |name: &String| {
        Part::Cluster(client::kubeconfig(name, servers.kubeconfig(name, servers.address())))
    };
    parts.extend(names.iter().map(access));
    let rollout_id = Rollout::start(&client, parts).await?.id;
    let soaking = async || {
        let request = v1::GetRolloutRequest { rollout_id: rollout_id.clone() };
        let all = client.rollouts().get_rollout(request).await?.into_inner().clusters;
        let stands_still = |cluster: &v1::RolloutCluster| {
            cluster.state() == RolloutClusterState::Soaking && !cluster.waits_for.is_empty()
        };
        let troubled = all.iter().find(|cluster| cluster.failed || stands_still(cluster));
        ensure!(troubled.is_none(), "a cluster is not healthy: {troubled:?}");
        let is_soaking = |cluster: &&v1::RolloutCluster| {
            cluster.state() == RolloutClusterState::Soaking && cluster.checks.len() == 3
        };
        Ok(all.iter().filter(is_soaking).count())
    };
    let deadline = Instant::now() + START;
    while soaking().await? < names.len() {
        ensure!(
            Instant::now() < deadline,
            "not all clusters have begun their soak within {START:?}"
        );
        sleep(Duration::from_secs(2)).await;
    }

    let pid = executor.process().id();
    usage::forget_peak(pid);
    let queries_before = queries.all.load(Relaxed);
    let clock_before = Clock::of(&[pid]);
    sleep(MEASURED).await;
    let cpu = Clock::of(&[pid]).since(&clock_before);
    let sent = queries.all.load(Relaxed) - queries_before;
    let mut table = Table::new(&[
        "clusters in their soak",
        "share of one core",
        "queries a second",
        "most at once",
        "peak MB",
    ]);
    table.row([
        soaking().await?.to_string(),
        format!("{:.3}", cpu.div_duration_f64(MEASURED)),
        format!("{:.0}", sent as f64 / MEASURED.as_secs_f64()),
        queries.peak.load(Relaxed).to_string(),
        (usage::peak(pid) / 1_000_000).to_string(),
    ]);
    Ok(table.markdown())
}

fn manifests(config_maps: u16) -> String {
    let config_map = |number| {
        let metadata = json!({"name": format!("map-{number}")});
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": metadata,
            "data": {"text": "a"},
        })
    };
    let container =
        json!({"name": "web", "image": "shop:1", "readinessProbe": {"tcpSocket": {"port": 80}}});
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web"},
        "spec": {"containers": [container]},
    });
    (0..config_maps).map(config_map).chain([pod]).map(|object| format!("---\n{object}\n")).collect()
}

fn fleet(url: &str) -> String {
    let check = |name| {
        json!({
            "name": name,
            "query": format!("max({name}{{cluster=\"${{{{ cluster.name }}}}\"}})"),
            "max": 1,
        })
    };
    let stage = json!({
        "name": "all",
        "soak": "10m",
        "checks": (["errors", "latency", "queue"].map(check)),
    });
    json!({"clusters": [{"name": "*"}], "prometheus": {"url": url}, "stages": [stage]}).to_string()
}

/// Starts a server that answers every query with one good value, and returns its address. With its
/// label, the value also serves as the age of the samples.
fn prometheus(queries: Arc<Queries>) -> anyhow::Result<SocketAddr> {
    const BODY: &str = r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{"switchyard_selector":"0"},"value":[1,"0.5"]}]}}"#;
    let serve = move |stream| {
        let queries = queries.clone();
        let handler = service_fn(move |_| {
            let queries = queries.clone();
            async move {
                queries.all.fetch_add(1, Relaxed);
                queries.peak.fetch_max(queries.in_flight.fetch_add(1, Relaxed) + 1, Relaxed);
                sleep(QUERY_TIME).await;
                queries.in_flight.fetch_sub(1, Relaxed);
                Ok::<_, Infallible>(http::Response::new(Full::new(Bytes::from_static(
                    BODY.as_bytes(),
                ))))
            }
        });
        async move {
            // The client may leave at any time.
            http1::Builder::new().serve_connection(TokioIo::new(stream), handler).await.ok();
        }
    };
    listen(serve).context("failed to start the stub of Prometheus")
}
