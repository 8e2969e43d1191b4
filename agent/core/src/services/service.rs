//! One tracked service: its breaker, its users and its counters.

use std::sync::Arc;
use std::time::Duration;

use rand_core::Rng;

use super::Context;
use super::SlotId;
use super::backlogs::Backlogs;
use super::cluster_trip::ClusterTrip;
use super::eviction::EvictionKey;
use super::inheritance::RecursiveOverride;
use super::own_report::OwnEvidence;
use super::users::{Caller, Users};
use super::waiters::Waiters;
use crate::breaker::notice::{Notice, Transition};
use crate::breaker::state::{State, StateKind};
use crate::breaker::{BeforeTrip, Breaker, Disposition};
use crate::calls::answer_times::AnswerTimes;
use crate::calls::completion_order::CompletionOrder;
use crate::calls::contribution::Contribution;
use crate::calls::counts::{Classified, Sample};
use crate::calls::durations::Durations;
use crate::calls::spans::{SPANS, Span, Spans, index_of};
use crate::calls::totals::Totals;
use crate::latency::Latency;
use crate::name::ServiceName;
use crate::outcome::{Call, Outcome};
use crate::policy::{DEFAULT_ERROR_RATE, Rate, RateLimit, ResolvedPolicy};
use crate::reason::Reason;
use crate::recovery::opaque_failures::OpaqueFailures;
use crate::recovery::probe_round::ProbeRound;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub name: ServiceName,
    pub breaker: Breaker,
    /// Whether clients may call it directly.
    pub is_admitted: bool,
    /// The ancestor's command that it follows.
    pub inherited: Option<Arc<RecursiveOverride>>,
    /// This service's contribution to each ancestor's window, the nearest first.
    pub contributions: Vec<Contribution>,
    /// A serial number that is unique in this incarnation of the agent; never 0.
    pub serial: u32,
    pub parent: Option<SlotId>,
    /// The child that is to blame for most of its failures, as far as is known: its slot and its serial number.
    pub suspect: Option<(SlotId, u32)>,
    pub children: u32,
    pub users: Users,
    pub answer_times: AnswerTimes,
    pub backlogs: Backlogs,
    /// Set once a call to it or a descendant could wait for its permit.
    pub waiters: Option<Box<Waiters>>,
    /// This host's current round of probes. It is empty unless the breaker is half-open.
    pub round: ProbeRound,
    pub opaque: OpaqueFailures,
    /// The recent latency of direct calls.
    pub latency: Latency,
    pub completions: CompletionOrder,
    /// The timed answers to direct calls, and their total duration in microseconds.
    pub answered: (u64, u64),
    /// Outstanding permits for direct calls.
    pub in_flight: u64,
    /// Outstanding permits, including those of its descendants.
    pub in_flight_total: u64,
    /// Completed calls since it has been tracked, including those to its descendants.
    pub ended_total: u64,
    /// When it was last asked for.
    pub last_asked: Option<MonoTime>,
    /// When its health check was last found failing.
    pub check_failed: Option<MonoTime>,
    /// How long it had been waiting for a probe when it was restored, including the agent's downtime.
    pub unused_before: Duration,
    /// The number of its last use, among those of all services.
    pub last_use: u64,
    /// Its key in the eviction queue, if it is queued.
    pub queued_at: Option<EvictionKey>,
    /// Whether an incident is on record, which its eviction would erase.
    pub has_incident: bool,
    /// The level that was last published.
    pub decided: Option<Level>,
    /// Whether a client follows its outlook, or that of a descendant.
    pub is_located: bool,
    /// Set while a client follows the service, its breaker is half-open, and no probe may start.
    pub probe_wait: Option<ProbeWait>,
    /// Its currently scheduled deadline.
    pub armed: Option<MonoTime>,
    /// Until when an application's own breaker is known to reject its calls.
    pub application_rejects_until: MonoTime,
    /// The next failures that are confined to an instance, and until when they are expected.
    pub instance_failures: (u32, MonoTime),
    pub totals: Totals,
    /// The direct calls that a rate limit has rejected since this agent started.
    pub rate_limited: u64,
    pub evidence: Box<OwnEvidence>,
}

/// How one level of a path admits calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    pub state: StateKind,
    /// The share of calls admitted.
    pub share: Rate,
    /// Whether the admitted calls need a permit.
    pub needs_permit: bool,
    pub purpose: PermitPurpose,
    /// When the rejections end, if known.
    pub until: Option<MonoTime>,
    pub may_retry: bool,
}

/// What a permit enforces, from the least to the most restrictive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PermitPurpose {
    /// Nothing: every call that asks is allowed.
    #[default]
    Tracking,
    /// A ramp, a limit on calls in flight, or the rejection of some users' calls.
    Limit,
    /// The probe budget.
    Probe,
}

