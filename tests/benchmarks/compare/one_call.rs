//! Deploy on warm servers: beside Plan relayed into Execute, beside kubectl, and with many callers.

use std::{fs, path::PathBuf, process::Stdio, time::Instant};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use switchyard_proto::{
    DEFAULT_HISTORY,
    v1::{DeployRequest, PlanRequest, Verdict},
};
use switchyard_tests::{
    client::{self, Client, Outcome},
    programs::{self, Program},
    sandbox::{Tool, Toolbox},
    work::{Shape, Work},
};

use super::{apps, records::Bench, samples::Spread, table::Table};

#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// One file with the manifests of an application.
    application: PathBuf,
    /// Number of times that each unchanged deployment is timed.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Number of callers that deploy at the same time.
    #[arg(long, default_value_t = 50)]
    callers: usize,
    /// Number of objects in the design of each.
    #[arg(long, default_value_t = 100)]
    objects: usize,
    /// Number of times that the callers and the one large run are timed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds_of_callers: u16,
}

pub(super) async fn measure(args: &Args) -> anyhow::Result<String> {
    let bench = Bench::start().await?;
    let kubeconfig = bench.home.path().join("kubeconfig");
    let planner = Program::Planner.prepare().start().await?;
    let executor = Program::Executor.prepare().arg("--planner").arg(planner.url());
    let executor = executor.arg("--kubeconfig").arg(&kubeconfig).start().await?;
    let served = programs::serve(bench.home.path()).env("KUBECONFIG", &kubeconfig).start().await?;

    let pair = Client::connect(&planner.url(), &executor.url()).await?;
    let one_server = Client::connect(&served.url(), &served.url()).await?;
    let unchanged = unchanged(args, &bench, &pair, &one_server).await?;
    Ok(format!("{unchanged}\n{}", callers(args, &bench, &pair).await?))
}

#[derive(Clone, Copy)]
enum Way {
    Deploy,
    Relayed,
    DeployWithServe,
    Kubectl,
}

const WAYS: [(Way, &str); 4] = [
    (Way::Deploy, "Deploy"),
    (Way::Relayed, "Plan relayed into Execute"),
    (Way::DeployWithServe, "Deploy with `switchyard serve` and SQLite"),
    (Way::Kubectl, "`kubectl apply --server-side`"),
];

/// Times an application that is there already. kubectl has its own copy in another namespace.
async fn unchanged(
    args: &Args,
    bench: &Bench,
    pair: &Client,
    one_server: &Client,
) -> anyhow::Result<String> {
    let cluster = bench.control_plane.first();
    let mut plan = client::deploy(fs::read_to_string(&args.application)?, &[cluster.name()]);
    plan.name = "application".into();
    // The default of Deploy, so that the relayed plan does the same work.
    plan.options.get_or_insert_default().history_max = DEFAULT_HISTORY;
    let tools = Toolbox::get(&[Tool::Kubectl]).await?;
    let mut kubectl = tools.command(Tool::Kubectl)?;
    kubectl.args(["apply", "--server-side", "-n", &cluster.namespace_for("kubectl").await?, "-f"]);
    kubectl.arg(&args.application).env("HOME", bench.home.path()).stdout(Stdio::null());
    kubectl.env("KUBECONFIG", bench.home.path().join("kubeconfig"));

    let mut times: [Vec<f64>; WAYS.len()] = Default::default();
    // The first round deploys and fills the caches, and does not count.
    for round in 0..=usize::from(args.rounds) {
        for turn in 0..WAYS.len() {
            // The order is reversed in every other round, so that none always follows the same one.
            let who = if round % 2 == 0 { turn } else { WAYS.len() - 1 - turn };
            apps::until_idle(&bench.control_plane).await;
            let start = Instant::now();
            match WAYS[who].0 {
                Way::Deploy => deploy(pair, plan.clone()).await?,
                Way::DeployWithServe => deploy(one_server, plan.clone()).await?,
                Way::Relayed => {
                    succeeded(&pair.pipe(plan.clone(), Vec::new()).await?.finish().await?)?
                }
                Way::Kubectl => ensure!(kubectl.status()?.success(), "kubectl has failed"),
            }
            if round > 0 {
                times[who].push(start.elapsed().as_secs_f64() * 1e3);
            }
        }
    }

    let medians = times.into_iter().map(median).collect::<anyhow::Result<Vec<_>>>()?;
    let mut table = Table::new(&["unchanged", "ms", "as a multiple of Deploy"]);
    for ((_, name), time) in WAYS.iter().zip(&medians) {
        table.row([(*name).to_owned(), format!("{time:.1}"), format!("{:.2}", time / medians[0])]);
    }
    Ok(table.markdown())
}

/// Times first deployments of as many objects: by one caller, and by many at once.
async fn callers(args: &Args, bench: &Bench, pair: &Client) -> anyhow::Result<String> {
    let cluster = bench.control_plane.first();
    let admin = cluster.client().await?;
    let objects = args.callers * args.objects;

    let mut rates: [Vec<f64>; 2] = Default::default();
    for round in 0..usize::from(args.rounds_of_callers) {
        for who in [round % 2, 1 - round % 2] {
            let count = [1, args.callers][who];
            let mut plans = Vec::new();
            for caller in 0..count {
                let namespace = format!("callers-{round}-{who}-{caller}");
                let work = Work { namespace, objects: objects / count, shape: Shape::Flat };
                work.prepare(&admin).await?;
                let mut plan = client::deploy(work.design(), &[cluster.name()]);
                plan.options.get_or_insert_default().default_namespace.clone_from(&work.namespace);
                plans.push(PlanRequest { instance: work.namespace, ..plan });
            }

            apps::until_idle(&bench.control_plane).await;
            let start = Instant::now();
            try_join_all(plans.into_iter().map(|plan| deploy(pair, plan))).await?;
            rates[who].push(objects as f64 / start.elapsed().as_secs_f64());
        }
    }

    let [one, many] = rates.map(median);
    let one = one?;
    let mut table = Table::new(&["first deployment", "objects per second", "share of one run"]);
    for (what, rate) in [
        (format!("one run of {objects} objects"), one),
        (format!("{} callers with {} each", args.callers, args.objects), many?),
    ] {
        table.row([what, format!("{rate:.0}"), format!("{:.2}", rate / one)]);
    }
    Ok(table.markdown())
}

async fn deploy(client: &Client, plan: PlanRequest) -> anyhow::Result<()> {
    succeeded(&client.deploy(DeployRequest { plan: Some(plan), ..Default::default() }).await?)
}

fn succeeded(outcome: &Outcome) -> anyhow::Result<()> {
    let failed = outcome.summary.rows.iter().find(|row| !row.because.is_empty());
    ensure!(outcome.verdict() == Verdict::Succeeded, "a run has not succeeded: {failed:?}");
    Ok(())
}

fn median(values: Vec<f64>) -> anyhow::Result<f64> {
    Spread::of(values).map(|spread| spread.median).context("there are no rounds")
}
