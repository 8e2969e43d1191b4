//! How long the calls to a service took in the last minute or two.
//!
//! Clients report a uniform sample of their successes, each with the number of calls that it stands for. A success
//! without a duration is recorded with the next timed success, never with a failure: timeouts are always timed and
//! successes are not, so a single timeout would otherwise stand for thousands of fast calls.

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
    /// Successes that will be recorded with the duration of the next timed one.
    untimed: u32,
    /// When the first of them was reported.
    untimed_since: MonoTime,
}

impl Latency {
    /// Records `calls` successes with their duration, if known.
    pub fn note_successes(&mut self, now: MonoTime, took: Option<Duration>, calls: u32) {
        if self.untimed == 0 || now.since(self.untimed_since) > UNTIMED_FOR {
            (self.untimed, self.untimed_since) = (0, now);
        }
        self.untimed = self.untimed.saturating_add(calls);
        if let Some(took) = took {
            let calls = std::mem::take(&mut self.untimed);
            self.note(now, took, calls);
        }
    }

    /// Records `calls` calls that each took this long.
    pub fn note(&mut self, now: MonoTime, took: Duration, calls: u32) {
        let age = now.since(self.since);
        if age >= MINUTE {
            let before = std::mem::take(&mut self.minutes[0]);
            self.minutes[1] = if age < MINUTE * 2 { before } else { Durations::default() };
            self.since = now;
        }
        self.minutes[0].note(took, calls);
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

/// How long untimed successes wait for a timed one. The earlier Python library sends one sample a second.
const UNTIMED_FOR: Duration = Duration::from_secs(5);

const MINUTE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::Quantile;

    #[test]
    fn p99_limit_needs_twenty_calls_and_over_one_percent_slow() {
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
        latency.note(at(1), MINUTE, 1);
        assert_eq!((known(&latency, 1), known(&latency, 119), known(&latency, 120)), (1, 1, 0));
        latency.note(at(70), MINUTE, 1);
        assert_eq!((known(&latency, 70), known(&latency, 129), known(&latency, 130)), (2, 2, 1));
    }

    fn recorded(latency: &Latency, now: MonoTime) -> Durations {
        let mut sum = Durations::default();
        latency.add_to(now, &mut sum);
        sum
    }

    #[test]
    fn untimed_successes_take_the_duration_of_a_success_and_not_of_a_timeout() {
        let (mut latency, now) = (Latency::default(), MonoTime::from_millis(1));
        latency.note_successes(now, None, 96);
        latency.note(now, Duration::from_secs(3), 3);
        latency.note_successes(now, Some(Duration::from_micros(10)), 1);
        let calls = recorded(&latency, now);
        assert_eq!((calls.total(), calls.quantile(970)), (100, Some(Duration::from_micros(10))));
    }

    #[test]
    fn a_sample_counts_for_all_its_calls_whatever_follows() {
        let (mut latency, now) = (Latency::default(), MonoTime::from_millis(1));
        latency.note_successes(now, Some(Duration::from_micros(10)), 97);
        latency.note_successes(now, Some(Duration::from_secs(3)), 3);
        let calls = recorded(&latency, now);
        assert_eq!((calls.total(), calls.quantile(970)), (100, Some(Duration::from_micros(10))));
    }

    #[test]
    fn a_timed_success_does_not_stand_for_those_of_long_ago() {
        for (ms, expected) in [(5_001, 1_001), (5_002, 1)] {
            let (mut latency, now) = (Latency::default(), MonoTime::from_millis(ms));
            latency.note_successes(MonoTime::from_millis(1), None, 1_000);
            latency.note_successes(now, Some(MINUTE), 1);
            assert_eq!(recorded(&latency, now).total(), expected);
        }
    }
}
