//! A host's knowledge of its peers depends only on their newest reports. Trips on peer reports add no evidence.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::calls::spans::{Span, Spans};
use breaker_core::cluster::peers::Channel;
use breaker_core::digest::{Participation, PeerReport, Phase};
use breaker_core::outcome::Outcome;
use breaker_core::policy::Policy;
use breaker_core::recovery::probes::Probes;
use proptest::prelude::*;

use super::strategies::{any_digest, any_participation, any_peer_reports, busy, service};
use super::world::{id, registry_settings, settings};
use crate::support::{Fixture, S};

const ME: usize = 50;

fn host() -> Fixture {
    Fixture::with(Policy::default(), registry_settings(settings(ME)))
}

fn receive(fixture: &mut Fixture, peer_report: &PeerReport) {
    fixture.context(|registry, context| registry.receive(context, peer_report, Channel::State));
}

/// Delivers each peer report at its time, aged by its time in transit.
fn tell(fixture: &mut Fixture, told: &[(u64, &(u64, PeerReport))]) {
    for (at, (made, peer_report)) in told {
        fixture.at_ms(*at);
        let age = Duration::from_millis(at - made);
        receive(fixture, &PeerReport { age, ..peer_report.clone() });
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn reordered_repeated_or_delayed_reports_give_the_same_view_and_state(
        told in any_peer_reports(4),
        arrivals in prop::collection::vec((any::<prop::sample::Index>(), 0_u64..3_000), 0..60),
    ) {
        let mut on_time = host();
        tell(&mut on_time, &told.iter().map(|one| (one.0, one)).collect::<Vec<_>>());
        let mut muddled = host();
        let repeats = arrivals.iter().map(|(index, delay)| (&told[index.index(told.len())], *delay));
        let all = told.iter().map(|one| (one, 77)).chain(repeats);
        let mut all: Vec<_> = all.map(|(one, delay)| ((one.0 + delay).min(3_100), one)).collect();
        all.sort_by_key(|(at, _)| *at);
        tell(&mut muddled, &all);
        for fixture in [&mut on_time, &mut muddled] {
            fixture.at_ms(3_200);
        }
        prop_assert_eq!(on_time.registry.cluster_view(on_time.now, S), muddled.registry.cluster_view(muddled.now, S));
        prop_assert_eq!(on_time.ask(S), muddled.ask(S));
        let cluster_trip = |fixture: &Fixture| fixture.registry.services().cluster_trip_view(fixture.now, S);
        prop_assert_eq!(cluster_trip(&on_time), cluster_trip(&muddled));
    }

    // The peers promise no call rates, so being in a cluster trip does not excuse a host's silence either.
    #[test]
    fn participation_in_a_cluster_trip_adds_no_evidence(
        told in any_peer_reports(6),
        participations in prop::collection::vec(prop::option::of(any_participation()), 30),
    ) {
        let [mut without, mut with] = [host(), host()];
        for ((made, peer_report), participation) in told.iter().zip(participations.iter().cycle()) {
            let mut bare = peer_report.clone();
            bare.digest.participation = None;
            let told = PeerReport { digest: breaker_core::digest::FailureDigest { participation: *participation, ..bare.digest.clone() }, ..bare.clone() };
            without.at_ms(*made);
            with.at_ms(*made);
            receive(&mut without, &bare);
            receive(&mut with, &told);
        }
        let judged = |fixture: &Fixture| fixture.registry.cluster_view(fixture.now, S).expect("spoken of").judgement;
        prop_assert_eq!(judged(&without).trips, judged(&with).trips);
        prop_assert_eq!(judged(&without).failed, judged(&with).failed);
    }

    #[test]
    fn one_host_however_loud_opens_nothing_where_calls_go_well(
        told in prop::collection::vec((1_u64..400, any_digest()), 1..40),
        others in 0_usize..5,
        rate in prop_oneof![Just(0_u32), Just(10_000), Just(1_000_000)],
    ) {
        let mut fixture = host();
        for (sequence, (wait, digest)) in told.into_iter().enumerate() {
            fixture.wait_ms(wait);
            for other in 1..=others {
                fixture.context(|registry, context| registry.receive_status(context, &id(other), 1, busy(10_000)));
                let alive = PeerReport { host: id(other), incarnation: 1, age: Duration::ZERO, digest: quiet(sequence) };
                receive(&mut fixture, &alive);
            }
            fixture.context(|registry, context| registry.receive_status(context, &id(0), 1, busy(rate)));
            let digest = breaker_core::digest::FailureDigest { sequence: sequence as u64, ..digest };
            receive(&mut fixture, &PeerReport { host: id(0), incarnation: 1, age: Duration::ZERO, digest });
            prop_assert!(fixture.call(S, Outcome::Success), "rejected: {:?}", fixture.notices);
        }
        prop_assert!(fixture.notices.is_empty(), "{:?}", fixture.notices);
    }

    #[test]
    fn peer_reports_do_not_change_this_hosts_own_report(
        told in any_peer_reports(3),
        outcomes in prop::collection::vec(any::<bool>(), 30),
    ) {
        let [mut alone, mut among] = [host(), host()];
        for ((made, peer_report), good) in told.iter().zip(outcomes.iter().cycle()) {
            for fixture in [&mut alone, &mut among] {
                fixture.at_ms(*made);
            }
            receive(&mut among, peer_report);
            // A host in a cluster trip makes no calls, and its counts start again when it leaves the trip.
            if among.ask(S) != alone.ask(S) || !among.notices.is_empty() {
                break;
            }
            let outcome = if *good { Outcome::Success } else { Outcome::Failure };
            alone.report_unasked(S, outcome);
            among.report_unasked(S, outcome);
            let spans = |fixture: &mut Fixture| fixture.registry.digests(fixture.now, 9).first().map(|digest| digest.spans);
            if among.notices.is_empty() {
                prop_assert_eq!(spans(&mut alone), spans(&mut among));
            }
        }
    }
}

fn quiet(sequence: usize) -> breaker_core::digest::FailureDigest {
    let digest = breaker_core::digest::FailureDigest::of(service(), StateKind::Closed);
    breaker_core::digest::FailureDigest { sequence: sequence as u64, ..digest }
}

fn failing(host: usize, sequence: u64, participation: Option<Participation>) -> PeerReport {
    let spans: Spans = [Span { calls: 100, failed: 100 }; 7];
    let digest = breaker_core::digest::FailureDigest { spans, participation, ..quiet(sequence as usize) };
    PeerReport { host: id(host), incarnation: 1, age: Duration::ZERO, digest }
}

#[test]
fn reports_with_this_hosts_own_id_are_dropped() {
    let mut fixture = host();
    receive(&mut fixture, &failing(ME, 9, None));
    fixture.context(|registry, context| registry.receive_status(context, &id(ME), 9, busy(5)));
    assert_eq!(fixture.registry.cluster_view(fixture.now, S), None);
}

#[test]
fn a_service_nobody_asked_for_here_is_known_and_judged_on_its_first_ask() {
    let mut fixture = host();
    for peer in 1..=3 {
        receive(&mut fixture, &failing(peer, 1, None));
    }
    assert!(fixture.registry.services().view(S).is_none());
    assert!(fixture.registry.cluster_view(fixture.now, S).expect("spoken of").judgement.trips);
    assert_eq!(fixture.registry.peers().services_after(None).collect::<Vec<_>>(), [&service()]);
    let refusal = fixture.rejected(S);
    assert_eq!((refusal.state, refusal.reason.code()), (StateKind::Open, "cluster_opened"));
    let cluster_trip = fixture.registry.services().cluster_trip_view(fixture.now, S).expect("in a cluster trip");
    assert!(cluster_trip.on_peer_reports);
}

// When thousands of participations end at once, some hosts learn of the beginning after the end.
#[test]
fn trip_closed_by_one_peer_is_not_adopted_but_the_next_is() {
    let in_it = |number, phase| Some(Participation { number, phase, age: Duration::ZERO, probes: Probes::default() });
    let tell = |fixture: &mut Fixture, peer, number, phase| {
        let mut told = failing(peer, 1, in_it(number, phase));
        told.digest.spans = Spans::default();
        receive(fixture, &told);
    };
    let mut fixture = host();
    fixture.call(S, Outcome::Success);
    tell(&mut fixture, 1, 4, Phase::Closed);
    (2..=5).for_each(|peer| tell(&mut fixture, peer, 4, Phase::Open));
    assert_eq!(fixture.registry.services().cluster_trip_view(fixture.now, S), None);
    (6..=15).for_each(|peer| tell(&mut fixture, peer, 5, Phase::Open));
    assert_eq!(
        fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, S)
            .map(|cluster_trip| cluster_trip.participation.number),
        Some(5)
    );
}

