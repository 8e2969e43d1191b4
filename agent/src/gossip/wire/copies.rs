//! The wire format of incidents that hosts keep for each other.

use std::collections::BTreeMap;

use prost::Message;

use super::digest::{decode, encode};
use crate::core::name::ServiceName;
use crate::history::copies::{COPIES_MAX, CopyMessage, IncidentCopy};
use crate::history::incidents::HostIncident;

#[derive(Message)]
struct WireCopies {
    #[prost(btree_map = "uint64, message", tag = "1")]
    offered: BTreeMap<u64, WireCopy>,
    #[prost(uint64, repeated, tag = "2")]
    confirmed: Vec<u64>,
}

#[derive(Message, PartialEq)]
pub(super) struct WireCopy {
    #[prost(string, tag = "1")]
    host: String,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    uptime_ms: u64,
    #[prost(uint64, tag = "4")]
    began_unix_ms: u64,
    #[prost(uint64, tag = "5")]
    age_ms: u64,
    /// The incident's fields that are encoded by position.
    #[prost(bytes, tag = "6")]
    positional: Vec<u8>,
    #[prost(uint64, tag = "7")]
    undetected_ms: u64,
    #[prost(bool, tag = "8")]
    is_retired: bool,
}

pub(crate) fn to_bytes(message: CopyMessage) -> Vec<u8> {
    let mut wire = WireCopies::default();
    match message {
        CopyMessage::Offer(copies) => {
            wire.offered.extend(copies.into_iter().map(|(number, copy)| (number, WireCopy::of(copy))));
        }
        CopyMessage::Confirm(numbers) => wire.confirmed = numbers,
    }
    wire.encode_to_vec()
}

/// Returns `None` if the message is malformed.
pub(crate) fn from_bytes(bytes: &[u8]) -> Option<CopyMessage> {
    let wire =
        WireCopies::decode(bytes).ok().filter(|wire| wire.offered.len().max(wire.confirmed.len()) <= COPIES_MAX)?;
    if wire.offered.is_empty() {
        return Some(CopyMessage::Confirm(wire.confirmed));
    }
    let copies = wire.offered.into_iter().map(|(number, copy)| Some((number, copy.into_copy()?)));
    copies.collect::<Option<_>>().map(CopyMessage::Offer)
}

impl WireCopy {
    pub(super) fn of(
        IncidentCopy { host, incarnation, uptime_ms, began_unix_ms, age_ms, incident }: IncidentCopy,
    ) -> Self {
        let (positional, undetected_ms) = (encode(&incident), incident.undetected_ms);
        let is_retired = incident.is_retired;
        Self { host, incarnation, uptime_ms, began_unix_ms, age_ms, positional, undetected_ms, is_retired }
    }

    pub(super) fn into_copy(self) -> Option<IncidentCopy> {
        let Self { host, incarnation, uptime_ms, began_unix_ms, age_ms, positional, undetected_ms, is_retired } =
            Some(self).filter(|copy| copy.encoded_len() <= COPY_BYTES_MAX)?;
        let mut incident = HostIncident { undetected_ms, ..decode(&positional).ok()? };
        incident.is_retired = is_retired;
        ServiceName::from_peer(&incident.service).ok()?;
        Some(IncidentCopy { host, incarnation, uptime_ms, began_unix_ms, age_ms, incident })
    }
}

/// More than the longest names and reason need. A usual copy has 150 bytes.
const COPY_BYTES_MAX: usize = 4_096;
