//! How much of its calls' time a caller that is short of CPU may have lost by itself.
//!
//! Its library reports each time that its own scheduler was late. A call needs many turns of that scheduler, so it can
//! take many such delays even if the service answers at once. The *allowance* is taken off the ages of its calls. While
//! it lasts, no latency shows a queue at the service: many threads that share little CPU time take far longer than
//! their scheduler's delays.
//!
//! Delays add to the allowance, and time uses it up. So it grows only while the caller is late for over a third of the
//! time, and a single pause has little effect. It has a bound in proportion to the delays, so that a hang still shows.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lag {
    /// When the allowance is used up.
    until: MonoTime,
}

impl Lag {
    /// Records that the caller's scheduler has just been late by `delay`.
    pub fn record(&mut self, now: MonoTime, delay: Duration) {
        let delay = delay.min(ALLOWANCE_MAX);
        let allowance = (self.allowance(now) + delay * GAIN).min(delay * TURNS_PER_CALL).min(ALLOWANCE_MAX);
        self.until = self.until.max(now + allowance);
    }

    #[inline]
    #[must_use]
    pub fn allowance(self, now: MonoTime) -> Duration {
        self.until.since(now)
    }
}

const GAIN: u32 = 3;

/// An async HTTP client needs up to about twenty turns of its event loop for a request on a new connection.
const TURNS_PER_CALL: u32 = 30;

const ALLOWANCE_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the allowance in milliseconds after a minute with one such delay in each period.
    fn allowance(delay_ms: u64, period_ms: u64) -> u128 {
        let mut lag = Lag::default();
        for period in 1..=60_000 / period_ms {
            lag.record(MonoTime::from_millis(period * period_ms), Duration::from_millis(delay_ms));
        }
        lag.allowance(MonoTime::from_millis(60_000)).as_millis()
    }

    #[test]
    fn only_frequent_delays_add_up_and_only_to_a_bound() {
        assert_eq!([allowance(50, 200), allowance(90, 100), allowance(u64::MAX, 100)], [150, 2_700, 30_000]);
    }
}
