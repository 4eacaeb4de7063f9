//! The preview, the summary and the plan of a project as text.

use anstyle::Style;
use itertools::Itertools as _;

use super::{
    caution,
    changes::{changes_within, counts_by_action},
    findings::error_of_part,
    summary, tables,
};
use crate::{
    error::Exit,
    output::style::{
        ALARM, BAD, CLUSTERS, FAINT, GOOD, PLAIN, STRONG, WARY, elapsed, escape, paint, paragraph,
        plain, pluralize, some_of,
    },
    view::{
        changes::MergedChanges,
        contents::ContentRoom,
        project::{DeploymentRow, Ending, Outcome, Planned, ProjectVerb},
        rollout,
        states::{StateLabel, Tone},
    },
};

/// In a project with more deployments than this, the table leaves out the unchanged deployments.
const FEW: usize = 12;
/// Number of names in one cell.
pub(super) const IN_CELL: usize = 4;

fn style(tone: Tone) -> Style {
    match tone {
        Tone::Good => GOOD,
        Tone::Bad => BAD,
        Tone::Warn | Tone::Info => WARY,
        Tone::Idle => PLAIN,
    }
}

fn painted(state: StateLabel) -> String {
    paint(if state == Ending::Unchanged.state() { FAINT } else { style(state.tone) }, state.text)
}

/// Returns a section for each deployment that has something to show, then a table of all, and the
/// verdict.
pub(crate) fn text(outcome: &Outcome) -> String {
    let room = room_of_each(outcome, ContentRoom::TEXT);
    let mut parts = Vec::new();
    for row in &outcome.rows {
        let lines = match row.shown_run() {
            Some(run) if run.changes_nothing() && MergedChanges::of(&run).shown().is_empty() => {
                findings(row)
            }
            Some(run) if run.changes_nothing() => {
                [vec![changes_within(&run, room)], own_findings(row)].concat()
            }
            _ => findings(row),
        };
        if !lines.is_empty() {
            parts.push(format!("{}\n{}", heading(row), lines.join("\n")));
        }
    }

    parts.extend(Some(table(outcome)).filter(|table| !table.is_empty()));
    parts.push(verdict(outcome));
    format!("\n{}{}", parts.join("\n\n"), super::findings::data_line(&outcome.data_loss()))
}

/// Divides the room for new objects among the deployments that have some.
pub(crate) fn room_of_each(outcome: &Outcome, room: ContentRoom) -> ContentRoom {
    let runs = outcome.rows.iter().filter_map(DeploymentRow::shown_run);
    let with_new = runs.filter(|run| run.results().any(|result| !result.content.is_empty()));
    room.divided_by(with_new.count())
}

fn heading(row: &DeploymentRow) -> String {
    let place = format!("  namespace {} on {}", row.namespace, some_of(&row.clusters, CLUSTERS));
    paint(STRONG, &format!("== {}", row.name)) + &paint(FAINT, &place)
}

/// Returns the warnings and failures of a deployment.
pub(crate) fn findings(row: &DeploymentRow) -> Vec<String> {
    let mut lines = Vec::new();
    if row.runs.is_empty() {
        lines.extend(row.shown_run().iter().flat_map(summary::warnings));
    }

    for (position, recorded) in row.runs.iter().enumerate() {
        let run = recorded.run();
        let run_findings = summary::findings(&run);
        let is_notable = !run_findings.is_empty();
        lines.extend(run_findings);
        if is_notable && run.has_started {
            let purpose = if run.rolls_back() {
                "rollback"
            } else if position > 0 {
                "prune"
            } else {
                "run"
            };
            lines.push(format!(
                "{} {}",
                paint(FAINT, &format!("{purpose} {}:", run.started.run_id)),
                summary::verdict(&run)
            ));
        }
    }

    if let Some(rollout) = &row.rollout {
        let has_warnings =
            rollout.view.clusters.iter().any(|cluster| !rollout::warnings(cluster).is_empty());
        if rollout.view.exit() != Exit::Done
            || has_warnings
            || rollout.view.without_stage().is_some()
        {
            lines.push(format!("{}{}", rollout.diffs, super::rollout::status(&rollout.view)));
        }
    }

    [lines, own_findings(row)].concat()
}

/// Returns what the command itself has to say of a deployment.
fn own_findings(row: &DeploymentRow) -> Vec<String> {
    let failure = row.error.iter().map(|error| error_of_part(error));
    let has_result = row.shown().is_some() || row.error.is_some() || row.rollout.is_some();
    let notes = if has_result { &row.notes[..] } else { &[] };
    failure.chain(notes.iter().map(|note| caution(note))).collect()
}

/// Returns in a few words what has happened to the objects of a deployment, or why nothing has.
pub(crate) fn details(row: &DeploymentRow) -> String {
    let has_later_run = row.runs.len() > 1 || row.rollout.is_some();
    let later = if has_later_run { row.runs.last().map(|recorded| recorded.run()) } else { None };
    let first = details_of_first_run(row);
    match later {
        Some(rollback) if rollback.rolls_back() => {
            format!("rollback: {}", summary::counts(&rollback))
        }
        Some(prune) => format!("{first}; prune: {}", summary::counts(&prune)),
        None => first,
    }
}

