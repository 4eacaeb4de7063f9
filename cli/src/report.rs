//! The report of a run: one HTML page that needs no other file and no network.

mod changes;
mod failures;
mod graph;
mod notes;
mod plot;
pub(crate) mod project;
pub(crate) mod rollout;
mod timeline;

use std::time::Duration;

use askama::Template;
use switchyard_proto::v1::{
    CancelledBy, Change, ExecuteResponse, Operation, PlanStep, RolloutClusterState, Verdict,
};

use crate::{
    model::{
        names::{Label, date_and_time, design_name},
        run::Run,
        states::{StateLabel, Tone, clusters_by_state, ending_of_rollback, state_name, state_of},
    },
    picture::visible,
};

/// Returns the report of the run that has these `events`. They may end before the summary.
///
/// `steps` is the run's plan, or empty if the plan is not known. `preview` has the events of the
/// dry run that came before, if any: a real run reports no diffs. Manifests and declarations are
/// never read, since they hold secrets.
pub fn html(
    steps: &[PlanStep],
    preview: &[ExecuteResponse],
    events: &[ExecuteResponse],
) -> Result<String, askama::Error> {
    page(&Run::read(steps, events), &Run::read(&[], preview))
}

pub(crate) fn page(run: &Run, preview: &Run) -> Result<String, askama::Error> {
    let page = RunPage {
        nonce: uuid::Uuid::new_v4().simple().to_string(),
        title: title(run),
        verdict: verdict(run),
        state: state(run),
        facts: facts(run),
        notices: notices(run),
        counts: counts(run),
        failures: failures::of(run),
        graph: graph::of(run),
        timeline: timeline::of(run),
        changes: changes::of(run, preview),
        tables: notes::of(run),
        components: notes::components(run),
        run,
    };
    Ok(visible(&page.render()?, &['\n', '\t']))
}

#[derive(Template)]
#[template(path = "report.html")]
struct RunPage<'a> {
    /// Marks the page's own style and script; its Content-Security-Policy allows nothing else.
    nonce: String,
    title: String,
    verdict: StateLabel,
    /// In what state a run that has not succeeded has left the design.
    state: Option<&'static str>,
    facts: Vec<(&'static str, String)>,
    notices: Vec<String>,
    counts: Vec<(StateLabel, usize)>,
    failures: Vec<failures::Failed>,
    graph: Result<graph::Graph, &'static str>,
    timeline: timeline::Timeline,
    changes: Vec<changes::Changed>,
    tables: Vec<notes::Table>,
    components: Vec<notes::ComponentRow>,
    run: &'a Run<'a>,
}

/// What the templates need of the model.
impl Tone {
    /// Returns the CSS class.
    fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Bad => "bad",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Idle => "idle",
        }
    }

    /// Returns a sign for where there is no room for the text, so that colour is not the only hint.
    fn sign(self) -> char {
        match self {
            Self::Good => '✓',
            Self::Bad => '✕',
            Self::Warn => '!',
            Self::Info => '↶',
            Self::Idle => '–',
        }
    }
}

impl Run<'_> {
    /// Takes a reference because templates pass their arguments that way.
    fn label(&self, component: &usize) -> &Label {
        &self.components[*component].label
    }
}

fn title(run: &Run) -> String {
    let started = &run.started;
    let what = match (started.operation(), started.dry_run) {
        _ if started.comparison => "Compare",
        (Operation::Deploy, false) if run.rolls_back() => "Roll back",
        (Operation::Deploy, false) if run.purpose == RolloutClusterState::Pruning => "Prune",
        (Operation::Deploy, false) => "Deploy",
        (Operation::Deploy, true) => "Dry run: deploy",
        (Operation::Undeploy, false) => "Undeploy",
        (Operation::Undeploy, true) => "Dry run: undeploy",
        (Operation::Test, _) => "Test",
        (Operation::Unspecified, _) => "Run",
    };
    let design = design_name(started.design.as_ref());
    format!("{what} {design}").trim_end().into()
}

fn state(run: &Run) -> Option<&'static str> {
    let summary = run.summary?;
    let verdict_says_all =
        summary.verdict() == Verdict::Succeeded || run.summary_of_rollback().is_some();
    if verdict_says_all { None } else { state_of(summary) }
}

