//! The bounded priority queue of alerts to send. It holds the newest report of each host and service.
//!
//! A newer report replaces a queued one and takes the better of their two positions. A full queue drops the oldest
//! alert of the least urgent kind.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::kind::AlertKind;
use crate::core::digest::PeerReport;
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AlertQueue {
    waiting: BTreeMap<QueuePosition, QueuedAlert>,
    turns: BTreeMap<(HostId, ServiceName), QueuePosition>,
    taken: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct QueuedAlert {
    pub(super) peer_report: PeerReport,
    pub(super) since: MonoTime,
    /// The peer that sent it; `None` for our own.
    pub(super) from: Option<SocketAddr>,
}

/// A position in the queue; the smallest goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueuePosition {
    pub(super) kind: AlertKind,
    number: u64,
}

impl AlertQueue {
    /// Adds an alert. Returns `Some` if the queue overflowed.
    pub(super) fn add(&mut self, kind: AlertKind, waiting: QueuedAlert) -> Option<Dropped> {
        let peer_report = &waiting.peer_report;
        let key = (peer_report.host.clone(), peer_report.digest.service.clone());
        self.taken += 1;
        let mut turn = QueuePosition { kind, number: self.taken };
        if let Some(overtaken) = self.turns.remove(&key) {
            self.waiting.remove(&overtaken);
            turn = turn.min(overtaken);
        }
        self.turns.insert(key, turn);
        self.waiting.insert(turn, waiting);
        (self.waiting.len() > QUEUE_MAX).then(|| self.drop_least())
    }

    /// The distinct kinds in the queue.
    pub(super) fn kinds(&self) -> impl Iterator<Item = AlertKind> {
        let first = self.waiting.first_key_value();
        std::iter::successors(first, |(turn, _)| {
            self.waiting.range(QueuePosition { number: u64::MAX, ..**turn }..).next()
        })
        .map(|(turn, _)| turn.kind)
    }

    /// Iterates in sending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (QueuePosition, &QueuedAlert)> {
        self.waiting.iter().map(|(turn, waiting)| (*turn, waiting))
    }

    pub(super) fn remove(&mut self, turn: QueuePosition) {
        if let Some(gone) = self.waiting.remove(&turn) {
            let peer_report = gone.peer_report;
            self.turns.remove(&(peer_report.host, peer_report.digest.service));
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { taken: self.taken, ..Self::default() };
    }

    fn drop_least(&mut self) -> Dropped {
        let least = self.waiting.last_key_value().map(|(turn, _)| turn.kind);
        let first = least.map(|kind| QueuePosition { kind, number: 0 });
        let oldest = first.and_then(|first| self.waiting.range(first..).next()).map(|(turn, _)| *turn);
        oldest.into_iter().for_each(|turn| self.remove(turn));
        Dropped
    }
}

/// An alert was dropped because the queue was full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dropped;

/// Most queued alerts: about half a second's worth at sixteen per datagram and fifty fan-outs a second. Older ones
/// would be of little use.
pub(super) const QUEUE_MAX: usize = 512;

#[cfg(test)]
mod tests;
