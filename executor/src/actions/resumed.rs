//! Finds out what an earlier owner of the run has done to an object, so that repeating its write
//! does not report that the run changed nothing.

use std::time::SystemTime;

use switchyard_proto::v1::Change;

use super::{
    AttemptRequest, AttemptResult, UnitSuccess, context::Context, delete::uid_before,
    rollback::Formers,
};
use crate::{
    kubernetes::objects::look_back::{self, Dated},
    plan::{self, ClusterIx, StepIx},
    policy::deletion::Live,
    wire::Metadata,
};

const MAY_HAVE_APPLIED: &str =
    "it was found as planned after a takeover; the run may have changed it before that";
const MAY_HAVE_REMOVED: &str =
    "it was found absent after a takeover; the run may have removed it before that";

/// Corrects the result of a unit that an earlier owner may have written.
pub(super) async fn correct(
    cx: &Context,
    formers: &Formers,
    (object, at): (&plan::DirectObject, ClusterIx),
    order: &AttemptRequest,
    AttemptResult { result, warnings, .. }: &mut AttemptResult,
) {
    let Ok(done) = result else { return };
    if cx.plan.undeploys() {
        return warnings
            .extend(correct_removal(cx, (object, at), order.step, done).map(Into::into));
    }
    if done.shared_with.is_some() {
        return;
    }
    let cluster = cx.cluster(at);
    let place = cluster.locate(&cx.subject(object, cluster), order.deadline).await;
    let is_known = match &place {
        Ok(place) if cx.plan.rolls_back() => formers.compare(cx, at, order, place, done).await,
        // Its records were still to be written, so nobody had applied it.
        _ if done.recorded_use => true,
        Ok(place) if done.change == Change::Unchanged => {
            let age = cx.earlier.age(SystemTime::now());
            match look_back::dated(cluster, &place.subject, &place.resource, &cx.manager, age).await
            {
                Dated::Before => true,
                Dated::Since { is_new } => {
                    done.change = if is_new { Change::Created } else { Change::Configured };
                    true
                }
                // The design had nothing there before this run.
                Dated::Around { is_new: true } if cx.earlier.is_first_run => {
                    done.change = Change::Created;
                    true
                }
                Dated::Around { .. } | Dated::Unknown => false,
            }
        }
        _ => false,
    };
    if !is_known && done.change == Change::Unchanged {
        warnings.push(MAY_HAVE_APPLIED.into());
    }
}

/// Returns a warning if it is unknown whether the run has removed the object.
fn correct_removal(
    cx: &Context,
    (object, at): (&plan::DirectObject, ClusterIx),
    step: StepIx,
    done: &mut UnitSuccess,
) -> Option<&'static str> {
    if !matches!(done.change, Change::Absent | Change::Removed) {
        return None;
    }
    let Some(uid) = uid_before(&cx.earlier, (step, at)) else {
        let was_absent = cx.earlier.listed.get(&at).is_some_and(|listed| listed.is_complete);
        return (done.change == Change::Absent && !was_absent).then_some(MAY_HAVE_REMOVED);
    };
    done.change = Change::Removed;
    let plan::ManifestHead { api_version, kind, metadata } = &object.head;
    let namespace = cx.plan.namespace_of(object).to_owned();
    let metadata = &Metadata {
        uid: uid.clone(),
        name: metadata.name.clone(),
        namespace,
        ..Metadata::default()
    };
    cx.judge(at, Some(step)).removed(Live { api_version, kind, plural: "", metadata });
    None
}
