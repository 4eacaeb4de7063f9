//! `diff`, `deploy` and `undeploy`: from the files to the summary.

use std::io::IsTerminal as _;

use switchyard_proto::v1::{ExecuteResponse, Expectation, Operation, PlanRequest};
use tokio_util::sync::CancellationToken;

use super::{interruptible, runs::ReportFile};
use crate::{
    approval::{self, Terminal},
    args::{self, Apply, Approval, Remove},
    changes::Changes,
    connect::{self, Executor, Planner},
    error::{Error, Exit},
    events::Events,
    input,
    plan::{self, Plan, Refusal},
    render::{self, Live, Screen},
    run::{self, Call, Source},
};

pub(super) enum Task {
    Diff,
    Deploy(Approval),
    Undeploy(Approval),
}

/// What the command does with the plan.
enum Mode {
    Compare,
    DryRun,
    Ask(Terminal),
    Run,
}

pub(super) struct Session<'a> {
    flags: &'a args::Run,
    planner: Planner,
    executor: &'a Executor,
    screen: &'a Screen,
    stop: &'a CancellationToken,
    report: Option<ReportFile>,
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
        let undeploys = matches!(task, Task::Undeploy(_));
        let files = match undeploys && input.files.is_empty() {
            true if input.has_name() => Vec::new(),
            true => return Err(Error::Usage("name what to undeploy, with --name or -f".into())),
            false => interruptible(stop, super::read(input)).await?,
        };
        let mode = match task {
            Task::Diff => Mode::Compare,
            Task::Deploy(approval) | Task::Undeploy(approval) => match approval {
                Approval { dry_run: true, .. } => Mode::DryRun,
                Approval { yes: true, .. } => Mode::Run,
                Approval { .. } => Mode::Ask(Terminal::open(input.files.iter().any(|it| input::is_stdin(it)))?),
            },
        };
        let report = flags.report.as_deref().map(ReportFile::prepare).transpose()?;
        let planner = interruptible(stop, connect::planner(input)).await?;
        let executor = interruptible(stop, Executor::start(&flags.executor, &input.tls)).await?;
        let ended = async {
            let (clusters, namespace) = executor.destination(input)?;
            executor.connect(&clusters);
            let mut request = input.request(files, clusters, namespace);
            flags.configure(&mut request, apply, remove);
            request.set_operation(if undeploys { Operation::Undeploy } else { Operation::Deploy });
            request.dry_run = !matches!(mode, Mode::Run | Mode::Compare);
            Session { flags, planner, executor: &executor, screen, stop, report }.conduct(request, mode).await
        };
        let ended = ended.await;
        executor.finish().await;
        ended
    }

    async fn conduct(self, mut request: PlanRequest, mode: Mode) -> Result<Exit, Error> {
        let is_json = self.flags.output.is_json();
        let plan = interruptible(self.stop, super::plan(&self.planner, &request, is_json, self.screen)).await?;
        let terminal = match mode {
            Mode::Ask(terminal) => terminal,
            Mode::Run => return self.execute(&plan, &[], Vec::new()).await,
            Mode::DryRun | Mode::Compare => {
                let compares = matches!(mode, Mode::Compare);
                let events = self.preview(&plan, compares, is_json).await?;
                if !is_json {
                    self.screen.result(&render::changes(&plan.steps, &events));
                }
                self.report.map(|report| report.write(&plan.steps, &[], &events)).transpose()?;
                return Ok(match compares {
                    true => Changes::new(&plan.steps, Events(&events)).exit(),
                    false => Events(&events).exit(false),
                });
            }
        };

        let preview = self.preview(&plan, false, false).await?;
        let shown = render::changes(&plan.steps, &preview);
        // Nobody may be asked about a preview that went into a file.
        match is_json || !std::io::stdout().is_terminal() {
            true => self.screen.note(&shown),
            false => self.screen.result(&shown),
        }
        if Changes::new(&plan.steps, Events(&preview)).needs_approval() {
            interruptible(self.stop, terminal.ask(&render::question(&plan.header), self.screen)).await?;
        }
        let deletions = approval::deletions(Events(&preview));
        if request.operation() == Operation::Undeploy || !deletions.is_empty() {
            let again = self.preview(&plan, false, false).await?;
            if !approval::deletions(Events(&again)).is_subset(&deletions) {
                return Err(Error::Outdated);
            }
        }
        let withholds_prune = approval::limit_prune(request.options.get_or_insert_default(), Events(&preview));
        request.dry_run = false;
        let plan = plan::plan(&self.planner, request).await.map_err(|refusal| match refusal {
            Refusal::Status(status) => Error::Refused(status),
            Refusal::Problems(problems) => Error::Problems(problems.len()),
        })?;
        let screen = self.screen;
        let exit = self.execute(&plan, &preview, approval::expectations(&plan.steps, Events(&preview))).await?;
        if withholds_prune && exit == Exit::Done {
            screen.note("nothing was pruned, because the preview could not; run the command again");
            return Ok(Exit::Failed);
        }
        Ok(exit)
    }

    /// Does a dry run or a comparison.
    async fn preview(&self, plan: &Plan, compares: bool, is_json: bool) -> Result<Vec<ExecuteResponse>, Error> {
        let mut live = Live::new(&plan.steps, self.screen).json(is_json);
        let source = self.source(plan, compares, Vec::new());
        run::follow(self.executor, source, (self.screen, self.stop), |event| live.show(event)).await?;
        if self.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(live.finish()) }
    }

    async fn execute(
        self,
        plan: &Plan,
        preview: &[ExecuteResponse],
        expectations: Vec<Expectation>,
    ) -> Result<Exit, Error> {
        let is_json = self.flags.output.is_json();
        let mut live = Live::new(&plan.steps, self.screen).json(is_json);
        let source = self.source(plan, false, expectations);
        let ended = run::follow(self.executor, source, (self.screen, self.stop), |event| live.show(event)).await;
        let events = live.finish();
        if !is_json && ended.is_ok() {
            self.screen.result(&render::summary(&plan.steps, &events));
        }
        let report = self.report.filter(|_| !events.is_empty());
        let written = report.map(|report| report.write(&plan.steps, preview, &events)).transpose();
        ended.and(written)?;
        let exit = Events(&events).exit(self.stop.is_cancelled());
        if exit == Exit::Done && self.flags.input.files.is_empty() {
            return Ok(removed_by_name(Events(&events), self.screen));
        }
        Ok(exit)
    }

    fn source(&self, plan: &Plan, compares: bool, expectations: Vec<Expectation>) -> Source {
        let labels = self.flags.labels.iter().cloned().collect();
        Source::Start(Call { compares, parts: plan.parts.clone(), labels, expectations })
    }
}

/// Judges an undeploy without files, which succeeds just as well if the name or the namespace is wrong.
fn removed_by_name(events: Events<'_>, screen: &Screen) -> Exit {
    let is_of_another_copy = |reason: Option<&String>| reason.is_some_and(|it| it == "OTHER_INSTANCE");
    if events.left_overs().next().is_none() {
        screen.note("nothing is deployed under this name; check --name and --instance. A design with an id needs -f");
    } else if events.left_overs().all(|it| is_of_another_copy(it.kept.as_ref().map(|kept| &kept.reason))) {
        screen.note("nothing was deleted: the objects were deployed with another --namespace");
        return Exit::Failed;
    }
    Exit::Done
}
