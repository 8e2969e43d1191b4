//! Several hosts that judge together: a registry each, and between them links that are worked by hand.
//!
//! Time goes in steps of a millisecond, or of more where it has to go far. What a host sends (alerts at once, digests
//! and its status twice a second) reaches every host it is connected to two milliseconds later, unless the case says
//! otherwise. Calls take no time.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::breaker::notice::{ClusterNotice, HostNotice, Notice};
use breaker_core::digest::{HostStatus, HostView, Liveness, PeerReport, Urgency};

use breaker_core::breaker::state::StateKind;
use breaker_core::cluster::peers::{Channel, PeerTimeouts};
use breaker_core::cluster::{Authority, ClusterSettings};
use breaker_core::name::{HostId, ServiceName};
use breaker_core::outcome::Outcome;
use breaker_core::policy::{Policy, RampPlan};
use breaker_core::registry::Settings;
use breaker_core::services::OpenEnds;
use breaker_core::switches::RuleSwitches;
use breaker_core::time::MonoTime;

use crate::support::Fixture;

pub(crate) struct World {
    pub(crate) hosts: Vec<Fixture>,
    pub(crate) now: MonoTime,
    pub(crate) step_ms: u64,
    /// Directed links that drop everything.
    pub(crate) cut: Vec<(usize, usize)>,
    /// Transit time that is not added to a report's age.
    pub(crate) lost_on_the_way: Duration,
    /// Hosts that do nothing: crashed or paused.
    pub(crate) still: Vec<usize>,
    in_flight_total: BTreeMap<(MonoTime, u64), (usize, usize, News)>,
    sent: u64,
    heard: BTreeMap<(usize, usize), MonoTime>,
    told: BTreeMap<usize, usize>,
    published: BTreeMap<usize, Vec<ServiceName>>,
    /// When each probe was granted, by service.
    pub(crate) probes: Vec<(MonoTime, String)>,
    /// Every number that was entered, with the host.
    pub(crate) entered: Vec<(MonoTime, usize, String, u64)>,
}

/// These tests cover rejections and probes, so the ramp that would follow is off.
pub(crate) fn without_ramp() -> Policy {
    Policy { ramp: RampPlan::Off, ..Policy::default() }
}

#[derive(Clone, Debug)]
enum News {
    PeerReport(PeerReport),
    Word(HostStatus),
    Withdrawn(ServiceName),
}

pub(crate) fn id(host: usize) -> HostId {
    HostId::new(&format!("h{host:02}"))
}

pub(crate) fn settings(host: usize) -> ClusterSettings {
    ClusterSettings {
        is_alone: false,
        me: id(host),
        zone: None,
        seed: 11,
        authority: Authority::Authoritative,
        shortest_span: 2,
        recovery_timeout: Duration::from_secs(2),
        reach: PeerTimeouts::of_gossip_every(Duration::from_millis(500)),
        switches: RuleSwitches::ON,
    }
}

impl World {
    pub(crate) fn new(hosts: usize) -> Self {
        Self::with(hosts, &without_ramp(), |_| {})
    }

    /// Hosts that probe only in their turn, so that the cluster's budget is exact.
    pub(crate) fn in_turn(hosts: usize) -> Self {
        Self::with(hosts, &without_ramp(), |cluster| cluster.switches.own_probes = false)
    }

    pub(crate) fn with(hosts: usize, policy: &Policy, change: impl Fn(&mut ClusterSettings)) -> Self {
        let fixture = |host: usize| {
            let mut cluster = settings(host);
            change(&mut cluster);
            Fixture::with(policy.clone(), registry_settings(cluster))
        };
        Self {
            hosts: (0..hosts).map(fixture).collect(),
            now: MonoTime::START,
            step_ms: 1,
            cut: Vec::new(),
            lost_on_the_way: Duration::ZERO,
            still: Vec::new(),
            in_flight_total: BTreeMap::new(),
            sent: 0,
            heard: BTreeMap::new(),
            told: BTreeMap::new(),
            published: BTreeMap::new(),
            probes: Vec::new(),
            entered: Vec::new(),
        }
    }

    pub(crate) fn ids(&self) -> std::ops::Range<usize> {
        0..self.hosts.len()
    }

    pub(crate) fn lives(&self, host: usize) -> bool {
        !self.still.contains(&host)
    }

