//! Merges the plans of clusters that differ into one plan, so that one run can deploy them all.
//! Pure.
//!
//! The planner merges plans for a fleet and for files by cluster, and the executor for revisions.
//! Steps are matched by their ids. Equal steps are kept once, and the order is that of all plans
//! together.

mod header;
mod order;

use std::{
    collections::{HashMap, HashSet},
    fmt,
};

use itertools::Itertools as _;
use prost::Message as _;

use self::{header::Headers, order::Order};
use crate::{
    hooks,
    v1::{self, PlanHeader, PlanStep, plan_step::Route},
};

/// Number of steps of a cycle that a message names.
const NAMED: usize = 10;
/// Memory of an entry in a table or a list, apart from the bytes of its texts.
const ENTRY: usize = 64;

/// The plans that were added so far.
pub struct Merge {
    clusters: Vec<String>,
    /// Positions in `clusters`.
    cluster_positions: HashMap<String, usize>,
    headers: Headers,
    steps: Vec<MergedStep>,
    /// Positions in `steps`, by id.
    step_positions: HashMap<String, usize>,
    order: Order,
}

/// Why clusters cannot share a plan.
#[derive(Debug)]
pub enum Conflict {
    /// The plans declare contrary orders. Each of these steps depends on the next, and the last on
    /// the first.
    Cycle(Vec<String>),
    /// So many inferred orders contradict each other that choosing among them would take too long.
    Tangled,
    /// The plans differ in a setting of which a run has only one value.
    Differs {
        /// Such as `the default namespace`.
        what: String,
        /// Two clusters between which it differs.
        clusters: [String; 2],
    },
}

struct MergedStep {
    id: String,
    /// The handler that all variants must have in common, and a cluster of the first variant.
    /// `None` while the step is on no cluster.
    handler: Option<(StepHandler, usize)>,
    /// The variants by their content: the step without its clusters and edges.
    variants: HashMap<PlanStep, Variant>,
}

struct Variant {
    /// Its place among the variants of its step.
    number: usize,
    clusters: Vec<usize>,
}

/// Who carries a step out, and with which chart.
#[derive(PartialEq)]
struct StepHandler {
    adapter: Option<(String, u32, i32)>,
    chart: Option<v1::Chart>,
}

/// Returns the clusters that a step names; `None` if it has no route.
pub fn clusters_of(step: &mut PlanStep) -> Option<&mut Vec<String>> {
    Some(match step.route.as_mut()? {
        Route::Direct(route) => &mut route.clusters,
        Route::Adapter(route) => &mut route.clusters,
    })
}

/// Reports whether an edge between these steps was declared in a design, which is true unless one
/// of the steps is a hook.
pub fn is_declared(later: &str, earlier: &str) -> bool {
    hooks::split_id(later).is_none() && hooks::split_id(earlier).is_none()
}

impl Merge {
    /// Begins a plan for these clusters.
    pub fn new(clusters: Vec<String>) -> Self {
        Self {
            cluster_positions: clusters.iter().cloned().zip(0..).collect(),
            clusters,
            headers: Headers::default(),
            steps: Vec::new(),
            step_positions: HashMap::new(),
            order: Order::default(),
        }
    }

    /// Adds the plan for the clusters of its header. Steps may name further clusters, which are
    /// ignored. Returns by how many bytes the memory grows, both now and in the finished plan.
    ///
    /// # Errors
    ///
    /// If the plan cannot share a run with the earlier ones.
    pub fn add(&mut self, header: PlanHeader, steps: Vec<PlanStep>) -> Result<usize, Conflict> {
        let plan_clusters: HashSet<_> = header
            .clusters
            .iter()
            .filter_map(|name| self.cluster_positions.get(name))
            .copied()
            .collect();
        // In an undeploy the edges are reversed, and no object records them.
        let records_edges = header.operation() == v1::Operation::Deploy;
        let mut bytes = self.headers.add(header)?;

        for mut step in steps {
            let position = self.position(&step.id);
            let named = clusters_of(&mut step).map(std::mem::take).unwrap_or_default();
            let positions =
                named.iter().filter_map(|name| self.cluster_positions.get(name)).copied();
            let clusters: Vec<_> =
                positions.filter(|cluster| plan_clusters.contains(cluster)).collect();
            if clusters.is_empty() {
                continue;
            }

            bytes +=
                clusters.iter().map(|&cluster| ENTRY + self.clusters[cluster].len()).sum::<usize>();
            bytes += self.add_edges(position, &step);

            let mut declared = std::mem::take(&mut step.depends_on);
            declared.retain(|earlier| records_edges && is_declared(&step.id, earlier));
            declared.sort_unstable();
            let variant = Some(v1::StepVariant { depends_on: declared });
            bytes += self.add_variant(
                position,
                PlanStep { runs_after: Vec::new(), wave: 0, variant, ..step },
                clusters,
            )?;
        }

        Ok(bytes)
    }

