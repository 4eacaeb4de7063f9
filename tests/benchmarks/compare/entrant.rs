//! A contestant that is ready to apply objects.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use switchyard_proto::v1::{self, execute_response::Event};

use super::{contestant::Contestant, samples::Phases};
use switchyard_tests::{
    client::{self, Client},
    programs::{Program, Running},
    sandbox::{Folder, Jaeger, Process, Span, Tool, Toolbox},
    usage::{self, Clock},
    work::Work,
};

/// Time limit: enough for the slowest settings with the most objects that they get.
const LIMIT: Duration = Duration::from_secs(1800);
/// Time without a new span after which no more are expected.
const SPANS: Duration = Duration::from_secs(8);

/// Environment that all contestants share.
pub(super) struct Place<'a> {
    /// Name, kubeconfig file and kubeconfig text of each cluster.
    pub(super) clusters: Vec<(String, PathBuf, String)>,
    /// Path of the baseline's program.
    pub(super) baseline: &'a Path,
    /// Number of writes that the baseline has in flight on each cluster.
    pub(super) in_flight: usize,
    /// Third-party programs.
    pub(super) tools: &'a Toolbox,
    /// Receiver of spans, if they are exported.
    pub(super) jaeger: Option<&'a Jaeger>,
    /// Folder for temporary files.
    pub(super) folder: &'a Folder,
    /// URL of the planner.
    pub(super) planner: &'a str,
    /// Process id of the planner.
    pub(super) planner_pid: u32,
}

/// Resources that applying took.
#[derive(Debug, Clone, Default)]
pub(super) struct Spent {
    /// Seconds from the first request to the last response; for programs that do not report this,
    /// from start to exit.
    pub(super) seconds: f64,
    /// Processor time of the client; of Switchyard, the executor's.
    pub(super) cpu: Duration,
    /// Processor time of the planner.
    pub(super) planning: Duration,
    /// The most memory at once, in bytes.
    pub(super) peak: u64,
    /// Memory before, in bytes; only for Switchyard.
    pub(super) idle: u64,
    /// Spans that should have reached Jaeger and did not.
    pub(super) spans_lost: usize,
    /// Seconds until the last result of each cluster; only for Switchyard.
    pub(super) clusters: BTreeMap<String, f64>,
    /// Times of the run's phases; only for Switchyard.
    pub(super) phases: Option<Phases>,
    /// Times in the executor between the end of a write and the start of the next one that depends
    /// on it, in seconds; only for chains with traces.
    pub(super) between: Vec<f64>,
}

/// A contestant that can apply objects.
pub(super) enum Entrant {
    /// A program that is started anew for each work.
    Program(Contestant),
    /// An executor that keeps running.
    Switchyard(Box<Services>),
}

/// The executor and a client of both services.
pub(super) struct Services {
    executor: Running,
    client: Client,
    /// Whether spans are collected.
    traced: bool,
}

impl Entrant {
    /// Prepares a contestant.
    pub(super) async fn enter(who: Contestant, place: &Place<'_>) -> anyhow::Result<Self> {
        let traced = match who {
            Contestant::Switchyard => false,
            Contestant::SwitchyardTraced => true,
            _ => return Ok(Self::Program(who)),
        };
        let mut executor = Program::Executor.prepare();
        if traced {
            // Only the standard variable is set; everything else keeps its default.
            let otlp = place.jaeger.context("there is no Jaeger")?.otlp_url();
            executor = executor.env("OTEL_EXPORTER_OTLP_ENDPOINT", otlp);
        }
        let executor = executor.start().await?;
        let client = Client::connect(place.planner, &executor.url()).await?;
        Ok(Self::Switchyard(Box::new(Services { executor, client, traced })))
    }

