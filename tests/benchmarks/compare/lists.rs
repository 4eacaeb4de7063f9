//! Pages of ListRuns in a short and a long history, for each kind of caller and filter.

use std::{path::PathBuf, time::Instant};

use anyhow::{Context as _, ensure};
use serde_json::json;
use switchyard_proto::v1::{self, ListRunsRequest, execute_request::Part};
use switchyard_tests::{
    client::Client,
    fault::Proxy,
    fleet::{self, KeyFile},
    plan::Draft,
    programs::Running,
    sandbox::{ControlPlane, Credential, Folder, Postgres},
    tenants::{self, Tenant, Tenants},
};

use super::{store::median, table::Table};

/// Number of runs that the history repeats. Each has a design of its own, and the last uses two
/// contexts.
const REPEATED: u32 = 10;
const PAGE: usize = 50;
/// The callers, each with the contexts on which it has `get`, and the size of its unfiltered page.
/// The first has made the oldest run, on the context `quiet`, and the second all others.
const CALLERS: [(&str, Option<&[&str]>, usize); 6] = [
    ("one-own-run", None, 1),
    ("many-own-runs", None, PAGE),
    ("sees-all", Some(&[]), PAGE),
    ("sees-quiet-context", Some(&["quiet"]), 1),
    ("sees-busy-context", Some(&["main", "quiet"]), PAGE),
    ("sees-half-of-a-pair", Some(&["paired"]), 0),
];

/// The flags of `cargo compare lists`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of runs in the short history. The long one has ten times as many.
    #[arg(
        long,
        default_value_t = 40_000,
        value_parser = clap::value_parser!(u32).range(1000..=1_000_000),
    )]
    runs: u32,
    /// Number of times that each page is timed.
    #[arg(long, default_value_t = 21)]
    rounds: usize,
}

struct Bench {
    postgres: Postgres,
    key: KeyFile,
    kubeconfig: PathBuf,
    callers: Vec<Tenant>,
}

pub(super) async fn measure(&Args { runs, rounds }: &Args) -> anyhow::Result<String> {
    let control_plane = ControlPlane::builder().start().await?;
    let folder = Folder::new("compare")?;
    let tenants = Tenants::on(control_plane.first()).await?;
    let proxy = Proxy::before(control_plane.first()).await?;
    let mut callers = Vec::new();
    for (name, contexts, _) in CALLERS {
        let caller = tenants.add(name).await?;
        tenants
            .grant(
                &caller.name,
                &[contexts.map_or("compare", |_| "get")],
                contexts.unwrap_or_default(),
            )
            .await?;
        callers.push(caller);
    }
    // One run cannot have two clusters at the same address.
    let second = Proxy::before(control_plane.first()).await?;
    let kubeconfig = [("quiet", &proxy), ("paired", &second)].iter().fold(
        proxy.kubeconfig(),
        |all, (name, proxy)| {
            all.context(name, &proxy.url(), proxy.authority(), Credential::Token("any".to_owned()))
        },
    );
    let kubeconfig = folder.write("kubeconfig", &kubeconfig.to_string())?;
    let postgres = Postgres::start().await?;
    let bench = Bench {
        postgres: postgres.context("this needs PostgreSQL")?,
        key: KeyFile::random()?,
        kubeconfig,
        callers,
    };
    let short = format!("{runs} runs, ms");
    let long = format!("{} runs, ms", runs * 10);
    let mut table = Table::new(&["store", "caller", "filter", &short, &long, "ratio"]);
    let sqlite =
        ["short", "long"].map(|name| format!("sqlite://{}/{name}.db", folder.path().display()));
    for (store, [short, long]) in [
        ("PostgreSQL", [bench.postgres.database().await?, bench.postgres.database().await?]),
        ("SQLite", sqlite),
    ] {
        eprintln!("lists: {store}");
        let executors =
            [bench.history(&short, runs).await?, bench.history(&long, runs * 10).await?];
        for (caller, (name, _, unfiltered)) in bench.callers.iter().zip(CALLERS) {
            for (filter, request, of_all) in requests() {
                let expected = if name == "sees-all" {
                    Some(of_all)
                } else {
                    (filter == "none").then_some(unfiltered)
                };
                let mut times: [Vec<f64>; 2] = Default::default();
                for who in (0..rounds).flat_map(|round| [round % 2, 1 - round % 2]) {
                    let mut executor = executors[who].0.with_token(&caller.token).executor();
                    let start = Instant::now();
                    let listed = executor.list_runs(request.clone()).await?.into_inner().runs.len();
                    times[who].push(start.elapsed().as_secs_f64() * 1e3);
                    ensure!(
                        expected.is_none_or(|count| count == listed),
                        "{store}, {name}, {filter}: {listed} runs are listed"
                    );
                }
                let [short, long] = times;
                let short = median(short)?;
                let long = median(long)?;
                let figures = [short, long, long / short].map(|figure| format!("{figure:.2}"));
                table.row([store, name, filter].map(String::from).into_iter().chain(figures));
            }
        }
    }
    Ok(table.markdown())
}

