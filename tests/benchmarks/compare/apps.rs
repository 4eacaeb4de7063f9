//! Real applications: the `switchyard` command beside kubectl, Helm and Flux, each as whole
//! processes.

mod application;

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use serde::Serialize;
use switchyard_tests::{
    programs,
    sandbox::{Cluster, ControlPlane, Folder, Tool, Toolbox},
    usage::Clock,
};

use self::application::Application;
use super::{Contestant, entrant, samples::Spread, table::Table};

const EVERYBODY: [Contestant; 4] =
    [Contestant::Switchyard, Contestant::Kubectl, Contestant::Helm, Contestant::Flux];
/// Number of unchanged deployments after each first one.
const UNCHANGED: usize = 5;
/// A consistent LIST can wait 100 ms after another of the same kind.
const PAUSE: Duration = Duration::from_millis(150);
/// Most pauses before a run, for an API server that does not become idle.
const PAUSES: usize = 60;
/// Interval at which a process's peak memory is read. The shortest processes take a few dozen
/// milliseconds.
const LOOK: Duration = Duration::from_millis(4);

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Folder with one file or folder of manifests for each application.
    folder: PathBuf,
    /// Only these applications, by name without extension [default: all].
    #[arg(long, value_delimiter = ',')]
    apps: Vec<String>,
    /// Only these contestants [default: all].
    #[arg(long, value_delimiter = ',')]
    #[arg(
        value_parser = PossibleValuesParser::new(EVERYBODY.map(Contestant::name)).try_map(
            |name| name.parse::<Contestant>()
        )
    )]
    only: Vec<Contestant>,
    /// Number of rounds. Each has one first and five unchanged deployments for each application and
    /// contestant.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// One contestant with one application, in one round.
#[derive(Debug, Serialize)]
struct Sample {
    application: String,
    who: Contestant,
    round: u16,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Deployed(Figures),
    Failed(String),
}

#[derive(Debug, Serialize)]
struct Figures {
    /// Number of the application's objects, all of which the cluster has.
    objects: usize,
    first_seconds: f64,
    unchanged_seconds: Vec<f64>,
    /// Mean number of PATCHes of an unchanged deployment.
    patches: f64,
    peak_bytes: u64,
}

/// Measures, and writes `apps.md` and `apps.json` into `out`. Returns the tables.
pub(super) async fn measure(args: &Args, out: &Path) -> anyhow::Result<String> {
    let applications = Application::all_in(&args.folder, &args.apps)?;
    let mut everybody: Vec<_> = EVERYBODY
        .into_iter()
        .filter(|who| args.only.is_empty() || args.only.contains(who))
        .collect();
    let mut samples = Vec::new();
    for round in 0..args.rounds {
        for application in &applications {
            for &who in &everybody {
                let outcome = match turn(who, application).await {
                    Ok(figures) => Outcome::Deployed(figures),
                    Err(error) if who == Contestant::Switchyard => {
                        return Err(error.context(application.name.clone()));
                    }
                    Err(error) => Outcome::Failed(format!("{error:#}")),
                };
                eprintln!(
                    "{}, round {} of {}: {who}: {outcome:.3?}",
                    application.name,
                    round + 1,
                    args.rounds
                );
                samples.push(Sample { application: application.name.clone(), who, round, outcome });
                // Written after each turn, so that an error loses no samples.
                fs::write(out.join("apps.json"), serde_json::to_vec_pretty(&samples)?)?;
            }
        }
        everybody.rotate_left(1);
    }
    let text: String =
        applications.iter().map(|application| text(&application.name, &samples)).collect();
    fs::write(out.join("apps.md"), &text)?;
    Ok(text)
}

/// Deploys an application to a new cluster, and then again without a change.
async fn turn(who: Contestant, application: &Application) -> anyhow::Result<Figures> {
    let tools = Toolbox::get(&[Tool::Kubectl, who.tool().unwrap_or(Tool::Kubectl)]).await?;
    let program = match who.tool() {
        Some(tool) => tools.path(tool)?.to_owned(),
        None => programs::command().await?,
    };
    let control_plane = ControlPlane::builder().start().await?;
    let cluster = control_plane.first();
    let home = Folder::new("compare")?;
    let kubeconfig = home.write("kubeconfig", &control_plane.kubeconfig().to_string())?;
    let log = home.path().join("output");
    let run = async |mut command: Command| {
        // The user's own configuration has no effect.
        for (name, _) in std::env::vars_os() {
            if ["XDG_", "HELM_", "KUBE", "SWITCHYARD_"]
                .iter()
                .any(|prefix| name.to_string_lossy().starts_with(prefix))
            {
                command.env_remove(name);
            }
        }
        command
            .env("KUBECONFIG", &kubeconfig)
            .env("HOME", home.path())
            .env("XDG_STATE_HOME", home.path());
        let name =
            Path::new(command.get_program()).file_name().unwrap_or_default().to_string_lossy();
        entrant::whole_process(&name, &command, &log, LOOK).await
    };
    let mut peak_bytes = 0;
    let mut deploy = async |is_first| {
        until_idle(&control_plane).await;
        let mut seconds = 0.0;
        for command in application.commands(who, &program, is_first) {
            let spent = run(command).await?;
            seconds += spent.seconds;
            peak_bytes = peak_bytes.max(spent.peak);
        }
        anyhow::Ok(seconds)
    };
    // Fills kubectl's cache of discovery, as that of a user is.
    let mut discover = tools.command(Tool::Kubectl)?;
    discover.arg("api-resources");
    run(discover).await?;

    let first_seconds = deploy(true).await.context("the first deployment failed")?;
    // It fails if an object is missing.
    let mut get = tools.command(Tool::Kubectl)?;
    get.args(["get", "--output", "name", "--recursive", "-f"]).arg(&application.path);
    run(get).await.context("objects are missing after the first deployment")?;
    let objects = fs::read_to_string(&log)?
        .lines()
        .filter(|line| line.contains('/') && !line.contains(' '))
        .count();
    ensure!(objects > 0, "the application has no objects");

    let before = patches(cluster).await?;
    let mut unchanged_seconds = Vec::new();
    for _ in 0..UNCHANGED {
        unchanged_seconds.push(deploy(false).await.context("the unchanged deployment failed")?);
    }
    let patches = (patches(cluster).await? - before) / UNCHANGED as f64;
    Ok(Figures { objects, first_seconds, unchanged_seconds, patches, peak_bytes })
}

