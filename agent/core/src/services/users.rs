//! Isolates the users of a host: one user's failures do not get another's calls rejected.
//!
//! Applications of several users may ask one agent, and may have different rights at the service. All their calls are
//! counted together, so that a service that is down trips soon. Where more than one user calls, each also has a
//! separate breaker with the same policy:
//!
//! - When a service opens, a user whose calls do not fail is *exempt*. The exemption ends after two consecutive
//!   failures with no success since the trip, or when the user's breaker trips.
//! - If a user's breaker trips first, the service opens even though the combined calls would not trip it. One user's
//!   successes must not hide another's failures.
//!
//! A cluster trip applies to all users, because it rests on the evidence of several hosts.
//!
//! The agent cannot verify a report, so a false one must affect only its sender. For the same reason, a breaker that is
//! open for one user alone is no evidence for the cluster. The price is two failed calls for each additional user when
//! a service is down.

use std::sync::Arc;

use rand_core::Rng;

use crate::breaker::Breaker;
use crate::breaker::notice::{Notice, Transition};
use crate::breaker::state::StateKind;
use crate::calls::counts::{Classified, Sample};
use crate::policy::Policy;
use crate::reason::Reason;
use crate::time::MonoTime;

/// The user on whose behalf an operation runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// No user: a timer fired.
    #[default]
    Nobody,
    /// A user without a uid on this host.
    Unnumbered,
    /// The user with this uid.
    User(u32),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users {
    /// The only user so far, until a second one calls.
    only: Option<Caller>,
    /// All users, once there are several.
    each: Vec<User>,
    /// Whether the service has opened by calls of this host, and has not closed since.
    has_opened: bool,
    /// Whether one user's calls opened it, although the combined calls would not have.
    pub for_one: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct User {
    caller: Caller,
    /// Counts this user's calls while they are admitted.
    breaker: Breaker,
    since_trip: UserHealth,
}

/// What is known of a user's calls since the service opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UserHealth {
    Unknown,
    /// A call succeeded.
    Well,
    /// The user's calls fail, so they are rejected.
    Rejected,
}

impl Users {
    /// Registers a caller. Returns whether it is a new user other than the first.
    #[inline]
    pub fn register_user(&mut self, now: MonoTime, caller: Caller, breaker: &Breaker) -> bool {
        self.only != Some(caller) && caller != Caller::Nobody && self.register_another(now, caller, breaker)
    }

    #[cold]
    fn register_another(&mut self, now: MonoTime, caller: Caller, breaker: &Breaker) -> bool {
        if let Some(only) = self.only.take() {
            // All calls so far came from this user.
            let since_trip = if self.has_opened { UserHealth::Rejected } else { UserHealth::Unknown };
            self.each.push(User { caller: only, breaker: breaker.split(now), since_trip });
        } else if self.each.is_empty() {
            self.only = Some(caller);
            return false;
        }
        let is_new = self.each.len() < USERS_MAX && self.each.iter().all(|user| user.caller != caller);
        if is_new {
            self.each.push(User { caller, breaker: breaker.sibling(now), since_trip: UserHealth::Unknown });
        }
        is_new
    }

    /// Whether a caller is beyond the limit, and so shares the last user's breaker.
    #[inline]
    pub fn is_beyond_limit(&self, caller: Caller) -> bool {
        self.each.len() == USERS_MAX && caller != Caller::Nobody && self.each.iter().all(|user| user.caller != caller)
    }

    pub fn apply_policy(&mut self, policy: &Arc<Policy>) {
        for user in &mut self.each {
            user.breaker.apply_policy(policy);
        }
    }

    /// Whether a user is exempt from a trip caused by other users.
    pub fn exempts(&self, caller: Caller) -> bool {
        self.has_opened
            && caller != Caller::Nobody
            && match self.each.is_empty() {
                true => self.only != Some(caller),
                false => self.find(caller).is_none_or(|index| self.each[index].since_trip != UserHealth::Rejected),
            }
    }

    /// Whether any known user is exempt.
    pub fn exempts_any(&self) -> bool {
        self.has_opened && self.each.iter().any(|user| user.since_trip != UserHealth::Rejected)
    }

    /// Whether the service has opened for one user's calls alone.
    pub fn has_opened_for_one(&self) -> bool {
        self.has_opened && self.for_one
    }

    /// Records a call for its user, if there are several. Returns the reason if that user's breaker trips.
    #[inline]
    pub fn note(&mut self, now: MonoTime, caller: Caller, sample: Sample, rng: &mut dyn Rng) -> Option<Reason> {
        if self.each.is_empty() {
            return None;
        }
        let index = self.find(caller)?;
        self.each[index].note(now, sample, rng)
    }

