//! Connects the override register's replicator to gossip, and reports clock skew.

use std::net::SocketAddr;
use std::time::Duration;

use breaker_client::wire::Reason;

use super::Driver;
use crate::core::cluster::overrides::clocks::SKEW_MAX;
use crate::core::cluster::overrides::{Pushed, Replication};
use crate::core::members::MemberView;
use crate::core::time::MonoTime;
use crate::mail::ToPeers;
use crate::notices::notice;

impl Driver {
    /// The time that stamps overrides, in milliseconds since 1970.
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
        let members = self.engine.members.peers();
        let differing = self.replicator.peer_to_compare(now, &mut self.engine.rng, &self.overrides, members);
        let unsampled = self.replicator.peers_to_sample(now, &self.engine.identity.node, members);
        if let Some(peer) = differing {
            self.compare_with(now, peer);
        }
        if !unsampled.is_empty() {
            self.replicate(unsampled, Replication::Compare { sent: now, checksums: Vec::new() });
        }
    }

    pub(super) fn receive_replication(&mut self, now: MonoTime, from: SocketAddr, message: Replication) {
        match message {
            Replication::Push { cluster_override: pushed, cluster_ms } => {
                match self.overrides.receive_push(now, &pushed, cluster_ms, self.cluster_ms(now)) {
                    Pushed::Doubtful => return self.compare_with(now, from),
                    Pushed::Merged => self.register_changed(now),
                    Pushed::Known => {}
                }
                let (host, is_applied) = (self.engine.me(), self.overrides.is_applied(&pushed).unwrap_or(false));
                let (subject, number) = (pushed.subject(), pushed.number);
                self.replicate(vec![from], Replication::Confirm { host, subject, number, is_applied });
            }
            Replication::Confirm { host, subject, number, is_applied } => {
                self.acknowledgements.confirm(&host, &subject, number, is_applied);
            }
            Replication::Compare { sent, checksums } => {
                let shards = self.overrides.answer(now, sent, &checksums);
                let (host, clock_ms) = (self.engine.me(), self.engine.unix_ms(now));
                self.replicate(vec![from], Replication::Differences { host, sent, clock_ms, shards });
            }
            Replication::Differences { host, sent, clock_ms, shards } => {
                if self.replicator.receive_differences(now, &mut self.overrides, host, sent, clock_ms, shards) {
                    self.register_changed(now);
                    self.compare_with(now, from);
                }
            }
        }
    }

    /// By how many seconds this host's wall clock is ahead of the cluster time.
    pub(super) fn clock_skew_s(&self, now: MonoTime) -> i64 {
        self.engine.unix_ms(now).wrapping_sub(self.cluster_ms(now)).cast_signed() / 1_000
    }

    /// A notice about this host's clock, or else about the peer whose clock is furthest off.
    pub(super) fn clock_notice(&self, now: MonoTime) -> Option<Reason> {
        let peers = self.replicas().filter_map(|peer| Some((peer.node.as_str(), peer.agent.as_ref()?.clock_skew_s)));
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

    fn compare_with(&mut self, now: MonoTime, peer: SocketAddr) {
        let request = self.replicator.compare(now, &self.overrides);
        self.replicate(vec![peer], request);
    }

    /// The live peers that have the register.
    fn replicas(&self) -> impl Iterator<Item = &MemberView> {
        self.engine.members.peers().iter().filter(|peer| peer.is_replica())
    }
}
