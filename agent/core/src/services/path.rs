//! A service and its ancestors: what they decide together about one call, and how its outcome is shared among them.

use std::borrow::Cow;
use std::time::Duration;

use super::SlotId;
use super::users::Caller;
use super::{Rejected, Services};
use crate::breaker::Refusal;
use crate::breaker::state::StateKind;
use crate::calls::counts::{Lineage, Sample};
use crate::calls::spans::Span;
use crate::calls::wait::{Wait, WaitClass};
use crate::name::SEGMENTS_MAX;
use crate::outcome::{Call, Outcome};
use crate::policy::{Rate, SEGMENTS_BELOW_MAX};
use crate::reason::Reason;
use crate::time::MonoTime;

/// The slots of a path, the deepest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    slots: [SlotId; SEGMENTS_MAX],
    len: usize,
}

impl Path {
    pub(super) fn of(services: &Services, slot: SlotId) -> Self {
        let mut path = Self { slots: [slot; SEGMENTS_MAX], len: 1 };
        while let Some(parent) = services.at(path.slots[path.len - 1]).parent {
            path.slots[path.len] = parent;
            path.len += 1;
        }
        path
    }

    pub fn slots(&self) -> &[SlotId] {
        &self.slots[..self.len]
    }

    /// The levels below one of its own, which may be none.
    pub fn below(self, level: SlotId) -> Option<Self> {
        Some(Self { len: self.slots().iter().position(|slot| *slot == level)?, ..self })
    }

    /// Returns the slot whose `enforce` share applies to a refusal at `level`: the smallest share from the called
    /// service up to that level. Returns `None` if an override on a lower level lets all calls through. A forced-open
    /// level ignores the levels below it.
    pub fn enforced_by(self, services: &Services, level: usize) -> Option<SlotId> {
        let slot = self.slots()[level];
        if services.at(slot).state() == StateKind::ForcedOpen {
            return Some(slot);
        }
        if self.slots()[..level].iter().any(|below| services.at(*below).never_refuses()) {
            return None;
        }
        let enforce = |slot: &SlotId| services.at(*slot).breaker.policy().enforce;
        self.slots()[..=level].iter().copied().rev().min_by_key(enforce)
    }

    /// The share of a level's rejections that is enforced; `None` if an override below it allows all calls.
    pub fn enforced_share(self, services: &Services, level: usize) -> Option<Rate> {
        self.enforced_by(services, level).map(|by| services.at(by).breaker.policy().enforce)
    }

    /// Whether a fully enforced policy would have rejected a call without a permit that has just ended.
    pub fn is_unenforced(self, services: &Services, now: MonoTime, call: &Call) -> bool {
        self.slots().iter().enumerate().any(|(level, slot)| {
            let service = services.at(*slot);
            let rejects_since = match service.state() {
                StateKind::Open | StateKind::HalfOpen => service.breaker.tripped_at(),
                StateKind::ForcedOpen => service.breaker.since(),
                StateKind::Closed | StateKind::Ramping | StateKind::Disabled | StateKind::MetricsOnly => return false,
            };
            now.before(call.duration.unwrap_or_default()) > rejects_since
                && !matches!(call.outcome, Outcome::Cancelled | Outcome::Abandoned)
                && self.enforced_share(services, level).is_some_and(|share| share < Rate::ALL)
        })
    }

    /// Returns a rejection if a level has reached `max_concurrent`. A partial `enforce` does not apply, because this
    /// limit protects the application, not the service. Shadow mode lifts it, as does an override that allows all calls.
    pub fn saturation(self, services: &Services) -> Option<Rejected> {
        self.slots().iter().enumerate().rev().find_map(|(level, slot)| {
            let service = services.at(*slot);
            let reason = Reason::Saturated { most: service.saturated()? };
            let mut up_to_here = self.slots()[..=level].iter().map(|below| services.at(*below));
            let is_free = up_to_here.any(|below| below.never_refuses() || below.is_shadowed());
            let refusal = Refusal { state: service.state(), reason, retry_after: None };
            (!is_free).then(|| Rejected { service: service.name.clone(), refusal })
        })
    }

    /// Whether only shadow mode lets an allowed call exceed `max_concurrent`.
    pub fn is_saturated_in_shadow(self, services: &Services) -> bool {
        let levels = self.slots().iter().map(|slot| services.at(*slot));
        levels.take_while(|level| !level.never_refuses()).any(|level| level.saturated().is_some())
    }

