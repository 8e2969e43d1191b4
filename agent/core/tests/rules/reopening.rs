//! Rulings 8 to 10: how long Open lasts, how it ends, and what is left of what was seen before.

use std::time::Duration;

use breaker_core::breaker::Admission;
use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::policy::{Policy, Rate, Verdict};
use breaker_core::registry::{Answer, Settings};
use breaker_core::services::OpenEnds;
use breaker_core::time::MonoTime;

use crate::support::{Fixture, S, local_override, probed, settings, three_in_a_row};

fn in_time(policy: Policy) -> Fixture {
    Fixture::with(policy, Settings { open_ends: OpenEnds::InTime, ..settings() })
}

#[test]
fn at_exactly_its_end_and_not_a_nanosecond_before_a_probe_may_go() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.at_ms(250).calls(S, Failure, 3);
    fixture.now = MonoTime::from_nanos(1_249_999_999);
    assert_eq!(fixture.rejected(S).retry_after, Some(Duration::from_nanos(1)));
    assert!(!fixture.would_allow(S));
    fixture.now = MonoTime::from_nanos(1_250_000_000);
    assert!(fixture.would_allow(S));
    assert_eq!(fixture.state(S), StateKind::Open, "a query changes nothing");
    fixture.permit(S);
    assert_eq!(fixture.state(S), StateKind::HalfOpen);
}

#[test]
fn open_counts_from_the_transition_and_late_failures_do_not_extend_it() {
    let mut fixture = Fixture::new(three_in_a_row());
    let late: Vec<_> = (0..5).map(|_| fixture.permit(S)).collect();
    fixture.calls(S, Failure, 3);
    for (ms, permit) in (100..).step_by(100).zip(late) {
        assert!(fixture.at_ms(ms).report(permit, Failure).is_ok());
        fixture.report_unasked(S, Failure);
    }
    fixture.at_ms(999).rejected(S);
    fixture.at_ms(1_000).permit(S);
}

#[test]
fn timer_half_opens_a_service_called_in_the_last_ten_seconds() {
    let mut policy = three_in_a_row();
    policy.recovery_timeout = Duration::from_secs(20);
    policy.backoff.max = Duration::from_secs(20);
    for (asked_ms, state) in [(10_000, StateKind::Open), (10_001, StateKind::HalfOpen)] {
        let mut fixture = in_time(policy.clone());
        fixture.calls(S, Failure, 3).at_ms(asked_ms).rejected(S);
        assert_eq!(fixture.registry.deadline(), Some(MonoTime::from_millis(20_000)));
        assert_eq!(fixture.at_ms(20_000).advance().state(S), state, "asked at {asked_ms} ms");
        let forgotten = Some(MonoTime::from_millis(3_620_000));
        assert_eq!(fixture.registry.deadline() == forgotten, state == StateKind::Open, "nothing else is due");
        fixture.at_ms(21_000).permit(S);
    }
}

// Addresses come and go, and a breaker that nobody asks would stay open, and be kept, for good.
#[test]
fn breaker_unused_for_an_hour_closes() {
    let mut fixture = in_time(three_in_a_row());
    // It half-opens after a second, waits for a minute, and is open for a second more.
    fixture.calls(S, Failure, 3).at_ms(3_661_999).advance();
    assert_eq!(fixture.state(S), StateKind::Open);
    assert_eq!(fixture.at_ms(3_662_000).advance().state(S), StateKind::Closed);
    assert_eq!((fixture.changes().last().unwrap().reason.code(), fixture.registry.deadline()), ("unused", None));
}

// A call to an instance is a call to the service.
#[test]
fn timer_half_opens_a_service_called_only_through_its_instances() {
    let mut fixture = in_time(three_in_a_row());
    fixture.open("payments");
    fixture.at_ms(500).rejected("payments/a");
    assert_eq!(fixture.at_ms(1_000).advance().state("payments"), StateKind::HalfOpen);
}

#[test]
fn on_acquire_only_it_stays_open_until_somebody_asks() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.calls(S, Failure, 3).at_ms(5_000).advance();
    assert_eq!((fixture.state(S), fixture.registry.deadline()), (StateKind::Open, None));
}

