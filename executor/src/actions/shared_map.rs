//! Maps whose values are shared by the concurrent attempts of a run.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

/// A map whose values can be used without holding its lock.
pub(super) type SharedMap<K, V> = Mutex<BTreeMap<K, Arc<V>>>;

/// Returns the value for a key. The first call for that key creates the value.
pub(super) fn entry<K: Ord, V: Default>(map: &SharedMap<K, V>, key: K) -> Arc<V> {
    map.lock().entry(key).or_default().clone()
}
