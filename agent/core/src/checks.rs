//! Health checks: which hosts ping a service, and their combined verdict.
//!
//! A *ping* is one run of a check. The whole cluster pings a service about twice an interval, however many hosts there
//! are. Every host with the check ranks the live hosts that have it too, by a hash of service and host, and the first
//! two ping. All hosts compute the same ranking. If one dies or is cut off, the next takes over within an interval.
//!
//! Successful pings are normally not gossiped: a silent pinger implies a healthy service. During an outage they are,
//! because a success lets real calls probe at once. A service is unhealthy when all its pingers fail, and each has
//! contributed at least an equal part of the consecutive failures that the check's threshold requires.
//!
//! A host announces each of its checks with a [`Mark`]. If it cannot start a check, it withdraws the mark. To its peers
//! it is then a host without that check, and the next in the ranking takes over. It retries once an interval, and
//! publishes the mark again when a ping starts.
//!
//! `apply` passes the verdict to the registry, and `registry/health_checks` decides the effect on calls.

mod apply;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand_core::Rng;

use super::cluster::peers::Peers;
use super::fnv::Fnv;
use super::name::{HostId, ServiceName};
use super::reason::Reason;
use super::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checks {
    me: HostId,
    /// A hash of the cluster's name.
    seed: u64,
    checked: BTreeMap<ServiceName, CheckState>,
    due: BTreeSet<(MonoTime, ServiceName)>,
    marks: BTreeMap<HostId, BTreeSet<Mark>>,
    reported: BTreeMap<(ServiceName, HostId), Pings>,
    /// Each service's count of successful calls when its pings started to fail.
    successes_before: BTreeMap<ServiceName, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckPlan {
    /// The time between two pings of one pinger.
    pub interval: Duration,
    /// Consecutive failed pings that make the service unhealthy.
    pub unhealthy_after: u32,
}

/// One host's ping results for a failing service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pings {
    /// The number of consecutive failed pings; 0 after a successful one.
    pub failed: u32,
    pub needed: u32,
    pub interval: Duration,
    /// The number of the last ping, so that peers can tell consecutive successes apart.
    pub number: u32,
}

/// A truncated hash of a service's name. Each host publishes the marks of the services it checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(pub u32);

#[derive(Clone, Debug, PartialEq, Eq)]
struct CheckState {
    plan: CheckPlan,
    next: MonoTime,
    /// Whether other hosts were the pingers at the last ranking.
    was_others: bool,
    /// Whether a ping is in flight.
    is_out: bool,
    /// Whether the last ping could not start on this host.
    is_withdrawn: bool,
    number: u32,
    reported: Option<Pings>,
}

impl Checks {
    pub fn new(me: HostId, seed: u64) -> Self {
        Self { me, seed, ..Self::default() }
    }

    /// Forgets a service's ping results, because its check has changed.
    pub fn begin_anew(&mut self, service: &ServiceName) {
        self.checked.remove(service);
    }

    /// Replaces the set of checked services. New checks start after `settled`, the time by which the peers are known.
    pub fn plan(&mut self, plans: BTreeMap<ServiceName, CheckPlan>, settled: MonoTime, rng: &mut dyn Rng) {
        self.checked.retain(|service, _| plans.contains_key(service));
        for (service, plan) in plans {
            let next = settled + part_of(plan.interval / LOOKS, rng);
            let new = CheckState {
                plan,
                next,
                was_others: false,
                is_out: false,
                is_withdrawn: false,
                number: 0,
                reported: None,
            };
            self.checked.entry(service).or_insert(new).plan = plan;
        }
        self.due = self.checked.iter().map(|(service, checked)| (checked.next, service.clone())).collect();
    }

    pub fn deadline(&self) -> Option<MonoTime> {
        self.due.first().map(|(at, _)| *at)
    }

