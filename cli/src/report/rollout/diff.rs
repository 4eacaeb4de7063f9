//! What a dry run has found, for the page of a rollout or a project.

use crate::{
    model::{
        changes::{Action, ChangeEntry, ContentLines, MergedChanges},
        contents::ContentRoom,
        lines::Sign,
        rollout::Badge,
        run::Run,
        states::Tone,
    },
    report::changes::{ChangedField, content_field, field},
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
            objects: changed.into_iter().map(|entry| object(entry, &mut room)).collect(),
        }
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
