//! `diff`, `deploy` and `undeploy` of a project: from its file to one preview, one question and one
//! summary.

use std::time::{Duration, Instant};

use switchyard_proto::v1::{OnFailure, Operation, PlanRequest};
use tokio_util::sync::CancellationToken;

use super::{
    prepare::{Online, Preparation, Preparations, Preparer, RenderTarget},
    report,
    task::{self, DeploymentTask, Tasks},
    work::{ProjectContext, Prune},
};
use crate::{
    args::{self, Format},
    commands::{
        deploy::{HISTORY_MAX, SERVER_IS_TOO_OLD, Subcommand, takes_charts},
        rollout::Staged,
        runs::ReportFile,
        session::Mode,
    },
    connect::{self, Executor, Planner},
    deployment::{DeploymentSource, FromHelm},
    error::{Error, Exit},
    interrupt::interruptible,
    model::{
        names::some_of,
        project::{DeploymentRow, Ending, Outcome, ProjectVerb},
    },
    project::{
        Declared, Described, Extent, Project, ProjectFiles, SelectedDeployment,
        objects::Provided,
        records::{Owner, Records, Removed},
    },
    render::{self, Screen},
    run::Method,
    sops::{Sops, WithoutKey},
    store::Need,
};

/// The Lease of a command that was killed expires within this time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(40);
const LOCK_POLL: Duration = Duration::from_secs(1);

struct ProjectCommand<'a> {
    subcommand: &'a Subcommand,
    project: &'a Project<'a>,
    planner: &'a Planner,
    executor: &'a Executor,
    /// The clusters of the environment that the command is about.
    clusters: Vec<String>,
    rolls_out: bool,
    at_once: usize,
    began: Instant,
    screen: &'a Screen,
    stop: &'a CancellationToken,
}

