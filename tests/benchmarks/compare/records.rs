//! What the record of deployments costs: the requests of `list`, the time of `status`, and that of
//! storing a revision.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Instant,
};

use anyhow::{Context as _, ensure};
use switchyard_tests::{
    fault::Proxy,
    programs,
    sandbox::{ControlPlane, Folder},
};
use tokio::process::Command;

use super::{apps, samples::Spread, table::Table};

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// File or folder with the manifests of an application.
    application: PathBuf,
    /// Number of small deployments that are listed.
    #[arg(long, default_value_t = 200)]
    deployments: usize,
    /// Number of times that each command is timed.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// The command with a cluster of its own.
pub(super) struct Bench {
    command: PathBuf,
    pub(super) home: Folder,
    pub(super) control_plane: ControlPlane,
}

impl Bench {
    pub(super) async fn start() -> anyhow::Result<Self> {
        Self::on(ControlPlane::builder().start().await?).await
    }

    pub(super) async fn on(control_plane: ControlPlane) -> anyhow::Result<Self> {
        let home = Folder::new("compare")?;
        home.write("kubeconfig", &control_plane.kubeconfig().to_string())?;
        Ok(Self { command: programs::command().await?, home, control_plane })
    }

    /// Runs the command, and returns its milliseconds and its output.
    pub(super) async fn run(
        &self,
        arguments: &str,
        input: Option<&Path>,
    ) -> anyhow::Result<(f64, String)> {
        self.run_with(&self.command, arguments, input).await
    }

    /// Does the same with any build of the command.
    pub(super) async fn run_with(
        &self,
        command: &Path,
        arguments: &str,
        input: Option<&Path>,
    ) -> anyhow::Result<(f64, String)> {
        let mut process = Command::new(command);
        process
            .args(arguments.split(' '))
            .args(input.iter().flat_map(|path| [Path::new("-f"), path]));
        process
            .env_clear()
            .env("KUBECONFIG", self.home.path().join("kubeconfig"))
            .env("HOME", self.home.path());
        let start = Instant::now();
        let output = process.stdin(Stdio::null()).output().await?;
        let time = start.elapsed().as_secs_f64() * 1e3;
        // No pod runs here, so workloads are unhealthy.
        let is_judged = arguments.starts_with("status") && output.status.code() == Some(4);
        let differs = arguments.starts_with("diff --name") && output.status.code() == Some(1);
        ensure!(
            output.status.success() || is_judged || differs,
            "{process:?} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok((time, String::from_utf8(output.stdout)?))
    }

    fn config_map(&self, name: &str, value: usize) -> anyhow::Result<PathBuf> {
        let metadata = format!("{{name: {name}, namespace: default}}");
        self.home.write(
            "one.yaml",
            &format!(
                "apiVersion: v1\nkind: ConfigMap\nmetadata: {metadata}\ndata: {{mode: v{value}}}\n"
            ),
        )
    }

    /// Runs two commands in turn, each after one object has changed if `changes` is set. Returns
    /// their median times.
    async fn pair(&self, args: &Args, lines: [&str; 2], changes: bool) -> anyhow::Result<[f64; 2]> {
        let mut times: [Vec<f64>; 2] = Default::default();
        for round in 0..usize::from(args.rounds) {
            for who in [round % 2, 1 - round % 2] {
                let mut line = lines[who].to_owned();
                let deploys = line.starts_with("deploy");
                if deploys {
                    let changed =
                        self.config_map("changing", if changes { 1 + 2 * round + who } else { 0 })?;
                    line += &format!(" --yes --name application -f {}", changed.display());
                }
                apps::until_idle(&self.control_plane).await;
                times[who].push(self.run(&line, deploys.then_some(&args.application)).await?.0);
            }
        }
        let [one, other] = times.map(|times| {
            Spread::of(times).map(|spread| spread.median).context("there are no rounds")
        });
        Ok([one?, other?])
    }
}

/// Measures, and writes `records.md` into `out`. Returns its text.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let bench = Bench::start().await?;
    let first = format!(
        "deploy --yes --name application -f {}",
        bench.config_map("changing", 0)?.display()
    );
    bench.run(&first, Some(&args.application)).await?;
    let mut table = Table::new(&["what", "ms", "beside", "its ms", "ratio"]);
    for (what, beside, lines, changes) in [
        ("status", "unchanged deployment", ["status application", "deploy"], false),
        (
            "one changed object, with its revision",
            "--history-max 0",
            ["deploy", "deploy --history-max 0"],
            true,
        ),
    ] {
        let [time, other] = bench.pair(args, lines, changes).await?;
        table.row([
            what.into(),
            format!("{time:.0}"),
            beside.into(),
            format!("{other:.0}"),
            format!("{:.2}", time / other),
        ]);
    }
    drop(bench);
    let text = format!("{}\n{}\n", table.markdown(), list(args.deployments).await?);
    fs::write(out.join("records.md"), &text)?;
    Ok(text)
}

async fn list(deployments: usize) -> anyhow::Result<String> {
    let bench = Bench::start().await?;
    for number in 0..deployments {
        let name = format!("listed-{number}");
        bench
            .run(
                &format!("deploy --yes --store none --name {name}"),
                Some(&bench.config_map(&name, 0)?),
            )
            .await?;
    }
    let proxy = Proxy::before(bench.control_plane.first()).await?;
    bench.home.write("kubeconfig", &proxy.kubeconfig().to_string())?;
    let (time, listed) = bench.run("list", None).await?;
    ensure!(
        listed.matches(" deployed ").count() == deployments,
        "deployments are missing:\n{listed}"
    );
    Ok(format!("list of {deployments} deployments: {time:.0} ms, requests: {}", proxy.seen().len()))
}
