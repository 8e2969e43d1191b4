//! What beats a cluster's judgement, what limits it, and what it may do where it has no authority.

use std::time::Duration;

use breaker_core::breaker::notice::{ClusterNotice, Notice};

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::calls::spans::Span;
use breaker_core::cluster::peers::Channel;
use breaker_core::cluster::{Authority, ClusterSettings};
use breaker_core::digest::{FailureDigest, Flags, Participation, PeerReport, Phase};
use breaker_core::name::ServiceName;
use breaker_core::outcome::Outcome;
use breaker_core::policy::Policy;
use breaker_core::recovery::probes::Probes;
use breaker_core::registry::ReportFate;

use super::world::{id, registry_settings, settings};
use crate::support::{Fixture, S, local_override};

fn host(change: impl Fn(&mut ClusterSettings)) -> Fixture {
    let mut cluster = settings(50);
    change(&mut cluster);
    Fixture::with(Policy::default(), registry_settings(cluster))
}

fn told(service: &str, peer: usize, participation: Option<(u64, Phase)>) -> PeerReport {
    let participation = participation.map(|(number, phase)| Participation {
        number,
        phase,
        age: Duration::ZERO,
        probes: Probes::default(),
    });
    let spans = [Span { calls: 100, failed: 100 }; 7];
    let name = ServiceName::parse(service).expect("a name");
    let flags = Flags { wanted: true, ..Flags::default() };
    let digest =
        FailureDigest { sequence: 1, spans, participation, flags, ..FailureDigest::of(name, StateKind::Closed) };
    PeerReport { host: id(peer), incarnation: 1, age: Duration::ZERO, digest }
}

/// Three peers find the service failing.
fn fail_elsewhere(fixture: &mut Fixture, service: &str, participation: Option<(u64, Phase)>) {
    for peer in 1..=3 {
        let peer_report = told(service, peer, participation);
        fixture.context(|registry, context| registry.receive(context, &peer_report, Channel::State));
    }
}

fn effective(fixture: &Fixture, service: &str) -> StateKind {
    fixture.registry.services().view(service).map_or(StateKind::Closed, |view| view.state())
}

fn entered(fixture: &Fixture) -> usize {
    fixture
        .notices
        .iter()
        .filter(|(_, notice)| matches!(notice, Notice::Cluster(ClusterNotice::Entered { .. })))
        .count()
}

#[test]
fn override_beats_a_cluster_trip_until_it_expires() {
    let mut fixture = host(|_| {});
    fail_elsewhere(&mut fixture, S, None);
    fixture.rejected(S);
    let until = fixture.now + Duration::from_millis(500);
    fixture.operate(S, Action::Disable(local_override(Some(until))));
    assert!(fixture.call(S, Outcome::Failure));
    assert_eq!(effective(&fixture, S), StateKind::Disabled);
    fixture.at_ms(500).advance();
    assert_eq!(effective(&fixture, S), StateKind::Open);
    let path = [
        (StateKind::Closed, StateKind::Open),
        (StateKind::Open, StateKind::Disabled),
        (StateKind::Disabled, StateKind::Open),
    ];
    assert_eq!(fixture.path_of_states(), path);
}

/// A single peer would not convince it to rejoin, and if all hosts were overridden there would be none.
#[test]
fn one_of_two_hosts_rejoins_an_ongoing_trip_after_an_override() {
    for closed in [false, true] {
        let mut fixture = host(|_| {});
        let mut other = told(S, 1, Some((4, Phase::Open)));
        fixture.context(|registry, context| registry.receive(context, &other, Channel::State));
        assert!(fixture.call(S, Outcome::Failure));
        let until = fixture.now + Duration::from_secs(9);
        fixture.operate(S, Action::ForceOpen(local_override(Some(until)))).wait_ms(8_000);
        assert!(fixture.registry.digests(fixture.now, 9).is_empty(), "it takes no part");
        assert_eq!(
            fixture.registry.services().cluster_trip_view(fixture.now, S),
            None,
            "the rejections are the operator's"
        );
        if closed {
            (other.digest.sequence, other.digest.spans) = (2, Default::default());
            other.digest.participation =
                Some(Participation { phase: Phase::Closed, ..other.digest.participation.expect("it was in") });
            fixture.context(|registry, context| registry.receive(context, &other, Channel::State));
        }
        fixture.wait_ms(1_000).advance();
        let cluster_trip = fixture.registry.services().cluster_trip_view(fixture.now, S);
        assert_eq!(cluster_trip.map(|cluster_trip| cluster_trip.participation.number), (!closed).then_some(4));
        assert_eq!(effective(&fixture, S), StateKind::HalfOpen, "it may be probed at once");
    }
}

#[test]
fn service_copied_during_a_cluster_trip_has_a_closed_breaker() {
    let (mut fixture, mut copy) = (host(|_| {}), host(|_| {}));
    fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
    fixture.rejected(S);
    let (known, name) = (fixture.registry.services(), ServiceName::parse(S).expect("a name"));
    copy.context(|registry, context| registry.learn_from(context, known, &name));
    assert_eq!(effective(&copy, S), StateKind::Closed);
    assert!(copy.call(S, Outcome::Failure) && copy.counts(S).failed == 1);
}

#[test]
fn force_close_and_reset_leave_the_cluster_trip() {
    for action in [Action::ForceClose(None), Action::Reset(None)] {
        let mut fixture = host(|_| {});
        fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
        fixture.rejected(S);
        assert_eq!(fixture.registry.services().cluster_trip_view(fixture.now, S).expect("in").participation.number, 4);
        fixture.operate(S, action);
        assert_eq!(effective(&fixture, S), StateKind::Closed);
        fixture.wait_ms(300).advance();
        assert!(fixture.call(S, Outcome::Success), "number 4 is not entered again");
        assert_eq!(entered(&fixture), 1);
    }
}

