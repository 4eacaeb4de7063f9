//! What the command and the executor both say of a rollout: what holds it up, how a person goes on,
//! and what its runs are for.

use switchyard_proto::v1::{RolloutCluster, RolloutClusterState, RolloutStage, StageState};

/// Label of a rollout's runs, with the id of the rollout.
pub const ROLLOUT_LABEL: &str = "switchyard.dev/rollout";
/// Label of a rollout's runs, with their [`purpose_name`].
pub const PURPOSE_LABEL: &str = "switchyard.dev/purpose";

/// Why a rollout is paused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    /// Clusters could not be judged, and none has failed.
    Unknown,
    /// A stage has failed, or a cluster could not go back.
    Failure,
    /// A person has asked for it, or has to look at something.
    Other,
}

impl Pause {
    /// Returns the reason of a paused rollout with these stages and clusters.
    pub fn of(stages: &[RolloutStage], clusters: &[RolloutCluster]) -> Self {
        let is_held = |stage: &RolloutStage| {
            stage.state() == StageState::Failed && is_unknown(stage, clusters)
        };
        if stages.iter().any(is_held) && !has_stuck_cluster(clusters) {
            Self::Unknown
        } else if has_failed(stages, clusters) {
            Self::Failure
        } else {
            Self::Other
        }
    }

    /// Returns the commands from which a person can choose.
    pub fn commands(self, id: &str) -> Vec<String> {
        let resume = command("resume", id);
        let abort = command("abort", id);
        match self {
            Self::Unknown => vec![resume.clone(), format!("{resume} --skip"), abort],
            Self::Failure => vec![format!("{resume} --retry"), format!("{resume} --skip"), abort],
            Self::Other => vec![resume, abort],
        }
    }
}

/// Returns a command line such as `switchyard rollout approve 3f2a91c0`.
pub fn command(subcommand: &str, id: &str) -> String {
    format!("switchyard rollout {subcommand} {id:.8}")
}

/// Returns the name that the fleet gives the stage.
pub fn stage_name(stage: &RolloutStage) -> &str {
    stage.settings.as_ref().map_or("", |settings| &settings.name)
}

/// Returns the word for the work that a cluster in this state has, such as `prune`; empty if the
/// cluster rests.
pub fn purpose_name(state: RolloutClusterState) -> &'static str {
    match state {
        RolloutClusterState::Checking => "dry run",
        RolloutClusterState::Deploying => "deploy",
        RolloutClusterState::Soaking => "soak",
        RolloutClusterState::Testing => "test",
        RolloutClusterState::Pruning => "prune",
        RolloutClusterState::RollingBack => "rollback",
        RolloutClusterState::Unspecified
        | RolloutClusterState::Waiting
        | RolloutClusterState::Deployed
        | RolloutClusterState::Passed
        | RolloutClusterState::Untouched
        | RolloutClusterState::RolledBack
        | RolloutClusterState::NotRolledBack
        | RolloutClusterState::Superseded => "",
    }
}

/// Reports whether a stage has failed, or an abort has not got a cluster back.
pub fn has_failed(stages: &[RolloutStage], clusters: &[RolloutCluster]) -> bool {
    let has_stage = |state| stages.iter().any(|stage| stage.state() == state);
    has_stage(StageState::Failed) || (has_stage(StageState::Stopped) && has_stuck_cluster(clusters))
}

/// Reports whether all clusters of a stage that count as failed are only unknown.
pub fn is_unknown(stage: &RolloutStage, clusters: &[RolloutCluster]) -> bool {
    let counts = |cluster: &&RolloutCluster| {
        cluster.stage == stage_name(stage) && cluster.failed && !cluster.skipped
    };
    let failed: Vec<_> = clusters.iter().filter(counts).collect();
    !failed.is_empty() && failed.iter().all(|cluster| cluster.unknown)
}

/// Reports whether the rollback of a cluster has failed.
pub fn has_stuck_cluster(clusters: &[RolloutCluster]) -> bool {
    clusters.iter().any(|cluster| cluster.state() == RolloutClusterState::NotRolledBack)
}
