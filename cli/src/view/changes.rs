//! What a dry run or a comparison has found, with equal findings of several clusters merged.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use itertools::Itertools as _;
use switchyard_proto::v1::{Change, FieldDiff, KeptObject, Outcome, Standing, TargetResult};

use super::{
    contents::{ContentRoom, NewContent},
    fields::{self, Split},
    lines::Sign,
    names::{object_label, target_name},
    run::Run,
    states::{hook_event, is_disowned},
};
use crate::error::Exit;

/// What would happen to an object. The variants are in the order of display: deletions come last,
/// right above the request for approval.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Action {
    Unchanged,
    Create,
    Change,
    /// The object is a hook, and would run.
    Run,
    LeftOver,
    Keep,
    /// The object stays in the cluster, and leaves the deployment.
    Disown,
    Unknown,
    Fail,
    Recreate,
    Delete,
}

impl Action {
    /// Returns the words that follow a number of objects, as in `2 to create`.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Self::Unchanged => "unchanged",
            Self::Create => "to create",
            Self::Change => "to change",
            Self::Run => "to run",
            Self::LeftOver => "left over (--prune deletes them)",
            Self::Keep => "kept",
            Self::Disown => "to disown",
            Self::Unknown => "unknown",
            Self::Fail => "would fail",
            Self::Recreate => "to RECREATE",
            Self::Delete => "to DELETE",
        }
    }
}

/// One finding, and the clusters that have it.
#[derive(Clone)]
pub(crate) struct ChangeEntry {
    pub(crate) action: Action,
    pub(crate) label: String,
    pub(crate) fields: Vec<FieldDiff>,
    pub(crate) fields_left_out: u32,
    pub(crate) note: String,
    pub(crate) clusters: Vec<String>,
    /// What a new object would contain, each content with the clusters that would get it.
    contents: Vec<(NewContent, Vec<String>)>,
}

/// The contents of a new object that an output has room for.
pub(crate) struct ShownContents<'a> {
    pub(crate) shown: Vec<ContentLines<'a>>,
    pub(crate) is_any_left_out: bool,
}

pub(crate) struct ContentLines<'a> {
    pub(crate) clusters: &'a [String],
    pub(crate) lines: Vec<(Sign, String)>,
}

/// An object's changes as they are shown. `common` has the fields that change on all of the
/// object's clusters, and `parts` the fields that change on only some.
pub(crate) struct Shown {
    pub(crate) common: ChangeEntry,
    pub(crate) parts: Vec<ChangeEntry>,
}

pub(crate) struct MergedChanges {
    pub(crate) entries: Vec<ChangeEntry>,
    /// The position of each cluster in a list of clusters.
    places: HashMap<String, usize>,
}

impl ChangeEntry {
    pub(crate) fn contents(&self, room: &mut ContentRoom) -> ShownContents<'_> {
        let shown: Vec<_> = self
            .contents
            .iter()
            .filter_map(|(content, clusters)| {
                Some(ContentLines { clusters, lines: room.take(content)? })
            })
            .collect();
        ShownContents { is_any_left_out: shown.len() < self.contents.len(), shown }
    }

    fn add_contents(&mut self, contents: Vec<(NewContent, Vec<String>)>) {
        for (content, clusters) in contents {
            match self.contents.iter_mut().find(|(known, _)| *known == content) {
                Some((_, known)) => known.extend(clusters),
                None => self.contents.push((content, clusters)),
            }
        }
    }

    fn may_write(&self) -> bool {
        !matches!(self.action, Action::Unchanged | Action::LeftOver | Action::Keep)
    }

    fn differs_only_in_fields(&self, other: &Self) -> bool {
        fields::is_complete(&self.fields, self.fields_left_out)
            && fields::is_complete(&other.fields, other.fields_left_out)
            && (self.action, &self.label, &self.note) == (other.action, &other.label, &other.note)
    }

    /// Reports whether an approval of this entry also holds for a `later` entry of the same object.
    fn covers(&self, later: &Self) -> bool {
        match later.action {
            Action::Create | Action::Run => [later.action, Action::Unknown].contains(&self.action),
            _ => (self.action, &self.fields) == (later.action, &later.fields),
        }
    }

    /// Reports whether two entries of one object are equal but for their clusters.
    fn is_same_finding(&self, other: &Self) -> bool {
        (self.action, &self.fields, self.fields_left_out, &self.note)
            == (other.action, &other.fields, other.fields_left_out, &other.note)
    }
}

