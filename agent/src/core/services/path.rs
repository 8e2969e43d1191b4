//! A service and its ancestors: what they decide together about one call, and how its outcome is shared among them.

use std::borrow::Cow;
use std::time::Duration;

use super::users::Caller;
use super::{Rejected, Services};
use crate::core::breaker::Refusal;
use crate::core::breaker::state::StateKind;
use crate::core::calls::counts::{Lineage, Sample};
use crate::core::calls::spans::Span;
use crate::core::name::SEGMENTS_MAX;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::SEGMENTS_BELOW_MAX;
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

    /// Returns the place whose `enforce` share applies to a refusal at `level`: the smallest share from the called
    /// service up to that level. Returns `None` if an override on a lower level lets all calls through. A forced-open
    /// level ignores the levels below it.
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

    /// Returns a rejection if a level has reached `max_concurrent`. `enforce` does not apply, because this limit
    /// protects the application, not the service. An override that lets all calls through lifts it.
    pub fn saturation(self, services: &Services) -> Option<Rejected> {
        self.places().iter().enumerate().rev().find_map(|(level, place)| {
            let service = services.at(*place);
            let reason = Reason::Saturated { most: service.saturated()? };
            let is_free = self.places()[..=level].iter().any(|below| services.at(*below).never_refuses());
            let refusal = Refusal { state: service.state(), reason, retry_after: None };
            (!is_free).then(|| Rejected { service: service.name.clone(), refusal })
        })
    }

    /// Whether a call may be retried. Every level must admit all calls; otherwise there is no capacity for a second
    /// attempt.
    pub fn may_retry(self, services: &Services, now: MonoTime, caller: Caller) -> bool {
        let has_room = |place: &u32| {
            let service = services.at(*place);
            service.exempts(caller) || service.allows_retries(now)
        };
        self.places().iter().all(has_room)
    }

    /// Notes for each level whether its parent's other children are healthy. Its own calls left the parent's window when
    /// it opened.
    #[cold]
    pub fn compare_with_siblings(self, services: &mut Services, now: MonoTime) {
        for pair in self.places().windows(2) {
            let parent = services.at(pair[1]);
            let counts = *parent.breaker.tally(now).counts();
            let is_healthy = counts.total >= SIBLING_CALLS_MIN && counts.failed * 4 < counts.total;
            services.at_mut(pair[0]).breaker.has_healthy_siblings = is_healthy && parent.state() == StateKind::Closed;
        }
    }

    /// Returns the lowest slow-call threshold on the path, if any. A ramp's tolerable latency takes precedence.
    pub fn slow(self, services: &Services, timeout: Option<Duration>) -> Option<Duration> {
        let breakers = || self.places().iter().map(|place| &services.at(*place).breaker);
        let ramping = breakers().filter_map(|breaker| breaker.ramp()).map(|ramp| ramp.slow_limit(timeout)).min();
        ramping.or_else(|| breakers().flat_map(|breaker| breaker.policy().slow_limits()).min())
    }

    /// Returns how many of `calls` identical successes can be recorded as one batch. It ends where any level reaches
    /// its minimum throughput, because the rate is worst there and each further success improves it.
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

    /// Reclassifies a call as [`Service::interpret`](super::Service::interpret) does. With degraded mode, an abandoned one
    /// is cancelled if it belongs to a burst on any level.
    #[inline]
    pub fn interpret<'c>(self, services: &Services, now: MonoTime, call: &'c Call, out: Duration) -> Cow<'c, Call> {
        let called = services.at(self.places[0]);
        let is_burst = |place: &u32| services.at(*place).answer_times.is_burst(now, call, out);
        if call.outcome == Outcome::Abandoned
            && called.breaker.policy().degraded_mode
            && self.places().iter().any(is_burst)
        {
            return Cow::Owned(Call { outcome: Outcome::Cancelled, ..call.clone() });
        }
        called.interpret(now, call, out)
    }

    /// Counts an issued permit on every level.
    pub fn call_began(self, services: &mut Services) {
        services.at_mut(self.places()[0]).in_flight += 1;
        self.places().iter().for_each(|place| services.at_mut(*place).under_way += 1);
    }

    /// Releases that count.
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

/// Fewest calls of a parent that show its other children to be healthy.
const SIBLING_CALLS_MIN: u64 = 10;
