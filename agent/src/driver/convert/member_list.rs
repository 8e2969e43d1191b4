//! The member list: the peers with their addresses, zones and agents, and the health of gossip itself.
//!
//! Peers' evidence about services lives in the registry; nothing here decides anything. Each update from gossip
//! replaces the whole list, so gossip's limit bounds its size.

use std::time::Duration;

use breaker_client::views::LastContact;
use breaker_client::wire::{GossipHealth, Member, Presence, Reason};

use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::members::missing::MissingHosts;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::encoding::millis;
use crate::notices::notice;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MemberList {
    health: GossipHealth,
    incarnation: u64,
    /// In order of id.
    members: Vec<MemberView>,
    missing: MissingHosts,
    updated_at: MonoTime,
}

impl MemberList {
    pub(crate) fn new(health: GossipHealth, incarnation: u64) -> Self {
        Self { health, incarnation, members: Vec::new(), missing: MissingHosts::default(), updated_at: MonoTime::START }
    }

    /// Records gossip's health and this agent's current incarnation.
    pub(crate) fn update_health(&mut self, health: GossipHealth, incarnation: u64) {
        (self.health, self.incarnation) = (health, incarnation);
    }

    /// Replaces the list of peers, and returns the previous one.
    pub(crate) fn update(&mut self, now: MonoTime, mut members: Vec<MemberView>) -> Vec<MemberView> {
        members.sort_by(|a, b| a.node.cmp(&b.node));
        self.missing.update(now, &self.members, &members);
        self.updated_at = now;
        std::mem::replace(&mut self.members, members)
    }

    pub(crate) fn missing(&self) -> &MissingHosts {
        &self.missing
    }

    /// The notice about missing hosts that the list does not show.
    pub(crate) fn notice(&self, now: MonoTime) -> Option<Reason> {
        let forgotten = self.missing.forgotten(now, &self.members).map(|member| &member.node);
        let names: Vec<_> = forgotten.filter(|node| self.missing.is_lasting(now, node)).map(HostId::as_str).collect();
        let hosts = match names.len() {
            0 => format!("hosts known to {}", self.missing.reporter(now)?),
            1..=NAMED_MAX => names.join(", "),
            all => format!("{} and {} more", names[..NAMED_MAX].join(", "), all - NAMED_MAX),
        };
        let text = format!(
            "{hosts} vanished without a clean stop or a replacement: if still running, they are partitioned and get no \
             overrides from here"
        );
        Some(notice("hosts_missing", text))
    }

    pub(crate) fn health(&self) -> GossipHealth {
        self.health
    }

    /// This agent's current incarnation.
    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// All peers, in order of id.
    pub(crate) fn members(&self, now: MonoTime) -> impl Iterator<Item = Member> + '_ {
        let since = now.since(self.updated_at);
        let has_room = self.members.len() <= FULL_NAMES_MAX;
        self.members.iter().map(move |member| Member {
            node: full_name(member).filter(|_| has_room).unwrap_or(member.node.as_str()).to_owned(),
            zone: member.zone.as_deref().map(str::to_owned),
            address: member.address.to_string(),
            incarnation: member.incarnation,
            presence: match member.liveness {
                Liveness::Live => Presence::Live,
                Liveness::Silent => Presence::Silent,
                Liveness::Left => Presence::Left,
            },
            heard_ms: Some(millis(member.last_contact + since)),
            digests: member.digests as u64,
        })
    }

    /// All peers as gossip knows them, in order of id.
    pub(crate) fn peers(&self) -> &[MemberView] {
        &self.members
    }

    /// The peers that a complete view covers: all that have not left, even if gossip has forgotten them.
    pub(crate) fn expected(&self, now: MonoTime) -> impl Iterator<Item = &MemberView> {
        let listed = self.members.iter().filter(|member| member.liveness != Liveness::Left);
        listed.chain(self.missing.forgotten(now, &self.members))
    }

    pub(crate) fn last_contact(&self, now: MonoTime, member: &MemberView) -> LastContact {
        LastContact { address: member.address.to_string(), ago_ms: millis(self.silence(now, member)) }
    }

    /// The time since a peer's last message.
    pub(crate) fn silence(&self, now: MonoTime, member: &MemberView) -> Duration {
        let forgotten_at = self.missing.departed_at(&member.node).filter(|_| self.peer(&member.node).is_none());
        member.last_contact + now.since(forgotten_at.unwrap_or(self.updated_at))
    }

    pub(crate) fn peer(&self, node: &HostId) -> Option<&MemberView> {
        MemberView::find(&self.members, node)
    }

    /// The zone of a peer, where known.
    pub(crate) fn zone_of(&self, node: &str) -> Option<&str> {
        self.peer(&HostId::new(node))?.zone.as_deref()
    }
}

/// The node id from which a peer's shorter id in gossip was made.
pub(crate) fn full_name(member: &MemberView) -> Option<&str> {
    member.agent.as_ref()?.full_name.as_deref().filter(|name| HostId::new(name) == member.node)
}

/// Most hosts named in a notice.
const NAMED_MAX: usize = 3;

/// Most members that are listed under their full node ids. That many of the longest fit in one answer.
const FULL_NAMES_MAX: usize = 150;
