//! `diff`, `deploy` and `undeploy` of a project. Each of its deployments is an ordinary deployment,
//! and the project only orders them and shows them together.
//!
//! [`task`] reads the input of each deployment, and [`prepare`] renders and plans all of them
//! before anything is written. After the preview, the [machine](super::decide::machine) decides
//! what is written, deleted or taken back, and [`drive`] has the executor carry that out.

mod apply;
pub(crate) mod command;
mod declared;
mod delete;
mod drive;
mod flags;
mod go_back;
mod members;
mod objects;
mod others;
pub(crate) mod prepare;
mod preview;
mod readiness;
mod scope;
pub(crate) mod task;
mod work;

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use switchyard_proto::v1::PlanRequest;

use self::{
    command::ProjectCommand,
    objects::Provided,
    others::OtherDeployments,
    prepare::{Online, Preparation, Preparations, Prepared, Preparer, RenderTarget},
    task::DeploymentTask,
    work::ProjectContext,
};
use super::{
    decide::{
        order::{all_needs, reversed},
        ownership::{Ownership, Removed},
    },
    file::{Declared, Described, ProjectFiles, SelectedDeployment},
};
use crate::{
    args,
    client::run::Method,
    deployment::{rollout::start::Staged, session::Mode, subcommand::Subcommand},
    error::{Error, Exit},
    input::{
        deployment_source::{DeploymentSource, FromHelm},
        error::ReadError,
    },
    interrupt::interruptible,
    output::{self, Format, text},
    view::{
        names::some_of,
        project::{DeploymentRow, Ending, Outcome, ProjectVerb},
    },
};

/// Only an adapter knows how to remove its components, and it needs the design for that.
pub(crate) fn may_have_adapters(input: &args::Input) -> bool {
    input.registry.is_some() || input.planner.is_some()
}

