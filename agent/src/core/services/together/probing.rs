//! The way through an opening: Open until its time is over, then claimed probes, then Closed.
//!
//! Probes are a budget of the whole cluster. The next one goes to a real call on the host that is first in the order of
//! probers, among those in the same opening whose callers want it; should that one not take it, twice as many hosts may every
//! tenth of a second. A sick host probes nothing.

use super::judging::fails;
use crate::core::breaker::notice::{ClusterNotice, Notice};
use crate::core::breaker::{Fate, Grant};
use crate::core::calls::counts::{Classified, Sample};
use crate::core::cluster::peers::{CallingPeer, Cutoff};
use crate::core::digest::{Flags, Testimony, Urgency};
use crate::core::reason::Reason;
use crate::core::services::changes::FORGOTTEN_AFTER;
use crate::core::services::opening::Opening;
use crate::core::services::service::Service;
use crate::core::services::testimony::OwnEvidence;
use crate::core::services::together::Cluster;
use crate::core::services::{DEMAND_SECONDS, OpenEnds, Services, Turn};
use crate::core::time::MonoTime;

impl Services {
    /// Does what time alone does to a stay.
    pub(crate) fn expire_opening(&mut self, turn: &mut Turn<'_>, place: u32) {
        let slot = self.store.at_mut(place);
        if slot.told_until().is_some_and(|until| until <= turn.now) {
            slot.cluster.opening = None;
            self.store.touch(place);
        } else if slot.opening().is_some() && slot.forgotten_at() <= turn.now {
            slot.breaker.forget_all(turn.now);
            *slot.cluster = OwnEvidence::default();
            self.store.touch(place);
        } else if slot.is_wanted(turn.now) {
            self.half_open_if_over(turn, place);
        } else {
            self.decide_by_probes(turn, place);
        }
    }

    /// Where the time of an operator's word is over, the service is in its opening again, unless that is known to be closed.
    pub(crate) fn resume_opening(&mut self, turn: &mut Turn<'_>, place: u32) {
        let slot = self.store.at_mut(place);
        let held_until = slot.breaker.state().hold().and_then(|hold| hold.until);
        let is_over = held_until.is_some_and(|until| until <= turn.now);
        let Some(opening) = slot.cluster.opening.as_ref().filter(|_| is_over) else { return };
        let numbers = self.cluster.peers.of(&slot.name).map(|known| known.numbers).unwrap_or_default();
        if opening.is_closed() || opening.number() <= numbers.closed.max(numbers.left) {
            return;
        }
        let lasts = (opening.been(turn.now), self.cluster.settings.recovery_timeout);
        let notice = slot.breaker.join(turn.now, opening.entering.reason(), lasts);
        self.pass_on(turn, place, notice);
    }

    /// Claims the next probe for a call that is let through.
    #[cold]
    pub(crate) fn grant_probe(&mut self, turn: &mut Turn<'_>, place: u32) -> Grant {
        let slot = self.store.at_mut(place);
        let Some(opening) = slot.cluster.opening.as_mut() else { return Grant::Unenforced };
        self.cluster.probes = self.cluster.probes.wrapping_add(1);
        let serial = self.cluster.probes;
        let probe = opening.probes.claim(turn.now, serial);
        let notice = ClusterNotice::Probe { number: opening.number(), probe };
        self.effects.notices.push((slot.name.clone(), Notice::Cluster(notice)));
        self.alert(turn, place, Urgency::Opening);
        Grant::Probe(serial)
    }

    /// A probe has come to an end: what became of it.
    #[cold]
    pub(crate) fn settle_probe(&mut self, turn: &mut Turn<'_>, place: u32, serial: u32, judged: Classified) -> Fate {
        let slot = self.store.at_mut(place);
        let judged = match judged {
            Classified::Vanished(lineage) => Classified::Counts(Sample::lease_over(lineage)),
            judged => judged,
        };
        let returned =
            slot.cluster.opening.as_mut().and_then(|opening| Some((opening.probes.returned(serial)?, opening)));
        let Some((probe, opening)) = returned else {
            return if matches!(judged, Classified::Counts(_)) { Fate::Dropped } else { Fate::Nowhere };
        };
        let (fate, good, took) = match judged {
            Classified::Counts(sample) if !sample.is_host_fault() => {
                (Fate::Probe(sample), !sample.is_failure(), sample.duration())
            }
            // Whoever answers is there, though this may not be how long its calls take.
            Classified::Answered => (Fate::Answered, true, None),
            Classified::Counts(_) | Classified::Nowhere | Classified::Vanished(_) => return Fate::Nowhere,
        };
        if good {
            opening.probes.succeeded(probe, took);
        } else if let Fate::Probe(sample) = fate
            && opening.blame.excuses(sample.lineage)
        {
            return Fate::Nowhere;
        } else {
            opening.probes.failed(probe);
        }
        let notice = ClusterNotice::Probed { number: opening.number(), probe, good };
        self.effects.notices.push((slot.name.clone(), Notice::Cluster(notice)));
        self.decide_by_probes(turn, place);
        self.alert(turn, place, Urgency::Opening);
        fate
    }

