//! What the steps of a run in progress wait for, and what its hooks and Jobs have logged.

use std::collections::{BTreeMap, HashMap};

use itertools::Itertools as _;

use super::{
    notes::{Note, Table},
    timeline::time,
};
use crate::view::{
    names::{Label, some_of},
    run::Run,
    states::StateLabel,
};

/// Number of steps that are named as the ones that another waits for.
const NAMED: usize = 3;

/// The output of one container.
pub(super) struct Log<'a> {
    pub(super) component: Option<usize>,
    pub(super) title: String,
    pub(super) lines: Vec<&'a str>,
    /// Number of lines before `lines` that the page leaves out.
    pub(super) earlier: usize,
    /// Why the executor has reported no more; may be empty.
    pub(super) not_shown: &'a str,
}

/// Returns a row for each step that is being worked on, and then for each that waits for others.
pub(super) fn waits(run: &Run) -> Table {
    let mut working = Vec::new();
    let mut pending = Vec::new();
    for (ix, component) in run.components.iter().enumerate() {
        for (&target, wait) in &component.waits {
            let when = wait.at.map(|at| format!(" (reported after {})", time(at)));
            let text = format!("waits for {}{}", wait.waiting_for, when.unwrap_or_default());
            working.push((Note::about(ix, component, StateLabel::RUNNING, text), target));
        }

        if component.state == StateLabel::RUNNING && component.waits.is_empty() {
            working.push((Note::about(ix, component, component.state, String::new()), ""));
        } else if component.state == StateLabel::PENDING {
            pending.push((Note::about(ix, component, component.state, blockers(run, ix)), ""));
        }
    }

    let mut notes = run.merged(working);
    notes.extend(run.merged(pending));
    Table { id: "waits", title: "In progress", notes }
}

/// Names the steps that have to end before the step at this position starts.
fn blockers(run: &Run, position: usize) -> String {
    let Some(step) = run.plan.get(position) else { return String::new() };
    let earlier = step.depends_on.iter().chain(&step.runs_after).filter_map(|id| run.position(id));
    let unfinished = earlier.map(|ix| &run.components[ix]).filter(|other| other.result.is_none());

    let names: Vec<_> = unfinished.map(|other| other.label.text()).sorted().dedup().collect();
    if names.is_empty() { String::new() } else { format!("waits for {}", some_of(&names, NAMED)) }
}

/// Returns the log of each container with its last `most` lines, in the order of their first
/// output.
pub(super) fn logs<'a>(run: &Run<'a>, most: usize) -> Vec<Log<'a>> {
    let mut positions = HashMap::new();
    let mut logs = BTreeMap::new();
    for output in &run.outputs {
        let container = (&output.step_id, &output.cluster, &output.pod, &output.container);
        let next = positions.len();
        let position = *positions.entry(container).or_insert(next);

        let log = logs.entry(position).or_insert_with(|| Log {
            component: run.position(&output.step_id),
            title: title(run, output),
            lines: Vec::new(),
            earlier: 0,
            not_shown: "",
        });
        log.lines.extend(output.lines.iter().map(String::as_str));
        log.not_shown = &output.not_shown;
    }

    for log in logs.values_mut() {
        log.earlier = log.lines.len().saturating_sub(most);
        log.lines.drain(..log.earlier);
    }
    logs.into_values().collect()
}

fn title(run: &Run, output: &switchyard_proto::v1::ContainerOutput) -> String {
    let step = run.labels.of(&output.step_id);
    let container = Label::new("", &output.pod, &output.container).path();
    format!("{step} on {}: {container}", output.cluster).trim_end_matches([':', ' ']).into()
}
