//! Tests the bound on how long a host rejects calls that would succeed (L12).
//!
//! Ten hosts enter a cluster trip at 10 s. The bound is 2 s of Open, a wait of 5 s, five requests and the ramp.

use std::time::Duration;

use super::*;
use crate::plan::HostEffect;

/// Rejects one request a second on h0, and returns whether L12 is broken then.
fn is_late(fixture: &Fixture, until_s: u64) -> bool {
    for second in fixture.now().as_secs() + 1..=until_s {
        fixture.until(second * 1_000 - 50).rejects(0, "a").world.patient_request(0, fixture.path("a"));
    }
    breaks(fixture.until(until_s * 1_000), "L12")
}

fn errors(hosts: Vec<usize>) -> FaultKind {
    FaultKind::PerHost {
        service: "a".to_owned(),
        hosts,
        caller: None,
        effect: HostEffect::Errors { rate: 1.0, mode: Down::Refuse },
    }
}

#[test]
fn faults_of_other_hosts_and_of_gossip_do_not_extend_the_bound() {
    for what in [errors(vec![1, 2, 3, 4]), partition(0..3, 3..10), FaultKind::Loss { share: 0.5 }] {
        let fixture = opened(10, vec![fault(10, 100, what)]);
        assert!(!is_late(fixture.fault(0, FaultEdge::Begins), 27));
        assert!(is_late(&fixture, 28));
    }
}

#[test]
fn the_bound_begins_when_the_hosts_calls_would_succeed() {
    for what in [errors(vec![0]), partition(3..10, 0..3), down()] {
        let fixture = opened(10, vec![fault(10, 40, what)]);
        assert!(!is_late(fixture.fault(0, FaultEdge::Begins), 40));
        assert!(!is_late(fixture.fault(0, FaultEdge::Ends), 57));
        assert!(is_late(&fixture, 58));
    }
}

#[test]
fn retry_after_binds_its_own_host_and_others_only_by_a_quorum() {
    for (waiting, binds) in [(0..1, true), (1..3, false), (1..4, true)] {
        let fixture = opened(10, vec![]);
        waiting.for_each(|host| fixture.world.asked_to_wait(host, fixture.path("a"), Duration::from_secs(600)));
        assert_eq!(is_late(&fixture, 45), !binds);
        assert!(is_late(&fixture, 62));
    }
}

#[test]
fn a_series_of_short_trips_without_own_failures_counts_as_one() {
    let fixture = opened(10, vec![]);
    let reopens = |number: u64| is_late(fixture.closes(0, "a").enters(0, "a", adopted(number)), number * 8);
    assert_eq!([2, 3, 4, 5].map(reopens), [false, false, false, true]);
}

#[test]
fn a_ramp_must_stop_rejecting_unless_capacity_is_short() {
    for (capacity, expected) in [(20.0, true), (19.0, false)] {
        let mut run = run(1, &["a"], vec![]);
        run.scenario.services.get_mut("a").unwrap().capacity = capacity;
        assert_eq!(is_late(Fixture::of(&run).changes(0, "a", StateKind::Ramping), 20), expected);
    }
}
