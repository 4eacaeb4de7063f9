//! Finds the new objects that a rollback keeps because users' data may be in them: the version has
//! passed, and has been in use.

use serde_json::Value;
use switchyard_proto::v1::KeepReason;

use super::read_value;
use crate::{
    actions::{apply::refusal::claims_at_risk, task::ObjectTask},
    plan::relations::is_custom,
    policy::{
        deletion::KeepDecision,
        responses::classify::{Subject, Verdict},
    },
    wire::Metadata,
};

const ADVICE: &str = "delete it by hand if the data is not needed";

/// Returns `None` only if deleting the object is known to destroy no volume.
pub(super) async fn reason_to_keep(task: &ObjectTask<'_>) -> Result<Option<KeepDecision>, Verdict> {
    let Subject { api_version, kind, .. } = task.subject;
    let is_volume =
        api_version == "v1" && matches!(kind, "PersistentVolumeClaim" | "PersistentVolume");
    let may_own_claims =
        (api_version, kind) == ("apps/v1", "StatefulSet") || is_custom(api_version);
    if !is_volume && !may_own_claims {
        return Ok(None);
    }
    let Some(object) = read_value(task, &task.subject).await? else { return Ok(None) };
    let why = if is_volume { bound(&object) } else { owned_claims(task, &object).await? };
    Ok(why.map(|why| KeepDecision::new(KeepReason::HoldsData, format!("{why}; {ADVICE}"))))
}

fn bound(volume: &Value) -> Option<String> {
    if volume["status"]["phase"] == "Bound" {
        Some("it is bound, and may hold data".into())
    } else {
        None
    }
}

async fn owned_claims(task: &ObjectTask<'_>, object: &Value) -> Result<Option<String>, Verdict> {
    let spec = &object["spec"];
    if spec["volumeClaimTemplates"][0].is_object()
        && spec["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"
    {
        return Ok(Some("its PersistentVolumeClaims would be deleted with it".into()));
    }
    claims_at_risk(task, &Metadata::of(object)).await
}
