//! A breaker's transitions, which a timer, an operator or a verdict can cause.
//!
//! **Invariant:** transitions go through [`Breaker::enter`], so the generation, the reason and the timers of sustained
//! conditions always change together.

use std::time::Duration;

use rand_core::Rng;

use super::backoff::Backoff;
use super::conditions::{self, Subset};
use super::early_probes::EarlyProbes;
use super::notice::{Notice, Transition};
use super::state::{Action, Blame, LocalOverride, Pace, State, StateKind};
use super::{ANSWERS_DECIDE_AFTER, Breaker, ProbeSpacing, Thaw};
use crate::calls::counts::Tally;
use crate::calls::window::Window;
use crate::policy::{AfterMaxWait, Recovery, Verdict};
use crate::reason::Reason;
use crate::recovery::probe_history::ProbeHistory;
use crate::time::MonoTime;

impl Breaker {
    /// Returns the next timer: HalfOpen's maximum wait, the end of an override, a ramp's next check, or a sustained
    /// condition. For the end of Open see [`Breaker::half_open_due`].
    pub fn deadline(&self) -> Option<MonoTime> {
        match &self.state {
            State::Closed => self.sustained.deadline(&self.policy).into_iter().chain(self.degraded_until()).min(),
            State::HalfOpen { deadline, .. } => *deadline,
            State::Open { .. } | State::ClusterTrip { .. } => None,
            State::Ramping(ramp) => self.sustained.deadline(&self.policy).into_iter().chain([ramp.next_look()]).min(),
            State::MetricsOnly { local_override, is_notified: false } => {
                [local_override.until, self.sustained.deadline(&self.policy)].into_iter().flatten().min()
            }
            State::MetricsOnly { local_override, is_notified: true }
            | State::ForcedOpen(local_override)
            | State::Disabled(local_override) => local_override.until,
        }
    }

    /// When probing may begin, if the breaker is Open.
    pub fn half_open_due(&self) -> Option<MonoTime> {
        match self.state {
            State::Open { until } => Some(until),
            _ => None,
        }
    }

