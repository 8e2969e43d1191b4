//! What this host knows about its peers: membership, their status, and their reports on each service.
//!
//! Only the newest report per host and service counts, by incarnation and then by sequence, so duplicates, delay and
//! reordering converge. Of two copies, the one that implies the greater age wins, because transit time can only be
//! undercounted. A higher incarnation replaces everything from the previous one.
//!
//! A peer counts for three seconds after its last message was processed (six rounds if gossip is slower), and stays
//! known for a minute. Its reports are kept while it is known; spans fade with age, but a participation in a cluster
//! trip does not. Alerts are never withdrawn, so they expire after a minute unless the state plane confirms them.
//!
//! Hosts and reports are bounded. At a limit, new entries are dropped and counted, but existing ones are still
//! updated.

mod calling_peer;
mod hosts;
mod reports;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::digest::{HostStatus, HostView, PeerReport, RATES_MAX};
use crate::name::{HostId, ServiceName};
use crate::time::{Moment, MonoTime};

pub use calling_peer::CallingPeer;
pub use hosts::Member;
pub use reports::{Cutoff, LatestReport, ServiceReport, ServiceReports, TripNumbers};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    reach: PeerTimeouts,
    hosts: BTreeMap<HostId, Member>,
    services: BTreeMap<ServiceName, ServiceReports>,
    peer_reports: usize,
    dropped: u64,
    /// Services without reports, kept only for their trip numbers.
    quiet: VecDeque<ServiceName>,
}

/// How long a silent peer still counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerTimeouts {
    /// For this long its reports are evidence.
    pub reachable_for: Duration,
    /// For this long it counts towards the cluster's size.
    pub known_for: Duration,
}

/// How a report arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// In an alert. Its sender may never publish it on the state plane.
    Alert,
    /// On the state plane, where its sender will also withdraw it.
    State,
}

impl Peers {
    pub fn new(reach: PeerTimeouts) -> Self {
        Self { reach, ..Self::default() }
    }

    /// Stores a peer's report. Returns whether it was new.
    pub fn receive(&mut self, now: MonoTime, peer_report: &PeerReport, way: Channel) -> bool {
        let made = Moment::before(now, peer_report.age);
        // An impossibly high number is a lie or a fault, and no later cluster trip could exceed it.
        if peer_report
            .digest
            .participation
            .is_some_and(|participation| !(1..=NUMBER_MAX).contains(&participation.number))
        {
            self.dropped += 1;
            return false;
        }
        let host = self.find_or_add(&peer_report.host, peer_report.incarnation);
        let Some(host) = host.filter(|host| host.incarnation == peer_report.incarnation) else { return false };
        host.contacted_at(made);
        let name = self.interned(&peer_report.host);
        let service = self.services.entry(peer_report.digest.service.clone()).or_default();
        if let Some(participation) = &peer_report.digest.participation {
            service.numbers.record_participation(participation);
        }
        let is_first = !service.knows(&name);
        let has_room = !is_first || self.peer_reports < PEER_REPORTS_MAX;
        let is_news = has_room && service.receive(&name, made, peer_report, way);
        self.peer_reports += usize::from(is_first && has_room);
        self.dropped += u64::from(!has_room);
        if !is_news {
            self.tidy(&peer_report.digest.service);
        }
        is_news
    }

    /// Withdraws a peer's report on a service.
    pub fn withdrawn(&mut self, now: MonoTime, host: &HostId, service: &ServiceName) {
        let Some(of_service) = self.services.get_mut(service) else { return };
        self.peer_reports -= of_service.withdraw(now, host);
        self.tidy(service);
    }

    pub fn record_status(&mut self, name: &HostId, incarnation: u64, mut status: HostStatus) {
        let host = self.find_or_add(name, incarnation).filter(|host| host.incarnation == incarnation);
        let Some(host) = host else { return };
        status.rates.truncate(RATES_MAX);
        let before = std::mem::replace(&mut host.status, status).rates;
        let name = &self.interned(name);
        for (service, _) in before {
            if let Some(of_service) = self.services.get_mut(&service) {
                of_service.calls_at(name, 0);
            }
            self.tidy(&service);
        }
        if let Some(host) = self.hosts.get(name) {
            for (service, rate) in &host.status.rates {
                self.services.entry(service.clone()).or_default().calls_at(name, *rate);
            }
        }
    }

