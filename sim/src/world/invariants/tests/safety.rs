//! Tests the safety invariants (S), which must hold at every event.

use std::time::Duration;

use breaker_agent::core::reason::Reason;

use super::*;
use crate::world::NetworkFacts;
use crate::world::ledger::Reported;

#[test]
fn s1_cluster_trip_needs_its_quorum_of_failing_hosts() {
    let fixture = fixture(10, vec![]);
    fixture.until(80_000).call(0, "a", AttemptOutcome::Failed).until(81_000).enters(0, "a", started(1));
    assert!(breaks(&fixture, "S1"));
}

#[test]
fn s1_failures_count_for_the_span_plus_reporting_delays() {
    for (at, expected) in [(13_448, false), (13_449, true)] {
        let fixture = fixture(10, vec![]);
        fixture.until(10_000).call(0, "a", AttemptOutcome::Failed).call(1, "a", AttemptOutcome::Failed).until(at);
        fixture.enters(2, "a", started(1));
        assert_eq!(breaks(&fixture, "S1"), expected, "at {at} ms");
    }
}

#[test]
fn s1_local_trip_counts_as_failing_and_adopted_trip_does_not() {
    for joined in [false, true] {
        let fixture = fixture(10, vec![]);
        fixture.until(10_000);
        if joined {
            fixture.enters(0, "a", adopted(1)).enters(1, "a", adopted(1));
        } else {
            fixture.changes(0, "a", StateKind::Open).changes(1, "a", StateKind::Open);
        }
        fixture.until(20_000).enters(2, "a", started(2));
        assert_eq!(breaks(&fixture, "S1"), joined);
    }
}

#[test]
fn s2_nobody_else_trips_for_a_few_sick_hosts() {
    let outlier = |hosts: usize| vec![fault(5, 60, FaultKind::SickHost { hosts: (0..hosts).collect(), fails: 1.0 })];
    for (count, expected) in [(2, true), (3, false)] {
        let fixture = fixture(10, outlier(count));
        fixture.until(5_000).fault(0, FaultEdge::Begins).until(10_000).changes(0, "a", StateKind::Open);
        assert!(!breaks(&fixture, "S2"), "the sick host itself may");
        fixture.changes(9, "a", StateKind::Open);
        assert_eq!(breaks(&fixture, "S2"), expected, "{count} of 10 hosts sick");
    }
}

#[test]
fn s2_liars_count_as_the_sick_do_but_only_of_their_service() {
    for (service, expected) in [("a", false), ("b", true)] {
        let what = FaultKind::Liar { hosts: vec![0, 1, 2], service: service.to_owned() };
        let fixture = fixture(10, vec![fault(5, 60, what)]);
        fixture.until(5_000).fault(0, FaultEdge::Begins).until(10_000).changes(9, "a", StateKind::Open);
        assert_eq!(breaks(&fixture, "S2"), expected);
    }
}

#[test]
fn s2_a_zone_has_a_quorum_of_its_own() {
    let mut run = run(12, &["a"], vec![fault(5, 60, FaultKind::SickHost { hosts: vec![0, 1], fails: 1.0 })]);
    let zone = |name: &str, hosts| Zone { name: Some(name.to_owned()), hosts };
    run.scenario.zones = vec![zone("east", 4), zone("west", 8)];
    for (host, expected) in [(3, false), (4, true)] {
        let fixture = Fixture::of(&run);
        fixture.until(5_000).fault(0, FaultEdge::Begins).until(10_000).changes(host, "a", StateKind::Open);
        assert_eq!(breaks(&fixture, "S2"), expected, "host {host}");
    }
}

#[test]
fn s2_whatever_was_wrong_explains_a_trip_for_as_long_as_it_is_remembered() {
    for (at, expected) in [(89_999, false), (90_000, true)] {
        let fixture = fixture(10, vec![fault(10, 20, down())]);
        fixture.until(10_000).fault(0, FaultEdge::Begins).until(20_000).fault(0, FaultEdge::Ends);
        fixture.until(at).changes(0, "a", StateKind::Open);
        assert_eq!(breaks(&fixture, "S2"), expected, "at {at} ms");
    }
}

