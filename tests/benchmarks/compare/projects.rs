//! A project of small charts in four layers, beside `helmfile sync` of the same releases, as whole
//! processes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Instant,
};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use switchyard_tests::{
    programs,
    sandbox::{ControlPlane, Folder, Tool, Toolbox, helmfile},
};
use tokio::process::Command;

use super::{apps, project_growth, samples::Spread, table::Table};

const LAYERS: usize = 4;
const TEMPLATE: &str = "\
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }} }
data: {mode: {{ .Values.mode }} }
---
apiVersion: v1
kind: Service
metadata: {name: {{ .Release.Name }} }
spec: {clusterIP: None, selector: {app: {{ .Release.Name }} }, ports: [{port: 80}]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ .Release.Name }} }
";

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Number of charts. The large project has ten times as many.
    #[arg(long, default_value_t = 24)]
    deployments: usize,
    /// Number of times that each command is timed, each on a new cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Use Helm 3 in place of Helm 4.
    #[arg(long)]
    helm3: bool,
}

#[derive(Clone, Copy)]
enum Contestant {
    Switchyard,
    Helmfile,
}

/// Returns the deployments or releases. Each needs two of the layer before its own.
fn releases(count: usize) -> Value {
    let width = count.div_ceil(LAYERS);
    let release = |number: usize| {
        let layer_before = (number / width).checked_sub(1);
        let needs = layer_before
            .into_iter()
            .flat_map(|layer| [number, number + 1].map(|own| layer * width + own % width));
        json!({
            "name": format!("app-{number}"),
            "namespace": "default",
            "chart": "./chart",
            "needs": needs.map(|need| format!("app-{need}")).collect::<Vec<_>>(),
            "values": [{"mode": format!("mode-{number}")}],
        })
    };
    (0..count).map(release).collect()
}

/// Returns the milliseconds of the first deployment to a new cluster, and of an unchanged one.
async fn round(contestant: Contestant, count: usize, helm: &Path) -> anyhow::Result<[f64; 2]> {
    let control_plane = ControlPlane::builder().start().await?;
    let home = Folder::new("compare")?;
    let kubeconfig = home.write("kubeconfig", &control_plane.kubeconfig().to_string())?;
    fs::create_dir_all(home.path().join("chart/templates"))?;
    home.write("chart/Chart.yaml", "apiVersion: v2\nname: app\nversion: 1.0.0\n")?;
    home.write("chart/templates/all.yaml", TEMPLATE)?;
    std::os::unix::fs::symlink(helm, home.path().join("helm"))?;
    let (program, arguments): (PathBuf, _) = match contestant {
        Contestant::Switchyard => {
            let environments =
                json!({"only": {"clusters": [{"name": control_plane.first().name()}]}});
            let project = json!({
                "name": "bench",
                "environments": environments,
                "deployments": releases(count),
            });
            home.write("switchyard.yaml", &project.to_string())?;
            (programs::command().await?, &["deploy", "--yes"][..])
        }
        Contestant::Helmfile => {
            home.write("helmfile.yaml", &format!("releases: {}", releases(count)))?;
            (helmfile::program()?.to_owned(), &["sync"][..])
        }
    };
    let mut times = [0.0; 2];
    for time in &mut times {
        apps::until_idle(&control_plane).await;
        let mut process = Command::new(&program);
        process.args(arguments).current_dir(home.path()).stdin(Stdio::null());
        process
            .env_clear()
            .env("KUBECONFIG", &kubeconfig)
            .env("HOME", home.path())
            .env("PATH", home.path());
        let start = Instant::now();
        let output = process.output().await?;
        *time = start.elapsed().as_secs_f64() * 1e3;
        ensure!(
            output.status.success(),
            "{process:?} has failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    let accounts = kube::Api::<k8s_openapi::api::core::v1::ServiceAccount>::namespaced(
        control_plane.first().client().await?,
        "default",
    );
    let deployed = accounts.list(&Default::default()).await?.items.len();
    ensure!(deployed >= count, "only {deployed} of {count} charts are deployed");
    Ok(times)
}

/// Measures, and writes `projects.md` into `out`. Returns its text.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let tool = if args.helm3 { Tool::Helm3 } else { Tool::Helm };
    let tools = Toolbox::get(&[tool]).await?;
    let count = args.deployments;
    let entries = [
        (Contestant::Switchyard, count),
        (Contestant::Helmfile, count),
        (Contestant::Switchyard, 10 * count),
    ];
    let mut times: [Vec<[f64; 2]>; 3] = Default::default();
    for _ in 0..args.rounds {
        for (&(contestant, count), own) in entries.iter().zip(&mut times) {
            own.push(round(contestant, count, tools.path(tool)?).await?);
        }
    }
    let mut table = Table::new(&[
        "deployment",
        "switchyard ms",
        "helmfile ms",
        "ratio",
        "ten times as many ms",
        "growth",
    ]);
    for (case, name) in ["first", "unchanged"].into_iter().enumerate() {
        let median = |rounds: &Vec<[f64; 2]>| {
            Spread::of(rounds.iter().map(|round| round[case]).collect::<Vec<_>>())
                .map(|spread| spread.median)
                .context("there are no rounds")
        };
        let ours = median(&times[0])?;
        let theirs = median(&times[1])?;
        let large = median(&times[2])?;
        table.row([
            name.to_owned(),
            format!("{ours:.0}"),
            format!("{theirs:.0}"),
            format!("{:.1}", theirs / ours),
            format!("{large:.0}"),
            format!("{:.1}", large / ours),
        ]);
    }

    let growth = project_growth::measure(count, args.rounds).await?;
    let text = format!("{}\n{}", table.markdown(), growth.markdown());
    fs::write(out.join("projects.md"), &text)?;
    Ok(text)
}
