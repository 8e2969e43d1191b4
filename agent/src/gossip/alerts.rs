//! The alert plane: what is pushed at once, what is passed on, and what is better left unsaid.
//!
//! An epidemic by push: a place, or the trip of a host's own breaker, goes to [`FAN_OUT`] peers, testimony to
//! [`FAN_OUT_TESTIMONY`], most of them random, and whoever hears it for the first time does the same, once. With links of
//! 1 to 3 ms and a loss of 5 % six reach 99 % of a hundred hosts within 10 ms; three never reach the last 6 %. Nothing is
//! acknowledged or repeated: the state plane repairs.
//!
//! News is judged by content. A testimony is news if nothing newer was heard of its host and service; but once its
//! host is in an opening, only a place not heard of before is: an opening, its phase, a claim, a verdict of a probe.
//! That one more host joined is not passed on, but for the second: a host whose own calls fail joins two. Others' testimony
//! of a refused service is, until a place of it has been known for [`PLACE_SETTLES`]; our own failures are told unless our
//! newest digest says that we are in the opening. So an outage is told for as long as it takes to convince everybody, not
//! once per failure and host for all its length.
//!
//! What cannot be told to all, because hundreds of services fail at once, goes to the listeners, who keep it to themselves.
//! They are the same for every host: so somebody hears everything, and judges.
//!
//! A first alert leaves at once; what follows is gathered for a millisecond or two, longer as the budget is used up. A
//! place waits for other places only, so that it crosses a network full of testimony as fast as a silent one, and once
//! the budget is used up until a fan-out can be paid. All of it is told as old as it is, and what waited for [`WAIT_MAX`]
//! not at all.
//!
//! A value: `now` and the generator are arguments, and nothing is sent here.
//!
//! **Invariant:** what one host says in one digest is passed on at most once; our own word, told by others, never.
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

/// The alert plane of one life of gossip.
#[derive(Debug)]
pub(super) struct Alerts {
    me: Speaker,
    view: View,
    memory: Memory,
    queue: Queue,
    /// Services our own newest digest says are refused.
    refused_here: BTreeSet<ServiceName>,
    datagrams: Bucket,
    lone: Bucket,
    aside: Bucket,
    /// Until when to gather what came since something was last sent.
    gathering: Gather,
    outnumbered_by: Option<u64>,
    counters: Arc<Counters>,
}

/// Who speaks, in which life and cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Speaker {
    pub(super) host: HostId,
    pub(super) incarnation: u64,
    pub(super) cluster: ClusterTag,
}

/// A message that came.
#[derive(Clone, Copy, Debug)]
pub(super) struct Came<'a> {
    pub(super) from: SocketAddr,
    pub(super) message: &'a [u8],
    /// How long it had waited here.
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

    /// These are live.
    pub(super) fn neighbours_are(&mut self, live: &[Neighbour]) {
        self.view.choose(live);
        if live.is_empty() {
            self.queue.clear();
        }
    }

    /// This is what we publish.
    pub(super) fn published(&mut self, published: &Published) {
        let refused = published.digests.values().filter(|digest| is_refused(digest));
        self.refused_here = refused.map(|digest| digest.service.clone()).collect();
    }

    /// Takes in our own news, which has waited for so long.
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

    /// Takes in a message; what is news in it, for the driver.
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

    /// When something is to be sent, if anything is.
    pub(super) fn next_at(&self) -> Option<MonoTime> {
        let gathered_until = |kind| match kind {
            Kind::Place => self.gathering.place,
            Kind::Aside => self.gathering.aside,
            Kind::Failing | Kind::Probe | Kind::Lone | Kind::Poll => self.gathering.other,
        };
        self.queue.kinds().map(gathered_until).min()
    }

    /// What is to be sent now.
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

    /// Those spoken with.
    pub(super) fn neighbours(&self) -> &[Neighbour] {
        self.view.chosen()
    }

    /// A message that says nothing, so that two ends know each other before there is something to say.
    pub(super) fn greeting(&self) -> Vec<u8> {
        Message::new(self.me.cluster).into_bytes()
    }

    /// The number of somebody else under our name that is above ours.
    pub(super) fn outnumbered_by(&self) -> Option<u64> {
        self.outnumbered_by
    }

    /// One testimony of somebody else; told to the driver if there was nothing newer.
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

    /// Whether calls to the service have been refused somewhere for so long that those who judge by what they hear have
    /// judged. Before that each more testimony may be the one that convinces somebody.
    fn is_settled(&self, service: &ServiceName, now: MonoTime) -> bool {
        self.memory.refused_at(service).is_some_and(|at| {
            let since = now.since(at);
            since >= PLACE_SETTLES && (since < PLACE_FRESH || self.refused_here.contains(service))
        })
    }

    /// As much of what waits as so many datagrams hold, and whose turn that was.
    fn pack<R: Rng>(&self, tokens: u32, now: MonoTime, rng: &mut R) -> (Vec<Turn>, Vec<Parcel>) {
        // Whoever told us needs it no more, nor does whose word it is.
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
                // The first ones are the same each time, and a poll asks others.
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

/// Whether a digest says that its host refuses calls because of an opening.
fn is_refused(digest: &FailureDigest) -> bool {
    digest.stay.is_some_and(|stay| stay.is_in())
}

impl Gather {
    /// After this left: for a millisecond or two, and longer the more of the budget is used up, so that each datagram
    /// carries more. Nor do places leave one datagram by one as the budget refills: each would carry what has waited the
    /// longest, and the rest would wait.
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

/// Peers drawn beyond a fan-out: who told us needs it no more, nor does whose word it is.
const TO_SPARE: usize = 2;

/// How long what follows an alert is gathered: about the time a datagram travels, so that a burst of failures leaves
/// in one datagram and not in ten.
const GATHER_MIN: Duration = Duration::from_millis(1);
const GATHER_USUAL: Duration = Duration::from_millis(2);

/// When the budget is used up: a fan-out of places in so long is just what refills, one of testimony less.
const GATHER_MAX: Duration = Duration::from_millis(20);

/// With nothing left a fan-out of places takes half of what refills, or hundreds of probes would silence all polls.
const GATHER_PLACES_MAX: Duration = Duration::from_millis(40);

/// What waited longer, because gossip was being started again or this process did not run, is not told: peers have
/// ceased to count a host that was silent for so long, and the state plane says what is true by now.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// So long after a place was told, those who judge by testimony have judged; later ones take the place most others
/// have.
const PLACE_SETTLES: Duration = Duration::from_millis(500);

/// So long after a place was told, its service is known to be refused, though this host may not have joined yet.
const PLACE_FRESH: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
