//! Read-only accessors of a breaker.

use std::time::Duration;

use super::Breaker;
use super::conditions::{self, Subset};
use super::state::{LocalOverride, Pace, State, StateKind};
use crate::backlog::HARMLESS;
use crate::calls::contribution::Contribution;
use crate::calls::counts::{Streak, Tally};
use crate::policy::Policy;
use crate::reason::Reason;
use crate::time::MonoTime;

impl Breaker {
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn generation(&self) -> u32 {
        self.generation
    }

    pub fn since(&self) -> MonoTime {
        self.since
    }

    /// When it last left Closed, or else when it entered its state.
    pub fn tripped_at(&self) -> MonoTime {
        self.tripped_at.unwrap_or(self.since)
    }

    /// Whether it waits in Open, or its latest early probe has failed.
    pub fn is_failing(&self) -> bool {
        match &self.state {
            State::HalfOpen { pace: Pace::Paused(_), probes, .. } => probes.counts().total == 0,
            state => state.kind() == StateKind::Open,
        }
    }

    /// Whether its latest failure kept a caller waiting, and the trouble has lasted longer than a harmless pause.
    pub fn has_hung(&self, now: MonoTime) -> bool {
        self.failures.is_latest_slow()
            && now.since(self.tripped_at()) + self.failures.timeout().unwrap_or_default() >= HARMLESS
    }

    /// When the state next allows a call, if that is known. The short Open phase of a cluster trip can end before a
    /// `Retry-After` does.
    pub fn rejects_until(&self, now: MonoTime) -> Option<MonoTime> {
        match self.state {
            State::HalfOpen { pace: Pace::Paused(until), .. } => Some(until).filter(|until| *until > now),
            State::ClusterTrip { open_until } => open_until.max(self.retry_at(now)),
            _ => self.state.open_until(),
        }
    }

    /// The planned duration of its last local Open.
    pub fn last_wait(&self) -> Duration {
        self.backoff.last.unwrap_or_default()
    }

    pub fn reason(&self) -> Option<&Reason> {
        self.reason.as_ref()
    }

    /// Why it began to reject calls, while it does.
    pub fn cause(&self) -> Option<&Reason> {
        self.cause.as_deref()
    }

    /// The text of a rejection. If `reason` only describes the recovery, the cause of the trip comes first.
    pub fn explain(&self, reason: &Reason) -> String {
        match self.cause().filter(|cause| *cause != reason && !reason.is_limit()) {
            Some(cause) => format!("{cause}; {reason}"),
            None => reason.to_string(),
        }
    }

    /// The counts that the breaker decides by: the current window, or in HalfOpen the probes.
    pub fn tally(&self, now: MonoTime) -> Tally {
        match &self.state {
            State::HalfOpen { probes, .. } => probes.clone(),
            _ => self.window.tally(now),
        }
    }

    /// Returns the consecutive failures at `now`. The streak expires once a breaker opened by its last failure would be
    /// probing.
    pub fn row(&self, now: MonoTime) -> u64 {
        let is_old = || now.since(self.streak.latest) >= self.backoff.next(now, &self.policy);
        if self.streak.failures == 0 || is_old() { 0 } else { self.streak.failures }
    }

    /// Whether the breaker would still trip without the calls that came through the child with this serial number.
    pub fn fails_without(&self, now: MonoTime, child: u32, share: &Contribution) -> bool {
        let theirs = share.window.as_ref().filter(|_| share.streak.window_serial == self.streak.window_serial);
        let in_row = if share.streak.serial == self.streak.serial { share.streak.failures } else { 0 };
        let rest = self.window.tally_without(now, child, theirs);
        conditions::first_of(&self.policy, Subset::Rest, &rest, self.streak.failures.saturating_sub(in_row)).is_some()
    }

    /// Returns the deploy in progress, if any.
    pub fn deployed(&self, now: MonoTime) -> Option<&LocalOverride> {
        self.deploy.as_deref().filter(|local_override| local_override.until.is_some_and(|until| now < until))
    }

    /// The current streak of failures, however old.
    pub fn streak(&self) -> Streak {
        self.streak
    }
}
