//! Probes of an opening: which hosts send them, which do not, and what their outcomes mean.

use std::time::Duration;

use breaker_core::breaker::Admission;
use breaker_core::breaker::notice::{ClusterNotice, Notice};
use breaker_core::breaker::state::StateKind;
use breaker_core::calls::spans::Span;
use breaker_core::cluster::peers::Channel;
use breaker_core::digest::{FailureDigest, Flags, PeerReport, Phase, Stay};
use breaker_core::name::ServiceName;
use breaker_core::outcome::{Call, Origin, Outcome};
use breaker_core::policy::{Policy, Rate};
use breaker_core::recovery::probes::Probes;
use breaker_core::registry::Answer;

use super::world::{id, registry_settings, settings, without_ramp};
use crate::support::{S, Stand};

/// Whether the callers of the peers want it.
#[derive(Clone, Copy, PartialEq)]
enum Demand {
    Some,
    None,
}

/// A host in opening 1 whose Open is over, because it is for three peers.
fn half_open_with(policy: Policy, demand: Demand) -> Stand {
    let mut stand = Stand::with(policy, registry_settings(settings(50)));
    for peer in 1..=3 {
        tell(&mut stand, peer, 1, Probes::default(), demand);
    }
    stand
}

fn half_open() -> Stand {
    half_open_with(without_ramp(), Demand::None)
}

fn tell(stand: &mut Stand, peer: usize, sequence: u64, probes: Probes, demand: Demand) {
    let stay = Some(Stay { number: 1, phase: Phase::HalfOpen, age: Duration::ZERO, probes });
    tell_of_failures(stand, peer, sequence, stay, demand);
}

fn tell_of_failures(stand: &mut Stand, peer: usize, sequence: u64, stay: Option<Stay>, demand: Demand) {
    let flags = Flags { wanted: demand == Demand::Some, ..Flags::default() };
    let service = ServiceName::parse(S).expect("a name");
    let spans = [Span { calls: 100, failed: 100 }; 7];
    let digest = FailureDigest { sequence, stay, flags, spans, ..FailureDigest::of(service, StateKind::HalfOpen) };
    let peer_report = PeerReport { host: id(peer), incarnation: 1, age: Duration::ZERO, digest };
    stand.context(|registry, context| registry.receive(context, &peer_report, Channel::State));
}

fn effective(stand: &Stand) -> StateKind {
    stand.registry.services().view(S).map_or(StateKind::Closed, |view| view.state())
}

fn ends(stand: &Stand) -> Vec<bool> {
    let good = |notice: &Notice| match notice {
        Notice::Cluster(ClusterNotice::Probed { good, .. }) => Some(*good),
        _ => None,
    };
    stand.notices.iter().filter_map(|(_, notice)| good(notice)).collect()
}

#[test]
fn where_nobody_else_wants_it_the_first_ask_is_the_first_probe_and_the_second_waits_a_moment() {
    let mut stand = half_open();
    let permit = stand.permit(S);
    let refusal = stand.refused(S);
    assert_eq!((refusal.state, refusal.reason.code()), (StateKind::HalfOpen, "not_our_probe"));
    assert_eq!(refusal.retry_after, Some(Duration::from_millis(50)));
    stand.report(permit, Outcome::Failure).expect("out");
    assert_eq!(ends(&stand), [false]);
    stand.at_ms(49).refused(S);
    stand.at_ms(50).permit(S);
}

#[test]
fn enough_successes_of_whomever_close_it() {
    let mut stand = half_open();
    assert!(stand.call(S, Outcome::Success));
    assert_eq!(effective(&stand), StateKind::HalfOpen);
    tell(&mut stand, 1, 2, Probes { claimed: 3, highest: 3, good: 2, ..Probes::default() }, Demand::None);
    assert_eq!(effective(&stand), StateKind::Closed);
    assert!(stand.call(S, Outcome::Failure), "its own breaker is awake and empty");
    assert_eq!(stand.counts(S).total, 1);
    let stay = stand.registry.digests(stand.now, 9)[0].stay.expect("said for a while");
    assert_eq!((stay.phase, stay.probes.good), (Phase::Closed, 1));
    stand.at_ms(10_000).advance();
    assert_eq!(stand.registry.digests(stand.now, 9)[0].stay, None);
}

#[test]
fn a_probe_whose_lease_runs_out_has_failed_and_one_by_the_hosts_own_fault_or_cancelled_says_nothing() {
    let mut stand = half_open();
    stand.detached(S);
    // The peers keep reporting the outage. Otherwise this host, which has no other calls, would leave the opening.
    for second in 1..=30 {
        stand.at_ms(second * 1_000);
        (1..=3).for_each(|peer| tell(&mut stand, peer, second + 1, Probes::default(), Demand::None));
    }
    assert_eq!(ends(&stand), [false]);
    for call in [Call::of(Outcome::Cancelled), Call { origin: Origin::Host, ..Call::of(Outcome::Failure) }] {
        stand.wait_ms(5_000);
        stand.call_of(S, &call);
    }
    assert_eq!(ends(&stand), [false]);
    let digest = &stand.registry.digests(stand.now, 9)[0];
    // The last probe took the turn of the cancelled one.
    let expected = Probes { claimed: 2, highest: 2, failed: 1, failures: 1, good: 0, fastest_us: None };
    assert_eq!(digest.stay.expect("in").probes, expected);
    assert_eq!(digest.spans[6].calls, 0, "probes are no testimony");
}