fn verdict(run: &Run) -> StateLabel {
    if let Some(summary) = run.summary_of_rollback() {
        return ending_of_rollback(summary);
    }
    let Some(summary) = run.summary else { return StateLabel::new("interrupted", Tone::Warn) };

    match summary.verdict() {
        Verdict::Cancelled => StateLabel::new("cancelled", Tone::Warn),
        _ if run.started.comparison && has_differences(run) => StateLabel::DIFFERS,
        Verdict::Succeeded if run.started.comparison => {
            StateLabel::new("no differences", Tone::Good)
        }
        Verdict::Succeeded => StateLabel::SUCCEEDED,
        Verdict::Partial if state_name(summary.state()).is_none() => {
            StateLabel::new("partial", Tone::Warn)
        }
        Verdict::Partial | Verdict::Failed => StateLabel::new("failed", Tone::Bad),
        Verdict::Unspecified => StateLabel::new("unknown verdict", Tone::Warn),
    }
}

fn has_differences(run: &Run) -> bool {
    run.components.iter().any(|component| component.state == StateLabel::DIFFERS)
        || run.left_overs.iter().any(|left_over| left_over.change() == Change::Removed)
}

fn facts(run: &Run) -> Vec<(&'static str, String)> {
    let started = &run.started;
    let took = run.summary.and_then(|summary| Duration::try_from(summary.elapsed?).ok());
    let mut labels: Vec<_> =
        started.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort();

    let facts = [
        (
            "Clusters",
            started
                .clusters
                .iter()
                .map(|cluster| cluster.name.as_str())
                .collect::<Vec<_>>()
                .join(", "),
        ),
        ("Started", run.began.map(date_and_time).unwrap_or_default()),
        ("Caller", started.caller.clone()),
        ("Took", took.map(timeline::time).unwrap_or_default()),
        (
            "Version",
            started.design.as_ref().map(|design| design.version.clone()).unwrap_or_default(),
        ),
        ("Labels", labels.join(", ")),
        ("Run", started.run_id.clone()),
        ("Trace", started.trace_id.clone()),
    ];

    let states = run
        .summary
        .into_iter()
        .flat_map(clusters_by_state)
        .map(|(state, names)| (state, names.join(", ")));
    states.chain(facts).filter(|(_, value)| !value.is_empty()).collect()
}

fn notices(run: &Run) -> Vec<String> {
    let mut notices = Vec::new();
    if run.summary.is_none() {
        notices.push(
            "The events end before the summary. The run may have gone on, and components without \
             a result may have been changed."
                .into(),
        );
    }
    if run.changes_nothing() {
        notices.push("This run changed nothing. It shows what a real run would do.".into());
    }
    for at in &run.resumptions {
        let when = at.map(|at| format!(" after {}", timeline::time(at))).unwrap_or_default();
        notices.push(format!("Another executor took over the run{when}."));
    }

    if let Some(summary) = run.summary_of_rollback() {
        notices.push(format!("The reason for the rollback: {}", summary.cancel_reason));
        return notices;
    }

    let cause = match run.summary.map(|summary| summary.cancelled_by()).unwrap_or_default() {
        CancelledBy::Unspecified => return notices,
        CancelledBy::Caller => "it was cancelled",
        CancelledBy::Disconnect => "its client disconnected",
        CancelledBy::Deadline => "its deadline passed",
        CancelledBy::Shutdown => "the executor shut down",
        CancelledBy::ExecutorLost => "its executor was lost",
        CancelledBy::LockLost => "it lost the lock of a cluster",
        CancelledBy::Failure => "a component did not succeed",
    };
    notices.push(format!("The run stopped because {cause}."));
    notices
}

fn counts(run: &Run) -> Vec<(StateLabel, usize)> {
    // Without the plan, components that never started are known only by their number.
    let unseen = (run.started.step_count as usize).saturating_sub(run.components.len());
    let states = run
        .components
        .iter()
        .map(|component| component.state)
        .chain(std::iter::repeat_n(StateLabel::NO_RESULT, unseen));

    let mut counts = std::collections::BTreeMap::new();
    for state in states {
        *counts.entry(state).or_default() += 1;
    }
    counts.into_iter().collect()
}