#[test]
fn s4_a_life_accepts_no_more_than_reached_it() {
    for (accepted, expected) in [(1_000, true), (1_001, false)] {
        let fixture = fixture(2, vec![]);
        let life = IncarnationFacts { delivered_distinct: 1_000, accepted, ..IncarnationFacts::default() };
        let network = NetworkFacts { lives: vec![life], ..NetworkFacts::default() };
        let findings = fixture.world.finish(fixture.now(), &network);
        assert_eq!(findings.invariants.iter().all(|it| it.held), expected);
    }
}

#[test]
fn s5_open_permits_nothing_on_any_level() {
    let fixture = Fixture::of(&run(3, &["a/x", "a/y"], vec![]));
    fixture.until(80_000);
    for host in 0..3 {
        fixture.call(host, "a/x", AttemptOutcome::Failed).enters(host, "a", started(1));
    }
    fixture.call(0, "a/y", AttemptOutcome::Good);
    assert!(breaks(&fixture, "S5"));
}

#[test]
fn s5_a_change_between_question_and_answer_excuses_the_answer() {
    let fixture = opened(3, vec![]);
    let path = fixture.path("a");
    let asked = fixture.world.ask(0, path);
    fixture.closes(0, "a").enters(0, "a", started(2));
    drop(fixture.world.grant(&asked, Some(&breaker_client::Standing::Allowed)));
    assert!(!breaks(&fixture, "S5"));
}

#[test]
fn s5_half_open_permits_what_was_claimed() {
    let fixture = opened(3, vec![]);
    fixture.until(12_000).half_opens(0, "a").probes(0, "a", 1).call(0, "a", AttemptOutcome::Good);
    assert_eq!(fixture.broken(), [""; 0]);
    fixture.call(0, "a", AttemptOutcome::Good);
    assert_eq!(fixture.broken(), ["S5"]);
}

#[test]
fn s6_probes_have_a_budget_for_the_minute() {
    let fixture = opened(3, vec![]);
    fixture.until(12_000);
    for probe in 0..187 {
        fixture.probes(0, "a", probe);
    }
    assert_eq!(fixture.broken(), [""; 0]);
    fixture.probes(1, "a", 187);
    assert_eq!(fixture.broken(), ["S6"]);
}

#[test]
fn s6_only_a_probe_that_did_not_fail_earns_extra_ones() {
    for (reported, earned) in [(Reported::Failed, 0), (Reported::Cancelled, 3)] {
        let (fixture, extra) = (opened(3, vec![]), Notice::Cluster(ClusterNotice::ExtraProbe { number: 1 }));
        fixture.until(12_000).half_opens(0, "a").probes(0, "a", 1).world.reported(0, fixture.path("a"), reported);
        assert_eq!((0..5).position(|_| breaks(fixture.notice(0, "a", &extra), "S6")), Some(earned));
    }
}

#[test]
fn s6_a_success_makes_the_pace_faster() {
    let fixture = opened(3, vec![]);
    let probed = Notice::Cluster(ClusterNotice::Probed { number: 1, probe: 0, good: true });
    fixture.until(12_000).notice(0, "a", &probed).until(22_000);
    for probe in 0..406 {
        fixture.probes(0, "a", probe);
    }
    assert!(!breaks(&fixture, "S6"));
    fixture.probes(0, "a", 406);
    assert!(breaks(&fixture, "S6"));
}

#[test]
fn s6_groups_that_cannot_hear_each_other_have_a_budget_each() {
    let fixture = opened(6, vec![fault(11, 100, partition(0..3, 3..6))]);
    fixture.until(11_000).fault(0, FaultEdge::Begins).until(12_000);
    for probe in 0..187 {
        fixture.probes(0, "a", probe).probes(3, "a", probe);
    }
    assert!(!breaks(&fixture, "S6"));
    fixture.probes(4, "a", 187);
    assert!(breaks(&fixture, "S6"));
}

