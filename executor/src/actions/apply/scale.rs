//! Checks which PVCs Kubernetes would delete because a write scales a StatefulSet down.

use memchr::memmem;
use serde_json::Value;
use switchyard_proto::v1::ObjectRef;
use switchyard_service::message;

use crate::{
    actions::task::ObjectTask,
    kubernetes::objects::listing::{self, Kind, ListError},
    plan::relations::{claim_ordinal, claim_prefixes},
    policy::{
        deletion::{Live, data},
        fields,
        managed_fields::entries,
        ownership::is_of_a_design,
        responses::{
            Reason, capped,
            classify::{self, Verdict},
        },
    },
    wire::Metadata,
};

const POLICY: [&str; 3] = ["spec", "persistentVolumeClaimRetentionPolicy", "whenScaled"];
/// The fields that decide which PVCs a StatefulSet keeps.
const FIELDS: [&[&str]; 3] = [&["spec", "replicas"], &["spec", "ordinals", "start"], &POLICY];

/// Does the [`check`] for the apply of a StatefulSet.
pub(in crate::actions) async fn before_apply(
    task: &ObjectTask<'_>,
) -> Result<Vec<ObjectRef>, Verdict> {
    let seen = task.listed().await;
    let names_policy = memmem::find(&task.object.manifest, POLICY[2].as_bytes()).is_some();
    if task.policy.is_create_only || seen.map_or(!names_policy, |seen| seen.is_proven) {
        return Ok(Vec::new());
    }

    match task.read().await? {
        Some(live) if !fields::is_held(&live) => {
            check(task, &live, &after_apply(task, &live)).await
        }
        Some(_) | None => Ok(Vec::new()),
    }
}

/// Returns the manifest with the values that it leaves to other managers.
fn after_apply(task: &ObjectTask<'_>, live: &Value) -> Value {
    let mut target = task.declared_beside(live);
    let taken = task.taken(live);

    for path in FIELDS {
        let pointer = format!("/{}", path.join("/"));
        let is_of_others = entries(live).any(|entry| {
            entry.has(path) && !is_of_a_design(entry.manager) && !taken.has(entry.manager)
        });
        if is_of_others
            && target.pointer(&pointer).is_none_or(Value::is_null)
            && let Some(value) = live.pointer(&pointer)
            && let Some(field) = field_at(&mut target, path)
        {
            *field = value.clone();
        }
    }
    target
}

/// Creates the maps on the way to a field. Returns `None` if the manifest has something else there.
fn field_at<'a>(object: &'a mut Value, path: &[&str]) -> Option<&'a mut Value> {
    path.iter().try_fold(object, |parent, key| {
        (parent.is_object() || parent.is_null()).then(|| &mut parent[key])
    })
}

/// Returns the PVCs with data that the change of a StatefulSet from `live` to `target` deletes.
///
/// # Errors
///
/// Fails if the change would delete a PVC that has to stay.
pub(in crate::actions) async fn check(
    task: &ObjectTask<'_>,
    live: &Value,
    target: &Value,
) -> Result<Vec<ObjectRef>, Verdict> {
    let ordinals = data::ordinals_to_delete(live, target);
    let prefixes = claim_prefixes(live);
    if prefixes.is_empty() || ordinals.iter().all(|range| range.is_empty()) {
        return Ok(Vec::new());
    }

    let kind = Kind::built_in("v1", "PersistentVolumeClaim", "persistentvolumeclaims");
    let mut claims = list(task, &kind).await?;
    claims.retain(|claim| {
        claim_ordinal(&prefixes, &claim.name)
            .is_some_and(|ordinal| ordinals.iter().any(|range| range.contains(&ordinal)))
    });
    let plural = &kind.resource.plural;
    let claims = claims.iter().map(|metadata| Live {
        api_version: "v1",
        kind: &kind.kind,
        plural,
        metadata,
    });

    let judge = task.judge();
    let kept: Vec<_> = claims.clone().filter(|claim| judge.is_asked_to_keep(*claim)).collect();
    let with_data: Vec<_> = claims.clone().filter(|claim| judge.protects_data(*claim)).collect();
    let loss = if !kept.is_empty() {
        format!("volumes that are marked to be kept: {}", data::listed(&kept)).into()
    } else if !with_data.is_empty() {
        message!("volumes with data: {}; {}", data::listed(&with_data), judge.data_advice())
    } else {
        return Ok(claims.filter(Live::holds_data).map(|claim| claim.reference()).collect());
    };

    let text = message!(
        "{} is not scaled down, because its policy `whenScaled: Delete` would delete {}",
        task.name(),
        loss
    );
    Err(Verdict::refused(Reason::WouldDeleteData, text.map(capped)))
}

async fn list(task: &ObjectTask<'_>, kind: &Kind) -> Result<Vec<Metadata>, Verdict> {
    let ObjectTask { cluster, subject, order, .. } = task;
    let add = |all: &mut Vec<Metadata>, claim: &Value| all.push(Metadata::of(claim));

    let listed =
        listing::each(cluster, kind, subject.namespace, order.response_deadline, add).await;
    listed.map_err(|error| match error {
        ListError::Forbidden(_) => {
            let text = format!(
                "{} is not scaled down, because that may delete its PersistentVolumeClaims, {}",
                classify::name(subject),
                data::missing_right(subject.namespace)
            );
            Verdict::refused(Reason::Forbidden, text)
        }
        ListError::Failed(why) => classify::owned_unknown(subject, &why.to_string()),
    })
}
