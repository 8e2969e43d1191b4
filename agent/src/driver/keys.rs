//! Gossip key rotation: applies operators' changes, made here or on a peer, and tracks which host has which key.
//!
//! A change is used and published only after the attempt to save it, so a peer that lists a key also has it after a
//! restart. Two rules keep changes on both sides of a partition from splitting the cluster. A key is not removed while a
//! member is unreachable. And the host that removes a key accepts it until every member has followed, which covers the
//! seconds before a partition is noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Failure, FailureCode, KeyChange, KeyStatus, KeysPage, Response};

use super::convert::answers;
use super::{Asker, Driver};
use crate::core::cluster::carriers::is_carrier;
use crate::core::digest::Liveness;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::mail::{MemberView, PublishedKeys};
use crate::seal::keyring::{KeyId, Keyring, KeyringStatus, Ring};

/// This host's keyring, and the keys that peers report.
#[derive(Debug)]
pub(super) struct Keys {
    ring: Arc<Ring>,
    /// The ring of the save in progress.
    saving: Arc<Ring>,
    /// The ring that gossip uses.
    released: Arc<Ring>,
    /// Keys removed here that some member may still use.
    retiring: BTreeSet<KeyId>,
    of_peers: BTreeMap<HostId, KeyringStatus>,
    /// Members that gossip has forgotten although they never said goodbye, and since when.
    lost: BTreeMap<HostId, MonoTime>,
    /// Whether a change was made here. If so, this host relays changes even if it is not a carrier.
    has_changed: bool,
}

/// A host that a change must not lock out.
struct Holder<'a> {
    node: &'a HostId,
    liveness: Liveness,
    is_unsaved: bool,
    keys: Option<&'a KeyringStatus>,
}

impl Keys {
    pub(super) fn of(ring: Ring) -> Self {
        let ring = Arc::new(ring);
        let (retiring, of_peers, lost) = Default::default();
        Self {
            saving: Arc::clone(&ring),
            released: Arc::clone(&ring),
            ring,
            retiring,
            of_peers,
            lost,
            has_changed: false,
        }
    }

    /// The keys to publish. A few hosts, on which all agree, relay changes. Every host also does so for a while after
    /// startup, because peers may have missed a change made just before it stopped.
    pub(super) fn published(
        &mut self,
        now: MonoTime,
        me: &HostId,
        live: &[HostId],
        peers: &[MemberView],
    ) -> PublishedKeys {
        let is_held = |id: &KeyId| {
            let mut holders = self.holders(peers).filter(|holder| holder.liveness != Liveness::Left);
            holders.any(|holder| holder.keys.is_none_or(|keys| keys.has(*id)))
        };
        self.retiring = self.retiring.iter().copied().filter(is_held).collect();
        let is_new = now.since(MonoTime::START) < PASSED_ON_AFTER_START;
        let passes_on = self.has_changed || is_new || is_carrier(CARRIERS, "keys", me, live);
        PublishedKeys { ring: Arc::clone(&self.released), retiring: self.retiring.clone(), passes_on }
    }

    /// Returns the ring to save.
    pub(super) fn begin_save(&mut self) -> Arc<Ring> {
        self.saving = Arc::clone(&self.ring);
        Arc::clone(&self.ring)
    }

    /// Releases the ring whose save has ended. Returns whether it is a new one.
    pub(super) fn finish_save(&mut self) -> bool {
        std::mem::replace(&mut self.released, Arc::clone(&self.saving)) != self.saving
    }

    /// Releases the ring on an agent that saves nothing.
    pub(super) fn release_latest(&mut self) {
        self.released = Arc::clone(&self.ring);
    }