    fn position(&mut self, id: &str) -> usize {
        if let Some(&position) = self.step_positions.get(id) {
            return position;
        }

        self.step_positions.insert(id.to_owned(), self.steps.len());
        self.steps.push(MergedStep { id: id.to_owned(), handler: None, variants: HashMap::new() });
        self.order.add_step()
    }

    fn add_edges(&mut self, position: usize, step: &PlanStep) -> usize {
        let mut bytes = 0;
        for (ids, edge) in
            [(&step.depends_on, order::Edge::DependsOn), (&step.runs_after, order::Edge::RunsAfter)]
        {
            for id in ids {
                let earlier = self.position(id);
                if self.order.add_edge(position, earlier, edge) {
                    bytes += 2 * ENTRY + id.len();
                }
            }
        }
        bytes
    }

    fn add_variant(
        &mut self,
        position: usize,
        variant: PlanStep,
        mut clusters: Vec<usize>,
    ) -> Result<usize, Conflict> {
        let step = &mut self.steps[position];
        if let Some(existing) = step.variants.get_mut(&variant) {
            existing.clusters.append(&mut clusters);
            return Ok(0);
        }

        let (handler, first_cluster) =
            step.handler.get_or_insert_with(|| (StepHandler::of(&variant), clusters[0]));
        if *handler != StepHandler::of(&variant) {
            let what = format!("the adapter or the chart of component {}", step.id);
            let clusters =
                [*first_cluster, clusters[0]].map(|cluster| self.clusters[cluster].clone());
            return Err(Conflict::Differs { what, clusters });
        }

        let bytes = 3 * size_of::<PlanStep>() + variant.encoded_len();
        step.variants.insert(variant, Variant { number: step.variants.len(), clusters });
        Ok(bytes)
    }

    /// Returns the header, without an id, and the messages of the steps.
    ///
    /// # Errors
    ///
    /// If the plans have no common order.
    pub fn finish(self) -> Result<(PlanHeader, Vec<PlanStep>), Conflict> {
        let Self { clusters, mut headers, mut steps, mut order, .. } = self;
        let ids: Vec<_> = steps.iter().map(|step| step.id.clone()).collect();
        order.keep_edges_from(|earlier| !steps[earlier].variants.is_empty());

        let sorted = order.sort(&ids)?;
        for (later, earlier) in sorted.dropped {
            headers.warn_of_order(&ids[later], &ids[earlier]);
        }

        let mut messages = Vec::new();
        let mut step_count = 0;
        let mut clusters_differ = false;
        for (position, wave) in sorted.waves {
            let variants = std::mem::take(&mut steps[position].variants)
                .into_iter()
                .sorted_unstable_by_key(|(_, variant)| variant.number);
            let has_variants = variants.len() > 1;
            for (mut message, mut variant) in variants {
                clusters_differ |= variant.clusters.len() < clusters.len();
                variant.clusters.sort_unstable();
                if let Some(named) = clusters_of(&mut message) {
                    named.extend(
                        variant.clusters.into_iter().map(|cluster| clusters[cluster].clone()),
                    );
                }

                if !has_variants {
                    message.variant = None;
                }
                if variant.number == 0 {
                    message.depends_on = ids_before(&order, &ids, position, order::Edge::DependsOn);
                    message.runs_after = ids_before(&order, &ids, position, order::Edge::RunsAfter);
                    step_count += 1;
                }
                messages.push(PlanStep { wave, ..message });
            }
        }

        let header = headers.finish();
        clusters_differ |= !header.versions.is_empty();
        Ok((PlanHeader { clusters, step_count, clusters_differ, ..header }, messages))
    }
}

/// Returns the ids of the steps that come before a step by this kind of edge.
fn ids_before(order: &Order, ids: &[String], later: usize, edge: order::Edge) -> Vec<String> {
    order.before(later, edge).map(|earlier| ids[earlier].clone()).collect()
}

impl StepHandler {
    fn of(step: &PlanStep) -> Self {
        let adapter = match &step.route {
            Some(Route::Adapter(route)) => Some((route.host.clone(), route.port, route.protocol)),
            Some(Route::Direct(_)) | None => None,
        };
        Self { adapter, chart: step.chart.clone() }
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cycle(ids) => {
                let more = if ids.len() > NAMED { " → …" } else { "" };
                let named = ids[..ids.len().min(NAMED)].join(" → ");
                write!(
                    f,
                    "the dependencies and hooks of different clusters form a cycle: {named}{more} \
                     → {}",
                    ids[0]
                )?;
            }
            Self::Tangled => {
                f.write_str("the clusters need contrary orders of too many components")?
            }
            Self::Differs { what, clusters: [one, other] } => {
                write!(f, "{what} differs between clusters {one} and {other}")?;
            }
        }
        f.write_str("; one run cannot deploy them together, so choose fewer clusters for each run")
    }
}

#[cfg(test)]
mod tests;
