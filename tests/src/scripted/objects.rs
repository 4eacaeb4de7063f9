//! The objects of a scripted cluster, with all their earlier versions.

use std::collections::BTreeMap;

use serde_json::Value;
use tokio::sync::watch;

/// The identity of an object, the same in all versions of its kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ObjectKey {
    /// As in `configmaps` or `deployments.apps`.
    pub(super) resource: String,
    /// Empty for a kind without namespaces.
    pub(super) namespace: String,
    pub(super) name: String,
}

/// One write. Its position in the log, from 1, is the resource version.
pub(super) struct Write {
    pub(super) key: ObjectKey,
    /// The object after the write or, if it was deleted, its last state.
    pub(super) object: Value,
    pub(super) is_deletion: bool,
}

#[derive(Default)]
pub(super) struct Objects {
    log: Vec<Write>,
    /// The positions in the log of each object's writes.
    writes: BTreeMap<ObjectKey, Vec<usize>>,
    written: watch::Sender<()>,
}

impl Objects {
    /// Returns the resource version of the last write.
    pub(super) fn version(&self) -> usize {
        self.log.len()
    }

    pub(super) fn get(&self, key: &ObjectKey) -> Option<&Value> {
        self.get_at(key, self.version())
    }

    /// Returns an object as it was at a resource version.
    pub(super) fn get_at(&self, key: &ObjectKey, version: usize) -> Option<&Value> {
        let position = self.writes.get(key)?.iter().rfind(|position| **position < version)?;
        let write = &self.log[*position];
        if write.is_deletion { None } else { Some(&write.object) }
    }

    /// Returns the objects of a resource at a resource version, ordered by namespace and name.
    pub(super) fn all_at(&self, resource: &str, version: usize) -> Vec<(&ObjectKey, &Value)> {
        let first =
            ObjectKey { resource: resource.into(), namespace: String::new(), name: String::new() };
        let keys = self.writes.range(first..).map(|(key, _)| key);

        keys.take_while(|key| key.resource == resource)
            .filter_map(|key| Some((key, self.get_at(key, version)?)))
            .collect()
    }

    /// Returns the write that followed a resource version.
    pub(super) fn write_after(&self, version: usize) -> Option<&Write> {
        self.log.get(version)
    }

    /// Returns a receiver that is notified of later writes.
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.written.subscribe()
    }

    /// Appends a write, and returns its object with the new resource version.
    pub(super) fn append(&mut self, mut write: Write) -> Value {
        write.object["metadata"]["resourceVersion"] = (self.version() + 1).to_string().into();
        let object = write.object.clone();

        self.writes.entry(write.key.clone()).or_default().push(self.log.len());
        self.log.push(write);
        self.written.send_replace(());
        object
    }
}
