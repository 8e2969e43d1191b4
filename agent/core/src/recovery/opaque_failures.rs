//! Recognizes failures that may be the breaker's own rejections.
//!
//! An application may replace an inner guard's rejection with an error of its own, which the outer guard reports. Such
//! a failure is *opaque*: it names no status, connection error or timeout. If the outage began with failures that had a
//! known cause, opaque failures are doubted until a probe fails opaquely while no call was rejected.
//!
//! The totals always count them. If all of a service's failures have custom kinds, only the library can recognize a
//! rejection, and only if the application keeps it as the error's cause.

use std::time::Duration;

use crate::outcome::{Call, Cause, Outcome};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpaqueFailures {
    /// The latest failures before a trip, one bit each, with the latest in the lowest bit. A bit is set in `known` if
    /// the failure had a known cause, and otherwise in `opaque`.
    known: u16,
    opaque: u16,
    failed_at: MonoTime,
    trusted_until: MonoTime,
}

impl OpaqueFailures {
    /// Records a failed call of a closed breaker, whose cause cannot be a rejection.
    pub fn record(&mut self, now: MonoTime, call: &Call) {
        if now.since(self.failed_at) > SAME_OUTAGE {
            (self.known, self.opaque) = (0, 0);
        }
        self.known = self.known << 1 | u16::from(!is_opaque(call));
        self.opaque = self.opaque << 1 | u16::from(is_opaque(call));
        self.failed_at = now;
    }

    /// Whether a failure may have been caused by a rejection. Each failure of an inner guard causes a failure of every
    /// guard around it, so it suffices that over a quarter of the earlier failures had a known cause.
    pub fn is_doubtful(&self, now: MonoTime, call: &Call) -> bool {
        is_opaque(call) && now >= self.trusted_until && self.known.count_ones() * 3 > self.opaque.count_ones()
    }

    /// Records an opaque failure that no rejection can explain.
    pub fn confirm(&mut self, now: MonoTime) {
        self.trusted_until = now + TRUSTED_FOR;
    }
}

fn is_opaque(call: &Call) -> bool {
    call.outcome == Outcome::Failure && !call.cause().is_some_and(Cause::is_known)
}

/// Failures this close together belong to one outage: the default window.
const SAME_OUTAGE: Duration = Duration::from_secs(10);

/// How long opaque failures are trusted after a confirmation. Each confirmation costs a few failed calls, so it is
/// rarely repeated.
const TRUSTED_FOR: Duration = Duration::from_secs(60);
