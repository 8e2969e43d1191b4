//! A service and its ancestors, and how the outcome of a call is shared among them.

use std::time::Duration;

use super::Services;
use super::SlotId;
use crate::breaker::state::StateKind;
use crate::calls::counts::{Lineage, Sample};
use crate::calls::spans::Span;
use crate::name::SEGMENTS_MAX;
use crate::policy::SEGMENTS_BELOW_MAX;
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

    /// Records for each level of the path whether its siblings are healthy. A level's own calls were removed from its
    /// parent's window when it opened.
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

    /// Returns how many of `calls` identical successes can be recorded as one batch. A batch ends where any level
    /// reaches its minimum throughput, because the rate is worst there and each further success improves it.
    pub fn at_once(self, services: &Services, now: MonoTime, calls: u32) -> u16 {
        let missing = self.slots().iter().filter_map(|slot| {
            let breaker = &services.at(*slot).breaker;
            let missing = breaker.policy().minimum_throughput.saturating_sub(breaker.tally(now).counts().total);
            u32::try_from(missing).ok().filter(|missing| *missing > 0)
        });
        u16::try_from(missing.fold(calls, u32::min)).unwrap_or(u16::MAX)
    }

    /// Returns the children through which a call reached this level of the path.
    pub fn lineage(self, services: &Services, level: usize) -> Lineage {
        let mut lineage = [0; SEGMENTS_BELOW_MAX];
        for (serial, slot) in lineage.iter_mut().zip(self.slots()[..level].iter().rev()) {
            *serial = services.at(*slot).serial;
        }
        lineage
    }

    /// Adds an outcome to the host's own report for this level, and to each descendant's contribution to that report.
    #[inline]
    pub fn record_own(self, services: &mut Services, now: MonoTime, level: usize, sample: Sample) -> Option<Span> {
        let calls = services.at_mut(self.slots()[level]).evidence.record_own(now, sample)?;
        for (depth, below) in self.slots()[..level].iter().enumerate() {
            let share = &mut services.at_mut(*below).contributions[level - depth - 1];
            share.spans.get_or_insert_default().record(now, calls);
        }
        if level > 0 && calls.failed > 0 {
            services.suspect(now, self.slots[level], self.slots[level - 1]);
        }
        Some(calls)
    }

    /// Adds an outcome to each descendant's contribution to the window of this level.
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
