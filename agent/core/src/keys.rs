//! Gossip key rotation: which host has which key, and whether a change would lock a host out. This module handles only
//! key ids, never secrets.
//!
//! Two rules keep changes on both sides of a partition from splitting the cluster. A key is not removed while a member
//! is unreachable. And the host that removes a key accepts it until every member has followed, which covers the seconds
//! before a partition is noticed.
//!
//! A host that started after a member's departure refuses a removal only while a peer still lists that member.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::cluster::carriers::is_carrier;
use super::digest::Liveness;
use super::members::MemberView;
use super::members::missing::MissingHosts;
use super::name::HostId;
use super::time::MonoTime;

/// The id of a key: tells the receiver which key to try, and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub u32);

/// The keys with which one host can decrypt datagrams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldKeys {
    /// The key with which it encrypts.
    pub seals: KeyId,
    pub held: BTreeSet<KeyId>,
    /// The keys that are in its keyring file, and so survive a restart without a save.
    pub from_file: BTreeSet<KeyId>,
}

#[derive(Clone, Debug, Default)]
pub struct Rotation {
    /// Keys removed here that some member may still use.
    retiring: BTreeSet<KeyId>,
    of_peers: BTreeMap<HostId, HeldKeys>,
    /// Members that gossip has forgotten although they never announced their departure, and since when.
    lost: BTreeMap<HostId, MonoTime>,
    /// Departed hosts that another host has replaced. They are not expected back.
    replaced: BTreeSet<HostId>,
    /// Whether a change was made here. If so, this host relays changes even if it is not a carrier.
    has_changed: bool,
}

/// A host that a change must not lock out.
#[derive(Clone, Copy, Debug)]
pub struct Holder<'a> {
    pub node: &'a HostId,
    pub liveness: Liveness,
    /// Whether its last save failed.
    pub is_unsaved: bool,
    /// `None` until it has published its keys.
    pub keys: Option<&'a HeldKeys>,
}

impl Rotation {
    pub fn receive(&mut self, host: HostId, keys: HeldKeys) {
        self.of_peers.insert(host, keys);
    }

    /// Records an operator's change on this host. A forced one stops waiting for the hosts that lag behind.
    pub fn changed(&mut self, removed: Option<KeyId>, is_forced: bool) {
        self.retiring.extend(removed);
        if is_forced {
            self.retiring.clear();
            self.lost.clear();
        }
        self.has_changed = true;
    }

    /// Forgets the removed keys that no member has any more, and returns the others.
    pub fn retiring(&mut self, peers: &[MemberView]) -> BTreeSet<KeyId> {
        let is_held = |id: &KeyId| {
            let mut holders = self.holders(peers).filter(|holder| holder.liveness != Liveness::Left);
            holders.any(|holder| holder.keys.is_none_or(|keys| keys.held.contains(id)))
        };
        self.retiring = self.retiring.iter().copied().filter(is_held).collect();
        self.retiring.clone()
    }

    /// Whether this host relays changes. A few hosts, on which all agree, always do. Every host also does for a while
    /// after startup, because peers may have missed a change made just before it stopped.
    pub fn relays(&self, now: MonoTime, me: &HostId, live: &[HostId]) -> bool {
        self.has_changed || now.since(MonoTime::START) < RELAYED_AFTER_START || is_carrier(CARRIERS, "keys", me, live)
    }

    /// Follows a change of the member list from `before` to `members`, both in order of id.
    pub fn update_members(
        &mut self,
        now: MonoTime,
        before: &[MemberView],
        members: &[MemberView],
        missing: &MissingHosts,
    ) {
        let is_member = |host: &HostId| members.binary_search_by(|member| member.node.cmp(host)).is_ok();
        let vanished = before.iter().filter(|member| member.liveness != Liveness::Left && !is_member(&member.node));
        let room = LOST_MAX.saturating_sub(self.lost.len());
        self.lost.extend(vanished.take(room).map(|member| (member.node.clone(), now)));
        let is_retired = |host: &HostId| self.replaced.contains(host) && !missing.has_departed(host);
        self.lost.retain(|host, since| !is_member(host) && !is_retired(host) && now.since(*since) < LOST_FOR);
        self.of_peers.retain(|host, _| is_member(host) || self.lost.contains_key(host));
        self.replaced = missing.replaced();
    }

    /// The members and the lost hosts, except those that were replaced.
    pub fn holders<'a>(&'a self, peers: &'a [MemberView]) -> impl Iterator<Item = Holder<'a>> {
        let is_unsaved = |peer: &MemberView| peer.agent.as_ref().is_some_and(|info| info.is_unsaved);
        let members = peers.iter().map(move |peer| (&peer.node, peer.liveness, is_unsaved(peer)));
        let holders = members.chain(self.lost.keys().map(|node| (node, Liveness::Silent, false)));
        let holders = holders.filter(|(node, ..)| !self.replaced.contains(node));
        holders.map(|(node, liveness, is_unsaved)| Holder { node, liveness, is_unsaved, keys: self.of_peers.get(node) })
    }

    /// The hosts that might be locked out if all hosts encrypted with the key `with` and removed the key `without`.
    pub fn locked_out<'a>(&'a self, peers: &'a [MemberView], with: KeyId, without: Option<KeyId>) -> Vec<Holder<'a>> {
        // An unreachable host may have begun to use the key.
        let may_use = |holder: &Holder<'_>, id: KeyId| {
            holder
                .keys
                .is_some_and(|keys| keys.seals == id || holder.liveness == Liveness::Silent && keys.held.contains(&id))
        };
        self.holders(peers)
            .filter(|holder| !holder.keeps(with) || without.is_some_and(|id| may_use(holder, id)))
            .collect()
    }
}

impl Holder<'_> {
    /// Whether it has the key, also after a restart.
    pub fn keeps(&self, id: KeyId) -> bool {
        self.keys.is_some_and(|keys| keys.held.contains(&id) && (!self.is_unsaved || keys.from_file.contains(&id)))
    }
}

impl KeyId {
    /// Reads one to eight hex digits.
    pub fn parse(word: &str) -> Option<Self> {
        // `from_str_radix` alone would take a sign, too.
        let digits = word.bytes().all(|byte| byte.is_ascii_hexdigit());
        if digits { u32::from_str_radix(word, 16).ok().map(Self) } else { None }
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// How many hosts relay a change, besides the one where it was made.
const CARRIERS: usize = 4;

const RELAYED_AFTER_START: Duration = Duration::from_secs(600);

/// How long a lost member is remembered, and the most that are. Gossip has the same limits for retrying lost hosts.
const LOST_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);
const LOST_MAX: usize = 512;
