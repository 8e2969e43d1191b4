//! One tracked service: its breaker, who calls it, and what is counted of it.

use std::borrow::Cow;
use std::time::Duration;

use rand_core::Rng;

use super::Turn;
use super::opening::Opening;
use super::testimony::OwnEvidence;
use super::users::{Caller, Users};
use crate::core::breaker::notice::{Notice, Transition};
use crate::core::breaker::state::{State, StateKind};
use crate::core::breaker::{Breaker, Fate};
use crate::core::calls::answer_times::AnswerTimes;
use crate::core::calls::contribution::Contribution;
use crate::core::calls::counts::Sample;
use crate::core::calls::durations::Durations;
use crate::core::calls::totals::Totals;
use crate::core::latency::Latency;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::{Rate, Ruling};
use crate::core::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub name: ServiceName,
    pub breaker: Breaker,
    /// Whether it may be asked for itself.
    pub is_admitted: bool,
    /// Its part in each ancestor's window, the nearest first.
    pub contributions: Vec<Contribution>,
    /// A number no other service of this life has; never 0.
    pub serial: u32,
    pub parent: Option<u32>,
    /// The child that is to blame for most of its failures, as far as is known: its place and its serial number.
    pub suspect: Option<(u32, u32)>,
    pub children: u32,
    pub users: Users,
    pub answer_times: AnswerTimes,
    /// How long the calls to itself took lately.
    pub latency: Latency,
    /// Permits out for calls to itself.
    pub in_flight: u64,
    /// Permits out for calls to itself and to all below it.
    pub under_way: u64,
    /// When it was last asked for.
    pub last_asked: Option<MonoTime>,
    /// The number of its last use, among those of all services.
    pub last_use: u64,
    /// Whether it is in the line of those that may go.
    pub is_in_line: bool,
    /// What was last told of what it lets go.
    pub decided: Option<Level>,
    /// The deadline it is entered under.
    pub armed: Option<MonoTime>,
    pub totals: Totals,
    pub evidence: Box<OwnEvidence>,
}

/// What one level of a path lets go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    pub state: StateKind,
    /// The share of its calls that goes.
    pub share: Rate,
    /// Whether those need a permit.
    pub needs_permit: bool,
    /// Until when calls are refused, where that is a matter of time.
    pub until: Option<MonoTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenEnds {
    /// Only when somebody asks.
    OnAcquire,
    /// Also at its time, for a service that was asked for in the last `DEMAND_SECONDS` seconds.
    InTime,
}

impl Service {
    /// One that nobody has called yet, under this serial number and parent.
    pub fn new(
        now: MonoTime,
        name: ServiceName,
        Ruling { policy, is_admitted }: Ruling,
        serial: u32,
        parent: Option<u32>,
    ) -> Self {
        let ancestors = name.as_str().matches('/').count();
        Self {
            name,
            breaker: Breaker::new(policy, now),
            is_admitted,
            contributions: vec![Contribution::default(); ancestors],
            serial,
            parent,
            suspect: None,
            children: 0,
            users: Users::default(),
            answer_times: AnswerTimes::default(),
            latency: Latency::default(),
            in_flight: 0,
            under_way: 0,
            last_asked: None,
            last_use: 0,
            is_in_line: false,
            decided: None,
            armed: None,
            totals: Totals::default(),
            evidence: Box::default(),
        }
    }

    /// Whether as many calls are under way as may be; how many that is.
    pub fn saturated(&self) -> Option<u64> {
        self.breaker.policy().max_concurrent.filter(|most| self.under_way >= *most)
    }

    #[inline]
    pub fn state(&self) -> StateKind {
        self.breaker.state().kind()
    }

    #[inline]
    pub fn opening(&self) -> Option<&Opening> {
        self.is_together().then_some(self.evidence.opening.as_deref()).flatten()
    }

    /// The opening to tell of: the one it is in, or has just left.
    pub fn told_opening(&self) -> Option<&Opening> {
        self.evidence.opening.as_deref().filter(|opening| opening.is_closed() || self.is_together())
    }

    /// The opening it is in, to change it.
    pub fn opening_mut(&mut self) -> Option<&mut Opening> {
        self.is_together().then_some(self.evidence.opening.as_deref_mut()).flatten()
    }

