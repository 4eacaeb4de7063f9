//! The first page: what runs where.

use std::collections::BTreeMap;

use askama::Template;
use itertools::Itertools as _;

use super::{
    lists::{self, ListRow},
    moment::Moment,
    problem::Problem,
    viewer::Viewer,
};
use crate::{
    output::html::{
        address::Address,
        page::{Live, Page, Paged, Words},
    },
    view::{
        names::some_of,
        overview::{self, Cluster, Column, ColumnKind, Record, Row, Variant},
        states::{StateLabel, Tone},
    },
};

/// How much fits on a screen, and into a page that is quick to load.
const ROWS: usize = 50;
const COLUMNS: usize = 6;
const VARIANTS: usize = 3;
const IMAGES: usize = 2;
const ROLLOUTS: usize = 5;
const NOTICES: usize = 3;
/// Number of clusters that a cell or a notice names.
const NAMED: usize = 3;

#[derive(Template)]
#[template(path = "console/overview.html")]
struct OverviewPage<'a> {
    address: &'a Address,
    counts: Vec<(StateLabel, usize)>,
    notices: Vec<String>,
    rollouts: Vec<ListRow>,
    has_more_rollouts: bool,
    columns: Vec<Heading<'a>>,
    rows: Paged<TableRow<'a>>,
    if_empty: &'static str,
    left_out: Vec<String>,
}

struct Heading<'a> {
    kind: ColumnKind,
    clusters: Vec<&'a str>,
}

struct TableRow<'a> {
    /// The project and its environments, in the first row of a group.
    group: Option<(String, String)>,
    record: &'a Record,
    link: Address,
    cells: Vec<Cell<'a>>,
}

struct Cell<'a> {
    kind: ColumnKind,
    entries: Vec<Entry<'a>>,
    /// Number of clusters that have something for which the cell has no room.
    further_clusters: usize,
}

/// What some clusters have of a deployment.
struct Entry<'a> {
    /// `None` if they do not have it.
    record: Option<&'a Record>,
    is_odd: bool,
    /// The names of the clusters, unless the heading of the column has them.
    clusters: String,
    link: Address,
    /// The version, or the images if there is none.
    version: String,
    /// The images, if they say more than `version`.
    images: String,
    time: Moment,
    /// The words for a deployment that was not found.
    absence: &'static str,
}

pub(super) async fn page(viewer: &Viewer, live: Live<'_>) -> Result<Page, Problem> {
    let address = live.address;
    let of_clusters = Words::of(address.get("cluster"));
    let open_rollouts = Address::default().with("open", "on");
    let (clusters, rollouts) = tokio::join!(
        viewer.clusters(|name| of_clusters.are_in([name])),
        lists::listed_rollouts(viewer, &open_rollouts),
    );

    let known = clusters.iter().filter(|cluster| cluster.listing.is_ok()).count();
    let mut rows = overview::rows(&clusters);
    let counts = counts(&rows, clusters.len(), known);
    let if_empty = if_empty(&rows, clusters.len(), known);

    let words = live.words();
    let wants_all = address.get("attention").is_empty();
    rows.retain(|row| words.are_in(texts_of(row)) && (wants_all || row.needs_attention(known)));
    let rows = Paged::of(rows, Some(live), "page", ROWS);
    let columns = overview::columns(&rows.items, &clusters, COLUMNS);

    let mut notices = notices(&clusters);
    let rollouts = match &rollouts {
        Ok(listed) => &listed.rollouts[..],
        Err(Problem::NoStore) => &[],
        Err(problem) => {
            notices.push(format!("Open rollouts are not known. {}", problem.text()));
            &[]
        }
    };

    let mut groups = groups(&rows.items).into_iter();
    let page = OverviewPage {
        address,
        counts,
        notices,
        rollouts: rollouts.iter().take(ROLLOUTS).map(ListRow::of_rollout).collect(),
        has_more_rollouts: rollouts.len() > ROLLOUTS,
        columns: columns.iter().map(|column| Heading::of(column, &clusters)).collect(),
        rows: rows.map(|row| TableRow {
            group: groups.next().flatten(),
            record: row.first(),
            link: Address::of_deployment(&row.first().id, &row.first().namespace),
            cells: columns.iter().map(|column| Cell::of(&row, column, &clusters, known)).collect(),
        }),
        if_empty,
        left_out: viewer.what_is_left_out(),
    };
    Ok(Page::new("What runs where", &page)?)
}

