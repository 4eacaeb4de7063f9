//! The patches and images of a project's deployment, as the overrides of a fleet for the planner.
//!
//! The overrides of an environment apply to all its deployments, so an override need not match
//! anything in a particular deployment.

use switchyard_planner::document::{self, At, Entry, Map, Node, Value};
use switchyard_proto::v1::{FleetInput, Problem, fleet_input};
use switchyard_service::digest::{self, Digest};

use crate::input::source_map::SourceMap;

#[derive(Clone, Default)]
pub(crate) struct DeploymentOverrides {
    /// The name of the deployment, and where it is written.
    name: String,
    at: At,
    groups: Vec<OverrideGroup>,
}

/// Clusters that get the same changes.
#[derive(Clone)]
struct OverrideGroup {
    clusters: Vec<String>,
    digest: Option<Digest>,
    changes: Vec<OverrideEntry>,
}

#[derive(Clone)]
pub(super) struct OverrideEntry {
    /// `patches` or `images`, and its value.
    pub(super) entry: Entry<'static>,
    /// Where it is written, if it is one patch or image of the environment.
    pub(super) of_environment: Option<At>,
}

/// Returns `None` if there is no change.
pub(super) fn digest_of(changes: &[OverrideEntry]) -> Option<Digest> {
    let texts = changes.iter().map(|change| document::to_json(&change.entry.node));
    if changes.is_empty() { None } else { Some(digest::of(texts)) }
}

impl DeploymentOverrides {
    pub(super) fn new(name: &str, at: At) -> Self {
        Self { name: name.to_owned(), at, groups: Vec::new() }
    }

    pub(super) fn add(&mut self, clusters: &[String], changes: Vec<OverrideEntry>) {
        let digest = digest_of(&changes);
        match self.groups.iter_mut().find(|group| group.digest == digest) {
            Some(group) => group.clusters.extend_from_slice(clusters),
            None => {
                self.groups.push(OverrideGroup { clusters: clusters.to_vec(), digest, changes })
            }
        }
    }

    /// Returns the positions of the changes that come from the environment.
    pub(crate) fn of_environment(&self) -> impl Iterator<Item = At> {
        self.groups
            .iter()
            .flat_map(|group| &group.changes)
            .filter_map(|change| change.of_environment)
    }

    pub(crate) fn without_environment(mut self) -> Self {
        for group in &mut self.groups {
            group.changes.retain(|change| change.of_environment.is_none());
        }
        self
    }

    /// Returns the overrides of each group of clusters.
    pub(crate) fn split(&self) -> Vec<Self> {
        let of_one =
            |group: &OverrideGroup| Self { groups: vec![group.clone()], ..self.without_groups() };
        self.groups.iter().map(of_one).collect()
    }

    pub(crate) fn without_groups(&self) -> Self {
        Self::new(&self.name, self.at)
    }

    /// Adds the overrides of further clusters.
    pub(crate) fn join(&mut self, other: Self) {
        for OverrideGroup { clusters, changes, .. } in other.groups {
            self.add(&clusters, changes);
        }
    }

    pub(crate) fn clusters(&self) -> Vec<String> {
        self.groups.iter().flat_map(|group| group.clusters.clone()).collect()
    }

    /// Removes the changes of the environment that hit nothing, according to the problems of
    /// [`Self::fleet`]. Returns these problems.
    pub(crate) fn drop_misses(&mut self, problems: Vec<Problem>) -> Vec<(At, Problem)> {
        let mut misses = Vec::new();
        let mut position = 0;
        for group in &mut self.groups {
            group.changes.retain(|change| {
                let path = format!("overrides[{position}].");
                position += 1;
                let problem = problems.iter().find(|problem| is_miss(problem, &path));
                let miss = change.of_environment.zip(problem.cloned());
                let is_kept = miss.is_none();
                misses.extend(miss);
                is_kept
            });
        }
        misses
    }

    /// Returns `None` if there is no change.
    pub(crate) fn fleet(&self, map: &SourceMap) -> Option<FleetInput> {
        let mut clusters = Vec::new();
        let mut overrides = Vec::new();
        for (number, group) in self.groups.iter().enumerate() {
            for name in &group.clusters {
                let labels = self.object(vec![entry("group", self.text(number.to_string()))]);
                clusters.push(
                    self.object(vec![
                        entry("name", self.text(name.clone())),
                        entry("labels", labels),
                    ]),
                );
            }
            for change in &group.changes {
                overrides.push(self.object(vec![
                    entry("select", self.text(format!("group={number}"))),
                    change.entry.clone(),
                ]));
            }
        }

        if overrides.is_empty() {
            return None;
        }

        // A pattern must not come before a name that it matches.
        clusters.sort_by_key(|cluster| {
            cluster.get(&["name"]).and_then(Node::as_str).is_some_and(|name| name.contains('*'))
        });
        let fleet = self.object(vec![
            entry("clusters", self.list(clusters)),
            entry("overrides", self.list(overrides)),
        ]);
        let file = map.generate(&format!("the patches and images of {}", self.name), &[fleet]);
        Some(FleetInput { source: Some(fleet_input::Source::File(file)), values_applied: true })
    }

    fn text(&self, text: String) -> Node<'static> {
        Node::string(self.at, text)
    }

    fn object(&self, entries: Vec<Entry<'static>>) -> Node<'static> {
        Node::new(self.at, Value::Map(Map(entries)))
    }

    fn list(&self, items: Vec<Node<'static>>) -> Node<'static> {
        Node::new(self.at, Value::List(items))
    }
}

/// Reports whether a problem says that the override at `path` has matched nothing.
fn is_miss(problem: &Problem, path: &str) -> bool {
    problem.hits_nothing && problem.field.starts_with(path)
}

fn entry(key: &'static str, node: Node<'static>) -> Entry<'static> {
    Entry { key: key.into(), node }
}
