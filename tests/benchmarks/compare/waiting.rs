//! An unchanged deployment with and without `--wait`, and its undeploy, beside another build of the
//! command.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use switchyard_tests::{programs, sandbox::ControlPlane};

use super::{apps, records::Bench, samples::Spread, table::Table};

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// File or folder with the manifests of an application that becomes ready with simulated pods.
    application: PathBuf,
    /// The other `switchyard`, such as that of a release.
    #[arg(long)]
    beside: PathBuf,
    /// Number of times that each command is timed.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// Measures, and writes `waiting.md` into `out`. Returns its text.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let bench =
        Bench::on(ControlPlane::builder().controller_manager().scheduler().kwok().start().await?)
            .await?;
    let commands = [programs::command().await?, args.beside.clone()];
    let run = async |command: &Path, verb: &str| {
        apps::until_idle(&bench.control_plane).await;
        let line = format!("{verb} --yes --store none --name application");
        anyhow::Ok(bench.run_with(command, &line, Some(&args.application)).await?.0)
    };
    let install = async || run(&args.beside, "deploy --wait --timeout 5m").await;

    install().await?;
    let mut table = Table::new(&["command", "ms", "ms of the other build", "ratio"]);
    for (what, verb) in [
        ("unchanged, with --wait", "deploy --wait"),
        ("unchanged, without", "deploy"),
        ("undeploy", "undeploy"),
    ] {
        let mut times: [Vec<f64>; 2] = Default::default();
        for round in 0..usize::from(args.rounds) {
            for who in [round % 2, 1 - round % 2] {
                times[who].push(run(&commands[who], verb).await?);
                if verb == "undeploy" {
                    install().await?;
                }
            }
        }

        let [time, other] = times.map(|times| Spread::of(times).map(|spread| spread.median));
        let (time, other) = time.zip(other).context("there are no rounds")?;
        table.row([
            what.into(),
            format!("{time:.0}"),
            format!("{other:.0}"),
            format!("{:.2}", time / other),
        ]);
    }
    let text = table.markdown();
    fs::write(out.join("waiting.md"), &text)?;
    Ok(text)
}
