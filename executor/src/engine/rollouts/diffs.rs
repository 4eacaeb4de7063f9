//! Finds the dry runs that have the diffs of a stage, for a caller who may read them.

use std::collections::HashMap;

use switchyard_proto::v1::{self, StageState};
use switchyard_service::{
    auth::{Identity, Permission, Verb},
    rollout::stage_name,
};

use super::Rollouts;
use crate::{
    engine::{callers, error::Error},
    rollout::{Machine, state::only},
};

/// The distinct diffs of a stage at one moment.
pub(crate) struct StageDiffs {
    /// In the order of their first clusters.
    pub(crate) diffs: Vec<SharedDiff>,
    /// The permissions that allow the caller to read them.
    pub(crate) permissions: Vec<Permission>,
}

/// A diff, with the clusters that have it.
pub(crate) struct SharedDiff {
    pub(crate) first_message: v1::GetStageDiffResponse,
    /// The last dry run on the first of the clusters.
    pub(crate) run_id: String,
}

impl Rollouts {
    /// Returns `None` if the rollout has no such stage.
    pub(crate) async fn diffs(
        &self,
        caller: Option<&Identity>,
        request: &v1::GetStageDiffRequest,
    ) -> Result<Option<StageDiffs>, Error> {
        let (rollout, sight) = self.read(caller, &request.rollout_id).await?;
        let setup = rollout.setup().await?;

        // The digest and the runs come from one state, so that the digest approves what is shown.
        let log = rollout.current().await?;
        let machine = &log.machine;
        let Some(stage) =
            machine.stages.iter().position(|stage| stage_name(stage) == request.stage)
        else {
            return Ok(None);
        };
        let diffs = distinct(machine, stage);
        let origin = setup.origin_of(machine.members(only(stage)));
        drop(log);

        // The approver of another stage may read the rollout, but not these runs.
        let mut permissions = origin.needs(callers::name(caller), Verb::Get);
        self.engine.callers.require(caller, &permissions).await?;
        permissions.extend(sight.permissions);
        permissions.sort();
        permissions.dedup();
        Ok(Some(StageDiffs { diffs, permissions }))
    }
}

fn distinct(machine: &Machine, stage: usize) -> Vec<SharedDiff> {
    let waits = machine.stages[stage].state() == StageState::AwaitingApproval;
    let digest = if waits { machine.stages[stage].digest.as_str() } else { "" };
    let members = &machine.clusters[machine.members(only(stage))];

    let mut diffs = Vec::new();
    let mut positions = HashMap::new();
    for cluster in members.iter().filter(|cluster| !cluster.shown.diff_id.is_empty()) {
        let position = *positions.entry(&cluster.shown.diff_id).or_insert(diffs.len());
        if position == diffs.len() {
            let first_message = v1::GetStageDiffResponse {
                diff_id: cluster.shown.diff_id.clone(),
                digest: digest.to_owned(),
                ..Default::default()
            };
            diffs.push(SharedDiff { first_message, run_id: cluster.last_dry_run.clone() });
        }
        diffs[position].first_message.clusters.push(cluster.shown.name.clone());
    }
    diffs
}
