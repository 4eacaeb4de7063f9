//! Records the facts that a later list would not show, and restores them for the run's next owner.
//! The numbers in this module are stored in checkpoints.

use std::collections::HashSet;

use switchyard_proto::{
    references::Kind,
    v1::{KeepReason, ObjectRef, SparedObject},
};
use switchyard_service::message::UserMessage;

use super::{
    DependentObject, KeepDecision, Stay,
    state::{DeletionKey, DeletionState},
};
use crate::{
    plan::{ClusterIx, StepIx, Target, UnitOutcome, relations::Name},
    policy::{
        ownership::tracking::address,
        resume::{
            Checkpoint, Recorder, ResumeState,
            checkpoint::{self, Approved, Fact},
        },
    },
};

/// The reasons to stay, indexed by their stored numbers.
const STAYS: [Stay; 7] = [
    Stay::Passed,
    Stay::Failed,
    Stay::Kept,
    Stay::Planned,
    Stay::Withheld,
    Stay::Data,
    Stay::InUse,
];

impl DeletionState {
    /// Restores what earlier owners of the run have found, removed and kept. From now on,
    /// `recorder` records what the present owner does.
    pub(crate) fn resume(&self, earlier: &ResumeState, recorder: Recorder) {
        for (at, state) in self.lock().iter_mut_enumerated() {
            if let Some(uids) = &state.approved {
                let uids = uids.iter().cloned().collect();
                recorder.note(|| Checkpoint::Approved(Approved { cluster: at.0.into(), uids }));
            }
            if let Some(uids) = earlier.approved.get(&at) {
                state.approved = Some(uids.iter().cloned().collect());
            }
            state.spared = spared_on(&self.plan.clusters[at], &earlier.spared);
        }

        for (at, fact) in &earlier.facts {
            let state = &mut self.lock()[*at];
            state.gone.extend(fact.gone.iter().filter_map(DeletionKey::restored));
            state.losses.add(&fact.deleted_data, fact.confirmed_by.as_deref());
            let why = &UserMessage::recorded(&fact.why, &fact.named_options);
            let stay = STAYS.get(fact.stay as usize).copied().unwrap_or(Stay::Kept);
            state.need(
                fact.needed.iter().filter_map(DeletionKey::restored),
                &DependentObject { by: why.clone(), stay },
            );
            if let Some(reason) = fact.hold {
                let reason = KeepReason::try_from(reason).unwrap_or(KeepReason::RunIncomplete);
                state.hold.get_or_insert(KeepDecision::not_attempted(reason, why));
            }
        }

        for (at, listed) in &earlier.listed {
            self.lock()[*at].origins.extend(listed.origins.iter().cloned());
        }

        for unit in &earlier.units {
            let (step, Target::Cluster(at)) = unit.at else { continue };
            if let Some(object) = &unit.own().object
                && self.plan.prunes()
                && !self.plan.undeploys()
            {
                self.applied(at, &object.uid);
            }
            if self.plan.dry_run && !self.plan.compares {
                self.predict(step, at, unit.outcome == UnitOutcome::Failed);
            }
        }

        self.recorder.get_or_init(|| recorder);
    }

    pub(super) fn note_gone(&self, at: ClusterIx, keys: impl Iterator<Item = DeletionKey>) {
        self.note(at, || Fact { gone: keys.map(|key| key.stored()).collect(), ..Fact::default() });
    }

    pub(super) fn note_needed(
        &self,
        at: ClusterIx,
        keys: &[DeletionKey],
        DependentObject { by, stay }: &DependentObject,
    ) {
        let stay = STAYS.iter().position(|listed| listed == stay).unwrap_or_default() as u32;
        self.note(at, || Fact {
            needed: keys.iter().map(DeletionKey::stored).collect(),
            stay,
            why: by.text.clone(),
            named_options: by.options.clone(),
            ..Fact::default()
        });
    }

    pub(super) fn note_losses(
        &self,
        at: ClusterIx,
        objects: &[ObjectRef],
        confirmed_by: Option<&str>,
    ) {
        self.note(at, || Fact {
            deleted_data: objects.to_vec(),
            confirmed_by: confirmed_by.map(String::from),
            ..Fact::default()
        });
    }

    pub(super) fn note_hold(&self, at: ClusterIx, why: &KeepDecision) {
        self.note(at, || Fact {
            hold: Some(why.reason.into()),
            why: why.message.text.clone(),
            named_options: why.message.options.clone(),
            ..Fact::default()
        });
    }

    fn note(&self, at: ClusterIx, fact: impl FnOnce() -> Fact) {
        if let Some(recorder) = self.recorder.get() {
            recorder.note(|| Checkpoint::Fact(Fact { cluster: at.0.into(), ..fact() }));
        }
    }
}

/// Returns the addresses of the spared objects on a cluster. Only the cluster knows whether a kind
/// is namespaced, so each object has an address with its namespace and one without.
fn spared_on(cluster: &str, spared: &[SparedObject]) -> HashSet<String> {
    let here =
        spared.iter().filter(|object| object.cluster.is_empty() || object.cluster == cluster);
    here.flat_map(|object| {
        [object.namespace.as_str(), ""]
            .map(|namespace| address(&object.api_version, &object.kind, namespace, &object.name))
    })
    .collect()
}

impl DeletionKey {
    fn stored(&self) -> checkpoint::CheckpointKey {
        let (kind, name, namespace) = match self.clone() {
            Self::Uid(uid) => (1, uid, None),
            Self::Namespace(name) => (2, name, None),
            Self::Crd(name) => (3, name, None),
            Self::Named(Name { kind: Kind::PersistentVolumeClaim, namespace, name }) => {
                (4, name, Some(namespace))
            }
            Self::Component(id) => (5, id, None),
            Self::DroppedComponent(id) => (6, id, None),
            Self::After(step) => (7, step.0.to_string(), None),
            Self::Named(Name { kind, namespace, name }) => {
                (8, format!("{}/{name}", kind.name()), Some(namespace))
            }
            Self::PodsOf(uid) => (9, uid, None),
            Self::Operators => (10, String::new(), None),
            Self::OwnRights => (11, String::new(), None),
        };
        checkpoint::CheckpointKey { kind, name, namespace: namespace.unwrap_or_default() }
    }

    fn restored(key: &checkpoint::CheckpointKey) -> Option<Self> {
        let name = key.name.clone();
        Some(match key.kind {
            1 => Self::Uid(name),
            2 => Self::Namespace(name),
            3 => Self::Crd(name),
            4 => Self::Named(Name::new(Kind::PersistentVolumeClaim, &key.namespace, &name)),
            5 => Self::Component(name),
            6 => Self::DroppedComponent(name),
            7 => Self::After(StepIx(name.parse().ok()?)),
            8 => name.split_once('/').and_then(|(kind, name)| {
                Some(Self::Named(Name::new(Kind::named(kind)?, &key.namespace, name)))
            })?,
            9 => Self::PodsOf(name),
            10 => Self::Operators,
            11 => Self::OwnRights,
            _ => return None,
        })
    }
}