impl ProjectCommand<'_> {
    /// Reads the input of all deployments. No cluster is contacted.
    pub(crate) async fn read_tasks(
        &self,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Vec<DeploymentTask>, Error> {
        let project = self.project;
        let input = &self.subcommand.flags.input;
        let chosen = project.choose(&input.selection(), &self.clusters)?;
        self.warn_of_order(&chosen);

        let fleet_name = if self.undeploys() { None } else { project.fleet_name() };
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
                    options.leave_fleet = fleet_name.is_none();
                    if !self.undeploys() {
                        let history_max =
                            self.subcommand.apply.history_max.or(described.options.history_max);
                        options.history_max =
                            history_max.unwrap_or(switchyard_proto::DEFAULT_HISTORY);
                        request.without_revisions = history_max == Some(0);
                    }
                },
            )
            .await?;

        if !self.undeploys() {
            project.check_vars(files)?;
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

    /// Warns if the command cannot keep the order that the file asks for.
    fn warn_of_order(&self, chosen: &[SelectedDeployment<'_>]) {
        let all = &self.project.deployments;
        if self.rolls_out
            && let Some(early) = chosen.iter().find(|selected| selected.declared.is_needed_applied)
        {
            self.screen.note(&text::caution(&format!(
                "`until: applied` has no effect with stages, since the rollout of {} passes a \
                 stage only when it is ready",
                early.declared.name
            )));
        }
        if !self.undeploys() || chosen.len() == all.len() {
            return;
        }

        let names: BTreeSet<_> = chosen.iter().map(|selected| &selected.declared.name).collect();
        let positions: Vec<_> =
            (0..all.len()).filter(|&position| names.contains(&all[position].name)).collect();
        let needs: Vec<_> = all.iter().map(|declared| declared.needs.clone()).collect();
        let dependents: Vec<_> = all_needs(&reversed(&needs), &positions)
            .into_iter()
            .map(|position| &all[position])
            .filter(|declared| !names.contains(&declared.name))
            .filter(|declared| !self.project.clusters_of(declared, &self.clusters).is_empty())
            .map(|declared| &declared.name)
            .collect();
        if !dependents.is_empty() {
            self.screen.note(&text::caution(&format!(
                "what this command undeploys is needed by {}; --with-dependents undeploys that too",
                some_of(&dependents, 8)
            )));
        }
    }

    async fn describe(
        &self,
        selected: &SelectedDeployment<'_>,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Described, ReadError> {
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
        described.options.add_to(options, apply.has_existing(flags));
        options.require_ready |= (declared.is_needed_ready || self.rolls_out) && !self.undeploys();
        options.revertible = apply.is_atomic() && self.has_follow_ups && !self.rolls_out;
        described.is_awaited_later = declared.is_needed_applied && !self.rolls_out;
        options.wait_until_ready &= !options.require_ready && !described.is_awaited_later;

        if let DeploymentSource::Chart(chart) = &mut described.source {
            chart.helm.clone_from(&flags.executor.helm);
            chart.kubeconfig.clone_from(&flags.executor.kubeconfig);
            chart.from_helm = if apply.from_helm { FromHelm::IfPresent } else { FromHelm::No };
            chart.asks = self.subcommand.asks();
            chart.gives_version = self.subcommand.deploys() && options.app_version.is_empty();
        }
    }

    pub(crate) async fn run_tasks(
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

        let records =
            interruptible(stop, task::read_records(project, &self.clusters, executor)).await?;
        let others = OtherDeployments {
            flags: self.flags,
            input,
            planner,
            helm: subcommand.flags.executor.helm.as_deref(),
            kubeconfig: subcommand.flags.executor.kubeconfig.as_deref(),
        };
        let ownership =
            Ownership { owner: project.owner(), records: &records, likenesses: &HashMap::new() };
        let wanted = |cluster: &str| project.places_on(cluster);
        let mut open = ownership.open_questions(&self.clusters, wanted);
        if project.deletes_data() {
            open.extend(ownership.questions_on_sharing(
                &self.clusters,
                &project.environments,
                wanted,
            ));
        }
        let comparing =
            Box::pin(others.likenesses(project.environment(), &project.environments, open));
        let likenesses = stop.run_until_cancelled(comparing).await.ok_or(Error::Interrupted)?;
        let ownership = Ownership { likenesses: &likenesses, ..ownership };

        let mut outcome = self.outcome(&mode);
        let left_over = self.set_scope(&mut tasks, &ownership, &mode, &mut outcome)?;

        let recording = subcommand.session(executor, screen, stop).recording(has_report, &mode);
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
        let Preparations { each, provided } = interruptible(stop, preparing).await?;

        let mut preparations = Vec::new();
        for (task, preparation) in tasks.iter().zip(each) {
            let mut row = row_of(task);
            preparations.push(self.take_preparation(preparation, &mut row));
            outcome.rows.push(row);
        }
        outcome.rows.extend(left_over.into_iter().map(row_of_left_over));

        let prepared = || preparations.iter().map(Option::as_ref);
        let plans: Vec<_> = prepared().map(|prepared| Some(prepared?.plan.clone())).collect();
        let takeovers: BTreeSet<_> = prepared()
            .enumerate()
            .filter(|(_, prepared)| prepared.is_some_and(|prepared| prepared.origin.takes_over()))
            .map(|(position, _)| position)
            .collect();
        let attempt = self.attempt(&tasks, &records);
        let work = ProjectContext {
            subcommand,
            preparer: &preparer,
            online,
            tasks: &tasks,
            members: self.members(&tasks, &records, attempt.as_deref()),
            needs: tasks.iter().map(|task| task.needs.clone()).collect(),
            rules: self.rules(&tasks),
            clusters: &self.clusters,
            others,
            likenesses: &likenesses,
            attempt,
            has_follow_ups: self.has_follow_ups,
            preparations: preparations.into(),
            plans: plans.into(),
            outcome: outcome.into(),
            prunes_later: Default::default(),
            takeovers: takeovers.into(),
            other_deployments: Default::default(),
            later_records: Default::default(),
            asks: matches!(mode, Mode::Ask(_)),
            is_dry_run: matches!(mode, Mode::DryRun),
        };

        if dry_run && let Some(strategy) = strategy {
            screen.note(&text::rollout::strategy(&strategy));
        }
        self.work(&work, &provided, mode).await?;
        Ok(Outcome { elapsed: self.began.elapsed(), ..work.outcome.into_inner() })
    }

    /// Returns the plan of a task, or else ends its row.
    fn take_preparation<'p>(
        &self,
        preparation: Preparation<'p>,
        row: &mut DeploymentRow,
    ) -> Option<Prepared<'p>> {
        match preparation {
            Preparation::Ready(prepared) => return Some(*prepared),
            Preparation::Refused(error) => row.fail(error),
            Preparation::Idle => row.ending = Ending::Shared,
            Preparation::Deferred(error) => {
                row.error = Some(output::masked(error, self.screen));
                row.ending = Ending::Unknown;
                row.exit = Exit::Indeterminate;
                row.notes.push(
                    "its chart is rendered again once its needs are deployed, whose objects it \
                     may look up"
                        .into(),
                );
            }
        }
        None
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
            Mode::Run => {}
        }

        let has_refusal =
            work.outcome.borrow().rows.iter().any(|row| row.ending == Ending::Refused);
        if work.rules.is_atomic && has_refusal {
            (0..work.tasks.len())
                .for_each(|position| work.skip(position, Ending::NotStarted, String::new()));
        } else {
            work.drive().await;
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
            .show_before_question(&text::project::text(&outcome));
        outcome.verb = verb;

        let takes_over = !work.takeovers.borrow().is_empty();
        let needs_approval = takes_over || outcome.rows.iter().any(may_write);
        needs_approval.then(|| text::project::question(&outcome, verb, &self.clusters))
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
}

fn keeps_no_former_revision(task: &DeploymentTask) -> bool {
    task.options().history_max < 2
}

fn is_cut_short(row: &DeploymentRow) -> bool {
    matches!(row.ending, Ending::NotStarted | Ending::RolledBack)
}

fn may_write(row: &DeploymentRow) -> bool {
    !matches!(row.ending, Ending::Unchanged | Ending::Absent | Ending::LeftOver | Ending::Refused)
}

fn row_of(task: &DeploymentTask) -> DeploymentRow {
    let shared = task.departures.iter().map(|(cluster, _)| cluster.clone());
    let clusters = if task.clusters.is_empty() { shared.collect() } else { task.clusters.clone() };
    DeploymentRow {
        needs: task.needs.clone(),
        has_left_the_file: task.at.is_none(),
        notes: Vec::from_iter(scope::note_on_sharing(task)),
        ..DeploymentRow::new(&task.name, &task.namespace, &clusters)
    }
}

fn row_of_left_over(removed: Removed) -> DeploymentRow {
    let Removed { name, namespace, clusters, may_be_anothers, .. } = removed;
    let note = if may_be_anothers {
        format!(
            "an earlier release has deployed it, perhaps with other variables, so --prune leaves \
             it; `switchyard undeploy {name} -n {namespace} --context {}` removes it",
            clusters.join(",")
        )
    } else {
        format!("the file no longer has it on {}; --prune undeploys it", some_of(&clusters, 4))
    };
    DeploymentRow {
        has_left_the_file: true,
        ending: Ending::LeftOver,
        notes: vec![note],
        ..DeploymentRow::new(&name, &namespace, &clusters)
    }
}
