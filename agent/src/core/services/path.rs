//! What the levels of a path say together. Nothing here changes anything.

use std::time::Duration;

use super::Rejected;
use super::store::{Path, Store};
use super::users::Caller;
use crate::core::breaker::Refusal;
use crate::core::breaker::state::StateKind;
use crate::core::calls::counts::Lineage;
use crate::core::policy::{Rate, SEGMENTS_BELOW_MAX};
use crate::core::reason::Reason;
use crate::core::time::MonoTime;

impl Store {
    /// Whose policy says for which part of the calls a refusal by this level of a path is enforced; `None` if none is. What is
    /// said of a path holds for it: the smallest part that it or a level between has is the most that is enforced, and nothing is
    /// where an operator lets all through. Only where an operator refuses all above, that holds for all below.
    pub(super) fn enforced_by(&self, path: Path, level: usize) -> Option<u32> {
        let place = path.places()[level];
        if self.at(place).state() == StateKind::ForcedOpen {
            return Some(place);
        }
        if path.places()[..level].iter().any(|below| self.at(*below).never_refuses()) {
            return None;
        }
        let enforce = |place: &u32| self.at(*place).breaker.policy().enforce;
        path.places()[..=level].iter().copied().rev().min_by_key(enforce)
    }

    /// Refuses where a level of a path has as many calls under way as it may have. That is not a matter of enforcement: the policy
    /// is about the application, not about the service. But where an operator lets all through, all go.
    pub(super) fn saturation(&self, path: Path) -> Option<Rejected> {
        path.places().iter().enumerate().rev().find_map(|(level, place)| {
            let slot = self.at(*place);
            let reason = Reason::Saturated { most: slot.saturated()? };
            let is_free = path.places()[..=level].iter().any(|below| self.at(*below).never_refuses());
            let refusal = Refusal { state: slot.state(), reason, retry_after: None };
            (!is_free).then(|| Rejected { service: slot.name.clone(), refusal })
        })
    }

    /// Whether a call that goes now may be tried again: not where a service on its path is not Closed at full share, and has no
    /// room for the same call twice.
    pub(super) fn may_retry(&self, path: Path, caller: Caller) -> bool {
        let has_room = |place: &u32| {
            let slot = self.at(*place);
            if slot.goes_on_for(caller) {
                return true;
            }
            match slot.state() {
                StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => true,
                StateKind::Ramping => slot.breaker.ramp().is_none_or(|ramp| ramp.share() == Rate::ALL),
                StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen => false,
            }
        };
        path.places().iter().all(has_room)
    }

    /// After how long a call that goes now counts as slow, if anything on its path is judged by that: where a service
    /// ramps, by what it bears.
    pub(super) fn slow(&self, path: Path, timeout: Option<Duration>) -> Option<Duration> {
        let breakers = || path.places().iter().map(|place| &self.at(*place).breaker);
        let ramping = breakers().filter_map(|breaker| breaker.ramp()).map(|ramp| ramp.slow_limit(timeout)).min();
        ramping.or_else(|| breakers().flat_map(|breaker| breaker.policy().slow_limits()).min())
    }

    /// How many successes can be taken in at once, of so many that are alike: up to where a rate is first defined on any
    /// level, because that is where it is worst; after that each makes it better.
    pub(super) fn at_once(&self, now: MonoTime, place: u32, calls: u32) -> u16 {
        let path = self.path(place);
        let missing = path.places().iter().filter_map(|place| {
            let breaker = &self.at(*place).breaker;
            let missing = breaker.policy().minimum_throughput.saturating_sub(breaker.tally(now).counts().total);
            u32::try_from(missing).ok().filter(|missing| *missing > 0)
        });
        u16::try_from(missing.fold(calls, u32::min)).unwrap_or(u16::MAX)
    }

    /// Through which children a call came to the level of a path.
    pub(super) fn lineage(&self, path: Path, level: usize) -> Lineage {
        let mut lineage = [0; SEGMENTS_BELOW_MAX];
        for (serial, place) in lineage.iter_mut().zip(path.places()[..level].iter().rev()) {
            *serial = self.at(*place).serial;
        }
        lineage
    }
}
