//! The kinds of work that a cluster of a rollout can have.

use switchyard_proto::v1::RolloutClusterState as State;

/// What a task does on its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    pub(crate) fn of(state: State) -> Option<Self> {
        match state {
            State::Checking => Some(Self::DryRun),
            State::Deploying => Some(Self::Deploy),
            State::Soaking => Some(Self::Soak),
            State::Testing => Some(Self::Test),
            State::Pruning => Some(Self::Prune),
            State::RollingBack => Some(Self::RollBack),
            State::Unspecified
            | State::Waiting
            | State::Deployed
            | State::Passed
            | State::Untouched
            | State::RolledBack
            | State::NotRolledBack
            | State::Superseded => None,
        }
    }
}
