//! What the start of a run has to know if it is the child of a rollout.

use bytes::Bytes;
use switchyard_proto::v1::DeploymentState;
use switchyard_service::{rollout::ROLLOUT_LABEL, status::capped};

use super::error::Error;
use crate::{
    kubernetes::locks::{Lookup, MAX_QUOTED},
    policy::deployment::Deployment,
    store::tasks::StoredTask,
};

/// Label of a rollout's runs, with the name of their stage.
pub(super) const STAGE: &str = "switchyard.dev/stage";
/// Label of a run whose revision is not good before the cluster has passed its soak or its tests. A
/// label outlasts a takeover.
pub(super) const FOLLOWED_BY: &str = "switchyard.dev/followed-by";

/// A run of a rollout, on one cluster.
pub(super) struct Child {
    pub(super) task: StoredTask,
    pub(super) rollout_id: String,
    /// The runs that the cluster's record may name, with an empty id for no record; `None` if the
    /// record has not been read yet.
    pub(super) known_runs: Option<Vec<String>>,
    /// The checkpoints that the run begins with; empty unless it goes on from an earlier run.
    pub(super) inherited: Vec<Bytes>,
    /// Whether the run [extends](super::reservations::extend) the rollout's reservation to all
    /// callers.
    pub(super) reserves: bool,
}

impl Child {
    /// Does the same as [`check`](Self::check) for a record that was read without a lock, and
    /// returns it.
    pub(super) fn check_lookup(
        &self,
        cluster: &str,
        lookup: Lookup,
    ) -> Result<Option<Deployment>, Error> {
        match lookup {
            Lookup::Found(record) => self.check(Some(&record)).map(|()| Some(*record)),
            Lookup::Absent => self.check(None).map(|()| None),
            // A right that was lost must not look like an undeploy, which would take the rollout
            // back.
            Lookup::Forbidden if self.check(None).is_err() => {
                Err(Error::unusable(cluster, "the credentials may no longer read its Lease"))
            }
            Lookup::Forbidden => Ok(None),
        }
    }

    /// Fails if the cluster's record shows a run from outside the rollout.
    pub(super) fn check(&self, record: Option<&Deployment>) -> Result<(), Error> {
        let Some(known_runs) = &self.known_runs else { return Ok(()) };
        let run = record.map_or("", |record| &record.run);
        let is_of_rollout =
            record.is_some_and(|record| record.labels.get(ROLLOUT_LABEL) == Some(&self.rollout_id));
        // An executor can be lost after it has locked the cluster and before it has stored the run.
        // The rollout then does not know its own run.
        let is_unstored =
            is_of_rollout && record.is_some_and(|record| record.state == DeploymentState::Unknown);
        if is_unstored || known_runs.iter().any(|known| known == run) {
            return Ok(());
        }
        Err(if run.is_empty() {
            Error::Superseded("the deployment was removed there during the rollout".into())
        } else if is_of_rollout {
            Error::UnknownOwnRun
        } else {
            let run = capped(run, MAX_QUOTED);
            Error::Superseded(format!(
                "run {run}, which is not part of the rollout, has worked on the deployment there"
            ))
        })
    }
}
