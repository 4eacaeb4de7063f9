//! What runs where: a row for each deployment, and a column for each group of clusters that have
//! the same of these rows.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use itertools::Itertools as _;
use switchyard_proto::{PROJECT_LABEL, v1};

use super::{
    counts::counted,
    deployment,
    names::{recorded_name, since_1970},
    states::{StateLabel, Tone},
};
use crate::labels::{DEPTH_LABEL, ENVIRONMENT_LABEL};

/// What the overview needs of the record of a deployment on one cluster.
#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) id: String,
    /// The name, with the instance if there is one.
    pub(crate) name: String,
    pub(crate) instance: String,
    pub(crate) namespace: String,
    pub(crate) default_namespace: String,
    /// Empty unless a project has deployed it, like `environment`.
    pub(crate) project: String,
    pub(crate) environment: String,
    /// The length of its longest chain of needs in that project.
    depth: usize,
    pub(crate) deployed: Deployed,
    pub(crate) caller: String,
    pub(crate) time: Option<Duration>,
}

/// What has to be equal for two clusters to have the same of a deployment.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Deployed {
    pub(crate) version: String,
    pub(crate) images: Vec<String>,
    pub(crate) state: StateLabel,
}

/// The deployments of a cluster that has answered.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) records: Vec<Record>,
    /// Why some deployments may be missing; empty if none is.
    pub(crate) warning: String,
}

/// A cluster's deployments, or the reason why they could not be listed.
pub(crate) struct Cluster {
    pub(crate) name: String,
    /// The error says why nothing is known of the cluster.
    pub(crate) listing: Result<Arc<Listing>, String>,
}

/// A deployment with its records, each by the position of its cluster and in their order.
pub(crate) struct Row<'a> {
    pub(crate) records: Vec<(usize, &'a Record)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnKind {
    /// Its clusters have the same of every row.
    Equal,
    /// It has the clusters for whose columns there is no room.
    Others,
    /// Its clusters have not answered.
    Unknown,
}

pub(crate) struct Column {
    pub(crate) kind: ColumnKind,
    /// The positions of its clusters.
    pub(crate) clusters: Vec<usize>,
}

/// The clusters of a column that have the same of a deployment.
pub(crate) struct Variant<'a> {
    pub(crate) clusters: Vec<usize>,
    /// The newest of their records; `None` if they do not have the deployment.
    pub(crate) newest: Option<&'a Record>,
    /// Whether most clusters have something else.
    pub(crate) is_odd: bool,
}

impl From<v1::Deployment> for Record {
    fn from(mut recorded: v1::Deployment) -> Self {
        let mut label = |key: &str| recorded.labels.remove(key).unwrap_or_default();
        let project = label(PROJECT_LABEL);
        let environment = label(ENVIRONMENT_LABEL);
        let depth = label(DEPTH_LABEL).parse().unwrap_or_default();

        // Without a version and images, only the digest tells two contents apart.
        let current = recorded.revisions.iter().find(|kept| kept.number == recorded.revision);
        let version = match current {
            Some(current) if recorded.version.is_empty() && recorded.images.is_empty() => {
                format!("content {:.7}", current.digest)
            }
            _ => recorded.version.clone(),
        };

        let state = deployment::state(&recorded);
        Self {
            name: recorded_name(&recorded),
            id: recorded.design_id,
            instance: recorded.instance,
            namespace: recorded.namespace,
            default_namespace: recorded.default_namespace,
            project,
            environment,
            depth,
            deployed: Deployed { version, images: recorded.images, state },
            caller: recorded.caller,
            time: since_1970(recorded.time),
        }
    }
}

/// Returns the rows of these clusters. Each project comes first as a group, in the order of its
/// needs, and then the other deployments by their names.
pub(crate) fn rows(clusters: &[Cluster]) -> Vec<Row<'_>> {
    let mut by_deployment = HashMap::<_, Vec<_>>::new();
    for (position, cluster) in clusters.iter().enumerate() {
        for record in cluster.listing.iter().flat_map(|listing| &listing.records) {
            let key = (&record.project, &record.namespace, &record.id);
            by_deployment.entry(key).or_default().push((position, record));
        }
    }

    let mut rows: Vec<_> = by_deployment.into_values().map(|records| Row { records }).collect();
    rows.sort_by_cached_key(|row| {
        let Record { project, name, namespace, id, .. } = row.first();
        let depth = row.records.iter().map(|(_, record)| record.depth).max();
        (project.is_empty(), project, depth, name, namespace, id)
    });
    rows
}

