//! Binds each write of a run to the object that its preview has shown.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{
    live_state::ObjectUnit,
    task::{ObjectTask, adoption::Previewed},
};
use crate::{
    plan::Target,
    policy::{
        responses::classify::{self, Verdict},
        resume::{Checkpoint, Recorder, ResumeState, checkpoint},
    },
};

/// Time for which the check at the start of a run stands in for a read before an object is created.
/// That read would double the requests of an install.
const FRESH: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Expectations {
    /// Uids of the objects that must still be as observed; `None` for an object that must not
    /// exist.
    uids: BTreeMap<ObjectUnit, Option<String>>,
    /// Until when an object that did not exist is created without another read.
    fresh_until: Option<Instant>,
}

impl Expectations {
    /// Adds the uids that a check has found. An object that did not exist is read again before it
    /// is created.
    pub(super) fn insist_on(
        &mut self,
        uids: impl IntoIterator<Item = (ObjectUnit, Option<String>)>,
    ) {
        self.uids.extend(uids);
    }

    /// Does the same, without that read while the check is recent.
    pub(super) fn trust_for_now(&mut self, uids: Vec<(ObjectUnit, Option<String>)>) {
        self.insist_on(uids);
        self.fresh_until = Some(Instant::now() + FRESH);
    }

    /// Records the expectations for a successor, and adds those that an earlier owner of the run
    /// has recorded.
    pub(super) fn resume(&mut self, earlier: &ResumeState, recorder: &Recorder) {
        for (&(step, cluster), uid) in &self.uids {
            let expected = || checkpoint::ExpectationCheckpoint {
                step: step.0,
                cluster: cluster.0.into(),
                uid: uid.clone(),
            };
            recorder.note(|| Checkpoint::Expected(expected()));
        }
        self.uids.extend(earlier.expected.clone());
    }

    /// Returns whether the unit's object existed in the preview that the run is held to.
    pub(super) fn previewed(&self, unit: ObjectUnit) -> Option<Previewed> {
        let uid = self.uids.get(&unit)?;
        Some(if uid.is_some() { Previewed::Existing } else { Previewed::Absent })
    }

    /// Binds a write to the object that the caller observed: another object of that name is refused
    /// as STALE. `has_written` states whether an earlier attempt may have created it.
    pub(super) async fn bind(
        &self,
        task: &mut ObjectTask<'_>,
        has_written: bool,
    ) -> Result<(), Verdict> {
        match self.uids.get(&task.unit()) {
            Some(None) if self.fresh_until.is_some_and(|until| Instant::now() < until) => Ok(()),
            Some(uid) => Box::pin(bind(task, uid.as_deref(), has_written)).await,
            None => Ok(()),
        }
    }
}

async fn bind(
    task: &mut ObjectTask<'_>,
    uid: Option<&str>,
    has_written: bool,
) -> Result<(), Verdict> {
    // An earlier owner of the run may have created the object, or deleted it to recreate it.
    if task.cx.earlier.indeterminate.contains(&(task.order.step, Target::Cluster(task.at))) {
        let found = task.read_metadata().await?;
        if found.is_none_or(|metadata| {
            Some(&*metadata.uid) != uid && task.cx.state.instance.has_applied(&metadata)
        }) {
            return Ok(());
        }
    }
    if let Some(uid) = uid {
        let mut manifest = task.parsed_manifest().await.unwrap_or_default();
        manifest["metadata"]["uid"] = uid.into();
        task.send_instead(&manifest);
    } else if !has_written && task.read_metadata().await?.is_some() {
        return Err(classify::created_meanwhile(&task.subject));
    }
    Ok(())
}