pub(super) async fn run(
    subcommand: &Subcommand,
    flags: &args::ProjectArgs,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit, Error> {
    let began = Instant::now();
    let run = &subcommand.flags;
    let input = &run.input;
    let undeploys = subcommand.operation() == Operation::Undeploy;
    let needs_files = !undeploys || may_have_adapters(input);
    let (extent, without_key) = if needs_files {
        (Extent::All, WithoutKey::Fail)
    } else {
        (Extent::Names, WithoutKey::UsePlaceholders)
    };

    let mut files = ProjectFiles::new(
        flags.file(),
        Sops::new(without_key, screen),
        run.output.is_json(),
        screen,
    );
    let project = interruptible(stop, Project::read(flags, extent, &mut files)).await?;
    project.check_selectors(input.is_strict(), &files)?;
    let mode = subcommand.mode()?;
    let report = run.report.as_deref().map(ReportFile::prepare).transpose()?;

    let planner = interruptible(stop, connect::planner(input)).await?;
    for (feature, is_needed) in
        [("one_plan", needs_files), ("keep_objects", subcommand.remove.keep_objects)]
    {
        if is_needed && !interruptible(stop, planner.has_feature(feature)).await? {
            return Err(Error::Usage(
                "the server of --planner is too old for this; upgrade it, or leave --planner out"
                    .into(),
            ));
        }
    }

    let rolls_out = subcommand.deploys() && project.fleet().has_stages();
    if rolls_out {
        subcommand.check_flags_for_a_rollout(screen)?;
    }

    let webhooks = subcommand.webhooks(rolls_out && !mode.only_shows(), screen);
    let need = if mode.only_shows() { Need::Nothing } else { Need::Record };
    let executor = interruptible(
        stop,
        Executor::start(&run.executor, &input.credentials, need, webhooks, screen),
    )
    .await?;
    if mode.only_shows() {
        executor.keep_connections()
    } else {
        executor.keep_connections_for_writes()
    }

    let working = async {
        let clusters =
            interruptible(stop, task::clusters(&project, &input.contexts, &executor)).await?;
        let at_once = flags.concurrency();
        let command = ProjectCommand {
            subcommand,
            project: &project,
            planner: &planner,
            executor: &executor,
            clusters,
            rolls_out,
            at_once,
            began,
            screen,
            stop,
        };

        let tasks = interruptible(stop, command.read_tasks(&mut files)).await?;
        let outcome = command.run_tasks(tasks, mode, report.is_some()).await?;
        render::conclude_project(screen, run.output.format, &outcome);
        if let Some(file) = report {
            report::write(&outcome, file, &executor, screen).await?;
        }
        Ok(outcome.exit())
    };

    let ended = Box::pin(working).await;
    executor.send_events(screen).await;
    executor.finish(ended).await
}

/// Only an adapter knows how to remove its components, and it needs the design for that.
fn may_have_adapters(input: &args::Input) -> bool {
    input.registry.is_some() || input.planner.is_some()
}

impl ProjectCommand<'_> {
    fn undeploys(&self) -> bool {
        self.subcommand.operation() == Operation::Undeploy
    }

    fn tasks(&self) -> Tasks<'_> {
        let flags = &self.subcommand.flags;
        Tasks { input: &flags.input, screen: self.screen, is_json: flags.output.is_json() }
    }

    /// Reads the input of all deployments. No cluster is contacted.
    async fn read_tasks(&self, files: &mut ProjectFiles<'_>) -> Result<Vec<DeploymentTask>, Error> {
        let Self { project, executor, .. } = self;
        let input = &self.subcommand.flags.input;
        let chosen = project.choose(&input.selection(), &self.clusters)?;
        if let Some(chart) = chosen.iter().find(|selected| selected.declared.has_chart())
            && !self.undeploys()
            && !takes_charts(executor).await?
        {
            return Err(Error::Usage(format!(
                "{} is a chart, and {SERVER_IS_TOO_OLD}",
                chart.declared.name
            )));
        }

        let keeps_revisions = self.subcommand.deploys() && executor.knows("history_max").await;
        let fleet_name = if !self.undeploys() && executor.knows("fleet_name").await {
            project.fleet_name()
        } else {
            None
        };
        let tasks = self
            .tasks()
            .read(
                chosen,
                files,
                async |selected, files| self.describe(selected, files).await,
                |declared, described, request| {
                    self.configure(declared, described, request);
                    let options = request.options.get_or_insert_default();
                    options.fleet_name = fleet_name.clone().unwrap_or_default();
                    if keeps_revisions {
                        let history_max =
                            self.subcommand.apply.history_max.or(described.options.history_max);
                        options.history_max = history_max.unwrap_or(HISTORY_MAX);
                    }
                },
            )
            .await?;

        if !self.undeploys() {
            project.check_vars()?;
        }
        if self.subcommand.apply.is_atomic()
            && self.subcommand.deploys()
            && let Some(task) = tasks.iter().find(|task| keeps_no_former_revision(task))
        {
            let advice = "set `historyMax` and --history-max to at least 2, or leave them out";
            return Err(Error::Usage(format!(
                "--atomic goes back to the former revision, and {} would keep none; {advice}",
                task.name
            )));
        }
        Ok(tasks)
    }

    async fn describe(
        &self,
        selected: &SelectedDeployment<'_>,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Described, Error> {
        let input = &self.subcommand.flags.input;
        let SelectedDeployment { declared, clusters, .. } = selected;
        if self.undeploys() && !(may_have_adapters(input) && declared.has_manifests()) {
            return self.project.describe_by_name(declared, files);
        }
        self.project.describe(declared, clusters, input.chart.reset_values, files).await
    }

    fn configure(&self, declared: &Declared, described: &mut Described, request: &mut PlanRequest) {
        let Subcommand { flags, apply, remove, .. } = self.subcommand;
        request.set_operation(self.subcommand.operation());
        // A project is undeployed in full, whatever its files have now.
        flags.configure(request, apply, remove, self.undeploys());

        let options = request.options.get_or_insert_default();
        described.options.add_to(options);
        options.require_ready |= (declared.is_needed || self.rolls_out) && !self.undeploys();
        options.wait_until_ready &= !options.require_ready;

        if let DeploymentSource::Chart(chart) = &mut described.source {
            chart.helm.clone_from(&flags.executor.helm);
            chart.kubeconfig.clone_from(&flags.executor.kubeconfig);
            chart.from_helm = if apply.from_helm { FromHelm::IfPresent } else { FromHelm::No };
            chart.asks = self.subcommand.asks();
            chart.gives_version = self.subcommand.deploys() && options.app_version.is_empty();
        }
    }

    async fn run_tasks(
        &self,
        mut tasks: Vec<DeploymentTask>,
        mode: Mode,
        has_report: bool,
    ) -> Result<Outcome, Error> {
        let &Self { subcommand, project, planner, executor, screen, stop, .. } = self;
        let input = &subcommand.flags.input;
        let strategy = if self.rolls_out { project.fleet().strategy(&self.clusters) } else { None };
        if !mode.only_shows()
            && let Some(strategy) = &strategy
        {
            interruptible(stop, Staged::check(strategy, &input.contexts, executor)).await?;
        }

        let records = interruptible(stop, self.read_records(&tasks, &mode)).await?;
        let mut outcome = self.outcome(&mode);
        let mut removed = self.removed(&records, &mut outcome)?;
        if subcommand.flags.prune {
            let width = tasks.iter().map(|task| task.name.len()).max().unwrap_or_default();
            tasks.extend(
                removed.drain(..).map(|deployment| self.task_of_removed(deployment, width, &mode)),
            );
        }

        let recording =
            subcommand.session(executor, screen, stop).recording(has_report, &mode).await;
        let dry_run = matches!(mode, Mode::DryRun | Mode::Ask(_));
        let online = Online {
            executor,
            records: &records,
            dry_run,
            recording,
            rolls_out: self.rolls_out,
            stop,
        };
        let preparer = Preparer {
            project,
            planner,
            target: RenderTarget::Clusters(online),
            is_json: subcommand.flags.output.is_json(),
            screen,
        };

        let is_whole =
            input.selection().is_whole() && input.contexts.is_empty() && !self.undeploys();
        let preparing = preparer.all(&tasks, |task| self.refusal(task, &records), is_whole);
        let preparing = screen.reminding(preparing, async || "still preparing the plans".into());
        let Preparations { each, provided, owners } = interruptible(stop, preparing).await?;

        let mut preparations = Vec::new();
        for (task, preparation) in tasks.iter().zip(each) {
            let mut row = row_of(task);
            preparations.push(match preparation {
                Preparation::Refused(error) => {
                    row.fail(error);
                    None
                }
                Preparation::Deferred(error) => {
                    row.error = Some(render::masked(error, screen));
                    row.ending = Ending::Unknown;
                    row.exit = Exit::Indeterminate;
                    row.notes.push(
                        "its chart is rendered again once its needs are deployed, whose objects \
                         it may look up"
                            .into(),
                    );
                    None
                }
                Preparation::Ready(prepared) => Some(*prepared),
            });
            outcome.rows.push(row);
        }
        outcome.rows.extend(removed.into_iter().map(row_of_left_over));

        let work = ProjectContext {
            subcommand,
            preparer: &preparer,
            online,
            tasks: &tasks,
            needs: tasks.iter().map(|task| task.needs.clone()).collect(),
            preparations: preparations.into(),
            owners,
            outcome: outcome.into(),
            prunes: vec![Prune::AsPlanned; tasks.len()].into(),
            asks: matches!(mode, Mode::Ask(_)),
            at_once: self.at_once,
        };

        if dry_run && let Some(strategy) = strategy {
            screen.note(&render::rollout::strategy(&strategy));
        }
        self.work(&work, &provided, mode).await?;
        Ok(Outcome { elapsed: self.began.elapsed(), ..work.outcome.into_inner() })
    }

    async fn work(
        &self,
        work: &ProjectContext<'_>,
        provided: &[Provided],
        mode: Mode,
    ) -> Result<(), Error> {
        let flags = &self.subcommand.flags;
        match mode {
            Mode::Compare => {
                return work.preview_all(provided, Method::Compare, flags.output.format).await;
            }
            Mode::DryRun => {
                return work.preview_all(provided, Method::Execute, flags.output.format).await;
            }
            Mode::Ask(terminal) => {
                work.preview_all(provided, Method::Execute, Format::Text).await?;
                if let Some(question) = self.show_preview(work) {
                    interruptible(self.stop, terminal.ask(&question, self.screen)).await?;
                }
            }
            // Only a preview shows an object that has moved to another deployment, and that a prune
            // would delete.
            Mode::Run if flags.prune && !self.undeploys() => work.find_prunes_to_postpone().await?,
            Mode::Run => {}
        }

        if self.undeploys() {
            work.undeploy_all().await;
        } else if self.subcommand.apply.is_atomic()
            && work.outcome.borrow().rows.iter().any(|row| row.ending == Ending::Refused)
        {
            (0..work.tasks.len())
                .for_each(|position| work.skip(position, Ending::NotStarted, String::new()));
        } else if let Err(error) = work.deploy_all().await {
            self.screen.note(&render::caution(&format!("nothing more is deleted: {error}")));
            work.outcome.borrow_mut().exit_of_project = Exit::Indeterminate;
        }

        let mut outcome = work.outcome.borrow_mut();
        if self.stop.is_cancelled() && (flags.prune || outcome.rows.iter().any(is_cut_short)) {
            outcome.exit_of_project = Exit::Interrupted;
        }
        Ok(())
    }

    /// Returns the question about the preview; `None` if nothing would be written.
    fn show_preview(&self, work: &ProjectContext<'_>) -> Option<String> {
        let mut outcome = work.outcome.borrow_mut();
        let verb = std::mem::replace(&mut outcome.verb, ProjectVerb::DryRun);
        self.subcommand
            .session(self.executor, self.screen, self.stop)
            .show_before_question(&render::project::text(&outcome));
        outcome.verb = verb;

        let takes_over = work
            .preparations
            .borrow()
            .iter()
            .flatten()
            .any(|prepared| prepared.origin.takes_over());
        let needs_approval = takes_over || outcome.rows.iter().any(may_write);
        needs_approval.then(|| render::project::question(&outcome, verb, &self.clusters))
    }

    /// Reads the records. Before a run, it waits for the locks of a command that was killed.
    async fn read_records(&self, tasks: &[DeploymentTask], mode: &Mode) -> Result<Records, Error> {
        let began = Instant::now();
        loop {
            let records = task::read_records(self.project, &self.clusters, self.executor).await?;
            let of_tasks = tasks.iter().flat_map(|task| {
                task.clusters.iter().filter_map(|cluster| records.find(task.place(), cluster))
            });
            let removed = self
                .clusters
                .iter()
                .flat_map(|cluster| records.of_owner(task::owner(self.project), cluster));
            let may_prune =
                self.subcommand.flags.prune && self.subcommand.flags.input.selection().is_whole();
            let locked = of_tasks
                .chain(may_prune.then_some(removed).into_iter().flatten())
                .find(|deployment| deployment.in_progress);
            let Some(locked) = locked else { return Ok(records) };

            // A rollout does not wait for the lock, since it joins the rollout that is in progress.
            if mode.only_shows() || self.rolls_out || began.elapsed() >= LOCK_TIMEOUT {
                return Ok(records);
            }

            self.screen.say_once(&format!(
                "{} is locked by run {}; waiting up to {} seconds, within which the lock of a \
                 command that was killed expires",
                locked.name,
                locked.run_id,
                LOCK_TIMEOUT.as_secs()
            ));
            tokio::time::sleep(LOCK_POLL).await;
        }
    }

    fn outcome(&self, mode: &Mode) -> Outcome {
        let verb = match mode {
            Mode::Compare => ProjectVerb::Diff,
            Mode::DryRun => ProjectVerb::DryRun,
            Mode::Ask(_) | Mode::Run if self.undeploys() => ProjectVerb::Undeploy,
            Mode::Ask(_) | Mode::Run => ProjectVerb::Deploy,
        };
        let project = self.project.name.clone();
        let environment = self.project.environment().to_owned();
        Outcome {
            project,
            environment,
            verb,
            rows: Vec::new(),
            elapsed: Duration::ZERO,
            exit_of_project: Exit::Done,
        }
    }

    /// Returns the deployments that have left the file; none for a part of the project.
    fn removed(&self, records: &Records, outcome: &mut Outcome) -> Result<Vec<Removed>, Error> {
        let flags = &self.subcommand.flags;
        if !flags.input.selection().is_whole() {
            return Ok(Vec::new());
        }
        let removed = task::removed(self.project, &self.clusters, records);
        if !flags.prune {
            return Ok(removed);
        }

        for (cluster, why) in records.unread.iter().chain(&records.limited) {
            let text = format!(
                "on cluster {cluster}, deployments that have left the file may not be found: {why}"
            );
            self.screen.note(&render::caution(&text));
        }
        // A rollout has a budget for clusters that are down.
        if !records.unread.is_empty() && !self.rolls_out {
            outcome.exit_of_project = Exit::Refused;
        }

        let owner = task::owner(self.project);
        let recorded: usize =
            self.clusters.iter().map(|cluster| records.of_owner(owner, cluster).count()).sum();
        let keeps_none = recorded
            == removed.iter().map(|deployment| deployment.clusters.len()).sum::<usize>()
            && !removed.iter().any(|deployment| self.declares(&deployment.name));
        if keeps_none && recorded > 0 && !flags.allow_prune_all && !self.undeploys() {
            let names: Vec<_> = removed.iter().map(|deployment| deployment.name.as_str()).collect();
            return Err(Error::Cluster(format!(
                "--prune would undeploy all that project {} has in environment {} ({}), so this \
                 may be the file of another project with that name; if it is not, add \
                 --allow-prune-all",
                owner.project,
                owner.environment,
                some_of(&names, 8)
            )));
        }
        Ok(removed)
    }

    fn declares(&self, name: &str) -> bool {
        self.project.deployments.iter().any(|declared| declared.name == name)
    }

    fn task_of_removed(&self, removed: Removed, width: usize, mode: &Mode) -> DeploymentTask {
        let Subcommand { flags, remove, .. } = self.subcommand;
        let mut task = self.tasks().removed(removed, width);
        let request = &mut task.inputs.request;
        // A comparison needs no permission to delete, so it is planned as a deployment without
        // objects, to which all objects are left-overs.
        request.set_operation(if matches!(mode, Mode::Compare) {
            Operation::Deploy
        } else {
            Operation::Undeploy
        });
        flags.configure(request, &args::Apply::default(), remove, true);
        request.options.get_or_insert_default().set_on_failure(OnFailure::Continue);
        task
    }

    /// Returns why a deployment is left alone, whatever its plan says.
    fn refusal(&self, task: &DeploymentTask, records: &Records) -> Option<Error> {
        let Subcommand { flags, apply, .. } = self.subcommand;
        let owner = task::owner(self.project);
        for cluster in &task.clusters {
            if let Some(why) = records.unread.get(cluster)
                && (!self.rolls_out || task.at.is_none())
            {
                return Some(Error::Cluster(format!("cluster {cluster} cannot be read: {why}")));
            }
            let Some(other) = records.find(task.place(), cluster).and_then(Owner::of) else {
                continue;
            };
            if other == owner || apply.takes_ownership(flags) {
                continue;
            }

            let whose = format!(
                "on cluster {cluster}, it belongs to project {} in environment {}",
                other.project, other.environment
            );
            if self.undeploys() {
                let advice = format!(
                    "`switchyard undeploy {} -n {} --context {cluster}` removes it all the same",
                    task.name, task.namespace
                );
                return Some(Error::Cluster(format!("{whose}; {advice}")));
            }
            if other.project != owner.project {
                return Some(Error::Cluster(format!(
                    "{whose}; rename it, or move it to this project with --take-ownership"
                )));
            }
            task.screen.note_once(render::caution(&format!(
                "{whose}, and deploying it here replaces that"
            )));
        }
        None
    }
}

fn keeps_no_former_revision(task: &DeploymentTask) -> bool {
    task.inputs.request.options.as_ref().is_some_and(|options| options.history_max < 2)
}

fn is_cut_short(row: &DeploymentRow) -> bool {
    matches!(row.ending, Ending::NotStarted | Ending::RolledBack)
}

fn may_write(row: &DeploymentRow) -> bool {
    !matches!(row.ending, Ending::Unchanged | Ending::Absent | Ending::LeftOver | Ending::Refused)
}

fn row_of(task: &DeploymentTask) -> DeploymentRow {
    DeploymentRow {
        needs: task.needs.clone(),
        has_left_the_file: task.at.is_none(),
        ..DeploymentRow::new(&task.name, &task.namespace, &task.clusters)
    }
}

fn row_of_left_over(Removed { name, namespace, clusters, .. }: Removed) -> DeploymentRow {
    let note =
        format!("the file no longer has it on {}; --prune undeploys it", some_of(&clusters, 4));
    DeploymentRow {
        has_left_the_file: true,
        ending: Ending::LeftOver,
        notes: vec![note],
        ..DeploymentRow::new(&name, &namespace, &clusters)
    }
}
