//! When a run has found each of its objects ready.

use std::{collections::BTreeMap, time::SystemTime};

use parking_lot::Mutex;
use switchyard_proto::v1::{Change, Readiness};
use tokio::time::{Duration, Instant};

use crate::{
    kubernetes::objects::Cluster,
    plan::{ClusterIx, StepIx},
    policy::{readiness::restarts::Waited, resume::ResumeState},
};

/// Looks that are this close together count as one moment: the lists of several kinds are no
/// closer.
const ONE_MOMENT: Duration = Duration::from_secs(1);
/// Time that a kubelet needs to report that a container has ended right after its start.
const TO_REPORT_A_CRASH: Duration = Duration::from_secs(2);
/// Time in which a controller such as Reloader restarts the workloads whose settings have changed,
/// and their new pods show the first trouble.
const TO_RESTART: Duration = Duration::from_secs(3);

/// The objects that were waited for, and whose readiness can still change.
#[derive(Default)]
pub(super) struct ReadyObservations(Mutex<BTreeMap<ClusterIx, BTreeMap<StepIx, ReadyObservation>>>);

#[derive(Clone, Copy)]
pub(super) struct ReadyObservation {
    pub(super) ready: Instant,
    /// When the run has changed the object; `None` if it has not.
    pub(super) changed: Option<Instant>,
    /// When the run has changed a ConfigMap or Secret that the unchanged object uses.
    pub(super) settings_changed: Option<Instant>,
    /// Whether it has a container that is ready as soon as it runs.
    pub(super) lacks_probe: bool,
    /// Whether it has been reported as not ready. If the run has not changed it, a rollback of
    /// other objects may still repair it.
    pub(super) is_reported: bool,
}

impl ReadyObservations {
    /// Returns those of a run's earlier owners.
    pub(super) fn recorded(earlier: &ResumeState) -> Self {
        let observations = Self::default();
        let began = Instant::now().checked_sub(earlier.age(SystemTime::now()).max(ONE_MOMENT));
        let began = began.unwrap_or_else(Instant::now);
        for unit in &earlier.units {
            let step = unit.at.0;
            for (cluster, result) in
                unit.results.iter().filter(|(_, result)| result.readiness() == Readiness::Ready)
            {
                let Some(cluster) = *cluster else { continue };
                // The record does not say when it was ready, so only restarts from now on count as
                // crashes.
                let is_changed = result.change() != Change::Unchanged;
                let ready = if is_changed { Instant::now() } else { began };
                observations.note(
                    (step, cluster),
                    ReadyObservation {
                        changed: is_changed.then_some(began),
                        ..ReadyObservation::at(ready)
                    },
                );
            }
        }
        earlier.readiness_losses.iter().for_each(|(unit, _)| observations.reported(*unit));
        observations.forget_deleted(earlier);
        observations
    }

    /// Forgets the objects that the rollback of an earlier owner has deleted.
    fn forget_deleted(&self, earlier: &ResumeState) {
        for (&step, results) in &earlier.reverted {
            for (target, result) in results {
                if let Some(cluster) = target.cluster()
                    && matches!(result.change(), Change::Removed | Change::Absent)
                {
                    self.forget((step, cluster));
                }
            }
        }
    }

    pub(super) fn note(&self, (step, cluster): (StepIx, ClusterIx), observation: ReadyObservation) {
        self.0.lock().entry(cluster).or_default().insert(step, observation);
    }

    /// Returns when the wait for an object has ended, if it can lose its readiness.
    pub(super) fn wait_ended(&self, (step, cluster): (StepIx, ClusterIx)) -> Option<Instant> {
        Some(self.0.lock().get(&cluster)?.get(&step)?.ready)
    }

    /// Notes that an object has been reported as no longer ready.
    pub(super) fn reported(&self, (step, cluster): (StepIx, ClusterIx)) {
        self.0
            .lock()
            .entry(cluster)
            .or_default()
            .entry(step)
            .and_modify(|observation| observation.is_reported = true);
    }

    /// Forgets an object that is being reverted.
    pub(super) fn forget(&self, (step, cluster): (StepIx, ClusterIx)) {
        self.0.lock().entry(cluster).or_default().remove(&step);
    }

    /// Returns the objects to look at on a cluster.
    pub(super) fn on(
        &self,
        cluster: ClusterIx,
        is_rolled_back: bool,
    ) -> BTreeMap<StepIx, ReadyObservation> {
        let mut observations = self.0.lock().get(&cluster).cloned().unwrap_or_default();
        observations.retain(|_, observation| {
            !observation.is_reported || (is_rolled_back && observation.changed.is_none())
        });
        observations
    }
}

impl ReadyObservation {
    /// Returns the observation of an unchanged object.
    pub(super) fn at(ready: Instant) -> Self {
        Self {
            ready,
            changed: None,
            settings_changed: None,
            lacks_probe: false,
            is_reported: false,
        }
    }

    /// Returns the observation of an object that the run has not waited for. It counts as not ready
    /// until a look shows that it is.
    pub(super) fn pending(now: Instant) -> Self {
        Self { is_reported: true, ..Self::at(now) }
    }

    /// Returns the earliest time at which a look tells more than the wait did.
    pub(super) fn due(&self) -> Instant {
        if self.changed.is_some() && self.lacks_probe {
            self.ready + TO_REPORT_A_CRASH
        } else {
            self.settings_changed.map_or(self.ready, |changed| changed + TO_RESTART)
        }
    }

    /// Reports whether another look would add nothing. The wait for a changed object has not looked
    /// at its pods.
    pub(super) fn is_current(&self) -> bool {
        self.changed.or(self.settings_changed).is_none()
            && !self.is_reported
            && self.ready.elapsed() < ONE_MOMENT
    }

    pub(super) fn waited(&self, cluster: &Cluster) -> Option<Waited> {
        let now = cluster.now();
        let changed = self.changed.or(self.settings_changed)?;
        Some(Waited { changed: now - changed.elapsed(), ready: now - self.ready.elapsed() })
    }
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::TargetResult;

    use super::*;
    use crate::plan::Target;

    #[test]
    fn object_that_an_earlier_owner_has_deleted_is_not_looked_at() {
        let cluster = ClusterIx::from(0);
        let observations = ReadyObservations::default();
        let mut earlier = ResumeState::default();
        for (step, change) in [(0, Change::Removed), (1, Change::Configured), (2, Change::Absent)] {
            let step = StepIx::from(step);
            let result = TargetResult { change: change.into(), ..TargetResult::default() };
            observations.note((step, cluster), ReadyObservation::at(Instant::now()));
            earlier.reverted.insert(step, [(Target::Cluster(cluster), result)].into());
        }

        observations.forget_deleted(&earlier);

        assert_eq!(Vec::from_iter(observations.on(cluster, true).into_keys()), [StepIx::from(1)]);
    }
}
