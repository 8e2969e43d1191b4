//! The partial view: a stable subset of the live peers, from which each fan-out is drawn.
//!
//! The first message to a peer takes three trips instead of one, because both ends must learn each other's boot id. In
//! a cluster of a thousand, most pairs never meet. So each host keeps to [`VIEW_MAX`] peers and greets them in advance.
//! Drawing six of 64 spreads news as well as drawing six of all, as long as hosts choose independently. The view holds
//! the peers with the lowest hash of our seed and their name (rendezvous hashing), so a join or leave changes one
//! entry.
//!
//! [`RINGS`] of the six are fixed: our successors on hash rings that all hosts agree on. With six random targets, each
//! round misses one host in 300, and more under loss. With two rings, every host is a target of at least two others,
//! and 1 in 20,000 is missed.
//!
//! The [`LISTENERS`] are the first hosts on a further ring, and so the same for every host. They still receive all
//! alerts when there are too many to broadcast.

use std::net::SocketAddr;

use rand::Rng;
use rand::seq::index;

use crate::core::fnv::Fnv;
use crate::core::members::MemberView;
use crate::core::name::HostId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Neighbour {
    pub(crate) host: HostId,
    pub(crate) incarnation: u64,
    pub(crate) address: SocketAddr,
}

/// The live peers that alerts may go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    me: HostId,
    seed: u64,
    /// Ring successors first; listeners that were not chosen otherwise come last.
    chosen: Vec<Neighbour>,
    /// The number of ring successors in `chosen`.
    next: usize,
    /// The length of the prefix of `chosen` that fan-outs are drawn from.
    drawn: usize,
    listeners: Vec<Neighbour>,
    /// The number of live peers, chosen or not.
    live: usize,
}

impl Neighbour {
    pub(crate) fn of(member: &MemberView) -> Self {
        Self { host: member.node.clone(), incarnation: member.incarnation, address: member.address }
    }

    /// Whether this is the same member, incarnation and address.
    pub(crate) fn is(&self, member: &MemberView) -> bool {
        self.host == member.node && (self.incarnation, self.address) == (member.incarnation, member.address)
    }
}

impl View {
    pub(crate) fn new(me: HostId, seed: u64) -> Self {
        Self { me, seed, chosen: Vec::new(), next: 0, drawn: 0, listeners: Vec::new(), live: 0 }
    }

    /// Rebuilds the view from all live peers.
    pub(crate) fn choose(&mut self, live: &[Neighbour]) {
        self.live = live.len();
        self.chosen = (0..RINGS).filter_map(|ring| self.next_on(ring, live)).cloned().collect();
        self.chosen.dedup();
        self.next = self.chosen.len();
        let mut others: Vec<_> = live.iter().filter(|peer| !self.chosen.contains(peer)).collect();
        others.sort_by_cached_key(|peer| (rank(self.seed, &peer.host), peer.host.clone()));
        self.chosen.extend(others.into_iter().take(VIEW_MAX - self.next).cloned());
        self.drawn = self.chosen.len();
        let mut ring: Vec<_> = live.iter().map(|peer| (&peer.host, Some(peer))).chain([(&self.me, None)]).collect();
        ring.sort_by_cached_key(|(host, _)| (rank(LISTENING, host), (*host).clone()));
        self.listeners = ring.into_iter().take(LISTENERS).filter_map(|(_, peer)| peer).cloned().collect();
        let unmet: Vec<_> = self.listeners.iter().filter(|peer| !self.chosen.contains(peer)).cloned().collect();
        self.chosen.extend(unmet);
    }

    pub(crate) fn chosen(&self) -> &[Neighbour] {
        &self.chosen
    }

    /// The listeners, excluding this host.
    pub(super) fn listeners(&self) -> &[Neighbour] {
        &self.listeners
    }

    /// Live hosts, ourselves included.
    pub(super) fn hosts(&self) -> usize {
        self.live + 1
    }

    /// Returns up to `most` peers: the ring successors, then others in random order.
    pub(super) fn draw<R: Rng>(&self, most: usize, rng: &mut R) -> Vec<&Neighbour> {
        let (next, others) = self.chosen[..self.drawn].split_at(self.next);
        let drawn = index::sample(rng, others.len(), most.saturating_sub(next.len()).min(others.len()));
        next.iter().take(most).chain(drawn.into_iter().map(|at| &others[at])).collect()
    }

    /// Returns our successor on a ring.
    fn next_on<'a>(&self, ring: u64, live: &'a [Neighbour]) -> Option<&'a Neighbour> {
        let at = |host: &HostId| (rank(ring, host), host.clone());
        let here = at(&self.me);
        live.iter().min_by_key(|peer| {
            let there = at(&peer.host);
            (there < here, there)
        })
    }
}

/// A host's pseudo-random position on a ring.
fn rank(salt: u64, host: &HostId) -> u64 {
    Fnv::of(&salt.to_le_bytes()).with(host.as_str().as_bytes()).mixed()
}

/// Most peers in the view, besides the listeners: ten fan-outs' worth. With fewer, some host of a large cluster would
/// be in hardly any view (with 64, the unluckiest of 1,000 is in about 40). More would only cost greetings.
pub(crate) const VIEW_MAX: usize = 64;

/// Ring successors in a fan-out. The rest must be random, or a broken link between neighbours would lose every alert.
const RINGS: u64 = 2;

/// Three: one may be down, and two must judge before others follow.
pub(crate) const LISTENERS: usize = 3;

/// The ring that selects the listeners.
const LISTENING: u64 = RINGS;

#[cfg(test)]
mod tests;
