//! What beats a cluster's judgement, what limits it, and what it may do where it has no authority.

use std::time::Duration;

use breaker_core::breaker::notice::{ClusterNotice, Notice};

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::calls::spans::Span;
use breaker_core::cluster::peers::Channel;
use breaker_core::cluster::{Authority, ClusterSettings};
use breaker_core::digest::{FailureDigest, Flags, PeerReport, Phase, Stay};
use breaker_core::name::ServiceName;
use breaker_core::outcome::Outcome;
use breaker_core::policy::Policy;
use breaker_core::recovery::probes::Probes;
use breaker_core::registry::ReportFate;

use super::world::{id, registry_settings, settings};
use crate::support::{S, Stand, local_override};

fn host(change: impl Fn(&mut ClusterSettings)) -> Stand {
    let mut cluster = settings(50);
    change(&mut cluster);
    Stand::with(Policy::default(), registry_settings(cluster))
}

fn told(service: &str, peer: usize, stay: Option<(u64, Phase)>) -> PeerReport {
    let stay = stay.map(|(number, phase)| Stay { number, phase, age: Duration::ZERO, probes: Probes::default() });
    let spans = [Span { calls: 100, failed: 100 }; 7];
    let name = ServiceName::parse(service).expect("a name");
    let flags = Flags { wanted: true, ..Flags::default() };
    let digest = FailureDigest { sequence: 1, spans, stay, flags, ..FailureDigest::of(name, StateKind::Closed) };
    PeerReport { host: id(peer), incarnation: 1, age: Duration::ZERO, digest }
}

/// Three peers find the service failing.
fn fail_elsewhere(stand: &mut Stand, service: &str, stay: Option<(u64, Phase)>) {
    for peer in 1..=3 {
        let peer_report = told(service, peer, stay);
        stand.context(|registry, context| registry.receive(context, &peer_report, Channel::State));
    }
}

fn effective(stand: &Stand, service: &str) -> StateKind {
    stand.registry.services().view(service).map_or(StateKind::Closed, |view| view.state())
}

fn entered(stand: &Stand) -> usize {
    stand.notices.iter().filter(|(_, notice)| matches!(notice, Notice::Cluster(ClusterNotice::Entered { .. }))).count()
}

#[test]
fn an_operators_word_beats_an_opening_and_when_it_ends_the_opening_decides_again() {
    let mut stand = host(|_| {});
    fail_elsewhere(&mut stand, S, None);
    stand.refused(S);
    let until = stand.now + Duration::from_millis(500);
    stand.operate(S, Action::Disable(local_override(Some(until))));
    assert!(stand.call(S, Outcome::Failure));
    assert_eq!(effective(&stand, S), StateKind::Disabled);
    stand.at_ms(500).advance();
    assert_eq!(effective(&stand, S), StateKind::Open);
    let path = [
        (StateKind::Closed, StateKind::Open),
        (StateKind::Open, StateKind::Disabled),
        (StateKind::Disabled, StateKind::Open),
    ];
    assert_eq!(stand.path_of_states(), path);
}

/// A single peer would not convince it to rejoin, and if all hosts were overridden there would be none.
#[test]
fn after_an_operators_word_one_of_two_hosts_is_in_the_opening_again_unless_that_was_closed() {
    for closed in [false, true] {
        let mut stand = host(|_| {});
        let mut other = told(S, 1, Some((4, Phase::Open)));
        stand.context(|registry, context| registry.receive(context, &other, Channel::State));
        assert!(stand.call(S, Outcome::Failure));
        let until = stand.now + Duration::from_secs(9);
        stand.operate(S, Action::ForceOpen(local_override(Some(until)))).wait_ms(8_000);
        assert!(stand.registry.digests(stand.now, 9).is_empty(), "it takes no part");
        assert_eq!(stand.registry.services().opening_view(stand.now, S), None, "the refusals are the operator's");
        if closed {
            (other.digest.sequence, other.digest.spans) = (2, Default::default());
            other.digest.stay = Some(Stay { phase: Phase::Closed, ..other.digest.stay.expect("it was in") });
            stand.context(|registry, context| registry.receive(context, &other, Channel::State));
        }
        stand.wait_ms(1_000).advance();
        let opening = stand.registry.services().opening_view(stand.now, S);
        assert_eq!(opening.map(|opening| opening.stay.number), (!closed).then_some(4));
        assert_eq!(effective(&stand, S), StateKind::HalfOpen, "it may be probed at once");
    }
}

#[test]
fn what_is_learned_from_a_service_in_an_opening_is_a_closed_breaker() {
    let (mut stand, mut copy) = (host(|_| {}), host(|_| {}));
    fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
    stand.refused(S);
    let (known, name) = (stand.registry.services(), ServiceName::parse(S).expect("a name"));
    copy.context(|registry, context| registry.learn_from(context, known, &name));
    assert_eq!(effective(&copy, S), StateKind::Closed);
    assert!(copy.call(S, Outcome::Failure) && copy.counts(S).failed == 1);
}

#[test]
fn closing_by_hand_leaves_the_opening_for_good() {
    for action in [Action::ForceClose(None), Action::Reset(None)] {
        let mut stand = host(|_| {});
        fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
        stand.refused(S);
        assert_eq!(stand.registry.services().opening_view(stand.now, S).expect("in").stay.number, 4);
        stand.operate(S, action);
        assert_eq!(effective(&stand, S), StateKind::Closed);
        stand.wait_ms(300).advance();
        assert!(stand.call(S, Outcome::Success), "number 4 is not entered again");
        assert_eq!(entered(&stand), 1);
    }
}

