//! Alerts as bytes: one message is one datagram.
//!
//! ```text
//! version, 1 | tag of the cluster, 4 | entries, each: length, 2 | bincode
//! ```
//! All integers outside bincode are little endian. The tag separates clusters that share a key and an address. An entry
//! is a report: its audience, host, age in microseconds (a relay holds it for one or two milliseconds) and service.
//! Entries are length-prefixed, so an unreadable one does not affect the others. A message without entries is a
//! greeting, which completes the transport's handshake ahead of the first alert.

use std::borrow::Cow;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::core::digest::PeerReport;
use crate::core::fnv::Fnv;
use crate::core::name::{HostId, ServiceName};
use crate::gossip::wire::digest::{Malformed, WireDigest, decode, encode, is_valid_name};

/// Marks the messages of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterTag([u8; 4]);

/// Whom an entry is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Audience {
    /// All hosts: each receiver relays it.
    All,
    /// The listeners, which do not relay it.
    Listeners,
}

/// One decoded entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AlertEntry {
    pub(super) to: Audience,
    pub(super) peer_report: PeerReport,
}

/// A message being built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AlertMessage(Vec<u8>);

#[derive(Serialize, Deserialize)]
struct WireEntry<'a> {
    to: Audience,
    host: Cow<'a, str>,
    incarnation: u64,
    age_us: u64,
    service: Cow<'a, str>,
    content: WireDigest,
}

impl ClusterTag {
    /// Hashes the cluster's name with FNV-1a. The tag need only differ, not be secret.
    pub(crate) fn of(cluster: &str) -> Self {
        Self(Fnv::of(cluster.as_bytes()).value().to_le_bytes()[..4].try_into().expect("invariant: four of eight"))
    }

    pub(crate) fn bytes(self) -> [u8; 4] {
        self.0
    }
}

impl AlertMessage {
    pub(super) fn new(tag: ClusterTag) -> Self {
        let mut bytes = Vec::with_capacity(MESSAGE_MAX);
        bytes.push(VERSION);
        bytes.extend_from_slice(&tag.0);
        Self(bytes)
    }

    /// Whether an entry still fits.
    pub(super) fn has_room_for(&self, entry: &[u8]) -> bool {
        self.0.len() + LENGTH_LEN + entry.len() <= MESSAGE_MAX
    }

    /// Adds an entry that fits.
    pub(super) fn add(&mut self, entry: &[u8]) {
        let len = u16::try_from(entry.len()).expect("invariant: an entry is at most ENTRY_MAX long");
        self.0.extend_from_slice(&len.to_le_bytes());
        self.0.extend_from_slice(entry);
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// The bytes of an entry; `None` if they are more than [`ENTRY_MAX`].
pub(super) fn entry(to: Audience, peer_report: &PeerReport, held: Duration) -> Option<Vec<u8>> {
    let PeerReport { host, incarnation, age, digest } = peer_report;
    let age = age.saturating_add(held);
    let bytes = encode(&WireEntry {
        to,
        host: Cow::Borrowed(host.as_str()),
        incarnation: *incarnation,
        age_us: u64::try_from(age.as_micros()).unwrap_or(u64::MAX),
        service: digest.service.for_peers(),
        content: WireDigest::of(digest),
    });
    (bytes.len() <= ENTRY_MAX).then_some(bytes)
}

/// Decodes a message entry by entry. A malformed entry yields an error; broken framing also ends the iteration.
pub(super) fn read(tag: ClusterTag, message: &[u8]) -> impl Iterator<Item = Result<AlertEntry, Malformed>> + use<'_> {
    let begins = message.strip_prefix(&[VERSION]).and_then(|rest| rest.strip_prefix(&tag.0));
    let mut rest = begins.filter(|_| message.len() <= MESSAGE_MAX).ok_or(Malformed);
    std::iter::from_fn(move || {
        let unread = match rest {
            Ok([]) => return None,
            Ok(unread) => unread,
            Err(malformed) => {
                rest = Ok(&[]);
                return Some(Err(malformed));
            }
        };
        let framed = unread.split_first_chunk().and_then(|(len, after)| {
            let len = usize::from(u16::from_le_bytes(*len));
            (len <= ENTRY_MAX).then(|| after.split_at_checked(len)).flatten()
        });
        let Some((entry, after)) = framed else {
            rest = Ok(&[]);
            return Some(Err(Malformed));
        };
        rest = Ok(after);
        Some(decode(entry).and_then(WireEntry::into_entry))
    })
}

impl WireEntry<'static> {
    fn into_entry(self) -> Result<AlertEntry, Malformed> {
        let Self { to, host, incarnation, age_us, service, content } = self;
        if !is_valid_name(&host) {
            return Err(Malformed);
        }
        let service = ServiceName::from_peer(&service).or(Err(Malformed))?;
        let digest = content.into_digest(service)?;
        let (host, age) = (HostId::new(&host), Duration::from_micros(age_us));
        Ok(AlertEntry { to, peer_report: PeerReport { host, incarnation, age, digest } })
    }
}

/// Longest message: with the seal's bytes a datagram of 1,200, which crosses every network without fragments.
pub(super) const MESSAGE_MAX: usize = DATAGRAM_MAX - crate::seal::OVERHEAD;

/// Longest datagram of alerts in bytes.
pub(crate) const DATAGRAM_MAX: usize = 1_200;

/// Longest entry: a usual one has about 70 bytes; a service with a name of 200 fits if the host's is not of the longest
/// kind as well.
pub(super) const ENTRY_MAX: usize = 300;

const LENGTH_LEN: usize = 2;

const VERSION: u8 = 0;

#[cfg(test)]
mod tests;
