//! `cargo compare`: measures the speed of Switchyard beside a bare loop of the same PATCHes,
//! kubectl, Helm, Flux and cli-utils.
//!
//! All contestants apply the same objects to the same API server, in turns. The machine's own speed
//! varies by more than the differences to be measured, so figures are compared within a round and
//! never across runs. Times are not asserted; that every contestant did all of its work is.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::Parser as _;

mod apps;
mod bound;
mod callers;
mod charts;
mod checks;
mod command;
mod console;
mod contestant;
mod distance;
mod drift;
mod entrant;
mod lists;
mod null;
mod one_call;
mod overrides;
mod platform;
mod project_growth;
mod projects;
mod records;
mod redeploy;
mod registrations;
mod report;
mod rollouts;
mod samples;
mod scaling;
mod secrets;
mod soak;
mod store;
mod svg;
mod table;
mod waiting;
mod watchers;
mod width;

pub(crate) use contestant::Contestant;
pub(crate) use samples::{Sample, Samples};

use self::entrant::{Entrant, Place};
use switchyard_tests::{
    programs::{self, Program},
    sandbox::{ControlPlane, Folder, Jaeger, Tool, Toolbox},
    usage::{self, Clock},
    work::{Shape, Work},
};

/// Number of writes that the baseline has in flight, at which an API server is fastest.
const IN_FLIGHT: usize = 64;
/// Most objects for settings that are slow by design.
const FEW: usize = 200;
/// Most rounds for settings that are slow by design: their rate limits do not vary.
const FEW_ROUNDS: usize = 2;

/// A part of the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Objects per second of all contestants on one cluster.
    Rates,
    /// Time by number of components, by number of clusters, and beside a slow cluster.
    Scaling,
    /// Writes in flight over time, with a healthy, a throttled and a restarted API server.
    Bound,
    /// A design that is there already: deployed again, changed, compared and removed.
    Redeploy,
    /// Up to 1,000 clusters in one run, whose API servers do nothing.
    Width,
    /// Time by distance of the API server.
    Distance,
    /// The command beside kubectl for one object, as whole processes.
    Command,
}

/// A part that has flags of its own, and is measured only if it is named.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum Named {
    /// The command beside kubectl, Helm and Flux for the applications in a folder, as whole
    /// processes.
    Apps(apps::Args),
    /// Helm charts, beside helm.
    Charts(charts::Args),
    /// What `list`, `status` and revisions cost, for one application.
    Records(records::Args),
    /// The console with 1,000 deployments on 200 scripted clusters beside `list`, and with a run of
    /// 10,000 objects.
    Console(console::Args),
    /// `diff --all` of 200 deployments, beside `kubectl diff` of their files.
    Drift(drift::Args),
    /// A project of 24 charts beside `helmfile sync`, and one of 240.
    Projects(projects::Args),
    /// An unchanged deployment with and without `--wait`, and its undeploy, beside another build of
    /// the command.
    Waiting(waiting::Args),
    /// Times the diffs of a changed Secret and a changed ConfigMap, from 10 KB to 1 MB.
    Secrets(secrets::Args),
    /// Deploy beside Plan relayed into Execute and beside kubectl, and many callers beside one.
    Deploy(one_call::Args),
    /// 1,000 small deployments of a chart and of its manifests through Deploy, beside helm.
    Platform(platform::Args),
    /// Reviews for each repeated call, and refusals beside a caller that is at its limit.
    Callers(callers::Args),
    /// Pages of ListRuns in a short and a long history, for each kind of caller and filter.
    Lists(lists::Args),
    /// Thousands of watchers on three executors; fails if one misses an event.
    Watchers(watchers::Args),
    /// Plans beside 2,700 registrations of an adapter, and the reloads that these cause.
    Registrations,
    /// A rollout to 1,000 null API servers on three executors beside one run, and the cost of
    /// rollouts that wait.
    Rollouts(rollouts::Args),
    /// The command on 200 null API servers with an override each, beside equal ones and a tenth of
    /// them.
    Overrides(overrides::Args),
    /// The processor time of an executor while 1,000 null API servers soak with three checks each.
    Checks(checks::Args),
    /// Three executors on PostgreSQL under load and with kills; fails if a run is lost or memory
    /// grows.
    Soak(soak::Args),
    /// Deployments with SQLite and PostgreSQL beside no store.
    Store(store::Args),
}