fn counts(rows: &[Row], clusters: usize, known: usize) -> Vec<(StateLabel, usize)> {
    let with_tone = |tone| {
        let has_tone =
            |row: &&Row| row.records.iter().any(|(_, on)| on.deployed.state.tone == tone);
        rows.iter().filter(has_tone).count()
    };
    let noun = |count, one, several| {
        (StateLabel::new(if count == 1 { one } else { several }, Tone::Idle), count)
    };

    let deployments = noun(rows.len(), "deployment", "deployments");
    let counts = [
        (StateLabel::new("failed", Tone::Bad), with_tone(Tone::Bad)),
        (StateLabel::RUNNING, with_tone(Tone::Info)),
        noun(clusters, "cluster", "clusters"),
        (StateLabel::new("not answering", Tone::Warn), clusters - known),
    ];
    [deployments].into_iter().chain(counts.into_iter().filter(|(_, count)| *count > 0)).collect()
}

/// Returns what the page says in place of a table without rows. `rows` are not filtered yet.
fn if_empty(rows: &[Row], clusters: usize, known: usize) -> &'static str {
    if !rows.is_empty() {
        "No deployment matches the filter."
    } else if clusters == 0 {
        "There is no such cluster, or you may read none."
    } else if known == 0 {
        "What runs here is unknown until a cluster answers."
    } else {
        "No deployment of Switchyard was found. switchyard deploy makes one."
    }
}

fn texts_of<'a>(row: &'a Row) -> impl Iterator<Item = &'a str> {
    let Record { name, namespace, project, .. } = row.first();
    let of_clusters = row.records.iter().flat_map(|(_, record)| {
        let deployed = &record.deployed;
        let texts = [&deployed.version, deployed.state.text, &record.caller, &record.environment];
        texts.into_iter().chain(deployed.images.iter().map(String::as_str))
    });
    [name, namespace, project].into_iter().map(String::as_str).chain(of_clusters)
}

/// Says why clusters are unknown, or were searched only in part.
fn notices(clusters: &[Cluster]) -> Vec<String> {
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    for Cluster { name, listing } in clusters {
        let cause = match listing {
            Err(cause) => cause.clone(),
            Ok(listing) if listing.warning.is_empty() => continue,
            Ok(listing) => format!("{}; --namespace searches another.", listing.warning),
        };
        by_cause.entry(cause).or_default().push(name);
    }

    let mut causes = by_cause.into_iter();
    let first = causes.by_ref().take(NOTICES);
    let mut notices: Vec<_> =
        first.map(|(cause, names)| format!("{}: {cause}", some_of(&names, NAMED))).collect();

    let further: Vec<_> = causes.flat_map(|(_, names)| names).collect();
    if !further.is_empty() {
        let names = some_of(&further, NAMED);
        notices.push(format!("{names}: Filter by a cluster to see why it cannot be read in full."));
    }
    notices
}

/// Returns for each row the heading of the group that it begins, if it does.
fn groups(rows: &[Row]) -> Vec<Option<(String, String)>> {
    let mut headings = Vec::new();
    for group in rows.chunk_by(|one, next| one.first().project == next.first().project) {
        let records = group.iter().flat_map(|row| &row.records);
        let environments = records.map(|(_, record)| &record.environment).sorted().dedup();

        headings.push(match group[0].first().project.as_str() {
            "" if headings.is_empty() => None,
            "" => Some(("Without a project".into(), String::new())),
            project => Some((format!("Project {project}"), some_of(environments, 8))),
        });
        headings.extend(std::iter::repeat_n(None, group.len() - 1));
    }
    headings
}