    /// Takes in what a peer knows of the opening a service is in here.
    pub(crate) fn learn(&mut self, turn: &mut Turn<'_>, place: u32, testimony: &Testimony) {
        let Some(stay) = &testimony.digest.stay else { return };
        let opening = self.store.at_mut(place).cluster.opening.as_mut();
        // After closing too: others may still need our successes.
        if let Some(opening) = opening.filter(|opening| opening.number() == stay.number) {
            opening.probes.learn(turn.now, &stay.probes);
            self.decide_by_probes(turn, place);
        }
    }

    /// Closes where enough probes have succeeded, whoever sent them, once Open is over here too.
    fn decide_by_probes(&mut self, turn: &mut Turn<'_>, place: u32) {
        let slot = self.store.at_mut(place);
        let needed = slot.breaker.policy().half_open.verdict.in_a_row();
        let told = self.cluster.peers.of(&slot.name).into_iter().flat_map(|known| known.testimonies());
        let Some(opening) = slot.opening_mut() else { return };
        let stays = told.filter_map(|told| told.testimony.digest.stay.as_ref());
        let number = opening.number();
        let good = opening.probes.pool(stays.filter(|stay| stay.number == number).map(|stay| &stay.probes));
        if good < needed {
            return;
        }
        match slot.breaker.state().refuses_until() {
            Some(until) if turn.now < until => {}
            Some(_) => self.half_open_if_over(turn, place),
            None => self.leave(turn, place, Reason::ProbesSucceeded { probes: good }),
        }
    }

    /// Where the Open of an opening is over, shared probes may go.
    pub(crate) fn half_open_if_over(&mut self, turn: &mut Turn<'_>, place: u32) {
        let slot = self.store.at_mut(place);
        let Some(change) = slot.breaker.probe_together(turn.now) else { return };
        let number = slot.opening().map_or(0, Opening::number);
        self.effects.notices.push((slot.name.clone(), Notice::Cluster(ClusterNotice::HalfOpen { number })));
        self.pass_on(turn, place, Some(change));
        // Others may have probed enough while it was Open here.
        self.decide_by_probes(turn, place);
    }
}

impl Cluster {
    /// Whether it is this host's turn to probe; if not, when it will be, where that can be told.
    pub(crate) fn probe_turn(&self, now: MonoTime, slot: &Service, opening: &Opening) -> Result<(), Option<MonoTime>> {
        if !self.settings.guards.probe_budget {
            return Ok(());
        }
        if self.is_sick() {
            return Err(None);
        }
        // Where Open is over and nobody has asked since, HalfOpen would begin with this call.
        let is_open = slot.breaker.state().refuses_until().is_some();
        let due = if is_open { now } else { opening.probes.due(slot.breaker.since()) };
        if now < due {
            return Err(Some(due));
        }
        let (order, probe) = (opening.order, opening.probes.next());
        let mine = (order.rank(probe, &self.settings.me), &self.settings.me);
        let callers = self.peers.callers(now, &slot.name);
        let ahead = callers.filter(|caller| {
            let before = || (order.rank(probe, caller.host), caller.host) < mine;
            !caller.is_sick() && self.may_probe(*caller, opening) && before()
        });
        let at = due + opening.probes.wait_of(ahead.count());
        if now < at { Err(Some(at)) } else { Ok(()) }
    }

    /// Whether a peer may take the next probe of this opening: it is in it, or its calls fail and it soon will be; and somebody
    /// there wants to call.
    fn may_probe(&self, caller: CallingPeer<'_>, opening: &Opening) -> bool {
        let Some((told, _)) = caller.told.filter(|_| !caller.is_held()) else { return false };
        let Flags { wanted, advisory, .. } = told.digest.flags;
        let number = opening.number();
        let is_there = match &told.digest.stay {
            Some(stay) if stay.is_in() => stay.number == number,
            Some(stay) if stay.number >= number => false,
            Some(_) | None => fails(caller, Cutoff::NONE),
        };
        wanted && !advisory && is_there
    }
}

impl Service {
    /// When time alone does something to a stay.
    pub(crate) fn opening_deadline(&self, now: MonoTime, ends: OpenEnds) -> Option<MonoTime> {
        if self.opening().is_none() {
            return self.told_until();
        }
        let until = self.breaker.state().refuses_until().filter(|until| *until > now);
        (ends == OpenEnds::InTime).then(|| until.unwrap_or_else(|| self.forgotten_at()))
    }

    /// When an opening is forgotten that nobody here asks for any more. Instances come and go.
    fn forgotten_at(&self) -> MonoTime {
        self.last_asked.unwrap_or_default().max(self.breaker.since()) + FORGOTTEN_AFTER
    }

    /// When a closed opening need not be told any more. While its service ramps that is never: somebody may begin to call.
    fn told_until(&self) -> Option<MonoTime> {
        let opening = self.cluster.opening.as_ref()?;
        opening.told_until().filter(|_| self.breaker.ramp().is_none())
    }

    /// Whether somebody has asked for it lately.
    pub(crate) fn is_wanted(&self, now: MonoTime) -> bool {
        self.last_asked.is_some_and(|at| now.since(at).as_secs() < DEMAND_SECONDS)
    }
}
