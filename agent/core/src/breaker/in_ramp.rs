//! The breaker's Ramping state, which follows a local trip, a cluster trip, or an overload in Closed.
//!
//! Calls are counted as in Closed, and any condition trips. The ramp (`core/src/recovery/ramp`) decides which calls are
//! admitted.

use std::time::Duration;

use rand_core::Rng;

use super::notice::Notice;
use super::state::State;
use super::{Breaker, Grant, RampInputs, Settled};
use crate::calls::counts::{Classified, Sample};
use crate::policy::{RampPlan, Rate, Recovery};
use crate::reason::Reason;
use crate::recovery::ramp::{
    CallEnd, DWELL, OverloadEntry, PeerRamp, Priority, Ramp, RampStart, RampStep, with_margin,
};
use crate::time::MonoTime;

impl Breaker {
    /// Counts an acquire while calls may be rejected. `is_picked` means the client has already applied the share.
    pub fn asked(&mut self, now: MonoTime, is_picked: bool, priority: Option<Priority>) {
        self.demand.asked(now, 1);
        let wanted = self.wanted(now);
        if let State::Ramping(ramp) = &mut self.state {
            ramp.asked(now, is_picked, wanted, priority);
        }
    }

    /// The local demand in calls per 1,000 s. A short outage is not enough to measure it.
    pub fn wanted(&self, now: MonoTime) -> u32 {
        self.demand.rate(now).max(self.before.rate)
    }

    /// The callers' timeout, as far as the latest failures show it.
    pub fn observed_timeout(&self) -> Option<Duration> {
        self.failures.timeout()
    }

    pub fn ramp(&self) -> Option<&Ramp> {
        match &self.state {
            State::Ramping(ramp) => Some(ramp),
            _ => None,
        }
    }

    pub fn ramp_mut(&mut self) -> Option<&mut Ramp> {
        match &mut self.state {
            State::Ramping(ramp) => Some(ramp),
            _ => None,
        }
    }

    /// Lets the ramp, if there is one, start without regard to peers.
    pub fn ramp_apart(&mut self) {
        if let Some(ramp) = self.ramp_mut() {
            ramp.presume_unaffected();
        }
    }

    /// Adjusts the ramp by local and peer delays. Call it at each [`Breaker::deadline`].
    pub fn steer(&mut self, now: MonoTime, peer_ramps: &[PeerRamp], rng: &mut dyn Rng) -> Option<Notice> {
        if self.ramp().is_some_and(Ramp::follows_trip) && self.skips_ramp(now) {
            return self.close(now, Reason::Thawed);
        }
        let State::Ramping(ramp) = &mut self.state else { return None };
        if now < ramp.next_look() {
            return self.look_again(now, rng);
        }
        match ramp.look(now, peer_ramps)? {
            RampStep::To { share, why } => Some(Notice::Share { share, why }),
            RampStep::Done => self.close(now, Reason::RampOver),
            RampStep::Needless { failing } => self.close(now, Reason::Degraded { percent: failing.ppm() / 10_000 }),
            RampStep::Failed => self.trip(now, Reason::RampFailed, rng),
        }
    }

    /// Starts a ramp at `share`, because most peers are ramping.
    pub fn follow(
        &mut self,
        now: MonoTime,
        number: u64,
        ramp_inputs: RampInputs,
        share: Rate,
        rng: &mut dyn Rng,
    ) -> Option<Notice> {
        let start = self.start(now, ramp_inputs, Some(share), rng)?;
        let notice = self.enter_ramp(now, start, Reason::RampAdopted { number });
        self.measure_failures(now, false);
        notice
    }

    /// Starts an adaptive ramp from Closed. The policy's `ramp` applies only to recoveries.
    ///
    /// If each call asks for a permit and several are in flight, the limit on calls in flight is enough, and the ramp
    /// starts with a share of 100 %.
    pub fn ramp_for_overload(
        &mut self,
        now: MonoTime,
        entry: OverloadEntry,
        has_permits: bool,
        ramp_inputs: RampInputs,
        rng: &mut dyn Rng,
    ) -> Option<Notice> {
        let start = self.start_at(entry.share, ramp_inputs.demand + u64::from(self.before.rate), ramp_inputs, rng);
        let completed = self.before.latest_rate;
        let start = match entry.share_of_completed() {
            Some(_) if has_permits && entry.has_parallel_calls(completed) => {
                RampStart { share: Rate::ALL, ..start }.with_reference(completed, self.wanted(now))
            }
            share => {
                let demand = u64::from(completed) * 1_000_000 / u64::from(share.unwrap_or(Rate::ALL).ppm().max(1));
                start.with_reference(demand.try_into().unwrap_or(u32::MAX).max(self.before.rate), self.wanted(now))
            }
        };
        let ramp = Ramp::begin_overloaded(now, start, entry);
        self.empty();
        let notice = self.enter(now, State::Ramping(Box::new(ramp)), Reason::Overloaded(entry.cause));
        if self.failure_rate.is_none() {
            self.measure_failures(now, false);
        }
        notice
    }

