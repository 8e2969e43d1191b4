//! The cluster's judgement on a service: who is in which opening, what was seen, and what follows here.
//!
//! A judgement is a pure function of what is known now ([`Cluster::decide`]); carrying it out is apart from it. There are
//! three ways into an opening: starting one, joining one that a peer is in, both by one's own judgement; and adopting the
//! one that enough of the others are in. None is taken by a host that an operator decides for, or whose own calls go well,
//! and none back into a number that was left. But for one: a host whose opening was closed by hand in the middle of an outage
//! goes back to the others as soon as a call fails.
//!
//! **Invariant:** a host moves to higher numbers only, and leaves the last one only by closing it.

mod crowd;

use crate::core::breaker::notice::{ClusterNotice, Notice, WayIn};
use crate::core::breaker::state::StateKind;
use crate::core::digest::Urgency;
use crate::core::judgement::Judgement;
use crate::core::reason::Reason;
use crate::core::recovery::probe_order::ProbeOrder;
use crate::core::services::opening::{Entering, Opening};
use crate::core::services::service::Service;
use crate::core::services::settings::Authority;
use crate::core::services::together::Cluster;
use crate::core::services::together::ramps::SharedRamp;
use crate::core::services::{Services, Turn};
use crate::core::time::MonoTime;
use crowd::Callers;
pub(crate) use crowd::fails;

/// What follows from a judgement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Decision {
    /// An opening is entered.
    Enter(Entering),
    /// The own breaker trips, by the word of peers.
    Trip(Reason),
    /// Most of the others ramp, and this host has only begun to call.
    Ramp(SharedRamp),
}

impl Services {
    /// Judges a service, and does what follows.
    pub(crate) fn consider(&mut self, turn: &mut Turn<'_>, place: u32) {
        let (cluster, slot) = (&self.cluster, self.store.at(place));
        // Nobody else speaks of it: one voice decides nothing.
        if cluster.peers.of(&slot.name).is_none() && cluster.settings.guards.quorum {
            return;
        }
        let crowd = cluster.look(turn.now, &slot.name, Some((slot, self.store.seen(turn.now, slot))));
        let (decision, may_change) = (cluster.decide(turn.now, (place, slot), &crowd), crowd.may_change());
        if may_change {
            self.cluster.judge_soon(turn.now, place);
        }
        match decision {
            None => {}
            Some(Decision::Trip(reason)) => {
                let notice = self.store.at_mut(place).breaker.trip_for(turn.now, reason, turn.rng);
                self.tell(turn, place, notice);
            }
            Some(Decision::Ramp(along)) => self.ramp_along(turn, place, along),
            Some(Decision::Enter(entering)) => self.enter(turn, place, entering),
        }
    }

    /// Judges all that time alone may have changed, the deepest first.
    pub(crate) fn judge_watched(&mut self, turn: &mut Turn<'_>) {
        self.cluster.judge_at = None;
        let watched = std::mem::take(&mut self.cluster.watched);
        let mut places: Vec<u32> = watched.into_iter().filter(|place| self.store.get(*place).is_some()).collect();
        places.sort_by_key(|place| std::cmp::Reverse(self.store.path(*place).places().len()));
        for place in places {
            self.consider(turn, place);
        }
    }

    fn enter(&mut self, turn: &mut Turn<'_>, place: u32, entering: Entering) {
        let (now, cluster) = (turn.now, &mut self.cluster);
        let slot = self.store.at_mut(place);
        let (name, number) = (slot.name.clone(), entering.number);
        let mut opening = Opening::enter(now, entering, ProbeOrder::of(cluster.settings.seed, &name, number));
        for told in cluster.peers.of(&name).into_iter().flat_map(|known| known.testimonies()) {
            if let Some(stay) = told.testimony.digest.stay.as_ref().filter(|stay| stay.number == number) {
                opening.probes.learn(now, &stay.probes);
            }
        }
        let numbers = cluster.peers.numbers_mut(&name);
        numbers.hear(number);
        let before = slot.opening().map(Opening::number);
        before.into_iter().for_each(|left| numbers.leave(left));
        slot.users.closed(now);
        slot.cluster.opening = Some(Box::new(opening));
        let lasts = (entering.been, cluster.settings.recovery_timeout);
        let notice = slot.breaker.join(now, entering.reason(), lasts);
        let Entering { how, on_hearsay, judged, .. } = entering;
        let entered = ClusterNotice::Entered { number, from: before, how, on_hearsay, judged };
        self.effects.notices.push((name, Notice::Cluster(entered)));
        self.pass_on(turn, place, notice);
        if how != WayIn::Adopted {
            self.alert(turn, place, Urgency::Opening);
        }
    }