/// Pauses until the control plane takes less than a fifth of a core. After new CRDs, it works on
/// their schemas for seconds.
pub(super) async fn until_idle(control_plane: &ControlPlane) {
    let pids = control_plane.pids();
    for _ in 0..PAUSES {
        let before = Clock::of(&pids);
        tokio::time::sleep(PAUSE).await;
        if Clock::of(&pids).since(&before) < PAUSE / 5 {
            return;
        }
    }
}

/// Returns the number of PATCHes so far, dry runs included. Those of `status` are the API server's
/// own, and those of Leases are Switchyard's lock.
pub(super) async fn patches(cluster: &Cluster) -> anyhow::Result<f64> {
    let metrics = cluster.metrics().await?;
    let of = |verb| metrics.sum("apiserver_request_total", &[("verb", verb), ("subresource", "")]);
    Ok(of("APPLY") + of("PATCH") - metrics.requests("PATCH", "leases") as f64)
}

/// Returns the table of an application, and the reasons of the peers that failed in a round.
fn text(application: &str, samples: &[Sample]) -> String {
    let of = |who| {
        samples.iter().filter(move |sample| sample.application == application && sample.who == who)
    };
    let figures = |who| {
        of(who).filter_map(|sample| match &sample.outcome {
            Outcome::Deployed(figures) => Some(figures),
            Outcome::Failed(_) => None,
        })
    };
    let medians = |who| {
        let first = Spread::of(figures(who).map(|measured| measured.first_seconds))?;
        let unchanged = Spread::of(
            figures(who).flat_map(|measured| measured.unchanged_seconds.iter().copied()),
        )?;
        Some([first.median, unchanged.median])
    };
    let objects = EVERYBODY
        .into_iter()
        .flat_map(figures)
        .next()
        .map(|measured| format!(", {} objects", measured.objects));
    let title = format!("{application}{}", objects.unwrap_or_default());
    let mut table = Table::new(&[
        &title,
        "first s",
        "over ours",
        "unchanged s",
        "over ours",
        "PATCHes",
        "peak MB",
    ]);
    let mut reasons = String::new();
    for who in EVERYBODY.into_iter().filter(|&who| of(who).next().is_some()) {
        let mut row = vec![who.label().to_owned()];
        if let Some(seconds) = medians(who) {
            for (case, seconds) in seconds.into_iter().enumerate() {
                let ratio = medians(Contestant::Switchyard)
                    .map(|ours| format!("{:.1}", seconds / ours[case]));
                row.extend([format!("{seconds:.3}"), ratio.unwrap_or_else(|| "–".into())]);
            }
            row.push(figures(who).map(|measured| measured.patches).fold(0.0, f64::max).to_string());
            row.push(
                (figures(who).map(|measured| measured.peak_bytes).max().unwrap_or_default()
                    / 1_000_000)
                    .to_string(),
            );
        } else {
            row.extend(["fails", "–", "–", "–", "–", "–"].map(String::from));
        }
        table.row(row);
        for sample in of(who) {
            let Outcome::Failed(why) = &sample.outcome else { continue };
            // Programs print the reason last.
            let first = why.lines().next().unwrap_or_default();
            let last = why.lines().skip(1).last();
            let last: String =
                last.unwrap_or_default().trim_start_matches([' ', '|']).chars().take(400).collect();
            writeln!(reasons, "- {who}, round {}: {first} {last}", sample.round + 1)
                .expect("a string grows as needed");
        }
    }
    format!("{}\n{reasons}{}", table.markdown(), if reasons.is_empty() { "" } else { "\n" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_that_fails_has_its_reason_and_no_figures() {
        let deployed = |first_seconds, unchanged_seconds, patches| {
            Outcome::Deployed(Figures {
                objects: 3,
                first_seconds,
                unchanged_seconds,
                patches,
                peak_bytes: 20_000_000,
            })
        };
        let samples = [
            (Contestant::Switchyard, deployed(1.0, vec![0.1, 0.9, 0.2], 0.0)),
            (Contestant::Kubectl, deployed(2.0, vec![3.0], 3.0)),
            (
                Contestant::Helm,
                Outcome::Failed("helm ended:\n  | a warning\n  | too long\n".into()),
            ),
        ];
        let samples = samples.map(|(who, outcome)| Sample {
            application: "shop".into(),
            who,
            round: 0,
            outcome,
        });

        let text = text("shop", &samples).split_whitespace().collect::<Vec<_>>().join(" ");

        assert!(text.contains("--server-side | 2.000 | 2.0 | 3.000 | 15.0 | 3 | 20 |"), "{text}");
        assert!(
            text.contains("limit | fails | – |")
                && text.ends_with("helm, round 1: helm ended: too long"),
            "{text}"
        );
        assert!(text.starts_with("| shop, 3 objects |") && !text.contains("Flux"), "{text}");
    }
}
