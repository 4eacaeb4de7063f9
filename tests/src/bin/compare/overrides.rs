//! The `switchyard` command on a fleet of null API servers: clusters with an override each, beside equal ones.

use std::{fmt::Write as _, path::PathBuf, process::Stdio, time::Instant};

use anyhow::{Context as _, ensure};
use serde_json::json;
use switchyard_tests::{programs, sandbox::Folder};
use tokio::process::Command;

use super::{null::NullServers, samples::Spread, scaling::turned, table::Table};

/// The flags of `cargo compare overrides`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of clusters. A tenth of them is measured too.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(10..=1_000))]
    clusters: u16,
    /// Number of objects on each.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    objects: u16,
    /// Number of rounds.
    #[arg(long, default_value_t = 11)]
    rounds: usize,
}

#[derive(Clone, Copy)]
struct Case {
    subcommand: &'static str,
    clusters: u16,
    has_overrides: bool,
}

struct Bench {
    command: PathBuf,
    folder: Folder,
}

pub(super) async fn measure(&Args { clusters, objects, rounds }: &Args) -> anyhow::Result<String> {
    let servers = NullServers::start()?;
    let bench = Bench { command: programs::command().await?, folder: Folder::new("overrides")? };
    let names: Vec<_> = (0..clusters).map(|number| format!("c{number}")).collect();
    bench.folder.write("kubeconfig", &servers.kubeconfig_of_all(&names))?;
    let mut manifests = String::new();
    for number in 0..objects {
        let metadata = json!({"name": format!("map-{number}")});
        let object =
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"text": "a".repeat(1_000)}});
        writeln!(manifests, "---\n{object}")?;
    }
    bench.folder.write("app.yaml", &manifests)?;

    let mut table = Table::new(&["", "clusters", "overrides", "ms", "peak MB", "time over the row above"]);
    for subcommand in ["deploy", "validate"] {
        let sizes = [(clusters / 10, true), (clusters, true), (clusters, false)];
        let cases = sizes.map(|(clusters, has_overrides)| Case { subcommand, clusters, has_overrides });
        let mut samples = [Vec::new(), Vec::new(), Vec::new()];
        for round in 0..rounds {
            for position in turned([0, 1, 2], round) {
                samples[position].push(bench.run(cases[position]).await?);
            }
        }
        let mut above = None;
        for (case, samples) in cases.iter().zip(samples) {
            let median = |figure: usize| Spread::of(samples.iter().map(|sample| sample[figure])).context("no round");
            let seconds = median(0)?.median;
            table.row([
                subcommand.to_owned(),
                case.clusters.to_string(),
                if case.has_overrides { case.clusters } else { 0 }.to_string(),
                format!("{:.0}", seconds * 1e3),
                format!("{:.0}", median(1)?.median / 1e6),
                above.replace(seconds).map_or_else(String::new, |above| format!("{:.2}", seconds / above)),
            ]);
        }
    }
    Ok(table.markdown())
}

impl Bench {
    /// Returns the seconds and the peak memory in bytes of one command.
    async fn run(&self, Case { subcommand, clusters, has_overrides }: Case) -> anyhow::Result<[f64; 2]> {
        let names = || (0..clusters).map(|number| format!("c{number}"));
        let entries: Vec<_> = names().map(|name| json!({"name": name, "labels": {"site": name}})).collect();
        let own = |name: String| {
            let patch = json!({"target": "ConfigMap/map-0", "merge": {"data": {"site": name}}});
            json!({"select": format!("site={name}"), "patches": [patch]})
        };
        let overrides: Vec<_> = if has_overrides { names().map(own).collect() } else { Vec::new() };
        self.folder.write("fleet.json", &json!({"clusters": entries, "overrides": overrides}).to_string())?;
        let home = self.folder.path();
        // The memory of a process that has ended is only known to its parent.
        let mut process = Command::new("time");
        process.args(["--format=%M", "--output=peak"]).arg(&self.command).arg(subcommand);
        process.args(["-f", "app.yaml", "--fleet", "fleet.json", "--name", "app"]);
        if subcommand == "deploy" {
            process.args(["--yes", "--kubeconfig", "kubeconfig"]);
        }
        process.current_dir(home).env("HOME", home).env("XDG_STATE_HOME", home).env_remove("SWITCHYARD_STORE");
        let began = Instant::now();
        let output = process.stdin(Stdio::null()).output().await.context("this needs GNU time")?;
        let seconds = began.elapsed().as_secs_f64();
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        ensure!(output.status.success() && !said.contains("warning:"), "{process:?} has said: {said}");
        let kibibytes: f64 = std::fs::read_to_string(home.join("peak"))?.trim().parse()?;
        Ok([seconds, kibibytes * 1024.0])
    }
}
