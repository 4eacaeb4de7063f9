//! The data that a run has deleted. A deletion is recorded as unconfirmed while its result is not
//! known, so that the summary neither hides a loss nor claims one that did not happen.

use std::collections::BTreeMap;

use switchyard_proto::v1::{DeletedData, ObjectRef};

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

    /// Returns the unconfirmed losses that the removal of the object `uid` confirms.
    pub(super) fn confirmed_by(&self, uid: &str) -> Vec<ObjectRef> {
        let losses = self.0.values().filter(|loss| loss.confirmed_by.as_deref() == Some(uid));
        losses.map(|loss| loss.object.clone()).collect()
    }

    pub(super) fn reported(&self, cluster: &str) -> impl Iterator<Item = DeletedData> {
        self.0.values().map(move |loss| DeletedData {
            cluster: cluster.to_owned(),
            object: Some(loss.object.clone()),
            unconfirmed: loss.confirmed_by.is_some(),
        })
    }
}
