//! The wire format of the override register's messages, validated once when read.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::Action;
use serde::{Deserialize, Serialize};

use super::digest::{Malformed, is_valid_name, millis};
use crate::core::cluster::overrides::{ClusterOverride, Replication, SHARD_MAX, SHARDS, ShardState, Subject};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::override_wire;

#[derive(Serialize, Deserialize)]
pub(crate) struct WireEntry {
    service: String,
    number: u64,
    host: String,
    uid: u32,
    command: Action,
    reason: Option<String>,
    lasting_ms: Option<u64>,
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
    RecursivePush { cluster_override: WireEntry, cluster_ms: u64 },
    RecursiveDifferences { host: String, sent_ns: u64, clock_ms: u64, shards: Vec<WireShard<(WireEntry, bool)>> },
}

/// A shard's index, horizon and entries.
type WireShard<E> = (usize, u64, Vec<E>);

impl WireEntry {
    fn of(entry: &ClusterOverride) -> Self {
        Self {
            service: entry.service.for_peers().into_owned(),
            number: entry.number,
            host: entry.host.to_string(),
            uid: entry.uid,
            command: override_wire::written(entry.command),
            reason: entry.reason.as_deref().map(str::to_owned),
            lasting_ms: entry.lasting.map(millis),
            age_ms: millis(entry.age),
            is_expired: entry.is_expired,
            issued_ms: entry.issued_ms,
            is_estimated: entry.is_estimated,
        }
    }

    fn into_override(self, is_recursive: bool) -> Result<ClusterOverride, Malformed> {
        let is_plain = |text: &String| text.len() <= REASON_MAX && !text.chars().any(char::is_control);
        if !self.reason.as_ref().is_none_or(is_plain) {
            return Err(Malformed);
        }
        Ok(ClusterOverride {
            service: service_name(&self.service)?,
            number: self.number,
            host: host_id(&self.host)?,
            uid: self.uid,
            command: override_wire::read(self.command),
            reason: self.reason.map(Arc::from),
            age: Duration::from_millis(self.age_ms),
            lasting: self.lasting_ms.map(Duration::from_millis),
            is_expired: self.is_expired,
            issued_ms: self.issued_ms,
            is_estimated: self.is_estimated,
            is_recursive,
        })
    }
}

impl WireReplication {
    pub(crate) fn of(message: Replication) -> Self {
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
            Replication::Differences { host, sent, clock_ms, shards }
                if shards.iter().flat_map(|shard| &shard.overrides).any(|entry| entry.is_recursive) =>
            {
                let shards = write_shards(&shards, |entry| (WireEntry::of(entry), entry.is_recursive));
                Self::RecursiveDifferences { host: host.to_string(), sent_ns: sent.as_nanos(), clock_ms, shards }
            }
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
            let bytes = encode(&WireReplication::of(message.clone()));
            assert!(bytes.len() < MESSAGE_MAX - 16, "{}", bytes.len());
            assert_eq!(decode::<WireReplication>(&bytes).and_then(WireReplication::into_message), Ok(message));
        }
    }
}
