//! Keeps the override register equal on all hosts, and samples the peers' clocks.
//!
//! A new order is pushed to all live peers (`acknowledgements`). Whatever that misses is repaired here: each host
//! publishes a checksum of its register, and fetches the differing shards from a peer whose checksum is another.

use std::net::SocketAddr;
use std::time::Duration;

use breaker_client::wire::Reason;
use rand::Rng;

use super::Driver;
use crate::core::cluster::overrides::clocks::{Clocks, SAMPLES_MAX, SKEW_MAX, agree};
use crate::core::cluster::overrides::{ClusterOverride, Replication};
use crate::core::digest::Liveness;
use crate::core::fnv::Fnv;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::mail::{MemberView, ToPeers};
use crate::notices::notice;

#[derive(Debug, Default)]
pub(super) struct Replicator {
    clocks: Clocks,
    /// The earliest time for the next comparison.
    next_comparison: MonoTime,
    /// The earliest time for the next clock samples.
    next_sample: MonoTime,
}

impl Driver {
    /// The time that stamps orders, in milliseconds since 1970.
    pub(super) fn cluster_ms(&self, now: MonoTime) -> u64 {
        self.replicator.clocks.cluster_ms(now, self.engine.unix_ms(now))
    }

    /// The same, if most of the sampled clocks agree on it.
    pub(super) fn confirmed_ms(&self, now: MonoTime) -> Option<u64> {
        self.replicator.clocks.confirmed_ms(now, self.engine.unix_ms(now))
    }

    /// Sends a message to peers. If gossip has no room for it, it is lost like any datagram.
    pub(super) fn replicate(&self, to: Vec<SocketAddr>, message: Replication) {
        self.engine.outlets.questions.try_send(ToPeers::Replication { to, message: Box::new(message) }).ok();
    }

    /// Compares registers with one peer whose checksum differs, and refreshes the clock samples.
    pub(super) fn reconcile(&mut self, now: MonoTime) {
        if now >= self.replicator.next_comparison {
            let checksum = self.overrides.checksum();
            let differs = |peer: &&MemberView| peer.agent.info().is_some_and(|info| info.overrides != checksum);
            let peers: Vec<SocketAddr> = self.replicas().filter(differs).map(|peer| peer.address).collect();
            if !peers.is_empty() {
                let peer = peers[self.engine.rng.next_u32() as usize % peers.len()];
                self.compare_with(now, peer);
            }
        }
        if now >= self.replicator.next_sample {
            self.sample_clocks(now);
        }
    }

    pub(super) fn receive_replication(&mut self, now: MonoTime, from: SocketAddr, message: Replication) {
        match message {
            Replication::Push { cluster_override, cluster_ms } => {
                self.receive_push(now, from, &cluster_override, cluster_ms)
            }
            Replication::Confirm { host, subject, number, is_applied } => {
                self.acknowledgements.confirm(&host, &subject, number, is_applied);
            }
            Replication::Compare { sent, checksums } => {
                // Begin at a varying shard, so that those in which the peer is ahead do not always fill the message.
                let shards = self.overrides.differences(
                    now,
                    &checksums,
                    Fnv::of(&sent.as_nanos().to_le_bytes()).mixed() as usize,
                );
                let (host, clock_ms) = (self.engine.me(), self.engine.unix_ms(now));
                self.replicate(vec![from], Replication::Differences { host, sent, clock_ms, shards });
            }
            // The ages in a late answer are too low.
            Replication::Differences { sent, .. } if sent > now || now.since(sent) > ROUND_TRIP_MAX => {}
            Replication::Differences { host, sent, clock_ms, shards } => {
                self.replicator.clocks.record(now, host, sent, clock_ms);
                if shards.into_iter().filter_map(|shard| self.overrides.merge(now, shard).then_some(())).count() > 0 {
                    self.register_changed(now);
                    self.compare_with(now, from);
                }
            }
        }
    }