/// The wait for the next probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeWait {
    /// `None` if it ends with an event, such as the outcome of a probe.
    pub until: Option<MonoTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenEnds {
    /// Open ends only on the next acquire.
    OnAcquire,
    /// Open also ends on a timer, for a service that was asked for in the last `DEMAND_SECONDS` seconds.
    InTime,
}

impl Service {
    pub fn new(
        now: MonoTime,
        name: ServiceName,
        ResolvedPolicy { policy, is_admitted }: ResolvedPolicy,
        serial: u32,
        parent: Option<SlotId>,
    ) -> Self {
        let ancestors = name.as_str().matches('/').count();
        Self {
            name,
            breaker: Breaker::new(policy, now),
            is_admitted,
            inherited: None,
            contributions: vec![Contribution::default(); ancestors],
            serial,
            parent,
            suspect: None,
            children: 0,
            users: Users::default(),
            answer_times: AnswerTimes::default(),
            backlogs: Backlogs::default(),
            waiters: None,
            round: ProbeRound::default(),
            opaque: OpaqueFailures::default(),
            latency: Latency::default(),
            completions: CompletionOrder::default(),
            answered: (0, 0),
            in_flight: 0,
            in_flight_total: 0,
            ended_total: 0,
            last_asked: None,
            check_failed: None,
            unused_before: Duration::ZERO,
            last_use: 0,
            queued_at: None,
            has_incident: false,
            decided: None,
            is_located: false,
            probe_wait: None,
            armed: None,
            application_rejects_until: MonoTime::START,
            instance_failures: Default::default(),
            totals: Totals::default(),
            rate_limited: 0,
            evidence: Box::default(),
        }
    }

    /// Returns `max_concurrent` if that limit is reached.
    pub fn saturated(&self) -> Option<u64> {
        self.breaker.policy().max_concurrent.filter(|most| self.in_flight_total >= *most)
    }

    #[inline]
    pub fn rate_limit(&self) -> Option<RateLimit> {
        self.breaker.policy().rate_limit_of(&self.name)
    }

    #[inline]
    pub fn state(&self) -> StateKind {
        self.breaker.state().kind()
    }

    #[inline]
    pub fn cluster_trip(&self) -> Option<&ClusterTrip> {
        self.is_together().then_some(self.evidence.cluster_trip.as_deref()).flatten()
    }

    /// Returns the cluster trip to report to peers: the one that the service is in, or has just left.
    pub fn reported_cluster_trip(&self) -> Option<&ClusterTrip> {
        self.evidence.cluster_trip.as_deref().filter(|cluster_trip| cluster_trip.is_closed() || self.is_together())
    }

    pub fn cluster_trip_mut(&mut self) -> Option<&mut ClusterTrip> {
        self.is_together().then_some(self.evidence.cluster_trip.as_deref_mut()).flatten()
    }

    fn is_together(&self) -> bool {
        matches!(self.breaker.state(), State::ClusterTrip { .. })
    }

    /// Whether it is Open, HalfOpen or Ramping outside a cluster trip.
    fn is_tripped_locally(&self) -> bool {
        matches!(self.breaker.state(), State::Open { .. } | State::HalfOpen { .. } | State::Ramping(_))
    }

    /// Whether other users' calls opened it, and `caller` is exempt.
    #[inline]
    pub fn exempts(&self, caller: Caller) -> bool {
        self.users.exempts(caller) && self.is_tripped_locally()
    }

    /// Whether it has opened and some users are exempt.
    pub fn goes_on_for_some(&self) -> bool {
        self.users.exempts_any() && self.is_tripped_locally()
    }

    /// Whether its state comes from an ancestor's override, which it inherits again after an eviction or a restart.
    pub fn inherits_override(&self) -> bool {
        self.inherited.is_some() && self.breaker.state().local_override().is_some()
    }

    /// Whether an override allows all of its calls.
    pub fn never_rejects(&self) -> bool {
        matches!(self.state(), StateKind::Disabled | StateKind::MetricsOnly)
    }

    /// Set while an application's own breaker rejects calls that this one would allow.
    pub fn application_reason(&self, now: MonoTime) -> Option<Reason> {
        (now < self.application_rejects_until && self.state() == StateKind::Closed)
            .then_some(Reason::ApplicationBreaker)
    }

    /// Whether its policy is shadow mode, which changes no call.
    pub fn is_shadowed(&self) -> bool {
        self.breaker.policy().enforce == Rate::percent(0)
    }

