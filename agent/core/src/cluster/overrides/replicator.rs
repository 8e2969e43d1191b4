//! Keeps the override register equal on all hosts, and samples the peers' clocks.
//!
//! A new override is pushed to all live peers (`push`). Whatever that misses is repaired here: each host publishes a
//! checksum of its register, and fetches the differing shards from a peer with a different checksum.

use ::core::net::SocketAddr;
use std::time::Duration;

use rand_core::Rng;

use super::clocks::{Clocks, SAMPLES_MAX, agree};
use super::cluster_override::ClusterOverride;
use super::shard::ShardState;
use super::{OverrideRegister, Replication};
use crate::fnv::Fnv;
use crate::members::MemberView;
use crate::name::HostId;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub struct Replicator {
    pub clocks: Clocks,
    /// The earliest time for the next comparison.
    next_comparison: MonoTime,
    /// The earliest time for the next clock samples.
    next_sample: MonoTime,
}

/// The result of receiving a pushed override.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pushed {
    /// The register has changed.
    Merged,
    /// The register has this override or a later one.
    Known,
    /// The push may have been delayed, which falsifies its age. A comparison, whose answer is timed, must fetch it.
    Doubtful,
}

impl Replicator {
    /// Picks a peer whose checksum differs, if a comparison is due.
    pub fn peer_to_compare(
        &self,
        now: MonoTime,
        rng: &mut dyn Rng,
        register: &OverrideRegister,
        members: &[MemberView],
    ) -> Option<SocketAddr> {
        if now < self.next_comparison {
            return None;
        }
        let checksum = register.checksum();
        let differs = |peer: &&MemberView| peer.agent.as_ref().is_some_and(|info| info.overrides != checksum);
        let peers: Vec<&MemberView> = members.iter().filter(|peer| peer.is_replica()).filter(differs).collect();
        (!peers.is_empty()).then(|| peers[rng.next_u32() as usize % peers.len()].address)
    }

    /// Begins a comparison, and returns its request.
    pub fn compare(&mut self, now: MonoTime, register: &OverrideRegister) -> Replication {
        self.next_comparison = now + COMPARISON_PAUSE;
        Replication::Compare { sent: now, checksums: register.checksums() }
    }

    /// Returns the peers to ask for their clocks now. `node` asks the same few each time, so that few pairs of hosts
    /// need a handshake.
    pub fn peers_to_sample(&mut self, now: MonoTime, node: &str, members: &[MemberView]) -> Vec<SocketAddr> {
        if now < self.next_sample {
            return Vec::new();
        }
        self.next_sample = now + SAMPLE_PAUSE;
        let me = Fnv::of(node.as_bytes());
        let mut peers: Vec<&MemberView> = members.iter().filter(|peer| peer.is_replica()).collect();
        peers.sort_by_cached_key(|peer| me.with(peer.node.as_str().as_bytes()).mixed());
        let is_due =
            |peer: &&MemberView| self.clocks.sampled_at(&peer.node).is_none_or(|at| now.since(at) >= SAMPLE_INTERVAL);
        peers.into_iter().take(SAMPLES_MAX).filter(is_due).map(|peer| peer.address).collect()
    }

    /// Merges the answer to a comparison that was sent at `sent`. Returns whether the register has changed.
    pub fn receive_differences(
        &mut self,
        now: MonoTime,
        register: &mut OverrideRegister,
        host: HostId,
        sent: MonoTime,
        clock_ms: u64,
        shards: Vec<ShardState>,
    ) -> bool {
        // The ages in a late answer are too low.
        if sent > now || now.since(sent) > ROUND_TRIP_MAX {
            return false;
        }
        self.clocks.record(now, host, sent, clock_ms);
        shards.into_iter().fold(false, |has_changed, shard| register.merge(now, shard) | has_changed)
    }
}

impl OverrideRegister {
    /// The shards that answer a comparison.
    pub fn answer(&self, now: MonoTime, sent: MonoTime, checksums: &[u64]) -> Vec<ShardState> {
        // Begin at a varying shard, so that those in which the peer is ahead do not always fill the message.
        self.differences(now, checksums, Fnv::of(&sent.as_nanos().to_le_bytes()).mixed() as usize)
    }

    /// Merges a pushed override, given the cluster times of its sender and of this host.
    pub fn receive_push(&mut self, now: MonoTime, pushed: &ClusterOverride, sender_ms: u64, own_ms: u64) -> Pushed {
        if self.is_applied(pushed).is_some() {
            Pushed::Known
        } else if !agree(sender_ms, own_ms) {
            Pushed::Doubtful
        } else if self.merge_override(now, pushed.clone()) {
            Pushed::Merged
        } else {
            Pushed::Known
        }
    }
}

/// The shortest time between comparisons, unless the last one brought something new.
const COMPARISON_PAUSE: Duration = Duration::from_millis(200);

/// The longest round trip of a comparison that is used. It bounds the error of an age and of a clock sample.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

/// How often a peer's clock is sampled, and so how soon a stepped clock is reported.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);

/// The shortest time between requests to a peer that has not answered.
const SAMPLE_PAUSE: Duration = Duration::from_millis(500);
