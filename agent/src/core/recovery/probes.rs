//! What a host knows of the probes of an opening, and when the next one may go.
//!
//! Probes are a budget of the whole cluster, so they are numbered, and whoever grants one claims its number. Each host
//! keeps the highest number it has heard of and when, which is all that a pace needs: no clocks, no slots. Hosts that hear of
//! a claim late err towards fewer probes.
//!
//! What is pooled only grows, so that repeats and disorder do no harm: the highest failed probe is a maximum, and each
//! host counts its own successes above that. Successes of hosts that know of an earlier failed probe only are left out
//! until these have heard of it too.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use crate::core::time::MonoTime;

/// What a host knows of the probes of its opening.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeBudget {
    /// The highest own claim, and what is known of the probes of all. Its `good` is not kept here.
    known: Probes,
    /// When the highest number that anybody claimed was heard of.
    heard: MonoTime,
    /// Own probes that succeeded, above the highest that failed.
    good: BTreeSet<u32>,
    /// Own probes that are out, by their serial numbers.
    out: BTreeMap<u32, u32>,
    /// Successes of all hosts since the last failure.
    pooled: u64,
}

/// What a host knows of the probes of an opening.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Probes {
    /// The number of the last probe it claimed itself; 0 for none.
    pub claimed: u32,
    /// The highest number anybody claimed, as far as it has heard.
    pub highest: u32,
    /// The highest number of a probe that failed, as far as it has heard; 0 for none.
    pub failed: u32,
    /// How many probes have failed in this opening, as far as it has heard.
    pub failures: u32,
    /// Its own probes that succeeded, of those numbered above `failed`.
    pub good: u32,
    /// What the fastest good probe took that it has heard of, in microseconds.
    pub fastest_us: Option<NonZeroU32>,
}

impl ProbeBudget {
    pub fn told(&self) -> Probes {
        Probes { good: u32::try_from(self.good.len()).unwrap_or(u32::MAX), ..self.known }
    }

    /// Takes in what a peer knows. Numbers that no cluster can come to are not believed.
    pub fn learn(&mut self, now: MonoTime, told: &Probes) {
        let highest = told.highest.max(told.claimed).max(told.failed);
        if highest.max(told.failures) > PROBES_MAX {
            return;
        }
        if highest > self.known.highest {
            self.known.highest = highest;
            self.heard = now;
        }
        self.known.failures = self.known.failures.max(told.failures);
        self.raise_failed(told.failed);
        self.took(told.fastest_us);
    }

    /// Claims the next probe, to go out under a serial number.
    pub fn claim(&mut self, now: MonoTime, serial: u32) -> u32 {
        self.known.highest = self.next();
        self.known.claimed = self.known.highest;
        self.heard = now;
        self.out.insert(serial, self.known.highest);
        self.known.highest
    }

    /// A probe has come back: its number, unless it is of another opening.
    pub fn returned(&mut self, serial: u32) -> Option<u32> {
        self.out.remove(&serial)
    }

    /// What the fastest good probe took that is known of.
    pub fn fastest(&self) -> Option<Duration> {
        self.known.fastest_us.map(|took| Duration::from_micros(took.get().into()))
    }

    fn took(&mut self, took_us: Option<NonZeroU32>) {
        self.known.fastest_us = self.known.fastest_us.into_iter().chain(took_us).min();
    }

    /// An own probe succeeded, in such a time if that is known.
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

    /// Adds up the successes of all, own and told, since the last failure.
    pub fn pool<'a>(&mut self, told: impl Iterator<Item = &'a Probes>) -> u64 {
        let theirs = told.filter(|told| told.failed == self.known.failed).map(|told| u64::from(told.good));
        self.pooled = theirs.fold(self.good.len() as u64, u64::saturating_add);
        self.pooled
    }

    /// How many of all have succeeded since the last failure, as last added up.
    pub fn good(&self) -> u64 {
        self.pooled
    }

    pub fn next(&self) -> u32 {
        self.known.highest.saturating_add(1)
    }

    /// From when on the next probe may go, in a HalfOpen that began at `begun`.
    pub fn due(&self, begun: MonoTime) -> MonoTime {
        if self.known.highest == 0 {
            return begun;
        }
        // After a success nothing is gained by waiting: it takes only a few more to end the opening.
        let gap = if self.pooled > 0 { Duration::ZERO } else { gap(self.known.highest) };
        begun.max(self.heard + gap)
    }

    /// The next one may go at once.
    pub fn wait_no_more(&mut self) {
        self.heard = MonoTime::START;
    }

    /// How long after a probe is due a host may grant it: the first in line at once, twice as many every step.
    pub fn wait_of(&self, rank: usize) -> Duration {
        let step = if self.pooled > 0 { TURN_GOOD } else { TURN };
        step * (usize::BITS - rank.leading_zeros())
    }

    fn raise_failed(&mut self, failed: u32) {
        if failed > self.known.failed {
            self.known.failed = failed;
            self.good = self.good.split_off(&(failed.saturating_add(1)));
            self.pooled = 0;
        }
    }
}

/// How long after so many probes, none of which has shown that the service is back, the next one goes: half as much later
/// each time, so that a short trouble ends soon after it is over.
fn gap(sent: u32) -> Duration {
    (1..sent.min(GAP_STEPS)).fold(GAP_FIRST, |gap, _| gap * 3 / 2).min(GAP_MAX)
}

/// The first few go in a moment.
pub const GAP_FIRST: Duration = Duration::from_millis(50);

/// Two or three failed calls a second from a whole cluster harm nobody, and half a second later back costs it all calls of
/// half a second.
pub const GAP_MAX: Duration = Duration::from_millis(400);

/// From here on the longest is reached.
const GAP_STEPS: u32 = 7;

/// How long the first in line is waited for, and each doubling after it: long for a claim to go round.
const TURN: Duration = Duration::from_millis(100);

/// The same after a success. A claim may not have gone round by then, but a probe too many does no harm to a service that
/// answers, and each tenth of a second costs all calls of it.
const TURN_GOOD: Duration = Duration::from_millis(20);

/// Highest number of a probe that is believed: more than two months of HalfOpen.
pub const PROBES_MAX: u32 = 1 << 24;

#[cfg(test)]
mod tests;
