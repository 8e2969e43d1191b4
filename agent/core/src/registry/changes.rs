//! Propagates a change of state to the ancestors, the report, the deadline and the watchers.
//!
//! All changes pass through here, local ones and those of cluster trips. So a service that opens is always withdrawn
//! from its ancestors, and its deadline is always current.

use super::Registry;
use crate::admission::state;
use crate::breaker::notice::Notice;
use crate::breaker::state::StateKind;
use crate::cluster::{Participant, SideEffect};
use crate::digest::Urgency;
use crate::recovery::probe_round::ProbeRound;
use crate::services::SlotId;
use crate::services::users::Caller;
use crate::services::{Context, Elsewhere, OpenEnds, ProbeWait};
use crate::time::MonoTime;

impl Registry {
    /// Propagates a change caused by this host's own judgement or by an operator.
    #[inline(never)]
    pub(super) fn own_change(&mut self, context: &mut Context<'_>, slot: SlotId, notice: Option<Notice>) {
        let service = self.services.at_mut(slot);
        let mut has_tripped = false;
        if let Some(Notice::Changed(change)) = &notice {
            service.users.follow(context.now, context.caller, change);
            has_tripped = service.follow(context.now, change);
        }
        self.propagate(context, slot, notice);
        if has_tripped {
            self.alert(context, slot, Urgency::Trip);
        }
    }

    /// Emits the notice, and updates the service's ancestors, deadline and outlook.
    #[inline(never)]
    pub(super) fn propagate(&mut self, context: &mut Context<'_>, slot: SlotId, notice: Option<Notice>) {
        if let Some(change) = notice.as_ref().and_then(Notice::trip) {
            self.services.withdraw(context.now, slot);
            if change.from == StateKind::Closed {
                self.services.at_mut(slot).remember_calls(context.now);
                self.services.at_mut(slot).breaker.suspect_freeze(context.now);
            }
        }
        if let Some(notice) = notice {
            if matches!(notice, Notice::Changed(_)) {
                self.services.at_mut(slot).round = ProbeRound::default();
            }
            self.cluster.unwell.insert(slot);
            self.services.touch(slot);
            self.effects.notices.push((self.services.at(slot).name.clone(), notice));
        }
        self.services.at_mut(slot).probe_wait = self.probe_wait(context.now, slot);
        self.services.arm(slot, self.services.at(slot).deadline(context.now, self.open_ends));
        // With `sustained` this runs after every outcome. Publishing covers all descendants, so only changes count.
        let service = self.services.at_mut(slot);
        let level = service.page_level(context.now, service.breaker.policy().enforce);
        if service.decided.replace(level) != Some(level) {
            self.effects.decided.push(slot);
        }
    }

    /// Runs `step` on the service's [`Participant`] in the cluster, and applies the resulting side effects.
    #[inline(never)]
    pub(super) fn take_part<T>(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        step: impl FnOnce(&mut Participant<'_>) -> T,
    ) -> T {
        let (cluster, service) = (&mut self.cluster, self.services.at_mut(slot));
        let mut part = Participant { cluster, service, now: context.now, rng: context.rng, changes: Vec::new() };
        let result = step(&mut part);
        for change in part.changes {
            match change {
                SideEffect::Shared(notice) => self.propagate(context, slot, notice),
                SideEffect::Own(notice) => self.own_change(context, slot, notice),
                SideEffect::Step(step) => {
                    self.effects.notices.push((self.services.name_at(slot).clone(), Notice::Cluster(step)));
                }
                SideEffect::Alert(urgency) => self.alert(context, slot, urgency),
                SideEffect::Released => self.services.touch(slot),
            }
        }
        self.publish_probe_wait(context, slot);
        result
    }

    /// Publishes when the next probe may start, if that has changed. A client's report of rejected calls also leads
    /// here, so a wait that ends for an unforeseen reason is corrected by the next call.
    #[inline]
    pub(super) fn publish_probe_wait(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let service = self.services.at(slot);
        let level = || service.page_level(context.now, service.breaker.policy().enforce);
        let is_outdated = service.state() == StateKind::HalfOpen && service.decided != Some(level());
        if is_outdated || service.probe_wait != self.probe_wait(context.now, slot) {
            self.propagate(context, slot, None);
        }
    }

    #[inline]
    fn probe_wait(&self, now: MonoTime, slot: SlotId) -> Option<ProbeWait> {
        let service = self.services.at(slot);
        if !service.is_located || service.state() != StateKind::HalfOpen {
            return None;
        }
        let refusal = state::admits(&self.cluster, service, now, Caller::Nobody, true).err()?;
        Some(ProbeWait { until: refusal.retry_after.map(|wait| now + wait) })
    }

    pub(super) fn alert(&mut self, context: &Context<'_>, slot: SlotId, urgency: Urgency) {
        self.effects.alerts.extend(self.cluster.alert(context.now, &self.services, slot, urgency));
    }

    /// Fires the first timer that is due: that of one service, or else that of the cluster.
    pub(super) fn expire(&mut self, context: &mut Context<'_>) {
        let Some((_, slot)) = self.services.deadline().filter(|(at, _)| *at <= context.now) else {
            for slot in self.cluster.take_due(context.now, &self.services) {
                self.consider(context, slot);
            }
            return self.effects.host.extend(self.cluster.examine(context.now, &self.services));
        };
        self.take_part(context, slot, |part| part.resume());
        let notice = match self.services.at(slot).breaker.ramp() {
            Some(_) => self.take_part(context, slot, |part| part.steer()),
            None => self.services.at_mut(slot).expire(context.now, context.rng),
        };
        let notice = notice.or_else(|| self.services.trip_unless_child_to_blame(context, slot));
        self.own_change(context, slot, notice);
        self.take_part(context, slot, |part| part.expire());
        if self.open_ends == OpenEnds::InTime {
            self.review(context, slot, Elsewhere::Unknown);
        }
        self.propagate(context, slot, None);
    }
}