impl Bench {
    /// Starts an executor whose store has `runs` runs. The first few are real, and the others
    /// repeat the rows that a list reads of them. Only the oldest has the label `rare`.
    async fn history(&self, url: &str, runs: u32) -> anyhow::Result<(Client, Running)> {
        let executor =
            tenants::authenticating(fleet::executor(url, &self.key), &self.kubeconfig, "main")
                .start()
                .await?;
        let client = Client::connect(&executor.url(), &executor.url()).await?;
        let object = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "listed", "namespace": "default"},
        });
        for run in 0..=REPEATED {
            let draft = Draft::on(&[if run == 0 { "quiet" } else { "main" }])
                .design(&format!("design-{run}"))
                .dry_run();
            let labels =
                [(if run == 0 { "rare" } else { "common" }.to_owned(), "yes".to_owned())].into();
            let mut parts = vec![Part::Start(v1::Start { labels, ..Default::default() })];
            let draft =
                if run == REPEATED { Draft::on(&["main", "paired"]).dry_run() } else { draft };
            parts.extend(draft.apply("listed", &[], &object).seal().into_parts());
            client
                .with_token(&self.callers[usize::from(run > 0)].token)
                .open(parts)
                .await?
                .finish()
                .await?;
        }
        let copy = |table: &str, key: &str, columns: &str, values: &str| {
            format!(
                "WITH RECURSIVE copies (n) AS (SELECT {REPEATED} + 2 UNION ALL SELECT n + 1 FROM \
                 copies WHERE n < {runs}) INSERT INTO {table} ({key}, {columns}) SELECT n, \
                 {values} FROM copies JOIN {table} ON {key} = 2 + n % {REPEATED} ORDER BY n;"
            )
        };
        let same = "plan, owner, expires, last_sequence, finished, verdict, filters";
        let mut sql = copy(
            "runs",
            "number",
            &format!("id, {same}"),
            &format!("'x' || (n % 16) || '-' || n || '.', {same}"),
        );
        sql.extend(
            [("run_infos", "info"), ("run_filters", "digest"), ("run_contexts", "context")]
                .map(|(table, column)| copy(table, "run", column, column)),
        );
        if let Some(file) = url.strip_prefix("sqlite://") {
            rusqlite::Connection::open(file)?.execute_batch(&sql)?;
        } else {
            // Without checks of foreign keys, which would take most of the time.
            self.postgres
                .sql(url, &format!("SET session_replication_role = replica; {sql}"))
                .await?;
            // As autovacuum would have done while such a history grew.
            self.postgres.sql(url, "VACUUM ANALYZE").await?;
        }
        Ok((client, executor))
    }
}

/// Returns the requests to measure, each with a name and the size of its page for a caller who sees
/// all runs.
fn requests() -> Vec<(&'static str, ListRunsRequest, usize)> {
    let all = || ListRunsRequest { page_size: PAGE as u32, ..Default::default() };
    let label = |key: &str| [(key.to_owned(), "yes".to_owned())].into();
    vec![
        ("none", all(), PAGE),
        ("old page", ListRunsRequest { page_token: "500".into(), ..all() }, PAGE),
        ("name", ListRunsRequest { name: "design-1".into(), ..all() }, PAGE),
        ("rare name", ListRunsRequest { name: "design-0".into(), ..all() }, 1),
        ("short prefix", ListRunsRequest { run_id_prefix: "x3".into(), ..all() }, PAGE),
        ("long prefix", ListRunsRequest { run_id_prefix: "x4-500.".into(), ..all() }, 1),
        (
            "design and label",
            ListRunsRequest { design_id: "design-1".into(), labels: label("common"), ..all() },
            PAGE,
        ),
        (
            "cluster and rare label",
            ListRunsRequest { cluster: "main".into(), labels: label("rare"), ..all() },
            0,
        ),
        (
            "verdict that none has",
            ListRunsRequest { verdict: v1::Verdict::Cancelled.into(), ..all() },
            0,
        ),
        ("ended", ListRunsRequest { going_on: Some(false), ..all() }, PAGE),
        ("in progress", ListRunsRequest { going_on: Some(true), ..all() }, 0),
    ]
}
