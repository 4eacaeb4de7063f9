//! What a command may delete, and how it must end. This is judged by the files and by who has
//! deployed what, not by labels or the machine's own findings.

use std::collections::BTreeMap;

use super::{
    command::{DrawnCommand, Fault, Going},
    world::{ENVIRONMENTS, Entry, LiveObject, Place, Tenant},
};
use crate::project::decide::{declarations::ClusterObject, member::Role, records::NamespacedName};

pub(super) fn require(holds: bool, law: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(law()) }
}

impl Going<'_> {
    pub(super) fn check_nobody_else_has(&self, place: &Place) -> Result<(), String> {
        let own = self.command.tenant;
        let Some(record) = self.world.records.get(place) else { return Ok(()) };
        let is_of_environment = |tenant: &Tenant| {
            (tenant.project, tenant.environment) == (own.project, own.environment)
        };
        let is_own = record.tenants.contains(&own)
            || (record.is_common && record.tenants.iter().any(is_of_environment));
        require(is_own, || format!("{place:?} of {:?} is undeployed", record.tenants))?;

        for other in record.tenants.iter().filter(|&&other| other != own) {
            let has_it = if is_of_environment(other) {
                // A preview lives as long as it has a deployment of its own.
                self.world.records.iter().any(|((cluster, ..), record)| {
                    *cluster == place.0 && !record.is_common && record.tenants.contains(other)
                })
            } else {
                self.world.entry_at(*other, place).is_some()
            };
            require(!has_it, || format!("{place:?} is undeployed, and {other:?} has it too"))?;
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, position: usize, object: &ClusterObject) -> Result<(), String> {
        let DrawnCommand { tenant, undeploys, rules, .. } = self.command;
        let is_asked_for = *undeploys
            && self.tasks[position]
                .entry
                .as_ref()
                .is_some_and(|entry| entry.declares(*tenant, object));
        if let Some(declarer) = self.declarer_of(object) {
            require(is_asked_for, || format!("{object} is deleted, and {declarer} declares it"))?;
        }

        let has_no_plan = self
            .world
            .entries(*tenant)
            .any(|entry| self.command.has_fault(&entry.name, Fault::HasNoPlan));
        require(!has_no_plan, || format!("{object} is deleted while a deployment has no plan"))?;
        require(!self.failed_on.contains(&object.cluster), || {
            format!("{object} is deleted after a failure there")
        })?;
        require(rules.prunes || *undeploys, || format!("{object} is deleted without --prune"))?;

        self.deleted += 1;
        let is_within_limit = rules.prune_at_most.is_none_or(|most| self.deleted <= most as usize);
        require(is_within_limit, || format!("{object} is deleted beyond the limit"))?;
        self.world.objects.remove(object);
        Ok(())
    }

    /// Returns a deployment that declares an object, and that the command does not undeploy.
    fn declarer_of(&self, object: &ClusterObject) -> Option<String> {
        let own = self.command.tenant;
        ENVIRONMENTS.into_iter().find_map(|environment| {
            let tenant = Tenant { environment, ..own };
            let is_undeployed = |entry: &Entry| {
                self.command.undeploys
                    && tenant == own
                    && self.tasks.iter().any(|task| task.name == entry.name)
            };
            let mut entries = self.world.entries(tenant);
            let entry =
                entries.find(|entry| !is_undeployed(entry) && entry.declares(tenant, object))?;
            Some(format!("{} of {environment}", entry.name))
        })
    }

    pub(super) fn check_end(
        &self,
        former_objects: &BTreeMap<ClusterObject, LiveObject>,
    ) -> Result<(), String> {
        let DrawnCommand { rules, undeploys, .. } = self.command;
        let deploys =
            (0..self.tasks.len()).filter(|&position| self.members[position].role == Role::Deploy);
        if self.has_failed {
            require(self.deleted == 0 || *undeploys, || "a command that fails has deleted".into())?;
            if !rules.is_atomic || self.members.iter().any(|member| member.is_resumed) {
                return Ok(());
            }

            for (object, former) in former_objects {
                let now = self.world.objects.get(object);
                let is_taken_by_an_install = now.is_some_and(|live| {
                    let (cluster, name, namespace) = &live.owner;
                    let record = self.before.find(NamespacedName { name, namespace }, cluster);
                    record.is_none_or(|record| record.revisions.is_empty())
                });
                require(now == Some(former) || is_taken_by_an_install, || {
                    format!("{object} is not back")
                })?;
            }
            return Ok(());
        }

        for position in deploys {
            let name = &self.tasks[position].name;
            require(self.is_ready(position), || {
                format!("the command succeeds, and {name} is not ready")
            })?;

            let may_keep = self.has_kept || !rules.prunes || self.command.fault.is_some();
            for object in
                self.places(position).iter().flat_map(|place| self.world.held_by(place, true))
            {
                require(may_keep || self.declarer_of(&object).is_some(), || {
                    format!("{object} is not pruned")
                })?;
            }
        }
        Ok(())
    }
}
