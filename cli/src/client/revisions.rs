//! Makes one stored plan of the revisions of several clusters.

use switchyard_proto::v1::{self, DeploymentState};

use super::records;

/// Follows the name of a deployment without any revision.
const KEEPS_NONE: &str = "keeps no revisions; give its files, or deploy them with \
                                     --history-max above 0 (`historyMax` in the API)";

/// The revision that one cluster is to get.
#[derive(Clone, Copy)]
pub(crate) struct ClusterRevision<'a> {
    pub(crate) cluster: &'a str,
    pub(crate) deployment: &'a v1::Deployment,
    pub(crate) revision: &'a v1::Revision,
}

impl<'a> ClusterRevision<'a> {
    /// Chooses the revision that was last applied. The error follows the name of the deployment.
    pub(crate) fn current(
        cluster: &'a str,
        deployment: &'a v1::Deployment,
    ) -> Result<Self, &'static str> {
        match deployment.revisions.iter().find(|revision| revision.number == deployment.revision) {
            _ if deployment.in_progress => {
                Err("has a run in progress; try again when that has ended")
            }
            Some(revision) => Ok(Self { cluster, deployment, revision }),
            None if deployment.revisions.is_empty() => Err(KEEPS_NONE),
            None if is_without_revision(deployment) => Err(
                "keeps no revisions of its current version, since its last run stored none; give \
                 its files, or deploy them with --history-max above 0 (`historyMax` in the API)",
            ),
            None => Err("has no current revision, since an earlier run was partial, unfinished \
                         or reverted, or stored none; give its files"),
        }
    }

    pub(crate) fn was_deployed_in_full(&self) -> bool {
        self.revision.state() == DeploymentState::Deployed
    }
}

/// Reports whether the last run has deployed everything and stored no revision, as a run of the API
/// does by default.
pub(crate) fn is_without_revision(deployment: &v1::Deployment) -> bool {
    deployment.revision == 0
        && deployment.state() == DeploymentState::Deployed
        && !deployment.partial
        && !deployment.in_progress
}

/// Adds the revisions of at least one cluster to `options`. Also returns what is known of the
/// plan's header.
pub(crate) fn plan(
    all: &[ClusterRevision<'_>],
    options: v1::StoredPlan,
) -> (v1::StoredPlan, v1::PlanHeader) {
    let mut groups = Vec::<(ClusterRevision<'_>, Vec<String>)>::new();
    for chosen in all {
        // Equal objects may come from other values, and each cluster gets its own back.
        let is_same = |known: &v1::Revision| {
            known.digest == chosen.revision.digest
                && known.source_digest == chosen.revision.source_digest
        };
        match groups.iter_mut().find(|(first, _)| is_same(first.revision)) {
            Some((_, clusters)) => clusters.push(chosen.cluster.to_owned()),
            None => groups.push((*chosen, vec![chosen.cluster.to_owned()])),
        }
    }
    let ClusterRevision { deployment, revision, .. } = all[0];
    let clusters_differ = groups.len() > 1;
    let version = if clusters_differ { String::new() } else { revision.version.clone() };
    let header = v1::PlanHeader {
        operation: v1::Operation::Deploy.into(),
        design: Some(v1::DesignRef {
            id: deployment.design_id.clone(),
            name: deployment.name.clone(),
            version,
        }),
        clusters: all.iter().map(|chosen| chosen.cluster.to_owned()).collect(),
        clusters_differ,
        instance: deployment.instance.clone(),
        ..Default::default()
    };
    let mut stored = options;
    for (first, clusters) in groups {
        stored.revisions.push(records::stored_revision(
            first.deployment,
            first.revision.number,
            clusters,
        ));
    }
    (stored, header)
}
