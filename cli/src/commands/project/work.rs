//! What the phases of `diff`, `deploy` and `undeploy` of a project have in common.

use std::cell::{RefCell, RefMut};

use switchyard_proto::v1::{DeploymentState, Operation};
use tokio_util::sync::CancellationToken;

use super::{
    prepare::{Online, Prepared, Preparer},
    task::{self, DeploymentTask},
};
use crate::{
    approval::{Hold, Stdin, Terminal},
    args::Format,
    commands::{deploy::Subcommand, session::Session},
    deployment::origin::Origin,
    error::{Error, Exit},
    interrupt::interruptible,
    model::{
        changes::MergedChanges,
        project::{DeploymentRow, Ending, Outcome, RecordedRun},
        run::Run,
    },
    plan::Plan,
    project::{objects::ObjectOwners, order::all_needs},
    render,
    run::Method,
};

pub(super) struct ProjectContext<'a> {
    pub(super) subcommand: &'a Subcommand,
    pub(super) preparer: &'a Preparer<'a>,
    pub(super) online: Online<'a>,
    /// The tasks of the file, followed by the deployments that have left the file and are to be
    /// undeployed.
    pub(super) tasks: &'a [DeploymentTask],
    /// The needs of each task.
    pub(super) needs: Vec<Vec<usize>>,
    /// Each task takes its preparation out when it starts. A task that was refused or deferred has
    /// none.
    pub(super) preparations: RefCell<Vec<Option<Prepared<'a>>>>,
    pub(super) owners: ObjectOwners,
    /// Has a row for each task, in the same position.
    pub(super) outcome: RefCell<Outcome>,
    pub(super) prunes: RefCell<Vec<Prune>>,
    /// Whether the user approves the changes.
    pub(super) asks: bool,
    pub(super) at_once: usize,
}

/// When the left-overs of a deployment are deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Prune {
    /// In its own run, if at all.
    AsPlanned,
    /// Once all deployments have succeeded.
    Postponed,
}

impl<'a> ProjectContext<'a> {
    pub(super) fn row(&self, position: usize) -> RefMut<'_, DeploymentRow> {
        RefMut::map(self.outcome.borrow_mut(), |outcome| &mut outcome.rows[position])
    }

    pub(super) fn undeploys(&self, position: usize) -> bool {
        self.subcommand.operation() == Operation::Undeploy || self.tasks[position].at.is_none()
    }

    /// Reports whether a cluster had a working version of the deployment before this command.
    pub(super) fn was_installed(&self, position: usize, cluster: &str) -> bool {
        self.online.records.find(self.tasks[position].place(), cluster).is_some_and(|deployment| {
            let has_worked = deployment
                .revisions
                .iter()
                .any(|revision| revision.state() == DeploymentState::Deployed);
            deployment.state() == DeploymentState::Deployed
                || (has_worked && deployment.state() != DeploymentState::Undeployed)
        })
    }

    pub(super) fn is_new(&self, position: usize) -> bool {
        !self.tasks[position].clusters.iter().any(|cluster| self.was_installed(position, cluster))
    }

    pub(super) fn all_needs(&self, position: usize) -> impl Iterator<Item = usize> + use<> {
        all_needs(&self.needs, &[position]).into_iter()
    }

    /// Returns the needs that the command deploys before a task. An undeploy has none.
    pub(super) fn deployed_before(&self, position: usize) -> Vec<usize> {
        if self.undeploys(position) { Vec::new() } else { self.all_needs(position).collect() }
    }

    pub(super) fn session(&self, position: usize, stop: &'a CancellationToken) -> Session<'a> {
        let task = &self.tasks[position];
        let mut session = self.subcommand.session(self.online.executor, &task.screen, stop);
        // The record keeps the labels of a project through an undeploy.
        if !self.undeploys(position) {
            session
                .labels
                .extend(task::owner(self.preparer.project).labels(&task.name, task.depth));
        }
        session
    }

    /// Does a dry run whose events are not shown.
    pub(super) async fn dry_run(
        &self,
        session: &Session<'_>,
        plan: &Plan,
    ) -> Result<RecordedRun, Error> {
        let events = session.preview(plan, Method::Execute, Format::Text).await?;
        Ok(RecordedRun { steps: plan.steps.clone(), events })
    }

    /// Asks about a deployment once more if a dry run now would write anything that the user has
    /// not approved.
    pub(super) async fn confirm(
        &self,
        position: usize,
        session: &Session<'_>,
        now: &Run<'_>,
    ) -> Result<(), Error> {
        let approved =
            self.row(position).preview.as_ref().map(|preview| MergedChanges::of(&preview.run()));
        let approved = approved.unwrap_or_else(|| MergedChanges::of(&Run::default()));
        if !self.asks || approved.cover(&MergedChanges::of(now)) {
            return Ok(());
        }

        let screen = session.screen;
        let asking = async {
            let _turn = screen.turn().await;
            screen.note(&render::caution(
                "what it would do is no longer what the preview has shown:",
            ));
            session.show_before_question(&render::changes_of(now));
            let question =
                render::rollout::question(&format!("Go on with {}?", self.tasks[position].name));
            Terminal::open(Stdin::Free)?.ask(&question, screen).await
        };
        interruptible(session.stop, asking).await
    }

    /// Carries a plan out, adds the run to the row of its deployment, and returns its exit code.
    /// With a `preview`, the plan is made again, and the run is limited to what the preview has
    /// shown.
    pub(super) async fn execute(
        &self,
        position: usize,
        session: &Session<'_>,
        mut origin: Origin<'_>,
        plan: Plan,
        preview: Option<&RecordedRun>,
    ) -> Result<Exit, Error> {
        let seen = preview.map(RecordedRun::run).unwrap_or_default();
        let plan = if preview.is_some() { origin.plan_again().await? } else { plan };
        // The deployments before this one may have changed objects for which its preview has no
        // token, so only a preview that was just repeated has a digest that holds.
        let was_repeated = plan.header.operation() == Operation::Undeploy
            || (plan.deletes() && seen.deletions().next().is_some());
        let hold = match preview {
            None => Hold::Nothing,
            Some(_) if was_repeated && !origin.takes_over() => Hold::to(&seen),
            Some(_) => Hold::to_tokens(&seen),
        };
        if was_repeated && preview.is_some() {
            session.check_hold(&plan, &hold).await?;
        }

        let ran = session.run(&origin, &plan, hold).await;
        let recorded = RecordedRun { steps: plan.steps.clone(), events: ran.events };
        let exit = match ran.followed {
            Ok(()) => Ok(session.end(&origin, &plan, &recorded.run()).await),
            Err(error) => Err(error),
        };

        if !recorded.events.is_empty() {
            self.row(position).runs.push(recorded);
        }
        exit
    }

    /// Ends a deployment that has not started.
    pub(super) fn skip(&self, position: usize, ending: Ending, why: String) {
        let mut row = self.row(position);
        // The refusal of its preparation says more.
        if row.ending != Ending::Refused {
            row.ending = ending;
            row.exit = Exit::Done;
            row.error = None;
            row.notes = Vec::from_iter(Some(why).filter(|why| !why.is_empty()));
        }
        self.tasks[position].screen.end_activity();
    }
}
