//! A list of hosts sorted by id, optimised for lookups in that order.
//!
//! Each turn visits hundreds of hosts in the same order, several times a second. So a lookup first tries the entry
//! after the previous one and compares only the ids' pointers. It falls back to binary search.

use std::sync::Arc;

use crate::core::name::HostId;

/// A list of hosts in order of id.
#[derive(Debug)]
pub(super) struct HostList<T> {
    all: Vec<(HostId, T)>,
    /// The index after the last one visited.
    next: usize,
}

/// The result of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostIndex {
    /// The host's index.
    At(usize),
    /// The index at which to insert it.
    Missing(usize),
}

impl<T> Default for HostList<T> {
    fn default() -> Self {
        Self { all: Vec::new(), next: 0 }
    }
}

impl<T> HostList<T> {
    /// Looks a host up, trying the expected index first.
    pub(super) fn find(&self, id: &Arc<str>) -> HostIndex {
        match self.all.get(self.next) {
            Some((host, _)) if host.shares(id) => HostIndex::At(self.next),
            _ => self.search(id),
        }
    }

    /// Returns the entry that [`HostList::find`] found, and expects its successor next.
    pub(super) fn visit(&mut self, index: usize) -> &mut (HostId, T) {
        self.next = index + 1;
        &mut self.all[index]
    }

    /// Inserts a host at the index that [`HostList::find`] returned.
    pub(super) fn insert(&mut self, index: usize, id: HostId, new: T) {
        self.all.insert(index, (id, new));
    }

    pub(super) fn get(&self, id: &HostId) -> Option<&T> {
        match self.search(id.as_str()) {
            HostIndex::At(index) => Some(&self.all[index].1),
            HostIndex::Missing(_) => None,
        }
    }

    pub(super) fn get_mut(&mut self, id: &HostId) -> Option<&mut T> {
        match self.search(id.as_str()) {
            HostIndex::At(index) => Some(&mut self.all[index].1),
            HostIndex::Missing(_) => None,
        }
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, (HostId, T)> {
        self.all.iter()
    }

    /// Keeps the hosts for which `stays` is true, and expects the first one next.
    pub(super) fn retain(&mut self, mut stays: impl FnMut(&HostId, &mut T) -> bool) {
        self.all.retain_mut(|(host, known)| stays(host, known));
        self.next = 0;
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    fn search(&self, id: &str) -> HostIndex {
        let index = self.all.binary_search_by(|(host, _)| host.as_str().cmp(id));
        index.map_or_else(HostIndex::Missing, HostIndex::At)
    }
}
