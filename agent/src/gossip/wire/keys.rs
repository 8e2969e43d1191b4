//! The wire format of an agent's keys: a value of the state plane, sealed like all gossip.

use serde::{Deserialize, Serialize};

use super::digest::Malformed;
use crate::seal::keyring::{Choice, KEYS_MAX, Key, KeyId, KeyringStatus, SharedKey};

#[derive(Serialize, Deserialize)]
pub(crate) struct WireKeys {
    seals: u32,
    chosen: Option<(u64, u32)>,
    keys: Vec<(u32, u64, WireKey)>,
}

/// Append-only: variants are encoded by position.
#[derive(Serialize, Deserialize)]
enum WireKey {
    Held,
    Given([u8; 32]),
    Removed([u8; 32]),
}

impl WireKeys {
    pub(crate) fn of(status: &KeyringStatus) -> Self {
        let convert = |reported: &SharedKey| match reported {
            SharedKey::Held => WireKey::Held,
            SharedKey::Given(key) => WireKey::Given(*key.secret()),
            SharedKey::Removed(key) => WireKey::Removed(*key.secret()),
        };
        Self {
            seals: status.seals.0,
            chosen: status.chosen.map(|Choice { number, id }| (number, id.0)),
            keys: status.keys.iter().map(|(id, (number, key))| (id.0, *number, convert(key))).collect(),
        }
    }

    pub(crate) fn into_status(self) -> Result<KeyringStatus, Malformed> {
        let Self { seals, chosen, keys } = self;
        if keys.len() > 2 * KEYS_MAX {
            return Err(Malformed);
        }
        let convert = |id, reported| match reported {
            WireKey::Held => SharedKey::Held,
            WireKey::Given(secret) => SharedKey::Given(Key::new(id, secret)),
            WireKey::Removed(secret) => SharedKey::Removed(Key::new(id, secret)),
        };
        let keys = keys.into_iter().map(|(id, number, key)| (KeyId(id), (number, convert(KeyId(id), key))));
        let chosen = chosen.map(|(number, id)| Choice { number, id: KeyId(id) });
        Ok(KeyringStatus { seals: KeyId(seals), chosen, keys: keys.collect() })
    }
}
