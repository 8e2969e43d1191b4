//! Whether this host fails where its peers do not: what it looks at, once a second while own calls fail.
//!
//! A service counts against this host where its calls fail, others call it too, and at most a quarter of these find it failing.
//!
//! Instances of a service count for the service they are of, or one dead instance with a breaker on three levels would
//! be three services. What nobody else calls says nothing: perhaps it is down for all.

use std::collections::BTreeSet;

use crate::core::calls::spans::{Span, aged, span};
use crate::core::cluster::peers::Cutoff;
use crate::core::cluster::sick::{Health, LOOK_EVERY, SERVICES_MIN, Symptoms};
use crate::core::policy::{DEFAULT_ERROR_RATE, Rate};
use crate::core::services::service::Service;
use crate::core::services::together::Cluster;
use crate::core::services::{Services, Turn};
use crate::core::time::MonoTime;

impl Services {
    /// Looks at oneself.
    pub(crate) fn examine(&mut self, turn: &mut Turn<'_>) {
        let symptoms = self.symptoms(turn.now);
        let cluster = &mut self.cluster;
        self.effects.host.extend(cluster.health.look(turn.now, symptoms));
        let go_on = symptoms.alone > 0 || cluster.health != Health::Well;
        cluster.examine_at = go_on.then(|| turn.now + LOOK_EVERY);
    }

    fn symptoms(&self, now: MonoTime) -> Symptoms {
        let ill = self.unwell.iter().filter(|place| {
            let slot = self.store.get(**place).filter(|slot| is_called(now, slot) && fails(now, slot));
            slot.is_some_and(|slot| self.cluster.others_are_well(now, slot))
        });
        let alone: BTreeSet<u32> = ill.map(|place| self.top(*place)).collect();
        if alone.len() < SERVICES_MIN {
            return Symptoms { alone: alone.len(), called: alone.len() };
        }
        let called = self.store.taken().filter(|(_, slot)| is_called(now, slot)).map(|(place, _)| self.top(place));
        Symptoms { alone: alone.len(), called: called.collect::<BTreeSet<u32>>().len() }
    }

    fn top(&self, place: u32) -> u32 {
        self.store.path(place).places().last().copied().unwrap_or(place)
    }
}

impl Cluster {
    /// Whether others call a service, and at most a quarter of them find it failing.
    pub(crate) fn others_are_well(&self, now: MonoTime, slot: &Service) -> bool {
        let callers = || self.peers.callers(now, &slot.name).filter(|caller| self.is_fit(*caller));
        let failing = callers().filter(|caller| {
            let (spans, age) = caller.spans(Cutoff::NONE);
            let seen = aged(&spans, age)[SEEN_IN];
            caller.is_standing(Cutoff::NONE) || caller.stay().is_some() || too_many(slot, seen)
        });
        let (failing, all) = (failing.count(), callers().count());
        all > 0 && failing * 4 <= all
    }
}

/// Whether the service fails here, and is in no opening. On probation after failing, it has shown nothing better yet: a
/// sick host whose own breakers half-open in turn would seem well each time.
fn fails(now: MonoTime, slot: &Service) -> bool {
    let part = &slot.cluster;
    let seen = || part.spans.counted(now)[SEEN_IN];
    let is_failing = || part.standing || seen().failed >= FAILURES_MIN && too_many(slot, seen());
    slot.opening().is_none() && is_failing()
}

fn too_many(slot: &Service, seen: Span) -> bool {
    let threshold: Rate = slot.breaker.policy().conditions.error_rate.unwrap_or(DEFAULT_ERROR_RATE);
    seen.failed > 0 && threshold.is_reached_by(seen.failed.into(), seen.calls.into())
}

fn is_called(now: MonoTime, slot: &Service) -> bool {
    let asked = slot.last_asked.is_some_and(|at| now.since(at) < span(CALLED_IN));
    asked || slot.cluster.spans.counted(now)[CALLED_IN].calls > 0
}

/// The span of 4 s: what is seen now, and yet some calls of a service called once a second.
const SEEN_IN: usize = 4;

/// The span of a minute: a service called in it is one the host calls. One that it no longer calls stays Open for an hour,
/// and would keep it sick for as long.
const CALLED_IN: usize = 6;

/// Fewest own failures by which a service fails here.
const FAILURES_MIN: u32 = 2;
