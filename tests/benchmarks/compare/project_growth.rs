//! How the time to plan a project grows with its clusters and with its variables.

use std::{process::Stdio, time::Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Map, Value, json};
use switchyard_tests::{programs, sandbox::Folder};
use tokio::process::Command;

use super::{samples::Spread, table::Table};

const DEPLOYMENTS: usize = 4;

#[derive(Clone, Copy)]
struct ProjectSize {
    clusters: usize,
    variables: usize,
}

/// Writes a project in which each cluster gets its own objects and a patch, and each variable is
/// used.
fn write(home: &Folder, size: ProjectSize) -> anyhow::Result<()> {
    let mut vars = Map::new();
    let mut data = Map::from_iter([("cluster".into(), "${{ cluster.name }}".into())]);
    for number in 0..size.variables {
        vars.insert(format!("v{number}"), format!("value-{number}").into());
        data.insert(format!("k{number}"), format!("${{{{ vars.v{number} }}}}").into());
    }

    let mut deployments = Vec::new();
    for number in 0..DEPLOYMENTS {
        let name = format!("app-{number}");
        let file = format!("{name}.json");
        home.write(&file, &format!("{:#}", config_map(&name, data.clone().into())))?;
        deployments.push(json!({"name": name, "manifests": [file], "substitute": true}));
    }

    let clusters = (0..size.clusters).map(|number| json!({"name": format!("edge-{number}")}));
    let patch = config_map("app-0", json!({"patched": "yes"}));
    let environment = json!({
        "clusters": Value::from_iter(clusters),
        "overrides": [{"select": "*", "patches": [patch]}],
    });
    let project = json!({
        "name": "bench",
        "vars": vars,
        "environments": {"only": environment},
        "deployments": deployments,
    });
    home.write("switchyard.yaml", &format!("{project:#}")).map(drop)
}

fn config_map(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})
}

/// Returns the median milliseconds of `switchyard plan`.
async fn planning_time(size: ProjectSize, rounds: u16) -> anyhow::Result<f64> {
    let home = Folder::new("compare")?;
    write(&home, size)?;
    let mut process = Command::new(programs::command().await?);
    process.arg("plan").current_dir(home.path()).stdin(Stdio::null());
    process.env_clear().env("HOME", home.path());

    let mut times = Vec::new();
    for _ in 0..rounds {
        let start = Instant::now();
        let output = process.output().await?;
        times.push(start.elapsed().as_secs_f64() * 1e3);

        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{process:?} has failed: {said}");
    }
    Ok(Spread::of(times).context("there are no rounds")?.median)
}

/// The smaller projects have 4 clusters, or 40 variables, for each of `scale`.
pub(super) async fn measure(scale: usize, rounds: u16) -> anyhow::Result<Table> {
    let of_clusters = |clusters| ProjectSize { clusters, variables: 10 };
    let of_variables = |variables| ProjectSize { clusters: 1, variables };
    let cases = [
        (format!("{} clusters", 4 * scale), [4, 40].map(|each| of_clusters(each * scale))),
        (format!("{} variables", 40 * scale), [40, 400].map(|each| of_variables(each * scale))),
    ];

    let mut table = Table::new(&["plan", "ms", "ten times as many ms", "growth"]);
    for (name, [small, large]) in cases {
        let small = planning_time(small, rounds).await?;
        let large = planning_time(large, rounds).await?;
        let growth = large / small;
        table.row([name, format!("{small:.0}"), format!("{large:.0}"), format!("{growth:.1}")]);
    }
    Ok(table)
}
