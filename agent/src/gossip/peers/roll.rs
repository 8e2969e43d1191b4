//! Everybody known, in order of id, made to be called over.
//!
//! At every turn everybody is met in the same order: hundreds of names, several times a second. So somebody is looked for
//! after the one before, and known by the letters it shares with us: no name is read. Anybody else is searched for.

use std::sync::Arc;

use crate::core::name::HostId;

/// A list of hosts in order of id.
#[derive(Debug)]
pub(super) struct Roll<T> {
    all: Vec<(HostId, T)>,
    /// After the one that was met last.
    next: usize,
}

/// Where somebody is, or belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// Here.
    At(usize),
    /// Not known; here in order.
    Missing(usize),
}

impl<T> Default for Roll<T> {
    fn default() -> Self {
        Self { all: Vec::new(), next: 0 }
    }
}

impl<T> Roll<T> {
    /// Looks for somebody, where he is expected first.
    pub(super) fn find(&self, id: &Arc<str>) -> Found {
        match self.all.get(self.next) {
            Some((host, _)) if host.shares(id) => Found::At(self.next),
            _ => self.search(id),
        }
    }

    /// Whom [`Roll::find`] found there; the one after him is expected next.
    pub(super) fn meet(&mut self, place: usize) -> &mut (HostId, T) {
        self.next = place + 1;
        &mut self.all[place]
    }

    /// Adds somebody where [`Roll::find`] missed him.
    pub(super) fn insert(&mut self, place: usize, id: HostId, new: T) {
        self.all.insert(place, (id, new));
    }

    /// What is known of somebody.
    pub(super) fn get(&self, id: &HostId) -> Option<&T> {
        match self.search(id.as_str()) {
            Found::At(place) => Some(&self.all[place].1),
            Found::Missing(_) => None,
        }
    }

    /// What is known of somebody, to be changed.
    pub(super) fn get_mut(&mut self, id: &HostId) -> Option<&mut T> {
        match self.search(id.as_str()) {
            Found::At(place) => Some(&mut self.all[place].1),
            Found::Missing(_) => None,
        }
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, (HostId, T)> {
        self.all.iter()
    }

    /// Keeps those who are to stay, and expects the first one again.
    pub(super) fn retain(&mut self, mut stays: impl FnMut(&HostId, &mut T) -> bool) {
        self.all.retain_mut(|(host, known)| stays(host, known));
        self.next = 0;
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    fn search(&self, id: &str) -> Found {
        let place = self.all.binary_search_by(|(host, _)| host.as_str().cmp(id));
        place.map_or_else(Found::Missing, Found::At)
    }
}
