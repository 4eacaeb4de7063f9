//! The hunt: it plays random histories with several actors against a build of Switchyard, and
//! judges them from outside. `docs/testing.md` describes its use and its laws.
//!
//! | module | job |
//! |---|---|
//! | `history`, `sweep` | draw the histories |
//! | `world`, `stage` | carry out their steps on real API servers, and collect evidence |
//! | `judge` | holds the evidence against the laws |
//! | `play` | connects these for one history, and `campaign` for many |
//! | `shrink`, `known`, `tally` | shorten, sort and count the failures |

mod campaign;
mod finding;
mod history;
mod judge;
mod known;
mod play;
mod report;
mod shrink;
mod snapshot;
mod stage;
mod suites;
mod sweep;
mod tally;
mod world;

use std::{
    fs,
    num::NonZeroU32,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::{ArgGroup, Parser};
use switchyard_tests::{programs, sandbox::target_folder};
use uuid::Uuid;

use self::{
    history::{History, draw},
    tally::Tally,
    world::{Builds, World},
};

/// Plays random histories against Switchyard, and reports each violation of a law.
#[derive(Parser)]
#[command(bin_name = "cargo hunt", group = ArgGroup::new("task").required(true))]
struct Args {
    /// Play fresh seeds for this time. Without --build, a quarter of it goes to the seeded tests
    #[arg(long, value_name = "N", group = "task")]
    minutes: Option<NonZeroU32>,

    /// Play the histories of these seeds
    #[arg(long, value_name = "N", group = "task", value_delimiter = ',')]
    seed: Vec<u64>,

    /// Play the histories in these files, which an earlier hunt wrote
    #[arg(long, value_name = "FILE", group = "task", num_args = 1..)]
    replay: Vec<PathBuf>,

    /// Repeat the life of a small deployment once for every request and every disturbance
    #[arg(long, group = "task")]
    sweep: bool,

    /// The command `switchyard` to test [default: a build of this checkout]
    #[arg(long, value_name = "PATH")]
    build: Option<PathBuf>,

    /// The command of the previous release, with which some histories begin
    #[arg(long, value_name = "PATH")]
    previous: Option<PathBuf>,

    /// Print failures as they were found, without shrinking them
    #[arg(long)]
    no_shrink: bool,

    /// The folder for the files of failures [default: target/hunt]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    let replays = args.replay.iter().map(|path| read_history(path));
    let replays = replays.collect::<anyhow::Result<Vec<_>>>()?;

    let folder = args.out.clone().unwrap_or_else(|| target_folder().join("hunt"));
    let mut tally = Tally::new(folder);
    let world = World::start(builds(&args).await?).await?;

    let total_time = Duration::from_secs(60) * args.minutes.map_or(0, NonZeroU32::get);
    // The seeded tests link the product's libraries, so they cannot test another build.
    let suite_time = if args.build.is_none() { total_time / 4 } else { Duration::ZERO };

    let hunting = hunt(&world, &args, total_time - suite_time, replays, &mut tally);
    world.with_controllers(hunting).await?;
    drop(world);
    let suites = suites::play(suite_time, fresh_seed()).await?;

    tally.print_summary();
    suites.print_summary();
    Ok(if tally.is_clean() && suites.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Plays the histories that the arguments ask for, and prints their failures.
async fn hunt(
    world: &World,
    args: &Args,
    time: Duration,
    replays: Vec<(String, History)>,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    if args.minutes.is_some() {
        let deadline = Instant::now() + time;
        let seeds = (fresh_seed()..).take_while(|_| Instant::now() < deadline);
        campaign::play_all(world, seeds.map(named_history), tally).await?;
    } else if args.sweep {
        let lives = sweep::lives(world).await?;
        eprintln!("The sweep has {} histories", lives.len());
        campaign::play_all(world, lives.into_iter(), tally).await?;
    } else {
        let histories = args.seed.iter().copied().map(named_history).chain(replays);
        campaign::play_all(world, histories, tally).await?;
    }

    campaign::print_failures(world, tally, !args.no_shrink).await
}

async fn builds(args: &Args) -> anyhow::Result<Builds> {
    let find = |path: &PathBuf| {
        let hint = "give the path of a build of the command `switchyard`";
        path.canonicalize().with_context(|| format!("cannot find {}; {hint}", path.display()))
    };

    let previous = args.previous.as_ref().map(find).transpose()?;
    let current = match &args.build {
        Some(path) => find(path)?,
        None => programs::command().await?,
    };
    Ok(Builds { current, previous })
}

/// Returns a random seed. It has at most nine digits, since tests use seeds in names of objects.
fn fresh_seed() -> u64 {
    Uuid::new_v4().as_u64_pair().1 % 900_000_000
}

fn named_history(seed: u64) -> (String, History) {
    (format!("seed-{seed}"), draw::history(seed))
}

fn read_history(path: &Path) -> anyhow::Result<(String, History)> {
    let text =
        fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let history = serde_json::from_str(&text).with_context(|| {
        format!("{} is not a history; give a .json file that the hunt wrote", path.display())
    })?;

    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    Ok((name, history))
}
