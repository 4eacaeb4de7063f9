//! Takes the sources of a plan apart by cluster, and puts them together again.

use std::collections::HashMap;

use prost::Message as _;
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

/// Merges the clusters that have equal sources.
pub(crate) fn grouped(by_cluster: Vec<(String, PlanSource)>) -> Vec<PlanSource> {
    let mut sources = Vec::<PlanSource>::new();
    let mut positions = HashMap::new();
    for (cluster, source) in by_cluster {
        let position = *positions.entry(source.encode_to_vec()).or_insert(sources.len());
        if position == sources.len() {
            sources.push(source);
        }
        sources[position].clusters.push(cluster);
    }
    sources
}
