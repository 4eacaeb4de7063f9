//! What the phases of `diff`, `deploy` and `undeploy` of a project have in common.

use std::{
    cell::{RefCell, RefMut},
    collections::{BTreeSet, HashMap},
};

use switchyard_proto::v1::{self, Hooks, Operation, StoredPlan, follow_up::Action};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use super::{
    others::{OtherDeployment, OtherDeployments},
    prepare::{Online, Prepared, Preparer},
    task::{self, DeploymentTask},
};
use crate::{
    client::{hold::Hold, plan::Plan, run::Method},
    deployment::{
        approval::{Stdin, Terminal},
        origin::Origin,
        session::{Session, check_hold},
        subcommand::Subcommand,
    },
    error::{Error, Exit},
    interrupt::interruptible,
    output::{Format, text},
    project::decide::{
        former::{self, ATTEMPT_LABEL, Former},
        machine::Rules,
        member::{Member, Role},
        order::all_needs,
        ownership::{Counterpart, Likeness},
        records::Records,
    },
    view::{
        changes::MergedChanges,
        project::{DeploymentRow, Ending, Outcome, RecordedRun},
        run::Run,
    },
};

pub(super) struct ProjectContext<'a> {
    pub(super) subcommand: &'a Subcommand,
    pub(super) preparer: &'a Preparer<'a>,
    pub(super) online: Online<'a>,
    /// The tasks of the file, followed by the deployments that have left the file and are to be
    /// undeployed.
    pub(super) tasks: &'a [DeploymentTask],
    /// The tasks as the machine knows them.
    pub(super) members: Vec<Member>,
    /// The needs of each task.
    pub(super) needs: Vec<Vec<usize>>,
    pub(super) rules: Rules,
    /// The clusters of the environment that the command is about.
    pub(super) clusters: &'a [String],
    pub(super) others: OtherDeployments<'a>,
    pub(super) likenesses: &'a HashMap<Counterpart, Likeness>,
    /// The value of [`ATTEMPT_LABEL`], if the command is atomic and has no stages.
    pub(super) attempt: Option<String>,
    pub(super) has_follow_ups: bool,
    /// Whether the command shows what a run without an approval would do.
    pub(super) is_dry_run: bool,
    /// Each task takes its preparation out when it starts. A task that was refused or deferred has
    /// none.
    pub(super) preparations: RefCell<Vec<Option<Prepared<'a>>>>,
    /// The latest plan of each task.
    pub(super) plans: RefCell<Vec<Option<Plan>>>,
    /// Has a row for each task, in the same position.
    pub(super) outcome: RefCell<Outcome>,
    /// The tasks whose runs have only reported the left-overs that are to be pruned.
    pub(super) prunes_later: RefCell<BTreeSet<usize>>,
    /// The tasks that take a release of Helm over.
    pub(super) takeovers: RefCell<BTreeSet<usize>>,
    pub(super) other_deployments: OnceCell<Vec<(String, OtherDeployment)>>,
    pub(super) later_records: OnceCell<Records>,
    /// Whether the user approves the changes.
    pub(super) asks: bool,
}

