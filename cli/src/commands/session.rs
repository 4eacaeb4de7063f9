//! Leads from the plans of a command to their summaries: the previews, the question, and the runs.

use std::io::IsTerminal as _;

use switchyard_proto::v1::{ExecuteResponse, Expectation, Logs, OnFailure, Operation, PlanHeader};
use tokio_util::sync::CancellationToken;

use super::runs::ReportFile;
use crate::{
    approval::{self, Stdin, Terminal},
    args::{Approval, Format, LogFlags},
    connect::Executor,
    deployment::origin::Origin,
    error::{Error, Exit},
    interrupt::interruptible,
    model::{changes::Changes, run::Run},
    plan::Plan,
    render::{self, Live, Screen},
    run::{self, Call, Method, Source},
};

/// What the command does with the plan.
pub(super) enum Mode {
    Compare,
    DryRun,
    Ask(Terminal),
    Run,
}

pub(super) struct Session<'a> {
    pub(super) executor: &'a Executor,
    pub(super) labels: Vec<(String, String)>,
    pub(super) format: Format,
    /// Whether the fields that a run changes are printed.
    pub(super) shows_diff: bool,
    pub(super) logs: LogFlags,
    pub(super) screen: &'a Screen,
    pub(super) stop: &'a CancellationToken,
}

/// One plan of the command. There are several if its clusters have different overrides, or a chart renders differently for them.
struct Part<'a> {
    origin: Origin<'a>,
    plan: Plan,
    report: Option<ReportFile>,
    /// The events of the preview that was approved, if any.
    preview: Vec<ExecuteResponse>,
    withholds_prune: bool,
}

impl Mode {
    pub(super) fn of(approval: &Approval, stdin: Stdin) -> Result<Self, Error> {
        if approval.dry_run {
            Ok(Self::DryRun)
        } else if approval.yes {
            Ok(Self::Run)
        } else {
            Ok(Self::Ask(Terminal::open(stdin)?))
        }
    }

    pub(super) fn only_shows(&self) -> bool {
        matches!(self, Self::Compare | Self::DryRun)
    }
}

