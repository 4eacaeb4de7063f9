//! Differences between a manifest and an object that are found without a dry run, and what a write
//! has changed. Secret values are masked.

use itertools::Itertools as _;
use serde_json::Value;

use switchyard_service::{message, message::UserMessage};

use super::{and_more, inventory::InventoryObject, task::ObjectTask};
use crate::{
    kubernetes::objects::{
        Change,
        apply::{AppliedObject, whole_before},
    },
    mask::Secrets,
    policy::{
        diff::{
            changes::{self, FieldChange, FieldDiff},
            compare::{Difference, all_differences, to_diffs},
            owners::{self, FieldOwner},
        },
        proof::revert,
    },
};

/// Largest number of altered fields that are reported, and that a warning names.
const MOST_ALTERED: usize = 20;
const NAMED: usize = 5;

/// Returns the declared fields that have another value, and the fields that the design has applied
/// and no longer declares; then the number of those left out.
pub(super) fn by_field(task: &ObjectTask<'_>, live: &Value) -> (Vec<FieldDiff>, u32) {
    let declared = task.declared_beside(live);
    let applied = revert::manifest(live, live, &task.cx.manager);
    let changed = all_differences(&declared, live);
    let all = changed.iter().flat_map(Difference::changes).chain(no_longer(&applied, &declared));
    changes::show(all.collect(), &task.secrets(live))
}

/// Returns the fields that a manager has applied and the design no longer declares.
pub(super) fn dropped(task: &ObjectTask<'_>, live: &Value, manager: &str) -> Vec<FieldDiff> {
    let declared = task.declared_beside(live);
    let applied = revert::manifest(live, live, manager);
    changes::show(no_longer(&applied, &declared).collect(), &task.secrets(live)).0
}

fn no_longer<'a>(applied: &'a Value, declared: &'a Value) -> impl Iterator<Item = FieldChange<'a>> {
    let dropped = all_differences(applied, declared)
        .into_iter()
        .filter(|difference| difference.found.is_none());
    dropped.map(|difference| FieldChange::at(&difference.path, Some(difference.declared), None))
}

/// Returns the fields that a write has changed, if the plan asks for them, and the number of those
/// left out.
pub(super) async fn written(
    task: &ObjectTask<'_>,
    applied: &AppliedObject,
    warnings: &mut Vec<UserMessage>,
) -> (Vec<FieldDiff>, u32) {
    if !task.options().report_diff || applied.change != Change::Configured {
        return (Vec::new(), 0);
    }
    let before = match task.seen.and_then(InventoryObject::object) {
        Some(listed) => Some(listed),
        None => {
            Box::pin(async {
                whole_before(
                    task.cluster,
                    &task.patch(false).await,
                    applied,
                    task.order.response_deadline,
                )
                .await
            })
            .await
        }
    };
    let (Some(mut before), Ok(after)) = (before, serde_json::from_slice::<Value>(&applied.body))
    else {
        warnings.push(
            "its diff is not known, because the object could not be read as it was before the \
             write"
                .into(),
        );
        return (Vec::new(), 0);
    };
    // Items of a list do not always name their kind.
    before["apiVersion"] = after["apiVersion"].clone();
    before["kind"] = after["kind"].clone();
    // Others, such as an autoscaler, may have written the object since it was listed.
    let is_ours = |change: &FieldChange<'_>| {
        change.after.is_none()
            || owners::owner(&after, &change.path).is_none_or(|by| by.manager == task.cx.manager)
    };
    changes::diff_of(
        Some(&before),
        &after,
        || task.cluster.secrets_around(task.declared()),
        is_ours,
    )
}

/// Returns the declared fields that the API server accepted and stored with another value, and adds
/// a warning that names them.
pub(super) fn altered(
    task: &ObjectTask<'_>,
    after: &Value,
    warnings: &mut Vec<UserMessage>,
) -> Vec<FieldDiff> {
    let declared = task.declared_beside(after);
    let differences = all_differences(&declared, after);
    if differences.is_empty() {
        return Vec::new();
    }
    let secrets = Secrets::between(task.declared(), after, &task.cx.secrets);
    let fields = to_diffs(&differences[..differences.len().min(MOST_ALTERED)], &secrets);
    let paths = fields.iter().take(NAMED).map(|field| &field.path).join(", ");
    let more = and_more(" ", differences.len().saturating_sub(NAMED));
    warnings.push(message!(
        "the cluster stored other values than were sent in {}{more}; a mutating webhook or policy \
         may have changed them",
        paths
    ));
    // `before` becomes the value sent, `after` the value stored.
    let turned = |FieldDiff { path, before, after, .. }| FieldDiff {
        path,
        before: after,
        after: before,
        ..FieldDiff::default()
    };
    fields.into_iter().map(turned).collect()
}

/// Describes who last wrote a field, such as ` (last written by kubectl through scale at
/// 2026-12-21T03:14:00Z)`.
pub(super) fn describe_owner(owner: &FieldOwner) -> String {
    let through = if owner.subresource.is_empty() {
        String::new()
    } else {
        format!(" through {}", owner.subresource)
    };
    let at = if owner.time.is_empty() { String::new() } else { format!(" at {}", owner.time) };
    format!(" (last written by {}{through}{at})", owner.manager)
}
