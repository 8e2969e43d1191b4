//! Running totals of a service, for as long as it is tracked. No breaker decides by them.
//!
//! Totals, history, metrics and incidents follow the calls, whatever the breaker does with them. A probe counts like
//! any other call. A call that is in flight at a trip or an override counts when it ends, and also as `dropped`,
//! because it stays out of the window. A throttled call counts as failed, although metrics list it separately.

use crate::outcome::Outcome;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub granted: u64,
    pub rejected: u64,
    /// Calls that were allowed, but that a fully enforced policy would have rejected.
    pub would_reject: u64,
    pub dropped: u64,
    /// Calls reported without a permit.
    pub unasked: u64,
    pub ended: OutcomeCounts,
    /// Calls with a known duration.
    pub timed: u64,
    /// How long these took, in microseconds.
    pub took_us: u64,
}

/// Outcomes, as classified by the policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutcomeCounts {
    pub succeeded: u64,
    /// Failures other than timeouts and throttled calls.
    pub failed: u64,
    pub timed_out: u64,
    /// Those that the service throttled.
    pub throttled: u64,
    pub ignored: u64,
}

impl OutcomeCounts {
    pub fn all(self) -> u64 {
        self.succeeded + self.failed + self.timed_out + self.throttled + self.ignored
    }

    /// The calls that a breaker counts as failed.
    pub fn unsuccessful(self) -> u64 {
        self.failed + self.timed_out + self.throttled
    }

    /// Adds `calls` calls with this outcome.
    pub fn count(&mut self, outcome: Outcome, calls: u32) {
        let count = match outcome {
            Outcome::Success => &mut self.succeeded,
            Outcome::Failure => &mut self.failed,
            Outcome::Timeout => &mut self.timed_out,
            Outcome::Throttled => &mut self.throttled,
            Outcome::Ignored => &mut self.ignored,
            // These calls have no outcome to count.
            Outcome::Cancelled | Outcome::Abandoned => return,
        };
        *count += u64::from(calls);
    }
}
