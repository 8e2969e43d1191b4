//! The rule, with injected time.

use super::Admission::{Allow, Reject, WaitUntil};
use super::*;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn alone(own: u32) -> Usage {
    Usage { workers: 32, total: own, own }
}

/// A service that has answered with this latency, while it held `own` of 32 workers.
fn usually(latency: u64, own: u32) -> Reserve {
    let mut reserve = Reserve::default();
    for _ in 0..FIRST_SAMPLES {
        assert!(reserve.record_end(ms(0), alone(own), Ending::Answer, ms(latency)));
    }
    reserve
}

fn share(reserve: &mut Reserve, workers: u32, others: u32) -> Option<u32> {
    (0..=workers).find(|&own| reserve.admit(ms(0), Usage { workers, total: own + others, own }) != Allow)
}

#[test]
fn a_service_holds_three_workers_for_each_spare_one() {
    let shares = [(1, 0), (3, 0), (32, 0), (200, 0), (32, 24), (32, 31)]
        .map(|(workers, others)| share(&mut usually(10, 0), workers, others));
    assert_eq!(shares, [None, Some(2), Some(24), Some(150), Some(6), Some(1)]);
}

#[test]
fn calls_wait_by_the_usual_latency_and_an_answer_in_time_extends_the_share() {
    for (latency, patience) in [(10, 750), (500, 2_000)] {
        let mut reserve = usually(latency, 0);
        let admissions = [0, patience - 1, patience].map(|now| reserve.admit(ms(now), alone(24)));
        assert_eq!(admissions, [WaitUntil(ms(patience)), WaitUntil(ms(patience)), Reject]);
        assert!(reserve.record_end(ms(patience), alone(23), Ending::Answer, ms(latency)));
        assert_eq!(share(&mut reserve, 32, 0), Some(28));
    }
}

#[test]
fn trial_calls_go_at_doubling_intervals_within_the_larger_share() {
    let (mut reserve, mut trials) = (usually(10, 0), Vec::new());
    for now in (0..60_000).step_by(250) {
        if reserve.admit(ms(now), alone(24 + trials.len() as u32)) == Allow {
            reserve.record_sent(ms(now));
            trials.push(now);
        }
    }
    assert_eq!(trials, [1_500, 3_000, 6_000, 12_000]);
}

#[test]
fn a_batch_or_a_new_service_fills_the_pool_unless_it_has_just_hung() {
    for mut reserve in [usually(10, 31), Reserve::default()] {
        assert_eq!(share(&mut reserve, 32, 0), None);
        assert!(!reserve.record_end(ms(0), alone(31), Ending::Error, ms(1_000)));
        assert_eq!(reserve.admit(ms(0), alone(31)), WaitUntil(ms(750)));
        reserve.record_end(ms(0), alone(31), Ending::Answer, ms(10));
        assert_eq!(share(&mut reserve, 32, 0), None);
    }
}

#[test]
fn a_service_that_has_just_been_slow_does_not_get_the_last_worker() {
    let (mut reserve, last) = (usually(10, 0), Usage { total: 31, ..alone(0) });
    reserve.record_end(ms(0), last, Ending::Error, ms(1_000));
    assert_eq!([0, 999, 1_000].map(|now| reserve.admit(ms(now), last)), [WaitUntil(ms(750)), Reject, Allow]);
}

#[test]
fn a_slowdown_becomes_usual_only_while_the_pool_has_room() {
    // The first slow answer is still in time, so the larger share applies.
    for (own, becomes_usual) in [(10, true), (28, false)] {
        let (mut reserve, mut is_in_time) = (usually(10, 0), false);
        for now in (0..600_000).step_by(100) {
            reserve.admit(ms(now), alone(own));
            is_in_time = reserve.record_end(ms(now), alone(own - 1), Ending::Answer, ms(1_500));
        }
        assert_eq!(is_in_time, becomes_usual);
    }
}