    /// Merges an order from the state plane, unless its publisher has the register and so the exact one.
    pub(super) fn receive_legacy_override(&mut self, now: MonoTime, relay: &HostId, cluster_override: ClusterOverride) {
        let is_legacy = self.engine.members.peer(relay).is_none_or(|peer| peer.agent.info().is_none());
        if is_legacy && self.overrides.merge_legacy(now, self.cluster_ms(now), relay, cluster_override) {
            self.register_changed(now);
        }
    }

    /// By how many seconds this host's wall clock is ahead of the cluster time.
    pub(super) fn clock_skew_s(&self, now: MonoTime) -> i64 {
        self.engine.unix_ms(now).wrapping_sub(self.cluster_ms(now)).cast_signed() / 1_000
    }

    /// A notice about this host's clock, or else about the peer whose clock is furthest off.
    pub(super) fn clock_notice(&self, now: MonoTime) -> Option<Reason> {
        let peers = self.replicas().filter_map(|peer| Some((peer.node.as_str(), peer.agent.info()?.clock_skew_s)));
        let skewed: Vec<(&str, i64)> =
            peers.chain([("this host", self.clock_skew_s(now))]).filter(|(_, skew)| *skew != 0).collect();
        let (host, skew_s) = skewed.iter().max_by_key(|(host, skew)| (*host == "this host", skew.unsigned_abs()))?;
        let distance = humantime::format_duration(Duration::from_secs(skew_s.unsigned_abs()));
        let direction = if *skew_s > 0 { "ahead of" } else { "behind" };
        let others =
            if skewed.len() > 1 { format!(", and {} more clocks differ", skewed.len() - 1) } else { String::new() };
        let text = format!(
            "the clock of {host} is {distance} {direction} the cluster's{others}; the tolerated skew is {SKEW_MAX:?}: \
             synchronize the clocks, or overrides given during a partition may take effect in the wrong order"
        );
        Some(notice("clock_skew", text))
    }

    fn receive_push(&mut self, now: MonoTime, from: SocketAddr, cluster_override: &ClusterOverride, sender_ms: u64) {
        if self.overrides.is_applied(cluster_override).is_none() {
            // The push may have been delayed, which falsifies its age. The answer to a comparison is timed.
            if !agree(sender_ms, self.cluster_ms(now)) {
                return self.compare_with(now, from);
            }
            if self.overrides.merge_override(now, cluster_override.clone()) {
                self.register_changed(now);
            }
        }
        let (host, is_applied) = (self.engine.me(), self.overrides.is_applied(cluster_override).unwrap_or(false));
        self.replicate(
            vec![from],
            Replication::Confirm {
                host,
                subject: cluster_override.subject(),
                number: cluster_override.number,
                is_applied,
            },
        );
    }

    fn compare_with(&mut self, now: MonoTime, peer: SocketAddr) {
        self.replicator.next_comparison = now + COMPARISON_PAUSE;
        self.replicate(vec![peer], Replication::Compare { sent: now, checksums: self.overrides.checksums() });
    }

    /// Asks the same few peers for their clocks each time, so that few pairs of hosts need a handshake.
    fn sample_clocks(&mut self, now: MonoTime) {
        let me = Fnv::of(self.engine.identity.node.as_bytes());
        let mut peers: Vec<&MemberView> = self.replicas().collect();
        peers.sort_by_cached_key(|peer| me.with(peer.node.as_str().as_bytes()).mixed());
        let is_due = |peer: &&MemberView| {
            self.replicator.clocks.sampled_at(&peer.node).is_none_or(|at| now.since(at) >= SAMPLE_INTERVAL)
        };
        let due: Vec<SocketAddr> =
            peers.into_iter().take(SAMPLES_MAX).filter(is_due).map(|peer| peer.address).collect();
        self.replicator.next_sample = now + SAMPLE_PAUSE;
        if !due.is_empty() {
            self.replicate(due, Replication::Compare { sent: now, checksums: Vec::new() });
        }
    }

    /// The live peers that have the register.
    pub(super) fn replicas(&self) -> impl Iterator<Item = &MemberView> {
        self.engine.members.peers().iter().filter(|peer| peer.liveness == Liveness::Live && peer.agent.info().is_some())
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