impl Session<'_> {
    pub(super) async fn conduct(
        &self,
        origins: Vec<Origin<'_>>,
        report: Option<ReportFile>,
        mode: Mode,
    ) -> Result<Exit, Error> {
        let mut parts = self.plan(origins, report, &mode).await?;
        if parts.len() > 1 {
            let clusters: Vec<_> = parts.iter().map(|part| part.plan.header.clusters.join(", ")).collect();
            let why = parts[0].origin.why_several();
            self.screen.say(&format!("{why}, so each of these has its own run: {}", clusters.join("; ")));
        }
        match mode {
            Mode::Compare => self.show(parts, Method::Compare).await,
            Mode::DryRun => self.show(parts, Method::Execute).await,
            Mode::Ask(terminal) => {
                self.ask(&mut parts, terminal).await?;
                self.execute_in_turn(parts).await
            }
            Mode::Run => self.execute_in_turn(parts).await,
        }
    }

    async fn plan<'a>(
        &self,
        origins: Vec<Origin<'a>>,
        report: Option<ReportFile>,
        mode: &Mode,
    ) -> Result<Vec<Part<'a>>, Error> {
        let dry_run = matches!(mode, Mode::DryRun | Mode::Ask(_));
        // Without a preview, a report or a page of Markdown has no other source for its diffs than the run itself. The executor of
        // an earlier release would refuse a plan that asks for them.
        let wants_diff = matches!(mode, Mode::Run) && (report.is_some() || self.format == Format::Markdown);
        let records_diff =
            self.shows_diff || (wants_diff && self.executor.has_feature("report_diff").await.unwrap_or(false));
        let is_watched = self.format == Format::Text && std::io::stderr().is_terminal();
        let logs = if mode.only_shows() { None } else { self.logs(is_watched).await };
        let reports = match report {
            Some(report) => report.for_runs(origins.len())?,
            None => Vec::new(),
        };
        let mut reports = reports.into_iter();
        let mut parts = Vec::new();
        for mut origin in origins {
            if records_diff {
                origin.record_diff();
            }
            origin.set_logs(logs);
            let plan = interruptible(self.stop, origin.plan(dry_run, self.format == Format::Json, self.screen)).await?;
            parts.push(Part { origin, plan, report: reports.next(), preview: Vec::new(), withholds_prune: false });
        }
        Ok(parts)
    }

    /// Returns what the runs show of the output of hooks and Jobs; `None` for an executor of an earlier release, which would refuse
    /// a plan that says anything about it.
    pub(super) async fn logs(&self, is_watched: bool) -> Option<Logs> {
        if self.executor.is_server() && !self.executor.has_feature("logs").await.unwrap_or(false) {
            if self.logs.logs == Some(true) {
                self.screen.say("--logs has no effect, because the executor is of a release that cannot show logs");
            }
            return None;
        }
        Some(match self.logs.logs {
            Some(true) => Logs::Follow,
            Some(false) => Logs::Never,
            None if is_watched => Logs::Follow,
            None => Logs::AsAnnotated,
        })
    }

    /// Shows the dry run or the comparison of each part.
    async fn show(&self, parts: Vec<Part<'_>>, method: Method) -> Result<Exit, Error> {
        let mut exit = Exit::Done;
        for Part { origin, plan, report, .. } in parts {
            let events = self.preview(&plan, method, self.format).await?;
            let run = Run::read(&plan.steps, &events);
            render::conclude(self.screen, self.format, &run);
            if let Some(report) = report {
                report.write(&run, &Run::default())?;
            }
            exit = exit.max(match method {
                Method::Compare => Changes::of(&run).exit(),
                Method::Execute => origin.after_dry_run(&run, self.screen),
            });
        }
        Ok(exit)
    }

    /// Shows the previews and asks once. Each part then has the plan that was approved.
    async fn ask(&self, parts: &mut [Part<'_>], terminal: Terminal) -> Result<(), Error> {
        let mut to_approve = None;
        for Part { origin, plan, preview, .. } in &mut *parts {
            *preview = self.preview(plan, Method::Execute, Format::Text).await?;
            let run = Run::read(&plan.steps, preview);
            // Nobody may be asked about a preview that went into a file.
            if self.format == Format::Text && std::io::stdout().is_terminal() {
                self.screen.result(&render::changes_of(&run));
            } else {
                self.screen.note(&render::changes_of(&run));
            }
            if to_approve.is_none() && (Changes::of(&run).needs_approval() || origin.takes_over()) {
                to_approve = Some(plan.header.clone());
            }
        }
        if let Some(header) = to_approve {
            let clusters = parts.iter().flat_map(|part| part.plan.header.clusters.clone()).collect();
            let question = render::question(&PlanHeader { clusters, ..header });
            interruptible(self.stop, terminal.ask(&question, self.screen)).await?;
        }
        for part in parts {
            let preview = Run::read(&[], &part.preview);
            self.check_deletions(&part.plan, &preview).await?;
            let approved = part.origin.approved(&preview).await?;
            part.plan = approved.plan;
            part.withholds_prune = approved.withholds_prune;
        }
        Ok(())
    }

    /// Repeats a dry run after the question, and fails if it would now delete something that the user has not seen.
    async fn check_deletions(&self, plan: &Plan, preview: &Run<'_>) -> Result<(), Error> {
        let shown = approval::deletions(preview);
        if shown.is_empty() && plan.header.operation() != Operation::Undeploy {
            return Ok(());
        }
        let again = self.preview(plan, Method::Execute, Format::Text).await?;
        if approval::deletions(&Run::read(&[], &again)).is_subset(&shown) { Ok(()) } else { Err(Error::Outdated) }
    }

    /// Executes one plan after the other, and stops where a single run would.
    async fn execute_in_turn(&self, parts: Vec<Part<'_>>) -> Result<Exit, Error> {
        // The highest exit code so far; `None` until a run has ended.
        let mut exit = None;
        let mut succeeded = Vec::new();
        let mut not_started = Vec::new();
        for part in parts {
            let header = &part.plan.header;
            let clusters = header.clusters.join(", ");
            let on_failure = header.options.as_ref().map(|options| options.on_failure());
            let stops_at_failure = matches!(on_failure, Some(OnFailure::Stop | OnFailure::RollBack));
            if exit.is_some_and(|exit| self.stop.is_cancelled() || (stops_at_failure && exit != Exit::Done)) {
                not_started.push(clusters);
                continue;
            }
            let ended = match self.execute(part).await {
                Ok(ended) => ended,
                Err(error) if exit.is_none() => return Err(error),
                // The exit code of a refusal would claim that nothing was written, although an earlier run has.
                Err(error) => {
                    self.screen.note(&format!("{}: {}", render::remark(&clusters), render::error(&error)));
                    error.exit().max(Exit::Failed)
                }
            };
            if ended == Exit::Done {
                succeeded.push(clusters);
            }
            exit = exit.max(Some(ended));
        }
        let mut exit = exit.unwrap_or(Exit::Done);
        if !not_started.is_empty() {
            self.screen.say(&format!("nothing was started on {}", not_started.join(", ")));
            if self.stop.is_cancelled() {
                exit = Exit::Interrupted;
            }
        }
        if exit != Exit::Done && !succeeded.is_empty() {
            self.screen.say(&format!("the run on {} has succeeded, and stays", succeeded.join(", ")));
        }
        Ok(exit)
    }

    /// Does a dry run or a comparison.
    async fn preview(&self, plan: &Plan, method: Method, format: Format) -> Result<Vec<ExecuteResponse>, Error> {
        let mut live = Live::new(&plan.steps, self.screen).format(format);
        let source = self.source(plan, method, Vec::new());
        run::show(self.executor, source, (self.screen, self.stop), &mut live).await?;
        if self.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(live.finish()) }
    }

    async fn execute(&self, Part { origin, plan, report, preview, withholds_prune }: Part<'_>) -> Result<Exit, Error> {
        let preview = Run::read(&[], &preview);
        let mut expectations = approval::expectations(&preview);
        let has_written = origin.before_run(&mut expectations).await?;
        let mut live = Live::new(&plan.steps, self.screen).format(self.format).diffs(self.shows_diff);
        let source = self.source(&plan, Method::Execute, expectations);
        let followed = run::show(self.executor, source, (self.screen, self.stop), &mut live).await;
        let events = live.finish();
        let run = Run::read(&plan.steps, &events);
        if followed.is_ok() {
            render::conclude(self.screen, self.format, &run);
        }
        // The report is written also for a run whose stream was lost, but that loss is the more important error.
        let written = match report {
            Some(report) if !events.is_empty() => report.write(&run, &preview),
            _ => Ok(()),
        };
        followed.map_err(|error| error.after_adoption(has_written))?;
        written?;
        let exit = origin.after_run(&run, &plan.header, run.exit(self.stop.is_cancelled()), self.screen).await;
        if withholds_prune && exit == Exit::Done {
            self.screen.say("nothing was pruned, because the preview could not; run the command again");
            return Ok(Exit::Failed);
        }
        Ok(exit)
    }

    fn source(&self, plan: &Plan, method: Method, expectations: Vec<Expectation>) -> Source {
        let labels = self.labels.iter().cloned().collect();
        let call = Call { method, parts: plan.parts.clone(), stored: plan.stored.clone(), labels, expectations };
        Source::Start(Box::new(call))
    }
}