#[test]
fn s8_a_number_is_entered_once_and_started_above_all_heard() {
    let fixture = opened(3, vec![]);
    fixture.closes(0, "a").enters(0, "a", adopted(1));
    assert_eq!(fixture.broken(), ["S8"]);

    let fixture = opened(3, vec![]);
    fixture.hears(0, 1, "a", 7).closes(0, "a").enters(0, "a", adopted(5));
    assert_eq!(fixture.broken(), [""; 0], "the others may be in a lower one than was heard of");
    fixture.closes(0, "a").enters(0, "a", started(7));
    assert_eq!(fixture.broken(), ["S8"]);
}

#[test]
fn s8_a_new_life_may_enter_what_the_former_one_left() {
    let fixture = opened(3, vec![]);
    fixture.lives(0, HostChange::Crashed).lives(0, HostChange::Started).enters(0, "a", adopted(1));
    assert_eq!(fixture.broken(), [""; 0]);
}

#[test]
fn s12_without_calls_no_number_rises() {
    for (after, expected) in [(72_000, false), (72_100, true)] {
        let fixture = opened(3, vec![]);
        fixture.until(10_000 + after).enters(0, "a", adopted(2));
        assert_eq!(breaks(&fixture, "S12"), expected, "after {after} ms");
    }
}

#[test]
fn s12_a_number_others_are_in_may_be_entered_late() {
    let fixture = opened(3, vec![]);
    fixture.closes(0, "a").enters(1, "a", adopted(2)).until(100_000).enters(0, "a", adopted(2));
    assert!(!breaks(&fixture, "S12"));
}

#[test]
fn s13_bounds_alerts_and_writes_and_forbids_idle_alerts() {
    // Alerts and values by the end of the first, the tenth and the eleventh second.
    for (fails, alerts, values, expected) in [
        (1, [600, 3_300, 3_600], [8, 44, 48], true),
        (1, [601, 601, 601], [0; 3], false),
        (1, [0, 601, 1_202], [0; 3], false),
        (1, [0; 3], [0, 20, 29], false),
        (1, [0; 3], [0, 40, 44], true),
        (0, [0; 3], [8, 44, 48], true),
        (0, [0, 0, 1], [0; 3], false),
    ] {
        let fixture = fixture(2, vec![]);
        for _ in 0..fails {
            fixture.call(0, "a", AttemptOutcome::Failed);
        }
        let spent = [1, 10, 11].into_iter().zip(alerts.into_iter().zip(values));
        let spent = spent.map(|(by, (alerts, values))| Spent { by: Duration::from_secs(by), alerts, values });
        let life = IncarnationFacts { spent: spent.collect(), ..IncarnationFacts::default() };
        let network = NetworkFacts { lives: vec![life], ..NetworkFacts::default() };
        let findings = fixture.world.finish(fixture.now(), &network);
        assert_eq!(findings.invariants.iter().all(|it| it.held), expected, "{alerts:?} sent, {values:?} written");
    }
}

#[test]
fn l9_lone_host_has_no_cluster_trips() {
    let step = Notice::Cluster(ClusterNotice::Left { number: 1, reason: Reason::ProbeFailed });
    let off = Run { mode: Mode::Local, ..run(5, &["a"], vec![]) };
    let mut one_caller = run(5, &["a"], vec![]);
    one_caller.scenario.callers[0].hosts = vec![3];
    let one_host = run(1, &["a"], vec![]);
    for run in [off, one_caller, one_host] {
        assert_eq!(Fixture::of(&run).notice(0, "a", &step).broken(), ["L9"]);
    }
    let mut two_callers = run(5, &["a"], vec![]);
    two_callers.scenario.callers[0].hosts = vec![3, 4];
    assert_eq!(Fixture::of(&two_callers).notice(0, "a", &step).broken(), [""; 0]);
}
