//! Rulings 1, 2, 4 and 5: what trips, at exactly how much, and what it is called.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome::{Failure, Ignored, Success, Throttled, Timeout};
use breaker_core::outcome::{Call, Kind, Origin, Outcome};
use breaker_core::policy::{Conditions, KindCondition, Policy, Rate};

use crate::support::{Fixture, S, half_of, three_in_a_row};

/// Nothing trips but what a test asks for; the last 100 calls, from 4 on.
fn only(conditions: impl FnOnce(&mut Conditions)) -> Fixture {
    let mut policy = half_of(100, 4);
    policy.conditions.error_rate = None;
    conditions(&mut policy.conditions);
    Fixture::new(policy)
}

fn took(outcome: Outcome, ms: u64) -> Call {
    Call { duration: Some(Duration::from_millis(ms)), ..Call::of(outcome) }
}

fn of_kind(outcome: Outcome, kind: &str) -> Call {
    Call { kind: Some(Kind::parse(kind).expect("a kind")), ..Call::of(outcome) }
}

/// The code for why it opened; `None` while it is Closed.
fn why(fixture: &Fixture) -> Option<&'static str> {
    match fixture.state(S) {
        StateKind::Open => Some(fixture.changes().last().expect("it opened").reason.code()),
        _ => None,
    }
}

#[test]
fn a_rate_is_undefined_below_the_minimum_and_judged_at_exactly_the_threshold() {
    let mut fixture = only(|conditions| conditions.error_rate = Some(Rate::percent(50)));
    fixture.calls(S, Failure, 3);
    assert_eq!(why(&fixture), None, "3 of 3 failed, but 4 are needed");
    fixture.call(S, Success);
    assert_eq!(why(&fixture), Some("failure_rate"), "a success completes the minimum: 3 of 4");

    let mut fixture = only(|conditions| conditions.error_rate = Some(Rate::percent(50)));
    fixture.calls(S, Success, 4).calls(S, Failure, 3);
    assert_eq!(why(&fixture), None, "3 of 7");
    fixture.call(S, Failure);
    assert_eq!(why(&fixture), Some("failure_rate"), "4 of 8 is 50 %");
}

// In floating point 0.1 x 3 is more than 0.3: here a third is compared in integers.
#[test]
fn a_rate_is_compared_without_rounding() {
    let third = Rate::from_ppm(333_333).expect("a rate");
    let mut fixture = only(|conditions| conditions.error_rate = Some(third));
    fixture.calls(S, Success, 4).calls(S, Failure, 2);
    assert_eq!(why(&fixture), Some("failure_rate"), "2 of 6 is a little more than 33.3333 %");

    let above = Rate::from_ppm(333_334).expect("a rate");
    let mut fixture = only(|conditions| conditions.error_rate = Some(above));
    fixture.calls(S, Success, 4).calls(S, Failure, 2);
    assert_eq!(why(&fixture), None);
}

#[test]
fn a_threshold_of_nothing_trips_by_the_first_of_its_kind_and_not_before() {
    let mut fixture = only(|conditions| conditions.error_rate = Some(Rate::percent(0)));
    fixture.calls(S, Success, 50);
    assert_eq!(why(&fixture), None);
    fixture.call(S, Failure);
    assert_eq!(why(&fixture), Some("failure_rate"));
}

#[test]
fn all_of_the_calls_is_a_threshold_that_can_be_reached() {
    let mut fixture = only(|conditions| conditions.error_rate = Some(Rate::ALL));
    fixture.calls(S, Failure, 4);
    assert_eq!(why(&fixture), Some("failure_rate"));
}

#[test]
fn the_minimum_is_nothing_to_counts_and_to_consecutive_failures() {
    let mut fixture = only(|conditions| conditions.failure_threshold = Some(2));
    fixture.calls(S, Failure, 2);
    assert_eq!(why(&fixture), Some("consecutive_failures"));

    let mut fixture = only(|conditions| conditions.failure_count = Some(2));
    fixture.call(S, Failure);
    fixture.call(S, Success);
    assert_eq!(why(&fixture), None);
    fixture.call(S, Failure);
    assert_eq!(why(&fixture), Some("failure_count"), "they need not be consecutive");
}

