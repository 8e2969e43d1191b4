//! Recognizes a quota with fixed windows: it answers with `Retry-After`, and then accepts no call for a while.
//!
//! A quota that is refilled continuously sends that header too, but accepts calls between the throttled ones.

use std::time::Duration;

use crate::outcome::{Call, Outcome};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Renewals {
    /// When the quota was last used up.
    exhausted_at: MonoTime,
    /// When the quota is due to be renewed. It is cleared when a later call succeeds.
    retry_at: Option<MonoTime>,
    /// The successes since the latest renewal.
    successes: u32,
    has_windows: bool,
}

/// The rate that such a quota accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WindowRate {
    /// The answered calls, in thousandths, of a period of at most two windows.
    answered: u64,
    period: Duration,
    since_renewal: Duration,
    /// The shortest time between two renewals.
    window: Option<Duration>,
    /// The rate at the latest renewal.
    known: u64,
}

impl WindowRate {
    pub(super) fn record(&mut self, answered: u64, elapsed: Duration) {
        let kept = self.period.min((self.window.unwrap_or(WINDOW_MAX) * 2).saturating_sub(elapsed));
        self.answered = self.rate() * kept.as_millis() as u64 / 1_000 + answered * 1_000;
        (self.period, self.since_renewal) = (kept + elapsed, self.since_renewal + elapsed);
    }

    /// Records a renewal, and returns the rate in calls per 1,000 s.
    pub(super) fn renew(&mut self) -> u64 {
        // If a whole window was not used up, the average understates the quota.
        if self.window.is_some_and(|window| self.since_renewal > window * 3 / 2) {
            self.answered = self.answered.max(self.known * self.period.as_millis() as u64 / 1_000);
        }
        self.window = Some(std::mem::take(&mut self.since_renewal).min(self.window.unwrap_or(WINDOW_MAX)));
        self.known = self.rate();
        self.known
    }

    /// The pause that a job may make up for, because a window allows bursts.
    pub(super) fn slack(&self, is_exhausted: bool) -> Duration {
        self.window.unwrap_or_default().min(if is_exhausted { OVERSLEPT } else { SLACK_MAX })
    }

    /// Whether the current rate has not yet lasted for a whole window. A higher rate would use up the quota before any
    /// call showed that.
    pub(super) fn is_untried(&self) -> bool {
        Some(self.since_renewal) < self.window
    }

    fn rate(&self) -> u64 {
        self.answered * 1_000 / (self.period.as_millis() as u64).max(1)
    }
}

impl Renewals {
    pub(super) fn record(&mut self, now: MonoTime, outcome: Outcome, call: &Call, calls: u32) {
        let began = now.before(call.duration.unwrap_or(UNTIMED));
        match (outcome, call.retry_after) {
            (Outcome::Throttled, Some(wait)) if self.retry_at.is_none() => {
                self.has_windows &= now.since(self.exhausted_at) >= PAUSE_MIN * 2;
                (self.exhausted_at, self.retry_at) = (now, Some(now + wait.min(WINDOW_MAX)));
            }
            (Outcome::Success, _) if self.retry_at.is_some() && began > self.exhausted_at => {
                self.has_windows |= began.since(self.exhausted_at) >= PAUSE_MIN;
                self.has_windows &= self.successes >= CALLS_MIN;
                (self.retry_at, self.successes) = (None, calls);
            }
            (Outcome::Success, _) => self.successes = self.successes.saturating_add(calls),
            _ => {}
        }
    }

    /// Whether a renewal is still expected.
    pub(super) fn is_exhausted(&self, now: MonoTime) -> bool {
        self.retry_at.is_some_and(|at| now < at + LATE_MAX)
    }

    /// Whether a window was used up since `then`, and has been renewed.
    pub(super) fn is_renewed_since(&self, then: MonoTime) -> bool {
        self.has_windows && self.retry_at.is_none() && self.exhausted_at >= then
    }
}

/// The fewest successes in a window. With fewer, the pause may be that of a lone worker which was throttled at random.
const CALLS_MIN: u32 = 5;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const SLACK_MAX: Duration = Duration::from_secs(2);
const WINDOW_MAX: Duration = Duration::from_secs(60);

/// `Retry-After` is rounded up to whole seconds, so workers miss this much of the next window on average.
const OVERSLEPT: Duration = Duration::from_millis(500);

/// The time for a worker to wake up, and for its call to end.
const LATE_MAX: Duration = Duration::from_secs(10);

/// The duration that is assumed if a report has none.
const UNTIMED: Duration = Duration::from_secs(1);