    /// Fires the timer that is due at `now`, if any. Call it at each [`Breaker::deadline`].
    pub fn expire(&mut self, now: MonoTime, rng: &mut dyn Rng) -> Option<Notice> {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return None;
        }
        let override_expired = self
            .state
            .local_override()
            .is_some_and(|local_override| local_override.until.is_some_and(|until| now >= until));
        match (&self.state, override_expired) {
            (State::ForcedOpen(_), true) => {
                self.empty();
                self.enter_half_open(now, Reason::OverrideExpired)
            }
            (State::Disabled(_) | State::MetricsOnly { .. }, true) => self.close(now, Reason::OverrideExpired),
            (State::HalfOpen { probes_in_flight, overdue, .. }, _) => match self.policy.half_open.after_max_wait {
                AfterMaxWait::Closed => self.close(now, Reason::MaxWaitOver),
                // There were too few probes, but all succeeded. Without this arm, a client that calls once a minute
                // would be rejected every other time for ever.
                AfterMaxWait::Open if *probes_in_flight + *overdue == 0 && self.all_went_well() => {
                    self.recover_after_probes(now, rng)
                }
                // Nothing was tried since the override ended, so nothing has failed.
                AfterMaxWait::Open if *probes_in_flight + *overdue == 0 && self.is_untried_after_override() => {
                    self.close(now, Reason::MaxWaitOver)
                }
                // No probe was sent, so the early probe that was due remains due.
                AfterMaxWait::Open if *probes_in_flight + *overdue == 0 && self.early.is_timed => {
                    self.enter(now, State::Open { until: now }, Reason::MaxWaitOver)
                }
                AfterMaxWait::Open => {
                    let wait = self.backoff.repeat(&self.policy, rng);
                    self.enter(now, State::Open { until: now + wait }, Reason::MaxWaitOver)
                }
            },
            (State::Ramping(_), _) => self.steer(now, &[], rng),
            (State::Closed | State::MetricsOnly { .. }, _) => self.look_again(now, rng),
            (State::Open { .. } | State::ClusterTrip { .. } | State::ForcedOpen(_) | State::Disabled(_), _) => None,
        }
    }

    /// Whether probes were answered and none failed.
    pub(super) fn all_went_well(&self) -> bool {
        let State::HalfOpen { answered, probes, .. } = &self.state else { return false };
        let counts = probes.counts();
        let is_acceptable = match self.policy.half_open.verdict {
            Verdict::Successes(_) => true,
            Verdict::Permits(_) => conditions::first_of(&self.policy, Subset::Probes, probes, 0).is_none(),
        };
        counts.total + answered > 0 && counts.failed == 0 && is_acceptable
    }

    /// Whether it is HalfOpen because an override ended, and no probe has been counted since.
    pub fn is_untried_after_override(&self) -> bool {
        let is_untried = matches!(&self.state, State::HalfOpen { probes, .. } if probes.counts().total == 0);
        is_untried && self.reason == Some(Reason::OverrideExpired)
    }

    /// Rolls the window and evaluates the conditions again.
    pub fn look_again(&mut self, now: MonoTime, rng: &mut dyn Rng) -> Option<Notice> {
        self.window.roll(now);
        if self.degraded_until().is_some_and(|until| until <= now) {
            self.failure_rate = None;
        }
        self.evaluate(now, None, rng)
    }

    /// Enters HalfOpen from any state: because Open has expired, or else by an operator's action.
    pub fn half_open(&mut self, now: MonoTime) -> Option<Notice> {
        let due = matches!(self.state, State::Open { until } if now >= until);
        let reason = match (due, self.early.applies()) {
            (true, _) if self.retry_at > Some(self.since) && !self.early.is_timed => Reason::RetryAfterOver,
            (true, true) if self.early.follows_peers => Reason::ProbingAfterPeers,
            (true, true) => Reason::ProbingEarly,
            (true, false) => Reason::RecoveryTimeoutOver,
            (false, _) => Reason::Operator(None),
        };
        self.enter_half_open(now, reason)
    }

    /// Counts calls that arrive while the breaker waits to probe. Returns whether they have shortened the wait.
    pub fn earn_probe(&mut self, now: MonoTime, calls: u32) -> bool {
        let (State::Open { until } | State::HalfOpen { pace: Pace::Paused(until), .. }) = &mut self.state else {
            return false;
        };
        if self.policy.recovery == Recovery::Fixed || now >= *until {
            return false;
        }
        let Some(earned) = self.early.ask(calls).filter(|earned| earned < until) else { return false };
        *until = earned.max(now);
        true
    }

    /// Reopens after failed probes, or pauses if they were early ones.
    pub(super) fn fail_probes(&mut self, now: MonoTime, reason: Reason, rng: &mut dyn Rng) -> Option<Notice> {
        if self.retry_at(now).is_some() {
            return self.trip(now, reason, rng);
        }
        let State::HalfOpen { answered, probes, pace: pace @ (Pace::Early | Pace::Paused(_)), .. } = &mut self.state
        else {
            return self.trip(now, reason, rng);
        };
        (*answered, *probes) = (0, Tally::new(self.policy.conditions.kinds.len()));
        // Probes that were in flight together fail as one.
        if !matches!(*pace, Pace::Paused(until) if now < until) {
            let wait = self.backoff.repeat(&self.policy, rng);
            let until = self.schedule_probe(now, wait, &reason, rng);
            if let State::HalfOpen { deadline, pace, .. } = &mut self.state {
                (*pace, *deadline) = (Pace::Paused(until), Some(until + self.policy.half_open.max_wait));
            }
        }
        if let Some(baseline) = &mut self.baseline {
            baseline.confirm_trip();
        }
        None
    }

    /// Suspends HalfOpen's `max_wait` until the next probe, if it has passed and would reopen the breaker.
    pub fn suspend_max_wait(&mut self, now: MonoTime) {
        let recovers = self.all_went_well() || self.is_untried_after_override();
        if let State::HalfOpen { deadline, probes_in_flight, overdue, .. } = &mut self.state
            && self.policy.half_open.after_max_wait == AfterMaxWait::Open
            && !(recovers && *probes_in_flight + *overdue == 0)
        {
            deadline.take_if(|deadline| *deadline <= now);
        }
    }

    /// If Open, stays Open for at least one `recovery_timeout` from now.
    pub fn extend_open(&mut self, now: MonoTime) {
        let wait = self.policy.recovery_timeout;
        if let State::Open { until } = &mut self.state {
            *until = (*until).max(now + wait);
        }
    }

    /// Ends the wait in Open, or between early probes, so that the next call probes. A wait that the service asked for
    /// with `Retry-After` is kept.
    pub fn end_wait(&mut self, now: MonoTime) {
        self.spacing = ProbeSpacing::default();
        let earliest = self.retry_at(now).unwrap_or(now);
        if let State::Open { until }
        | State::HalfOpen { pace: Pace::Paused(until), .. }
        | State::ClusterTrip { open_until: Some(until) } = &mut self.state
        {
            *until = (*until).min(earliest);
        }
    }

    /// Opens for `wait`, or else for the backoff's duration. Either way the backoff grows.
    pub fn open(&mut self, now: MonoTime, wait: Option<Duration>, rng: &mut dyn Rng) -> Option<Notice> {
        if self.state.kind() == StateKind::Open {
            return None;
        }
        let wait = self.backoff.open(now, &self.policy, wait, rng);
        self.early = EarlyProbes::not_before(now + wait);
        self.enter(now, State::Open { until: now + wait }, Reason::Operator(None))
    }

    /// Applies an operator's action. If the state stays the same, the user, reason and expiry are still replaced.
    pub fn operate(&mut self, now: MonoTime, action: Action) -> Option<Notice> {
        let state = match action {
            Action::ForceOpen(local_override) => State::ForcedOpen(local_override),
            Action::Disable(local_override) => State::Disabled(local_override),
            Action::MetricsOnly(local_override) => {
                let is_notified = matches!(self.state, State::MetricsOnly { is_notified: true, .. });
                if self.state.kind() != StateKind::MetricsOnly {
                    self.empty();
                }
                State::MetricsOnly { local_override, is_notified }
            }
            Action::ForceClose(operator) => return self.close(now, Reason::Operator(operator)),
            Action::Reset(operator) => {
                let notice = self.close(now, Reason::Operator(operator));
                self.backoff = Backoff::default();
                return notice;
            }
            Action::Deploy(local_override) => {
                self.deploy = Some(Box::new(local_override));
                return None;
            }
        };
        let reason = Reason::Operator(state.local_override().map(LocalOverride::operator));
        self.enter(now, state, reason)
    }

    /// Closes if probes have been allowed for a while, none is in flight, and enough other calls (`good`) succeeded.
    pub fn close_unprobed(&mut self, now: MonoTime, good: u64) -> Option<Notice> {
        let probes = self.policy.half_open.verdict.probes();
        let idle_since = match self.state {
            State::Open { until } => until,
            State::HalfOpen { probes_in_flight: 0, overdue: 0, .. } => self.since,
            _ => return None,
        };
        let is_over = now >= idle_since + ANSWERS_DECIDE_AFTER && good >= probes;
        is_over.then(|| self.close(now, Reason::ProbesSucceeded { probes })).flatten()
    }

    /// Trips for a reason found outside the breaker, if it is Closed or Ramping.
    pub fn trip_for(&mut self, now: MonoTime, reason: Reason, rng: &mut dyn Rng) -> Option<Notice> {
        let lets_go = matches!(self.state, State::Closed | State::Ramping(_));
        lets_go.then(|| self.trip(now, reason, rng)).flatten()
    }

    /// Joins a cluster trip that began `elapsed` ago. Outcomes of calls in flight will be dropped. Open lasts for
    /// `open_duration` in total, so it ends at the same moment on all hosts.
    pub fn join(
        &mut self,
        now: MonoTime,
        reason: Reason,
        elapsed: Duration,
        open_duration: Duration,
    ) -> Option<Notice> {
        self.tripped_at.get_or_insert(now.before(elapsed));
        if let Some(baseline) = &mut self.baseline {
            baseline.confirm_trip();
        }
        self.empty();
        let elapsed = elapsed.min(open_duration);
        let notice =
            self.enter(now, State::ClusterTrip { open_until: Some(now + (open_duration - elapsed)) }, reason.clone());
        // The breaker may already have been Open after a local trip.
        (self.since, self.reason) = (now.before(elapsed), Some(reason));
        notice
    }

    /// Begins the shared HalfOpen phase of a cluster trip, if its Open phase has expired.
    pub fn probe_together(&mut self, now: MonoTime) -> Option<Notice> {
        match self.state {
            State::ClusterTrip { open_until: Some(until) } if now >= until => {
                self.enter(now, State::ClusterTrip { open_until: None }, Reason::RecoveryTimeoutOver)
            }
            _ => None,
        }
    }

    /// Silently resets to Closed, because the state and the counts are stale.
    pub fn forget_all(&mut self, now: MonoTime) {
        self.empty();
        (self.state, self.since, self.reason, self.cause) = (State::Closed, now, None, None);
        self.generation = self.generation.wrapping_add(1);
        (self.tripped_at, self.failure_rate, self.retry_at) = (None, None, None);
        (self.backoff, self.early, self.partial) = Default::default();
    }

    /// Closes without probes, because no call has come to make them. This is no verdict on the trip, so adaptive
    /// detection learns nothing from it.
    pub fn close_unused(&mut self, now: MonoTime, reason: Reason) -> Option<Notice> {
        if let Some(baseline) = &mut self.baseline {
            baseline.confirm_trip();
        }
        self.close(now, reason)
    }

    pub(super) fn trip(&mut self, now: MonoTime, reason: Reason, rng: &mut dyn Rng) -> Option<Notice> {
        if let Some(baseline) = self.baseline.as_mut().filter(|_| self.state.kind() != StateKind::Closed) {
            baseline.confirm_trip();
        }
        let asked = self.retry_at(now).map(|at| at.since(now));
        let wait = self.backoff.open(now, &self.policy, asked, rng);
        let mut until = now + wait;
        if asked.is_some() {
            self.early = EarlyProbes::not_before(until);
        } else if self.policy.recovery == Recovery::Adaptive {
            until = self.schedule_probe(now, wait, &reason, rng);
        }
        self.enter(now, State::Open { until }, reason)
    }

    pub(super) fn close(&mut self, now: MonoTime, reason: Reason) -> Option<Notice> {
        self.empty();
        if let Some(baseline) = &mut self.baseline {
            baseline.learn_false_trip(now);
        }
        if matches!(reason, Reason::Operator(_)) {
            (self.traffic, self.partial) = Default::default();
        }
        let notice = self.enter(now, State::Closed, reason);
        (self.tripped_at, self.early) = Default::default();
        if notice.is_some() {
            self.backoff.closed(now);
        }
        notice
    }

    fn enter_half_open(&mut self, now: MonoTime, reason: Reason) -> Option<Notice> {
        if self.state.kind() == StateKind::HalfOpen {
            return None;
        }
        let deadline = Some(now + self.policy.half_open.max_wait);
        let probes = Tally::new(self.policy.conditions.kinds.len());
        let blame = Blame::default();
        let is_early = matches!(reason, Reason::ProbingEarly | Reason::ProbingAfterPeers)
            || reason == Reason::RetryAfterOver && self.early.applies();
        let pace = if is_early { Pace::Early } else { Pace::Once };
        let state = State::HalfOpen {
            deadline,
            probes_in_flight: 0,
            overdue: 0,
            answered: 0,
            blame,
            probes,
            fastest: None,
            pace,
        };
        self.enter(now, state, reason)
    }

    /// Performs a transition. Re-entering the current state returns no notice and keeps the generation.
    pub(super) fn enter(&mut self, now: MonoTime, state: State, reason: Reason) -> Option<Notice> {
        let (from, to) = (self.state.kind(), state.kind());
        if from == StateKind::Closed && to != from {
            self.backoff.leave_closed(now, &self.policy);
            self.tripped_at.get_or_insert(now);
        }
        if !matches!(to, StateKind::Open | StateKind::HalfOpen) {
            (self.probed, self.quota_share) = (ProbeHistory::default(), None);
        } else if let Some(ramp) = self.ramp() {
            let capacity = ramp.capacity(now).filter(|_| self.failures.are_slow());
            (self.quota_share, self.thaw) = (ramp.share_after_trip(), Thaw::default());
            self.before.has_overloaded = capacity.is_some();
            self.before.success_rate = capacity.unwrap_or(self.before.success_rate);
        }
        // A recovery restarts the measurement of the failure rate after this transition. That measurement continues
        // through any ramp and after it.
        if !matches!(reason, Reason::RampOver | Reason::Overloaded(_) | Reason::Degraded { .. }) {
            self.failure_rate = None;
        }
        match (from, to) {
            (_, StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly) => self.cause = None,
            (StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen, to) if to != StateKind::ForcedOpen => {}
            (StateKind::Ramping, StateKind::Ramping) => {}
            _ => self.cause = Some(Box::new(reason.clone())),
        }
        if matches!(to, StateKind::Open | StateKind::ForcedOpen) {
            self.failed_at = now;
        }
        self.state = state;
        if from == to {
            if self.state.local_override().is_some() {
                self.reason = Some(reason);
            }
            return None;
        }
        self.generation = self.generation.wrapping_add(1);
        (self.since, self.spacing) = (now, ProbeSpacing::default());
        self.sustained.clear();
        self.reason = Some(reason.clone());
        let retry_after = self.state.open_until().map(|until| until.since(now));
        Some(Notice::Changed(Transition { at: now, from, to, reason, retry_after }))
    }

    pub(super) fn empty(&mut self) {
        self.window = Window::new(self.policy.window, self.policy.conditions.kinds.len());
        self.slow_in_flight = 0;
        self.streak.end();
        self.streak.window_serial += 1;
        self.sustained.clear();
        if let Some(baseline) = &mut self.baseline {
            baseline.begin_anew();
        }
    }
}
