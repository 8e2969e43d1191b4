//! The last addresses of lost peers, so that a cluster heals even after a long partition.
//!
//! Chitchat retries dead peers for ten minutes, and after that only seeds. If the seeds are gone too, a longer
//! partition would never heal. So the peers that chitchat has forgotten are tried from here in turn, at 80 bytes
//! each. A peer is forgotten when it says goodbye, when another host takes its address, or after a week.
//!
//! This module does no I/O: `now` is an argument.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::core::time::MonoTime;

/// The last known address of each peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostPeers {
    peers: BTreeMap<HostId, LastContact>,
    /// The peer tried last.
    tried: Option<HostId>,
    /// Since when no peer has been live.
    alone: Option<MonoTime>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct LastContact {
    address: SocketAddr,
    last_contact: MonoTime,
}

/// Peers that are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) peers: usize,
    /// How long ago the last of them was heard.
    pub(crate) since: Duration,
}

impl LostPeers {
    /// Updates the addresses from the current member list.
    pub(crate) fn note(&mut self, members: &[MemberView], now: MonoTime) {
        let is_alone = members.iter().all(|member| member.liveness != Liveness::Live);
        self.alone = is_alone.then(|| self.alone.unwrap_or(now));
        for member in members {
            match member.liveness {
                Liveness::Live => {
                    self.peers.insert(member.node.clone(), LastContact { address: member.address, last_contact: now });
                }
                Liveness::Left => {
                    self.peers.remove(&member.node);
                }
                Liveness::Silent => {}
            }
        }
        let in_use: BTreeSet<_> =
            members.iter().filter(|member| member.is_live()).map(|member| member.address).collect();
        let is_reused = |last: &LastContact| last.last_contact < now && in_use.contains(&last.address);
        self.peers.retain(|_, last| now.since(last.last_contact) < KEPT_FOR && !is_reused(last));
        while self.peers.len() > LOST_PEERS_MAX {
            let oldest = self.peers.iter().min_by_key(|(_, last)| last.last_contact).map(|(node, _)| node.clone());
            oldest.and_then(|node| self.peers.remove(&node));
        }
    }

    /// How many peers to try at once, so that hosts that were killed do not delay the search for the others.
    pub(crate) fn per_round(&self, members: &[MemberView]) -> usize {
        self.peers.keys().filter(|node| MemberView::find(members, node).is_none()).count().div_ceil(ROUNDS_MAX)
    }

    /// Returns the next peer to try among those that are not in `members`.
    pub(crate) fn next(&mut self, members: &[MemberView]) -> Option<SocketAddr> {
        let last = self.tried.as_ref();
        let is_known = |node: &HostId| members.binary_search_by(|member| member.node.cmp(node)).is_ok();
        let missing = || self.peers.iter().filter(|(node, _)| !is_known(node));
        let (node, peer) =
            missing().find(|(node, _)| last.is_none_or(|last| *node > last)).or_else(|| missing().next())?;
        let (node, address) = (node.clone(), peer.address);
        self.tried = Some(node);
        Some(address)
    }

    /// Returns all addresses, the most recently heard first.
    pub(crate) fn latest(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        let mut peers: Vec<&LastContact> = self.peers.values().collect();
        peers.sort_by_key(|last| std::cmp::Reverse(last.last_contact));
        peers.into_iter().map(|last| last.address).collect::<Vec<_>>().into_iter()
    }

    /// Returns a summary of the missing peers once none has been live for [`MISSED_AFTER`].
    pub(crate) fn all_missing(&self, now: MonoTime) -> Option<Missing> {
        self.alone.filter(|since| now.since(*since) >= MISSED_AFTER)?;
        let since = self.peers.values().map(|last| now.since(last.last_contact)).min()?;
        Some(Missing { peers: self.peers.len(), since })
    }
}

/// Most peers kept: a whole pool.
pub(crate) const LOST_PEERS_MAX: usize = 512;

/// Most rounds between two attempts at one peer. A full table then costs 320 bytes a round.
const ROUNDS_MAX: usize = 128;

/// How long a running agent must be alone before it reports so. Restarting hosts are back by then.
const MISSED_AFTER: Duration = Duration::from_secs(15);

/// How long a silent peer is kept: longer than a partition that lasts a weekend.
pub(crate) const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::from_millis(seconds * 1_000)
    }

    fn address(number: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], u16::try_from(number).unwrap()))
    }

    fn member(number: usize, liveness: Liveness) -> MemberView {
        MemberView {
            node: HostId::new(&format!("n{number:04}")),
            zone: None,
            address: address(number),
            incarnation: 1,
            liveness,
            last_contact: Duration::ZERO,
            digests: 0,
            agent: Default::default(),
        }
    }

    fn live(numbers: impl IntoIterator<Item = usize>) -> Vec<MemberView> {
        numbers.into_iter().map(|number| member(number, Liveness::Live)).collect()
    }

    #[test]
    fn the_missing_are_tried_in_turn() {
        let mut lost = LostPeers::default();
        lost.note(&live(1..=4), at(0));
        assert_eq!(lost.next(&live(1..=4)), None, "nobody is missing");
        let known = live([2]);
        let tried: Vec<_> = (0..5).map(|_| lost.next(&known)).collect();
        assert_eq!(tried, [1, 3, 4, 1, 3].map(|number| Some(address(number))));
    }

    #[test]
    fn departed_peers_and_those_silent_for_a_week_are_not_retried() {
        let mut lost = LostPeers::default();
        lost.note(&live(1..=3), at(0));
        lost.note(&[member(1, Liveness::Left), member(2, Liveness::Silent), member(3, Liveness::Live)], at(9));
        assert_eq!(lost.latest().collect::<Vec<_>>(), [address(3), address(2)]);
        lost.note(&[], MonoTime::START + KEPT_FOR);
        assert_eq!(lost.latest().collect::<Vec<_>>(), [address(3)]);
        lost.note(&[], at(9) + KEPT_FOR);
        assert_eq!(lost.next(&[]), None);
    }

    #[test]
    fn all_are_missing_once_an_agent_that_runs_has_heard_nobody_for_a_while() {
        let mut lost = LostPeers::default();
        lost.note(&[], at(0));
        assert_eq!(lost.all_missing(at(99)), None, "nobody was ever there");
        lost.note(&live(1..=2), at(100));
        // It was stopped meanwhile.
        lost.note(&[], at(500));
        assert_eq!(lost.all_missing(at(514)), None);
        assert_eq!(lost.all_missing(at(515)), Some(Missing { peers: 2, since: Duration::from_secs(415) }));
        lost.note(&live([1]), at(516));
        assert_eq!(lost.all_missing(at(999)), None);
    }

    #[test]
    fn a_peer_that_comes_back_elsewhere_is_sought_where_it_was_last() {
        let mut lost = LostPeers::default();
        lost.note(&live([1]), at(0));
        lost.note(&[MemberView { address: address(9), ..member(1, Liveness::Live) }], at(1));
        assert_eq!(lost.latest().collect::<Vec<_>>(), [address(9)]);
    }

    #[test]
    fn as_many_are_kept_as_stated_and_the_longest_unheard_makes_room() {
        let mut lost = LostPeers::default();
        lost.note(&live([0]), at(0));
        lost.note(&live(1..LOST_PEERS_MAX), at(1));
        assert_eq!(lost.peers.len(), LOST_PEERS_MAX);
        lost.note(&live([LOST_PEERS_MAX]), at(2));
        assert_eq!(lost.peers.len(), LOST_PEERS_MAX);
        assert!(lost.latest().all(|peer| peer != address(0)));
    }
}
