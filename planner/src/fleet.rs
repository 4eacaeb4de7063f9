//! A fleet: which labels a cluster has, which overrides it gets, and in which stage it is. Pure.
//! The `switchyard` command reads it too, for its contexts and for the values of a chart.

pub(crate) mod change;
mod image;
mod merge;
pub(crate) mod patch;
mod read;
mod selector;
mod stage;

use std::{collections::HashMap, hash::Hash, sync::Arc};

use switchyard_proto::v1;
use switchyard_service::message::UserMessage;
use wildmatch::WildMatchPattern;

pub use self::image::{ImageError, parse_image};
use self::{
    change::{Changes, OverrideChange},
    selector::Selector,
    stage::Stage,
};
use crate::{
    files::{FleetFile, Origins},
    problem::{Problem, ProblemCode, quoted},
    text::At,
};

const MAX_PROBLEMS: usize = 100;

/// Names of contexts may have a `?`, so only `*` is special.
type Pattern = WildMatchPattern<'*', '\0'>;

/// The clusters, overrides and stages of a fleet file.
pub struct Fleet {
    file: Arc<FleetFile>,
    entries: Vec<ClusterEntry>,
    /// Positions in `entries`. No earlier pattern matches one of these names.
    by_name: HashMap<String, usize>,
    patterns: Vec<(Pattern, usize)>,
    overrides: Vec<Override>,
    stages: Vec<Stage>,
    on_failure: v1::OnStageFailure,
    prometheus: Option<v1::Prometheus>,
    /// What is valid, and most likely not meant.
    warnings: Vec<Problem>,
}

/// An item of `clusters`.
struct ClusterEntry {
    name: String,
    at: At,
    labels: HashMap<String, String>,
    /// Positions of the overrides that select it.
    overrides: Vec<u16>,
    stage: Option<usize>,
}

struct Override {
    changes: Vec<OverrideChange>,
    values: Vec<(String, At)>,
}

/// Problems of a fleet, with their lines and columns.
pub struct Invalid {
    pub(crate) problems: Vec<Problem>,
    pub(crate) origins: Origins,
}

/// The patches and images of a request, which all of its clusters get before their overrides.
#[derive(Default)]
pub(crate) struct Common {
    files: Vec<Arc<FleetFile>>,
    changes: Vec<OverrideChange>,
}

/// The patches and images for some clusters.
pub struct Variant {
    pub(crate) common: Arc<Common>,
    /// With one of the clusters.
    pub(crate) fleet: Option<(Arc<Fleet>, String)>,
}

/// Returns a problem of the fleet or of the request's patches, depending on its position.
fn problem(field: impl Into<String>, at: At, message: impl Into<UserMessage>) -> Problem {
    let code =
        if at >= At::PATCHES { ProblemCode::PatchInvalid } else { ProblemCode::FleetInvalid };
    Problem::new(code, field, at, message)
}

impl Fleet {
    /// Returns the names and patterns as they are written. Each can stand for its clusters.
    pub fn names(&self) -> Vec<String> {
        self.entries.iter().map(|entry| entry.name.clone()).collect()
    }

    /// Returns those of `contexts` that are in the fleet, in its order. An entry that has none is
    /// most likely misspelled.
    pub fn members(&self, contexts: &[String]) -> Result<Vec<String>, Invalid> {
        let mut members = vec![Vec::new(); self.entries.len()];
        contexts
            .iter()
            .filter_map(|context| Some((self.position(context)?, context)))
            .for_each(|(ix, context)| members[ix].push(context.clone()));
        let unused = self.entries.iter().enumerate().filter(|(ix, _)| members[*ix].is_empty());
        let advice = "correct it, or choose a part of the fleet with --context";
        self.check(unused.map(|(ix, entry)| {
            problem(
                format!("clusters[{ix}].name"),
                entry.at,
                format!("{} matches no context that you can use; {advice}", quoted(&entry.name)),
            )
        }))?;
        for all in &mut members {
            all.sort_by(|one, other| natural(one).cmp(natural(other)));
        }
        Ok(members.concat())
    }

