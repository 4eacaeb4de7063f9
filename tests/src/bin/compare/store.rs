//! What a store costs: deployments beside an executor without one, and pages of ListRuns in a short and a long history.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, SqliteConnection};
use switchyard_proto::v1::{self, ListRunsRequest, execute_request::Part};
use switchyard_tests::{
    client::{self, Client},
    fleet::{self, KeyFile},
    plan::Draft,
    programs::{Program, Running},
    sandbox::{ControlPlane, Folder, Postgres},
    work::{Shape, Work},
};

use super::{samples::Spread, table::Table};

const STORES: [&str; 2] = ["SQLite", "PostgreSQL"];
/// Number of designs in a history.
const DESIGNS: usize = 10;
/// Number of runs in a page.
const PAGE: u32 = 50;
/// One call is short, so a round has several of each.
const CALLS_PER_ROUND: usize = 10;

/// The flags of `cargo compare store`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of objects in a deployment.
    #[arg(long, default_value_t = 1000)]
    objects: usize,
    /// Number of runs in the short history. The long one has ten times as many.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1000..=1_000_000))]
    runs: u32,
    /// Number of rounds.
    #[arg(long, default_value_t = 9)]
    rounds: usize,
}

struct Bench {
    control_plane: ControlPlane,
    planner: Running,
    postgres: Postgres,
    folder: Folder,
    key: KeyFile,
}

pub(super) async fn measure(args: &Args) -> anyhow::Result<String> {
    let mut postgres = Postgres::start().await?.context("this needs PostgreSQL")?;
    postgres.make_durable().await?;
    let bench = Bench {
        control_plane: ControlPlane::builder().start().await?,
        planner: Program::Planner.prepare().start().await?,
        postgres,
        folder: Folder::new("compare")?,
        key: KeyFile::random()?,
    };
    Ok(format!("{}\n{}", bench.deployments(args).await?, bench.pages(args).await?))
}

impl Bench {
    /// Returns the URLs of new stores, in the order of [`STORES`].
    async fn stores(&self, name: &str) -> anyhow::Result<[String; 2]> {
        Ok([format!("sqlite://{}/{name}.db", self.folder.path().display()), self.postgres.database().await?])
    }

    async fn executor(&self, store: Option<&str>) -> anyhow::Result<(Client, Running)> {
        let executor = store.map_or_else(|| Program::Executor.prepare(), |url| fleet::executor(url, &self.key));
        let executor = executor.start().await?;
        Ok((Client::connect(&self.planner.url(), &executor.url()).await?, executor))
    }

    fn access(&self) -> v1::ClusterAccess {
        let cluster = self.control_plane.first();
        client::kubeconfig(cluster.name(), cluster.kubeconfig_admin().to_string())
    }

    async fn deployments(&self, &Args { objects, rounds, .. }: &Args) -> anyhow::Result<String> {
        let mut executors = vec![self.executor(None).await?];
        for url in self.stores("deployments").await? {
            executors.push(self.executor(Some(&url)).await?);
        }
        let (access, cluster) = (self.access(), self.control_plane.first());
        let admin = cluster.client().await?;
        // By executor, then first and unchanged, then round.
        let mut times: [[Vec<f64>; 2]; 3] = Default::default();
        // The first round opens the connections, and does not count.
        for round in 0..=rounds {
            eprintln!("deployments: round {round} of {rounds}");
            for who in (0..3).map(|turn| (turn + round) % 3) {
                let work = Work { namespace: format!("store-{who}-{round}"), objects, shape: Shape::Fan };
                work.prepare(&admin).await?;
                for (times, change) in times[who].iter_mut().zip([v1::Change::Created, v1::Change::Unchanged]) {
                    cluster.collect_garbage().await?;
                    let request = client::deploy(work.design(), &[access.name.as_str()]);
                    let start = Instant::now();
                    let outcome = executors[who].0.pipe(request, vec![access.clone()]).await?.finish().await?;
                    times.extend((round > 0).then(|| start.elapsed().as_secs_f64() * 1e3));
                    let done = outcome.targets().filter(|target| target.change() == change).count();
                    ensure!(done == objects, "only {done} of {objects} objects are {change:?}");
                }
                work.verify(&admin).await?;
                work.clear(&admin).await?;
            }
        }
        let mut table = Table::new(&["store", "first ms", "rate over none", "unchanged ms", "rate over none"]);
        for (name, own) in ["none"].into_iter().chain(STORES).zip(&times) {
            let mut row = vec![name.to_owned()];
            for (own, none) in own.iter().zip(&times[0]) {
                let ratio = median(none.iter().zip(own).map(|(none, own)| none / own))?;
                row.extend([format!("{:.0}", median(own.iter().copied())?), format!("{ratio:.2}")]);
            }
            table.row(row);
        }
        Ok(table.markdown())
    }

