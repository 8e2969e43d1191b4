//! The wait that a service asks for with `Retry-After`.
//!
//! One such answer may concern a single user or route, so it causes no rejection by itself. It sets the wait of a
//! breaker that trips anyway, and delays the probes of a cluster trip. It is ignored for ten seconds after another call has
//! been served beside such answers.
//!
//! In a cluster trip, a host that has not got the header holds back its probes only if a quorum of the callers has.

use std::time::Duration;

use rand_core::Rng;

use super::Breaker;
use super::backoff::with_equal_jitter;
use super::partial::IN_FLIGHT;
use super::state::StateKind;
use crate::outcome::{Call, Outcome};
use crate::policy::Recovery;
use crate::time::MonoTime;

/// Whether the header has come on all calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Headers {
    /// When the latest run of them began, and until when a further one belongs to that run.
    since: MonoTime,
    until: MonoTime,
    ignored_until: MonoTime,
    latest_wait: Duration,
}

impl Headers {
    #[inline]
    fn record(&mut self, now: MonoTime, call: &Call) {
        if let Some(wait) = call.retry_after.filter(|_| call.outcome != Outcome::Success) {
            self.latest_wait = wait;
            (self.since, self.until) = (if now < self.until { self.since } else { now }, now + REMEMBERED);
        } else if call.outcome == Outcome::Success
            && now < self.until
            && now.before(call.duration.unwrap_or_default() + IN_FLIGHT) >= self.since
        {
            self.ignored_until = self.until;
        }
    }

    pub(super) fn concerns_others(self, now: MonoTime) -> bool {
        now < self.ignored_until
    }
}

impl Breaker {
    /// Remembers what the latest call asked for. The wait is capped at `recovery_timeout`, and then extended by up
    /// to a tenth, so that hosts do not return together.
    #[inline]
    pub fn note_retry_after(&mut self, now: MonoTime, call: &Call, rng: &mut dyn Rng) {
        self.retry_after.record(now, call);
        if matches!(call.outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled) {
            let wait = call.retry_after.filter(|_| self.policy.recovery == Recovery::Adaptive);
            let wait = wait.map(|wait| wait.min(self.policy.recovery_timeout)).filter(|wait| *wait >= WAIT_MIN);
            self.retry_at = wait.map(|wait| now + (wait * 9 / 10 + with_equal_jitter(wait / 5, rng)));
            self.retry_at.take_if(|_| self.retry_after.concerns_others(now));
        } else if call.outcome == Outcome::Success && self.retry_at.is_some() && !self.is_waiting() {
            self.retry_at = None;
        }
    }

    /// Whether some calls are told to stay away for long, while others are served. A shared quota rarely does that.
    pub fn throttles_one_caller(&self, now: MonoTime) -> bool {
        self.retry_after.concerns_others(now) && self.retry_after.latest_wait >= REMEMBERED
    }

    /// Whether calls are rejected or probed. A success may then be from before the wait was asked for.
    fn is_waiting(&self) -> bool {
        matches!(self.state.kind(), StateKind::Open | StateKind::HalfOpen)
    }

    /// As [`Breaker::retry_at`], but only while calls are rejected.
    pub fn waits_until(&self, now: MonoTime) -> Option<MonoTime> {
        self.retry_at(now).filter(|_| self.is_waiting())
    }

    /// Returns the end of the wait that the service asked for, while it lasts.
    pub fn retry_at(&self, now: MonoTime) -> Option<MonoTime> {
        self.retry_at.filter(|at| *at > now)
    }
}

/// As long as the default window.
const REMEMBERED: Duration = Duration::from_secs(10);

/// A shorter wait is ignored, because early probes pause as long anyway.
const WAIT_MIN: Duration = Duration::from_millis(100);