    /// Whether the calls of its jobs are delayed, beyond what its state requires.
    pub fn paces_jobs(&self) -> bool {
        self.waiters.as_ref().is_some_and(|waiters| waiters.pace.is_active()) && self.may_limit() && !self.is_shadowed()
    }

    /// The timeout that clients apply to its calls.
    pub fn call_timeout(&self) -> Option<Duration> {
        self.breaker.policy().timeout.filter(|_| !self.is_shadowed())
    }

    /// Whether it has capacity for second attempts, and they are likely to succeed.
    pub fn allows_retries(&self, now: MonoTime, caller: Caller) -> bool {
        let allows_all = match self.breaker.state() {
            State::Closed | State::Disabled(_) | State::MetricsOnly { .. } => true,
            State::Ramping(ramp) => ramp.allowed_share() == Rate::ALL,
            State::Open { .. } | State::HalfOpen { .. } | State::ClusterTrip { .. } | State::ForcedOpen(_) => false,
        };
        allows_all && self.breaker.degradation(now).is_none() && !(self.may_limit() && self.backlogs.limits(caller))
    }

    /// Whether any client on this host has acquired or reported a call.
    pub fn was_called(&self) -> bool {
        let Totals { granted, rejected, unasked, .. } = self.totals;
        granted > 0 || rejected > 0 || unasked > 0
    }

    /// Updates the report after a local transition. Returns whether the service's failures just opened the breaker.
    pub fn follow(&mut self, now: MonoTime, change: &Transition) -> bool {
        // Evidence from a completed ramp is still current.
        if change.from != StateKind::Ramping || change.to != StateKind::Closed {
            self.evidence.follow(now, &self.breaker);
        }
        if self.users.has_opened_for_one() {
            self.evidence.tripped = false;
        }
        change.to == StateKind::Open && self.evidence.tripped
    }

    /// Saves what a ramp needs to know of the calls before a trip, because the outage may outlast their statistics.
    pub fn remember_calls(&mut self, now: MonoTime) {
        let timeout = self.breaker.observed_timeout();
        self.backlogs.all_mut().for_each(|backlog| backlog.note_trouble(now, timeout));
        let spans = self.evidence.spans.counted(now);
        let second = spans[usize::from(index_of(Duration::from_millis(1_024)))];
        let failing = Rate::of(second.failed.into(), second.calls.into());
        self.breaker.before = BeforeTrip {
            misses: self.backlogs.usual_misses().unwrap_or_default(),
            is_baseline_doubtful: self.backlogs.is_baseline_doubtful(),
            rate: self.evidence.spans.rate(now),
            success_rate: self.evidence.spans.success_rate(now),
            latest_rate: second.calls.saturating_mul(1_000),
            failing: failing
                .filter(|rate| second.calls >= MANY_CALLS && *rate < DEFAULT_ERROR_RATE)
                .unwrap_or_default(),
            usually_failing: usual_failure_rate(&spans).unwrap_or(self.breaker.before.usually_failing),
            has_overloaded: false,
        };
    }

    /// Whether an outcome is hidden from the ancestors: it was not counted here, and the service is tripped or
    /// disabled.
    pub fn withholds(&self, fate: Disposition) -> bool {
        let taken_in = matches!(fate, Disposition::InWindow(_) | Disposition::Probe(_) | Disposition::Answered);
        // The calls of a disabled service are not recorded, here or in its ancestors.
        !taken_in && !matches!(self.state(), StateKind::Closed | StateKind::ForcedOpen | StateKind::MetricsOnly)
    }

    /// Whether a client has asked for it recently.
    pub fn is_wanted(&self, now: MonoTime) -> bool {
        self.last_asked.is_some_and(|at| now.since(at).as_secs() < DEMAND_SECONDS)
    }

    /// When reporting a closed cluster trip stops. It never stops during the ramp, which a new caller may need to
    /// adopt.
    pub fn reported_until(&self) -> Option<MonoTime> {
        let cluster_trip = self.evidence.cluster_trip.as_ref()?;
        cluster_trip.reported_until().filter(|_| self.breaker.ramp().is_none())
    }

    /// The next time at which its breaker or its cluster trip changes without a call.
    pub fn deadline(&self, now: MonoTime, ends: OpenEnds) -> Option<MonoTime> {
        let is_timed = ends == OpenEnds::InTime;
        let open_until = self.breaker.state().open_until().filter(|_| self.state() == StateKind::Open);
        let next_probe = self.probe_wait.and_then(|wait| wait.until);
        let retry_at = self.breaker.retry_at(now).filter(|_| self.is_together());
        let timed = [open_until, next_probe, retry_at]
            .into_iter()
            .flatten()
            .chain(self.reviews())
            .filter(|at| is_timed && *at > now);
        timed.chain(self.breaker.deadline()).chain(self.reported_until()).min()
    }

