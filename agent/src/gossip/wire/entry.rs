//! The keys and values agents publish to each other.
//!
//! ```text
//! d/SERVICE        a failure digest: base64 of bincode, at most DIGEST_VALUE_MAX characters
//! agent            the checksum of its override register, and its own condition
//! size             the size of the cluster that it expects, in decimal; `agent` cannot gain a field
//! host             the host's status: base64 of bincode, at most HOST_VALUE_MAX characters
//! settings         settings that should match on all hosts, as readable text
//! keys             the agent's gossip keys, and changes to them
//! p/SERVICE        the host's ping results for a failing service
//! checks/N         the services it pings, as marks
//! proxies          the state of its proxies
//! waits            which services it sees waiting for which slow ones
//! claims           which applications use which services, as hashes
//! drill            its drill status
//! pool             between gateways: the summary of its pool
//! marks            the agent reads abbreviated messages; the value is ignored
//! bye              the agent is leaving; the value is ignored
//! ```
//! The encoded types are private mirrors of the core's, so the core may change; the wire format may only gain keys. A
//! peer's input is decoded and validated once, here. A failure digest carries a [`Stamp`], because the value alone does
//! not show how long it was in transit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use breaker_client::wire::{ProxyKind, ProxyState};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::agent_info::WireAgent;
use super::digest::{Malformed, WireDigest, decode, encode};
use super::drill::WireDrill;
use super::fleet::WirePool;
use super::heartbeat::{Stamp, WireStamp};
use super::host_status::{RoundedStatus, WireHost};
use super::keys::WireKeys;
use super::pings::{LISTS_MAX, WirePings, marks};
use crate::core::checks::{Mark, Pings};
use crate::core::digest::{FailureDigest, HostStatus};
use crate::core::drill::DrillStatus;
use crate::core::fleet::RegionReport;
use crate::core::members::AgentInfo;
use crate::core::name::{ServiceName, for_peers};
use crate::core::warnings::Waits;
use crate::mail::ClaimHashes;
use crate::seal::keyring::KeyringStatus;

/// A decoded key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyValue {
    /// A failure digest, and when it was written.
    Digest {
        digest: FailureDigest,
        stamp: Stamp,
    },
    Agent(AgentInfo),
    ClusterSize(usize),
    Host(HostStatus),
    /// Its settings that should be the same on all hosts.
    Settings(Arc<str>),
    Keys(KeyringStatus),
    /// Its ping results for a service.
    Pings {
        service: ServiceName,
        pings: Pings,
    },
    /// Which services wait for which others.
    Waits(Waits),
    Proxies(BTreeMap<ProxyKind, ProxyState>),
    Claims(ClaimHashes),
    Drill(Option<Box<DrillStatus>>),
    /// A list of what it pings.
    Checks {
        list: usize,
        marks: BTreeSet<Mark>,
    },
    /// A gateway's summary of its pool.
    Pool(Box<RegionReport>),
    /// The agent reads abbreviated messages.
    Marks,
    /// The agent is leaving.
    Bye,
    /// A key of a later version.
    Unknown,
}

