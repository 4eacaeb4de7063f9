//! Helm charts: the `switchyard` command beside helm, each as whole processes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Instant,
};

use anyhow::{Context as _, ensure};
use switchyard_tests::{
    programs,
    sandbox::{ControlPlane, Folder, Tool, Toolbox},
};

use super::{apps, samples::Spread, table::Table};

/// Number of unchanged deployments after each install.
const UNCHANGED: usize = 5;

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Folders of charts, with their dependencies. They are installed with their default values.
    #[arg(required = true)]
    charts: Vec<PathBuf>,
    /// Number of rounds. Each has one install and five unchanged deployments for each chart and
    /// tool.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// Seconds of one tool with one chart.
#[derive(Default)]
struct Times {
    install: Vec<f64>,
    unchanged: Vec<f64>,
    template: Vec<f64>,
    patches: f64,
}

/// Measures, and writes `charts.md` into `out`. Returns the table.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let head = [
        "chart",
        "install s",
        "helm install s",
        "unchanged s",
        "helm upgrade s",
        "helm template s",
        "PATCHes",
    ];
    let mut table = Table::new(&head);
    for chart in &args.charts {
        let mut times: [Times; 2] = Default::default();
        for round in 0..usize::from(args.rounds) {
            for who in [round % 2, 1 - round % 2] {
                turn(chart, who == 0, &mut times[who])
                    .await
                    .with_context(|| chart.display().to_string())?;
            }
        }
        let [ours, helm] = times;
        let median = |times: Vec<f64>| {
            Spread::of(times).map(|spread| format!("{:.3}", spread.median)).unwrap_or_default()
        };
        let medians =
            [ours.install, helm.install, ours.unchanged, helm.unchanged, ours.template].map(median);
        let name = chart.file_name().unwrap_or_default().display().to_string();
        table.row([name].into_iter().chain(medians).chain([ours.patches.to_string()]));
    }
    fs::write(out.join("charts.md"), table.markdown())?;
    Ok(table.markdown())
}

/// Installs a chart on a new cluster, and then deploys it again without a change.
async fn turn(chart: &Path, is_ours: bool, times: &mut Times) -> anyhow::Result<()> {
    let command = programs::command().await?;
    let tools = Toolbox::get(&[Tool::Helm]).await?;
    let helm = tools.path(Tool::Helm)?;
    let home = Folder::new("compare")?;
    let control_plane = ControlPlane::builder().start().await?;
    let kubeconfig = home.write("kubeconfig", &control_plane.kubeconfig().to_string())?;
    let time = async |program: &Path, arguments: &str| {
        let mut process = Command::new(program);
        process.args(arguments.split(' ')).arg(chart).stdin(Stdio::null());
        process.env_clear().env("KUBECONFIG", &kubeconfig).env("HOME", home.path());
        if program == command {
            process.arg("--helm").arg(helm);
        }
        apps::until_idle(&control_plane).await;
        let start = Instant::now();
        let output = process.output()?;
        ensure!(
            output.status.success(),
            "{process:?} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        anyhow::Ok(start.elapsed().as_secs_f64())
    };
    // No pod runs here, so a hook would never end.
    let (program, deploy) = match is_ours {
        true => (command.as_path(), "deploy --yes --no-hooks --name app --chart"),
        false => (helm, "upgrade --install --no-hooks --qps 1000000 --burst-limit 1000000 app"),
    };
    times.install.push(time(program, deploy).await?);
    // Some charts render their first upgrade differently from their install.
    time(program, deploy).await?;
    let before = apps::patches(control_plane.first()).await?;
    for _ in 0..UNCHANGED {
        times.unchanged.push(time(program, deploy).await?);
        if is_ours {
            times.template.push(time(helm, "template --include-crds app").await?);
        }
    }
    times.patches = times
        .patches
        .max((apps::patches(control_plane.first()).await? - before) / UNCHANGED as f64);
    Ok(())
}
