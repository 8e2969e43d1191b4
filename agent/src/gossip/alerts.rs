//! The alert plane: decides which news is pushed at once, relayed or suppressed.
//!
//! Alerts spread as a push epidemic. A *trip update* (a new cluster trip or phase, or the trip of a host's own breaker)
//! goes to [`FAN_OUT`] peers and a report to [`FAN_OUT_REPORT`], most of them random. Each receiver relays it once.
//! With links of 1 to 3 ms and 5 % loss, a fan-out of six reaches 99 % of a hundred hosts within 10 ms; three never
//! reaches the last 6 %. Nothing is acknowledged or resent: the state plane repairs losses.
//!
//! Duplicates are detected by content. A report is news if it is the newest for its host and service. Once its host is
//! in a cluster trip, only a new trip, phase, probe claim or probe result is news. Only the first two joins are
//! relayed, because a host whose own calls fail follows two others. A peer's report about a tripped service is relayed
//! until [`TRIP_SETTLES`] after a trip update. Our own failures are sent unless our newest failure digest is in the
//! cluster trip. So an outage causes traffic only until all hosts are convinced.
//!
//! When hundreds of services fail at once, alerts beyond the budget go only to the listeners, which do not relay them.
//! All hosts choose the same listeners, so a few hosts still have all the evidence and can judge.
//!
//! Probe claims and results have a lower priority than failures. The polls of a ramp are never relayed.
//!
//! The first alert is sent at once. Later ones are batched for a millisecond or two, and longer as the budget runs low.
//! Trip updates queue only behind each other, so a report does not slow them down; with the budget spent, they wait
//! until it covers a fan-out. Each alert carries its age, and is dropped after waiting for [`WAIT_MAX`].
//!
//! This module does no I/O: `now` and the generator are arguments.
//!
//! **Invariant:** each failure digest of a host is relayed at most once, and our own is never relayed when it returns.
//! **Invariant:** without news nothing is sent.

mod budget;
mod dedup;
pub(super) mod dispatch;
mod kind;
mod queue;
mod view;
mod wire;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::{Rng, RngExt};

pub(super) use self::view::{Neighbour, View};
pub(super) use self::wire::ClusterTag;

use self::budget::{
    BatchDeadlines, DATAGRAMS, DATAGRAMS_BURST, KEPT_FOR_TRIPS, LISTENERS_ONLY, SentBatch, TokenBucket,
};
use self::dedup::{Novelty, SeenAlerts};
use self::kind::{AlertKind, FAN_OUT};
use self::queue::{AlertQueue, QueuePosition, QueuedAlert};
use self::wire::{AlertEntry, AlertMessage, Audience};
use crate::core::digest::{Alert, FailureDigest, PeerReport, Urgency};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::mail::Published;
use crate::storage::incarnation::INCARNATION_MAX;

/// The alert plane of one incarnation.
#[derive(Debug)]
pub(super) struct Alerts {
    me: AlertSender,
    view: View,
    memory: SeenAlerts,
    queue: AlertQueue,
    /// Services whose calls are rejected according to our own newest failure digests.
    rejected_here: BTreeSet<ServiceName>,
    datagrams: TokenBucket,
    lone: TokenBucket,
    listeners_only: TokenBucket,
    /// When the current batches are due.
    deadlines: BatchDeadlines,
    outnumbered_by: Option<u64>,
    counters: Arc<Counters>,
}

/// The identity under which this host sends alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AlertSender {
    pub(super) host: HostId,
    pub(super) incarnation: u64,
    pub(super) cluster: ClusterTag,
}

/// A received message.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceivedAlerts<'a> {
    pub(super) from: SocketAddr,
    pub(super) message: &'a [u8],
    /// Time spent in the inbox.
    pub(super) waited: Duration,
}

/// A message to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OutgoingAlerts {
    pub(super) to: SocketAddr,
    pub(super) message: Vec<u8>,
}

impl Alerts {
    pub(super) fn new(me: AlertSender, view: View, counters: Arc<Counters>) -> Self {
        Self {
            me,
            view,
            memory: SeenAlerts::new(),
            queue: AlertQueue::default(),
            rejected_here: BTreeSet::new(),
            datagrams: TokenBucket::full(MonoTime::START),
            lone: TokenBucket::full(MonoTime::START),
            listeners_only: TokenBucket::full(MonoTime::START),
            deadlines: BatchDeadlines::default(),
            outnumbered_by: None,
            counters,
        }
    }

