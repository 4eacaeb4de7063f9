//! Order: the newest accepted request wins, and a cancelled one never starts.

use super::{Evidence, Symptom, Violation, ledger::Ledger, results};
use crate::history::Event;

pub(super) fn check_cancel(evidence: &Evidence) -> Result<(), Violation> {
    let was_cancelled_in_time = evidence.interference.as_ref().is_some_and(|interference| {
        interference.event == Event::Cancel && interference.is_before_any_write
    });

    match evidence.written.first() {
        Some(key) if was_cancelled_in_time => Err(Symptom::StartedAfterCancel.at(key, "")),
        _ => Ok(()),
    }
}

/// Checks the clusters after two jobs ran at once. The evidence is about the newer request.
pub(crate) fn check_race(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    if !evidence.has_succeeded() {
        return Ok(());
    }

    results::check_objects(evidence, ledger)
        .map_err(|violation| Violation { symptom: Symptom::Overwritten, ..violation })
}