    /// Notes that the service may be overloaded. If it trips, a ramp that climbs to all calls would overload it again.
    pub fn expect_overload(&mut self, now: MonoTime) {
        if matches!(self.state, State::Closed | State::Ramping(_)) {
            self.overloaded_until = now + OVERLOAD_EXPECTED_FOR;
        }
    }

    /// Ends a ramp that controls a queue, because the service has its capacity back.
    pub fn end_overload(&mut self, now: MonoTime) -> Option<Notice> {
        self.overloaded_until = now;
        self.ramp().filter(|ramp| !ramp.follows_trip() && !ramp.is_throttled())?;
        self.close(now, Reason::RampOver)
    }

    /// Starts the recovery after local probes succeeded. Does nothing outside HalfOpen.
    pub(super) fn recover_after_probes(&mut self, now: MonoTime, rng: &mut dyn Rng) -> Option<Notice> {
        let State::HalfOpen { probes, answered, fastest, .. } = &self.state else { return None };
        let probes =
            (probes.counts().total + answered).max(if self.may_degrade() { self.probed.successes() } else { 0 });
        let (reason, baseline) = (Reason::ProbesSucceeded { probes }, fastest.unwrap_or_default());
        let demand = self.ramp_inputs.demand.max(self.demand.rate(now).into());
        self.recover(
            now,
            reason,
            RampInputs { baseline, demand, are_probes_mixed: self.probed.is_mixed(), ..self.ramp_inputs },
            rng,
        )
    }

    /// Starts a ramp after successful probes, or closes if no ramp is needed.
    pub fn recover(
        &mut self,
        now: MonoTime,
        reason: Reason,
        ramp_inputs: RampInputs,
        rng: &mut dyn Rng,
    ) -> Option<Notice> {
        let are_probes_mixed = std::mem::take(&mut self.early.are_mixed) || ramp_inputs.are_probes_mixed;
        self.resume_traffic(now, are_probes_mixed);
        let notice = match self.start(now, RampInputs { are_probes_mixed, ..ramp_inputs }, None, rng) {
            Some(start) => self.enter_ramp(now, start, reason),
            None => self.close(now, reason),
        };
        self.measure_failures(now, are_probes_mixed);
        notice
    }

    fn enter_ramp(&mut self, now: MonoTime, start: RampStart, reason: Reason) -> Option<Notice> {
        self.empty();
        // The quick failures of dead instances can displace the timeouts among the latest failures, so assume a timeout
        // if an overload is expected. It is long enough to leave the ramp's baseline unchanged.
        let expected = (now < self.overloaded_until).then(|| start.baseline.max(start.usual.p90) * 8);
        let timeout = self.failures.timeout().filter(|_| self.before.has_overloaded || expected.is_some()).or(expected);
        let ramp = match timeout.filter(|_| start.steps.is_none()) {
            Some(timeout) => Ramp::begin_after_overload(now, start, timeout, self.before.is_baseline_doubtful),
            None => Ramp::begin(now, start),
        };
        self.enter(now, State::Ramping(Box::new(ramp)), reason)
    }

    /// Ends a call of the ramp whose permit was returned unused.
    pub fn return_to_ramp(&mut self, now: MonoTime, grant: Grant) {
        if let (State::Ramping(ramp), Grant::Ramped(number)) = (&mut self.state, grant) {
            ramp.returned(now, number.into());
        }
    }

    pub(super) fn settle_ramped(&mut self, now: MonoTime, number: u32, call: Classified, rng: &mut dyn Rng) -> Settled {
        let met = match call {
            // A host fault is no evidence of the service's capacity.
            Classified::Counts(sample) if sample.is_host_fault() => CallEnd::Nothing,
            Classified::Counts(sample) if sample.is_failure() && self.is_unrelated_to_ramp(now, sample) => {
                CallEnd::Answer
            }
            Classified::Counts(sample) if sample.is_throttled() => CallEnd::Throttled,
            Classified::Counts(sample) if sample.is_failure() => CallEnd::Failure,
            Classified::Counts(_) => CallEnd::Success,
            Classified::Answered => CallEnd::Answer,
            Classified::Nowhere | Classified::Vanished(_) => CallEnd::Nothing,
        };
        if self.ramp_mut().is_some_and(|ramp| ramp.ended(now, number.into(), met)) {
            self.settle_in_window(now, call, rng)
        } else {
            Settled::uncounted(call)
        }
    }

