//! What a store costs: deployments beside an executor without one.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use switchyard_proto::v1;
use switchyard_tests::{
    client::{self, Client},
    fleet::{self, KeyFile},
    programs::{Program, Running},
    sandbox::{ControlPlane, Folder, Postgres},
    work::{Shape, Work},
};

use super::{samples::Spread, table::Table};

const STORES: [&str; 2] = ["SQLite", "PostgreSQL"];

/// The flags of `cargo compare store`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of objects in a deployment.
    #[arg(long, default_value_t = 1000)]
    objects: usize,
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
    bench.deployments(args).await
}

impl Bench {
    /// Returns the URLs of new stores, in the order of [`STORES`].
    async fn stores(&self, name: &str) -> anyhow::Result<[String; 2]> {
        Ok([
            format!("sqlite://{}/{name}.db", self.folder.path().display()),
            self.postgres.database().await?,
        ])
    }

    async fn executor(&self, store: Option<&str>) -> anyhow::Result<(Client, Running)> {
        let executor = store
            .map_or_else(|| Program::Executor.prepare(), |url| fleet::executor(url, &self.key));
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
        let access = self.access();
        let cluster = self.control_plane.first();
        let admin = cluster.client().await?;
        // By executor, then first and unchanged, then round.
        let mut times: [[Vec<f64>; 2]; 3] = Default::default();
        // The first round opens the connections, and does not count.
        for round in 0..=rounds {
            eprintln!("deployments: round {round} of {rounds}");
            for who in (0..3).map(|turn| (turn + round) % 3) {
                let work =
                    Work { namespace: format!("store-{who}-{round}"), objects, shape: Shape::Fan };
                work.prepare(&admin).await?;
                for (times, change) in
                    times[who].iter_mut().zip([v1::Change::Created, v1::Change::Unchanged])
                {
                    cluster.collect_garbage().await?;
                    let request = client::deploy(work.design(), &[access.name.as_str()]);
                    let start = Instant::now();
                    let outcome = executors[who]
                        .0
                        .pipe(request, vec![access.clone()])
                        .await?
                        .finish()
                        .await?;
                    times.extend((round > 0).then(|| start.elapsed().as_secs_f64() * 1e3));
                    let done = outcome.targets().filter(|target| target.change() == change).count();
                    ensure!(done == objects, "only {done} of {objects} objects are {change:?}");
                }
                work.verify(&admin).await?;
                work.clear(&admin).await?;
            }
        }
        let mut table =
            Table::new(&["store", "first ms", "rate over none", "unchanged ms", "rate over none"]);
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
}

pub(super) fn median(values: impl IntoIterator<Item = f64>) -> anyhow::Result<f64> {
    Spread::of(values).map(|spread| spread.median).context("--rounds is 0")
}
