//! What going back does to the objects on the clusters of a rollout.

use switchyard_proto::v1::{Change, RolloutCluster, RolloutClusterState, StageState};

use super::{counts::values_by_key, names::object_label, rollout::View, run::Run};

/// The objects of one cluster, each with its kind and name.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reversal {
    pub(crate) reverted: Vec<String>,
    pub(crate) deleted: Vec<String>,
    /// New claims and volumes, which stay if they are bound.
    pub(crate) kept: Vec<String>,
}

impl Reversal {
    /// Returns what reverting `run` does. `run` is the deployment to a cluster, or its dry run.
    pub(crate) fn of(run: &Run<'_>) -> Self {
        let mut reversal = Self::default();
        for result in run.targets.iter().filter(|result| result.hook.is_none()) {
            let Some(object) = &result.object else { continue };
            let is_volume =
                matches!(object.kind.as_str(), "PersistentVolumeClaim" | "PersistentVolume");
            let objects = match result.change() {
                Change::Configured => &mut reversal.reverted,
                Change::Created if is_volume => &mut reversal.kept,
                Change::Created => &mut reversal.deleted,
                Change::Unspecified
                | Change::Unchanged
                | Change::Removed
                | Change::Absent
                | Change::Acknowledged => {
                    continue;
                }
            };
            objects.push(object_label(Some(object)));
        }

        for objects in [&mut reversal.reverted, &mut reversal.deleted, &mut reversal.kept] {
            objects.sort();
        }
        reversal
    }
}

/// Returns the clusters that an abort rolls back, each with the id of the run that shows its
/// changes.
pub(crate) fn runs_to_revert(view: &View) -> Vec<(&RolloutCluster, &str)> {
    // Once all stages have passed, pruning has begun, and nothing is rolled back.
    if view.stages.iter().all(|stage| stage.state() == StageState::Passed) {
        return Vec::new();
    }
    view.clusters.iter().filter_map(|cluster| Some((cluster, run_to_revert(cluster)?))).collect()
}

fn run_to_revert(cluster: &RolloutCluster) -> Option<&str> {
    let purpose = match cluster.state() {
        // The deployment has not ended, so only its dry run shows all changes.
        RolloutClusterState::Deploying => RolloutClusterState::Checking,
        RolloutClusterState::Soaking
        | RolloutClusterState::Testing
        | RolloutClusterState::Passed
        | RolloutClusterState::Deployed
        | RolloutClusterState::RollingBack
        | RolloutClusterState::NotRolledBack => RolloutClusterState::Deploying,
        RolloutClusterState::Unspecified
        | RolloutClusterState::Checking
        | RolloutClusterState::Waiting
        | RolloutClusterState::Pruning
        | RolloutClusterState::RolledBack
        | RolloutClusterState::Untouched
        | RolloutClusterState::Superseded => return None,
    };
    Some(&cluster.runs.iter().rfind(|run| run.purpose() == purpose)?.run_id)
}

/// Returns each reversal that changes something once, with the names of its clusters.
pub(crate) fn grouped(by_cluster: Vec<(Reversal, String)>) -> Vec<(Reversal, Vec<String>)> {
    let mut groups = values_by_key(by_cluster);
    groups.remove(&Reversal::default());
    groups.into_iter().collect()
}
