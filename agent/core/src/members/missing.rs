//! Distinguishes hosts that were replaced from hosts that are missing.
//!
//! A killed host and a partitioned one look the same, and gossip forgets both after ten minutes. But autoscaling starts
//! a host for each one that it kills. So each arrival is paired with the departure nearest in time, and a host that
//! vanished and has no such replacement is missing until it returns, or for a day. Clean stops take part in the
//! pairing, so that a rolling replacement does not hide a partition. A cluster that grows during a partition does hide
//! it, because the new hosts pass for replacements. The sides still rejoin when it ends.
//!
//! An agent knows only the departures that it saw. So each agent publishes whether any hosts are missing, for the
//! agents that started later. A new agent also cannot tell which of the hosts that it finds are replacements, itself
//! included. So each agent publishes the size of the cluster too. The hosts beyond that size are a *surplus*, which
//! covers the first departures. A host no longer counts as missing once all agents that saw it have restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::MemberView;
use crate::digest::Liveness;
use crate::name::HostId;
use crate::time::MonoTime;

/// The arrivals and departures that this agent has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingHosts {
    live: BTreeMap<HostId, LiveHost>,
    departures: BTreeMap<HostId, Departure>,
    /// The new hosts whose pairing may still change, oldest first.
    arrivals: Vec<(HostId, MonoTime)>,
    /// The last gateway that vanished, while no other is live.
    lost_gateway: Option<HostId>,
    /// How many peers this agent found when it started.
    initial_peers: usize,
    /// The size that the peers reported for the cluster that this agent joined. `None` if it was still forming.
    joined_size: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LiveHost {
    since: MonoTime,
    /// Since when it has reported missing hosts.
    reports_since: Option<MonoTime>,
    /// Whether it has awaited hosts ever since this agent started.
    awaits_earlier: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Departure {
    /// Its liveness is `Left` after a clean stop, and otherwise `Silent`.
    member: MemberView,
    live_since: MonoTime,
    at: MonoTime,
    replacement: Replacement,
    /// Whether its replacement is this host or one of the initial peers.
    uses_surplus: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Replacement {
    None,
    /// The named host is the replacement for now, but may yet turn out to replace another.
    Provisional(HostId),
    /// The replacement is some host of the surplus, unless a peer reports a larger cluster in time.
    Surplus,
    Final,
}

impl MissingHosts {
    /// Records a change of the member list. Both lists are in order of id.
    pub fn update(&mut self, now: MonoTime, before: &[MemberView], after: &[MemberView]) {
        self.expire(now, after);
        let has_departures = self.record_departures(now, before, after);
        let has_arrivals = self.record_live(now, after);
        self.settle_arrivals(now);
        if self.record_size(now, after) || has_departures || has_arrivals {
            self.pair(after);
        }
        self.defer_to_witnesses(now, after);
        self.lost_gateway.take_if(|lost| {
            let is_back = MemberView::find(after, lost).is_some_and(|member| member.liveness != Liveness::Silent);
            is_back || after.iter().any(|member| member.is_live() && member.is_gateway())
        });
    }

    /// Whether any host is missing, listed or not.
    pub fn any(&self, now: MonoTime) -> bool {
        self.departures.values().any(|departure| departure.is_missing(now))
    }

    /// The missing hosts that `members` no longer lists.
    pub fn forgotten<'a>(&'a self, now: MonoTime, members: &'a [MemberView]) -> impl Iterator<Item = &'a MemberView> {
        let missing = self.departures.values().filter(move |departure| departure.is_missing(now));
        missing.map(|host| &host.member).filter(|member| MemberView::find(members, &member.node).is_none())
    }

    pub fn departed_at(&self, host: &HostId) -> Option<MonoTime> {
        self.departures.get(host).map(|departure| departure.at)
    }

    /// Whether a host departed too long ago for a restart of gossip to explain it.
    pub fn is_lasting(&self, now: MonoTime, host: &HostId) -> bool {
        self.departures.get(host).is_some_and(|departure| now.since(departure.at) >= LASTING)
    }

    /// Returns a peer that has reported missing hosts for a while, if this agent knows of none.
    pub fn reporter(&self, now: MonoTime) -> Option<&HostId> {
        let is_lasting = |host: &LiveHost| host.reports_since.is_some_and(|since| now.since(since) >= LASTING);
        self.live.iter().find(|(_, host)| is_lasting(host)).map(|(node, _)| node)
    }

    /// Whether `members` has a departed host without a replacement.
    pub fn awaits(&self, members: &[MemberView]) -> bool {
        let mut awaited = self.departures.iter().filter(|(_, departure)| departure.replacement == Replacement::None);
        awaited.any(|(node, _)| MemberView::find(members, node).is_some())
    }

    /// A peer that awaits hosts which departed before this agent started.
    pub fn better_informed(&self, members: &[MemberView]) -> Option<&HostId> {
        self.live.iter().find(|(_, host)| host.awaits_earlier).map(|(node, _)| node).filter(|_| !self.awaits(members))
    }

    /// Returns the number of live and awaited hosts, without the new ones that may yet replace others.
    pub fn cluster_size(&self, now: MonoTime) -> Option<usize> {
        if is_initial(now) && self.joined_size.is_none() {
            return None;
        }
        let awaited = self.departures.values().filter(|of| of.replacement == Replacement::None).count();
        let paired = self
            .departures
            .values()
            .filter(|of| !of.uses_surplus && matches!(of.replacement, Replacement::Provisional(_)))
            .count();
        let unpaired = self.arrivals.iter().filter(|(_, at)| !is_initial(*at)).count().saturating_sub(paired);
        // These hosts have not replaced the missing ones, and new agents must not assume so.
        let spare = if self.any(now) { 0 } else { unpaired + self.surplus(now) };
        Some((1 + self.live.len() + awaited).saturating_sub(spare))
    }

    /// Returns the departed hosts that have a replacement.
    pub fn replaced(&self) -> BTreeSet<HostId> {
        let replaced = self.departures.iter().filter(|(_, departure)| departure.replacement != Replacement::None);
        replaced.map(|(node, _)| node.clone()).collect()
    }

    /// Whether a host's departure is still recorded. That ends once it is unlisted and its replacement is final.
    pub fn has_departed(&self, host: &HostId) -> bool {
        self.departures.contains_key(host)
    }

    /// Whether a gateway has vanished, and none has been live since.
    pub fn has_lost_gateway(&self) -> bool {
        self.lost_gateway.is_some()
    }

    fn expire(&mut self, now: MonoTime, members: &[MemberView]) {
        self.departures.retain(|node, departure| {
            let is_open = departure.member.liveness == Liveness::Silent && departure.replacement != Replacement::Final;
            is_open && now.since(departure.at) < MISSING_FOR || MemberView::find(members, node).is_some()
        });
    }

    /// Returns whether a host has departed.
    fn record_departures(&mut self, now: MonoTime, before: &[MemberView], after: &[MemberView]) -> bool {
        let live = self.live.len();
        for member in before.iter().filter(|member| member.is_live()) {
            if MemberView::find(after, &member.node).is_some_and(MemberView::is_live) {
                continue;
            }
            if member.is_gateway() {
                self.lost_gateway = Some(member.node.clone());
            }
            if let Some(host) = self.live.remove(&member.node).filter(|_| self.departures.len() < DEPARTURES_MAX) {
                let member = MemberView { liveness: Liveness::Silent, ..member.clone() };
                let departure = Departure {
                    member,
                    live_since: host.since,
                    at: now,
                    replacement: Replacement::None,
                    uses_surplus: false,
                };
                self.departures.insert(departure.member.node.clone(), departure);
            }
        }
        for member in after.iter().filter(|member| member.liveness == Liveness::Left) {
            if let Some(departure) = self.departures.get_mut(&member.node) {
                departure.member.liveness = Liveness::Left;
            }
        }
        self.live.len() < live
    }

    /// Returns whether a host has arrived or returned.
    fn record_live(&mut self, now: MonoTime, members: &[MemberView]) -> bool {
        let (live, knows_of_none) = (self.live.len(), !self.any(now));
        for member in members.iter().filter(|member| member.is_live()) {
            let host = self.live.entry(member.node.clone()).or_insert_with(|| {
                if self.departures.remove(&member.node).is_none() {
                    self.arrivals.push((member.node.clone(), now));
                    self.initial_peers += usize::from(is_initial(now));
                }
                LiveHost { since: now, reports_since: None, awaits_earlier: false }
            });
            let awaits = member.agent.as_ref().is_some_and(|info| info.awaits_hosts);
            host.awaits_earlier = awaits && (host.awaits_earlier || now.since(MonoTime::START) < WITNESS_DELAY);
            let is_news = knows_of_none && member.misses_hosts() == Some(true);
            host.reports_since = is_news.then(|| host.reports_since.unwrap_or(now));
        }
        self.live.len() > live
    }

    /// Returns whether the size of the joined cluster has changed.
    fn record_size(&mut self, now: MonoTime, members: &[MemberView]) -> bool {
        let sizes = members.iter().filter(|peer| peer.is_live()).filter_map(|peer| peer.agent.as_ref()?.cluster_size);
        let size = sizes.max();
        let is_news = size > self.joined_size && (is_initial(now) || self.joined_size.is_some());
        if is_news {
            self.joined_size = size;
        }
        is_news
    }

    /// How many more departures the hosts that were there at the start can replace.
    fn surplus(&self, at: MonoTime) -> usize {
        let Some(size) = self.joined_size.filter(|_| at.since(MonoTime::START) < OVERLAP_MAX) else { return 0 };
        let used = self.departures.values().filter(|departure| departure.uses_surplus).count();
        (1 + self.initial_peers).saturating_sub(size + used)
    }

    /// Makes the pairing final for the arrivals that are no longer new, or have departed themselves.
    fn settle_arrivals(&mut self, now: MonoTime) {
        self.arrivals.retain(|(node, at)| now.since(*at) < OVERLAP_MAX && self.live.contains_key(node));
        for departure in self.departures.values_mut() {
            let is_settled = match &departure.replacement {
                Replacement::Provisional(by) => self.arrivals.iter().all(|(node, _)| node != by),
                Replacement::Surplus => now.since(departure.at) >= WITNESS_DELAY,
                Replacement::None | Replacement::Final => false,
            };
            if is_settled {
                departure.replacement = Replacement::Final;
            }
        }
    }

    /// Finds a replacement for each departure that has no final one.
    fn pair(&mut self, members: &[MemberView]) {
        for departure in self.departures.values_mut().filter(|of| of.replacement != Replacement::Final) {
            (departure.replacement, departure.uses_surplus) = (Replacement::None, false);
        }
        self.pair_arrivals(members, is_initial);
        let surplus = self.surplus(MonoTime::START);
        let is_covered =
            |of: &&mut Departure| of.replacement == Replacement::None && of.at.since(MonoTime::START) < OVERLAP_MAX;
        let mut covered: Vec<_> = self.departures.values_mut().filter(is_covered).collect();
        covered.sort_by_key(|departure| departure.at);
        for departure in covered.into_iter().take(surplus) {
            (departure.replacement, departure.uses_surplus) = (Replacement::Surplus, true);
        }
        self.pair_arrivals(members, |at| !is_initial(at));
    }

    /// Pairs each selected arrival with the previous owner of its address, or else with the nearest departure.
    fn pair_arrivals(&mut self, members: &[MemberView], is_selected: fn(MonoTime) -> bool) {
        let mut open: Vec<_> = self.departures.values_mut().filter(|of| of.replacement == Replacement::None).collect();
        for (node, at) in self.arrivals.iter().filter(|(_, at)| is_selected(*at)) {
            let address = MemberView::find(members, node).map(|member| member.address);
            let is_reused = |of: &Departure| Some(of.member.address) == address;
            let nearest = open
                .iter_mut()
                .filter(|of| of.replacement == Replacement::None)
                .filter(|of| is_reused(of) || of.at <= *at || at.since(of.live_since) >= SENIORITY_MIN)
                .min_by_key(|of| (!is_reused(of), of.at.max(*at).since(of.at.min(*at))));
            if let Some(departure) = nearest {
                departure.replacement = Replacement::Provisional(node.clone());
                departure.uses_surplus = is_initial(*at);
            }
        }
    }

    /// Accepts the view of peers that saw an early departure. The published size overstates a cluster that has recently
    /// shrunk. So a host that vanishes soon after this agent's start does not count as missing if a peer that also saw
    /// it vanish reports no missing hosts.
    fn defer_to_witnesses(&mut self, now: MonoTime, members: &[MemberView]) {
        for departure in self.departures.values_mut().filter(|departure| departure.is_missing(now)) {
            let is_early = departure.at.since(MonoTime::START) < OVERLAP_MAX + SENIORITY_MIN;
            let is_witness = |peer: &&MemberView| self.live.get(&peer.node).is_some_and(|of| of.since < departure.at);
            if is_early
                && (WITNESS_DELAY..LASTING).contains(&now.since(departure.at))
                && members.iter().filter(is_witness).any(|peer| peer.misses_hosts() == Some(false))
            {
                departure.replacement = Replacement::Final;
            }
        }
    }
}

impl Departure {
    fn is_missing(&self, now: MonoTime) -> bool {
        self.member.liveness == Liveness::Silent
            && self.replacement == Replacement::None
            && now.since(self.at) < MISSING_FOR
    }
}

/// Whether a host that appears at this time may have been there before this agent.
fn is_initial(at: MonoTime) -> bool {
    at.since(MonoTime::START) < SENIORITY_MIN
}

/// How long a host counts as missing: long enough that one that died at night is still shown in the morning.
const MISSING_FOR: Duration = Duration::from_secs(24 * 3_600);

/// How long before a departure its replacement may arrive: the notice that a spot instance gets.
const OVERLAP_MAX: Duration = Duration::from_secs(120);

/// Hosts that arrive closer together than this are a forming cluster, and do not replace each other. Chosen by feel.
const SENIORITY_MIN: Duration = Duration::from_secs(20);

/// The time in which all peers notice a departure and publish it, with a wide margin.
const WITNESS_DELAY: Duration = Duration::from_secs(20);

/// How long an absence must last to be reported. Witnesses have been heard by then.
const LASTING: Duration = Duration::from_secs(40);

/// Most departures kept: twice the largest member list.
const DEPARTURES_MAX: usize = 2_048;

#[cfg(test)]
mod tests;
