//! Sends a new override to the live peers until each has answered.

use ::core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster_override::{ClusterOverride, Subject};
use crate::members::MemberView;
use crate::name::HostId;
use crate::time::MonoTime;

#[derive(Clone, Debug)]
pub struct Push {
    pushed: ClusterOverride,
    issued: MonoTime,
    unanswered: BTreeMap<HostId, SocketAddr>,
    applied: BTreeSet<HostId>,
    next_attempt: MonoTime,
}

impl Push {
    pub fn new(now: MonoTime, pushed: ClusterOverride, members: &[MemberView]) -> Self {
        let peers = members.iter().filter(|peer| peer.is_live());
        let unanswered = peers.map(|peer| (peer.node.clone(), peer.address)).collect();
        Self { pushed, issued: now, unanswered, applied: BTreeSet::new(), next_attempt: now }
    }

    /// The time of the next attempt; `None` once all peers have answered.
    pub fn deadline(&self) -> Option<MonoTime> {
        (!self.unanswered.is_empty()).then_some(self.next_attempt)
    }

    /// If an attempt is due, returns its receivers and the override with its current age.
    pub fn attempt(&mut self, now: MonoTime) -> Option<(Vec<SocketAddr>, ClusterOverride)> {
        self.deadline().filter(|due| now >= *due)?;
        self.next_attempt = now + INTERVAL;
        let aged = ClusterOverride { age: now.since(self.issued), ..self.pushed.clone() };
        Some((self.unanswered.values().copied().collect(), aged))
    }

    /// Records a peer's answer, if it is for this override.
    pub fn confirm(&mut self, host: &HostId, subject: &Subject, number: u64, is_applied: bool) {
        let is_for_this = self.pushed.number == number && self.pushed.subject() == *subject;
        if is_for_this && self.unanswered.remove(host).is_some() && is_applied {
            self.applied.insert(host.clone());
        }
    }

    pub fn is_applied_by(&self, host: &HostId) -> bool {
        self.applied.contains(host)
    }
}

/// The time between attempts.
const INTERVAL: Duration = Duration::from_millis(150);