/// Returns the columns for these rows, the largest first. At most `most` of them are of clusters
/// that have answered.
pub(crate) fn columns(rows: &[Row], clusters: &[Cluster], most: usize) -> Vec<Column> {
    let mut by_content = BTreeMap::<_, Vec<_>>::new();
    let mut unknown = Vec::new();
    for (position, cluster) in clusters.iter().enumerate() {
        let Ok(listing) = &cluster.listing else {
            unknown.push(position);
            continue;
        };
        let content: Vec<_> = rows.iter().map(|row| row.deployed_on(position)).collect();
        by_content.entry((content, listing.warning.is_empty())).or_default().push(position);
    }

    let mut groups: Vec<_> = by_content.into_iter().collect();
    groups.sort_by_cached_key(|((content, _), members)| {
        let is_empty = content.iter().all(Option::is_none);
        let has_failed = content.iter().flatten().any(|found| found.state.tone == Tone::Bad);
        // With room for all, a failure must not make the columns change their places.
        (is_empty, Reverse(members.len()), clusters.len() > most && !has_failed, members[0])
    });

    let with_own_column = if groups.len() > most { most - 1 } else { groups.len() };
    let rest = groups.split_off(with_own_column).into_iter();
    let others: Vec<_> = rest.flat_map(|(_, members)| members).sorted().collect();

    let equal = groups.into_iter().map(|(_, members)| (ColumnKind::Equal, members));
    let all = equal.chain([(ColumnKind::Others, others), (ColumnKind::Unknown, unknown)]);
    all.filter(|(_, clusters)| !clusters.is_empty())
        .map(|(kind, clusters)| Column { kind, clusters })
        .collect()
}

