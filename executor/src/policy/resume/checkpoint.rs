//! Checkpoints: what a successor needs to know of a run beside its events.
//!
//! This is a stored format, which other versions of the executor read. Tags keep their meaning, and
//! are only added. Steps and clusters are named by their positions in the plan.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::{Message, Oneof};
use switchyard_proto::v1;

use crate::{
    plan::{StepIx, Target},
    policy::responses::{Failure, Reason},
};

#[derive(Clone, Message)]
pub(super) struct Envelope {
    #[prost(
        oneof = "Checkpoint",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26"
    )]
    checkpoint: Option<Checkpoint>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Checkpoint {
    /// No cluster had a Lease of the design.
    #[prost(message, tag = "1")]
    FirstRun(()),
    #[prost(message, tag = "2")]
    Stopped(Stopped),
    #[prost(message, tag = "3")]
    Charts(ChartsCheckpoint),
    /// Committed before an adapter is called.
    #[prost(message, tag = "4")]
    Call(AdapterCallCheckpoint),
    /// The adapter of this step did not act on the call.
    #[prost(uint32, tag = "5")]
    NotCalled(u32),
    #[prost(message, tag = "6")]
    Called(Called),
    /// Committed before an object is written, if the run may be rolled back.
    #[prost(message, tag = "7")]
    Former(SnapshotCheckpoint),
    /// A rollback has to revert this unit.
    #[prost(message, tag = "8")]
    Changed(CheckpointUnit),
    /// Committed before a rollback begins. The number is the step that has caused the rollback.
    #[prost(uint32, tag = "9")]
    RollingBack(u32),
    #[prost(message, tag = "10")]
    Fact(Fact),
    /// Committed before an undeploy deletes anything on a cluster.
    #[prost(message, tag = "11")]
    Listed(InventoryCheckpoint),
    /// Committed before these left-overs are deleted.
    #[prost(message, tag = "12")]
    Pruning(Pruning),
    /// All left-overs have been reported.
    #[prost(message, tag = "13")]
    Searched(Searched),
    /// Committed with the first event, for each object that the caller has observed.
    #[prost(message, tag = "14")]
    Expected(ExpectationCheckpoint),
    /// Committed before anything is written on a cluster, if the plan has hooks.
    #[prost(message, tag = "15")]
    Hooks(HooksCheckpoint),
    /// Committed when a hook has succeeded, before its object may be deleted.
    #[prost(message, tag = "16")]
    HookDone(HookDone),
    /// First checkpoint of a rollout's run: the cluster's record of the deployment as JSON, or
    /// `null`.
    #[prost(string, tag = "17")]
    OfRollout(String),
    /// The cluster's record of the hooks as JSON, or `null`, committed before a rollout's run
    /// changes that record. May hold secrets.
    #[prost(string, tag = "18")]
    FormerHooks(String),
    /// An event of the earlier run that this run prunes after, or rolls back.
    #[prost(bytes, tag = "19")]
    Inherited(Bytes),
    /// Why the inherited steps are rolled back.
    #[prost(string, tag = "20")]
    Reverts(String),
    /// Only in stored runs of 8315666e and earlier releases. It is ignored, because every rollback
    /// keeps data.
    #[prost(message, tag = "21")]
    KeepsClaims(()),
    /// Committed with the first event, for each cluster, if the run may delete and is held to a
    /// preview.
    #[prost(message, tag = "22")]
    Approved(Approved),
    /// A left-over that the run must not delete. Its namespace is filled in.
    #[prost(message, tag = "23")]
    Spared(v1::SparedObject),
    /// A cluster's record of the deployment when a revertible run began.
    #[prost(message, tag = "24")]
    RecordBefore(ClusterRecord),
    /// A cluster's record of the hooks, committed before a revertible run changes it. May hold
    /// secrets.
    #[prost(message, tag = "25")]
    HooksBefore(ClusterRecord),
    /// The run follows up an earlier one for a caller.
    #[prost(message, tag = "26")]
    FollowsUp(()),
}