    /// Follows a change of the member list from `before` to `members`, both in order of id.
    pub(super) fn update_members(&mut self, now: MonoTime, before: &[MemberView], members: &[MemberView]) {
        let is_member = |host: &HostId| members.binary_search_by(|member| member.node.cmp(host)).is_ok();
        let vanished = before.iter().filter(|member| member.liveness != Liveness::Left && !is_member(&member.node));
        let room = LOST_MAX.saturating_sub(self.lost.len());
        self.lost.extend(vanished.take(room).map(|member| (member.node.clone(), now)));
        self.lost.retain(|host, since| !is_member(host) && now.since(*since) < LOST_FOR);
        self.of_peers.retain(|host, _| is_member(host) || self.lost.contains_key(host));
    }

    fn holders<'a>(&'a self, peers: &'a [MemberView]) -> impl Iterator<Item = Holder<'a>> {
        let is_unsaved = |peer: &MemberView| peer.agent.info().is_some_and(|info| info.is_unsaved);
        let members = peers.iter().map(move |peer| (&peer.node, peer.liveness, is_unsaved(peer)));
        let holders = members.chain(self.lost.keys().map(|node| (node, Liveness::Silent, false)));
        holders.map(|(node, liveness, is_unsaved)| Holder { node, liveness, is_unsaved, keys: self.of_peers.get(node) })
    }

    /// Which keys this host and its live peers have.
    fn page(&self, peers: &[MemberView]) -> KeysPage {
        let live: Vec<Holder<'_>> = self.holders(peers).filter(|holder| holder.liveness == Liveness::Live).collect();
        let own = self.ring.status(false);
        let statuses: Vec<&KeyringStatus> = live.iter().filter_map(|holder| holder.keys).chain([&own]).collect();
        let ids: BTreeSet<KeyId> = statuses.iter().flat_map(|status| status.keys.keys()).copied().collect();
        let count =
            |is_so: &dyn Fn(&KeyringStatus) -> bool| statuses.iter().filter(|status| is_so(status)).count() as u64;
        let status = |id: KeyId| KeyStatus {
            id: id.to_string(),
            held_by: count(&|status| status.has(id)),
            sealed_by: count(&|status| status.seals == id),
            missing: named(live.iter().filter(|holder| !holder.keeps(id))),
        };
        let keys = ids.into_iter().map(status).filter(|status| status.held_by > 0).collect();
        KeysPage { hosts: live.len() as u64 + 1, keys }
    }

    /// The hosts that might be locked out if all sealed with `with` and removed `without`.
    fn locked_out<'a>(&'a self, peers: &'a [MemberView], with: KeyId, without: Option<KeyId>) -> Vec<Holder<'a>> {
        // An unreachable host may have begun to use the key.
        let may_use = |holder: &Holder<'_>, id: KeyId| {
            holder.keys.is_some_and(|keys| keys.seals == id || holder.liveness == Liveness::Silent && keys.has(id))
        };
        self.holders(peers)
            .filter(|holder| !holder.keeps(with) || without.is_some_and(|id| may_use(holder, id)))
            .collect()
    }
}

impl Holder<'_> {
    /// Whether it has the key, also after a restart. Only a key from its keyring file has no change number.
    fn keeps(&self, id: KeyId) -> bool {
        let is_filed = |keys: &KeyringStatus| keys.keys.get(&id).is_some_and(|(number, _)| *number == 0);
        self.keys.is_some_and(|keys| keys.has(id) && (!self.is_unsaved || is_filed(keys)))
    }
}

impl Driver {
    /// Sets the gossip keys.
    pub fn with_keys(mut self, ring: Option<Ring>) -> Self {
        self.keys = ring.map(Keys::of);
        self
    }

    /// Which hosts have which keys.
    pub(super) fn keys(&self, asker: Asker<'_>) -> Result<Response, Failure> {
        self.engine.operator(asker)?;
        let keys = self.keys.as_ref().ok_or_else(no_keys)?;
        Ok(Response::Keys(keys.page(self.engine.members.peers())))
    }

