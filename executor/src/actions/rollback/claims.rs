//! Finds the new objects that a rollback keeps because users' data may be in them: the version has passed, and has been in use.

use serde_json::Value;
use switchyard_proto::v1::KeepReason;

use super::read_value;
use crate::{
    actions::task::Task,
    kubernetes::objects::{listing::Unlisted, owners},
    plan::relations::is_custom,
    policy::{
        deletion::Kept,
        responses::classify::{self, Subject, Verdict},
    },
    wire::Metadata,
};

const ADVICE: &str = "delete it by hand if the data is not needed";

/// Returns `None` if deleting the object destroys no volume.
pub(super) async fn reason_to_keep(task: &Task<'_>) -> Result<Option<Kept>, Verdict> {
    let Subject { api_version, kind, .. } = task.subject;
    let is_volume = api_version == "v1" && matches!(kind, "PersistentVolumeClaim" | "PersistentVolume");
    let may_own_claims = (api_version, kind) == ("apps/v1", "StatefulSet") || is_custom(api_version);
    if !is_volume && !may_own_claims {
        return Ok(None);
    }
    let Some(object) = read_value(task, &task.subject).await? else { return Ok(None) };
    let why = if is_volume { bound(&object) } else { owned_claim(task, &object).await? };
    Ok(why.map(|why| Kept::new(KeepReason::HoldsData, format!("{why}; {ADVICE}"))))
}

fn bound(volume: &Value) -> Option<String> {
    if volume["status"]["phase"] == "Bound" { Some("it is bound, and may hold data".into()) } else { None }
}

async fn owned_claim(task: &Task<'_>, object: &Value) -> Result<Option<String>, Verdict> {
    match owners::claims_of(task.cluster, &Metadata::of(object), task.order.answer_deadline).await {
        Ok(claims) => {
            Ok(claims.first().map(|claim| format!("it owns PersistentVolumeClaim {claim}, which may hold data")))
        }
        Err(Unlisted::Forbidden(_))
            if object["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete" =>
        {
            Ok(Some("its claims would be deleted with it, and may hold data".into()))
        }
        // Otherwise credentials that may not list claims could delete no custom resource.
        Err(Unlisted::Forbidden(_)) => Ok(None),
        Err(Unlisted::Failed(why)) => Err(classify::contents_unknown(&task.subject, &why)),
    }
}
