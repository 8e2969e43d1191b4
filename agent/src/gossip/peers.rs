//! The members of the cluster, their incarnations and their published values.
//!
//! Each turn feeds in chitchat's state and takes out the changes. Only a node's newest incarnation counts: it replaces
//! the previous one and all its values. A node with our own name is not a peer. It is our previous incarnation or, if
//! its number is not below ours, another agent that we must outnumber.
//!
//! A peer is live while its heartbeat advances. The first heartbeat seen proves nothing, because it may be a dead
//! peer's last one, relayed by another.
//!
//! `now` is an argument. Changes are kept as a set of keys instead of a queue, so a slow reader costs nothing.

mod host_list;
mod peer;

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use self::host_list::{HostIndex, HostList};
use self::peer::{Peer, PeerChange, ReadContext};
use super::publisher::is_entry;
use super::wire::digest::is_valid_name;
use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::mail::GossipNews;
use crate::storage::incarnation::INCARNATION_MAX;

/// The cluster without ourselves.
#[derive(Debug)]
pub(super) struct PeerTable {
    me: NodeIdentity,
    interval: Duration,
    peers: HostList<Peer>,
    changed: BTreeSet<(HostId, PeerChange)>,
    outnumbered_by: Option<u64>,
    /// The last address of another agent with our name.
    namesake: Option<SocketAddr>,
    counters: Arc<Counters>,
}

/// One incarnation of a node. A newer one compares greater.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeIdentity {
    pub(super) node: HostId,
    pub(super) incarnation: u64,
    pub(super) address: SocketAddr,
}

/// A node's identity, borrowed from chitchat.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeRef<'a> {
    pub(super) node: &'a Arc<str>,
    pub(super) incarnation: u64,
    pub(super) address: SocketAddr,
}

/// How much of a node's state is known. All fields rise within an incarnation, unless the state is resent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeVersions {
    pub(super) heartbeat: u64,
    /// Version of the newest value.
    pub(super) newest: u64,
    /// Version up to which deleted values were forgotten.
    pub(super) forgotten: u64,
}

/// One value published by a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeValue<'a> {
    pub(super) key: &'a str,
    pub(super) value: &'a str,
    pub(super) version: u64,
}

impl PeerTable {
    pub(super) fn new(me: NodeIdentity, interval: Duration, counters: Arc<Counters>) -> Self {
        let (peers, changed) = Default::default();
        Self { me, interval, peers, changed, outnumbered_by: None, namesake: None, counters }
    }

    /// Forgets all peers when gossip restarts.
    pub(super) fn restart(&mut self, incarnation: u64) {
        self.me.incarnation = incarnation;
        self.outnumbered_by = None;
        for (node, peer) in std::mem::take(&mut self.peers).iter() {
            self.changed.extend(peer.withdrawals().map(|change| (node.clone(), change)));
        }
    }

