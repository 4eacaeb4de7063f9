//! A rollout to many null API servers on three executors with PostgreSQL, beside single runs of the
//! same plan on one of them.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use switchyard_proto::v1::{
    self, RolloutState, start_rollout_request::Part, watch_rollout_response::Event,
};
use switchyard_tests::{
    client::{self, Client},
    fleet::{self, Fleet, KeyFile},
    programs::Program,
    rollout::{self, Rollout},
    sandbox::Postgres,
    usage::{self, Clock},
};

use super::{null::NullServers, table::Table};

/// Time after which executors have dropped the rollouts that they no longer work on, and the time
/// for which they are then measured.
const SETTLING: Duration = Duration::from_secs(8);
const MEASURED: Duration = Duration::from_secs(15);

/// The flags of `cargo compare rollouts`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of clusters. A tenth of them is measured too.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(10..=10_000))]
    clusters: u16,
    /// Number of objects on each.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    objects: u16,
    /// Number of rollouts that wait for an approval.
    #[arg(long, default_value_t = 1000)]
    waiting: u16,
}

struct Bench {
    servers: NullServers,
    client: Client,
}

pub(super) async fn measure(&Args { clusters, objects, waiting }: &Args) -> anyhow::Result<String> {
    let mut postgres = Postgres::start().await?.context("this needs PostgreSQL")?;
    let key = KeyFile::random()?;
    postgres.make_durable().await?;
    let mut fleet = Fleet::start(3, fleet::executor(&postgres.database().await?, &key)).await?;
    let planner = Program::Planner.prepare().start().await?;
    let pids = [0, 1, 2].map(|ix| fleet.member(ix).process().id());
    let bench = Bench {
        servers: NullServers::start()?,
        client: Client::connect(&planner.url(), &fleet.member(0).url()).await?,
    };

    let idle = async || {
        tokio::time::sleep(SETTLING).await;
        let before = Clock::of(&pids);
        tokio::time::sleep(MEASURED).await;
        Clock::of(&pids).since(&before).as_secs_f64() * 1e3 / MEASURED.as_secs_f64()
    };
    let mut waits = String::new();
    if waiting > 0 {
        let without = idle().await;
        let each =
            stream::iter(0..waiting).map(|_| bench.rollout((1, 1), RolloutState::AwaitingApproval));
        each.buffer_unordered(16).try_collect::<Vec<_>>().await?;
        let with = idle().await;
        waits = format!(
            "\nThe three executors use {without:.1} ms of CPU a second when idle, \
             and {with:.1} ms with {waiting} rollouts that wait.\n"
        );
    }

    let mut table = Table::new(&[
        "",
        "clusters",
        "seconds",
        "of these for the writes",
        "writes a second",
        "runs by executor",
        "peak MB",
    ]);
    let runs = || {
        fleet
            .members()
            .map(|member| member.log().matches("\"run started\"").count())
            .collect::<Vec<_>>()
    };
    let plain = Some(v1::OnFailure::Continue);
    let atomic = Some(v1::OnFailure::RollBack);
    for (name, clusters, single) in [
        ("rollout", clusters / 10, None),
        ("rollout", clusters, None),
        ("one run", clusters, plain),
        ("one run that can roll back", clusters, atomic),
    ] {
        pids.into_iter().for_each(usage::forget_peak);
        let before = runs();
        let [all, writing] = match single {
            Some(on_failure) => [bench.run((clusters, objects), on_failure).await?; 2],
            None => bench.rollout((clusters, objects), RolloutState::Succeeded).await?,
        };
        table.row([
            name.to_owned(),
            clusters.to_string(),
            format!("{:.1}", all.as_secs_f64()),
            format!("{:.1}", writing.as_secs_f64()),
            format!("{:.0}", f64::from(clusters) * f64::from(objects) / writing.as_secs_f64()),
            runs()
                .iter()
                .zip(before)
                .map(|(now, before)| (now - before).to_string())
                .collect::<Vec<_>>()
                .join(", "),
            (pids.into_iter().map(usage::peak).max().unwrap_or_default() / 1_000_000).to_string(),
        ]);
    }
    Ok(table.markdown() + &waits)
}

impl Bench {
    /// Returns the request for a new deployment, and the access to its clusters.
    fn request(
        &self,
        (clusters, objects): (u16, u16),
    ) -> (v1::PlanRequest, Vec<v1::ClusterAccess>) {
        let object = |number| {
            json!({
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": format!("map-{number}")},
                "data": {"text": "a"},
            })
        };
        let manifests: String =
            (0..objects).map(|number| format!("---\n{}\n", object(number))).collect();
        let name = uuid::Uuid::new_v4().to_string();
        let clusters = Vec::from_iter((0..clusters).map(|number| format!("c{number}")));
        let access = clusters
            .iter()
            .map(|cluster| {
                client::kubeconfig(
                    cluster,
                    self.servers.kubeconfig(cluster, self.servers.address()),
                )
            })
            .collect();
        (v1::PlanRequest { name, clusters, ..client::deploy(manifests, &[]) }, access)
    }

    async fn run(&self, size: (u16, u16), on_failure: v1::OnFailure) -> anyhow::Result<Duration> {
        let (mut request, access) = self.request(size);
        request.options.get_or_insert_default().set_on_failure(on_failure);
        let plan = self.client.plan(request).await?;
        let began = Instant::now();
        let outcome = self.client.execute(plan, access).await?.finish().await?;
        ensure!(
            outcome.verdict() == v1::Verdict::Succeeded,
            "the run did not succeed: {:?}",
            outcome.summary.rows.first()
        );
        Ok(began.elapsed())
    }

    /// Returns the whole time until it is in this state, and that after the dry runs.
    async fn rollout(
        &self,
        size: (u16, u16),
        wanted: RolloutState,
    ) -> anyhow::Result<[Duration; 2]> {
        let (request, access) = self.request(size);
        let fleet = format!(
            "{{clusters: [{{name: '*'}}], stages: [{{name: all, approval: {}}}]}}",
            wanted == RolloutState::AwaitingApproval
        );
        let mut parts = rollout::plan(&self.client, request, &fleet).await?;
        let began = Instant::now();
        parts.extend(access.into_iter().map(Part::Cluster));
        let mut rollout = Rollout::start(&self.client, parts).await?;
        let state = rollout.rest().await?;
        ensure!(
            state.rollout.is_some_and(|info| info.state() == wanted),
            "the rollout has failed: {:?}",
            state.clusters.iter().find(|cluster| cluster.failed)
        );
        let is_checked = |response: &&v1::WatchRolloutResponse| {
            matches!(
                &response.event,
                Some(Event::Rollout(info)) if info.state() != RolloutState::Checking,
            )
        };
        let checked = rollout
            .events
            .iter()
            .find(is_checked)
            .and_then(|response| response.time)
            .context("the dry runs have no end")?;
        Ok([began.elapsed(), SystemTime::try_from(checked)?.elapsed()?])
    }
}
