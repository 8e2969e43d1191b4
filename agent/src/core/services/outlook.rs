//! What will be done with the next calls to a service, as far as it can be said beforehand.
//!
//! Clients decide by it without asking. It covers the whole path of a service: what goes is what every level lets go, less
//! the refusals that its policy does not enforce. Where few go, or each has to be watched, only the agent can tell which, so
//! there a call needs a permit. An Open that is over needs one too: whoever asks next begins HalfOpen.

use std::time::Duration;

use super::{Services, Turn, Unserved};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::policy::Rate;
use crate::core::services::level::Level;
use crate::core::services::service::Service;
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;

/// What will be done with the next calls to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlook {
    pub share: Rate,
    pub needs_permit: bool,
    pub may_retry: bool,
    /// The state that decides: of the service, or of the ancestor that lets the least go.
    pub state: StateKind,
    /// The part of that state's refusals that is enforced.
    pub enforced: Rate,
    /// Whose state that is.
    pub by: ServiceName,
    /// When refused calls may be tried again, where that is a matter of time.
    pub until: Option<MonoTime>,
    /// A number that no other service of this life has.
    pub serial: u32,
}

/// A service whose outlook somebody wants to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    /// Where it is kept: no two services at a time have the same place.
    pub place: u32,
    /// How long its policy lets a call take.
    pub timeout: Option<Duration>,
    /// After how long a call is slow, if anything on its path is judged by how long calls take.
    pub slow: Option<Duration>,
}

impl Services {
    /// Finds the place of a service, which is created if need be. `None` if there is no room, or if several limits say which
    /// calls to it are slow, so that whoever counts them cannot tell.
    pub fn locate(&mut self, turn: &mut Turn<'_>, service: &str) -> Result<Option<Located>, Unserved> {
        let Some(place) = self.resolve(turn, service)? else { return Ok(None) };
        self.store.touch(place);
        let path = self.store.path(place);
        self.meet(turn, path);
        let mut limits = path.places().iter().flat_map(|place| self.store.at(*place).breaker.policy().slow_limits());
        let slow = limits.next();
        if limits.any(|limit| Some(limit) != slow) {
            return Ok(None);
        }
        let timeout = self.store.at(place).breaker.policy().timeout;
        Ok(Some(Located { place, timeout, slow }))
    }

    /// So many calls went, and so many were refused, by the outlook that was told.
    pub fn used(
        &mut self,
        turn: &mut Turn<'_>,
        service: &str,
        (granted, rejected): (u32, u32),
    ) -> Result<(), Unserved> {
        let Some(place) = self.resolve(turn, service)? else { return Ok(()) };
        let path = self.store.path(place);
        let mut would_refuse = false;
        for place in path.places() {
            let slot = self.store.at_mut(*place);
            slot.last_asked = Some(turn.now);
            // What went all the same went because the policy enforces only a part, or nothing.
            would_refuse |= matches!(slot.state(), StateKind::Open | StateKind::ForcedOpen);
            if slot.state() != StateKind::Closed {
                slot.breaker.demand.asked(turn.now, granted.saturating_add(rejected).min(WANTED_MAX));
                self.half_open_if_over(turn, *place);
            }
        }
        let totals = &mut self.store.at_mut(place).totals;
        totals.granted += u64::from(granted);
        totals.rejected += u64::from(rejected);
        totals.would_refuse += if would_refuse { u64::from(granted) } else { 0 };
        self.store.touch(place);
        Ok(())
    }

    /// What will be done with the next calls to the service at a place; `None` if none is there.
    pub fn outlook(&self, now: MonoTime, place: u32) -> Option<Outlook> {
        let leaf = self.store.get(place)?;
        let path = self.store.path(place);
        let (mut share, mut needs_permit) = (Rate::ALL, false);
        let mut least = Level { state: leaf.state(), share: Rate::ALL, needs_permit: false, until: None };
        let (mut enforced, mut by) = (Rate::ALL, &leaf.name);
        // The top is asked first, and tells why.
        for (depth, place) in path.places().iter().enumerate().rev() {
            let slot = self.store.at(*place);
            let enforce = self.store.enforced_by(path, depth).map(|by| self.store.at(by).breaker.policy().enforce);
            let enforce = enforce.unwrap_or_default();
            let level = Level::enforced(now, slot, enforce);
            needs_permit |= level.needs_permit;
            share = part(share, level.share);
            let needs_more = level.needs_permit && !least.needs_permit;
            if level.share < least.share || level.share == least.share && needs_more {
                (least, enforced, by) = (level, enforce, &slot.name);
            }
        }
        Some(Outlook {
            share,
            needs_permit,
            may_retry: self.store.may_retry(path, Caller::Nobody),
            state: least.state,
            enforced,
            by: by.clone(),
            until: least.until,
            serial: leaf.serial,
        })
    }

    /// What will be done with the next calls to a service, if it is tracked.
    pub fn outlook_of(&self, now: MonoTime, service: &str) -> Option<Outlook> {
        self.outlook(now, self.store.find(service)?)
    }

    /// The places of all services below the one at `place`.
    pub fn places_below(&self, place: u32) -> impl Iterator<Item = u32> + use<'_> {
        self.store.below(place)
    }
}

/// Most calls that one word of a client adds to the demand: two million a second, as often as clients speak.
const WANTED_MAX: u32 = 10_000;

impl Level {
    /// What the service of this slot lets go now, of calls to itself.
    pub fn of(now: MonoTime, slot: &Service) -> Self {
        Self::enforced(now, slot, slot.breaker.policy().enforce)
    }

    /// The same where such a part of its refusals is enforced.
    fn enforced(now: MonoTime, slot: &Service, enforce: Rate) -> Self {
        let (state, until) = (slot.state(), slot.breaker.state().refuses_until());
        let (share, needs_permit) = match state {
            // Only the agent knows whose.
            _ if slot.goes_on_for_some() => (Rate::ALL, true),
            StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => (Rate::ALL, false),
            StateKind::Open if until.is_none_or(|until| until <= now) => (Rate::ALL, true),
            StateKind::Open | StateKind::ForcedOpen => (Rate::percent(0), false),
            StateKind::HalfOpen => (Rate::ALL, true),
            StateKind::Ramping => (slot.breaker.ramp().map_or(Rate::ALL, |ramp| ramp.share()), true),
        };
        let refused = Rate::ALL.ppm() - share.ppm();
        let enforced = part(Rate::from_ppm(refused).unwrap_or(Rate::ALL), enforce);
        let share = Rate::from_ppm(Rate::ALL.ppm() - enforced.ppm()).unwrap_or(Rate::ALL);
        // Only the agent knows how many calls the host has under way.
        let needs_permit = needs_permit || slot.breaker.policy().max_concurrent.is_some();
        Self { state, share, needs_permit, until: until.filter(|until| *until > now) }
    }
}

/// A part of a part.
fn part(of: Rate, rate: Rate) -> Rate {
    let ppm = u64::from(of.ppm()) * u64::from(rate.ppm()) / u64::from(Rate::ALL.ppm());
    u32::try_from(ppm).ok().and_then(Rate::from_ppm).unwrap_or(Rate::ALL)
}
