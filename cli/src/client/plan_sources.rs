//! Takes the sources of a plan apart by cluster.

use switchyard_proto::v1::PlanSource;

use super::plan::Plan;

/// Returns the source of each cluster of a plan.
pub(crate) fn by_cluster(plan: &Plan) -> Vec<(String, PlanSource)> {
    let source_of = |cluster: &String| {
        let shared = plan.sources.iter().find(|source| source.clusters.contains(cluster));
        let mut source = PlanSource { clusters: Vec::new(), ..shared.cloned().unwrap_or_default() };
        source.known_runs.retain(|run| run.cluster == *cluster);
        (cluster.clone(), source)
    };
    plan.header.clusters.iter().map(source_of).collect()
}
