//! Recognizes failures that may be the breaker's own rejections.
//!
//! An application may replace an inner guard's rejection with an error of its own, which the outer guard reports. Such
//! a failure is *opaque*: it names no status, connection error or timeout. If the outage began with failures that did,
//! opaque ones are doubted until a probe fails so while no call was rejected.

use std::time::Duration;

use crate::core::outcome::{Call, Cause, Outcome};
use crate::core::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpaqueFailures {
    /// When a call last failed with a known cause.
    known_cause_at: Option<MonoTime>,
    trusted_until: MonoTime,
}

impl OpaqueFailures {
    #[inline]
    pub fn record(&mut self, now: MonoTime, call: &Call) {
        if call.outcome != Outcome::Success && call.cause().is_some_and(Cause::is_known) {
            self.known_cause_at = Some(now);
        }
    }

    /// Whether a call may have failed by a rejection, in an outage that tripped the breaker at `tripped`.
    pub fn is_doubtful(&self, now: MonoTime, call: &Call, tripped: MonoTime) -> bool {
        let is_opaque = call.outcome == Outcome::Failure && !call.cause().is_some_and(Cause::is_known);
        is_opaque && now >= self.trusted_until && self.known_cause_at.is_some_and(|at| at + BEFORE_TRIP >= tripped)
    }

    /// Records an opaque failure that no rejection can explain.
    pub fn confirm(&mut self, now: MonoTime) {
        self.trusted_until = now + TRUSTED_FOR;
    }
}

/// Failures this long before a trip belong to its outage: the default window.
const BEFORE_TRIP: Duration = Duration::from_secs(10);

/// Each confirmation costs a few failed calls, so it is rarely repeated.
const TRUSTED_FOR: Duration = Duration::from_secs(60);
