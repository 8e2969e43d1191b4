//! The member list for display: the peers with their addresses and zones, and the health of gossip itself.
//!
//! Peers' evidence about services lives in the registry; nothing here decides anything. Each update from gossip
//! replaces the whole list, so gossip's limit bounds its size.

use breaker_client::wire::{GossipHealth, Member, Presence};

use super::encoding::millis;
use crate::core::digest::{HostView, Liveness};
use crate::core::time::MonoTime;
use crate::mail::MemberView;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct MemberList {
    health: GossipHealth,
    incarnation: u64,
    /// In order of id.
    members: Vec<MemberView>,
    told_at: MonoTime,
}

impl MemberList {
    pub(super) fn new(health: GossipHealth, incarnation: u64) -> Self {
        Self { health, incarnation, members: Vec::new(), told_at: MonoTime::START }
    }

    /// Records gossip's health and this agent's current incarnation.
    pub(super) fn update_health(&mut self, health: GossipHealth, incarnation: u64) {
        (self.health, self.incarnation) = (health, incarnation);
    }

    /// Replaces the list of peers.
    pub(super) fn update(&mut self, now: MonoTime, mut members: Vec<MemberView>) {
        members.sort_by(|a, b| a.node.cmp(&b.node));
        (self.members, self.told_at) = (members, now);
    }

    pub(super) fn health(&self) -> GossipHealth {
        self.health
    }

    /// This agent's current incarnation.
    pub(super) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// All peers, in order of id.
    pub(super) fn members(&self, now: MonoTime) -> impl Iterator<Item = Member> + '_ {
        let since = now.since(self.told_at);
        self.members.iter().map(move |member| Member {
            node: member.node.to_string(),
            zone: member.zone.as_deref().map(str::to_owned),
            address: member.address.to_string(),
            incarnation: member.incarnation,
            presence: match member.liveness {
                Liveness::Live => Presence::Live,
                Liveness::Silent => Presence::Silent,
                Liveness::Left => Presence::Left,
            },
            heard_ms: Some(millis(member.heard + since)),
            digests: member.digests as u64,
        })
    }

    /// All peers, in the form that the core uses.
    pub(super) fn views(&self) -> Vec<HostView> {
        self.members.iter().map(MemberView::host).collect()
    }

    /// The zone of a peer, where known.
    pub(super) fn zone_of(&self, node: &str) -> Option<&str> {
        let place = self.members.binary_search_by(|member| member.node.as_str().cmp(node)).ok()?;
        self.members.get(place)?.zone.as_deref()
    }
}
