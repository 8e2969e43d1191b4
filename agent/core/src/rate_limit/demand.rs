//! Estimates the part of a limit that one class of calls on this host needs.
//!
//! That is its recent rate, plus what repays its debt. Calls that wait hide their rate, so their estimate doubles at
//! each review while they are refused, and halves otherwise.

use std::time::Duration;

use super::bucket::nanos;
use crate::policy::{Rate, RateLimit};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Demand {
    /// The calls since the last review.
    calls: u32,
    /// Until when a call is taken to be waiting.
    waits_until: MonoTime,
    /// In millionths of the limit: the moving average of the calls, the recent peak of that with the debt, and the
    /// estimate for calls that wait.
    rate: u64,
    peak: u64,
    backlog: u64,
}

impl Demand {
    pub(super) fn add_calls(&mut self, calls: u32) {
        self.calls = self.calls.saturating_add(calls);
    }

    pub(super) fn note_waiting(&mut self, now: MonoTime) {
        self.waits_until = now + ASKS_EVERY;
    }

    pub(super) fn is_waiting(&self, now: MonoTime) -> bool {
        now < self.waits_until
    }

    pub(super) fn review(&mut self, now: MonoTime, elapsed: Duration, limit: RateLimit, debt: Duration) -> Rate {
        let cost = limit.gap().saturating_mul(std::mem::take(&mut self.calls));
        // Rates far above the limit would only take longer to fade.
        self.rate = (faded(self.rate, elapsed, SMOOTHED_OVER) + ppm(cost, SMOOTHED_OVER + elapsed)).min(2 * WHOLE);
        self.peak = faded(self.peak, elapsed, PEAK_FADES_IN).max(self.rate + ppm(debt, REPAID_IN)).min(WHOLE);
        let doubled = (2 * self.peak.max(self.backlog)).clamp(BACKLOG_MIN, WHOLE);
        self.backlog = if self.is_waiting(now) { doubled } else { self.backlog / 2 };
        let estimate = self.peak.max(self.backlog);
        Rate::of(estimate, WHOLE).filter(|_| estimate >= ESTIMATE_MIN).unwrap_or_default()
    }
}

fn faded(value: u64, elapsed: Duration, fades_in: Duration) -> u64 {
    (u128::from(value) * fades_in.as_nanos() / (fades_in + elapsed).as_nanos()) as u64
}

fn ppm(part: Duration, whole: Duration) -> u64 {
    (nanos(part) / (nanos(whole) / WHOLE as i64)).unsigned_abs()
}

const WHOLE: u64 = Rate::ALL.ppm() as u64;

/// The times over which the rate is averaged and a debt is repaid. A debt raises the estimate at once, so they need not
/// be shorter.
const SMOOTHED_OVER: Duration = Duration::from_secs(1);
const REPAID_IN: Duration = Duration::from_secs(1);

/// Each move of a share leaves a part of the limit unused for one review, so shares should not follow each call.
const PEAK_FADES_IN: Duration = Duration::from_secs(2);

/// The first call of a library's queue asks at least this often.
const ASKS_EVERY: Duration = Duration::from_millis(125);

/// The first estimate for waiting calls. Doubling from here, it reaches the whole limit within four reviews.
const BACKLOG_MIN: u64 = WHOLE / 8;

/// A lower estimate counts as none, so that the reports of an idle host stop changing.
const ESTIMATE_MIN: u64 = WHOLE / 10_000;