    fn is_together(&self) -> bool {
        matches!(self.breaker.state(), State::Together { .. })
    }

    /// Whether it is refused, or comes back, by the judgement of this host alone.
    fn is_own_affair(&self) -> bool {
        matches!(self.breaker.state(), State::Open { .. } | State::HalfOpen { .. } | State::Ramping(_))
    }

    /// Whether it has opened by other users' calls, and this one's go on.
    #[inline]
    pub fn goes_on_for(&self, caller: Caller) -> bool {
        self.users.goes_on(caller) && self.is_own_affair()
    }

    /// Whether it has opened, and the calls of some users go on.
    pub fn goes_on_for_some(&self) -> bool {
        self.users.somebody_goes_on() && self.is_own_affair()
    }

    /// Whether an operator lets all of its calls through.
    pub fn never_refuses(&self) -> bool {
        matches!(self.state(), StateKind::Disabled | StateKind::MetricsOnly)
    }

    /// Whether anybody on this host has called it, or wanted to, or has told of a call.
    pub fn was_called(&self) -> bool {
        let Totals { granted, rejected, unasked, .. } = self.totals;
        granted > 0 || rejected > 0 || unasked > 0
    }

    /// What this service lets through, if `enforce` of its refusals are enforced.
    pub fn level(&self, now: MonoTime, enforce: Rate) -> Level {
        let (state, until) = (self.state(), self.breaker.state().refuses_until());
        let (share, needs_permit) = match state {
            // Only the agent knows whose.
            _ if self.goes_on_for_some() => (Rate::ALL, true),
            StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => (Rate::ALL, false),
            StateKind::Open if until.is_none_or(|until| until <= now) => (Rate::ALL, true),
            StateKind::Open | StateKind::ForcedOpen => (Rate::percent(0), false),
            StateKind::HalfOpen => (Rate::ALL, true),
            StateKind::Ramping => (self.breaker.ramp().map_or(Rate::ALL, |ramp| ramp.share()), true),
        };
        let share = share.rest().times(enforce).rest();
        // Only the agent knows how many calls the host has under way.
        let needs_permit = needs_permit || self.breaker.policy().max_concurrent.is_some();
        Level { state, share, needs_permit, until: until.filter(|until| *until > now) }
    }

    /// Has testimony follow a change of the own breaker. Whether it has just opened against the service.
    pub fn follow(&mut self, now: MonoTime, change: &Transition) -> bool {
        // What was seen in a ramp is what is seen now.
        if change.from != StateKind::Ramping || change.to != StateKind::Closed {
            self.evidence.follow(now, &self.breaker);
        }
        if self.users.has_opened_for_one() {
            self.evidence.standing = false;
        }
        change.to == StateKind::Open && self.evidence.standing
    }

    /// Whether an outcome that it has not taken in counts at none above it either: it is out of order, or records nothing.
    pub fn withholds(&self, fate: Fate) -> bool {
        let taken_in = matches!(fate, Fate::InWindow(_) | Fate::Probe(_) | Fate::Answered);
        // Nothing is recorded of a disabled one, here or above.
        !taken_in && !matches!(self.state(), StateKind::Closed | StateKind::ForcedOpen | StateKind::MetricsOnly)
    }

    /// Whether somebody has asked for it lately.
    pub fn is_wanted(&self, now: MonoTime) -> bool {
        self.last_asked.is_some_and(|at| now.since(at).as_secs() < DEMAND_SECONDS)
    }

    /// When an opening is forgotten that nobody here asks for any more. Instances come and go.
    pub fn forgotten_at(&self) -> MonoTime {
        self.last_asked.unwrap_or_default().max(self.breaker.since()) + FORGOTTEN_AFTER
    }

    /// When a closed opening need not be told any more. While its service ramps that is never: somebody may begin to call.
    pub fn told_until(&self) -> Option<MonoTime> {
        let opening = self.evidence.opening.as_ref()?;
        opening.told_until().filter(|_| self.breaker.ramp().is_none())
    }