    /// Applies the work. `again` means that all objects exist already.
    pub(super) async fn apply(
        &mut self,
        work: &Work,
        place: &Place<'_>,
        again: bool,
    ) -> anyhow::Result<Spent> {
        match self {
            Self::Program(who) => {
                let command = command(*who, work, place, again)?;
                run(*who, &command, place.folder).await
            }
            Self::Switchyard(services) => services.apply(work, place, again).await,
        }
    }

    /// Applies the work for a caller that reads no event before the run has ended. Returns the
    /// executor's peak memory in bytes.
    pub(super) async fn apply_unread(
        &mut self,
        work: &Work,
        place: &Place<'_>,
    ) -> anyhow::Result<u64> {
        match self {
            Self::Program(who) => bail!("{who} sends no events to read"),
            Self::Switchyard(services) => services.apply_unread(work, place).await,
        }
    }

    /// Stops the executor, if there is one.
    pub(super) async fn stop(self) {
        if let Self::Switchyard(services) = self {
            services.executor.stop().await;
        }
    }
}

impl Services {
    async fn apply(
        &mut self,
        work: &Work,
        place: &Place<'_>,
        again: bool,
    ) -> anyhow::Result<Spent> {
        let pid = self.executor.process().id();
        usage::forget_peak(pid);
        let idle = usage::peak(pid);
        let clocks = || (Clock::of(&[pid]), Clock::of(&[place.planner_pid]));
        let before = clocks();
        let Deployed { seconds, trace_id, clusters, phases } =
            deploy(&self.client, work, place, again).await?;
        let after = clocks();
        let mut spent = Spent {
            seconds,
            cpu: after.0.since(&before.0),
            planning: after.1.since(&before.1),
            peak: usage::peak(pid),
            idle,
            clusters,
            phases: Some(phases),
            ..Spent::default()
        };
        if self.traced {
            let jaeger = place.jaeger.context("there is no Jaeger")?;
            // Objects that exist already are not written, so there are only the spans of steps.
            let writes = if again { 0 } else { place.clusters.len() };
            let expected = work.objects * (1 + writes);
            let spans = spans(jaeger, &trace_id, expected).await?;
            spent.spans_lost = expected.saturating_sub(spans.len());
            spent.between = between(&spans);
            // Read again to include the cost of sending the last spans.
            spent.cpu = clocks().0.since(&before.0);
        }
        Ok(spent)
    }

    async fn apply_unread(&mut self, work: &Work, place: &Place<'_>) -> anyhow::Result<u64> {
        let pid = self.executor.process().id();
        usage::forget_peak(pid);
        let (request, access) = request(work, place);
        let plan = self.client.plan(request).await?;
        let events = self.client.execute(plan, access).await?;
        // On a connection of its own, because unread events fill the other one.
        let watcher = Client::connect(place.planner, &self.executor.url()).await?.executor();
        tokio::time::timeout(LIMIT, until_ended(watcher))
            .await
            .context("the run did not end")??;
        let peak = usage::peak(pid);
        let outcome = events.finish().await?;
        ensure!(
            outcome.summary.verdict() == v1::Verdict::Succeeded,
            "the run did not succeed: {:?}",
            outcome.summary.counts
        );
        let results = outcome.targets().count();
        let expected = work.objects * place.clusters.len();
        ensure!(
            results == expected,
            "only {results} of {expected} results were kept for the caller"
        );
        Ok(peak)
    }
}

/// Returns the request for the planner, and the clusters' credentials for the executor.
fn request(work: &Work, place: &Place<'_>) -> (v1::PlanRequest, Vec<v1::ClusterAccess>) {
    let names: Vec<&str> = place.clusters.iter().map(|(name, ..)| name.as_str()).collect();
    let access = place
        .clusters
        .iter()
        .map(|(name, _, text)| client::kubeconfig(name, text.as_str()))
        .collect();
    (client::deploy(work.design(), &names), access)
}

