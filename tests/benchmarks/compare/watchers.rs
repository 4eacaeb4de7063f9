//! Thousands of watchers on three executors with PostgreSQL: what they cost while their runs wait,
//! and whether each gets every event.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::{TryStreamExt as _, future::try_join_all};
use serde_json::json;
use switchyard_proto::v1::{ExecuteResponse, Verdict, WatchRunRequest};
use switchyard_tests::{
    client::{self, Client, Outcome},
    fault::{Fault, Gate, Proxy, Rule},
    fleet::{self, Fleet, KeyFile},
    plan::Draft,
    sandbox::{ControlPlane, Postgres},
};

use super::table::Table;

const PER_CONNECTION: usize = 50;
/// Number of objects that each run writes after its wait.
const OBJECTS: usize = 20;
/// PostgreSQL's counters can be this much behind.
const SETTLING: Duration = Duration::from_secs(11);
const MEASURED: Duration = Duration::from_secs(20);

/// The flags of `cargo compare watchers`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of watchers.
    #[arg(long, default_value_t = 4000, value_parser = clap::value_parser!(u16).range(1..))]
    watchers: u16,
    /// Number of runs that they watch.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..=150))]
    runs: u8,
}

pub(super) async fn measure(&Args { watchers, runs }: &Args) -> anyhow::Result<String> {
    let watchers = usize::from(watchers);
    let runs = usize::from(runs);
    let control_plane = ControlPlane::builder().start().await?;
    let key = KeyFile::random()?;
    let postgres = Postgres::start().await?.context("this needs PostgreSQL")?;
    let fleet = Fleet::start(3, fleet::executor(&postgres.database().await?, &key)).await?;
    let urls: Vec<_> = fleet.members().map(|member| member.url()).collect();
    let connections = urls.iter().cycle().take(watchers.div_ceil(PER_CONNECTION).max(runs));
    let clients = try_join_all(connections.map(|url| Client::connect(url, url))).await?;
    let proxy = Proxy::before(control_plane.first()).await?;
    let gate = Gate::shut();
    proxy.add(Rule::patch("/configmaps/", Fault::Hold(gate.clone())));
    let mut ids = Vec::new();
    let mut executions = Vec::new();
    for (run, client) in clients[..runs].iter().enumerate() {
        let mut execution = client
            .execute(
                draft(run).seal(),
                vec![client::kubeconfig("main", proxy.kubeconfig().to_string())],
            )
            .await?;
        let mut outcome = Outcome::default();
        outcome.take(execution.next().await?.context("a run has no event")?);
        ids.push(outcome.started().context("a run has no start")?.run_id.clone());
        executions.push(execution.finish());
    }
    let without = transactions_per_second(&postgres).await?;

    let streams = try_join_all((0..watchers).map(async |number| {
        let request = WatchRunRequest { run_id: ids[number % runs].clone(), after_sequence: 0 };
        clients[number / PER_CONNECTION].executor().watch_run(request).await
    }))
    .await?;
    let events = |stream: tonic::Streaming<switchyard_proto::v1::WatchRunResponse>| {
        stream
            .map_ok(|response| response.event.unwrap_or_default())
            .try_collect::<Vec<ExecuteResponse>>()
    };
    let reading = tokio::spawn(try_join_all(
        streams.into_iter().map(|response| events(response.into_inner())).collect::<Vec<_>>(),
    ));
    let with = transactions_per_second(&postgres).await?;
    gate.open();
    let outcomes = try_join_all(executions).await?;
    let seen = tokio::time::timeout(MEASURED * 10, reading).await???;
    for (events, outcome) in seen.iter().zip(outcomes.iter().cycle()) {
        ensure!(
            outcome.verdict() == Verdict::Succeeded,
            "a run did not succeed: {:?}",
            outcome.summary
        );
        ensure!(
            events.get(1..) == Some(&outcome.events[..]),
            "a watcher has other events than the caller"
        );
    }
    let mut table = Table::new(&[
        "watchers",
        "runs",
        "transactions a second without them",
        "with them",
        "events received",
    ]);
    let received: usize = seen.iter().map(Vec::len).sum();
    table.row([
        watchers.to_string(),
        runs.to_string(),
        format!("{without:.1}"),
        format!("{with:.1}"),
        received.to_string(),
    ]);
    Ok(table.markdown())
}

fn draft(run: usize) -> Draft {
    (0..=OBJECTS).fold(Draft::on(&["main"]).step_timeout(600_000), |draft, number| {
        let metadata = json!({"name": format!("watched-{run}-{number}"), "namespace": "default"});
        draft.apply(
            &number.to_string(),
            &["0"][..number.min(1)],
            &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
        )
    })
}

async fn transactions_per_second(postgres: &Postgres) -> anyhow::Result<f64> {
    let after = async |pause: Duration| {
        tokio::time::sleep(pause).await;
        let sql = "SELECT sum(xact_commit + xact_rollback) FROM pg_stat_database WHERE datname \
                   LIKE 'runs%'";
        anyhow::Ok((
            postgres.sql(&postgres.url("postgres"), sql).await?.parse::<f64>()?,
            Instant::now(),
        ))
    };
    let first = after(SETTLING).await?;
    let last = after(MEASURED).await?;
    Ok((last.0 - first.0) / (last.1 - first.1).as_secs_f64())
}
