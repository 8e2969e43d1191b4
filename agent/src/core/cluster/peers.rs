//! What this host has heard of the others: who they are, what they say of themselves, and of each service.
//!
//! Of each host and service only the newest testimony counts, by incarnation and then by sequence, so that repeats, delay
//! and disorder end in the same knowledge. Of the same one heard twice, the older reading of its age is believed:
//! ages get lost on the way, never added. A higher incarnation replaces everything of a host's former life.
//!
//! A peer counts while something from it was processed within three seconds (six turns of a slower gossip), and is known
//! for a minute. What it last said is kept for as long as it is known; spans fade by their age, places do not. What came
//! by an alert alone nobody will withdraw, and so it goes after a minute if the state plane never says it.
//!
//! Bounded: hosts, and what they say. Past a limit what is new is dropped and counted, and the newest of what is known
//! still replaces the older.

mod calling_peer;
mod hosts;
mod reports;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::core::digest::{HostStatus, HostView, RATES_MAX, Testimony};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::{Moment, MonoTime};

pub use calling_peer::CallingPeer;
pub use hosts::Host;
pub use reports::{Cutoff, LatestTestimony, OpeningNumbers, PeerReport, ServiceReports};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    reach: PeerTimeouts,
    hosts: BTreeMap<HostId, Host>,
    services: BTreeMap<ServiceName, ServiceReports>,
    testimonies: usize,
    dropped: u64,
    /// Services nobody speaks of, kept for the numbers of their openings.
    quiet: VecDeque<ServiceName>,
}

/// For how long a peer counts that is not heard any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerTimeouts {
    /// As one that is heard.
    pub heard_for: Duration,
    /// As one that is known.
    pub known_for: Duration,
}

/// How a testimony came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// By an alert: its host need not keep it on the state plane.
    Alert,
    /// By the state plane, where it will be withdrawn.
    State,
}

impl Peers {
    pub fn new(reach: PeerTimeouts) -> Self {
        Self { reach, ..Self::default() }
    }

    /// A testimony reached us. Whether it was news.
    pub fn hear(&mut self, now: MonoTime, testimony: &Testimony, way: Channel) -> bool {
        let made = Moment::before(now, testimony.age);
        // Numbers no cluster comes to are a lie or a fault, and would never be outgrown.
        if testimony.digest.stay.is_some_and(|stay| !(1..=NUMBER_MAX).contains(&stay.number)) {
            self.dropped += 1;
            return false;
        }
        let host = self.meet(&testimony.host, testimony.incarnation);
        let Some(host) = host.filter(|host| host.incarnation == testimony.incarnation) else { return false };
        host.heard_at(made);
        let name = self.known_as(&testimony.host);
        let service = self.services.entry(testimony.digest.service.clone()).or_default();
        if let Some(stay) = &testimony.digest.stay {
            service.numbers.told(stay);
        }
        let is_first = !service.knows(&name);
        let has_room = !is_first || self.testimonies < TESTIMONIES_MAX;
        let is_news = has_room && service.hear(&name, made, testimony, way);
        self.testimonies += usize::from(is_first && has_room);
        self.dropped += u64::from(!has_room);
        if !is_news {
            self.tidy(&testimony.digest.service);
        }
        is_news
    }

    /// A peer no longer speaks of a service.
    pub fn withdrawn(&mut self, now: MonoTime, host: &HostId, service: &ServiceName) {
        let Some(of_service) = self.services.get_mut(service) else { return };
        self.testimonies -= of_service.withdraw(now, host);
        self.tidy(service);
    }

    pub fn said(&mut self, name: &HostId, incarnation: u64, mut word: HostStatus) {
        let host = self.meet(name, incarnation).filter(|host| host.incarnation == incarnation);
        let Some(host) = host else { return };
        word.rates.truncate(RATES_MAX);
        let before = std::mem::replace(&mut host.word, word).rates;
        let name = &self.known_as(name);
        for (service, _) in before {
            if let Some(of_service) = self.services.get_mut(&service) {
                of_service.calls_at(name, 0);
            }
            self.tidy(&service);
        }
        if let Some(host) = self.hosts.get(name) {
            for (service, rate) in &host.word.rates {
                self.services.entry(service.clone()).or_default().calls_at(name, *rate);
            }
        }
    }

