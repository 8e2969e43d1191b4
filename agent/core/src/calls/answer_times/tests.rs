//! Tests of when an abandoned call counts as a timeout.

use std::time::Duration;

use proptest::prelude::*;

use super::{AnswerTimes, KEPT, SLOW_ONES, UNKNOWN};
use crate::outcome::Outcome::{Cancelled, Timeout};

fn after(times_ms: &[u64]) -> AnswerTimes {
    let mut times = AnswerTimes::default();
    times_ms.iter().for_each(|ms| times.note(Duration::from_millis(*ms)));
    times
}

proptest! {
    #[test]
    fn two_slow_answers_among_many_change_nothing(
        mut all in prop::collection::vec(10_u64..20, KEPT..80),
        slow in prop::collection::vec((0..KEPT, 1_000_u64..100_000), 0..=SLOW_ONES),
    ) {
        let last = all.len() - KEPT;
        slow.iter().for_each(|(at, ms)| all[last + at] = *ms);
        let patience = after(&all).patience();
        prop_assert!(patience >= Duration::from_millis(30) && patience < Duration::from_millis(60), "{:?}", patience);
    }

    /// This covers hedged calls, and users who are a little impatient.
    #[test]
    fn call_abandoned_within_twice_the_median_is_cancelled(
        answers in prop::collection::vec(1_u64..10_000, 1..60), waited in 0_u64..10_000,
    ) {
        let last = &answers[answers.len().saturating_sub(KEPT)..];
        let mut sorted = last.to_vec();
        sorted.sort_unstable();
        let median = sorted[sorted.len() / 2];
        prop_assume!(waited <= 2 * median);
        prop_assert_eq!(after(&answers).given_up_after(Duration::from_millis(waited)), Cancelled);
    }
}

#[test]
fn without_answers_an_abandoned_call_times_out_from_100_ms() {
    let nothing = AnswerTimes::default();
    assert_eq!(nothing.given_up_after(Duration::from_millis(20)), Cancelled);
    assert_eq!(nothing.given_up_after(UNKNOWN - Duration::from_nanos(1)), Cancelled);
    assert_eq!(nothing.given_up_after(UNKNOWN), Timeout);
}

#[test]
fn abandoned_call_to_a_fast_service_times_out_from_25_ms() {
    let fast = after(&[1; KEPT]);
    assert_eq!(fast.given_up_after(Duration::from_millis(24)), Cancelled, "nobody measures so well");
    assert_eq!(fast.given_up_after(Duration::from_millis(25)), Timeout);
    assert_eq!(after(&[1, 1]).given_up_after(Duration::from_millis(50)), Cancelled, "two answers are little to go by");
}

#[test]
fn frequent_long_calls_raise_the_wait_that_counts_as_timeout() {
    let mixed: Vec<u64> = (0..60).map(|n| if n % 5 == 0 { 2_000 } else { 5 }).collect();
    assert_eq!(after(&mixed).given_up_after(Duration::from_secs(3)), Cancelled);
    assert_eq!(after(&mixed).given_up_after(Duration::from_secs(6)), Timeout);
}

#[test]
fn slower_latency_is_usual_after_three_answers() {
    let mut slower = vec![10; 40];
    slower.extend([500; SLOW_ONES + 1]);
    assert_eq!(after(&slower).given_up_after(Duration::from_secs(1)), Cancelled);
}