/// The objects on a cluster whose deletion a preview has shown.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Approved {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    #[prost(string, repeated, tag = "2")]
    pub(crate) uids: Vec<String>,
}

/// Something that a cluster has recorded.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ClusterRecord {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    /// The record as JSON, or `null`.
    #[prost(string, tag = "2")]
    pub(crate) json: String,
}

/// Which hooks run on a cluster. [`hooks`](crate::policy::hooks) defines the numbers in it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HooksCheckpoint {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    #[prost(int32, tag = "2")]
    pub(crate) trigger: i32,
    #[prost(int32, tag = "3")]
    pub(crate) cause: i32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct HookDone {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    /// The run, the event and the hook, as on its object.
    #[prost(string, tag = "2")]
    pub(crate) run: String,
    #[prost(message, required, tag = "3")]
    pub(crate) object: v1::ObjectRef,
    /// Whether the object is to be deleted after the other hooks of the event.
    #[prost(bool, tag = "4")]
    pub(crate) is_temporary: bool,
    /// Whether the deletion waits until the hooks of all events have ended.
    #[prost(bool, tag = "5")]
    pub(crate) lasts_for_the_run: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CheckpointUnit {
    #[prost(uint32, tag = "1")]
    pub(crate) step: u32,
    /// `None` for the step's adapter.
    #[prost(uint32, optional, tag = "2")]
    pub(crate) cluster: Option<u32>,
}

/// A cancel. A stop because of a failure follows from the results.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Stopped {
    #[prost(enumeration = "v1::CancelledBy", tag = "1")]
    pub(crate) by: i32,
    #[prost(string, tag = "2")]
    pub(crate) reason: String,
    /// Sequence number of the last event before the cancel.
    #[prost(uint64, tag = "3")]
    pub(crate) after: u64,
    #[prost(bool, tag = "4")]
    pub(crate) by_first_owner: bool,
}

/// Results for the charts of a unit.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChartsCheckpoint {
    #[prost(message, required, tag = "1")]
    pub(crate) unit: CheckpointUnit,
    #[prost(message, repeated, tag = "2")]
    pub(crate) results: Vec<v1::PrerequisiteResult>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AdapterCallCheckpoint {
    #[prost(uint32, tag = "1")]
    pub(crate) step: u32,
    /// The clusters that the adapter is called for.
    #[prost(message, repeated, tag = "2")]
    pub(crate) clusters: Vec<BeforeCall>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct BeforeCall {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    /// Empty if no object was found.
    #[prost(string, tag = "2")]
    pub(crate) uid: String,
    #[prost(string, tag = "3")]
    pub(crate) resource_version: String,
    /// Set if the object becomes the design's: the design that it belonged to, or empty if none.
    #[prost(string, optional, tag = "4")]
    pub(crate) taken_from: Option<String>,
}

/// The result of an adapter and the results of its clusters. They are stored together, because only
/// some of their events may get committed.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Called {
    #[prost(uint32, tag = "1")]
    pub(crate) step: u32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) results: Vec<v1::TargetResult>,
}

/// An object before the run's first write to it. May hold secrets.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotCheckpoint {
    #[prost(message, required, tag = "1")]
    pub(crate) unit: CheckpointUnit,
    /// The object as JSON; `None` if it did not exist.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) object: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(crate) in_planned_version: Option<Bytes>,
}

