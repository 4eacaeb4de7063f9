//! `diff`, `deploy`, `undeploy` and `test`, and what `rollback` shares with them: from the plan to the summary.

use std::io::IsTerminal as _;

use switchyard_proto::v1::{
    ExecuteResponse, Expectation, OnFailure, Operation, Outcome, PlanHeader, PlanRequest, RunOptions, StoredPlan,
};
use tokio_util::sync::CancellationToken;

use super::{
    calls::Calls,
    chart::Rendered,
    fleet::{self, Fleet},
    interruptible,
    rollout::Staged,
    runs::ReportFile,
};
use crate::{
    approval::{self, Terminal},
    args::{self, Apply, Approval, Format, Remove},
    changes::Changes,
    chart::{self, Chart},
    connect::{self, Executor, Planner},
    deployments,
    error::{Error, Exit},
    events::{Events, target_name},
    plan::{self, Plan, Refusal},
    render::{self, Live, Screen},
    run::{self, Call, Source},
    store::Need,
};

const NOT_WITH_A_SERVER: &str = "helm cannot see the clusters of --executor, so a chart would generate its passwords anew; leave out \
                                 --executor, or pipe `helm template` to `-f -` if the chart needs nothing from a cluster";

/// Number of revisions that a cluster keeps unless `--history-max` names another, as with Helm.
const HISTORY_MAX: u32 = 10;

pub(super) enum Task {
    Diff,
    Deploy(Approval),
    Undeploy(Approval),
    Test,
}

/// What the command does with the plan.
pub(super) enum Mode {
    Compare,
    DryRun,
    Ask(Terminal),
    Run,
}

/// Where the plan comes from.
pub(super) enum Origin<'a> {
    Files {
        planner: &'a Planner,
        request: PlanRequest,
        is_by_name: bool,
        chart: Option<Rendered<'a>>,
    },
    /// An earlier run, and the header of its plan.
    Run(StoredPlan, PlanHeader),
}

pub(super) struct Session<'a> {
    pub(super) executor: &'a Executor,
    pub(super) labels: Vec<(String, String)>,
    pub(super) format: Format,
    /// Whether the fields that a run changes are printed.
    pub(super) shows_diff: bool,
    pub(super) screen: &'a Screen,
    pub(super) stop: &'a CancellationToken,
}

/// One plan of the command. There are several if its clusters have different overrides, or a chart renders differently for them.
struct Part<'a> {
    origin: Origin<'a>,
    plan: Plan,
    report: Option<ReportFile>,
    /// The preview that was approved, if any.
    preview: Vec<ExecuteResponse>,
    withholds_prune: bool,
}

impl Mode {
    pub(super) fn of(approval: &Approval, is_stdin_taken: bool) -> Result<Self, Error> {
        Ok(match approval {
            Approval { dry_run: true, .. } => Self::DryRun,
            Approval { yes: true, .. } => Self::Run,
            Approval { .. } => Self::Ask(Terminal::open(is_stdin_taken)?),
        })
    }
}

impl Origin<'_> {
    /// Has the run record the fields that it changes.
    pub(super) fn record_diff(&mut self) {
        match self {
            Self::Files { request, .. } => request.options.get_or_insert_default().report_diff = true,
            Self::Run(stored, _) => stored.report_diff = Some(true),
        }
    }

    /// Returns the first plan, and shows what the planner has found.
    pub(super) async fn plan(&mut self, dry_run: bool, is_json: bool, screen: &Screen) -> Result<Plan, Error> {
        match self {
            Self::Files { planner, request, .. } => {
                request.dry_run = dry_run;
                super::plan(planner, request, is_json, screen).await
            }
            Self::Run(stored, header) => Ok(Plan::stored(StoredPlan { dry_run, ..stored.clone() }, header.clone())),
        }
    }

    /// Returns the plan that follows a preview, and whether it withholds a prune that was asked for.
    async fn approved(&mut self, preview: Events<'_>) -> Result<(Plan, bool), Error> {
        match self {
            Self::Files { planner, request, .. } => {
                let withholds_prune = approval::limit_prune(request.options.get_or_insert_default(), preview);
                request.dry_run = false;
                let plan = plan::plan(planner, std::mem::take(request)).await.map_err(|refusal| match refusal {
                    Refusal::Status(status) => Error::Refused(status),
                    Refusal::Problems(problems) => Error::Problems(problems.len()),
                })?;
                Ok((plan, withholds_prune))
            }
            Self::Run(stored, header) => {
                let mut options =
                    RunOptions { prune: stored.prune, prune_at_most: stored.prune_at_most(), ..RunOptions::default() };
                let withholds_prune = approval::limit_prune(&mut options, preview);
                (stored.prune, stored.prune_at_most) = (options.prune, Some(options.prune_at_most));
                Ok((Plan::stored(stored.clone(), header.clone()), withholds_prune))
            }
        }
    }
}

