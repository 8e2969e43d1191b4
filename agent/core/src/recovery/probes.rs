//! Tracks the probes of a cluster trip across all hosts, and decides when the next one is due.
//!
//! Probes are a cluster-wide budget, so they are numbered, and the host that grants one claims its number. Each host
//! keeps the highest number it has seen and when, so pacing needs no shared clock or time slots. Hosts that learn of a
//! claim late err towards fewer probes.
//!
//! The merged values only grow, so duplicates and reordering are harmless: the highest failed probe is a maximum, and
//! each host counts its own successes above it. A host's successes are left out until it knows of the latest failure.
//!
//! Each side of a partition has its own budget, so P sides send at most P times as many probes.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use super::probe_history::ProbeHistory;
use crate::time::MonoTime;

/// This host's knowledge of the probes of its cluster trip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeBudget {
    /// This host's latest claim, and the merged values of all hosts. Its `good` field is not maintained.
    known: Probes,
    /// When this host learned of the highest claim.
    last_claim_at: MonoTime,
    /// The numbers of this host's successful probes that are above the highest failed probe.
    good: BTreeSet<u32>,
    /// The numbers of this host's probes in flight, by serial number.
    out: BTreeMap<u32, u32>,
    /// The serial numbers of the probes in flight that have claimed no number. Each uses the highest number known at
    /// its start.
    unclaimed: BTreeSet<u32>,
    /// Successes of all hosts since the last failure.
    pooled: u64,
    /// The probes up to the last failure, as far as this host knows.
    earlier: ProbeHistory,
}

/// The state of a cluster trip's probes, as one host reports it to its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Probes {
    /// The number of the last probe that the host claimed itself; 0 for none.
    pub claimed: u32,
    /// The highest known claim of any host.
    pub highest: u32,
    /// The highest number of a probe that is known to have failed; 0 for none.
    pub failed: u32,
    /// How many probes are known to have failed in this cluster trip.
    pub failures: u32,
    /// How many of the host's own probes numbered above `failed` have succeeded.
    pub good: u32,
    /// The latency of the fastest known successful probe, in microseconds.
    pub fastest_us: Option<NonZeroU32>,
}

impl ProbeBudget {
    pub fn published(&self) -> Probes {
        Probes { good: u32::try_from(self.good.len()).unwrap_or(u32::MAX), ..self.known }
    }

    /// Merges a peer's view. Impossibly high numbers are ignored.
    pub fn learn(&mut self, now: MonoTime, reported: &Probes) {
        let highest = reported.highest.max(reported.claimed).max(reported.failed);
        if highest.max(reported.failures) > PROBES_MAX {
            return;
        }
        if highest > self.known.highest {
            self.known.highest = highest;
            self.last_claim_at = now;
        }
        self.known.failures = self.known.failures.max(reported.failures);
        self.raise_failed(reported.failed);
        self.took(reported.fastest_us);
    }

    /// Claims the next probe for the call with this serial number. Returns the probe's number.
    pub fn claim(&mut self, now: MonoTime, serial: u32) -> u32 {
        self.known.highest = self.next();
        self.known.claimed = self.known.highest;
        self.last_claim_at = now;
        self.out.insert(serial, self.known.highest);
        self.known.highest
    }

    /// Starts a probe without a claim, so that it delays no other host.
    pub fn start_unclaimed(&mut self, serial: u32) {
        self.out.insert(serial, self.known.highest);
        self.unclaimed.insert(serial);
    }

    /// Claims a number for a successful probe that has none, because successes are counted by their numbers.
    pub fn claim_if_unclaimed(&mut self, now: MonoTime, serial: u32) {
        if self.unclaimed.contains(&serial) {
            self.claim(now, serial);
        }
    }

    /// Ends a probe. Returns its number, or `None` if it belongs to another cluster trip.
    pub fn returned(&mut self, serial: u32) -> Option<u32> {
        self.unclaimed.remove(&serial);
        self.out.remove(&serial)
    }

