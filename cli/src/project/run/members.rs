//! Describes a project's command and its tasks as the machine takes them.

use std::time::SystemTime;

use switchyard_service::digest;

use super::{command::ProjectCommand, task::DeploymentTask};
use crate::{
    deployment::subcommand::Subcommand,
    project::decide::{
        former,
        machine::Rules,
        member::{Member, Role},
        records::Records,
        schedule::ProjectFailurePolicy,
    },
};

impl ProjectCommand<'_> {
    pub(super) fn rules(&self, tasks: &[DeploymentTask]) -> Rules {
        let Subcommand { flags, apply, .. } = self.subcommand;
        let stops = (apply.is_atomic() || flags.stops_on_failure()) && !self.rolls_out;
        Rules {
            at_once: self.flags.concurrency(),
            on_failure: if stops {
                ProjectFailurePolicy::Stop
            } else {
                ProjectFailurePolicy::Continue
            },
            is_atomic: apply.is_atomic(),
            prunes: flags.prune,
            prune_at_most: flags.prune_at_most,
            are_runs_complete: !self.rolls_out
                && tasks.iter().all(|task| !task.must_be_ready || task.options().require_ready),
        }
    }

    /// Returns the label of an atomic command: that of the same command if it was killed, or else a
    /// new one. A rollout needs none, since its store knows how far it has got.
    pub(super) fn attempt(&self, tasks: &[DeploymentTask], records: &Records) -> Option<String> {
        if !self.subcommand.deploys() || !self.subcommand.apply.is_atomic() || self.rolls_out {
            return None;
        }

        let mut inputs = Vec::new();
        let mut found = Vec::new();
        for task in tasks.iter().filter(|task| task.at.is_some()) {
            let mut digests = task.inputs.digests_by_cluster();
            digests.sort();
            for (cluster, digest) in digests {
                found.push(records.find(task.place(), &cluster));
                inputs.push(digest::of([task.name.as_bytes(), cluster.as_bytes(), &digest]));
            }
        }

        let input = digest::short(digest::of(inputs));
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Some(match former::unfinished_attempt(&found, &input, now) {
            Some(attempt) => attempt.to_owned(),
            None => format!("{input}-{}", uuid::Uuid::new_v4().simple()),
        })
    }

    pub(super) fn members(
        &self,
        tasks: &[DeploymentTask],
        records: &Records,
        attempt: Option<&str>,
    ) -> Vec<Member> {
        let mut members = Vec::new();
        for task in tasks {
            // What a deployment has needed is not known once it has left the file.
            let may_have_needed = (0..tasks.len())
                .filter(|&other| tasks[other].at.is_some() || tasks[other].depth < task.depth);
            let is_in_file = task.at.is_some();
            let mut found =
                task.clusters.iter().filter_map(|name| records.find(task.place(), name));

            members.push(Member {
                clusters: task.clusters.clone(),
                needs: if is_in_file { task.needs.clone() } else { may_have_needed.collect() },
                ready_needs: task.ready_needs.clone(),
                role: if is_in_file && !self.undeploys() { Role::Deploy } else { Role::Undeploy },
                must_be_ready: task.must_be_ready && !self.undeploys(),
                is_resumed: is_in_file
                    && attempt.is_some_and(|attempt| {
                        found.any(|record| former::is_left_by(record, attempt))
                    }),
            });
        }
        members
    }
}
