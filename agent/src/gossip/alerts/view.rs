//! Whom alerts go to: a part of the live peers, chosen once, from which each fan-out is drawn.
//!
//! A first message to somebody never spoken with takes three travels instead of one, because the two ends have to
//! learn each other's life first. In a cluster of a thousand nobody ever speaks with everybody. So each host keeps to
//! [`VIEW_MAX`] peers, and greets them before it has anything to say. Six drawn from 64 that every host chose for itself
//! spread as well as six drawn from all: what counts is that hosts choose independently. Chosen are those with the
//! lowest hash of our seed and their name (rendezvous hashing), so that one who comes or goes changes the choice by one.
//!
//! Of the six, [`RINGS`] are no roll of dice: the next host on a ring of all, ordered by a hash alike everywhere. Where
//! all six are random each round leaves out one host in 300 that nobody happened to draw, and more as datagrams are
//! lost; with two rings everybody is in the fan-out of two others at least, and 1 in 20,000 is left out.
//!
//! [`LISTENERS`] are the same for every host: the first on one more ring. Where there is too much to tell everybody, they
//! at least hear it all.

use std::net::SocketAddr;

use rand::Rng;
use rand::seq::index;

use crate::core::fnv::Fnv;
use crate::core::name::HostId;
use crate::mail::MemberView;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Neighbour {
    pub(crate) host: HostId,
    pub(crate) incarnation: u64,
    pub(crate) address: SocketAddr,
}

/// The live peers spoken with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    me: HostId,
    seed: u64,
    /// The next on each ring first, and last the listeners that were not chosen otherwise.
    chosen: Vec<Neighbour>,
    /// How many of these are next on a ring.
    next: usize,
    /// How many of these, the first ones, fan-outs are drawn from.
    drawn: usize,
    /// Who hears what cannot be told to all.
    listeners: Vec<Neighbour>,
    /// Live peers, spoken with or not.
    live: usize,
}

impl Neighbour {
    pub(crate) fn of(member: &MemberView) -> Self {
        Self { host: member.node.clone(), incarnation: member.incarnation, address: member.address }
    }

    /// Whether it is that member, in the same life.
    pub(crate) fn is(&self, member: &MemberView) -> bool {
        self.host == member.node && (self.incarnation, self.address) == (member.incarnation, member.address)
    }
}

impl View {
    pub(crate) fn new(me: HostId, seed: u64) -> Self {
        Self { me, seed, chosen: Vec::new(), next: 0, drawn: 0, listeners: Vec::new(), live: 0 }
    }

    /// Chooses anew, of everybody live.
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

    /// Those spoken with.
    pub(crate) fn chosen(&self) -> &[Neighbour] {
        &self.chosen
    }

    /// Those who hear what cannot be told to all, but for ourselves.
    pub(super) fn listeners(&self) -> &[Neighbour] {
        &self.listeners
    }

    /// Live hosts, ourselves included.
    pub(super) fn hosts(&self) -> usize {
        self.live + 1
    }

    /// So many of them, or all: the next on each ring, then others in random order.
    pub(super) fn draw<R: Rng>(&self, most: usize, rng: &mut R) -> Vec<&Neighbour> {
        let (next, others) = self.chosen[..self.drawn].split_at(self.next);
        let drawn = index::sample(rng, others.len(), most.saturating_sub(next.len()).min(others.len()));
        next.iter().take(most).chain(drawn.into_iter().map(|at| &others[at])).collect()
    }

    /// Who comes after us on a ring, or first of all.
    fn next_on<'a>(&self, ring: u64, live: &'a [Neighbour]) -> Option<&'a Neighbour> {
        let at = |host: &HostId| (rank(ring, host), host.clone());
        let here = at(&self.me);
        live.iter().min_by_key(|peer| {
            let there = at(&peer.host);
            (there < here, there)
        })
    }
}

/// A place that nobody chooses.
fn rank(salt: u64, host: &HostId) -> u64 {
    Fnv::of(&salt.to_le_bytes()).with(host.as_str().as_bytes()).mixed()
}

/// Most peers spoken with beside the listeners: ten fan-outs' worth. Fewer would leave some host in a large cluster chosen
/// by hardly anybody (with 64 the unluckiest of 1,000 is chosen by about 40); more would only cost greetings.
pub(crate) const VIEW_MAX: usize = 64;

/// How many of a fan-out are next on a ring. The others must be drawn, or what fails between two neighbours fails each
/// time.
const RINGS: u64 = 2;

/// Three: one may be down, and two must judge before others follow.
pub(crate) const LISTENERS: usize = 3;

/// The ring whose first ones they are.
const LISTENING: u64 = RINGS;

#[cfg(test)]
mod tests;