    /// Replaces the list of live peers.
    pub(super) fn update_neighbours(&mut self, live: &[Neighbour]) {
        self.view.choose(live);
        if live.is_empty() {
            self.queue.clear();
        }
    }

    /// Records the services for which this host publishes that it rejects calls.
    pub(super) fn published(&mut self, published: &Published) {
        let rejected = published.digests.values().filter(|digest| is_rejected(digest));
        self.rejected_here = rejected.map(|digest| digest.service.clone()).collect();
    }

    /// Queues one of our own alerts, raised `waited` ago.
    pub(super) fn push(&mut self, alert: Alert, waited: Duration, now: MonoTime) {
        if waited > WAIT_MAX {
            return self.counters.gossip_alerts_late.one();
        }
        let Alert { urgency, digest } = alert;
        let service = digest.service.clone();
        let was_rejected = self.rejected_here.contains(&service);
        if is_rejected(&digest) {
            self.rejected_here.insert(service);
        } else {
            self.rejected_here.remove(&service);
        }
        let AlertSender { host, incarnation, .. } = self.me.clone();
        let peer_report = PeerReport { host, incarnation, age: waited, digest };
        let news = self.memory.take(&peer_report, now);
        let is_reported = match urgency {
            Urgency::Trip => news.of_trip.is_some() || peer_report.digest.participation.is_none(),
            Urgency::Failing | Urgency::Lone => !was_rejected,
            Urgency::Poll => true,
        };
        if !is_reported {
            return self.counters.gossip_alerts_suppressed.one();
        }
        let is_short = self.datagrams.tokens(now, DATAGRAMS) < KEPT_FOR_TRIPS + FAN_OUT as u32;
        let kind = match urgency {
            Urgency::Trip => news.of_trip.map_or(AlertKind::Trip, AlertKind::of),
            Urgency::Failing if is_short => AlertKind::ListenersOnly,
            Urgency::Failing => AlertKind::Failing,
            Urgency::Lone if self.lone.take(budget::lone(self.view.hosts()), now) => AlertKind::Lone,
            Urgency::Lone if self.listeners_only.take(LISTENERS_ONLY, now) => AlertKind::ListenersOnly,
            Urgency::Lone => return self.counters.gossip_alerts_dropped.one(),
            Urgency::Poll => AlertKind::Poll,
        };
        self.add(kind, peer_report, None, now);
    }

    /// Handles a message and returns its new reports for the driver.
    pub(super) fn receive(&mut self, came: ReceivedAlerts<'_>, now: MonoTime) -> Vec<PeerReport> {
        let mut news = Vec::new();
        for reported in wire::read(self.me.cluster, came.message) {
            let Ok(AlertEntry { to, peer_report }) = reported else {
                self.counters.gossip_alerts_malformed.one();
                continue;
            };
            self.counters.gossip_alerts_received.one();
            if peer_report.host == self.me.host {
                self.receive_own_name(peer_report.incarnation);
                continue;
            }
            let peer_report = PeerReport { age: peer_report.age.saturating_add(came.waited), ..peer_report };
            news.extend(self.receive_entry(AlertEntry { to, peer_report }, came.from, now));
        }
        news
    }

    /// Returns when the next batch is due, if anything is queued.
    pub(super) fn next_at(&self) -> Option<MonoTime> {
        let gathered_until = |kind| match kind {
            AlertKind::Trip => self.deadlines.trip,
            AlertKind::ListenersOnly => self.deadlines.listeners_only,
            AlertKind::Failing | AlertKind::Probe | AlertKind::Lone | AlertKind::Poll => self.deadlines.other,
        };
        self.queue.kinds().map(gathered_until).min()
    }

    /// Returns the messages that are due now.
    pub(super) fn send<R: Rng>(&mut self, now: MonoTime, rng: &mut R) -> Vec<OutgoingAlerts> {
        if self.next_at().is_none_or(|at| now < at) {
            return Vec::new();
        }
        let tokens = self.datagrams.tokens(now, DATAGRAMS);
        let (sent, parcels) = self.pack(tokens, now, rng);
        let has_trips = sent.iter().any(|turn| turn.kind == AlertKind::Trip);
        sent.into_iter().for_each(|turn| self.queue.remove(turn));
        let spent = u32::try_from(parcels.len()).unwrap_or(u32::MAX);
        self.datagrams.spend(spent, DATAGRAMS);
        self.deadlines.reschedule(SentBatch { tokens: tokens.saturating_sub(spent), has_trips }, now, rng);
        self.counters.gossip_alert_datagrams_sent.add(spent.into());
        parcels
    }