/// Waits until the executor's only run has ended.
async fn until_ended(mut executor: client::Executor) -> anyhow::Result<()> {
    const LOOK: Duration = Duration::from_millis(100);
    loop {
        let runs = executor.list_runs(v1::ListRunsRequest::default()).await?.into_inner().runs;
        if runs.first().is_some_and(|run| run.finished.is_some()) {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn command(
    who: Contestant,
    work: &Work,
    place: &Place<'_>,
    again: bool,
) -> anyhow::Result<Command> {
    let objects = place.folder.write("objects.json", &work.lines())?;
    let (_, kubeconfig, _) = &place.clusters[0];
    let tool = |tool: Tool| place.tools.command(tool);
    let home = place.folder.path().join("home");
    let mut command = match who {
        Contestant::Floor => {
            let mut command = Command::new(place.baseline);
            command
                .arg(&objects)
                .arg(place.in_flight.to_string())
                .args(place.clusters.iter().map(|(_, file, _)| file));
            command
        }
        Contestant::Kubectl | Contestant::KubectlDefault => {
            let mut command = tool(Tool::Kubectl)?;
            command.args(["apply", "--kubeconfig"]).arg(kubeconfig).arg("-f").arg(&objects);
            if who == Contestant::Kubectl {
                command.arg("--server-side");
            }
            command
        }
        Contestant::Helm | Contestant::HelmDefault => {
            let chart = place.folder.path().join("chart");
            std::fs::create_dir_all(chart.join("templates"))?;
            std::fs::write(
                chart.join("Chart.yaml"),
                "apiVersion: v2\nname: comparison\nversion: 0.0.1\n",
            )?;
            std::fs::write(chart.join("templates/objects.yaml"), work.template())?;
            let mut command = tool(Tool::Helm)?;
            command.arg(if again { "upgrade" } else { "install" }).arg("comparison").arg(chart);
            command.arg("--kubeconfig").arg(kubeconfig).args(["--namespace", &work.namespace]);
            if who == Contestant::Helm {
                command.args(["--qps", "1000000", "--burst-limit", "1000000"]);
            }
            command
        }
        Contestant::Flux | Contestant::FluxDefault => {
            let mut command = tool(Tool::FluxApply)?;
            command.arg("-kubeconfig").arg(kubeconfig).arg("-file").arg(&objects);
            if who == Contestant::Flux {
                command.args(["-qps", "-1", "-concurrency", "16"]);
            }
            command
        }
        Contestant::CliUtils | Contestant::CliUtilsDefault => {
            let mut command = tool(Tool::CliUtilsApply)?;
            command.arg("-kubeconfig").arg(kubeconfig).arg("-file").arg(&objects);
            command.args(["-namespace", &work.namespace]);
            if who == Contestant::CliUtils {
                command.arg("-unlimited");
            }
            command
        }
        Contestant::Switchyard | Contestant::SwitchyardTraced => bail!("{who} is no program"),
    };
    // Caches stay warm between rounds, and the user's own configuration has no effect.
    command.env("HOME", &home).env_remove("KUBECONFIG");
    for variable in ["XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"] {
        command.env_remove(variable);
    }
    Ok(command)
}

async fn run(who: Contestant, command: &Command, folder: &Folder) -> anyhow::Result<Spent> {
    let log = folder.path().join(format!("{who}.log"));
    let spent = whole_process(who.name(), command, &log, Duration::from_millis(20)).await?;
    let log = std::fs::read_to_string(&log)?;
    let seconds = log.lines().find_map(|line| line.split_once("seconds=")?.1.trim().parse().ok());
    Ok(Spent { seconds: seconds.unwrap_or(spent.seconds), ..spent })
}

/// Runs a program from start to exit, with its output in the file `log`. Its peak memory is read
/// every `look`; it only grows, so only growth after the last look can be missed.
pub(super) async fn whole_process(
    name: &str,
    command: &Command,
    log: &Path,
    look: Duration,
) -> anyhow::Result<Spent> {
    std::fs::write(log, "")?;
    let began = Instant::now();
    let process = Process::start(name, command, log)?;
    let pid = process.id();
    let ending = process.ended_by_itself(LIMIT);
    tokio::pin!(ending);
    let mut looks = tokio::time::interval(look);
    let mut peak = 0;
    let ended = loop {
        tokio::select! {
            ended = &mut ending => break ended?,
            // Not the largest value so far, because the process starts as a shell and then becomes
            // the program.
            _ = looks.tick() => peak = match usage::peak(pid) { 0 => peak, now => now },
        }
    };
    Ok(Spent { seconds: began.elapsed().as_secs_f64(), cpu: ended.cpu, peak, ..Spent::default() })
}

/// Result of a deployment, as its client sees it.
struct Deployed {
    /// Seconds from the call of Plan to the summary.
    seconds: f64,
    trace_id: String,
    clusters: BTreeMap<String, f64>,
    phases: Phases,
}

/// Plans and executes, and reads every event.
async fn deploy(
    client: &Client,
    work: &Work,
    place: &Place<'_>,
    again: bool,
) -> anyhow::Result<Deployed> {
    let (request, access) = request(work, place);

    let began = Instant::now();
    let mut events = client.pipe(request, access).await?;
    let now = || began.elapsed().as_secs_f64();
    let mut phases = Phases { planned: now(), ..Phases::default() };
    let mut unchanged = 0;
    let mut clusters = BTreeMap::new();
    let mut trace_id = String::new();
    let mut summary = None;
    while let Some(event) = events.next().await? {
        match event.event {
            Some(Event::RunStarted(started)) => {
                phases.started = now();
                trace_id = started.trace_id;
            }
            Some(Event::TargetResult(target)) => {
                phases.last = now();
                if phases.first == 0.0 {
                    phases.first = phases.last;
                }
                unchanged += usize::from(target.change() == v1::Change::Unchanged);
                if let Some(v1::target_result::Target::Cluster(name)) = target.target {
                    clusters.insert(name, phases.last);
                }
            }
            Some(Event::Summary(run_summary)) if run_summary.complete => {
                summary = Some(run_summary)
            }
            _ => {}
        }
    }
    let seconds = now();
    let summary = summary.context("the stream ended without a summary")?;
    ensure!(
        summary.verdict() == v1::Verdict::Succeeded,
        "the run did not succeed: {:?}",
        summary.counts
    );
    let expected = if again { work.objects * place.clusters.len() } else { 0 };
    ensure!(unchanged == expected, "{unchanged} of {expected} objects were unchanged");
    Ok(Deployed { seconds, trace_id, clusters, phases })
}

/// Collects the spans of steps and of their writes, until all have arrived or no more come.
async fn spans(jaeger: &Jaeger, trace_id: &str, expected: usize) -> anyhow::Result<Vec<Span>> {
    let mut spans = Vec::new();
    let mut since = Instant::now();
    while spans.len() < expected && since.elapsed() < SPANS {
        // The exporter sends every five seconds by default.
        tokio::time::sleep(Duration::from_secs(1)).await;
        if let Ok(trace) = jaeger.trace(trace_id).await {
            let is_ours = |span: &Span| {
                span.name.starts_with("step object-") || span.name.starts_with("PATCH")
            };
            let now: Vec<_> = trace.spans.into_iter().filter(is_ours).collect();
            if now.len() > spans.len() {
                spans = now;
                since = Instant::now();
            }
        }
    }
    Ok(spans)
}

/// Returns the times between successive writes, in seconds.
fn between(spans: &[Span]) -> Vec<f64> {
    let mut writes: Vec<_> = spans.iter().filter(|span| span.name.starts_with("PATCH")).collect();
    writes.sort_by_key(|span| span.start);
    let pairs = writes.windows(2).filter(|pair| pair[0].end <= pair[1].start);
    pairs.map(|pair| (pair[1].start - pair[0].end) as f64 / 1e9).collect()
}
