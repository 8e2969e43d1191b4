//! Tests of what the latency baseline learns from ten calls a second.

use super::*;

/// Plays the calls that end within `seconds`. `took_ms` gets each call's number.
fn after(seconds: u64, took_ms: impl Fn(u64) -> u64) -> Baseline {
    let mut answers: Vec<_> = (0..seconds * 10).map(|call| (call * 100 + took_ms(call), took_ms(call))).collect();
    answers.sort_unstable();
    let mut baseline = Baseline::default();
    for (at, took) in answers.into_iter().filter(|(at, _)| *at < seconds * 1_000) {
        baseline.record_answers(MonoTime::from_millis(at), Duration::from_millis(took), 1, false);
    }
    baseline
}

#[track_caller]
fn assert_near(found: Duration, ms: u64) {
    assert!(found.abs_diff(Duration::from_millis(ms)) <= Duration::from_millis(ms) / 20, "{found:?} is not {ms} ms");
}

#[test]
fn fast_calls_that_end_first_do_not_bias_it() {
    let usual = after(41, |call| if call % 5 < 2 { 2 } else { 20_000 }).usual().unwrap();
    assert_near(usual.p35, 2);
    assert_near(usual.median, 20_000);
    assert_near(usual.mean, 12_000);
}

#[test]
fn change_in_either_direction_is_learned_once_it_has_lasted() {
    for changed in [5, 900] {
        let took = |call| if call < 3_000 { 100 } else { changed };
        assert_near(after(470, took).usual().unwrap().p90, 100);
        assert_near(after(490, took).usual().unwrap().p90, changed);
    }
}

#[test]
fn brief_spike_is_learned_and_long_slowdown_is_not() {
    for (calls, p99) in [(40, 900), (600, 20)] {
        let baseline = after(200, |call| if (1_000..1_000 + calls).contains(&call) { 900 } else { 20 });
        assert_near(baseline.usual().unwrap().p99, p99);
    }
}

#[test]
fn fast_answers_beside_many_failures_are_not_learned() {
    let mut baseline = after(20, |_| 200);
    for call in 200..1_000 {
        baseline.record_failures(1);
        baseline.record_answers(MonoTime::from_millis(call * 100), Duration::from_millis(2), 1, false);
    }
    assert_near(baseline.usual().unwrap().p35, 200);
}

#[test]
fn warm_up_is_forgotten_at_once() {
    assert_near(after(40, |call| if call < 300 { 400 } else { 20 }).usual().unwrap().p90, 20);
}

#[test]
fn cache_hits_during_a_hang_are_no_warm_up() {
    for one_in in [4, 10] {
        let miss = |call| if call < 600 { 400 } else { 600_000 };
        let baseline = after(150, |call| if call % one_in == 0 { 2 } else { miss(call) });
        assert_near(baseline.usual().unwrap().median, 400);
    }
}

#[test]
fn initial_queue_is_forgotten_but_long_calls_are_kept() {
    let p90_after_trip = |took_ms: fn(u64) -> u64| {
        let mut baseline = after(20, took_ms);
        baseline.forget_queue(MonoTime::from_millis(21_000), Duration::from_secs(10));
        baseline.usual().unwrap().p90
    };
    assert_near(p90_after_trip(|call| call * 100), 2_200);
    assert_near(p90_after_trip(|call| if call % 4 == 0 { 2 } else { 6_000 }), 6_000);
}

#[test]
fn a_queue_that_grows_during_the_initial_measurement_is_not_learned() {
    let baseline = after(20, |call| 100 + call.saturating_sub(70) * 20);
    assert_near(baseline.usual().unwrap().p90, 100);
}

#[test]
fn restored_baseline_has_the_same_quantiles_and_resists_a_slowdown() {
    let before = after(300, |call| 10 + call * 37 % 200);
    let mut restored = Baseline::new(MonoTime::START, &before.condensed());
    for call in 0..600 {
        restored.record_answers(MonoTime::from_millis(call * 100), Duration::from_secs(3), 1, false);
    }
    let quantiles = |of: &Baseline| of.usual().map(|usual| [usual.p35, usual.median, usual.p90, usual.p99]);
    assert_eq!(quantiles(&restored), quantiles(&before));
}
