//! F8 to F10, F20 and F23: Open lasts for ever, ends too early, or grows without a bound; recovery forgets to forget.

use std::time::Duration;

use breaker_core::breaker::state::{Action, State, StateKind};
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::policy::{BackoffPlan, Jitter, Policy, Verdict};
use breaker_core::registry::{Answer, Settings};
use breaker_core::services::OpenEnds;
use breaker_core::time::MonoTime;

use crate::support::{Fixture, S, probed, settings, three_in_a_row};

fn doubling(max_s: u64) -> Policy {
    let mut policy = three_in_a_row();
    policy.backoff = BackoffPlan { multiplier_milli: 2_000, max: Duration::from_secs(max_s), jitter: Jitter::None };
    policy
}

fn open_until(fixture: &Fixture) -> Option<MonoTime> {
    match fixture.registry.services().view(S)?.breaker.state() {
        State::Open { until } => Some(*until),
        _ => None,
    }
}

/// Fails the probe that may go now, and returns for how long it is Open then.
fn reopen(fixture: &mut Fixture) -> u128 {
    assert!(fixture.call(S, Failure));
    let until = open_until(fixture).expect("a failed probe reopens");
    let wait = until.since(fixture.now);
    fixture.now = until;
    wait.as_millis()
}

// The state and the time of the trip were two variables, and a race left the breaker open for ever: Hystrix#1633 and
// #1723.
#[test]
fn f08_open_always_ends_with_a_probe_whatever_its_cause() {
    let mut policy = probed(Verdict::Successes(2));
    policy.backoff.jitter = Jitter::Equal;
    let mut fixture = Fixture::new(policy);
    fixture.calls(S, Failure, 3);
    for round in 0..200 {
        let until = open_until(&fixture).expect("it is Open");
        assert!(until > fixture.now && until.since(fixture.now) <= Duration::from_secs(4));
        fixture.now = until;
        let permit = fixture.detached(S);
        match round % 4 {
            0 => assert!(fixture.report(permit, Failure).is_ok()),
            1 => drop(fixture.wait_ms(30_000).advance()),
            2 => drop(fixture.open(S)),
            _ => drop(fixture.operate(S, Action::ForceClose(None)).calls(S, Failure, 3)),
        }
    }
}

// Two threads at the deadline made illegal transitions, or one called itself until the stack was full: resilience4j#562,
// #674, #2038. Here a breaker is a value that one owner changes; so the same moment is asked for many times.
#[test]
fn f09_many_asks_at_the_very_deadline_make_one_transition() {
    let mut fixture = Fixture::new(probed(Verdict::Permits(5)));
    fixture.calls(S, Failure, 3);
    let generation = |fixture: &Fixture| fixture.registry.services().view(S).expect("tracked").breaker.generation();
    let before = generation(&fixture);
    fixture.at_ms(1_000);
    let granted = (0..1_000).filter(|_| matches!(fixture.ask(S), Answer::Granted(_))).count();
    assert_eq!((granted, generation(&fixture)), (5, before + 1));
    let expected = [(StateKind::Closed, StateKind::Open), (StateKind::Open, StateKind::HalfOpen)];
    assert_eq!(fixture.path_of_states(), expected);
}

// A timer set by an earlier Open fired in a later one: resilience4j's reset() (source), opossum#383.
#[test]
fn f10_a_reset_and_a_new_trip_wait_for_the_new_time_only() {
    let settings = Settings { open_ends: OpenEnds::InTime, ..settings() };
    let mut fixture = Fixture::with(three_in_a_row(), settings);
    fixture.calls(S, Failure, 3).at_ms(900).operate(S, Action::Reset(None)).calls(S, Failure, 3);
    assert_eq!(fixture.registry.deadline(), Some(MonoTime::from_millis(1_900)));
    assert_eq!(fixture.at_ms(1_899).advance().state(S), StateKind::Open);
    assert_eq!(fixture.at_ms(1_900).advance().state(S), StateKind::HalfOpen);
}

// The counter was past the threshold when the host came back, and was never seen to reach it again: envoy#18950; after
// the first ejection it took 5 to 6 errors instead of 3: envoy#40697, istio#57343.
#[test]
fn f20_after_every_recovery_it_trips_again_after_exactly_the_threshold() {
    let mut fixture = Fixture::new(three_in_a_row());
    for _ in 0..5 {
        let late: Vec<_> = (0..4).map(|_| fixture.permit(S)).collect();
        fixture.calls(S, Failure, 2);
        assert_eq!(fixture.state(S), StateKind::Closed);
        fixture.call(S, Failure);
        assert_eq!(fixture.state(S), StateKind::Open);
        for permit in late {
            assert!(fixture.report(permit, Failure).is_ok(), "failures beyond the threshold");
        }
        fixture.wait_ms(1_000).call(S, Success);
        assert_eq!(fixture.state(S), StateKind::Closed);
        assert_eq!(fixture.counts(S).total, 0);
    }
}

// The multiplier grew past its cap, so that it took as long to come down again, or it never fell: envoy#6016, #17147,
// #37602, #26758.
#[test]
fn f23_the_backoff_is_capped_and_begins_to_fall_at_once() {
    let mut fixture = Fixture::new(doubling(8));
    fixture.calls(S, Failure, 3).at_ms(1_000);
    assert_eq!([(); 5].map(|()| reopen(&mut fixture)), [2_000, 4_000, 8_000, 8_000, 8_000]);
    fixture.call(S, Success);
    fixture.wait_ms(2_000).calls(S, Failure, 3);
    let after_two_healthy_intervals = open_until(&fixture).expect("tripped").since(fixture.now);
    assert_eq!(after_two_healthy_intervals, Duration::from_secs(4), "step 4 of 4, two back, one on");
}

#[test]
fn f23_long_healthy_period_resets_backoff_to_its_first_step() {
    let mut fixture = Fixture::new(doubling(8));
    fixture.calls(S, Failure, 3).at_ms(1_000);
    reopen(&mut fixture);
    fixture.call(S, Success);
    fixture.wait_ms(86_400_000).calls(S, Failure, 3);
    assert_eq!(open_until(&fixture).expect("tripped").since(fixture.now), Duration::from_secs(1));
}
