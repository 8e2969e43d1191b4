//! Tests the liveness invariants (L), which must hold once the faults have stopped.

use super::*;

/// A service that dies at 10 s for 10 hosts, and so many calls of theirs that fail.
fn dying(failed: usize) -> Fixture {
    let fixture = fixture(10, vec![fault(10, 20, down()), fault(10, 20, FaultKind::Loss { share: 0.3 })]);
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    for call in 0..failed {
        fixture.call(call % 10, "a", AttemptOutcome::Failed);
    }
    fixture
}

fn protected(failed: usize) -> Vec<String> {
    let fixture = dying(failed);
    fixture.until(10_200);
    for host in 0..10 {
        fixture.enters(host, "a", started(1));
    }
    fixture.broken()
}

#[test]
fn l1_an_outage_costs_few_calls() {
    assert_eq!(protected(60), [""; 0]);
    assert_eq!(protected(61), ["L1"]);
}

#[test]
fn l1_outage_without_rejections_breaks_the_bound_on_failed_calls() {
    for (failed, expected) in [(60, false), (61, true)] {
        let fixture = dying(failed);
        fixture.until(20_000).fault(0, FaultEdge::Ends);
        assert_eq!(breaks(&fixture, "L1"), expected);
    }
}

#[test]
fn l1_calls_that_fail_after_a_short_outage_were_on_their_way() {
    let fixture = dying(60);
    let hanging: Vec<_> = (0..40).map(|call| fixture.hangs(call % 10, "a")).collect();
    fixture.until(10_600).fault(0, FaultEdge::Ends).until(11_000);
    hanging.into_iter().for_each(|fail| fail());
    assert!(!breaks(&fixture, "L1"));
}

#[test]
fn l1_judges_no_outage_that_something_else_clouds() {
    let clouds: [fn(&Fixture) -> &Fixture; 3] = [
        |fixture| fixture.fault(1, FaultEdge::Begins),
        |fixture| fixture.lives(9, HostChange::Crashed),
        |fixture| fixture.lives(9, HostChange::Paused),
    ];
    for cloud in clouds {
        let fixture = dying(100);
        cloud(&fixture).until(20_000).fault(0, FaultEdge::Ends);
        assert_eq!(fixture.broken(), [""; 0]);
    }
}

#[test]
fn l1_leaves_it_to_a_scenario_that_says_itself_how_many_may_fail() {
    let mut generous = run(10, &["a"], vec![fault(10, 20, down())]);
    generous.scenario.expect.insert("doomed_calls".to_owned(), 1_000.0);
    let fixture = Fixture::of(&generous);
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    for call in 0..100 {
        fixture.call(call % 10, "a", AttemptOutcome::Failed);
    }
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    assert_eq!(fixture.broken(), [""; 0]);
}

#[test]
fn l2_breakers_of_a_healthy_service_must_close() {
    let fixture = opened(10, vec![fault(10, 20, down())]);
    fixture.fault(0, FaultEdge::Begins).until(20_000).fault(0, FaultEdge::Ends).until(30_000);
    assert_eq!(fixture.broken(), [""; 0]);
    for host in 0..9 {
        fixture.closes(host, "a");
    }
    assert_eq!(fixture.until(40_000).broken(), ["L2"]);
}

#[test]
fn l2_nothing_is_asked_while_a_fault_is_in_force_or_nobody_calls() {
    let fixture = opened(10, vec![fault(10, 20, down())]);
    fixture.fault(0, FaultEdge::Begins).until(300_000);
    assert_eq!(fixture.broken(), [""; 0]);

    let mut seldom = run(10, &["a"], vec![]);
    seldom.scenario.callers[0].rate = 1.0 / 60.0;
    let fixture = Fixture::of(&seldom);
    fixture.until(10_000).call(0, "a", AttemptOutcome::Failed).changes(0, "a", StateKind::Open).until(300_000);
    assert!(!breaks(&fixture, "L2"));
}

#[test]
fn l2_repeated_trip_extends_the_bound_only_after_a_failure() {
    for (failed, expected) in [(1, false), (0, true)] {
        let fixture = opened(10, vec![]);
        for host in 1..10 {
            fixture.closes(host, "a");
        }
        for round in 1..10 {
            fixture.until(10_000 + round * 4_000);
            for _ in 0..failed {
                fixture.call(1, "a", AttemptOutcome::Failed);
            }
            fixture.changes(0, "a", StateKind::HalfOpen).changes(0, "a", StateKind::Open);
        }
        assert_eq!(breaks(&fixture, "L2"), expected);
    }
}

/// A cluster trip that follows another at once, without a failed call, is only an echo of the first.
#[test]
fn l2_to_close_and_open_again_is_not_to_close() {
    for (apart, expected) in [(0, true), (11_000, false)] {
        let fixture = opened(4, vec![]);
        for number in 2..8 {
            fixture.until(fixture.now().as_millis() as u64 + 3_000);
            for host in 0..4 {
                fixture.closes(host, "a");
            }
            fixture.until(fixture.now().as_millis() as u64 + apart);
            for host in 0..4 {
                fixture.enters(host, "a", adopted(number));
            }
        }
        assert_eq!(breaks(&fixture, "L2"), expected);
    }
}

/// All hosts HalfOpen from 12 s to 18 s without a probe, while so many calls come in each bin.
fn half_open(calls: usize) -> Vec<String> {
    let fixture = opened(10, vec![]);
    fixture.until(12_000);
    for host in 0..10 {
        fixture.half_opens(host, "a");
    }
    for bin in 121..=180 {
        fixture.until(bin * 100);
        for _ in 0..calls {
            fixture.asks(1, "a");
        }
    }
    fixture.broken()
}

