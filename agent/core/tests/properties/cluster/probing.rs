//! Probes of a cluster trip: which hosts send them, which do not, and what their outcomes mean.

use std::time::Duration;

use breaker_core::breaker::Admission;
use breaker_core::breaker::notice::{ClusterNotice, Notice};
use breaker_core::breaker::state::StateKind;
use breaker_core::calls::spans::Span;
use breaker_core::cluster::peers::Channel;
use breaker_core::digest::{FailureDigest, Flags, Participation, PeerReport, Phase};
use breaker_core::name::ServiceName;
use breaker_core::outcome::{Call, Origin, Outcome};
use breaker_core::policy::{Policy, Rate};
use breaker_core::recovery::probes::Probes;
use breaker_core::registry::Answer;

use super::world::{id, registry_settings, settings, without_ramp};
use crate::support::{Fixture, S};

/// Whether the callers of the peers want it.
#[derive(Clone, Copy, PartialEq)]
enum Demand {
    Some,
    None,
}

/// Returns a host in cluster trip 1. Its Open phase is over, because three peers report that theirs is.
fn half_open_with(policy: Policy, demand: Demand) -> Fixture {
    let mut fixture = Fixture::with(policy, registry_settings(settings(50)));
    for peer in 1..=3 {
        tell(&mut fixture, peer, 1, Probes::default(), demand);
    }
    fixture
}

fn half_open() -> Fixture {
    half_open_with(without_ramp(), Demand::None)
}

fn tell(fixture: &mut Fixture, peer: usize, sequence: u64, probes: Probes, demand: Demand) {
    let participation = Some(Participation { number: 1, phase: Phase::HalfOpen, age: Duration::ZERO, probes });
    tell_of_failures(fixture, peer, sequence, participation, demand);
}

fn tell_of_failures(
    fixture: &mut Fixture,
    peer: usize,
    sequence: u64,
    participation: Option<Participation>,
    demand: Demand,
) {
    let flags = Flags { wanted: demand == Demand::Some, ..Flags::default() };
    let service = ServiceName::parse(S).expect("a name");
    let spans = [Span { calls: 100, failed: 100 }; 7];
    let digest =
        FailureDigest { sequence, participation, flags, spans, ..FailureDigest::of(service, StateKind::HalfOpen) };
    let peer_report = PeerReport { host: id(peer), incarnation: 1, age: Duration::ZERO, digest };
    fixture.context(|registry, context| registry.receive(context, &peer_report, Channel::State));
}

fn effective(fixture: &Fixture) -> StateKind {
    fixture.registry.services().view(S).map_or(StateKind::Closed, |view| view.state())
}

fn ends(fixture: &Fixture) -> Vec<bool> {
    let good = |notice: &Notice| match notice {
        Notice::Cluster(ClusterNotice::Probed { good, .. }) => Some(*good),
        _ => None,
    };
    fixture.notices.iter().filter_map(|(_, notice)| good(notice)).collect()
}

#[test]
fn without_peer_demand_first_call_probes_and_second_waits() {
    let mut fixture = half_open();
    let permit = fixture.permit(S);
    let refusal = fixture.rejected(S);
    assert_eq!((refusal.state, refusal.reason.code()), (StateKind::HalfOpen, "not_our_probe"));
    assert_eq!(refusal.retry_after, Some(Duration::from_millis(50)));
    fixture.report(permit, Outcome::Failure).expect("out");
    assert_eq!(ends(&fixture), [false]);
    fixture.at_ms(49).rejected(S);
    fixture.at_ms(50).permit(S);
}

#[test]
fn enough_successes_of_whomever_close_it() {
    let mut fixture = half_open();
    assert!(fixture.call(S, Outcome::Success));
    assert_eq!(effective(&fixture), StateKind::HalfOpen);
    tell(&mut fixture, 1, 2, Probes { claimed: 3, highest: 3, good: 2, ..Probes::default() }, Demand::None);
    assert_eq!(effective(&fixture), StateKind::Closed);
    assert!(fixture.call(S, Outcome::Failure), "its own breaker is awake and empty");
    assert_eq!(fixture.counts(S).total, 1);
    let participation = fixture.registry.digests(fixture.now, 9)[0].participation.expect("said for a while");
    assert_eq!((participation.phase, participation.probes.good), (Phase::Closed, 1));
    fixture.at_ms(10_000).advance();
    assert_eq!(fixture.registry.digests(fixture.now, 9)[0].participation, None);
}

