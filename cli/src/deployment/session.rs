//! Leads from the plan of a command to its summary: the preview, the question, and the run.

use std::{cell::RefCell, io::IsTerminal as _};

use switchyard_planner::convert::group_sources;
use switchyard_proto::v1::{ExecuteResponse, FollowUp, Logs, Operation, PlanSource, PlanStep};
use tokio_util::sync::CancellationToken;

use super::{
    approval::{Stdin, Terminal},
    origin::Origin,
};
use crate::{
    args::{Approval, LogFlags},
    client::{
        connect::Executor,
        hold::Hold,
        plan::Plan,
        plan_sources,
        run::{self, EventSource, Method, RunCall},
    },
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{self, Format, Live, Screen, html::file::ReportFile, text},
    view::{changes::MergedChanges, run::Run},
};

/// What the command does with the plan.
pub(crate) enum Mode {
    Compare,
    DryRun,
    Ask(Terminal),
    Run,
}

pub(crate) struct Session<'a> {
    pub(crate) executor: &'a Executor,
    pub(crate) labels: Vec<(String, String)>,
    /// Whether the deployment needs others of its project.
    pub(crate) has_needs: bool,
    /// The value of `--digest`.
    pub(crate) digest: Option<String>,
    pub(crate) format: Format,
    /// Whether the fields that a run changes are printed.
    pub(crate) shows_diff: bool,
    pub(crate) logs: LogFlags,
    pub(crate) screen: &'a Screen,
    pub(crate) stop: &'a CancellationToken,
}

/// What a run records beside its results.
#[derive(Clone, Copy, Default)]
pub(crate) struct Recording {
    diffs: bool,
    logs: Option<Logs>,
}

/// A run that was started, or refused.
pub(crate) struct Ran {
    pub(crate) events: Vec<ExecuteResponse>,
    /// An error if the events end before the summary.
    pub(crate) followed: Result<()>,
}

impl Recording {
    pub(crate) fn apply(self, origin: &mut Origin<'_>) {
        if self.diffs {
            origin.record_diff();
        }
        if let Some(logs) = self.logs {
            origin.set_logs(logs);
        }
    }
}

impl Mode {
    pub(crate) fn of(approval: &Approval, stdin: Stdin) -> Result<Self> {
        if approval.dry_run {
            Ok(Self::DryRun)
        } else if approval.yes || approval.digest.is_some() {
            Ok(Self::Run)
        } else {
            Ok(Self::Ask(Terminal::open(stdin)?))
        }
    }

    /// Returns the terminal, if the user is asked.
    pub(crate) fn terminal(&self) -> Option<&Terminal> {
        if let Self::Ask(terminal) = self { Some(terminal) } else { None }
    }

    pub(crate) fn only_shows(&self) -> bool {
        matches!(self, Self::Compare | Self::DryRun)
    }
}

