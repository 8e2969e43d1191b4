//! Computes how long a breaker stays Open. The time grows with each consecutive trip, up to a cap, and shrinks again
//! while the service is healthy.
//!
//! The n-th consecutive trip lasts `recovery_timeout` x multiplier^(n-1), at most `backoff_max` (by default four times
//! `recovery_timeout`), and jitter shortens it. Closing does not reset the count: libraries that reset it flap between
//! long outages and short successes. As in Envoy, each `recovery_timeout` spent Closed lowers the count by one. Trips
//! after the one that reached the cap are not counted, or many healthy intervals would pass before the next trip is
//! shorter. (Envoy's multiplier once grew without a bound behind its cap.)
//!
//! Cluster trips do not grow: they last one `recovery_timeout`.
//!
//! Equal jitter, d/2 + uniform(0, d/2), is Finagle's: hosts that trip together must not probe together.

use std::time::Duration;

use rand_core::Rng;

use crate::policy::{Jitter, Policy};
use crate::time::MonoTime;

/// How far the waits have grown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backoff {
    /// Consecutive trips so far.
    pub(super) steps: u32,
    /// Since when the breaker has been Closed, if it is and has opened before.
    healthy_since: Option<MonoTime>,
    /// The planned duration of the last trip.
    pub(super) last: Option<Duration>,
}

impl Backoff {
    /// Counts another trip. Returns its duration: `given`, or else the backoff with jitter.
    pub fn open(&mut self, now: MonoTime, policy: &Policy, given: Option<Duration>, rng: &mut dyn Rng) -> Duration {
        self.leave_closed(now, policy);
        let (wait, steps) = grown(policy, self.steps.saturating_add(1));
        self.steps = steps;
        *self.last.insert(given.unwrap_or_else(|| draw(wait, policy, rng)))
    }

    /// Restores a saved count of consecutive trips.
    pub fn restore(&mut self, now: MonoTime, steps: u32, is_closed: bool) {
        *self = Self { steps, healthy_since: (is_closed && steps > 0).then_some(now), last: None };
    }

    /// How long the next trip will last at most, if it begins at `now`.
    pub fn next(mut self, now: MonoTime, policy: &Policy) -> Duration {
        self.leave_closed(now, policy);
        grown(policy, self.steps.saturating_add(1)).0
    }

    /// Returns the last duration again, without growing the backoff.
    pub fn repeat(&mut self, policy: &Policy, rng: &mut dyn Rng) -> Duration {
        let steps = self.steps.max(1);
        *self.last.get_or_insert_with(|| draw(grown(policy, steps).0, policy, rng))
    }

    pub fn closed(&mut self, now: MonoTime) {
        self.healthy_since = Some(now);
    }

    /// Records that the breaker leaves Closed. Each `recovery_timeout` that it spent there lowers the count by one.
    pub fn leave_closed(&mut self, now: MonoTime, policy: &Policy) {
        if let Some(since) = self.healthy_since.take() {
            let intervals = now.since(since).as_nanos() / policy.recovery_timeout.as_nanos().max(1);
            self.steps = self.steps.saturating_sub(u32::try_from(intervals).unwrap_or(u32::MAX));
        }
    }
}

/// Returns the duration of the n-th consecutive trip, and the smallest n with that duration.
fn grown(policy: &Policy, n: u32) -> (Duration, u32) {
    let multiplier = u128::from(policy.backoff.multiplier_milli.max(1_000));
    let max = policy.backoff.max.as_nanos();
    let mut wait = policy.recovery_timeout.as_nanos().min(max);
    let mut steps = 1;
    // With a multiplier of one, the wait never grows or reaches the cap, so the first step is the result.
    while steps < n && wait < max && multiplier > 1_000 {
        wait = (wait * multiplier / 1_000).min(max);
        steps += 1;
    }
    (Duration::from_nanos(u64::try_from(wait).unwrap_or(u64::MAX)), steps)
}

/// Applies jitter to a wait.
fn draw(wait: Duration, policy: &Policy, rng: &mut dyn Rng) -> Duration {
    match policy.backoff.jitter {
        Jitter::None => wait,
        Jitter::Equal => with_equal_jitter(wait, rng),
        Jitter::Full => up_to(wait, rng),
    }
}

pub(super) fn with_equal_jitter(wait: Duration, rng: &mut dyn Rng) -> Duration {
    wait / 2 + up_to(wait - wait / 2, rng)
}

/// Returns a uniformly random duration from zero to `most`. The bias of reducing 64 random bits is below one part in a
/// billion for any wait under a minute.
fn up_to(most: Duration, rng: &mut dyn Rng) -> Duration {
    let nanos = most.as_nanos().saturating_add(1);
    let drawn = (u128::from(rng.next_u64()) * nanos) >> 64;
    Duration::from_nanos(u64::try_from(drawn).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
