//! The keys of gossip, as operators see and change them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A change to the gossip keys of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum KeyChange {
    /// Installs keys: every host also accepts messages encrypted with them.
    Install {
        /// The keys, in the format that `breakerd keygen` writes.
        keyring: KeyText,
    },
    /// Selects the key with which every host encrypts its messages.
    Use {
        /// The ID of the key.
        id: String,
    },
    /// Removes a key: no host accepts messages encrypted with it any longer.
    Remove {
        /// The ID of the key.
        id: String,
    },
}

/// Secret keys as text. They are omitted from debug output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct KeyText(pub String);

/// The gossip keys of the cluster, and the hosts that have them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct KeysPage {
    /// The number of live hosts, including this one.
    pub hosts: u64,
    /// The keys, sorted by ID.
    pub keys: Vec<KeyStatus>,
}

/// One gossip key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct KeyStatus {
    /// The ID of the key: eight hexadecimal digits.
    pub id: String,
    /// The number of hosts that have the key.
    pub held_by: u64,
    /// The number of hosts that encrypt with the key.
    pub sealed_by: u64,
    /// Up to ten live hosts that lack the key, or have not confirmed that they have it.
    pub missing: Vec<String>,
}

impl fmt::Debug for KeyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyText")
    }
}
