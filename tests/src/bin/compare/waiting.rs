//! An unchanged deployment with and without `--wait`, beside another build of the command.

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
    let deploy = async |command: &Path, flags: &str| {
        apps::until_idle(&bench.control_plane).await;
        let line = format!("deploy --yes --store none --name application{flags}");
        anyhow::Ok(bench.run_with(command, &line, Some(&args.application)).await?.0)
    };
    deploy(&args.beside, " --wait --timeout 5m").await?;
    let mut table = Table::new(&["unchanged deployment", "ms", "ms of the other build", "ratio"]);
    for (what, flags) in [("with --wait", " --wait"), ("without", "")] {
        let mut times: [Vec<f64>; 2] = Default::default();
        for round in 0..usize::from(args.rounds) {
            for who in [round % 2, 1 - round % 2] {
                times[who].push(deploy(&commands[who], flags).await?);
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
