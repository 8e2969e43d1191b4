//! Ruling 6, what it means that a caller gives up: laws of healthy services first, then the service that answers nobody.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome::{Abandoned, Failure, Success};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Verdict};
use breaker_core::registry::ReportFate;
use proptest::prelude::*;

use crate::support::{CLIENT, Fixture, S, probed};

fn took(outcome: Outcome, ms: u64) -> Call {
    Call { duration: Some(Duration::from_millis(ms)), ..Call::of(outcome) }
}

fn answered(policy: Policy, ms: u64) -> Fixture {
    let mut fixture = Fixture::new(policy);
    for _ in 0..20 {
        fixture.call_of(S, &took(Success, ms));
    }
    fixture
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Each call is made twice, and whichever answers later is dropped then.
    #[test]
    fn hedged_calls_of_a_healthy_service_open_nothing(calls in prop::collection::vec((20_u64..200, 20_u64..200), 1..200)) {
        let mut fixture = Fixture::new(Policy::default());
        for (one, other) in calls {
            let first = one.min(other);
            // The loser is reported first: the worst order for a failure streak.
            fixture.call_of(S, &took(Abandoned, first));
            fixture.call_of(S, &took(Success, first));
            fixture.wait_ms(10);
            prop_assert_eq!(fixture.state(S), StateKind::Closed);
        }
    }

    #[test]
    fn users_who_leave_early_open_nothing(waits in prop::collection::vec(0_u64..200, 1..300)) {
        let mut fixture = answered(Policy::default(), 100);
        for ms in waits {
            fixture.call_of(S, &took(Abandoned, ms));
        }
        prop_assert_eq!((fixture.state(S), fixture.counts(S).failed), (StateKind::Closed, 0));
    }
}

/// As in a search that each keystroke cancels: about one call in ten is answered, with long gaps by chance.
#[test]
fn callers_who_usually_leave_just_before_the_answer_open_nothing() {
    let mut fixture = answered(Policy::default(), 200);
    for gap in [9; 20].into_iter().chain([17, 0, 3, 65, 32, 2, 0, 1, 100, 11]) {
        for _ in 0..gap {
            fixture.wait_ms(100).call_of(S, &took(Abandoned, 250));
        }
        fixture.wait_ms(100).call_of(S, &took(Success, 200));
    }
    assert_eq!((fixture.changes().len(), fixture.counts(S).timeouts), (0, 0));
}

crate::needs_rule!(impatience, callers_who_usually_leave_just_before_the_answer_open_nothing);

#[test]
fn a_service_that_answers_nobody_opens_by_those_who_gave_up() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.calls(S, Abandoned, 30);
    assert_eq!(fixture.state(S), StateKind::Closed, "they left at once");
    let mut rejected = 0;
    for _ in 0..30 {
        rejected += u32::from(!fixture.wait_ms(500).call_of(S, &took(Abandoned, 500)));
    }
    assert_eq!((fixture.state(S), rejected), (StateKind::HalfOpen, 19), "one call is an early probe");
}

#[test]
fn one_that_hangs_after_good_days_opens_by_those_who_gave_up() {
    let mut fixture = answered(Policy::default(), 10);
    for _ in 0..10 {
        fixture.wait_ms(500).call_of(S, &took(Abandoned, 500));
    }
    assert_eq!((fixture.state(S), fixture.counts(S).timeouts), (StateKind::Open, 10));
}

#[test]
fn a_hang_opens_although_callers_wait_only_a_little_longer_than_usual() {
    for (latency, timer, pause) in [(290, 400, 150), (750, 760, 1_000), (40, 50, 2)] {
        let mut fixture = answered(Policy::default(), latency);
        // An earlier hang does not delay the trip for a later one.
        for _ in 0..2 {
            let mut calls = 0;
            while fixture.state(S) == StateKind::Closed {
                assert!(calls < 31 + (2_000 + timer) / pause, "{calls} calls with a timer of {timer} ms");
                calls += u64::from(fixture.wait_ms(pause).call_of(S, &took(Abandoned, timer)));
            }
            for _ in 0..300 {
                fixture.wait_ms(200).call_of(S, &took(Success, latency));
            }
            assert_eq!(fixture.state(S), StateKind::Closed);
        }
    }
}

crate::needs_rule!(abandoned_silence, a_hang_opens_although_callers_wait_only_a_little_longer_than_usual);

#[test]
fn without_a_duration_a_call_was_out_since_its_permit_was_given() {
    for (latency, ms, timeouts) in [(10, 449, 0), (10, 450, 1), (200, 599, 0), (200, 600, 1)] {
        let mut fixture = answered(Policy::default(), latency);
        let permit = fixture.permit(S);
        assert_eq!(fixture.wait_ms(ms).report(permit, Abandoned), Ok(ReportFate::Counted));
        assert_eq!(fixture.counts(S).timeouts, timeouts, "after {ms} ms");
    }
}

/// A worker that was killed says nothing, but its connection ends.
#[test]
fn disconnect_during_a_long_call_counts_as_a_timeout() {
    let mut fixture = answered(Policy::default(), 10);
    fixture.permit(S);
    fixture.wait_ms(1_000).permit(S);
    fixture.lose(CLIENT);
    assert_eq!((fixture.counts(S).timeouts, fixture.counts(S).total), (1, 21), "the second had only begun");
}

#[test]
fn probe_abandoned_late_fails_and_one_abandoned_early_frees_its_slot() {
    for verdict in [Verdict::Successes(1), Verdict::Permits(1)] {
        let mut fixture = answered(probed(verdict), 10);
        fixture.open(S).half_open(S);
        fixture.call_of(S, &took(Abandoned, 5));
        assert_eq!((fixture.state(S), fixture.counts(S).total), (StateKind::HalfOpen, 0));
        fixture.call_of(S, &took(Abandoned, 500));
        assert_eq!(fixture.state(S), StateKind::Open);
    }
}

#[test]
fn giving_up_ends_no_row_of_failures() {
    let mut fixture = answered(Policy { degraded_mode: false, ..Policy::default() }, 10);
    for _ in 0..9 {
        fixture.call(S, Failure);
        fixture.call_of(S, &took(Abandoned, 5));
    }
    fixture.call(S, Failure);
    assert_eq!(fixture.state(S), StateKind::Open);
}

#[test]
fn long_polls_to_many_instances_that_are_closed_together_open_nothing() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.wait_ms(3_000).calls("payments/0", Success, 10);
    for poll in 0..50 {
        fixture.call_of(&format!("payments/{}", poll % 10), &took(Abandoned, 3_000));
    }
    assert_eq!(fixture.changes().len(), 0);
}
