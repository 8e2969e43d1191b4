//! One edge of the call graph: the baseline and the latest calls between a caller and a service.

use std::time::Duration;

use super::baseline::{LEAST, LinkBaseline, per_mille};
use super::losses::{HALF_SECOND, Losses};
use super::{Observation, SCORE_MAX};
use crate::calls::completion_order::CompletionOrder;
use crate::calls::trailing::Trailing;
use crate::time::MonoTime;

/// The calls of one service to another.
#[derive(Clone, Debug, Default)]
pub(super) struct CallLink {
    pub(super) baseline: LinkBaseline,
    /// The 90th percentile of the service's baseline. It stays as it is while calls are slow.
    usual: Duration,
    completions: CompletionOrder,
    current: HalfSecond,
    latest: LatestCalls,
    pub(super) losses: Losses,
    /// The last call, even if it was rejected.
    pub(super) last_call: MonoTime,
    /// The calls of the current period and the one before, including rejected ones.
    attempts: Trailing<u32, 2>,
}

/// Two sums of evidence, in thousandths of a half second: that a service is slow, and that it fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Score {
    pub(super) slow: i32,
    pub(super) failing: i32,
}

impl Score {
    pub(super) fn strongest(self) -> i32 {
        self.slow.max(self.failing)
    }

    pub(super) fn of(self, failing: bool) -> i32 {
        if failing { self.failing } else { self.slow }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { slow: self.slow + other.slow, failing: self.failing + other.failing }
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self { slow: self.slow - other.slow, failing: self.failing - other.failing }
    }

    /// Clamps both scores to `0..=most`.
    pub(super) fn within(self, most: i32) -> Self {
        Self { slow: self.slow.clamp(0, most), failing: self.failing.clamp(0, most) }
    }
}

/// The calls of half a second.
#[derive(Clone, Copy, Debug, Default)]
struct HalfSecond {
    since: Option<MonoTime>,
    calls: u64,
    failed: u64,
    /// The number of reported durations. A batch's mean counts as one.
    timed: u64,
    slow: u64,
    /// The part already added to the score.
    counted: Score,
}

/// The last sixteen calls, a bit for each, the newest lowest.
#[derive(Clone, Copy, Debug, Default)]
struct LatestCalls {
    unusual: u16,
    known: u32,
    at: MonoTime,
}

impl CallLink {
    /// Records calls, and updates the service's score.
    pub(super) fn note(&mut self, now: MonoTime, calls: &Observation<'_>, learns: bool, score: &mut Score) {
        self.last_call = now;
        let answered_in = calls.took.filter(|_| !calls.failed);
        if let Some(took) = answered_in {
            self.completions.record(now, took);
        }
        let is_early = answered_in.is_some_and(|took| self.completions.is_early(now, took));
        let is_biased = is_early || answered_in.is_some() && self.completions.was_straggler();
        if self.baseline.calls() >= LEAST {
            let usual = self.baseline.limit(now).filter(|_| !is_biased).map(|own| own.max(self.usual));
            let limit = usual.map(|usual| usual + HARMLESS.max(usual / 4));
            let slow = calls.took.zip(limit).map(|(took, limit)| took > limit);
            if calls.failed || slow.is_some() {
                self.latest.note(now, calls.failed || slow == Some(true));
            }
            let before = *score;
            *score = before.plus(self.current.note(now, calls, slow, self.baseline.failing(now))).within(SCORE_MAX);
            // The score may have been clamped.
            self.current.counted = self.current.counted.plus(score.minus(before));
        }
        if learns {
            if !self.was_last_unusual() {
                self.usual = calls.usual;
            }
            self.baseline.learn(now, calls, is_early);
        }
    }

    /// Records calls that have ended or were rejected.
    pub(super) fn count(&mut self, now: MonoTime, calls: u32) {
        self.last_call = now;
        let attempts = self.attempts.at(now.count_of(PERIOD));
        *attempts = attempts.saturating_add(calls);
    }

    pub(super) fn recent_calls(&self, now: MonoTime) -> u64 {
        self.attempts.left(now.count_of(PERIOD)).iter().copied().map(u64::from).sum()
    }

    pub(super) fn was_last_unusual(&self) -> bool {
        self.latest.unusual & 1 == 1
    }

    /// How many of the last sixteen calls were unusual; `None` without recent calls.
    pub(super) fn unusual(&self, now: MonoTime) -> Option<u32> {
        let is_recent = self.latest.known > 0 && now.since(self.latest.at) <= super::SILENCE;
        is_recent.then(|| self.latest.unusual.count_ones() * LATEST / self.latest.known)
    }
}

impl HalfSecond {
    fn note(&mut self, now: MonoTime, calls: &Observation<'_>, slow: Option<bool>, usually_failing: i32) -> Score {
        if self.since.is_none_or(|since| now.since(since) >= HALF_SECOND) {
            *self = Self { since: Some(now), ..Self::default() };
        }
        let count = |is_so: bool| u64::from(calls.calls) * u64::from(is_so);
        self.calls += count(true);
        self.failed += count(calls.failed);
        self.timed += u64::from(slow.is_some());
        self.slow += u64::from(slow == Some(true));
        // Untimed calls are no evidence about latency.
        let slow = if self.timed == 0 { 0 } else { per_mille(self.slow, self.timed) - TOLERATED };
        let failing = per_mille(self.failed, self.calls) - TOLERATED - usually_failing;
        Score { slow, failing }.minus(self.counted)
    }
}

impl LatestCalls {
    fn note(&mut self, now: MonoTime, unusual: bool) {
        self.unusual = self.unusual << 1 | u16::from(unusual);
        self.known = (self.known + 1).min(LATEST);
        self.at = now;
    }
}

/// Two of these are the five minutes that a view covers.
const PERIOD: Duration = Duration::from_secs(150);

/// The number of calls remembered individually.
const LATEST: u32 = u16::BITS;

/// Unusual calls per thousand that are tolerated. A hundred exceed the 90th percentile by definition, and they come in
/// clusters.
const TOLERATED: i32 = 350;

/// Extra latency that is too small to warn about. So is a quarter of the usual latency.
const HARMLESS: Duration = Duration::from_millis(25);
