//! The console with a large fleet and a large run, on scripted clusters.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_tests::{
    browser::Browser,
    console::{self, Reply, Visitor},
    fault::{Canned, Fault, Proxy, Rule},
    prerequisites, programs,
    sandbox::{Folder, Kubeconfig, Process},
    scripted::{ScriptedCluster, make_ready},
};

use super::{samples::Spread, table::Table};

const LEASES: &str = "/apis/coordination.k8s.io/v1/leases";
/// The words of the first page while a cluster is unknown.
const INCOMPLETE: &str = "not answering";
/// Limit for a page to become complete.
const LIMIT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Number of clusters.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
    clusters: u16,
    /// Number of deployments.
    #[arg(long, default_value_t = 1_000)]
    deployments: usize,
    /// Number of objects in the run.
    #[arg(long, default_value_t = 10_000)]
    objects: usize,
    /// Number of times that the console is started for each fleet.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Measure nothing, and keep the clusters up until Ctrl-C, to look at the pages.
    #[arg(long)]
    stay: bool,
}

struct Fleet {
    command: PathBuf,
    home: Folder,
    proxies: Vec<Proxy>,
}

/// How the first page of a new console has loaded. Times are in milliseconds.
struct Load {
    first: f64,
    /// The time until a page had all clusters.
    complete: f64,
    /// The size of the largest page until then.
    kilobytes: f64,
    update: f64,
}

pub(super) async fn measure(args: &Args) -> anyhow::Result<String> {
    let fleet = Fleet::start(args).await?;
    if args.stay {
        println!("export KUBECONFIG={}/kubeconfig", fleet.home.path().display());
        tokio::signal::ctrl_c().await?;
        return Ok(String::new());
    }

    let mut table = Table::new(&[
        "fleet",
        "first page ms",
        "with all clusters ms",
        "largest page KB",
        "update ms",
        "`list` ms",
    ]);
    table.row(fleet.first_page("each deployment on one cluster", args).await?);
    fleet.copy_all_records().await?;
    table.row(fleet.first_page("each deployment on every cluster", args).await?);

    fleet.proxies.iter().for_each(Proxy::clear);
    Ok(format!("{}\n{}", table.markdown(), fleet.large_run(args.objects).await?))
}

