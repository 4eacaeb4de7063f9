//! Limits the tasks of a project's command to what its environment owns, and says why.

use std::collections::BTreeSet;

use switchyard_proto::v1::{OnFailure, Operation};

use super::{command::ProjectCommand, task::DeploymentTask};
use crate::{
    args,
    deployment::{session::Mode, subcommand::Subcommand},
    error::{Error, Exit, Result},
    project::decide::{
        ownership::{Departure, Holder, Ownership, Removed},
        records::Records,
    },
    view::{names::some_of, project::Outcome},
};

impl ProjectCommand<'_> {
    /// Limits the tasks to what the environment owns, and adds those that `--prune` undeploys.
    /// Returns the other deployments that have left the file.
    pub(super) fn set_scope(
        &self,
        tasks: &mut Vec<DeploymentTask>,
        ownership: &Ownership<'_>,
        mode: &Mode,
        outcome: &mut Outcome,
    ) -> Result<Vec<Removed>> {
        let Subcommand { flags, apply, .. } = self.subcommand;
        for task in tasks.iter_mut() {
            if self.undeploys() {
                release(task, ownership);
            } else {
                claim(task, ownership, apply.takes_ownership(flags));
            }
        }

        let removed = self.removed(ownership, outcome)?;
        let (pruned, left_over): (Vec<_>, _) =
            removed.into_iter().partition(|removed| flags.prune && !removed.may_be_anothers);
        let width = tasks.iter().map(|task| task.name.len()).max().unwrap_or_default();
        tasks.extend(pruned.into_iter().map(|removed| self.task_of_removed(removed, width, mode)));

        if self.project.deletes_data() {
            for task in tasks.iter_mut() {
                permit_deleting_data(task, ownership);
            }
        }
        Ok(left_over)
    }

    /// Returns the deployments that have left the file; none for a part of the project.
    fn removed(&self, ownership: &Ownership<'_>, outcome: &mut Outcome) -> Result<Vec<Removed>> {
        let flags = &self.subcommand.flags;
        if !flags.input.selection().is_whole() {
            return Ok(Vec::new());
        }
        let Ownership { owner, records, .. } = ownership;
        let removed = ownership.removed(&self.clusters, |cluster| self.project.places_on(cluster));
        if !flags.prune {
            return Ok(removed);
        }

        for (cluster, why) in records.unread.iter().chain(&records.limited) {
            let warning = format!(
                "on cluster {cluster}, deployments that have left the file may not be found: {why}"
            );
            self.screen.warn(&warning);
        }
        // A rollout has a budget for clusters that are down.
        if !records.unread.is_empty() && !self.rolls_out {
            outcome.exit_of_project = Exit::Refused;
        }

        let recorded: usize =
            self.clusters.iter().map(|cluster| ownership.own(cluster).count()).sum();
        let keeps_none = recorded
            == removed.iter().map(|deployment| deployment.clusters.len()).sum::<usize>()
            && !removed
                .iter()
                .any(|deployment| deployment.may_be_anothers || self.declares(&deployment.name));
        if keeps_none && recorded > 0 && !flags.allow_prune_all && !self.undeploys() {
            let names = removed.iter().map(|deployment| deployment.name.as_str());
            return Err(Error::Cluster(format!(
                "--prune would undeploy all that project {} has in environment {} ({}), so this \
                 may be the file of another project with that name; if it is not, add \
                 --allow-prune-all",
                owner.project,
                owner.environment,
                some_of(names, 8)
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
    pub(super) fn refusal(&self, task: &DeploymentTask, records: &Records) -> Option<Error> {
        // A rollout has a budget for clusters that are down.
        let unread = task.clusters.iter().find_map(|cluster| records.unread.get_key_value(cluster));
        match unread {
            Some((cluster, why)) if !self.rolls_out || task.at.is_none() => {
                Some(Error::Cluster(format!("cluster {cluster} cannot be read: {why}")))
            }
            _ => task.refusal.clone().map(Error::Cluster),
        }
    }
}

/// Applies the environment's `deleteData` to a task, unless the data is another environment's too.
fn permit_deleting_data(task: &mut DeploymentTask, ownership: &Ownership<'_>) {
    if !task.clusters.iter().any(|cluster| ownership.is_shared(task.place(), cluster)) {
        task.inputs.request.options.get_or_insert_default().delete_data = true;
    }
}

/// Gives a task the labels of its runs, or the reason why it is refused.
fn claim(task: &mut DeploymentTask, ownership: &Ownership<'_>, takes_ownership: bool) {
    let mut shared_with = BTreeSet::new();
    for cluster in &task.clusters {
        match ownership.to_deploy(task.place(), cluster, task.uses_values) {
            Ok(others) => shared_with.extend(others),
            Err(_) if takes_ownership => {}
            Err(holder) => {
                let advice = match holder {
                    Holder::Project { .. } => "rename it, or move it to this project",
                    Holder::Environment(_) => {
                        "the file gives the two different objects, so give each its own `name` or \
                         `namespace`, or move it to this environment"
                    }
                    Holder::Values => {
                        "its objects depend on those values, so put them into its `name` or \
                         `namespace` too, or replace it"
                    }
                };
                task.refusal = Some(format!(
                    "on cluster {cluster}, it belongs to {holder}; {advice} with --take-ownership"
                ));
                break;
            }
        }
    }
    task.labels = ownership.owner.labels(&task.name, task.depth, task.uses_values, &shared_with);
}

/// Narrows a task to the clusters from which it may be undeployed, or gives it the reason why it is
/// refused.
fn release(task: &mut DeploymentTask, ownership: &Ownership<'_>) {
    let mut clusters = Vec::new();
    for cluster in &task.clusters {
        match ownership.to_undeploy(task.place(), cluster) {
            Departure::Remove => clusters.push(cluster.clone()),
            Departure::Refuse(holder) => {
                task.refusal = Some(format!(
                    "on cluster {cluster}, it belongs to {holder}; `switchyard undeploy {} -n {} \
                     --context {cluster}` removes it all the same",
                    task.name, task.namespace
                ));
                return;
            }
            departure => task.departures.push((cluster.clone(), departure)),
        }
    }

    task.inputs.narrow(&clusters);
    task.clusters = clusters;
}

/// Returns the note for a deployment that an undeploy leaves on some clusters.
pub(super) fn note_on_sharing(task: &DeploymentTask) -> Option<String> {
    let (_, first) = task.departures.first()?;
    let holder = match first {
        Departure::Stay(holder) | Departure::Refuse(holder) => holder.to_string(),
        Departure::Leave(_) | Departure::Remove => "another environment".into(),
    };
    let clusters = task.departures.iter().map(|(cluster, _)| cluster);
    Some(format!("it stays on {}, because it also belongs to {holder}", some_of(clusters, 4)))
}
