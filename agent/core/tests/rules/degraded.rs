//! A partial failure stays partial.

use std::time::Duration;

use breaker_core::breaker::state::Action;
use breaker_core::breaker::state::StateKind::Closed;
use breaker_core::outcome::Call;
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::policy::{Policy, Sensitivity};
use breaker_core::reason::Reason;
use breaker_core::registry::Answer;

use crate::support::{Fixture, S, local_override};
use crate::traffic::{Behaviour, DEAD, HEALTHY, Traffic};

fn failing(errors: f64) -> Behaviour {
    Behaviour { errors, ..HEALTHY }
}

fn degraded(rate: f64, errors: f64) -> Traffic {
    let mut traffic = Traffic::new(Policy::default(), rate, 1_000);
    assert_eq!(traffic.run(60, failing(errors)).trips, 0, "{errors}");
    traffic
}

fn degradation(fixture: &Fixture) -> Option<Reason> {
    fixture.registry.services().view(S).expect("it was called").breaker.degradation(fixture.now)
}

fn may_retry(fixture: &mut Fixture) -> bool {
    matches!(fixture.ask(S), Answer::Granted(granted) if granted.may_retry)
}

#[test]
#[ignore = "needs an optimized build"]
fn calls_are_allowed_again_without_retries_until_the_failures_end() {
    for (rate, errors) in [(400.0, 0.45), (10.0, 0.6), (40.0, 0.6), (100.0, 0.75)] {
        let mut traffic = degraded(rate, errors);
        let served = traffic.run(60, failing(errors));
        assert_eq!((served.rejected, traffic.fixture.state(S)), (0, Closed), "{errors} at {rate}/s");
        let Some(Reason::Degraded { percent }) = degradation(&traffic.fixture) else { panic!("{errors} at {rate}/s") };
        assert!((f64::from(percent) - 100.0 * errors).abs() < 15.0, "{percent} % for {errors}");
        assert!(!may_retry(&mut traffic.fixture));
        traffic.run(30, HEALTHY);
        assert!(degradation(&traffic.fixture).is_none() && may_retry(&mut traffic.fixture));
    }
}

#[test]
fn a_service_that_dies_or_hangs_while_degraded_is_rejected() {
    for (behaviour, more_max) in [(DEAD, 45), (Behaviour { hangs: 1.0, ..HEALTHY }, 10)] {
        let from_healthy = Traffic::new(Policy::default(), 40.0, 1_000).run(20, behaviour);
        let served = degraded(40.0, 0.6).run(20, behaviour);
        assert!(served.trips == 1 && served.failed <= from_healthy.failed + more_max, "{served:?}, {from_healthy:?}");
    }
}

#[test]
fn few_successes_are_no_reason_to_call() {
    for behaviour in [failing(0.999), Behaviour { hangs: 0.999, ..HEALTHY }] {
        let served = Traffic::new(Policy::default(), 40.0, 1_000).run(120, behaviour);
        assert!(served.rejected > 4 * served.failed, "{served:?}");
    }
}

#[test]
fn without_degraded_mode_a_partial_failure_keeps_tripping() {
    let served = Traffic::new(Policy { degraded_mode: false, ..Policy::default() }, 40.0, 1_000).run(60, failing(0.6));
    assert!(served.rejected > 4 * served.good, "{served:?}");
}

#[test]
fn degraded_mode_ends_a_minute_after_the_last_call() {
    let mut traffic = degraded(40.0, 0.6);
    assert!(degradation(traffic.fixture.wait_ms(59_000).advance()).is_some());
    traffic.fixture.effects.decided.clear();
    assert!(degradation(traffic.fixture.wait_ms(2_000).advance()).is_none());
    assert!(!traffic.fixture.effects.decided.is_empty(), "the page allows retries again");
}

#[test]
fn an_instance_with_healthy_siblings_stays_rejected() {
    let mut fixture = Fixture::new(Policy::default());
    let mut sent = 0;
    for _ in 0..2_000 {
        fixture.wait_ms(20).advance().call("payments/a", Success);
        let call = Call { is_balanced: true, ..Call::of(if sent % 3 == 0 { Success } else { Failure }) };
        sent += u64::from(fixture.call_of("payments/b", &call));
    }
    assert!(sent < 200, "{sent}");
}

#[test]
#[ignore = "needs an optimized build"]
fn errors_that_begin_in_a_ramp_do_not_keep_it_going() {
    for (rate, errors) in [(20.0, 0.3), (100.0, 0.15), (100.0, 0.22), (400.0, 0.13), (400.0, 0.17), (40.0, 0.5)] {
        let mut traffic = Traffic::new(Policy::default(), rate, 1_000);
        traffic.run(5, DEAD);
        traffic.run(5, HEALTHY);
        let served = traffic.run(60, failing(errors));
        assert!(
            traffic.fixture.state(S) == Closed && served.rejected * 5 < served.good,
            "{errors} at {rate}/s: {served:?}"
        );
    }
}

fn adaptive() -> Policy {
    Policy { detection: Some(Sensitivity::default()), ..Policy::default() }
}

#[test]
fn adaptive_detection_tolerates_quick_errors_and_trips_for_an_outage() {
    for (errors, outage) in [(0.2, DEAD), (0.7, DEAD), (0.7, Behaviour { hangs: 1.0, ..HEALTHY })] {
        let mut traffic = Traffic::new(adaptive(), 20.0, 1_000);
        traffic.run(60, HEALTHY);
        assert_eq!(traffic.run(120, failing(errors)).rejected, 0, "{errors}");
        assert_eq!(traffic.run(8, outage).trips, 1, "{errors}");
    }
}

#[test]
fn adaptive_detection_trips_first_beside_a_written_threshold_or_in_a_deploy() {
    for is_deployed in [false, true] {
        let mut policy = adaptive();
        policy.conditions.failure_threshold = Some(if is_deployed { 10 } else { 5 });
        let mut traffic = Traffic::new(policy, 20.0, 1_000);
        traffic.run(60, HEALTHY);
        if is_deployed {
            traffic
                .fixture
                .operate(S, Action::Deploy(local_override(Some(traffic.fixture.now + Duration::from_secs(600)))));
        }
        assert!(traffic.run(2, failing(0.7)).trips >= 1, "{is_deployed}");
        assert!(traffic.run(120, failing(0.7)).trips <= 3, "{is_deployed}");
    }
}

#[test]
fn a_trip_names_the_rule_that_decided_it() {
    let mut sustained = Policy::default();
    sustained.conditions.sustained = Some(Duration::from_secs(2));
    for (policy, trouble, expected) in [
        (Policy::default(), failing(1.0), "no success for 5."),
        (Policy::default(), Behaviour { hangs: 1.0, ..HEALTHY }, "no success for 5."),
        (sustained, failing(1.0), "(limit 10), sustained for 2.0s"),
    ] {
        let mut traffic = Traffic::new(policy, 20.0, 1_000);
        traffic.run(20, trouble);
        let reason = &traffic.fixture.changes()[0].reason;
        assert!(reason.to_string().contains(expected) && reason.code() == "consecutive_failures", "{reason}");
    }
}

#[test]
fn a_trip_in_degraded_mode_names_the_tolerated_rate() {
    let mut fixture = degraded(40.0, 0.6).fixture;
    while fixture.wait_ms(500).call(S, Failure) && fixture.state(S) == Closed {}
    let reason = fixture.changes()[0].reason.to_string();
    assert!(reason.contains("too many for the tolerated failure rate of"), "{reason}");
}
