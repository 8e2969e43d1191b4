//! The alert plane: decides which news is pushed at once, relayed or suppressed.
//!
//! Alerts spread as a push epidemic. An *opening update* (a new opening or phase, or the trip of a host's own breaker)
//! goes to [`FAN_OUT`] peers and testimony to [`FAN_OUT_TESTIMONY`], most of them random. Each receiver relays it once.
//! With links of 1 to 3 ms and 5 % loss, a fan-out of six reaches 99 % of a hundred hosts within 10 ms; three never
//! reaches the last 6 %. Nothing is acknowledged or resent: the state plane repairs losses.
//!
//! Duplicates are detected by content. Testimony is news if it is the newest for its host and service. Once its host is
//! in an opening, only a new opening, phase, probe claim or probe result is news. Only the first two joins are relayed,
//! because a host whose own calls fail follows two others. Peers' testimony about a refused service is relayed until
//! [`OPENING_SETTLES`] after an opening update. Our own failures are sent unless our newest failure digest is in the
//! opening. So an outage causes traffic only until all hosts are convinced.
//!
//! When hundreds of services fail at once, alerts beyond the budget go only to the listeners, which do not relay them.
//! All hosts choose the same listeners, so a few hosts still have all the evidence and can judge.
//!
//! The first alert is sent at once. Later ones are batched for a millisecond or two, and longer as the budget runs low.
//! Opening updates queue only behind each other, so testimony does not slow them down; with the budget spent, they wait
//! until it covers a fan-out. Each alert carries its age, and is dropped after waiting for [`WAIT_MAX`].
//!
//! This module does no I/O: `now` and the generator are arguments.
//!
//! **Invariant:** each failure digest of a host is relayed at most once, and our own is never relayed when it returns.
//! **Invariant:** without news nothing is sent.

mod budget;
mod kind;
mod memory;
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

use self::budget::{ASIDE, Bucket, DATAGRAMS, DATAGRAMS_BURST, Gather, KEPT_FOR_PLACES, Left};
use self::kind::{FAN_OUT, Kind};
use self::memory::{Memory, News};
use self::queue::{Queue, Turn, Waiting};
use self::wire::{AlertEntry, Message, To};
use crate::core::digest::{Alert, FailureDigest, Testimony, Urgency};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::mail::Published;
use crate::storage::incarnation::INCARNATION_MAX;

/// The alert plane of one incarnation.
#[derive(Debug)]
pub(super) struct Alerts {
    me: Speaker,
    view: View,
    memory: Memory,
    queue: Queue,
    /// Services that are refused according to our own newest failure digests.
    refused_here: BTreeSet<ServiceName>,
    datagrams: Bucket,
    lone: Bucket,
    aside: Bucket,
    /// When the current batches are due.
    gathering: Gather,
    outnumbered_by: Option<u64>,
    counters: Arc<Counters>,
}

/// The identity under which this host sends alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Speaker {
    pub(super) host: HostId,
    pub(super) incarnation: u64,
    pub(super) cluster: ClusterTag,
}

/// A received message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Came<'a> {
    pub(super) from: SocketAddr,
    pub(super) message: &'a [u8],
    /// Time spent in the inbox.
    pub(super) waited: Duration,
}

/// A message to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Parcel {
    pub(super) to: SocketAddr,
    pub(super) message: Vec<u8>,
}

impl Alerts {
    pub(super) fn new(me: Speaker, view: View, counters: Arc<Counters>) -> Self {
        Self {
            me,
            view,
            memory: Memory::new(),
            queue: Queue::default(),
            refused_here: BTreeSet::new(),
            datagrams: Bucket::full(MonoTime::START),
            lone: Bucket::full(MonoTime::START),
            aside: Bucket::full(MonoTime::START),
            gathering: Gather::default(),
            outnumbered_by: None,
            counters,
        }
    }

    /// Replaces the list of live peers.
    pub(super) fn neighbours_are(&mut self, live: &[Neighbour]) {
        self.view.choose(live);
        if live.is_empty() {
            self.queue.clear();
        }
    }