    /// Groups clusters by their overrides, in their own order. `values_applied` states that the
    /// caller takes care of values.
    pub fn groups(
        &self,
        clusters: &[String],
        values_applied: bool,
    ) -> Result<Vec<Vec<String>>, Invalid> {
        let strangers = clusters.iter().filter(|cluster| self.position(cluster).is_none());
        self.check(strangers.map(|cluster| {
            problem(
                "clusters",
                At::FLEET,
                format!("cluster {} is not in the fleet; add it to `clusters`", quoted(cluster)),
            )
        }))?;
        let groups = group_by(clusters, |cluster| self.overrides_of(cluster));
        let groups_to_check = if values_applied { &[] } else { groups.as_slice() };
        let used = groups_to_check.iter().flat_map(|group| self.overrides_of(&group[0]));
        let with_values = used
            .filter_map(|&ix| Some((ix, self.overrides[usize::from(ix)].values.first()?.1)))
            .take(1);
        self.check(with_values.map(|(ix, at)| {
            problem(
                format!("overrides[{ix}]"),
                at,
                "`values` are for a chart, and the input is none; use `patches`",
            )
        }))?;
        Ok(groups)
    }

    /// Returns the files with values for a cluster, as they are written. `read` fails with the
    /// reason why one cannot be used.
    pub fn values<T, E: std::fmt::Display>(
        &self,
        cluster: &str,
        read: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Vec<T>, Invalid> {
        let all = self.overrides_of(cluster).iter().flat_map(|&ix| {
            self.overrides[usize::from(ix)].values.iter().map(move |values_file| (ix, values_file))
        });
        all.map(|(ix, (name, at))| {
            read(name).map_err(|why| {
                self.invalid(vec![problem(format!("overrides[{ix}]"), *at, why.to_string())])
            })
        })
        .collect()
    }

    /// Returns the files with values that any override names, as they are written.
    pub fn all_values(&self) -> impl Iterator<Item = &str> {
        self.overrides
            .iter()
            .flat_map(|overriding| &overriding.values)
            .map(|(name, _)| name.as_str())
    }

    /// Returns the value of a cluster's label.
    pub fn label(&self, cluster: &str, key: &str) -> Option<&str> {
        self.entries[self.position(cluster)?].labels.get(key).map(String::as_str)
    }

    /// Reports whether a cluster matches the `select` of an override.
    pub fn selects(&self, selector: &str, cluster: &str) -> bool {
        selector == "*"
            || Selector::parse(selector)
                .is_some_and(|parsed| parsed.matches(|key| self.label(cluster, key)))
    }

    /// Returns what is valid, and most likely not meant.
    pub fn doubts(&self) -> Vec<v1::Problem> {
        self.check(self.warnings.clone()).err().map(Invalid::into_problems).unwrap_or_default()
    }

    /// Returns the stages that have some of these clusters; `None` if the fleet has no stages.
    pub fn strategy(&self, clusters: &[String]) -> Option<v1::Strategy> {
        if self.stages.is_empty() {
            return None;
        }
        let mut members = vec![Vec::new(); self.stages.len()];
        let mut without_stage = Vec::new();
        for cluster in clusters {
            let stage = self.position(cluster).and_then(|ix| self.entries[ix].stage);
            stage.map_or(&mut without_stage, |ix| &mut members[ix]).push(cluster.clone());
        }
        let stages = self
            .stages
            .iter()
            .zip(members)
            .filter(|(_, clusters)| !clusters.is_empty())
            .map(|(stage, clusters)| stage.with(clusters));
        let mut strategy = v1::Strategy {
            stages: stages.collect(),
            on_failure: self.on_failure.into(),
            without_stage,
            ..Default::default()
        };
        if strategy.has_checks() {
            strategy.set_on_failure(v1::OnStageFailure::WithChecks);
            strategy.set_on_failure_with_checks(self.on_failure);
            strategy.prometheus.clone_from(&self.prometheus);
            strategy.labeled =
                clusters.iter().filter_map(|cluster| self.labeled(cluster)).collect();
        }
        Some(strategy)
    }

    /// Returns a cluster with the labels that the queries of its stage name; `None` if they name
    /// none.
    fn labeled(&self, cluster: &str) -> Option<v1::FleetCluster> {
        let entry = &self.entries[self.position(cluster)?];
        let keys = self.stages[entry.stage?].checks.iter().flat_map(|check| &check.labels);
        let labels: HashMap<_, _> =
            keys.filter_map(|key| Some((key.clone(), entry.labels.get(key)?.clone()))).collect();
        if labels.is_empty() {
            None
        } else {
            Some(v1::FleetCluster { name: cluster.to_owned(), labels })
        }
    }

    fn position(&self, cluster: &str) -> Option<usize> {
        self.by_name
            .get(cluster)
            .or_else(|| {
                self.patterns
                    .iter()
                    .find(|pattern| pattern.0.matches(cluster))
                    .map(|pattern| &pattern.1)
            })
            .copied()
    }

    fn overrides_of(&self, cluster: &str) -> &[u16] {
        self.position(cluster).map_or(&[], |ix| &self.entries[ix].overrides)
    }

    fn check(&self, problems: impl IntoIterator<Item = Problem>) -> Result<(), Invalid> {
        let problems: Vec<_> = problems.into_iter().take(MAX_PROBLEMS).collect();
        if problems.is_empty() { Ok(()) } else { Err(self.invalid(problems)) }
    }

    fn invalid(&self, mut problems: Vec<Problem>) -> Invalid {
        let origins = Origins::default().with_fleet(vec![self.file.clone()]);
        problems.sort_by_key(|problem| problem.at);
        for problem in &mut problems {
            origins.localize(problem);
        }
        Invalid { problems, origins }
    }
}

impl Variant {
    pub(crate) fn changes(&self) -> Changes<'_> {
        let Some((fleet, cluster)) = &self.fleet else {
            return Changes::new(self.common.changes.iter());
        };
        let overrides = fleet
            .overrides_of(cluster)
            .iter()
            .flat_map(|&position| &fleet.overrides[usize::from(position)].changes);
        Changes::new(self.common.changes.iter().chain(overrides))
    }

