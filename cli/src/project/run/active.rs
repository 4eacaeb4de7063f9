//! One task of a project's command while the command works on it.

use std::{
    cell::{RefCell, RefMut},
    collections::BTreeSet,
};

use switchyard_proto::v1;

use super::{
    command::ProjectCommand, prepare::Prepared, records::ProjectRecords, task::DeploymentTask,
};
use crate::{
    client::plan::Plan,
    deployment::session::Session,
    error::Exit,
    project::decide::{
        former::{self, ATTEMPT_LABEL, Former},
        member::{Member, Role},
    },
    view::project::{DeploymentRow, Ending},
};

/// Only the work on a task changes its row and its plans. Other tasks may read them meanwhile.
pub(super) struct ActiveTask<'a> {
    pub(super) command: &'a ProjectCommand<'a>,
    pub(super) records: &'a ProjectRecords<'a>,
    pub(super) task: &'a DeploymentTask,
    /// The task as the machine knows it.
    pub(super) member: &'a Member,
    /// The value of [`ATTEMPT_LABEL`], if the command is atomic and has no stages.
    pub(super) attempt: Option<&'a str>,
    /// The positions of all needs that the command deploys before it. An undeploy has none.
    pub(super) deployed_before: BTreeSet<usize>,
    /// Whether its runs tell the executor that it has needs. An undeploy whose needs all stay does
    /// not, since nothing has to wait until its pods are gone.
    pub(super) has_needs: bool,
    pub(super) row: RefCell<DeploymentRow>,
    pub(super) plans: RefCell<TaskPlans<'a>>,
}

/// What has been planned for a task.
pub(super) struct TaskPlans<'a> {
    /// The preparation before the preview, until the task starts. A task that was refused or
    /// deferred has none.
    pub(super) first: Option<Prepared<'a>>,
    pub(super) latest: Option<Plan>,
    /// Whether its run has only reported the left-overs that are to be pruned.
    pub(super) prunes_later: bool,
    /// Whether it takes a release of Helm over.
    pub(super) takes_over: bool,
}

impl<'a> TaskPlans<'a> {
    pub(super) fn new(first: Option<Prepared<'a>>) -> Self {
        Self {
            latest: first.as_ref().map(|prepared| prepared.plan.clone()),
            takes_over: first.as_ref().is_some_and(|prepared| prepared.origin.takes_over()),
            prunes_later: false,
            first,
        }
    }
}

impl<'a> ActiveTask<'a> {
    pub(super) fn row(&self) -> RefMut<'_, DeploymentRow> {
        self.row.borrow_mut()
    }

    pub(super) fn latest_plan(&self) -> Option<Plan> {
        self.plans.borrow().latest.clone()
    }

    pub(super) fn design_id(&self) -> String {
        let plans = self.plans.borrow();
        let design = plans.latest.as_ref().and_then(|plan| plan.header.design.as_ref());
        design.map_or(&self.task.name, |design| &design.id).clone()
    }

    pub(super) fn undeploys(&self) -> bool {
        self.member.role == Role::Undeploy
    }

    /// Reports whether no cluster had a working version of the deployment before this command.
    pub(super) fn is_new(&self) -> bool {
        let place = self.task.place();
        let records = self.task.clusters.iter().map(|name| self.records.before.find(place, name));
        !self.plans.borrow().takes_over
            && records.map(former::before_command).all(|former| former == Former::Nothing)
    }

    /// Returns the record of a cluster, if the same command has left it so and was killed.
    pub(super) fn left_by_killed_command(&self, cluster: &str) -> Option<&'a v1::Deployment> {
        let record = self.records.before.find(self.task.place(), cluster)?;
        if former::is_left_by(record, self.attempt?) { Some(record) } else { None }
    }

    /// Returns its clusters without those on which its rollout has not passed.
    pub(super) fn passed_clusters(&self) -> Vec<String> {
        let mut clusters = self.task.clusters.clone();
        if let Some(rollout) = &self.row().rollout {
            clusters.retain(|name| rollout.view.cluster(name).is_some_and(has_passed));
        }
        clusters
    }

    pub(super) fn session(&self) -> Session<'a> {
        let ProjectCommand { subcommand, executor, stop, .. } = self.command;
        let mut session = subcommand.session(executor, &self.task.screen, stop);
        // An undeploy has no labels of the project, since the record keeps those through it.
        session.labels.extend(self.task.labels.clone());
        session.labels.extend(self.attempt.map(|attempt| (ATTEMPT_LABEL.into(), attempt.into())));
        session.has_needs = self.has_needs;
        session
    }

    /// Ends a deployment that has not started.
    pub(super) fn skip(&self, ending: Ending, why: String) {
        let mut row = self.row();
        // The refusal of its preparation says more.
        if row.ending != Ending::Refused {
            row.ending = ending;
            row.exit = Exit::Done;
            row.error = None;
            row.notes = Vec::from_iter(Some(why).filter(|why| !why.is_empty()));
        }
        self.task.screen.end_activity();
    }
}

pub(super) fn has_passed(cluster: &v1::RolloutCluster) -> bool {
    !cluster.failed && !cluster.unknown && !cluster.skipped
}
