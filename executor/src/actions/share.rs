//! Records on an object of another design that this design uses it, so that its owner's undeploy
//! leaves it in place.

use super::manifests::depends_on;
use crate::{
    kubernetes::objects::metadata::MetadataPatcher,
    plan::{DirectObject, Plan, StepIx},
    policy::{
        ownership::tracking::{SharingDesign, Tracking, address, user_key},
        responses::classify::{Subject, Verdict},
    },
    wire::Metadata,
};

/// Records that a step uses an object of another design, as it was `read`. Reports whether that
/// took a write.
pub(super) async fn record_use(
    records: &MetadataPatcher<'_>,
    read: &Metadata,
    (plan, step, object): (&Plan, StepIx, &DirectObject),
    origin: &str,
) -> Result<bool, Verdict> {
    let Subject { api_version, kind, namespace, name, .. } = records.subject;
    let instance = records.instance;
    let address = address(api_version, kind, namespace, name);
    let present = SharingDesign::all(read, &address).find(|user| user.tracking.id == instance.id);
    let tracking =
        Tracking::new(instance, origin, address, present.as_ref().map(|user| &user.tracking));
    let user = SharingDesign {
        tracking,
        component: plan.steps[step].id.clone(),
        depends_on: depends_on(plan, step, object).join(","),
    };
    if present.as_ref() == Some(&user) && read.labels.contains_key(&user_key(&instance.id)) {
        return Ok(false);
    }
    records.set_user(read, Some(&user)).await.map(|()| true)
}
