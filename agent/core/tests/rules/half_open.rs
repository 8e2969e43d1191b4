//! Ruling 7: how HalfOpen decides, and how long it waits.

use std::time::Duration;

use breaker_core::breaker::state::{State, StateKind};
use breaker_core::outcome::Outcome::{Failure, Ignored, Success, Throttled, Timeout};
use breaker_core::outcome::{Call, Kind, Outcome};
use breaker_core::policy::{AfterMaxWait, BackoffPlan, Jitter, Policy, Rate, Verdict};
use breaker_core::registry::Settings;
use breaker_core::time::MonoTime;

use crate::support::{Fixture, S, probed, settings};

fn slow(outcome: Outcome) -> Call {
    Call { duration: Some(Duration::from_secs(60)), ..Call::of(outcome) }
}

fn half_open(policy: Policy) -> Fixture {
    let mut fixture = Fixture::new(policy);
    fixture.open(S).half_open(S);
    fixture
}

fn last_reason(fixture: &Fixture) -> &'static str {
    fixture.changes().last().expect("something changed").reason.code()
}

#[test]
fn by_success_threshold_k_successes_end_it_and_one_failure_of_any_sort_reopens() {
    let mut fixture = half_open(probed(Verdict::Successes(2)));
    fixture.call(S, Success);
    assert_eq!(fixture.state(S), StateKind::HalfOpen);
    fixture.call(S, Success);
    assert_eq!((fixture.state(S), last_reason(&fixture)), (StateKind::Closed, "probes_succeeded"));
    for outcome in [Failure, Timeout, Throttled] {
        let mut fixture = half_open(probed(Verdict::Successes(2)));
        fixture.call(S, Success);
        fixture.call(S, outcome);
        assert_eq!((fixture.state(S), last_reason(&fixture)), (StateKind::Open, "probe_failed"));
    }
}

// k successes end it: how long they took is for the window to judge, once it is Closed.
#[test]
fn by_success_threshold_slow_successes_are_successes() {
    let mut policy = probed(Verdict::Successes(2));
    policy.conditions.slow_call_rate = Some(Rate::percent(1));
    policy.conditions.average_response_time = Some(Duration::from_millis(1));
    let mut fixture = half_open(policy);
    fixture.call_of(S, &slow(Success));
    fixture.call_of(S, &slow(Success));
    assert_eq!(fixture.state(S), StateKind::Closed);
}

#[test]
fn by_permits_the_rates_decide_after_the_last_outcome_and_not_before() {
    for (failures, state) in [(1, StateKind::Closed), (2, StateKind::Open), (3, StateKind::Open)] {
        let mut policy = probed(Verdict::Permits(4));
        policy.conditions.error_rate = Some(Rate::percent(50));
        let mut fixture = half_open(policy);
        fixture.calls(S, Failure, failures).calls(S, Success, 3 - failures);
        assert_eq!(fixture.state(S), StateKind::HalfOpen, "{failures} failures of 3");
        fixture.call(S, Success);
        assert_eq!(fixture.state(S), state, "{failures} failures of 4");
    }
}

#[test]
fn by_permits_slow_calls_timeouts_and_the_average_decide_as_well() {
    let reason = |prepare: fn(&mut Policy), call: &Call| {
        let mut policy = probed(Verdict::Permits(2));
        policy.conditions.error_rate = Some(Rate::ALL);
        prepare(&mut policy);
        let mut fixture = half_open(policy);
        fixture.call(S, Success);
        fixture.call_of(S, call);
        (fixture.state(S), last_reason(&fixture))
    };
    let open = |why| (StateKind::Open, why);
    assert_eq!(reason(|_| {}, &slow(Timeout)), (StateKind::Closed, "probes_succeeded"));
    let half = |policy: &mut Policy| policy.conditions.slow_call_rate = Some(Rate::percent(50));
    assert_eq!(reason(half, &slow(Success)), open("slow_call_rate"));
    let half = |policy: &mut Policy| policy.conditions.timeout_rate = Some(Rate::percent(50));
    assert_eq!(reason(half, &Call::of(Timeout)), open("timeout_rate"));
    let second = |policy: &mut Policy| policy.conditions.average_response_time = Some(Duration::from_secs(1));
    assert_eq!(reason(second, &slow(Success)), open("average_response_time"));
}

