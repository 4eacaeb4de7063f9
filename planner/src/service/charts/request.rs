//! Checks a request with a chart, and says what it asks for on each cluster. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use prost::Message as _;
use switchyard_proto::{
    DEFAULT_NAMESPACE, MAX_LOOKUPS, request_digest,
    v1::{self, ChartFacts, ChartInput, PlanRequest, design::Source},
};
use switchyard_service::digest::{self, Digest};

use crate::{
    budget::Budget,
    chart::{
        ClusterRequest, FromHelm, Release, RenderOptions, ValueChoice,
        values::{Argument, Values},
    },
    convert::{self, Intake, Mistake, Unfit},
    document::Limits,
    fleet::group_by,
    problem::quoted,
};

/// Number of documents with values for one cluster. Each is a file and an argument of helm.
const MOST_DOCUMENTS: usize = 100;

/// A request with a chart whose own fields are valid.
pub(super) struct ChartRequest {
    /// The request without its design and its facts.
    pub(super) request: PlanRequest,
    pub(super) input: ChartInput,
    /// In the order of the clusters; empty if the request has none.
    pub(super) facts: Vec<ChartFacts>,
    /// For each cluster, the positions of its entries in `cluster_values`.
    own_values: HashMap<String, Vec<usize>>,
}

impl ChartRequest {
    pub(super) fn of(
        mut request: PlanRequest,
        limits: Limits,
        budget: &Budget,
    ) -> Result<Self, Unfit> {
        let Some(Source::Chart(mut input)) = request.design.take().and_then(|design| design.source)
        else {
            return Err(mistake("design", "has no chart"));
        };
        let facts = std::mem::take(&mut request.chart_facts);

        // Name and namespace go to helm, so they are checked first.
        if request.name.is_empty() {
            return Err(mistake("name", "a chart needs a name, which becomes its release name"));
        }
        let placeholder = v1::File { name: "chart".into(), ..v1::File::default() };
        Intake::new(convert::with_files(&request, vec![placeholder]), limits, budget)?;
        if input.reuse_values && input.reset_values {
            return Err(mistake("design.chart.reset_values", "cannot be set with `reuse_values`"));
        }

        let own_values = values_by_cluster(&input, &request.clusters)?;
        // As in Helm, an empty document gives no values.
        let of_clusters = input.cluster_values.iter_mut().map(|entry| &mut entry.values);
        for documents in of_clusters.chain([&mut input.values]) {
            documents.iter_mut().filter(|text| is_empty(text)).for_each(String::clear);
        }

        let facts = in_order(facts, &request.clusters)?;
        Ok(Self { request, input, facts, own_values })
    }

    pub(super) fn namespace(&self) -> &str {
        let named = self.request.options.as_ref().map(|options| &options.default_namespace);
        named.filter(|name| !name.is_empty()).map_or(DEFAULT_NAMESPACE, String::as_str)
    }

    pub(super) fn render_options(&self) -> RenderOptions {
        let mut values = Values::default();
        arguments("values", &self.input.values).for_each(|file| values.add_file(file));

        RenderOptions {
            shown: format!("of {}", self.request.name),
            values,
            skip_crds: self.input.skip_crds,
            skip_schema_validation: self.input.skip_schema_validation,
            has_post_renderer: false,
        }
    }

    /// Returns the groups of clusters that get the same values.
    pub(super) fn clusters_by_values(&self) -> Vec<Vec<String>> {
        group_by(&self.request.clusters, |cluster| &self.own_values[cluster])
    }

    pub(super) fn release_on(&self, cluster: &str) -> Release {
        Release::new(&self.request.name, self.namespace(), self.overrides(cluster), BTreeSet::new())
    }

    pub(super) fn on_cluster(&self, cluster: &str) -> ClusterRequest<'_> {
        let ChartInput { values, reuse_values, reset_values, from_helm, .. } = &self.input;
        let has_values =
            values.iter().any(|text| !text.is_empty()) || !self.overrides(cluster).is_empty();