impl KeyValue {
    pub fn read(key: &str, value: &str) -> Result<Self, Malformed> {
        match key {
            HOST => Ok(Self::Host(read::<WireHost>(value, HOST_VALUE_MAX)?.into_status()?)),
            AGENT => Ok(Self::Agent(read::<WireAgent>(value, AGENT_VALUE_MAX)?.into_info()?)),
            SIZE => value.parse::<u16>().map(|size| Self::ClusterSize(size.into())).or(Err(Malformed)),
            POOL => Ok(Self::Pool(Box::new(read::<WirePool>(value, POOL_VALUE_MAX)?.into_report()?))),
            MARKS => Ok(Self::Marks),
            BYE => Ok(Self::Bye),
            SETTINGS if value.len() <= SETTINGS_MAX => Ok(Self::Settings(value.into())),
            SETTINGS => Err(Malformed),
            KEYS => Ok(Self::Keys(read::<WireKeys>(value, KEYS_VALUE_MAX)?.into_status()?)),
            PROXIES => Ok(Self::Proxies(read(value, PROXIES_VALUE_MAX)?)),
            CLAIMS => Ok(Self::Claims(read(value, CLAIMS_VALUE_MAX)?)),
            WAITS => {
                let waits: Waits = read(value, WAITS_VALUE_MAX)?;
                let name = |name: &str| ServiceName::from_peer(name).ok().map(|name| Box::from(name.as_str()));
                let waits = waits.iter().map(|(caller, service)| name(caller).zip(name(service)));
                waits.collect::<Option<_>>().map(Self::Waits).ok_or(Malformed)
            }
            DRILL if value.is_empty() => Ok(Self::Drill(None)),
            DRILL => Ok(Self::Drill(Some(Box::new(read::<WireDrill>(value, DRILL_VALUE_MAX)?.into_status()?)))),
            _ if key.starts_with(PINGS_PREFIX) => {
                let service = pinged_of(key).ok_or(Malformed)?;
                Ok(Self::Pings { service, pings: read::<WirePings>(value, PINGS_VALUE_MAX)?.into_pings()? })
            }
            _ if key.starts_with(CHECKS_PREFIX) => {
                let list = key.strip_prefix(CHECKS_PREFIX).and_then(|list| list.parse().ok());
                let list = list.filter(|list| *list < LISTS_MAX).ok_or(Malformed)?;
                if value.len() > HOST_VALUE_MAX {
                    return Err(Malformed);
                }
                Ok(Self::Checks { list, marks: marks(&STANDARD_NO_PAD.decode(value).or(Err(Malformed))?)? })
            }
            _ if key.starts_with(DIGEST_PREFIX) => {
                let service = service_of(key).ok_or(Malformed)?;
                let DigestValue { content, stamp } = read(value, DIGEST_VALUE_MAX)?;
                Ok(Self::Digest { digest: content.into_digest(service)?, stamp: stamp.into() })
            }
            _ => Ok(Self::Unknown),
        }
    }
}

/// Returns the service, if the key is a failure digest's.
pub(crate) fn service_of(key: &str) -> Option<ServiceName> {
    ServiceName::from_peer(key.strip_prefix(DIGEST_PREFIX)?).ok()
}

/// Returns the service, if the key holds ping results.
pub(crate) fn pinged_of(key: &str) -> Option<ServiceName> {
    ServiceName::from_peer(key.strip_prefix(PINGS_PREFIX)?).ok()
}

pub(crate) fn pings_key(service: &ServiceName) -> String {
    format!("{PINGS_PREFIX}{}", service.for_peers())
}

pub(crate) fn pings_value(pings: Pings) -> String {
    write(&WirePings::from(pings))
}

pub(crate) fn proxies_value(proxies: &BTreeMap<ProxyKind, ProxyState>) -> String {
    write(proxies)
}

pub(crate) fn claims_value(claims: &ClaimHashes) -> String {
    write(claims)
}

pub(crate) fn pool_value(report: &RegionReport) -> String {
    write(&WirePool::of(report))
}

pub(crate) fn waits_value(waits: &Waits) -> String {
    write(
        &waits.iter().map(|(caller, service)| (for_peers(caller).into(), for_peers(service).into())).collect::<Waits>(),
    )
}

/// Encodes a drill status; `None` becomes the empty string.
pub(crate) fn drill_value(content: Option<&DrillStatus>) -> String {
    content.map_or_else(String::new, |content| write(&WireDrill::of(content)))
}

/// The key of a list of what the host pings.
pub(crate) fn checks_key(list: usize) -> String {
    format!("{CHECKS_PREFIX}{list}")
}

/// The value of such a list.
pub(crate) fn checks_value(list: &[u8]) -> String {
    STANDARD_NO_PAD.encode(list)
}