    /// Records which services this host publishes as refused.
    pub(super) fn published(&mut self, published: &Published) {
        let refused = published.digests.values().filter(|digest| is_refused(digest));
        self.refused_here = refused.map(|digest| digest.service.clone()).collect();
    }

    /// Queues one of our own alerts, raised `waited` ago.
    pub(super) fn push(&mut self, alert: Alert, waited: Duration, now: MonoTime) {
        if waited > WAIT_MAX {
            return self.counters.gossip_alerts_late.one();
        }
        let Alert { urgency, digest } = alert;
        let service = digest.service.clone();
        let was_refused = self.refused_here.contains(&service);
        if is_refused(&digest) {
            self.refused_here.insert(service);
        } else {
            self.refused_here.remove(&service);
        }
        let Speaker { host, incarnation, .. } = self.me.clone();
        let testimony = Testimony { host, incarnation, age: waited, digest };
        let news = self.memory.take(&testimony, now);
        let is_told = match urgency {
            Urgency::Opening => news.of_opening.is_some() || testimony.digest.stay.is_none(),
            Urgency::Failing | Urgency::Lone => !was_refused,
            Urgency::Poll => true,
        };
        if !is_told {
            return self.counters.gossip_alerts_suppressed.one();
        }
        let is_short = self.datagrams.tokens(now, DATAGRAMS) < KEPT_FOR_PLACES + FAN_OUT as u32;
        let kind = match urgency {
            Urgency::Opening => news.of_opening.map_or(Kind::Place, Kind::of),
            Urgency::Failing if is_short => Kind::Aside,
            Urgency::Failing => Kind::Failing,
            Urgency::Lone if self.lone.take(budget::lone(self.view.hosts()), now) => Kind::Lone,
            Urgency::Lone if self.aside.take(ASIDE, now) => Kind::Aside,
            Urgency::Lone => return self.counters.gossip_alerts_dropped.one(),
            Urgency::Poll => Kind::Poll,
        };
        self.add(kind, testimony, None, now);
    }

    /// Handles a message and returns its new testimony for the driver.
    pub(super) fn receive(&mut self, came: Came<'_>, now: MonoTime) -> Vec<Testimony> {
        let mut news = Vec::new();
        for told in wire::read(self.me.cluster, came.message) {
            let Ok(AlertEntry { to, testimony }) = told else {
                self.counters.gossip_alerts_malformed.one();
                continue;
            };
            self.counters.gossip_alerts_received.one();
            if testimony.host == self.me.host {
                self.hear_of_ourselves(testimony.incarnation);
                continue;
            }
            let testimony = Testimony { age: testimony.age.saturating_add(came.waited), ..testimony };
            news.extend(self.hear(AlertEntry { to, testimony }, came.from, now));
        }
        news
    }

    /// Returns when the next batch is due, if anything is queued.
    pub(super) fn next_at(&self) -> Option<MonoTime> {
        let gathered_until = |kind| match kind {
            Kind::Place => self.gathering.place,
            Kind::Aside => self.gathering.aside,
            Kind::Failing | Kind::Probe | Kind::Lone | Kind::Poll => self.gathering.other,
        };
        self.queue.kinds().map(gathered_until).min()
    }

    /// Returns the messages that are due now.
    pub(super) fn send<R: Rng>(&mut self, now: MonoTime, rng: &mut R) -> Vec<Parcel> {
        if self.next_at().is_none_or(|at| now < at) {
            return Vec::new();
        }
        let tokens = self.datagrams.tokens(now, DATAGRAMS);
        let (sent, parcels) = self.pack(tokens, now, rng);
        let places_left = sent.iter().any(|turn| turn.kind == Kind::Place);
        sent.into_iter().for_each(|turn| self.queue.remove(turn));
        let spent = u32::try_from(parcels.len()).unwrap_or(u32::MAX);
        self.datagrams.spend(spent, DATAGRAMS);
        self.gathering.go_on(Left { tokens: tokens.saturating_sub(spent), places: places_left }, now, rng);
        self.counters.gossip_alert_datagrams_sent.add(spent.into());
        parcels
    }

