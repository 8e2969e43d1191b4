//! Sums the calls of all ramping hosts over several checks, because one check may have too few for a conclusion.

use super::delays::Delays;
use crate::policy::Rate;
use crate::recovery::quota_test::{CALL, Calls};

/// Each sum is in thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) calls: u64,
    pub(super) failed: u64,
    /// The calls without any delay.
    prompt: u64,
    delay: u64,
    /// The hosts' reports, including those without a call.
    reports: u64,
}

impl Sample {
    /// One check of the pooled calls of `hosts`.
    pub(super) fn of(all: Delays, hosts: u64) -> Self {
        let (calls, failed) = (all.calls().into(), all.failed.min(all.calls()).into());
        Self { calls, failed, prompt: all.delayed[0].into(), delay: all.total_delay(), reports: hosts }
            .scaled(CALL, CHECKS_PER_CALL)
    }

    /// Adds newer calls, and keeps only as many of the older ones as are needed for a total of `calls`.
    pub(super) fn followed_by(self, newer: Self, calls: u64) -> Self {
        newer + self.scaled(calls.saturating_sub(newer.calls).min(self.calls), self.calls.max(1))
    }

    /// Whether there are enough calls, apart from rounding.
    pub(super) fn is_complete(self) -> bool {
        self.calls + CALL > SAMPLE
    }

    pub(super) fn failure_rate(self) -> Rate {
        Rate::of(self.failed, self.calls).unwrap_or_default()
    }

    /// Returns the counts for a quota test, treating all failures as throttled calls.
    pub(super) fn throttled(self) -> Calls {
        Calls { all: self.calls, throttled: self.failed }
    }

    /// Returns the mean delay, in thousandths of the tolerable delay.
    pub(super) fn mean_delay(self) -> u64 {
        self.delay / self.calls.max(1)
    }

    /// Whether a part of the service is unaffected.
    pub(super) fn has_prompt_calls(self) -> bool {
        self.prompt >= CALL
    }

    /// The calls per report. Their total would depend on how many hosts were heard.
    pub(super) fn load(self) -> u64 {
        self.calls * CALL / self.reports.max(1)
    }

    fn scaled(self, times: u64, by: u64) -> Self {
        let [calls, failed, prompt, delay, reports] =
            [self.calls, self.failed, self.prompt, self.delay, self.reports].map(|sum| sum.saturating_mul(times) / by);
        Self { calls, failed, prompt, delay, reports }
    }
}

impl std::ops::Add for Sample {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            calls: self.calls + other.calls,
            failed: self.failed + other.failed,
            prompt: self.prompt + other.prompt,
            delay: self.delay + other.delay,
            reports: self.reports + other.reports,
        }
    }
}

/// The number of checks that see each completed call.
const CHECKS_PER_CALL: u64 = 5;

/// The calls of a complete sample. With fewer, chance would often hide a twofold change.
pub(super) const SAMPLE: u64 = 16 * CALL;