    async fn pages(&self, &Args { runs, rounds, .. }: &Args) -> anyhow::Result<String> {
        let (short, long) = (format!("{runs} runs, ms"), format!("{} runs, ms", runs * 10));
        let mut table = Table::new(&["page of ListRuns", &short, &long, "ratio"]);
        let urls = self.stores("short").await?.into_iter().zip(self.stores("long").await?);
        for (store, (short, long)) in STORES.into_iter().zip(urls) {
            eprintln!("pages: {store}");
            let executors = [self.history(&short, runs).await?, self.history(&long, runs * 10).await?];
            for (name, request, expected) in requests(self.access().name) {
                let mut times: [Vec<f64>; 2] = Default::default();
                for call in 0..rounds * CALLS_PER_ROUND {
                    for who in [call % 2, 1 - call % 2] {
                        let start = Instant::now();
                        let page = executors[who].0.executor().list_runs(request.clone()).await?.into_inner();
                        times[who].push(start.elapsed().as_secs_f64() * 1e3);
                        ensure!(page.runs.len() == expected, "{store}, {name}: {} runs are listed", page.runs.len());
                    }
                }
                let [short, long] = times;
                let (short, long) = (median(short)?, median(long)?);
                let figures = [short, long, long / short].map(|figure| format!("{figure:.2}"));
                table.row([format!("{store}, {name}")].into_iter().chain(figures));
            }
        }
        Ok(table.markdown())
    }

    /// Starts an executor whose store has `runs` runs. The first few are real, and the others repeat the rows that a list
    /// reads of them. Only the oldest has the label `rare`.
    async fn history(&self, url: &str, runs: u32) -> anyhow::Result<(Client, Running)> {
        let (access, (client, executor)) = (self.access(), self.executor(Some(url)).await?);
        let metadata = json!({"name": "listed", "namespace": "default"});
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
        for run in 0..=DESIGNS {
            let draft = Draft::on(&[access.name.as_str()]).design(&format!("design-{}", run % DESIGNS)).dry_run();
            let labels = [(if run == 0 { "rare" } else { "common" }.to_owned(), "yes".to_owned())].into();
            let mut parts =
                vec![Part::Start(v1::Start { labels, ..Default::default() }), Part::Cluster(access.clone())];
            parts.extend(draft.apply("listed", &[], &object).seal().into_parts());
            client.open(parts).await?.finish().await?;
        }
        let numbers = format!(
            "WITH RECURSIVE copies (n) AS (SELECT {} UNION ALL SELECT n + 1 FROM copies WHERE n < {runs})",
            DESIGNS + 2
        );
        let original = format!("2 + n % {DESIGNS}");
        let sql = format!(
            "{numbers} INSERT INTO runs (number, id, plan, owner, expires, last_sequence, finished, verdict) \
             SELECT n, 'copy-' || n, plan, owner, expires, last_sequence, finished, verdict \
             FROM copies JOIN runs ON number = {original} ORDER BY n; \
             {numbers} INSERT INTO run_infos (run, info) \
             SELECT n, info FROM copies JOIN run_infos ON run = {original} ORDER BY n; \
             {numbers} INSERT INTO run_filters (run, digest) \
             SELECT n, digest FROM copies JOIN run_filters ON run = {original} ORDER BY n"
        );
        if url.starts_with("sqlite:") {
            let mut connection = SqliteConnection::connect(url).await?;
            connection.execute(AssertSqlSafe(sql)).await?;
            connection.close().await?;
        } else {
            self.postgres.sql(url, &sql).await?;
            // As autovacuum would have done while such a history grew.
            self.postgres.sql(url, "VACUUM ANALYZE").await?;
        }
        Ok((client, executor))
    }
}

/// Returns the requests to measure, each with a name and the number of runs in its page.
fn requests(cluster: String) -> Vec<(&'static str, ListRunsRequest, usize)> {
    let (all, full) = (|| ListRunsRequest { page_size: PAGE, ..Default::default() }, PAGE as usize);
    let label = |key: &str| [(key.to_owned(), "yes".to_owned())].into();
    vec![
        ("newest", all(), full),
        ("old", ListRunsRequest { page_token: "500".into(), ..all() }, full),
        ("design", ListRunsRequest { design_id: "design-1".into(), ..all() }, full),
        ("design and label", ListRunsRequest { design_id: "design-1".into(), labels: label("common"), ..all() }, full),
        ("cluster and rare label", ListRunsRequest { cluster, labels: label("rare"), ..all() }, 1),
        ("verdict that none has", ListRunsRequest { verdict: v1::Verdict::Cancelled.into(), ..all() }, 0),
        ("ended", ListRunsRequest { going_on: Some(false), ..all() }, full),
        ("in progress", ListRunsRequest { going_on: Some(true), ..all() }, 0),
    ]
}

fn median(values: impl IntoIterator<Item = f64>) -> anyhow::Result<f64> {
    Spread::of(values).map(|spread| spread.median).context("--rounds is 0")
}
