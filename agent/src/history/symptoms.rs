//! Trouble that trips no breaker and raises no warning, found in a service's buckets. It is only shown in views.
//!
//! Calls that hang have no outcome yet. And a slowdown raises no warning if all of a caller's services slow down
//! together, because the caller may be at fault.

use std::time::Duration;

use crate::core::time::MonoTime;

#[derive(Clone, Copy, Debug, Default)]
pub struct Symptoms {
    /// The moving average of the buckets' mean latencies, in microseconds.
    baseline_us: u32,
    /// The number of buckets in it, up to [`WEIGHT`].
    learned: u32,
    slow: Option<SlowRun>,
    /// Since when no call has completed while several are waiting, and their number.
    stalled: Option<(MonoTime, u64)>,
}

/// Consecutive slow buckets.
#[derive(Clone, Copy, Debug)]
struct SlowRun {
    since: MonoTime,
    last: MonoTime,
    buckets: u32,
    calls: u32,
    mean_us: u32,
}

impl Symptoms {
    /// Records a bucket in which calls completed. `mean_us` is zero if none was timed.
    pub fn completed(&mut self, began: MonoTime, calls: u32, mean_us: u32) {
        self.stalled = None;
        if mean_us == 0 {
            return;
        }
        let is_slow = self.learned >= LEARNED_MIN && mean_us / FACTOR >= self.baseline_us && mean_us >= SLOW_MIN_US;
        match self.slow.take() {
            Some(run) if began.since(run.since) >= NEW_BASELINE => self.baseline_us = mean_us,
            Some(run) if is_slow && began.since(run.last) < SILENCE => {
                let (buckets, calls) = (run.buckets + 1, run.calls.saturating_add(calls));
                self.slow = Some(SlowRun { last: began, buckets, calls, mean_us, ..run });
            }
            _ if is_slow => self.slow = Some(SlowRun { since: began, last: began, buckets: 1, calls, mean_us }),
            run => {
                // A short spike is part of what is normal for the service.
                run.iter().filter(|run| !run.is_confirmed()).for_each(|run| self.learn(run.mean_us));
                self.learn(mean_us);
            }
        }
    }

    /// Records a bucket in which no call completed, with the calls that were waiting at its end.
    pub fn waited(&mut self, began: MonoTime, waiting: u64) {
        self.stalled = (waiting >= STALLED_MIN).then(|| (self.stalled.map_or(began, |(since, _)| since), waiting));
    }

    /// Since when calls have taken several times as long as before.
    pub fn slow_since(&self, now: MonoTime) -> Option<MonoTime> {
        self.slow.filter(|run| run.is_confirmed() && now.since(run.last) < SILENCE).map(|run| run.since)
    }

    /// Since when calls hang, and how many.
    pub fn hanging(&self, now: MonoTime) -> Option<(MonoTime, u64)> {
        let limit = STALLED_FOR.max(Duration::from_micros(self.baseline_us.into()) * FACTOR);
        self.stalled.filter(|(since, _)| now.since(*since) >= limit)
    }

    fn learn(&mut self, mean_us: u32) {
        self.learned = (self.learned + 1).min(WEIGHT);
        self.baseline_us = self.baseline_us - self.baseline_us / self.learned + mean_us / self.learned;
    }
}

impl SlowRun {
    fn is_confirmed(&self) -> bool {
        self.buckets >= 3 && self.calls >= 10
    }
}

/// How many times the baseline counts as slow.
const FACTOR: u32 = 5;

/// Nobody is woken for less.
const SLOW_MIN_US: u32 = 200_000;

const LEARNED_MIN: u32 = 3;

/// The baseline follows the last few minutes of calls.
const WEIGHT: u32 = 32;

/// One or two long calls may be streams or long polls.
const STALLED_MIN: u64 = 3;

const STALLED_FOR: Duration = Duration::from_secs(10);

/// As for warnings.
const SILENCE: Duration = Duration::from_secs(60);
const NEW_BASELINE: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(bucket: usize) -> MonoTime {
        MonoTime::from_millis(bucket as u64 * 5_000)
    }

    /// The start of the slowdown after buckets of ten calls with these means.
    fn slow_since(means_ms: &[u32]) -> Option<MonoTime> {
        let mut symptoms = Symptoms::default();
        means_ms.iter().enumerate().for_each(|(bucket, ms)| symptoms.completed(at(bucket), 10, ms * 1_000));
        symptoms.slow_since(at(means_ms.len()))
    }

    #[test]
    fn a_slowdown_lasts_until_it_ends_or_becomes_the_baseline() {
        let slow_for = |buckets| [vec![5; 4], vec![2_000; buckets]].concat();
        assert_eq!(
            [2, 3, 700, 730].map(|buckets| slow_since(&slow_for(buckets))),
            [None, Some(at(4)), Some(at(4)), None]
        );
        assert_eq!(slow_since(&[slow_for(9), vec![5]].concat()), None);
    }

    #[test]
    fn small_changes_and_frequent_spikes_are_no_slowdown() {
        assert_eq!(slow_since(&[5, 5, 5, 5, 150, 150, 150]), None);
        assert_eq!(slow_since(&[[5, 5, 5, 600].repeat(10), vec![600; 3]].concat()), None);
    }

    #[test]
    fn calls_hang_when_several_wait_much_longer_than_calls_take() {
        let hanging = |mean_ms: u32, waiting| {
            let mut symptoms = Symptoms::default();
            symptoms.completed(at(0), 10, mean_ms * 1_000);
            (1..4).for_each(|bucket| symptoms.waited(at(bucket), waiting));
            symptoms.hanging(at(4))
        };
        assert_eq!([hanging(5, 30), hanging(5, 2), hanging(20_000, 30)], [Some((at(1), 30)), None, None]);
    }
}