impl MergedChanges {
    pub(crate) fn of(run: &Run<'_>) -> Self {
        let labels = &run.labels;
        let order: HashMap<_, _> =
            run.plan.iter().enumerate().map(|(ix, step)| (&step.id, ix)).collect();
        let places: HashMap<_, _> =
            run.started.clusters.iter().map(|cluster| cluster.name.clone()).zip(0..).collect();
        let targets = run.results().sorted_by_key(|result| {
            (
                order.get(&result.step_id),
                &result.step_id,
                places.get(target_name(result)),
                target_name(result),
            )
        });

        let mut entries: Vec<_> =
            targets.map(|result| of_target(result, labels.of(&result.step_id))).collect();

        for result in &run.steps {
            if result.targets.is_empty() && result.outcome() != Outcome::Succeeded {
                let withheld = result
                    .withheld
                    .as_ref()
                    .map(|withheld| format!("withheld by {}", labels.of(&withheld.root_step_id)));
                let note = withheld
                    .or_else(|| Some(result.error.as_ref()?.message.clone()))
                    .unwrap_or_default();
                entries.push(entry(
                    action(result.outcome(), Change::Unspecified, None),
                    labels.of(&result.step_id),
                    &note,
                    "",
                ));
            }

            for chart in &result.prerequisites {
                let label =
                    format!("chart {}", chart.chart.as_ref().map_or("", |source| &source.url));
                let note = chart.error.as_ref().map_or(&chart.note, |error| &error.message);
                entries.push(entry(
                    action(chart.outcome(), chart.change(), None),
                    &label,
                    note,
                    &chart.cluster,
                ));
            }
        }

        for left in &run.left_overs {
            let action = match left.outcome() {
                _ if left.kept.as_ref().is_some_and(is_disowned) => Action::Disown,
                Outcome::Unspecified if left.kept.is_none() => Action::LeftOver,
                Outcome::Unspecified | Outcome::Cancelled => Action::Keep,
                outcome => action(outcome, left.change(), left.kept.as_ref()),
            };
            let note = left
                .error
                .as_ref()
                .map(|error| &error.message)
                .or(left.kept.as_ref().map(|kept| &kept.message));
            let label = object_label(left.object.as_ref());
            entries.push(entry(action, &label, note.map_or("", |note| note), &left.cluster));
        }

        entries.sort_by_key(|entry| entry.action);
        Self { entries: merged(entries), places }
    }

    /// Combines the findings of dry runs on single clusters. Each dry run stands for a group of
    /// clusters, and `clusters` lists the members of all groups.
    pub(crate) fn of_groups(clusters: &[String], groups: Vec<(Vec<String>, Self)>) -> Self {
        let mut entries = Vec::new();
        let mut first_by_label = HashMap::new();
        for (group, changes) in groups {
            for mut entry in changes.entries {
                entry.contents.iter_mut().for_each(|(_, clusters)| clusters.clone_from(&group));
                first_by_label.entry(entry.label.clone()).or_insert(entries.len());
                entries.push(ChangeEntry { clusters: group.clone(), ..entry });
            }
        }

        entries.sort_by_key(|entry| (entry.action, first_by_label[&entry.label]));
        Self { entries: merged(entries), places: clusters.iter().cloned().zip(0..).collect() }
    }