    /// A step goes by.
    pub(crate) fn step(&mut self) {
        self.now = self.now + Duration::from_millis(self.step_ms);
        let now = self.now;
        for host in self.ids().filter(|host| self.lives(*host)).collect::<Vec<_>>() {
            self.hosts[host].now = now;
            self.hosts[host].advance();
        }
        while let Some(entry) = self.in_flight_total.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((_, _), (from, to, news)) = entry.remove_entry();
            self.deliver(from, to, news);
        }
        let ms = now.as_nanos() / 1_000_000;
        let passed = |every: u64| ms / every != (ms - self.step_ms) / every;
        let (publish, members) = (passed(500), passed(1_000));
        for host in self.ids().filter(|host| self.lives(*host)).collect::<Vec<_>>() {
            if publish {
                self.publish(host);
            }
            if members {
                self.members(host);
            }
        }
        self.push();
    }

    /// Steps until `ms` milliseconds after the start, doing something each millisecond.
    pub(crate) fn run_to(&mut self, ms: u64, mut each: impl FnMut(&mut Self, u64)) {
        while self.now < MonoTime::from_millis(ms) {
            self.step();
            let at = self.now.as_nanos() / 1_000_000;
            each(self, at);
        }
        self.push();
    }

    /// Every host calls a service once in every `every` milliseconds, not all at once.
    pub(crate) fn calls_to(&mut self, ms: u64, service: &str, every: u64, fails: impl Fn(usize) -> bool) {
        self.run_to(ms, |world, at| {
            for host in world.ids().filter(|host| world.lives(*host)).collect::<Vec<_>>() {
                if (at + 40 * host as u64).is_multiple_of(every) {
                    world.hosts[host].call(service, if fails(host) { Outcome::Failure } else { Outcome::Success });
                }
            }
        });
    }

    pub(crate) fn state(&self, host: usize, service: &str) -> StateKind {
        self.hosts[host].registry.services().view(service).map_or(StateKind::Closed, |view| view.state())
    }

    pub(crate) fn states(&self, service: &str) -> Vec<StateKind> {
        self.ids().map(|host| self.state(host, service)).collect()
    }

    pub(crate) fn all_are(&self, service: &str, state: StateKind) -> bool {
        self.ids().filter(|host| self.lives(*host)).all(|host| self.state(host, service) == state)
    }

    pub(crate) fn number(&self, host: usize, service: &str) -> Option<u64> {
        self.hosts[host]
            .registry
            .services()
            .cluster_trip_view(self.now, service)
            .map(|cluster_trip| cluster_trip.participation.number)
    }

    pub(crate) fn is_outlier(&self, host: usize) -> bool {
        self.hosts[host].registry.cluster().status().outlier
    }

    pub(crate) fn was_told(&self, host: usize, notice: HostNotice) -> bool {
        self.hosts[host].effects.host.contains(&notice)
    }

    fn push(&mut self) {
        for host in self.ids() {
            let alerts = std::mem::take(&mut self.hosts[host].effects.alerts);
            for alert in alerts.into_iter().filter(|alert| alert.urgency != Urgency::Lone) {
                let own = PeerReport { host: id(host), incarnation: 1, age: Duration::ZERO, digest: alert.digest };
                self.send_to_all(host, &News::PeerReport(own));
            }
            let seen = self.told.insert(host, self.hosts[host].notices.len()).unwrap_or(0);
            for (service, notice) in &self.hosts[host].notices[seen..] {
                match notice {
                    Notice::Cluster(ClusterNotice::Probe { .. }) => self.probes.push((self.now, service.to_string())),
                    Notice::Cluster(ClusterNotice::Entered { number, .. }) => {
                        self.entered.push((self.now, host, service.to_string(), *number));
                    }
                    _ => {}
                }
            }
        }
    }

    fn publish(&mut self, host: usize) {
        let now = self.now;
        let registry = &mut self.hosts[host].registry;
        let digests = registry.digests(now, 512);
        let word = registry.cluster().status();
        self.send_to_all(host, &News::Word(word));
        let services: Vec<_> = digests.iter().map(|digest| digest.service.clone()).collect();
        let before = self.published.insert(host, services.clone()).unwrap_or_default();
        for healthy in before.into_iter().filter(|service| !services.contains(service)) {
            self.send_to_all(host, &News::Withdrawn(healthy));
        }
        for digest in digests {
            let peer_report = PeerReport { host: id(host), incarnation: 1, age: Duration::ZERO, digest };
            self.send_to_all(host, &News::PeerReport(peer_report));
        }
    }

    fn members(&mut self, host: usize) {
        let (now, others) = (self.now, self.ids().filter(|other| *other != host));
        let view = |other: usize| HostView {
            host: id(other),
            incarnation: 1,
            last_contact: now.since(self.heard.get(&(other, host)).copied().unwrap_or(MonoTime::START)),
            liveness: Liveness::Live,
        };
        let views = others.map(view).collect();
        self.hosts[host].context(|registry, context| registry.update_members(context, views));
    }

    fn send_to_all(&mut self, from: usize, news: &News) {
        for to in self.ids().filter(|to| *to != from) {
            if self.cut.contains(&(from, to)) {
                continue;
            }
            self.sent += 1;
            let arrives = self.now + Duration::from_millis(2) + self.lost_on_the_way;
            self.in_flight_total.insert((arrives, self.sent), (from, to, news.clone()));
        }
    }

    fn deliver(&mut self, from: usize, to: usize, news: News) {
        if !self.lives(to) {
            return;
        }
        self.heard.insert((from, to), self.now);
        match news {
            News::PeerReport(mut peer_report) => {
                peer_report.age += Duration::from_millis(2);
                self.hosts[to].context(|registry, context| registry.receive(context, &peer_report, Channel::State));
            }
            News::Withdrawn(service) => {
                self.hosts[to].context(|registry, context| registry.withdrawn(context, &id(from), &service));
            }
            News::Word(word) => {
                self.hosts[to].context(|registry, context| registry.receive_status(context, &id(from), 1, word));
            }
        }
    }
}

/// Whether the gaps between probes follow the pace, allowing for transit time.
pub(crate) fn keep_the_pace(probes: &[MonoTime]) -> bool {
    let waits = [50, 75, 112, 168, 253, 379].into_iter().chain(std::iter::repeat(400));
    probes.windows(2).zip(waits).all(|(pair, wait)| pair[1].since(pair[0]) >= Duration::from_millis(wait - 10))
}

/// Returns settings with room for all services and permits, in which open breakers become half-open on a timer.
pub(crate) fn registry_settings(cluster: ClusterSettings) -> Settings {
    Settings { services_max: 1_000, permits_max: 1_000, open_ends: OpenEnds::InTime, index_seed: 3, cluster }
}
