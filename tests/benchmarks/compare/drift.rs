//! `diff --all` beside `kubectl diff --server-side` of the same objects, as whole processes.

use std::{fs, path::Path, process::Stdio, time::Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use switchyard_tests::{
    fault::Proxy,
    sandbox::{Tool, Toolbox},
};
use tokio::process::Command;

use super::{apps, records::Bench, samples::Spread, table::Table};

/// Number of workloads of a deployment. Each has four objects.
const WORKLOADS: usize = 5;

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Number of deployments. Each has 20 objects in a namespace of its own.
    #[arg(long, default_value_t = 200)]
    deployments: usize,
    /// Number of times that each command is timed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

fn workload(namespace: &str, name: &str) -> [Value; 4] {
    let labels = json!({"app": name});
    let metadata = json!({"name": name, "namespace": namespace, "labels": labels});
    let container = json!({
        "name": "app",
        "image": "registry.example/app:1",
        "ports": [{"name": "http", "containerPort": 8080}],
        "envFrom": [{"configMapRef": {"name": name}}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": "http"}},
    });
    let template = json!({
        "metadata": {"labels": labels},
        "spec": {"serviceAccountName": name, "containers": [container]},
    });
    let service = json!({
        "clusterIP": "None",
        "selector": labels,
        "ports": [{"port": 80, "targetPort": "http"}],
    });
    let deployment =
        json!({"replicas": 2, "selector": {"matchLabels": labels}, "template": template});
    [
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": metadata,
            "data": {"MODE": "production"},
        }),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": service}),
        json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": metadata,
            "spec": deployment,
        }),
    ]
}

/// Returns the milliseconds that kubectl takes to find no difference.
async fn kubectl_diff(bench: &Bench, files: &Path) -> anyhow::Result<f64> {
    let mut process = Command::new(Toolbox::get(&[Tool::Kubectl]).await?.path(Tool::Kubectl)?);
    process.args(["diff", "--server-side", "-f"]).arg(files).stdin(Stdio::null());
    process.env("KUBECONFIG", bench.home.path().join("kubeconfig")).env("HOME", bench.home.path());
    let start = Instant::now();
    let output = process.output().await?;
    ensure!(
        output.status.success(),
        "{process:?} has found a difference, or failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(start.elapsed().as_secs_f64() * 1e3)
}

/// Measures, and writes `drift.md` into `out`. Returns its text.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let bench = Bench::start().await?;
    let files = bench.home.path().join("files");
    fs::create_dir(&files)?;
    for number in 0..args.deployments {
        let name = format!("team-{number}");
        let objects =
            (0..WORKLOADS).flat_map(|position| workload(&name, &format!("app-{position}")));
        let file = files.join(format!("{name}.yaml"));
        fs::write(&file, objects.map(|object| format!("---\n{object}\n")).collect::<String>())?;
        bench
            .run(
                &format!("deploy {name} -n {name} --create-namespace --yes --store none"),
                Some(&file),
            )
            .await?;
    }
    let diff_all = async || {
        let (time, output) = bench.run("diff --all", None).await?;
        ensure!(
            output.contains(&format!(": {} unchanged", args.deployments)),
            "deployments are missing:\n{output}"
        );
        Ok(time)
    };
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..args.rounds {
        apps::until_idle(&bench.control_plane).await;
        theirs.push(kubectl_diff(&bench, &files).await?);
        apps::until_idle(&bench.control_plane).await;
        ours.push(diff_all().await?);
    }
    let proxy = Proxy::before(bench.control_plane.first()).await?;
    bench.home.write("kubeconfig", &proxy.kubeconfig().to_string())?;
    diff_all().await?;

    let median =
        |times| Spread::of(times).map(|spread| spread.median).context("there are no rounds");
    let ours = median(ours)?;
    let theirs = median(theirs)?;
    let mut table = Table::new(&[
        "diff --all ms",
        "kubectl diff ms",
        "ratio",
        "requests",
        "writes and dry runs",
    ]);
    table.row([
        format!("{ours:.0}"),
        format!("{theirs:.0}"),
        format!("{:.1}", theirs / ours),
        proxy.seen().len().to_string(),
        proxy.count(|seen| !seen.method.is_safe()).to_string(),
    ]);
    fs::write(out.join("drift.md"), table.markdown())?;
    Ok(table.markdown())
}
