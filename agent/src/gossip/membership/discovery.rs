//! Contacts peers that chitchat does not know, and updates the notices about unreachable ones.
//!
//! Chitchat contacts its own peers and the literal seeds. This file covers named seeds, and lost and saved peers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::chitchat_node::ChitchatNode;
use super::notices::Connectivity;
use super::seeds::Seed;
use crate::core::digest::Liveness;
use crate::core::time::MonoTime;
use crate::gossip::{Gossip, URGENT_FAN_OUT};
use crate::notices::Source;
use crate::storage::peers::{SAVED_PEERS_MAX, SavedPeers};

impl Gossip {
    /// Contacts the next named seed that is not a live peer. Chitchat does the same for literal seeds.
    pub(crate) fn greet_seed(&mut self, chitchat: &ChitchatNode) {
        let seeds = chitchat.named_seeds();
        let mut strangers: Vec<SocketAddr> = seeds.into_iter().flat_map(|seed| seed.addresses).collect();
        strangers.retain(|seed| *seed != self.setup.advertise && self.peers.live().all(|peer| peer != *seed));
        self.greeted = self.greeted.wrapping_add(1);
        if let Some(seed) = self.greeted.checked_rem(strangers.len()).and_then(|turn| strangers.get(turn)) {
            chitchat.gossip_with(*seed);
        }
    }

    /// Tries lost and saved peers and updates the notices, once a second.
    pub(crate) fn seek(&mut self, chitchat: &ChitchatNode, now: MonoTime) {
        match self.sought {
            // A new incarnation knows no peers and must not depend on a seed being up.
            None => self.lost_peers.latest().take(URGENT_FAN_OUT).for_each(|peer| chitchat.gossip_with(peer)),
            Some(at) if now.since(at) < SEEK_EVERY => return,
            Some(_) => {}
        }
        self.sought = Some(now);
        chitchat.update_live_peers(self.peers.live().collect());
        self.lost_peers.note(&self.members, now);
        let lost = (0..self.lost_peers.per_round(&self.members)).filter_map(|_| self.lost_peers.next(&self.members));
        lost.chain(self.rejoin.next(&self.members, now)).for_each(|peer| chitchat.gossip_with(peer));
        self.save_peers();
        let before = std::mem::replace(&mut self.exchanges, chitchat.exchanges());
        let has_peers = self.members.iter().any(|member| member.liveness != Liveness::Left);
        self.unanswered_rounds = if has_peers && before == self.exchanges {
            self.unanswered_rounds.saturating_add(self.peers.live().next().is_some().into())
        } else {
            0
        };
        let connectivity = self.connectivity(chitchat, now);
        let is_full = connectivity.excluded > 0;
        self.setup.notices.update(Source::Gossip, connectivity.notices(), now);
        self.setup.counters.gossip_size_alarms.add(u64::from(is_full && !self.is_full));
        self.is_full = is_full;
    }

    /// Updates the saved peers, preferring those that most probably run.
    pub(crate) fn save_peers(&self) {
        let listed = self.members.iter().map(|member| member.address);
        let mut addresses = BTreeSet::new();
        for address in self.peers.live().chain(self.lost_peers.latest()).chain(listed).chain(self.rejoin.pending()) {
            if addresses.len() < SAVED_PEERS_MAX && address != self.setup.advertise {
                addresses.insert(address);
            }
        }
        let seeds = self.setup.seeds.iter().cloned().collect();
        let peers = SavedPeers { cluster: self.setup.cluster.clone(), seeds, addresses };
        // An agent that has found nobody knows no better than the file.
        if !self.members.is_empty() {
            self.setup.saved_peers.send_if_modified(|saved| std::mem::replace(saved, peers) != *saved);
        }
    }

    fn connectivity(&self, chitchat: &ChitchatNode, now: MonoTime) -> Connectivity<'_> {
        let live: Vec<SocketAddr> = self.peers.live().collect();
        let settings = Arc::clone(&self.published.borrow().settings);
        let here = self.setup.advertise;
        let mut seeds = self.seeds.with(&chitchat.named_seeds());
        seeds.retain(|seed| !seed.is_only(here));
        let addresses = seeds.iter().flat_map(|seed: &Seed| &seed.addresses).copied();
        Connectivity {
            node: &self.setup.node,
            here,
            cluster: &self.setup.cluster,
            has_begun: now.since(MonoTime::START) >= STARTUP_GRACE.max(self.interval * 20),
            answered: addresses.filter(|at| self.transport.knows(*at) || live.contains(at)).collect(),
            seeds,
            missing: self.lost_peers.all_missing(now),
            is_unanswered: SEEK_EVERY * self.unanswered_rounds >= UNANSWERED_AFTER.max(self.interval * 20),
            live,
            refused: self.transport.refused_lately(),
            settings: Arc::clone(&settings),
            // The driver has not published our settings yet.
            differing_settings: if settings.is_empty() { Vec::new() } else { self.peers.differing_settings(&settings) },
            namesake: self.peers.namesake().filter(|_| self.restarts.is_clashing(now)),
            excluded: chitchat.excluded(now),
        }
    }
}

/// How often a lost peer is tried and the notices are updated. This is the whole cost of a lasting partition, because
/// chitchat does not try peers that it has forgotten.
const SEEK_EVERY: Duration = Duration::from_secs(1);

/// Time after startup during which silent seeds are not reported, because hosts start one after another.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// How long all exchanges must fail before that is reported. It covers about sixty, which random loss does not explain.
const UNANSWERED_AFTER: Duration = Duration::from_secs(10);
