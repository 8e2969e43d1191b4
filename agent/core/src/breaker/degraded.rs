//! Degraded mode: after a trip, calls are allowed to a service that fails a part of them.
//!
//! Refusing such a service turns some failures into all. So from a recovery on, the breaker measures the failure rate.
//! While that is high, only a run of failures that the rate cannot explain trips it again. The rate is updated only by
//! successes, so an outage never becomes a part of it. Failures that depend on load are left to the ramp, which keeps
//! the share below them.
//!
//! That run is one with a chance below one in a million: 28 failures at a rate of 60 %, and 62 at 80 %. The cluster
//! needs as many pooled calls, failing at a rate halfway from the tolerated one to 100 %, plus its usual margin.

use std::time::Duration;

use super::Breaker;
use super::state::StateKind;
use crate::calls::counts::Sample;
use crate::policy::Rate;
use crate::reason::Reason;
use crate::time::MonoTime;

/// The failure rate since a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FailureRate {
    /// Calls up to the latest success, in thousandths. Older ones fade once there are [`MEMORY`].
    calls: u64,
    failed: u64,
    /// Failures since the latest success.
    run: u64,
    /// When the latest success was reported, if only throttled calls have followed it.
    throttled_since: Option<MonoTime>,
    /// Whether the probes have already shown a partial failure.
    is_expected: bool,
    is_degraded: bool,
    /// Whether the latest failures kept their callers waiting.
    is_slow: bool,
    latest: MonoTime,
}

/// The thresholds that replace the default ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// The consecutive failures that trip, and the fewest calls that the cluster judges.
    pub run: u64,
    /// The failure rate that trips the cluster.
    pub rate: Rate,
}

impl Breaker {
    /// Whether a partial failure may end an outage: the policy allows it, and callers have no better instance to turn to.
    /// Slow failures hold threads, so they need the limit on overdue calls.
    pub fn may_degrade(&self) -> bool {
        let is_safe = self.policy.adaptive_concurrency || !self.failures.are_slow();
        self.policy.degraded_mode && is_safe && !self.has_healthy_siblings
    }

    /// Returns the relaxed thresholds, while they apply.
    pub fn tolerance(&self, now: MonoTime) -> Option<Tolerance> {
        self.measured(now)?.tolerance()
    }

    /// The tolerated failure rate, if timeouts are among the failures.
    #[inline]
    pub fn tolerated_timeouts(&self) -> Rate {
        let rate = self.failure_rate.as_ref().filter(|_| self.failures.timeout().is_some());
        rate.and_then(|rate| rate.tolerated()).unwrap_or_default()
    }

    /// Returns why the service shows as degraded, if it does. It does not while a ramp refuses calls.
    pub fn degradation(&self, now: MonoTime) -> Option<Reason> {
        let rate = self.measured(now).filter(|rate| rate.is_degraded)?;
        if self.ramp().is_some_and(|ramp| ramp.allowed_share() < Rate::ALL) {
            return None;
        }
        Some(Reason::Degraded { percent: (Rate::of(rate.failed, rate.calls)?.ppm() + 5_000) / 10_000 })
    }

    /// When degraded mode ends if no call is reported.
    pub(super) fn degraded_until(&self) -> Option<MonoTime> {
        self.failure_rate.as_ref().filter(|rate| rate.is_degraded).map(|rate| rate.latest + IDLE_MAX)
    }

    /// Starts measuring the failure rate of a recovery.
    pub(super) fn measure_failures(&mut self, now: MonoTime, are_probes_mixed: bool) {
        let rate = FailureRate {
            calls: 0,
            failed: 0,
            run: 0,
            throttled_since: Some(now),
            is_expected: are_probes_mixed,
            is_degraded: false,
            is_slow: self.failures.are_slow(),
            latest: now,
        };
        self.failure_rate = self.may_degrade().then(|| Box::new(rate));
    }

    /// Records a call or a probe in the latest failures, and in the failure rate if that is measured.
    #[inline]
    pub(super) fn note_outcome(&mut self, now: MonoTime, sample: Sample) {
        if sample.is_failure() {
            self.failures.record(sample, self.before.misses.latency.median);
        }
        let Some(rate) = &mut self.failure_rate else { return };
        let is_stale = now.since(rate.latest) >= IDLE_MAX;
        rate.record(now, sample);
        rate.is_slow = self.failures.are_slow();
        let is_healthy = rate.is_known() && rate.tolerance().is_none();
        if is_stale || is_healthy && self.state.kind() == StateKind::Closed {
            self.failure_rate = None;
        }
    }

