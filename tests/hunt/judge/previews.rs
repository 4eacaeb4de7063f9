//! True previews: a run does nothing that its preview did not show, including hooks, and a dry run
//! predicts its verdict.

use super::{Evidence, Symptom, Violation};
use crate::{
    history::objects,
    report::{Ending, Report},
    snapshot::{self, Key},
};

pub(super) fn check(evidence: &Evidence) -> Result<(), Violation> {
    let Some(preview) = &evidence.preview else { return Ok(()) };
    if !evidence.is_calm() || preview.is_locked_out() {
        return Ok(());
    }

    check_verdict(evidence, preview)?;
    if !evidence.has_succeeded() {
        // A run that fails also rolls back, which no preview shows.
        return Ok(());
    }

    match effects(evidence).find(|key| !preview.changed.contains(key)) {
        Some(key) => Err(Symptom::NotPreviewed.at(key, "")),
        None => Ok(()),
    }
}

fn check_verdict(evidence: &Evidence, preview: &Report) -> Result<(), Violation> {
    // No dry run knows whether a workload will become ready.
    let has_idle_workload = evidence
        .after
        .values()
        .any(|object| objects::is_workload(object) && !snapshot::is_running(object));

    let is_wrong = match preview.ending {
        Ending::Succeeded if preview.needs_approval => evidence.has_succeeded(),
        Ending::Succeeded => !evidence.has_succeeded() && !has_idle_workload,
        Ending::Refused | Ending::Failed => evidence.has_succeeded(),
        _ => false,
    };
    if !is_wrong {
        return Ok(());
    }

    let ending = evidence.report.ending;
    Err(Symptom::WrongPrediction.with(format!("the dry run {}, the run {ending}", preview.ending)))
}

/// Returns the objects that the run created, changed or deleted, and the data that went with them.
fn effects<'a>(evidence: &'a Evidence) -> impl Iterator<Item = &'a Key> {
    let written = evidence.written.iter().filter(|key| {
        match (evidence.before.get(key), evidence.after.get(key)) {
            // `--create-namespace` has no step, and an adapter decides for itself what it does.
            _ if key.kind == "Namespace" && !evidence.before.contains_key(key) => false,
            _ if key.name == objects::ADAPTER_OBJECT => false,
            (Some(was), Some(is)) => {
                snapshot::uid(was) != snapshot::uid(is)
                    || snapshot::changed_field(was, is).is_some()
            }
            (None, None) => key.kind == "Job",
            _ => true,
        }
    });

    let lost_data = evidence.deleted().filter(|(_, object)| snapshot::holds_data(object));
    written.chain(lost_data.map(|(key, _)| key))
}