/// The command line of `cargo compare`.
#[derive(Debug, Clone, clap::Parser)]
#[command(
    name = "cargo compare",
    about = "Compares Switchyard with a bare loop of PATCHes and with its peers"
)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) named: Option<Named>,
    /// Parts to measure [default: all].
    #[arg(value_enum)]
    pub(crate) parts: Vec<Part>,
    /// Numbers of objects.
    #[arg(long, value_delimiter = ',', default_value = "200,1000,5000")]
    pub(crate) objects: Vec<usize>,
    /// Number of rounds for each number of objects.
    #[arg(long, default_value_t = 5)]
    pub(crate) rounds: usize,
    /// Only these contestants [default: all].
    #[arg(long, value_delimiter = ',')]
    pub(crate) only: Vec<Contestant>,
    /// Measure nothing, and write the tables and charts of rates from the samples of an earlier run
    /// (`rates.json`).
    #[arg(long, value_name = "SAMPLES")]
    pub(crate) read: Option<PathBuf>,
    /// Folder for tables, charts and samples [default: target/compare].
    #[arg(long, global = true)]
    pub(crate) out: Option<PathBuf>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    // Figures are comparable only with the same programs. An unoptimised build is run by tests,
    // which assert no time.
    if !cfg!(debug_assertions) {
        switchyard_tests::sandbox::use_pinned();
    }
    // On one thread, because a second one gains nothing beside an API server on two cores.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime
        .context("failed to start the async runtime")
        .and_then(|runtime| runtime.block_on(run(args)));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("compare: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: Args) -> anyhow::Result<()> {
    let out = args
        .out
        .clone()
        .unwrap_or_else(|| switchyard_tests::sandbox::target_folder().join("compare"));
    fs::create_dir_all(&out).with_context(|| format!("failed to create {}", out.display()))?;
    if let Some(path) = &args.read {
        let samples =
            fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
        let samples = serde_json::from_slice(&samples)
            .with_context(|| format!("{} holds no samples", path.display()))?;
        write_rates(&samples, &args.objects, &BTreeMap::new(), &out)?;
        println!("written to {}", out.display());
        return Ok(());
    }
    if let Some(Named::Apps(apps)) = &args.named {
        println!("{}written to {}", apps::measure(apps, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Charts(charts)) = &args.named {
        println!("{}written to {}", charts::measure(charts, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Records(records)) = &args.named {
        println!("{}written to {}", records::measure(records, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Drift(drift)) = &args.named {
        println!("{}written to {}", drift::measure(drift, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Projects(projects)) = &args.named {
        println!("{}written to {}", projects::measure(projects, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Secrets(secrets)) = &args.named {
        println!("{}written to {}", secrets::measure(secrets, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Waiting(waiting)) = &args.named {
        println!("{}written to {}", waiting::measure(waiting, &out).await?, out.display());
        return Ok(());
    }
    if let Some(Named::Deploy(deploy)) = &args.named {
        let text = one_call::measure(deploy).await?;
        println!("{text}");
        return Ok(fs::write(out.join("deploy.md"), text)?);
    }
    if let Some(Named::Platform(platform)) = &args.named {
        let text = platform::measure(platform).await?;
        println!("{text}");
        return Ok(fs::write(out.join("platform.md"), text)?);
    }
    if let Some(Named::Console(console)) = &args.named {
        let text = console::measure(console).await?;
        println!("{text}");
        return Ok(fs::write(out.join("console.md"), text)?);
    }
    if let Some(Named::Lists(lists)) = &args.named {
        let text = lists::measure(lists).await?;
        println!("{text}");
        return Ok(fs::write(out.join("lists.md"), text)?);
    }
    if let Some(Named::Registrations) = &args.named {
        let text = registrations::measure().await?;
        println!("{text}");
        return Ok(fs::write(out.join("registrations.md"), text)?);
    }
    if let Some(Named::Overrides(overrides)) = &args.named {
        print!("{}", overrides::measure(overrides).await?);
        return Ok(());
    }
    if let Some(Named::Rollouts(rollouts)) = &args.named {
        let text = rollouts::measure(rollouts).await?;
        println!("{text}");
        return Ok(fs::write(out.join("rollouts.md"), text)?);
    }
    if let Some(Named::Checks(checks)) = &args.named {
        let text = checks::measure(checks).await?;
        println!("{text}");
        return Ok(fs::write(out.join("checks.md"), text)?);
    }
    if let Some(Named::Watchers(watchers)) = &args.named {
        let text = watchers::measure(watchers).await?;
        println!("{text}");
        return Ok(fs::write(out.join("watchers.md"), text)?);
    }
    if let Some(Named::Callers(callers)) = &args.named {
        let text = callers::measure(callers).await?;
        println!("{text}");
        return Ok(fs::write(out.join("callers.md"), text)?);
    }
    if let Some(Named::Soak(soak)) = &args.named {
        print!("{}", soak::run(soak).await?);
        return Ok(());
    }
    if let Some(Named::Store(store)) = &args.named {
        let text = store::measure(store).await?;
        println!("{text}");
        return Ok(fs::write(out.join("store.md"), text)?);
    }
    let baseline = programs::baseline().await?;
    let wanted = |part| args.parts.is_empty() || args.parts.contains(&part);
    if wanted(Part::Rates) {
        rates(&args, &baseline, &out).await?;
    }
    if wanted(Part::Scaling) {
        let figures = scaling::measure(args.rounds, &baseline).await?;
        let text = figures.text();
        println!("{text}");
        fs::write(out.join("scaling.md"), text)?;
        fs::write(out.join("scaling.svg"), figures.chart())?;
    }
    if wanted(Part::Bound) {
        fs::write(out.join("bound.svg"), bound::watch(&baseline).await?.chart())?;
    }
    if wanted(Part::Redeploy) {
        for &objects in &args.objects {
            let text = redeploy::measure(objects, args.rounds, &baseline).await?;
            println!("{text}");
            fs::write(out.join(format!("redeploy-{objects}.md")), text)?;
        }
    }
    if wanted(Part::Width) {
        let text = width::measure(args.rounds, &baseline).await?;
        println!("{text}");
        fs::write(out.join("width.md"), text)?;
    }
    if wanted(Part::Distance) {
        let text = distance::measure(args.rounds, &baseline).await?;
        println!("{text}");
        fs::write(out.join("distance.md"), text)?;
    }
    if wanted(Part::Command) {
        let text = command::measure(args.rounds).await?;
        println!("{text}");
        fs::write(out.join("command.md"), text)?;
    }
    println!("written to {}", out.display());
    Ok(())
}

async fn rates(args: &Args, baseline: &Path, out: &Path) -> anyhow::Result<()> {
    let Args { objects, rounds, only, .. } = args;
    let everybody: Vec<_> =
        Contestant::ALL.into_iter().filter(|who| only.is_empty() || only.contains(who)).collect();
    let (everybody, missing) = with_tools(everybody).await;
    let mut samples = Samples::default();
    for &objects in objects {
        let series = series(&everybody, objects, *rounds, baseline, &mut samples, out);
        series.await.with_context(|| format!("with {objects} objects"))?;
    }
    write_rates(&samples, objects, &missing, out)
}

fn write_rates(
    samples: &Samples,
    objects: &[usize],
    missing: &BTreeMap<Contestant, String>,
    out: &Path,
) -> anyhow::Result<()> {
    let text = report::text(samples, objects, missing);
    println!("{text}");
    fs::write(out.join("rates.md"), text)?;
    fs::write(out.join("rates.svg"), report::chart(samples, objects))?;
    Ok(())
}

/// Gets the third-party programs. Returns the contestants that can take part, and the reasons for
/// those that cannot.
async fn with_tools(everybody: Vec<Contestant>) -> (Vec<Contestant>, BTreeMap<Contestant, String>) {
    let mut missing = BTreeMap::new();
    for &who in &everybody {
        if let Some(tool) = who.tool()
            && let Err(error) = Toolbox::pinned(&[tool]).await
        {
            missing.insert(who, format!("{error:#}"));
        }
    }
    (everybody.into_iter().filter(|who| !missing.contains_key(who)).collect(), missing)
}

/// Runs all rounds with this number of objects, on a new API server.
async fn series(
    everybody: &[Contestant],
    objects: usize,
    rounds: usize,
    baseline: &Path,
    samples: &mut Samples,
    out: &Path,
) -> anyhow::Result<()> {
    eprintln!("{objects} objects: starting a control plane ...");
    let tools: Vec<Tool> = everybody.iter().filter_map(|who| who.tool()).collect();
    let tools = Toolbox::pinned(&tools).await?;
    let jaeger = if everybody.contains(&Contestant::SwitchyardTraced) {
        Some(Jaeger::start().await?)
    } else {
        None
    };
    let mut control_plane = ControlPlane::builder().start().await?;
    let etcd = control_plane.etcd().pid();
    let cluster = control_plane.first();
    let admin = cluster.client().await?;
    let folder = Folder::new("compare")?;
    let kubeconfig = cluster.kubeconfig_admin().to_string();
    let mut planner = Program::Planner.prepare().start().await?;
    let planner_pid = planner.process().id();
    let planner_url = planner.url();
    let place = Place {
        clusters: vec![(
            cluster.name().to_owned(),
            folder.write("kubeconfig", &kubeconfig)?,
            kubeconfig,
        )],
        baseline,
        in_flight: IN_FLIGHT,
        tools: &tools,
        jaeger: jaeger.as_ref(),
        folder: &folder,
        planner: &planner_url,
        planner_pid,
    };
    let servers: Vec<u32> = cluster.pids().into_iter().chain([etcd]).collect();
    for round in 0..rounds {
        for who in order(everybody, round) {
            if who.is_default_setting() && (objects > FEW || round >= FEW_ROUNDS) {
                continue;
            }
            let work = Work { namespace: format!("{who}-{round}"), objects, shape: Shape::Fan };
            work.prepare(&admin).await?;
            let mut entrant = Entrant::enter(who, &place).await?;
            for again in [false, true] {
                cluster.collect_garbage().await?;
                let requests = requests(&cluster.metrics().await?);
                let clocks = || {
                    (
                        Clock::of(&servers),
                        Clock::of(&[std::process::id()]),
                        usage::busy(),
                        Instant::now(),
                    )
                };
                let before = clocks();
                let spent = entrant
                    .apply(&work, &place, again)
                    .await
                    .with_context(|| format!("{who} failed"))?;
                let after = clocks();
                let server = after.0.since(&before.0);
                let caller = after.1.since(&before.1);
                let own = caller + server + spent.cpu + spent.planning;
                let others = (after.2.saturating_sub(before.2)).saturating_sub(own);
                let others =
                    others.as_secs_f64() / (after.3 - before.3).as_secs_f64() / processors();
                let requests = self::requests(&cluster.metrics().await?) - requests;
                work.verify(&admin)
                    .await
                    .with_context(|| format!("{who} did not apply all objects"))?;
                let each = |time: Duration| time.as_secs_f64() * 1e6 / objects as f64;
                let rate = objects as f64 / spent.seconds;
                eprintln!(
                    "{objects} objects, round {} of {rounds}: {who} {rate:.0}/s{}",
                    round + 1,
                    if again { " again" } else { "" }
                );
                samples.0.push(Sample {
                    who,
                    objects,
                    round,
                    again,
                    rate,
                    requests: requests as f64 / objects as f64,
                    client: each(spent.cpu),
                    planner: each(spent.planning),
                    server: each(server),
                    peak: spent.peak as f64,
                    spans_lost: spent.spans_lost,
                    others,
                    caller: each(caller),
                    phases: spent.phases,
                });
            }
            entrant.stop().await;
            work.clear(&admin).await?;
            // Written after each contestant, so that an error loses no samples.
            fs::write(out.join("rates.json"), serde_json::to_vec_pretty(samples)?)?;
        }
    }
    planner.stop().await;
    Ok(())
}

/// Returns the order of the contestants in a round. It rotates, so that none always follows the
/// same one. Those with similar speeds are next to each other, since the machine's own speed
/// changes within minutes.
fn order(everybody: &[Contestant], round: usize) -> Vec<Contestant> {
    let is_near = |who: &Contestant| {
        matches!(who, Contestant::Floor | Contestant::Switchyard | Contestant::SwitchyardTraced)
    };
    let (mut near, mut far): (Vec<_>, Vec<_>) = everybody.iter().copied().partition(is_near);
    for part in [&mut near, &mut far] {
        let turns = round % part.len().max(1);
        part.rotate_left(turns);
    }
    near.extend(far);
    near
}

/// Returns the number of requests for objects of the work's kind, with any verb.
fn requests(metrics: &switchyard_tests::sandbox::Metrics) -> u64 {
    // Exact, since the counter is a whole number far below 2^52.
    metrics.sum("apiserver_request_total", &[("resource", "configmaps")]) as u64
}

fn processors() -> f64 {
    std::thread::available_parallelism().map_or(1, usize::from) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_near_one_another_work_together_and_nobody_always_follows_the_same() {
        use Contestant::{Floor, Flux, Helm, Kubectl, Switchyard};
        let everybody = [Floor, Kubectl, Switchyard, Helm, Flux];
        let orders = [0, 1, 2].map(|round| order(&everybody, round));
        assert_eq!(orders[0], [Floor, Switchyard, Kubectl, Helm, Flux]);
        assert_eq!(orders[1], [Switchyard, Floor, Helm, Flux, Kubectl]);
        assert_eq!(orders[2], [Floor, Switchyard, Flux, Kubectl, Helm]);
        assert_eq!(order(&[Helm], 3), [Helm]);
    }
}