    /// Applies the relaxed thresholds to the reason for a trip.
    #[inline]
    pub(super) fn relax(&self, now: MonoTime, reason: Option<Reason>) -> Option<Reason> {
        let Some((rate, tolerance)) = self.measured(now).and_then(|rate| Some((rate, rate.tolerance()?))) else {
            return reason;
        };
        let is_quota = rate.throttled_since.is_some_and(|since| now.since(since) < QUOTA_PERIOD);
        if rate.run >= tolerance.run && !is_quota {
            return Some(Reason::ConsecutiveFailures { failures: rate.run, threshold: tolerance.run });
        }
        reason.and_then(|reason| if reason.is_of_failures() { self.other_condition() } else { Some(reason) })
    }

    fn measured(&self, now: MonoTime) -> Option<&FailureRate> {
        let rate = self.failure_rate.as_deref()?;
        let allows_calls = matches!(self.state.kind(), StateKind::Closed | StateKind::Ramping);
        (allows_calls && self.may_degrade() && now.since(rate.latest) < IDLE_MAX).then_some(rate)
    }
}

impl FailureRate {
    fn record(&mut self, now: MonoTime, sample: Sample) {
        self.latest = now;
        if sample.is_failure() {
            self.run += u64::from(sample.calls());
            self.throttled_since = self.throttled_since.filter(|_| sample.is_throttled());
            return;
        }
        self.throttled_since = Some(now);
        let failed = std::mem::take(&mut self.run) * CALL;
        (self.calls, self.failed) = (self.calls + failed + u64::from(sample.calls()) * CALL, self.failed + failed);
        if self.calls > MEMORY {
            (self.calls, self.failed, self.is_expected) = (MEMORY, self.failed * MEMORY / self.calls, false);
        }
        let least = if self.is_degraded { ENDS_BELOW } else { BEGINS_AT };
        self.is_degraded = self.is_known() && least.is_reached_by(self.failed, self.calls);
    }

    fn is_known(&self) -> bool {
        self.calls >= KNOWN
    }

    fn tolerated(&self) -> Option<Rate> {
        let measured = Rate::of(self.failed, self.calls).unwrap_or_default();
        let useless = if self.is_slow { USELESS_IF_SLOW } else { USELESS };
        match self.is_known() {
            true => Some(measured).filter(|rate| self.is_degraded && *rate < useless),
            false if self.is_expected => Some(measured.max(EXPECTED).min(useless)),
            false => Some(measured.min(EXPECTED)).filter(|rate| *rate >= BEGINS_AT),
        }
    }

    fn tolerance(&self) -> Option<Tolerance> {
        let rate = self.tolerated()?;
        let chances = std::iter::successors(Some(CERTAIN), |chance| Some(chance * u64::from(rate.ppm()) / 1_000_000));
        let run = chances.take_while(|chance| *chance >= BY_CHANCE).count() as u64;
        Some(Tolerance { run: run.max(RUN_MIN), rate: rate.rest().times(Rate::percent(50)).rest() })
    }
}

/// One call, in thousandths.
const CALL: u64 = 1_000;

/// The calls that the rate is measured over, and the fewest from which it is known.
const MEMORY: u64 = 100 * CALL;
const KNOWN: u64 = 40 * CALL;

/// The failure rates at which degraded mode begins and ends. Lower ones rarely reach the default thresholds by chance.
const BEGINS_AT: Rate = Rate::percent(30);
const ENDS_BELOW: Rate = Rate::percent(15);

/// From this failure rate on, the few successes are not worth the calls.
const USELESS: Rate = Rate::percent(90);
const USELESS_IF_SLOW: Rate = Rate::percent(75);

/// The failure rate that is assumed after mixed probes, until it is known.
const EXPECTED: Rate = Rate::percent(80);

/// A run of failures trips if its chance is below one in a million.
const CERTAIN: u64 = 1_000_000_000_000;
const BY_CHANCE: u64 = CERTAIN / 1_000_000;

/// A quota that is renewed every second throttles in runs that are shorter than this.
const QUOTA_PERIOD: Duration = Duration::from_millis(1_500);

/// The default `failure_threshold`.
const RUN_MIN: u64 = 10;

/// A rate without calls for this long is forgotten.
const IDLE_MAX: Duration = Duration::from_secs(60);
