//! Recognizes a *thaw*: the end of a freeze, in which a service stopped answering and then resumed. It needs no ramp.
//!
//! A service that answers a call that was sent during the freeze has not restarted, so it is still warm. If it answers
//! a much newer call right after that one, it has no queue either. An overload ends in the same way, but it begins with
//! late answers, whereas a freeze begins abruptly. Few hosts have a call in flight at that moment, so they tell the
//! others.
//!
//! A freeze also stops all calls at once. If only some hang, such as those of one route, they take the service's
//! threads one by one, and the same pattern of answers appears whenever a few threads come free. Full traffic would
//! take those threads again, so that case is not a thaw.
//!
//! The rule can be wrong in both directions. A freeze is followed by a ramp if none of its calls is answered, and a
//! cold service can be mistaken for a frozen one. A policy that writes `ramp.steps` gets its ramp even after a thaw.

use std::time::Duration;

use super::Breaker;
use super::state::StateKind;
use crate::outcome::{Call, Outcome};
use crate::policy::RampPlan;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Thaw {
    phase: Phase,
    /// When the latest answered call ended, and when it began.
    answered_at: MonoTime,
    asked_at: MonoTime,
    /// Among the calls that have failed since the answers stopped, the longest time that one waited while other calls
    /// still succeeded.
    overtaken_for: Duration,
    cleared_at: Option<MonoTime>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    NoFreeze,
    Silent,
    /// Answers follow each other at the usual speed. The oldest of their calls began at this time.
    Clearing(MonoTime),
    /// This host's own calls have not shown a thaw, but a peer may still report one.
    Undecided,
}

impl Breaker {
    /// Records whether a trip from Closed may be a freeze. If the service fails again soon after a thaw, it is not one.
    pub fn suspect_freeze(&mut self, now: MonoTime) {
        let Thaw { answered_at, asked_at, cleared_at, .. } = self.thaw;
        let is_abrupt = answered_at.since(asked_at) <= self.usual_speed();
        let is_relapse = cleared_at.is_some_and(|at| answered_at.since(at) < RELAPSE_WITHIN);
        let is_silent = now.since(answered_at) > self.usual_speed();
        let is_possible = self.switches.thaw && !self.before.misses.latency.p90.is_zero();
        self.thaw.phase =
            if is_possible && is_abrupt && is_silent && !is_relapse { Phase::Silent } else { Phase::NoFreeze };
    }

    /// Records any call, even a late one.
    #[inline]
    pub fn note_ended(&mut self, now: MonoTime, call: &Call) {
        match (call.outcome, call.duration) {
            (Outcome::Success | Outcome::Ignored, Some(took)) => self.time_answer(now, took),
            (Outcome::Failure | Outcome::Timeout, Some(took)) => {
                let overtaken_for = self.traffic.succeeded_at.since(now.before(took));
                self.thaw.overtaken_for = self.thaw.overtaken_for.max(overtaken_for);
            }
            _ => {}
        }
    }

    #[inline]
    fn time_answer(&mut self, now: MonoTime, took: Duration) {
        if self.thaw.phase == Phase::NoFreeze {
            self.thaw.overtaken_for = Duration::ZERO;
        } else {
            self.follow_answer(now, took);
        }
        (self.thaw.answered_at, self.thaw.asked_at) = (now, now.before(took));
    }

    #[cold]
    fn follow_answer(&mut self, now: MonoTime, took: Duration) {
        let (began, usual) = (now.before(took), self.usual_speed());
        let is_prompt = took.min(now.since(self.thaw.answered_at)) <= usual;
        self.thaw.phase = match self.thaw.phase {
            _ if self.state.kind() == StateKind::Closed => Phase::NoFreeze,
            Phase::Silent if took > usual * STUCK => Phase::Clearing(began),
            Phase::Clearing(first) if is_prompt && began.since(first) > usual * STUCK => return self.note_thaw(now),
            Phase::Clearing(first) if is_prompt => Phase::Clearing(first.min(began)),
            _ => Phase::Undecided,
        };
    }

    /// Records a thaw that this host or a peer has seen, unless the local failures were not those of a freeze.
    pub fn note_thaw(&mut self, now: MonoTime) {
        let has_failed_quickly = self.failures.is_latest_quick() && !self.failures.are_slow();
        let is_partial = self.thaw.overtaken_for > (self.usual_speed() * STUCK).max(TAIL);
        if std::mem::take(&mut self.thaw.phase) != Phase::NoFreeze && !has_failed_quickly && !is_partial {
            self.thaw.cleared_at = Some(now);
        }
    }

    /// Whether a freeze has just ended, and nothing has failed since.
    pub fn has_thawed(&self, now: MonoTime) -> bool {
        self.thaw.cleared_at.is_some_and(|at| at >= self.failed_at && now.since(at) < RELAPSE_WITHIN)
    }

    pub(super) fn skips_ramp(&self, now: MonoTime) -> bool {
        self.has_thawed(now) && self.policy.ramp == RampPlan::Adaptive
    }

    fn usual_speed(&self) -> Duration {
        (self.before.misses.latency.p90 * 2).max(SCHEDULING)
    }
}

/// A call that takes this many times `usual_speed` was stuck.
const STUCK: u32 = 2;

/// A freeze also catches the slowest calls of a fast service, which may have run for this long.
const TAIL: Duration = Duration::from_millis(500);

/// A busy host adds this much to any call.
const SCHEDULING: Duration = Duration::from_millis(40);

/// Full traffic overloads a cold service within this time.
const RELAPSE_WITHIN: Duration = Duration::from_secs(5);