    /// Everybody known to membership.
    pub fn update(&mut self, now: MonoTime, views: Vec<HostView>) {
        self.hosts.values_mut().for_each(|host| host.is_listed = false);
        for view in views {
            if let Some(host) = self.meet(&view.host, view.incarnation) {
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

    /// Drops what was withdrawn long ago, or is nowhere to be withdrawn: services whose instances come and go must not use
    /// up the room of others.
    fn sweep(&mut self, now: MonoTime) {
        let mut swept = Vec::new();
        for (service, of_service) in &mut self.services {
            let gone = of_service.sweep(now);
            self.testimonies -= gone;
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
        self.hosts.get(host).is_some_and(Host::is_live)
    }

    /// The live members, in order of id.
    pub fn live(&self) -> impl Iterator<Item = &HostId> {
        self.hosts.iter().filter(|(_, host)| host.is_live()).map(|(name, _)| name)
    }

    /// When a peer became live again, if it was silent before.
    pub fn returned(&self, host: &HostId) -> Option<MonoTime> {
        self.hosts.get(host)?.returned
    }

    /// Whether fewer than half of the cluster are heard, this host among them.
    pub fn hears_few(&self, now: MonoTime) -> bool {
        let known = self.hosts.values().filter(|host| host.is_heard(now, self.reach.known_for));
        let heard = self.hosts.values().filter(|host| host.is_heard(now, self.reach.heard_for));
        (heard.count() + 1) * 2 < known.count() + 1
    }

    /// What each host says of itself, and in which life.
    pub fn words(&self) -> impl Iterator<Item = (&HostId, u64, &HostStatus)> {
        self.hosts.iter().map(|(name, host)| (name, host.incarnation, &host.word))
    }

    /// What is heard of a service.
    pub fn of(&self, service: &ServiceName) -> Option<&ServiceReports> {
        self.services.get(service)
    }

    /// The numbers of a service's openings, to note one.
    pub fn numbers_mut(&mut self, service: &ServiceName) -> &mut OpeningNumbers {
        &mut self.services.entry(service.clone()).or_default().numbers
    }

    /// An operator has closed a service by hand.
    pub fn close_by_hand(&mut self, now: MonoTime, service: &ServiceName) {
        if let Some(of_service) = self.services.get_mut(service) {
            of_service.numbers.close_by_hand(now);
        }
    }

    /// The heard callers of a service, whatever they are fit for, in order of their ids.
    pub fn callers(&self, now: MonoTime, service: &ServiceName) -> impl Iterator<Item = CallingPeer<'_>> + use<'_> {
        let spoken = self.services.get(service).into_iter().flat_map(ServiceReports::spoken);
        // Who has spoken is among the hosts, and both are in the same order.
        let mut hosts = self.hosts.iter();
        spoken.filter_map(move |(name, spoken)| {
            let (_, host) = hosts.find(|(host, _)| *host == name)?;
            let host = Some(host).filter(|host| host.is_heard(now, self.reach.heard_for))?;
            let told = spoken.testimony().map(|told| (&told.testimony, told.made.age(now)));
            let counts = told.is_some() || spoken.rate > 0;
            counts.then_some(CallingPeer { host: name, word: &host.word, rate: spoken.rate, told })
        })
    }

    /// Services that peers speak of whose name sorts after `after`, in order.
    pub fn services_after(&self, after: Option<&ServiceName>) -> impl Iterator<Item = &ServiceName> + use<'_> {
        use std::ops::Bound;
        let from = after.map_or(Bound::Unbounded, |name| Bound::Excluded(name.clone()));
        let services = self.services.range((from, Bound::Unbounded));
        services.filter(|(_, of_service)| of_service.testimonies().next().is_some()).map(|(name, _)| name)
    }

    /// Whether any peer speaks of a service.
    pub fn report_on(&self, service: &ServiceName) -> bool {
        self.services.get(service).is_some_and(|of_service| of_service.testimonies().next().is_some())
    }

    /// How many testimonies found no room, or were of a host for which there was none.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// The id of a host as it is kept here: to compare two of one host takes no look at their letters.
    fn known_as(&self, name: &HostId) -> HostId {
        self.hosts.get_key_value(name).map_or(name, |(known, _)| known).clone()
    }

    /// A host that we may hear of, because it has or finds room. A new life of it replaces the former one.
    fn meet(&mut self, name: &HostId, incarnation: u64) -> Option<&mut Host> {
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

    /// Takes away all a host has said.
    fn forget(&mut self, name: &HostId) {
        for of_service in self.services.values_mut() {
            self.testimonies -= of_service.forget(name);
        }
        let quiet = self.services.iter().filter(|(_, of_service)| of_service.is_quiet());
        for service in quiet.map(|(service, _)| service.clone()).collect::<Vec<_>>() {
            self.tidy(&service);
        }
    }

    /// Forgets a service nobody speaks of, but for the numbers of its openings while there is room for these.
    fn tidy(&mut self, service: &ServiceName) {
        let Some(known) = self.services.get_mut(service).filter(|known| known.is_quiet()) else { return };
        if known.numbers == OpeningNumbers::default() {
            self.services.remove(service);
            return;
        }
        if !std::mem::replace(&mut known.is_in_line, true) {
            self.quiet.push_back(service.clone());
        }
        if self.quiet.len() > QUIET_MAX
            && let Some(oldest) = self.quiet.pop_front()
            && let Some(known) = self.services.get_mut(&oldest)
        {
            known.is_in_line = false;
            if known.is_quiet() {
                self.services.remove(&oldest);
            }
        }
    }
}

impl PeerTimeouts {
    /// Of gossip that takes a turn every `interval`.
    pub fn of_gossip_every(interval: Duration) -> Self {
        let heard_for = (interval * TURNS).max(HEARD_FOR_MIN);
        Self { heard_for, known_for: (heard_for * 2).max(KNOWN_FOR_MIN) }
    }
}

/// So many turns of gossip a peer counts after something from it was processed: it takes three lost ones in a row with
/// each of its partners to be silent.
const TURNS: u32 = 6;

/// However fast gossip is, a busy host may be silent for so long.
pub const HEARD_FOR_MIN: Duration = Duration::from_secs(3);

/// How long a peer that is not heard is known, and counts for whether this host hears enough.
pub const KNOWN_FOR_MIN: Duration = Duration::from_secs(60);

/// Most testimonies kept: 200 services in trouble on 500 hosts; about 400 bytes each, 40 MB.
pub const TESTIMONIES_MAX: usize = 100_000;

/// Most hosts heard of: twice what gossip's own messages can carry.
pub const HOSTS_MAX: usize = 2_048;

/// Most services kept for nothing but the numbers of their openings: more than an agent tracks; about 2 MB.
pub const QUIET_MAX: usize = 16_384;

/// Highest number of an opening that is believed: one a millisecond for 8,000 years.
pub const NUMBER_MAX: u64 = 1 << 48;

#[cfg(test)]
mod tests;
