//! Keeps the order and the pace of waiting calls current. A service without such calls has neither.

use super::Registry;
use crate::breaker::state::StateKind;
use crate::calls::wait::{Wait, WaitClass};
use crate::services::{Context, Path, Rejected, SlotId};

impl Registry {
    /// Records that a client makes calls of this class, and that `rejected` of them have run out of time.
    pub fn record_waiting(&mut self, context: &mut Context<'_>, slot: SlotId, class: WaitClass, rejected: u32) {
        for slot in self.services.path(slot).slots() {
            self.services.at_mut(*slot).waiters.get_or_insert_default();
        }
        let service = self.services.at_mut(slot);
        service.totals.rejected += u64::from(rejected);
        if let Some(waiters) =
            service.waiters.as_mut().filter(|_| class == WaitClass::Job && service.breaker.switches.job_pace)
        {
            waiters.pace.note_job(context.now, &service.totals);
        }
    }

    /// Updates the pace of a service's jobs.
    #[inline]
    pub(super) fn review_pace(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let service = self.services.at_mut(slot);
        let Some(waiters) = &mut service.waiters else { return };
        waiters.pace.review(context.now, &service.totals);
        let is_published = service.decided.is_some_and(|level| level.needs_permit);
        if service.state() == StateKind::Closed && service.paces_jobs() != is_published {
            self.propagate(context, slot, None);
        }
    }

    pub(super) fn record_refused_attempt(&mut self, context: &mut Context<'_>, path: Path, wait: Wait, by: &Rejected) {
        let (now, is_shortage) = (context.now, by.refusal.reason.is_shortage());
        for (level, slot) in path.slots().iter().enumerate() {
            let service = self.services.at_mut(*slot);
            let Some(waiters) = &mut service.waiters else { continue };
            if is_shortage && service.name == by.service {
                waiters.refused(now, wait);
            }
            if level == 0 && wait.class == WaitClass::Job {
                let usual_rate = || service.evidence.spans.success_rate(now).max(service.breaker.before.success_rate);
                waiters.pace.refused(now, (!is_shortage).then_some(wait.since), usual_rate);
            }
        }
        self.review_pace(context, path.slots()[0]);
    }
}
