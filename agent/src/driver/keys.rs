//! Gossip key rotation: applies operators' changes, made here or on a peer, and tracks which host has which key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Failure, FailureCode, KeyChange, KeyStatus, KeysPage, Member, Presence, Response};

use super::{Asker, Driver, answers};
use crate::core::cluster::carriers::is_carrier;
use crate::core::cluster::peers::Peers;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::mail::PublishedKeys;
use crate::seal::keyring::{KeyId, Keyring, KeysWord, Ring};

/// This host's keyring, and the keys that peers report.
#[derive(Debug)]
pub(super) struct Keys {
    ring: Arc<Ring>,
    heard: BTreeMap<HostId, KeysWord>,
    /// Whether a change was made here. If so, this host relays changes even if it is not a carrier.
    has_changed: bool,
}

impl Keys {
    pub(super) fn of(ring: Ring) -> Self {
        Self { ring: Arc::new(ring), heard: BTreeMap::new(), has_changed: false }
    }

    /// The keys to publish. A few hosts, on which all agree, relay changes. Every host also does so for a while after
    /// startup, because peers may have missed a change made just before it stopped.
    pub(super) fn published(&self, now: MonoTime, me: &HostId, live: &[HostId]) -> PublishedKeys {
        let is_new = now.since(MonoTime::START) < PASSED_ON_AFTER_START;
        let passes_on = self.has_changed || is_new || is_carrier(CARRIERS, "keys", me, live);
        PublishedKeys { ring: Arc::clone(&self.ring), passes_on }
    }

    pub(super) fn retain_members(&mut self, peers: &Peers) {
        self.heard.retain(|host, _| peers.is_member(host));
    }

    fn said(&self, member: &Member) -> Option<&KeysWord> {
        self.heard.get(&HostId::new(&member.node))
    }

    /// Which keys this host and its live peers have.
    fn page(&self, members: &[Member]) -> KeysPage {
        let live: Vec<_> = members.iter().filter(|member| member.presence == Presence::Live).collect();
        let own = self.ring.word(false);
        let heard = live.iter().filter_map(|member| self.said(member));
        let words: Vec<&KeysWord> = heard.chain([&own]).collect();
        let ids: BTreeSet<KeyId> = words.iter().flat_map(|word| word.keys.keys()).copied().collect();
        let count = |is_so: &dyn Fn(&KeysWord) -> bool| words.iter().filter(|word| is_so(word)).count() as u64;
        let status = |id: KeyId| KeyStatus {
            id: id.to_string(),
            held_by: count(&|word| word.has(id)),
            sealed_by: count(&|word| word.seals == id),
            missing: named(live.iter().filter(|member| !self.said(member).is_some_and(|word| word.has(id))).copied()),
        };
        let keys = ids.into_iter().map(status).filter(|status| status.held_by > 0).collect();
        KeysPage { hosts: live.len() as u64 + 1, keys }
    }

    /// The members, silent ones included, that would be locked out if all sealed with `with` and removed `without`.
    fn locked_out<'a>(&self, members: &'a [Member], with: KeyId, without: Option<KeyId>) -> Vec<&'a Member> {
        let follows = |word: &KeysWord| word.has(with) && Some(word.seals) != without;
        members.iter().filter(|member| !self.said(member).is_some_and(follows)).collect()
    }
}

impl Driver {
    /// Sets the gossip keys.
    pub fn with_keys(mut self, ring: Option<Ring>) -> Self {
        self.keys = ring.map(Keys::of);
        self
    }

    /// Which hosts have which keys.
    pub(super) fn keys(&self, now: MonoTime, asker: Asker<'_>) -> Result<Response, Failure> {
        self.engine.operator(asker)?;
        let keys = self.keys.as_ref().ok_or_else(no_keys)?;
        Ok(Response::Keys(keys.page(&self.engine.members.members(now).collect::<Vec<_>>())))
    }

    /// Changes the keys of the cluster.
    pub(super) fn change_keys(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        change: &KeyChange,
        force: bool,
    ) -> Result<Response, Failure> {
        let uid = self.engine.operator(asker)?;
        let members: Vec<Member> = self.engine.members.members(now).collect();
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
                refuse_to_lock_out(&keys.locked_out(&members, id, None), force)?;
            }
            KeyChange::Remove { id } => {
                let id = key_id(id)?;
                ring.remove(id).map_err(|error| invalid(error.to_string()))?;
                refuse_to_lock_out(&keys.locked_out(&members, ring.seals(), Some(id)), force)?;
            }
        }
        if ring != *keys.ring {
            tracing::info!(uid, seals = %ring.seals(), "an operator changed the keys of gossip");
            keys.ring = Arc::new(ring);
        }
        keys.has_changed = true;
        self.engine.publish_soon();
        self.keys(now, asker)
    }

    /// Records a peer's keys and applies any changes it relays.
    pub(super) fn hear_keys(&mut self, host: HostId, word: KeysWord) {
        let Some(keys) = self.keys.as_mut() else { return };
        let mut ring = Ring::clone(&keys.ring);
        if ring.hear(&word) {
            tracing::info!(%host, seals = %ring.seals(), "a peer passed on a change of the keys of gossip");
            keys.ring = Arc::new(ring);
            self.engine.publish_soon();
        }
        if let Some(keys) = self.keys.as_mut() {
            keys.heard.insert(host, word);
        }
    }
}

fn refuse_to_lock_out(members: &[&Member], force: bool) -> Result<(), Failure> {
    if force || members.is_empty() {
        return Ok(());
    }
    let more = members.len().saturating_sub(NAMED_MAX);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    let names = named(members.iter().copied()).join(", ");
    let text = format!(
        "this would lock out {names}{more}: they do not have the key, or have not said so; --force does it anyway"
    );
    Err(invalid(text))
}

fn named<'a>(members: impl Iterator<Item = &'a Member>) -> Vec<String> {
    let presence = |member: &Member| match member.presence {
        Presence::Myself | Presence::Live => "",
        Presence::Silent => " (silent)",
        Presence::Left => " (stopped)",
    };
    members.take(NAMED_MAX).map(|member| format!("{}{}", member.node, presence(member))).collect()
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
