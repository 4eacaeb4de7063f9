//! Takes the sources of a plan apart by cluster.

use switchyard_proto::v1::PlanSource;

use super::plan::Plan;

/// Returns the source of each cluster of a plan.
pub(crate) fn by_cluster(plan: &Plan) -> Vec<(String, PlanSource)> {
    plan.header
        .clusters
        .iter()
        .map(|cluster| {
            let source = plan.sources.iter().find(|source| source.clusters.contains(cluster));
            (
                cluster.clone(),
                PlanSource { clusters: Vec::new(), ..source.cloned().unwrap_or_default() },
            )
        })
        .collect()
}