    /// Whether a quick error is no reason to send less. That is the case if calls already failed before the ramp had
    /// built up any load, as when the service ramps up a dependency of its own. It is also the case if the ramp has
    /// reached the full traffic without such failures.
    ///
    /// A burst, such as the writes of a job, counts as one failure. It would otherwise fill the ramp's small samples.
    fn is_unrelated_to_ramp(&mut self, now: MonoTime, failure: Sample) -> bool {
        let is_tolerated = !self.is_slow(failure) && !self.failures.are_slow() && self.tolerates_failures(now);
        let Some(ramp) = self.ramp().filter(|ramp| ramp.follows_trip() && is_tolerated) else { return false };
        let is_unlimited = ramp.is_unlimited();
        let is_error = !failure.is_throttled() && !failure.is_unconnected();
        if ramp.has_just_begun() && is_error {
            self.note_failure_without_load(now);
        }
        self.switches.unrelated_errors
            && (is_unlimited || self.fails_without_load(now) || is_error && self.traffic.is_in_burst(now))
    }

    /// Returns the ramp's parameters, or `None` if no ramp is needed. The default share depends on the outage's length.
    /// With `recovery_mode: fixed`, an outage of under a second needs no ramp.
    fn start(
        &self,
        now: MonoTime,
        ramp_inputs: RampInputs,
        share: Option<Rate>,
        rng: &mut dyn Rng,
    ) -> Option<RampStart> {
        let steps = match &self.policy.ramp {
            RampPlan::Off => return None,
            RampPlan::Adaptive if self.skips_ramp(now) => return None,
            RampPlan::Adaptive => None,
            RampPlan::Steps(steps) => Some(steps.clone()),
        };
        let away = self.tripped_at.map_or(Duration::ZERO, |since| now.since(since));
        // A cold service is usually slower than before, even without load. If not, the first stage shows it.
        let median = self.before.misses.latency.median;
        let is_warm = self.switches.warm_start
            && !ramp_inputs.baseline.is_zero()
            && (median / 4..=median).contains(&ramp_inputs.baseline);
        let cooled_for = if is_warm && !ramp_inputs.are_probes_mixed && !ramp_inputs.is_shared {
            away.min(WARM_OUTAGE)
        } else {
            away
        };
        // A host that recovers late need not test the load that the service already handles for its peers.
        let proven =
            Rate::of(ramp_inputs.allowed, ramp_inputs.demand).filter(|_| self.switches.warm_start && steps.is_none());
        let first = RampStart::first_share(cooled_for, ramp_inputs.demand, steps.as_deref());
        let share = share.unwrap_or(first.max(proven.unwrap_or_default()));
        let share = self.quota_share.map_or(share, |most| most.min(share));
        // Demand is averaged over a second at least, which understates it after a shorter outage.
        let stretch = 1_000 / u64::try_from(away.as_millis()).unwrap_or(u64::MAX).clamp(100, 1_000);
        let demand = ramp_inputs.demand.saturating_mul(stretch).max(self.before.rate.into());
        // A short outage may have been an overload, which would return without the ramp's limit on calls in flight.
        let needs_limit = self.policy.recovery == Recovery::Adaptive && RampStart::may_be_overload(away, demand);
        if share == Rate::ALL && !needs_limit {
            return None;
        }
        // After timeouts, slow probes may have waited behind the abandoned calls.
        let is_queued = self.failures.are_slow() && !median.is_zero() && ramp_inputs.baseline > median * 3;
        let baseline = if is_queued { median } else { ramp_inputs.baseline };
        let start = RampStart { steps, ..self.start_at(share, demand, RampInputs { baseline, ..ramp_inputs }, rng) };
        Some(if start.steps.is_some() {
            start
        } else {
            start.with_reference(self.before.success_rate, self.wanted(now))
        })
    }

    fn start_at(&self, share: Rate, demand: u64, ramp_inputs: RampInputs, rng: &mut dyn Rng) -> RampStart {
        let [credit, jitter] = [rng.next_u32(), rng.next_u32()];
        let dwell = DWELL * (900 + jitter % 201) / 1_000;
        // Most calls are slower than the fastest probe.
        let baseline = with_margin(ramp_inputs.baseline);
        RampStart {
            share,
            steps: None,
            reference: None,
            baseline,
            usual: self.before.misses.latency,
            hits: self.before.misses.hits,
            is_shared: ramp_inputs.is_shared,
            usually_failing: self.before.usually_failing.max(self.before.failing),
            harmless: RampStart::harmless_share(demand),
            dwell,
            credit,
            switches: self.switches,
        }
    }
}

/// If a service's probes are as fast as its usual calls, its ramp starts as after an outage of this length: at half of
/// its traffic. Much faster probes may be cache hits, and prove nothing.
const WARM_OUTAGE: Duration = Duration::from_secs(2);

/// Long enough for a queue to cause a trip with timeouts of 30 s, and to drain.
const OVERLOAD_EXPECTED_FOR: Duration = Duration::from_secs(60);
