//! The report of a project: the graph of its deployments, and what has happened to each.

use std::collections::BTreeMap;

use askama::Template;
use itertools::Itertools as _;
use switchyard_proto::v1::PlanStep;

use super::{
    diff::{DryRunDiff, NAMED},
    graph,
    page::{Fact, Link, Page, known},
};
use crate::{
    output::{style::plain, text},
    view::{
        names::{Label, some_of},
        project::{DeploymentRow, Ending, Outcome, RecordedRun},
        run::Run,
        states::{StateLabel, Tone},
    },
};

/// Up to this number of deployments with changes, all are shown without a click.
const FEW: usize = 5;

#[derive(Template)]
#[template(path = "project.html")]
struct ProjectPage<'a> {
    title: String,
    verdict: StateLabel,
    counts: BTreeMap<StateLabel, usize>,
    facts: Vec<Fact>,
    graph: Result<graph::Graph, &'static str>,
    deployments: Vec<DeploymentSection<'a>>,
}

struct DeploymentSection<'a> {
    position: usize,
    name: &'a str,
    state: StateLabel,
    details: String,
    place: String,
    findings: String,
    diff: DryRunDiff,
    links: &'a [Link],
    is_open: bool,
}

/// Returns the page of a project. `links` has the links of each deployment, in the order of the
/// rows.
pub(crate) fn html(outcome: &Outcome, links: &[Vec<Link>]) -> Result<String, askama::Error> {
    let changed = outcome.rows.iter().filter(|row| row.ending != Ending::Unchanged).count();
    let mut deployments = Vec::new();
    for (position, (row, links)) in outcome.rows.iter().zip(links).enumerate() {
        let state = row.ending.state();
        // A run that followed a preview has no diffs of its own.
        let with_diffs = row.shown().map(|shown| row.preview.as_ref().unwrap_or(shown));
        let needs: Vec<_> = row.needs.iter().map(|&need| &outcome.rows[need].name).collect();
        let needs = if needs.is_empty() {
            String::new()
        } else {
            format!(", needs {}", some_of(&needs, NAMED))
        };

        let mut diff = DryRunDiff::of(&with_diffs.map(RecordedRun::run).unwrap_or_default());
        let runs: Vec<_> = row.runs.iter().map(RecordedRun::run).collect();
        diff.carried_out_by(&runs, row.ending == Ending::RolledBack);

        deployments.push(DeploymentSection {
            position,
            name: &row.name,
            state,
            details: text::project::details(row),
            place: format!(
                "Namespace {} on {}{needs}",
                row.namespace,
                some_of(&row.clusters, NAMED)
            ),
            findings: plain(&text::project::findings(row).join("\n")),
            diff,
            links,
            is_open: state.tone == Tone::Bad || (changed <= FEW && row.ending != Ending::Unchanged),
        });
    }

    // What needs attention comes first.
    deployments.sort_by_key(|deployment| {
        (deployment.state == Ending::Unchanged.state(), deployment.state.tone)
    });

    let clusters = outcome.rows.iter().flat_map(|row| &row.clusters).sorted().dedup();
    let trace =
        outcome.rows.iter().find_map(DeploymentRow::shown_run).map(|run| run.started.trace_id);
    let facts = known([
        ("Clusters", some_of(clusters, NAMED)),
        ("Took", super::timeline::time(outcome.elapsed)),
        ("Trace", trace.unwrap_or_default()),
    ]);

    let page = ProjectPage {
        title: format!("{} {} in {}", outcome.verb.heading(), outcome.project, outcome.environment),
        verdict: outcome.verdict(),
        counts: outcome.counts(),
        facts,
        graph: graph_of(outcome),
        deployments,
    };
    Page::new(&format!("{}: {}", page.title, page.verdict.text), &page)?.file()
}

/// Draws the deployments as the steps of a plan are drawn.
fn graph_of(outcome: &Outcome) -> Result<graph::Graph, &'static str> {
    let steps = outcome.rows.iter().enumerate().map(|(position, row)| PlanStep {
        id: position.to_string(),
        depends_on: row.needs.iter().map(usize::to_string).collect(),
        ..PlanStep::default()
    });
    let steps: Vec<_> = steps.collect();

    let mut run = Run::read(&steps, &[]);
    for (component, row) in run.components.iter_mut().zip(&outcome.rows) {
        component.state = row.ending.state();
        component.label = Label::new(component.state.text, "", &row.name);
    }
    graph::with_boxes_for(&run, usize::MAX, usize::MAX)
}