// Most are cut off from the service, and the others call so much that this host has no call in the judged span.
#[test]
fn host_with_successes_since_a_trip_began_does_not_adopt_it() {
    let participation =
        Participation { number: 4, phase: Phase::HalfOpen, age: Duration::from_secs(3), probes: Probes::default() };
    for (called_at, adopted) in [(9_500, None), (5_000, Some(4))] {
        let mut fixture = host();
        fixture.at_ms(called_at).calls(S, Outcome::Success, 4).at_ms(10_000);
        for peer in 1..=8 {
            let mut told = failing(peer, 1, (peer > 3).then_some(participation));
            told.digest.spans = if peer > 3 { Spans::default() } else { [Span { calls: 100, failed: 1 }; 7] };
            receive(&mut fixture, &told);
        }
        let number = fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, S)
            .map(|cluster_trip| cluster_trip.participation.number);
        assert_eq!(number, adopted, "called at {called_at} ms");
    }
}

/// Ten peers call the service, and the evidence behind some of their judgements never arrived.
#[test]
fn as_many_as_judge_together_are_joined_and_two_where_own_calls_fail() {
    let joins = |there: usize, outcome: Outcome| {
        let mut fixture = host();
        fixture.call(S, outcome);
        let participation =
            Participation { number: 4, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() };
        let words = (1..=10).map(|peer| (peer, 1, None)).chain((1..=there).map(|peer| (peer, 2, Some(participation))));
        for (peer, sequence, participation) in words {
            let mut told = failing(peer, sequence, participation);
            told.digest.spans = Spans::default();
            receive(&mut fixture, &told);
        }
        fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, S)
            .map(|cluster_trip| cluster_trip.participation.number)
    };
    assert_eq!(joins(3, Outcome::Success), None, "four of eleven are enough");
    assert_eq!(joins(4, Outcome::Success), Some(4));
    assert_eq!(joins(1, Outcome::Failure), None, "one host convinces nobody");
    assert_eq!(joins(2, Outcome::Failure), Some(4));
}

