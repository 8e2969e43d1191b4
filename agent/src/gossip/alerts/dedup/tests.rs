//! Tests which alerts count as duplicates, and the limits on what is remembered.

use std::time::Duration;

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::digest::FailureDigest;

type Known = (Vec<((HostId, ServiceName), SeenVersion)>, Vec<(ServiceName, Vec<(u64, SeenTrip)>)>);

impl SeenAlerts {
    /// The whole state except the times and the first hosts to join.
    pub(crate) fn known(&self) -> impl PartialEq + std::fmt::Debug + use<> {
        let newest = self.newest.kept.iter().map(|(key, (_, newest))| (key.clone(), *newest)).collect();
        let known =
            |(number, facts): (&u64, &SeenTrip)| (*number, SeenTrip { hosts: BTreeSet::new(), ..facts.clone() });
        let facts = |services: &SeenTrips| services.trips.iter().map(known).collect();
        let services =
            self.services.kept.iter().map(|(service, (_, services))| (service.clone(), facts(services))).collect();
        let known: Known = (newest, services);
        known
    }
}

fn peer_report(host: &str, service: &str, sequence: u64, participation: Option<Participation>) -> PeerReport {
    let service = ServiceName::parse(service).unwrap();
    let digest = FailureDigest { sequence, participation, ..FailureDigest::of(service, StateKind::Open) };
    PeerReport { host: HostId::new(host), incarnation: 1, age: Duration::ZERO, digest }
}

fn participation(number: u64, probes: Probes) -> Option<Participation> {
    Some(Participation { number, phase: Phase::Open, age: Duration::ZERO, probes })
}

fn is_fresh(memory: &mut SeenAlerts, host: &str, service: &str) -> bool {
    memory.take(&peer_report(host, service, 1, None), MonoTime::START).is_fresh
}

fn is_news(memory: &mut SeenAlerts, host: &str, participation: Option<Participation>) -> bool {
    memory.take(&peer_report(host, "pay", 1, participation), MonoTime::START).of_trip.is_some()
}

/// A peer report that says whether its host's own breaker has tripped.
fn tripped(sequence: u64, is_tripped: bool) -> PeerReport {
    let mut peer_report = peer_report("h", "pay", sequence, None);
    peer_report.digest.flags.tripped = is_tripped;
    peer_report
}

#[test]
fn each_local_trip_is_news_once_unless_reported_late() {
    let mut memory = SeenAlerts::new();
    let mut news = |sequence, is_tripped| memory.take(&tripped(sequence, is_tripped), MonoTime::START).of_trip;
    let told = [(1, false), (2, true), (3, true), (2, true), (4, false), (3, true), (5, true)];
    let news = told.map(|(sequence, is_tripped)| news(sequence, is_tripped));
    let trip = Some(TripNews::Trip);
    assert_eq!(news, [None, trip, None, None, None, None, trip]);
}

#[test]
fn a_full_memory_evicts_the_least_recently_updated_report() {
    let mut memory = SeenAlerts::new();
    for number in 0..NEWEST_MAX {
        assert!(is_fresh(&mut memory, &number.to_string(), "pay"));
    }
    assert!(!is_fresh(&mut memory, "0", "pay"));
    assert!(is_fresh(&mut memory, "another", "pay"));
    assert_eq!((memory.newest.kept.len(), memory.newest.order.len()), (NEWEST_MAX, NEWEST_MAX));
    assert!(!is_fresh(&mut memory, "1", "pay"), "what is looked at is not what is renewed");
    assert!(is_fresh(&mut memory, "0", "pay"), "the oldest was forgotten");
}

#[test]
fn remembered_services_trips_and_probers_are_limited() {
    let mut memory = SeenAlerts::new();
    for number in 0..=SERVICES_MAX {
        memory.take(&peer_report("h", &number.to_string(), 1, participation(1, Probes::default())), MonoTime::START);
    }
    assert_eq!(memory.services.kept.len(), SERVICES_MAX);

    let mut memory = SeenAlerts::new();
    for number in 0..=TRIPS_MAX as u64 {
        assert!(is_news(&mut memory, "h", participation(number, Probes::default())));
    }
    assert!(!is_news(&mut memory, "h", participation(0, Probes::default())), "long past");
    assert!(!is_news(&mut memory, "h", participation(1, Probes::default())), "known");

    let mut memory = SeenAlerts::new();
    let good = participation(1, Probes { good: 1, ..Probes::default() });
    for number in 0..PROBERS_MAX {
        assert!(is_news(&mut memory, &number.to_string(), good));
    }
    assert!(!is_news(&mut memory, "one more", good));
}

#[test]
fn a_newer_life_is_newer_whatever_its_numbers() {
    let mut memory = SeenAlerts::new();
    assert!(memory.take(&peer_report("h", "pay", 99, None), MonoTime::START).is_fresh);
    let reborn = PeerReport { incarnation: 2, ..peer_report("h", "pay", 1, None) };
    assert!(memory.take(&reborn, MonoTime::START).is_fresh);
    assert!(!memory.take(&peer_report("h", "pay", 100, None), MonoTime::START).is_fresh);
}

#[test]
fn a_trip_and_its_phase_are_more_urgent_than_its_probes() {
    let mut memory = SeenAlerts::new();
    let mut news = |phase, highest| {
        let probes = Probes { highest, ..Probes::default() };
        let participation = Some(Participation { number: 1, phase, age: Duration::ZERO, probes });
        memory.take(&peer_report("h", "pay", 1, participation), MonoTime::START).of_trip
    };
    let told = [(Phase::Open, 0), (Phase::Open, 1), (Phase::HalfOpen, 2), (Phase::HalfOpen, 3), (Phase::Open, 3)];
    let (trip, probe) = (Some(TripNews::Trip), Some(TripNews::Probe));
    assert_eq!(told.map(|(phase, highest)| news(phase, highest)), [trip, probe, trip, probe, None]);
}
