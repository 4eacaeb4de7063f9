//! Tables of who deploys what: the entries of a registry, and the components of a design after a
//! run.

use std::collections::HashMap;

use itertools::Itertools as _;
use switchyard_proto::v1::{
    ListModelsResponse, ModelSource, Outcome, StepResult, plan_step::Route, target_result::Target,
};

use super::{results::is_reverted_on, tables::table};
use crate::{
    output::style::{some_of, words},
    view::{counts::values_by_key, names::target_name, run::Run},
};

/// Number of names in one cell.
const IN_CELL: usize = 3;
/// Number of components that a summary lists.
const ROWS: usize = 200;

/// Returns a table with a row for each model and registrant, or with `by_version` a row for each
/// entry.
pub(crate) fn models(entries: &[ListModelsResponse], by_version: bool) -> String {
    let mut rows: Vec<Vec<&ListModelsResponse>> = Vec::new();
    for model in entries.chunk_by(|entry, other| entry.model == other.model) {
        let first = rows.len();
        for entry in model.iter().rev() {
            match rows[first..].iter_mut().find(|row| !by_version && can_share_row(row[0], entry)) {
                Some(row) => row.push(entry),
                None => rows.push(vec![entry]),
            }
        }
    }

    let rows = rows.iter().map(|row| {
        let kinds = row.iter().flat_map(|entry| &entry.kinds);
        let kinds: Vec<_> = kinds.map(|kind| &kind.kind).sorted().dedup().collect();
        let charts: Vec<_> = row
            .iter()
            .flat_map(|entry| &entry.chart)
            .map(|chart| format!("{} {}", chart.url, chart.version).trim_end().to_owned())
            .dedup()
            .collect();

        [
            replace_empty(&row[0].model, "(all others)"),
            some_of(row.iter().map(|entry| replace_empty(&entry.version, "any")), 1),
            if by_version || kinds.is_empty() {
                replace_empty(&some_of(&kinds, IN_CELL), "all")
            } else {
                kinds.len().to_string()
            },
            deployer(row[0]),
            match row[0].source() {
                ModelSource::Registration if !by_version => "its registration".into(),
                ModelSource::Cluster => format!("cluster {} ({})", row[0].registrant, row[0].file),
                _ => replace_empty(&row[0].file, "the default"),
            },
            replace_empty(&some_of(&charts, 1), "-"),
        ]
    });
    table(["model", "version", "kinds", "deployed by", "known from", "chart"], rows)
}

fn can_share_row(first: &ListModelsResponse, entry: &ListModelsResponse) -> bool {
    (first.source, deployer(first)) == (entry.source, deployer(entry))
        && first.source() != ModelSource::Cluster
}

fn replace_empty(text: &str, otherwise: &str) -> String {
    if text.is_empty() { otherwise } else { text }.to_owned()
}

fn deployer(entry: &ListModelsResponse) -> String {
    match &entry.adapter_address {
        _ if entry.is_annotation => "nobody (drawings)".into(),
        address if address.is_empty() => "the executor".into(),
        address if entry.overridden => format!("not adapter {address} (overridden)"),
        address if !entry.address_problem.is_empty() => {
            format!("adapter {address} ({})", entry.address_problem)
        }
        address => format!("adapter {address}"),
    }
}

/// Returns the lines of a table with the model and the targets of each component. There are no
/// lines unless the run's input is a design.
pub(crate) fn components(run: &Run<'_>) -> Vec<String> {
    if !run.is_of_design {
        return Vec::new();
    }

    let labels = &run.labels;
    let routes: HashMap<_, _> =
        run.plan.iter().filter_map(|step| Some((&step.id, step.route.as_ref()?))).collect();
    let mut results = run.steps.clone();
    results
        .sort_by_key(|result| (result.outcome() == Outcome::Succeeded, labels.of(&result.step_id)));

    let rows = results.iter().take(ROWS).flat_map(|result| {
        let model =
            result.component.as_ref().map(|component| component.model.clone()).unwrap_or_default();
        let places = places(result, routes.get(&result.step_id).copied());
        places.into_iter().map(move |(outcome, place)| {
            [
                labels.of(&result.step_id).to_owned(),
                model.clone(),
                place,
                words(outcome.as_str_name()),
            ]
        })
    });

    let mut lines: Vec<_> =
        table(["component", "model", "target", "result"], rows).lines().map(String::from).collect();
    if results.len() > ROWS {
        lines.push(format!("and {} more, which the report lists", results.len() - ROWS));
    }
    lines.push(String::new());
    lines
}

/// Returns the targets of a step by their outcome.
fn places(result: &StepResult, route: Option<&Route>) -> Vec<(Outcome, String)> {
    let adapter = result
        .targets
        .iter()
        .find(|target| matches!(target.target, Some(Target::AdapterAddress(_))));
    let whole = match (adapter, route) {
        (Some(adapter), _) => format!("adapter {}", target_name(adapter)),
        (None, Some(Route::Adapter(route))) => format!("adapter {}:{}", route.host, route.port),
        (None, Some(Route::Direct(direct))) if result.targets.is_empty() => {
            some_of(&direct.clusters, IN_CELL)
        }
        (None, None) if result.targets.is_empty() => "-".into(),
        (None, _) => return group_by_outcome(result),
    };
    vec![(result.outcome(), whole)]
}

/// Returns the names of a step's targets for each outcome. A target that was reverted counts as
/// rolled back.
fn group_by_outcome(result: &StepResult) -> Vec<(Outcome, String)> {
    let outcomes = result.targets.iter().map(|target| {
        let is_back = is_reverted_on(result, target);
        (if is_back { Outcome::RolledBack } else { target.outcome() }, target_name(target))
    });
    let groups = values_by_key(outcomes.sorted().dedup());
    groups.into_iter().map(|(outcome, names)| (outcome, some_of(&names, IN_CELL))).collect()
}