    /// The peers that alerts may go to.
    pub(super) fn neighbours(&self) -> &[Neighbour] {
        self.view.chosen()
    }

    /// Returns an empty message, which completes the transport's handshake ahead of the first alert.
    pub(super) fn greeting(&self) -> Vec<u8> {
        AlertMessage::new(self.me.cluster).into_bytes()
    }

    /// The higher incarnation of another agent with our name, if any.
    pub(super) fn outnumbered_by(&self) -> Option<u64> {
        self.outnumbered_by
    }

    /// Handles a peer's report and returns it if it is the newest.
    fn receive_entry(&mut self, reported: AlertEntry, from: SocketAddr, now: MonoTime) -> Option<PeerReport> {
        let peer_report = reported.peer_report.clone();
        let was_settled = self.is_settled(&peer_report.digest.service, now);
        let Novelty { is_fresh, of_trip } = self.memory.take(&peer_report, now);
        if !is_fresh {
            return None;
        }
        let kind = of_trip.map_or(AlertKind::Failing, AlertKind::of);
        let is_passed_on = match reported.to {
            _ if of_trip.is_some() => true,
            Audience::All => !was_settled && !is_rejected(&peer_report.digest) && peer_report.digest.ramp.is_none(),
            Audience::Listeners => false,
        };
        if is_passed_on {
            self.add(kind, reported.peer_report, Some(from), now);
        } else {
            self.counters.gossip_alerts_suppressed.one();
        }
        Some(peer_report)
    }

    fn add(&mut self, kind: AlertKind, peer_report: PeerReport, from: Option<SocketAddr>, now: MonoTime) {
        if self.view.chosen().is_empty() {
            return;
        }
        if self.queue.add(kind, QueuedAlert { peer_report, since: now, from }).is_some() {
            self.counters.alert_overflowed();
        }
    }

    fn receive_own_name(&mut self, incarnation: u64) {
        if incarnation > self.me.incarnation && incarnation <= INCARNATION_MAX {
            self.outnumbered_by = self.outnumbered_by.max(Some(incarnation));
        }
    }

    /// Whether the service's calls have been rejected long enough for all hosts to have judged. Until then, any further
    /// report may be the one that convinces a host.
    fn is_settled(&self, service: &ServiceName, now: MonoTime) -> bool {
        self.memory.rejected_at(service).is_some_and(|at| {
            let since = now.since(at);
            since >= TRIP_SETTLES && (since < TRIP_FRESH || self.rejected_here.contains(service))
        })
    }