impl Session<'_> {
    pub(super) async fn run(
        flags: &args::Run,
        (apply, remove): (&Apply, &Remove),
        task: Task,
        screen: &Screen,
        stop: &CancellationToken,
    ) -> Result<Exit, Error> {
        let input = &flags.input;
        let (operation, verb) = match task {
            Task::Diff | Task::Deploy(_) => (Operation::Deploy, "deploy"),
            Task::Undeploy(_) => (Operation::Undeploy, "undeploy"),
            Task::Test => (Operation::Test, "test"),
        };
        let reference = chart::named(input)?;
        let usage = |text: &str| Err(Error::Usage(text.into()));
        let files = match reference {
            Some(_) if !input.has_name() => {
                return usage("name the deployment with --name; the chart sees it as the name of its release");
            }
            Some(_) if flags.executor.url.is_some() => return usage(NOT_WITH_A_SERVER),
            Some(_) => Vec::new(),
            None if apply.from_helm => {
                return usage("--from-helm needs the chart of the release; name it with --chart");
            }
            None if operation == Operation::Deploy || !input.is_empty() => {
                interruptible(stop, super::read(input)).await?
            }
            None if input.has_name() => Vec::new(),
            None => return usage(&format!("name what to {verb}, with --name or -f")),
        };
        let shows_diff = matches!(&task, Task::Deploy(approval) if approval.show_diff);
        let deploys = matches!(task, Task::Deploy(_));
        let mode = match task {
            Task::Diff => Mode::Compare,
            Task::Test => Mode::Run,
            Task::Deploy(approval) | Task::Undeploy(approval) => Mode::of(&approval, input.takes_stdin())?,
        };
        let report = flags.report.as_deref().map(ReportFile::prepare).transpose()?;
        let planner = interruptible(stop, connect::planner(input)).await?;
        let fleet = interruptible(stop, Fleet::read(input, &planner, flags.output.is_json(), screen)).await?;
        let staged = fleet.as_ref().filter(|it| deploys && it.strategy(&[]).is_some());
        if staged.is_some() && apply.from_helm {
            return usage("a rollout cannot give a release back to Helm; use --from-helm without stages first");
        }
        let need =
            if matches!(mode, Mode::Compare | Mode::DryRun) && staged.is_none() { Need::Nothing } else { Need::Record };
        let executor = interruptible(stop, Executor::start(&flags.executor, &input.credentials, need, screen)).await?;
        let ended = async {
            let named = match &fleet {
                Some(fleet) if input.contexts.is_empty() => interruptible(stop, fleet.contexts(&executor)).await?,
                _ => input.contexts.clone(),
            };
            let (clusters, namespace) = executor.destination(&named, input.namespace.as_ref())?;
            // A mistake in a fleet is shown before any of its clusters is contacted.
            if fleet.is_none() {
                executor.connect(&clusters);
            }
            let mut request = input.request(files, clusters, namespace);
            request.set_operation(operation);
            flags.configure(&mut request, apply, remove);
            if input.is_empty() {
                interruptible(stop, deployments::resolve(&executor, &mut request)).await?;
            }
            // An earlier executor would refuse the plan.
            if deploys
                && apply.history_max.is_none()
                && (!executor.is_server() || executor.has_feature("history_max").await.unwrap_or(false))
            {
                request.options.get_or_insert_default().history_max = HISTORY_MAX;
            }
            let (labels, is_json, planner) = (flags.labels.clone(), flags.output.is_json(), &planner);
            let session =
                Session { executor: &executor, labels, format: flags.output.format, shows_diff, screen, stop };
            let mut staged = staged.and_then(|it| it.strategy(&request.clusters)).map(Staged::new);
            if let Some(staged) = &mut staged {
                request = interruptible(stop, staged.narrow(&request, &executor, reference.is_some())).await?;
            }
            let conduct = async |origins, mode| match staged {
                Some(staged) => Box::pin(staged.deploy(&session, origins, report, (mode, input.takes_stdin()))).await,
                None => session.conduct(origins, report, mode).await,
            };
            let Some(reference) = reference else {
                let origin =
                    |(request, _)| Origin::Files { planner, request, is_by_name: input.is_empty(), chart: None };
                return conduct(fleet::variants(fleet.as_ref(), request)?.into_iter().map(origin).collect(), mode)
                    .await;
            };
            let kubeconfig = connect::find_kubeconfig(flags.executor.kubeconfig.as_deref())?;
            let fetch = Chart::fetch(reference, &input.chart, flags.executor.helm.as_deref(), kubeconfig);
            let chart = interruptible(stop, fetch).await?;
            if deploys && apply.app_version.is_none() {
                request.options.get_or_insert_default().app_version = chart.version();
            }
            request.dry_run = matches!(mode, Mode::Compare | Mode::DryRun);
            let calls = Calls { planner, executor: &executor, is_json, screen, stop };
            let origin = |(request, chart)| Origin::Files { planner, request, is_by_name: false, chart: Some(chart) };
            let mut origins = Vec::new();
            for variant in fleet::variants(fleet.as_ref(), request)? {
                let requests = super::chart::requests(calls, (&chart, &input.chart), variant, apply.from_helm);
                origins.extend(interruptible(stop, requests).await?.into_iter().map(origin));
            }
            conduct(origins, mode).await
        };
        let ended = ended.await;
        executor.finish(ended).await
    }

    pub(super) async fn conduct(
        &self,
        origins: Vec<Origin<'_>>,
        report: Option<ReportFile>,
        mode: Mode,
    ) -> Result<Exit, Error> {
        let dry_run = !matches!(mode, Mode::Run | Mode::Compare);
        // Without a preview, a report or a page has no other source for its diffs. An earlier executor would refuse the plan.
        let has_use = matches!(mode, Mode::Run) && (report.is_some() || self.format == Format::Markdown);
        let records_diff =
            self.shows_diff || (has_use && self.executor.has_feature("report_diff").await.unwrap_or(false));
        let mut reports = report.map(|it| it.for_runs(origins.len())).transpose()?.into_iter().flatten();
        let mut parts = Vec::new();
        for mut origin in origins {
            if records_diff {
                origin.record_diff();
            }
            let plan = interruptible(self.stop, origin.plan(dry_run, self.format == Format::Json, self.screen)).await?;
            parts.push(Part { origin, plan, report: reports.next(), preview: Vec::new(), withholds_prune: false });
        }
        if parts.len() > 1 {
            let clusters: Vec<_> = parts.iter().map(|part| part.plan.header.clusters.join(", ")).collect();
            let why = match &parts[0].origin {
                Origin::Files { request, .. } if request.fleet.is_some() => "the clusters of the fleet differ",
                Origin::Files { .. } => "the chart renders differently",
                Origin::Run(..) => "the revisions differ",
            };
            self.screen.say(&format!("{why}, so each of these has its own run: {}", clusters.join("; ")));
        }
        match mode {
            Mode::Ask(terminal) => self.ask(&mut parts, terminal).await?,
            Mode::Run => {}
            Mode::DryRun | Mode::Compare => return self.show(parts, matches!(mode, Mode::Compare)).await,
        }
        self.execute_in_turn(parts).await
    }

    async fn show(&self, parts: Vec<Part<'_>>, compares: bool) -> Result<Exit, Error> {
        let mut exit = Exit::Done;
        for Part { origin, plan, report, .. } in parts {
            let events = self.preview(&plan, compares, self.format).await?;
            render::conclude(self.screen, self.format, &plan.steps, &events);
            report.map(|report| report.write(&plan.steps, &[], &events)).transpose()?;
            exit = exit.max(match compares {
                true => Changes::new(&plan.steps, Events(&events)).exit(),
                false => match (origin, Events(&events).exit(false)) {
                    (Origin::Files { is_by_name: true, .. }, Exit::Done) => {
                        removed_by_name(Events(&events), self.screen)
                    }
                    (_, exit) => exit,
                },
            });
        }
        Ok(exit)
    }

    /// Shows the previews and asks once. Each part then has the plan that was approved.
    async fn ask(&self, parts: &mut [Part<'_>], terminal: Terminal) -> Result<(), Error> {
        for Part { plan, preview, .. } in &mut *parts {
            *preview = self.preview(plan, false, Format::Text).await?;
            let shown = render::changes(&plan.steps, preview);
            // Nobody may be asked about a preview that went into a file.
            match self.format != Format::Text || !std::io::stdout().is_terminal() {
                true => self.screen.note(&shown),
                false => self.screen.result(&shown),
            }
        }
        let needs_approval = |part: &&Part<'_>| {
            Changes::new(&part.plan.steps, Events(&part.preview)).needs_approval()
                || matches!(&part.origin, Origin::Files { chart: Some(chart), .. } if chart.takes_over())
        };
        if let Some(part) = parts.iter().find(needs_approval) {
            let clusters = parts.iter().flat_map(|part| part.plan.header.clusters.clone()).collect();
            let question = render::question(&PlanHeader { clusters, ..part.plan.header.clone() });
            interruptible(self.stop, terminal.ask(&question, self.screen)).await?;
        }
        for Part { origin, plan, preview, withholds_prune, .. } in parts {
            let deletions = approval::deletions(Events(preview));
            if plan.header.operation() == Operation::Undeploy || !deletions.is_empty() {
                let again = self.preview(plan, false, Format::Text).await?;
                if !approval::deletions(Events(&again)).is_subset(&deletions) {
                    return Err(Error::Outdated);
                }
            }
            (*plan, *withholds_prune) = origin.approved(Events(preview)).await?;
        }
        Ok(())
    }

    /// Executes one plan after the other, and stops where a single run would.
    async fn execute_in_turn(&self, parts: Vec<Part<'_>>) -> Result<Exit, Error> {
        let (mut exit, mut succeeded, mut left) = (None, Vec::new(), Vec::new());
        for part in parts {
            let header = &part.plan.header;
            let clusters = header.clusters.join(", ");
            let stops = header
                .options
                .as_ref()
                .is_some_and(|it| matches!(it.on_failure(), OnFailure::Stop | OnFailure::RollBack));
            if exit.is_some_and(|exit| self.stop.is_cancelled() || (stops && exit != Exit::Done)) {
                left.push(clusters);
                continue;
            }
            let ended = match self.execute(part).await {
                Ok(ended) => ended,
                Err(error) if exit.is_none() => return Err(error),
                // The exit code of a refusal would claim that nothing was written.
                Err(error) => {
                    self.screen.note(&format!("{}: {}", render::remark(&clusters), render::error(&error)));
                    error.exit().max(Exit::Failed)
                }
            };
            succeeded.extend((ended == Exit::Done).then_some(clusters));
            exit = exit.max(Some(ended));
        }
        if !left.is_empty() {
            self.screen.say(&format!("nothing was started on {}", left.join(", ")));
            exit = exit.max(self.stop.is_cancelled().then_some(Exit::Interrupted));
        }
        if exit != Some(Exit::Done) && !succeeded.is_empty() {
            self.screen.say(&format!("the run on {} has succeeded, and stays", succeeded.join(", ")));
        }
        Ok(exit.unwrap_or(Exit::Done))
    }

    /// Does a dry run or a comparison.
    async fn preview(&self, plan: &Plan, compares: bool, format: Format) -> Result<Vec<ExecuteResponse>, Error> {
        let mut live = Live::new(&plan.steps, self.screen).format(format);
        let source = self.source(plan, compares, Vec::new());
        run::follow(self.executor, source, (self.screen, self.stop), |event| live.show(event)).await?;
        if self.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(live.finish()) }
    }

    async fn execute(&self, Part { origin, plan, report, preview, withholds_prune }: Part<'_>) -> Result<Exit, Error> {
        let mut expectations = approval::expectations(Events(&preview));
        let has_written = match &origin {
            Origin::Files { chart: Some(chart), .. } => chart.before(&mut expectations).await?,
            _ => false,
        };
        let mut live = Live::new(&plan.steps, self.screen).format(self.format).diffs(self.shows_diff);
        let source = self.source(&plan, false, expectations);
        let ended = run::follow(self.executor, source, (self.screen, self.stop), |event| live.show(event)).await;
        let events = live.finish();
        if ended.is_ok() {
            render::conclude(self.screen, self.format, &plan.steps, &events);
        }
        let report = report.filter(|_| !events.is_empty());
        let written = report.map(|report| report.write(&plan.steps, &preview, &events)).transpose();
        ended.map_err(|error| error.after_adoption(has_written)).and(written)?;
        let (events, operation) = (Events(&events), plan.header.operation());
        let exit = match (origin, events.exit(self.stop.is_cancelled())) {
            (Origin::Files { is_by_name, .. }, Exit::Done) if operation == Operation::Test => {
                tested(events, &plan.header, is_by_name, self.screen)
            }
            (Origin::Files { is_by_name: true, .. }, Exit::Done) => removed_by_name(events, self.screen),
            (Origin::Files { chart: Some(chart), .. }, Exit::Done) if operation == Operation::Deploy => {
                chart.after(events).await
            }
            (Origin::Files { .. }, exit) => exit,
            (Origin::Run(..), exit) => {
                note_left_overs(events, self.screen);
                exit
            }
        };
        if withholds_prune && exit == Exit::Done {
            self.screen.say("nothing was pruned, because the preview could not; run the command again");
            return Ok(Exit::Failed);
        }
        Ok(exit)
    }

    fn source(&self, plan: &Plan, compares: bool, expectations: Vec<Expectation>) -> Source {
        let labels = self.labels.iter().cloned().collect();
        Source::Start(Box::new(Call {
            compares,
            parts: plan.parts.clone(),
            stored: plan.stored.clone(),
            labels,
            expectations,
        }))
    }
}

