//! Propagates a change of state to the ancestors, the testimony, the deadline and the watchers.
//!
//! All changes pass through here, local ones and those of openings. So a service that opens is always withdrawn from
//! its ancestors, and its deadline is always current.

use super::Registry;
use crate::core::breaker::notice::Notice;
use crate::core::breaker::state::StateKind;
use crate::core::cluster::{Participant, SideEffect};
use crate::core::digest::Urgency;
use crate::core::services::users::Caller;
use crate::core::services::{Elsewhere, OpenEnds, ProbeWait, Turn};
use crate::core::time::MonoTime;

impl Registry {
    /// Propagates a change caused by this host's own judgement or by an operator.
    #[inline(never)]
    pub(super) fn own_change(&mut self, turn: &mut Turn<'_>, place: u32, notice: Option<Notice>) {
        let service = self.services.at_mut(place);
        let mut stands = false;
        if let Some(Notice::Changed(change)) = &notice {
            service.users.follow(turn.now, turn.caller, change);
            stands = service.follow(turn.now, change);
        }
        self.propagate(turn, place, notice);
        if stands {
            self.alert(turn, place, Urgency::Opening);
        }
    }

    /// Emits the notice, and updates the service's ancestors, deadline and outlook.
    #[inline(never)]
    pub(super) fn propagate(&mut self, turn: &mut Turn<'_>, place: u32, notice: Option<Notice>) {
        if let Some(change) = notice.as_ref().and_then(Notice::opening) {
            self.services.withdraw(turn.now, place);
            if change.from == StateKind::Closed {
                self.services.at_mut(place).remember_calls(turn.now);
            }
        }
        if let Some(notice) = notice {
            self.cluster.unwell.insert(place);
            self.services.touch(place);
            self.effects.notices.push((self.services.at(place).name.clone(), notice));
        }
        self.services.at_mut(place).probe_wait = self.probe_wait(turn.now, place);
        self.services.arm(place, self.services.at(place).deadline(turn.now, self.open_ends));
        // With `sustained` this runs after every outcome. Publishing covers all descendants, so only changes count.
        let service = self.services.at_mut(place);
        let level = service.page_level(turn.now, service.breaker.policy().enforce);
        if service.decided.replace(level) != Some(level) {
            self.effects.decided.push(place);
        }
    }

    /// Lets a service take a step with the cluster, and carries out what follows.
    #[inline(never)]
    pub(super) fn take_part<T>(
        &mut self,
        turn: &mut Turn<'_>,
        place: u32,
        step: impl FnOnce(&mut Participant<'_>) -> T,
    ) -> T {
        let (cluster, service) = (&mut self.cluster, self.services.at_mut(place));
        let mut part = Participant { cluster, service, now: turn.now, rng: turn.rng, changes: Vec::new() };
        let result = step(&mut part);
        for change in part.changes {
            match change {
                SideEffect::Shared(notice) => self.propagate(turn, place, notice),
                SideEffect::Own(notice) => self.own_change(turn, place, notice),
                SideEffect::Step(step) => {
                    self.effects.notices.push((self.services.name_at(place).clone(), Notice::Cluster(step)));
                }
                SideEffect::Alert(urgency) => self.alert(turn, place, urgency),
                SideEffect::Released => self.services.touch(place),
            }
        }
        self.publish_probe_wait(turn, place);
        result
    }

    /// Publishes when the next probe may start, if that has changed. A client's report of refused calls also leads
    /// here, so a wait that ends for an unforeseen reason is corrected by the next call.
    #[inline]
    pub(super) fn publish_probe_wait(&mut self, turn: &mut Turn<'_>, place: u32) {
        if self.services.at(place).probe_wait != self.probe_wait(turn.now, place) {
            self.propagate(turn, place, None);
        }
    }

    #[inline]
    fn probe_wait(&self, now: MonoTime, place: u32) -> Option<ProbeWait> {
        let service = self.services.at(place);
        if !service.is_located || service.state() != StateKind::HalfOpen {
            return None;
        }
        let refusal = self.admission(place, now, Caller::Nobody, 0, true).err()?;
        Some(ProbeWait { until: refusal.retry_after.map(|wait| now + wait) })
    }

    pub(super) fn alert(&mut self, turn: &Turn<'_>, place: u32, urgency: Urgency) {
        self.effects.alerts.extend(self.cluster.alert(turn.now, &self.services, place, urgency));
    }

    /// Does the first thing that is due: for one service, or else for the cluster.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>) {
        let Some((_, place)) = self.services.deadline().filter(|(at, _)| *at <= turn.now) else {
            for place in self.cluster.take_due(turn.now, &self.services) {
                self.consider(turn, place);
            }
            return self.effects.host.extend(self.cluster.examine(turn.now, &self.services));
        };
        self.take_part(turn, place, |part| part.resume());
        let notice = match self.services.at(place).breaker.ramp() {
            Some(_) => self.take_part(turn, place, |part| part.steer()),
            None => self.services.at_mut(place).expire(turn.now, turn.rng),
        };
        let notice = notice.or_else(|| self.services.trip_unless_child_to_blame(turn, place));
        self.own_change(turn, place, notice);
        self.take_part(turn, place, |part| part.expire());
        if self.open_ends == OpenEnds::InTime {
            self.review(turn, place, Elsewhere::Unknown);
        }
        self.propagate(turn, place, None);
    }
}