#[test]
fn those_before_it_in_line_go_first_and_after_a_fifth_of_a_second_all_four_may() {
    let mut stand = half_open_with(without_ramp(), Demand::Some);
    let mut granted = None;
    for ms in 0..=200 {
        if let Answer::Granted(_) = stand.at_ms(ms).ask(S) {
            granted = Some(ms);
            break;
        }
    }
    assert!(matches!(granted, Some(0 | 100 | 200)), "{granted:?}");
}

// A probe claimed before those that succeeded may fail after them, and be heard of last where it is closed already.
#[test]
fn successes_of_one_who_closed_it_count_for_those_who_know_of_a_failure_before_them() {
    let mut stand = half_open();
    let settled = Probes { claimed: 2, highest: 2, ..Probes::default() };
    tell(&mut stand, 1, 2, settled, Demand::None);
    for ms in (0..5_000).step_by(200) {
        stand.at_ms(ms).call(S, Outcome::Success);
        if effective(&stand) == StateKind::Closed {
            break;
        }
    }
    let good = |stand: &mut Stand| stand.registry.digests(stand.now, 9)[0].stay.map(|stay| stay.probes);
    let closed = good(&mut stand).expect("said for a while");
    tell(&mut stand, 1, 3, Probes { failed: 2, failures: 1, ..settled }, Demand::None);
    assert_eq!(effective(&stand), StateKind::Closed);
    assert_eq!(good(&mut stand), Some(Probes { failed: 2, failures: 1, ..closed }));
}

/// Returns the answer to a host's first acquire at 50 ms, when its next probe is due, after twenty failing peers have
/// reported this stay and demand.
fn ask_beside(stay: Option<Stay>, demand: Demand) -> Answer {
    let mut stand = half_open();
    // It adopts, and its probe is spent.
    stand.call(S, Outcome::Failure);
    for peer in 10..30 {
        tell_of_failures(&mut stand, peer, 1, stay, demand);
    }
    stand.at_ms(50).ask(S)
}

#[test]
fn who_wants_what_fails_stands_in_line_before_its_place_is_known_and_who_has_closed_it_does_not() {
    let in_phase = |number, phase| Some(Stay { number, phase, age: Duration::ZERO, probes: Probes::default() });
    let waits = |stay, demand| !matches!(ask_beside(stay, demand), Answer::Granted(_));
    assert!(waits(None, Demand::Some));
    assert!(waits(in_phase(1, Phase::Open), Demand::Some), "it half-opens with us, however late that is heard");
    assert!(!waits(None, Demand::None));
    assert!(!waits(in_phase(1, Phase::Open), Demand::None));
    assert!(!waits(in_phase(1, Phase::Closed), Demand::Some));
}

#[test]
fn what_failed_before_an_opening_was_closed_opens_nothing_and_what_fails_after_it_does() {
    let mut stand = half_open();
    stand.call(S, Outcome::Success);
    // They have not been heard to be in it.
    (4..=6).for_each(|peer| tell_of_failures(&mut stand, peer, 1, None, Demand::None));
    tell(&mut stand, 1, 2, Probes { claimed: 3, highest: 3, good: 2, ..Probes::default() }, Demand::None);
    for ms in (0..2_000).step_by(100) {
        stand.at_ms(ms).advance();
        assert_eq!(effective(&stand), StateKind::Closed, "after {ms} ms");
    }
    (4..=6).for_each(|peer| tell_of_failures(&mut stand, peer, 2, None, Demand::None));
    assert_eq!(effective(&stand), StateKind::Closed, "these peers never recovered, and this host did");
    stand.call(S, Outcome::Failure);
    assert_eq!(effective(&stand), StateKind::Open);
    assert_eq!(stand.registry.services().opening_view(stand.now, S).map(|opening| opening.stay.number), Some(2));
}

#[test]
fn a_policy_enforced_for_nothing_lets_all_through_and_counts_them_nowhere() {
    let mut stand = half_open_with(Policy { enforce: Rate::percent(0), ..without_ramp() }, Demand::None);
    stand.permit(S);
    match stand.ask(S) {
        Answer::Granted(granted) => {
            assert_eq!(granted.how, Admission::WouldRefuse);
            stand.report(granted.permit, Outcome::Failure).expect("out");
        }
        other => panic!("{other:?}"),
    }
    assert!(ends(&stand).is_empty());
}
