//! The outlook: how the next calls to a service will be admitted, as far as that is known in advance.
//!
//! Clients decide by it without asking the agent. It covers the whole path: the share is the product of all levels'
//! shares, counting only enforced refusals. If few calls are admitted or each must be tracked, only the agent can
//! decide, so a call needs a permit. An expired Open needs one too, because the next acquire begins HalfOpen. Between
//! probes the share is zero, so that clients reject calls without asking.

use std::time::Duration;

use super::enforcement::STATE;
use super::{LIMITS, rate, state};
use crate::breaker::state::StateKind;
use crate::name::ServiceName;
use crate::policy::Rate;
use crate::recovery::ramp::Ramp;
use crate::services::users::Caller;
use crate::services::{Level, Path, PermitPurpose, ProbeWait, Service, Services, SlotId};
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlook {
    pub share: Rate,
    pub needs_permit: bool,
    pub purpose: PermitPurpose,
    pub may_retry: bool,
    /// The state of the most restrictive level of the path.
    pub state: StateKind,
    /// The part of that state's refusals that is enforced.
    pub enforced: Rate,
    /// The service that is in that state.
    pub by: ServiceName,
    /// When rejected calls may be tried again, if known.
    pub until: Option<MonoTime>,
    /// The service's serial number, unique in this incarnation.
    pub serial: u32,
}

/// A service whose outlook a client follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    /// Its index in the store, unique among the tracked services.
    pub slot: SlotId,
    /// How long its policy lets a call take.
    pub timeout: Option<Duration>,
    /// The slow-call threshold, if any rule on its path depends on latency.
    pub slow: Option<Duration>,
}

impl Outlook {
    /// Whether a trip or an override keeps clients from allowing any call by themselves.
    pub fn is_interrupted(&self) -> bool {
        let is_restricted = match self.state {
            StateKind::Open | StateKind::HalfOpen | StateKind::Ramping | StateKind::ForcedOpen => true,
            StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => false,
        };
        is_restricted && (self.needs_permit || self.share == Rate::percent(0))
    }
}

impl Services {
    /// Returns the outlook of the service at `slot`, or `None` if the slot is vacant.
    pub fn outlook(&self, now: MonoTime, slot: SlotId) -> Option<Outlook> {
        self.combine(now, slot, |service, enforce| service.page_level(now, enforce))
    }

    /// Returns the outlook of a service for a proxy, which cannot follow single probes.
    pub fn outlook_of(&self, now: MonoTime, service: &str) -> Option<Outlook> {
        self.combine(now, self.find(service)?, |service, enforce| service.level(now, enforce))
    }

    /// Whether the shared page currently allows no call to a service without a permit. An outcome that is reported
    /// without one is then from an earlier call.
    pub fn is_interrupted(&self, now: MonoTime, service: &str) -> bool {
        let Some(slot) = self.find(service) else { return false };
        let is_closed = self.path(slot).slots().iter().all(|slot| self.at(*slot).state() == StateKind::Closed);
        !is_closed && self.outlook(now, slot).is_some_and(|outlook| outlook.is_interrupted())
    }

    /// Whether every level of a service's path has been closed since before `then`.
    pub fn is_closed_since(&self, then: MonoTime, service: &str) -> bool {
        let is_closed = |level: &Service| level.state() == StateKind::Closed && level.breaker.since() < then;
        self.find(service).is_some_and(|slot| self.path(slot).slots().iter().all(|slot| is_closed(self.at(*slot))))
    }

    /// Returns whether the service at `slot` may reject calls by its own state or limit.
    pub fn is_restricted(&self, slot: SlotId) -> bool {
        let level = self.get(slot).and_then(|service| service.decided);
        level.is_some_and(|level| level.share < Rate::ALL || level.purpose != PermitPurpose::Tracking)
    }

