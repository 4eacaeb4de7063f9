//! `diff`, `deploy`, `undeploy` and `test`, and what `rollback` shares with them: from the plan to the summary.

use std::io::IsTerminal as _;

use switchyard_proto::v1::{
    ExecuteResponse, Expectation, Operation, Outcome, PlanHeader, PlanRequest, RunOptions, StoredPlan,
};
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
    store::Need,
};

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
pub(super) enum Origin {
    Files {
        planner: Planner,
        request: PlanRequest,
        is_by_name: bool,
    },
    /// An earlier run, and the header of its plan.
    Run(StoredPlan, PlanHeader),
}

pub(super) struct Session<'a> {
    pub(super) origin: Origin,
    pub(super) executor: &'a Executor,
    pub(super) labels: Vec<(String, String)>,
    pub(super) is_json: bool,
    pub(super) screen: &'a Screen,
    pub(super) stop: &'a CancellationToken,
    pub(super) report: Option<ReportFile>,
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

impl Origin {
    /// Returns the first plan, and shows what the planner has found.
    async fn plan(&mut self, dry_run: bool, is_json: bool, screen: &Screen) -> Result<Plan, Error> {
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
        let files = match operation != Operation::Deploy && input.files.is_empty() {
            true if input.has_name() => Vec::new(),
            true => return Err(Error::Usage(format!("name what to {verb}, with --name or -f"))),
            false => interruptible(stop, super::read(input)).await?,
        };
        let mode = match task {
            Task::Diff => Mode::Compare,
            Task::Test => Mode::Run,
            Task::Deploy(approval) | Task::Undeploy(approval) => {
                Mode::of(&approval, input.files.iter().any(|it| input::is_stdin(it)))?
            }
        };
        let report = flags.report.as_deref().map(ReportFile::prepare).transpose()?;
        let planner = interruptible(stop, connect::planner(input)).await?;
        let need = if matches!(mode, Mode::Compare | Mode::DryRun) { Need::Nothing } else { Need::Record };
        let executor = interruptible(stop, Executor::start(&flags.executor, &input.credentials, need, screen)).await?;
        let ended = async {
            let (clusters, namespace) = executor.destination(input)?;
            executor.connect(&clusters);
            let mut request = input.request(files, clusters, namespace);
            request.set_operation(operation);
            flags.configure(&mut request, apply, remove);
            let origin = Origin::Files { planner, request, is_by_name: input.files.is_empty() };
            let (labels, is_json) = (flags.labels.clone(), flags.output.is_json());
            Session { origin, executor: &executor, labels, is_json, screen, stop, report }.conduct(mode).await
        };
        let ended = ended.await;
        executor.finish(ended).await
    }

    pub(super) async fn conduct(mut self, mode: Mode) -> Result<Exit, Error> {
        let (is_json, dry_run) = (self.is_json, !matches!(mode, Mode::Run | Mode::Compare));
        let plan = interruptible(self.stop, self.origin.plan(dry_run, is_json, self.screen)).await?;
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
        if plan.header.operation() == Operation::Undeploy || !deletions.is_empty() {
            let again = self.preview(&plan, false, false).await?;
            if !approval::deletions(Events(&again)).is_subset(&deletions) {
                return Err(Error::Outdated);
            }
        }
        let (plan, withholds_prune) = self.origin.approved(Events(&preview)).await?;
        let screen = self.screen;
        let exit = self.execute(&plan, &preview, approval::expectations(Events(&preview))).await?;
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
        let is_json = self.is_json;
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
        match self.origin {
            _ if plan.header.operation() == Operation::Test && exit == Exit::Done => {
                return Ok(tested(Events(&events), self.screen));
            }
            Origin::Files { is_by_name: true, .. } if exit == Exit::Done => {
                return Ok(removed_by_name(Events(&events), self.screen));
            }
            Origin::Files { .. } => {}
            Origin::Run(..) => note_left_overs(Events(&events), self.screen),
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
        1 => screen.note("1 object that other runs have added stays; --prune deletes it"),
        count => screen.note(&format!("{count} objects that other runs have added stay; --prune deletes them")),
    }
}

/// Judges a test, which would succeed just as well if the name or the namespace were wrong.
fn tested(events: Events<'_>, screen: &Screen) -> Exit {
    if events.results().next().is_some() {
        return Exit::Done;
    }
    screen.note("no test hook was found; check --name and --namespace, or give the manifests with -f");
    Exit::Failed
}

/// Judges an undeploy without files, which succeeds just as well if the name or the namespace is wrong.
fn removed_by_name(events: Events<'_>, screen: &Screen) -> Exit {
    let is_of_another_copy = |reason: Option<&String>| reason.is_some_and(|it| it == "OTHER_INSTANCE");
    if events.left_overs().next().is_none() {
        if events.results().next().is_none() {
            screen
                .note("nothing is deployed under this name; check --name and --instance. A design with an id needs -f");
        }
    } else if events.left_overs().all(|it| is_of_another_copy(it.kept.as_ref().map(|kept| &kept.reason))) {
        screen.note("nothing was deleted: the objects were deployed with another --namespace");
        return Exit::Failed;
    }
    Exit::Done
}
