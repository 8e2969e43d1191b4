//! What follows from a change of state: for the ancestors, for testimony, for the deadline, and for who looks on.
//!
//! All changes pass through here, those of own breakers and those of openings, so that a service is always withdrawn
//! from its ancestors when it opens and always entered under the deadline it has.

use std::time::Duration;

use super::{OpenEnds, Services, Turn};
use crate::core::breaker::notice::{Notice, Transition};
use crate::core::breaker::state::StateKind;
use crate::core::calls::contribution::Contribution;
use crate::core::digest::Urgency;
use crate::core::services::level::Level;
use crate::core::services::service::Service;
use crate::core::services::store::Store;
use crate::core::time::MonoTime;

impl Services {
    /// Passes on what the breaker has to tell of the judgement of this host alone, or of its operator.
    #[inline(never)]
    pub(super) fn tell(&mut self, turn: &mut Turn<'_>, place: u32, notice: Option<Notice>) {
        let slot = self.store.at_mut(place);
        let mut stands = false;
        if let Some(Notice::Changed(change)) = &notice {
            slot.users.follow(turn.now, turn.caller, change);
            stands = slot.follow(turn.now, change);
        }
        self.pass_on(turn, place, notice);
        if stands {
            self.alert(turn, place, Urgency::Opening);
        }
    }

    /// Passes on a change, and what follows from it for its ancestors and its deadline.
    #[inline(never)]
    pub(super) fn pass_on(&mut self, turn: &mut Turn<'_>, place: u32, notice: Option<Notice>) {
        if opens(notice.as_ref()) {
            self.store.withdraw(turn.now, place);
            self.store.at_mut(place).note_time_before(turn.now, notice.as_ref());
        }
        if let Some(notice) = notice {
            self.unwell.insert(place);
            self.store.touch(place);
            self.effects.notices.push((self.store.at(place).name.clone(), notice));
        }
        let slot = self.store.at(place);
        let due = slot.breaker.half_open_due().filter(|_| self.open_ends == OpenEnds::InTime);
        let open_over = due.into_iter().flat_map(|due| [due, due + FORGOTTEN_AFTER]).find(|at| *at > turn.now);
        let own = slot.breaker.deadline().or(open_over);
        let opening = slot.opening_deadline(turn.now, self.open_ends);
        self.store.arm(place, own.into_iter().chain(opening).min());
        // Looked at after every outcome where a condition must hold for a while, and all below it with it.
        let level = Level::of(turn.now, self.store.at(place));
        let slot = self.store.at_mut(place);
        if slot.decided.replace(level) != Some(level) {
            self.effects.decided.push(place);
        }
    }

    /// Does what the deadline of a service is for.
    pub(super) fn expire_at(&mut self, turn: &mut Turn<'_>, place: u32) {
        self.resume_opening(turn, place);
        let slot = self.store.at_mut(place);
        let wanted = slot.is_wanted(turn.now);
        let notice = match slot.breaker.half_open_due() {
            Some(due) if due <= turn.now && wanted => slot.breaker.half_open(turn.now),
            Some(due) if due + FORGOTTEN_AFTER <= turn.now => {
                slot.breaker.forget_all(turn.now);
                slot.users.closed(turn.now);
                None
            }
            Some(_) => None,
            None if slot.breaker.ramp().is_some() => self.steer(turn, place),
            None => slot.breaker.expire(turn.now, turn.rng),
        };
        let notice = notice.or_else(|| self.judge_parts(turn, place));
        self.tell(turn, place, notice);
        self.expire_opening(turn, place);
        self.pass_on(turn, place, None);
    }
}

impl Service {
    /// How long its calls took is known for a minute or two, and a trouble may last for longer.
    fn note_time_before(&mut self, now: MonoTime, notice: Option<&Notice>) {
        if matches!(notice, Some(Notice::Changed(change)) if change.from == StateKind::Closed) {
            self.breaker.took_before = self.latency.third(now).unwrap_or_default();
        }
    }

    /// Has testimony follow a change of the own breaker. Whether it has just opened against the service.
    fn follow(&mut self, now: MonoTime, change: &Transition) -> bool {
        // What was seen in a ramp is what is seen now.
        if change.from != StateKind::Ramping || change.to != StateKind::Closed {
            self.cluster.follow(now, &self.breaker);
        }
        if self.users.has_opened_for_one() {
            self.cluster.standing = false;
        }
        change.to == StateKind::Open && self.cluster.standing
    }
}

impl Store {
    /// Takes the outcomes of a service that has opened out of its ancestors.
    fn withdraw(&mut self, now: MonoTime, place: u32) {
        let path = self.path(place);
        let serial = self.at(place).serial;
        for level in 1..path.places().len() {
            let share = std::mem::take(&mut self.at_mut(place).shares[level - 1]);
            let above = self.at_mut(path.places()[level]);
            above.breaker.forget(now, serial, &share);
            if let Some(spans) = &share.spans {
                above.cluster.spans.withdraw(now, spans);
            }
            // They were within the shares of those between, too.
            for depth in 1..level {
                self.at_mut(path.places()[depth]).shares[level - depth - 1].forget(now, &share);
            }
            let ancestor = path.places()[level];
            if self.at(ancestor).suspect.is_some_and(|(suspect, _)| suspect == path.places()[level - 1]) {
                self.find_suspect(now, ancestor);
            }
        }
        // What came through services below it has gone with its own.
        for below in self.below(place).collect::<Vec<_>>() {
            let depth = self.path(below).places().iter().position(|at| *at == place).unwrap_or_default();
            self.at_mut(below).shares[depth..].fill_with(Contribution::default);
        }
    }
}

/// Whether a service opens by this.
pub(super) fn opens(notice: Option<&Notice>) -> bool {
    matches!(notice, Some(Notice::Changed(change)) if change.to == StateKind::Open)
}

/// A service that nobody has asked for since its time in Open was over, for so long: it is as good as new. Addresses that come
/// and go would else fill all places with breakers that are open for good.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_secs(3_600);