#[test]
fn slow_is_longer_than_the_limit_whether_the_call_failed_or_not() {
    let limit = |conditions: &mut Conditions| {
        conditions.slow_call_rate = Some(Rate::percent(50));
        conditions.slow_call_duration = Duration::from_millis(100);
    };
    let mut fixture = only(limit);
    for _ in 0..50 {
        fixture.call_of(S, &took(Success, 100));
    }
    fixture.calls(S, Success, 50);
    assert_eq!((why(&fixture), fixture.counts(S).slow), (None, 0), "exactly the limit, and of unknown length");

    let mut fixture = only(limit);
    fixture.calls(S, Success, 2);
    fixture.call_of(S, &took(Success, 101));
    assert_eq!(why(&fixture), None);
    fixture.call_of(S, &took(Failure, 101));
    assert_eq!((why(&fixture), fixture.counts(S).slow, fixture.counts(S).failed), (Some("slow_call_rate"), 2, 1));
}

#[test]
fn timeouts_have_a_rate_of_their_own_and_are_failures_too() {
    let mut fixture = only(|conditions| conditions.timeout_rate = Some(Rate::percent(50)));
    fixture.calls(S, Failure, 2).calls(S, Timeout, 1);
    assert_eq!(why(&fixture), None);
    fixture.call(S, Timeout);
    assert_eq!((why(&fixture), fixture.counts(S).failed, fixture.counts(S).timeouts), (Some("timeout_rate"), 4, 2));
}

#[test]
fn the_average_is_over_calls_of_known_length_and_trips_at_its_threshold() {
    let average = |conditions: &mut Conditions| {
        conditions.average_response_time = Some(Duration::from_millis(100));
    };
    let mut fixture = only(average);
    for ms in [50, 150, 99] {
        fixture.call_of(S, &took(Success, ms));
    }
    fixture.call(S, Success);
    assert_eq!(why(&fixture), None, "299 ms in 3 calls; the fourth says nothing");
    fixture.call_of(S, &took(Success, 101));
    assert_eq!(why(&fixture), Some("average_response_time"), "400 ms in 4");

    let mut fixture = only(average);
    fixture.calls(S, Success, 50);
    assert_eq!(why(&fixture), None, "no call of known length");
    let mut fixture = only(average);
    for _ in 0..3 {
        fixture.call_of(S, &took(Success, 1_000));
    }
    assert_eq!(why(&fixture), None, "the minimum applies");
}

#[test]
fn throttled_calls_are_failures_in_a_rate_and_neither_make_nor_break_a_row() {
    let mut fixture = only(|conditions| conditions.failure_threshold = Some(3));
    fixture.calls(S, Failure, 2).calls(S, Throttled, 10);
    assert_eq!(why(&fixture), None);
    fixture.call(S, Failure);
    assert_eq!(why(&fixture), Some("consecutive_failures"));

    let mut fixture = only(|conditions| conditions.error_rate = Some(Rate::percent(50)));
    fixture.calls(S, Throttled, 4);
    assert_eq!(why(&fixture), Some("failure_rate"));
}

#[test]
fn where_several_hold_the_row_of_failures_names_the_trip() {
    let mut fixture = only(|conditions| {
        conditions.failure_threshold = Some(4);
        conditions.error_rate = Some(Rate::percent(50));
        conditions.failure_count = Some(4);
    });
    fixture.calls(S, Failure, 4);
    assert_eq!(why(&fixture), Some("consecutive_failures"));
}

#[test]
fn a_kind_has_a_rate_and_a_count_of_its_own() {
    let connect = |rate, count| {
        move |conditions: &mut Conditions| {
            conditions.kinds = vec![KindCondition { kind: Kind::parse("connect").expect("a kind"), rate, count }];
        }
    };
    let mut fixture = only(connect(None, Some(2)));
    fixture.calls(S, Failure, 10);
    fixture.call_of(S, &of_kind(Failure, "connect"));
    assert_eq!(why(&fixture), None);
    fixture.call_of(S, &of_kind(Failure, "ConnectionException"));
    assert_eq!(why(&fixture), Some("kind_count"));

    let mut fixture = only(connect(Some(Rate::percent(25)), None));
    fixture.calls(S, Success, 3);
    fixture.call_of(S, &of_kind(Success, "connect"));
    assert_eq!(why(&fixture), None, "a success has no kind of failure");
    fixture.call_of(S, &of_kind(Failure, "connect"));
    assert_eq!(why(&fixture), None, "1 of 5");
    fixture.call_of(S, &of_kind(Failure, "connect"));
    assert_eq!(why(&fixture), Some("kind_rate"), "2 of 6");
}

