//! Decides which of the previous run's peers to contact.
//!
//! A host that was moved must not link its old cluster with its new one. So the peers of another cluster name are never
//! used, and after a change of the seeds they are used only if the new seeds lead nowhere.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use crate::core::members::MemberView;
use crate::core::time::MonoTime;
use crate::storage::peers::SavedPeers;

/// The saved addresses at which no member has appeared yet.
#[derive(Debug)]
pub(crate) struct Rejoin {
    /// The next to contact comes first.
    pending: VecDeque<SocketAddr>,
    begins: MonoTime,
    /// When a peer was first live.
    joined: Option<MonoTime>,
}

impl Rejoin {
    pub(crate) fn new(saved: &SavedPeers, cluster: &str, seeds: &[String], now: MonoTime) -> Self {
        let pending = saved.addresses.iter().copied().filter(|_| saved.cluster == cluster).collect();
        let has_same_seeds = saved.seeds == seeds.iter().cloned().collect();
        Self { pending, begins: if has_same_seeds { now } else { now + NEW_SEEDS_FIRST }, joined: None }
    }

    /// Returns the addresses to contact in this round.
    pub(crate) fn next(&mut self, members: &[MemberView], now: MonoTime) -> Vec<SocketAddr> {
        self.joined = self.joined.or_else(|| members.iter().any(MemberView::is_live).then_some(now));
        if self.joined.is_some_and(|joined| joined < self.begins || now.since(joined) >= TRIED_AFTER_JOIN) {
            self.pending.clear();
        }
        self.pending.retain(|address| members.iter().all(|member| member.address != *address));
        let count = match self.joined {
            _ if now < self.begins => 0,
            Some(_) => 1,
            None => CONTACTS_WHILE_ALONE,
        };
        let next: Vec<_> = self.pending().take(count).collect();
        self.pending.rotate_left(next.len());
        next
    }

    pub(crate) fn pending(&self) -> impl Iterator<Item = SocketAddr> {
        self.pending.iter().copied()
    }
}

/// The time that changed seeds get to answer: as long as before they are reported as unreached.
const NEW_SEEDS_FIRST: Duration = Duration::from_secs(10);

/// Hosts that restart together may form separate groups, so the search continues until the slowest has booted.
const TRIED_AFTER_JOIN: Duration = Duration::from_secs(3_600);

/// Covers a full file in eight rounds.
const CONTACTS_WHILE_ALONE: usize = 8;
