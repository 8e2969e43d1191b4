//! The gossip keys, as operators rotate them while agents run.
//!
//! Each key, and the choice of the sealing key, carries the number of its last change, and the higher number wins. So
//! agents that receive the same changes in any order converge. Keys from the file have number 0 and are never sent.

use std::collections::{BTreeMap, BTreeSet};

use super::{KEYS_MAX, Key, KeyId, Keyring, parse_secret};
use crate::core::keys::HeldKeys;

/// An agent's current and removed keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring {
    keys: BTreeMap<KeyId, KnownKey>,
    chosen: Choice,
    /// The keys from the file. They return on each start unless their removal is remembered.
    filed: BTreeSet<KeyId>,
}

/// A key. A removed one is kept for a while, so that a host that was off does not bring it back.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownKey {
    number: u64,
    is_removed: bool,
    key: Key,
}

/// The key that is to seal, and the number of that choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Choice {
    /// The number of the change; 0 for the file's choice.
    pub number: u64,
    pub id: KeyId,
}

/// What an agent publishes about its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyringStatus {
    /// The sealing key.
    pub seals: KeyId,
    /// The choice of sealing key, if the agent relays changes.
    pub chosen: Option<Choice>,
    /// Each key, with the number of its last change.
    pub keys: BTreeMap<KeyId, (u64, SharedKey)>,
}

/// What is published about one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedKey {
    /// That the agent has it.
    Held,
    /// The key itself.
    Given(Key),
    /// One that was removed.
    Removed(Key),
}

/// Why a change was rejected. The ring is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RingError {
    /// There is no such key.
    #[error("this agent has no key {0}")]
    Unknown(KeyId),
    /// Another key has that id.
    #[error("this agent already has a different key with the ID {0}: generate a new one with `breakerd keygen`")]
    SameId(KeyId),
    /// The ring is full.
    #[error("this agent has the maximum of {KEYS_MAX} keys: remove one first")]
    TooMany,
    /// Gossip is sealed with it.
    #[error("{0} is the active key: use another key first")]
    Seals(KeyId),
}

impl Ring {
    /// The keys of a file.
    pub fn of(file: &Keyring) -> Self {
        let entry = |key: &Key| (key.id, KnownKey { number: 0, is_removed: false, key: key.clone() });
        Self {
            keys: file.keys.iter().map(entry).collect(),
            chosen: Choice { number: 0, id: file.sealing().id },
            filed: file.keys.iter().map(|key| key.id).collect(),
        }
    }

    /// The keys to work with, the one that seals first.
    pub fn keyring(&self) -> Keyring {
        self.keyring_with(&BTreeSet::new())
    }

    /// Like [`Ring::keyring`], with those of the removed keys that are in `retiring`.
    pub fn keyring_with(&self, retiring: &BTreeSet<KeyId>) -> Keyring {
        let seals = self.seals();
        let ids = self.keys.keys().filter(|id| self.has(**id) || retiring.contains(id));
        let mut keys: Vec<Key> = ids.map(|id| self.keys[id].key.clone()).collect();
        keys.sort_by_key(|key| key.id != seals);
        Keyring { keys }
    }

    /// Returns the sealing key: the chosen one, or else the newest. If removals on different hosts have left no key,
    /// one of the removed keys stays in use.
    pub fn seals(&self) -> KeyId {
        let rank = |(id, entry): &(&KeyId, &KnownKey)| (!entry.is_removed, **id == self.chosen.id, entry.number, **id);
        *self.keys.iter().max_by_key(rank).expect("invariant: a ring has a key").0
    }

    /// Whether it has the key.
    pub fn has(&self, id: KeyId) -> bool {
        self.keys.get(&id).is_some_and(|entry| !entry.is_removed) || self.seals() == id
    }

    /// Adds a key. Gossip spreads the change.
    pub fn install(&mut self, key: &Key) -> Result<(), RingError> {
        match self.keys.get(&key.id) {
            Some(known) if known.key != *key => return Err(RingError::SameId(key.id)),
            Some(known) if !known.is_removed && known.number > 0 => return Ok(()),
            known
                if known.is_none_or(|it| it.is_removed)
                    && self.keys.values().filter(|entry| !entry.is_removed).count() >= KEYS_MAX =>
            {
                return Err(RingError::TooMany);
            }
            _ => self.change(key.clone(), false),
        };
        Ok(())
    }

    /// Seals with a key from now on.
    pub fn choose(&mut self, id: KeyId) -> Result<(), RingError> {
        let entry = self.keys.get(&id).filter(|_| self.has(id)).ok_or(RingError::Unknown(id))?;
        if self.chosen.number == 0 || self.seals() != id {
            // Publish the key with the choice, for peers that lack it.
            let number = self.change(entry.key.clone(), false);
            self.chosen = Choice { number, id };
        }
        Ok(())
    }

    /// Removes a key.
    pub fn remove(&mut self, id: KeyId) -> Result<(), RingError> {
        let entry = self.keys.get(&id).filter(|_| self.has(id)).ok_or(RingError::Unknown(id))?;
        if self.seals() == id {
            return Err(RingError::Seals(id));
        }
        self.change(entry.key.clone(), true);
        Ok(())
    }

