//! The `switchyard` command beside kubectl for one object, each as a whole process.

use std::{
    process::{Command, Stdio},
    time::Instant,
};

use anyhow::{Context as _, ensure};
use switchyard_tests::{
    programs,
    sandbox::{ControlPlane, Folder, Tool, Toolbox},
};

use super::{samples::Spread, table::Table};

/// One process is short, so a round has several of each.
const PER_ROUND: usize = 5;
const CASES: [(&str, &str); 3] = [("created", "a"), ("changed", "b"), ("unchanged", "b")];

pub(super) async fn measure(rounds: usize) -> anyhow::Result<String> {
    let command = programs::command().await?;
    let tools = Toolbox::pinned(&[Tool::Kubectl]).await?;
    let control_plane = ControlPlane::builder().start().await?;
    let folder = Folder::new("compare")?;
    let kubeconfig = folder.write("kubeconfig", &control_plane.kubeconfig().to_string())?;
    let mut times: [[Vec<f64>; 2]; 3] = Default::default();
    // The first turn fills kubectl's cache of discovery, and does not count.
    for turn in 0..=rounds * PER_ROUND {
        for (case, (_, value)) in CASES.iter().enumerate() {
            for who in [turn % 2, 1 - turn % 2] {
                let name = format!("one-{turn}-{who}");
                let object = format!(
                    "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\n\
                     data:\n  mode: {value}\n"
                );
                let (program, arguments) = match who {
                    0 => (command.as_path(), vec!["deploy", "--yes", "--name", &name]),
                    _ => (tools.path(Tool::Kubectl)?, vec!["apply", "--server-side"]),
                };
                let mut process = Command::new(program);
                process
                    .args(arguments)
                    .arg("-f")
                    .arg(folder.write("one.yaml", &object)?)
                    .stdin(Stdio::null());
                process.env("KUBECONFIG", &kubeconfig).env("HOME", folder.path());
                process.env("XDG_STATE_HOME", folder.path()).env_remove("SWITCHYARD_STORE");
                // The API server answers consistent lists of one kind at most every 100 ms, and
                // people type more slowly.
                tokio::time::sleep(std::time::Duration::from_millis(150)).await;
                let start = Instant::now();
                let output = process.output()?;
                times[case][who].extend((turn > 0).then(|| start.elapsed().as_secs_f64() * 1e3));
                ensure!(
                    output.status.success(),
                    "{process:?} failed: {}",
                    String::from_utf8_lossy(&output.stderr)
                );
            }
        }
    }
    let mut table =
        Table::new(&["one object", "switchyard ms", "kubectl ms", "kubectl's time over ours"]);
    for ((case, _), [ours, theirs]) in CASES.iter().zip(times) {
        let median = |times: Vec<f64>| {
            Spread::of(times).map(|spread| spread.median).context("--rounds is 0")
        };
        let ours = median(ours)?;
        let theirs = median(theirs)?;
        table.row([
            (*case).to_owned(),
            format!("{ours:.0}"),
            format!("{theirs:.0}"),
            format!("{:.2}", theirs / ours),
        ]);
    }
    Ok(table.markdown())
}
