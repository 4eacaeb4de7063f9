//! Checks the files of a request that differ between its clusters, and finds those of each.

use std::collections::HashMap;

use switchyard_proto::v1;
use switchyard_service::{message, message::options::CLUSTERS};

use super::{Mistakes, Unfit};
use crate::{fleet::group_by, problem::quoted};

/// The files of a request that differ between its clusters.
pub(crate) struct FilesByCluster {
    groups: Vec<Vec<v1::File>>,
    /// Positions in `groups`: those that are for all clusters, and the others of each cluster.
    common: Vec<usize>,
    own: HashMap<String, Vec<usize>>,
}

impl FilesByCluster {
    pub(crate) fn new(
        v1::FilesByCluster { groups }: v1::FilesByCluster,
        clusters: &[String],
    ) -> Result<Self, Unfit> {
        let own = clusters.iter().map(|cluster| (cluster.clone(), Vec::new())).collect();
        let mut all = Self { groups: Vec::new(), common: Vec::new(), own };
        let mut mistakes = Mistakes::default();
        for (position, group) in groups.into_iter().enumerate() {
            if group.clusters.is_empty() {
                all.common.push(position);
            }
            for (index, cluster) in group.clusters.iter().enumerate() {
                let field =
                    || format!("design.files_by_cluster.groups[{position}].clusters[{index}]");
                match all.own.get_mut(cluster) {
                    None => mistakes.add(
                        field(),
                        message!("cluster {} is not in {}", quoted(cluster), CLUSTERS),
                    ),
                    Some(own) if own.last() == Some(&position) => {
                        mistakes
                            .add(field(), format!("cluster {} is named twice", quoted(cluster)));
                    }
                    Some(own) => own.push(position),
                }
            }
            all.groups.push(group.files);
        }
        // A plan without files would make a left-over of everything that the cluster has.
        let has_files = |positions: &[usize]| {
            positions.iter().any(|&position| !all.groups[position].is_empty())
        };
        if !has_files(&all.common) {
            for cluster in clusters.iter().filter(|cluster| !has_files(&all.own[*cluster])) {
                let message = message!(
                    "cluster {} gets no file; add one for it, or leave it out of {}",
                    quoted(cluster),
                    CLUSTERS
                );
                mistakes.add("design.files_by_cluster.groups", message);
            }
        }
        mistakes.finish()?;
        Ok(all)
    }

    /// Divides some clusters by their files, and keeps their order.
    pub(crate) fn divide(&self, clusters: &[String]) -> Vec<Vec<String>> {
        group_by(clusters, |cluster| &self.own[cluster])
    }

    pub(crate) fn design_of(&self, cluster: &str) -> v1::Design {
        let mut positions = [&self.common[..], &self.own[cluster]].concat();
        positions.sort_unstable();
        let files =
            positions.into_iter().flat_map(|position| self.groups[position].clone()).collect();
        v1::Design { source: Some(v1::design::Source::Files(v1::Files { files })) }
    }
}