    /// Reads one node's current state. Call it for every known node, including ourselves.
    pub(super) fn observe<'a, V>(&mut self, who: NodeRef<'_>, progress: NodeVersions, values: V, now: MonoTime)
    where
        V: Iterator<Item = NodeValue<'a>>,
    {
        let counters = Arc::clone(&self.counters);
        let interval = self.interval;
        let Some(peer) = self.present(who, now) else { return };
        // When chitchat resends a whole state, it forgets the heartbeat until the next exchange. Ages are estimated from
        // the heartbeat, so every value would look new.
        if progress.heartbeat == 0 {
            return;
        }
        let before = std::mem::replace(&mut peer.progress, progress);
        // The first heartbeat seen does not count as an advance.
        if before.heartbeat > 0 && progress.heartbeat > before.heartbeat {
            peer.last_contact = Some(now);
        }
        if peer.is_mute(now) {
            // If the peer returns, all its values are read again.
            peer.progress.newest = 0;
        } else if (before.newest, before.forgotten) != (progress.newest, progress.forgotten) {
            let resent = progress.forgotten != before.forgotten || progress.newest < before.newest;
            let known = if resent { 0 } else { before.newest };
            let reading = ReadContext { known, heartbeat: progress.heartbeat, interval, now };
            let changed = peer.read(values, reading, &counters);
            self.changed.extend(changed.into_iter().map(|change| (HostId::from(Arc::clone(who.node)), change)));
        }
    }

    /// Ends a turn: updates liveness and forgets the peers that were not observed.
    pub(super) fn settle(&mut self, now: MonoTime) {
        let silent_after = SILENT_AFTER.max(self.interval * 6);
        let changed = &mut self.changed;
        self.peers.retain(|node, peer| {
            peer.judge(now, silent_after);
            if peer.is_mute(now) || !peer.is_present {
                let gone = std::mem::take(&mut peer.digests).into_keys();
                changed.extend(gone.map(|service| (node.clone(), PeerChange::Digest(service))));
            }
            std::mem::take(&mut peer.is_present)
        });
    }

    /// Updates `members`, which is sorted by id. Returns whether more than the ages changed.
    pub(super) fn show(&self, members: &mut Vec<MemberView>, now: MonoTime) -> bool {
        let is_alike = |(member, (node, peer)): (&mut MemberView, &(HostId, Peer))| {
            member.last_contact = peer.silence(now);
            member.node == *node && peer.matches_view(member)
        };
        let changed = members.len() != self.peers.len() || !members.iter_mut().zip(self.peers.iter()).all(is_alike);
        if changed {
            *members = self.peers.iter().map(|(node, peer)| peer.view(node, now)).collect();
        }
        changed
    }

    /// Returns the first change that the driver has not received.
    pub(super) fn next_change(&mut self, now: MonoTime) -> Option<GossipNews> {
        while let Some((node, change)) = self.changed.first() {
            let news = match (change, self.peers.get(node)) {
                (PeerChange::Host, peer) => peer.and_then(|peer| peer.status_news(node)),
                (PeerChange::Keys, peer) => peer
                    .and_then(|peer| peer.keys.clone())
                    .map(|status| GossipNews::Keys { host: node.clone(), status }),
                (PeerChange::Pings(service), peer) => Some(GossipNews::Pings {
                    host: node.clone(),
                    service: service.clone(),
                    pings: peer.and_then(|peer| peer.pings.get(service).copied()),
                }),
                (PeerChange::Waits, peer) => Some(GossipNews::Waits {
                    host: node.clone(),
                    waits: peer.map(|peer| peer.waits.clone()).unwrap_or_default(),
                }),
                (PeerChange::Proxies, peer) => Some(GossipNews::Proxies {
                    host: node.clone(),
                    proxies: peer.map(|peer| peer.proxies.clone()).unwrap_or_default(),
                }),
                (PeerChange::Claims, peer) => Some(GossipNews::Claims {
                    host: node.clone(),
                    claims: peer.map(|peer| peer.claims.clone()).unwrap_or_default(),
                }),
                (PeerChange::Drill, peer) => {
                    Some(GossipNews::Drill { host: node.clone(), status: peer.and_then(|peer| peer.drill.clone()) })
                }
                (PeerChange::Pool, peer) => peer.and_then(|peer| peer.pool.clone()).map(GossipNews::Pool),
                (PeerChange::Checks, peer) => {
                    Some(GossipNews::Checks { host: node.clone(), marks: peer.map(Peer::checks).unwrap_or_default() })
                }
                (PeerChange::Digest(service), peer) => Some(
                    peer.and_then(|peer| peer.report_news(node, service, now))
                        .unwrap_or_else(|| GossipNews::Withdrawn { host: node.clone(), service: service.clone() }),
                ),
            };
            if news.is_some() {
                return news;
            }
            self.changed.pop_first();
        }
        None
    }

    /// Whether a pending change is urgent: a host that just entered a cluster trip, keys or a drill.
    pub(super) fn has_urgent_change(&self, now: MonoTime) -> bool {
        self.changed.iter().any(|(node, change)| match (change, self.peers.get(node)) {
            (PeerChange::Digest(service), Some(peer)) => {
                let said = peer.digests.get(service).and_then(|newest| newest.pending.as_ref());
                said.is_some_and(|said| is_entry(&said.digest, said.age(now)))
            }
            (PeerChange::Keys | PeerChange::Drill, _) => true,
            _ => false,
        })
    }

    /// Marks the result of [`PeerTable::next_change`] as delivered.
    pub(super) fn mark_delivered(&mut self) {
        let Some((node, change)) = self.changed.pop_first() else { return };
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if let PeerChange::Digest(service) = change {
            drop(peer.digests.get_mut(&service).and_then(|newest| newest.pending.take()));
        }
    }

    /// Addresses of live peers.
    pub(super) fn live(&self) -> impl Iterator<Item = SocketAddr> {
        self.peers.iter().filter(|(_, peer)| peer.liveness == Liveness::Live).map(|(_, peer)| peer.address)
    }

    /// Addresses of the live peers that read abbreviated messages.
    pub(super) fn abbreviating(&self) -> BTreeSet<SocketAddr> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.liveness == Liveness::Live && peer.reads_marks);
        peers.map(|(_, peer)| peer.address).collect()
    }

    /// Returns the live peers whose cluster-wide settings differ from `ours`, with their values.
    pub(super) fn differing_settings(&self, ours: &str) -> Vec<(HostId, Arc<str>)> {
        let live = self.peers.iter().filter(|(_, peer)| peer.liveness == Liveness::Live);
        let theirs = live.filter_map(|(node, peer)| Some((node.clone(), peer.settings.clone()?)));
        theirs.filter(|(_, theirs)| **theirs != *ours).collect()
    }

    /// The incarnation of another agent with our name, if it is not below ours.
    pub(super) fn outnumbered_by(&self) -> Option<u64> {
        self.outnumbered_by
    }

    /// The last address of another agent with our name.
    pub(super) fn namesake(&self) -> Option<SocketAddr> {
        self.namesake
    }

    /// Finds or adds the peer. Returns `None` for our own name, an outdated incarnation, a bad name or a full table.
    fn present(&mut self, who: NodeRef<'_>, now: MonoTime) -> Option<&mut Peer> {
        let index = match self.peers.find(who.node) {
            HostIndex::At(index) => index,
            HostIndex::Missing(_) if **who.node == *self.me.node.as_str() => {
                self.meet_namesake(who);
                return None;
            }
            HostIndex::Missing(index) if self.peers.len() < PEERS_MAX && is_valid_name(who.node) => {
                self.peers.insert(index, HostId::from(Arc::clone(who.node)), Peer::new(who, now));
                index
            }
            HostIndex::Missing(_) => {
                self.counters.gossip_beyond_limits.one();
                return None;
            }
        };
        let (node, peer) = self.peers.visit(index);
        match (peer.incarnation, peer.address).cmp(&(who.incarnation, who.address)) {
            Ordering::Greater => return None,
            Ordering::Equal => {}
            Ordering::Less => {
                let former = std::mem::replace(peer, Peer::new(who, now));
                self.changed.extend(former.withdrawals().map(|change| (node.clone(), change)));
            }
        }
        if !node.shares(who.node) {
            *node = HostId::from(Arc::clone(who.node));
        }
        peer.is_present = true;
        Some(peer)
    }

    /// Handles a node with our name: ourselves, a previous incarnation, or an agent to outnumber.
    fn meet_namesake(&mut self, who: NodeRef<'_>) {
        let is_me = (who.incarnation, who.address) == (self.me.incarnation, self.me.address);
        if !is_me && (self.me.incarnation..=INCARNATION_MAX).contains(&who.incarnation) {
            self.outnumbered_by = self.outnumbered_by.max(Some(who.incarnation));
            self.namesake = Some(who.address).filter(|at| *at != self.me.address).or(self.namesake);
        }
    }
}

/// How long a silent peer stays live: longer than a harmless pause. With slow gossip it is six intervals.
pub(super) const SILENT_AFTER: Duration = Duration::from_secs(3);

/// Most peers kept: twice the pool the state plane is made for.
pub(super) const PEERS_MAX: usize = 1_024;

#[cfg(test)]
mod tests;