fn details_of_first_run(row: &DeploymentRow) -> String {
    match (row.shown_run(), &row.rollout) {
        (Some(run), _) if run.changes_nothing() => {
            plain(&counts_by_action(&MergedChanges::of(&run)).join(", "))
        }
        (_, Some(rollout)) => format!("rollout {}", rollout.view.info.rollout_id),
        (Some(run), None) if let Some(summary) = run.summary => {
            format!("{} in {}", summary::counts(&run), elapsed(summary.elapsed))
        }
        _ if row.error.is_some() => String::new(),
        _ => row.notes.join("; "),
    }
}

/// Returns the line with which a deployment ends while others go on.
pub(crate) fn ended(row: &DeploymentRow) -> String {
    let details = row.error_text().unwrap_or_else(|| details(row));
    paragraph(
        &painted(row.ending.state()),
        &if details.is_empty() { details } else { format!(": {details}") },
        "",
    )
}

pub(crate) fn table(outcome: &Outcome) -> String {
    let shows_all = outcome.rows.len() <= FEW;
    let rows: Vec<_> =
        outcome.rows.iter().filter(|row| shows_all || row.ending != Ending::Unchanged).collect();
    let cells = rows
        .iter()
        .map(|row| ([row.name.clone(), row.namespace.clone()], row.ending.state(), details(row)));
    if rows.is_empty() {
        String::new()
    } else {
        with_states(["deployment", "namespace", "result", "details"], cells.collect())
    }
}

/// Returns a table whose third column has the colour of its state.
pub(super) fn with_states(
    head: [&'static str; 4],
    rows: Vec<([String; 2], StateLabel, String)>,
) -> String {
    let cells = rows.iter().map(|([name, namespace], state, rest)| {
        [name.clone(), namespace.clone(), state.text.into(), rest.clone()]
    });
    let text = tables::table(head, cells);

    let mut lines = text.lines();
    let mut styled = vec![lines.next().unwrap_or_default().to_owned()];
    let column = plain(&styled[0]).find(&head[2].to_uppercase()).unwrap_or_default();
    for (line, (_, state, _)) in lines.zip(&rows) {
        let parts = line
            .split_at_checked(column)
            .and_then(|(before, rest)| Some((before, rest.strip_prefix(state.text)?)));
        styled.push(parts.map_or(line.to_owned(), |(before, after)| {
            format!("{before}{}{after}", painted(*state))
        }));
    }
    styled.join("\n")
}

pub(crate) fn verdict(outcome: &Outcome) -> String {
    let counts =
        outcome.counts().iter().map(|(state, count)| format!("{count} {}", state.text)).join(", ");
    let verdict = outcome.verdict();
    let style = if verdict.tone == Tone::Bad { ALARM } else { style(verdict.tone).bold() };
    let took = if outcome.verb.only_shows() {
        String::new()
    } else {
        format!(" after {}", elapsed(outcome.elapsed.try_into().ok()))
    };

    let start = format!(
        "{} in {}: {}",
        escape(&outcome.project),
        escape(&outcome.environment),
        paint(style, verdict.text)
    );
    paragraph(&start, &format!("{took}; {counts}"), "")
}

pub(crate) fn question(outcome: &Outcome, verb: ProjectVerb, clusters: &[String]) -> String {
    let (verb, to) =
        if verb == ProjectVerb::Undeploy { ("Undeploy", "from") } else { ("Deploy", "to") };
    paint(
        STRONG,
        &format!(
            "{verb} {} {to} {} ({})?",
            outcome.project,
            outcome.environment,
            some_of(clusters, CLUSTERS)
        ),
    )
}

pub(crate) fn valid(planned: &[Planned<'_>], clusters: &[String]) -> String {
    let count = planned.iter().map(|deployment| deployment.steps.len()).sum();
    let steps = pluralize(count, noun_of(planned));
    let clusters = escape(&some_of(clusters, CLUSTERS));
    format!(
        "{}: {} with {steps} on {clusters}",
        paint(GOOD, "valid"),
        pluralize(planned.len(), "deployment")
    )
}

pub(crate) fn plan(planned: &[Planned<'_>]) -> String {
    let rows = planned.iter().map(|Planned { name, namespace, clusters, needs, steps }| {
        [
            name.to_string(),
            namespace.to_string(),
            steps.len().to_string(),
            some_of(*clusters, IN_CELL),
            some_of(needs, IN_CELL),
        ]
    });
    let steps = format!("{}s", noun_of(planned));
    tables::table(["deployment", "namespace", &steps, "clusters", "needs"], rows)
}

fn noun_of(planned: &[Planned<'_>]) -> &'static str {
    crate::view::names::noun_for(planned.iter().flat_map(|deployment| deployment.steps))
}
