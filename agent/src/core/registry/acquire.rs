//! Admission of a call along its service's path: every level grants it, or none does.

use std::time::Duration;

use super::{Answer, Ask, Granted, Registry};
use crate::core::breaker::state::StateKind;
use crate::core::breaker::{Admission, Grant, Refusal};
use crate::core::name::SEGMENTS_MAX;
use crate::core::policy::{Rate, Rulings};
use crate::core::reason::Reason;
use crate::core::recovery::ramp::CallLimits;
use crate::core::services::permits::Permit;
use crate::core::services::users::Caller;
use crate::core::services::{Located, Path, Rejected, Turn, Unserved};
use crate::core::time::MonoTime;

impl Registry {
    /// May this call go ahead?
    pub fn acquire(&mut self, turn: &mut Turn<'_>, ask: Ask<'_>) -> Result<Answer, Unserved> {
        self.advance(turn);
        self.reclaim(turn.now, HAND_STEPS);
        let (place, has_room) = match self.resolve(turn, ask.service)? {
            Some(place) => (Some(place), self.permits.has_room(self.permits_max)),
            // A service that is not tracked is still refused if an ancestor is.
            None => (self.services.nearest(ask.service, turn.rulings)?, false),
        };
        let answer = place.map_or(Answer::Untracked, |place| self.admit(turn, place, ask, has_room));
        self.untracked += u64::from(answer == Answer::Untracked);
        Ok(answer)
    }

    fn admit(&mut self, turn: &mut Turn<'_>, place: u32, ask: Ask<'_>, has_room: bool) -> Answer {
        let path = self.services.path(place);
        self.register_user(turn, path);
        self.note_asked(turn, path, ask.is_picked);
        let answer = match self.admission_along(turn, path, ask.is_picked, has_room) {
            Err(rejected) => {
                self.services.at_mut(place).totals.rejected += 1;
                Answer::Rejected(rejected)
            }
            Ok(how) if has_room => Answer::Granted(self.grant_along(turn, path, how, ask)),
            Ok(_) => Answer::Untracked,
        };
        path.places().iter().for_each(|place| self.publish_probe_wait(turn, *place));
        self.services.touch(place);
        answer
    }

    /// Records demand on every level of the path.
    fn note_asked(&mut self, turn: &mut Turn<'_>, path: Path, is_picked: bool) {
        for place in path.places() {
            let service = self.services.at_mut(*place);
            service.last_asked = Some(turn.now);
            if service.state() != StateKind::Closed {
                service.breaker.asked(turn.now, is_picked);
                self.earn_probe(turn, *place, 1);
                self.take_part(turn, *place, |part| part.half_open_if_over());
            }
        }
    }

    /// Counts calls towards an early probe. Those of an exempt user wait for none.
    fn earn_probe(&mut self, turn: &mut Turn<'_>, place: u32, calls: u32) {
        let service = self.services.at_mut(place);
        if !service.exempts(turn.caller) && service.breaker.earn_probe(turn.now, calls) {
            self.propagate(turn, place, None);
        }
    }

    /// Checks each level from the top down, and stops at the first enforced refusal.
    fn admission_along(
        &mut self,
        turn: &Turn<'_>,
        path: Path,
        is_picked: bool,
        has_room: bool,
    ) -> Result<[Admission; SEGMENTS_MAX], Rejected> {
        let mut how = [Admission::Allowed; SEGMENTS_MAX];
        for (level, place) in path.places().iter().enumerate().rev() {
            if let Err(refusal) = self.admission(*place, turn.now, turn.caller, level, has_room) {
                if let Some(by) = path.enforced_by(&self.services, level) {
                    let breaker = &mut self.services.at_mut(by).breaker;
                    // A client that picked the call has already applied the enforced share.
                    let is_unenforced = is_picked && breaker.policy().enforce < Rate::ALL;
                    if !is_unenforced && breaker.enforce() {
                        return Err(Rejected { service: self.services.name_at(*place).clone(), refusal });
                    }
                }
                how[level] = Admission::WouldRefuse;
            }
        }
        path.saturation(&self.services).map_or(Ok(how), Err)
    }

    /// Returns whether and how a call would be admitted. Changes nothing. An untracked service counts as Closed.
    pub fn query(
        &self,
        now: MonoTime,
        caller: Caller,
        name: &str,
        rulings: &dyn Rulings,
    ) -> Result<Result<Admission, Rejected>, Unserved> {
        let Some(place) = self.services.nearest(name, rulings)? else { return Ok(Ok(Admission::Allowed)) };
        let has_room = self.permits.has_room(self.permits_max);
        let (path, mut how) = (self.services.path(place), Admission::Allowed);
        for (level, place) in path.places().iter().enumerate().rev() {
            let Err(refusal) = self.admission(*place, now, caller, level, has_room) else { continue };
            if path.enforced_by(&self.services, level).is_some_and(|by| self.services.at(by).breaker.would_enforce()) {
                return Ok(Err(Rejected { service: self.services.name_at(*place).clone(), refusal }));
            }
            how = Admission::WouldRefuse;
        }
        Ok(path.saturation(&self.services).map_or(Ok(how), Err))
    }

