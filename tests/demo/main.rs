//! `cargo demo`: shows a complete deployment, on clusters that exist only while it runs.
//!
//! `World` holds everything that is started. `show` prints the chapters, each from a module of its
//! own.

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use anyhow::Context as _;
use clap::Parser as _;
use switchyard_proto::v1::PlanRequest;
use tokio::signal::unix::{Signal, SignalKind, signal};

mod adapter;
mod design;
mod dry_run;
mod fail;
mod ground;
mod invitation;
mod own;
mod plan;
mod project;
mod receiver;
mod registry;
mod rollout;
mod run;
mod screen;
mod second_day;
mod server;
mod table;
mod trace;
mod traffic;
mod tree;
mod undeploy;
mod wait;
mod world;

use self::{
    design::Design,
    fail::Failing,
    own::Own,
    screen::{Paint, Screen},
    world::World,
};
use switchyard_tests::client::{Client, TraceParent};

/// Pause before the first write to the user's own clusters, in which Ctrl-C still stops everything.
const SECOND_THOUGHTS: Duration = Duration::from_secs(5);
/// Exit code that shells report for a program ended by SIGINT.
const INTERRUPTED: u8 = 130;
/// Exit code that shells report for a program ended by SIGPIPE.
const BROKEN_PIPE: u8 = 141;