impl<'a> ProjectContext<'a> {
    pub(super) fn row(&self, position: usize) -> RefMut<'_, DeploymentRow> {
        RefMut::map(self.outcome.borrow_mut(), |outcome| &mut outcome.rows[position])
    }

    pub(super) fn undeploys(&self, position: usize) -> bool {
        self.members[position].role == Role::Undeploy
    }

    /// Reports whether no cluster had a working version of the deployment before this command.
    pub(super) fn is_new(&self, position: usize) -> bool {
        let task = &self.tasks[position];
        let records = task.clusters.iter().map(|name| self.online.records.find(task.place(), name));
        !self.takeovers.borrow().contains(&position)
            && records.map(former::before_command).all(|former| former == Former::Nothing)
    }

    /// Returns the record of a cluster, if the same command has left it so and was killed.
    pub(super) fn left_by_killed_command(
        &self,
        position: usize,
        cluster: &str,
    ) -> Option<&'a v1::Deployment> {
        let record = self.online.records.find(self.tasks[position].place(), cluster)?;
        if former::is_left_by(record, self.attempt.as_ref()?) { Some(record) } else { None }
    }

    /// Returns the clusters of a task without those on which its rollout has not passed.
    pub(super) fn passed_clusters(&self, position: usize) -> Vec<String> {
        let row = self.row(position);
        let mut clusters = self.tasks[position].clusters.clone();
        if let Some(rollout) = &row.rollout {
            clusters.retain(|name| rollout.view.cluster(name).is_some_and(has_passed));
        }
        clusters
    }

    pub(super) fn design_id(&self, position: usize) -> String {
        let plans = self.plans.borrow();
        let design = plans[position].as_ref().and_then(|plan| plan.header.design.as_ref());
        design.map_or(&self.tasks[position].name, |design| &design.id).clone()
    }

    /// Returns the records as they were when the first caller asked. Call this only after the last
    /// deployment has ended.
    pub(super) async fn records_after_deploying(&self) -> Result<&Records, Error> {
        let reading =
            || task::read_records(self.preparer.project, self.clusters, self.online.executor);
        self.later_records.get_or_try_init(reading).await
    }

    /// Returns the options for a run of a revision. It may do what the run of the deployment was
    /// allowed to.
    pub(super) fn options_for_a_revision(
        &self,
        position: usize,
        is_repair: bool,
        prune: v1::Prune,
    ) -> StoredPlan {
        let options = self.tasks[position].options();
        let hooks = if is_repair || options.hooks() == Hooks::Never {
            Hooks::Never
        } else {
            Hooks::OnChange
        };
        let defaults = crate::args::for_current_revision(&options, is_repair);
        StoredPlan {
            // A rollback never inherits the permission, but a prune that was put off does.
            delete_data: is_repair && options.delete_data,
            delete_data_of: if is_repair { options.delete_data_of } else { Vec::new() },
            hooks: hooks.into(),
            prune: prune.into(),
            prune_at_most: Some(0),
            on_failure: v1::OnFailure::Continue.into(),
            history_max: Some(options.history_max),
            step_timeout: options.step_timeout,
            ..self.subcommand.flags.override_defaults(&self.subcommand.apply, defaults)
        }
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
        // An undeploy has none, since the record keeps the labels of a project through it.
        session.labels.extend(task.labels.clone());
        session.labels.extend(self.attempt.clone().map(|attempt| (ATTEMPT_LABEL.into(), attempt)));

        // Nothing has to wait for the pods of a deployment whose needs stay.
        let mut needs = self.needs[position].iter();
        session.has_needs = needs.any(|&need| !self.undeploys(position) || self.undeploys(need));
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

        self.ask_again(position, session, &text::changes_of(now)).await
    }

    /// Asks whether a deployment may make `changes` that its preview has not shown.
    pub(super) async fn ask_again(
        &self,
        position: usize,
        session: &Session<'_>,
        changes: &str,
    ) -> Result<(), Error> {
        let screen = session.screen;
        let asking = async {
            let _turn = screen.turn().await;
            screen
                .note(&text::caution("what it would do is no longer what the preview has shown:"));
            session.show_before_question(changes);
            let question =
                text::rollout::question(&format!("Go on with {}?", self.tasks[position].name));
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
            check_hold(&plan, &hold)?;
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

    /// Has the executor prune after a run or revert it, and adds the new run to the row.
    pub(super) async fn follow_up(
        &self,
        position: usize,
        session: &Session<'_>,
        run_id: String,
        action: Action,
    ) -> Result<Exit, Error> {
        let steps = self.plans.borrow()[position].clone().unwrap_or_default().steps;
        let ran = session.follow_up(v1::FollowUp { run_id, action: Some(action) }, &steps).await;
        let recorded = RecordedRun { steps, events: ran.events };
        let exit = ran.followed.map(|()| recorded.run().exit(session.stop.is_cancelled()));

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

pub(super) fn has_passed(cluster: &v1::RolloutCluster) -> bool {
    !cluster.failed && !cluster.unknown && !cluster.skipped
}