    /// Returns the number of objects for each action, over all clusters.
    pub(crate) fn counts(&self) -> BTreeMap<Action, usize> {
        let mut counts = BTreeMap::new();
        for entry in &self.entries {
            *counts.entry(entry.action).or_default() += entry.clusters.len();
        }
        counts
    }

    /// Returns the entries that are not unchanged. An object's entries that differ only in their
    /// fields are combined, so that a change on all clusters is not repeated for each cluster that
    /// has a further change.
    pub(crate) fn shown(&self) -> Vec<Shown> {
        let changed = self
            .entries
            .chunk_by(ChangeEntry::differs_only_in_fields)
            .filter(|alike| alike[0].action != Action::Unchanged);
        changed.map(|alike| self.by_field(alike)).collect()
    }

    /// Groups the fields of some entries by the clusters on which they change.
    fn by_field(&self, alike: &[ChangeEntry]) -> Shown {
        let diffs: Vec<_> = alike.iter().map(|entry| entry.fields.as_slice()).collect();
        let Split { common, parts } = fields::split(&diffs);

        let mut parts: Vec<_> = parts
            .into_iter()
            .map(|(positions, fields)| self.combine(alike, positions, fields))
            .collect();
        parts.sort_by_key(|part| Reverse(part.clusters.len()));
        Shown { common: self.combine(alike, (0..alike.len()).collect(), common), parts }
    }

    /// Returns one entry with these `fields`, for the clusters of the entries at `positions`.
    fn combine(
        &self,
        alike: &[ChangeEntry],
        positions: Vec<usize>,
        fields: Vec<FieldDiff>,
    ) -> ChangeEntry {
        let mut clusters: Vec<_> =
            positions.into_iter().flat_map(|position| alike[position].clusters.clone()).collect();
        clusters.sort_by_key(|cluster| self.places.get(cluster));
        ChangeEntry { fields, clusters, ..alike[0].clone() }
    }

    fn has(&self, action: Action) -> bool {
        self.entries.iter().any(|entry| entry.action == action)
    }

    /// Reports whether the run may write something.
    pub(crate) fn needs_approval(&self) -> bool {
        self.entries.iter().any(ChangeEntry::may_write)
    }

    /// Reports whether whoever has approved these changes has seen all that a `later` preview would
    /// write.
    pub(crate) fn cover(&self, later: &Self) -> bool {
        let approved = self.entries.iter().into_group_map_by(|&entry| &entry.label);

        later.entries.iter().filter(|entry| entry.may_write()).all(|entry| {
            entry.clusters.iter().all(|cluster| {
                let mut of_object = approved.get(&entry.label).into_iter().flatten();
                of_object.any(|seen| seen.covers(entry) && seen.clusters.contains(cluster))
            })
        })
    }

    /// Returns the exit code of a comparison. An object that could not be read may be anything.
    pub(crate) fn exit(&self) -> Exit {
        if self.has(Action::Unknown) {
            Exit::Indeterminate
        } else if self.has(Action::Fail) {
            Exit::Failed
        } else if self.needs_approval() {
            Exit::Differs
        } else {
            Exit::Done
        }
    }
}

fn action(outcome: Outcome, change: Change, kept: Option<&KeptObject>) -> Action {
    match (outcome, change) {
        (Outcome::Succeeded, _) if kept.is_some_and(is_disowned) => Action::Disown,
        (Outcome::Succeeded, _) if kept.is_some() => Action::Keep,
        (Outcome::Succeeded, Change::Created) => Action::Create,
        (Outcome::Succeeded, Change::Removed) => Action::Delete,
        (Outcome::Succeeded, Change::Unchanged | Change::Absent) => Action::Unchanged,
        (Outcome::Succeeded, _) => Action::Change,
        (Outcome::Failed | Outcome::Withheld, _) => Action::Fail,
        _ => Action::Unknown,
    }
}

