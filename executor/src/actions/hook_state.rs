//! What a run remembers of its hooks.

use std::sync::OnceLock;

use parking_lot::Mutex;
use switchyard_proto::v1::ObjectRef;
use tokio::sync::OnceCell;

use super::namespaces::Namespaces;
use crate::{
    plan::{ClusterIx, Clusters, Plan, StepIx},
    policy::{
        hooks::{HookDecision, HookRecord},
        responses::Failure,
        resume::{ResumeState, checkpoint::HookDone},
    },
};

/// What a run knows of its hooks.
pub(super) struct HookState {
    pub(super) clusters: Clusters<ClusterHookState>,
    pub(super) namespaces: Namespaces,
}

#[derive(Default)]
pub(super) struct ClusterHookState {
    /// Whether the cluster's design has steps that are hooks.
    pub(super) has_steps: bool,
    /// The namespace that the plan has for the record.
    pub(super) home: OnceLock<Option<String>>,
    /// The record that the run's success would leave.
    pub(super) planned: OnceLock<HookRecord>,
    /// The record as the run has found it.
    pub(super) stored: OnceCell<StoredHookRecord>,
    pub(super) decision: OnceCell<HookDecision>,
    /// Set once the record says that a run is under way.
    pub(super) announced: OnceCell<()>,
    /// Objects of hooks that are to be deleted, and when.
    pub(super) temporary: Mutex<Vec<(ObjectRef, EndOf)>>,
    /// The first object that the last look before the post hooks has found not ready any more.
    pub(super) first_no_longer_ready: OnceCell<Option<StepIx>>,
    /// Why the cluster is not rolled back: a hook before that has failed.
    pub(super) not_to_revert: OnceLock<Failure>,
}

/// When the object of a hook is deleted. Helm does it after the other hooks of the event, Argo CD
/// after those of all events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EndOf {
    Event,
    Run,
}

impl EndOf {
    pub(super) fn of(done: &HookDone) -> Self {
        if done.lasts_for_the_run { Self::Run } else { Self::Event }
    }
}

pub(super) enum StoredHookRecord {
    Absent,
    There(HookRecord),
    /// The credentials may not read it.
    Forbidden,
}

impl StoredHookRecord {
    pub(super) fn record(&self) -> Option<&HookRecord> {
        if let Self::There(record) = self { Some(record) } else { None }
    }
}

impl HookState {
    pub(super) fn new(plan: &Plan) -> Self {
        let has_steps = plan.by_design(|at| plan.hooks_of(at).next().is_some());
        Self {
            clusters: has_steps
                .into_iter()
                .map(|has_steps| ClusterHookState { has_steps, ..ClusterHookState::default() })
                .collect(),
            namespaces: Namespaces::default(),
        }
    }

    /// Continues from what earlier owners of the run have decided and done.
    pub(super) fn resume(&mut self, earlier: &ResumeState) {
        for (&at, hooks) in &earlier.hooks {
            let decision = hooks.trigger.try_into().ok().zip(hooks.cause.try_into().ok());
            let decision = decision.map(|(trigger, cause)| HookDecision { trigger, cause });
            self.clusters[at].decision = OnceCell::new_with(decision);
        }

        // By now the cluster has the record of the version that is rolled back.
        if earlier.reverts.is_some() {
            for (&at, former) in &earlier.former_hooks {
                let stored =
                    former.clone().map_or(StoredHookRecord::Absent, StoredHookRecord::There);
                self.clusters[at].stored = stored.into();
                self.clusters[at].announced = ().into();
            }
        }

        for (at, done) in earlier.hooks_done.iter().filter(|(_, done)| done.is_temporary) {
            let temporary = self.clusters[*at].temporary.get_mut();
            temporary.push((done.object.clone(), EndOf::of(done)));
        }
    }

    pub(super) fn not_to_revert(&self, at: ClusterIx) -> Option<&Failure> {
        self.clusters[at].not_to_revert.get()
    }
}
