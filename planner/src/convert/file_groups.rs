//! Combines the files and the sources of several clusters, so that equal ones appear once. Pure.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use switchyard_proto::v1::{self, FileGroup, PlanRequest, PlanSource, design::Source};

/// Returns the design that gives each cluster its files, in their order. Each of the `sets` must
/// name at least one cluster.
pub fn design_of_groups(mut sets: Vec<FileGroup>) -> v1::Design {
    if sets.iter().all(|set| set.files == sets[0].files) {
        let files = sets.pop().map(|only| only.files).unwrap_or_default();
        return v1::Design { source: Some(Source::Files(v1::Files { files })) };
    }

    let mut groups = Vec::<FileGroup>::new();
    let most_files = sets.iter().map(|set| set.files.len()).max().unwrap_or_default();
    for position in 0..most_files {
        let mut group_of_file = HashMap::new();
        for FileGroup { clusters, files } in &sets {
            let Some(file) = files.get(position) else { continue };
            let group = *group_of_file.entry(file).or_insert(groups.len());
            if group == groups.len() {
                groups.push(FileGroup { clusters: Vec::new(), files: vec![file.clone()] });
            }
            groups[group].clusters.extend_from_slice(clusters);
        }
    }

    name_by_cluster(&mut groups);
    let cluster_count: usize = sets.iter().map(|set| set.clusters.len()).sum();
    for group in groups.iter_mut().filter(|group| group.clusters.len() == cluster_count) {
        group.clusters.clear();
    }
    v1::Design { source: Some(Source::FilesByCluster(v1::FilesByCluster { groups })) }
}

/// Adds a cluster to the names of files that differ, so that a problem says where it is and shows
/// the right line.
fn name_by_cluster(groups: &mut [FileGroup]) {
    let mut contents = HashMap::new();
    let mut differing = HashSet::new();
    for file in groups.iter().flat_map(|group| &group.files) {
        if *contents.entry(&file.name).or_insert(&file.content) != &file.content {
            differing.insert(file.name.clone());
        }
    }

    for FileGroup { clusters, files } in groups {
        for file in files.iter_mut().filter(|file| differing.contains(&file.name)) {
            file.name = format!("{} for {}", file.name, clusters[0]);
        }
    }
}

/// Leaves out the files that only other clusters than these get.
pub fn narrow_design(design: &mut v1::Design, clusters: &[String]) {
    let Some(Source::FilesByCluster(files)) = &mut design.source else { return };
    files.groups.retain_mut(|group| {
        let is_for_all = group.clusters.is_empty();
        group.clusters.retain(|cluster| clusters.contains(cluster));
        is_for_all || !group.clusters.is_empty()
    });
}

/// Returns a copy of a request with other files.
pub fn with_files(request: &PlanRequest, files: Vec<v1::File>) -> PlanRequest {
    let design = v1::Design { source: Some(Source::Files(v1::Files { files })) };
    PlanRequest { design: Some(design), ..request.clone() }
}

/// Merges the clusters whose sources are equal, apart from their last runs.
pub fn group_sources(by_cluster: Vec<(String, PlanSource)>) -> Vec<PlanSource> {
    let mut sources = Vec::<PlanSource>::new();
    let mut positions = HashMap::new();
    for (cluster, mut source) in by_cluster {
        let known_runs = std::mem::take(&mut source.known_runs);
        let position = *positions.entry(source.encode_to_vec()).or_insert(sources.len());
        if position == sources.len() {
            sources.push(source);
        }

        sources[position].clusters.push(cluster);
        sources[position].known_runs.extend(known_runs);
    }
    sources
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{File, KnownRun};

    use super::*;

    fn of(cluster: &str, files: &[(&str, &'static str)]) -> FileGroup {
        let file = |&(name, content): &(&str, &'static str)| File {
            name: name.into(),
            content: content.into(),
            ..File::default()
        };
        FileGroup { clusters: vec![cluster.into()], files: files.iter().map(file).collect() }
    }

    #[test]
    fn clusters_share_a_source_although_a_rollout_gave_each_its_own_run() {
        let known_runs = ["east", "west"]
            .map(|name| KnownRun { cluster: name.into(), run_id: format!("run-on-{name}") });
        let by_cluster = known_runs.clone().map(|run| {
            (run.cluster.clone(), PlanSource { known_runs: vec![run], ..PlanSource::default() })
        });

        let clusters = vec!["east".into(), "west".into()];
        let shared =
            PlanSource { clusters, known_runs: known_runs.into(), ..PlanSource::default() };
        assert_eq!(group_sources(by_cluster.into()), [shared]);
    }

    #[test]
    fn equal_files_stand_once_and_the_others_name_a_cluster() {
        let all = vec![
            of("east", &[("crd", "same"), ("password", "1")]),
            of("west", &[("crd", "same"), ("password", "2"), ("ingress", "only")]),
        ];

        let Some(Source::FilesByCluster(files)) = design_of_groups(all).source else {
            panic!("the clusters differ")
        };

        let groups: Vec<_> = files
            .groups
            .iter()
            .map(|group| (&*group.files[0].name, group.clusters.join(",")))
            .collect();
        let wanted = [
            ("crd", ""),
            ("password for east", "east"),
            ("password for west", "west"),
            ("ingress", "west"),
        ];
        assert_eq!(groups, wanted.map(|(name, clusters)| (name, clusters.to_owned())));
        let equal = design_of_groups(vec![of("east", &[("a", "1")]), of("west", &[("a", "1")])]);
        assert!(matches!(equal.source, Some(Source::Files(_))));
    }
}
