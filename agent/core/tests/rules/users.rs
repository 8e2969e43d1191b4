//! Several users of one host: each is judged by their own calls.

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::services::users::Caller;

use crate::support::{S, Stand, three_in_a_row};

const ANN: Caller = Caller::User(1);
const BOB: Caller = Caller::User(2);
const CLEO: Caller = Caller::User(3);

fn stand() -> Stand {
    Stand::new(three_in_a_row())
}

impl Stand {
    fn called_by(&mut self, caller: Caller) -> &mut Self {
        self.caller = caller;
        self
    }
}

#[test]
fn failures_of_one_user_refuse_the_service_to_him_and_not_to_others() {
    for bob_called_before in [false, true] {
        let mut stand = stand();
        if bob_called_before {
            stand.called_by(BOB).calls(S, Success, 1);
        }
        for _ in 0..3 {
            stand.called_by(ANN).report_unasked(S, Failure);
        }
        assert_eq!(stand.state(S), StateKind::Open);
        stand.refused(S);
        for _ in 0..20 {
            assert!(stand.called_by(BOB).would_allow(S));
            assert!(stand.call(S, Success), "called before: {bob_called_before}");
        }
        stand.called_by(ANN).refused(S);
    }
}

#[test]
fn who_finds_the_service_failing_too_is_refused_after_two_calls() {
    let mut stand = stand();
    stand.called_by(BOB).calls(S, Success, 5);
    stand.called_by(ANN).calls(S, Failure, 3);
    stand.called_by(BOB).calls(S, Failure, 2);
    stand.refused(S);
    // Two users have failed by now, but a third is still judged separately.
    stand.called_by(CLEO).calls(S, Failure, 2);
    stand.refused(S);
}

#[test]
fn failures_of_several_add_up() {
    let mut stand = stand();
    stand.called_by(ANN).calls(S, Failure, 2);
    stand.called_by(BOB).calls(S, Failure, 1);
    assert_eq!(stand.state(S), StateKind::Open);
    stand.called_by(ANN).refused(S);
    stand.called_by(BOB).calls(S, Failure, 1);
    stand.refused(S);
}

#[test]
fn good_calls_of_another_keep_nobody_calling_what_fails_for_him() {
    let mut stand = stand();
    for _ in 0..3 {
        stand.called_by(ANN).report_unasked(S, Success);
        stand.called_by(BOB).calls(S, Failure, 1);
    }
    stand.refused(S);
    assert!(stand.called_by(ANN).call(S, Success));
}

#[test]
fn who_fails_a_probe_keeps_the_service_from_himself_alone() {
    let mut stand = stand();
    stand.called_by(BOB).calls(S, Success, 1);
    stand.called_by(ANN).calls(S, Failure, 3);
    stand.called_by(BOB).calls(S, Failure, 2);
    stand.refused(S);
    stand.wait_ms(1_000).called_by(ANN).calls(S, Failure, 1);
    assert_eq!(stand.state(S), StateKind::Open);
    stand.refused(S);
    assert!(stand.called_by(BOB).call(S, Success));
    assert!(stand.call(S, Success));
}

#[test]
fn a_service_that_nobody_probes_closes_by_the_good_calls_of_others() {
    let mut stand = stand();
    stand.called_by(ANN).calls(S, Failure, 3);
    stand.called_by(BOB).calls(S, Success, 1);
    for _ in 0..12 {
        stand.wait_ms(1_000).calls(S, Success, 1);
    }
    assert_eq!(stand.state(S), StateKind::Closed);
    assert!(stand.called_by(ANN).call(S, Success));
}

#[test]
fn a_probe_counts_for_whom_it_was_granted_to_whoever_reports_it() {
    for outcome in [Success, Failure] {
        let mut stand = stand();
        stand.called_by(BOB).calls(S, Success, 1);
        stand.called_by(ANN).calls(S, Failure, 3);
        let probe = stand.wait_ms(1_000).detached(S);
        assert_eq!(stand.state(S), StateKind::HalfOpen);
        stand.called_by(BOB).report(probe, outcome).expect("it is out");
        let after = if outcome == Success { StateKind::Closed } else { StateKind::Open };
        assert_eq!(stand.state(S), after);
        assert!(stand.would_allow(S), "{outcome:?} says nothing of who reported it");
    }
}

#[test]
fn one_user_alone_is_refused_as_ever() {
    let mut stand = stand();
    stand.called_by(ANN).calls(S, Failure, 3);
    stand.refused(S);
    stand.wait_ms(1_000).calls(S, Failure, 1);
    stand.refused(S);
    stand.wait_ms(1_000).calls(S, Success, 1);
    assert_eq!(stand.state(S), StateKind::Closed);
}