pub(crate) fn agent_value(info: &AgentInfo) -> String {
    write(&WireAgent::of(info))
}

pub(crate) fn keys_value(content: &KeyringStatus) -> String {
    write(&WireKeys::of(content))
}

pub(crate) fn digest_key(service: &ServiceName) -> String {
    format!("{DIGEST_PREFIX}{}", service.for_peers())
}

pub(crate) fn digest_value(digest: &FailureDigest, stamp: Stamp) -> String {
    write(&DigestValue { content: WireDigest::of(digest), stamp: stamp.into() })
}

/// The decoded length of a base64 value.
pub(crate) fn value_bytes(value: &str) -> usize {
    value.len() * 3 / 4
}

/// The value of the host: as many rates as there is room for.
pub(crate) fn host_value(host: &RoundedStatus) -> String {
    STANDARD_NO_PAD.encode(host.fit(HOST_VALUE_MAX / 4 * 3))
}

#[derive(Serialize, Deserialize)]
struct DigestValue {
    content: WireDigest,
    stamp: WireStamp,
}

fn write(value: &impl Serialize) -> String {
    STANDARD_NO_PAD.encode(encode(value))
}

fn read<T: DeserializeOwned>(value: &str, chars_max: usize) -> Result<T, Malformed> {
    if value.len() > chars_max {
        return Err(Malformed);
    }
    decode(&STANDARD_NO_PAD.decode(value).or(Err(Malformed))?)
}

pub(crate) const AGENT: &str = "agent";

/// Longest `agent` value in base64: the longest node id, and three numbers.
const AGENT_VALUE_MAX: usize = 400;

pub(crate) const SIZE: &str = "size";

pub(crate) const HOST: &str = "host";

/// The key of the settings that should be the same on all hosts.
pub(crate) const SETTINGS: &str = "settings";

pub(crate) const KEYS: &str = "keys";

/// Longest `keys` value in base64: a full ring, and as many removed keys.
const KEYS_VALUE_MAX: usize = 1_100;

pub(crate) const PROXIES: &str = "proxies";

/// Longest `proxies` value in base64: two bytes for each kind of proxy.
const PROXIES_VALUE_MAX: usize = 16;

/// The key of which services wait for which others.
pub(crate) const WAITS: &str = "waits";

/// Longest `waits` value in base64: 1.5 KB.
const WAITS_VALUE_MAX: usize = 2_000;

pub(crate) const CLAIMS: &str = "claims";

/// Longest `claims` value in base64: 1.5 KB.
const CLAIMS_VALUE_MAX: usize = 2_000;

pub(crate) const DRILL: &str = "drill";

/// Longest `drill` value in base64: the marks of 256 hosts, the longest name and the longest reason.
const DRILL_VALUE_MAX: usize = 3_200;

pub(crate) const POOL: &str = "pool";

/// Longest `pool` value in base64: 64 services with the longest names and numbers.
const POOL_VALUE_MAX: usize = 24_000;

/// The key that announces support for abbreviated messages.
pub(crate) const MARKS: &str = "marks";

/// The key that says goodbye.
pub(crate) const BYE: &str = "bye";

/// Longest `settings` value in bytes.
const SETTINGS_MAX: usize = 400;

const DIGEST_PREFIX: &str = "d/";

const PINGS_PREFIX: &str = "p/";

const CHECKS_PREFIX: &str = "checks/";

/// Longest ping results in base64: four numbers.
const PINGS_VALUE_MAX: usize = 28;

/// Longest digest in base64: 300 bytes; with the largest numbers there are it takes 190.
pub(crate) const DIGEST_VALUE_MAX: usize = 400;

/// Longest host value in base64: 1.5 KB, so that many fit in one message.
pub(crate) const HOST_VALUE_MAX: usize = 2_000;

#[cfg(test)]
mod tests;