    /// Combines the levels of a path.
    fn combine(&self, now: MonoTime, slot: SlotId, level_of: impl Fn(&Service, Rate) -> Level) -> Option<Outlook> {
        let leaf = self.get(slot)?;
        let path = self.path(slot);
        let (mut share, mut needs_permit, mut purpose) = (Rate::ALL, false, PermitPurpose::Tracking);
        let mut least =
            Level { state: leaf.state(), share: Rate::ALL, needs_permit, purpose, until: None, may_retry: true };
        let enforce_at = |depth| STATE.share(self, path, depth);
        let (mut enforced, mut by) = (enforce_at(0).unwrap_or_default(), &leaf.name);
        let mut until = None;
        // Top down, so that on a tie the highest level gives the reason.
        for (depth, slot) in path.slots().iter().enumerate().rev() {
            let service = self.at(*slot);
            let enforce = enforce_at(depth).unwrap_or_default();
            let level = level_of(service, enforce);
            needs_permit |= level.needs_permit;
            purpose = purpose.max(level.purpose);
            share = share.times(level.share);
            until = until.max(level.until.filter(|_| level.share == Rate::percent(0)));
            // A closed parent's limit must not hide a recovery.
            let is_recovering = matches!(level.state, StateKind::Open | StateKind::HalfOpen | StateKind::Ramping);
            let needs_more =
                level.needs_permit && (!least.needs_permit || is_recovering && least.state == StateKind::Closed);
            if level.share < least.share || level.share == least.share && needs_more {
                (least, enforced, by) = (level, enforce, &service.name);
            }
        }
        Some(Outlook {
            share,
            needs_permit,
            purpose,
            // While retries are forbidden, a library does not ask for an inner call that it would make regardless.
            may_retry: path.may_retry(self, now, Caller::Nobody) && !rate::is_exhausted(self, path),
            state: least.state,
            enforced,
            by: by.clone(),
            until: until.max(least.until),
            serial: leaf.serial,
        })
    }
}

impl Service {
    /// Returns what this service alone allows, if the share `enforce` of its refusals is enforced.
    fn level(&self, now: MonoTime, enforce: Rate) -> Level {
        let (state, until) = (self.state(), self.breaker.state().open_until());
        let share = state::share_and_permit(self, now).0.rest().times(enforce).rest();
        let permit = LIMITS
            .iter()
            .filter_map(|limit| Some(limit.enforcement().purpose(self, enforce, limit.needs_permit(self, now)?)))
            .max();
        let until = until.filter(|until| *until > now).and(self.breaker.rejects_until(now));
        Level {
            state,
            share,
            needs_permit: permit.is_some(),
            purpose: permit.unwrap_or_default(),
            until,
            may_retry: self.allows_retries(now, Caller::Nobody),
        }
    }

    /// Like `level`, for clients that read the shared page. These also reject calls between probes.
    pub fn page_level(&self, now: MonoTime, enforce: Rate) -> Level {
        let level = self.level(now, enforce);
        match self.probe_wait.filter(|_| !self.goes_on_for_some()) {
            Some(ProbeWait { until }) => Level { share: enforce.rest(), until, ..level },
            None if level.purpose == PermitPurpose::Probe && self.round.must_all_ask() => {
                Level { purpose: PermitPurpose::Limit, ..level }
            }
            // Only the agent can decide a request's calls together and set the order among processes, so clients must
            // ask it for every call.
            None if enforce == Rate::ALL && self.breaker.ramp().is_some_and(Ramp::is_adaptive) => {
                Level { share: Rate::ALL, ..level }
            }
            None => level,
        }
    }
}

impl Path {
    /// Whether a call may be retried. Every enforced level must admit all calls; otherwise there is no capacity for a
    /// second attempt.
    pub fn may_retry(self, services: &Services, now: MonoTime, caller: Caller) -> bool {
        self.slots().iter().enumerate().all(|(level, slot)| {
            let service = services.at(*slot);
            service.exempts(caller) || service.allows_retries(now, caller) || !STATE.applies(services, self, level)
        })
    }
}