    /// Leaves the opening a service is in, because it is back.
    pub(crate) fn leave(&mut self, turn: &mut Turn<'_>, place: u32, reason: Reason) {
        let slot = self.store.at_mut(place);
        let Some(opening) = slot.opening_mut() else { return };
        let (number, fastest) = (opening.number(), opening.probes.fastest());
        opening.close(turn.now);
        slot.cluster.forget();
        self.cluster.peers.numbers_mut(&slot.name).close(turn.now, number);
        let left = ClusterNotice::Left { number, reason: reason.clone() };
        self.effects.notices.push((slot.name.clone(), Notice::Cluster(left)));
        let back = self.cluster.back(turn.now, slot, fastest);
        let notice = slot.breaker.come_back(turn.now, reason, back, turn.rng);
        self.pass_on(turn, place, notice);
    }

    /// An operator has closed a service, which is no word for others.
    pub(crate) fn leave_by_hand(&mut self, turn: &mut Turn<'_>, place: u32, reason: Reason) {
        let slot = self.store.at_mut(place);
        slot.cluster.forget();
        self.cluster.peers.close_by_hand(turn.now, &slot.name);
        if let Some(opening) = slot.cluster.opening.take_if(|opening| !opening.is_closed()) {
            let left = ClusterNotice::Left { number: opening.number(), reason };
            self.effects.notices.push((slot.name.clone(), Notice::Cluster(left)));
        }
        self.store.touch(place);
    }
}

impl Cluster {
    /// What follows from all that is known of a service now.
    fn decide(&self, now: MonoTime, (place, slot): (u32, &Service), crowd: &Callers<'_>) -> Option<Decision> {
        let enter = |(number, how), judged| Some(Decision::Enter(crowd.entering(number, how, judged)));
        let advisory = self.settings.authority == Authority::Advisory;
        if advisory || slot.breaker.state().hold().is_some() {
            return None;
        }
        if slot.opening().is_some() {
            return enter((crowd.to_adopt()?, WayIn::Adopted), crowd.judged());
        }
        let may_follow =
            slot.breaker.state().kind() == StateKind::Closed && self.settings.authority == Authority::Authoritative;
        if let Some(along) = may_follow.then(|| crowd.to_ramp_along(now, slot)).flatten() {
            return Some(Decision::Ramp(along));
        }
        // Two broken hosts may be all the callers it knows of, among many that fare well and do not say that they call.
        if self.may_be_unknown(place) && !crowd.fails_here() {
            return None;
        }
        let adopted = crowd.to_adopt();
        if !crowd.may_trip() && adopted.is_none() {
            return None;
        }
        let judged = crowd.judged();
        if judged.first_hand_good {
            return None;
        }
        match self.settings.authority {
            Authority::Accelerate if judged.trips => trip_sooner(crowd, &judged),
            Authority::Accelerate | Authority::Advisory => None,
            Authority::Authoritative if judged.trips => enter(crowd.to_enter(), judged),
            Authority::Authoritative => {
                let number = adopted?;
                // What others judged is not believed against own calls that have gone well since.
                let judged = Some(crowd.judged_since(number, &judged)).filter(|judged| !judged.first_hand_good)?;
                enter((number, WayIn::Adopted), judged)
            }
        }
    }
}

/// Where peers only lower the own threshold, own calls must fail too: two of them, at the rate.
fn trip_sooner(crowd: &Callers<'_>, judged: &Judgement) -> Option<Decision> {
    let own = crowd.own_calls(judged.span);
    let fails = crowd.bar.threshold.is_reached_by(own.failed.into(), own.calls.into());
    if own.failed < OWN_FAILURES_MIN || !fails {
        return None;
    }
    let Judgement { failing_hosts, callers, .. } = *judged;
    Some(Decision::Trip(Reason::ClusterHastened { failed: own.failed, calls: own.calls, failing_hosts, callers }))
}

/// One failed call is no trend, whoever says so.
const OWN_FAILURES_MIN: u32 = 2;
