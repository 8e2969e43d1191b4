//! Probes without a verdict make room for more calls.

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome;
use breaker_core::registry::Answer;
use breaker_core::services::PermitPurpose;
use breaker_core::services::permits::PermitId;

use crate::support::{Fixture, S, three_in_a_row};

fn half_open() -> Fixture {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.half_open(S);
    fixture
}

fn take_all(fixture: &mut Fixture) -> Vec<PermitId> {
    std::iter::from_fn(|| if let Answer::Granted(granted) = fixture.ask(S) { Some(granted.permit) } else { None })
        .collect()
}

/// Takes all permits, cancels them after `ms`, and returns their number.
fn cancel_all(fixture: &mut Fixture, ms: u64) -> usize {
    let permits = take_all(fixture);
    fixture.wait_ms(ms);
    permits.iter().for_each(|permit| assert!(fixture.report(*permit, Outcome::Cancelled).is_ok()));
    permits.len()
}

#[test]
fn the_limit_triples_until_a_probe_fails() {
    let mut fixture = half_open();
    assert_eq!([1; 5].map(|ms| cancel_all(&mut fixture, ms)), [1, 1, 3, 9, 27]);
    fixture.call(S, Outcome::Failure);
    assert_eq!(cancel_all(fixture.wait_ms(1_000), 1), 1);
}

#[test]
fn late_cancellations_make_no_room() {
    let mut fixture = half_open();
    assert_eq!([2_001; 4].map(|ms| cancel_all(&mut fixture, ms)), [1; 4]);
}

#[test]
fn an_earlier_probe_defers_the_growth_and_suspends_it_when_overdue() {
    let mut fixture = half_open();
    assert_eq!([1; 2].map(|ms| cancel_all(&mut fixture, ms)), [1, 1]);
    fixture.permit(S);
    assert_eq!([1, 1, 100, 1].map(|ms| cancel_all(&mut fixture, ms)), [2, 2, 2, 0]);
}

#[test]
fn max_wait_does_not_reopen_after_a_cancelled_probe() {
    let mut fixture = half_open();
    cancel_all(&mut fixture, 1);
    assert_eq!(fixture.wait_ms(60_000).advance().state(S), StateKind::HalfOpen);
}

#[test]
fn all_calls_ask_once_a_client_has_rejected_calls_while_a_probe_was_due() {
    let mut fixture = half_open();
    let slot = fixture.context(|registry, context| registry.locate(context, S)).unwrap().unwrap().slot;
    let purpose = |fixture: &Fixture| fixture.registry.services().outlook(fixture.now, slot).unwrap().purpose;
    assert_eq!(purpose(&fixture), PermitPurpose::Probe);
    fixture.effects.decided.clear();
    fixture.context(|registry, context| registry.used(context, S, 0, 4)).unwrap();
    assert_eq!((purpose(&fixture), fixture.effects.decided), (PermitPurpose::Limit, vec![slot]));
}

#[test]
fn an_opaque_failure_counts_once_no_rejection_can_explain_it() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.calls(S, Outcome::Timeout, 3);
    for expected in [3, 1] {
        fixture.wait_ms(1_000);
        assert_eq!((0..10).take_while(|_| fixture.call(S, Outcome::Failure)).count(), expected);
    }
}
