//! The page of a run.

use std::{collections::HashSet, time::Duration};

use askama::Template;
use switchyard_proto::v1::{
    CancelledBy, Change, OnFailure, Operation, Outcome, RolloutClusterState, Verdict,
};
use switchyard_service::rollout::ROLLOUT_LABEL;

use super::{
    address::Address,
    changes, failures,
    graph::{self, Graph},
    notes::{self, ComponentRow, Note, Table},
    page::{Link, Live, Page, Paged, Words},
    progress::{self, Log},
    timeline::{self, TimelineTarget},
};
use crate::model::{
    names::{Label, date_and_time, design_name, some_of},
    run::Run,
    states::{StateLabel, Tone, clusters_by_state, ending_of_rollback, state_name, state_of},
};

/// How much of a long list the console shows at a time. A browser that updates a page each second
/// stalls long before it would on a file.
const ROWS: usize = 50;
const FAILURES: usize = 10;
const LOGS: usize = 5;
const LOG_LINES: usize = 200;
const TIMELINES: usize = 3;
const BOXES: usize = 300;
const CLUSTERS: usize = 12;

#[derive(Template)]
#[template(path = "run.html")]
struct RunPage<'a> {
    live: Option<Live<'a>>,
    title: &'a str,
    verdict: StateLabel,
    /// In what state a run that has not succeeded has left the design.
    state: Option<&'static str>,
    facts: Vec<(&'static str, String)>,
    links: Vec<Link>,
    notices: Vec<String>,
    counts: Vec<(StateLabel, usize)>,
    failures: Paged<failures::Failed>,
    graph: Result<Graph, &'static str>,
    waits: Option<TableSection>,
    logs: Paged<Log<'a>>,
    ticks: Vec<(f64, String)>,
    timelines: Paged<TimelineTarget>,
    critical_path: Vec<usize>,
    changes: Paged<changes::Changed>,
    tables: Vec<TableSection>,
    components: Paged<ComponentRow>,
    selection: Selection,
    /// Number of objects that a sentence names.
    most_named: usize,
    has_several_namespaces: bool,
    run: &'a Run<'a>,
}

struct TableSection {
    id: &'static str,
    title: &'static str,
    notes: Paged<(Note, String)>,
}

/// The components that the filter of the console, or a box of its graph, has selected.
enum Selection {
    All,
    Matching(Words, HashSet<usize>),
    OfBox(HashSet<usize>),
}

/// `preview` is the dry run that came before, if any. `live` is `None` for a file.
pub(crate) fn page(run: &Run, preview: &Run, live: Option<Live>) -> Result<Page, askama::Error> {
    let (most_boxes, most_lines, most_named) = if live.is_some() {
        (BOXES, LOG_LINES, ROWS)
    } else {
        (usize::MAX, usize::MAX, usize::MAX)
    };
    let graph = graph::of(run, most_boxes);
    let mut components = notes::components(run);
    let selection = Selection::of(run, &components, graph.as_ref().ok(), live);
    components.retain(|row| selection.has(&row.component));

    let mut failures = failures::of(run);
    failures.retain(|failed| {
        selection.has(&failed.component) || failed.withheld.iter().any(|ix| selection.has(ix))
    });
    let mut changes = changes::of(run, preview);
    changes.retain(|changed| selection.has(&changed.component));
    let mut logs = progress::logs(run, most_lines);
    logs.retain(|log| selection.has_item(log.component, &[&log.title]));
    let mut timeline = timeline::of(run, |ix| selection.has(&ix), most_named);
    if let Some(live) = live {
        put_notable_first(&mut timeline.targets, &live.words());
    }

    let section = |table: Table| TableSection::of(table, &selection, live);
    let waits = if run.is_in_progress { section(progress::waits(run)) } else { None };
    let tables = notes::of(run).into_iter().filter_map(section).collect();

    let title = title(run);
    let body = RunPage {
        live,
        title: &title,
        verdict: verdict(run),
        state: state(run),
        facts: facts(run, if live.is_some() { CLUSTERS } else { usize::MAX }),
        links: live.map(|live| links(run, live)).unwrap_or_default(),
        notices: notices(run),
        counts: counts(run),
        failures: Paged::of(failures, live, "failures", FAILURES),
        graph,
        waits,
        logs: Paged::of(logs, live, "logs", LOGS),
        ticks: timeline.ticks,
        timelines: Paged::of(timeline.targets, live, "timeline", TIMELINES),
        critical_path: timeline.critical_path,
        changes: Paged::of(changes, live, "changes", ROWS),
        tables,
        components: Paged::of(components, live, "components", ROWS),
        selection,
        most_named,
        has_several_namespaces: run.has_several_namespaces(),
        run,
    };

    let state = body.state.map(|state| format!(", {state}")).unwrap_or_default();
    Page::new(&format!("{title}: {}{state}", body.verdict.text), &body)
}

