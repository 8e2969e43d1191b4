//! The rate of acquires for a service, whether granted or rejected.
//!
//! It is counted only while calls may be rejected, because outcomes then say nothing about the demand. It covers
//! sixteen half seconds, so that a demand that has changed during an outage is known before the service comes back.

use std::time::Duration;

use super::trailing::Trailing;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    since: MonoTime,
    slices: Trailing<u32, SLICES>,
}

impl Demand {
    /// Counts `calls` acquires.
    pub fn asked(&mut self, now: MonoTime, calls: u32) {
        let number = now.count_of(SLICE);
        if self.slices.left(number).is_empty() {
            self.since = now;
        }
        let newest = self.slices.at(number);
        *newest = newest.saturating_add(calls);
    }

    /// The time since counting began. Counting restarts after eight seconds without a call.
    pub fn lasted(&self, now: MonoTime) -> Duration {
        now.since(self.since)
    }

    /// Calls wanted per 1,000 s, over the last eight seconds or since counting began.
    pub fn rate(&self, now: MonoTime) -> u32 {
        let number = now.count_of(SLICE);
        let asked: u64 = self.slices.left(number).iter().map(|count| u64::from(*count)).sum();
        // The newest slice has only begun.
        let whole = SLICE * (SLICES as u32 - 1) + Duration::from_nanos(now.as_nanos() % SLICE.as_nanos() as u64);
        let time = now.since(self.since).clamp(TIME_MIN, whole);
        let rate = u128::from(asked) * 1_000 * 1_000_000_000 / time.as_nanos();
        u32::try_from(rate).unwrap_or(u32::MAX)
    }
}

const SLICES: usize = 16;
const SLICE: Duration = Duration::from_millis(500);

/// The shortest averaging time, so that three simultaneous calls do not look like thousands a second.
const TIME_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_demand_is_measured_after_one_second() {
        let mut demand = Demand::default();
        for call in 0..3_000 {
            let now = MonoTime::from_millis(60_000 + call * 20);
            demand.asked(now, 1);
            let rate = demand.rate(now);
            assert!(call < 50 || (48_000..=52_000).contains(&rate), "{rate} after {call} calls");
        }
    }

    #[test]
    fn demand_is_zero_without_calls_and_restarts_after_a_gap() {
        let mut demand = Demand::default();
        assert_eq!(demand.rate(MonoTime::from_millis(5_000)), 0);
        (0..100).for_each(|call| demand.asked(MonoTime::from_millis(call * 10), 1));
        assert_eq!(demand.rate(MonoTime::from_millis(20_000)), 0);
        demand.asked(MonoTime::from_millis(20_000), 1);
        assert_eq!(demand.rate(MonoTime::from_millis(20_000)), 1_000, "one call in the second it is taken over");
    }

    #[test]
    fn a_demand_that_doubles_is_known_eight_seconds_later() {
        let mut demand = Demand::default();
        (0..100).for_each(|call| demand.asked(MonoTime::from_millis(call * 100), 1));
        (0..200).for_each(|call| demand.asked(MonoTime::from_millis(10_000 + call * 50), 1));
        let rate = demand.rate(MonoTime::from_millis(19_950));
        assert!((19_000..=21_000).contains(&rate), "{rate}");
    }
}
