//! Chooses the idle service that gives way to a new one in a full store.
//!
//! An evicted service loses its history, so names that pass, such as those with an order's number, must not push out a quiet
//! service. Services are therefore ranked by what they would lose, and the least recently used of the lowest rank goes. But
//! each rank may keep a fifth of the store. Otherwise, in a store full of old services, new ones would evict each other
//! before any had seen enough calls to trip.
//!
//! The queues are lazy: only idle services enter them, and a use does not move them. At the head of its queue, a service that
//! was used or has risen since is requeued, and one that is no longer idle is dropped until it is idle again.

use std::collections::BTreeSet;

use super::{Service, SlotId};

/// For each rank, its services in the order of their last use at the time of queueing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EvictionQueues([BTreeSet<(u64, SlotId)>; 4]);

/// A service's place in the queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionKey {
    rank: u8,
    last_use: u64,
}

impl EvictionKey {
    pub(super) fn of(service: &Service) -> Self {
        let rank = match service.totals.ended.all().saturating_add(service.totals.rejected) {
            _ if service.has_incident => 3,
            10.. => 2,
            2.. => 1,
            _ => 0,
        };
        Self { rank, last_use: service.last_use }
    }
}

impl EvictionQueues {
    pub(super) fn insert(&mut self, key: EvictionKey, slot: SlotId) {
        self.0[usize::from(key.rank)].insert((key.last_use, slot));
    }

    pub(super) fn remove(&mut self, key: EvictionKey, slot: SlotId) {
        self.0[usize::from(key.rank)].remove(&(key.last_use, slot));
    }

    /// Takes the head of the lowest rank that has more than its share of a store of this size, or else of the longest queue.
    pub(super) fn pop(&mut self, limit: usize) -> Option<SlotId> {
        // Of equal queues, `max_by_key` returns the last.
        let queue = self.0.iter_mut().rev().max_by_key(|queue| queue.len().min(limit / 5 + 1))?;
        queue.pop_first().map(|(_, slot)| slot)
    }
}
