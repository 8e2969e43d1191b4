//! The wire formats of cluster-wide overrides, validated once when read: the register's messages on the query plane, and
//! the values on the state plane that agents without the register use.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::Action;
use serde::{Deserialize, Serialize};

use super::digest::{Malformed, is_valid_name, millis};
use super::heartbeat::{Stamp, WireStamp};
use crate::core::cluster::overrides::{ClusterOverride, Replication, SHARD_MAX, SHARDS, ShardState, Subject};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::override_wire;

/// An override on the state plane, without its service, and when it was written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireOverride {
    fields: OverrideFields,
    stamp: WireStamp,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct OverrideFields {
    number: u64,
    host: String,
    uid: u32,
    command: Action,
    reason: Option<String>,
    lasting_ms: Option<u64>,
}

/// An override in a message of the register.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireEntry {
    service: String,
    fields: OverrideFields,
    age_ms: u64,
    is_expired: bool,
    issued_ms: Option<u64>,
    is_estimated: bool,
}

/// Append-only: variants are encoded by position.
#[derive(Serialize, Deserialize)]
pub(crate) enum WireReplication {
    Push { cluster_override: WireEntry, cluster_ms: u64 },
    Confirm { host: String, service: String, is_deploy: bool, number: u64, is_applied: bool },
    Compare { sent_ns: u64, checksums: Vec<u64> },
    Differences { host: String, sent_ns: u64, clock_ms: u64, shards: Vec<WireShard<WireEntry>> },
    // Agents up to 0.2.1 ignore the following ones.
    RecursivePush { cluster_override: WireEntry, cluster_ms: u64 },
    RecursiveDifferences { host: String, sent_ns: u64, clock_ms: u64, shards: Vec<WireShard<(WireEntry, bool)>> },
}

/// A shard's index, horizon and entries.
type WireShard<E> = (usize, u64, Vec<E>);

impl WireOverride {
    pub(crate) fn of(cluster_override: &ClusterOverride, stamp: Stamp) -> Self {
        Self { fields: OverrideFields::of(cluster_override), stamp: stamp.into() }
    }

    /// Validates and decodes the override and its stamp.
    pub(crate) fn into_override(self, service: ServiceName) -> Result<(ClusterOverride, Stamp), Malformed> {
        Ok((self.fields.into_override(service)?, self.stamp.into()))
    }
}

impl OverrideFields {
    fn of(cluster_override: &ClusterOverride) -> Self {
        Self {
            number: cluster_override.number,
            host: cluster_override.host.to_string(),
            uid: cluster_override.uid,
            command: override_wire::written(cluster_override.command),
            reason: cluster_override.reason.as_deref().map(str::to_owned),
            lasting_ms: cluster_override.lasting.map(millis),
        }
    }

    fn into_override(self, service: ServiceName) -> Result<ClusterOverride, Malformed> {
        let Self { number, host, uid, command, reason, lasting_ms } = self;
        let is_plain = |text: &String| text.len() <= REASON_MAX && !text.chars().any(char::is_control);
        if !reason.as_ref().is_none_or(is_plain) {
            return Err(Malformed);
        }
        Ok(ClusterOverride {
            service,
            number,
            host: host_id(&host)?,
            uid,
            command: override_wire::read(command),
            reason: reason.map(Arc::from),
            age: Duration::ZERO,
            lasting: lasting_ms.map(Duration::from_millis),
            is_expired: false,
            issued_ms: None,
            is_estimated: false,
            is_recursive: false,
        })
    }
}

impl WireEntry {
    fn of(cluster_override: &ClusterOverride) -> Self {
        let (service, fields) =
            (cluster_override.service.for_peers().into_owned(), OverrideFields::of(cluster_override));
        let ClusterOverride { is_expired, issued_ms, is_estimated, .. } = *cluster_override;
        Self { service, fields, age_ms: millis(cluster_override.age), is_expired, issued_ms, is_estimated }
    }

    fn into_override(self, is_recursive: bool) -> Result<ClusterOverride, Malformed> {
        let Self { service, fields, age_ms, is_expired, issued_ms, is_estimated } = self;
        Ok(ClusterOverride {
            age: Duration::from_millis(age_ms),
            is_expired,
            issued_ms,
            is_estimated,
            is_recursive,
            ..fields.into_override(service_name(&service)?)?
        })
    }
}

impl WireReplication {
    /// The forms in which a message is sent. Shards with a recursive override also go in the form that all agents read.
    /// Its push does not, so an agent that applies it to the service alone never confirms it.
    pub(crate) fn forms(message: Replication) -> impl Iterator<Item = Self> {
        let recursive = match &message {
            Replication::Differences { host, sent, clock_ms, shards }
                if shards.iter().flat_map(|shard| &shard.overrides).any(|entry| entry.is_recursive) =>
            {
                let shards = write_shards(shards, |entry| (WireEntry::of(entry), entry.is_recursive));
                let (host, sent_ns) = (host.to_string(), sent.as_nanos());
                Some(Self::RecursiveDifferences { host, sent_ns, clock_ms: *clock_ms, shards })
            }
            _ => None,
        };
        recursive.into_iter().chain([Self::of(message)])
    }

