//! The kinds of work that a cluster of a rollout can have.

use switchyard_proto::v1::RolloutClusterState;

/// What a task does on its cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    DryRun,
    Deploy,
    Soak,
    Test,
    /// One more check of a cluster that has passed, before a later stage begins. No state names it.
    Recheck,
    Prune,
    RollBack,
}

impl Purpose {
    /// Returns the work that a cluster in this state has; `None` if the cluster rests.
    pub(crate) fn of(state: RolloutClusterState) -> Option<Self> {
        match state {
            RolloutClusterState::Checking => Some(Self::DryRun),
            RolloutClusterState::Deploying => Some(Self::Deploy),
            RolloutClusterState::Soaking => Some(Self::Soak),
            RolloutClusterState::Testing => Some(Self::Test),
            RolloutClusterState::Pruning => Some(Self::Prune),
            RolloutClusterState::RollingBack => Some(Self::RollBack),
            RolloutClusterState::Unspecified
            | RolloutClusterState::Waiting
            | RolloutClusterState::Deployed
            | RolloutClusterState::Passed
            | RolloutClusterState::Untouched
            | RolloutClusterState::RolledBack
            | RolloutClusterState::NotRolledBack
            | RolloutClusterState::Superseded => None,
        }
    }
}