/// Shows Switchyard at work: plans an example design, does a dry run, deploys the design to two
/// clusters, shows the whole run as one trace, and undeploys the design.
///
/// Everything runs on this machine, on free ports, and is removed at the end: two Kubernetes
/// clusters without real nodes, an adapter, the planner and the executor. Kubernetes and etcd come
/// from conda-forge if micromamba, mamba or conda is on PATH; otherwise Go builds them, which takes
/// several minutes. They are cached in $XDG_CACHE_HOME/switchyard or ~/.cache/switchyard.
#[derive(Debug, clap::Parser)]
#[command(name = "demo", bin_name = "cargo demo", version)]
pub(crate) struct Args {
    /// Undeploy and exit right after the run, instead of staying up until Ctrl-C.
    #[arg(long)]
    once: bool,
    /// Also send all traces to a Jaeger. Go builds it once, which takes several minutes.
    #[arg(long)]
    jaeger: bool,
    /// Deploy to your own clusters: the contexts of this kubeconfig that --context names.
    #[arg(long, value_name = "F", requires = "context")]
    kubeconfig: Option<PathBuf>,
    /// Contexts of that kubeconfig to deploy to, one for each cluster.
    #[arg(long, value_name = "C", num_args = 1.., requires = "kubeconfig")]
    context: Vec<String>,
    /// Make this component of the design fail, to see what is withheld because of it.
    #[arg(long, value_name = "COMPONENT")]
    fail: Option<String>,
    /// Undeploy from your own clusters at the end. By default they keep the design.
    #[arg(long, requires = "kubeconfig")]
    undeploy: bool,
    /// Show two rollouts to three clusters instead: of a good version, and of one that is ready and
    /// that a check stops.
    #[arg(long, conflicts_with_all = ["jaeger", "kubeconfig", "fail"])]
    rollout: bool,
    /// Show a project instead: three deployments that need each other, on two clusters.
    #[arg(long, conflicts_with_all = ["jaeger", "kubeconfig", "fail", "rollout"])]
    project: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("demo: failed to start the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let mut screen = Screen::new();
    let ended = runtime.block_on(demo(args, &mut screen));
    // Dropping the runtime would wait for a build that Ctrl-C interrupted. The build ends with this
    // process.
    runtime.shutdown_background();
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(error) if is_broken_pipe(&error) => ExitCode::from(BROKEN_PIPE),
        Err(error) => {
            screen.clear_away();
            eprintln!("demo: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn demo(args: Args, screen: &mut Screen) -> anyhow::Result<u8> {
    let Args { once, jaeger, kubeconfig, context, fail, undeploy, rollout, project } = args;
    let design = Design::example()?;
    // Wrong arguments are reported before anything is built or started.
    let failing = fail.map(|name| design.component(&name).cloned()).transpose()?;
    let own = kubeconfig.map(|path| Own::read(path, context)).transpose()?;
    let mut signals = Signals::new()?;
    if rollout {
        return tokio::select! {
            shown = rollout::show(screen) => shown.map(|()| 0),
            () = signals.next() => Ok(interrupted(screen)),
        };
    }
    if project {
        return tokio::select! {
            shown = project::show(screen) => shown.map(|()| 0),
            () = signals.next() => Ok(interrupted(screen)),
        };
    }

    screen
        .line(screen.paint(Paint::Strong, "Switchyard deploys a design to Kubernetes clusters"))?;
    let started = tokio::select! {
        world = World::start(own, jaeger, screen) => Some(world?),
        () = signals.next() => None,
    };
    let Some(world) = started else { return Ok(interrupted(screen)) };
    let shown = tokio::select! {
        shown = show(&world, &design, failing, screen) => Some(shown),
        () = signals.next() => None,
    };
    let goes_down = undeploy || !world.is_own();
    let code = match shown {
        Some(Ok(Shown { run_id, as_expected })) => {
            if !once {
                let (_console, url) = world.start_console().await?;
                invitation::show(&world, &run_id, &url, goes_down, screen)?;
                signals.next().await;
                screen.line("")?;
            }
            let is_gone = if goes_down {
                tokio::select! {
                    gone = undeploy::show(&world, &design, screen) => gone,
                    // A second Ctrl-C ends the demo at once. What is still running ends with this
                    // process.
                    () = signals.next() => return Ok(interrupted(screen)),
                }
            } else {
                screen.line(format!(
                    "\n  {}",
                    screen.paint(Paint::Wary, "your clusters keep the design")
                ))?;
                Ok(true)
            };
            is_gone.map(|is_gone| if as_expected && is_gone { 0 } else { 1 })
        }
        Some(Err(error)) => Err(error),
        None => {
            let code = interrupted(screen);
            if world.is_own() {
                eprintln!("demo: objects that were already created stay on your clusters");
            }
            Ok(code)
        }
    };
    let stopped = tokio::select! {
        stopped = world.stop(screen) => stopped,
        // What is still running ends with this process.
        () = signals.next() => Ok(()),
    };
    let code = code?;
    stopped?;
    Ok(code)
}

/// Result of [`show`].
struct Shown {
    run_id: String,
    /// Whether the run ended as expected.
    as_expected: bool,
}

/// Prints all chapters from the design to the trace.
async fn show(
    world: &World,
    design: &Design,
    failing: Option<design::Component>,
    screen: &mut Screen,
) -> anyhow::Result<Shown> {
    design.show(screen)?;
    let failing = match failing {
        Some(component) => Some(Failing::prepare(component, world, screen).await?),
        None => None,
    };
    let parent = world.receiver.parent.clone();
    let client = Client::connect(&world.planner.url(), &world.executor.url()).await?.traced(parent);
    let clusters = world.cluster_names();

    // Readiness is not waited for on the user's own clusters, which may take any time to pull the
    // images.
    let request = design.deploy(&clusters, !world.is_own());
    let again = request.clone();
    let planned = client.plan(request.clone()).await.map_err(|status| plan::refused(&status))?;
    plan::show(&planned, screen)?;
    let spoil = |plan| match &failing {
        Some(failing) => failing.spoil(plan),
        None => Ok(plan),
    };
    let planned = spoil(planned)?;

    // In a separate trace, so that the one shown later holds a single run.
    let asking = client.clone().traced(TraceParent::random());
    let dry = asking
        .plan(PlanRequest { dry_run: true, ..request })
        .await
        .map_err(|status| plan::refused(&status))?;
    dry_run::show(world, &asking, spoil(dry)?, screen).await?;
    if world.is_own() {
        second_thoughts(world, screen).await?;
    }

    let outcome = run::show("The run", &client, planned.clone(), screen).await?;
    run::summary("The summary", &planned, &outcome.events, screen)?;
    let checked = fail::check(&planned, &outcome, failing.as_ref());
    match &checked {
        Ok(text) => screen.done(text)?,
        Err(text) => screen.line(format!("  {} {text}", screen.paint(Paint::Bad, "✗")))?,
    }
    if failing.is_none() && checked.is_ok() {
        second_day::show(world, design, &client, again, screen).await?;
    }
    trace::show(world, &planned, screen).await?;
    Ok(Shown { run_id: outcome.summary.run_id, as_expected: checked.is_ok() })
}

async fn second_thoughts(world: &World, screen: &mut Screen) -> io::Result<()> {
    screen.line("")?;
    for place in &world.places {
        let warning = screen.paint(Paint::Wary, "the demo will write to");
        screen.line(format!("  {warning} {} at {}", place.name, place.server))?;
    }
    let text = format!(
        "  It starts in {} seconds; Ctrl-C stops it. The dry run above shows what will happen.",
        SECOND_THOUGHTS.as_secs()
    );
    screen.line(text)?;
    tokio::time::sleep(SECOND_THOUGHTS).await;
    Ok(())
}

fn interrupted(screen: &mut Screen) -> u8 {
    screen.clear_away();
    eprintln!("demo: interrupted");
    INTERRUPTED
}

/// Reports whether standard output was closed by its reader.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let cause = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>());
    // On a terminal, a broken pipe is one to a child process.
    !io::stdout().is_terminal()
        && cause.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// SIGINT, which Ctrl-C sends, and SIGTERM, which service managers and tests send.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    fn new() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context("failed to listen for signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