impl<'a> Row<'a> {
    pub(crate) fn first(&self) -> &'a Record {
        self.records[0].1
    }

    fn on(&self, cluster: usize) -> Option<&'a Record> {
        let found = self.records.binary_search_by_key(&cluster, |(position, _)| *position);
        Some(self.records[found.ok()?].1)
    }

    fn deployed_on(&self, cluster: usize) -> Option<&'a Deployed> {
        Some(&self.on(cluster)?.deployed)
    }

    /// Returns what more clusters have of the deployment than anything else, if there is such.
    fn usual(&self) -> Option<&'a Deployed> {
        let mut counts = counted(self.records.iter().map(|&(_, record)| &record.deployed));
        let most = counts.values().copied().max()?;
        counts.retain(|_, count| *count == most);
        counts.into_keys().exactly_one().ok()
    }

    /// Reports whether a cluster stands out if it lacks the deployment. `known` is the number of
    /// clusters that have answered.
    fn is_expected(&self, known: usize) -> bool {
        self.records.len() * 2 > known
    }

    /// Reports whether the clusters differ in the deployment, or its last run has not succeeded.
    pub(crate) fn needs_attention(&self, known: usize) -> bool {
        let first = &self.first().deployed;
        first.state.tone != Tone::Good
            || self.records.iter().any(|(_, record)| record.deployed != *first)
            || (self.is_expected(known) && self.records.len() < known)
    }

    /// Returns what the clusters of a column have of the deployment. Failures come first, and then
    /// what is odd.
    pub(crate) fn variants(&self, column: &Column, known: usize) -> Vec<Variant<'a>> {
        if column.kind == ColumnKind::Unknown {
            return Vec::new();
        }

        let mut by_content = BTreeMap::<_, Vec<_>>::new();
        for &cluster in &column.clusters {
            by_content.entry(self.deployed_on(cluster)).or_default().push(cluster);
        }

        let usual = self.usual();
        let variants = by_content.into_iter().map(|(deployed, clusters)| {
            let records = clusters.iter().filter_map(|&cluster| self.on(cluster));
            let newest = records.max_by_key(|record| record.time);
            let is_odd = match deployed {
                Some(deployed) => usual.is_some_and(|usual| usual != deployed),
                None => self.is_expected(known),
            };
            Variant { clusters, newest, is_odd }
        });

        let mut variants: Vec<_> = variants.collect();
        variants.sort_by_key(|variant| {
            let tone = variant.newest.map(|record| record.deployed.state.tone);
            (tone != Some(Tone::Bad), !variant.is_odd)
        });
        variants
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record(name: &str, version: &str, labels: &[(&str, &str)]) -> Record {
        Record::from(v1::Deployment {
            design_id: name.into(),
            version: version.into(),
            state: v1::DeploymentState::Deployed.into(),
            labels: labels.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
            ..Default::default()
        })
    }

    fn clusters(listings: impl IntoIterator<Item = Option<Listing>>) -> Vec<Cluster> {
        let cluster = |listing: Option<Listing>| Cluster {
            name: String::new(),
            listing: listing.map(Arc::new).ok_or_else(|| "down".to_owned()),
        };
        listings.into_iter().map(cluster).collect()
    }

    /// Returns a cluster with these versions of the deployments `0`, `1` and so on.
    fn listing(versions: &[Option<u8>]) -> Listing {
        let records = versions.iter().enumerate().filter_map(|(name, version)| {
            Some(record(&name.to_string(), &(*version)?.to_string(), &[]))
        });
        Listing { records: records.collect(), ..Default::default() }
    }

    proptest! {
        #[test]
        fn cells_say_of_each_cluster_what_it_has_and_equal_clusters_share_a_column(
            fleet in prop::collection::vec(
                prop::option::weighted(0.9, prop::collection::vec(prop::option::of(0..2u8), 3)),
                0..30,
            ),
            most in 1..8usize,
        ) {
            let listings: Vec<_> = fleet.iter().map(|has| has.as_deref().map(listing)).collect();
            let clusters = clusters(listings);
            let rows = rows(&clusters);

            let columns = columns(&rows, &clusters, most);

            prop_assert!(columns.len() <= most + 1);
            let mut placed: Vec<_> =
                columns.iter().flat_map(|column| column.clusters.clone()).collect();
            placed.sort_unstable();
            prop_assert_eq!(placed, Vec::from_iter(0..fleet.len()));

            for column in &columns {
                let first = &fleet[column.clusters[0]];
                if column.kind == ColumnKind::Others {
                    prop_assert!(column.clusters.iter().all(|&ix| fleet[ix].is_some()));
                } else {
                    let equal = (0..fleet.len()).filter(|&ix| fleet[ix] == *first);
                    prop_assert_eq!(&column.clusters, &Vec::from_iter(equal));
                    prop_assert_eq!(column.kind == ColumnKind::Unknown, first.is_none());
                }

                for row in &rows {
                    let name: usize = row.first().name.parse().unwrap();
                    for variant in row.variants(column, fleet.len()) {
                        let shown = variant.newest.map(|found| found.deployed.version.clone());
                        for cluster in variant.clusters {
                            let has = fleet[cluster].as_ref().unwrap()[name];
                            prop_assert_eq!(&shown, &has.map(|version| version.to_string()));
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn only_a_minority_is_odd() {
        for (versions, expected) in [
            ([Some(1), Some(1), Some(2)], vec![2]),
            ([Some(1), Some(1), None], vec![2]),
            ([Some(1), None, None], vec![]),
            ([Some(1), Some(2), Some(3)], vec![]),
        ] {
            let listings = versions.map(|version| Some(listing(&[version])));
            let clusters = clusters(listings);
            let rows = rows(&clusters);

            let columns = columns(&rows, &clusters, 5);
            let variants = columns.iter().flat_map(|column| rows[0].variants(column, 3));
            let odd = variants.filter(|variant| variant.is_odd).flat_map(|odd| odd.clusters);

            assert_eq!(Vec::from_iter(odd), expected, "{versions:?}");
        }
    }

    #[test]
    fn project_is_a_group_in_the_order_of_its_needs() {
        let of_shop =
            |name, depth| record(name, "1", &[(PROJECT_LABEL, "shop"), (DEPTH_LABEL, depth)]);
        let records = vec![
            record("alone", "1", &[]),
            of_shop("api", "10"),
            of_shop("db", "2"),
            of_shop("operator", "0"),
        ];
        let listings = [Some(Listing { records, ..Default::default() })];

        let clusters = clusters(listings);
        let rows = rows(&clusters);

        let names: Vec<_> = rows.iter().map(|row| &row.first().name).collect();
        assert_eq!(names, ["operator", "db", "api", "alone"]);
    }

    #[test]
    fn cluster_that_was_searched_in_part_is_not_equal_to_an_empty_one() {
        let limited = Listing { warning: "only namespace shop".into(), ..Default::default() };
        let listings = [Some(listing(&[Some(1)])), Some(Listing::default()), Some(limited)];
        let clusters = clusters(listings);

        assert_eq!(columns(&rows(&clusters), &clusters, 5).len(), 3);
    }
}