    /// Replaces the member list.
    pub fn update(&mut self, now: MonoTime, views: Vec<HostView>) {
        self.hosts.values_mut().for_each(|host| host.is_listed = false);
        for view in views {
            if let Some(host) = self.find_or_add(&view.host, view.incarnation) {
                host.view(now, &view);
            }
        }
        let gone = self.hosts.iter().filter(|(_, host)| host.is_forgotten(now, self.reach.known_for));
        for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.forget(&name);
            self.hosts.remove(&name);
        }
        self.sweep(now);
    }

    /// Drops old withdrawn reports and unconfirmed alerts, so that short-lived instances cannot fill the store.
    fn sweep(&mut self, now: MonoTime) {
        let mut swept = Vec::new();
        for (service, of_service) in &mut self.services {
            let gone = of_service.sweep(now);
            self.peer_reports -= gone;
            if gone > 0 {
                swept.push(service.clone());
            }
        }
        swept.iter().for_each(|service| self.tidy(service));
    }

    pub fn is_anybody_known(&self) -> bool {
        !self.hosts.is_empty()
    }

    pub fn is_member(&self, host: &HostId) -> bool {
        self.hosts.get(host).is_some_and(|host| host.is_listed)
    }

    pub fn is_live(&self, host: &HostId) -> bool {
        self.hosts.get(host).is_some_and(Member::is_live)
    }

    /// The live members, in order of id.
    pub fn live(&self) -> impl Iterator<Item = &HostId> {
        self.hosts.iter().filter(|(_, host)| host.is_live()).map(|(name, _)| name)
    }

    /// When a peer became live again, if it was silent before.
    pub fn returned(&self, host: &HostId) -> Option<MonoTime> {
        self.hosts.get(host)?.returned
    }

    /// Whether this host hears from fewer than half of the cluster, counting itself.
    pub fn reaches_few(&self, now: MonoTime) -> bool {
        let known = self.hosts.values().filter(|host| host.is_reachable(now, self.reach.known_for));
        let reachable = self.hosts.values().filter(|host| host.is_reachable(now, self.reach.reachable_for));
        (reachable.count() + 1) * 2 < known.count() + 1
    }

    /// Returns each host's incarnation and status.
    pub fn statuses(&self) -> impl Iterator<Item = (&HostId, u64, &HostStatus)> {
        self.hosts.iter().map(|(name, host)| (name, host.incarnation, &host.status))
    }

    pub fn of(&self, service: &ServiceName) -> Option<&ServiceReports> {
        self.services.get(service)
    }

    pub fn numbers_mut(&mut self, service: &ServiceName) -> &mut TripNumbers {
        &mut self.services.entry(service.clone()).or_default().numbers
    }

    /// Records that an operator has closed a service.
    pub fn close_by_hand(&mut self, now: MonoTime, service: &ServiceName) {
        if let Some(of_service) = self.services.get_mut(service) {
            of_service.numbers.close_by_hand(now);
        }
    }

    /// Returns the recently heard callers of a service in order of id, including outliers and overridden hosts.
    pub fn callers(&self, now: MonoTime, service: &ServiceName) -> impl Iterator<Item = CallingPeer<'_>> + use<'_> {
        let reports = self.services.get(service).into_iter().flat_map(ServiceReports::reports);
        // Every reporter is in `hosts`, and both maps have the same order.
        let mut hosts = self.hosts.iter();
        reports.filter_map(move |(name, report)| {
            let (_, host) = hosts.find(|(host, _)| *host == name)?;
            let host = Some(host).filter(|host| host.is_reachable(now, self.reach.reachable_for))?;
            let latest = report.peer_report().map(|latest| (&latest.peer_report, latest.made.age(now)));
            let counts = latest.is_some() || report.rate > 0;
            counts.then_some(CallingPeer { host: name, status: &host.status, rate: report.rate, latest })
        })
    }

    /// Returns the reported services whose name sorts after `after`, in order.
    pub fn services_after(&self, after: Option<&ServiceName>) -> impl Iterator<Item = &ServiceName> + use<'_> {
        use std::ops::Bound;
        let from = after.map_or(Bound::Unbounded, |name| Bound::Excluded(name.clone()));
        let services = self.services.range((from, Bound::Unbounded));
        services.filter(|(_, of_service)| of_service.peer_reports().next().is_some()).map(|(name, _)| name)
    }

    /// Whether any peer has a report on the service.
    pub fn report_on(&self, service: &ServiceName) -> bool {
        self.services.get(service).is_some_and(|of_service| of_service.peer_reports().next().is_some())
    }

    /// How many reports and hosts were dropped at a limit.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns the stored copy of an id, so that equal ids compare by pointer.
    fn interned(&self, name: &HostId) -> HostId {
        self.hosts.get_key_value(name).map_or(name, |(known, _)| known).clone()
    }

    /// Finds or adds a host; `None` at the limit. A higher incarnation replaces the previous one.
    fn find_or_add(&mut self, name: &HostId, incarnation: u64) -> Option<&mut Member> {
        match self.hosts.get(name) {
            Some(host) if host.incarnation >= incarnation => return self.hosts.get_mut(name),
            Some(_) => self.forget(name),
            None if self.hosts.len() >= HOSTS_MAX => {
                self.dropped += 1;
                return None;
            }
            None => {}
        }
        let host = self.hosts.entry(name.clone()).or_default();
        host.restart(incarnation);
        Some(host)
    }

    /// Removes all reports of a host.
    fn forget(&mut self, name: &HostId) {
        for of_service in self.services.values_mut() {
            self.peer_reports -= of_service.forget(name);
        }
        let quiet = self.services.iter().filter(|(_, of_service)| of_service.is_quiet());
        for service in quiet.map(|(service, _)| service.clone()).collect::<Vec<_>>() {
            self.tidy(&service);
        }
    }

    /// Forgets a service without reports, but keeps its trip numbers while there is room.
    fn tidy(&mut self, service: &ServiceName) {
        let Some(known) = self.services.get_mut(service).filter(|known| known.is_quiet()) else { return };
        if known.numbers == TripNumbers::default() {
            self.services.remove(service);
            return;
        }
        if !std::mem::replace(&mut known.is_queued, true) {
            self.quiet.push_back(service.clone());
        }
        if self.quiet.len() > QUIET_MAX
            && let Some(oldest) = self.quiet.pop_front()
            && let Some(known) = self.services.get_mut(&oldest)
        {
            known.is_queued = false;
            if known.is_quiet() {
                self.services.remove(&oldest);
            }
        }
    }
}

