//! Shared values by key, each dropped with its last user.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

/// Map of shared values that does not keep them alive.
pub struct InUse<K, V> {
    values: Mutex<BTreeMap<K, Weak<V>>>,
}

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        Self { values: Mutex::default() }
    }
}

impl<K: Ord, V> InUse<K, V> {
    /// Returns the value in use for `key`, or a new one. It is dropped with its last user.
    pub fn get(&self, key: K, new: impl FnOnce() -> V) -> Arc<V> {
        let mut values = self.values.lock();
        values.retain(|_, value| value.strong_count() > 0);
        if let Some(value) = values.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        let value = Arc::new(new());
        values.insert(key, Arc::downgrade(&value));
        value
    }

    /// Reports whether a value for `key` is in use.
    pub fn has(&self, key: &K) -> bool {
        self.values.lock().get(key).is_some_and(|value| value.strong_count() > 0)
    }

    /// Returns the number of values in use whose key is `wanted`.
    pub fn count(&self, wanted: impl Fn(&K) -> bool) -> usize {
        self.values
            .lock()
            .iter()
            .filter(|(key, value)| wanted(key) && value.strong_count() > 0)
            .count()
    }

    /// Returns the values in use.
    pub fn all(&self) -> Vec<Arc<V>> {
        self.values.lock().values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the values in use, each with its key.
    pub fn entries(&self) -> Vec<(K, Arc<V>)>
    where
        K: Clone,
    {
        self.values
            .lock()
            .iter()
            .filter_map(|(key, value)| Some((key.clone(), value.upgrade()?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_shared_while_it_is_used_and_made_anew_after_that() {
        let in_use = InUse::default();
        let first = in_use.get("a", || 1);
        assert_eq!((*in_use.get("a", || 2), *in_use.get("b", || 3)), (1, 3));
        assert_eq!((in_use.has(&"a"), in_use.has(&"b"), in_use.count(|_| true)), (true, false, 1));
        drop(first);
        assert_eq!(*in_use.get("a", || 4), 4);
    }
}