impl Fleet {
    async fn start(args: &Args) -> anyhow::Result<Self> {
        let mut proxies = Vec::new();
        for number in 0..args.clusters {
            let cluster = ScriptedCluster::new(&format!("edge-{number:03}"));
            cluster.control(make_ready);
            proxies.push(Proxy::before_scripted(&cluster).await?);
        }

        let home = Folder::new("compare")?;
        let contexts = proxies.iter().map(Proxy::kubeconfig);
        home.write("kubeconfig", &contexts.fold(Kubeconfig::new(), Kubeconfig::merge).to_string())?;
        let fleet = Self { command: programs::command().await?, home, proxies };

        let deploys = stream::iter(0..args.deployments).map(async |number| {
            let name = format!("service-{number:04}");
            let file = fleet.home.write(&format!("{name}.json"), &config_map(&name))?;
            let cluster = fleet.proxies[number % fleet.proxies.len()].scripted().name();
            let flags = format!("--context {cluster} --app-version 1.{number}.0 --store none");
            fleet.run(&format!("deploy {name} --yes -f {} {flags}", file.display())).await
        });
        deploys.buffer_unordered(8).try_collect::<Vec<_>>().await?;
        Ok(fleet)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.command);
        command.args(arguments.split(' ')).env("KUBECONFIG", self.home.path().join("kubeconfig"));
        command.env("XDG_STATE_HOME", self.home.path());
        command.env_remove("SWITCHYARD_STORE").env_remove("SWITCHYARD_EXECUTOR");
        command
    }

    /// Runs the command, and returns its milliseconds.
    async fn run(&self, arguments: &str) -> anyhow::Result<f64> {
        let mut command = tokio::process::Command::from(self.command(arguments));
        let began = Instant::now();
        let output = command.stdin(Stdio::null()).output().await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{arguments} failed: {error}");
        Ok(milliseconds(began))
    }

    async fn console(&self) -> anyhow::Result<(Process, String)> {
        let command = self.command("console --all-contexts --no-browser --listen 127.0.0.1:0");
        let log = self.home.path().join(format!("{}.log", uuid::Uuid::new_v4()));
        console::start(&command, &log).await
    }

    /// Has every cluster answer with the records of all.
    async fn copy_all_records(&self) -> anyhow::Result<()> {
        let mut items = Vec::new();
        for proxy in &self.proxies {
            let response = proxy.bypass(http::Request::get(LEASES).body(Bytes::new())?).await;
            let list: Value = serde_json::from_slice(response.body())?;
            items.extend(list["items"].as_array().context("Leases are a list")?.iter().cloned());
        }

        let response = Canned::status(200).json(&json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "LeaseList",
            "metadata": {"resourceVersion": "1"},
            "items": items,
        }));
        for proxy in &self.proxies {
            proxy.add(Rule::get(LEASES, Fault::Respond(response.clone())));
        }
        Ok(())
    }

    /// Returns a row of the table with the medians of all rounds.
    async fn first_page(&self, name: &str, args: &Args) -> anyhow::Result<[String; 6]> {
        let mut loads = Vec::new();
        let mut lists = Vec::new();
        for _ in 0..args.rounds {
            let (process, url) = self.console().await?;
            loads.push(load_overview(&url, args.deployments).await?);
            drop(process);

            lists.push(self.run("list --all-contexts").await?);
            self.proxies.iter().for_each(Proxy::forget);
        }

        let of_loads = |figure: fn(&Load) -> f64| median(loads.iter().map(figure).collect());
        Ok([
            name.to_owned(),
            of_loads(|load| load.first),
            of_loads(|load| load.complete),
            of_loads(|load| load.kilobytes),
            of_loads(|load| load.update),
            median(lists),
        ])
    }

    /// Follows a run in Chromium from its start, and then loads its page afresh.
    async fn large_run(&self, objects: usize) -> anyhow::Result<String> {
        let manifests = (0..objects).map(|number| config_map(&format!("settings-{number:05}")));
        let file = self.home.write("large.yaml", &Vec::from_iter(manifests).join("\n---\n"))?;
        let deploy =
            format!("deploy large -y --context edge-000 --max-in-flight 50 -f {}", file.display());

        // Without the delay and the limit, the run would end before its page is updated twice.
        self.proxies[0].add(Rule::patch("/configmaps/", Fault::Delay(Duration::from_millis(100))));

        let chromium = prerequisites::chromium().context("the benchmark needs Chromium")?;
        let browser = Browser::start(&chromium)?;
        let (_process, url) = self.console().await?;
        let tab = browser.open(&url.replace("/?", "/runs?")).await?;

        let following = async {
            tab.until("document.querySelector('td a')").await?;
            let link = tab.evaluate("document.querySelector('td a').href").await?;
            let link = link.as_str().context("the run has no link")?.to_owned();
            tab.go(&link).await?;
            tab.evaluate(WATCH_STALLS).await?;
            tab.until_text("#counts", &format!("{objects} succeeded")).await?;
            tab.until_text("#verdict", "succeeded").await?;
            anyhow::Ok((link, tab.evaluate("window.longestStall").await?))
        };
        let (took, (link, stall)) = tokio::try_join!(self.run(&deploy), following)?;

        let began = Instant::now();
        tab.type_into("#search input", &format!("settings-{:05}", objects / 2)).await?;
        tab.until_text("output", &format!("1 of {objects}")).await?;
        let filtering = milliseconds(began);

        let (_fresh_process, url) = self.console().await?;
        let visitor = Visitor::sign_in(&url).await?;
        let path = &link[link.find("/runs/").context("the link is not to a run")?..];
        let (first, page) = timed(&visitor, path).await?;
        let (update, _) = timed(&visitor, path).await?;

        Ok(format!(
            "run of {objects} objects in {took:.0} ms: first page {first:.0} ms, {} KB; update \
             {update:.0} ms; in Chromium, longest stall {:.0} ms, filter {filtering:.0} ms\n",
            page.body.len() / 1_000,
            stall.as_f64().unwrap_or_default(),
        ))
    }
}

/// Keeps in `longestStall` for how many milliseconds a page has not been able to react.
const WATCH_STALLS: &str = "window.longestStall = 0; window.lastTick = performance.now();
    setInterval(() => {
        longestStall = Math.max(longestStall, performance.now() - lastTick);
        lastTick = performance.now();
    }, 10)";

/// Asks a new console for its first page until all clusters are known.
async fn load_overview(url: &str, deployments: usize) -> anyhow::Result<Load> {
    let visitor = Visitor::sign_in(url).await?;
    let began = Instant::now();
    let (first, mut page) = timed(&visitor, "/").await?;
    let mut largest = page.body.len();

    while page.body.contains(INCOMPLETE) {
        let may_complete = page.body.contains("has not answered yet") && began.elapsed() < LIMIT;
        ensure!(may_complete, "the page stays incomplete:\n{}", page.text());
        tokio::time::sleep(Duration::from_secs(1)).await;
        page = timed(&visitor, "/").await?.1;
        largest = largest.max(page.body.len());
    }
    let complete = milliseconds(began);
    let text = page.text();
    ensure!(text.contains(&format!("{deployments} deployments")), "some are missing:\n{text}");

    let (update, _) = timed(&visitor, "/").await?;
    Ok(Load { first, complete, kilobytes: largest as f64 / 1e3, update })
}

async fn timed(visitor: &Visitor, path: &str) -> anyhow::Result<(f64, Reply)> {
    let began = Instant::now();
    let reply = visitor.get(path).await?;
    ensure!(reply.status.is_success(), "{path}: {}", reply.text());
    Ok((milliseconds(began), reply))
}

fn median(samples: Vec<f64>) -> String {
    Spread::of(samples).map_or(String::new(), |spread| format!("{:.0}", spread.median))
}

fn milliseconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

fn config_map(name: &str) -> String {
    let metadata = json!({"name": name, "namespace": "default"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"mode": "on"}})
        .to_string()
}