impl Session<'_> {
    pub(crate) async fn run_to_end(
        &self,
        mut origin: Origin<'_>,
        report: Option<ReportFile>,
        mode: Mode,
    ) -> Result<Exit> {
        self.recording(report.is_some(), &mode).apply(&mut origin);
        let hold = self.hold_of_flag();
        let plan = self.plan(&mut origin, matches!(mode, Mode::DryRun | Mode::Ask(_))).await?;
        match mode {
            Mode::Compare => self.show(&origin, &plan, report, Method::Compare, hold).await,
            Mode::DryRun => self.show(&origin, &plan, report, Method::Execute, hold).await,
            Mode::Ask(terminal) => {
                let preview = self.preview(&plan, Method::Execute).await?;
                let hold =
                    self.ask(&origin, &plan, &Run::read(&plan.steps, &preview), terminal).await?;
                let approved = origin.plan_again().await?;
                self.execute(&origin, &approved, hold, report, &preview).await
            }
            Mode::Run => self.execute(&origin, &plan, hold, report, &[]).await,
        }
    }

    /// Returns what `--digest` holds the run to.
    pub(super) fn hold_of_flag(&self) -> Hold {
        self.digest.clone().map_or(Hold::Nothing, Hold::Digest)
    }

    pub(crate) fn recording(&self, has_report: bool, mode: &Mode) -> Recording {
        // Without a preview, a report or a page of Markdown can get its diffs only from the run
        // itself.
        let wants_diff =
            matches!(mode, Mode::Run) && (has_report || self.format == Format::Markdown);
        let diffs = self.shows_diff || wants_diff;

        let is_watched = self.format == Format::Text && std::io::stderr().is_terminal();
        let logs = if mode.only_shows() { None } else { Some(self.logs(is_watched)) };
        Recording { diffs, logs }
    }

    /// Returns the first plan.
    pub(crate) async fn plan(&self, origin: &mut Origin<'_>, dry_run: bool) -> Result<Plan> {
        let planning = origin.plan(dry_run, self.format == Format::Json, self.screen);
        interruptible(self.stop, planning).await
    }

    /// Returns what the run shows of the output of hooks and Jobs.
    pub(super) fn logs(&self, is_watched: bool) -> Logs {
        match self.logs.logs {
            Some(true) => Logs::Follow,
            Some(false) => Logs::Never,
            None if is_watched => Logs::Follow,
            None => Logs::AsAnnotated,
        }
    }

    /// Shows a dry run or a comparison.
    async fn show(
        &self,
        origin: &Origin<'_>,
        plan: &Plan,
        report: Option<ReportFile>,
        method: Method,
        hold: Hold,
    ) -> Result<Exit> {
        let events = self.held_preview(plan, method, self.format, hold).await?;
        let run = Run::read(&plan.steps, &events);
        output::conclude(self.screen, self.format, &run);

        if let Some(report) = report {
            report.write(&run, &Run::default())?;
        }

        Ok(match method {
            Method::Compare => MergedChanges::of(&run).exit(),
            Method::Execute => origin.after_dry_run(&run, self.screen),
        })
    }

    /// Shows the preview of a plan, asks, and returns what the run is held to.
    async fn ask(
        &self,
        origin: &Origin<'_>,
        plan: &Plan,
        preview: &Run<'_>,
        terminal: Terminal,
    ) -> Result<Hold> {
        self.show_before_question(&text::changes_of(preview));
        let hold = Hold::to(preview);
        check_hold(plan, &hold)?;

        if MergedChanges::of(preview).needs_approval() || origin.takes_over() {
            interruptible(self.stop, terminal.ask(&text::question(&plan.header), self.screen))
                .await?;
        }
        Ok(hold)
    }

    /// Shows a preview where the user sees it. If standard output is a file or a pipe, the preview
    /// goes to standard error, so that nobody approves changes unseen.
    pub(crate) fn show_before_question(&self, preview: &str) {
        if self.format == Format::Text && std::io::stdout().is_terminal() {
            self.screen.result(preview);
        } else {
            self.screen.note(preview);
        }
    }

    /// Does a dry run or a comparison whose events are not printed as JSON or Markdown.
    pub(crate) async fn preview(
        &self,
        plan: &Plan,
        method: Method,
    ) -> Result<Vec<ExecuteResponse>> {
        self.held_preview(plan, method, Format::Text, Hold::Nothing).await
    }

    /// Does the same in any format, and fails if it would not show what an earlier preview has.
    pub(crate) async fn held_preview(
        &self,
        plan: &Plan,
        method: Method,
        format: Format,
        hold: Hold,
    ) -> Result<Vec<ExecuteResponse>> {
        let mut live = Live::new(&plan.steps, self.screen).format(format);
        self.start(self.call(plan, method, hold), &mut live).await?;
        if self.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(live.finish()) }
    }

    /// Runs an approved plan and reports the result. `preview` has the events of the dry run that
    /// was approved, if any.
    async fn execute(
        &self,
        origin: &Origin<'_>,
        plan: &Plan,
        hold: Hold,
        report: Option<ReportFile>,
        preview: &[ExecuteResponse],
    ) -> Result<Exit> {
        let preview = Run::read(&[], preview);
        let Ran { events, followed } = self.run(origin, plan, hold).await;
        let run = Run::read(&plan.steps, &events);

        // The summary of a run without any test would say that it has succeeded.
        let has_tested_nothing =
            plan.header.operation() == Operation::Test && run.results().next().is_none();
        if followed.is_ok() && !(has_tested_nothing && run.exit(false) == Exit::Done) {
            output::conclude(self.screen, self.format, &run);
        }

        // The report is written also for a run whose stream was lost, but that loss is the more
        // important error.
        let written = match report {
            Some(report) if !events.is_empty() => report.write(&run, &preview),
            _ => Ok(()),
        };

        followed?;
        written?;
        Ok(self.end(origin, plan, &run).await)
    }

    /// Carries a plan out, unless it would not do what its preview has shown.
    pub(crate) async fn run(&self, origin: &Origin<'_>, plan: &Plan, hold: Hold) -> Ran {
        let mut live =
            Live::new(&plan.steps, self.screen).format(self.format).diffs(self.shows_diff);
        let following = async {
            origin.before_run()?;
            self.start(self.call(plan, Method::Execute, hold), &mut live).await
        };
        let followed = following.await;
        Ran { events: live.finish(), followed }
    }

    /// Prunes after a run, or reverts it. `steps` are those of its plan.
    pub(crate) async fn follow_up(&self, follow_up: FollowUp, steps: &[PlanStep]) -> Ran {
        let call = RunCall {
            follow_up: Some(follow_up),
            ..self.call(&Plan::default(), Method::Execute, Hold::Nothing)
        };

        let mut live = Live::new(steps, self.screen).format(self.format).diffs(self.shows_diff);
        let followed = self.start(call, &mut live).await;
        Ran { events: live.finish(), followed }
    }

    /// Does what comes after a run, and returns the exit code.
    pub(crate) async fn end(&self, origin: &Origin<'_>, plan: &Plan, run: &Run<'_>) -> Exit {
        let exit = run.exit(self.stop.is_cancelled());
        origin.after_run(run, plan, exit, self.format, self.screen).await
    }

    /// Starts a run, and shows its events to the end.
    async fn start(&self, call: RunCall, live: &mut Live<'_>) -> Result<()> {
        let source = EventSource::Start(Box::new(call));
        show_run(self.executor, source, (self.screen, self.stop), live).await
    }

    /// Returns the sources that are sent with a plan. A revision brings its own.
    pub(super) fn sources(&self, plan: &Plan) -> Vec<PlanSource> {
        if !self.has_needs || plan.stored.is_some() {
            return plan.sources.clone();
        }

        let mut sources = plan_sources::by_cluster(plan);
        for (_, source) in &mut sources {
            source.has_needs = true;
        }
        group_sources(sources)
    }

    fn call(&self, plan: &Plan, method: Method, hold: Hold) -> RunCall {
        let labels = self.labels.iter().cloned().collect();
        let sources = self.sources(plan);
        RunCall {
            follow_up: None,
            method,
            parts: plan.parts.clone(),
            stored: plan.stored.clone(),
            labels,
            hold,
            sources,
        }
    }
}

/// Fails if the run could delete more objects than its preview showed.
pub(crate) fn check_hold(plan: &Plan, hold: &Hold) -> Result<()> {
    let covers_deletions = match hold {
        Hold::Digest(_) => true,
        Hold::Tokens(tokens) => !tokens.is_empty(),
        Hold::Nothing => false,
    };
    if !plan.deletes() || covers_deletions {
        return Ok(());
    }

    Err(Error::Cluster(
        "the preview could not read all objects, so the run might delete more than it has shown; \
         run the command again, or add --yes to go on without a preview"
            .into(),
    ))
}

/// Follows a run to its end, and shows its events.
pub(crate) async fn show_run(
    executor: &Executor,
    source: EventSource,
    (screen, stop): (&Screen, &CancellationToken),
    live: &mut Live<'_>,
) -> Result<()> {
    let live = RefCell::new(live);
    let following =
        run::follow(executor, source, (screen, stop), |event| live.borrow_mut().show(event));
    screen.reminding(following, async || live.borrow().reminder()).await
}
