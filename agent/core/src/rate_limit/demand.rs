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
    /// The moving average of the calls, and the latest estimate, in millionths of the limit.
    rate: u64,
    estimate: u64,
    backlog: u64,
}

impl Demand {
    pub(super) fn add_calls(&mut self, calls: u32) {
        self.calls = self.calls.saturating_add(calls);
    }

    pub(super) fn note_waiting(&mut self, now: MonoTime) {
        self.waits_until = now + ASKS_EVERY;
    }

    pub(super) fn review(&mut self, now: MonoTime, elapsed: Duration, limit: RateLimit, debt: Duration) -> Rate {
        let cost = limit.gap().saturating_mul(std::mem::take(&mut self.calls));
        let kept = u128::from(self.rate) * SMOOTHED_OVER.as_nanos() / (SMOOTHED_OVER + elapsed).as_nanos();
        // Rates far above the limit would only take longer to fade.
        self.rate = (kept as u64 + ppm(cost, SMOOTHED_OVER + elapsed)).min(2 * WHOLE);
        self.backlog = if now < self.waits_until { (2 * self.estimate).max(BACKLOG_MIN) } else { self.backlog / 2 };
        self.estimate = (self.rate + ppm(debt, REPAID_IN)).max(self.backlog).min(WHOLE);
        Rate::of(self.estimate, WHOLE).filter(|_| self.estimate >= ESTIMATE_MIN).unwrap_or_default()
    }
}

fn ppm(part: Duration, whole: Duration) -> u64 {
    (nanos(part) / (nanos(whole) / WHOLE as i64)).unsigned_abs()
}

const WHOLE: u64 = Rate::ALL.ppm() as u64;

/// Shorter times follow a change sooner, but each move of a share leaves a part of the limit unused for one review.
const SMOOTHED_OVER: Duration = Duration::from_secs(1);
const REPAID_IN: Duration = Duration::from_secs(1);

/// The first call of a library's queue asks at least this often.
const ASKS_EVERY: Duration = Duration::from_millis(125);

/// From here, a backlog asks for the whole limit within four reviews.
const BACKLOG_MIN: u64 = WHOLE / 8;

/// A lower estimate counts as none, so that the reports of an idle host stop changing.
const ESTIMATE_MIN: u64 = WHOLE / 10_000;