    /// The latency of the fastest known successful probe.
    pub fn fastest(&self) -> Option<Duration> {
        self.known.fastest_us.map(|took| Duration::from_micros(took.get().into()))
    }

    fn took(&mut self, took_us: Option<NonZeroU32>) {
        self.known.fastest_us = self.known.fastest_us.into_iter().chain(took_us).min();
    }

    /// Records a successful local probe, with its latency if known.
    pub fn succeeded(&mut self, probe: u32, took: Option<Duration>) {
        let took_us = took.map(|took| u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
        self.took(took_us.and_then(NonZeroU32::new));
        if probe > self.known.failed {
            self.good.insert(probe);
        }
    }

    pub fn failed(&mut self, probe: u32) {
        self.known.failures = self.known.failures.saturating_add(1);
        self.raise_failed(probe);
    }

    /// Sums the local and the reported successes since the last failure.
    pub fn pool<'a>(&mut self, reported: impl Iterator<Item = &'a Probes>) -> u64 {
        let theirs =
            reported.filter(|reported| reported.failed == self.known.failed).map(|reported| u64::from(reported.good));
        self.pooled = theirs.fold(self.good.len() as u64, u64::saturating_add);
        self.pooled
    }

    /// The successes of all hosts since the last failure, as last summed.
    pub fn good(&self) -> u64 {
        self.pooled
    }

    /// The latest probes of all hosts.
    pub fn history(&self) -> ProbeHistory {
        let mut history = self.earlier;
        (0..self.pooled.min(u16::BITS.into())).for_each(|_| history.record(true));
        history
    }

    pub fn next(&self) -> u32 {
        self.known.highest.saturating_add(1)
    }

    /// When the next probe is due, in a HalfOpen that began at `begun`.
    pub fn due(&self, begun: MonoTime) -> MonoTime {
        if self.known.highest == 0 {
            return begun;
        }
        // After a success nothing is gained by waiting: it takes only a few more to end the cluster trip.
        let gap = if self.pooled > 0 { Duration::ZERO } else { gap(self.known.highest) };
        begun.max(self.last_claim_at + gap)
    }

    /// Makes the next probe due at once.
    pub fn end_wait(&mut self) {
        self.last_claim_at = MonoTime::START;
    }

    /// Returns how long a host of this rank waits once a probe is due. The first host does not wait, and twice as many
    /// hosts become eligible with each step.
    pub fn wait_of(&self, rank: usize) -> Duration {
        let step = if self.pooled > 0 { TURN_GOOD } else { TURN };
        step * (usize::BITS - rank.leading_zeros())
    }

    fn raise_failed(&mut self, failed: u32) {
        if failed > self.known.failed {
            self.earlier = self.history();
            self.earlier.record(false);
            self.known.failed = failed;
            self.good = self.good.split_off(&(failed.saturating_add(1)));
            self.pooled = 0;
        }
    }
}

/// Returns the pause after `sent` probes without a recovery. It starts short and grows by half each time, so that the
/// end of a short outage is noticed quickly.
fn gap(sent: u32) -> Duration {
    (1..sent).try_fold(GAP_FIRST, |gap, _| Some(gap * 3 / 2).filter(|gap| *gap < GAP_MAX)).unwrap_or(GAP_MAX)
}

/// The first few probes follow each other quickly.
pub const GAP_FIRST: Duration = Duration::from_millis(50);

/// The longest pause between probes. Two or three failed calls a second from a whole cluster are harmless, while
/// recovering half a second later loses all calls of that time.
pub const GAP_MAX: Duration = Duration::from_millis(400);

/// The wait for the first host in line, and for each doubling after it: long enough for a claim to spread.
const TURN: Duration = Duration::from_millis(100);

/// The same after a success. A claim may not have spread by then, but an extra probe does not harm a service that
/// answers, and all calls are rejected during the wait.
const TURN_GOOD: Duration = Duration::from_millis(20);

/// Highest number of a probe that is accepted: more than two months of HalfOpen.
pub const PROBES_MAX: u32 = 1 << 24;

#[cfg(test)]
mod tests;