    /// Packs queued alerts into at most `tokens` datagrams. Also returns the queue entries to remove.
    fn pack<R: Rng>(&self, tokens: u32, now: MonoTime, rng: &mut R) -> (Vec<QueuePosition>, Vec<OutgoingAlerts>) {
        // Draw spare peers, because an alert's sender and author are skipped.
        let drawn = self.view.draw(FAN_OUT + TO_SPARE, rng);
        let is_listener = |peer: &Neighbour| self.view.listeners().contains(peer);
        let beside = self.view.listeners().iter().filter(|peer| !drawn.contains(peer));
        let mut mail: Vec<_> =
            drawn.iter().copied().chain(beside).map(|peer| (peer, Vec::<AlertMessage>::new())).collect();
        let (mut sent, mut left) = (Vec::new(), tokens);
        for (turn, waiting) in self.queue.iter() {
            let peer_report = &waiting.peer_report;
            let held = now.since(waiting.since);
            if held > WAIT_MAX {
                self.counters.gossip_alerts_late.one();
                sent.push(turn);
                continue;
            }
            let Some(entry) = wire::entry(turn.kind.to(), peer_report, held) else {
                self.counters.alert_overflowed();
                sent.push(turn);
                continue;
            };
            self.counters.gossip_digest_bytes_max.raise_to(entry.len());
            let needs_it = |peer: &Neighbour| waiting.from != Some(peer.address) && peer_report.host != peer.host;
            let mut targets: Vec<_> = match turn.kind.to() {
                Audience::All => mail[..drawn.len()].iter_mut().filter(|(peer, _)| needs_it(peer)).collect(),
                Audience::Listeners => mail.iter_mut().filter(|(peer, _)| is_listener(peer)).collect(),
            };
            if turn.kind == AlertKind::Poll {
                // The first targets are the fixed ring successors, and a poll needs random ones.
                targets.reverse();
            }
            targets.truncate(turn.kind.fan_out());
            let is_full = |messages: &[AlertMessage]| messages.last().is_none_or(|last| !last.has_room_for(&entry));
            let cost = targets.iter().filter(|(_, messages)| is_full(messages)).count();
            let rest = left.checked_sub(u32::try_from(cost).unwrap_or(u32::MAX));
            let Some(rest) = rest.filter(|rest| cost == 0 || *rest >= turn.kind.reserve()) else {
                break;
            };
            left = rest;
            for (_, messages) in &mut targets {
                if is_full(messages) {
                    messages.push(AlertMessage::new(self.me.cluster));
                }
                messages.iter_mut().last().into_iter().for_each(|message| message.add(&entry));
            }
            let counter = if waiting.from.is_none() {
                &self.counters.gossip_alerts_sent
            } else {
                &self.counters.gossip_alerts_relayed
            };
            counter.one();
            sent.push(turn);
        }
        let parcel = |(peer, messages): (&Neighbour, Vec<AlertMessage>)| {
            let to = peer.address;
            messages.into_iter().map(move |message| OutgoingAlerts { to, message: message.into_bytes() })
        };
        (sent, mail.into_iter().flat_map(parcel).collect())
    }
}

/// Whether the failure digest's host rejects calls because of a cluster trip.
fn is_rejected(digest: &FailureDigest) -> bool {
    digest.participation.is_some_and(|participation| participation.is_in())
}

impl BatchDeadlines {
    /// Sets the deadlines after a send: a millisecond or two, and longer as the budget runs low, so that each datagram
    /// carries more. Trip updates wait for a whole fan-out's budget. Sent one datagram at a time, only the oldest of
    /// them would get out.
    fn reschedule<R: Rng>(&mut self, left: SentBatch, now: MonoTime, rng: &mut R) {
        let half = (DATAGRAMS_BURST - KEPT_FOR_TRIPS) / 2;
        let missing = half.saturating_sub(left.tokens.saturating_sub(KEPT_FOR_TRIPS));
        let typical = rng.random_range(GATHER_MIN..=GATHER_TYPICAL);
        let unpaid = (FAN_OUT as u32 + TO_SPARE as u32).saturating_sub(left.tokens);
        if left.has_trips {
            let spent = KEPT_FOR_TRIPS.saturating_sub(left.tokens);
            self.trip = now + typical + GATHER_TRIPS_MAX * spent / KEPT_FOR_TRIPS;
        }
        self.trip = self.trip.max(now + DATAGRAMS.each * unpaid);
        self.other = now + typical + (GATHER_MAX - GATHER_TYPICAL) * missing / half;
        self.listeners_only = now + GATHER_MAX;
    }
}

/// Extra peers drawn for a fan-out, because an alert's sender and author are skipped.
const TO_SPARE: usize = 2;

/// The batching delay: about one network hop, so that a burst of failures takes one datagram instead of ten.
const GATHER_MIN: Duration = Duration::from_millis(1);
const GATHER_TYPICAL: Duration = Duration::from_millis(2);

/// The delay with the budget spent: the time to refill one fan-out of trip updates. A report needs less.
const GATHER_MAX: Duration = Duration::from_millis(20);

/// With the budget spent, trip updates use half of the refill. Otherwise hundreds of probes would starve the polls.
const GATHER_TRIPS_MAX: Duration = Duration::from_millis(40);

/// Alerts delayed for longer, by a restart of gossip or a pause of the process, are dropped. Peers no longer count a
/// host that was silent for this long, and the state plane has the current state.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Time after a trip update by which hosts have judged from a report. Later hosts follow the majority.
const TRIP_SETTLES: Duration = Duration::from_millis(500);

/// Time after a trip update during which the service's calls count as rejected, even if this host has not joined.
const TRIP_FRESH: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