#[test]
fn with_exceptions_only_the_named_kinds_fail_and_ignored_ones_count_nowhere() {
    let kinds = |words: &[&str]| words.iter().map(|word| Kind::parse(word).expect("a kind")).collect();
    let policy = Policy {
        exceptions: kinds(&["TimeoutException", "http_503"]),
        ignore: kinds(&["ValidationException"]),
        ..half_of(100, 1_000)
    };
    let mut fixture = Fixture::new(policy);
    let seen = |fixture: &mut Fixture, call: &Call| {
        let before = fixture.counts(S);
        fixture.call_of(S, call);
        (fixture.counts(S).total - before.total, fixture.counts(S).failed - before.failed)
    };
    assert_eq!(seen(&mut fixture, &Call::of(Timeout)), (1, 1));
    assert_eq!(seen(&mut fixture, &of_kind(Failure, "timeout")), (1, 1));
    assert_eq!(seen(&mut fixture, &of_kind(Failure, "http_503")), (1, 1));
    assert_eq!(seen(&mut fixture, &of_kind(Failure, "http_404")), (1, 0), "a failure of another kind is a success");
    assert_eq!(seen(&mut fixture, &Call::of(Failure)), (1, 1), "one without a kind is always a failure");
    assert_eq!(seen(&mut fixture, &of_kind(Failure, "ValidationException")), (0, 0));
    assert_eq!(seen(&mut fixture, &Call::of(Ignored)), (0, 0));
}

// The host's own fault trips the host's own breaker, but is not told to peers.
#[test]
fn host_side_failure_trips_locally_but_is_not_in_the_digest() {
    let mut fixture = only(|conditions| conditions.failure_threshold = Some(3));
    let no_route = Call { origin: Origin::Host, ..Call::of(Failure) };
    fixture.call_of(S, &no_route);
    let now = fixture.now;
    assert_eq!(fixture.registry.digests(now, 10), [], "it is well as far as anybody else is concerned");
    fixture.call(S, Failure);
    let digests = fixture.registry.digests(now, 10);
    assert_eq!((digests.len(), digests[0].total, digests[0].failed), (1, 2, 1));
    fixture.call_of(S, &no_route);
    assert_eq!(why(&fixture), Some("consecutive_failures"));
}

/// A breaker opened by the last failure would be probing by now, so the streak is stale.
#[test]
fn failure_streak_ends_after_a_gap_of_the_recovery_timeout() {
    let row = |gap_ms: u64| {
        let mut policy = three_in_a_row();
        policy.conditions.failure_threshold = Some(10);
        let mut fixture = Fixture::new(policy);
        for _ in 0..10 {
            assert_eq!(why(&fixture), None);
            fixture.wait_ms(gap_ms).call(S, Failure);
        }
        why(&fixture)
    };
    assert_eq!(row(999), Some("consecutive_failures"));
    assert_eq!((row(1_000), row(7 * 86_400_000)), (None, None));
}

#[test]
fn nine_failures_of_last_week_and_one_of_today_are_two_small_troubles() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.calls(S, Failure, 9).wait_ms(7 * 86_400_000).call(S, Failure);
    assert_eq!(
        (why(&fixture), fixture.registry.services().view(S).expect("tracked").breaker.row(fixture.now)),
        (None, 1)
    );
    fixture.calls(S, Failure, 9);
    assert_eq!(why(&fixture), Some("consecutive_failures"));
}

// Each call hangs for longer than Open would last.
#[test]
fn time_spent_in_failed_calls_does_not_age_them() {
    let mut fixture = Fixture::new(three_in_a_row());
    for _ in 0..3 {
        fixture.wait_ms(5_000).call_of(S, &took(Timeout, 5_000));
    }
    assert_eq!(why(&fixture), Some("consecutive_failures"));
}