fn of_target(result: &TargetResult, label: &str) -> ChangeEntry {
    let message = result
        .error
        .as_ref()
        .map(|error| &error.message)
        .or(result.kept.as_ref().map(|kept| &kept.message));
    let message = message.map_or("", |message| message);
    let (action, note) = finding(result, message);

    let mut fields = result.diff.clone();
    // With the time, the same change on two clusters would not be merged.
    for writer in fields.iter_mut().filter_map(|field| field.changed_by.as_mut()) {
        writer.time = None;
    }

    let content = NewContent::of(result).map(|content| (content, vec![target_name(result).into()]));
    ChangeEntry {
        fields,
        contents: Vec::from_iter(content),
        fields_left_out: result.diff_left_out,
        ..entry(action, label, &note, target_name(result))
    }
}

/// Returns what would happen to an object, and a note for the user. `message` says why the object
/// has failed or is kept.
fn finding(result: &TargetResult, message: &str) -> (Action, String) {
    if result.outcome() == Outcome::Succeeded
        && let Some((event, hook)) = hook_event(result).zip(result.hook.as_ref())
    {
        return (Action::Run, format!("{event} hook, because {}", hook.because));
    }
    if result.recreated {
        return (Action::Recreate, String::new());
    }
    if let Some(refusal) = &result.would_fail {
        // A conflict shows that somebody has changed the object by hand. A comparison exists to
        // find such changes, and the user decides which value wins.
        let action = if refusal.reason == "CONFLICT" { Action::Change } else { Action::Fail };
        return (action, refusal.message.clone());
    }

    let (action, note) = match result.standing() {
        Standing::Unspecified => {
            (action(result.outcome(), result.change(), result.kept.as_ref()), message)
        }
        Standing::AsAsked => (Action::Unchanged, ""),
        Standing::Absent => (Action::Create, ""),
        // The message only repeats the first fields.
        Standing::Differs if !result.diff.is_empty() => (Action::Change, ""),
        Standing::Differs | Standing::OfAnotherDesign | Standing::BeingDeleted => {
            (Action::Change, message)
        }
        Standing::Unknown => (Action::Unknown, message),
    };
    (action, note.to_owned())
}

fn entry(action: Action, label: &str, note: &str, cluster: &str) -> ChangeEntry {
    let label = label.to_owned();
    let note =
        if action == Action::Disown { String::new() } else { without_cluster(note, cluster) };
    let clusters = vec![cluster.to_owned()];
    let contents = Vec::new();
    ChangeEntry { action, label, fields: Vec::new(), fields_left_out: 0, note, clusters, contents }
}

/// Removes the name of the cluster from a message, so that equal messages of several clusters can
/// be merged.
pub(crate) fn without_cluster(message: &str, cluster: &str) -> String {
    if cluster.is_empty() {
        message.to_owned()
    } else {
        message.replace(&format!(" on cluster {cluster}"), "")
    }
}