/// A host that nobody touched refuses all this time.
#[test]
fn who_was_closed_by_hand_in_an_outage_goes_back_to_the_others_with_the_first_failed_call() {
    for action in [Action::ForceClose(None), Action::Reset(None)] {
        let mut stand = host(|_| {});
        fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
        stand.refused(S);
        stand.operate(S, action);
        let told = stand.registry.digests(stand.now, 9);
        assert!(told.iter().all(|digest| digest.stay.is_none()), "an operator's word is none for others: {told:?}");
        assert!(stand.wait_ms(300).call(S, Outcome::Failure), "it was closed");
        assert_eq!(effective(&stand, S), StateKind::Open);
        assert_eq!(stand.registry.services().opening_view(stand.now, S).expect("in").stay.number, 4);
    }
}

#[test]
fn one_of_two_hosts_that_was_closed_by_hand_goes_back_too() {
    let mut stand = host(|_| {});
    let other = told(S, 1, Some((4, Phase::Open)));
    stand.context(|registry, context| registry.receive(context, &other, Channel::State));
    assert!(stand.call(S, Outcome::Failure), "the word of one host is not enough");
    assert_eq!(effective(&stand, S), StateKind::Open);
    stand.operate(S, Action::ForceClose(None));
    assert!(stand.wait_ms(300).call(S, Outcome::Failure), "it was closed");
    assert_eq!(effective(&stand, S), StateKind::Open);
    assert_eq!(stand.registry.services().opening_view(stand.now, S).expect("in").stay.number, 4);
}

#[test]
fn who_was_closed_by_hand_stays_so_while_calls_go_well_or_the_others_have_left() {
    let mut stand = host(|_| {});
    fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
    stand.refused(S);
    stand.operate(S, Action::ForceClose(None)).wait_ms(300).calls(S, Outcome::Success, 20);
    assert!(stand.call(S, Outcome::Failure) && stand.call(S, Outcome::Success), "one of many failed");
    for peer in 1..=3 {
        let mut peer_report = told(S, peer, Some((4, Phase::Closed)));
        (peer_report.digest.sequence, peer_report.digest.spans) = (2, Default::default());
        stand.context(|registry, context| registry.receive(context, &peer_report, Channel::State));
    }
    stand.wait_ms(70_000).calls(S, Outcome::Failure, 2);
    assert_eq!((effective(&stand, S), entered(&stand)), (StateKind::Closed, 1));
}

#[test]
fn where_an_operator_decides_nothing_is_entered() {
    for action in [Action::Disable(local_override(None)), Action::MetricsOnly(local_override(None))] {
        let mut stand = host(|_| {});
        stand.operate(S, action);
        fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
        assert!(stand.call(S, Outcome::Failure));
        assert_eq!(entered(&stand), 0);
    }
}

#[test]
fn outcomes_of_calls_permitted_before_an_opening_are_dropped_in_it() {
    let mut stand = host(|_| {});
    let permit = stand.permit(S);
    fail_elsewhere(&mut stand, S, None);
    assert_eq!(effective(&stand, S), StateKind::Open);
    assert_eq!(stand.report(permit, Outcome::Failure), Ok(ReportFate::Dropped));
    assert_eq!(stand.report_unasked(S, Outcome::Failure), ReportFate::Dropped);
    assert_eq!(stand.counts(S).total, 0);
}

#[test]
fn advisory_testifies_and_enters_nothing() {
    let mut stand = host(|cluster| cluster.authority = Authority::Advisory);
    fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
    assert!(stand.call(S, Outcome::Failure));
    assert_eq!(entered(&stand), 0);
    let digests = stand.registry.digests(stand.now, 9);
    assert!(digests[0].flags.advisory && digests[0].spans[6].failed == 1);
    assert!(stand.registry.cluster_view(stand.now, S).expect("tracked").judgement.trips);
}

#[test]
fn accelerate_trips_the_own_breaker_at_the_second_own_failure_and_enters_nothing() {
    let mut stand = host(|cluster| cluster.authority = Authority::Accelerate);
    fail_elsewhere(&mut stand, S, Some((4, Phase::Open)));
    stand.call(S, Outcome::Failure);
    assert_eq!(effective(&stand, S), StateKind::Closed);
    stand.call(S, Outcome::Failure);
    assert_eq!(stand.refused(S).reason.code(), "cluster_hastened");
    assert_eq!(entered(&stand), 0);
}

/// A host refuses services that it has not called on peer reports alone, however many there are.
#[test]
fn all_that_others_find_failing_is_refused() {
    let mut stand = host(|_| {});
    for name in ["a", "b", "c", "d", "e"] {
        fail_elsewhere(&mut stand, name, None);
        stand.refused(name);
    }
    assert_eq!(entered(&stand), 5);
}

#[test]
fn with_its_guard_off_a_number_is_entered_again() {
    let mut stand = host(|cluster| cluster.guards.reentry = false);
    fail_elsewhere(&mut stand, "a", Some((4, Phase::Open)));
    stand.refused("a");
    stand.operate("a", Action::ForceClose(None));
    stand.wait_ms(200).advance();
    assert_eq!(stand.registry.services().opening_view(stand.now, "a").map(|opening| opening.stay.number), Some(4));
}
