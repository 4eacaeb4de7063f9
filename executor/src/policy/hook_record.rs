//! The record of a deployment's hooks, which clusters and the checkpoints of rollouts hold.

use serde::{Deserialize, Serialize};

/// What a cluster keeps of a deployment's hooks. This is a stored format, so fields may only be
/// added.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HookRecord {
    /// Whether the deployment has ever succeeded there, or was there before its hooks were
    /// recorded.
    pub(crate) installed: bool,
    /// Whether the last run has not succeeded, or has not ended.
    pub(crate) unfinished: bool,
    /// Digest of the upgrade hooks of the last run that has succeeded.
    pub(crate) digest: String,
    /// Digest of its other objects; empty if it has no hook that depends on their change, or an
    /// earlier release has written this.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) objects: String,
    /// Its hooks for runs that have no manifests: those for rollback, deletion and tests.
    pub(crate) hooks: Vec<HookRecordEntry>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookRecordEntry {
    pub(crate) id: String,
    /// The object as JSON.
    pub(crate) manifest: String,
}