    /// The peers that alerts may go to.
    pub(super) fn neighbours(&self) -> &[Neighbour] {
        self.view.chosen()
    }

    /// Returns an empty message, which completes the transport's handshake ahead of the first alert.
    pub(super) fn greeting(&self) -> Vec<u8> {
        Message::new(self.me.cluster).into_bytes()
    }

    /// The higher incarnation of another agent with our name, if any.
    pub(super) fn outnumbered_by(&self) -> Option<u64> {
        self.outnumbered_by
    }

    /// Handles a peer's testimony and returns it if it is the newest.
    fn hear(&mut self, told: AlertEntry, from: SocketAddr, now: MonoTime) -> Option<Testimony> {
        let testimony = told.testimony.clone();
        let was_settled = self.is_settled(&testimony.digest.service, now);
        let News { is_fresh, of_opening } = self.memory.take(&testimony, now);
        if !is_fresh {
            return None;
        }
        let kind = of_opening.map_or(Kind::Failing, Kind::of);
        let is_passed_on = match told.to {
            _ if of_opening.is_some() => true,
            To::All => !was_settled && !is_refused(&testimony.digest) && testimony.digest.ramp.is_none(),
            To::Listeners => false,
        };
        if is_passed_on {
            self.add(kind, told.testimony, Some(from), now);
        } else {
            self.counters.gossip_alerts_suppressed.one();
        }
        Some(testimony)
    }

    fn add(&mut self, kind: Kind, testimony: Testimony, from: Option<SocketAddr>, now: MonoTime) {
        if self.view.chosen().is_empty() {
            return;
        }
        if self.queue.add(kind, Waiting { testimony, since: now, from }).is_some() {
            self.counters.gossip_alerts_dropped.one();
        }
    }

    fn hear_of_ourselves(&mut self, incarnation: u64) {
        if incarnation > self.me.incarnation && incarnation <= INCARNATION_MAX {
            self.outnumbered_by = self.outnumbered_by.max(Some(incarnation));
        }
    }

    /// Whether the service has been refused long enough for all hosts to have judged. Until then, any further testimony
    /// may be the one that convinces a host.
    fn is_settled(&self, service: &ServiceName, now: MonoTime) -> bool {
        self.memory.refused_at(service).is_some_and(|at| {
            let since = now.since(at);
            since >= PLACE_SETTLES && (since < PLACE_FRESH || self.refused_here.contains(service))
        })
    }

