//! What a run has to say beside its outcome. Nobody reads the events of a thousand runs, so the
//! rollout repeats it.

use switchyard_proto::v1::{self, Change, Readiness, Verdict, execute_response::Event};
use switchyard_service::{status::capped, text::some_of};

use super::outcome::{ClusterChangeState, Pass, left_overs, results};

/// Number of notes of one sort that a cluster has, and the size of each in bytes. Every event of
/// the cluster repeats them.
const MOST: usize = 8;
const MAX_NOTE: usize = 384;
/// Number of left-overs that a note names.
const NAMED: usize = 5;
const MORE: &str = "its runs name more";

#[derive(Clone, Default)]
pub(crate) struct Notes {
    pub(super) warnings: Vec<String>,
    /// The new objects that a rollback has kept.
    pub(super) kept: Vec<String>,
}

impl Notes {
    /// Reads a run that has ended. Left-overs are not named if a prune is still to come.
    pub(crate) fn of(events: &[Event], is_pruned_later: bool) -> Self {
        let Some(Event::Summary(summary)) = events.last() else { return Self::default() };
        let has_succeeded = summary.verdict() == Verdict::Succeeded;
        let mut notes = Self::default();
        if has_succeeded && !is_pruned_later {
            notes.warnings.extend(of_left_overs(events));
        }
        // The warnings of an object that has failed or is late are in the cause of the cluster's
        // failure.
        let is_well = |result: &&v1::TargetResult| {
            result.error.is_none()
                && matches!(result.readiness(), Readiness::Unspecified | Readiness::Ready)
        };
        for result in results(events, if has_succeeded { Pass::Forward } else { Pass::Rollback })
            .filter(is_well)
        {
            let about = result
                .object
                .as_ref()
                .map(|object| format!("{}: ", label(object)))
                .unwrap_or_default();
            notes
                .warnings
                .extend(result.warnings.iter().map(|warning| format!("{about}{warning}")));
        }
        for left_over in left_overs(events) {
            let about = left_over.object.as_ref().map(label).unwrap_or_default();
            let warnings = left_over.warnings.iter();
            notes.warnings.extend(warnings.map(|warning| format!("{about}: {warning}")));
        }
        if has_succeeded {
            notes.warnings.extend(summary.warnings.iter().cloned());
        }
        // A rollback that is incomplete is repeated, and may then delete what it has kept.
        if ClusterChangeState::of(summary.state()) != ClusterChangeState::Changed {
            notes.kept = events.iter().filter_map(kept_by_rollback).collect();
        }
        notes
    }
}

/// Adds the notes that are new, as far as there is room.
pub(super) fn add(all: &mut Vec<String>, notes: Vec<String>) {
    for note in notes {
        let note = capped(&note, MAX_NOTE);
        if all.contains(&note) {
            continue;
        }
        if all.len() == MOST {
            all[MOST - 1] = MORE.into();
            return;
        }
        all.push(note);
    }
}

fn label(object: &v1::ObjectRef) -> String {
    let separator = if object.namespace.is_empty() { "" } else { "/" };
    format!("{} {}{separator}{}", object.kind, object.namespace, object.name)
}

fn is_kept(object: &v1::ObjectRef, kept: &v1::KeptObject) -> String {
    format!("{} is kept: {}", label(object), kept.message)
}

fn kept_by_rollback(event: &Event) -> Option<String> {
    let Event::StepResult(step) = event else { return None };
    let kept = step.rolled_back.iter().find_map(|result| result.kept.as_ref())?;
    Some(match step.targets.iter().find_map(|result| result.object.as_ref()) {
        Some(object) => is_kept(object, kept),
        None => format!("{} is kept: {}", step.component.as_ref()?.name, kept.message),
    })
}

fn of_left_overs(events: &[Event]) -> Vec<String> {
    let mut notes = Vec::new();
    let mut unpruned = Vec::new();
    for left_over in
        left_overs(events).filter(|left_over| left_over.change() == Change::Unspecified)
    {
        let Some(object) = &left_over.object else { continue };
        match &left_over.kept {
            Some(kept) => notes.push(is_kept(object, kept)),
            None => unpruned.push(label(object)),
        }
    }
    if !unpruned.is_empty() {
        let names = some_of(unpruned, NAMED);
        notes.insert(0, format!("left over from an earlier version, and not pruned: {names}"));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_not_repeated_and_say_if_some_are_left_out() {
        let mut all = Vec::new();
        add(&mut all, (0..MOST).chain([0]).map(|number| number.to_string()).collect());
        assert_eq!((all.len(), all.last().unwrap().as_str()), (MOST, "7"));
        add(&mut all, vec!["one more".into()]);
        assert_eq!((all.len(), all.last().unwrap().as_str()), (MOST, MORE));
    }
}