    /// Merges a peer's keys and returns whether anything changed.
    pub fn receive(&mut self, status: &KeyringStatus) -> bool {
        let before = self.clone();
        for (id, (number, reported)) in &status.keys {
            let (key, is_removed) = match reported {
                SharedKey::Held => continue,
                SharedKey::Given(key) => (key, false),
                SharedKey::Removed(key) => (key, true),
            };
            let entry = KnownKey { number: *number, is_removed, key: key.clone() };
            if is_number(*number) && self.keys.get(id).is_none_or(|known| entry.rank() > known.rank()) {
                self.keys.insert(*id, entry);
            }
        }
        self.chosen =
            status.chosen.filter(|chosen| is_number(chosen.number)).map_or(self.chosen, |it| it.max(self.chosen));
        self.forget();
        *self != before
    }

    /// Returns what to publish: all changes if `passes_on`, otherwise only the key ids.
    pub fn status(&self, passes_on: bool) -> KeyringStatus {
        let shared = |entry: &KnownKey| match (entry.is_removed, passes_on && entry.number > 0) {
            (false, true) => Some(SharedKey::Given(entry.key.clone())),
            (false, false) => Some(SharedKey::Held),
            (true, true) => Some(SharedKey::Removed(entry.key.clone())),
            (true, false) => None,
        };
        let keys = self.keys.iter().filter_map(|(id, entry)| Some((*id, (entry.number, shared(entry)?)))).collect();
        KeyringStatus { seals: self.seals(), chosen: Some(self.chosen).filter(|it| passes_on && it.number > 0), keys }
    }

    /// The changes as text, to be read by [`Ring::restored`]; `None` if there are none.
    pub fn changes(&self) -> Option<String> {
        let mut lines = String::new();
        let Choice { number, id } = self.chosen;
        if number > 0 {
            lines += &format!("seals {number} {id}\n");
        }
        for KnownKey { number, is_removed, key } in self.keys.values().filter(|entry| entry.number > 0) {
            let kind = if *is_removed { "removed" } else { "key" };
            lines += &format!("{kind} {number} {}", Keyring { keys: vec![key.clone()] });
        }
        if lines.is_empty() { None } else { Some(format!("{HEAD}\n{lines}")) }
    }

    /// Applies saved changes to the file's keys. Returns `None` if the text is corrupt.
    pub fn restored(file: &Keyring, changes: &str) -> Option<Self> {
        let mut ring = Self::of(file);
        let mut status = KeyringStatus { seals: ring.seals(), chosen: None, keys: BTreeMap::new() };
        let mut lines = changes.lines();
        lines.next().filter(|head| *head == HEAD)?;
        for line in lines {
            let mut words = line.split(' ');
            let (kind, number, id) = (words.next()?, words.next()?.parse().ok()?, KeyId::parse(words.next()?)?);
            let key = words.next().map(|secret| parse_secret(secret).map(|secret| Key { id, secret }));
            match (kind, key) {
                ("seals", None) => status.chosen = Some(Choice { number, id }),
                ("key", Some(key)) => drop(status.keys.insert(id, (number, SharedKey::Given(key?)))),
                ("removed", Some(key)) => drop(status.keys.insert(id, (number, SharedKey::Removed(key?)))),
                _ => return None,
            }
        }
        ring.receive(&status);
        Some(ring)
    }

    /// Records a local change and returns its number.
    fn change(&mut self, key: Key, is_removed: bool) -> u64 {
        let number = self.keys.values().map(|entry| entry.number).fold(self.chosen.number, u64::max) + 1;
        self.keys.insert(key.id, KnownKey { number, is_removed, key });
        self.forget();
        number
    }

    /// Evicts the oldest keys beyond [`KEYS_MAX`], separately for current and removed ones.
    fn forget(&mut self) {
        for is_removed in [false, true] {
            let alike = self.keys.values().filter(|entry| entry.is_removed == is_removed);
            let mut alike: Vec<_> =
                alike.map(|KnownKey { number, key, .. }| (self.is_kept(key.id, is_removed), *number, key.id)).collect();
            alike.sort_unstable();
            for (_, _, id) in alike.iter().rev().skip(KEYS_MAX) {
                self.keys.remove(id);
            }
        }
    }

    /// Whether the entry is evicted last: the sealing key, or the removal of a key from the file.
    fn is_kept(&self, id: KeyId, is_removed: bool) -> bool {
        if is_removed { self.filed.contains(&id) } else { id == self.chosen.id }
    }
}

impl KnownKey {
    /// When concurrent changes have the same number, keeping a key wins over removing it.
    fn rank(&self) -> (u64, bool, &[u8]) {
        (self.number, !self.is_removed, &self.key.secret)
    }
}

impl KeyringStatus {
    /// The ids of its keys. Only a key from the keyring file has no change number.
    pub fn held(&self) -> HeldKeys {
        let held = self.keys.keys().copied().filter(|id| self.has(*id)).collect();
        let from_file = self.keys.iter().filter(|(_, (number, _))| *number == 0).map(|(id, _)| *id).collect();
        HeldKeys { seals: self.seals, held, from_file }
    }

    /// Whether the publishing agent can open datagrams sealed with this key.
    pub fn has(&self, id: KeyId) -> bool {
        self.keys.get(&id).is_some_and(|(_, reported)| !matches!(reported, SharedKey::Removed(_)))
    }
}

/// Whether this is a valid change number. No real cluster reaches the maximum.
fn is_number(number: u64) -> bool {
    (1..=NUMBER_MAX).contains(&number)
}

/// The first line of the changes as text: what they are, and the version.
const HEAD: &str = "breakerd-keys 1";

const NUMBER_MAX: u64 = 1 << 48;

#[cfg(test)]
mod tests;
