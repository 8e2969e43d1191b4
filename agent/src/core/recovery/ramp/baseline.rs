//! A ramp's baseline: the service's latency without a queue, and its background failure rate.
//!
//! Both are learnt in the first stages of a ramp, where nothing is overloaded yet.
//!
//! **Latency.** The probes give the first estimate, but all three may have been slow, and a high estimate hides a
//! queue. So the ramp's first calls refine it, here and on all other hosts. But hosts differ: one is farther away,
//! another sends heavier requests, a third lies. So the baseline is never below the fastest local call, whatever peers
//! report, nor below half of the probes' estimate.
//!
//! **Failures.** A service with 15 % errors recovers 2 s late, or 8 s if that rate is learnt slowly. Failures that
//! begin later may mean overload, so they take seconds to enter the baseline. Otherwise a service that sheds load would
//! be sent 1.5 times its capacity.

use std::time::Duration;

use super::Delays;
use crate::core::policy::Rate;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RampBaseline {
    /// The estimated latency; zero if unknown.
    time: Duration,
    /// The lowest estimate accepted.
    least: Duration,
    /// The latency of the fastest local call.
    fastest: Duration,
    /// The number of successful local calls.
    calls: u32,
    /// Failures in a million calls.
    failing: u32,
}

impl RampBaseline {
    /// Starts from the latency of the probes and that from before the outage. Probes have the service to themselves,
    /// and a service that always handles many calls at once takes longer for each.
    pub(super) fn of(probes: Duration, before: Duration) -> Self {
        Self { time: probes.max(before), least: before.max(probes / 2), fastest: Duration::MAX, calls: 0, failing: 0 }
    }

    pub(super) fn time(self) -> Duration {
        if self.calls < OWN_MIN { self.time } else { self.time.max(self.fastest * 13 / 10) }
    }

    /// Whether more of these calls fail than is normal: one failure is chance.
    pub(super) fn is_exceeded_by(self, all: Delays) -> bool {
        let most = u64::from(self.failing) + u64::from(MARGIN.ppm());
        u64::from(all.failed.saturating_sub(1)) * u64::from(Rate::ALL.ppm()) > most * u64::from(all.calls())
    }

    /// Records the latency of a successful local call. `is_quiet` means that the ramp is in its first stages.
    pub(super) fn took(&mut self, time: Duration, is_quiet: bool) {
        self.fastest = self.fastest.min(time);
        self.calls = self.calls.saturating_add(1);
        if is_quiet {
            self.lower_to(time * FASTEST_OF_MANY / 10);
        }
    }

    /// Lowers the estimate to `time`, but not below `least`.
    pub(super) fn lower_to(&mut self, time: Duration) {
        if !time.is_zero() && (self.time.is_zero() || time < self.time) {
            self.time = time.max(self.least);
        }
    }

    /// Updates the failure rate from the pooled calls, at every check. Very small samples are ignored.
    pub(super) fn see(&mut self, all: Delays, is_quiet: bool) {
        let learns = if is_quiet { AT_ONCE } else { SLOWLY };
        let failing = Rate::of(all.failed.into(), all.calls().into()).filter(|_| all.calls() >= CALLS_MIN);
        if let Some(failing) = failing {
            let change = (i64::from(failing.ppm()) - i64::from(self.failing)) / learns;
            self.failing = u32::try_from(i64::from(self.failing) + change).unwrap_or(0);
        }
    }
}

/// The ratio of the typical latency to the fastest of a few dozen calls, in tenths.
const FASTEST_OF_MANY: u32 = 18;

/// Fewest local calls for their fastest to count: one or two may be slow by chance.
const OWN_MIN: u32 = 3;

/// Fewest pooled calls that update the failure rate.
const CALLS_MIN: u32 = 4;

/// How far the failure rate may exceed the baseline.
const MARGIN: Rate = Rate::percent(15);

/// The smoothing divisor of the failure rate in the first stages: a mean over a quarter of a second.
const AT_ONCE: i64 = 5;

/// The divisor in later stages: a mean over twenty seconds.
const SLOWLY: i64 = 400;
