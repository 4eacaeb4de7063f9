//! What a dry run has found, or how two revisions differ, for the pages that are not of a run.

use std::collections::{HashMap, HashSet};

use itertools::Itertools as _;

use super::changes::{ChangedField, content_field, field, is_reverted};
use crate::view::{
    changes::{Action, ChangeEntry, ContentLines, MergedChanges},
    contents::ContentRoom,
    lines::Sign,
    rollout::Badge,
    run::Run,
    states::Tone,
};

/// Number of clusters that a line names.
pub(crate) const NAMED: usize = 8;

pub(crate) struct DryRunDiff {
    /// The number of objects for each action, such as `2 to create`.
    pub(crate) counts: Vec<Badge>,
    /// Deletions and failures come first.
    pub(crate) objects: Vec<ChangedObject>,
}

pub(crate) struct ChangedObject {
    pub(crate) label: String,
    pub(crate) action: Badge,
    /// The action of `action`; `None` for an object of a revision.
    planned: Option<Action>,
    pub(crate) note: String,
    pub(crate) clusters: Vec<String>,
    pub(crate) fields: Vec<ChangedField>,
    pub(crate) fields_left_out: u32,
}

impl DryRunDiff {
    pub(crate) fn of(dry_run: &Run<'_>) -> Self {
        let changes = MergedChanges::of(dry_run);
        let changed = changes.entries.iter().filter(|entry| entry.action != Action::Unchanged);
        let changed =
            changed.sorted_by_key(|entry| (std::cmp::Reverse(entry.action), &entry.label));

        // A page has many such diffs.
        let mut room = ContentRoom::PAGE.divided_by(5);
        Self {
            counts: changes
                .counts()
                .into_iter()
                .rev()
                .map(|(action, count)| {
                    Badge::new(tone(action), format!("{count} {}", action.words()))
                })
                .collect(),
            objects: changed.map(|entry| object(entry, &mut room)).collect(),
        }
    }

    /// Says of each object what the `runs` that have followed the dry run did to it.
    pub(super) fn carried_out_by(&mut self, runs: &[Run<'_>], was_rolled_back: bool) {
        let mut clusters_by_action = HashMap::<_, HashSet<_>>::new();
        for run in runs.iter().filter(|run| !run.changes_nothing() && !run.rolls_back()) {
            for ChangeEntry { label, action, clusters, .. } in MergedChanges::of(run).entries {
                clusters_by_action.entry((label, action)).or_default().extend(clusters);
            }
        }
        if clusters_by_action.is_empty() {
            return;
        }

        let reverted = runs.iter().flat_map(|run| {
            let results = run.rolled_back().filter(|result| is_reverted(result));
            results.map(|result| run.labels.of(&result.step_id))
        });
        let reverted: HashSet<_> = reverted.collect();

        for object in &mut self.objects {
            let Some(planned) = object.planned else { continue };
            let Some(past) = past_tense(planned) else { continue };
            let clusters_with = |action| clusters_by_action.get(&(object.label.clone(), action));
            let is_done = clusters_with(planned)
                .is_some_and(|done| object.clusters.iter().all(|name| done.contains(name)));

            if clusters_with(Action::Fail).is_some() {
                object.action = Badge::new(Tone::Bad, "failed");
            } else if !is_done {
                object.action = Badge::new(Tone::Idle, format!("was {}", planned.words()));
            } else if reverted.contains(object.label.as_str()) {
                object.action = Badge::new(Tone::Info, format!("{past} and rolled back"));
            } else if was_rolled_back {
                object.action = Badge::new(Tone::Info, format!("{past} before the rollback"));
            } else {
                object.action.text = past.into();
            }
        }
    }
}

impl ChangedObject {
    /// Returns an object that differs between two revisions by these lines.
    pub(crate) fn of_lines(label: String, action: Badge, lines: Vec<(Sign, String)>) -> Self {
        Self {
            label,
            action,
            planned: None,
            note: String::new(),
            clusters: Vec::new(),
            fields: vec![content_field("content".into(), lines)],
            fields_left_out: 0,
        }
    }
}

/// Returns `None` if the usual words for the action hold after a run too.
fn past_tense(action: Action) -> Option<&'static str> {
    match action {
        Action::Create => Some("created"),
        Action::Change => Some("changed"),
        Action::Run => Some("run"),
        Action::Disown => Some("disowned"),
        Action::Fail => Some("failed"),
        Action::Recreate => Some("recreated"),
        Action::Delete => Some("deleted"),
        Action::Unchanged | Action::LeftOver | Action::Keep | Action::Unknown => None,
    }
}

fn object(entry: &ChangeEntry, room: &mut ContentRoom) -> ChangedObject {
    let mut fields: Vec<_> = entry.fields.iter().map(field).collect();

    let contents = entry.contents(room);
    for ContentLines { clusters, lines } in contents.shown {
        let title = if clusters.len() < entry.clusters.len() {
            format!("content on {}", clusters.join(", "))
        } else {
            "content".into()
        };
        fields.push(content_field(title, lines));
    }
    if contents.is_any_left_out {
        let note = (Sign::Note, "It is not shown, to keep the page short.".into());
        fields.push(content_field("content".into(), vec![note]));
    }

    ChangedObject {
        label: entry.label.clone(),
        action: Badge::new(tone(entry.action), entry.action.words()),
        planned: Some(entry.action),
        note: entry.note.clone(),
        clusters: entry.clusters.clone(),
        fields,
        fields_left_out: entry.fields_left_out,
    }
}

fn tone(action: Action) -> Tone {
    match action {
        Action::Fail | Action::Recreate | Action::Delete => Tone::Bad,
        Action::Unknown => Tone::Warn,
        Action::Change | Action::Run => Tone::Info,
        Action::Create => Tone::Good,
        Action::Unchanged | Action::LeftOver | Action::Keep | Action::Disown => Tone::Idle,
    }
}