fn merged(entries: Vec<ChangeEntry>) -> Vec<ChangeEntry> {
    let mut merged = Vec::<ChangeEntry>::new();
    let mut by_label = HashMap::<String, Vec<usize>>::new();
    for mut entry in entries {
        let positions = by_label.entry(entry.label.clone()).or_default();
        match positions.iter().find(|&&ix| merged[ix].is_same_finding(&entry)) {
            // Every component that needs a chart reports the chart, so a cluster can come twice.
            Some(&ix) => {
                entry.clusters.retain(|cluster| !merged[ix].clusters.contains(cluster));
                merged[ix].clusters.append(&mut entry.clusters);
                merged[ix].add_contents(entry.contents);
            }
            None => {
                positions.push(merged.len());
                merged.push(entry);
            }
        }
    }

    merged
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use switchyard_proto::v1::{Failure, execute_response::Event, target_result::Target};

    use super::*;
    use crate::view::run::tests::response;

    /// A result of one of four kinds; the last two differ only in their fields.
    fn result(step: usize, cluster: usize, kind: usize) -> TargetResult {
        let (outcome, change) = match kind {
            0 => (Outcome::Succeeded, Change::Removed),
            1 => (Outcome::Failed, Change::Unspecified),
            _ => (Outcome::Succeeded, Change::Configured),
        };
        let message = format!("refused on cluster c{cluster}");
        TargetResult {
            step_id: format!("s{step}"),
            target: Some(Target::Cluster(format!("c{cluster}"))),
            outcome: outcome.into(),
            change: change.into(),
            error: (kind == 1).then(|| Failure { message, ..Failure::default() }),
            diff: vec![FieldDiff { path: kind.to_string(), ..FieldDiff::default() }],
            ..TargetResult::default()
        }
    }

    #[test]
    fn approval_covers_only_the_same_changes_on_the_same_clusters() {
        let changes = |results: &[(usize, usize, usize)]| {
            let event = |&(step, cluster, kind): &_| {
                response(Event::TargetResult(result(step, cluster, kind)))
            };
            MergedChanges::of(&Run::read(&[], &results.iter().map(event).collect::<Vec<_>>()))
        };
        let approved = changes(&[(0, 0, 2), (0, 1, 2), (1, 0, 0)]);
        assert!(approved.cover(&changes(&[(0, 1, 2), (1, 0, 0)])));
        for other in [(0, 0, 3), (0, 2, 2), (1, 1, 0), (0, 0, 0), (2, 0, 2)] {
            assert!(!approved.cover(&changes(&[other])), "{other:?}");
        }
    }

    proptest! {
        #[test]
        fn each_field_is_shown_once_with_exactly_its_clusters(
            paths in prop::collection::vec(prop::collection::btree_set("[a-d]", 1..4), 1..8),
        ) {
            let mut expected = BTreeMap::<_, BTreeSet<_>>::new();
            let mut events = Vec::new();
            for (cluster, paths) in paths.iter().enumerate() {
                let diff = paths
                    .iter()
                    .map(|path| FieldDiff { path: path.clone(), ..FieldDiff::default() })
                    .collect();
                events.push(response(Event::TargetResult(TargetResult {
                    diff,
                    ..result(0, cluster, 2)
                })));
                for path in paths {
                    expected.entry(path.clone()).or_default().insert(format!("c{cluster}"));
                }
            }

            let shown = MergedChanges::of(&Run::read(&[], &events)).shown();

            prop_assert_eq!((shown.len(), shown[0].common.clusters.len()), (1, paths.len()));
            let mut found = Vec::new();
            for entry in shown[0].parts.iter().chain([&shown[0].common]) {
                found.extend(entry.fields.iter().map(|field| {
                    (field.path.clone(), BTreeSet::from_iter(entry.clusters.clone()))
                }));
            }
            found.sort();
            prop_assert_eq!(found, Vec::from_iter(expected));
        }

        #[test]
        fn each_finding_is_shown_once_with_exactly_its_clusters(
            kinds in prop::collection::vec(prop::collection::vec(0..4usize, 1..6), 1..6),
        ) {
            let mut expected = BTreeMap::<_, Vec<_>>::new();
            let mut events = Vec::new();
            for (step, kinds) in kinds.iter().enumerate() {
                for (cluster, &kind) in kinds.iter().enumerate() {
                    expected
                        .entry((format!("s{step}"), kind.to_string()))
                        .or_default()
                        .push(format!("c{cluster}"));
                    events.push(response(Event::TargetResult(result(step, cluster, kind))));
                }
            }

            let entries = MergedChanges::of(&Run::read(&[], &events)).entries;

            prop_assert!(entries.iter().map(|entry| entry.action == Action::Delete).is_sorted());
            prop_assert_eq!(entries.len(), expected.len());
            let found = entries
                .into_iter()
                .map(|entry| ((entry.label, entry.fields[0].path.clone()), entry.clusters));
            prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), expected);
        }
    }
}