    /// Changes the keys of the cluster.
    pub(super) fn change_keys(
        &mut self,
        asker: Asker<'_>,
        change: &KeyChange,
        force: bool,
    ) -> Result<Response, Failure> {
        let uid = self.engine.operator(asker)?;
        let members = self.engine.members.peers();
        let keys = self.keys.as_mut().ok_or_else(no_keys)?;
        let mut ring = Ring::clone(&keys.ring);
        match change {
            KeyChange::Install { keyring } => {
                let keyring = Keyring::parse(&keyring.0).map_err(|error| invalid(error.to_string()))?;
                keyring.keys().try_for_each(|key| ring.install(key)).map_err(|error| invalid(error.to_string()))?;
            }
            KeyChange::Use { id } => {
                let id = key_id(id)?;
                ring.choose(id).map_err(|error| invalid(error.to_string()))?;
                refuse_to_lock_out(&keys.locked_out(members, id, None), force)?;
            }
            KeyChange::Remove { id } => {
                let id = key_id(id)?;
                ring.remove(id).map_err(|error| invalid(error.to_string()))?;
                refuse_to_lock_out(&keys.locked_out(members, ring.seals(), Some(id)), force)?;
                keys.retiring.insert(id);
            }
        }
        if force {
            keys.retiring.clear();
            keys.lost.clear();
        }
        if ring != *keys.ring {
            tracing::info!(uid, seals = %ring.seals(), "an operator changed the keys of gossip");
            keys.ring = Arc::new(ring);
        }
        keys.has_changed = true;
        self.save_soon(None);
        self.engine.publish_soon();
        self.keys(asker)
    }

    /// Records a peer's keys and applies any changes it relays.
    pub(super) fn receive_keys(&mut self, host: HostId, status: KeyringStatus) {
        let Some(keys) = self.keys.as_mut() else { return };
        let mut ring = Ring::clone(&keys.ring);
        if ring.receive(&status) {
            tracing::info!(%host, seals = %ring.seals(), "a peer passed on a change of the keys of gossip");
            keys.ring = Arc::new(ring);
            self.save_soon(None);
            self.engine.publish_soon();
        }
        if let Some(keys) = self.keys.as_mut() {
            keys.of_peers.insert(host, status);
        }
    }
}

fn refuse_to_lock_out(members: &[Holder<'_>], force: bool) -> Result<(), Failure> {
    if force || members.is_empty() {
        return Ok(());
    }
    let more = members.len().saturating_sub(NAMED_MAX);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    let names = named(members.iter()).join(", ");
    let text = format!(
        "this would lock out {names}{more}: they have not confirmed the keys that it needs; --force does it anyway"
    );
    Err(invalid(text))
}

fn named<'a>(holders: impl Iterator<Item = &'a Holder<'a>>) -> Vec<String> {
    let condition = |holder: &Holder<'_>| match holder.liveness {
        Liveness::Live if holder.is_unsaved => " (cannot save)",
        Liveness::Live => "",
        Liveness::Silent => " (silent)",
        Liveness::Left => " (stopped)",
    };
    holders.take(NAMED_MAX).map(|holder| format!("{}{}", holder.node, condition(holder))).collect()
}

fn key_id(text: &str) -> Result<KeyId, Failure> {
    KeyId::parse(text).ok_or_else(|| invalid("expected the id of a key: one to eight hex digits".to_owned()))
}

fn no_keys() -> Failure {
    invalid("this agent gossips without keys: set gossip.keyring on all hosts first".to_owned())
}

fn invalid(text: String) -> Failure {
    answers::failure(FailureCode::InvalidArgument, text)
}

/// How many hosts relay a change, besides the one where it was made.
const CARRIERS: usize = 4;

const PASSED_ON_AFTER_START: Duration = Duration::from_secs(600);

/// Most hosts named in an answer.
const NAMED_MAX: usize = 10;

/// How long, and for how many hosts, a lost member is remembered. Gossip keeps trying as many for as long.
const LOST_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);
const LOST_MAX: usize = 512;
