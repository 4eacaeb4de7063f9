//! What the start of a run has to know of rollouts: whether it is the child of one, and whether one has its deployment.

use std::collections::HashMap;

use bytes::Bytes;
use switchyard_proto::v1::DeploymentState;
use switchyard_service::status::capped;

use super::error::Error;
use crate::{
    kubernetes::locks::MAX_QUOTED,
    policy::deployment::{Deployment, describe},
    store::{self, tasks::Task},
};

/// Labels of a rollout's runs.
pub(super) const ROLLOUT: &str = "switchyard.dev/rollout";
pub(super) const STAGE: &str = "switchyard.dev/stage";

/// A run of a rollout, on one cluster.
#[derive(Clone)]
pub(super) struct Child {
    pub(super) task: Task,
    pub(super) rollout_id: String,
    /// The runs that the cluster's record may name, with an empty id for no record; `None` if it has not been read yet.
    pub(super) known_runs: Option<Vec<String>>,
    /// The checkpoints that it begins with; empty unless it follows an earlier run.
    pub(super) inherited: Vec<Bytes>,
}

impl Child {
    /// Fails if the cluster's record shows a run from outside the rollout.
    pub(super) fn check(&self, record: Option<&Deployment>) -> Result<(), Error> {
        let run = record.map_or("", |it| &it.run);
        let is_own = |it: &Deployment| it.labels.get(ROLLOUT) == Some(&self.rollout_id);
        // An executor can be lost after it has locked the cluster and before it has stored the run.
        let is_unstored = |it: &Deployment| it.state == DeploymentState::Unknown && is_own(it);
        if self.known_runs.as_ref().is_none_or(|all| all.iter().any(|it| it == run)) || record.is_some_and(is_unstored)
        {
            return Ok(());
        }
        Err(Error::Superseded(match run {
            "" => "the deployment was removed there during the rollout".into(),
            _ if record.is_some_and(is_own) => {
                "the rollout has been there under another name; list each API server once in the fleet".into()
            }
            run => format!(
                "run {}, which is not part of the rollout, has worked on the deployment there",
                capped(run, MAX_QUOTED)
            ),
        }))
    }
}

/// Returns what stands for a deployment on an API server. Runs that have either in common work on the same copy of a design.
pub(super) fn places(deployment: &Deployment, server: &str) -> [[u8; 16]; 2] {
    [["default", deployment.default_namespace(), server], ["objects", &deployment.namespace, server]]
        .map(|it| store::digest(&it))
}

/// Fails if an open rollout has the deployment on a cluster. `taken` are the places of such rollouts, with their ids.
pub(super) fn check_free(
    taken: &HashMap<Vec<u8>, String>,
    run: &Deployment,
    cluster: &str,
    server: &str,
) -> Result<(), Error> {
    let Some(id) = places(run, server).iter().find_map(|it| taken.get(&it[..])) else { return Ok(()) };
    Err(Error::InRollout {
        id: id.clone(),
        named: describe(&run.name, &run.instance, &run.design),
        cluster: cluster.into(),
    })
}