    /// Updates the users after a transition of the service's breaker. `by` made the last call.
    pub fn follow(&mut self, now: MonoTime, by: Caller, change: &Transition) {
        let by_others = matches!(
            change.reason,
            Reason::Operator(_)
                | Reason::ClusterHastened { .. }
                | Reason::FleetHastened { is_cluster_trip: false, .. }
                | Reason::ChecksFail { .. }
        );
        match change.to {
            StateKind::Open if !by_others => self.opened(now, change.from, by),
            StateKind::HalfOpen | StateKind::Ramping => {}
            StateKind::Closed | StateKind::Open => self.closed(now),
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => self.closed(now),
        }
    }

    /// Records that this host's calls have opened the service. `by` made the last of them.
    fn opened(&mut self, now: MonoTime, from: StateKind, by: Caller) {
        self.has_opened = self.only.is_some() || !self.each.is_empty();
        for user in &mut self.each {
            if from == StateKind::Closed && user.breaker.works_in_part(now) {
                user.since_trip = UserHealth::Well;
            } else if from == StateKind::Closed {
                user.since_trip = if user.fails(now) { UserHealth::Rejected } else { UserHealth::Unknown };
            } else if user.caller == by {
                user.since_trip = UserHealth::Rejected;
            } else if by != Caller::Nobody && user.since_trip == UserHealth::Rejected {
                // A failed probe is evidence only for its own user. The service may work for the others by now.
                user.begin_anew(now);
            }
        }
    }

    /// Resets the users, because the service now rejects the calls of none of them, or of all for another reason.
    pub fn closed(&mut self, now: MonoTime) {
        if self.has_opened {
            (self.has_opened, self.for_one) = (false, false);
            self.each.iter_mut().for_each(|user| user.begin_anew(now));
        }
    }

    /// Resets a user's breaker whose trip must not open the service.
    pub fn excuse(&mut self, now: MonoTime, caller: Caller) {
        if let Some(index) = self.find(caller) {
            self.each[index].begin_anew(now);
        }
    }

    /// Returns the number of calls in a user's window, or 0 during a failure streak.
    pub fn good_calls(&self, now: MonoTime, caller: Caller) -> u64 {
        let user = self.find(caller).map(|index| &self.each[index]).filter(|user| user.row() == 0);
        user.map_or(0, |user| user.breaker.tally(now).counts().total)
    }

    /// Returns a user's index. Users beyond the limit share the last one.
    fn find(&self, caller: Caller) -> Option<usize> {
        let index = self.each.iter().position(|user| user.caller == caller);
        index.or((self.each.len() == USERS_MAX).then_some(USERS_MAX - 1))
    }
}

impl User {
    fn note(&mut self, now: MonoTime, sample: Sample, rng: &mut dyn Rng) -> Option<Reason> {
        let settled = self.breaker.settle_unasked(now, Classified::Counts(sample), rng);
        let trips = match settled.notice {
            Some(Notice::Changed(change)) if change.to == StateKind::Open => Some(change.reason),
            _ => None,
        };
        self.since_trip = match self.since_trip {
            _ if trips.is_some() => UserHealth::Rejected,
            UserHealth::Unknown if !sample.is_failure() => UserHealth::Well,
            UserHealth::Unknown if self.row() >= ROW_SURE => UserHealth::Rejected,
            known => known,
        };
        trips
    }

    /// Whether this user's own calls show the service failing.
    fn fails(&self, now: MonoTime) -> bool {
        let counts = *self.breaker.tally(now).counts();
        let half = counts.failed >= HALF_OF_MIN && 2 * counts.failed >= counts.total;
        half || self.row() >= ROW_SURE || self.breaker.state().kind() != StateKind::Closed
    }

    fn row(&self) -> u64 {
        self.breaker.streak().failures
    }

    fn begin_anew(&mut self, now: MonoTime) {
        self.breaker.forget_all(now);
        self.since_trip = UserHealth::Unknown;
    }
}

/// Consecutive failures that end a user's exemption. One may be chance: where a call in twenty fails at all times, two
/// in a row are one in 400.
const ROW_SURE: u64 = 2;

/// One failure does not count as half of a user's calls: it may have been the only call.
const HALF_OF_MIN: u64 = 2;

/// Most users tracked per service; each takes as much memory as a service. A host has few that run applications.
pub(super) const USERS_MAX: usize = 8;
