//! Degraded mode: a service that fails a part of its calls still gets calls, but retries only while they help.
//!
//! The breaker starts to measure the failure rate at a [withheld trip](super::partial) or a recovery. Where failures
//! are slow or successes are seconds apart, that rate also decides when to trip: only a run of failures that the rate
//! cannot explain trips. The rate is updated only at a success, so an outage never becomes a part of it.
//!
//! Such a run has a chance below one in a million: 28 failures at a rate of 60 %, 62 at 80 %, and at most 132. A
//! cluster trip needs as many pooled calls, failing at a rate halfway from the tolerated one to 100 %, plus its usual
//! margin.

use std::time::Duration;

use super::Breaker;
use super::state::StateKind;
use crate::calls::answer_times::STALE;
use crate::calls::counts::Sample;
use crate::calls::spans::Span;
use crate::policy::Rate;
use crate::reason::{Deferral, Reason};
use crate::time::MonoTime;

/// The failure rate since a recovery or a withheld trip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FailureRate {
    /// Calls up to the latest success, in thousandths. Older ones fade once there are [`MEMORY`].
    calls: u64,
    failed: u64,
    /// Failures since the latest success.
    run: u64,
    failed_at: MonoTime,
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
    /// Whether a partial failure may be tolerated: the policy allows it, and callers have no better instance to turn
    /// to. A healthy sibling may be a different operation. So for quick errors in steady traffic, it counts as a better
    /// instance only if a proxy balances between them. Slow failures hold threads, so they are tolerated only with the
    /// limit on overdue calls.
    pub fn may_degrade(&self) -> bool {
        let are_slow = self.failures.are_slow();
        let is_replaceable = self.has_healthy_siblings && (self.is_balanced || are_slow || !self.traffic.is_steady());
        self.policy.degraded_mode && (self.policy.adaptive_concurrency || !are_slow) && !is_replaceable
    }

    /// Returns the relaxed thresholds, while they apply.
    pub fn tolerance(&self, now: MonoTime) -> Option<Tolerance> {
        self.measured(now)?.tolerance()
    }

    /// The tolerated failure rate, if short timeouts are among the failures. Long ones hold too many workers.
    #[inline]
    pub fn tolerated_timeouts(&self) -> Rate {
        let rate =
            self.failure_rate.as_ref().filter(|_| self.failures.timeout().is_some_and(|timeout| timeout < STALE));
        rate.and_then(|rate| rate.tolerated()).unwrap_or_default()
    }

    /// Returns why the service shows as degraded, if it does. It does not while a ramp rejects calls.
    pub fn degradation(&self, now: MonoTime) -> Option<Reason> {
        let rate = self.measured(now).filter(|rate| rate.is_degraded)?;
        if self.ramp().is_some_and(|ramp| ramp.allowed_share() < Rate::ALL) {
            return None;
        }
        let run = rate.run * CALL;
        Some(Reason::Degraded { percent: (Rate::of(rate.failed + run, rate.calls + run)?.ppm() + 5_000) / 10_000 })
    }

    /// When degraded mode ends if no call is reported.
    pub(super) fn degraded_until(&self) -> Option<MonoTime> {
        self.failure_rate.as_ref().filter(|rate| rate.is_degraded).map(|rate| rate.latest + IDLE_MAX)
    }

    /// Starts measuring the failure rate of a recovery.
    pub(super) fn measure_failures(&mut self, now: MonoTime, are_probes_mixed: bool) {
        let is_slow = self.failures.are_slow();
        // The good probes may have been those of other hosts, so slow failures need this host's own successes.
        let is_expected = are_probes_mixed && !is_slow;
        let rate = FailureRate { is_expected, is_slow, latest: now, ..FailureRate::default() };
        self.failure_rate = self.may_degrade().then(|| Box::new(rate));
    }

    /// Starts degraded mode, if enough of the latest calls have failed.
    pub(super) fn degrade(&mut self, now: MonoTime) {
        let failed = self.traffic.latest().filter(|has_failed| *has_failed).count() as u64;
        if self.degraded_until().is_none() && BEGINS_AT.is_reached_by(failed, u16::BITS.into()) {
            let is_expected = self.failure_rate.as_ref().is_some_and(|rate| rate.is_expected);
            let is_slow = self.failures.are_slow();
            let mut rate = FailureRate { is_degraded: true, is_expected, is_slow, ..FailureRate::default() };
            self.traffic.latest().for_each(|has_failed| rate.record(now, Span { calls: 1, failed: has_failed.into() }));
            self.failure_rate = Some(Box::new(rate));
        }
    }

    /// Records a call in the failure rate, if that is measured.
    #[inline]
    pub(super) fn measure(&mut self, now: MonoTime, sample: Sample) {
        let Some(rate) = &mut self.failure_rate else { return };
        let is_stale = now.since(rate.latest) >= IDLE_MAX;
        rate.record(now, sample.span());
        let was_slow = std::mem::replace(&mut rate.is_slow, self.failures.are_slow());
        // A rate of quick errors does not explain a run of slow ones.
        let is_stale = is_stale || rate.is_slow && !was_slow && rate.run >= RUN_MIN;
        let is_calm = now.since(rate.failed_at) >= CALM && self.traffic.latest().next().is_none();
        // The window still holds the failures and would trip. So degraded mode ends only if steady successes withhold
        // that trip instead.
        let is_replaced = self.policy.tolerates_before_trip() && self.traffic.is_steady();
        let has_ended = rate.is_degraded && is_calm && is_replaced;
        let is_healthy = rate.is_known() && !rate.is_degraded && self.state.kind() == StateKind::Closed;
        if is_stale || has_ended || is_healthy {
            (self.failure_rate, self.partial) = (None, None);
        }
    }

    /// Applies the tolerance of failures to `reason`. Returns the reason to trip that remains, if any.
    #[inline]
    pub(super) fn relax(&mut self, now: MonoTime, reason: Option<Reason>) -> Option<Reason> {
        if reason.as_ref().is_some_and(|reason| reason.is_of_failures() && self.outweighs(now, reason)) {
            self.withhold_trip(now);
            return self.other_condition(now);
        }
        let Some((run, tolerance)) = self.measured(now).and_then(|rate| Some((rate.run, rate.tolerance()?))) else {
            return reason;
        };
        if run >= tolerance.run && !self.tolerates_failures(now) {
            return Some(Reason::ConsecutiveFailures { failures: run, threshold: tolerance.run });
        }
        reason.and_then(|reason| if reason.is_of_failures() { self.other_condition(now) } else { Some(reason) })
    }

    /// Adds to `reason` the rule that has deferred the trip, if there is one.
    #[cold]
    pub(super) fn with_deferral(&self, now: MonoTime, reason: Reason) -> Reason {
        let tolerated = self.measured(now).and_then(FailureRate::tolerated);
        let run = tolerated.map(|rate| Deferral::Run { percent: (rate.ppm() + 5_000) / 10_000 });
        let by = match reason {
            Reason::ConsecutiveFailures { failures, threshold } if failures == threshold => run,
            _ if reason.is_of_failures() => self.end_of_tolerance(now).or(run),
            _ => None,
        };
        let is_timed = |time: &Duration| !time.is_zero() && !matches!(reason, Reason::Unusual { .. });
        match by.or(self.policy.conditions.sustained.filter(is_timed).map(Deferral::Sustained)) {
            Some(by) => Reason::Deferred { condition: Box::new(reason), by },
            None => reason,
        }
    }

    fn measured(&self, now: MonoTime) -> Option<&FailureRate> {
        let rate = self.failure_rate.as_deref()?;
        let allows_calls = matches!(self.state.kind(), StateKind::Closed | StateKind::Ramping);
        (allows_calls && self.may_degrade() && now.since(rate.latest) < IDLE_MAX).then_some(rate)
    }
}

