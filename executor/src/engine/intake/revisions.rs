//! Makes one plan of the revisions to which different clusters go back.

use std::{collections::HashSet, time::Duration};

use switchyard_proto::{
    merge::{Conflict, Merge},
    v1,
};

use super::{Accepted, Error, Intake, bounds, invalid};
use crate::{kubernetes::objects::revisions::RevisionContent, plan::ON_CLUSTER};

const FIELD: &str = "stored.revisions";

/// The revisions that have been read so far.
pub(crate) struct RevisionIntake {
    merge: Merge,
    /// The options on which they agree.
    options: Option<v1::RunOptions>,
}

impl RevisionIntake {
    /// Checks the clusters of the request, before any of them is contacted.
    pub(crate) fn new(stored: &v1::StoredPlan) -> Result<Self, Error> {
        let clusters: Vec<_> =
            stored.revisions.iter().flat_map(|revision| revision.clusters.clone()).collect();
        if HashSet::<_>::from_iter(&clusters).len() < clusters.len() {
            return invalid(FIELD, "a cluster is named twice; each can go back to one revision");
        }
        let header = v1::PlanHeader { clusters, ..Default::default() };
        bounds::check_header(&header)?;
        Ok(Self { merge: Merge::new(header.clusters), options: None })
    }
}

impl Intake {
    /// Adds a revision. `digest` is what its cluster's record says of `content`.
    pub(crate) fn add_revision(
        &mut self,
        revisions: &mut RevisionIntake,
        revision: &v1::StoredRevision,
        digest: &str,
        content: &RevisionContent,
    ) -> Result<(), Error> {
        let held = self.share.held();
        let (header, steps) = self.open(revision, digest, content)?;
        let own = header.options.clone().unwrap_or_default();
        revisions.options = Some(match revisions.options.take() {
            Some(others) => cautious(others, own),
            None => own,
        });
        let added = revisions.merge.add(header, steps).map_err(refusal)?;
        // Only what the earlier revisions do not have stays in memory.
        self.share.give_back(self.share.held() - held);
        Ok(self.share.take(added)?)
    }

    pub(crate) fn take_revisions(
        &mut self,
        stored: &v1::StoredPlan,
        revisions: RevisionIntake,
    ) -> Result<Accepted, Error> {
        let (mut header, steps) = revisions.merge.finish().map_err(refusal)?;
        let app_version = header.options.take().unwrap_or_default().app_version;
        header.options = revisions.options.map(|options| v1::RunOptions { app_version, ..options });
        self.take_decoded(stored, header, steps)
    }
}

fn refusal(conflict: Conflict) -> Error {
    Error::Invalid { field: FIELD.into(), what: conflict.to_string() }
}

/// Returns the options for a run of two revisions. What one cluster was allowed to take or delete
/// is not allowed on another, and no cluster gets less time, fewer checks or a shorter history than
/// it had.
fn cautious(mut one: v1::RunOptions, other: v1::RunOptions) -> v1::RunOptions {
    if one.existing != other.existing {
        let refuses_unmarked =
            [one.existing(), other.existing()].contains(&v1::Existing::RefuseUnmarked);
        one.set_existing(if refuses_unmarked {
            v1::Existing::RefuseUnmarked
        } else {
            v1::Existing::Refuse
        });
    }
    if (one.prune, one.prune_at_most) != (other.prune, other.prune_at_most) {
        one.set_prune(v1::Prune::Report);
    }
    let limits = [one.prune_at_most, other.prune_at_most];
    one.prune_at_most = limits.into_iter().filter(|most| *most > 0).min().unwrap_or_default();
    if one.hooks() != other.hooks() {
        let skips_hooks = [one.hooks(), other.hooks()].contains(&v1::Hooks::Never);
        one.set_hooks(if skips_hooks { v1::Hooks::Never } else { v1::Hooks::OnChange });
    }
    if one.step_timeout != other.step_timeout {
        let length = |timeout: Option<_>| {
            timeout.and_then(|timeout| Duration::try_from(timeout).ok()).unwrap_or(ON_CLUSTER)
        };
        one.step_timeout = length(one.step_timeout).max(length(other.step_timeout)).try_into().ok();
    }
    one.take_over_managers.retain(|manager| other.take_over_managers.contains(manager));
    one.force_conflicts &= other.force_conflicts;
    one.recreate_immutable &= other.recreate_immutable;
    one.allow_prune_all &= other.allow_prune_all;
    one.upgrade_dependencies &= other.upgrade_dependencies;
    one.wait_until_ready |= other.wait_until_ready;
    one.require_ready |= other.require_ready;
    one.keep_crds_in_use |= other.keep_crds_in_use;
    one.create_namespaces |= other.create_namespaces;
    one.fleet_name = one.fleet_name.max(other.fleet_name.clone());
    one.history_max = one.history_max.max(other.history_max);
    one.set_on_failure(one.on_failure().max(other.on_failure()));
    one
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cluster_gets_the_permissions_of_another_or_less_care_than_it_had() {
        let bold = v1::RunOptions {
            existing: v1::Existing::TakeOver.into(),
            prune: v1::Prune::Delete.into(),
            take_over_managers: vec!["helm".into()],
            force_conflicts: true,
            step_timeout: Duration::from_secs(5).try_into().ok(),
            history_max: 1,
            hooks: v1::Hooks::Always.into(),
            ..Default::default()
        };
        let careful = v1::RunOptions {
            existing: v1::Existing::Refuse.into(),
            prune: v1::Prune::Report.into(),
            on_failure: v1::OnFailure::RollBack.into(),
            require_ready: true,
            step_timeout: Duration::from_secs(300).try_into().ok(),
            history_max: 10,
            prune_at_most: 3,
            hooks: v1::Hooks::OnChange.into(),
            ..Default::default()
        };

        assert_eq!(cautious(bold.clone(), careful.clone()), careful);
        assert_eq!(cautious(careful.clone(), bold.clone()), careful);
        assert_eq!(cautious(bold.clone(), bold.clone()), bold);
    }
}