    /// Fires the local breaker's due timer, outside a ramp.
    pub fn expire(&mut self, now: MonoTime, rng: &mut dyn Rng) -> Option<Notice> {
        if self.round.inconclusive_since(now).is_some() {
            self.breaker.suspend_max_wait(now);
        }
        let Some(due) = self.breaker.half_open_due() else { return self.breaker.expire(now, rng) };
        (due <= now && self.is_wanted(now)).then(|| self.breaker.half_open(now)).flatten()
    }

    /// Counts a call for its user, and opens the service if that user's calls alone trip the policy.
    #[inline]
    pub fn count_for_user(
        &mut self,
        context: &mut Context<'_>,
        sample: Sample,
        notice: Option<Notice>,
    ) -> Option<Notice> {
        let counts = matches!(self.state(), StateKind::Closed | StateKind::Open);
        let trips = counts.then(|| self.users.note(context.now, context.caller, sample, context.rng)).flatten();
        let Some(reason) = trips.filter(|_| notice.is_none()) else { return notice };
        // A child with a breaker of its own may be to blame. And while failures are tolerated, each user has many.
        if self.breaker.is_parent || reason.is_of_failures() && self.breaker.tolerance(context.now).is_some() {
            self.users.excuse(context.now, context.caller);
            return None;
        }
        self.users.for_one = true;
        self.breaker.trip_for(context.now, reason, context.rng)
    }

    /// Adds completed calls to the totals and the latency statistics.
    #[inline]
    pub fn note_end(&mut self, now: MonoTime, call: &Call, calls: u32) {
        let outcome = self.breaker.policy().classify_for_views(call);
        self.totals.ended.count(outcome, calls);
        match (outcome, call.duration) {
            (Outcome::Cancelled | Outcome::Abandoned, _) => return,
            (Outcome::Success, took) => self.latency.note_successes(now, took, calls),
            (_, Some(took)) => self.latency.note(now, took, calls),
            (_, None) => {}
        }
        if let Some(took) = call.duration {
            self.completions.record(now, took);
            let (calls, took) = (u64::from(calls), u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
            self.totals.timed += calls;
            self.totals.took_us = self.totals.took_us.saturating_add(calls.saturating_mul(took));
            if matches!(outcome, Outcome::Success | Outcome::Ignored) {
                self.answered = (self.answered.0 + calls, self.answered.1.saturating_add(calls.saturating_mul(took)));
            }
        }
    }

    /// Counts completed calls that the breaker's window did not take.
    #[cold]
    pub fn note_dropped(&mut self, now: MonoTime, call: &Call, calls: u32) {
        self.totals.dropped += u64::from(calls);
        if let Classified::Counts(sample) = Sample::judge(self.breaker.policy(), call) {
            self.evidence.record_unjudged(now, sample, calls);
        }
    }

    /// Whether a success counts as a timeout, as it does while the critical latency limit is exceeded.
    #[inline]
    pub fn is_too_long(&self, now: MonoTime, took: Option<Duration>) -> bool {
        // In shadow mode, no client applies the timeout.
        if self.is_shadowed() && self.breaker.policy().timeout.is_some_and(|timeout| took > Some(timeout)) {
            return true;
        }
        let Some((limit, took)) = self.breaker.policy().latency_critical.zip(took) else { return false };
        took > limit.at_most && {
            let mut lately = Durations::default();
            self.latency.add_to(now, &mut lately);
            limit.exceeded_by(&lately).is_some()
        }
    }
}

/// How long an acquire counts as demand. A service with demand enters HalfOpen when Open expires; any other waits for
/// the next acquire.
pub(super) const DEMAND_SECONDS: u64 = 10;

/// Returns the lower failure rate of two periods: from 65 to 16 s ago, and from then to 4 s ago. Either may contain
/// trouble.
fn usual_failure_rate(spans: &Spans) -> Option<Rate> {
    let rate = |pair: &[Span]| {
        let (calls, failed) =
            (pair[1].calls.saturating_sub(pair[0].calls), pair[1].failed.saturating_sub(pair[0].failed));
        Rate::of(failed.into(), calls.into()).filter(|_| calls >= USUAL_CALLS_MIN)
    };
    spans[SPANS - 3..].windows(2).filter_map(rate).min().filter(|rate| *rate < DEFAULT_ERROR_RATE)
}

/// Fewer calls do not show a usual failure rate.
const USUAL_CALLS_MIN: u32 = 20;

/// With fewer calls in a second, the failures that trip the breaker dominate that second's failure rate.
const MANY_CALLS: u32 = 100;
