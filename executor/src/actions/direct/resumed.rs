//! Finds out what an earlier owner of the run has done to an object, so that repeating its write does not report that the run
//! changed nothing.

use std::{sync::Arc, time::SystemTime};

use switchyard_proto::v1::Change;

use super::{Direct, Write};
use crate::{
    actions::{Attempt, Done, Order},
    kubernetes::objects::look_back::{self, Dated},
    plan::{
        self,
        target::{ClusterIx, StepIx},
    },
    policy::{
        deletion::Live,
        responses::classify::Subject,
        resume::{Checkpoint, Earlier, Recorder, checkpoint::Expected},
    },
    wire::Metadata,
};

const MAY_HAVE_APPLIED: &str =
    "it was found as planned after a takeover; the run's earlier executor may have changed it";
const MAY_HAVE_REMOVED: &str = "it was found absent after a takeover; the run's earlier executor may have removed it";

impl Direct {
    /// Continues from what earlier owners of the run have recorded, and records what a successor needs.
    pub(crate) fn resume(&mut self, earlier: Arc<Earlier>, recorder: Recorder) {
        self.state.resume(&earlier, recorder.clone());
        for (&(step, cluster), uid) in &self.expected {
            recorder
                .note(|| Checkpoint::Expected(Expected { step: step.0, cluster: cluster.0.into(), uid: uid.clone() }));
        }
        self.expected.extend(earlier.expected.clone());
        (self.earlier, self.recorder) = (earlier, recorder);
    }

    /// Returns the uid that a step's object had before an earlier owner began to undeploy.
    pub(super) fn uid_before(&self, step: StepIx, at: ClusterIx) -> Option<&String> {
        self.earlier.listed.get(&at)?.uids.get(&step.0)
    }
}

impl Write {
    /// Corrects the result of a unit that an earlier owner may have written.
    pub(super) async fn include_earlier_owner(
        &self,
        (object, at): (&plan::Direct, ClusterIx),
        order: &Order,
        Attempt { result, warnings, .. }: &mut Attempt,
    ) {
        let Ok(done) = result else { return };
        if self.direct.plan.undeploys() {
            return warnings.extend(self.include_removal((object, at), order.step, done).map(String::from));
        }
        if done.shared_with.is_some() {
            return;
        }
        let cluster = &*self.direct.sites[at].cluster;
        let place = cluster.locate(&self.direct.subject(object, cluster), order.deadline).await;
        let is_known = match &place {
            Ok(place) if self.direct.plan.rolls_back() => self.compare_with_former(at, order, place, done).await,
            // Its records were still to be written, so nobody had applied it.
            _ if done.recorded_use => true,
            Ok(place) if done.change == Change::Unchanged => {
                let (earlier, subject): (_, &Subject<'_>) = (&self.direct.earlier, &place.subject);
                let age = earlier.age(SystemTime::now());
                match look_back::dated(cluster, subject, &place.resource, &self.direct.manager, age).await {
                    Dated::Before => true,
                    Dated::Since { is_new } => {
                        done.change = if is_new { Change::Created } else { Change::Configured };
                        true
                    }
                    // The design had nothing there before this run.
                    Dated::Around { is_new: true } if earlier.is_first_run => {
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
    fn include_removal(
        &self,
        (object, at): (&plan::Direct, ClusterIx),
        step: StepIx,
        done: &mut Done,
    ) -> Option<&'static str> {
        if !matches!(done.change, Change::Absent | Change::Removed) {
            return None;
        }
        let Some(uid) = self.direct.uid_before(step, at) else {
            let was_absent = self.direct.earlier.listed.get(&at).is_some_and(|listed| listed.is_complete);
            return (done.change == Change::Absent && !was_absent).then_some(MAY_HAVE_REMOVED);
        };
        done.change = Change::Removed;
        let plan::Head { api_version, kind, metadata } = &object.head;
        let namespace = self.direct.plan.namespace_of(object).to_owned();
        let metadata = &Metadata { uid: uid.clone(), name: metadata.name.clone(), namespace, ..Metadata::default() };
        self.direct.judge(at, Some(step)).removed(Live { api_version, kind, plural: "", metadata });
        None
    }
}