    /// Returns what is valid in the fleet, and most likely not meant.
    pub(crate) fn doubts(&self) -> &[Problem] {
        self.fleet.as_ref().map_or(&[], |(fleet, _)| &fleet.warnings)
    }

    /// Returns the files that the changes are in, in the order of their positions.
    pub(crate) fn files(&self) -> Vec<Arc<FleetFile>> {
        self.fleet.iter().map(|(fleet, _)| &fleet.file).chain(&self.common.files).cloned().collect()
    }
}

/// Groups the clusters that have the same key, and keeps their order.
pub(crate) fn group_by<K: Eq + Hash>(
    clusters: &[String],
    key: impl Fn(&str) -> K,
) -> Vec<Vec<String>> {
    let mut groups = Vec::<Vec<String>>::new();
    let mut positions = HashMap::new();
    for cluster in clusters {
        let position = *positions.entry(key(cluster)).or_insert(groups.len());
        groups.resize_with(positions.len(), Vec::new);
        groups[position].push(cluster.clone());
    }
    groups
}

/// Returns a key by which `eu-9` comes before `eu-10`.
fn natural(name: &str) -> impl Iterator<Item = (usize, &[u8])> {
    let parts =
        name.as_bytes().chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit());
    parts.map(|part| (if part[0].is_ascii_digit() { part.len() } else { 0 }, part))
}