#[test]
fn l3_where_calls_arrive_probes_go() {
    assert_eq!(half_open(1), ["L3"]);
    assert_eq!(half_open(0), [""; 0]);
}

#[test]
fn l5_after_a_heal_there_is_one_number() {
    let fixture = fixture(10, vec![fault(10, 20, partition(0..5, 5..10))]);
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    for host in 5..10 {
        fixture.call(host, "a", AttemptOutcome::Failed).enters(host, "a", started(if host < 8 { 1 } else { 2 }));
    }
    fixture.until(20_000).fault(0, FaultEdge::Ends).until(60_000);
    assert!(breaks(&fixture, "L5"), "{:?}", fixture.broken());
}

#[test]
fn l5_hosts_on_their_way_to_one_number_have_the_time_they_need() {
    let fixture = opened(10, vec![]);
    fixture.enters(0, "a", started(2)).until(14_000);
    for host in 1..10 {
        fixture.enters(host, "a", adopted(2));
    }
    assert_eq!(fixture.until(15_000).broken(), [""; 0]);
}

/// Restarts one of ten hosts while the others are in a cluster trip. The test decides what happens next.
fn restarted(then: impl Fn(&Fixture)) -> Vec<String> {
    let fixture = opened(10, vec![fault(5, 100, down())]);
    fixture
        .fault(0, FaultEdge::Begins)
        .lives(0, HostChange::Crashed)
        .until(11_000)
        .lives(0, HostChange::Started)
        .asks(0, "a");
    then(&fixture);
    fixture.until(16_300).broken()
}

#[test]
fn l6_restarted_host_must_adopt_the_majoritys_trip() {
    assert_eq!(restarted(|_| ()), ["L6"]);
    let adopts = |fixture: &Fixture| drop(fixture.until(14_000).enters(0, "a", adopted(1)).broken());
    assert_eq!(restarted(adopts), [""; 0]);
}

#[test]
fn l6_good_calls_and_the_others_leaving_excuse_it() {
    assert_eq!(restarted(|fixture| drop(fixture.call(0, "a", AttemptOutcome::Good).broken())), [""; 0]);
    let most_leave = |fixture: &Fixture| {
        for host in 1..6 {
            fixture.closes(host, "a");
        }
    };
    assert_eq!(restarted(most_leave), [""; 0]);
}

/// Pauses one of ten hosts for 30 s, while the others move on to another cluster trip. The argument says when the
/// host follows them, if it does.
fn stopped(follows_at: Option<u64>) -> Vec<String> {
    let fixture = opened(10, vec![fault(5, 100, down())]);
    fixture.fault(0, FaultEdge::Begins).lives(0, HostChange::Paused).until(40_000);
    for host in 1..10 {
        fixture.enters(host, "a", adopted(2));
    }
    fixture.lives(0, HostChange::Resumed);
    if let Some(at) = follows_at {
        fixture.until(at).enters(0, "a", adopted(2));
    }
    fixture.until(45_300).broken()
}

#[test]
fn l7_resumed_host_must_adopt_the_majoritys_trip() {
    assert_eq!(stopped(Some(43_500)), [""; 0]);
    assert_eq!(stopped(None), ["L7"]);
}

/// One of twenty is sick from 20 s on; when it is told, if ever.
fn outlier(updated_at: Option<u64>) -> Vec<String> {
    let fixture = fixture(20, vec![fault(20, 60, FaultKind::SickHost { hosts: vec![3], fails: 1.0 })]);
    fixture.until(20_000).fault(0, FaultEdge::Begins);
    if let Some(at) = updated_at {
        fixture.until(at).say(3, HostNotice::Outlier(true));
    }
    fixture.until(40_000).broken()
}

#[test]
fn l8_a_sick_host_is_told_within_ten_seconds() {
    assert_eq!(outlier(Some(30_000)), [""; 0]);
    assert_eq!(outlier(Some(30_700)), ["L8"]);
    assert_eq!(outlier(None), ["L8"]);
}

#[test]
fn l8_a_cured_host_closes() {
    for (closes_at, expected) in [(42_000, &[] as &[&str]), (100_000, &["L8"])] {
        let fixture = fixture(20, vec![fault(20, 40, FaultKind::SickHost { hosts: vec![3], fails: 1.0 })]);
        fixture.until(20_000).fault(0, FaultEdge::Begins).until(21_000).say(3, HostNotice::Outlier(true));
        fixture.changes(3, "a", StateKind::Open).until(40_000).fault(0, FaultEdge::Ends);
        fixture.until(closes_at).changes(3, "a", StateKind::HalfOpen).changes(3, "a", StateKind::Closed);
        assert_eq!(fixture.broken(), expected);
    }
}

#[test]
fn l8_expects_nothing_of_a_host_that_calls_little() {
    let mut run = run(20, &["a", "b", "c"], vec![fault(20, 60, FaultKind::SickHost { hosts: vec![3], fails: 1.0 })]);
    run.scenario.callers[0] = Callers { rate: 4.9, ..run.scenario.callers[0].clone() };
    let fixture = Fixture::of(&run);
    fixture.until(20_000).fault(0, FaultEdge::Begins).until(40_000);
    assert_eq!(fixture.broken(), [""; 0]);
}
