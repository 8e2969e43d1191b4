//! One tracked service: its breaker, who calls it, and what is counted of it.

use std::borrow::Cow;
use std::time::Duration;

use super::level::Level;
use super::opening::Opening;
use super::testimony::OwnEvidence;
use super::users::{Caller, Users};
use crate::core::breaker::Breaker;
use crate::core::breaker::state::{State, StateKind};
use crate::core::calls::answer_times::AnswerTimes;
use crate::core::calls::contribution::Contribution;
use crate::core::calls::durations::Durations;
use crate::core::calls::totals::Totals;
use crate::core::latency::Latency;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::Ruling;
use crate::core::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub name: ServiceName,
    pub breaker: Breaker,
    /// Whether it may be asked for itself.
    pub is_admitted: bool,
    /// Its part in each ancestor's window, the nearest first.
    pub shares: Vec<Contribution>,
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
    pub cluster: Box<OwnEvidence>,
}

impl Service {
    /// One that nobody has called yet, under this serial number and parent, with so many ancestors.
    pub fn new(
        now: MonoTime,
        name: ServiceName,
        Ruling { policy, is_admitted }: Ruling,
        (serial, parent, ancestors): (u32, Option<u32>, usize),
    ) -> Self {
        Self {
            name,
            breaker: Breaker::new(policy, now),
            is_admitted,
            shares: vec![Contribution::default(); ancestors],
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
            cluster: Box::default(),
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
        self.is_together().then_some(self.cluster.opening.as_deref()).flatten()
    }

    /// The opening to tell of: the one it is in, or has just left.
    pub fn told_opening(&self) -> Option<&Opening> {
        self.cluster.opening.as_deref().filter(|opening| opening.is_closed() || self.is_together())
    }

    /// The opening it is in, to change it.
    pub fn opening_mut(&mut self) -> Option<&mut Opening> {
        self.is_together().then_some(self.cluster.opening.as_deref_mut()).flatten()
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

    /// A call as the service takes it: one that was abandoned was a timeout, or did not happen; and as long as calls take longer than
    /// any may, those that do are timeouts. `out` is how long it was out, where the report does not say.
    #[inline]
    pub fn understood<'c>(&self, now: MonoTime, call: &'c Call, out: Duration) -> Cow<'c, Call> {
        match call.outcome {
            Outcome::Abandoned => Cow::Owned(self.answer_times.understood(call, out)),
            Outcome::Success if self.is_too_long(now, call.duration) => {
                Cow::Owned(Call { outcome: Outcome::Timeout, ..call.clone() })
            }
            _ => Cow::Borrowed(call),
        }
    }

    /// Notes how calls ended, and how long the service took, if it has answered and that is known.
    #[inline]
    pub(super) fn note_end(&mut self, now: MonoTime, (call, calls): (&Call, u32)) {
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
