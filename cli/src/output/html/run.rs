//! The page of a run.

mod heading;
mod selection;

use std::collections::BTreeMap;

use askama::Template;

use self::selection::Selection;
use super::{
    changes, failures,
    graph::{self, Graph},
    notes::{self, ComponentRow, Note, Table},
    page::{Fact, Link, Live, Page, Paged, Words},
    progress::{self, Log},
    timeline::{self, TimelineTarget},
};
use crate::view::{
    names::Label,
    run::Run,
    states::{StateLabel, Tone},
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
    /// The heading of the table of all components or objects.
    parts_title: &'static str,
    verdict: StateLabel,
    /// In what state a run that has not succeeded has left the design.
    state: Option<&'static str>,
    facts: Vec<Fact>,
    links: Vec<Link>,
    notices: Vec<String>,
    counts: BTreeMap<StateLabel, usize>,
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

/// `preview` is the dry run that came before, if any. `live` is `None` for a file.
pub(crate) fn page(run: &Run, preview: &Run, live: Option<Live>) -> Result<Page, askama::Error> {
    let at_most = |limit| if live.is_some() { limit } else { usize::MAX };
    let graph = graph::of(run, at_most(BOXES));
    let mut components = notes::components(run);
    let selection = Selection::of(run, &components, graph.as_ref().ok(), live);
    components.retain(|row| selection.has(&row.component));

    let mut failures = failures::of(run);
    failures.retain(|failed| {
        selection.has(&failed.component) || failed.withheld.iter().any(|ix| selection.has(ix))
    });
    let mut changes = changes::of(run, preview);
    changes.retain(|changed| selection.has(&changed.component));
    let mut logs = progress::logs(run, at_most(LOG_LINES));
    logs.retain(|log| selection.has_item(log.component, &[&log.title]));
    let mut timeline = timeline::of(run, |ix| selection.has(&ix), at_most(ROWS));
    if let Some(live) = live {
        put_notable_first(&mut timeline.targets, &live.words());
    }

    let section = |table: Table| TableSection::of(table, &selection, live);
    let waits = if run.is_in_progress { section(progress::waits(run)) } else { None };
    let tables = notes::of(run).into_iter().filter_map(section).collect();

    let title = heading::title(run);
    let body = RunPage {
        live,
        title: &title,
        verdict: heading::verdict(run),
        state: heading::state(run),
        facts: heading::facts(run, at_most(CLUSTERS)),
        links: live.map(|live| heading::links(run, live)).unwrap_or_default(),
        notices: heading::notices(run),
        counts: heading::counts(run),
        failures: Paged::of(failures, live, "failures", FAILURES),
        graph,
        waits,
        logs: Paged::of(logs, live, "logs", LOGS),
        ticks: timeline.ticks,
        timelines: Paged::of(timeline.targets, live, "timeline", TIMELINES),
        critical_path: timeline.critical_path,
        changes: Paged::of(changes, live, "changes", ROWS),
        tables,
        parts_title: if run.is_of_design { "Components" } else { "Objects" },
        components: Paged::of(components, live, "components", ROWS),
        selection,
        most_named: at_most(ROWS),
        has_several_namespaces: run.has_several_namespaces(),
        run,
    };

    let state = body.state.map(|state| format!(", {state}")).unwrap_or_default();
    Page::new(&format!("{title}: {}{state}", body.verdict.text), &body)
}

/// Brings the timelines of the clusters that the filter names to the first page, and then those
/// with a failure.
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

impl Run<'_> {
    /// Takes a reference because templates pass their arguments that way.
    fn label(&self, component: &usize) -> &Label {
        &self.components[*component].label
    }
}