        ClusterRequest {
            request: &self.request,
            release: self.release_on(cluster),
            values: ValueChoice {
                has_values,
                reuses: *reuse_values,
                resets: *reset_values,
                ..ValueChoice::default()
            },
            from_helm: if *from_helm { FromHelm::Required } else { FromHelm::No },
            secret_values: &[],
            changes: None,
        }
    }

    /// Returns the digest of the input that decides the plan's steps, apart from the facts. A dry
    /// run and its run have the same digest.
    pub(super) fn digest(&self, of_files: Digest) -> Digest {
        let input = ChartInput { archive: of_files.to_vec().into(), ..self.input.clone() };
        let request = PlanRequest {
            design: Some(v1::Design { source: Some(Source::Chart(input)) }),
            dry_run: false,
            options: None,
            problems_as_parts: false,
            without_revisions: false,
            ..self.request.clone()
        };

        let of_request = request_digest("switchyard.v1.PlanRequest", &request.encode_to_vec());
        digest::of([&of_request[..], self.namespace().as_bytes()])
    }

    fn overrides(&self, cluster: &str) -> Vec<Argument> {
        let entries = self.own_values[cluster].iter().flat_map(|&position| {
            let field = format!("cluster_values[{position}].values");
            Vec::from_iter(arguments(&field, &self.input.cluster_values[position].values))
        });
        entries.collect()
    }
}

fn arguments<'a>(field: &'a str, documents: &'a [String]) -> impl Iterator<Item = Argument> + 'a {
    let given = documents.iter().enumerate().filter(|(_, text)| !text.is_empty());
    given.map(move |(position, text)| {
        Argument::values(&format!("{field}[{position}]"), text.clone().into())
    })
}

/// Reports whether a document has nothing but comments, `null` or an empty map.
fn is_empty(document: &str) -> bool {
    let mut lines = document.trim_start_matches('\u{feff}').lines().map(str::trim);
    lines.all(|line| line.starts_with('#') || matches!(line, "" | "---" | "{}" | "null"))
}

fn values_by_cluster(
    input: &ChartInput,
    clusters: &[String],
) -> Result<HashMap<String, Vec<usize>>, Unfit> {
    let too_many = |field: &str| {
        mistake(field, format!("a cluster can get at most {MOST_DOCUMENTS} documents; merge them"))
    };
    if input.values.len() > MOST_DOCUMENTS {
        return Err(too_many("design.chart.values"));
    }

    let mut own: HashMap<_, _> = clusters.iter().map(|name| (name.clone(), Vec::new())).collect();
    for (position, entry) in input.cluster_values.iter().enumerate() {
        let field = format!("design.chart.cluster_values[{position}]");
        if entry.clusters.is_empty() {
            return Err(mistake(&field, "names no cluster; put values for all into `values`"));
        }

        for cluster in HashSet::<_>::from_iter(&entry.clusters) {
            let positions = own.get_mut(cluster).ok_or_else(|| unselected(&field, cluster))?;
            positions.extend((!entry.values.is_empty()).then_some(position));
            let of_entries = positions.iter().map(|&at| input.cluster_values[at].values.len());
            if input.values.len() + of_entries.sum::<usize>() > MOST_DOCUMENTS {
                return Err(too_many(&field));
            }
        }
    }
    Ok(own)
}

/// Returns the facts in the order of the clusters. Either all clusters have facts, or none.
fn in_order(facts: Vec<ChartFacts>, clusters: &[String]) -> Result<Vec<ChartFacts>, Unfit> {
    const FIELD: &str = "chart_facts";
    if facts.is_empty() {
        return Ok(facts);
    }
    if facts.iter().any(|facts| facts.lookups.len() > MAX_LOOKUPS) {
        return Err(mistake(
            FIELD,
            format!("a chart can make at most {MAX_LOOKUPS} different lookups"),
        ));
    }

    let count = facts.len();
    let mut by_cluster: HashMap<_, _> =
        facts.into_iter().map(|facts| (facts.cluster.clone(), facts)).collect();
    let ordered: Option<Vec<_>> = clusters.iter().map(|name| by_cluster.remove(name)).collect();
    ordered.filter(|ordered| ordered.len() == count).ok_or_else(|| {
        mistake(FIELD, "send the facts of each selected cluster once, and no others")
    })
}

fn unselected(field: &str, cluster: &str) -> Unfit {
    mistake(field, format!("cluster {} is not in `clusters`", quoted(cluster)))
}

fn mistake(field: &str, message: impl Into<String>) -> Unfit {
    Unfit::Mistakes(vec![Mistake { field: field.into(), message: message.into().into() }])
}
