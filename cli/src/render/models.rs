//! Tables of who deploys what: the entries of a registry, and the components of a design after a
//! run.

use std::collections::{BTreeSet, HashMap};

use switchyard_proto::v1::{
    ListModelsResponse, ModelSource, Outcome, StepResult, plan_step::Route, target_result::Target,
};

use super::{
    tables::table,
    text::{some_of, words},
};
use crate::model::{names::target_name, run::Run};

/// Number of names in one cell.
const IN_CELL: usize = 3;
/// Number of components that a summary lists.
const ROWS: usize = 200;

/// Returns a row for each model and registrant, or `by_version` for each entry.
pub(crate) fn models(entries: &[ListModelsResponse], by_version: bool) -> String {
    let mut rows: Vec<Vec<&ListModelsResponse>> = Vec::new();
    for model in entries.chunk_by(|one, other| one.model == other.model) {
        let first = rows.len();
        for entry in model.iter().rev() {
            let is_like = |other: &ListModelsResponse| {
                !by_version
                    && (other.source, deployer(other)) == (entry.source, deployer(entry))
                    && other.source() != ModelSource::Cluster
            };
            match rows[first..].iter_mut().find(|row| is_like(row[0])) {
                Some(row) => row.push(entry),
                None => rows.push(vec![entry]),
            }
        }
    }
    let or =
        |text: &str, otherwise: &str| if text.is_empty() { otherwise } else { text }.to_owned();
    let rows = rows.iter().map(|row| {
        let kinds = Vec::from_iter(
            row.iter()
                .flat_map(|entry| &entry.kinds)
                .map(|kind| &kind.kind)
                .collect::<BTreeSet<_>>(),
        );
        let mut charts: Vec<_> = row
            .iter()
            .flat_map(|entry| &entry.chart)
            .map(|chart| format!("{} {}", chart.url, chart.version).trim_end().to_owned())
            .collect();
        charts.dedup();
        [
            or(&row[0].model, "(all others)"),
            some_of(&row.iter().map(|entry| or(&entry.version, "any")).collect::<Vec<_>>(), 1),
            if by_version || kinds.is_empty() {
                or(&some_of(&kinds, IN_CELL), "all")
            } else {
                kinds.len().to_string()
            },
            deployer(row[0]),
            match row[0].source() {
                ModelSource::Registration if !by_version => "its registration".into(),
                ModelSource::Cluster => format!("cluster {} ({})", row[0].registrant, row[0].file),
                _ => or(&row[0].file, "the default"),
            },
            or(&some_of(&charts, 1), "-"),
        ]
    });
    table(["model", "version", "kinds", "deployed by", "known from", "chart"], rows)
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

/// Returns the lines of a table with model and targets of each component; none unless the run is
/// that of a design.
pub(super) fn components(run: &Run<'_>) -> Vec<String> {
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
        let row = move |(outcome, place): (Outcome, String)| {
            [
                labels.of(&result.step_id).to_owned(),
                model.clone(),
                place,
                words(outcome.as_str_name()),
            ]
        };
        places(result, routes.get(&result.step_id).copied()).into_iter().map(row)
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
        (None, _) => {
            let is_back = |target| {
                result.rolled_back.iter().any(|reverted| {
                    reverted.target == target && reverted.error.is_none() && reverted.kept.is_none()
                })
            };
            let all = result.targets.iter().map(|target| {
                (
                    if is_back(target.target.clone()) {
                        Outcome::RolledBack
                    } else {
                        target.outcome()
                    },
                    target_name(target),
                )
            });
            let all = Vec::from_iter(all.collect::<BTreeSet<_>>());
            let named = |same: &[(Outcome, &str)]| {
                (
                    same[0].0,
                    some_of(&same.iter().map(|placed| placed.1).collect::<Vec<_>>(), IN_CELL),
                )
            };
            return all.chunk_by(|one, other| one.0 == other.0).map(named).collect();
        }
    };
    vec![(result.outcome(), whole)]
}
