//! Leaves objects as they are if the lists prove them to be as planned (L3, L4).

use bytes::Bytes;
use serde_json::Value;
use switchyard_proto::v1::Evidence;

use super::{Task, done, held::Held, listed::Seen, write::Write};
use crate::{
    actions::{Attempt, Done, Ready},
    kubernetes::objects::{Change, definition},
    plan::{
        Work,
        target::{ClusterIx, StepIx},
    },
    policy::proof::DESIGN_VERSION,
};

impl Write {
    /// Applies the object, or leaves it if it is already as planned.
    pub(super) async fn apply_if_needed(&self, mut task: Task<'_>) -> Attempt {
        let seen = self.direct.seen(&task).await;
        if let Some(seen) = seen {
            task.tracking.clone_from(&seen.tracking);
        }
        let is_as_planned = seen.is_some_and(|seen| self.may_leave(&task, seen));
        match seen {
            Some(seen) if is_as_planned && seen.tracking == Some(self.direct.tracking(&task)) => {
                return self.leave(&task, seen).await;
            }
            Some(seen) => {
                task.listed = Some(&seen.resource_version);
                if let Some(version) = &seen.version {
                    // Nothing else changes, so the version that last changed it stays (D11).
                    task.manifest = with_version(&self.direct.manifest(&task).await, version).into();
                }
            }
            None => {}
        }
        let at = (task.order.step, task.at);
        // The object that the caller observed is gone if an earlier attempt has deleted it to recreate it.
        if !self.has_deleted(&task)
            && let Err(verdict) = self.direct.bind(&mut task, self.is_touched(at)).await
        {
            return Attempt::ended(verdict);
        }
        self.touch(at, true);
        let mut attempt = self.mark_and_apply(&task).await;
        // Only the tracking annotation had to be written, which a dry run does not count as a change either.
        if is_as_planned
            && let Ok(done) = &mut attempt.result
            && done.change == Change::Configured.into()
            && !done.recreated
        {
            (done.change, done.recorded_use) = (Change::Unchanged.into(), true);
        }
        let is_unchanged = attempt.result.as_ref().is_ok_and(|done| done.change == Change::Unchanged.into());
        if is_unchanged && task.order.attempt == 1 {
            self.touch(at, false);
        }
        attempt
    }

    /// Records whether a step may have changed something in a cluster.
    fn touch(&self, at: (StepIx, ClusterIx), touched: bool) {
        let mut steps = self.touched.lock().expect("nothing panics while it holds the lock");
        if touched {
            steps.insert(at)
        } else {
            steps.remove(&at)
        };
    }

    fn is_touched(&self, at: (StepIx, ClusterIx)) -> bool {
        self.touched.lock().expect("nothing panics while it holds the lock").contains(&at)
    }

    /// Reports whether the object may be left as it is: it is proven to be as planned, and nothing that it depends on
    /// has changed since.
    fn may_leave(&self, task: &Task<'_>, seen: &Seen) -> bool {
        let (order, steps) = (task.order, &self.direct.plan.steps);
        let is_touched =
            |before: StepIx| matches!(steps[before].work, Work::Adapter(_)) || self.is_touched((before, task.at));
        let step = &steps[order.step];
        let is_first = order.attempt == 1 && order.lost_since.is_none();
        let may_skip = !self.direct.plan.options.write_always;
        may_skip && seen.verdict.is_ok() && is_first && step.chart.is_none() && !step.before().any(is_touched)
    }

    /// Leaves an object that is paused or only created, and waits until it is ready if the plan asks for that.
    pub(super) async fn hold(&self, task: &Task<'_>, Held { applied, evidence, warnings, .. }: Held) -> Attempt {
        let result = self.conclude(task, applied, None).await;
        Attempt::new(result.map(|done| Done { evidence, ..done }), 0, warnings)
    }

    /// Leaves the object as it is, and waits until it is ready if the plan asks for that.
    async fn leave(&self, task: &Task<'_>, seen: &Seen) -> Attempt {
        let result = match &seen.definition {
            // The list has shown its conditions, and reading it again would take as long as the list.
            Some(listed) if definition::is_served(task.cluster, listed, task.order.answer_deadline).await => {
                let readiness = self.direct.plan.options.wait_until_ready.then(Ready::served);
                Ok(Done { readiness, ..done(&task.subject, seen.as_applied(), Vec::new()) })
            }
            _ => self.conclude(task, seen.as_applied(), None).await,
        };
        let result = result.map(|done| Done { evidence: Evidence::Listed, ..done });
        Attempt::new(result, 0, Vec::new())
    }
}

/// Returns the manifest with another version of the design.
fn with_version(manifest: &Bytes, version: &str) -> Bytes {
    match serde_json::from_slice::<Value>(manifest) {
        Ok(mut manifest) if !manifest["metadata"]["annotations"][DESIGN_VERSION].is_null() => {
            manifest["metadata"]["annotations"][DESIGN_VERSION] = version.into();
            manifest.to_string().into()
        }
        _ => manifest.clone(),
    }
}