impl FailureRate {
    fn record(&mut self, now: MonoTime, calls: Span) {
        self.latest = now;
        if calls.failed > 0 {
            (self.run, self.failed_at) = (self.run + u64::from(calls.failed), now);
            return;
        }
        let failed = std::mem::take(&mut self.run) * CALL;
        (self.calls, self.failed) = (self.calls + failed + u64::from(calls.calls) * CALL, self.failed + failed);
        if self.calls > MEMORY {
            (self.calls, self.failed, self.is_expected) = (MEMORY, self.failed * MEMORY / self.calls, false);
        }
        let least = if self.is_degraded { ENDS_BELOW } else { BEGINS_AT };
        self.is_degraded = (self.is_degraded || self.is_known()) && least.is_reached_by(self.failed, self.calls);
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

/// From this failure rate on, the rate is not tolerated, and only steady successes prevent a trip.
const USELESS: Rate = Rate::percent(90);
const USELESS_IF_SLOW: Rate = Rate::percent(75);

/// The failure rate that is assumed after mixed probes, until it is known.
const EXPECTED: Rate = Rate::percent(80);

/// A run of failures trips if its chance is below one in a million.
const CERTAIN: u64 = 1_000_000_000_000;
const BY_CHANCE: u64 = CERTAIN / 1_000_000;

/// Failures count as over after sixteen successes and this time, which outlasts a quota that is renewed every
/// second.
const CALM: Duration = Duration::from_millis(1_500);

/// The default `failure_threshold`.
const RUN_MIN: u64 = 10;

/// A rate without calls for this long is forgotten.
const IDLE_MAX: Duration = Duration::from_secs(60);
