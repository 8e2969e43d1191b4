//! Several users of one host: each is judged by their own calls.

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::services::users::Caller;

use crate::support::{Fixture, S, three_in_a_row};

const ANN: Caller = Caller::User(1);
const BOB: Caller = Caller::User(2);
const CLEO: Caller = Caller::User(3);

fn fixture() -> Fixture {
    Fixture::new(three_in_a_row())
}

impl Fixture {
    fn called_by(&mut self, caller: Caller) -> &mut Self {
        self.caller = caller;
        self
    }
}

#[test]
fn failures_of_one_user_reject_only_that_users_calls() {
    for bob_called_before in [false, true] {
        let mut fixture = fixture();
        if bob_called_before {
            fixture.called_by(BOB).calls(S, Success, 1);
        }
        for _ in 0..3 {
            fixture.called_by(ANN).report_unasked(S, Failure);
        }
        assert_eq!(fixture.state(S), StateKind::Open);
        fixture.rejected(S);
        for _ in 0..20 {
            assert!(fixture.called_by(BOB).would_allow(S));
            assert!(fixture.call(S, Success), "called before: {bob_called_before}");
        }
        fixture.called_by(ANN).rejected(S);
    }
}

#[test]
fn further_user_is_rejected_after_two_failures() {
    let mut fixture = fixture();
    fixture.called_by(BOB).calls(S, Success, 5);
    fixture.called_by(ANN).calls(S, Failure, 3);
    fixture.called_by(BOB).calls(S, Failure, 2);
    fixture.rejected(S);
    // Two users have failed by now, but a third is still judged separately.
    fixture.called_by(CLEO).calls(S, Failure, 2);
    fixture.rejected(S);
}

#[test]
fn failures_of_several_add_up() {
    let mut fixture = fixture();
    fixture.called_by(ANN).calls(S, Failure, 2);
    fixture.called_by(BOB).calls(S, Failure, 1);
    assert_eq!(fixture.state(S), StateKind::Open);
    fixture.called_by(ANN).rejected(S);
    fixture.called_by(BOB).calls(S, Failure, 1);
    fixture.rejected(S);
}

#[test]
fn good_calls_of_another_keep_nobody_calling_what_fails_for_him() {
    let mut fixture = fixture();
    for _ in 0..3 {
        fixture.called_by(ANN).report_unasked(S, Success);
        fixture.called_by(BOB).calls(S, Failure, 1);
    }
    fixture.rejected(S);
    assert!(fixture.called_by(ANN).call(S, Success));
}

#[test]
fn failed_probe_rejects_only_that_users_calls() {
    let mut fixture = fixture();
    fixture.called_by(BOB).calls(S, Success, 1);
    fixture.called_by(ANN).calls(S, Failure, 3);
    fixture.called_by(BOB).calls(S, Failure, 2);
    fixture.rejected(S);
    fixture.wait_ms(1_000).called_by(ANN).calls(S, Failure, 1);
    assert_eq!(fixture.state(S), StateKind::Open);
    fixture.rejected(S);
    assert!(fixture.called_by(BOB).call(S, Success));
    assert!(fixture.call(S, Success));
}

#[test]
fn a_service_that_nobody_probes_closes_by_the_good_calls_of_others() {
    let mut fixture = fixture();
    fixture.called_by(ANN).calls(S, Failure, 3);
    fixture.called_by(BOB).calls(S, Success, 1);
    for _ in 0..12 {
        fixture.wait_ms(1_000).calls(S, Success, 1);
    }
    assert_eq!(fixture.state(S), StateKind::Closed);
    assert!(fixture.called_by(ANN).call(S, Success));
}

#[test]
fn a_probe_counts_for_whom_it_was_granted_to_whoever_reports_it() {
    for outcome in [Success, Failure] {
        let mut fixture = fixture();
        fixture.called_by(BOB).calls(S, Success, 1);
        fixture.called_by(ANN).calls(S, Failure, 3);
        let probe = fixture.wait_ms(1_000).detached(S);
        assert_eq!(fixture.state(S), StateKind::HalfOpen);
        fixture.called_by(BOB).report(probe, outcome).expect("it is out");
        let after = if outcome == Success { StateKind::Closed } else { StateKind::Open };
        assert_eq!(fixture.state(S), after);
        assert!(fixture.would_allow(S), "{outcome:?} says nothing of who reported it");
    }
}

#[test]
fn a_single_user_is_rejected_as_usual() {
    let mut fixture = fixture();
    fixture.called_by(ANN).calls(S, Failure, 3);
    fixture.rejected(S);
    fixture.wait_ms(1_000).calls(S, Failure, 1);
    fixture.rejected(S);
    fixture.wait_ms(1_000).calls(S, Success, 1);
    assert_eq!(fixture.state(S), StateKind::Closed);
}