impl<'a> Heading<'a> {
    fn of(column: &Column, clusters: &'a [Cluster]) -> Self {
        let names = column.clusters.iter().map(|&position| clusters[position].name.as_str());
        Self { kind: column.kind, clusters: names.collect() }
    }

    fn names_all(&self) -> bool {
        self.clusters.len() <= NAMED && self.kind != ColumnKind::Others
    }

    fn title(&self) -> String {
        let count = self.clusters.len();
        match self.kind {
            _ if self.names_all() => self.clusters.join(", "),
            ColumnKind::Equal => format!("{count} equal clusters"),
            ColumnKind::Others => format!("{count} other clusters"),
            ColumnKind::Unknown => format!("{count} unknown clusters"),
        }
    }
}

impl<'a> Cell<'a> {
    fn of(row: &Row<'a>, column: &Column, clusters: &[Cluster], known: usize) -> Self {
        let mut variants = row.variants(column, known);
        if variants.len() > 1 {
            variants.retain(|variant| variant.newest.is_some() || variant.is_odd);
        }

        let further = variants.iter().skip(VARIANTS).map(|variant| variant.clusters.len()).sum();
        let shown = variants.iter().take(VARIANTS);
        Self {
            kind: column.kind,
            entries: shown.map(|variant| Entry::of(row, variant, column, clusters)).collect(),
            further_clusters: further,
        }
    }
}

impl<'a> Entry<'a> {
    fn of(row: &Row<'a>, variant: &Variant<'a>, column: &Column, clusters: &[Cluster]) -> Self {
        let members: Vec<_> =
            variant.clusters.iter().map(|&position| &clusters[position]).collect();
        let names: Vec<_> = members.iter().map(|cluster| &cluster.name).collect();
        let was_searched_in_full = members.iter().all(|cluster| {
            cluster.listing.as_ref().is_ok_and(|listing| listing.warning.is_empty())
        });

        let Record { id, namespace, .. } = row.first();
        let described = variant.newest.map(|record| version_and_images(record, row));
        let (version, images) = described.unwrap_or_default();
        let has_whole_column = names.len() == column.clusters.len();
        Self {
            record: variant.newest,
            is_odd: variant.is_odd,
            clusters: if has_whole_column { String::new() } else { some_of(&names, NAMED) },
            link: Address::of_deployment(id, namespace).with("cluster", names[0]),
            version,
            images,
            time: Moment::of(variant.newest.and_then(|record| record.time)),
            absence: if was_searched_in_full { "not deployed" } else { "not found" },
        }
    }
}

fn version_and_images(record: &Record, row: &Row) -> (String, String) {
    let version = &record.deployed.version;
    let named = images(record, row);

    if version.is_empty() {
        (named, String::new())
    } else if named == format!("{}:{version}", record.name) {
        (version.clone(), String::new())
    } else {
        (version.clone(), named)
    }
}

/// Names the images of a record, first those in which it differs from another cluster.
fn images(record: &Record, row: &Row) -> String {
    let is_everywhere =
        |image: &String| row.records.iter().all(|(_, other)| other.deployed.images.contains(image));
    let images = record.deployed.images.iter().sorted_by_cached_key(|image| is_everywhere(image));

    some_of(images.map(|image| short_image(image)), IMAGES)
}

/// Returns the last part of an image's name with its tag, and the beginning of its digest.
pub(super) fn short_image(image: &str) -> String {
    let name = image.rsplit('/').next().unwrap_or(image);
    match name.split_once("@sha256:") {
        Some((name, digest)) => format!("{name}@{digest:.7}"),
        None => name.to_owned(),
    }
}
