//! Checks what the stored objects of a kind would lose by a change of its CRD.

use std::collections::BTreeMap;

use serde_json::Value;

use super::hold::UntouchedObject;
use crate::{
    actions::{AttemptResult, Ready, task::ObjectTask, wait},
    kubernetes::{
        client::discovery::Resource,
        objects::listing::{self, Kind},
    },
    policy::{
        crd::Replacement,
        deletion::Live,
        fields,
        proof::revert,
        responses::{classify::Verdict, failure::capped},
    },
    wire::Metadata,
};

/// Number of fields that a message names.
const NAMED: usize = 5;

/// Checks a CRD that a deployment is about to change. Returns a warning if the change may destroy
/// data.
///
/// # Errors
///
/// Returns the step's result if the CRD is not to be applied.
pub(in crate::actions) async fn before_apply(
    task: &ObjectTask<'_>,
) -> Result<Option<String>, Box<AttemptResult>> {
    let keeps = task.options().keep_crds_in_use;
    // A CRD that no list has shown may exist all the same. Only a run that takes the fields of
    // other managers can change it, so in other runs a warning is not worth a read of each new CRD.
    let may_adopt = task.options().force_conflicts
        || !task.options().take_over_managers.is_empty()
        || task.may_be_of_meshery();
    if task.policy.is_create_only
        || task.listed().await.map_or(!keeps && !may_adopt, |seen| seen.is_proven)
    {
        return Ok(None);
    }

    let live = match task.read().await {
        Ok(Some(live)) if !fields::is_held(&live) => live,
        Err(verdict) if keeps || matches!(verdict, Verdict::Again { .. }) => {
            return Err(AttemptResult::ended(verdict).into());
        }
        Ok(_) | Err(_) => return Ok(None),
    };

    let change = Replacement { live: &live, target: &task.declared_beside(&live) };
    // The API server itself refuses a CRD that lacks a stored version.
    if !keeps && change.stored_version().is_some() {
        return Ok(None);
    }

    let Some(loss) = loss(task, change).await else { return Ok(None) };
    if !keeps {
        return Ok(Some(capped(&format!("the new CRD may destroy data: {loss}"))));
    }

    let warning = capped(&format!(
        "the CRD was left as it is, since the planned one may destroy data: {loss}"
    ));
    let mut attempt = UntouchedObject::read(task, &live, vec![warning]).into_attempt(task);
    wait::note_conversion(task);
    if let Ok(done) = &mut attempt.result {
        done.readiness =
            (task.options().wait_until_ready && !task.cx.plan.dry_run).then(Ready::served);
    }
    Err(attempt.into())
}

/// Describes what stored objects would lose by the change, or why that is not known. Returns `None`
/// if they lose nothing.
pub(in crate::actions) async fn loss(
    task: &ObjectTask<'_>,
    change: Replacement<'_>,
) -> Option<String> {
    if let Some(version) = change.stored_version() {
        return Some(format!("it lacks version {version}, in which objects have been stored"));
    }

    let spec = &change.live["spec"];
    let resource = Resource {
        plural: text_of(&spec["names"]["plural"]),
        namespaced: spec["scope"] == "Namespaced",
        has_status: false,
    };

    // For each lost field, the first object that has it.
    let mut lost = BTreeMap::new();
    for version in change.versions_to_check() {
        let api_version = format!("{}/{version}", text_of(&spec["group"]));
        let kind =
            Kind { api_version, kind: text_of(&spec["names"]["kind"]), resource: resource.clone() };
        let listed = listing::each(
            task.cluster,
            &kind,
            "",
            task.order.response_deadline,
            |in_version: &mut BTreeMap<String, String>, object: &Value| {
                note_lost_fields(task, change, version, &kind, object, in_version)
            },
        );
        let in_version = match listed.await {
            Ok(in_version) => in_version,
            Err(why) => {
                return Some(format!(
                    "it lacks fields or versions, and the objects could not be checked for them: \
                     {}",
                    String::from(why)
                ));
            }
        };

        for (field, object) in in_version {
            lost.entry(field).or_insert(object);
        }
    }

    let named: Vec<_> =
        lost.iter().take(NAMED).map(|(field, object)| format!("{field} (in {object})")).collect();
    let more = if lost.len() > NAMED {
        format!(" and {} more", lost.len() - NAMED)
    } else {
        String::new()
    };
    (!lost.is_empty())
        .then(|| format!("it lacks what stored objects have: {}{more}", named.join(", ")))
}

/// Adds the fields that `object` would lose to `lost`, each with the name of the object.
fn note_lost_fields(
    task: &ObjectTask<'_>,
    change: Replacement<'_>,
    version: &str,
    kind: &Kind,
    object: &Value,
    lost: &mut BTreeMap<String, String>,
) {
    let cx = task.cx;
    let mut fields = change.lost(version, object);
    let metadata = &Metadata::of(object);
    let plural = &kind.resource.plural;
    let live = Live { api_version: &kind.api_version, kind: &kind.kind, plural, metadata };

    // A deployment writes the objects of its plan next, which removes the fields that only the
    // design has set. So these fields are no loss.
    if !cx.state.is_rolling_back() && cx.state.step_of(task.at, live).is_some() {
        let design_fields = change.lost(version, &revert::manifest(object, object, &cx.manager));
        fields.retain(|field| !design_fields.contains(field));
    }

    for field in fields {
        lost.entry(field).or_insert_with(|| live.label());
    }
}

fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
