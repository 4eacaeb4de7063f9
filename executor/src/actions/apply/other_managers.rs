//! Fields of an applied object that other field managers own and the design does not declare: which
//! of these fields are removed, and the warnings about them.

use serde_json::Value;

use switchyard_service::message::UserMessage;

use super::adjust;
use crate::{
    actions::task::ObjectTask,
    policy::{
        fields::{
            self, ignore,
            others::{self, ForeignField, ForeignFieldOutcome},
        },
        responses::{capped, classify::Verdict},
    },
};

/// Returns the undeclared fields in two lists: the fields that are removed, because the run takes
/// their managers over, and the fields that stay.
pub(in crate::actions) async fn undeclared(
    task: &ObjectTask<'_>,
    object: &Value,
) -> Result<(Vec<ForeignField>, Vec<ForeignField>), Verdict> {
    let declared = serde_json::from_slice(task.declared()).unwrap_or_default();
    let mut ignored = adjust::ignored(task, &declared, object).await?;
    ignored.extend(task.has_autoscaler().then(fields::replicas));

    Ok(task.taken(object).undeclared(
        object,
        &task.cx.manager,
        &ignore::paths(&declared, object, &ignored),
    ))
}

/// Returns the warnings about `fields`. They are masked, because the path of a field contains the
/// keys of list items, which are values of the object and may be secret.
pub(in crate::actions) fn warnings(
    task: &ObjectTask<'_>,
    object: &Value,
    fields: &[ForeignField],
    fate: ForeignFieldOutcome,
) -> Vec<UserMessage> {
    if fields.is_empty() {
        return Vec::new();
    }
    let secrets = task.secrets(object);
    let mask = |text: &str| capped(&secrets.mask(text));
    others::warnings(fields, fate).into_iter().map(|warning| warning.map(mask)).collect()
}