/// Something that later deletions depend on. [`deletion`](crate::policy::deletion) defines the
/// numbers in it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Fact {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) gone: Vec<CheckpointKey>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) needed: Vec<CheckpointKey>,
    /// Why the object that needs the keys in `needed` stays.
    #[prost(uint32, tag = "4")]
    pub(crate) stay: u32,
    /// A `KeepReason`, if nothing more is pruned on the cluster.
    #[prost(int32, optional, tag = "5")]
    pub(crate) hold: Option<i32>,
    /// The message for `needed` or `hold`.
    #[prost(string, tag = "6")]
    pub(crate) why: String,
    #[prost(message, repeated, tag = "9")]
    pub(crate) named_options: Vec<v1::NamedOption>,
    /// The objects whose data was deleted.
    #[prost(message, repeated, tag = "7")]
    pub(crate) deleted_data: Vec<v1::ObjectRef>,
    /// Set if `deleted_data` is unconfirmed: the uid of the object whose removal would confirm it,
    /// or an empty string.
    #[prost(string, optional, tag = "8")]
    pub(crate) confirmed_by: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CheckpointKey {
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) namespace: String,
}

/// The plan's objects on a cluster before the run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct InventoryCheckpoint {
    #[prost(uint32, tag = "1")]
    pub(crate) cluster: u32,
    #[prost(string, repeated, tag = "2")]
    pub(crate) origins: Vec<String>,
    /// The uids of the objects by step; only in an undeploy.
    #[prost(btree_map = "uint32, string", tag = "3")]
    pub(crate) uids: std::collections::BTreeMap<u32, String>,
    /// Whether a step without a uid had no object.
    #[prost(bool, tag = "4")]
    pub(crate) is_complete: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pruning {
    /// The left-overs, without outcomes.
    #[prost(message, repeated, tag = "1")]
    pub(crate) objects: Vec<v1::LeftOver>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Searched {
    /// Whether there was a search.
    #[prost(bool, tag = "1")]
    pub(crate) is_done: bool,
    #[prost(string, repeated, tag = "2")]
    pub(crate) warnings: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) named_options: Vec<v1::NamedOption>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExpectationCheckpoint {
    #[prost(uint32, tag = "1")]
    pub(crate) step: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) cluster: u32,
    /// `None` if the object did not exist.
    #[prost(string, optional, tag = "3")]
    pub(crate) uid: Option<String>,
}

impl CheckpointUnit {
    pub(crate) fn new(step: StepIx, target: Target) -> Self {
        Self { step: step.0, cluster: target.cluster().map(|cluster| cluster.0.into()) }
    }
}

/// Stores checkpoints in order with the run's events.
pub(crate) trait Sink: Send + Sync {
    fn note(&self, checkpoint: Bytes);
    /// Reports whether the checkpoint and all before it are committed.
    fn commit(&self, checkpoint: Bytes) -> BoxFuture<'_, bool>;
}

/// Records the checkpoints of a run. The default is for a run without a store, and does not even
/// build the checkpoints.
#[derive(Clone, Default)]
pub(crate) struct Recorder(pub(crate) Option<Arc<dyn Sink>>);

impl Recorder {
    /// Records a checkpoint, which is committed with or before all later events.
    pub(crate) fn note(&self, checkpoint: impl FnOnce() -> Checkpoint) {
        if let Some(sink) = &self.0 {
            sink.note(encoded(checkpoint()));
        }
    }

    /// Waits until a checkpoint is committed. If the commit fails, the action that the checkpoint
    /// announces must not be carried out.
    pub(crate) async fn commit(
        &self,
        checkpoint: impl FnOnce() -> Checkpoint,
    ) -> Result<(), Failure> {
        let Some(sink) = &self.0 else { return Ok(()) };
        let text = "not attempted: the executor can no longer record the run in its store";
        sink.commit(encoded(checkpoint()))
            .await
            .then_some(())
            .ok_or_else(|| Failure::new(Reason::Cancelled, text))
    }
}

pub(super) fn decoded(bytes: &Bytes) -> Option<Checkpoint> {
    Envelope::decode(bytes.clone()).ok()?.checkpoint
}

pub(super) fn encoded(checkpoint: Checkpoint) -> Bytes {
    Envelope { checkpoint: Some(checkpoint) }.encode_to_vec().into()
}
