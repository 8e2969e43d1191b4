//! Coming back together: what hosts that ramp know of each other, and who ramps along though it was in no opening.
//!
//! While a service ramps here its peers are told five times a second what was met; each tells a few others, who do not
//! pass it on, so everybody hears some twenty hosts a second, however many there are. That is a poll, and good enough.
//!
//! A host that has only begun to call a service that most others ramp goes along with them: after a rolling restart in a
//! recovery all would else call at once.

use std::time::Duration;

use crate::core::breaker::Comeback;
use crate::core::breaker::notice::Notice;
use crate::core::digest::{FailureDigest, Stay, Urgency};
use crate::core::name::ServiceName;
use crate::core::policy::Rate;
use crate::core::recovery::ramp::PeerRamp;
use crate::core::services::service::Service;
use crate::core::services::together::Cluster;
use crate::core::services::{Services, Turn};
use crate::core::time::MonoTime;

/// A ramp that most of the others are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SharedRamp {
    pub(crate) number: u64,
    /// The share in the middle of theirs.
    pub(crate) share: Rate,
}

impl Services {
    /// Looks at a ramp, and tells peers of it.
    pub(crate) fn steer(&mut self, turn: &mut Turn<'_>, place: u32) -> Option<Notice> {
        let heard = self.cluster.heard(turn.now, &self.store.at(place).name);
        let notice = self.store.at_mut(place).breaker.steer(turn.now, &heard, turn.rng);
        let slot = self.store.at_mut(place);
        let ramps = slot.breaker.ramp().is_some();
        if ramps && slot.cluster.polled.is_none_or(|at| turn.now.since(at) >= TELL_EVERY) {
            slot.cluster.polled = Some(turn.now);
            self.alert(turn, place, Urgency::Poll);
        }
        notice
    }

    /// Goes along with the others.
    pub(crate) fn ramp_along(&mut self, turn: &mut Turn<'_>, place: u32, along: SharedRamp) {
        let name = self.store.at(place).name.clone();
        let told = self.cluster.testified(turn.now, &name);
        let fastest_us = told.filter_map(|(digest, _)| digest.stay?.probes.fastest_us).min();
        let fastest = fastest_us.map(|took| Duration::from_micros(took.get().into()));
        let back = self.cluster.back(turn.now, self.store.at(place), fastest);
        self.cluster.peers.numbers_mut(&name).leave(along.number);
        let breaker = &mut self.store.at_mut(place).breaker;
        let notice = breaker.follow(turn.now, along.number, back, along.share, turn.rng);
        self.tell(turn, place, notice);
    }
}

impl Cluster {
    /// What is known of a service that comes back here, whose fastest probe took so long.
    pub(crate) fn back(&self, now: MonoTime, slot: &Service, fastest: Option<Duration>) -> Comeback {
        let theirs = self.testified(now, &slot.name).map(|(digest, _)| u64::from(digest.demand));
        let demand = u64::from(slot.breaker.demand.rate(now)) + theirs.sum::<u64>();
        Comeback { usual: fastest.unwrap_or_default(), demand, guards: self.settings.guards }
    }

    /// What peers that ramp have told.
    fn heard(&self, now: MonoTime, name: &ServiceName) -> Vec<PeerRamp> {
        let told = self.testified(now, name).filter_map(|(digest, age)| Some((digest.ramp.as_deref()?, age)));
        told.map(|(word, age)| PeerRamp { seen: word.seen, usual: word.usual, age }).collect()
    }

    /// What peers that count have told last, and how long ago.
    fn testified(&self, now: MonoTime, name: &ServiceName) -> impl Iterator<Item = (&FailureDigest, Duration)> {
        let callers = self.peers.callers(now, name).filter(|caller| self.is_fit(*caller));
        callers.filter_map(|caller| caller.told).map(|(told, age)| (&told.digest, age))
    }
}

/// The ramp that a digest tells of, and the opening it comes from.
pub(crate) fn ramp_of(digest: &FailureDigest) -> Option<(u64, Rate)> {
    let Stay { number, .. } = digest.stay?;
    Some((number, digest.ramp.as_ref()?.share))
}

/// How often peers are told of a ramp at most: with every third look, so five or six times a second.
const TELL_EVERY: Duration = Duration::from_millis(150);

/// Who has called a service for less than this has only begun to.
pub(crate) const NEWCOMER: Duration = Duration::from_secs(10);
