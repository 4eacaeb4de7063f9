//! What a dry run has found, for the page of a rollout or a project.

use crate::{
    model::{
        changes::{Action, ChangeEntry, MergedChanges},
        rollout::Badge,
        run::Run,
        states::Tone,
    },
    report::changes::{ChangedField, field},
};

pub(crate) struct DryRunDiff {
    /// The number of objects for each action, such as `2 to create`.
    pub(in crate::report) counts: Vec<Badge>,
    /// Deletions and failures come first.
    pub(in crate::report) objects: Vec<ChangedObject>,
}

pub(in crate::report) struct ChangedObject {
    pub(in crate::report) label: String,
    pub(in crate::report) action: Badge,
    pub(in crate::report) note: String,
    pub(in crate::report) clusters: Vec<String>,
    pub(in crate::report) fields: Vec<ChangedField>,
    pub(in crate::report) fields_left_out: u32,
}

impl DryRunDiff {
    pub(crate) fn of(dry_run: &Run<'_>) -> Self {
        let changes = MergedChanges::of(dry_run);
        let mut changed: Vec<_> =
            changes.entries.iter().filter(|entry| entry.action != Action::Unchanged).collect();
        changed.sort_by_key(|entry| (std::cmp::Reverse(entry.action), &entry.label));

        Self {
            counts: changes
                .counts()
                .into_iter()
                .rev()
                .map(|(action, count)| {
                    Badge::new(tone(action), format!("{count} {}", action.words()))
                })
                .collect(),
            objects: changed.into_iter().map(object).collect(),
        }
    }
}

fn object(entry: &ChangeEntry) -> ChangedObject {
    ChangedObject {
        label: entry.label.clone(),
        action: Badge::new(tone(entry.action), entry.action.words()),
        note: entry.note.clone(),
        clusters: entry.clusters.clone(),
        fields: entry.fields.iter().map(field).collect(),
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
