//! Applies the order and the pace of waiting calls along a path. A service without such calls has neither.

use super::Registry;
use crate::breaker::Refusal;
use crate::breaker::state::StateKind;
use crate::calls::wait::{Wait, WaitClass};
use crate::outcome::Call;
use crate::policy::Rate;
use crate::reason::Reason;
use crate::services::{Context, Path, Rejected, SlotId};
use crate::time::MonoTime;

impl Registry {
    /// Records that a client makes calls of this class, and that `rejected` of them have run out of time.
    pub fn record_waiting(&mut self, context: &mut Context<'_>, slot: SlotId, class: WaitClass, rejected: u32) {
        for slot in self.services.path(slot).slots() {
            self.services.at_mut(*slot).waiters.get_or_insert_default();
        }
        let service = self.services.at_mut(slot);
        service.totals.rejected += u64::from(rejected);
        if let Some(waiters) = service.waiters.as_mut().filter(|_| class == WaitClass::Job) {
            waiters.pace.note_job(context.now, &service.totals);
        }
    }

    /// Updates the pace of a service's jobs, with the calls that have `ended`.
    #[inline]
    pub(super) fn review_pace(&mut self, context: &mut Context<'_>, slot: SlotId, ended: Option<(&Call, u32)>) {
        let service = self.services.at_mut(slot);
        let Some(waiters) = &mut service.waiters else { return };
        if let Some((call, calls)) = ended {
            waiters.pace.ended(context.now, service.breaker.policy().classify(call), calls);
        }
        waiters.pace.review(context.now, &service.totals);
        let is_published = service.decided.is_some_and(|level| level.needs_permit);
        if service.state() == StateKind::Closed && service.paces_jobs() != is_published {
            self.propagate(context, slot, None);
        }
    }

    /// Returns the refusal of a call that leaves its permit to others. It needs a slot only on the `unheld` levels.
    #[inline]
    pub(super) fn turn_rejection(&self, now: MonoTime, path: Path, unheld: Path, wait: Wait) -> Option<Rejected> {
        path.slots().iter().enumerate().find_map(|(level, slot)| {
            let service = self.services.at(*slot);
            let (waiters, state) = (service.waiters.as_ref()?, service.state());
            let is_enforced = path.enforced_share(&self.services, level)? > Rate::percent(0);
            let is_paced = level == 0 && wait.class == WaitClass::Job && service.paces_jobs();
            let yields = is_paced && !waiters.pace.allows(now) && !waiters.is_owed(now, wait)
                || level < unheld.slots().len()
                    && waiters.yields(now, wait, service.in_flight_total, service.breaker.policy().max_concurrent);
            let refusal = Refusal { state, reason: Reason::WaitingTurn, retry_after: None };
            (yields && is_enforced && matches!(state, StateKind::Closed | StateKind::Ramping))
                .then(|| Rejected { service: service.name.clone(), refusal })
        })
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
        self.review_pace(context, path.slots()[0], None);
    }
}
