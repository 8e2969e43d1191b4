//! Decides whether a single child is to blame for its parent's failures.
//!
//! The breaker of `payments` counts the calls to all its instances, and opens for all of them. A child that opens
//! withdraws its outcomes. But one that fails just below its threshold, is held closed or only measures could still
//! open its parent for healthy siblings. So a parent opens only if two thirds of the required counts remain without any
//! one child. The parent's report omits the child with the most failures, so the cluster follows the same rule
//! without knowing about children.

use super::SlotId;
use super::service::Service;
use super::{Context, Services};
use crate::breaker::notice::Notice;
use crate::breaker::state::StateKind;
use crate::calls::contribution::Contribution;
use crate::calls::spans::{SPANS, Span, Spans};
use crate::time::MonoTime;

impl Services {
    /// Carries out a parent's pending trip, unless a single child is to blame.
    #[cold]
    pub fn trip_unless_child_to_blame(&mut self, context: &mut Context<'_>, slot: SlotId) -> Option<Notice> {
        let reason = self.at_mut(slot).breaker.would_trip.take()?;
        let to_blame = self.to_blame(context.now, slot).map(|child| (child, self.at(child).serial));
        let service = self.at_mut(slot);
        if to_blame.is_some() {
            service.suspect = to_blame;
            service.breaker.sustained.clear();
            return None;
        }
        service.breaker.trip_for(context.now, *reason, context.rng)
    }

    /// Removes the outcomes of a service that has opened from its ancestors' counts.
    pub fn withdraw(&mut self, now: MonoTime, slot: SlotId) {
        let path = self.path(slot);
        let serial = self.at(slot).serial;
        for level in 1..path.slots().len() {
            let share = std::mem::take(&mut self.at_mut(slot).contributions[level - 1]);
            let above = self.at_mut(path.slots()[level]);
            above.breaker.forget(now, serial, &share);
            if let Some(spans) = &share.spans {
                above.evidence.spans.withdraw(now, spans);
            }
            // The contributions of the levels in between include these outcomes too.
            for depth in 1..level {
                self.at_mut(path.slots()[depth]).contributions[level - depth - 1].forget(now, &share);
            }
            let ancestor = path.slots()[level];
            if self.at(ancestor).suspect.is_some_and(|(suspect, _)| suspect == path.slots()[level - 1]) {
                self.find_suspect(now, ancestor);
            }
        }
        // The contributions of its descendants were removed along with its own.
        for below in self.below(slot).collect::<Vec<_>>() {
            let depth = self.path(below).slots().iter().position(|at| *at == slot).unwrap_or_default();
            self.at_mut(below).contributions[depth..].fill_with(Contribution::default);
        }
    }

    /// After a failure through `child`, makes it the suspect if it has more failures than the current one.
    pub(super) fn suspect(&mut self, now: MonoTime, slot: SlotId, child: SlotId) {
        let suspect = self.suspect_of(self.at(slot));
        let failed = |service: &Service| service.part_above(now)[SPANS - 1].failed;
        let (serial, child_failed) = (self.at(child).serial, failed(self.at(child)));
        if suspect.is_none_or(|suspect| suspect.serial != serial && failed(suspect) < child_failed) {
            self.at_mut(slot).suspect = Some((child, serial));
        }
    }

    /// Finds the child with the most failures, after the previous suspect withdrew its outcomes.
    fn find_suspect(&mut self, now: MonoTime, slot: SlotId) {
        let children = self.below(slot).filter(|below| self.at(*below).parent == Some(slot)).take(LOOKED_AT_MAX);
        let failed = |child: &SlotId| self.at(*child).part_above(now)[SPANS - 1].failed;
        let worst = children.max_by_key(failed).filter(|child| failed(child) > 0);
        let worst = worst.map(|child| (child, self.at(child).serial));
        self.at_mut(slot).suspect = worst;
    }

    /// Returns the host's calls to a service, without those of the child with the most failures.
    pub fn seen(&self, now: MonoTime, service: &Service) -> Spans {
        let all = service.evidence.spans.counted(now);
        let Some(suspect) = self.suspect_of(service) else { return all };
        let theirs = suspect.part_above(now);
        std::array::from_fn(|index| {
            let calls = all[index].calls.saturating_sub(theirs[index].calls);
            Span { calls, failed: all[index].failed.saturating_sub(theirs[index].failed).min(calls) }
        })
    }

    /// Notes whether the siblings of a proxy's failing instance are healthy. It compares only the time of the latest
    /// failures, because in a whole window, the siblings of the first instance to fail would always seem healthy.
    #[cold]
    pub fn compare_instance(&mut self, now: MonoTime, slot: SlotId) {
        let instance = self.at(slot);
        let Some(parent) = instance.parent.filter(|_| instance.state() == StateKind::Closed) else { return };
        let mut spans = instance.part_above(now).into_iter().zip(self.at(parent).evidence.spans.counted(now));
        let are_healthy = spans.find(|(own, _)| own.failed >= COMPARED_FAILURES).is_some_and(|(own, all)| {
            let (calls, failed) = (all.calls.saturating_sub(own.calls), all.failed.saturating_sub(own.failed));
            calls >= COMPARED_FAILURES
                && u64::from(failed) * u64::from(own.calls) < u64::from(own.failed) * u64::from(calls) / 4
        });
        let breaker = &mut self.at_mut(slot).breaker;
        (breaker.is_balanced, breaker.has_healthy_siblings) = (true, are_healthy);
    }

    fn suspect_of(&self, service: &Service) -> Option<&Service> {
        // The slot may have been reused.
        let (slot, serial) = service.suspect?;
        self.get(slot).filter(|child| child.serial == serial)
    }

    /// Returns a child without whose calls this service would not trip.
    fn to_blame(&self, now: MonoTime, slot: SlotId) -> Option<SlotId> {
        let breaker = &self.at(slot).breaker;
        let is_to_blame = |child: &Service| !breaker.fails_without(now, child.serial, &child.contributions[0]);
        let suspect = self.suspect_of(self.at(slot)).filter(|suspect| is_to_blame(suspect));
        if suspect.is_some() {
            return self.at(slot).suspect.map(|(child, _)| child);
        }
        let mut children = self.below(slot).filter(|below| self.at(*below).parent == Some(slot));
        children.find(|child| is_to_blame(self.at(*child)))
    }
}

/// The failures of an instance, and the calls of its siblings, that a comparison needs.
const COMPARED_FAILURES: u32 = 8;

/// Most children scanned for a new suspect: 0.1 ms per scan, which matters when a thousand instances open at once.
const LOOKED_AT_MAX: usize = 1_000;

impl Service {
    /// Returns its contribution to its parent's report.
    fn part_above(&self, now: MonoTime) -> Spans {
        let spans = self.contributions.first().and_then(|share| share.spans.as_ref());
        spans.map(|spans| spans.counted(now)).unwrap_or_default()
    }
}
