//! `diff`, `deploy` and `undeploy` of a project. Each of its deployments is an ordinary deployment,
//! and the project only orders them and shows them together.
//!
//! [`read`] reads the input of each deployment, and [`prepare`] renders and plans all of them
//! before anything is written. After the [`preview`], the [machine](super::decide::machine) decides
//! what is written, deleted or taken back. [`drive`] hands each of its orders to the module for
//! that job, together with the one [`ActiveTask`] that the job may change.

mod active;
mod apply;
mod approval;
pub(crate) mod command;
mod declared;
mod drive;
mod flags;
mod go_back;
mod kept;
mod members;
mod objects;
mod others;
pub(crate) mod prepare;
mod preview;
mod read;
mod readiness;
mod records;
mod remove;
mod rows;
mod runs;
mod scope;
mod search;
pub(crate) mod task;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, time::Duration};

pub(crate) use self::read::may_have_adapters;
use self::{
    active::{ActiveTask, TaskPlans},
    apply::Deployer,
    command::ProjectCommand,
    declared::DeclarationReader,
    prepare::{Online, Preparation, Preparations, Preparer, RenderTarget},
    preview::Previewer,
    records::ProjectRecords,
    task::DeploymentTask,
};
use super::{
    decide::{
        member::{Member, Role},
        order::all_needs,
    },
    file::ProjectFiles,
};
use crate::{
    deployment::{approval::Terminal, rollout::start::Staged, session::Mode},
    error::{Exit, Result},
    interrupt::interruptible,
    output::text,
    view::project::{DeploymentRow, Ending, Outcome, ProjectVerb},
};

impl ProjectCommand<'_> {
    /// Leads from the files of the project to the outcome of each deployment.
    pub(crate) async fn run(
        &self,
        files: &mut ProjectFiles<'_>,
        mode: Mode,
        has_report: bool,
    ) -> Result<Outcome> {
        let &Self { subcommand, project, planner, executor, rolls_out, screen, stop, .. } = self;
        let mut tasks = interruptible(stop, self.read_tasks(files)).await?;

        let strategy = if rolls_out { project.fleet().strategy(&self.clusters) } else { None };
        if !mode.only_shows()
            && let Some(strategy) = &strategy
        {
            let named = &subcommand.flags.input.contexts;
            interruptible(stop, Staged::check(strategy, named, executor)).await?;
        }

        let records = interruptible(stop, ProjectRecords::read(self)).await?;
        let ownership = records.ownership(&records.before);
        let mut outcome = self.empty_outcome(&mode);
        let left_over = self.set_scope(&mut tasks, &ownership, &mode, &mut outcome)?;
        outcome.rows.extend(left_over.into_iter().map(rows::of_left_over));

        let recording = subcommand.session(executor, screen, stop).recording(has_report, &mode);
        let dry_run = matches!(mode, Mode::DryRun | Mode::Ask(_));
        let online =
            Online { executor, records: &records.before, dry_run, recording, rolls_out, stop };
        let target = RenderTarget::Clusters(online);
        let preparer = Preparer { project, planner, target, is_json: self.is_json(), screen };
        let Preparations { each, provided } = self.prepare(&preparer, &tasks, &records).await?;

        let attempt = self.attempt(&tasks, &records.before);
        let members = self.members(&tasks, &records.before, attempt.as_deref());
        let active = self.activate(&tasks, each, &members, &records, attempt.as_deref());
        let declarations = DeclarationReader::new(self, online, &active);

        if dry_run && let Some(strategy) = strategy {
            screen.note(&text::rollout::strategy(&strategy));
        }
        if !matches!(mode, Mode::Run) {
            let previewer = Previewer {
                command: self,
                mode: &mode,
                preparer: &preparer,
                declarations: &declarations,
                tasks: &active,
                members: &members,
                provided: &provided,
            };
            previewer.preview_all().await?;
        }

        let terminal = mode.terminal();
        if let Some(terminal) = terminal {
            self.ask(terminal, &active, &outcome).await?;
        }
        if !mode.only_shows() {
            let deployer = Deployer { preparer: &preparer, tasks: &active, terminal };
            drive::drive(members.clone(), self.rules(&tasks), &deployer, &declarations, stop).await;

            let is_any_cut_short = active.iter().any(|active| is_cut_short(&active.row()));
            if stop.is_cancelled() && (subcommand.flags.prune || is_any_cut_short) {
                outcome.exit_of_project = Exit::Interrupted;
            }
        }

        outcome.rows.splice(..0, active.iter().map(|active| active.row.take()));
        Ok(Outcome { elapsed: self.began.elapsed(), ..outcome })
    }

    async fn prepare<'p>(
        &self,
        preparer: &Preparer<'p>,
        tasks: &'p [DeploymentTask],
        records: &ProjectRecords<'_>,
    ) -> Result<Preparations<'p>> {
        let input = &self.subcommand.flags.input;
        let is_whole =
            input.selection().is_whole() && input.contexts.is_empty() && !self.undeploys();

        let preparing = preparer.all(tasks, |task| self.refusal(task, &records.before), is_whole);
        let reminder = async || "still preparing the plans".into();
        interruptible(self.stop, self.screen.reminding(preparing, reminder)).await
    }

    /// Gives each task its row and its plans.
    fn activate<'p>(
        &'p self,
        tasks: &'p [DeploymentTask],
        preparations: Vec<Preparation<'p>>,
        members: &'p [Member],
        records: &'p ProjectRecords<'p>,
        attempt: Option<&'p str>,
    ) -> Vec<ActiveTask<'p>> {
        let needs: Vec<_> = tasks.iter().map(|task| task.needs.clone()).collect();

        let mut active = Vec::new();
        for (position, preparation) in preparations.into_iter().enumerate() {
            let task = &tasks[position];
            let deploys = members[position].role == Role::Deploy;
            let (row, prepared) = rows::of_task(task, preparation);

            active.push(ActiveTask {
                command: self,
                records,
                task,
                member: &members[position],
                attempt,
                deployed_before: if deploys {
                    all_needs(&needs, &[position])
                } else {
                    BTreeSet::new()
                },
                has_needs: task
                    .needs
                    .iter()
                    .any(|&need| deploys || members[need].role == Role::Undeploy),
                row: row.into(),
                plans: TaskPlans::new(prepared).into(),
            });
        }
        active
    }

    /// Shows the previews of the `tasks` with the other rows of `outcome`, and asks for approval
    /// unless nothing would be written.
    async fn ask(
        &self,
        terminal: &Terminal,
        tasks: &[ActiveTask<'_>],
        outcome: &Outcome,
    ) -> Result<()> {
        let mut preview = Outcome { verb: ProjectVerb::DryRun, ..outcome.clone() };
        preview.rows.splice(..0, tasks.iter().map(|active| active.row().clone()));
        let session = self.subcommand.session(self.executor, self.screen, self.stop);
        session.show_before_question(&text::project::text(&preview));

        let takes_over = tasks.iter().any(|active| active.plans.borrow().takes_over);
        if !takes_over && !preview.rows.iter().any(may_write) {
            return Ok(());
        }

        let question = text::project::question(&preview, outcome.verb, &self.clusters);
        interruptible(self.stop, terminal.ask(&question, self.screen)).await
    }

    fn empty_outcome(&self, mode: &Mode) -> Outcome {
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

fn is_cut_short(row: &DeploymentRow) -> bool {
    matches!(row.ending, Ending::NotStarted | Ending::RolledBack)
}

fn may_write(row: &DeploymentRow) -> bool {
    !matches!(row.ending, Ending::Unchanged | Ending::Absent | Ending::LeftOver | Ending::Refused)
}