#[test]
fn the_window_is_empty_after_a_close_a_force_close_and_a_reset() {
    for action in [Action::ForceClose(None), Action::Reset(None)] {
        let mut fixture = Fixture::new(three_in_a_row());
        fixture.calls(S, Failure, 2).operate(S, action.clone());
        assert_eq!(fixture.counts(S).total, 0, "also where it was Closed before");
        fixture.calls(S, Failure, 2);
        assert_eq!(fixture.state(S), StateKind::Closed, "the row began anew");
    }
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.calls(S, Failure, 3).at_ms(1_000).call(S, Success);
    assert_eq!((fixture.state(S), fixture.counts(S).total), (StateKind::Closed, 0));
}

#[test]
fn a_transition_to_the_state_it_is_in_tells_nobody_and_keeps_the_generation() {
    let mut fixture = Fixture::new(probed(Verdict::Permits(2)));
    let generation =
        |fixture: &Fixture| fixture.registry.services().view(S).map_or(0, |view| view.breaker.generation());
    type Act = fn(&mut Fixture) -> &mut Fixture;
    let acts: [Act; 6] = [
        |fixture| fixture.operate(S, Action::ForceClose(None)),
        |fixture| fixture.operate(S, Action::ForceOpen(local_override(None))),
        |fixture| fixture.operate(S, Action::Disable(local_override(None))),
        |fixture| fixture.operate(S, Action::MetricsOnly(local_override(None))),
        |fixture| fixture.open(S),
        |fixture| fixture.half_open(S),
    ];
    for act in acts {
        act(&mut fixture);
        let before = (fixture.notices.len(), generation(&fixture));
        act(&mut fixture);
        assert_eq!((fixture.notices.len(), generation(&fixture)), before);
    }
    assert_eq!((fixture.notices.len(), generation(&fixture)), (5, 5), "it was Closed already when it was force-closed");
}

#[test]
fn a_reset_forgets_the_backoff_and_a_force_close_does_not() {
    for (action, open_s) in [(Action::Reset(None), 1), (Action::ForceClose(None), 2)] {
        let mut policy = three_in_a_row();
        policy.backoff.multiplier_milli = 2_000;
        let mut fixture = Fixture::new(policy);
        fixture.calls(S, Failure, 3).operate(S, action).calls(S, Failure, 3);
        assert_eq!(fixture.rejected(S).retry_after, Some(Duration::from_secs(open_s)));
    }
}

#[test]
fn a_close_does_not_reset_the_backoff_but_healthy_intervals_take_it_back() {
    for (healthy_ms, open_s) in [(0, 2), (999, 2), (1_000, 1), (60_000, 1)] {
        let mut policy = three_in_a_row();
        policy.backoff.multiplier_milli = 2_000;
        let mut fixture = Fixture::new(policy);
        fixture.calls(S, Failure, 3).at_ms(1_000).call(S, Success);
        fixture.wait_ms(healthy_ms).calls(S, Failure, 3);
        assert_eq!(fixture.rejected(S).retry_after, Some(Duration::from_secs(open_s)), "after {healthy_ms} ms");
    }
}

#[test]
fn call_allowed_by_an_unenforced_refusal_is_marked_and_not_counted() {
    let mut policy = probed(Verdict::Successes(1));
    policy.enforce = Rate::percent(0);
    let mut fixture = Fixture::new(policy);
    fixture.calls(S, Failure, 3);
    assert_eq!(fixture.state(S), StateKind::Open);
    let before = fixture.counts(S);
    for outcome in [Success, Failure] {
        let Answer::Granted(granted) = fixture.ask(S) else { panic!("nothing is enforced") };
        assert_eq!(granted.how, Admission::WouldReject);
        assert!(fixture.report(granted.permit, outcome).is_ok());
    }
    assert_eq!((fixture.state(S), fixture.counts(S)), (StateKind::Open, before));
    fixture.at_ms(1_000);
    let probe = fixture.permit(S);
    let Answer::Granted(beside) = fixture.ask(S) else { panic!("nothing is enforced") };
    assert_eq!(beside.how, Admission::WouldReject);
    assert!(fixture.report(beside.permit, Failure).is_ok());
    assert_eq!(fixture.state(S), StateKind::HalfOpen, "only the probe decides");
    assert!(fixture.report(probe, Success).is_ok());
    assert_eq!(fixture.state(S), StateKind::Closed);
}
