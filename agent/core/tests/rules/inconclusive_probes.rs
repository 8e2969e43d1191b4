//! Probes without a verdict make room for more calls.

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome;
use breaker_core::registry::Answer;
use breaker_core::services::PermitPurpose;
use breaker_core::services::permits::PermitId;

use crate::support::{S, Stand, three_in_a_row};

fn half_open() -> Stand {
    let mut stand = Stand::new(three_in_a_row());
    stand.half_open(S);
    stand
}

fn take_all(stand: &mut Stand) -> Vec<PermitId> {
    std::iter::from_fn(|| if let Answer::Granted(granted) = stand.ask(S) { Some(granted.permit) } else { None })
        .collect()
}

/// Takes all permits, cancels them after `ms`, and returns their number.
fn cancel_all(stand: &mut Stand, ms: u64) -> usize {
    let permits = take_all(stand);
    stand.wait_ms(ms);
    permits.iter().for_each(|permit| assert!(stand.report(*permit, Outcome::Cancelled).is_ok()));
    permits.len()
}

#[test]
fn the_limit_triples_until_a_probe_fails() {
    let mut stand = half_open();
    assert_eq!([1; 5].map(|ms| cancel_all(&mut stand, ms)), [1, 1, 3, 9, 27]);
    stand.call(S, Outcome::Failure);
    assert_eq!(cancel_all(stand.wait_ms(1_000), 1), 1);
}

#[test]
fn late_cancellations_make_no_room() {
    let mut stand = half_open();
    assert_eq!([2_001; 4].map(|ms| cancel_all(&mut stand, ms)), [1; 4]);
}

#[test]
fn an_earlier_probe_defers_the_growth_and_suspends_it_when_overdue() {
    let mut stand = half_open();
    assert_eq!([1; 2].map(|ms| cancel_all(&mut stand, ms)), [1, 1]);
    stand.permit(S);
    assert_eq!([1, 1, 100, 1].map(|ms| cancel_all(&mut stand, ms)), [2, 2, 2, 0]);
}

#[test]
fn max_wait_does_not_reopen_after_a_cancelled_probe() {
    let mut stand = half_open();
    cancel_all(&mut stand, 1);
    assert_eq!(stand.wait_ms(60_000).advance().state(S), StateKind::HalfOpen);
}

#[test]
fn all_calls_ask_once_a_client_has_rejected_calls_while_a_probe_was_due() {
    let mut stand = half_open();
    let slot = stand.context(|registry, context| registry.locate(context, S)).unwrap().unwrap().slot;
    let purpose = |stand: &Stand| stand.registry.services().outlook(stand.now, slot).unwrap().purpose;
    assert_eq!(purpose(&stand), PermitPurpose::Probe);
    stand.effects.decided.clear();
    stand.context(|registry, context| registry.used(context, S, 0, 4)).unwrap();
    assert_eq!((purpose(&stand), stand.effects.decided), (PermitPurpose::Limit, vec![slot]));
}

#[test]
fn an_opaque_failure_counts_once_no_rejection_can_explain_it() {
    let mut stand = Stand::new(three_in_a_row());
    stand.calls(S, Outcome::Timeout, 3);
    for expected in [3, 1] {
        stand.wait_ms(1_000);
        assert_eq!((0..10).take_while(|_| stand.call(S, Outcome::Failure)).count(), expected);
    }
}
