//! Reads the input of a project's deployments, and gives each the options of the command.

use std::collections::BTreeSet;

use switchyard_planner::chart::FromHelm;
use switchyard_proto::v1::PlanRequest;

use super::{command::ProjectCommand, task::DeploymentTask};
use crate::{
    args,
    deployment::subcommand::Subcommand,
    error::{Error, Result},
    input::{deployment_source::DeploymentSource, error::ReadError},
    project::{
        decide::order::{all_needs, reversed},
        file::{Declared, Described, ProjectFiles, SelectedDeployment},
    },
    view::names::some_of,
};

/// Only an adapter knows how to remove its components, and it needs the design for that.
pub(crate) fn may_have_adapters(input: &args::Input) -> bool {
    input.registry.is_some() || input.planner.is_some()
}

impl ProjectCommand<'_> {
    /// Reads the input of all deployments. No cluster is contacted.
    pub(super) async fn read_tasks(
        &self,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Vec<DeploymentTask>> {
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
            self.screen.warn(&format!(
                "`until: applied` has no effect with stages, since the rollout of {} passes a \
                 stage only when it is ready",
                early.declared.name
            ));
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
            self.screen.warn(&format!(
                "what this command undeploys is needed by {}; --with-dependents undeploys that too",
                some_of(&dependents, 8)
            ));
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
            chart.from_helm = if apply.from_helm { FromHelm::IfPresent } else { FromHelm::No };
            chart.gives_version = self.subcommand.deploys() && options.app_version.is_empty();
        }
    }
}

fn keeps_no_former_revision(task: &DeploymentTask) -> bool {
    task.options().history_max < 2
}
