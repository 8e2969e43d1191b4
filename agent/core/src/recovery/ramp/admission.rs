//! Decides whether a ramp allows a call at its current level.
//!
//! Rejected callers may ask again at once, so demand counts only up to a *reference*: about the rate that the service
//! has completed for this host. If demand exceeds the reference, the level also limits the rate of calls, except during
//! a climb. The reference grows only while calls end in time. While some calls wait for permits, the rate limit
//! replaces the share, and calls that go before them may overdraw it.
//!
//! Calls that arrive together usually serve one request, which fails if any is rejected. So in an overload, the first
//! call of such a *burst* decides for the rest, and later calls pay for them. A burst has up to eight calls, which
//! begin within a millisecond of each other.

use std::time::Duration;

use super::delays::{DELAY_TARGET, TOLERABLE};
use super::{Level, Ramp};
use crate::calls::demand::Demand;
use crate::calls::token_bucket::TokenBucket;
use crate::policy::Rate;
use crate::reason::Reason;
use crate::time::MonoTime;

/// The priority of a call on a host where some calls wait for their permits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Priority {
    pub waits: bool,
    /// Whether it gets the permit that keeps waiting calls from starving.
    pub is_owed: bool,
    /// The number of calls in flight of the lower-priority classes, if any such class is active.
    pub later_in_flight: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Admissions {
    /// Credit towards the next call of the share, in millionths of a call.
    credit: i64,
    bucket: TokenBucket,
    sent: Demand,
    /// The rate of successes, and when a success last exceeded the target delay.
    pub(super) served: Demand,
    pub(super) served_late_at: Option<MonoTime>,
    /// The calls that were answered since the last decision.
    pub(super) completed: u32,
    /// The time of the latest acquire and the verdict on it, kept until the call is granted.
    verdict: Option<(MonoTime, Result<(), Reason>)>,
    burst: Option<Burst>,
    has_waiters: bool,
    /// When a waiting call was last refused.
    delayed_at: Option<MonoTime>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Burst {
    latest: MonoTime,
    calls: u32,
    verdict: Result<(), Reason>,
}

impl Admissions {
    pub(super) fn new(credit: u32) -> Self {
        Self { credit: i64::from(credit) % CALL, ..Self::default() }
    }

    /// Returns the verdict on the burst of a call that would get `verdict` alone.
    fn join_burst(&mut self, now: MonoTime, verdict: Result<(), Reason>) -> Result<(), Reason> {
        self.burst.take_if(|burst| now.since(burst.latest) >= BURST_GAP);
        let burst = self.burst.get_or_insert_with(|| Burst { latest: now, calls: 0, verdict: verdict.clone() });
        (burst.latest, burst.calls) = (now, burst.calls.saturating_add(1));
        if burst.calls <= BURST_MAX { burst.verdict.clone() } else { verdict }
    }
}

impl Ramp {
    /// Decides an acquire. A call that the client has already picked earns full credit.
    pub fn asked(&mut self, now: MonoTime, is_picked: bool, demand: u32, priority: Option<Priority>) {
        // Such a client knows only the share, which must therefore suffice.
        self.start.reference.take_if(|_| is_picked);
        (self.demand, self.admissions.has_waiters) = (demand, priority.is_some() && self.start.reference.is_some());
        let (part, priority) = (if is_picked { Rate::ALL } else { self.applied_share() }, priority.unwrap_or_default());
        self.admissions.credit =
            self.admissions.credit.min(CALL * i64::from(self.credit_max())) + i64::from(part.ppm());
        self.admissions.bucket.fill(now, self.level.of_rate(self.counted_demand(demand)));
        let by_share = self.check_share();
        let mut verdict = by_share.clone().and_then(|()| self.check_limits(demand, priority));
        if self.keeps_bursts() && !priority.waits {
            verdict = self.admissions.join_burst(now, verdict);
        }
        let is_refused = by_share.is_ok() && verdict.is_err();
        if priority.waits {
            self.admissions.delayed_at = self.admissions.delayed_at.max(is_refused.then_some(now));
        } else {
            self.refusals.record(now, part, is_refused);
        }
        self.limited_at = self.limited_at.max(is_refused.then_some(now));
        self.admissions.verdict = Some((now, verdict));
    }

    /// Credits a later call of a request. The share has applied to its first one.
    pub fn continued(&mut self, now: MonoTime) {
        self.admissions.credit += CALL;
        if self.limit(self.demand).is_some_and(|most| self.out.counted() >= most) {
            self.drain.iter_mut().for_each(|drain| drain.refill(now));
        }
    }

    /// Returns the answer to the acquire that is being decided, if any.
    pub fn verdict_at(&self, now: MonoTime) -> Option<Result<(), Reason>> {
        self.admissions.verdict.clone().filter(|(at, _)| *at == now).map(|(_, verdict)| verdict)
    }

    /// Checks whether a single call is admitted, given the local `demand` in calls per 1,000 s. Changes nothing.
    pub fn admits(&self, demand: u32) -> Result<(), Reason> {
        self.check_share().and_then(|()| self.check_limits(demand, Priority::default()))
    }

    /// This host's successes in 1,000 s, if they have just waited in a long queue and so show the capacity.
    pub fn capacity(&self, now: MonoTime) -> Option<u32> {
        let is_saturated = self.admissions.served_late_at.is_some_and(|at| now.since(at) < DELAYS_FOR);
        (is_saturated && self.start.switches.failed_ramps).then(|| self.admissions.served.rate(now))
    }

    pub fn is_adaptive(&self) -> bool {
        self.start.steps.is_none()
    }

    /// Returns the share, reduced by the calls that the limits have recently refused.
    pub fn allowed_share(&self) -> Rate {
        self.applied_share().times(self.refusals.share(self.looked).rest())
    }

    /// Whether it has recently rejected or delayed calls.
    pub(super) fn holds_back(&self) -> bool {
        self.allowed_share() < Rate::ALL || self.delays_waiters()
    }

    pub(super) fn delays_waiters(&self) -> bool {
        self.admissions.delayed_at.is_some_and(|at| self.looked.since(at) < DELAYS_FOR)
    }

    /// Whether its callers wait or keep asking, and so fill any capacity.
    pub(super) fn has_endless_demand(&self) -> bool {
        self.admissions.has_waiters || self.start.reference.is_some_and(|reference| self.demand / BURST_MAX > reference)
    }

    /// The calls that are sent, as a share of the demand that counts.
    pub(super) fn load(&self) -> Rate {
        let sent = |reference: u32| Rate::of(self.admissions.sent.rate(self.looked).into(), reference.into());
        self.exceeded_reference().map_or(self.allowed_share(), |of| sent(of).unwrap_or(Rate::ALL).min(self.share()))
    }

    pub(super) fn charge_grant(&mut self, now: MonoTime) {
        if self.limits_rate() {
            self.admissions.bucket.take();
        }
        let least = -CALL * i64::from(self.credit_max() - 1);
        (self.admissions.credit, self.admissions.verdict) = ((self.admissions.credit - CALL).max(least), None);
        self.admissions.sent.asked(now, 1);
    }

    /// Raises the reference by the calls of a stage. Returns the next level, which keeps the limits while they are
    /// needed.
    pub(super) fn follow_completed(&mut self, now: MonoTime, next: Level) -> Level {
        let calls = u64::from(std::mem::take(&mut self.admissions.completed));
        let completed = calls * 1_000_000 / (now.since(self.decided).as_millis() as u64).max(1);
        let Some(reference) = self.exceeded_reference().map(u64::from) else { return next };
        let is_kept = next == Level::UNLIMITED && self.limited_at >= Some(self.decided);
        let step = if is_kept { reference * if self.is_climbing { 15 } else { 11 } / 10 } else { 0 };
        // A fan-out can exceed the limit at any rate, and completes nothing if one rejection cancels it.
        let keeps_up = calls >= self.out.counted() && !self.admissions.has_waiters;
        let stepped = if keeps_up { step } else { step.min(completed) };
        // The limit on calls in flight has room for twice the level.
        let proven = if self.is_climbing { completed * 500_000 / u64::from(self.level.ppm().max(1)) } else { 0 };
        self.start.reference = Some(reference.max(stepped).max(proven).try_into().unwrap_or(u32::MAX));
        if is_kept { self.level } else { next }
    }

    /// Returns the limit on calls in flight, if there is one. By Little's law, it is the number in flight if the
    /// level's part of the cache misses took half the target latency. So it binds before the share does. The time is at
    /// least twice the unloaded latency, but in a confirmed overload at most the target. With fixed steps it is the
    /// tolerable latency.
    ///
    /// For example, probes of 20 ms and a timeout of 500 ms give unloaded, target and tolerable latencies of 26, 87
    /// and 200 ms. A climbing host with 200 calls a second at a level of 50 % then allows 0.5 x 200 x 0.052 + 2 calls,
    /// or about seven.
    pub(super) fn limit(&self, demand: u32) -> Option<u64> {
        let (baseline, tolerable) = (self.unloaded.time(), self.out.tolerable);
        let target = baseline + tolerable.saturating_sub(baseline) * DELAY_TARGET / TOLERABLE;
        let time = if self.start.steps.is_some() { tolerable } else { (target / 2).max(baseline * 2) };
        let time = if self.overload.is_some() && self.belief.was_saturated { time.min(target) } else { time };
        let time = self.drain.and(self.overload).map_or(time, |entry| entry.usual);
        let misses = u64::from(self.counted_demand(demand)) * u64::from(self.hit_share().rest().ppm()) / 1_000_000;
        let calls = u128::from(misses) * u128::from(self.level.ppm()) * time.as_micros() / 1_000 / 1_000_000;
        // Hosts round differently, so that their limits do not all step at the same level.
        let rounding = u128::from(self.start.credit % Rate::ALL.ppm());
        let most = u64::try_from((calls + rounding) / 1_000_000).unwrap_or(u64::MAX);
        // During a climb, a second call must not be refused just because it overlaps the first.
        let spare = if self.is_climbing { 2 } else { 1 };
        (self.start.switches.outstanding && self.level < self.start.highest()).then_some(most.saturating_add(spare))
    }

    fn check_share(&self) -> Result<(), Reason> {
        let share = self.applied_share();
        if share < Rate::ALL && self.admissions.credit < CALL { Err(Reason::Ramping { share }) } else { Ok(()) }
    }

    fn check_limits(&self, demand: u32, priority: Priority) -> Result<(), Reason> {
        let in_flight = self.out.counted();
        let may_overdraw = !priority.waits || priority.later_in_flight.is_some();
        match self.limit(demand).filter(|_| !priority.is_owed) {
            Some(most) if in_flight.saturating_sub(priority.later_in_flight.unwrap_or(0)) >= most => {
                Err(Reason::RampBusy { in_flight })
            }
            Some(_) if self.limits_rate() && !self.admissions.bucket.allows(may_overdraw) => {
                Err(if priority.waits { Reason::WaitingTurn } else { Reason::Ramping { share: self.allowed_share() } })
            }
            _ => Ok(()),
        }
    }

    fn applied_share(&self) -> Rate {
        if self.admissions.has_waiters { Rate::ALL } else { self.share() }
    }

    fn counted_demand(&self, demand: u32) -> u32 {
        self.exceeded_reference().unwrap_or(demand)
    }

    /// Returns the reference if demand exceeds it. Only the first call of a queue asks, so waiting calls count as
    /// unlimited demand.
    fn exceeded_reference(&self) -> Option<u32> {
        self.start.reference.filter(|reference| self.admissions.has_waiters || self.demand > *reference)
    }

    fn limits_rate(&self) -> bool {
        self.admissions.has_waiters || !self.is_climbing && self.exceeded_reference().is_some()
    }

    /// Whether the calls of a burst share one verdict. They do not if callers keep asking, because their calls then
    /// arrive together by chance.
    fn keeps_bursts(&self) -> bool {
        self.start.reference.is_some_and(|reference| self.demand / BURST_MAX <= reference)
            && self.start.switches.bursts
            && !self.is_climbing
            && !self.is_throttled()
    }

    /// Returns the most calls for which credit can be saved or owed.
    fn credit_max(&self) -> u32 {
        self.admissions.burst.as_ref().filter(|_| self.keeps_bursts()).map_or(1, |burst| burst.calls.min(BURST_MAX))
    }
}

const CALL: i64 = 1_000_000;

pub const BURST_MAX: u32 = 8;
const BURST_GAP: Duration = Duration::from_millis(1);

/// How long a delayed call counts. It is the same time as for a refused one.
const DELAYS_FOR: Duration = Duration::from_secs(5);
