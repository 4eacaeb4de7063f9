//! What the heading of a run's page says.

use std::{collections::BTreeMap, time::Duration};

use itertools::Itertools as _;
use switchyard_proto::v1::{CancelledBy, Change, Operation, Outcome, RolloutClusterState, Verdict};
use switchyard_service::rollout::ROLLOUT_LABEL;

use crate::{
    output::html::{
        address::Address,
        page::{Fact, Link, Live, known},
        timeline,
    },
    view::{
        counts::counted,
        names::{date_and_time, design_name, some_of},
        run::Run,
        states::{StateLabel, Tone, clusters_by_state, ending_of_rollback, state_name, state_of},
    },
};

pub(super) fn title(run: &Run) -> String {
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

pub(super) fn state(run: &Run) -> Option<&'static str> {
    let summary = run.summary?;
    let verdict_says_all =
        summary.verdict() == Verdict::Succeeded || run.summary_of_rollback().is_some();
    if verdict_says_all { None } else { state_of(summary) }
}

pub(super) fn verdict(run: &Run) -> StateLabel {
    if let Some(summary) = run.summary_of_rollback() {
        return ending_of_rollback(summary);
    }
    if run.is_in_progress {
        return verdict_so_far(run);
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

fn verdict_so_far(run: &Run) -> StateLabel {
    let has_failed = run.steps.iter().any(|step| step.outcome() == Outcome::Failed);

    if run.rolls_back_on_failure() && has_failed && !run.changes_nothing() {
        StateLabel::new("failed, rolling back", Tone::Bad)
    } else {
        StateLabel::RUNNING
    }
}

/// Returns `--app-version`, or else the version of the design.
fn version(run: &Run) -> String {
    let started = &run.started;
    match &started.options {
        Some(options) if !options.app_version.is_empty() => options.app_version.clone(),
        _ => started.design.as_ref().map(|design| design.version.clone()).unwrap_or_default(),
    }
}

fn has_differences(run: &Run) -> bool {
    run.components.iter().any(|component| component.state == StateLabel::DIFFERS)
        || run.left_overs.iter().any(|left_over| left_over.change() == Change::Removed)
}

/// `most` is the number of clusters that a fact names.
pub(super) fn facts(run: &Run, most: usize) -> Vec<Fact> {
    let started = &run.started;
    let took = run.summary.and_then(|summary| Duration::try_from(summary.elapsed?).ok());
    let labels = started.labels.iter().map(|(key, value)| format!("{key}={value}"));
    let clusters = started.clusters.iter().map(|cluster| &cluster.name);

    let facts = [
        ("Clusters", some_of(clusters, most)),
        ("Started", run.began.map(date_and_time).unwrap_or_default()),
        ("Caller", started.caller.clone()),
        ("Took", took.map(timeline::time).unwrap_or_default()),
        ("Version", version(run)),
        ("Labels", labels.sorted().join(", ")),
        ("Run", started.run_id.clone()),
        ("Trace", started.trace_id.clone()),
    ];

    let states = run
        .summary
        .into_iter()
        .flat_map(clusters_by_state)
        .map(|(state, names)| (state, some_of(&names, most)));
    known(states.chain(facts))
}

pub(super) fn notices(run: &Run) -> Vec<String> {
    let mut notices = Vec::new();
    if run.summary.is_none() && !run.is_in_progress {
        notices.push(
            "The events end before the summary. The run may have gone on, and whatever has no \
             result may have been changed."
                .into(),
        );
    }
    if run.changes_nothing() {
        notices.push("This run changed nothing. It shows what a real run would do.".into());
    }
    for at in &run.resumptions {
        let when = at.map(|at| format!(" after {}", timeline::time(at))).unwrap_or_default();
        notices.push(format!("Another process took over the run{when}."));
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
        CancelledBy::Shutdown => "its process shut down",
        CancelledBy::ExecutorLost => "its process was lost",
        CancelledBy::LockLost => "it lost the lock of a cluster",
        CancelledBy::Failure => "something did not succeed",
    };
    notices.push(format!("The run stopped because {cause}."));
    notices
}

pub(super) fn counts(run: &Run) -> BTreeMap<StateLabel, usize> {
    // Without the plan, components that never started are known only by their number.
    let unseen = (run.started.step_count as usize).saturating_sub(run.components.len());
    let state_of_unseen =
        if run.is_in_progress { StateLabel::PENDING } else { StateLabel::NO_RESULT };
    let states = run
        .components
        .iter()
        .map(|component| component.state)
        .chain(std::iter::repeat_n(state_of_unseen, unseen));

    counted(states)
}

pub(super) fn links(run: &Run, live: Live) -> Vec<Link> {
    let started = &run.started;
    let mut links = Vec::new();
    if let Some(design) = &started.design {
        let namespace = started.options.as_ref().map_or("", |options| &options.default_namespace);
        links.push(Link::new("Deployment", &Address::of_deployment(&design.id, namespace)));
    }
    if let Some(rollout_id) = started.labels.get(ROLLOUT_LABEL) {
        links.push(Link::new("Rollout", &Address::of_rollout(rollout_id)));
    }
    links.extend(live.link_to_trace(&started.trace_id));
    links
}