/// A host without an override rejects calls during all this time.
#[test]
fn force_closed_host_rejoins_the_trip_on_its_first_failure() {
    for action in [Action::ForceClose(None), Action::Reset(None)] {
        let mut fixture = host(|_| {});
        fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
        fixture.rejected(S);
        fixture.operate(S, action);
        let told = fixture.registry.digests(fixture.now, 9);
        assert!(
            told.iter().all(|digest| digest.participation.is_none()),
            "an operator's word is none for others: {told:?}"
        );
        assert!(fixture.wait_ms(300).call(S, Outcome::Failure), "it was closed");
        assert_eq!(effective(&fixture, S), StateKind::Open);
        assert_eq!(fixture.registry.services().cluster_trip_view(fixture.now, S).expect("in").participation.number, 4);
    }
}

#[test]
fn one_of_two_hosts_that_was_closed_by_hand_goes_back_too() {
    let mut fixture = host(|_| {});
    let other = told(S, 1, Some((4, Phase::Open)));
    fixture.context(|registry, context| registry.receive(context, &other, Channel::State));
    assert!(fixture.call(S, Outcome::Failure), "the word of one host is not enough");
    assert_eq!(effective(&fixture, S), StateKind::Open);
    fixture.operate(S, Action::ForceClose(None));
    assert!(fixture.wait_ms(300).call(S, Outcome::Failure), "it was closed");
    assert_eq!(effective(&fixture, S), StateKind::Open);
    assert_eq!(fixture.registry.services().cluster_trip_view(fixture.now, S).expect("in").participation.number, 4);
}

#[test]
fn force_closed_host_stays_closed_if_calls_succeed_or_peers_recovered() {
    let mut fixture = host(|_| {});
    fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
    fixture.rejected(S);
    fixture.operate(S, Action::ForceClose(None)).wait_ms(300).calls(S, Outcome::Success, 20);
    assert!(fixture.call(S, Outcome::Failure) && fixture.call(S, Outcome::Success), "one of many failed");
    for peer in 1..=3 {
        let mut peer_report = told(S, peer, Some((4, Phase::Closed)));
        (peer_report.digest.sequence, peer_report.digest.spans) = (2, Default::default());
        fixture.context(|registry, context| registry.receive(context, &peer_report, Channel::State));
    }
    fixture.wait_ms(70_000).calls(S, Outcome::Failure, 2);
    assert_eq!((effective(&fixture, S), entered(&fixture)), (StateKind::Closed, 1));
}

#[test]
fn where_an_operator_decides_nothing_is_entered() {
    for action in [Action::Disable(local_override(None)), Action::MetricsOnly(local_override(None))] {
        let mut fixture = host(|_| {});
        fixture.operate(S, action);
        fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
        assert!(fixture.call(S, Outcome::Failure));
        assert_eq!(entered(&fixture), 0);
    }
}

#[test]
fn outcomes_of_earlier_calls_are_dropped_during_a_cluster_trip() {
    let mut fixture = host(|_| {});
    let permit = fixture.permit(S);
    fail_elsewhere(&mut fixture, S, None);
    assert_eq!(effective(&fixture, S), StateKind::Open);
    assert_eq!(fixture.report(permit, Outcome::Failure), Ok(ReportFate::Dropped));
    assert_eq!(fixture.report_unasked(S, Outcome::Failure), ReportFate::Dropped);
    assert_eq!(fixture.counts(S).total, 0);
}

#[test]
fn advisory_host_reports_failures_but_joins_no_trip() {
    let mut fixture = host(|cluster| cluster.authority = Authority::Advisory);
    fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
    assert!(fixture.call(S, Outcome::Failure));
    assert_eq!(entered(&fixture), 0);
    let digests = fixture.registry.digests(fixture.now, 9);
    assert!(digests[0].flags.advisory && digests[0].spans[6].failed == 1);
    assert!(fixture.registry.cluster_view(fixture.now, S).expect("tracked").judgement.trips);
}

#[test]
fn accelerate_trips_the_own_breaker_at_the_second_own_failure_and_enters_nothing() {
    let mut fixture = host(|cluster| cluster.authority = Authority::Accelerate);
    fail_elsewhere(&mut fixture, S, Some((4, Phase::Open)));
    fixture.call(S, Outcome::Failure);
    assert_eq!(effective(&fixture, S), StateKind::Closed);
    fixture.call(S, Outcome::Failure);
    assert_eq!(fixture.rejected(S).reason.code(), "cluster_hastened");
    assert_eq!(entered(&fixture), 0);
}

/// Peer reports alone make a host reject calls to services that it has not called, however many there are.
#[test]
fn all_services_that_fail_on_peers_are_rejected() {
    let mut fixture = host(|_| {});
    for name in ["a", "b", "c", "d", "e"] {
        fail_elsewhere(&mut fixture, name, None);
        fixture.rejected(name);
    }
    assert_eq!(entered(&fixture), 5);
}

#[test]
fn with_its_guard_off_a_number_is_entered_again() {
    let mut fixture = host(|cluster| cluster.switches.reentry = false);
    fail_elsewhere(&mut fixture, "a", Some((4, Phase::Open)));
    fixture.rejected("a");
    fixture.operate("a", Action::ForceClose(None));
    fixture.wait_ms(200).advance();
    assert_eq!(
        fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, "a")
            .map(|cluster_trip| cluster_trip.participation.number),
        Some(4)
    );
}
