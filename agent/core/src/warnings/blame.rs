//! Finds the cause of slow calls: the called service, the caller, or a service further downstream.
//!
//! A service that is starved of CPU answers late, and also sees all its own calls as slow. So a caller that finds
//! several services slow is no evidence against any of them. A service that waits for a slow dependency is slow too,
//! but the dependency is the first cause.

use super::link::CallLink;
use super::{WARN_AT, Warnings};
use crate::time::MonoTime;

impl Warnings {
    /// Whether at least half of the callers find the service slow, without those whose other calls are slow as well.
    pub(super) fn is_to_blame(&self, service: &str, now: MonoTime) -> bool {
        let (mut slow, mut well) = (0, 0);
        for (caller, link) in self.services.get(service).into_iter().flat_map(|service| &service.callers) {
            match link.unusual(now) {
                Some(unusual) if unusual < SLOW => well += 1,
                Some(_) if !self.is_slow_itself(caller, service, now) => slow += 1,
                _ => {}
            }
        }
        slow > 0 && slow >= well
    }

    /// Whether a service is unusual for all its callers together, and on this link.
    pub(super) fn is_suspect(&self, service: &str, link: &CallLink, now: MonoTime) -> bool {
        link.unusual(now).is_some_and(|unusual| unusual >= SLOW) && self.score(service) >= SUSPECT_AT
    }

    /// The slowest dependency of a service on this host, apart from those in `passed`.
    pub(super) fn waits_here<'a>(&'a self, service: &'a str, passed: &[&str], now: MonoTime) -> Option<&'a str> {
        let slow = self.calls_of(service).filter(|(callee, link)| {
            self.is_suspect(callee, link, now) && !passed.contains(callee) && self.is_to_blame(callee, now)
        });
        slow.map(|(callee, _)| callee)
            .max_by_key(|callee| self.score(callee))
            .filter(|callee| !self.is_slow_itself(service, callee, now))
    }

    /// Whether a caller finds at least two, and at least half, of its other services slower than usual. Those that
    /// wait for a dependency are not slow because of the caller.
    pub(super) fn is_slow_itself(&self, caller: &str, but: &str, now: MonoTime) -> bool {
        let others = self.calls_of(caller).filter(|(callee, _)| *callee != but && !self.chains.is_waiting(callee));
        let others: Vec<_> = others.filter_map(|(_, link)| link.unusual(now)).collect();
        let slow = others.iter().filter(|unusual| **unusual >= SLOWER).count();
        slow >= 2 && slow * 2 >= others.len()
    }

    pub(super) fn calls_of<'a>(&'a self, caller: &'a str) -> impl Iterator<Item = (&'a str, &'a CallLink)> {
        let called = self.called.get(caller).into_iter().flatten();
        called.filter_map(move |callee| Some((&**callee, &**self.services.get(callee)?.callers.get(caller)?)))
    }

    fn score(&self, service: &str) -> i32 {
        self.services.get(service).map_or(0, |service| service.score.strongest())
    }
}

/// A caller finds a service slow when this many of its last sixteen calls were unusual.
const SLOW: u32 = 6;

/// A caller finds a service slower than usual when this many of those calls were unusual.
const SLOWER: u32 = 2;

/// The score at which a dependency may be blamed. It is below `WARN_AT`, because its own warning comes after its
/// callers'.
const SUSPECT_AT: i32 = WARN_AT * 2 / 5;
