//! Makes the request for a run of the revisions of several clusters.

use switchyard_proto::v1;
pub(crate) use switchyard_service::revisions::ClusterRevision;
use switchyard_service::revisions::grouped;

use crate::view::flags::text_with_flags;

/// Chooses the revision that was last applied. The error follows the name of the deployment.
pub(crate) fn current<'a>(
    cluster: &'a str,
    deployment: &'a v1::Deployment,
) -> Result<ClusterRevision<'a>, String> {
    ClusterRevision::current(cluster, deployment).map_err(text_with_flags)
}

/// Adds the revisions of at least one cluster to `options`. Also returns what is known of the
/// plan's header.
pub(crate) fn plan(
    all: &[ClusterRevision<'_>],
    options: v1::StoredPlan,
) -> (v1::StoredPlan, v1::PlanHeader) {
    (v1::StoredPlan { revisions: grouped(all), ..options }, header(all))
}

/// Returns what is known of the plan's header for the revisions of at least one cluster.
pub(crate) fn header(all: &[ClusterRevision<'_>]) -> v1::PlanHeader {
    let ClusterRevision { deployment, revision, .. } = all[0];
    let clusters_differ = grouped(all).len() > 1;
    let version = if clusters_differ { String::new() } else { revision.version.clone() };
    v1::PlanHeader {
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
    }
}

/// Names the deployment that a filter has found, so that the executor chooses its revisions.
pub(crate) fn named(filter: &v1::DeploymentFilter, revision: Option<u32>) -> v1::NamedDeployment {
    v1::NamedDeployment {
        name: filter.name.clone(),
        instance: filter.instance.clone().unwrap_or_default(),
        namespace: filter.namespace.clone(),
        clusters: filter.clusters.clone(),
        revision: revision.unwrap_or_default(),
    }
}
