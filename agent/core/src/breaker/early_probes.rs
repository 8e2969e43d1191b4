//! Lets refused calls earn a probe before the wait in Open is over.
//!
//! A long wait is cheap for a service that is rarely called, and costs a busy one all its calls. So every ten refused
//! calls earn a probe, but no sooner than a pause after the last failure. The pause doubles with each failure until the
//! breaker closes. A failed early probe does not reopen the breaker: it stays HalfOpen, as in a cluster's opening, so that
//! an outage is not a stream of transitions.
//!
//! If calls become few again, the whole wait of Open applies, and a failed probe reopens. The retry time of a rejection
//! is therefore the latest one: more calls can shorten it.

use std::time::Duration;

use rand_core::Rng;

use super::backoff::with_equal_jitter;
use crate::time::MonoTime;

/// The progress towards the next early probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EarlyProbes {
    not_before: MonoTime,
    /// Calls asked for since the last failure.
    asked: u32,
    /// Trips and failed probes since the breaker was last Closed.
    failures: u32,
}

impl EarlyProbes {
    /// Starts the pause after a trip or a failed probe.
    pub(super) fn failed(&mut self, now: MonoTime, rng: &mut dyn Rng) {
        let pause = PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(self.failures)).min(PAUSE_MAX);
        *self = Self {
            not_before: now + with_equal_jitter(pause, rng),
            asked: 0,
            failures: self.failures.saturating_add(1),
        };
    }

    /// Returns a state that allows no early probe before `until`.
    pub(super) fn not_before(until: MonoTime) -> Self {
        Self { not_before: until, ..Self::default() }
    }

    /// Counts calls that were asked for during the wait. Returns when a probe may start, once one is earned.
    pub(super) fn ask(&mut self, calls: u32) -> Option<MonoTime> {
        self.asked = self.asked.saturating_add(calls);
        self.is_earned().then_some(self.not_before)
    }

    pub(super) fn is_earned(&self) -> bool {
        self.asked > REFUSALS
    }
}

/// Refused calls that earn a probe. So a dead service gets less than a tenth of the calls, and a script that checks the
/// refusal after a trip still sees it.
pub const REFUSALS: u32 = 10;

/// The first pause is that of a cluster's opening. The longest is above a cluster's, because every host probes.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