    fn of(message: Replication) -> Self {
        match message {
            Replication::Push { cluster_override, cluster_ms } if cluster_override.is_recursive => {
                Self::RecursivePush { cluster_override: WireEntry::of(&cluster_override), cluster_ms }
            }
            Replication::Push { cluster_override, cluster_ms } => {
                Self::Push { cluster_override: WireEntry::of(&cluster_override), cluster_ms }
            }
            Replication::Confirm { host, subject: Subject { service, is_deploy }, number, is_applied } => {
                Self::Confirm {
                    host: host.to_string(),
                    service: service.for_peers().into_owned(),
                    is_deploy,
                    number,
                    is_applied,
                }
            }
            Replication::Compare { sent, checksums } => Self::Compare { sent_ns: sent.as_nanos(), checksums },
            Replication::Differences { host, sent, clock_ms, shards } => Self::Differences {
                host: host.to_string(),
                sent_ns: sent.as_nanos(),
                clock_ms,
                shards: write_shards(&shards, WireEntry::of),
            },
        }
    }

    pub(crate) fn into_message(self) -> Result<Replication, Malformed> {
        Ok(match self {
            Self::Push { cluster_override, cluster_ms } => {
                Replication::Push { cluster_override: cluster_override.into_override(false)?, cluster_ms }
            }
            Self::RecursivePush { cluster_override, cluster_ms } => {
                Replication::Push { cluster_override: cluster_override.into_override(true)?, cluster_ms }
            }
            Self::Confirm { host, service, is_deploy, number, is_applied } => {
                let subject = Subject { service: service_name(&service)?, is_deploy };
                Replication::Confirm { host: host_id(&host)?, subject, number, is_applied }
            }
            Self::Compare { sent_ns, checksums } => {
                Replication::Compare { sent: MonoTime::from_nanos(sent_ns), checksums }
            }
            Self::Differences { host, sent_ns, clock_ms, shards } => Replication::Differences {
                host: host_id(&host)?,
                sent: MonoTime::from_nanos(sent_ns),
                clock_ms,
                shards: read_shards(shards, |entry| entry.into_override(false))?,
            },
            Self::RecursiveDifferences { host, sent_ns, clock_ms, shards } => Replication::Differences {
                host: host_id(&host)?,
                sent: MonoTime::from_nanos(sent_ns),
                clock_ms,
                shards: read_shards(shards, |(entry, is_recursive)| entry.into_override(is_recursive))?,
            },
        })
    }
}

fn write_shards<E>(shards: &[ShardState], write: fn(&ClusterOverride) -> E) -> Vec<WireShard<E>> {
    shards.iter().map(|shard| (shard.index, shard.horizon, shard.overrides.iter().map(write).collect())).collect()
}

fn read_shards<E>(
    shards: Vec<WireShard<E>>,
    read: fn(E) -> Result<ClusterOverride, Malformed>,
) -> Result<Vec<ShardState>, Malformed> {
    let shard = |(index, horizon, overrides): WireShard<E>| {
        if index >= SHARDS || overrides.len() > SHARD_MAX {
            return Err(Malformed);
        }
        let overrides = overrides.into_iter().map(read).collect::<Result<_, _>>()?;
        Ok(ShardState { index, horizon, overrides })
    };
    shards.into_iter().map(shard).collect()
}

fn host_id(text: &str) -> Result<HostId, Malformed> {
    is_valid_name(text).then(|| HostId::new(text)).ok_or(Malformed)
}

fn service_name(text: &str) -> Result<ServiceName, Malformed> {
    ServiceName::from_peer(text).or(Err(Malformed))
}

/// Longest reason, in bytes.
const REASON_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::cluster::overrides::Command;
    use crate::core::name::NAME_MAX;
    use crate::gossip::wire::digest::{LABEL_MAX, decode, encode};
    use crate::seal::MESSAGE_MAX;

    #[test]
    fn the_largest_messages_fit_and_read_back() {
        [false, true].into_iter().for_each(assert_largest_messages_read_back);
    }

    fn assert_largest_messages_read_back(is_recursive: bool) {
        let host = HostId::new(&"h".repeat(LABEL_MAX));
        let cluster_override = ClusterOverride {
            service: ServiceName::parse(&"s".repeat(NAME_MAX)).unwrap(),
            number: u64::MAX,
            host: host.clone(),
            uid: u32::MAX,
            command: Command::Deploy,
            reason: Some("r".repeat(REASON_MAX).into()),
            age: Duration::from_millis(u64::MAX),
            lasting: Some(Duration::from_millis(u64::MAX)),
            is_expired: true,
            issued_ms: Some(u64::MAX),
            is_estimated: true,
            is_recursive,
        };
        let mut shards = vec![ShardState { index: SHARDS - 1, horizon: u64::MAX, overrides: Vec::new() }; SHARDS];
        shards[0].overrides = vec![cluster_override.clone(); SHARD_MAX];
        let sent = MonoTime::from_nanos(u64::MAX);
        for message in [
            Replication::Confirm {
                host: host.clone(),
                subject: cluster_override.subject(),
                number: 7,
                is_applied: true,
            },
            Replication::Push { cluster_override, cluster_ms: u64::MAX },
            Replication::Compare { sent, checksums: vec![u64::MAX; SHARDS] },
            Replication::Differences { host, sent, clock_ms: u64::MAX, shards },
        ] {
            let bytes = encode(&WireReplication::forms(message.clone()).next().unwrap());
            assert!(bytes.len() < MESSAGE_MAX - 16, "{}", bytes.len());
            assert_eq!(decode::<WireReplication>(&bytes).and_then(WireReplication::into_message), Ok(message));
        }
    }
}
