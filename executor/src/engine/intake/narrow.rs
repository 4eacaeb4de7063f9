//! Extracts the plan of one cluster from a plan for several, for a revision or a run of a rollout.
//!
//! The result has the steps and the variants of that cluster alone, so that no cluster holds the
//! secrets of another.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use switchyard_proto::{
    merge::{clusters_of, is_declared},
    v1,
};

use super::stored::{self, Parts};

/// A plan that is decoded once for all of its clusters.
pub(crate) struct Whole {
    /// The header, without its clusters and versions.
    header: v1::PlanHeader,
    clusters_differ: bool,
    /// The messages of the steps, without their clusters. Each comes with the position of its
    /// step's first variant, which has the edges.
    messages: Vec<(v1::PlanStep, usize)>,
    /// The positions of each cluster's messages.
    by_cluster: HashMap<String, Vec<u32>>,
    versions: HashMap<String, (Option<v1::DesignRef>, String)>,
}

impl Whole {
    /// Returns `None` if the parts cannot be decoded.
    pub(crate) fn read(parts: &Parts) -> Option<Self> {
        let (_, mut header, encoded) = stored::read(&parts.head, &parts.steps).ok()?;
        let mut by_cluster: HashMap<_, Vec<_>> =
            header.clusters.drain(..).map(|name| (name, Vec::new())).collect();

        let mut messages = Vec::<(v1::PlanStep, usize)>::with_capacity(encoded.len());
        for (bytes, position) in encoded.into_iter().zip(0..) {
            let mut message = v1::PlanStep::decode(bytes).ok()?;
            for name in HashSet::<_>::from_iter(std::mem::take(clusters_of(&mut message)?)) {
                by_cluster.get_mut(&name)?.push(position);
            }

            let continued = messages.last().filter(|(last, _)| last.id == message.id);
            let first = continued.map_or(messages.len(), |(_, first)| *first);
            messages.push((message, first));
        }

        let mut versions = HashMap::new();
        for v1::ClusterVersion { clusters, design, app_version } in
            std::mem::take(&mut header.versions)
        {
            versions.extend(
                clusters.into_iter().map(|name| (name, (design.clone(), app_version.clone()))),
            );
        }

        // These two are about one call.
        header.has_stages = false;
        header.options.iter_mut().for_each(|options| options.revertible = false);

        let clusters_differ = std::mem::take(&mut header.clusters_differ);
        Some(Self { header, clusters_differ, messages, by_cluster, versions })
    }

    /// Returns the header for a cluster. The header names no cluster.
    pub(super) fn header(&self, cluster: &str) -> v1::PlanHeader {
        let mut header = self.header.clone();
        if let Some((design, app_version)) = self.versions.get(cluster) {
            header.design.clone_from(design);
            header.options.get_or_insert_default().app_version.clone_from(app_version);
        }
        header
    }

    /// Returns the steps of a cluster. They name no cluster, and have no edges to steps that only
    /// other clusters have.
    pub(super) fn steps(&self, cluster: &str) -> impl Iterator<Item = v1::PlanStep> {
        let mut earlier = HashSet::new();
        self.messages_of(cluster).map(move |(message, first)| {
            let mut step = v1::PlanStep {
                depends_on: Vec::new(),
                runs_after: Vec::new(),
                variant: None,
                ..message.clone()
            };

            step.runs_after
                .extend(first.runs_after.iter().filter(|id| earlier.contains(id)).cloned());
            for id in first.depends_on.iter().filter(|id| earlier.contains(id)) {
                // The object records its dependencies. So a dependency that only another cluster
                // declares must not be recorded, and only orders the steps.
                let is_foreign = is_declared(&step.id, id)
                    && message
                        .variant
                        .as_ref()
                        .is_some_and(|variant| !variant.depends_on.contains(id));
                let edges = if is_foreign { &mut step.runs_after } else { &mut step.depends_on };
                edges.push(id.clone());
            }

            earlier.insert(&message.id);
            step
        })
    }

    /// Returns a step of this cluster that depends on a step which is placed only on other
    /// clusters.
    pub(super) fn needing_another_cluster(&self, cluster: &str) -> Option<&v1::PlanStep> {
        let step_ids: HashSet<_> =
            self.messages_of(cluster).map(|(message, _)| &message.id).collect();
        self.messages_of(cluster).map(|(message, _)| message).find(|message| {
            let needed =
                message.variant.as_ref().map_or(&message.depends_on, |variant| &variant.depends_on);
            // Where clusters differ, an edge to a hook may belong to another cluster.
            needed.iter().any(|id| {
                !step_ids.contains(id) && (!self.clusters_differ || is_declared(&message.id, id))
            })
        })
    }

    /// Returns the messages of a cluster, each with the first message of its step.
    fn messages_of(&self, cluster: &str) -> impl Iterator<Item = (&v1::PlanStep, &v1::PlanStep)> {
        self.by_cluster.get(cluster).into_iter().flatten().map(|&position| {
            let (message, first) = &self.messages[position as usize];
            (message, &self.messages[*first].0)
        })
    }
}
