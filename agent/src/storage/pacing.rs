//! Decides which services a periodic save writes.
//!
//! Every call changes the counts and the history of its service, so writing them at each save would rewrite most of the
//! file. A host with many services writes them at every few saves instead. A service is still written at the next save
//! if it is new, or if its breaker or its incidents have changed.

use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Pacing {
    /// The fingerprint of each service's written state, by the fingerprint of its key.
    states: BTreeMap<u64, u64>,
    /// The periodic saves since the last one that wrote all counts.
    skipped: usize,
    is_due: bool,
}

impl Pacing {
    pub(super) fn begin_periodic_save(&mut self) {
        self.is_due = self.skipped + 1 >= self.states.len().div_ceil(SERVICES_PER_SAVE).min(SAVES_MAX);
        self.skipped = if self.is_due { 0 } else { self.skipped + 1 };
    }

    /// Makes the save in progress write everything that it is given.
    pub(super) fn write_all(&mut self) {
        self.is_due = true;
    }

    /// Records the state of a service, and returns whether the save in progress writes it.
    pub(super) fn admit(&mut self, service: u64, state: u64) -> bool {
        self.states.insert(service, state) != Some(state) || self.is_due
    }

    pub(super) fn retain(&mut self, is_stored: impl Fn(&u64) -> bool) {
        self.states.retain(|service, _| is_stored(service));
    }
}

/// Up to this many services are written at every save, twice as many at every second one, and so on.
const SERVICES_PER_SAVE: usize = 50;

/// Bounds the counts that a crash can lose, to ten minutes.
const SAVES_MAX: usize = 20;
