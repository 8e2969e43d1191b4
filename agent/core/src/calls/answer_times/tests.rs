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
    fn who_waits_no_longer_than_twice_what_calls_take_says_nothing(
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
fn a_service_that_never_answered_anybody_is_judged_by_a_tenth_of_a_second() {
    let nothing = AnswerTimes::default();
    assert_eq!(nothing.given_up_after(Duration::from_millis(20)), Cancelled);
    assert_eq!(nothing.given_up_after(UNKNOWN - Duration::from_nanos(1)), Cancelled);
    assert_eq!(nothing.given_up_after(UNKNOWN), Timeout);
}

#[test]
fn a_service_that_answers_in_a_millisecond_hangs_after_a_few_more() {
    let fast = after(&[1; KEPT]);
    assert_eq!(fast.given_up_after(Duration::from_millis(24)), Cancelled, "nobody measures so well");
    assert_eq!(fast.given_up_after(Duration::from_millis(25)), Timeout);
    assert_eq!(after(&[1, 1]).given_up_after(Duration::from_millis(50)), Cancelled, "two answers are little to go by");
}

#[test]
fn where_one_call_in_five_is_a_long_one_leaving_it_early_says_nothing() {
    let mixed: Vec<u64> = (0..60).map(|n| if n % 5 == 0 { 2_000 } else { 5 }).collect();
    assert_eq!(after(&mixed).given_up_after(Duration::from_secs(3)), Cancelled);
    assert_eq!(after(&mixed).given_up_after(Duration::from_secs(6)), Timeout);
}

#[test]
fn what_became_slower_is_usual_after_three_answers() {
    let mut slower = vec![10; 40];
    slower.extend([500; SLOW_ONES + 1]);
    assert_eq!(after(&slower).given_up_after(Duration::from_secs(1)), Cancelled);
}
