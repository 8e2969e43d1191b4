//! Paces this host's calls to one name, and keeps its share of the limit.
//!
//! Each class of calls has a bucket that fills at its part of the host's share. A call that can wait needs a bucket
//! without debt, and any other may run ahead by the burst. That alone bounds the cluster's calls, because the shares
//! never add up to more than the limit:
//!
//! - A host announces a *claim*, and its share never exceeds that.
//! - A share rises only to a claim that the peers have had time to hear, and only as far as their claims leave room.
//! - The claim of a silent peer stays reserved for [`HELD_FOR`].
//!
//! The bursts of all hosts would still add up. So two more buckets are charged with the calls that all hosts report.
//! One makes the hosts share their burst, and the other makes waiting calls take turns.
//! They act only as quickly as reports arrive.
//!
//! The hosts therefore use all their bursts only if they begin within 0.1 s of each other, and otherwise share two.

use std::collections::BTreeMap;
use std::time::Duration;

use super::bucket::{Bucket, nanos, part_of};
use super::demand::Demand;
use super::shares::{self, Demands, HELD_FOR, Membership, total};
use super::{CallEvent, Reporter, ShareReport, Usage};
use crate::calls::trailing::Trailing;
use crate::calls::wait::WaitClass;
use crate::name::HostId;
use crate::policy::{Rate, RateLimit, Scope};
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Limiter {
    limit: RateLimit,
    /// By [`WaitClass`], while it has recent calls.
    classes: [Option<Class>; 3],
    /// The calls of all hosts: those without a wait, and those with one.
    cluster: [Bucket; 2],
    /// How far this host's waiting calls let those of other hosts go first.
    turn: Duration,
    /// When this host last reported a call with a wait.
    served_at: MonoTime,
    /// Whether the calls without a wait need more than they get.
    is_short: bool,
    /// Whether the peers keep leaving no room, as they do if they cannot hear each other. This host then ignores them.
    is_crowded_out: bool,
    pub(super) is_exhausted: bool,
    used: Trailing<u64, { SLICES as usize + 1 }>,
    peers: BTreeMap<HostId, Peer>,
    /// The part of the limit that this host and the peers that it hears divide.
    budget: Rate,
    share: Rate,
    /// Since when this host has had calls, and when its peers last left it half of its claim.
    active_since: MonoTime,
    had_room_at: MonoTime,
    reviewed_at: MonoTime,
    /// The next report, the latest one that was sent, and how many more go to all peers.
    report: ShareReport,
    sent: (ShareReport, MonoTime),
    announcements: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Class {
    bucket: Bucket,
    demand: Demand,
    called_at: MonoTime,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Peer {
    from: Reporter,
    report: ShareReport,
    heard_at: MonoTime,
    /// When it last reported a call with a wait.
    served_at: MonoTime,
}

impl Limiter {
    pub(super) fn new(now: MonoTime, limit: RateLimit) -> Self {
        Self {
            limit,
            classes: [None; 3],
            cluster: cluster_buckets(now, limit),
            turn: Duration::ZERO,
            served_at: MonoTime::START,
            is_short: false,
            is_crowded_out: false,
            is_exhausted: false,
            used: Trailing::default(),
            peers: BTreeMap::new(),
            budget: Rate::default(),
            share: Rate::default(),
            active_since: now,
            had_room_at: now,
            reviewed_at: now,
            report: ShareReport::default(),
            sent: Default::default(),
            announcements: 0,
        }
    }

    pub(super) fn delay(&self, now: MonoTime, class: WaitClass, membership: &Membership) -> Option<Duration> {
        let (gap, burst) = (nanos(self.limit.gap()), nanos(self.burst()));
        let own = |class: WaitClass, needed| {
            let Some(Class { bucket, .. }) = self.classes[class as usize] else { return Duration::ZERO };
            bucket.shortfall(now, needed).saturating_mul(Rate::ALL.ppm()) / self.expected_share(class, bucket.share)
        };
        let cluster = |bucket: usize, needed| {
            if self.is_crowded_out { Duration::ZERO } else { self.cluster[bucket].shortfall(now, needed) }
        };
        let delay = if class == WaitClass::Immediate {
            // Hosts that need more than they get keep one burst in use, so the others may take a second burst.
            let bursts = if self.is_short { 1 } else { 2 };
            own(class, gap - burst).max(cluster(0, gap - bursts * burst))
        } else {
            let awaits_peers = class == WaitClass::Job && self.limit.scope == Scope::Cluster;
            let discovery = if awaits_peers { self.jobs_begin_at(now, membership).since(now) } else { Duration::ZERO };
            // A debt beyond the burst comes from calls without a permit. Those may have been made inside waiting calls,
            // so these help to repay it.
            let repayment = own(WaitClass::Immediate, -burst);
            // Hosts whose calls once coincided would otherwise become ready together each time.
            let share = self.classes[class as usize].map_or(Rate::default(), |own| own.bucket.share);
            own(class, nanos(part_of(self.turn, share))).max(cluster(1, nanos(self.turn))).max(discovery).max(repayment)
        };
        (!delay.is_zero()).then(|| delay.min(self.limit.per))
    }

    pub(super) fn record(&mut self, now: MonoTime, class: WaitClass, event: CallEvent, membership: &Membership) {
        let (asked, made, charged) = match event {
            CallEvent::Refused => (u32::from(class == WaitClass::Immediate), 0, 0),
            CallEvent::Allowed => (1, 1, self.delay(now, class, membership).is_none().into()),
            CallEvent::Reported(calls) => (calls, calls.into(), calls.into()),
            CallEvent::Refunded => (0, -1, -1),
        };
        let (limit, waits) = (self.limit, class != WaitClass::Immediate);
        if self.classes.iter().all(Option::is_none) {
            (self.active_since, self.had_room_at, self.announcements) = (now, now, ANNOUNCEMENTS);
        }
        // The first call of a class needs no share.
        let bucket = Bucket::new(now, Rate::default(), Duration::ZERO);
        let own =
            self.classes[class as usize].get_or_insert(Class { bucket, demand: Demand::default(), called_at: now });
        own.called_at = now;
        let cost = nanos(limit.gap()).saturating_mul(charged);
        own.bucket.charge(now, cost, limit.per);
        own.demand.add_calls(asked);
        if waits && event == CallEvent::Refused {
            own.demand.note_waiting(now);
        }
        self.charge_cluster(now, waits.into(), cost);
        let spent = &mut self.report.spent[usize::from(waits)];
        *spent = spent.saturating_add(cost);
        let used = self.used.at(now.count_of(limit.per / SLICES));
        *used = used.saturating_add_signed(made);
    }

    /// Updates whether calls without a wait would be rejected. Returns whether that has changed.
    pub(super) fn update_exhaustion(&mut self, now: MonoTime, membership: &Membership) -> bool {
        let is_exhausted = self.delay(now, WaitClass::Immediate, membership).is_some();
        std::mem::replace(&mut self.is_exhausted, is_exhausted) != is_exhausted
    }

    pub(super) fn receive(&mut self, now: MonoTime, from: Reporter, report: ShareReport) {
        for (bucket, cost) in report.spent.into_iter().enumerate() {
            self.charge_cluster(now, bucket, cost);
        }
        let known = self.peers.get(&from.host).map(|peer| (peer.from.incarnation, peer.from.sequence));
        if known > Some((from.incarnation, from.sequence)) {
            return;
        }
        self.take_spare(report.spare);
        if !report.is_active() {
            self.peers.remove(&from.host);
        } else if known.is_some() || self.peers.len() < PEERS_MAX {
            if known.is_none() {
                // A new caller awaits this host's claim.
                self.sent.1 = MonoTime::START;
            }
            let earlier = self.peers.get(&from.host).map_or(MonoTime::START, |peer| peer.served_at);
            let served_at = if report.spent[1] > 0 { now } else { earlier };
            self.peers.insert(from.host.clone(), Peer { from, report, heard_at: now, served_at });
        }
    }

    pub(super) fn release(&mut self, has_ended: impl Fn(&Reporter) -> bool) {
        self.peers.retain(|_, peer| !has_ended(&peer.from));
    }

    pub(super) fn change_limit(&mut self, now: MonoTime, limit: RateLimit) {
        let before = std::mem::replace(&mut self.limit, limit);
        if before == limit {
            return;
        }
        self.classes.iter_mut().flatten().for_each(|class| class.bucket.convert(now, before, limit));
        self.cluster = cluster_buckets(now, limit);
        if before.per != limit.per {
            self.used = Trailing::default();
        }
        if before.scope != limit.scope {
            self.peers.clear();
            (self.share, self.active_since, self.announcements) = (Rate::default(), now, ANNOUNCEMENTS);
        }
    }

    /// Updates the share. Returns a report if one is due, and whether it is for all peers.
    pub(super) fn review(
        &mut self,
        now: MonoTime,
        me: &HostId,
        membership: &Membership,
    ) -> Option<(ShareReport, bool)> {
        let (interval, elapsed) = (self.review_interval(), now.since(self.reviewed_at));
        if elapsed < interval && self.report.is_active() {
            return None;
        }
        self.reviewed_at = now;
        self.peers.retain(|_, peer| now.since(peer.heard_at) < HELD_FOR);
        let is_shared = self.limit.scope == Scope::Cluster && (membership.has_peers || !self.peers.is_empty());
        let demand = self.review_demand(now, elapsed);
        let ceiling = if is_shared { membership.ceiling } else { Rate::ALL };
        let parts = self.divide(now, demand, ceiling, silent_after(interval));
        let claim = total(parts);
        self.is_crowded_out = false;
        self.share = if is_shared { claim.min(self.safe_share(now, interval)) } else { claim };
        let spare = self.divide_spare(now, interval);
        self.refill(now, parts);
        self.is_short = demand[0] > Some(parts[0]);
        if self.report.spent[1] > 0 {
            self.served_at = now;
        }
        self.turn = self.turn_of(me);
        self.report = ShareReport { claim, demand, spare, used: self.used(now), ..self.report };
        let is_for_all = self.announcements > 0;
        let report = self.take_report(now).filter(|_| is_shared)?;
        Some((report, is_for_all))
    }

    pub(super) fn is_unused(&self) -> bool {
        self.classes.iter().all(Option::is_none) && self.announcements == 0 && self.peers.is_empty()
    }

    pub(super) fn is_reported(&self) -> bool {
        self.limit.scope == Scope::Cluster && self.classes.iter().any(Option::is_some)
    }

    pub(super) fn usage(&self, now: MonoTime) -> Usage {
        let own_calls = self.used(now);
        // The calls of a peer that has fallen silent leave the period one by one.
        let recent = |peer: &Peer| {
            let left = self.limit.per.saturating_sub(now.since(peer.heard_at).saturating_sub(REPORT_EVERY));
            (u128::from(peer.report.used) * left.as_nanos() / self.limit.per.as_nanos()) as u64
        };
        let all_calls = self.peers.values().map(recent).fold(own_calls, u64::saturating_add);
        let hosts = self.peers.len() + usize::from(self.classes.iter().any(Option::is_some));
        Usage { share: self.share, own_calls, all_calls, hosts }
    }

    pub(super) fn callers(&self) -> impl Iterator<Item = &HostId> {
        self.peers.keys()
    }

    /// The share for a retry hint, in millionths. A refused class soon gets what is due to it, so a share that is still
    /// rising must not lengthen the hint.
    fn expected_share(&self, class: WaitClass, share: Rate) -> u32 {
        let percent = match class {
            _ if share.ppm() == 0 => 100,
            WaitClass::Immediate => 80,
            WaitClass::Brief | WaitClass::Job => 10,
        };
        share.ppm().max(Rate::percent(percent).ppm() / (self.peers.len() as u32 + 1))
    }

    fn review_interval(&self) -> Duration {
        REVIEW_EVERY.max(REVIEW_PER_PEER * self.peers.len() as u32)
    }

    fn burst(&self) -> Duration {
        self.limit.gap().saturating_mul(self.limit.burst())
    }

    /// Charges one of the cluster's buckets. A host repays its own debt, so the others are held back by at most two
    /// bursts.
    fn charge_cluster(&mut self, now: MonoTime, bucket: usize, cost: i64) {
        let debt_max = 2 * self.burst();
        self.cluster[bucket].charge(now, cost, debt_max);
    }

    fn review_demand(&mut self, now: MonoTime, elapsed: Duration) -> Demands {
        let kept_for = KEPT_FOR.max(self.limit.per);
        let demand = self.classes.each_mut().map(|class| {
            class.take_if(|class| now.since(class.called_at) >= kept_for && class.bucket.debt(now).is_zero());
            class.as_mut().map(|class| class.demand.review(now, elapsed, self.limit, class.bucket.debt(now)))
        });
        if self.report.is_active() && demand.iter().all(Option::is_none) {
            self.announcements = ANNOUNCEMENTS;
        }
        demand
    }

    /// Returns the part of the limit that is due to each class. The budget may stay above the ceiling, but not rise
    /// there.
    fn divide(&mut self, now: MonoTime, own: Demands, ceiling: Rate, silent_after: Duration) -> [Rate; 3] {
        let is_silent = |peer: &&Peer| now.since(peer.heard_at) > silent_after;
        let held = total(self.peers.values().filter(is_silent).map(|peer| peer.report.claim));
        let heard: Vec<_> =
            self.peers.values().filter(|peer| !is_silent(peer)).map(|peer| peer.report.demand).collect();
        self.budget = self.budget.max(ceiling).min(held.rest());
        let (parts, immediate_max) = shares::divide(self.budget, own, &heard);
        self.cluster[0].resize(now, immediate_max, Duration::ZERO);
        parts
    }

    /// The highest share that cannot overlap with a peer's.
    fn safe_share(&mut self, now: MonoTime, interval: Duration) -> Rate {
        let (announced, room) = (self.report.claim, total(self.peers.values().map(|peer| peer.report.claim)).rest());
        if now.since(self.active_since) < 2 * interval {
            return Rate::default();
        }
        if 2 * room.ppm() >= announced.ppm() {
            self.had_room_at = now;
        }
        self.is_crowded_out = now.since(self.had_room_at) >= 2 * silent_after(interval);
        if self.is_crowded_out { announced } else { announced.min(room.max(self.share)) }
    }

    /// Divides this host's unused tokens among the hosts with a backlog. A share has room for random arrivals, which
    /// often stays unused. Returns the part of each such peer, and credits this host's own.
    fn divide_spare(&mut self, now: MonoTime, interval: Duration) -> Duration {
        // The turn of a waiting call comes only once the cluster leaves its tokens unused.
        let spare = |class: &mut Class| {
            let overflow = class.bucket.take_overflow(now);
            (!class.demand.is_waiting(now)).then_some(overflow)
        };
        let unused: Duration = self.classes.iter_mut().flatten().filter_map(spare).sum();
        let peers = self.peers.values().filter(|peer| peer.report.backlog().is_some()).count() as u32;
        let part = unused.min(interval) / (peers + u32::from(self.report.backlog().is_some())).max(1);
        self.take_spare(part);
        if peers > 0 { part } else { Duration::ZERO }
    }

    fn take_spare(&mut self, tokens: Duration) {
        if let Some(class) = self.report.backlog().and_then(|class| self.classes[class].as_mut()) {
            class.bucket.credit(tokens);
        }
    }

    /// Divides the share among the classes. The one that has the least keeps its part first, so that none starves.
    fn refill(&mut self, now: MonoTime, parts: [Rate; 3]) {
        let (mut left, mut order) = (self.share, [0, 1, 2]);
        order.sort_by_key(|class| parts[*class]);
        for index in order {
            let Some(class) = &mut self.classes[index] else { continue };
            let share = parts[index].min(left);
            left = total([left.rest(), share]).rest();
            // The bucket of waiting calls saves tokens, so that a call loses none while it sleeps or leaves its turn to
            // another host.
            let capacity = if index == 0 { Duration::ZERO } else { self.limit.gap() + part_of(SAVED, share) };
            class.bucket.resize(now, share, capacity);
        }
    }

    /// Jobs often start together on all hosts, so each first waits to hear of the others, and then for its turn.
    fn jobs_begin_at(&self, now: MonoTime, membership: &Membership) -> MonoTime {
        let since = if self.classes.iter().any(Option::is_some) { self.active_since } else { now };
        let has_met_peers = since + if membership.has_peers { 2 * self.review_interval() } else { Duration::ZERO };
        has_met_peers.max(membership.discovers_until) + self.turn
    }

    /// Hosts whose calls wait become ready at different moments, so that each can hear of the previous one's call. The
    /// one that was served longest ago goes first. Hosts may disagree on the order of close calls, so the id decides
    /// between those.
    fn turn_of(&self, me: &HostId) -> Duration {
        let waiting = || self.peers.iter().filter(|(_, peer)| peer.report.demand[1..].iter().any(Option::is_some));
        let goes_first = |(host, peer): &(&HostId, &Peer)| {
            let apart = self.served_at.since(peer.served_at).max(peer.served_at.since(self.served_at));
            if apart <= REVIEW_EVERY / 2 { *host < me } else { peer.served_at < self.served_at }
        };
        let before = waiting().filter(goes_first).count();
        turns(self.limit) * before as u32 / (waiting().count() as u32 + 1)
    }

    fn take_report(&mut self, now: MonoTime) -> Option<ShareReport> {
        let (report, (sent, sent_at)) = (self.report, self.sent);
        let has_changed = report != ShareReport { spent: [0; 2], spare: Duration::ZERO, used: report.used, ..sent };
        let is_due = report.is_active() && (sent_at == MonoTime::START || now.since(sent_at) >= REPORT_EVERY);
        (has_changed || is_due || self.announcements > 0).then(|| {
            self.announcements = self.announcements.saturating_sub(1);
            (self.sent, self.report.spent) = ((report, now), [0; 2]);
            report
        })
    }

    /// This host's calls in the last period. The oldest slice counts in part.
    fn used(&self, now: MonoTime) -> u64 {
        let slice = self.limit.per / SLICES;
        let (number, passed) = (now.count_of(slice), now.as_nanos() % nanos(slice).unsigned_abs());
        let oldest = self.used.ago(number, SLICES.into());
        let expired = u128::from(oldest) * u128::from(passed) / slice.as_nanos();
        (0..SLICES).map(|ago| self.used.ago(number, ago.into())).sum::<u64>() + oldest - expired as u64
    }
}

/// A peer is silent once three reports are missing.
fn silent_after(interval: Duration) -> Duration {
    3 * interval.max(REPORT_EVERY)
}

/// The cluster's two buckets. That of waiting calls is large enough that a call which leaves its turn to another host
/// loses no token. It starts with less, so that the first calls are spaced like later ones.
fn cluster_buckets(now: MonoTime, limit: RateLimit) -> [Bucket; 2] {
    let mut buckets = [Duration::ZERO; 2].map(|capacity| Bucket::new(now, Rate::ALL, capacity));
    buckets[1].resize(now, Rate::ALL, SAVED + turns(limit));
    buckets
}

/// The time over which the hosts' turns are spread.
fn turns(limit: RateLimit) -> Duration {
    limit.gap().min(TURNS_MAX)
}

/// A report must reach the peers within this time. A share follows a change of demand after two or three reviews.
pub(super) const REVIEW_EVERY: Duration = Duration::from_millis(100);

/// With more than ten other callers, reviews slow down, so that a host sends them 100 reports a second in total.
const REVIEW_PER_PEER: Duration = Duration::from_millis(10);

/// An unchanged report is repeated this often.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// How many reports go to all peers when a host begins or ceases to call a name. Some may be lost.
const ANNOUNCEMENTS: u8 = 3;

/// How long a host keeps a share after its last call, unless the period is longer.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// For how long waiting calls save tokens: twice the longest pause between two attempts.
const SAVED: Duration = Duration::from_millis(200);

/// Enough for twenty hosts to report in turn.
const TURNS_MAX: Duration = Duration::from_secs(2);

/// The parts in which a period's calls are counted.
const SLICES: u32 = 20;

/// Most callers of one name: twice the largest cluster.
const PEERS_MAX: usize = 1_024;
