//! How long the calls to a service took in the last minute or two.
//!
//! Clients time only some calls, because reading the clock costs more than all the rest, and they report batches by
//! their mean. The first call of a batch is recorded with that mean, and the others with the next reported duration.

use std::time::Duration;

use super::calls::durations::Durations;
use super::policy::LatencyLimit;
use super::time::MonoTime;

/// Calls take longer than their service's policy says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exceeded {
    pub limit: LatencyLimit,
    /// Whether calls above the limit now count as timeouts.
    pub is_critical: bool,
    pub found: Duration,
}

/// Histograms of the current and the previous minute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    minutes: [Durations; 2],
    since: MonoTime,
    /// Calls that will be recorded with the next reported duration.
    untimed: u32,
}

impl Latency {
    /// Records `calls` calls with their mean duration, if known.
    pub fn note(&mut self, now: MonoTime, took: Option<Duration>, calls: u32) {
        let Some(took) = took else {
            self.untimed = self.untimed.saturating_add(calls);
            return;
        };
        let age = now.since(self.since);
        if age >= MINUTE {
            let before = std::mem::take(&mut self.minutes[0]);
            self.minutes[1] = if age < MINUTE * 2 { before } else { Durations::default() };
            self.since = now;
        }
        let untimed = std::mem::replace(&mut self.untimed, calls.saturating_sub(1));
        self.minutes[0].note(took, untimed.saturating_add(calls.min(1)));
    }

    /// Returns the 33rd percentile of the faster minute, because the outage may have begun in the other. `None` if
    /// there are too few calls.
    pub fn third(&self, now: MonoTime) -> Option<Duration> {
        let known = self.minutes.iter().filter(|minute| minute.total() >= LEAST_CALLS);
        let third = known.filter_map(|minute| minute.quantile(333)).min();
        third.filter(|_| now.since(self.since) < MINUTE * 2)
    }

    pub fn add_to(&self, now: MonoTime, sum: &mut Durations) {
        let age = now.since(self.since);
        if age < MINUTE * 2 {
            sum.merge(&self.minutes[0]);
        }
        if age < MINUTE {
            sum.merge(&self.minutes[1]);
        }
    }
}

impl LatencyLimit {
    /// Returns the measured quantile if it exceeds the limit and there are enough calls.
    pub fn exceeded_by(self, calls: &Durations) -> Option<Duration> {
        let found = calls.quantile(self.quantile.per_mille()).filter(|_| calls.total() >= LEAST_CALLS);
        found.filter(|found| *found > self.at_most)
    }
}

/// Fewest calls for a reliable quantile.
const LEAST_CALLS: u64 = 20;

const MINUTE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::policy::Quantile;

    #[test]
    fn a_limit_is_exceeded_by_one_call_in_a_hundred_but_not_by_one_of_a_few() {
        let limit = LatencyLimit { quantile: Quantile::P99, at_most: Duration::from_secs(1) };
        let exceeded = |fast: u32, slow: u32| {
            let mut calls = Durations::default();
            calls.note(Duration::from_millis(10), fast);
            calls.note(Duration::from_secs(3), slow);
            limit.exceeded_by(&calls).is_some()
        };
        assert_eq!(
            [(0, 19), (19, 1), (98, 2), (99, 1)].map(|(fast, slow)| exceeded(fast, slow)),
            [false, true, true, false]
        );
        assert!(!exceeded(1_000, 0));
    }

    #[test]
    fn calls_count_for_one_to_two_minutes() {
        let mut latency = Latency::default();
        let known = |latency: &Latency, seconds: u64| {
            let mut sum = Durations::default();
            latency.add_to(MonoTime::from_millis(seconds * 1_000), &mut sum);
            sum.total()
        };
        let at = |seconds: u64| MonoTime::from_millis(seconds * 1_000);
        latency.note(at(1), Some(MINUTE), 1);
        assert_eq!((known(&latency, 1), known(&latency, 119), known(&latency, 120)), (1, 1, 0));
        latency.note(at(70), Some(MINUTE), 1);
        assert_eq!((known(&latency, 70), known(&latency, 129), known(&latency, 130)), (2, 2, 1));
        latency.note(at(490), None, 7);
        latency.note(at(495), Some(MINUTE), 5);
        assert_eq!(known(&latency, 495), 8, "calls that nobody timed are like the next one");
        latency.note(at(500), Some(MINUTE), 1);
        assert_eq!(known(&latency, 500), 13, "and so are those of which only the mean is known");
    }
}