    /// The lowest `max_concurrent` that [`Path::saturation`] enforces.
    pub fn max_concurrent(self, services: &Services) -> Option<u64> {
        let levels = self.slots().iter().map(|slot| services.at(*slot));
        let enforced = levels.take_while(|level| !level.never_refuses() && !level.is_shadowed());
        enforced.filter_map(|level| level.breaker.policy().max_concurrent).min()
    }

    /// Whether a call may be retried. Every enforced level must admit all calls; otherwise there is no capacity for a
    /// second attempt.
    pub fn may_retry(self, services: &Services, now: MonoTime, caller: Caller) -> bool {
        self.slots().iter().enumerate().all(|(level, slot)| {
            let service = services.at(*slot);
            service.exempts(caller)
                || service.allows_retries(now, caller)
                || self.enforced_share(services, level).unwrap_or_default() == Rate::percent(0)
        })
    }

    /// Notes for each level whether its parent's other children are healthy. Its own calls left the parent's window when
    /// it opened.
    #[cold]
    pub fn compare_with_siblings(self, services: &mut Services, now: MonoTime) {
        for pair in self.slots().windows(2) {
            let parent = services.at(pair[1]);
            let counts = *parent.breaker.tally(now).counts();
            let is_healthy = counts.total >= SIBLING_CALLS_MIN && counts.failed * 4 < counts.total;
            services.at_mut(pair[0]).breaker.has_healthy_siblings = is_healthy && parent.state() == StateKind::Closed;
        }
    }

    /// Returns the lowest slow-call threshold on the path, if any. A ramp's tolerable latency takes precedence.
    pub fn slow(self, services: &Services, timeout: Option<Duration>) -> Option<Duration> {
        let breakers = || self.slots().iter().map(|slot| &services.at(*slot).breaker);
        let ramping = breakers().filter_map(|breaker| breaker.ramp()).map(|ramp| ramp.slow_limit(timeout)).min();
        ramping.or_else(|| breakers().flat_map(|breaker| breaker.policy().slow_limits()).min())
    }

    /// Returns how many of `calls` identical successes can be recorded as one batch. It ends where any level reaches
    /// its minimum throughput, because the rate is worst there and each further success improves it.
    pub fn at_once(self, services: &Services, now: MonoTime, calls: u32) -> u16 {
        let missing = self.slots().iter().filter_map(|slot| {
            let breaker = &services.at(*slot).breaker;
            let missing = breaker.policy().minimum_throughput.saturating_sub(breaker.tally(now).counts().total);
            u32::try_from(missing).ok().filter(|missing| *missing > 0)
        });
        u16::try_from(missing.fold(calls, u32::min)).unwrap_or(u16::MAX)
    }

    /// Through which children a call came to the level of a path.
    pub fn lineage(self, services: &Services, level: usize) -> Lineage {
        let mut lineage = [0; SEGMENTS_BELOW_MAX];
        for (serial, slot) in lineage.iter_mut().zip(self.slots()[..level].iter().rev()) {
            *serial = services.at(*slot).serial;
        }
        lineage
    }