    /// Finds or creates a service. Returns `None` if there is no room, or if its path has different slow-call
    /// thresholds, because a client can count against only one.
    pub fn locate(&mut self, turn: &mut Turn<'_>, name: &str) -> Result<Option<Located>, Unserved> {
        self.advance(turn);
        let Some(place) = self.resolve(turn, name)? else { return Ok(None) };
        self.services.touch(place);
        let path = self.services.path(place);
        self.register_user(turn, path);
        let mut limits = path.places().iter().flat_map(|place| self.services.at(*place).breaker.policy().slow_limits());
        let slow = limits.next();
        if limits.any(|limit| Some(limit) != slow) {
            return Ok(None);
        }
        for place in path.places() {
            self.services.at_mut(*place).is_located = true;
            self.publish_probe_wait(turn, *place);
        }
        let timeout = self.services.at(place).breaker.policy().timeout;
        Ok(Some(Located { place, timeout, slow }))
    }

    /// Records calls that a client granted and rejected by itself, following the published outlook.
    pub fn used(&mut self, turn: &mut Turn<'_>, name: &str, granted: u32, rejected: u32) -> Result<(), Unserved> {
        self.advance(turn);
        let Some(place) = self.resolve(turn, name)? else { return Ok(()) };
        let path = self.services.path(place);
        let mut would_refuse = false;
        for place in path.places() {
            let service = self.services.at_mut(*place);
            service.last_asked = Some(turn.now);
            // Calls granted while Open were unenforced refusals.
            would_refuse |= matches!(service.state(), StateKind::Open | StateKind::ForcedOpen);
            if service.state() != StateKind::Closed {
                service.breaker.demand.asked(turn.now, granted.saturating_add(rejected).min(WANTED_MAX));
                self.earn_probe(turn, *place, granted.saturating_add(rejected));
                self.take_part(turn, *place, |part| part.half_open_if_over());
            }
        }
        let totals = &mut self.services.at_mut(place).totals;
        totals.granted += u64::from(granted);
        totals.rejected += u64::from(rejected);
        totals.would_refuse += if would_refuse { u64::from(granted) } else { 0 };
        self.services.touch(place);
        Ok(())
    }

    /// Checks the breaker and, in an opening, the probe order. When permits run out, only states that need none admit a
    /// call. The called service is `levels_below` this one.
    pub(super) fn admission(
        &self,
        place: u32,
        now: MonoTime,
        caller: Caller,
        levels_below: usize,
        has_room: bool,
    ) -> Result<(), Refusal> {
        let service = self.services.at(place);
        if service.exempts(caller) {
            return Ok(());
        }
        service.breaker.admission(now)?;
        let refused = |reason, until: Option<MonoTime>| {
            Err(Refusal { state: service.state(), reason, retry_after: until.map(|until| until.since(now)) })
        };
        if service.opening().is_some()
            && let Err(at) = self.cluster.retry_turn(now, service)
        {
            return refused(Reason::RetryAfter, at);
        }
        if let Some(opening) = service.opening()
            && !opening.probes.is_handed_over_to(levels_below)
            && let Err(at) = self.cluster.probe_turn(now, service, opening)
        {
            return refused(Reason::NotOurProbe { number: opening.number() }, at);
        }
        let lacks_permit = !has_room && matches!(service.state(), StateKind::Open | StateKind::HalfOpen);
        if lacks_permit { refused(Reason::PermitsOut, None) } else { Ok(()) }
    }

    fn grant_along(
        &mut self,
        turn: &mut Turn<'_>,
        path: Path,
        how: [Admission; SEGMENTS_MAX],
        ask: Ask<'_>,
    ) -> Granted {
        let policy = self.services.at(path.places()[0]).breaker.policy();
        let timeout = ask.timeout.or(policy.timeout);
        // A lease is never shorter than the call's timeout.
        let lease = policy.half_open.permit_lease.max(timeout.unwrap_or(Duration::ZERO));
        let known_for = if ask.holder.is_connected() { Duration::MAX } else { lease };
        let limits = CallLimits { timeout, lease: known_for };
        let mut grants = [Grant::Unenforced; SEGMENTS_MAX];
        let mut is_probe = false;
        for (level, place) in path.places().iter().enumerate() {
            let service = self.services.at_mut(*place);
            // An exempt user's calls bypass the state, and need no grant.
            if how[level] == Admission::WouldRefuse || service.exempts(turn.caller) {
                continue;
            }
            if service.opening().is_some() {
                is_probe = true;
                grants[level] = self.take_part(turn, *place, |part| part.grant_probe());
                continue;
            }
            let (grant, notice) = service.breaker.grant(turn.now, limits);
            is_probe |= service.state() == StateKind::HalfOpen;
            grants[level] = grant;
            if notice.is_some() {
                self.own_change(turn, *place, notice);
            }
        }
        if is_probe {
            path.compare_with_siblings(&mut self.services, turn.now);
        }
        let place = path.places()[0];
        let service = self.services.at_mut(place);
        let refused = how.contains(&Admission::WouldRefuse);
        service.totals.granted += 1;
        service.totals.would_refuse += u64::from(refused);
        path.call_began(&mut self.services);
        let until = turn.now + lease;
        let permit =
            self.permits.issue(Permit { holder: ask.holder, since: turn.now, until, service: place, grants, is_probe });
        let how = if refused { Admission::WouldRefuse } else { Admission::Allowed };
        Granted {
            permit,
            how,
            lease,
            timeout,
            slow: path.slow(&self.services, timeout),
            may_retry: path.may_retry(&self.services, turn.now, turn.caller),
        }
    }
}

/// Most calls that one client report adds to the demand: two million a second at the clients' reporting rate.
const WANTED_MAX: u32 = 10_000;

/// Permit cells swept per acquire. With two, the sweep completes before the table can double.
const HAND_STEPS: usize = 2;
