//! Differences between a manifest and an object that are found field by field, without the API server. Secret values are masked.

use serde_json::Value;

use super::task::Task;
use crate::{
    mask::Secrets,
    policy::{
        diff::{
            changes::{FieldDiff, Shown},
            compare::{differences, to_diffs},
            owners::FieldOwner,
        },
        proof::revert,
    },
};

/// Largest number of altered fields that are reported, and that a warning names.
const MOST_ALTERED: usize = 20;
const NAMED: usize = 5;

/// Returns the declared fields that have another value, and the fields that the design has applied and no longer declares.
pub(super) fn by_field(task: &Task<'_>, live: &Value) -> Vec<FieldDiff> {
    let (declared, secrets) = (task.declared_beside(live), task.secrets(live));
    let mut fields = to_diffs(&differences(&declared, live), |text| secrets.mask(text));
    fields.extend(dropped(task, live, &task.cx.manager));
    fields
}

/// Returns the fields that a manager has applied and the design no longer declares.
pub(super) fn dropped(task: &Task<'_>, live: &Value, manager: &str) -> Vec<FieldDiff> {
    let (declared, applied) = (task.declared_beside(live), revert::manifest(live, live, manager));
    let mut dropped = differences(&applied, &declared);
    dropped.retain(|it| it.found.is_none());
    let secrets = task.secrets(live);
    let dropped = to_diffs(&dropped, |text| secrets.mask(text)).into_iter();
    dropped.map(|it| FieldDiff { before: it.after, after: Shown::default(), ..it }).collect()
}

/// Returns the declared fields that the API server accepted and stored with another value, and adds a warning that names them.
pub(super) fn altered(task: &Task<'_>, after: &Value, warnings: &mut Vec<String>) -> Vec<FieldDiff> {
    let declared = task.declared_beside(after);
    let mut differences = differences(&declared, after);
    if differences.is_empty() {
        return Vec::new();
    }
    differences.truncate(MOST_ALTERED);
    let secrets = Secrets::between(task.declared(), after, &task.cx.secrets);
    let fields = to_diffs(&differences, |text| secrets.mask(text));
    let paths: Vec<_> = fields.iter().take(NAMED).map(|field| field.path.as_str()).collect();
    let more = if fields.len() > NAMED { format!(" and {} more", fields.len() - NAMED) } else { String::new() };
    warnings.push(format!(
        "the cluster stored other values than were sent in {}{more}; a mutating webhook or policy may have changed them",
        paths.join(", ")
    ));
    // `before` becomes the value sent, `after` the value stored.
    fields.into_iter().map(|field| FieldDiff { before: field.after, after: field.before, ..field }).collect()
}

/// Describes who last wrote a field, such as ` (last written by kubectl through scale at 2026-12-21T03:14:00Z)`.
pub(super) fn describe_owner(owner: &FieldOwner) -> String {
    let through = if owner.subresource.is_empty() { String::new() } else { format!(" through {}", owner.subresource) };
    let at = if owner.time.is_empty() { String::new() } else { format!(" at {}", owner.time) };
    format!(" (last written by {}{through}{at})", owner.manager)
}