/// Brings the timelines of the clusters that the filter names to the first page, and then those with
/// a failure.
fn put_notable_first(targets: &mut [TimelineTarget], words: &Words) {
    targets.sort_by_cached_key(|target| {
        let has_failure = target.bars.iter().any(|bar| bar.state.tone <= Tone::Warn);
        (!words.are_in([&target.name]), !has_failure)
    });
}

impl RunPage<'_> {
    /// Returns where a box of the graph leads.
    fn link_to(&self, node: &graph::Node) -> String {
        let Some(Live { address, .. }) = self.live else { return "#components".into() };
        format!("{}#components", address.page().with("box", &node.members[0].to_string()))
    }
}

impl TableSection {
    /// Returns `None` if no row is selected.
    fn of(table: Table, selection: &Selection, live: Option<Live>) -> Option<Self> {
        let Table { id, title, mut notes } = table;
        notes.retain(|(note, targets)| {
            selection.has_item(note.component, &[&note.label.text(), &note.text, targets])
        });
        if notes.is_empty() {
            return None;
        }
        Some(Self { id, title, notes: Paged::of(notes, live, id, ROWS) })
    }
}

impl Selection {
    fn of(run: &Run, rows: &[ComponentRow], graph: Option<&Graph>, live: Option<Live>) -> Self {
        let Some(live) = live else { return Self::All };

        if let Ok(member) = live.address.get("box").parse::<usize>() {
            let mut nodes = graph.iter().flat_map(|graph| &graph.nodes);
            let node = nodes.find(|node| node.members.contains(&member));
            let members = node.map_or(vec![member], |node| node.members.clone());
            return Self::OfBox(members.into_iter().collect());
        }

        let words = live.words();
        if words.is_empty() {
            return Self::All;
        }
        let matching = rows.iter().filter(|row| {
            let component = &run.components[row.component];
            let label = component.label.text();
            let changes = row.changes.iter().map(|(change, _)| *change);
            let texts = [&label, component.state.text, &row.text].into_iter().chain(changes);
            words.are_in(texts.chain(component.units.keys().copied()))
        });
        let matching = matching.map(|row| row.component).collect();
        Self::Matching(words, matching)
    }

    fn is_all(&self) -> bool {
        matches!(self, Self::All)
    }

    /// Takes a reference because templates pass their arguments that way.
    fn has(&self, component: &usize) -> bool {
        match self {
            Self::All => true,
            Self::Matching(_, selected) | Self::OfBox(selected) => selected.contains(component),
        }
    }

    fn has_any(&self, components: &[usize]) -> bool {
        components.iter().any(|component| self.has(component))
    }

    /// Reports whether a row is shown that has these texts, and may be about a component.
    fn has_item(&self, component: Option<usize>, texts: &[&String]) -> bool {
        match self {
            Self::All => true,
            _ if component.is_some_and(|component| self.has(&component)) => true,
            Self::Matching(words, _) => words.are_in(texts),
            Self::OfBox(_) => false,
        }
    }
}

fn links(run: &Run, live: Live) -> Vec<Link> {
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
    let options = run.started.options.as_ref();
    let goes_back = options.is_some_and(|options| options.on_failure() == OnFailure::RollBack);
    let has_failed = run.steps.iter().any(|step| step.outcome() == Outcome::Failed);

    if goes_back && has_failed && !run.changes_nothing() {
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
fn facts(run: &Run, most: usize) -> Vec<(&'static str, String)> {
    let started = &run.started;
    let took = run.summary.and_then(|summary| Duration::try_from(summary.elapsed?).ok());
    let mut labels: Vec<_> =
        started.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort();
    let clusters: Vec<_> = started.clusters.iter().map(|cluster| &cluster.name).collect();

    let facts = [
        ("Clusters", some_of(&clusters, most)),
        ("Started", run.began.map(date_and_time).unwrap_or_default()),
        ("Caller", started.caller.clone()),
        ("Took", took.map(timeline::time).unwrap_or_default()),
        ("Version", version(run)),
        ("Labels", labels.join(", ")),
        ("Run", started.run_id.clone()),
        ("Trace", started.trace_id.clone()),
    ];

    let states = run
        .summary
        .into_iter()
        .flat_map(clusters_by_state)
        .map(|(state, names)| (state, some_of(&names, most)));
    states.chain(facts).filter(|(_, value)| !value.is_empty()).collect()
}

fn notices(run: &Run) -> Vec<String> {
    let mut notices = Vec::new();
    if run.summary.is_none() && !run.is_in_progress {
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
    let state_of_unseen =
        if run.is_in_progress { StateLabel::PENDING } else { StateLabel::NO_RESULT };
    let states = run
        .components
        .iter()
        .map(|component| component.state)
        .chain(std::iter::repeat_n(state_of_unseen, unseen));

    let mut counts = std::collections::BTreeMap::new();
    for state in states {
        *counts.entry(state).or_default() += 1;
    }
    counts.into_iter().collect()
}
