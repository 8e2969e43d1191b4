//! Estimates a service's latency and failure rate without load. The ramp steers by the difference from these.
//!
//! **Latency.** The estimate starts from the service's baseline and the probes. All probes may have been slow, and a
//! high estimate hides a queue, so the ramp's first calls refine it, here and on all other hosts. But hosts differ: one
//! is farther away, another sends heavier requests, a third lies. So the estimate is never below the fastest local call
//! or the baseline, whatever peers report. Only an [experiment](super::experiment) raises it, so an overload never
//! becomes the norm.
//!
//! **Failures.** The rate starts at what Closed tolerated before the trip.

use std::time::Duration;

use super::RampStart;
use super::sample::Sample;
use crate::baseline::UsualLatency;
use crate::policy::Rate;
use crate::recovery::quota_test::CALL;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unloaded {
    /// The estimated latency; zero if unknown.
    time: Duration,
    /// The lowest estimate accepted.
    least: Duration,
    /// The latency of the fastest local call.
    fastest: Duration,
    /// The latency of the latest successful local call.
    pub(super) newest: Duration,
    /// The number of successful local calls.
    pub(super) calls: u32,
    /// The failure rate before the trip, and the one that sending less has not improved.
    pub(super) usually_failing: Rate,
    pub(super) failing: Rate,
    /// Whether a part of the calls times out at any load. The breaker alone then judges failures, because a service
    /// turns timeouts into quick errors while it limits its own dependency.
    pub(super) times_out: bool,
}

impl Unloaded {
    /// Returns the initial estimates. The probes' latency is raised to the baseline, because probes have the service to
    /// themselves, and a service that always handles many calls at once takes longer for each.
    ///
    /// If other pools may have loaded the service first, no call since the outage shows its latency without a queue.
    pub(super) fn of(start: &RampStart) -> Self {
        let (probes, before) = (start.baseline, typical(start.usual));
        let is_loaded = start.is_shared && !before.is_zero();
        Self {
            time: if is_loaded { before } else { probes.max(before) },
            least: if before.is_zero() { probes / 2 } else { before },
            fastest: if is_loaded { before } else { Duration::MAX },
            newest: Duration::ZERO,
            calls: 0,
            usually_failing: start.usually_failing,
            failing: Rate::default(),
            times_out: false,
        }
    }

    /// Starts from at least this estimate.
    pub(super) fn at_first(self, time: Duration) -> Self {
        Self { time: self.time.max(time), ..self }
    }

    /// The estimate, even if no local call has been that fast.
    pub(super) fn estimate(self) -> Duration {
        self.time
    }

    pub(super) fn time(self) -> Duration {
        if self.calls < OWN_MIN { self.time } else { self.time.max(with_margin(self.fastest)) }
    }

    pub(super) fn fastest(self) -> Option<Duration> {
        (self.calls > 0).then_some(self.fastest)
    }

    /// Whether more calls fail than the unloaded rate, a margin and chance explain. Once they do, the failure rate must
    /// come close to the unloaded one before this is false again, or the share would hover.
    pub(super) fn is_exceeded_by(self, recent: Sample, was_exceeded: bool) -> bool {
        let (rate, calls) = (self.failing.max(self.usually_failing), recent.calls / CALL);
        if was_exceeded {
            return recent.failed > CALL && recent.failure_rate().ppm() > rate.ppm() + MARGIN.ppm() / 3;
        }
        // In millionths of a call. One failure is always chance.
        let deviation = (calls * u64::from(rate.times(rate.rest()).ppm())).isqrt() * 1_000;
        recent.failed.saturating_sub(CALL) * 1_000 > u64::from(rate.ppm() + MARGIN.ppm()) * calls + 2 * deviation
    }

    /// Records the latency of a successful local call. `is_quiet` means that the ramp is in its first stages.
    pub(super) fn took(&mut self, time: Duration, is_quiet: bool) {
        (self.fastest, self.newest) = (self.fastest.min(time), time);
        self.calls = self.calls.saturating_add(1);
        if is_quiet {
            self.lower_to(time * FASTEST_OF_MANY / 100);
        }
    }

    /// Whether such calls would exceed the target delay at any timeout.
    pub(super) fn is_far_below(self, usual: UsualLatency) -> bool {
        typical(usual) > self.time() * 4
    }

    /// Raises the estimate to that of these calls, for good.
    pub(super) fn raise_to(&mut self, usual: UsualLatency) {
        (self.time, self.least) = (self.time.max(typical(usual)), self.least.max(typical(usual)));
    }

    /// Lowers the estimate to `time`, but not below `least`.
    pub(super) fn lower_to(&mut self, time: Duration) {
        if !time.is_zero() && (self.time.is_zero() || time < self.time) {
            self.time = time.max(self.least);
        }
    }
}

/// Returns the latency to steer by. The ramp judges the faster calls, but the limit must leave room for a long tail.
fn typical(usual: UsualLatency) -> Duration {
    usual.p35.max(usual.p90 / 2)
}

/// Returns the longest latency that is as good as this one. A larger margin would hide a queue.
pub fn with_margin(latency: Duration) -> Duration {
    latency.saturating_mul(130) / 100
}

/// The typical latency, in percent of the fastest of a few dozen calls.
const FASTEST_OF_MANY: u32 = 180;

/// Fewest local calls for their latency to count: one or two may be slow by chance.
const OWN_MIN: u32 = 3;

/// How far the failure rate may exceed the unloaded one.
const MARGIN: Rate = Rate::percent(15);