    pub fn due(&mut self, now: MonoTime, peers: &Peers, rng: &mut dyn Rng) -> Vec<ServiceName> {
        let mut pinged = Vec::new();
        while self.due.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, service)) = self.due.pop_first() else { break };
            let is_mine = self.pingers(peers, &service).contains(&&self.me);
            let Some(checked) = self.checked.get_mut(&service) else { continue };
            let interval = checked.plan.interval;
            let should_ping = is_mine || checked.is_withdrawn;
            let was_others = std::mem::replace(&mut checked.was_others, !should_ping);
            checked.next = match (should_ping, was_others) {
                // The previous pinger may have pinged just now.
                (true, true) => now + part_of(interval / 2, rng),
                (true, false) if !checked.is_out => {
                    checked.is_out = true;
                    pinged.push(service.clone());
                    // A tenth of jitter, so that the two pingers do not fall into step.
                    now + interval * 19 / 20 + part_of(interval / 10, rng)
                }
                _ => now + interval / LOOKS,
            };
            if !is_mine {
                checked.reported = None;
            }
            self.due.insert((checked.next, service));
        }
        pinged
    }

    /// Records that a ping that was due was not sent.
    pub fn not_made(&mut self, service: &ServiceName) {
        if let Some(checked) = self.checked.get_mut(service) {
            checked.is_out = false;
        }
    }

    /// Records that a ping could not start on this host. Its earlier failures no longer count.
    pub fn withdraw(&mut self, service: &ServiceName) {
        if let Some(checked) = self.checked.get_mut(service) {
            (checked.is_out, checked.is_withdrawn, checked.reported) = (false, true, None);
        }
    }

    /// Returns the services whose checks cannot start on this host.
    pub fn withdrawn(&self) -> impl Iterator<Item = &ServiceName> {
        self.checked.iter().filter(|(_, checked)| checked.is_withdrawn).map(|(service, _)| service)
    }

    /// Whether this host has a current problem with a service: its pings fail or cannot start.
    pub fn has_problem(&self, service: &ServiceName) -> bool {
        let checked = self.checked.get(service);
        checked
            .is_some_and(|checked| checked.is_withdrawn || checked.reported.is_some_and(|reported| reported.failed > 0))
    }

    /// Records the result of a ping. Successes are published only during an outage.
    pub fn ended(&mut self, service: &ServiceName, is_good: bool, is_unhealthy: bool) {
        let Some(checked) = self.checked.get_mut(service) else { return };
        (checked.is_out, checked.is_withdrawn) = (false, false);
        checked.number = checked.number.wrapping_add(1);
        let CheckPlan { interval, unhealthy_after: needed } = checked.plan;
        let before = checked.reported.map_or(0, |reported| reported.failed);
        // Failures beyond the threshold add nothing, and each would be published.
        let failed = if is_good { 0 } else { (before + 1).min(needed) };
        checked.reported = match checked.reported {
            Some(reported) if failed > 0 && reported.failed == failed => Some(reported),
            _ => (failed > 0 || is_unhealthy).then_some(Pings { failed, needed, interval, number: checked.number }),
        };
    }

    pub fn published(&self) -> BTreeMap<ServiceName, Pings> {
        self.checked.iter().filter_map(|(service, checked)| Some((service.clone(), checked.reported?))).collect()
    }

    pub fn marks(&self) -> BTreeSet<Mark> {
        self.checked.iter().filter(|(_, checked)| !checked.is_withdrawn).map(|(service, _)| Mark::of(service)).collect()
    }

    /// Forgets former members. A silent member's reports are kept, because it will not send them again.
    pub fn retain_members(&mut self, peers: &Peers) {
        self.marks.retain(|host, _| peers.is_member(host));
        self.reported.retain(|(_, host), _| peers.is_member(host));
    }

    /// Records which services a peer checks.
    pub fn has(&mut self, host: HostId, marks: BTreeSet<Mark>) {
        self.marks.insert(host, marks);
    }

    /// Records or removes a peer's ping results. Returns whether its last ping succeeded.
    pub fn receive(&mut self, host: HostId, service: ServiceName, pings: Option<Pings>) -> bool {
        match pings {
            Some(pings) => self.reported.insert((service, host), pings),
            None => self.reported.remove(&(service, host)),
        };
        pings.is_some_and(|pings| pings.failed == 0)
    }

    /// Returns the services with a failing ping, here or on a live peer.
    pub fn complained_of(&self, peers: &Peers) -> BTreeSet<ServiceName> {
        let own =
            self.checked.iter().filter(|(_, checked)| checked.reported.is_some_and(|reported| reported.failed > 0));
        let theirs = self.reported.iter().filter(|((_, host), reported)| reported.failed > 0 && peers.is_live(host));
        own.map(|(service, _)| service).chain(theirs.map(|((service, _), _)| service)).cloned().collect()
    }

    /// Returns how many hosts ping a service, and how many of them fail.
    pub fn pinged_by(&self, now: MonoTime, peers: &Peers, service: &ServiceName) -> (u32, u32) {
        let count = |hosts: usize| u32::try_from(hosts).unwrap_or(u32::MAX);
        let pingers = self.pingers(peers, service);
        (count(pingers.len()), count(self.failing(now, peers, service, &pingers).count()))
    }

    /// Returns a reason to open the service if enough consecutive pings have failed on all its pingers.
    pub fn illness(&self, now: MonoTime, peers: &Peers, service: &ServiceName) -> Option<Reason> {
        let pingers = self.pingers(peers, service);
        let failing: Vec<Pings> = self.failing(now, peers, service, &pingers).collect();
        let hosts = u32::try_from(failing.len()).unwrap_or(u32::MAX);
        let needed = failing.iter().map(|pings| pings.needed).max()?;
        // A pinger with a broken network has a long streak, which must not outweigh the other's.
        let least = failing.iter().map(|pings| pings.failed).min()?;
        let is_ill = failing.len() == pingers.len() && least * hosts >= needed;
        is_ill.then(|| Reason::ChecksFail { failed: failing.iter().map(|pings| pings.failed).sum(), hosts })
    }

    /// Returns the results of those `hosts` whose pings fail.
    fn failing(
        &self,
        now: MonoTime,
        peers: &Peers,
        service: &ServiceName,
        hosts: &[&HostId],
    ) -> impl Iterator<Item = Pings> {
        let reported = move |host: &&HostId| match **host == self.me {
            true => self.checked.get(service)?.reported,
            false => {
                // A peer that was silent may have been cut off from the service too.
                let back = peers.returned(host);
                let pings = self.reported.get(&(service.clone(), (*host).clone()));
                // After two intervals the peer has pinged again, however long a ping takes.
                pings.filter(|pings| back.is_none_or(|since| now.since(since) >= pings.interval * 2)).copied()
            }
        };
        hosts.iter().filter_map(reported).filter(|pings| pings.failed > 0)
    }

    /// The hosts whose turn it is to ping a service.
    fn pingers<'a>(&'a self, peers: &'a Peers, service: &ServiceName) -> Vec<&'a HostId> {
        let mark = Mark::of(service);
        let others = peers.live().filter(|host| self.marks.get(*host).is_some_and(|marks| marks.contains(&mark)));
        let me = self.checked.get(service).is_some_and(|checked| !checked.is_withdrawn).then_some(&self.me);
        let rank = Fnv::of(&self.seed.to_le_bytes()).with(service.as_str().as_bytes());
        let mut first: Vec<(u64, &HostId)> =
            others.chain(me).map(|host| (rank.with(host.as_str().as_bytes()).mixed(), host)).collect();
        first.sort_unstable();
        first.truncate(PINGERS);
        first.into_iter().map(|(_, host)| host).collect()
    }
}

impl Mark {
    pub fn of(service: &ServiceName) -> Self {
        Self((Fnv::of(service.as_str().as_bytes()).mixed() % (1 << MARK_BITS)) as u32)
    }
}

/// Returns a random fraction of `time`.
fn part_of(time: Duration, rng: &mut dyn Rng) -> Duration {
    time * (rng.next_u32() >> 16) / (1 << 16)
}

/// Pingers per service. Two, because one may be faulty or have a broken network.
const PINGERS: usize = 2;

/// How often per interval a host recomputes the ranking. If both pingers die, their successors take over within three
/// quarters of an interval.
const LOOKS: u32 = 4;

/// The size of a mark. With a thousand services, two share a mark in about one of 30 clusters. A host that checks only
/// one of the two may then be ranked as a pinger of the other, which leaves that service with a single pinger.
pub const MARK_BITS: u32 = 24;

/// The highest `unhealthy_after`: more than half an hour of pings at the usual interval.
pub const NEEDED_MAX: u32 = 100;

/// The most services that a host can check. It is limited because the list of their marks is gossiped.
pub const CHECKS_MAX: usize = 2_000;

#[cfg(test)]
mod tests;
