//! Checks what the stored objects of a kind would lose by a change of its CRD.

use std::collections::BTreeMap;

use serde_json::Value;

use super::hold::UntouchedObject;
use crate::{
    actions::{AttemptResult, Ready, task::ObjectTask},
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

/// Checks a CRD that a deployment is about to change. Returns the step's result if the CRD stays as
/// it is, and else perhaps a warning.
pub(in crate::actions) async fn before_apply(
    task: &ObjectTask<'_>,
) -> Result<Option<String>, Box<AttemptResult>> {
    let keeps = task.options().keep_crds_in_use;
    // A CRD that no list has shown may exist all the same. Changing it takes the fields of another
    // manager, so in other runs a warning is not worth reading each new one.
    let may_adopt = task.options().force_conflicts || !task.options().take_over_managers.is_empty();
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
    // The API server refuses that by itself.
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
    if let Ok(done) = &mut attempt.result {
        done.readiness =
            (task.options().wait_until_ready && !task.cx.plan.dry_run).then(Ready::served);
    }
    Err(attempt.into())
}

/// Describes what objects would lose, or why that is not known. `None` if they lose nothing.
pub(in crate::actions) async fn loss(
    task: &ObjectTask<'_>,
    change: Replacement<'_>,
) -> Option<String> {
    if let Some(version) = change.stored_version() {
        return Some(format!("it lacks version {version}, in which objects have been stored"));
    }
    let spec = &change.live["spec"];
    let cx = task.cx;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let resource = Resource {
        plural: text(&spec["names"]["plural"]),
        namespaced: spec["scope"] == "Namespaced",
        has_status: false,
    };
    // The first object that has each field.
    let mut lost = BTreeMap::new();
    for version in change.versions_to_check() {
        let api_version = format!("{}/{version}", text(&spec["group"]));
        let kind =
            Kind { api_version, kind: text(&spec["names"]["kind"]), resource: resource.clone() };
        let check = |object: &Value| {
            let mut fields = change.lost(version, object);
            let metadata = &Metadata::of(object);
            let plural = &kind.resource.plural;
            let live = Live { api_version: &kind.api_version, kind: &kind.kind, plural, metadata };
            // A deployment writes these objects next, and that removes the fields which only the
            // design has set.
            if !cx.state.is_rolling_back() && cx.state.step_of(task.at, live).is_some() {
                let own = change.lost(version, &revert::manifest(object, object, &cx.manager));
                fields.retain(|field| !own.contains(field));
            }
            fields
                .into_iter()
                .for_each(|field| _ = lost.entry(field).or_insert_with(|| live.label()));
        };
        if let Err(why) =
            listing::each(task.cluster, &kind, "", task.order.response_deadline, check).await
        {
            return Some(format!(
                "it lacks fields or versions, and the objects could not be checked for them: {}",
                String::from(why)
            ));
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
