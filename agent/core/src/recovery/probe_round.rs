//! Admits more calls at once while a host's probes end without a verdict.
//!
//! A request may need several permits together: it fans out, or one guard encloses another. With too few, it is
//! cancelled before the service can answer, and so is every later request. So a probe without a verdict passes its turn
//! to the next call, and adds room for two more if the limit was reached meanwhile. The room is added only once all
//! earlier probes have ended, because any of them may still bring a verdict.
//!
//! A failure ends the round. A probe that waits too long suspends it, so calls to a hanging service do not pile up.
//!
//! It takes at most four requests to get 3 permits together, five to get 9, and six to get 27.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::time::MonoTime;

/// The probes of this host since the last evidence against the service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeRound {
    /// The probes in flight, by a number that rises with each permit.
    pending: BTreeMap<u64, PendingProbe>,
    /// How many may be in flight, whatever the probe budget says.
    width: usize,
    /// Probes up to this number were in flight while no other call could be admitted.
    limited_up_to: Option<u64>,
    /// When the first probe ended without a verdict.
    inconclusive_since: Option<MonoTime>,
    /// The longest time that a probe took to end without a verdict.
    longest_inconclusive: Duration,
    /// Whether a client has rejected calls although a probe was due.
    is_turn_missed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingProbe {
    overdue_at: MonoTime,
    /// The room that later probes have added. It takes effect once this probe and all earlier ones have ended.
    deferred_room: usize,
}

impl ProbeRound {
    /// Whether a call may start beyond the probe budget.
    pub fn has_room(&self, now: MonoTime) -> bool {
        self.pending.len() < self.width && !self.is_overdue(now)
    }

    /// Since when probes have ended without a verdict, unless one is overdue.
    pub fn inconclusive_since(&self, now: MonoTime) -> Option<MonoTime> {
        self.inconclusive_since.filter(|_| !self.is_overdue(now))
    }

    /// Whether every call must ask the agent. Otherwise a client lets one call ask, and rejects its siblings.
    pub fn must_all_ask(&self) -> bool {
        self.inconclusive_since.is_some() || self.is_turn_missed
    }

    /// Whether other calls could not be admitted at some time during a probe. `None` if it is not of this round.
    pub fn was_limited(&self, probe: u64) -> Option<bool> {
        self.pending.contains_key(&probe).then_some(Some(probe) <= self.limited_up_to)
    }

    /// Records a granted probe, which is overdue after `patience`. If an earlier one is overdue, a new round begins.
    pub fn begin(&mut self, now: MonoTime, probe: u64, patience: Duration) {
        if self.is_overdue(now) {
            *self = Self { longest_inconclusive: self.longest_inconclusive, ..Self::default() };
        }
        let overdue_at = now + patience.max(self.longest_inconclusive * 3 / 2);
        self.pending.insert(probe, PendingProbe { overdue_at, deferred_room: 0 });
    }

    /// Records that no further call can be admitted now.
    pub fn note_limited(&mut self) {
        self.limited_up_to = self.pending.last_key_value().map(|(probe, _)| *probe);
    }

    /// Records that a client has rejected calls although a probe was due. Its request for that probe may have been
    /// cancelled before it was sent.
    pub fn note_missed_turn(&mut self) {
        self.is_turn_missed = true;
    }

    /// Records a probe that ended without a verdict after `took`. One that took too long is evidence of a hang.
    pub fn inconclusive(&mut self, now: MonoTime, probe: u64, took: Duration, patience: Duration) {
        if !is_early(took, patience) {
            return self.failed(probe);
        }
        self.longest_inconclusive = self.longest_inconclusive.max(took);
        let Some(was_limited) = self.was_limited(probe) else { return };
        self.end(probe, if was_limited && self.inconclusive_since.is_some() { GROWTH } else { 0 });
        self.inconclusive_since.get_or_insert(now);
        self.keep_turn();
    }

    pub fn succeeded(&mut self, probe: u64) {
        self.end(probe, 0);
    }

    /// Passes a probe's turn to the next call, without adding room.
    pub fn excused(&mut self, probe: u64) {
        if self.pending.contains_key(&probe) {
            self.end(probe, 0);
            self.keep_turn();
        }
    }

    /// Ends the round, unless the probe is from an earlier one.
    pub fn failed(&mut self, probe: u64) {
        if self.pending.contains_key(&probe) {
            *self = Self::default();
        }
    }

    /// Lets the next call probe as soon as none is in flight.
    pub fn keep_turn(&mut self) {
        self.width = self.width.max(1);
    }

    fn end(&mut self, probe: u64, room: usize) {
        let Some(ended) = self.pending.remove(&probe) else { return };
        let earlier = self.pending.range_mut(..probe).next_back();
        let total = earlier.map_or(&mut self.width, |(_, earlier)| &mut earlier.deferred_room);
        *total = total.saturating_add(room + ended.deferred_room);
    }

    fn is_overdue(&self, now: MonoTime) -> bool {
        self.pending.first_key_value().is_some_and(|(_, oldest)| now >= oldest.overdue_at)
    }
}

/// Whether a permit that was returned after `took` says nothing about the service.
pub fn is_early(took: Duration, patience: Duration) -> bool {
    took <= patience.max(EARLY)
}

/// The room that each probe without a verdict adds, so the limit triples with each request that it cuts short.
const GROWTH: usize = 2;

/// A permit that is returned within this time was cancelled early, however fast the service is. Libraries return the
/// permit of a silent stream after a second.
const EARLY: Duration = Duration::from_secs(2);