/// The peer stopped calling when it entered, so its failures have left the judged span when its report arrives late.
#[test]
fn a_failing_host_adopts_the_trip_of_the_only_other_caller() {
    let participation = Participation { number: 4, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() };
    for (outcome, adopted) in [(Outcome::Failure, Some(4)), (Outcome::Success, None)] {
        let mut fixture = host();
        let mut report = failing(1, 1, Some(participation));
        report.digest.spans = Spans::default();
        receive(&mut fixture, &report);
        fixture.wait_ms(300).calls(S, outcome, 2);
        let number = fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, S)
            .map(|cluster_trip| cluster_trip.participation.number);
        assert_eq!(number, adopted, "{outcome:?}");
    }
}

/// A host that has called the service once, and `others` other services nine times.
fn host_that_calls_more_often(others: usize) -> Fixture {
    let mut fixture = host();
    fixture.call(S, Outcome::Success);
    for other in 0..others {
        fixture.calls(&format!("other-{other}"), Outcome::Success, 9);
    }
    fixture.registry.digests(fixture.now, 9);
    fixture
}

// No host publishes a rate for it, because all call a hundred others more often. So two broken hosts seem to be the
// only callers.
#[test]
fn rarely_called_service_follows_peers_only_after_a_local_failure() {
    for (others, followed) in [(99, true), (100, false)] {
        let mut fixture = host_that_calls_more_often(others);
        (1..=3).for_each(|peer| receive(&mut fixture, &failing(peer, 1, None)));
        let number = |fixture: &Fixture| {
            fixture
                .registry
                .services()
                .cluster_trip_view(fixture.now, S)
                .map(|cluster_trip| cluster_trip.participation.number)
        };
        assert_eq!(number(&fixture).is_some(), followed, "beside {others}");
        fixture.call(S, Outcome::Failure);
        assert_eq!(number(&fixture), Some(1), "beside {others}");
    }
}

#[test]
fn tripped_rarely_called_service_follows_peers_without_recent_local_failures() {
    let mut fixture = host_that_calls_more_often(100);
    fixture.call(S, Outcome::Failure);
    (1..=3).for_each(|peer| receive(&mut fixture, &failing(peer, 1, None)));
    let number = |fixture: &Fixture| {
        fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, S)
            .map(|cluster_trip| cluster_trip.participation.number)
    };
    assert_eq!(number(&fixture), Some(1));
    let participation =
        Participation { number: 5, phase: Phase::HalfOpen, age: Duration::ZERO, probes: Probes::default() };
    fixture.at_ms(70_000);
    (1..=3).for_each(|peer| receive(&mut fixture, &failing(peer, 2, Some(participation))));
    assert_eq!(number(&fixture), Some(5));
}
