//! Rejected calls earn early probes, unless the policy fixes the wait.

use breaker_core::breaker::state::StateKind::{Closed, HalfOpen, Open};
use breaker_core::outcome::Outcome::{self, Failure, Success};
use breaker_core::policy::{Policy, RampPlan, Recovery};

use crate::support::{Fixture, S};

fn tripped(recovery: Recovery) -> Fixture {
    let mut fixture = Fixture::new(Policy { recovery, ramp: RampPlan::Off, ..Policy::default() });
    fixture.calls(S, Failure, 10);
    fixture
}

/// Asks for calls at an even pace, and returns how many were allowed.
fn allowed(fixture: &mut Fixture, outcome: Outcome, calls: u64, gap_ms: u64) -> usize {
    (0..calls).filter(|_| fixture.wait_ms(gap_ms).advance().call(S, outcome)).count()
}

#[test]
fn ten_calls_are_rejected_and_the_next_is_a_probe() {
    let mut fixture = tripped(Recovery::Adaptive);
    assert_eq!(allowed(&mut fixture, Success, 10, 100), 0);
    assert_eq!(allowed(&mut fixture, Success, 3, 100), 3);
    assert_eq!(fixture.path_of_states(), [(Closed, Open), (Open, HalfOpen), (HalfOpen, Closed)]);
    assert_eq!(fixture.changes()[1].reason.code(), "probing_early");
}

#[test]
fn a_burst_of_rejections_does_not_skip_the_pause() {
    let mut fixture = tripped(Recovery::Adaptive);
    assert_eq!(allowed(&mut fixture, Success, 1_000, 0), 0);
    assert!(!fixture.wait_ms(49).call(S, Success));
    assert!(fixture.wait_ms(51).call(S, Success));
}

#[test]
fn early_probes_of_a_dead_service_are_bounded_and_cause_no_transitions() {
    for (calls, gap_ms, probes) in [(30_000, 10, 600..=900), (300, 1_000, 27..=27)] {
        let mut fixture = tripped(Recovery::Adaptive);
        let sent = allowed(&mut fixture, Failure, calls, gap_ms);
        assert!(probes.contains(&sent), "{sent} of {calls}");
        assert_eq!(fixture.path_of_states(), [(Closed, Open), (Open, HalfOpen)]);
        assert!(allowed(&mut fixture, Success, 200, gap_ms) >= 100);
        assert_eq!(fixture.state(S), Closed);
    }
}

#[test]
fn once_the_calls_are_few_again_a_failed_probe_reopens() {
    let mut fixture = tripped(Recovery::Adaptive);
    assert_eq!(allowed(&mut fixture, Failure, 11, 100), 1);
    assert!(!fixture.wait_ms(10_000).call(S, Failure));
    assert!(fixture.wait_ms(20_000).call(S, Failure));
    assert_eq!(fixture.state(S), Open);
}

#[test]
fn a_fixed_wait_and_an_operators_wait_are_kept() {
    assert_eq!(allowed(&mut tripped(Recovery::Fixed), Success, 1_400, 10), 0);
    assert_eq!(allowed(Fixture::new(Policy::default()).open(S), Success, 1_400, 10), 0);
}

#[test]
fn calls_that_the_page_rejected_earn_a_probe() {
    let mut fixture = tripped(Recovery::Adaptive);
    fixture.wait_ms(100).context(|registry, context| registry.used(context, S, 0, 11)).unwrap();
    assert!(fixture.would_allow(S));
}

#[test]
fn a_script_that_fails_ten_times_and_succeeds_later_needs_no_ramp() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.calls(S, Failure, 10).wait_ms(30_000).calls(S, Success, 3);
    assert_eq!(fixture.state(S), Closed);
}

#[test]
fn failed_probes_take_a_third_of_a_slow_callers_calls() {
    for gap_ms in [300, 500, 1_000] {
        let mut fixture = Fixture::new(Policy::default());
        allowed(&mut fixture, Success, 30, gap_ms);
        while fixture.state(S) == Closed {
            allowed(&mut fixture, Failure, 1, gap_ms);
        }
        allowed(&mut fixture, Failure, 5_000 / gap_ms + 1, gap_ms);
        let probes = allowed(&mut fixture, Failure, 60, gap_ms);
        assert!((19..=20).contains(&probes), "{probes} probes with a call every {gap_ms} ms");
        assert!(allowed(&mut fixture, Success, 10, gap_ms) >= 6);
    }
}

crate::needs_rule!(probe_spacing, failed_probes_take_a_third_of_a_slow_callers_calls);