#[test]
fn expired_probe_fails_but_cancelled_or_host_side_failure_is_neutral() {
    let mut fixture = half_open();
    fixture.detached(S);
    // The peers keep reporting the outage. Otherwise this host, which has no other calls, would leave the trip.
    for second in 1..=30 {
        fixture.at_ms(second * 1_000);
        (1..=3).for_each(|peer| tell(&mut fixture, peer, second + 1, Probes::default(), Demand::None));
    }
    assert_eq!(ends(&fixture), [false]);
    for call in [Call::of(Outcome::Cancelled), Call { origin: Origin::Host, ..Call::of(Outcome::Failure) }] {
        fixture.wait_ms(5_000);
        fixture.call_of(S, &call);
    }
    assert_eq!(ends(&fixture), [false]);
    let digest = &fixture.registry.digests(fixture.now, 9)[0];
    // The last probe took the turn of the cancelled one.
    let expected = Probes { claimed: 2, highest: 2, failed: 1, failures: 1, good: 0, fastest_us: None };
    assert_eq!(digest.participation.expect("in").probes, expected);
    assert_eq!(digest.spans[6].calls, 0, "probes are not reported as calls");
}

#[test]
fn host_waits_at_most_200_ms_for_its_turn_to_probe() {
    let mut fixture = half_open_with(without_ramp(), Demand::Some);
    let mut granted = None;
    for ms in 0..=200 {
        if let Answer::Granted(_) = fixture.at_ms(ms).ask(S) {
            granted = Some(ms);
            break;
        }
    }
    assert!(matches!(granted, Some(0 | 100 | 200)), "{granted:?}");
}

// A probe claimed before those that succeeded may fail after them, and be heard of last where it is closed already.
#[test]
fn closed_hosts_successes_still_count_after_late_news_of_earlier_failure() {
    let mut fixture = half_open();
    let settled = Probes { claimed: 2, highest: 2, ..Probes::default() };
    tell(&mut fixture, 1, 2, settled, Demand::None);
    for ms in (0..5_000).step_by(200) {
        fixture.at_ms(ms).call(S, Outcome::Success);
        if effective(&fixture) == StateKind::Closed {
            break;
        }
    }
    let good = |fixture: &mut Fixture| {
        fixture.registry.digests(fixture.now, 9)[0].participation.map(|participation| participation.probes)
    };
    let closed = good(&mut fixture).expect("said for a while");
    tell(&mut fixture, 1, 3, Probes { failed: 2, failures: 1, ..settled }, Demand::None);
    assert_eq!(effective(&fixture), StateKind::Closed);
    assert_eq!(good(&mut fixture), Some(Probes { failed: 2, failures: 1, ..closed }));
}

/// Returns the answer to a host's first acquire at 50 ms, when its next probe is due, after twenty failing peers have
/// reported this participation and demand.
fn ask_beside(participation: Option<Participation>, demand: Demand) -> Answer {
    let mut fixture = half_open();
    // It adopts, and its probe is spent.
    fixture.call(S, Outcome::Failure);
    for peer in 10..30 {
        tell_of_failures(&mut fixture, peer, 1, participation, demand);
    }
    fixture.at_ms(50).ask(S)
}

#[test]
fn peers_with_demand_queue_for_probes_unless_they_have_closed() {
    let in_phase =
        |number, phase| Some(Participation { number, phase, age: Duration::ZERO, probes: Probes::default() });
    let waits = |participation, demand| !matches!(ask_beside(participation, demand), Answer::Granted(_));
    assert!(waits(None, Demand::Some));
    assert!(waits(in_phase(1, Phase::Open), Demand::Some), "it half-opens with us, however late that is heard");
    assert!(!waits(None, Demand::None));
    assert!(!waits(in_phase(1, Phase::Open), Demand::None));
    assert!(!waits(in_phase(1, Phase::Closed), Demand::Some));
}

#[test]
fn only_failures_after_recovery_start_another_cluster_trip() {
    let mut fixture = half_open();
    fixture.call(S, Outcome::Success);
    // They have not been heard to be in it.
    (4..=6).for_each(|peer| tell_of_failures(&mut fixture, peer, 1, None, Demand::None));
    tell(&mut fixture, 1, 2, Probes { claimed: 3, highest: 3, good: 2, ..Probes::default() }, Demand::None);
    for ms in (0..2_000).step_by(100) {
        fixture.at_ms(ms).advance();
        assert_eq!(effective(&fixture), StateKind::Closed, "after {ms} ms");
    }
    (4..=6).for_each(|peer| tell_of_failures(&mut fixture, peer, 2, None, Demand::None));
    assert_eq!(effective(&fixture), StateKind::Closed, "these peers never recovered, and this host did");
    fixture.call(S, Outcome::Failure);
    assert_eq!(effective(&fixture), StateKind::Open);
    assert_eq!(
        fixture
            .registry
            .services()
            .cluster_trip_view(fixture.now, S)
            .map(|cluster_trip| cluster_trip.participation.number),
        Some(2)
    );
}

#[test]
fn a_policy_enforced_for_nothing_lets_all_through_and_counts_them_nowhere() {
    let mut fixture = half_open_with(Policy { enforce: Rate::percent(0), ..without_ramp() }, Demand::None);
    fixture.permit(S);
    match fixture.ask(S) {
        Answer::Granted(granted) => {
            assert_eq!(granted.how, Admission::WouldReject);
            fixture.report(granted.permit, Outcome::Failure).expect("out");
        }
        other => panic!("{other:?}"),
    }
    assert!(ends(&fixture).is_empty());
}