impl PeerTimeouts {
    /// Returns the timeouts for one gossip round every `interval`.
    pub fn of_gossip_every(interval: Duration) -> Self {
        let reachable_for = (interval * TURNS).max(REACHABLE_FOR_MIN);
        Self { reachable_for, known_for: (reachable_for * 2).max(KNOWN_FOR_MIN) }
    }
}

/// Gossip rounds for which a peer counts after its last message. To fall silent it must lose three in a row with each
/// of its partners.
const TURNS: u32 = 6;

/// However fast gossip is, a busy host may be silent for this long.
pub const REACHABLE_FOR_MIN: Duration = Duration::from_secs(3);

/// How long a silent peer stays known, and counts when this host checks whether it hears enough peers.
pub const KNOWN_FOR_MIN: Duration = Duration::from_secs(60);

/// Most reports kept: 200 failing services on 500 hosts; about 400 bytes each, 40 MB.
pub const PEER_REPORTS_MAX: usize = 100_000;

/// The most hosts that are stored: twice as many as gossip's own messages can carry.
pub const HOSTS_MAX: usize = 2_048;

/// The most services that are kept only for their trip numbers. That is more than an agent tracks, and takes about 2
/// MB.
pub const QUIET_MAX: usize = 16_384;

/// The highest trip number that is accepted. It allows one trip a millisecond for 8,000 years.
pub const NUMBER_MAX: u64 = 1 << 48;

#[cfg(test)]
mod tests;