    /// The next time at which its breaker or its opening changes without a call.
    pub fn deadline(&self, now: MonoTime, ends: OpenEnds) -> Option<MonoTime> {
        let is_timed = ends == OpenEnds::InTime;
        if self.opening().is_some() {
            let until = self.breaker.state().refuses_until().filter(|until| *until > now);
            return is_timed.then(|| until.unwrap_or_else(|| self.forgotten_at()));
        }
        let due = self.breaker.half_open_due().filter(|_| is_timed);
        let open_over = due.into_iter().flat_map(|due| [due, due + FORGOTTEN_AFTER]).find(|at| *at > now);
        self.breaker.deadline().or(open_over).into_iter().chain(self.told_until()).min()
    }

    /// Does what is due of the host's own breaker, outside a ramp.
    pub fn expire(&mut self, now: MonoTime, rng: &mut dyn Rng) -> Option<Notice> {
        let Some(due) = self.breaker.half_open_due() else { return self.breaker.expire(now, rng) };
        if due <= now && self.is_wanted(now) {
            return self.breaker.half_open(now);
        }
        if due + FORGOTTEN_AFTER <= now {
            self.breaker.forget_all(now);
            self.users.closed(now);
        }
        None
    }

    /// Counts a call for its user, and opens the service if that user's calls alone trip the policy.
    #[inline]
    pub fn count_for_user(&mut self, turn: &mut Turn<'_>, sample: Sample, notice: Option<Notice>) -> Option<Notice> {
        let counts = matches!(self.state(), StateKind::Closed | StateKind::Open);
        let trips = counts.then(|| self.users.note(turn.now, turn.caller, sample, turn.rng)).flatten();
        let Some(reason) = trips.filter(|_| notice.is_none()) else { return notice };
        // One of its children may be to blame, which has a breaker of its own.
        if self.breaker.is_parent {
            self.users.excuse(turn.now, turn.caller);
            return None;
        }
        self.users.for_one = true;
        self.breaker.trip_for(turn.now, reason, turn.rng)
    }

    /// A call as the service takes it: one that was abandoned was a timeout, or did not happen; and as long as calls take longer than
    /// any may, those that do are timeouts. `out` is how long it was out, where the report does not say.
    #[inline]
    pub fn interpret<'c>(&self, now: MonoTime, call: &'c Call, out: Duration) -> Cow<'c, Call> {
        match call.outcome {
            Outcome::Abandoned => Cow::Owned(self.answer_times.interpret(call, out)),
            Outcome::Success if self.is_too_long(now, call.duration) => {
                Cow::Owned(Call { outcome: Outcome::Timeout, ..call.clone() })
            }
            _ => Cow::Borrowed(call),
        }
    }

    /// Notes how calls ended, and how long the service took, if it has answered and that is known.
    #[inline]
    pub fn note_end(&mut self, now: MonoTime, call: &Call, calls: u32) {
        let outcome = self.breaker.policy().classify(call);
        self.totals.ended.count(outcome, calls);
        if !matches!(outcome, Outcome::Cancelled | Outcome::Abandoned) {
            self.latency.note(now, call.duration, calls);
        }
        if let Some(took) = call.duration {
            let (calls, took) = (u64::from(calls), u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
            self.totals.timed += calls;
            self.totals.took_us = self.totals.took_us.saturating_add(calls.saturating_mul(took));
        }
        if let (Outcome::Success | Outcome::Ignored, Some(took)) = (call.outcome, call.duration) {
            self.answer_times.note(took);
        }
    }

    fn is_too_long(&self, now: MonoTime, took: Option<Duration>) -> bool {
        let Some((limit, took)) = self.breaker.policy().latency_critical.zip(took) else { return false };
        took > limit.at_most && {
            let mut lately = Durations::default();
            self.latency.add_to(now, &mut lately);
            limit.exceeded_by(&lately).is_some()
        }
    }
}

/// A service that nobody has asked for since its time in Open was over, for so long: it is as good as new. Addresses that come
/// and go would else fill all places with breakers that are open for good.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3_600);

/// For how many seconds a call counts as demand: a service asked for so lately is probed when its Open is over, and
/// one nobody asks for waits.
const DEMAND_SECONDS: u64 = 10;
