//! Contacts peers that chitchat does not know, and updates the notices about unreachable ones.
//!
//! Chitchat contacts its own peers and the literal seeds. This file covers named seeds and lost peers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::life::Life;
use super::notices::Around;
use super::seeds::Seed;
use super::{Gossip, TOLD_AT_ONCE};
use crate::core::time::MonoTime;

impl Gossip {
    /// Contacts the next named seed that is not a live peer. Chitchat does the same for literal seeds.
    pub(super) fn greet_seed(&mut self, life: &Life) {
        let seeds = life.named_seeds();
        let mut strangers: Vec<SocketAddr> = seeds.into_iter().flat_map(|seed| seed.addresses).collect();
        strangers.retain(|seed| *seed != self.setup.advertise && self.peers.live().all(|peer| peer != *seed));
        self.greeted = self.greeted.wrapping_add(1);
        if let Some(seed) = self.greeted.checked_rem(strangers.len()).and_then(|turn| strangers.get(turn)) {
            life.gossip_with(*seed);
        }
    }

    /// Tries one lost peer and updates the notices, once a second.
    pub(super) fn seek(&mut self, life: &Life, now: MonoTime) {
        match self.sought {
            // A new incarnation knows no peers and must not depend on a seed being up.
            None => self.former.latest().take(TOLD_AT_ONCE).for_each(|peer| life.gossip_with(peer)),
            Some(at) if now.since(at) < SEEK_EVERY => return,
            Some(_) => {}
        }
        self.sought = Some(now);
        self.former.note(&self.members, now);
        if let Some(peer) = self.former.next(&self.members) {
            life.gossip_with(peer);
        }
        self.setup.notices.update(self.around(life, now).notices(), now);
    }

    fn around(&self, life: &Life, now: MonoTime) -> Around<'_> {
        let live: Vec<SocketAddr> = self.peers.live().collect();
        let settings = Arc::clone(&self.published.borrow().settings);
        let here = self.setup.advertise;
        let mut seeds = self.seeds.with(&life.named_seeds());
        seeds.retain(|seed| !seed.is_only(here));
        let addresses = seeds.iter().flat_map(|seed: &Seed| &seed.addresses).copied();
        Around {
            node: &self.setup.node,
            here,
            cluster: &self.setup.cluster,
            has_begun: now.since(MonoTime::START) >= BEGINNING.max(self.interval * 20),
            answered: addresses.filter(|at| self.transport.knows(*at) || live.contains(at)).collect(),
            seeds,
            missing: self.former.all_missing(now),
            live,
            refused: self.transport.refused_lately(),
            settings: Arc::clone(&settings),
            // The driver has not published our settings yet.
            set_otherwise: if settings.is_empty() { Vec::new() } else { self.peers.set_otherwise(&settings) },
            namesake: self.peers.namesake().filter(|_| self.restarts.is_clashing(now)),
        }
    }
}

/// How often a lost peer is tried and the notices are updated. This is the whole cost of a lasting partition, because
/// chitchat does not try peers that it has forgotten.
const SEEK_EVERY: Duration = Duration::from_secs(1);

/// Time after startup during which silent seeds are not reported, because hosts start one after another.
const BEGINNING: Duration = Duration::from_secs(10);
