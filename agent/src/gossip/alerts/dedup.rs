//! Duplicate detection: the newest report's version per host and service, and the progress of each cluster trip.
//!
//! An alert is news if it changes this state. The state holds only maxima and unions, so order and repetition do not
//! matter. Both maps are bounded and evict the least recently updated entry. An evicted entry may count as news again,
//! which only costs a few datagrams.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::digest::{Participation, PeerReport, Phase};
use crate::core::name::{HostId, ServiceName};
use crate::core::recovery::probes::Probes;
use crate::core::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SeenAlerts {
    newest: LruMap<(HostId, ServiceName), SeenVersion>,
    services: LruMap<ServiceName, SeenTrips>,
}

/// Identifies the newest report of a host about a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SeenVersion {
    /// Incarnation and sequence.
    version: (u64, u64),
    /// Whether the host's own breaker was Open.
    is_tripped: bool,
}

/// What is new in a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Novelty {
    /// It is the newest for its host and service.
    pub(super) is_fresh: bool,
    /// What it adds to our knowledge of a cluster trip.
    pub(super) of_trip: Option<TripNews>,
}

/// News about a cluster trip; greater is more urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TripNews {
    /// A probe's claim or result.
    Probe,
    /// A new cluster trip or phase, one of the first joins, or the trip of a host's own breaker.
    Trip,
}

/// A map of at most `most` entries that evicts the least recently updated one.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LruMap<K, V> {
    most: usize,
    kept: BTreeMap<K, (u64, V)>,
    order: BTreeMap<u64, K>,
    touched: u64,
}

/// The known cluster trips of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SeenTrips {
    trips: BTreeMap<u64, SeenTrip>,
    /// When news last arrived of a cluster trip that rejects calls.
    rejected_at: Option<MonoTime>,
}

/// What is known about one cluster trip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SeenTrip {
    /// One bit for each phase seen.
    phases: u8,
    /// The first [`JOINS_RELAYED`] hosts that entered it.
    hosts: BTreeSet<HostId>,
    claimed: u32,
    failed: u32,
    failures: u32,
    /// The highest `(failed, good)` probe counts of each host.
    good: BTreeMap<HostId, (u32, u32)>,
}

impl SeenAlerts {
    pub(super) fn new() -> Self {
        Self { newest: LruMap::new(NEWEST_MAX), services: LruMap::new(SERVICES_MAX) }
    }

    /// Records a report and returns what is new in it.
    pub(super) fn take(&mut self, peer_report: &PeerReport, now: MonoTime) -> Novelty {
        let PeerReport { host, incarnation, digest, .. } = peer_report;
        let version = (*incarnation, digest.sequence);
        let key = (host.clone(), digest.service.clone());
        let known = self.newest.find(&key).copied();
        let is_fresh = known.is_none_or(|known| known.version < version);
        let is_tripped = digest.flags.tripped;
        if is_fresh {
            *self.newest.touch(key) = SeenVersion { version, is_tripped };
        }
        let has_tripped = is_fresh && is_tripped && !known.is_some_and(|known| known.is_tripped);
        let reported = digest
            .participation
            .and_then(|participation| self.services.touch(digest.service.clone()).take(host, &participation, now));
        Novelty { is_fresh, of_trip: reported.max(has_tripped.then_some(TripNews::Trip)) }
    }

    /// Returns when news last arrived of a cluster trip that rejects calls to the service.
    pub(super) fn rejected_at(&self, service: &ServiceName) -> Option<MonoTime> {
        self.services.find(service)?.rejected_at
    }
}

impl SeenTrips {
    fn take(&mut self, host: &HostId, participation: &Participation, now: MonoTime) -> Option<TripNews> {
        let is_highest = self.trips.last_key_value().is_none_or(|(highest, _)| *highest <= participation.number);
        let is_old = self.trips.first_key_value().is_some_and(|(lowest, _)| participation.number < *lowest);
        if is_old && self.trips.len() >= TRIPS_MAX {
            return None;
        }
        let facts = self.trips.entry(participation.number).or_default();
        let is_new_host = participation.phase == Phase::Open && facts.take_host(host);
        let news = facts.take(host, participation).max(is_new_host.then_some(TripNews::Trip));
        if self.trips.len() > TRIPS_MAX {
            self.trips.pop_first();
        }
        if news.is_some() && is_highest {
            self.rejected_at = participation.is_in().then_some(now);
        }
        news
    }
}

impl SeenTrip {
    fn take(&mut self, host: &HostId, participation: &Participation) -> Option<TripNews> {
        let Probes { claimed, highest, failed, failures, good, fastest_us: _ } = participation.probes;
        let phase = match participation.phase {
            Phase::Open => 1,
            Phase::HalfOpen => 2,
            Phase::Closed => 4,
        };
        let is_new_phase = self.phases & phase == 0;
        self.phases |= phase;
        let is_new_probe = raise(&mut self.claimed, claimed.max(highest))
            | raise(&mut self.failed, failed)
            | raise(&mut self.failures, failures)
            | (good > 0 && self.take_good(host, failed, good));
        is_new_phase.then_some(TripNews::Trip).max(is_new_probe.then_some(TripNews::Probe))
    }

    fn take_host(&mut self, host: &HostId) -> bool {
        self.hosts.len() < JOINS_RELAYED && self.hosts.insert(host.clone())
    }

    fn take_good(&mut self, host: &HostId, failed: u32, good: u32) -> bool {
        if self.good.len() >= PROBERS_MAX && !self.good.contains_key(host) {
            return false;
        }
        raise(self.good.entry(host.clone()).or_default(), (failed, good))
    }
}

/// Raises a maximum and returns whether it changed.
fn raise<T: Ord>(known: &mut T, received: T) -> bool {
    let is_new = received > *known;
    if is_new {
        *known = received;
    }
    is_new
}

impl<K: Ord + Clone, V: Default> LruMap<K, V> {
    fn new(most: usize) -> Self {
        Self { most, kept: BTreeMap::new(), order: BTreeMap::new(), touched: 0 }
    }

    fn find(&self, key: &K) -> Option<&V> {
        self.kept.get(key).map(|(_, value)| value)
    }

    /// Returns the key's entry, creating it if needed, and marks it as the most recent.
    fn touch(&mut self, key: K) -> &mut V {
        self.touched += 1;
        if !self.kept.contains_key(&key) && self.kept.len() >= self.most {
            let oldest = self.order.pop_first();
            oldest.and_then(|(_, key)| self.kept.remove(&key));
        }
        let (touched, value) = self.kept.entry(key.clone()).or_default();
        self.order.remove(touched);
        *touched = self.touched;
        self.order.insert(self.touched, key);
        value
    }
}

/// Most hosts and services whose newest report is remembered: 160 services failing on each of 100 hosts, 4 MB. At
/// rest none is.
pub(super) const NEWEST_MAX: usize = 16_384;

/// Most services whose cluster trips are remembered: twice as many as an agent publishes.
pub(super) const SERVICES_MAX: usize = 1_024;

/// Most cluster trips of one service: the current one, its successor, and one left on each side of a partition.
pub(super) const TRIPS_MAX: usize = 4;

/// Joins relayed per cluster trip: a host whose own calls fail follows two others.
pub(super) const JOINS_RELAYED: usize = 2;

/// Most hosts whose good probes are tracked per cluster trip. A few probes run each second, and a few good ones end it.
pub(super) const PROBERS_MAX: usize = 64;

#[cfg(test)]
mod tests;
