//! What will be done with the next calls to a service, as far as it can be said beforehand.
//!
//! Clients decide by it without asking. It covers the whole path of a service: what goes is what every level lets go, less
//! the refusals that its policy does not enforce. Where few go, or each has to be watched, only the agent can tell which, so
//! there a call needs a permit. An Open that is over needs one too: whoever asks next begins HalfOpen.

use std::time::Duration;

use super::Services;
use super::service::Level;
use super::users::Caller;
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::policy::Rate;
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
    /// What will be done with the next calls to the service at a place; `None` if none is there.
    pub fn outlook(&self, now: MonoTime, place: u32) -> Option<Outlook> {
        let leaf = self.get(place)?;
        let path = self.path(place);
        let (mut share, mut needs_permit) = (Rate::ALL, false);
        let mut least = Level { state: leaf.state(), share: Rate::ALL, needs_permit: false, until: None };
        let (mut enforced, mut by) = (Rate::ALL, &leaf.name);
        // The top is asked first, and tells why.
        for (depth, place) in path.places().iter().enumerate().rev() {
            let service = self.at(*place);
            let enforce = path.enforced_by(self, depth).map(|by| self.at(by).breaker.policy().enforce);
            let enforce = enforce.unwrap_or_default();
            let level = service.level(now, enforce);
            needs_permit |= level.needs_permit;
            share = share.times(level.share);
            let needs_more = level.needs_permit && !least.needs_permit;
            if level.share < least.share || level.share == least.share && needs_more {
                (least, enforced, by) = (level, enforce, &service.name);
            }
        }
        Some(Outlook {
            share,
            needs_permit,
            may_retry: path.may_retry(self, Caller::Nobody),
            state: least.state,
            enforced,
            by: by.clone(),
            until: least.until,
            serial: leaf.serial,
        })
    }

    /// What will be done with the next calls to a service, if it is tracked.
    pub fn outlook_of(&self, now: MonoTime, service: &str) -> Option<Outlook> {
        self.outlook(now, self.find(service)?)
    }
}