/// Says that a rollback has not restored the earlier state in full.
fn note_left_overs(events: Events<'_>, screen: &Screen) {
    match events.left_overs().filter(|it| it.outcome() == Outcome::Unspecified && it.kept.is_none()).count() {
        0 => {}
        1 => screen.say("1 object that other runs have added stays; --prune deletes it"),
        count => screen.note(&format!("{count} objects that other runs have added stay; --prune deletes them")),
    }
}

/// Judges a test, which would succeed just as well if the name or the namespace were wrong. Only files can place their tests on some
/// of the clusters.
fn tested(events: Events<'_>, header: &PlanHeader, is_by_name: bool, screen: &Screen) -> Exit {
    let mut untested = header.clusters.clone();
    untested.retain(|cluster| events.results().all(|it| is_by_name && target_name(it) != cluster));
    if untested.is_empty() {
        return Exit::Done;
    }
    let advice = "check --name and --namespace, or give the manifests with -f";
    screen.say(&format!("no test hook was found on {}; {advice}", untested.join(", ")));
    Exit::Failed
}

/// Judges an undeploy without files, which succeeds just as well if the name or the namespace is wrong.
fn removed_by_name(events: Events<'_>, screen: &Screen) -> Exit {
    let is_of_another_copy = |reason: Option<&String>| reason.is_some_and(|it| it == "OTHER_INSTANCE");
    if events.left_overs().next().is_none() {
        if events.results().next().is_none() {
            screen.say("nothing is deployed under this name; `switchyard list` shows what is");
        }
    } else if events.left_overs().all(|it| is_of_another_copy(it.kept.as_ref().map(|kept| &kept.reason))) {
        screen.say("nothing was deleted: the objects were deployed with another --namespace");
        return Exit::Failed;
    }
    Exit::Done
}
