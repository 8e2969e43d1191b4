//! Estimates how much of a call's duration is the caller's own delay, when the caller is short of CPU.
//!
//! The caller's library reports each time that its own scheduler was late. A call needs many turns of that scheduler,
//! so it can suffer many such delays even if the service answers at once. The estimate, called the *allowance*, is
//! subtracted from the ages of the calls. While there is an allowance, no latency is taken as evidence of a queue at
//! the service: many threads that share little CPU time take far longer than their scheduler's delays.
//!
//! Delays add to the allowance, and time uses it up. So it grows only while the caller is late for over a third of the
//! time, and a single pause has little effect. It has a bound in proportion to the longest recent delay. A hang leaves
//! the caller with less work, so that bound soon falls, and the hang shows.
//!
//! A real hang is therefore limited later, and can take 20 s to show if the caller has just had more work than it can
//! do. The user's other processes that call the service share its backlog, and so that delay.
//!
//! A Python process with under 3 % of a core reports no delay, because it cannot tell so long a delay from a blocking
//! call. Its calls can therefore become overdue although the service is healthy.

use std::time::Duration;

use crate::time::MonoTime;

/// The allowance of one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    process: Option<u64>,
    /// When the allowance is used up.
    until: MonoTime,
    /// When the process has caught up, unless it reports another delay.
    calm_at: MonoTime,
}

impl Lag {
    #[inline]
    #[must_use]
    pub fn allowance(self, now: MonoTime) -> Duration {
        if now < self.calm_at { self.until.since(now) } else { Duration::ZERO }
    }

    /// Replaces this lag with `other` if that is from the same process, or from a more delayed one.
    #[inline]
    pub(super) fn merge(&mut self, now: MonoTime, other: Self) {
        if other.process.is_some() && (other.process == self.process || other.allowance(now) > self.allowance(now)) {
            *self = other;
        }
    }
}

/// The delays that one process has reported.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    lag: Lag,
    /// The longest delay in the previous period with a delay, and in the current one.
    longest: [Duration; 2],
    period_ends: MonoTime,
}

impl Delays {
    /// `process` distinguishes this process from the other callers of a service.
    #[must_use]
    pub fn new(process: u64) -> Self {
        let lag = Lag { process: Some(process), ..Lag::default() };
        Self { lag, longest: [Duration::ZERO; 2], period_ends: MonoTime::default() }
    }

    /// Records that the process's scheduler has just been late by `delay`.
    pub fn record(&mut self, now: MonoTime, delay: Duration) {
        let delay = delay.min(ALLOWANCE_MAX);
        if now >= self.period_ends {
            (self.longest, self.period_ends) = ([self.longest[1], Duration::ZERO], now + PERIOD);
        }
        self.longest[1] = self.longest[1].max(delay);
        let longest = self.longest[0].max(self.longest[1]);
        let allowance = (self.lag.allowance(now) + delay * GAIN).min(longest * TURNS_PER_CALL).min(ALLOWANCE_MAX);
        self.lag.until = now + allowance;
        self.lag.calm_at = now + PERIOD.max(longest * GAIN);
    }

    #[must_use]
    pub fn lag(&self) -> Lag {
        self.lag
    }
}

const GAIN: u32 = 3;

/// An async HTTP client needs up to about twenty turns of its event loop for a request on a new connection.
const TURNS_PER_CALL: u32 = 30;

/// A process with short delays gets at least [`TURNS_PER_CALL`] turns in this time.
const PERIOD: Duration = Duration::from_secs(3);

const ALLOWANCE_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lag after some phases. Each phase is its length in seconds, a delay in milliseconds, and the
    /// interval in milliseconds at which that delay recurs.
    fn lag_after(process: u64, phases: &[(u64, u64, u64)]) -> (Lag, MonoTime) {
        let (mut delays, mut now) = (Delays::new(process), MonoTime::default());
        for &(seconds, delay_ms, interval_ms) in phases {
            for _ in 0..seconds * 1_000 / interval_ms {
                now = now + Duration::from_millis(interval_ms);
                delays.record(now, Duration::from_millis(delay_ms));
            }
        }
        (delays.lag(), now)
    }

    fn allowance_ms(phases: &[(u64, u64, u64)]) -> u128 {
        let (lag, now) = lag_after(1, phases);
        lag.allowance(now).as_millis()
    }

    #[test]
    fn only_frequent_delays_add_up_and_only_to_a_bound() {
        let phases = [(60, 50, 200), (60, 90, 100), (60, u64::MAX, 100)];
        assert_eq!(phases.map(|phase| allowance_ms(&[phase])), [150, 2_700, 30_000]);
    }

    #[test]
    fn a_large_allowance_ends_soon_after_its_long_delays() {
        let heavy = (60, 1_000, 1_000);
        assert_eq!([2, 6].map(|seconds| allowance_ms(&[heavy, (seconds, 90, 100)])), [30_000, 2_700]);
        let (lag, now) = lag_after(1, &[heavy]);
        assert_eq!(lag.allowance(now + PERIOD), Duration::ZERO);
    }

    #[test]
    fn only_its_own_process_lowers_the_lag_of_a_service() {
        let ((heavy, now), light) = (lag_after(1, &[(60, 1_000, 1_000)]), [(60, 90, 100)]);
        let mut lag = heavy;
        lag.merge(now, Lag::default());
        lag.merge(now, lag_after(2, &light).0);
        assert_eq!(lag, heavy);
        lag.merge(now, lag_after(1, &light).0);
        assert_eq!(lag.allowance(now).as_millis(), 2_700);
    }
}
