//! A map of values, each written under its own key whenever it changes.

use std::collections::BTreeMap;

/// The values to publish, and those already written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TrackedMap<K, T> {
    pub(super) wanted: BTreeMap<K, T>,
    written: BTreeMap<K, T>,
}

impl<K, T> Default for TrackedMap<K, T> {
    fn default() -> Self {
        Self { wanted: BTreeMap::new(), written: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, T: PartialEq + Clone> TrackedMap<K, T> {
    /// Returns the next changed entry and marks it as written. Its value is `None` if it was removed.
    pub(super) fn next(&mut self) -> Option<(K, Option<T>)> {
        if let Some((key, status)) = self.wanted.iter().find(|(key, status)| self.written.get(*key) != Some(*status)) {
            self.written.insert(key.clone(), status.clone());
            return Some((key.clone(), Some(status.clone())));
        }
        let gone = self.written.keys().find(|key| !self.wanted.contains_key(*key)).cloned()?;
        self.written.remove(&gone);
        Some((gone, None))
    }

    /// Forgets what was written, for a new incarnation.
    pub(super) fn restart(&mut self) {
        self.written.clear();
    }
}
