//! A service and its ancestors: what they decide together about one call, and how its outcome is shared among them.

use std::time::Duration;

use super::users::Caller;
use super::{Rejected, Services};
use crate::core::breaker::Refusal;
use crate::core::breaker::state::StateKind;
use crate::core::calls::counts::{Lineage, Sample};
use crate::core::calls::spans::Span;
use crate::core::name::SEGMENTS_MAX;
use crate::core::policy::{Rate, SEGMENTS_BELOW_MAX};
use crate::core::reason::Reason;
use crate::core::time::MonoTime;

/// The places of a path, the deepest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    places: [u32; SEGMENTS_MAX],
    len: usize,
}

impl Path {
    pub(super) fn of(services: &Services, place: u32) -> Self {
        let mut path = Self { places: [place; SEGMENTS_MAX], len: 1 };
        while let Some(parent) = services.at(path.places[path.len - 1]).parent {
            path.places[path.len] = parent;
            path.len += 1;
        }
        path
    }

    pub fn places(&self) -> &[u32] {
        &self.places[..self.len]
    }

    /// Whose policy says for which part of the calls a refusal by this level of a path is enforced; `None` if none is. What is
    /// said of a path holds for it: the smallest part that it or a level between has is the most that is enforced, and nothing is
    /// where an operator lets all through. Only where an operator refuses all above, that holds for all below.
    pub fn enforced_by(self, services: &Services, level: usize) -> Option<u32> {
        let place = self.places()[level];
        if services.at(place).state() == StateKind::ForcedOpen {
            return Some(place);
        }
        if self.places()[..level].iter().any(|below| services.at(*below).never_refuses()) {
            return None;
        }
        let enforce = |place: &u32| services.at(*place).breaker.policy().enforce;
        self.places()[..=level].iter().copied().rev().min_by_key(enforce)
    }

    /// Refuses where a level of a path has as many calls under way as it may have. That is not a matter of enforcement: the policy
    /// is about the application, not about the service. But where an operator lets all through, all go.
    pub fn saturation(self, services: &Services) -> Option<Rejected> {
        self.places().iter().enumerate().rev().find_map(|(level, place)| {
            let service = services.at(*place);
            let reason = Reason::Saturated { most: service.saturated()? };
            let is_free = self.places()[..=level].iter().any(|below| services.at(*below).never_refuses());
            let refusal = Refusal { state: service.state(), reason, retry_after: None };
            (!is_free).then(|| Rejected { service: service.name.clone(), refusal })
        })
    }

    /// Whether a call that goes now may be tried again: not where a service on its path is not Closed at full share, and has no
    /// room for the same call twice.
    pub fn may_retry(self, services: &Services, caller: Caller) -> bool {
        let has_room = |place: &u32| {
            let service = services.at(*place);
            if service.goes_on_for(caller) {
                return true;
            }
            match service.state() {
                StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => true,
                StateKind::Ramping => service.breaker.ramp().is_none_or(|ramp| ramp.share() == Rate::ALL),
                StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen => false,
            }
        };
        self.places().iter().all(has_room)
    }

    /// After how long a call that goes now counts as slow, if anything on its path is judged by that: where a service
    /// ramps, by what it bears.
    pub fn slow(self, services: &Services, timeout: Option<Duration>) -> Option<Duration> {
        let breakers = || self.places().iter().map(|place| &services.at(*place).breaker);
        let ramping = breakers().filter_map(|breaker| breaker.ramp()).map(|ramp| ramp.slow_limit(timeout)).min();
        ramping.or_else(|| breakers().flat_map(|breaker| breaker.policy().slow_limits()).min())
    }

    /// How many successes can be taken in at once, of so many that are alike: up to where a rate is first defined on any
    /// level, because that is where it is worst; after that each makes it better.
    pub fn at_once(self, services: &Services, now: MonoTime, calls: u32) -> u16 {
        let missing = self.places().iter().filter_map(|place| {
            let breaker = &services.at(*place).breaker;
            let missing = breaker.policy().minimum_throughput.saturating_sub(breaker.tally(now).counts().total);
            u32::try_from(missing).ok().filter(|missing| *missing > 0)
        });
        u16::try_from(missing.fold(calls, u32::min)).unwrap_or(u16::MAX)
    }

    /// Through which children a call came to the level of a path.
    pub fn lineage(self, services: &Services, level: usize) -> Lineage {
        let mut lineage = [0; SEGMENTS_BELOW_MAX];
        for (serial, place) in lineage.iter_mut().zip(self.places()[..level].iter().rev()) {
            *serial = services.at(*place).serial;
        }
        lineage
    }

    /// A permit for a call to a service has gone out.
    pub fn call_began(self, services: &mut Services) {
        services.at_mut(self.places()[0]).in_flight += 1;
        self.places().iter().for_each(|place| services.at_mut(*place).under_way += 1);
    }

    /// It is used up.
    pub fn call_ended(self, services: &mut Services) {
        services.at_mut(self.places()[0]).in_flight -= 1;
        self.places().iter().for_each(|place| services.at_mut(*place).under_way -= 1);
    }

    /// Adds an outcome to the host's own testimony, and to what each child has put into it.
    #[inline]
    pub fn testify(self, services: &mut Services, now: MonoTime, level: usize, sample: Sample) -> Option<Span> {
        let calls = services.at_mut(self.places()[level]).evidence.testify(now, sample)?;
        for (depth, below) in self.places()[..level].iter().enumerate() {
            let share = &mut services.at_mut(*below).contributions[level - depth - 1];
            share.spans.get_or_insert_default().record(now, calls);
        }
        if level > 0 && calls.failed > 0 {
            services.suspect(now, self.places[level], self.places[level - 1]);
        }
        Some(calls)
    }

    /// Notes in each child what it has put into the window of this level.
    pub fn note_in_window(self, services: &mut Services, now: MonoTime, level: usize, sample: Sample) {
        let place = self.places()[level];
        for (depth, below) in self.places()[..level].iter().enumerate() {
            let mut share = std::mem::take(&mut services.at_mut(*below).contributions[level - depth - 1]);
            let breaker = &services.at(place).breaker;
            share.record(now, sample, breaker.streak(), breaker.policy());
            services.at_mut(*below).contributions[level - depth - 1] = share;
        }
    }
}
