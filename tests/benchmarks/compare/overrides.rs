//! The `switchyard` command on a fleet of null API servers: clusters with an override each, beside
//! equal ones. And with `--wait` on three API servers whose workloads need different times, beside
//! the slowest alone.

use std::{fmt::Write as _, path::PathBuf, process::Stdio, time::Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use switchyard_tests::{
    programs,
    sandbox::{ControlPlane, Folder},
};
use tokio::process::Command;

use super::{null::NullServers, samples::Spread, scaling::turned, table::Table};

/// The clusters for `--wait`, and the seconds that their workload needs. The slowest is the last.
const WAITS: [(&str, u8); 3] = [("fast", 4), ("medium", 7), ("slow", 10)];
/// Rounds with `--wait`. They take long, and differ little.
const WAITING_ROUNDS: usize = 3;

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
    #[arg(long, default_value_t = 21, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// What one command has taken.
#[derive(Clone, Copy)]
struct Cost {
    seconds: f64,
    peak_bytes: f64,
}

struct Bench {
    command: PathBuf,
    folder: Folder,
}

pub(super) async fn measure(args: &Args) -> anyhow::Result<String> {
    let bench = Bench { command: programs::command().await?, folder: Folder::new("overrides")? };
    let mut table =
        Table::new(&["what", "compared with", "ms", "its ms", "ratio", "MB", "its MB", "ratio"]);
    bench.on_null_servers(args, &mut table).await?;
    bench.waiting(&mut table).await?;
    Ok(table.markdown())
}

impl Bench {
    async fn on_null_servers(
        &self,
        &Args { clusters, objects, rounds }: &Args,
        table: &mut Table,
    ) -> anyhow::Result<()> {
        let servers = NullServers::start()?;
        let names: Vec<_> = (0..clusters).map(|number| format!("c{number}")).collect();
        let tenth = names.len() / 10;
        self.folder.write("kubeconfig", &servers.kubeconfig_of_all(&names))?;
        let mut manifests = String::new();
        for number in 0..objects {
            let metadata = json!({"name": format!("map-{number}")});
            let data = json!({"text": "a".repeat(1_000)});
            writeln!(
                manifests,
                "---\n{}",
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
            )?;
        }
        self.folder.write("app.yaml", &manifests)?;
        let patch = |name: &String| {
            (
                name.clone(),
                Some(json!({"target": "ConfigMap/map-0", "merge": {"data": {"site": name}}})),
            )
        };
        let fleets = [
            fleet(names.iter().map(patch)),
            fleet(names.iter().map(|name| (name.clone(), None))),
            fleet(names[..tenth].iter().map(patch)),
        ];

        for (subcommand, flags) in [("deploy", " --yes --kubeconfig kubeconfig"), ("validate", "")]
        {
            let mut costs = [Vec::new(), Vec::new(), Vec::new()];
            for round in 0..usize::from(rounds) {
                for position in turned([0, 1, 2], round) {
                    costs[position].push(
                        self.run(&format!("{subcommand}{flags} --name app"), &fleets[position])
                            .await?,
                    );
                }
            }
            let [differing, equal, few] = costs;
            let what = format!("`{subcommand}`, {clusters} clusters with an override each");
            if subcommand == "deploy" {
                table.row(row(&what, &format!("{clusters} equal clusters"), &differing, &equal)?);
            }
            table.row(row(&what, &format!("{tenth} such clusters"), &differing, &few)?);
        }
        Ok(())
    }

    async fn waiting(&self, table: &mut Table) -> anyhow::Result<()> {
        let builder =
            WAITS.iter().fold(ControlPlane::builder(), |builder, (name, _)| builder.cluster(name));
        let control_plane = builder.controller_manager().scheduler().kwok().start().await?;
        self.folder.write("kubeconfig", &control_plane.kubeconfig().to_string())?;
        let patch = |&(name, seconds): &(&str, u8)| {
            (
                name.to_owned(),
                Some(json!({
                    "target": "Deployment",
                    "merge": {"spec": {"minReadySeconds": seconds}},
                })),
            )
        };
        let fleets = [fleet(WAITS.iter().map(patch)), fleet(WAITS.last().map(patch))];
        let mut costs = [Vec::new(), Vec::new()];
        for round in 0..WAITING_ROUNDS {
            for position in turned([0, 1], round) {
                let name = format!("web-{round}-{position}");
                self.folder.write("app.yaml", &workload(&name).to_string())?;
                let arguments =
                    format!("deploy --yes --wait --kubeconfig kubeconfig --name {name}");
                costs[position].push(self.run(&arguments, &fleets[position]).await?);
            }
        }
        table.row(row(
            "`deploy --wait`, 3 clusters that differ",
            "the slowest alone",
            &costs[0],
            &costs[1],
        )?);
        Ok(())
    }

    async fn run(&self, arguments: &str, fleet: &Value) -> anyhow::Result<Cost> {
        self.folder.write("fleet.json", &fleet.to_string())?;
        let home = self.folder.path();
        // The memory of a process that has ended is only known to its parent.
        let mut process = Command::new("time");
        process
            .args(["--format=%M", "--output=peak"])
            .arg(&self.command)
            .args(arguments.split(' '));
        process.args(["-f", "app.yaml", "--fleet", "fleet.json"]);
        process
            .current_dir(home)
            .env("HOME", home)
            .env("XDG_STATE_HOME", home)
            .env_remove("SWITCHYARD_STORE");
        let began = Instant::now();
        let output = process.stdin(Stdio::null()).output().await.context("this needs GNU time")?;
        let seconds = began.elapsed().as_secs_f64();
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        ensure!(
            output.status.success() && !said.contains("warning:"),
            "{process:?} has said: {said}"
        );
        let kibibytes: f64 = std::fs::read_to_string(home.join("peak"))?.trim().parse()?;
        Ok(Cost { seconds, peak_bytes: kibibytes * 1024.0 })
    }
}

/// Returns a fleet of these clusters, with an override for each that has a patch.
fn fleet(clusters: impl IntoIterator<Item = (String, Option<Value>)>) -> Value {
    let mut entries = Vec::new();
    let mut overrides = Vec::new();
    for (name, patch) in clusters {
        entries.push(json!({"name": name, "labels": {"site": name}}));
        overrides.extend(
            patch.map(|patch| json!({"select": format!("site={name}"), "patches": [patch]})),
        );
    }
    json!({"clusters": entries, "overrides": overrides})
}

fn workload(name: &str) -> Value {
    let labels = json!({"app": name});
    let pod = json!({
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "web", "image": "web:1"}]},
    });
    let spec = json!({"selector": {"matchLabels": labels}, "template": pod});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec})
}

/// Returns the cells that compare two cases. A ratio is the median of those of each round, since
/// the machine's speed varies more between rounds than within one.
fn row(
    what: &str,
    compared_with: &str,
    costs: &[Cost],
    others: &[Cost],
) -> anyhow::Result<Vec<String>> {
    let median = |values: Vec<f64>| {
        Spread::of(values).map(|spread| spread.median).context("there are no rounds")
    };
    let figures: [fn(&Cost) -> f64; 2] = [|cost| cost.seconds * 1e3, |cost| cost.peak_bytes / 1e6];
    let mut cells = vec![what.to_owned(), compared_with.to_owned()];
    for figure in figures {
        for case in [costs, others] {
            cells.push(format!("{:.0}", median(case.iter().map(figure).collect())?));
        }
        let ratios = costs.iter().zip(others).map(|(cost, other)| figure(cost) / figure(other));
        cells.push(format!("{:.2}", median(ratios.collect())?));
    }
    Ok(cells)
}