#[test]
fn by_permits_neither_the_minimum_nor_counts_and_rows_apply() {
    let mut policy = probed(Verdict::Permits(4));
    policy.minimum_throughput = 1_000;
    policy.conditions.error_rate = Some(Rate::percent(51));
    policy.conditions.failure_threshold = Some(1);
    policy.conditions.failure_count = Some(1);
    let mut fixture = half_open(policy);
    fixture.calls(S, Failure, 2).calls(S, Success, 2);
    assert_eq!(fixture.state(S), StateKind::Closed);
}

// A policy may trip on a row of failures alone; its probes must be judged by something.
#[test]
fn by_permits_a_policy_without_an_error_rate_is_judged_by_the_default_one() {
    for (failures, state) in [(1, StateKind::Closed), (2, StateKind::Open)] {
        let mut fixture = half_open(probed(Verdict::Permits(4)));
        fixture.calls(S, Failure, failures).calls(S, Success, 4 - failures);
        assert_eq!(fixture.state(S), state);
    }
}

#[test]
fn the_maximum_wait_counts_from_entry_to_the_nanosecond_whatever_happens_meanwhile() {
    let mut policy = probed(Verdict::Successes(3));
    policy.half_open.max_wait = Duration::from_secs(5);
    let mut fixture = Fixture::new(policy);
    fixture.calls(S, Failure, 3).at_ms(1_500).call(S, Success);
    fixture.at_ms(6_000).permit(S);
    fixture.now = MonoTime::from_nanos(6_499_999_999);
    assert_eq!(fixture.advance().state(S), StateKind::HalfOpen);
    assert_eq!(fixture.at_ms(6_500).advance().state(S), StateKind::Open);
    assert_eq!(last_reason(&fixture), "max_wait_over");
}

#[test]
fn one_successful_probe_in_a_minute_closes_the_breaker() {
    let mut fixture = half_open(probed(Verdict::Successes(3)));
    fixture.call(S, Success);
    assert_eq!(fixture.wait_ms(60_000).advance().state(S), StateKind::Closed);
    assert_eq!(last_reason(&fixture), "probes_succeeded");
}

#[test]
fn after_the_maximum_wait_it_repeats_the_last_open_time_without_growth() {
    let mut policy = Policy { adaptive_concurrency: false, ..probed(Verdict::Successes(3)) };
    policy.backoff = BackoffPlan { multiplier_milli: 2_000, max: Duration::from_secs(60), jitter: Jitter::Equal };
    policy.half_open.max_wait = Duration::from_secs(5);
    let mut fixture = Fixture::new(policy);
    let open_for = |fixture: &Fixture| match fixture.registry.services().view(S).expect("tracked").breaker.state() {
        State::Open { until } => until.since(fixture.now),
        state => panic!("not Open: {state:?}"),
    };
    fixture.calls(S, Failure, 3);
    let first = open_for(&fixture);
    for _ in 0..5 {
        fixture.now = fixture.now + first;
        fixture.permit(S);
        fixture.wait_ms(5_000).advance();
        assert_eq!(open_for(&fixture), first, "the same to the nanosecond: what was drawn is kept");
    }
    fixture.now = fixture.now + first;
    fixture.call(S, Failure);
    let second = open_for(&fixture);
    assert!(second >= Duration::from_secs(1) && second <= Duration::from_secs(2), "{second:?}: the second step");
}

