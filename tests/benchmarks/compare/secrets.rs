//! Times the diffs of a changed Secret and of a ConfigMap with the same content.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use switchyard_tests::programs;
use uuid::Uuid;

use super::{apps, records::Bench, samples::Spread, table::Table};

const KINDS: [(&str, &str); 2] = [("Secret", "stringData"), ("ConfigMap", "data")];

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// The `switchyard` to measure, in place of this build's.
    #[arg(long)]
    command: Option<PathBuf>,
    /// Number of times that each diff is timed.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// Returns a line of 64 random characters, as in a bundle of certificates.
fn random_line() -> String {
    let bytes = [(); 3].map(|()| Uuid::new_v4().into_bytes()).concat();
    STANDARD.encode(bytes) + "\n"
}

/// Measures, and writes `secrets.md` into `out`. Returns its text.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let bench = Bench::start().await?;
    let command = match &args.command {
        Some(command) => command.clone(),
        None => programs::command().await?,
    };

    let mut table = Table::new(&["size (KB)", "Secret (ms)", "ConfigMap (ms)", "ratio"]);
    for kilobytes in [10, 100, 300, 1_000] {
        let deployed: String = (0..kilobytes * 1_000 / 65).map(|_| random_line()).collect();
        let changed = deployed.clone() + &random_line();
        let run = async |verb: &str, (kind, field): (&str, &str), content: &str| {
            let name = format!("{}-{kilobytes}", kind.to_lowercase());
            let object = json!({
                "apiVersion": "v1", "kind": kind, "metadata": {"name": name}, field: {"file": content},
            });
            let file = bench.home.write("object.json", &object.to_string())?;
            apps::until_idle(&bench.control_plane).await;
            bench.run_with(&command, &format!("{verb} --name {name}"), Some(&file)).await
        };

        for kind in KINDS {
            run("deploy --yes --store none", kind, &deployed).await?;
        }
        let mut times: [Vec<f64>; 2] = Default::default();
        for round in 0..usize::from(args.rounds) {
            for who in [round % 2, 1 - round % 2] {
                let (time, output) = run("diff", KINDS[who], &changed).await?;
                anyhow::ensure!(output.contains("1 to change"), "no change was found: {output}");
                times[who].push(time);
            }
        }

        let [secret, config_map] = times.map(|times| Spread::of(times).map(|spread| spread.median));
        let (secret, config_map) = secret.zip(config_map).context("there are no rounds")?;
        table.row([
            kilobytes.to_string(),
            format!("{secret:.0}"),
            format!("{config_map:.0}"),
            format!("{:.2}", secret / config_map),
        ]);
    }

    let text = table.markdown();
    fs::write(out.join("secrets.md"), &text)?;
    Ok(text)
}