    /// Reclassifies a call as [`Service::interpret`](super::Service::interpret) does, and an abandoned one as timed out or
    /// cancelled. `out` is used if the report has no duration.
    #[inline]
    pub fn interpret<'c>(self, services: &Services, now: MonoTime, call: &'c Call, out: Duration) -> Cow<'c, Call> {
        if call.outcome != Outcome::Abandoned {
            return services.at(self.slots[0]).interpret(now, call);
        }
        let waited = call.duration.unwrap_or(out);
        Cow::Owned(Call {
            outcome: self.abandoned_after(services, now, waited),
            duration: Some(waited),
            ..call.clone()
        })
    }

    #[cold]
    fn abandoned_after(self, services: &Services, now: MonoTime, waited: Duration) -> Outcome {
        let (called, levels) = (services.at(self.slots[0]), || self.slots().iter().map(|slot| services.at(*slot)));
        let is_in_run = called.answer_times.is_unusual(waited)
            && levels().any(|level| level.answer_times.abandonments.show_hang(now, waited));
        let is_in_silence = called.answer_times.exceeds_usual(waited)
            && levels().any(|level| level.answer_times.silence.shows_hang(now.before(waited)));
        if levels().any(|level| level.answer_times.is_burst(now, waited)) {
            Outcome::Cancelled
        } else if is_in_run || is_in_silence || self.is_hung_probe(services, now, waited) {
            Outcome::Timeout
        } else if called.is_usual_wait(now, waited) {
            Outcome::Cancelled
        } else if levels().all(|level| level.state() == StateKind::Closed) {
            called.answer_times.given_up_alone_after(waited)
        } else {
            called.answer_times.given_up_after(waited)
        }
    }

    /// Adds abandoned calls to the silence and the run of every level, if they waited long enough for each.
    #[inline]
    pub fn record_abandoned(self, services: &mut Services, now: MonoTime, call: &Call, out: Duration, calls: u32) {
        let (waited, usual) = (call.duration.unwrap_or(out), &services.at(self.slots[0]).answer_times);
        if call.outcome != Outcome::Abandoned {
            return;
        }
        let (exceeds_usual, is_unusual) = (usual.exceeds_usual(waited), usual.is_unusual(waited));
        for slot in self.slots() {
            let times = &mut services.at_mut(*slot).answer_times;
            if exceeds_usual {
                times.silence.record(now.before(waited), calls);
            }
            if is_unusual {
                times.abandonments.record(now.before(waited), calls);
            }
        }
    }

    #[cold]
    fn is_hung_probe(self, services: &Services, now: MonoTime, waited: Duration) -> bool {
        let mut levels = self.slots().iter().map(|slot| services.at(*slot));
        levels.any(|level| level.state() == StateKind::HalfOpen && level.breaker.tripped_at() <= now.before(waited))
            && services.at(self.slots[0]).answer_times.is_hung_probe(now, waited)
    }

    /// Counts an issued permit on every level.
    pub fn call_began(self, services: &mut Services, now: MonoTime, wait: Wait) {
        let called = services.at_mut(self.slots()[0]);
        called.waiters.iter_mut().for_each(|waiters| waiters.pace.granted(now, wait.class == WaitClass::Job));
        for slot in self.slots() {
            services.at_mut(*slot).waiters.iter_mut().for_each(|waiters| waiters.granted(now, wait));
        }
        self.take_slot(services, wait.class);
    }

    /// Counts a call as in flight on every level.
    pub fn take_slot(self, services: &mut Services, class: WaitClass) {
        services.at_mut(self.slots()[0]).in_flight += 1;
        for slot in self.slots() {
            let service = services.at_mut(*slot);
            service.in_flight_total += 1;
            service.waiters.iter_mut().for_each(|waiters| waiters.began(class));
        }
    }

    /// Releases that count.
    pub fn call_ended(self, services: &mut Services, class: WaitClass) {
        services.at_mut(self.slots()[0]).in_flight -= 1;
        for slot in self.slots() {
            let service = services.at_mut(*slot);
            service.in_flight_total -= 1;
            service.waiters.iter_mut().for_each(|waiters| waiters.ended(class));
        }
    }

    /// Adds an outcome to the host's own report, and to what each child has put into it.
    #[inline]
    pub fn record_own(self, services: &mut Services, now: MonoTime, level: usize, sample: Sample) -> Option<Span> {
        let service = services.at_mut(self.slots()[level]);
        if sample.is_failure() && service.is_stale_failure(now, sample.is_timeout(), sample.duration()) {
            service.evidence.record_unjudged(now, sample, sample.calls());
            return None;
        }
        let calls = service.evidence.record_own(now, sample)?;
        for (depth, below) in self.slots()[..level].iter().enumerate() {
            let share = &mut services.at_mut(*below).contributions[level - depth - 1];
            share.spans.get_or_insert_default().record(now, calls);
        }
        if level > 0 && calls.failed > 0 {
            services.suspect(now, self.slots[level], self.slots[level - 1]);
        }
        Some(calls)
    }

    /// Notes in each child what it has put into the window of this level.
    pub fn note_in_window(self, services: &mut Services, now: MonoTime, level: usize, sample: Sample) {
        let slot = self.slots()[level];
        for (depth, below) in self.slots()[..level].iter().enumerate() {
            let mut share = std::mem::take(&mut services.at_mut(*below).contributions[level - depth - 1]);
            let breaker = &services.at(slot).breaker;
            share.record(now, sample, breaker.streak(), breaker.policy());
            services.at_mut(*below).contributions[level - depth - 1] = share;
        }
    }
}

/// Fewest calls of a parent that show its other children to be healthy.
const SIBLING_CALLS_MIN: u64 = 10;