#[test]
fn after_the_maximum_wait_it_may_close_with_an_empty_window() {
    let mut policy = probed(Verdict::Successes(3));
    policy.half_open.after_max_wait = AfterMaxWait::Closed;
    let mut fixture = half_open(policy);
    fixture.call(S, Success);
    fixture.at_ms(60_000).advance();
    assert_eq!((fixture.state(S), fixture.counts(S).total), (StateKind::Closed, 0));
}

// A report, a model, an export: nobody has said how long it may take.
#[test]
fn good_probes_that_take_longer_than_the_lease_end_it() {
    for verdict in [Verdict::Successes(3), Verdict::Permits(3)] {
        let mut fixture = half_open(probed(verdict));
        let probes = [fixture.permit(S), fixture.permit(S), fixture.permit(S)];
        fixture.at_ms(31_000).advance();
        for (number, probe) in probes.into_iter().enumerate() {
            assert_eq!(fixture.state(S), StateKind::HalfOpen, "{number} of 3 have come back");
            fixture.report(probe, Success).expect("its caller was there all the time");
        }
        assert_eq!((fixture.state(S), last_reason(&fixture)), (StateKind::Closed, "probes_succeeded"));
    }
}

#[test]
fn a_probe_whose_permit_went_to_another_call_holds_up_nothing() {
    let settings = Settings { services_max: 1, permits_max: 1, ..settings() };
    let mut fixture = Fixture::with(probed(Verdict::Successes(3)), settings);
    fixture.calls(S, Failure, 3).wait_ms(1_000).permit(S);
    fixture.wait_ms(30_000).call(S, Success);
    assert_eq!(fixture.state(S), StateKind::HalfOpen);
    assert_eq!(fixture.wait_ms(60_000).advance().state(S), StateKind::Closed);
}

#[test]
fn a_bad_probe_that_takes_longer_than_the_lease_reopens() {
    let mut fixture = half_open(probed(Verdict::Successes(3)));
    let late = fixture.permit(S);
    fixture.at_ms(31_000).call(S, Success);
    fixture.report(late, Failure).expect("its caller was there all the time");
    assert_eq!((fixture.state(S), last_reason(&fixture)), (StateKind::Open, "probe_failed"));
}

/// Any answer, even a 404, shows that the service is up. Counted answers may still come, so closing takes a while.
#[test]
fn a_service_that_answers_nothing_but_what_is_ignored_is_back_after_a_while() {
    for verdict in [Verdict::Successes(3), Verdict::Permits(3)] {
        let mut fixture = half_open(probed(verdict));
        fixture.calls(S, Ignored, 100);
        assert_eq!((fixture.state(S), fixture.counts(S).total), (StateKind::HalfOpen, 0));
        fixture.at_ms(9_999).call(S, Ignored);
        assert_eq!(fixture.state(S), StateKind::HalfOpen);
        fixture.at_ms(10_000).call(S, Ignored);
        assert_eq!((fixture.state(S), last_reason(&fixture)), (StateKind::Closed, "probes_succeeded"));
    }
}

#[test]
fn one_ignored_answer_closes_the_breaker_when_half_open_times_out() {
    let mut fixture = half_open(probed(Verdict::Successes(3)));
    fixture.call(S, Ignored);
    assert_eq!(fixture.at_ms(60_000).advance().state(S), StateKind::Closed);
}

#[test]
fn cancelled_or_unanswered_ignored_probes_do_not_close_the_breaker() {
    let mut policy = probed(Verdict::Successes(1));
    policy.ignore = ["connect", "timeout"].map(|kind| Kind::parse(kind).expect("a kind")).into();
    let mut fixture = half_open(policy);
    let refused = Call { kind: Kind::parse("ECONNREFUSED").ok(), ..Call::of(Failure) };
    for call in [Call::of(Outcome::Cancelled), refused, Call::of(Timeout)] {
        fixture.wait_ms(15_000).call_of(S, &call);
        assert_eq!(fixture.state(S), StateKind::HalfOpen, "{call:?}");
    }
    assert_eq!(fixture.at_ms(60_000).advance().state(S), StateKind::HalfOpen);
}
