//! The data that a run has deleted. A deletion is recorded as unconfirmed while its result is not
//! known, so that the summary neither hides a loss nor claims one that did not happen.

use std::collections::BTreeMap;

use switchyard_proto::v1::{DeletedData, ObjectRef};

use super::state::DeletionState;
use crate::{plan::target::ClusterIx, policy::resume::checkpoint::Fact};

/// The losses on one cluster, by kind, namespace and name.
#[derive(Default)]
pub(super) struct Losses(BTreeMap<[String; 3], Loss>);

struct Loss {
    object: ObjectRef,
    /// Set while the loss is unconfirmed: the uid of the object whose removal would confirm it. It
    /// is empty if there is no such object.
    confirmed_by: Option<String>,
}

impl Losses {
    /// A loss that is confirmed stays confirmed.
    pub(super) fn add(&mut self, objects: &[ObjectRef], confirmed_by: Option<&str>) {
        for object in objects {
            let key = [&object.kind, &object.namespace, &object.name].map(String::clone);
            if self.0.get(&key).is_none_or(|known| known.confirmed_by.is_some()) {
                let confirmed_by = confirmed_by.map(String::from);
                self.0.insert(key, Loss { object: object.clone(), confirmed_by });
            }
        }
    }

    fn confirmed_by(&self, uid: &str) -> Vec<ObjectRef> {
        let losses = self.0.values().filter(|loss| loss.confirmed_by.as_deref() == Some(uid));
        losses.map(|loss| loss.object.clone()).collect()
    }
}

impl DeletionState {
    /// Records that the data of these objects is deleted.
    pub(crate) fn deletes_data(&self, at: ClusterIx, objects: &[ObjectRef]) {
        self.add_losses(at, objects, None);
    }

    /// Records that the data of these objects may be deleted. If it goes with one object, `owner`
    /// is that object's uid, and its removal confirms the loss. A dry run predicts the loss.
    pub(crate) fn may_delete_data(
        &self,
        at: ClusterIx,
        objects: &[ObjectRef],
        owner: Option<&str>,
    ) {
        match self.only_predicts() {
            true => self.deletes_data(at, objects),
            false => self.add_losses(at, objects, Some(owner.unwrap_or_default())),
        }
    }

    /// Confirms the loss of the data that goes with the removed object `uid`.
    pub(crate) fn confirm_losses(&self, at: ClusterIx, uid: &str) {
        if !uid.is_empty() {
            let objects = self.lock()[at].losses.confirmed_by(uid);
            self.deletes_data(at, &objects);
        }
    }

    /// Returns the objects whose data was or may have been deleted, on all clusters.
    pub(crate) fn deleted_data(&self) -> Vec<DeletedData> {
        let mut all = Vec::new();
        for (state, cluster) in self.lock().iter().zip(&self.plan.clusters) {
            all.extend(state.losses.0.values().map(|loss| DeletedData {
                cluster: cluster.clone(),
                object: Some(loss.object.clone()),
                unconfirmed: loss.confirmed_by.is_some(),
            }));
        }
        all
    }

    fn add_losses(&self, at: ClusterIx, objects: &[ObjectRef], confirmed_by: Option<&str>) {
        if objects.is_empty() {
            return;
        }

        self.lock()[at].losses.add(objects, confirmed_by);
        self.note(at, || Fact {
            deleted_data: objects.to_vec(),
            confirmed_by: confirmed_by.map(String::from),
            ..Fact::default()
        });
    }
}