    /// Packs queued alerts into at most `tokens` datagrams. Also returns the queue entries to remove.
    fn pack<R: Rng>(&self, tokens: u32, now: MonoTime, rng: &mut R) -> (Vec<Turn>, Vec<Parcel>) {
        // Draw spare peers, because an alert's sender and author are skipped.
        let drawn = self.view.draw(FAN_OUT + TO_SPARE, rng);
        let is_listener = |peer: &Neighbour| self.view.listeners().contains(peer);
        let beside = self.view.listeners().iter().filter(|peer| !drawn.contains(peer));
        let mut mail: Vec<_> = drawn.iter().copied().chain(beside).map(|peer| (peer, Vec::<Message>::new())).collect();
        let (mut sent, mut left) = (Vec::new(), tokens);
        for (turn, waiting) in self.queue.iter() {
            let testimony = &waiting.testimony;
            let held = now.since(waiting.since);
            if held > WAIT_MAX {
                self.counters.gossip_alerts_late.one();
                sent.push(turn);
                continue;
            }
            let Some(entry) = wire::entry(turn.kind.to(), testimony, held) else {
                self.counters.gossip_alerts_dropped.one();
                sent.push(turn);
                continue;
            };
            self.counters.gossip_digest_bytes_max.raise_to(entry.len());
            let needs_it = |peer: &Neighbour| waiting.from != Some(peer.address) && testimony.host != peer.host;
            let mut targets: Vec<_> = match turn.kind.to() {
                To::All => mail[..drawn.len()].iter_mut().filter(|(peer, _)| needs_it(peer)).collect(),
                To::Listeners => mail.iter_mut().filter(|(peer, _)| is_listener(peer)).collect(),
            };
            if turn.kind == Kind::Poll {
                // The first targets are the fixed ring successors, and a poll needs random ones.
                targets.reverse();
            }
            targets.truncate(turn.kind.fan_out());
            let is_full = |messages: &[Message]| messages.last().is_none_or(|last| !last.has_room_for(&entry));
            let cost = targets.iter().filter(|(_, messages)| is_full(messages)).count();
            let rest = left.checked_sub(u32::try_from(cost).unwrap_or(u32::MAX));
            let Some(rest) = rest.filter(|rest| cost == 0 || *rest >= turn.kind.leaves()) else {
                break;
            };
            left = rest;
            for (_, messages) in &mut targets {
                if is_full(messages) {
                    messages.push(Message::new(self.me.cluster));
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
        let parcel = |(peer, messages): (&Neighbour, Vec<Message>)| {
            let to = peer.address;
            messages.into_iter().map(move |message| Parcel { to, message: message.into_bytes() })
        };
        (sent, mail.into_iter().flat_map(parcel).collect())
    }
}

/// Whether the failure digest's host refuses calls because of an opening.
fn is_refused(digest: &FailureDigest) -> bool {
    digest.stay.is_some_and(|stay| stay.is_in())
}

impl Gather {
    /// Sets the deadlines after a send: a millisecond or two, and longer as the budget runs low, so that each datagram
    /// carries more. Opening updates wait for a whole fan-out's budget. Sent one datagram at a time, only the oldest of
    /// them would get out.
    fn go_on<R: Rng>(&mut self, left: Left, now: MonoTime, rng: &mut R) {
        let half = (DATAGRAMS_BURST - KEPT_FOR_PLACES) / 2;
        let missing = half.saturating_sub(left.tokens.saturating_sub(KEPT_FOR_PLACES));
        let usual = rng.random_range(GATHER_MIN..=GATHER_USUAL);
        let unpaid = (FAN_OUT as u32 + TO_SPARE as u32).saturating_sub(left.tokens);
        if left.places {
            let spent = KEPT_FOR_PLACES.saturating_sub(left.tokens);
            self.place = now + usual + GATHER_PLACES_MAX * spent / KEPT_FOR_PLACES;
        }
        self.place = self.place.max(now + DATAGRAMS.each * unpaid);
        self.other = now + usual + (GATHER_MAX - GATHER_USUAL) * missing / half;
        self.aside = now + GATHER_MAX;
    }
}

/// Extra peers drawn for a fan-out, because an alert's sender and author are skipped.
const TO_SPARE: usize = 2;

/// The batching delay: about one network hop, so that a burst of failures takes one datagram instead of ten.
const GATHER_MIN: Duration = Duration::from_millis(1);
const GATHER_USUAL: Duration = Duration::from_millis(2);

/// The delay with the budget spent: the time to refill one fan-out of opening updates. Testimony needs less.
const GATHER_MAX: Duration = Duration::from_millis(20);

/// With the budget spent, opening updates use half of the refill. Otherwise hundreds of probes would starve the polls.
const GATHER_PLACES_MAX: Duration = Duration::from_millis(40);

/// Alerts delayed for longer, by a restart of gossip or a pause of the process, are dropped. Peers no longer count a
/// host that was silent for this long, and the state plane has the current state.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Time after an opening update by which hosts have judged from testimony. Later hosts follow the majority.
const PLACE_SETTLES: Duration = Duration::from_millis(500);

/// Time after an opening update during which the service counts as refused, even if this host has not joined.
const PLACE_FRESH: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
